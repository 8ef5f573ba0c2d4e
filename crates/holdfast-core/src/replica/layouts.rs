//! What this node's disk says of the layout: the newest one, this node's vote for the next, and how
//! far its data have followed (rules L2, L4, L5).
//!
//! **Invariant**: a node acts on a layout only once it is synced. So a node that has let a new home
//! copy its rows takes no write of an older layout, also after a power cut.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;

use crate::layout::{Layout, LayoutStamp};
use crate::replica::buckets::Buckets;
use crate::replica::disk::Disk;
use crate::replica::step::Step;
use crate::types::content::CHUNK_BYTES;
use crate::types::ids::{BucketId, Partition};
use crate::types::invariant::invariant;
use crate::types::paxos::Ballot;
use crate::types::planted::Planted;
use crate::types::storage::{Batch, ReadError, Space, Storage, WriteSeq};
use crate::wire::format::field::Field;
use crate::wire::format::rows::{decode, encode};
use crate::wire::layout_message::{LayoutReport, LayoutVote};

pub(crate) const LAYOUT_KEY: &[u8] = b"layout";

const VOTE_KEY: &[u8] = b"layout-vote";

const HANDED_OVER_KEY: &[u8] = b"handed-over";

/// The stage of the handover: what a node must scan next after the layout has changed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum HandoverStage {
    /// The node must redirect its hints, which may name the homes of an earlier layout.
    Hints,
    /// The node must hand over the rows of which it is no longer a home.
    Rows,
    /// The node must offer its chunks to their homes, which may lack them.
    Chunks,
    Done,
}

pub(crate) struct LayoutState {
    /// A newer layout that awaits its sync before this node adopts it, and the batch that stores it.
    incoming: Option<(Arc<Layout>, WriteSeq)>,
    vote: LayoutVote,
    /// This node may vote on the next layout although it is refilling a lost disk.
    has_vote_back: bool,

    handover: HandoverStage,
    /// Homes may have changed since the last handover ended. So chunks of any partition may be misplaced.
    have_homes_changed: bool,
    restarts: u64,
    /// Where rows of unknown buckets were written. They may be strays (rule B8).
    unplaced: BTreeSet<(Partition, BucketId)>,
    /// Set when the handover skips a damaged copy of a chunk, and cleared when a repair restarts the handover.
    has_skipped: bool,
    /// Whether a table had a damaged block when the handover of rows ended.
    was_table_damaged: bool,
    /// Whether this node has read all that the present layout leaves only on its disk (rule U2).
    has_read_own_copies: bool,
    /// When the throttle for moves admits the next incoming chunk, in monotonic microseconds.
    next_turn_us: u64,
}

fn read_meta<T: Field>(storage: &dyn Storage, key: &[u8]) -> Result<Option<T>, ReadError> {
    let row = storage.get(Space::Meta, key)?;
    row.map(|row| decode("row of the layout", &row).map_err(|_| ReadError::Corrupt))
        .transpose()
}

/// The newest layout that a disk holds. `None`: the node has only seen the one that it began with.
pub fn stored_layout(storage: &dyn Storage) -> Result<Option<Arc<Layout>>, ReadError> {
    read_meta(storage, LAYOUT_KEY)
}

impl LayoutState {
    pub(super) fn read(stamp: LayoutStamp, storage: &dyn Storage) -> Result<Self, ReadError> {
        let vote: Option<(LayoutStamp, LayoutVote)> = read_meta(storage, VOTE_KEY)?;
        let is_done = stamp == LayoutStamp::FOUNDING || read_meta(storage, HANDED_OVER_KEY) == Ok(Some(stamp));
        Ok(Self {
            incoming: None,
            has_vote_back: false,
            vote: vote
                .filter(|(of, _)| *of == stamp)
                .map(|(_, vote)| vote)
                .unwrap_or_default(),

            handover: if is_done {
                HandoverStage::Done
            } else {
                HandoverStage::Hints
            },
            have_homes_changed: !is_done,
            restarts: 0,
            unplaced: BTreeSet::new(),
            has_skipped: false,
            was_table_damaged: false,
            has_read_own_copies: false,
            next_turn_us: 0,
        })
    }
}

