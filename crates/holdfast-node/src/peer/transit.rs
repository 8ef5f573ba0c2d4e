//! Follows the bytes that a connection has written until the other machine acknowledges them (rule Z1).
//!
//! A write returns once the kernel has the bytes, and on a thin link the kernel may hold them for many seconds. So only
//! the length of the socket's send queue tells whether a message is still on its way, and whether the link makes progress.
//!
//! **Weak**: a proxy that ends TCP acknowledges at once, so the bytes in its own buffers count as delivered.

use std::collections::VecDeque;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_core::types::disk_class::DiskClass;
use holdfast_core::wire::link::{REPORT_EVERY_US, Transfer};
use holdfast_core::wire::message::{Envelope, Message};
use holdfast_core::wire::piece_message::PieceRequest;
use parking_lot::Mutex;

/// How often the transfers to a peer are sampled: twice for each progress report to the core. A frozen member's kernel
/// accepts bytes at first, and the second sample lets the first report show that it has stopped.
pub(super) const SAMPLE_EVERY: Duration = Duration::from_micros(REPORT_EVERY_US / 2);

/// The handicap in the send queue of a copy that the write's quorum does not need, in milliseconds. It is long enough
/// to cover the parts that a client begins together.
const SPARE_COPY_DELAY_MS: u64 = 2_500;

/// What the connections must know of a message that carries bytes of objects.
#[derive(Clone, Copy, Debug)]
pub struct Ticket {
    pub(super) transfer: Transfer,
    pub(super) class: DiskClass,
    /// When the message was queued. For a message that is held back, this is the future time at which it may leave.
    pub(super) queued: Instant,
    pub(super) is_held: bool,
    /// The commit deadline of a piece that is written. It orders uploads by age: older ones have earlier deadlines.
    pub(super) body_ms: Option<u64>,
}

impl Ticket {
    #[must_use]
    pub fn of(envelope: &Envelope) -> Option<Self> {
        Some(Self {
            transfer: Transfer::of(&envelope.message)?,
            class: DiskClass::of_request(envelope.header.request),
            queued: Instant::now(),
            is_held: false,
            body_ms: match &envelope.message {
                Message::WriteChunk { header, .. } => Some(header.commit_deadline_ms),
                Message::Piece { ask, .. } => match &**ask {
                    PieceRequest::Write(header, _) => Some(header.commit_deadline_ms),
                    _ => None,
                },
                _ => None,
            },
        })
    }

    #[must_use]
    pub fn is_for_client(&self) -> bool {
        self.class == DiskClass::Client
    }

    /// Lowers the priority of a copy that the write's quorum does not need: it queues as if its upload had begun later.
    #[must_use]
    pub fn of_spare_copy(self) -> Self {
        let body_ms = self.body_ms.map(|ms| ms.saturating_add(SPARE_COPY_DELAY_MS));
        Self { body_ms, ..self }
    }

    /// Holds this background transfer back until `queued`, to keep to the limit of the zone's uplink (rule Z4).
    #[must_use]
    pub const fn held_until(self, queued: Instant) -> Self {
        Self {
            queued,
            is_held: true,
            ..self
        }
    }
}

/// The bytes of a TCP socket that are unsent or unacknowledged (`SIOCOUTQ` in tcp(7)), or 0 if the system does not say.
#[expect(unsafe_code, reason = "no crate that we use has a safe form of this ioctl")]
fn send_queue_bytes(socket: RawFd) -> u64 {
    let mut bytes: libc::c_int = 0;
    // SAFETY: `TIOCOUTQ`, which equals `SIOCOUTQ`, only writes one `int` through the pointer. It changes no file, so it is
    // harmless for any descriptor.
    let result = unsafe { libc::ioctl(socket, libc::TIOCOUTQ, &raw mut bytes) };
    if result == 0 { bytes.unsigned_abs().into() } else { 0 }
}

/// Whether the send queue of a socket has changed since the last call with this `last_bytes`.
pub(super) fn has_send_queue_changed(socket: BorrowedFd<'_>, last_bytes: &mut Option<u64>) -> bool {
    let bytes = Some(send_queue_bytes(socket.as_raw_fd()));
    std::mem::replace(last_bytes, bytes) != bytes
}

#[derive(Debug, Default)]
struct GaugeState {
    /// The connection's socket, or `None` before the connection is open and after it has ended.
    socket: Option<RawFd>,
    written_bytes: u64,
    acknowledged_bytes: u64,
    /// The messages that are being written.
    writing: Vec<Ticket>,
    /// Messages that are written but not yet acknowledged, each with the position of its end in the stream.
    written: VecDeque<(Ticket, u64)>,
}

/// The messages that one sending task has taken from its queue, and that have not arrived.
#[derive(Clone, Debug, Default)]
pub struct SendGauge(Arc<Mutex<GaugeState>>);

impl SendGauge {
    /// Lets the gauge measure a socket. The result must be dropped before the socket is closed.
    pub(super) fn attach(&self, socket: BorrowedFd<'_>) -> AttachedGauge {
        let mut state = self.0.lock();
        (state.socket, state.written_bytes, state.acknowledged_bytes) = (Some(socket.as_raw_fd()), 0, 0);
        AttachedGauge(self.clone())
    }

    pub(super) fn begin(&self, tickets: impl Iterator<Item = Ticket>) {
        self.0.lock().writing.extend(tickets);
    }

    /// Moves the messages being written to `written`. Without a socket they are dropped: they failed, or stayed local.
    pub(super) fn end(&self) {
        let state = &mut *self.0.lock();
        let tickets = state.writing.drain(..).filter(|_| state.socket.is_some());
        state
            .written
            .extend(tickets.map(|ticket| (ticket, state.written_bytes)));
    }

    /// Appends the messages that are in flight. Returns whether bytes were acknowledged since the last call while one
    /// of them waited. Other bytes prove nothing, because the kernel of a frozen member still accepts small messages.
    pub(super) fn sample(&self, tickets: &mut Vec<Ticket>) -> bool {
        let state = &mut *self.0.lock();
        let before_bytes = state.acknowledged_bytes;
        if let Some(socket) = state.socket.filter(|_| state.written_bytes > before_bytes) {
            let acknowledged_bytes = state.written_bytes.saturating_sub(send_queue_bytes(socket));
            state.acknowledged_bytes = acknowledged_bytes.max(before_bytes);
        }
        state.written.retain(|(_, end)| *end > state.acknowledged_bytes);
        let mut own = state.written.iter().map(|(ticket, _)| ticket).chain(&state.writing);
        tickets.extend(own.clone());
        state.acknowledged_bytes > before_bytes && own.any(|ticket| ticket.queued.elapsed() >= SAMPLE_EVERY)
    }

    pub(super) fn is_abandoned(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }
}

/// A [`SendGauge`] that is attached to a socket. Dropping it detaches the gauge.
#[derive(Debug)]
pub(super) struct AttachedGauge(SendGauge);

impl AttachedGauge {
    pub(super) fn count(&self, bytes: usize) {
        self.0.0.lock().written_bytes += bytes as u64;
    }
}

impl Drop for AttachedGauge {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        state.socket = None;
        state.written.clear();
    }
}
