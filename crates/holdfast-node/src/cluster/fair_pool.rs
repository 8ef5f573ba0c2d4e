//! A limited resource, such as memory, that tenants share so that none of them can take all of it.
//!
//! A tenant may hold at most a multiple of what remains free. This is the dynamic threshold by which
//! switches share their buffers (Choudhury and Hahne, 1998): it needs no list of tenants, and a
//! tenant that is alone gets most of the pool. Of the tenants that wait, the one that holds least is
//! served first.
//!
//! **Weak**: nothing is taken back, so a few tenants together can exhaust the pool.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// How long a reservation waits for the pool. A burst is over by then, and a client should learn of a longer shortage.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(5);

/// Whoever is charged for a resource. The default is the cluster itself.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub struct Tenant(u64);

impl Tenant {
    #[must_use]
    pub fn named(name: impl Hash) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::default().hash_one(name))
    }
}

/// A pool of a limited resource, of which no tenant can take all. Clones share the pool.
#[derive(Clone)]
pub struct FairPool(Arc<Mutex<PoolState>>);

struct PoolState {
    total: usize,
    free: usize,
    share_factor: usize,
    /// What each tenant holds. A tenant that holds nothing has no entry.
    held: HashMap<Tenant, usize>,
    /// The waiters of each tenant. A tenant without waiters has no entry.
    waiting: HashMap<Tenant, VecDeque<Waiter>>,
    last_ticket: u64,
    /// The tenant that began to wait last, and when.
    last_wait: Option<(Tenant, Instant)>,
}

struct Waiter {
    ticket: u64,
    amount: usize,
    since: Instant,
    granted: oneshot::Sender<()>,
}

/// A part of a pool, which is returned when this is dropped.
pub struct PoolShare {
    pool: FairPool,
    tenant: Tenant,
    amount: usize,
    /// This reservation's place in the pool's queue of waiters, until its owner has seen that it was served.
    ticket: Option<u64>,
}

impl FairPool {
    /// A pool in which a tenant may hold `share_factor` times what remains free. So a single tenant
    /// gets half of `total` with a factor of 1, and three quarters with 3.
    #[must_use]
    pub fn new(total: usize, share_factor: usize) -> Self {
        Self(Arc::new(Mutex::new(PoolState {
            total,
            free: total,
            share_factor,
            held: HashMap::new(),
            waiting: HashMap::new(),
            last_ticket: 0,
            last_wait: None,
        })))
    }

    /// Reserves an amount of the pool without waiting. An amount above the pool's size counts as the whole pool.
    #[must_use]
    pub fn try_reserve(&self, tenant: Tenant, amount: usize) -> Option<PoolShare> {
        let mut state = self.0.lock();
        let amount = amount.clamp(1, state.total);
        if !state.fits(tenant, amount) || state.is_wanted_from(tenant) {
            return None;
        }
        state.take(tenant, amount);
        Some(self.share(tenant, amount, None))
    }

    /// Reserves an amount of the pool, and waits if need be. Returns `None` if the tenant gets no share in time.
    pub async fn reserve(&self, tenant: Tenant, amount: usize) -> Option<PoolShare> {
        self.reserve_within(tenant, amount, WAIT_MAX).await
    }

    /// Like [`Self::reserve`], but waits for at most `wait_max`.
    pub async fn reserve_within(&self, tenant: Tenant, amount: usize, wait_max: Duration) -> Option<PoolShare> {
        if let Some(share) = self.try_reserve(tenant, amount) {
            return Some(share);
        }
        let (granted, grant) = oneshot::channel();
        let mut share = self.enqueue(tenant, amount, granted);
        tokio::time::timeout(wait_max, grant).await.ok()?.ok()?;
        share.ticket = None;
        Some(share)
    }

    /// Whether `tenant` is waiting for the pool, or another tenant that holds no more than `tenant` does.
    #[must_use]
    pub fn is_wanted_from(&self, tenant: Tenant) -> bool {
        self.0.lock().is_wanted_from(tenant)
    }

