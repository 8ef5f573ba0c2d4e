//! Slows uploads down while a disk that their quorum needs refuses chunks because its queue is full.
//!
//! A server may have far more chunks in flight than fit into the queue of a witness that stands in for the other server
//! (rule W3). To fail those uploads would waste their stored chunks, and their clients would only send them again. So a
//! refused chunk is repeated, and after a refusal only a few chunks are in flight, in the order of their arrival. A
//! waiting chunk keeps its memory, so the wait reaches its client as backpressure. Once the refusals have stopped, the
//! turns grow until no chunk waits. Only then do new chunks go without a turn, or they would starve those that wait.
//!
//! **Weak**: one full queue slows all uploads of this process for some seconds, also those that do not need that disk.

use std::time::Duration;

use holdfast_core::wire::request::{Answer, WriteFault};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout_at};

/// How long a chunk may take to be synced on a quorum, including all waits and repetitions.
const CHUNK_DEADLINE: Duration = Duration::from_secs(60);
/// How long a chunk waits for its turn, and is repeated. It is below the 60 s after which SDKs give up.
const PATIENCE: Duration = Duration::from_secs(45);
/// The chunks in flight after a refusal. They keep a disk busy, and are a quarter of a witness's queue.
const TURNS: usize = 4;
/// How long after a refusal the turns do not grow.
const LIMITED_FOR: Duration = Duration::from_secs(5);
/// The pause before a refused chunk is sent again.
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Default)]
struct Limit {
    refused: Option<Instant>,
    /// The turns beyond [`TURNS`].
    added_count: usize,
    refusal_count: u64,
}

impl Limit {
    fn holds(&self) -> bool {
        self.refused.is_some_and(|at| at.elapsed() < LIMITED_FOR)
    }
}

/// Limits the chunks that this process has in flight, after one was refused as overloaded.
pub(super) struct ChunkBackoff {
    limit: Mutex<Limit>,
    turns: Semaphore,
}

impl ChunkBackoff {
    pub(super) fn new() -> Self {
        Self {
            limit: Mutex::default(),
            turns: Semaphore::new(TURNS),
        }
    }

    /// Writes a chunk by `attempt`, which is given its deadline in milliseconds. Returns `None` if the chunk stays
    /// refused, or if its upload has ended while it waited.
    pub(super) async fn write<F: Future<Output = Option<Answer>>>(
        &self,
        is_abandoned: impl Fn() -> bool,
        attempt: impl Fn(u32) -> F,
    ) -> Option<Answer> {
        let begun = Instant::now();
        let mut turn = None;
        let mut needs_turn = self.limit.lock().holds() || self.turns.available_permits() == 0;
        loop {
            if needs_turn && turn.is_none() {
                turn = Some(timeout_at(begun + PATIENCE, self.turns.acquire()).await.ok()?.ok()?);
            }
            if needs_turn && (is_abandoned() || begun.elapsed() >= PATIENCE) {
                return None;
            }
            match attempt(CHUNK_DEADLINE.saturating_sub(begun.elapsed()).as_millis() as u32).await {
                Some(Answer::WriteFailed(error)) if error.fault == WriteFault::Overloaded => {}
                answer => {
                    if let Some(turn) = turn {
                        self.end_turn(turn);
                    }
                    return answer;
                }
            }
            self.note_refusal();
            needs_turn = true;
            sleep(PAUSE).await;
        }
    }

    pub(super) fn refusal_count(&self) -> u64 {
        self.limit.lock().refusal_count
    }

    fn note_refusal(&self) {
        let mut limit = self.limit.lock();
        limit.refused = Some(Instant::now());
        limit.refusal_count += 1;
        limit.added_count -= self.turns.forget_permits(limit.added_count);
    }

    /// Passes a turn on. After a refusal an added turn ends instead, and without refusals a second one is added.
    fn end_turn(&self, turn: SemaphorePermit<'_>) {
        let mut limit = self.limit.lock();
        if limit.holds() && limit.added_count > 0 {
            limit.added_count -= 1;
            turn.forget();
        } else if !limit.holds() && self.turns.available_permits() == 0 {
            limit.added_count += 1;
            self.turns.add_permits(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use holdfast_core::wire::request::{StateChange, WriteError};
    use tokio::task::JoinSet;

    use super::*;

    fn refusal(fault: WriteFault) -> Answer {
        let state = StateChange::Unchanged;
        Answer::WriteFailed(WriteError { state, fault })
    }

    /// A disk that queues 16 chunks, and writes five in a second.
    struct SlowDisk {
        queue: Semaphore,
        arm: Semaphore,
        attempts: AtomicUsize,
    }

    impl SlowDisk {
        async fn write(&self) -> Answer {
            self.attempts.fetch_add(1, Ordering::Relaxed);
            let Ok(_place) = self.queue.try_acquire() else {
                return refusal(WriteFault::Overloaded);
            };
            let _arm = self.arm.acquire().await;
            sleep(Duration::from_millis(200)).await;
            Answer::ChunkWritten
        }
    }

    #[tokio::test(start_paused = true)]
    async fn uploads_that_overflow_a_queue_all_succeed_at_the_speed_of_its_disk() {
        let disk = SlowDisk {
            queue: Semaphore::new(16),
            arm: Semaphore::new(1),
            attempts: AtomicUsize::new(0),
        };
        let (shared, begun, mut uploads) = (Arc::new((ChunkBackoff::new(), disk)), Instant::now(), JoinSet::new());
        for _ in 0..100 {
            let shared = shared.clone();
            uploads.spawn(async move {
                let (backoff, disk) = &*shared;
                for _ in 0..10 {
                    let answer = backoff.write(|| false, |_| async move { Some(disk.write().await) });
                    assert_eq!(answer.await, Some(Answer::ChunkWritten));
                }
            });
        }
        uploads.join_all().await;
        assert!(begun.elapsed() < Duration::from_secs(205), "the disk needs 200 s");
        assert!(shared.1.attempts.load(Ordering::Relaxed) < 1_250);
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_overload_is_waited_for_and_only_for_a_while() {
        for (fault, is_abandoned, answer, waited) in [
            (
                WriteFault::DiskFull,
                false,
                Some(refusal(WriteFault::DiskFull)),
                Duration::ZERO,
            ),
            (WriteFault::Overloaded, true, None, PAUSE),
            (WriteFault::Overloaded, false, None, PATIENCE),
        ] {
            let (backoff, begun) = (ChunkBackoff::new(), Instant::now());
            let attempt = |_| std::future::ready(Some(refusal(fault.clone())));
            assert_eq!(backoff.write(|| is_abandoned, attempt).await, answer);
            assert!((waited..waited + PAUSE).contains(&begun.elapsed()));
        }
    }
}
