//! Tracks each member's round-trip time, and which operations wait for a slow link, not a slow member (rules Z1, Z3).
//!
//! **Invariant**: links affect only when a message is sent or a timeout passes, and never what an answer counts for.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::types::ids::NodeId;
use crate::wire::link::{FAR_US, LinkReport, REPORT_EVERY_US, TRANSIT_US_MAX, Transfer};
use crate::wire::message::OpId;

/// A member's round-trip time is the lowest of this many recent pings, because queues only ever add to a round trip.
const PINGS_KEPT: usize = 4;

/// How long a report of transfers in transit stays valid, in microseconds: two intervals, so that the next may be late.
const REPORT_HOLDS_US: u64 = 2 * REPORT_EVERY_US;

/// How many round trips TCP may stall for, to open a connection or to retransmit a lost packet.
const STALL_ROUND_TRIPS: u64 = 6;

/// The longest extra stall that is tolerated of a link that has been making slow progress, in microseconds.
const EARNED_STALL_US_MAX: u64 = 5_000_000;

/// How long this node remembers when an operation's bytes were last in transit, in microseconds.
const TRANSIT_KEPT_US: u64 = 60_000_000;

/// The state of the link to one member. Points in time are in monotonic microseconds.
#[derive(Debug, Default)]
struct Link {
    pings_us: Vec<u64>,
    /// Until when the link counts as full but making progress, by the runtime's last such report.
    busy_until_us: u64,
    reported_us: u64,
    /// This node's operations with unanswered writes that the runtime last reported as in transit on this link.
    writing: BTreeSet<OpId>,
}

#[derive(Debug)]
struct Transit {
    first_us: u64,
    until_us: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Links {
    links: BTreeMap<NodeId, Link>,
    transits: BTreeMap<OpId, Transit>,
    /// Each operation that has sent pieces, paired with each member that has not confirmed them yet.
    unconfirmed: BTreeSet<(OpId, NodeId)>,
}

impl Links {
    pub(crate) fn note_ping(&mut self, node: NodeId, round_trip_us: u64) {
        let pings_us = &mut self.links.entry(node).or_default().pings_us;
        pings_us.insert(0, round_trip_us);
        pings_us.truncate(PINGS_KEPT);
    }

    /// The round-trip time to a member in microseconds if it is at least `FAR_US`, or else 0.
    pub(crate) fn far_us(&self, node: NodeId) -> u64 {
        let lowest_us = self.links.get(&node).and_then(|link| link.pings_us.iter().min());
        lowest_us.copied().filter(|us| *us >= FAR_US).unwrap_or(0)
    }

    pub(crate) fn farthest_us(&self, is_up: impl Fn(NodeId) -> bool) -> u64 {
        let up = self.links.keys().filter(|node| is_up(**node));
        up.map(|node| self.far_us(*node)).max().unwrap_or(0)
    }

    /// How much longer than a nearby member `node` may stay silent because of its distance, in microseconds.
    pub(crate) fn slack_us(&self, node: NodeId) -> u64 {
        match self.far_us(node) {
            0 => 0,
            far_us => REPORT_HOLDS_US + STALL_ROUND_TRIPS * far_us,
        }
    }

    /// Handles the runtime's report on a link, and returns the transfers that will arrive without being resent. A link
    /// that has drained its queue slowly for a while may stall for half as long. A frozen member stops a fast link at
    /// once, and so gets no such allowance.
    pub(crate) fn take_report(&mut self, node: NodeId, report: LinkReport, now_us: u64) -> Vec<Transfer> {
        let earned_us = (report.waited_us.saturating_sub(report.idle_us) / 2).min(EARNED_STALL_US_MAX);
        let is_moving = !report.transfers.is_empty() && report.idle_us <= earned_us + self.slack_us(node);
        let mut under_way = report.held;
        under_way.extend(report.transfers.into_iter().filter(|_| is_moving));
        let writing = under_way.iter().filter_map(|transfer| match transfer {
            Transfer::Record(op) | Transfer::Piece(op) => Some(*op),
            Transfer::Reply(_) | Transfer::Batch(_) => None,
        });
        let writing: BTreeSet<OpId> = writing.collect();
        writing.iter().for_each(|op| self.note_transit(node, *op, now_us));
        let busy_until_us = now_us + REPORT_HOLDS_US + self.slack_us(node);
        let link = self.links.entry(node).or_default();
        (link.reported_us, link.writing) = (now_us, writing);
        if is_moving {
            link.busy_until_us = busy_until_us;
        }
        under_way
    }

