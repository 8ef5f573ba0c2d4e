//! The messages that wait to be sent to one peer, in two bounded queues: one for each kind of
//! connection.
//!
//! Any thread may push, and never waits. A message is dropped and counted if it does not fit or if
//! the peer is not connected. The core's timers handle that like any lost message. Memory is
//! limited by bytes and not by the number of messages, because a message may take a hundred bytes
//! or 16 MiB.
//!
//! **Invariant:** both queues are empty whenever the peer is down, so no old message is sent on a
//! new connection (rule G2: a message dies with its session).

use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Notify;

use super::frame::{HEAD_BYTES_MAX, MESSAGE_BYTES_MAX, SMALL_BYTES_MAX};

/// A message to be sent.
#[derive(Debug)]
pub struct OutgoingMessage {
    pub head: Vec<u8>,
    pub payload: Bytes,
}

impl OutgoingMessage {
    /// Its cost in memory: its bytes and some overhead, so that the number of empty messages is
    /// limited too.
    fn cost(&self) -> usize {
        self.head.len() + self.payload.len() + 128
    }
}

/// What became of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SendOutcome {
    /// It waits for its connection. It may still be lost.
    Queued,
    /// Dropped: the peer is not connected.
    Down,
    /// Dropped: the queue is full.
    Full,
    /// Dropped: it exceeds the limits of a frame. A bug of the caller.
    TooLong,
    /// Dropped: the receiver is this node itself. A bug of the caller.
    Unknown,
}

#[derive(Debug, Default)]
struct Queue {
    messages: VecDeque<OutgoingMessage>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Queues {
    up: bool,
    due: DueFrames,
    small: Queue,
    bulk: Queue,
}

/// Frames to be sent before the messages that wait.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DueFrames {
    /// Ask whether the other side is alive.
    pub ping: bool,
    /// Answer its ping.
    pub pong: bool,
}

/// Counters of one peer since this process started.
#[derive(Debug, Default)]
pub struct PeerCounters {
    pub sent: AtomicU64,
    pub sent_bytes: AtomicU64,
    pub dropped_full: AtomicU64,
    pub dropped_down: AtomicU64,
    pub received: AtomicU64,
    pub received_bytes: AtomicU64,
    pub round_trip_us: AtomicU64,
    pub connects: AtomicU64,
}

/// Runs after messages were taken from a queue and before they are sent. If it returns `false`, they are dropped.
pub type SendBarrier = Box<dyn Fn() -> bool + Send + Sync>;

/// The queues of one peer.
pub struct PeerOutbox {
    barrier: Option<SendBarrier>,
    queues: Mutex<Queues>,
    small_bytes_max: usize,
    bulk_bytes_max: usize,
    small_ready: Notify,
    bulk_ready: Notify,
    pub counters: PeerCounters,
}

impl PeerOutbox {
    pub fn new(small_bytes_max: usize, bulk_bytes_max: usize) -> Self {
        Self {
            barrier: None,
            queues: Mutex::default(),
            small_bytes_max,
            bulk_bytes_max,
            small_ready: Notify::new(),
            bulk_ready: Notify::new(),
            counters: PeerCounters::default(),
        }
    }

    #[must_use]
    pub fn with_barrier(mut self, barrier: SendBarrier) -> Self {
        self.barrier = Some(barrier);
        self
    }

    /// Whether the messages that were just taken may be sent. Otherwise they count as dropped.
    fn pass_barrier(&self, messages: usize) -> bool {
        let passes = self.barrier.as_ref().is_none_or(|barrier| barrier());
        if !passes {
            self.dropped(messages);
        }
        passes
    }

