//! Faults that are aimed at short steps of the protocol, which faults at random times would seldom meet.
//!
//! - A forwarded put meets a silent home, a refusing one, and lost receipts.
//! - A simulated refill has so few rows that its first comparison would copy them all. So some keys do not reach a refilling
//!   member for a while, and its peers refuse some ranges as an overloaded disk would.
//! - A simulated handover of chunks takes milliseconds. So at its start the member loses its connections for a moment, or
//!   cannot read a part of its index of chunks.
//! - A real reply to a listing ends after thousands of rows, which no simulated bucket has. So some requests arrive with a
//!   lower limit, and the coordinator must merge copies that end at different keys.

use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::place::Place;
use holdfast_core::wire::message::{Envelope, Message, Refusal, WritePurpose};
use holdfast_core::wire::pull_message::PullReply;

use super::{Event, World};
use crate::coverage::Situation;
use crate::factors::FaultKind;
use crate::monitor::Monitor;
use crate::observation::Cause;

/// The limits with which a listing first asks for rows of uploads. Other readers of those rows expect all at once.
const FIRST_UPLOAD_LIMITS: std::ops::Range<u32> = 16..4_000;

/// The requests whose limit is lowered, per mille.
const LOWERED_PER_MILLE: u64 = 400;

/// So many listings of a partition's chunks fail. The first scan of a handover only counts, and the second one sends.
const INDEX_ERRORS: u8 = 2;

/// The share of chunk handovers into which a fault is injected, per mille.
const DISTURBED_PER_MILLE: u64 = 300;

/// The comparison requests of a hindered refill that are refused, per mille.
const RANGES_REFUSED_PER_MILLE: u64 = 150;

/// A refill is hindered for this long after its comparisons have begun to count, which is time for two with each peer.
const HINDERED_US: u64 = 10_000_000;

/// A member with a lost disk counts its anti-entropy comparisons towards the refill only after this many maximum
/// message lifetimes since its start (rule S2).
const LIVES_TO_WAIT: u64 = 3;

/// Lost receipts among those that show a context to a write which covers earlier attempts, per mille.
const LOST_PER_MILLE: u64 = 500;

/// Handed-over writes whose load a disk refuses in a seed with slow disks, per mille.
const LOADS_REFUSED_PER_MILLE: u64 = 500;

/// Whether a key is among the quarter that reaches a hindered refill late.
fn is_delayed(place: &Place) -> bool {
    place.row_key().into_iter().fold(0, u8::wrapping_add).is_multiple_of(4)
}

impl World {
    /// Whether the disk refuses the load with which a handed-over write begins. The write then meets a silent home, a
    /// refusing one and a third, which faults that strike at random times seldom bring about.
    pub(crate) fn refuses_handed_over_write(&mut self, monitor: &Monitor, member: usize, cause: Cause) -> bool {
        matches!(cause, Cause::Granted(_))
            && std::mem::take(&mut self.rules.puts[member].has_handed_over_write)
            && self.plan.has(FaultKind::SlowDisk)
            && self.may_disturb_puts(monitor)
            && self.load_rng.per_mille(LOADS_REFUSED_PER_MILLE)
    }

    /// Whether a message is lost so that a put is handed over to a home that does not know the first attempt. For some
    /// puts, the first home falls silent as soon as it has written its copy. Receipts for a write that covers attempts
    /// get lost too, so it is sent again, and meets a copy in which it has already replaced those attempts.
    pub(crate) fn disturbs_put(&mut self, monitor: &Monitor, from: usize, to: usize, sent: &Envelope) -> bool {
        if !self.may_disturb_puts(monitor) {
            return false;
        }
        let seen = &mut self.rules.puts[from];
        let request = match &sent.message {
            Message::Write(write) if write.purpose == WritePurpose::Commit => Some(sent.header.request),
            Message::GoAheadRequest { forward, .. } => seen.silenced.get(&(to, *forward)).copied(),
            Message::WriteReply { op, .. } => {
                let due = seen.due_reports.get(&(to, *op));
                return matches!(due, Some(Some(due)) if due.covers_attempts) && self.rng.per_mille(LOST_PER_MILLE);
            }
            _ => None,
        };
        request
            .filter(|request| seen.silenced.values().any(|silenced| silenced == request))
            .and_then(|request| seen.only_attempt(request))
            .is_some_and(|attempt| attempt.fan_out.is_some())
    }

