//! Queues and paces costly requests, such as listings and deletions of many keys, for each tenant.
//!
//! A tenant runs a few reads and a few batches of writes at a time, which bounds their memory. They have separate
//! queues, because a batch takes seconds.
//!
//! Each request of another tenant paces them for a few milliseconds: they then draw their CPU time from a token
//! bucket. So a tenant pays only for work that can delay a neighbour, and one that is alone is never paced. Only the
//! time in `poll` is charged, so waiting for disks and other nodes is free.
//!
//! **Weak**: work on other threads and other nodes cannot be measured here. A write is charged an estimate
//! of it, and a listing nothing. Only two tenants are remembered, so simultaneous requests of many count as fewer.

use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use holdfast_node::cluster::Tenant;
use metrics::{counter, describe_counter};
use parking_lot::Mutex;
use tokio::sync::{MutexGuard, Semaphore};
use tokio::time::Instant;

/// Concurrent requests in each queue of a tenant, for each core. They mostly wait for other nodes.
const RUNNING_PER_CORE: usize = 4;
/// While they are paced, the costly requests of a tenant get 1/`CPU_PARTS` of all cores.
const CPU_PARTS: u32 = 8;
/// A tenant may spend its CPU time this far ahead, so that an occasional request never waits.
const BURST: Duration = Duration::from_millis(100);
/// An estimate of the CPU time of a small write on all its replicas together. Paced writes cost more than
/// those of a benchmark, because they share no syncs.
const WRITE_COST: Duration = Duration::from_millis(1);
/// Each request paces the other tenants for this long, so 250 requests a second pace them all the time.
const PACED_PER_REQUEST: Duration = Duration::from_millis(4);
/// A tenant counts as active for this long after it began a request. However many requests it has sent, the pacing of
/// other tenants ends within this time after the last one.
const ACTIVE_FOR: Duration = Duration::from_secs(1);
/// Concurrent writes of one batch: enough to share disk syncs, but too few to crowd out other requests.
const WRITES_MAX: usize = 64;
/// Concurrent writes of all batches of a tenant while another is active, whose requests queue behind them.
const SHARED_WRITES_MAX: usize = 128;
/// Concurrent writes of one batch while it is paced, because other tenants' requests would queue behind bursts.
const PACED_WRITES_MAX: usize = 4;
const PAUSES: &str = "holdfast_pacing_pauses_total";

/// The last two different tenants that began a request, newest first.
type RecentTenants = Mutex<[Option<Activity>; 2]>;

pub struct Pacer {
    cores: usize,
    recent: Arc<RecentTenants>,
    accounts: Mutex<HashMap<Tenant, Arc<CpuAccount>>>,
}

#[derive(Clone, Copy)]
struct Activity {
    tenant: Tenant,
    last_request_at: Instant,
    /// When the tenant last got an answer since then. With several connections, it is mostly that of an older request.
    answered_at: Option<Instant>,
    paces_until: Instant,
}

/// A request in progress. Dropping it notes the time of its answer.
pub(super) struct NotedRequest {
    recent: Arc<RecentTenants>,
    tenant: Tenant,
}

impl Drop for NotedRequest {
    fn drop(&mut self) {
        let now = Instant::now();
        for activity in self.recent.lock().iter_mut().flatten() {
            if activity.tenant == self.tenant {
                activity.answered_at = Some(now);
            }
        }
    }
}

struct Queue {
    running: Arc<Semaphore>,
    /// Orders the requests that wait for CPU time, so that only one of them needs a timer.
    turn: tokio::sync::Mutex<()>,
}

struct CpuAccount {
    reads: Queue,
    batches: Queue,
    /// When the tenant's token bucket will have earned the CPU time that it has spent so far.
    paid_at: Mutex<Instant>,
    cores: u32,
}

impl Pacer {
    pub fn new(cores: usize) -> Self {
        Self {
            cores,
            recent: Arc::default(),
            accounts: Mutex::default(),
        }
    }

    /// Notes a request that lasts until the result is dropped.
    pub(super) fn begin_request(&self, tenant: Tenant) -> NotedRequest {
        self.note_request(tenant);
        NotedRequest {
            recent: Arc::clone(&self.recent),
            tenant,
        }
    }

