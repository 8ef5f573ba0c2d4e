//! What the outcome of a comparison proves. Each rule has a proof of its own, because each needs something else:
//!
//! | rule | the proof | needs |
//! |---|---|---|
//! | A1 | this node has caught up with the member | all ranges but the member's damaged ones, and every key repaired |
//! | Q6 | this node has all of the member's records | all ranges, and every key repaired |
//! | X1 | this node has seen all of the member's siblings | the same |
//! | S2 | this node has refilled its rows from the member | the missing rows, which the next comparison checks |
//! | R3 | the member was offered this node's rows | an attempt at all ranges, because the damage fails some repairs |
//! | B8 | the member does not know a bucket either | all ranges, and equal registries |
//! | E8 | the member has every chunk that this node can send | all ranges, and nothing undelivered meanwhile |
//! | E8 | this node has the records that hints brought to the member | equal records after the last report, or damage |
//! | T1 | the member has the records for which a lost member stood in | equal records after the loss, or damage |

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::anti_entropy::read_repair::KeyRepairOutcome;
use crate::replica::disk::trust::MissingRow;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::comparison::{ComparedData, ComparisonReason};
use crate::types::ids::{BucketId, NodeId};
use crate::types::member::facts::Trust;
use crate::wire::piece_message::PieceRequest;

/// How much of the shared data a comparison has covered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Coverage {
    /// The comparison ended before its last range: the member left, was silent or was full, or the layout changed.
    Aborted,
    /// Some range was not compared, or something was not sent.
    Partial,
    /// No chunk was compared, because a handover is sending them.
    LeftToHandover,
    Complete,
}

/// How a comparison has ended.
pub(super) struct Outcome {
    pub(super) member: NodeId,
    pub(super) data: ComparedData,
    /// When the comparison began, in monotonic microseconds.
    pub(super) begun_us: u64,
    pub(super) coverage: Coverage,
    /// The worst outcome among the repairs of the keys that differed. `None` for a comparison of chunks.
    pub(super) worst_repair: Option<KeyRepairOutcome>,
    /// During a refill, the member's rows that this node lacked. `None` if there were too many, and in any comparison
    /// for which the member has refused a range.
    pub(super) missing: Option<BTreeSet<MissingRow>>,
    /// When the member confirmed that all its siblings are in its records, in Unix milliseconds.
    pub(super) siblings_as_of_ms: Option<u64>,
    /// The buckets that this node sought at the start. Empty if the member's registry may have further rows.
    pub(super) unknown_buckets: Vec<BucketId>,
    /// Whether an I/O error has hidden some of this node's chunks.
    pub(super) has_io_errors: bool,
    /// Whether a corrupt index entry has hidden some of this node's chunks.
    pub(super) has_corrupt_index: bool,
}

impl Outcome {
    fn has_equal_records(&self) -> bool {
        self.coverage == Coverage::Complete && self.worst_repair.is_some_and(|worst| !worst.is_failure())
    }

    /// A range that the member has refused for its damage may hold intact records that this node lacks. Such a refusal
    /// leaves the coverage complete, and shows only in that `missing` is unknown.
    fn has_seen_all_records(&self) -> bool {
        self.has_equal_records() && self.missing.is_some()
    }
}

/// What comparisons have shown since this node or a member was last away. If no node stood in, no hint counts the
/// writes that a home has missed, and only a comparison finds them.
#[derive(Clone, Copy, Default)]
pub(super) struct CatchUp {
    /// A comparison of records has reached its end, although it may have left differences.
    pub(super) has_compared_records: bool,
    pub(super) has_equal_records: bool,
    /// The records are equal, as far as damage and full disks allow.
    pub(super) has_exchanged_records: bool,
    /// The member has this node's chunks, or a handover is responsible for them.
    pub(super) has_sent_chunks: bool,
    /// When the last complete comparison of chunks began, in monotonic microseconds.
    pub(super) chunks_compared_us: Option<u64>,
}