    const fn may_disturb_puts(&self, monitor: &Monitor) -> bool {
        self.faults_from_us.is_some() && !self.healed && !self.plan.is_calm() && !monitor.has_real_jobs
    }

    /// Whether the world hinders a member's refill now. It spares every fourth process.
    fn is_refill_hindered(&self, monitor: &Monitor, member: usize) -> bool {
        let lasts_us = LIVES_TO_WAIT * self.plan.message_life_ms * 1_000 + HINDERED_US;
        !self.healed
            && !self.plan.is_calm()
            && !monitor.has_real_jobs
            && self.node_of(member).is_some_and(|node| node.trust() == Trust::Filling)
            && self.now_us < self.members[member].up_since_us + lasts_us
            && !self.members[member].up_since_us.is_multiple_of(4)
    }

    /// Whether a message is lost because it would bring a hindered refill one of its delayed keys.
    pub(crate) fn is_kept_from_refill(&self, monitor: &Monitor, [from, to]: [usize; 2], message: &Message) -> bool {
        let (member, place) = match message {
            Message::Write(write) => (to, &write.place),
            Message::Read {
                place, to_merge: true, ..
            } => (from, place),
            _ => return false,
        };
        self.is_refill_hindered(monitor, member) && is_delayed(place)
    }

    /// Turns some answers to a hindered refill into refusals. That is faithful, because answering changes no disk.
    pub(crate) fn refuse_range(&mut self, monitor: &Monitor, to: usize, message: &mut Message) {
        if let Message::CompareReply { result, .. } = message
            && self.is_refill_hindered(monitor, to)
            && self.load_rng.per_mille(RANGES_REFUSED_PER_MILLE)
        {
            *result = Err(Refusal::Overloaded);
        }
    }

    /// Takes from a fetched batch the records that a home must not get yet, as a holder does that cannot read them.
    pub(crate) fn withhold_records(&self, monitor: &Monitor, to: usize, message: &mut Message) {
        if let Message::PullReply { reply, .. } = message
            && let PullReply::Records(fetched) = &mut **reply
        {
            let is_hindered = self.is_refill_hindered(monitor, to);
            let is_withheld = |place| is_hindered && is_delayed(place) || self.is_write_missed(to, place);
            let kept = fetched.records.iter().filter(|(place, _)| !is_withheld(place));
            fetched.records = kept.cloned().collect();
        }
    }

    /// A member has just begun to hand over its chunks.
    pub(crate) fn aim_at_handover(&mut self, member: usize) {
        if self.change_rng.per_mille(DISTURBED_PER_MILLE) {
            self.queue.push(self.now_us, Event::DisturbHandover(member));
        }
    }

    /// Strikes a member that is about to hand over its chunks.
    pub(crate) fn disturb_handover(&mut self, monitor: &mut Monitor, member: usize) {
        let of = &mut self.members[member];
        let partitions = Vec::from_iter(of.disk.store.pieces().map(|piece| piece.id().partition));
        let may_strike = !self.healed && !self.plan.is_calm() && self.faults_from_us.is_some();
        if !may_strike || partitions.is_empty() || of.running(self.now_us).is_none() {
            return;
        }
        of.struck_us = self.now_us;
        let line = || format!("FAULT strikes the handover of n{member}");
        monitor.trace.line(self.now_us, line);
        if self.change_rng.per_mille(500) {
            let partition = *self.change_rng.pick(&partitions);
            return of.disk.index_errors.set(Some((partition, INDEX_ERRORS)));
        }
        self.drop_connections(monitor, member);
    }

    /// May lower the limit of a request of a listing while faults strike.
    pub(crate) fn lower_list_limit(&mut self, monitor: &mut Monitor, message: &mut Message) {
        let (limit, lowered_max) = match message {
            Message::List { walk, .. } => (&mut walk.rows_max, 40),
            Message::ReadMultipart { count_max, .. } if FIRST_UPLOAD_LIMITS.contains(count_max) => (count_max, 5),
            _ => return,
        };
        if self.are_faults_striking() && !monitor.has_real_jobs && self.rng.per_mille(LOWERED_PER_MILLE) {
            monitor.coverage.note(Situation::ListLimitsLowered);
            *limit = self.rng.spread(1, lowered_max) as u32;
        }
    }
}