    /// Records that bytes of one of this node's operations are in transit to a member, or from it.
    pub(crate) fn note_transit(&mut self, node: NodeId, op: OpId, now_us: u64) {
        let until_us = now_us + REPORT_HOLDS_US + self.slack_us(node);
        let first_us = now_us;
        let transit = self.transits.entry(op).or_insert(Transit { first_us, until_us });
        if now_us < transit.first_us + TRANSIT_US_MAX {
            transit.until_us = transit.until_us.max(until_us);
        }
        while let Some(oldest) = self.transits.first_entry()
            && oldest.get().until_us + TRANSIT_KEPT_US < now_us
        {
            oldest.remove();
        }
    }

    /// The last moment at which bytes of an operation were in transit. The operation's timeouts count from that moment.
    pub(crate) fn last_transit_us(&self, op: OpId, now_us: u64) -> Option<u64> {
        self.transits.get(&op).map(|transit| transit.until_us.min(now_us))
    }

    /// Whether the link to a member is full and makes progress, which explains why the member is silent.
    pub(crate) fn is_busy(&self, node: NodeId, now_us: u64) -> bool {
        self.links.get(&node).is_some_and(|link| now_us < link.busy_until_us)
    }

    /// Whether a transfer should be sent. A write is not resent while its earlier message is still in transit.
    pub(crate) fn admits(&mut self, to: NodeId, transfer: Transfer, now_us: u64) -> bool {
        let (Transfer::Record(op) | Transfer::Piece(op)) = transfer else {
            return true;
        };
        if matches!(transfer, Transfer::Piece(_)) {
            self.unconfirmed.insert((op, to));
        }
        !(self.links.get(&to))
            .is_some_and(|link| now_us < link.reported_us + REPORT_HOLDS_US && link.writing.contains(&op))
    }

    /// Records that a member has answered a write, which is therefore no longer in transit.
    pub(crate) fn note_answer(&mut self, from: NodeId, op: OpId) {
        self.unconfirmed.remove(&(op, from));
        if let Some(link) = self.links.get_mut(&from) {
            link.writing.remove(&op);
        }
    }

    /// Has the end of an operation withdraw its records, too, from the links on which they may wait for long.
    pub(crate) fn note_superseded(&mut self, op: OpId, now_us: u64) {
        let is_slow = |node: &&NodeId| self.far_us(**node) > 0 || self.is_busy(**node, now_us);
        let slow: Vec<_> = self.links.keys().filter(is_slow).map(|node| (op, *node)).collect();
        self.unconfirmed.extend(slow);
    }

    /// Forgets an operation that has ended. Returns the members to which its transfers may still be queued.
    pub(crate) fn end_operation(&mut self, op: OpId) -> Vec<NodeId> {
        let of_op = (op, NodeId(u64::MIN))..=(op, NodeId(u64::MAX));
        let unconfirmed = self.unconfirmed.extract_if(of_op, |_| true);
        unconfirmed.map(|(_, node)| node).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(1);
    const OP: OpId = OpId(7);

    fn report(waited_ms: u64, idle_ms: u64) -> LinkReport {
        LinkReport {
            transfers: alloc::vec![Transfer::Piece(OP)],
            waited_us: waited_ms * 1_000,
            idle_us: idle_ms * 1_000,
            held: Vec::new(),
        }
    }

    #[test]
    fn a_link_may_stall_the_longer_the_farther_and_slower_it_is() {
        for (ping_us, waited_ms, idle_ms, is_busy) in [
            (300, 250, 0, true),
            (300, 250, 125, false),
            (300, 3_000, 1_000, true),
            (300, 60_000, 5_125, false),
            (100_000, 1_000, 1_000, true),
            (100_000, 1_250, 1_250, false),
        ] {
            let mut links = Links::default();
            links.note_ping(NODE, ping_us);
            assert_eq!(
                links.take_report(NODE, report(waited_ms, idle_ms), 1).len(),
                usize::from(is_busy)
            );
            assert_eq!(links.is_busy(NODE, 2), is_busy, "{ping_us} {waited_ms} {idle_ms}");
        }
    }

    #[test]
    fn a_write_is_repeated_only_when_no_report_names_it_any_more() {
        let (mut links, piece) = (Links::default(), Transfer::Piece(OP));
        assert!(links.admits(NODE, piece, 0));
        links.take_report(NODE, report(250, 0), 0);
        assert!(!links.admits(NODE, piece, REPORT_EVERY_US) && links.admits(NodeId(2), piece, REPORT_EVERY_US));
        assert!(links.admits(NODE, piece, REPORT_HOLDS_US));
        assert_eq!(links.last_transit_us(OP, 10 * REPORT_HOLDS_US), Some(REPORT_HOLDS_US));
        links.note_answer(NodeId(2), OP);
        assert_eq!(
            (links.end_operation(OP), links.end_operation(OP)),
            (alloc::vec![NODE], Vec::new())
        );
    }
}
