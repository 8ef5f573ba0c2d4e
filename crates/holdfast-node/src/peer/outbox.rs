//! The messages that wait to be sent to one peer, in bounded queues: one for small messages, and one
//! each for the large ones of clients and of background work (rule Z4).
//!
//! Any thread may push, and never waits. A message is dropped and counted if it does not fit or if
//! the peer is not connected. The core's timers handle that like any lost message. Memory is
//! limited by bytes and not by the number of messages, because a message may take a hundred bytes
//! or 16 MiB. A large piece always fits, because its operation holds those bytes anyway, and
//! withdraws the message when it ends (rule Z1).
//!
//! **Invariant:** all queues are empty whenever the peer is down, so no old message is sent on a
//! new connection (rule G2: a message dies with its session).

use bytes::Bytes;
use holdfast_core::types::disk_class::{CLIENT_WEIGHT, DiskClass};
use holdfast_core::wire::link::{FAR_US, Transfer};
use holdfast_core::wire::message::OpId;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use tokio::sync::Notify;
use tokio::time::timeout_at;

use super::frame::{HEAD_BYTES_MAX, MESSAGE_BYTES_MAX, SMALL_BYTES_MAX};
use super::transit::{SendGauge, Ticket};

/// By how many milliseconds an upload may be older than another for its pieces to overtake that one's in the queue. The
/// limit keeps pieces from starving behind a long upload.
const OVERTAKEN_MS: u64 = 5_000;

/// A message to be sent.
#[derive(Debug)]
pub struct OutgoingMessage {
    pub head: Vec<u8>,
    pub payload: Bytes,
    pub ticket: Option<Ticket>,
}

impl OutgoingMessage {
    pub const fn new(head: Vec<u8>, payload: Bytes) -> Self {
        Self {
            head,
            payload,
            ticket: None,
        }
    }

    const fn bytes(&self) -> usize {
        self.head.len() + self.payload.len()
    }

    /// The operation that holds the bytes of this large message.
    fn holder(&self) -> Option<OpId> {
        match self.ticket?.transfer {
            Transfer::Piece(op) if self.bytes() > SMALL_BYTES_MAX => Some(op),
            _ => None,
        }
    }

    /// The bytes that a message counts against its queue's limit: its length, and an overhead that limits the number of
    /// empty messages. A large piece counts nothing, because its operation holds the bytes.
    fn cost(&self) -> usize {
        self.holder().map_or(self.bytes() + 128, |_| 0)
    }
}

/// What became of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SendOutcome {
    /// The message waits for its connection, and may still be lost.
    Queued,
    /// Dropped: the peer is not connected.
    Down,
    /// Dropped: the queue is full.
    Full,
    /// Dropped: the message exceeds the limits of a frame, which is a bug of the caller.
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
    /// The queues of large messages, indexed by [`DiskClass`].
    bulk: [Queue; 2],
    /// The bytes that clients may still send while background work waits. It may be negative.
    client_credit: i64,
    /// Whether the task that reports on the link is asleep, so that the next transfer must wake it.
    is_unwatched: bool,
}

impl Queues {
    /// When the next message of background work may leave, if it is held back now.
    fn held_until(&self) -> Option<Instant> {
        let next = self.bulk[DiskClass::Background as usize].messages.front()?.ticket?;
        (next.is_held && next.queued > Instant::now()).then_some(next.queued)
    }

    /// Pops the next large message. Clients and background work share the link by the same weights as a disk.
    fn pop_bulk(&mut self) -> Option<OutgoingMessage> {
        let is_held = self.held_until().is_some();
        let [clients, background] = &mut self.bulk;
        let is_shared = !clients.messages.is_empty() && !background.messages.is_empty() && !is_held;
        let (queue, weight) = if clients.messages.is_empty() && !is_held || is_shared && self.client_credit < 0 {
            (background, i64::from(CLIENT_WEIGHT))
        } else {
            (clients, -1)
        };
        let next = queue.messages.pop_front()?;
        queue.bytes -= next.cost();
        self.client_credit = i64::from(is_shared) * (self.client_credit + weight * next.bytes() as i64);
        Some(next)
    }