    /// Queues a message or drops it; never waits.
    pub fn push(&self, message: OutgoingMessage) -> SendOutcome {
        let bytes = message.head.len() + message.payload.len();
        if message.head.len() > HEAD_BYTES_MAX || bytes > MESSAGE_BYTES_MAX {
            return SendOutcome::TooLong;
        }
        let small = bytes <= SMALL_BYTES_MAX;
        let cost = message.cost();
        let mut queues = self.queues.lock();
        if !queues.up {
            drop(queues);
            self.counters.dropped_down.fetch_add(1, Ordering::Relaxed);
            return SendOutcome::Down;
        }
        let (queue, bytes_max, ready) = if small {
            (&mut queues.small, self.small_bytes_max, &self.small_ready)
        } else {
            (&mut queues.bulk, self.bulk_bytes_max, &self.bulk_ready)
        };
        // An empty queue takes any message. Otherwise one that is larger than the limit could never
        // be sent.
        if queue.bytes + cost > bytes_max && !queue.messages.is_empty() {
            drop(queues);
            self.counters.dropped_full.fetch_add(1, Ordering::Relaxed);
            return SendOutcome::Full;
        }
        let was_empty = queue.messages.is_empty();
        queue.bytes += cost;
        queue.messages.push_back(message);
        drop(queues);
        if !small {
            // The worker that became idle last has the warmest connection.
            ready.notify_last();
        } else if was_empty {
            ready.notify_one();
        }
        SendOutcome::Queued
    }

    pub fn is_up(&self) -> bool {
        self.queues.lock().up
    }

    /// Accepts messages from now on.
    pub fn open(&self) {
        self.queues.lock().up = true;
    }

    /// Drops messages from now on, and those that wait.
    pub fn close(&self) {
        let (small, bulk) = {
            let mut queues = self.queues.lock();
            queues.up = false;
            queues.due = DueFrames::default();
            (std::mem::take(&mut queues.small), std::mem::take(&mut queues.bulk))
        };
        self.dropped(small.messages.len() + bulk.messages.len());
    }

    /// Counts messages that were queued and then lost with their connection.
    pub fn dropped(&self, messages: usize) {
        self.counters.dropped_down.fetch_add(messages as u64, Ordering::Relaxed);
    }

    /// Has a ping sent before the messages that wait.
    pub fn request_ping(&self) {
        self.queues.lock().due.ping = true;
        self.small_ready.notify_one();
    }

    /// Has a ping answered before the messages that wait.
    pub fn request_pong(&self) {
        self.queues.lock().due.pong = true;
        self.small_ready.notify_one();
    }

    /// Waits for small messages, and moves up to `bytes_max` bytes of them (but at least one
    /// message) into `batch`. Returns what to send before them. The batch may be empty then.
    pub async fn take_small(&self, bytes_max: usize, batch: &mut Vec<OutgoingMessage>) -> DueFrames {
        loop {
            {
                let mut queues = self.queues.lock();
                let due = std::mem::take(&mut queues.due);
                let mut taken = 0;
                while let Some(next) = queues.small.messages.front() {
                    let cost = next.cost();
                    if taken > 0 && taken + cost > bytes_max {
                        // `push` signals only when the queue was empty, so the rest must be
                        // signalled here.
                        self.small_ready.notify_one();
                        break;
                    }
                    taken += cost;
                    queues.small.bytes -= cost;
                    batch.extend(queues.small.messages.pop_front());
                }
                drop(queues);
                if taken > 0 && !self.pass_barrier(batch.len()) {
                    batch.clear();
                }
                if taken > 0 || due != DueFrames::default() {
                    return due;
                }
            }
            self.small_ready.notified().await;
            // tokio runs a woken task next, which would send each message in a system call of its
            // own. The tasks that are ready add their messages first. An idle node has none.
            tokio::task::yield_now().await;
        }
    }