    /// Like [`Self::is_wanted_from`], but also true for some seconds after the last wait began, if that was a wait of
    /// `tenant` or of a tenant that now holds less. A caller that looks only now and then easily misses short waits.
    #[must_use]
    pub fn was_wanted_from(&self, tenant: Tenant) -> bool {
        let state = self.0.lock();
        let last = state.last_wait.filter(|(_, since)| since.elapsed() < WAIT_MAX);
        // Equal holdings do not count, because a tenant whose uploads are all spilled holds nothing, even in a flood.
        let has_claim = |other: Tenant| other == tenant || state.held_by(other) < state.held_by(tenant);
        state.is_wanted_from(tenant) || last.is_some_and(|(other, _)| has_claim(other))
    }

    /// Whether a reservation of this tenant has waited for longer than [`Self::reserve`] would.
    #[must_use]
    pub fn has_backlog(&self, tenant: Tenant) -> bool {
        let state = self.0.lock();
        let oldest = state.waiting.get(&tenant).and_then(VecDeque::front);
        oldest.is_some_and(|waiter| waiter.since.elapsed() > WAIT_MAX)
    }

    /// Whether any tenant is waiting for the pool, or more than half of it is taken.
    #[must_use]
    pub fn is_crowded(&self) -> bool {
        let state = self.0.lock();
        !state.waiting.is_empty() || state.free < state.total / 2
    }

    /// Whether any tenant is waiting for the pool, or a tenant that holds a share would have to wait for `amount`.
    #[must_use]
    pub fn is_short_of(&self, amount: usize) -> bool {
        let state = self.0.lock();
        !state.waiting.is_empty() || state.held.keys().any(|tenant| !state.fits(*tenant, amount))
    }

    fn enqueue(&self, tenant: Tenant, amount: usize, granted: oneshot::Sender<()>) -> PoolShare {
        let mut state = self.0.lock();
        state.last_ticket += 1;
        let (ticket, amount) = (state.last_ticket, amount.clamp(1, state.total));
        let since = Instant::now();
        state.last_wait = Some((tenant, since));
        state.waiting.entry(tenant).or_default().push_back(Waiter {
            ticket,
            amount,
            since,
            granted,
        });
        // Waiters are served right away, because a share may have been returned since the caller's failed attempt.
        state.serve_waiters();
        self.share(tenant, amount, Some(ticket))
    }

    fn share(&self, tenant: Tenant, amount: usize, ticket: Option<u64>) -> PoolShare {
        PoolShare {
            pool: self.clone(),
            tenant,
            amount,
            ticket,
        }
    }
}

impl PoolState {
    fn held_by(&self, tenant: Tenant) -> usize {
        self.held.get(&tenant).copied().unwrap_or(0)
    }

    /// Whether `amount` is within the tenant's limit. A tenant that holds nothing may take the last of the pool.
    fn fits(&self, tenant: Tenant, amount: usize) -> bool {
        let held = self.held_by(tenant);
        let left = self.free.checked_sub(amount);
        left.is_some_and(|left| held == 0 || held + amount <= left.saturating_mul(self.share_factor))
    }

    fn is_wanted_from(&self, tenant: Tenant) -> bool {
        let mut waiting = self.waiting.keys();
        waiting.any(|other| self.held_by(*other) <= self.held_by(tenant))
    }

    fn take(&mut self, tenant: Tenant, amount: usize) {
        self.free -= amount;
        *self.held.entry(tenant).or_default() += amount;
    }

    fn give_back(&mut self, tenant: Tenant, amount: usize) {
        self.free += amount;
        match self.held_by(tenant) - amount {
            0 => self.held.remove(&tenant),
            rest => self.held.insert(tenant, rest),
        };
    }

    fn dequeue(&mut self, tenant: Tenant, ticket: u64) -> Option<Waiter> {
        let queue = self.waiting.get_mut(&tenant)?;
        let at = queue.binary_search_by_key(&ticket, |waiter| waiter.ticket).ok()?;
        let waiter = queue.remove(at);
        if queue.is_empty() {
            self.waiting.remove(&tenant);
        }
        waiter
    }

    /// The oldest waiter of the tenant that holds least, if the pool has room for it.
    fn next_waiter(&mut self) -> Option<(Tenant, Waiter)> {
        let queues = self.waiting.iter();
        let oldest = queues.filter_map(|(tenant, queue)| Some((*tenant, queue.front()?)));
        let (tenant, first) = oldest.min_by_key(|(tenant, waiter)| (self.held_by(*tenant), waiter.ticket))?;
        let ticket = self.fits(tenant, first.amount).then_some(first.ticket)?;
        Some((tenant, self.dequeue(tenant, ticket)?))
    }

