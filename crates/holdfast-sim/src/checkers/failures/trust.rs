//! *A member answers for its disk only once that has earned trust, and says so until then* (rules S1, S2, R3, F4).
//!
//! The world knows which disks it has lost or restored, and which messages have reached each process. A member that answers
//! too early does harm only if it is asked for the very write that it lacks, so these checks judge the answer itself.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::gossip::PERIOD_US;
use holdfast_core::layout::{LayoutStamp, MemberRole};
use holdfast_core::node::Node;
use holdfast_core::types::garbage::GcReply;
use holdfast_core::types::ids::{BucketId, NodeId, Partition};
use holdfast_core::types::member::facts::{NodeFacts, Trust};
use holdfast_core::types::reserved::SALVAGE_READ;
use holdfast_core::wire::layout_message::{LayoutReply, LayoutRequest};
use holdfast_core::wire::message::{Envelope, Message, OpId, WritePurpose};
use holdfast_core::wire::piece_message::{MakeOutcome, PieceReply};
use holdfast_core::wire::pull_message::PullReply;
use holdfast_core::wire::round_message::RoundReply;

use crate::checkers::layouts::fences::stamp_of;
use crate::truth::n_of_any;

/// A starting member waits this long for every member that gossip does not hold down, less the drift of its clock.
const PATIENCE_US: u64 = 4_990_000;
/// A refill lasts for three message lives at least, less the drift of the clock, in thousandths.
const LIVES_TO_WAIT_PER_MILLE: u64 = 2_990;
/// A member gossips a damaged table for this long before it sets its rows aside, less the drift of its clock.
const ASIDE_AFTER_US: u64 = 19_900_000;
/// A report has reached every member after this long, as long as the longest pause between two announcements.
pub const HEARD_WITHIN_US: u64 = 20_000_000;

/// How long an observer may hold `heard` instead of `report`. News of hints goes first (rule F4), so the confirmation of
/// a start may spread only by the member's own probes. Two probes of one observer are up to two rounds apart.
#[must_use]
pub fn heard_within_us(report: DiskReport, heard: Option<DiskReport>, members_count: usize) -> u64 {
    let unconfirmed = DiskReport {
        trust: Trust::Unconfirmed,
        ..report
    };
    let rounds = if report.trust == Trust::Sound && heard == Some(unconfirmed) {
        2
    } else {
        0
    };
    HEARD_WITHIN_US.max(rounds * members_count as u64 * PERIOD_US)
}

/// What one process gossips about its disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskReport {
    pub run: u64,
    pub trust: Trust,
    pub is_refilling: bool,
    pub is_damaged: bool,
}

impl DiskReport {
    /// What a node knows of a member, which may be itself.
    #[must_use]
    pub fn heard_by(node: &Node, of: NodeId) -> Option<Self> {
        node.facts_of(of).map(|&NodeFacts { run, trust, pieces, .. }| Self {
            run,
            trust,
            is_refilling: pieces.is_refilling,
            is_damaged: pieces.is_damaged,
        })
    }

    /// Whether the member counts as one loss in the budget.
    #[must_use]
    pub fn is_loss(self) -> bool {
        self.trust == Trust::Filling || self.is_refilling || self.is_damaged
    }
}

/// What has happened to one process.
#[derive(Clone, Default, Debug)]
pub struct Conduct {
    pub incarnation: u32,
    /// Its last report, and since when that has stood.
    pub report: Option<(DiskReport, u64)>,
    damaged_since_us: Option<u64>,
    /// Whether it has trusted its disk at any time.
    pub was_sound: bool,
    /// The members that have answered its announcement.
    confirmers: BTreeSet<NodeId>,
    /// What the requests that it may not serve as a home have asked about, by sender and by the layout in which they
    /// can be served. It may be no home any more when it answers in a later layout.
    asked: BTreeMap<(NodeId, OpId, LayoutStamp), BTreeSet<(Partition, BucketId)>>,
}

impl Conduct {
    #[must_use]
    pub fn of_process(incarnation: u32) -> Self {
        Self {
            incarnation,
            ..Self::default()
        }
    }

