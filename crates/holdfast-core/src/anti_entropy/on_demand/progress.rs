//! Progress of a repair on demand, as the operations report it that do the work (docs/internals/protocol/repair.md,
//! "Repair on demand").
//!
//! Scrubs, comparisons and repairs run as they always do. While a repair on demand is running, they
//! report here what they found and how they ended. So the repair on demand can wait for them,
//! repeat what failed, and report the outcome. At other times nothing is counted.
//!
//! **Invariants.** At most [`FAILED_MAX`] failed keys and as many chunks are remembered. Beyond
//! that they are only counted (promise P8).

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::anti_entropy::read_repair::KeyRepairOutcome;
use crate::types::comparison::ComparedData;
use crate::types::fingerprint::KeyRange;
use crate::types::ids::{ChunkId, NodeId, ObjectKey};
use crate::types::place::Place;
use crate::types::repair::{NAMED_MAX, Portion, RepairOfMember, RepairOfMemberState, RepairReport, RepairStage};
use crate::types::storage::{ChunkHeader, ScrubFindings, Space};

/// The most failed keys, and the most failed chunks, that are remembered for a retry. Also limits the given-up keys.
const FAILED_MAX: usize = 1_024;

/// The state of the running repair on demand, or of the last one.
#[derive(Debug, Default)]
pub(crate) struct RepairProgress {
    pub(super) report: RepairReport,
    /// The repair on demand is waiting for its scrub to begin.
    is_scrub_wanted: bool,
    is_scrub_over: bool,
    repairing_chunks: BTreeSet<ChunkId>,
    /// The keys whose repair has failed and awaits its retry, and the keys that have had their one retry.
    failed: BTreeSet<Place>,
    retried: BTreeSet<Place>,
    /// The chunks whose repair has failed and awaits its retry, and the chunks that have had their one retry.
    failed_chunks: Vec<ChunkHeader>,
    retried_chunks: BTreeSet<ChunkId>,
    given_up: BTreeSet<Place>,
    /// The ranges with unreadable rows. The rows behind the damage were not checked, so each range is reread at the
    /// end.
    damaged: Vec<(Space, KeyRange)>,
    /// The damaged chunks that no object needs. The scrub has counted each once, and the final report leaves them out.
    unneeded_chunks: BTreeSet<ChunkId>,
    /// The member with which the repair on demand is comparing.
    comparing: Option<NodeId>,
    /// The comparison with that member that is awaited: first that of records, then that of chunks, then none.
    awaited: Option<ComparedData>,
    /// Whether the comparisons with that member have been complete so far.
    is_complete: bool,
    /// When the current comparison last made progress, in monotonic microseconds.
    progressed_us: u64,
}

impl RepairProgress {
    pub(crate) const fn is_running(&self) -> bool {
        self.report.is_running
    }

    /// Begins a repair on demand that compares with `members`. Each comparison's progress is counted in `parts` units.
    pub(crate) fn begin(&mut self, now_ms: u64, members: impl Iterator<Item = NodeId>, parts: u64) {
        let members = members.map(|node| RepairOfMember {
            node,
            state: RepairOfMemberState::Waiting,
            parts: Portion::of(parts),
        });
        let report = RepairReport {
            number: self.report.number + 1,
            is_running: true,
            begun_ms: now_ms,
            members: members.collect(),
            ..RepairReport::default()
        };
        *self = Self {
            report,
            ..Self::default()
        };
    }

    pub(crate) fn end(&mut self, now_ms: u64) {
        self.report.damaged = self.report.damaged.saturating_sub(self.unneeded_chunks.len() as u64);
        self.report.is_running = false;
        self.report.ended_ms = now_ms;
        self.report.stage = RepairStage::Over;
    }

    /// Notes that this disk no longer counts as damaged, which outdates the report of a repair that has ended.
    pub(crate) const fn note_damage_gone(&mut self) {
        self.report.is_damage_gone |= !self.is_running();
    }
}

/// The progress of the scrub of a repair on demand.
impl RepairProgress {
    pub(crate) const fn want_scrub(&mut self) {
        self.is_scrub_wanted = true;
    }

    pub(crate) const fn wants_scrub(&self) -> bool {
        self.is_scrub_wanted
    }

    /// Returns whether a repair on demand was waiting for a scrub, and clears that request.
    pub(crate) const fn take_wanted_scrub(&mut self) -> bool {
        core::mem::replace(&mut self.is_scrub_wanted, false)
    }

    pub(crate) fn note_rows_scrubbed(&mut self, count: u64) {
        self.report.records.advance(count);
    }

    pub(crate) fn note_all_rows_scrubbed(&mut self) {
        self.report.records.finish();
        self.report.stage = RepairStage::Chunks;
    }