impl AntiEntropyStep<'_> {
    /// Ends a comparison in the schedule, and draws all conclusions from its outcome.
    pub(super) fn conclude(&mut self, mut outcome: Outcome) {
        let (now, state) = (self.now(), &mut self.anti_entropy.comparisons);
        let served = state.schedule.end(now, outcome.member, outcome.data);
        state.update_soon();
        if outcome.data == ComparedData::Chunks {
            self.judge_read_errors(&mut outcome);
        }
        if served.contains(&ComparisonReason::RepairOnDemand) {
            let is_complete = matches!(outcome.coverage, Coverage::Complete | Coverage::LeftToHandover);
            let goes_on = outcome.data == ComparedData::Records && outcome.coverage != Coverage::Aborted;
            self.anti_entropy.repair.comparison_ended(is_complete, goes_on);
        }
        match outcome.data {
            _ if outcome.coverage == Coverage::Aborted => {}
            ComparedData::Records => {
                self.prove_records_caught_up(&outcome, &served);
                self.prove_siblings_seen(&outcome);
                self.prove_buckets_unknown(&outcome);
                (self.anti_entropy.lasting).rows_compared(outcome.member, outcome.begun_us);
                self.prove_hinted_records_copied(&outcome, &served);
                self.prove_rows_refilled(outcome);
            }
            ComparedData::Chunks => {
                self.prove_chunks_caught_up(&outcome, &served);
                self.prove_chunks_refilled(&outcome, &served);
            }
        }
    }

    /// Notes that this node has caught up with the member's records (rule A1), if the comparison began after the last
    /// absence of either. From then on, a comparison that sees all records makes it an observer (rule Q6).
    fn prove_records_caught_up(&mut self, outcome: &Outcome, served: &[ComparisonReason]) {
        let catch_up = self.anti_entropy.comparisons.catch_up_mut(outcome.member);
        if served.contains(&ComparisonReason::CatchUp) {
            (catch_up.has_compared_records, catch_up.has_equal_records) = (true, outcome.has_equal_records());
        }
        // Lasting damage must not prevent catching up, so a later comparison may be the first to see every range.
        if catch_up.has_equal_records && outcome.has_seen_all_records() {
            self.io_mut().membership.observer.records_compared(outcome.member);
        }
    }

    /// Whether a comparison with this member should try to prove that all its siblings were seen (rule X1). It cannot
    /// while any member holds hints, because a stand-in could later hand it the only copy of a sibling.
    pub(super) fn wants_to_see_siblings(&self, member: NodeId) -> bool {
        let has_hints = self.hints().index().has_any() || self.membership().gossip.all_hint_holders().next().is_some();
        !has_hints && self.garbage().lacks_comparison(member)
    }

    /// Lets garbage collection free older bodies during a later absence of the member (rule X1).
    fn prove_siblings_seen(&mut self, outcome: &Outcome) {
        if let Some(as_of_ms) = outcome.siblings_as_of_ms.filter(|_| outcome.has_seen_all_records()) {
            self.garbage_mut().note_compared(outcome.member, as_of_ms);
        }
    }

    /// Counts the member towards the majority whose ignorance makes a bucket lost (rule B8).
    fn prove_buckets_unknown(&mut self, outcome: &Outcome) {
        let is_sound = self.disk().trust_of(outcome.member) == Some(Trust::Sound);
        for id in &outcome.unknown_buckets {
            self.buckets_mut().note_unknown_to(outcome.member, is_sound, *id);
        }
    }

    /// Counts the comparison for the end of this node's refill, if it began after the last report (rule E8), and for the
    /// replacement of a lost stand-in (rule T1). Damage may keep records unequal for ever, and its member counts against
    /// the budget itself, so an attempt at all ranges then suffices.
    fn prove_hinted_records_copied(&mut self, outcome: &Outcome, served: &[ComparisonReason]) {
        let facts = self.membership().gossip.facts_of(outcome.member);
        let has_damage = self.anti_entropy.is_damaged() || facts.is_some_and(|facts| facts.pieces.is_damaged);
        let lacks_room =
            outcome.coverage == Coverage::Complete && outcome.worst_repair == Some(KeyRepairOutcome::NoRoom);
        if !(outcome.has_equal_records() || lacks_room || has_damage) {
            return;
        }
        // This node has all the member's records if only other homes lack room.
        let may_lack_records = lacks_room && self.disk().is_full() && !has_damage;
        let state = &mut self.anti_entropy.comparisons;
        state.catch_up_mut(outcome.member).has_exchanged_records |= served.contains(&ComparisonReason::CatchUp);
        state.deliveries.records_compared(outcome.member, outcome.begun_us);
        let work = self.chunks_mut().pieces_mut();
        if work.refilled_by.is_some() && outcome.begun_us >= work.last_report_us && !may_lack_records {
            work.records_from.insert(outcome.member);
        }
    }

    /// Counts the comparison for this node's refill (rule S2), which then needs the member's acceptor states (rule C6).
    fn prove_rows_refilled(&mut self, outcome: Outcome) {
        if (self.disk_mut()).compared(outcome.member, outcome.begun_us, outcome.missing) {
            self.acceptor_mut().copy_all_from(outcome.member);
        }
    }

    /// I/O errors leave a comparison of chunks incomplete, until they have lasted and count as damage instead (rule
    /// E8).
    fn judge_read_errors(&mut self, outcome: &mut Outcome) {
        let (damage, is_complete) = (&mut self.anti_entropy.damage, outcome.coverage == Coverage::Complete);
        if outcome.has_io_errors || outcome.has_corrupt_index {
            damage.note_unread_chunks(outcome.member, outcome.has_corrupt_index);
            if is_complete && !damage.withholds_chunks_from(outcome.member) {
                outcome.coverage = Coverage::Partial;
            }
        } else if is_complete {
            damage.forget_unread_chunks(outcome.member);
        }
    }

    fn prove_chunks_caught_up(&mut self, outcome: &Outcome, served: &[ComparisonReason]) {
        let catch_up = self.anti_entropy.comparisons.catch_up_mut(outcome.member);
        catch_up.has_sent_chunks |=
            served.contains(&ComparisonReason::CatchUp) && outcome.coverage != Coverage::Partial;
        if outcome.coverage == Coverage::Complete {
            catch_up.chunks_compared_us = Some(outcome.begun_us);
        }
    }

    /// Counts the comparison for the refills of third members, and reports it to the member if that refills (rule E8).
    /// An obstacle may have appeared since the last poll, so it is checked once more.
    fn prove_chunks_refilled(&mut self, outcome: &Outcome, served: &[ComparisonReason]) {
        if outcome.coverage != Coverage::Complete {
            return;
        }
        let (member, deliveries) = (outcome.member, &mut self.anti_entropy.comparisons.deliveries);
        deliveries.chunks_compared(member, outcome.begun_us);
        if served.contains(&ComparisonReason::MemberRefill)
            && deliveries.obstacle(self.below.replica(), member).is_none()
        {
            let op = self.new_op();
            self.ask_about_piece(member, op, PieceRequest::Compared);
        }
    }
}