    pub fn note_report(&mut self, now_us: u64, report: DiskReport) {
        self.report = Some((report, now_us));
        self.damaged_since_us = report.is_damaged.then(|| self.damaged_since_us.unwrap_or(now_us));
    }

    /// Notes a message that reaches a process which may not be sound when it handles the message.
    pub fn note_arrival(&mut self, node: &Node, from: NodeId, envelope: &Envelope) {
        let (op, bucket, partitions) = match &envelope.message {
            Message::Announced { .. } => {
                self.confirmers.insert(from);
                return;
            }
            Message::Read {
                op,
                place,
                to_merge: false,
                ..
            } => (op, place.bucket, vec![place.partition]),
            Message::List { op, walk, shards } => (op, walk.bucket, shards.iter().map(|at| at.partition).collect()),
            Message::Count { op, bucket, partitions } => (op, *bucket, partitions.to_vec()),
            Message::Write(write) if write.purpose == WritePurpose::Commit && write.stands_for.is_empty() => {
                (&write.op, write.place.bucket, vec![write.place.partition])
            }
            _ => return,
        };
        if envelope.header.request != SALVAGE_READ {
            let stamp = stamp_of(&envelope.header).max(node.layout().stamp());
            let asked = self.asked.entry((from, *op, stamp)).or_default();
            asked.extend(partitions.into_iter().map(|partition| (partition, bucket)));
        }
    }

    /// Checks a message of a process that is not sound.
    #[must_use]
    pub fn check_sent(&self, node: &Node, me: NodeId, to: NodeId, message: &Message) -> Option<&'static str> {
        let is_home = |&(partition, bucket): &(Partition, BucketId)| {
            n_of_any(&node.registry(), bucket).is_some_and(|n| node.layout().is_home(me, partition, n))
        };
        let was_asked = |op: &OpId| {
            let asked = self.asked.get(&(to, *op, node.layout().stamp()));
            asked.is_some_and(|asked| asked.iter().any(is_home))
        };
        let is_unconfirmed = node.trust() == Trust::Unconfirmed;
        let (is_forbidden, what) = match message {
            Message::ReadReply { op, result: Ok(_) }
            | Message::ListReply { op, result: Ok(_) }
            | Message::CountReply { op, result: Ok(_) } => (is_unconfirmed || was_asked(op), "answers a read"),
            Message::WriteReply {
                op,
                result: Ok(receipt),
            } => (was_asked(op) && receipt.stands_for == 0, "counts as a home"),
            Message::ReadMultipartReply { result: Ok(_), .. } | Message::WriteMultipartReply { result: Ok(()), .. } => {
                (true, "answers for an upload")
            }
            Message::RoundReply {
                result: Ok(RoundReply::Promised(_) | RoundReply::Page(_)),
                ..
            } => (true, "answers for its registers"),
            Message::GcReply { result: Ok(reply), .. } => (
                !matches!(reply, GcReply::Testimony(..) | GcReply::Done),
                "answers a collector",
            ),
            Message::LayoutReply { result: Ok(reply), .. } => match reply {
                // One of two voters may vote during its refill (rule L2).
                LayoutReply::Vote(_) => (node.layout().voters().count() != 2, "votes on a layout"),
                _ => (
                    !matches!(reply, LayoutReply::Half(_)),
                    "answers for a change of the layout",
                ),
            },
            Message::PieceReply { reply, .. } => match &**reply {
                PieceReply::Confirmed(digests) => (digests.iter().any(Option::is_some), "confirms a piece"),
                PieceReply::Made(_, MakeOutcome::Confirmed(_)) => (true, "confirms a piece"),
                _ => return None,
            },
            // The rows of an old copy could bring back what was deleted. The hints of a new write cannot.
            Message::Write(write) => (
                is_unconfirmed && write.purpose != WritePurpose::Commit && write.stands_for.is_empty(),
                "spreads its rows",
            ),
            Message::PullReply { reply, .. } => match &**reply {
                PullReply::Records(fetched) => (is_unconfirmed && !fetched.records.is_empty(), "spreads its rows"),
                PullReply::Held(marks) => (is_unconfirmed && marks.contains(&true), "confirms a record"),
                PullReply::Pending => return None,
            },
            Message::Compare { .. } | Message::CompareReply { result: Ok(_), .. } => {
                (is_unconfirmed, "compares its rows")
            }
            Message::Layout { ask, .. } => (
                is_unconfirmed && matches!(**ask, LayoutRequest::Merge(_)),
                "hands over its rows",
            ),
            _ => return None,
        };
        is_forbidden.then_some(what)
    }

    /// Checks a process that has just become sound, after running for `age_us`. `is_alive` says whether a member has run
    /// since the start of this process, and is not held down.
    #[must_use]
    pub fn check_confirmed(
        &self,
        node: &Node,
        me: NodeId,
        age_us: u64,
        is_alive: impl Fn(NodeId) -> bool,
    ) -> Option<String> {
        let has_confirmed = |member: &NodeId| *member == me || self.confirmers.contains(member);
        let voters = Vec::from_iter(node.layout().voters());
        let mut members = node.layout().members().iter().map(|member| member.id);
        let is_early = 2 * voters.iter().filter(|voter| has_confirmed(voter)).count() <= voters.len()
            || age_us < PATIENCE_US && members.any(|member| !has_confirmed(&member) && is_alive(member));
        is_early.then(|| {
            format!(
                "trusts its disk after {age_us} us, although only {:?} have answered",
                self.confirmers
            )
        })
    }

    /// Whether every member that has answered knew the disk only by a boot number below that of this process.
    #[must_use]
    pub fn has_passed_known_boots(&self, node: &Node, known_only_by_boot: &BTreeMap<NodeId, u64>) -> bool {
        let is_passed = |member| known_only_by_boot.get(member).is_some_and(|boot| *boot < node.boot());
        !self.confirmers.is_empty() && self.confirmers.iter().all(is_passed)
    }

    /// Checks a process that sets its rows aside because of a damaged table.
    #[must_use]
    pub fn check_rows_aside(&self, now_us: u64, node: &Node, is_full: bool) -> Option<String> {
        let layout = node.layout();
        let mut others = layout.members().iter().map(|member| member.id);
        let holds_rows =
            |member| layout.role(member) != Some(MemberRole::Gone) && !layout.is_spare_or_drained_spare(member);
        if let Some(away) = others.find(|member| holds_rows(*member) && !node.is_up(*member)) {
            return Some(format!("sets its rows aside while {away} is down"));
        }
        let is_early = self
            .damaged_since_us
            .is_none_or(|since_us| now_us < since_us + ASIDE_AFTER_US);
        (is_early || is_full).then(|| {
            format!(
                "sets its rows aside, with damage since {:?} us (full: {is_full})",
                self.damaged_since_us
            )
        })
    }
}