impl LayoutState {
    pub(crate) const fn handover(&self) -> HandoverStage {
        self.handover
    }

    /// Whether this node has accepted a proposal for the next layout.
    pub(crate) const fn has_accepted(&self) -> bool {
        self.vote.accepted.is_some()
    }

    /// The layouts that this node may adopt soon: the proposal that it has accepted, and a chosen layout that awaits its sync.
    pub(crate) fn next_layouts(&self) -> impl Iterator<Item = &Arc<Layout>> {
        let accepted = self.vote.accepted.iter().map(|(_, layout)| layout);
        accepted.chain(self.incoming.iter().map(|(layout, _)| layout))
    }

    /// Takes the incoming newer layout, once its batch is synced.
    pub(super) fn take_synced(&mut self, synced: WriteSeq) -> Option<Arc<Layout>> {
        self.incoming
            .take_if(|(_, seq)| *seq <= synced)
            .map(|(layout, _)| layout)
    }
}

/// Stores layouts and this node's vote for the next one, and tracks the stage of the handover.
pub(crate) struct Layouts<'a> {
    pub(super) disk: Disk<'a>,
    state: &'a mut LayoutState,
}

impl<'a> Layouts<'a> {
    pub(super) const fn new(disk: Disk<'a>, state: &'a mut LayoutState) -> Self {
        Self { disk, state }
    }

    const fn buckets(&self) -> &Buckets<'a> {
        &self.disk.fingerprints.chunks.buckets
    }
}