    /// Waits for one large message.
    pub async fn take_bulk(&self) -> OutgoingMessage {
        loop {
            {
                let mut queues = self.queues.lock();
                if let Some(next) = queues.bulk.messages.pop_front() {
                    queues.bulk.bytes -= next.cost();
                    if !queues.bulk.messages.is_empty() {
                        self.bulk_ready.notify_last();
                    }
                    drop(queues);
                    if self.pass_barrier(1) {
                        return next;
                    }
                }
            }
            self.bulk_ready.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{OutgoingMessage, PeerOutbox, SendOutcome};
    use crate::peer::frame::{HEAD_BYTES_MAX, SMALL_BYTES_MAX};
    use bytes::Bytes;
    use std::sync::atomic::Ordering;

    fn message(payload_bytes: usize) -> OutgoingMessage {
        OutgoingMessage {
            head: vec![1],
            payload: Bytes::from(vec![0; payload_bytes]),
        }
    }

    #[test]
    fn a_peer_that_is_down_takes_nothing() {
        let outbox = PeerOutbox::new(1024, 1024);
        assert_eq!(outbox.push(message(1)), SendOutcome::Down);
        outbox.open();
        assert_eq!(outbox.push(message(1)), SendOutcome::Queued);
        outbox.close();
        assert_eq!(outbox.push(message(1)), SendOutcome::Down);
        assert_eq!(outbox.counters.dropped_down.load(Ordering::Relaxed), 3);
    }

    #[tokio::test]
    async fn no_message_leaves_unless_the_barrier_lets_it() {
        let is_open = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
        let barrier = is_open.clone();
        let outbox = PeerOutbox::new(1 << 20, 1 << 20).with_barrier(Box::new(move || barrier.load(Ordering::Relaxed)));
        outbox.open();
        let mut batch = Vec::new();
        for passes in [false, true] {
            is_open.store(passes, Ordering::Relaxed);
            for bytes in [1, 1, SMALL_BYTES_MAX] {
                assert_eq!(outbox.push(message(bytes)), SendOutcome::Queued);
            }
            outbox.take_small(1000, &mut batch).await;
            let bulk = futures_util::FutureExt::now_or_never(outbox.take_bulk());
            assert_eq!((batch.len(), bulk.is_some()), (if passes { 2 } else { 0 }, passes));
            assert_eq!(outbox.counters.dropped_down.load(Ordering::Relaxed), 3);
        }
    }

    #[test]
    fn each_queue_is_bounded_and_counts_dropped_messages() {
        let outbox = PeerOutbox::new(1024, 1024);
        outbox.open();
        let queued = (0..100)
            .filter(|_| outbox.push(message(100)) == SendOutcome::Queued)
            .count();
        assert_eq!(queued, 4, "229 bytes each within 1024");
        assert_eq!(outbox.counters.dropped_full.load(Ordering::Relaxed), 96);
        assert_eq!(
            outbox.push(message(SMALL_BYTES_MAX)),
            SendOutcome::Queued,
            "an empty queue takes one of any size"
        );
        assert_eq!(outbox.push(message(SMALL_BYTES_MAX)), SendOutcome::Full);
    }

    #[test]
    fn messages_beyond_the_frame_are_refused() {
        let outbox = PeerOutbox::new(usize::MAX, usize::MAX);
        outbox.open();
        let head = vec![0; HEAD_BYTES_MAX + 1];
        assert_eq!(
            outbox.push(OutgoingMessage {
                head,
                payload: Bytes::new()
            }),
            SendOutcome::TooLong
        );
        assert_eq!(outbox.push(message(super::MESSAGE_BYTES_MAX)), SendOutcome::TooLong);
    }

    #[tokio::test]
    async fn batches_keep_order_and_leave_nothing_behind() {
        let outbox = PeerOutbox::new(1 << 20, 1 << 20);
        outbox.open();
        for i in 0..100_u8 {
            outbox.push(OutgoingMessage {
                head: vec![i],
                payload: Bytes::new(),
            });
        }
        let mut order = Vec::new();
        while order.len() < 100 {
            let mut batch = Vec::new();
            outbox.take_small(1000, &mut batch).await;
            assert!(batch.len() <= 8, "bounded batch");
            order.extend(batch.iter().map(|m| m.head[0]));
        }
        assert_eq!(order, (0..100).collect::<Vec<u8>>());
    }
}