    fn note_request(&self, tenant: Tenant) {
        let now = Instant::now();
        let mut recent = self.recent.lock();
        if recent[0].is_some_and(|last| last.tenant != tenant) {
            recent.swap(0, 1);
        }
        let own = recent[0].filter(|last| last.tenant == tenant);
        let paces_from = own.map_or(now, |own| own.paces_until.max(now));
        // A client that asks again as soon as it has its answer is limited by this server. The more it is delayed, the
        // fewer requests it sends, so it would pass for a light one if the time that it has waited did not count.
        let waited = own
            .filter(|own| own.answered_at.is_some_and(|at| now < at + PACED_PER_REQUEST))
            .map_or(Duration::ZERO, |own| now.saturating_duration_since(own.last_request_at));
        recent[0] = Some(Activity {
            tenant,
            last_request_at: now,
            answered_at: None,
            paces_until: (paces_from + PACED_PER_REQUEST + waited).min(now + ACTIVE_FOR),
        });
    }

    /// Runs a short costly request within its tenant's limits of concurrency and CPU time. Calls must not be nested.
    pub async fn run<T>(&self, tenant: Tenant, work: impl Future<Output = T>) -> T {
        let account = self.account(tenant);
        self.run_in(tenant, &account, &account.reads, pin!(work)).await
    }

    /// Like [`Self::run`], for a batch of writes.
    pub async fn run_batch<T>(&self, tenant: Tenant, work: impl Future<Output = T>) -> T {
        let account = self.account(tenant);
        self.run_in(tenant, &account, &account.batches, pin!(work)).await
    }

    async fn run_in<T>(
        &self,
        tenant: Tenant,
        account: &CpuAccount,
        queue: &Queue,
        mut work: Pin<&mut impl Future<Output = T>>,
    ) -> T {
        let _running = queue.running.acquire().await;
        loop {
            let is_paced = self.is_paced(tenant);
            let turn = if is_paced {
                self.next_turn(tenant, account, queue).await
            } else {
                None
            };
            // The pacing may have ended during the pause.
            let is_paced = is_paced && self.is_paced(tenant);
            let began = Instant::now();
            let polled = poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx))).await;
            if is_paced {
                account.charge(began.elapsed());
            }
            drop(turn);
            match polled {
                Poll::Ready(output) => return output,
                Poll::Pending => until_woken().await,
            }
        }
    }

    /// Runs a computation that cannot yield, on a thread that serves no other requests. `None` if the
    /// server is stopping.
    pub async fn compute<T: Send + 'static>(
        &self,
        tenant: Tenant,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let account = self.account(tenant);
        let running = Arc::clone(&account.reads.running).acquire_owned().await;
        let is_paced = self.is_paced(tenant);
        let _turn = if is_paced {
            self.next_turn(tenant, &account, &account.reads).await
        } else {
            None
        };
        let charged = Arc::clone(&account);
        // Charge the CPU time on the blocking thread, because the client may disconnect before the work ends.
        let task = tokio::task::spawn_blocking(move || {
            let (_running, began) = (running, Instant::now());
            let output = work();
            if is_paced {
                charged.charge(began.elapsed());
            }
            output
        });
        task.await.ok()
    }

    /// Charges a tenant the estimated CPU time of `count` writes, which delays its request in [`Self::run`].
    pub(crate) fn charge_writes(&self, tenant: Tenant, count: u32) {
        if self.is_paced(tenant) {
            self.account(tenant).charge(WRITE_COST * count);
        }
    }

    /// Paces a single write outside of [`Self::run`]: waits for the tenant's CPU budget, and charges the write.
    pub(crate) async fn pace_write(&self, tenant: Tenant) {
        if self.is_paced(tenant) {
            self.run(tenant, async { self.charge_writes(tenant, 1) }).await;
        }
    }

    /// How many writes one batch of the tenant may have in flight now.
    pub(crate) fn concurrent_writes_max(&self, tenant: Tenant) -> usize {
        if self.is_paced(tenant) {
            return PACED_WRITES_MAX;
        }
        if !self
            .neighbours(tenant)
            .any(|other| other.last_request_at.elapsed() < ACTIVE_FOR)
        {
            return WRITES_MAX;
        }
        let batches = self.cores * RUNNING_PER_CORE - self.account(tenant).batches.running.available_permits();
        (SHARED_WRITES_MAX / batches.max(1)).clamp(PACED_WRITES_MAX, WRITES_MAX)
    }

    /// Waits until the tenant has paid its debt, or is no longer paced: a longer pause would help no neighbour. The
    /// queue's other requests wait until the guard is dropped.
    async fn next_turn<'a>(
        &self,
        tenant: Tenant,
        account: &CpuAccount,
        queue: &'a Queue,
    ) -> Option<MutexGuard<'a, ()>> {
        let pause = || account.debt().min(self.paced_for(tenant));
        if pause().is_zero() {
            return None;
        }
        let turn = queue.turn.lock().await;
        // The end is fixed now, because the tenant's other queue may add to its debt meanwhile.
        let paid_at = Instant::now() + account.debt();
        if !pause().is_zero() {
            describe_counter!(PAUSES, "Pauses of costly requests in favour of other tenants.");
            counter!(PAUSES).increment(1);
        }
        while Instant::now() < paid_at && self.is_paced(tenant) {
            tokio::time::sleep_until(paid_at.min(Instant::now() + self.paced_for(tenant))).await;
        }
        Some(turn)
    }

    fn is_paced(&self, tenant: Tenant) -> bool {
        !self.paced_for(tenant).is_zero()
    }

    /// How much longer a tenant is paced, unless its neighbours send further requests.
    fn paced_for(&self, tenant: Tenant) -> Duration {
        let until = self.neighbours(tenant).map(|other| other.paces_until).max();
        until.map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now()))
    }

    fn neighbours(&self, tenant: Tenant) -> impl Iterator<Item = Activity> {
        let recent = *self.recent.lock();
        recent.into_iter().flatten().filter(move |other| other.tenant != tenant)
    }

    fn account(&self, tenant: Tenant) -> Arc<CpuAccount> {
        let mut accounts = self.accounts.lock();
        let now = Instant::now();
        // Stale entries are evicted only when the table is about to grow, so that the amortized cost does not
        // depend on the number of tenants.
        if accounts.len() == accounts.capacity() {
            accounts.retain(|_, account| Arc::strong_count(account) > 1 || account.paid_at() > now);
        }
        let queue = || Queue {
            running: Arc::new(Semaphore::new(self.cores * RUNNING_PER_CORE)),
            turn: tokio::sync::Mutex::default(),
        };
        let new = || {
            Arc::new(CpuAccount {
                reads: queue(),
                batches: queue(),
                paid_at: Mutex::new(now),
                cores: self.cores as u32,
            })
        };
        Arc::clone(accounts.entry(tenant).or_insert_with(new))
    }
}

