//! Decides when bytes leave this node's zone: copies that a client waits for go first, and background work keeps to the
//! operator's limit (rules Z1, Z4).
//!
//! **Weak**: each member of the zone gets an equal share, so one that works alone leaves the rest of the limit unused.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use holdfast_core::config::MESSAGE_LIFE_MS;
use holdfast_core::layout::Layout;
use holdfast_core::types::disk_class::DiskClass;
use holdfast_core::types::ids::{ChunkId, NodeId};
use holdfast_core::wire::link::{TRANSIT_US_MAX, Transfer};
use holdfast_core::wire::message::{Envelope, Message};

use super::Inner;
use crate::cluster::Overbooked;
use crate::peer::Ticket;

/// The longest that a message is held back for the uplink; beyond this it is dropped. Its operation might time out
/// before it has crossed (rule Z1), and each retry would book the link again.
const HELD_MAX: Duration = Duration::from_micros(TRANSIT_US_MAX / 2);

/// The longest that records are held back, because they would expire on their way (rule G2).
const RECORDS_HELD_MAX: Duration = Duration::from_millis(MESSAGE_LIFE_MS);

/// The bytes that are scheduled to leave this zone and may not have left yet. As bytes, they follow a new rate limit.
#[derive(Debug)]
pub(super) struct UplinkBacklog {
    bytes: f64,
    /// How many of them are records. Those wait only for each other, and later pieces make up for that.
    record_bytes: f64,
    at: Instant,
}

/// What a booking of the uplink is for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cargo {
    Records,
    Bodies,
}

impl UplinkBacklog {
    pub(super) const fn empty(at: Instant) -> Self {
        Self {
            bytes: 0.0,
            record_bytes: 0.0,
            at,
        }
    }

    /// Books bytes, and returns how long they must wait. Nothing is booked if that is longer than `wait_max`.
    fn book(
        &mut self,
        now: Instant,
        (cargo, bytes): (Cargo, usize),
        bytes_per_s: f64,
        wait_max: Duration,
    ) -> Result<Duration, Overbooked> {
        let sent_bytes = now.saturating_duration_since(self.at).as_secs_f64() * bytes_per_s;
        (self.bytes, self.record_bytes) = (
            (self.bytes - sent_bytes).max(0.0),
            (self.record_bytes - sent_bytes).max(0.0),
        );
        self.at = now;
        let ahead_bytes = if cargo == Cargo::Records {
            self.record_bytes
        } else {
            self.bytes
        };
        let wait = Duration::from_secs_f64(ahead_bytes / bytes_per_s);
        if wait > wait_max {
            return Err(Overbooked);
        }
        self.bytes += bytes as f64;
        if cargo == Cargo::Records {
            self.record_bytes += bytes as f64;
        }
        Ok(wait)
    }
}

fn leaves_zone(layout: &Layout, [from, to]: [NodeId; 2]) -> bool {
    (layout.member(from).zip(layout.member(to))).is_some_and(|(from, to)| from.zone != to.zone)
}

/// A member's share of its zone's uplink, in bytes per second, or `None` if there is no limit.
fn share_bytes_per_s(layout: &Layout, node: NodeId) -> Option<f64> {
    let limit = Some(layout.settings().zones.uplink_bytes_per_s).filter(|limit| *limit > 0)?;
    let zone = &layout.member(node)?.zone;
    let senders = layout.serving().filter(|member| member.zone == *zone);
    Some(limit as f64 / senders.count().max(1) as f64)
}

/// Whether a write's quorum can do without the copy of a chunk that goes to `to`. One copy in another zone usually
/// completes the quorum, so the other zones take turns to get that one, and the client need not wait for more (rule
/// Z1). In a cluster with a witness no copy is spare, because a write sends only those that its quorum needs (rule W3).
fn is_spare_copy(layout: &Layout, [from, to]: [NodeId; 2], chunk: ChunkId) -> bool {
    if layout.has_witness() {
        return false;
    }
    let [own, other] = [from, to].map(|node| layout.member(node).map(|member| member.zone.as_str()));
    let zones = layout.serving().map(|member| Some(member.zone.as_str()));
    let others = BTreeSet::from_iter(zones.filter(|zone| *zone != own));
    let turn = (chunk.part.0 as usize).wrapping_add(chunk.index as usize) % others.len().max(1);
    others.into_iter().nth(turn) != Some(other)
}