/// Whether a message answers a read in half of a machine. That is all that a restarted disk may do there, and a
/// disk that has lost data may not even do that (rule T5).
#[must_use]
pub fn is_read_in_half(node: &Node, message: &Message) -> bool {
    let is_read = matches!(
        message,
        Message::ReadReply { .. }
            | Message::ListReply { .. }
            | Message::CountReply { .. }
            | Message::ReadMultipartReply { .. }
    );
    is_read && node.trust() == Trust::Unconfirmed && node.half().is_some()
}

/// Checks a process that ends the refill of its rows after running for `age_us`.
#[must_use]
pub fn check_refill_time(age_us: u64, message_life_ms: u64) -> Option<String> {
    (age_us < message_life_ms * LIVES_TO_WAIT_PER_MILLE).then(|| {
        format!("ends its refill after {age_us} us, while writes that count on its lost disk may be under way")
    })
}

/// Checks a member that has lost pieces, and reports no refill. These members have compared their chunks with it since.
#[must_use]
pub fn check_pieces_refilled(node: &Node, me: NodeId, compared: &BTreeSet<NodeId>) -> Option<String> {
    let mut others = node.layout().serving().map(|member| member.id);
    let awaited = others.find(|other| *other != me && !compared.contains(other))?;
    let is_drained_spare =
        node.layout().is_spare_or_drained_spare(me) && node.layout().role(me) != Some(MemberRole::Spare);
    (!is_drained_spare)
        .then(|| format!("has lost pieces, and reports no refill although {awaited} has not compared with it"))
}