impl CpuAccount {
    /// How long the tenant must pause until it has earned the CPU time that it has spent.
    fn debt(&self) -> Duration {
        self.paid_at().saturating_duration_since(Instant::now() + BURST)
    }

    fn charge(&self, cpu: Duration) {
        let mut paid_at = self.paid_at.lock();
        *paid_at = Instant::now().max(*paid_at) + cpu * CPU_PARTS / self.cores;
    }

    fn paid_at(&self) -> Instant {
        *self.paid_at.lock()
    }
}

/// Suspends the task until it is woken. It registers no waker: the future that was polled before has it.
async fn until_woken() {
    let mut is_first = true;
    poll_fn(|_| {
        if std::mem::take(&mut is_first) {
            Poll::Pending
        } else {
            Poll::Ready(())
        }
    })
    .await;
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_tenant_waits_for_its_cpu_time_only_while_another_is_active() {
        let (pacer, red, blue) = (Pacer::new(2), Tenant::named("red"), Tenant::named("blue"));
        let waits = async |tenant| {
            let began = Instant::now();
            pacer.run(tenant, async {}).await;
            began.elapsed()
        };
        pacer.account(red).charge(SECOND);
        pacer.note_request(red);
        assert_eq!(waits(red).await, Duration::ZERO);
        pacer.note_request(blue);
        pacer.note_request(red);
        pacer.note_request(red);
        assert_eq!(waits(blue).await, Duration::ZERO);
        assert_eq!(waits(red).await, PACED_PER_REQUEST, "blue has sent a single request");
        let flood = async {
            for _ in 0..1_500 {
                pacer.note_request(blue);
                sleep(PACED_PER_REQUEST / 2).await;
            }
        };
        let ((), waited) = futures_util::future::join(flood, waits(red)).await;
        assert_eq!(waited, 4 * SECOND - BURST - PACED_PER_REQUEST);
        sleep(ACTIVE_FOR).await;
        pacer.account(red).charge(SECOND);
        assert_eq!(waits(red).await, Duration::ZERO, "blue has left");
    }

    #[tokio::test(start_paused = true)]
    async fn writes_are_paced_only_while_another_tenant_is_active() {
        let (pacer, red, blue) = (Pacer::new(2), Tenant::named("red"), Tenant::named("blue"));
        for has_neighbour in [false, true] {
            let began = Instant::now();
            for _ in 0..1_000 {
                pacer.note_request(if has_neighbour { blue } else { red });
                pacer.pace_write(red).await;
            }
            let expected_ms = if has_neighbour { 3_890..3_910 } else { 0..1 };
            assert!(
                expected_ms.contains(&began.elapsed().as_millis()),
                "{:?}",
                began.elapsed()
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_tenant_queues_behind_its_own_requests_only() {
        let (pacer, began) = (Pacer::new(1), Instant::now());
        let ends_after = |name: &'static str| {
            pacer.run(Tenant::named(name), async move {
                sleep(SECOND).await;
                began.elapsed().as_secs()
            })
        };
        let ends = join_all(["red", "red", "red", "red", "red", "blue"].map(ends_after)).await;
        assert_eq!(ends, [1, 1, 1, 1, 2, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_tenant_is_paced_in_proportion_to_the_requests_of_another() {
        let (red, blue) = (Tenant::named("red"), Tenant::named("blue"));
        for (every_ms, at_once, expected_ms) in [(40, 1, 100), (200, 5, 100), (4, 1, 1_000), (1_000, 100, 400)] {
            let (pacer, mut paced_ms) = (Pacer::new(2), 0);
            for now_ms in 0..1_000 {
                if now_ms % every_ms == 0 {
                    for _ in 0..at_once {
                        pacer.note_request(blue);
                    }
                }
                pacer.note_request(red);
                paced_ms += u32::from(pacer.is_paced(red));
                tokio::time::advance(Duration::from_millis(1)).await;
            }
            assert_eq!(paced_ms, expected_ms);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_asks_again_at_once_paces_others_for_as_long_as_it_has_waited() {
        let (red, blue) = (Tenant::named("red"), Tenant::named("blue"));
        for (pause_ms, is_paced) in [(1, true), (10, false)] {
            let pacer = Pacer::new(2);
            for _ in 0..2 {
                let request = pacer.begin_request(blue);
                sleep(Duration::from_millis(30)).await;
                drop(request);
                sleep(Duration::from_millis(pause_ms)).await;
            }
            assert_eq!(pacer.is_paced(red), is_paced);
        }
    }

    /// Only the answer to a tenant's newest request counted. So four connections that a cleanup had delayed to 100 ms
    /// passed for a light visitor, and paced it for 16 % of the time.
    #[tokio::test(start_paused = true)]
    async fn four_connections_pace_others_all_the_time_only_if_they_wait_for_answers() {
        let (red, blue) = (Tenant::named("red"), Tenant::named("blue"));
        // The first case is a closed-loop client, whose connections each send a request as soon as they have a response.
        // The other two are light visitors with 25 requests a second, evenly spaced or in bursts.
        for (every_ms, answer_ms, offsets_ms, expected_ms) in [
            (100_u32, 99_u32, [0_u32, 25, 50, 75], 800_u32),
            (160, 1, [0, 40, 80, 120], 80),
            (160, 1, [0, 2, 4, 6], 110),
        ] {
            let (pacer, mut paced_ms) = (Pacer::new(2), 0);
            let mut requests: [Option<NotedRequest>; 4] = [None, None, None, None];
            for now_ms in 0..1_600_u32 {
                for (request, offset_ms) in requests.iter_mut().zip(offsets_ms) {
                    let age_ms = (now_ms + offset_ms) % every_ms;
                    if age_ms == 0 {
                        *request = Some(pacer.begin_request(blue));
                    } else if age_ms == answer_ms {
                        *request = None;
                    }
                }
                paced_ms += u32::from(now_ms >= 800 && pacer.is_paced(red));
                tokio::time::advance(Duration::from_millis(1)).await;
            }
            assert_eq!(paced_ms, expected_ms);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_does_not_queue_behind_batches() {
        let (pacer, red, began) = (Pacer::new(1), Tenant::named("red"), Instant::now());
        let batches = join_all((0..5).map(|_| pacer.run_batch(red, async { sleep(SECOND).await })));
        let read = pacer.run(red, async { began.elapsed() });
        let (_, waited) = futures_util::future::join(batches, read).await;
        assert_eq!((waited, began.elapsed()), (Duration::ZERO, 2 * SECOND));
    }
}
