//! Queues and paces costly requests, such as listings and deletions of many keys, for each tenant.
//!
//! A tenant runs a few of them at a time, which bounds their memory. While another tenant is active,
//! they also draw their CPU time from a token bucket. Only the time in `poll` is charged, so waiting
//! for disks and other nodes is free. A tenant that is alone is never paced.
//!
//! **Weak**: work on other threads and other nodes cannot be measured here. A write is charged an estimate
//! of it, and a listing nothing.

use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use holdfast_node::cluster::Tenant;
use parking_lot::Mutex;
use tokio::sync::{MutexGuard, Semaphore};
use tokio::time::Instant;

/// Concurrent costly requests of one tenant for each core. They mostly wait for other nodes.
const RUNNING_PER_CORE: usize = 4;
/// While they are paced, the costly requests of a tenant get 1/`CPU_PARTS` of all cores.
const CPU_PARTS: u32 = 8;
/// A tenant may spend its CPU time this far ahead, so that an occasional request never waits.
const BURST: Duration = Duration::from_millis(100);
/// An estimate of the CPU time of a small write on all its replicas together. Paced writes cost more than
/// those of a benchmark, because they share no syncs.
const WRITE_COST: Duration = Duration::from_millis(1);
/// A tenant counts as active for this long after it began a request.
const ACTIVE_FOR: Duration = Duration::from_millis(100);

pub struct Pacer {
    cores: usize,
    /// The last two different tenants that began a request, newest first.
    recent: Mutex<[Option<(Tenant, Instant)>; 2]>,
    accounts: Mutex<HashMap<Tenant, Arc<CpuAccount>>>,
}

struct CpuAccount {
    running: Arc<Semaphore>,
    /// Orders the requests that wait for CPU time, so that only one of them needs a timer.
    queue: tokio::sync::Mutex<()>,
    /// When the tenant's token bucket will have earned the CPU time that it has spent so far.
    paid_at: Mutex<Instant>,
    cores: u32,
}

impl Pacer {
    pub fn new(cores: usize) -> Self {
        Self {
            cores,
            recent: Mutex::default(),
            accounts: Mutex::default(),
        }
    }

    pub(super) fn note_request(&self, tenant: Tenant) {
        let now = Instant::now();
        let mut recent = self.recent.lock();
        if recent[0].is_some_and(|(last, _)| last != tenant) {
            recent[1] = recent[0];
        }
        recent[0] = Some((tenant, now));
    }

    /// Runs a costly request within its tenant's limits of concurrency and CPU time. Calls must not be nested.
    pub async fn run<T>(&self, tenant: Tenant, work: impl Future<Output = T>) -> T {
        let account = self.account(tenant);
        let _running = account.running.acquire().await;
        let mut work = pin!(work);
        loop {
            let is_paced = self.has_neighbour(tenant);
            let turn = if is_paced { account.next_turn().await } else { None };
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
        let running = Arc::clone(&account.running).acquire_owned().await;
        let is_paced = self.has_neighbour(tenant);
        let _turn = if is_paced { account.next_turn().await } else { None };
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
        if self.has_neighbour(tenant) {
            self.account(tenant).charge(WRITE_COST * count);
        }
    }

    /// Paces a single write outside of [`Self::run`]: waits for the tenant's CPU budget, and charges the write.
    pub(crate) async fn pace_write(&self, tenant: Tenant) {
        if self.has_neighbour(tenant) {
            self.run(tenant, async { self.charge_writes(tenant, 1) }).await;
        }
    }

    /// Whether another tenant is active.
    pub(crate) fn has_neighbour(&self, tenant: Tenant) -> bool {
        let recent = *self.recent.lock();
        let mut recent = recent.into_iter().flatten();
        recent.any(|(other, at)| other != tenant && at.elapsed() < ACTIVE_FOR)
    }

    fn account(&self, tenant: Tenant) -> Arc<CpuAccount> {
        let mut accounts = self.accounts.lock();
        let now = Instant::now();
        // Stale entries are evicted only when the table is about to grow, so that the amortized cost does not
        // depend on the number of tenants.
        if accounts.len() == accounts.capacity() {
            accounts.retain(|_, account| Arc::strong_count(account) > 1 || account.paid_at() > now);
        }
        let new = || {
            Arc::new(CpuAccount {
                running: Arc::new(Semaphore::new(self.cores * RUNNING_PER_CORE)),
                queue: tokio::sync::Mutex::default(),
                paid_at: Mutex::new(now),
                cores: self.cores as u32,
            })
        };
        Arc::clone(accounts.entry(tenant).or_insert_with(new))
    }
}

impl CpuAccount {
    /// Waits until the tenant may use the CPU. Its other requests wait until the guard is dropped.
    async fn next_turn(&self) -> Option<MutexGuard<'_, ()>> {
        let debt = || self.paid_at().saturating_duration_since(Instant::now() + BURST);
        if debt().is_zero() {
            return None;
        }
        let turn = self.queue.lock().await;
        let wait = debt();
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        Some(turn)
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
        assert_eq!(waits(red).await, 4 * SECOND - BURST);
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
}