    fn all(&self) -> impl Iterator<Item = &OutgoingMessage> {
        self.bulk.iter().chain([&self.small]).flat_map(|queue| &queue.messages)
    }
}

/// The ping and pong frames to be sent ahead of the queued messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DueFrames {
    /// Ask whether the other side is alive.
    pub ping: bool,
    /// Answer the other side's ping.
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
    pub dial_waits: AtomicU64,
    pub tls_fallbacks: AtomicU64,
    pub unshared_payloads: AtomicU64,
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
    transfer_queued: Notify,
    gauges: Mutex<Vec<SendGauge>>,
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
            transfer_queued: Notify::new(),
            gauges: Mutex::default(),
            counters: PeerCounters::default(),
        }
    }

    #[must_use]
    pub fn with_barrier(mut self, barrier: SendBarrier) -> Self {
        self.barrier = Some(barrier);
        self
    }

    /// Runs the send barrier, and returns whether the dequeued messages may be sent. If not, they count as dropped.
    fn pass_barrier(&self, messages: usize) -> bool {
        let passes = self.barrier.as_ref().is_none_or(|barrier| barrier());
        if !passes {
            self.dropped(messages);
        }
        passes
    }

    /// Queues a message or drops it; never waits.
    pub fn push(&self, message: OutgoingMessage) -> SendOutcome {
        let (bytes, ticket) = (message.bytes(), message.ticket);
        if message.head.len() > HEAD_BYTES_MAX || bytes > MESSAGE_BYTES_MAX {
            return SendOutcome::TooLong;
        }
        // On a thin link, background work would delay the clients' messages behind it on their common connection.
        let is_far = || self.counters.round_trip_us.load(Ordering::Relaxed) >= FAR_US;
        let yields = ticket.is_some_and(|ticket| ticket.is_held || !ticket.is_for_client() && is_far());
        let small = bytes <= SMALL_BYTES_MAX && !yields;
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
            let class = ticket.map_or(DiskClass::Client, |ticket| ticket.class);
            (&mut queues.bulk[class as usize], self.bulk_bytes_max, &self.bulk_ready)
        };
        // An empty queue accepts any message, or else one above the queue's limit could never be sent.
        if queue.bytes + cost > bytes_max && queue.bytes > 0 && cost > 0 {
            drop(queues);
            self.counters.dropped_full.fetch_add(1, Ordering::Relaxed);
            return SendOutcome::Full;
        }
        let was_empty = queue.messages.is_empty();
        queue.bytes += cost;
        // Pieces of older uploads go first: if all shared a slow link equally, all would end last and time out.
        let body_ms = |ticket: Option<Ticket>| ticket.filter(|it| !small && it.class == DiskClass::Client)?.body_ms;
        let is_younger = |other: &&OutgoingMessage| {
            let both = body_ms(ticket).zip(body_ms(other.ticket));
            both.is_some_and(|(own_ms, other_ms)| {
                (own_ms.saturating_add(1)..own_ms.saturating_add(OVERTAKEN_MS)).contains(&other_ms)
            })
        };
        // Background work leaves in the order in which the limit of the uplink releases it.
        let due = |ticket: Option<Ticket>| ticket.filter(|it| !small && !it.is_for_client()).map(|it| it.queued);
        let is_due_later = |other: &&OutgoingMessage| due(ticket).is_some() && due(other.ticket) > due(ticket);
        let overtaken = (queue.messages.iter().rev())
            .take_while(|other| is_younger(other) || is_due_later(other))
            .count();
        queue.messages.insert(queue.messages.len() - overtaken, message);
        let wakes_watcher = ticket.is_some() && std::mem::take(&mut queues.is_unwatched);
        drop(queues);
        if wakes_watcher {
            self.transfer_queued.notify_one();
        }
        if !small {
            // The sender task that became idle last is woken, because it has the warmest connection.
            ready.notify_last();
        } else if was_empty {
            ready.notify_one();
        }
        SendOutcome::Queued
    }

    /// Drops an operation's records and large pieces that are still queued, and returns their number.
    pub fn withdraw(&self, op: OpId) -> usize {
        let mut withdrawn = 0;
        let Queues { small, bulk, .. } = &mut *self.queues.lock();
        for queue in bulk.iter_mut().chain([small]) {
            queue.messages.retain(|message| {
                let is_record = message.ticket.is_some_and(|it| it.transfer == Transfer::Record(op));
                let is_meant = is_record || message.holder() == Some(op);
                if is_meant {
                    queue.bytes -= message.cost();
                    withdrawn += 1;
                }
                !is_meant
            });
        }
        withdrawn
    }

    /// A gauge for a task that sends from these queues.
    pub fn new_gauge(&self) -> SendGauge {
        let (mut gauges, gauge) = (self.gauges.lock(), SendGauge::default());
        gauges.retain(|old| !old.is_abandoned());
        gauges.push(gauge.clone());
        gauge
    }

    /// Returns once a transfer has been queued since [`Self::sample`] last found none.
    pub async fn await_transfer(&self) {
        while self.queues.lock().is_unwatched {
            self.transfer_queued.notified().await;
        }
    }

    /// The transfers still on their way to the peer, and whether it has acknowledged any byte since the last call.
    pub fn sample(&self) -> (Vec<Ticket>, bool) {
        let mut queues = self.queues.lock();
        let mut tickets = Vec::from_iter(queues.all().filter_map(|message| message.ticket));
        let mut has_moved = false;
        for gauge in self.gauges.lock().iter().filter(|gauge| !gauge.is_abandoned()) {
            has_moved |= gauge.sample(&mut tickets);
        }
        queues.is_unwatched = tickets.is_empty();
        (tickets, has_moved)
    }

    pub fn is_up(&self) -> bool {
        self.queues.lock().up
    }

    /// Opens the outbox, so that it accepts messages from now on.
    pub fn open(&self) {
        self.queues.lock().up = true;
    }

    /// Drops all queued messages, and all further ones until the outbox is opened again.
    pub fn close(&self) {
        let (small, bulk) = {
            let mut queues = self.queues.lock();
            queues.up = false;
            queues.due = DueFrames::default();
            (std::mem::take(&mut queues.small), std::mem::take(&mut queues.bulk))
        };
        self.dropped(bulk.iter().chain([&small]).map(|queue| queue.messages.len()).sum());
    }

    /// Counts messages that were queued and then lost with their connection.
    pub fn dropped(&self, messages: usize) {
        self.counters.dropped_down.fetch_add(messages as u64, Ordering::Relaxed);
    }

    /// Schedules a ping ahead of the queued messages.
    pub fn request_ping(&self) {
        self.queues.lock().due.ping = true;
        self.small_ready.notify_one();
    }

    /// Schedules a pong ahead of the queued messages.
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
                        // The remaining messages are signalled here, because `push` signals only when the queue was
                        // empty.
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
            // The yield lets other ready tasks add their messages first; an idle node has none. tokio would otherwise
            // run this woken task next, and send each message in a system call of its own.
            tokio::task::yield_now().await;
        }
    }

    /// Waits for one large message.
    pub async fn take_bulk(&self) -> OutgoingMessage {
        loop {
            let (next, has_more) = {
                let mut queues = self.queues.lock();
                let next = queues
                    .pop_bulk()
                    .ok_or_else(|| queues.bulk[DiskClass::Background as usize].messages.front());
                let next = next.map_err(|held| held.and_then(|message| Some(message.ticket?.queued)));
                (next, queues.bulk.iter().any(|queue| !queue.messages.is_empty()))
            };
            match next {
                Ok(next) => {
                    if has_more {
                        self.bulk_ready.notify_last();
                    }
                    if self.pass_barrier(1) {
                        return next;
                    }
                }
                Err(Some(held_until)) => drop(timeout_at(held_until.into(), self.bulk_ready.notified()).await),
                Err(None) => self.bulk_ready.notified().await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{DiskClass, OpId, OutgoingMessage, PeerOutbox, SendOutcome, Ticket, Transfer};
    use crate::peer::frame::{HEAD_BYTES_MAX, SMALL_BYTES_MAX};
    use bytes::Bytes;
    use std::sync::atomic::Ordering;

    fn message(payload_bytes: usize) -> OutgoingMessage {
        OutgoingMessage::new(vec![1], Bytes::from(vec![0; payload_bytes]))
    }

    #[tokio::test]
    async fn pieces_always_fit_and_background_work_gets_a_fifth() {
        let outbox = PeerOutbox::new(1024, 1024);
        outbox.open();
        for op in 0..16 {
            let ticket = Some(Ticket {
                transfer: Transfer::Piece(OpId(op)),
                class: if op < 4 {
                    DiskClass::Background
                } else {
                    DiskClass::Client
                },
                queued: std::time::Instant::now(),
                is_held: false,
                body_ms: None,
            });
            let piece = OutgoingMessage {
                ticket,
                ..message(SMALL_BYTES_MAX)
            };
            assert_eq!(outbox.push(piece), SendOutcome::Queued);
        }
        assert_eq!([outbox.withdraw(OpId(5)), outbox.withdraw(OpId(5))], [1, 0]);
        let mut order = Vec::new();
        for _ in 0..15 {
            order.extend(outbox.take_bulk().await.holder().map(|op| op.0));
        }
        assert_eq!(order, [4, 0, 6, 7, 8, 9, 1, 10, 11, 12, 13, 2, 14, 15, 3]);
    }

    #[test]
    fn a_withdrawn_record_frees_its_room() {
        let outbox = PeerOutbox::new(1024, 1024);
        outbox.open();
        let record = |op| OutgoingMessage {
            ticket: Some(Ticket {
                transfer: Transfer::Record(OpId(op)),
                class: DiskClass::Client,
                queued: std::time::Instant::now(),
                is_held: false,
                body_ms: None,
            }),
            ..message(300)
        };
        let outcomes = [1, 2, 3].map(|op| outbox.push(record(op)));
        assert_eq!(outcomes, [SendOutcome::Queued, SendOutcome::Queued, SendOutcome::Full]);
        assert_eq!(outbox.withdraw(OpId(1)), 1);
        assert_eq!(outbox.push(record(3)), SendOutcome::Queued);
    }

    #[tokio::test]
    async fn a_message_that_is_held_back_delays_no_client() {
        let (outbox, until) = (
            PeerOutbox::new(1 << 20, 1 << 20),
            std::time::Instant::now() + std::time::Duration::from_millis(50),
        );
        outbox.open();
        let ticket = Some(Ticket {
            transfer: Transfer::Reply(OpId(1)),
            class: DiskClass::Background,
            queued: until,
            is_held: true,
            body_ms: None,
        });
        outbox.push(OutgoingMessage { ticket, ..message(1) });
        outbox.push(message(SMALL_BYTES_MAX));
        assert!(outbox.take_bulk().await.ticket.is_none());
        assert!(outbox.take_bulk().await.ticket.is_some() && std::time::Instant::now() >= until);
    }

    #[tokio::test]
    async fn the_pieces_of_an_earlier_upload_go_first() {
        let outbox = PeerOutbox::new(1024, 1024);
        outbox.open();
        for (op, body_ms) in [(0, 10_000), (1, 10_001), (2, 10_000), (3, 10_001), (4, 1)] {
            let ticket = Some(Ticket {
                transfer: Transfer::Piece(OpId(op)),
                class: DiskClass::Client,
                queued: std::time::Instant::now(),
                is_held: false,
                body_ms: Some(body_ms),
            });
            outbox.push(OutgoingMessage {
                ticket,
                ..message(SMALL_BYTES_MAX)
            });
        }
        for op in [0, 2, 1, 3, 4] {
            assert_eq!(outbox.take_bulk().await.holder(), Some(OpId(op)));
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
            outbox.push(OutgoingMessage::new(head, Bytes::new())),
            SendOutcome::TooLong
        );
        assert_eq!(outbox.push(message(super::MESSAGE_BYTES_MAX)), SendOutcome::TooLong);
    }

    #[tokio::test]
    async fn batches_keep_order_and_leave_nothing_behind() {
        let outbox = PeerOutbox::new(1 << 20, 1 << 20);
        outbox.open();
        for i in 0..100_u8 {
            outbox.push(OutgoingMessage::new(vec![i], Bytes::new()));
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