    pub(crate) fn note_chunks_scrubbed(&mut self, found: &ScrubFindings) {
        self.report.chunks.advance(found.pieces);
        self.report.bytes.advance(found.piece_bytes);
        // Other homes find the chunks of an unreadable range missing in a comparison, and send them.
        self.report.damaged += found.unreadable_ranges;
        self.report.unhealed += found.unreadable_ranges;
    }

    pub(crate) const fn count_damaged(&mut self, count: u64) {
        self.report.damaged += count;
    }

    pub(crate) const fn note_scrub_over(&mut self) {
        self.is_scrub_over = true;
    }

    pub(crate) const fn is_scrub_over(&self) -> bool {
        self.is_scrub_over
    }

    /// Remembers a range with unreadable rows, so that the repair on demand rereads it at the end.
    pub(crate) fn note_damaged(&mut self, space: Space, range: &KeyRange) {
        self.damaged.push((space, range.clone()));
    }

    pub(crate) fn take_damaged(&mut self) -> Option<(Space, KeyRange)> {
        self.damaged.pop()
    }
}

/// The key and chunk repairs that a repair on demand waits for.
impl RepairProgress {
    /// Records how a key's read repair ended, even if the repair on demand did not start it.
    pub(crate) fn key_repair_ended(&mut self, place: &Place, ended: KeyRepairOutcome, is_awaited: bool) {
        if !self.is_running() {
            return;
        }
        self.report.healed.records += u64::from(ended == KeyRepairOutcome::Repaired);
        if !is_awaited || !ended.is_failure() {
            return;
        }
        if self.retried.contains(place) || self.failed.len() + self.retried.len() >= FAILED_MAX {
            self.give_up(place, ended);
        } else {
            self.failed.insert(place.clone());
        }
    }

    fn give_up(&mut self, place: &Place, ended: KeyRepairOutcome) {
        if self.given_up.len() < FAILED_MAX && !self.given_up.insert(place.clone()) {
            return;
        }
        self.count_unrepaired(Some(&place.object_key()));
        if ended == KeyRepairOutcome::NoRoom {
            self.report.without_room += 1;
            self.note_degraded(&place.object_key());
        }
    }

    /// Counts a record, chunk or range that could not be repaired, and adds its key to the report if that is known.
    pub(crate) fn count_unrepaired(&mut self, of: Option<&ObjectKey>) {
        self.report.unhealed += 1;
        let named = &mut self.report.unhealed_keys;
        if let Some(of) = of
            && named.len() < NAMED_MAX
            && !named.contains(of)
        {
            named.push(of.clone());
        }
    }

    /// Whether a damaged range contains a key whose repair was given up, and which is therefore counted already.
    pub(crate) fn has_given_up_in(&self, range: &KeyRange) -> bool {
        self.given_up.iter().any(|place| range.contains(&place.row_key()))
    }

    pub(crate) fn chunk_repair_begun(&mut self, chunk: ChunkId) {
        if self.is_running() {
            self.repairing_chunks.insert(chunk);
        }
    }

    pub(crate) fn is_repairing_chunk(&self, chunk: ChunkId) -> bool {
        self.repairing_chunks.contains(&chunk)
    }

    /// Records whether a chunk's repair has succeeded.
    pub(crate) fn chunk_repair_ended(&mut self, header: &ChunkHeader, is_chunk_repaired: bool) {
        if !self.is_running() || !self.repairing_chunks.remove(&header.id) {
            return;
        }
        if is_chunk_repaired {
            self.report.healed.chunks += 1;
        } else {
            self.chunk_repair_failed(header);
        }
    }

    /// Stops waiting for the repair of a chunk that no object needs.
    pub(crate) fn chunk_repair_dropped(&mut self, chunk: ChunkId) {
        if self.repairing_chunks.remove(&chunk) && self.unneeded_chunks.len() < FAILED_MAX {
            self.unneeded_chunks.insert(chunk);
        }
    }

    pub(crate) fn chunk_repair_failed(&mut self, header: &ChunkHeader) {
        let remembered = self.failed_chunks.len() + self.retried_chunks.len();
        if self.retried_chunks.contains(&header.id) || remembered >= FAILED_MAX {
            self.count_unrepaired(Some(&header.owner));
        } else {
            self.failed_chunks.push(header.clone());
        }
    }

    pub(crate) fn awaits_chunk_repairs(&self) -> bool {
        !self.repairing_chunks.is_empty()
    }

    /// Whether the failed repair of any key or chunk still awaits its retry.
    pub(crate) fn has_failed(&self) -> bool {
        debug_assert!(
            self.failed.len().max(self.failed_chunks.len()).max(self.given_up.len()) <= FAILED_MAX,
            "promise P8: a repair remembers a bounded number of failures"
        );
        !self.failed.is_empty() || !self.failed_chunks.is_empty()
    }

