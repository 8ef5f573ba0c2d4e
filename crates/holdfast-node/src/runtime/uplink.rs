//! Keeps the background work that leaves this node's zone within the operator's limit (rule Z4).
//!
//! **Weak**: each member of the zone gets an equal share, so one that works alone leaves the rest of the limit unused.

use std::time::{Duration, Instant};

use holdfast_core::layout::Layout;
use holdfast_core::types::disk_class::DiskClass;
use holdfast_core::types::ids::NodeId;
use holdfast_core::wire::message::Envelope;

use super::Inner;
use crate::peer::Ticket;

/// A message that would be held back for longer is dropped. Its operation gives up after ten minutes (rule Z1), and each
/// retry would book the link again.
const HELD_MAX: Duration = Duration::from_mins(5);

/// The bytes that have been booked and may not have left yet. They are kept as bytes, so that a new limit applies to them.
#[derive(Debug)]
pub(super) struct UplinkBacklog {
    bytes: f64,
    at: Instant,
}

/// The uplink is booked for longer than a message may wait.
pub(super) struct Overbooked;

impl UplinkBacklog {
    pub(super) const fn empty(at: Instant) -> Self {
        Self { bytes: 0.0, at }
    }

    /// Books bytes, and returns how long they must wait. Nothing is booked if that is longer than `wait_max`.
    fn book(
        &mut self,
        now: Instant,
        bytes: usize,
        bytes_per_s: f64,
        wait_max: Duration,
    ) -> Result<Duration, Overbooked> {
        self.bytes = (self.bytes - now.saturating_duration_since(self.at).as_secs_f64() * bytes_per_s).max(0.0);
        self.at = now;
        let wait = Duration::from_secs_f64(self.bytes / bytes_per_s);
        if wait > wait_max {
            return Err(Overbooked);
        }
        self.bytes += bytes as f64;
        Ok(wait)
    }
}

/// The bytes that a member may send in a second. `None`: there is no limit.
fn share_bytes_per_s(layout: &Layout, node: NodeId) -> Option<f64> {
    let limit = Some(layout.settings().zones.uplink_bytes_per_s).filter(|limit| *limit > 0)?;
    let zone = &layout.member(node)?.zone;
    let senders = layout.members().iter().filter(|member| member.zone == *zone);
    Some(limit as f64 / senders.count() as f64)
}

impl Inner {
    /// Books so many bytes of background work on the zone's uplink, and returns when they may leave. `None`: at once.
    pub(super) fn book_uplink(&self, bytes: usize) -> Option<Instant> {
        self.book_uplink_within(bytes, Duration::MAX).ok().flatten()
    }

    fn book_uplink_within(&self, bytes: usize, wait_max: Duration) -> Result<Option<Instant>, Overbooked> {
        let Some(share) = share_bytes_per_s(&self.layout(), self.identity.node) else {
            return Ok(None);
        };
        let (mut backlog, now) = (self.uplink_backlog.lock(), Instant::now());
        let wait = backlog.book(now, bytes, share, wait_max)?;
        Ok((!wait.is_zero()).then(|| now + wait))
    }

    /// The ticket of a message with bytes of objects. That of background work for another zone may hold it back.
    pub(super) fn ticket_for(
        &self,
        to: NodeId,
        envelope: &Envelope,
        bytes: usize,
    ) -> Result<Option<Ticket>, Overbooked> {
        let Some(ticket) = Ticket::of(envelope) else {
            return Ok(None);
        };
        let leaves_zone = || {
            let layout = self.layout();
            let [own, other] = [self.identity.node, to].map(|node| layout.member(node).map(|member| &member.zone));
            other.is_some() && own != other
        };
        if DiskClass::of_request(envelope.header.request) != DiskClass::Background || !leaves_zone() {
            return Ok(Some(ticket));
        }
        let start = self.book_uplink_within(bytes, HELD_MAX)?;
        Ok(Some(start.map_or(ticket, |start| ticket.held_until(start))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_do_not_push_the_backlog_beyond_what_an_operation_waits() {
        let began = Instant::now();
        let mut backlog = UplinkBacklog::empty(began);
        let mut wait_s = |at_s, bytes_per_s| {
            let wait = backlog.book(began + Duration::from_secs(at_s), 4_000, bytes_per_s, HELD_MAX);
            wait.ok().map(|wait| wait.as_secs())
        };
        assert_eq!(wait_s(0, 5.0), Some(0));
        assert!((0..500).step_by(5).all(|at_s| wait_s(at_s, 5.0).is_none()));
        assert_eq!(wait_s(500, 5.0), Some(300));
        assert_eq!(wait_s(500, 500.0), Some(11), "a higher limit shortens the wait at once");
    }
}
