//! Bounds the cost of sealed requests, each of which needs 64 MiB and a core for the derivation of its key.
//!
//! **Invariant**: one derivation runs at a time, even if its client has gone. Operators have places of their own, and
//! at most one request of other users is ahead of theirs.

use std::sync::Arc;

use holdfast_node::cluster::{FairPool, PoolShare, Tenant};
use holdfast_s3::error::ErrorCode::SlowDown;
use tokio::sync::Mutex;

use super::errors::MinioResult;

/// How many encrypted MinIO admin calls of operators may queue for key derivation. One operator may take half, three
/// times what Terraform sends at once.
const OPERATOR_PLACES: usize = 64;
const USER_PLACES: usize = 16;
/// Lets one tenant fill at most half of the queue in which MinIO admin calls wait for key derivation.
const SHARE_FACTOR: usize = 1;

pub(super) struct DerivationQueue {
    operator_places: FairPool,
    user_places: FairPool,
    /// Other users acquire this lock before they wait for `turn`, so that an operator waits for at most one of them.
    user_turn: Arc<Mutex<()>>,
    turn: Arc<Mutex<()>>,
}

/// A place in the queue of key derivations, which is free again when this is dropped.
pub(super) struct QueuePlace {
    is_operator: bool,
    _share: PoolShare,
}

impl DerivationQueue {
    pub(super) fn new() -> Self {
        Self {
            operator_places: FairPool::new(OPERATOR_PLACES, SHARE_FACTOR),
            user_places: FairPool::new(USER_PLACES, SHARE_FACTOR),
            user_turn: Arc::default(),
            turn: Arc::default(),
        }
    }

    /// Queues an encrypted MinIO admin call for key derivation, or fails at once if the queue is full.
    pub(super) fn enter(&self, tenant: Tenant, is_operator: bool) -> MinioResult<QueuePlace> {
        let places = if is_operator {
            &self.operator_places
        } else {
            &self.user_places
        };
        let full =
            || SlowDown.because("Too many sealed admin requests wait; nothing was changed. Send fewer at a time.");
        Ok(QueuePlace {
            is_operator,
            _share: places.try_reserve(tenant, 1).ok_or_else(full)?,
        })
    }

    /// Runs a key derivation on a blocking thread, in its turn. `None` if the server is stopping.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        place: &QueuePlace,
        derive: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let user_turn = if place.is_operator {
            None
        } else {
            Some(Arc::clone(&self.user_turn).lock_owned().await)
        };
        let turn = Arc::clone(&self.turn).lock_owned().await;
        // The blocking thread owns the lock guards, because dropping this future does not stop the derivation.
        let running = tokio::task::spawn_blocking(move || {
            let _turns = (turn, user_turn);
            derive()
        });
        running.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn users_that_fill_the_queue_leave_operators_their_places() {
        let queue = DerivationQueue::new();
        let enter = |name: usize, is_operator| queue.enter(Tenant::named(name), is_operator).ok();
        let of_one = Vec::from_iter((0..100).filter_map(|_| enter(0, false)));
        let of_others = Vec::from_iter((1..100).filter_map(|name| enter(name, false)));
        assert_eq!([of_one.len(), of_others.len()], [USER_PLACES / 2; 2]);
        assert!(enter(100, false).is_none() && enter(100, true).is_some());
    }

    #[tokio::test]
    async fn an_abandoned_derivation_keeps_its_turn_and_an_operator_passes_waiting_users() {
        let queue = DerivationQueue::new();
        let place = |is_operator| queue.enter(Tenant::default(), is_operator).ok().unwrap();
        let (user, operator) = (place(false), place(true));
        let (release, released) = mpsc::channel::<()>();
        assert!(queue.run(&user, move || released.recv()).now_or_never().is_none());
        assert!(queue.turn.try_lock().is_err());

        let (finish, finished) = mpsc::channel();
        let report = |who: &'static str| {
            let finish = finish.clone();
            move || finish.send(who).unwrap()
        };
        let mut second = Box::pin(queue.run(&user, report("user")));
        let mut third = Box::pin(queue.run(&operator, report("operator")));
        assert!(second.as_mut().now_or_never().is_none() && third.as_mut().now_or_never().is_none());
        drop(release);
        assert_eq!(tokio::join!(second, third), (Some(()), Some(())));
        assert_eq!(Vec::from_iter(finished.try_iter()), ["operator", "user"]);
    }
}