    fn serve_waiters(&mut self) {
        while let Some((tenant, waiter)) = self.next_waiter() {
            self.take(tenant, waiter.amount);
            // A failed send is harmless: a waiter that has just given up returns the amount when its share is dropped.
            let _ = waiter.granted.send(());
        }
    }
}

impl Drop for PoolShare {
    fn drop(&mut self) {
        let mut state = self.pool.0.lock();
        let unserved = self.ticket.and_then(|ticket| state.dequeue(self.tenant, ticket));
        if unserved.is_none() {
            state.give_back(self.tenant, self.amount);
        }
        state.serve_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    const RED: Tenant = Tenant(1);
    const BLUE: Tenant = Tenant(2);

    fn take_all(pool: &FairPool, tenant: Tenant) -> Vec<PoolShare> {
        std::iter::from_fn(|| pool.try_reserve(tenant, 1)).collect()
    }

    #[test]
    fn each_tenant_leaves_something_to_the_next() {
        for (factor, expected) in [(1, [32, 16, 8]), (3, [48, 12, 3])] {
            let pool = FairPool::new(64, factor);
            let held = [RED, BLUE, Tenant(3)].map(|tenant| take_all(&pool, tenant));
            assert_eq!(held.each_ref().map(Vec::len), expected);
            drop(held);
            assert!(pool.try_reserve(RED, usize::MAX).is_some(), "all was returned");
        }
    }

    #[test]
    fn a_pool_is_short_once_a_tenant_has_its_share() {
        let pool = FairPool::new(64, 3);
        assert!(!pool.is_short_of(100));
        let _held = pool.try_reserve(RED, 40);
        assert!(!pool.is_short_of(8) && pool.is_short_of(9));
    }

    #[tokio::test(start_paused = true)]
    async fn the_tenant_that_holds_least_is_served_first() {
        let pool = FairPool::new(16, 3);
        let mut red = take_all(&pool, RED);
        let (mut more_red, mut blue) = (pin!(pool.reserve(RED, 1)), pin!(pool.reserve(BLUE, 6)));
        assert!(more_red.as_mut().now_or_never().is_none() && blue.as_mut().now_or_never().is_none());
        red.truncate(10);
        let blue = blue.now_or_never().flatten();
        assert!(blue.is_some() && more_red.as_mut().now_or_never().is_none());
        // Red's waiters have no claim to what blue holds.
        assert!(pool.is_wanted_from(RED) && !pool.is_wanted_from(BLUE));
        drop(blue);
        assert!(more_red.await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_ends_and_leaves_nothing_behind() {
        let pool = FairPool::new(16, 3);
        let all = pool.try_reserve(RED, 16);
        let began = tokio::time::Instant::now();
        assert!(pool.reserve(BLUE, 1).await.is_none());
        assert_eq!(began.elapsed(), WAIT_MAX);
        // This one is granted, but its client has gone before it learns that.
        let mut abandoned = Box::pin(pool.reserve(BLUE, 1));
        assert!(abandoned.as_mut().now_or_never().is_none());
        drop(all);
        drop(abandoned);
        let state = pool.0.lock();
        assert!(state.free == 16 && state.held.is_empty() && state.waiting.is_empty());
    }

    /// A tenant's past wait aborted the slow upload of another tenant, which was spilled and held no memory.
    #[tokio::test(start_paused = true)]
    async fn a_past_wait_counts_only_against_its_own_tenant_and_those_that_hold_more() {
        let pool = FairPool::new(16, 3);
        let all = pool.try_reserve(BLUE, 16);
        assert!(pool.reserve_within(BLUE, 1, Duration::from_millis(10)).await.is_none());
        drop(all);
        assert!(pool.was_wanted_from(BLUE) && !pool.was_wanted_from(RED));
        let _held = pool.try_reserve(RED, 1);
        assert!(pool.was_wanted_from(RED));
        tokio::time::advance(WAIT_MAX).await;
        assert!(!pool.was_wanted_from(BLUE) && !pool.was_wanted_from(RED));
    }
}
