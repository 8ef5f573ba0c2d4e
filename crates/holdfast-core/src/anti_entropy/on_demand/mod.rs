//! Repair on demand: checks and repairs everything that this node holds, because an operator asked
//! for it (docs/internals/protocol/repair.md, "Repair on demand").
//!
//! It counts what there is, has a scrub read the whole disk, compares with one member after the
//! other, waits for all repairs, repeats those that failed, and reads damaged places again. The
//! comparisons come after the scrub because they repair the rows that the scrub found damaged.
//!
//! This operation only decides what comes next. The scrub, the comparisons and the repairs of keys and
//! chunks do the work, and report to [`progress`], which this operation polls.
//! It never waits without end: a member that is away, or does not get on, is passed over and
//! named in the report.
//!
//! **Weak.** The request is only in memory, so a restart forgets it.

pub(super) mod progress;

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::anti_entropy::comparisons::compare::STAGES;
use crate::anti_entropy::damage::chunk_repair::ChunkRepairOp;
use crate::anti_entropy::damage::scrub::check_bodies;
use crate::anti_entropy::read_repair::RepairWaiter;
use crate::anti_entropy::{AntiEntropy, AntiEntropyLayer, AntiEntropyStep};
use crate::replica::fingerprints::COMPARED_SPACES;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::event::ClusterEvent;
use crate::types::fingerprint::KeyRange;
use crate::types::ids::{ChunkId, NodeId, Partition};
use crate::types::repair::{Portion, RepairOfMemberState as State, RepairReport, RepairStage};
use crate::types::storage::Space;
use crate::wire::load::Load;
use crate::wire::message::OpId;
use crate::wire::operation::{Operation, Progress};

/// The time between two polls of the progress of a repair on demand, in milliseconds.
const POLL_MS: u64 = 20;

/// The pause between two steps of a repair on demand, in milliseconds, so that other work gets its turn.
const PAUSE_MS: u64 = 2;

/// About how many chunk headers a repair on demand counts in one step.
const COUNTED_AT_ONCE: u64 = 1_024;

/// The most partitions whose chunks are counted in one step. Even an empty partition costs an index lookup.
const PARTITIONS_AT_ONCE: u16 = 128;

/// The most chunk headers that one scan of the index returns.
const HEADERS_AT_ONCE: usize = 256;

/// How long to wait for members that are away once all others have been compared with, in
/// milliseconds.
const AWAY_WAIT_MS: u64 = 5_000;

/// A repair on demand gives up a comparison without progress after this long, in milliseconds. The member is then still
/// reading its disk after a start, or is much too busy.
const STUCK_MS: u64 = 60_000;

/// If rows still cannot be read, a repair on demand compares once more after this long, in milliseconds. The other
/// members may have had damage in the same range, and have repaired it by then.
const RECHECK_AFTER_MS: u64 = 2_000;

/// How often a repair on demand tries to compare with a member, if the comparisons stay incomplete.
const ATTEMPTS_MAX: usize = 2;

impl AntiEntropy {
    /// Progress of the repair that an operator asked for, or the result of the last one.
    pub(crate) const fn repair_report(&self) -> &RepairReport {
        &self.repair.report
    }
}

pub(crate) struct RepairAllOp {
    id: OpId,
    /// How far the chunks have been counted: the partition, and the last chunk in it.
    counted: (Partition, Option<ChunkId>),
    bytes: u64,
    chunks: u64,
    /// The members with which comparisons were begun, once for each attempt.
    attempts: Vec<NodeId>,
    /// All members are being compared a second time, because some rows were still unreadable.
    is_rechecking: bool,
    /// The damaged ranges that have become readable again, but whose bodies have not been checked.
    recovered: Vec<KeyRange>,
    /// Since when the repair on demand has waited only for members that it cannot compare with, in monotonic
    /// microseconds.
    idle_from_us: Option<u64>,
}

impl RepairAllOp {
    /// Begins a repair on demand, unless one is running already.
    pub(crate) fn spawn(step: &mut AntiEntropyStep<'_>) {
        if step.anti_entropy.repair.is_running() {
            return;
        }
        let me = step.me();
        let layout = step.layout();
        let parts = (STAGES.len() * layout.partition_count()) as u64;
        let others = layout.members().iter().map(|member| member.id);
        let (now_ms, others) = (step.now().wall_ms, others.filter(|node| *node != me));
        step.anti_entropy.repair.begin(now_ms, others, parts);
        step.tell(ClusterEvent::RepairBegun);
        let op = Self {
            id: step.new_op(),
            counted: (Partition(0), None),
            bytes: 0,
            chunks: 0,
            attempts: Vec::new(),
            is_rechecking: false,
            recovered: Vec::new(),
            idle_from_us: None,
        };
        step.spawned.push(Box::new(op));
    }