    /// Returns the next key whose repair has failed, and marks it as retried.
    pub(crate) fn take_failed(&mut self) -> Option<Place> {
        let place = self.failed.pop_first()?;
        self.retried.insert(place.clone());
        Some(place)
    }

    /// Returns the next chunk whose repair has failed, and marks it as retried.
    pub(crate) fn take_failed_chunk(&mut self) -> Option<ChunkHeader> {
        let header = self.failed_chunks.pop()?;
        self.retried_chunks.insert(header.id);
        Some(header)
    }

    /// Puts a failed chunk back into the retry queue, because its repair cannot begin now.
    pub(crate) fn retry_chunk_later(&mut self, header: ChunkHeader) {
        self.retried_chunks.remove(&header.id);
        self.failed_chunks.push(header);
    }
}

/// The progress of the comparisons of a repair on demand.
impl RepairProgress {
    pub(crate) fn begin_comparing(&mut self, node: NodeId, now_us: u64) {
        (self.comparing, self.awaited) = (Some(node), Some(ComparedData::Records));
        (self.is_complete, self.progressed_us) = (true, now_us);
    }

    pub(crate) const fn comparing(&self) -> Option<NodeId> {
        self.comparing
    }

    pub(crate) fn is_comparing(&self, node: NodeId) -> bool {
        self.comparing == Some(node) && self.awaited.is_some()
    }

    pub(crate) fn awaits(&self, node: NodeId, data: ComparedData) -> bool {
        self.comparing == Some(node) && self.awaited == Some(data)
    }

    pub(crate) fn comparison_progressed(&mut self, node: NodeId, now_us: u64) {
        if self.is_comparing(node) {
            self.progressed_us = now_us;
        }
    }

    /// Updates a comparison's progress from the key that it has reached. Each stage covers `partitions` partitions.
    pub(crate) fn comparison_reached(
        &mut self,
        node: NodeId,
        data: ComparedData,
        stage: usize,
        key: &[u8],
        partitions: u64,
    ) {
        if !self.awaits(node, data) {
            return;
        }
        let partition = key
            .get(..2)
            .map_or(0, |bytes| u64::from(u16::from_be_bytes([bytes[0], bytes[1]])));
        let done = stage as u64 * partitions + partition.min(partitions);
        if let Some(member) = self.member(node) {
            member.parts.reach(done);
        }
    }

    /// Notes that a member lacks its copy or fragment of this key, and could not store it.
    pub(crate) fn note_degraded(&mut self, key: &ObjectKey) {
        if self.wants_degraded_keys() {
            self.report.degraded_keys.insert(key.clone());
        }
    }

    pub(crate) fn wants_degraded_keys(&self) -> bool {
        self.is_running() && self.report.degraded_keys.len() < NAMED_MAX
    }

    /// Records how the awaited comparison has ended, and whether the chunks are to be compared next.
    pub(crate) fn comparison_ended(&mut self, is_complete: bool, goes_on: bool) {
        self.is_complete &= is_complete;
        self.awaited = goes_on.then_some(ComparedData::Chunks);
    }

    /// Stops comparing with the member. Returns whether both comparisons have ended, and were complete.
    pub(crate) const fn end_comparing(&mut self) -> bool {
        self.comparing = None;
        self.awaited.take().is_none() && self.is_complete
    }

    /// When the current comparison last made progress, in monotonic microseconds.
    pub(crate) const fn progressed_us(&self) -> u64 {
        self.progressed_us
    }

    /// Schedules a second comparison with every member whose first comparison was complete.
    pub(crate) fn compare_again(&mut self) {
        self.report.stage = RepairStage::Members;
        for member in &mut self.report.members {
            if member.state == RepairOfMemberState::Compared {
                member.state = RepairOfMemberState::Waiting;
            }
        }
    }

    pub(crate) fn member(&mut self, node: NodeId) -> Option<&mut RepairOfMember> {
        self.report.members.iter_mut().find(|member| member.node == node)
    }

    /// Counts the differences that any comparison finds while a repair on demand is running.
    pub(crate) const fn note_differences(&mut self, count: u64) {
        if self.is_running() {
            self.report.differences += count;
        }
    }

    /// Counts records and rows of uploads that this node or a member has fetched from the other.
    pub(crate) const fn note_fetched(&mut self, count: u64) {
        if self.is_running() {
            self.report.healed.records += count;
        }
    }

    /// Counts a row or piece that another member lacked and has received.
    pub(crate) const fn note_sent(&mut self) {
        if self.is_running() {
            self.report.healed.sent += 1;
        }
    }
}