impl Inner {
    /// Schedules bytes under the rate limit of the zone's uplink, and returns when they may leave. `None`: at once.
    pub(super) fn book_uplink(&self, bytes: usize, wait_max: Duration) -> Result<Option<Instant>, Overbooked> {
        self.book((Cargo::Bodies, bytes), wait_max)
    }

    fn book(&self, load: (Cargo, usize), wait_max: Duration) -> Result<Option<Instant>, Overbooked> {
        let Some(share) = share_bytes_per_s(&self.layout(), self.identity.node) else {
            return Ok(None);
        };
        let (mut backlog, now) = (self.uplink_backlog.lock(), Instant::now());
        let wait = backlog.book(now, load, share, wait_max)?;
        Ok((!wait.is_zero()).then(|| now + wait))
    }

    /// The queueing data of a message with bytes of objects. They may delay background work that goes to another zone.
    pub(super) fn ticket_for(
        &self,
        to: NodeId,
        envelope: &Envelope,
        bytes: usize,
    ) -> Result<Option<Ticket>, Overbooked> {
        let Some(ticket) = Ticket::of(envelope) else {
            return Ok(None);
        };
        let (layout, link) = (self.layout(), [self.identity.node, to]);
        if !leaves_zone(&layout, link) {
            return Ok(Some(ticket));
        }
        if let Message::WriteChunk { header, .. } = &envelope.message
            && ticket.is_for_client()
        {
            let is_spare = is_spare_copy(&layout, link, header.id);
            return Ok(Some(if is_spare { ticket.of_spare_copy() } else { ticket }));
        }
        if DiskClass::of_request(envelope.header.request) != DiskClass::Background {
            return Ok(Some(ticket));
        }
        let start = if Transfer::of(&envelope.message).is_some_and(Transfer::is_of_records) {
            self.book((Cargo::Records, bytes), RECORDS_HELD_MAX)?
        } else {
            self.book((Cargo::Bodies, bytes), HELD_MAX)?
        };
        Ok(Some(start.map_or(ticket, |start| ticket.held_until(start))))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_core::layout::Member;
    use holdfast_core::types::ids::PartId;

    use super::*;

    #[test]
    fn beside_a_witness_no_copy_for_the_other_server_is_spare() {
        let spare_copies = |has_witness: bool| {
            let member = |id: u64| Member {
                id: NodeId(id),
                name: id.to_string(),
                zone: id.to_string(),
                host: id.to_string(),
                capacity_bytes: 1,
                is_witness: has_witness && id == 3,
            };
            let layout = Layout::new((1..=3).map(member).collect(), 2);
            let chunks = (0..10).map(|index| ChunkId { part: PartId(1), index });
            chunks
                .filter(|chunk| is_spare_copy(&layout, [NodeId(1), NodeId(2)], *chunk))
                .count()
        };
        assert_eq!([false, true].map(spare_copies), [5, 0]);
    }

    #[test]
    fn retries_do_not_push_the_backlog_beyond_what_an_operation_waits() {
        let began = Instant::now();
        let mut backlog = UplinkBacklog::empty(began);
        let mut wait_s = |at_s, bytes_per_s| {
            let wait = backlog.book(
                began + Duration::from_secs(at_s),
                (Cargo::Bodies, 4_000),
                bytes_per_s,
                HELD_MAX,
            );
            wait.ok().map(|wait| wait.as_secs())
        };
        assert_eq!(wait_s(0, 5.0), Some(0));
        assert!((0..500).step_by(5).all(|at_s| wait_s(at_s, 5.0).is_none()));
        assert_eq!(wait_s(500, 5.0), Some(300));
        assert_eq!(wait_s(500, 500.0), Some(11), "a higher limit shortens the wait at once");
    }

    #[test]
    fn records_overtake_pieces_and_later_pieces_wait_for_both() {
        let now = Instant::now();
        let mut backlog = UplinkBacklog::empty(now);
        let waits_s = [Cargo::Bodies, Cargo::Records, Cargo::Records, Cargo::Bodies]
            .map(|cargo| backlog.book(now, (cargo, 1_000), 100.0, HELD_MAX).ok())
            .map(|wait| wait.map(|wait| wait.as_secs()));
        assert_eq!(waits_s, [0, 0, 10, 30].map(Some));
    }
}