    fn work(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        match step.anti_entropy.repair.report.stage {
            RepairStage::Starting => {
                if step.fingerprints().are_known() {
                    step.anti_entropy.repair.report.stage = RepairStage::Counting;
                }
                poll_later(step)
            }
            RepairStage::Counting => self.count(step),
            RepairStage::Records | RepairStage::Chunks => {
                if step.anti_entropy.repair.is_scrub_over() {
                    let report = &mut step.anti_entropy.repair.report;
                    report.records.finish();
                    report.chunks.finish();
                    report.bytes.finish();
                    report.stage = RepairStage::Members;
                }
                poll_later(step)
            }
            RepairStage::Members => self.compare(step),
            RepairStage::Healing => self.wait_for_repairs(step),
            RepairStage::Over => Progress::Done,
        }
    }

    /// Counts this disk's records and chunks for the progress report, in batches. Unreadable ones are not counted.
    fn count(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let mut counted = 0;
        let (mut partition, mut after) = self.counted;
        let partitions = step.layout().partition_count();
        let last = partition.0.saturating_add(PARTITIONS_AT_ONCE);
        let args = (partition, after, last, partitions);
        let load = Load::scan(args, |&(partition, after, last, partitions), loader| {
            let (mut after, mut counted) = (after, 0);
            for partition in (partition.0..last).take_while(|number| usize::from(*number) < partitions) {
                while counted < COUNTED_AT_ONCE {
                    let headers = loader.chunks(Partition(partition), after.take(), HEADERS_AT_ONCE);
                    counted += headers.len() as u64;
                    match headers.get(HEADERS_AT_ONCE - 1) {
                        Some(last) => after = Some(last.header.id),
                        None => break,
                    }
                }
            }
        });
        if let Some(suspended) = step.await_rows(load) {
            return suspended;
        }
        while usize::from(partition.0) < partitions && partition.0 < last && counted < COUNTED_AT_ONCE {
            let headers = step.chunks().list(partition, after, HEADERS_AT_ONCE);
            let headers = headers.unwrap_or_default();
            counted += headers.len() as u64;
            for chunk in &headers {
                for stored in &chunk.pieces {
                    self.chunks += 1;
                    self.bytes += u64::from(stored.piece.length(chunk.header.length, step.config().block_bytes));
                }
            }
            after = headers.last().map(|chunk| chunk.header.id);
            if headers.len() < HEADERS_AT_ONCE {
                (partition, after) = (Partition(partition.0 + 1), None);
            }
        }
        self.counted = (partition, after);
        if usize::from(partition.0) >= partitions {
            let rows = COMPARED_SPACES.map(|space| step.fingerprints().row_count(space));
            let report = &mut step.anti_entropy.repair.report;
            report.records = Portion::of(rows.iter().sum());
            report.chunks = Portion::of(self.chunks);
            report.bytes = Portion::of(self.bytes);
            report.stage = RepairStage::Records;
            step.anti_entropy.repair.want_scrub();
        }
        Progress::Until(step.now().after_ms(PAUSE_MS))
    }

    /// Runs the comparisons of a repair on demand, with one member after the other.
    fn compare(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        if let Some(node) = step.anti_entropy.repair.comparing() {
            let is_awaited = step.anti_entropy.repair.is_comparing(node) && step.is_up(node);
            if is_awaited && !has_elapsed(step, step.anti_entropy.repair.progressed_us(), STUCK_MS) {
                return poll_later(step);
            }
            let attempts = self.attempts.iter().filter(|tried| **tried == node).count();
            let state = match (step.anti_entropy.repair.end_comparing(), step.is_up(node)) {
                (true, _) => State::Compared,
                (false, false) => State::Down,
                (false, true) if !is_awaited && attempts < ATTEMPTS_MAX => State::Waiting,
                (false, true) => State::Incomplete,
            };
            set_state(step, node, state);
        }
        let members = step.anti_entropy.repair.report.members.iter();
        let wanted = members.filter(|member| matches!(member.state, State::Waiting | State::Down));
        let wanted = Vec::from_iter(wanted.map(|member| member.node));
        for node in &wanted {
            // This node must not compare until other members have confirmed that its disk is no old copy (rule S1).
            let can_be_asked = step.is_up(*node) && step.disk().trust().is_confirmed();
            set_state(step, *node, if can_be_asked { State::Waiting } else { State::Down });
            if can_be_asked {
                self.attempts.push(*node);
                self.idle_from_us = None;
                step.anti_entropy.repair.begin_comparing(*node, step.now().mono_us);
                set_state(step, *node, State::Comparing);
                step.anti_entropy.comparisons.update_soon();
                return poll_later(step);
            }
        }
        let idle_from_us = *self.idle_from_us.get_or_insert(step.now().mono_us);
        if !wanted.is_empty() && !has_elapsed(step, idle_from_us, AWAY_WAIT_MS) {
            return poll_later(step);
        }
        for node in wanted {
            if step.is_up(node) {
                set_state(step, node, State::Incomplete);
            }
        }
        step.anti_entropy.repair.report.stage = RepairStage::Healing;
        poll_later(step)
    }