impl Layouts<'_> {
    pub(crate) const fn handover(&self) -> HandoverStage {
        self.state.handover
    }

    /// Whether the handover concerns only the partitions of a conversion's step (rule E9). A cancelled change of
    /// members leaves copies in any partition, although the layout does not say that chunks are moving.
    pub(crate) fn hands_over_step_only(&self) -> bool {
        let layout = self.layout();
        layout.has_conversion_step()
            && !(layout.is_joint() || layout.is_moving_chunks() || self.state.have_homes_changed)
    }

    /// Whether this node may still hold pieces of an earlier layout or erasure code, also during the next change.
    /// Comparisons and the list of strays may miss those, so a refill must wait for their handover (rule E8).
    pub(crate) fn may_hold_unmoved_pieces(&self) -> bool {
        let layout = self.layout();
        (layout.has_conversion_step() || layout.is_moving_chunks()) && self.state.handover != HandoverStage::Done
    }

    /// Whether comparisons must leave all chunks to the handover, or every home would send a new home what the handover
    /// is sending. A conversion takes weeks, so it pauses comparisons only in the partitions of its step (rule E9).
    pub(crate) fn is_handing_over_chunks(&self) -> bool {
        let layout = self.layout();
        let is_only_converting = layout.handles_pieces() && !layout.is_moving_chunks();
        !layout.is_joint() && !is_only_converting && self.state.handover != HandoverStage::Done
    }

    /// Whether the handover may have left rows of which this node is no home. A damaged block hides the rest of its
    /// partition from scans, but reads by key still find those rows until all rows are set aside (rule R3).
    pub(crate) fn may_have_missed_rows(&self) -> bool {
        self.state.was_table_damaged
            && self.disk.has_lasting_damage()
            && self.layout().serving().any(|member| member.id != self.me())
    }

    /// How often this process has restarted its handover, mostly for a row of which it is no home.
    pub(crate) const fn handover_restarts(&self) -> u64 {
        self.state.restarts
    }

    /// This node's vote for the next layout.
    pub(crate) const fn vote(&self) -> &LayoutVote {
        &self.state.vote
    }

    /// Whether this node may vote on the next layout although it is refilling a lost disk.
    pub(super) const fn has_vote_back(&self) -> bool {
        self.state.has_vote_back
    }

    /// Whether this node knows a newer layout that its disk has not synced yet. The members that have adopted it do not
    /// answer this node meanwhile (rule L4), so their silence does not mean that they have failed.
    pub(crate) const fn is_behind(&self) -> bool {
        self.state.incoming.is_some()
    }

    /// Whether this node has accepted a next layout, or is storing one.
    pub(super) const fn is_choosing(&self) -> bool {
        self.state.has_accepted() || self.state.incoming.is_some()
    }

    fn write_meta<T: Field>(&mut self, key: &[u8], value: &T) -> WriteSeq {
        let mut batch = Batch::default();
        batch.put(Space::Meta, key.to_vec(), encode(value, 64));
        self.disk.write_vote(batch)
    }

    /// Writes a chosen layout unless this node has a newer one, or one of another history (rule T6). The node adopts it
    /// after the sync.
    pub(super) fn store(&mut self, layout: &Arc<Layout>) {
        let newest = self.state.incoming.as_ref().map_or(self.layout(), |(layout, _)| layout);
        let is_rival = newest.is_rivalled_by(layout, self.me());
        if layout.stamp() > newest.stamp() && !is_rival {
            self.state.incoming = Some((layout.clone(), self.write_meta(LAYOUT_KEY, layout)));
        }
    }

    /// Switches to a new layout: resets this node's layout vote and rebalancing throttle, and restarts the handover.
    pub(crate) fn begin(&mut self, before: &Layout) {
        invariant!(
            self,
            self.layout().stamp() > before.stamp(),
            "rule L4: a node never returns to an older layout"
        );
        // A sole member takes its empty disk for complete. But if the new layout lacks its vote, it must have lost a
        // disk, so it begins a refill.
        if before.members().len() == 1 && self.state.vote.accepted.is_none() {
            self.disk.begin_filling();
        }
        self.state.vote = LayoutVote::default();
        self.state.has_vote_back = false;
        self.state.has_read_own_copies = false;
        // Reset the throttle's queue, because its turns may have been booked at a far lower rate.
        self.state.next_turn_us = 0;

        let stage = if !self.layout().keeps_homes_of(before) {
            self.state.have_homes_changed = true;
            HandoverStage::Hints
        } else if self.layout().keeps_codes_of(before) && !self.layout().counts_more_removed_than(before) {
            self.state.handover
        } else {
            self.state.handover.min(HandoverStage::Chunks)
        };
        self.set_handover(stage);
        self.disk.forget_layout();
        let layout = self.layout();
        if let Some(batch) = self.io_mut().membership.note_returned(before, layout) {
            self.disk.write_vote(batch);
        }
    }

    pub(crate) fn set_handover(&mut self, stage: HandoverStage) {
        if self.state.handover <= HandoverStage::Rows {
            self.state.was_table_damaged = self.disk.has_lasting_damage();
        }
        self.state.handover = stage;
        if stage == HandoverStage::Done {
            self.state.have_homes_changed = false;
            // Do not persist the end of a handover that skipped a damaged copy or hidden rows. A restart forgets both,
            // so the node must then repeat the handover.
            if !self.owes_skipped_copy() && !self.may_have_missed_rows() {
                self.write_meta(HANDED_OVER_KEY, &self.layout().stamp());
            }
        }
    }

    /// Restarts the handover of rows if this node writes a row although a layout change has made it a former home.
    pub(super) fn note_if_stray(&mut self, partition: Partition, bucket: BucketId, batch: &mut Batch) {
        if self.layout().stamp() == LayoutStamp::FOUNDING {
            return;
        }
        match self.buckets().is_home(partition, bucket) {
            Some(false) => {
                self.restart_handover(HandoverStage::Rows);
                batch.remove(Space::Meta, HANDED_OVER_KEY.to_vec());
            }
            None if !self.buckets().is_lost(bucket) => _ = self.state.unplaced.insert((partition, bucket)),
            _ => {}
        }
    }

    /// Repeats [`Self::note_if_stray`] for the rows that were written while their bucket was unknown.
    pub(crate) fn check_unplaced_rows(&mut self) {
        for (partition, bucket) in core::mem::take(&mut self.state.unplaced) {
            let mut batch = Batch::default();
            self.note_if_stray(partition, bucket, &mut batch);
            self.disk.write_changes(batch);
        }
    }

    /// Whether this node is to keep the last copies of some keys, and has not read them yet (rule U2).
    pub(crate) fn must_read_own_copies(&self) -> bool {
        let layout = self.layout();
        if !layout.is_joint() || self.state.has_read_own_copies || self.is_planted(Planted::ConfirmedUnread) {
            return false;
        }
        let mut scarce = (self.buckets().copies_to_fill()).filter(|n| layout.are_homes_scarce(layout.homes_count(*n)));
        scarce.any(|n| {
            layout
                .partitions()
                .any(|at| layout.leaves_last_copy_on(self.me(), at, n))
        })
    }

    pub(crate) const fn note_own_copies_read(&mut self) {
        self.state.has_read_own_copies = true;
    }

    pub(crate) const fn note_skipped_copy(&mut self) {
        self.state.has_skipped = true;
    }

    /// Whether the handover has skipped a damaged copy, and the layout change is still running.
    fn owes_skipped_copy(&self) -> bool {
        self.state.has_skipped && (self.layout().is_joint() || self.layout().is_moving_chunks())
    }

    /// Repeats the handover of chunks if it may have skipped the copy that was just repaired. This member no longer counts
    /// as a loss, and the end of the change restores the budget (rule T1).
    pub(crate) fn note_repaired_copy(&mut self) {
        if self.owes_skipped_copy() {
            self.state.has_skipped = false;
            self.restart_handover(HandoverStage::Chunks);
        }
    }

    /// Takes the handover back to a stage. A running scan does not count.
    fn restart_handover(&mut self, stage: HandoverStage) {
        self.state.handover = self.state.handover.min(stage);
        self.state.restarts += 1;
    }

    /// Books a chunk's turn under this node's throttle, and returns how long its sender must wait, in microseconds. All
    /// members may send to one new member, so only the receiver can enforce its throttle.
    pub(crate) fn book_turn(&mut self, bytes: u64) -> u64 {
        let takes_us = self.layout().move_us(self.me(), bytes.min(CHUNK_BYTES.into()));
        let turn_us = self.state.next_turn_us.max(self.now().mono_us);
        self.state.next_turn_us = turn_us.saturating_add(takes_us);
        turn_us - self.now().mono_us
    }

    /// Votes on the next layout: promises a ballot and accepts its proposal, unless a higher ballot is promised.
    pub(super) fn vote_on_layout(&mut self, ballot: Ballot, proposal: Option<&Arc<Layout>>) -> LayoutVote {
        let mut vote = self.state.vote.clone();
        if ballot >= vote.promised {
            vote.promised = ballot;
            vote.accepted = proposal.map(|layout| (ballot, layout.clone())).or(vote.accepted);
        }
        invariant!(
            self,
            vote.accepted
                .as_ref()
                .zip(self.state.vote.accepted.as_ref())
                .is_none_or(|(new, old)| new.0 > old.0 || new == old),
            "rule L2: a ballot has one layout, and accepted ballots only rise"
        );
        if vote != self.state.vote {
            self.write_meta(VOTE_KEY, &(self.layout().stamp(), vote.clone()));
            self.state.vote = vote.clone();
        }
        vote
    }

    /// Copies a voter's promise for the next layout after a lost disk. If there are only two voters, this node also
    /// votes during its refill, because the other one could never finish its choice alone.
    pub(crate) fn copy_layout_promise(&mut self, report: &LayoutReport) {
        self.vote_on_layout(report.promised, None);
        self.state.has_vote_back |= report.is_choosing && self.layout().voters().count() == 2;
    }
}