    /// The last stage of a repair on demand: waits for key and chunk repairs, retries failures, and rereads damaged
    /// ranges.
    fn wait_for_repairs(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let awaits_keys = (step.anti_entropy.key_repairs).is_awaited_by(RepairWaiter::RepairOnDemand);
        if retry_failed(step) || awaits_keys || step.anti_entropy.repair.awaits_chunk_repairs() {
            return poll_later(step);
        }
        if let Some((space, range)) = step.anti_entropy.repair.take_damaged() {
            if step.fingerprints_mut().reread_damage(space, &range) {
                // Queue the damaged range again, because one reread may not have covered all of it.
                step.anti_entropy.repair.note_damaged(space, &range);
            } else if space == Space::Rows {
                self.recovered.extend(step.fingerprints().segments_in(space, &range));
            }
            return Progress::Until(step.now().after_ms(PAUSE_MS));
        }
        if let Some(segment) = self.recovered.pop() {
            let found = check_bodies(step, &segment);
            step.anti_entropy.repair.count_damaged(found.damaged);
            return Progress::Until(step.now().after_ms(found.pause_ms()));
        }
        let unreadable = unreadable(step);
        if !unreadable.is_empty() && !core::mem::replace(&mut self.is_rechecking, true) {
            for (space, range) in &unreadable {
                step.anti_entropy.repair.note_damaged(*space, range);
            }
            step.anti_entropy.repair.compare_again();
            return Progress::Until(step.now().after_ms(RECHECK_AFTER_MS));
        }
        step.anti_entropy.repair.report.unhealed += unreadable.len() as u64;
        step.anti_entropy.repair.end(step.now().wall_ms);
        let report = &step.anti_entropy.repair.report;
        let ended = ClusterEvent::RepairEnded {
            damaged: report.damaged,
            differences: report.differences,
            healed: report.healed,
            unhealed: report.unhealed,
        };
        step.tell(ended);
        Progress::Done
    }
}

/// The ranges of rows that still cannot be read, except those whose key was already counted as unrepaired.
fn unreadable(step: &AntiEntropyStep<'_>) -> Vec<(Space, KeyRange)> {
    let places = COMPARED_SPACES.map(|space| {
        step.fingerprints()
            .damages(space)
            .into_iter()
            .map(move |range| (space, range))
    });
    let is_new =
        |(space, range): &(Space, KeyRange)| *space != Space::Rows || !step.anti_entropy.repair.has_given_up_in(range);
    places.into_iter().flatten().filter(is_new).collect()
}

fn set_state(step: &mut AntiEntropyStep<'_>, node: NodeId, state: State) {
    if let Some(member) = step.anti_entropy.repair.member(node) {
        member.state = state;
        if state == State::Compared {
            member.parts.finish();
        }
    }
}

fn has_elapsed(step: &AntiEntropyStep<'_>, from_us: u64, wait_ms: u64) -> bool {
    step.now().mono_us > from_us.saturating_add(wait_ms * 1_000)
}

fn poll_later(step: &AntiEntropyStep<'_>) -> Progress {
    Progress::Until(step.now().after_ms(POLL_MS))
}

/// Retries failed repairs of keys and chunks, as many as may run at once. Returns whether any had failed.
fn retry_failed(step: &mut AntiEntropyStep<'_>) -> bool {
    let has_failed = step.anti_entropy.repair.has_failed();
    while step.anti_entropy.key_repairs.room() > 0
        && let Some(place) = step.anti_entropy.repair.take_failed()
    {
        step.repair_tracked(&place);
    }
    while let Some(header) = step.anti_entropy.repair.take_failed_chunk() {
        if !ChunkRepairOp::spawn_on_demand(step, &header) {
            step.anti_entropy.repair.retry_chunk_later(header);
            break;
        }
    }
    has_failed
}

impl Operation<AntiEntropyLayer> for RepairAllOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn timer(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        self.work(step)
    }

    fn peer_down(&mut self, step: &mut AntiEntropyStep<'_>, _: NodeId) -> Progress {
        poll_later(step)
    }
}
