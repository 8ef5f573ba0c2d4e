//! A home that has lost acceptor states copies them from other homes before it votes again (rule C6).
//!
//! The home first waits until no coordinator counts the votes that it has forgotten. Every majority
//! that contained such a vote is complete by then. The home then copies from so many others that
//! one of them belongs to each of these majorities.
//!
//! After a lost disk this is the last step of filling it (rule S2). A damaged acceptor state is replaced
//! alone, and the home goes on voting for other keys.
//!
//! **Weak**: if damage hides even the keys of some acceptor states, this node cannot be a source. A restart
//! forgets which states are damaged, until a round, a new home or the scrub reads them again.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::layout::MemberRole;
use crate::replica::ReplicaLayer;
use crate::replica::acceptor::Acceptor;
use crate::replica::acceptor::receipts::decode_scanned;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::scan_skipping_corruption::{END, ScannedRow, scan_skipping_corruption};
use crate::replica::step::{About, Step};
use crate::types::event::ClusterEvent;
use crate::types::ids::{NodeId, SYSTEM_BUCKET, Tick};
use crate::types::paxos::round_tick;
use crate::types::place::{Place, after_prefix};
use crate::types::scrub::RegisterDamage;
use crate::types::storage::{Batch, ReadError, Space};
use crate::wire::load::{KeyRows, Load};
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::operation::{Operation, OperationEvent, Progress, RESEND_MS};
use crate::wire::round_message::{AcceptorCopy, AcceptorCursor, AcceptorPage, RoundReply, RoundRequest};

/// The most acceptor states or receipts scanned for one page. Even the longest keys and receipts then fit a message.
const PAGE_ROWS_MAX: usize = 256;

/// How long a home waits before it copies lost acceptor states, in lifetimes of a vote. One would do if all clocks ran
/// at the same speed.
const VOTE_LIVES_TO_WAIT: u64 = 3;

/// A source of acceptor states is skipped after this many unanswered requests.
const RESENDS_MAX: u32 = 20;

/// Time between two attempts to repair a damaged acceptor state, in milliseconds.
const RETRY_EVERY_MS: u64 = 60_000;

/// The most damaged acceptor states that are remembered for retries. The scrub finds the others again.
const REMEMBERED_MAX: usize = 1_024;

/// Copies acceptor states and receipts from one member after the other.
pub(crate) struct RejoinOp {
    id: OpId,
    /// The members from which acceptor states must still be copied. The first one is being asked.
    sources: VecDeque<NodeId>,
    cursor: AcceptorCursor,
    resends: u32,
    wake_us: u64,
    /// The one damaged acceptor state that is being repaired, or `None` if all are copied because the disk was lost.
    damaged: Option<DamagedState>,
}

/// The repair of one damaged acceptor state, which is written only once enough other homes have sent theirs.
struct DamagedState {
    place: Place,
    /// The repair's first operation id. It may write the Paxos acceptor state only while `rejoining` holds this id.
    permit: OpId,
    sources_missing: usize,
    /// The sources that may still help in a later attempt: they have not answered, and are not being removed.
    silent: Vec<NodeId>,
    has_removed_source: bool,
    merged: AcceptorCopy,
}

impl RejoinOp {
    fn spawn_for_disk(step: &mut Acceptor<'_>, source: NodeId) {
        let op = Self {
            id: step.new_op(),
            sources: [source].into(),
            cursor: AcceptorCursor::default(),
            resends: 0,
            wake_us: 0,
            damaged: None,
        };
        step.io_mut().spawned.push(Box::new(op));
    }

    /// Begins to repair a key's acceptor state from other homes, if it is damaged and no repair is running.
    pub(super) fn spawn_if_needed(step: &mut Acceptor<'_>, place: &Place, n: u8) {
        if step.state.rejoining.contains_key(place) || !step.is_state_damaged(place) {
            return;
        }
        if step.state.damaged.len() < REMEMBERED_MAX {
            step.state.damaged.entry(place.clone()).or_default();
        }
        step.tell(ClusterEvent::RegisterDamaged { of: place.object_key() });
        Self::spawn_for_key(step, place, n);
    }

    fn spawn_for_key(step: &mut Acceptor<'_>, place: &Place, n: u8) {
        let id = step.new_op();
        step.state.rejoining.insert(place.clone(), id);
        // Copy from the old homes, because every majority of a joint layout includes one of them.
        let sources: VecDeque<NodeId> = step
            .layout()
            .old_homes(place.partition, place.copies(n))
            .filter(|home| *home != step.me())
            .collect();
        let sources_missing = step.layout().sources_needed(place.copies(n)).min(sources.len());
        let stays = |home: &NodeId| step.layout().role(*home) != Some(MemberRole::Gone);
        let silent = Vec::from_iter(sources.iter().copied().filter(stays));
        let has_removed_source = silent.len() < sources.len();
        let mut merged = AcceptorCopy::default();
        merged.state.n = n;
        let op = Self {
            id,
            sources,
            cursor: AcceptorCursor {
                only: Some(place.clone()),
                ..AcceptorCursor::default()
            },
            resends: 0,
            wake_us: step.now().after_ms(VOTE_LIVES_TO_WAIT * step.config().vote_life_ms()),
            damaged: Some(DamagedState {
                place: place.clone(),
                permit: id,
                sources_missing,
                silent,
                has_removed_source,
                merged,
            }),
        };
        step.io_mut().spawned.push(Box::new(op));
    }

    fn ask(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        let Some(source) = self.sources.front().copied() else {
            return self.finish(step);
        };
        if !step.is_up(source) || self.resends > RESENDS_MAX {
            return self.next_source(step, false);
        }
        self.resends += 1;
        step.acceptor_mut().ask_home(
            source,
            self.id,
            &RoundRequest::Copy(self.cursor.clone()),
            About::default(),
        );
        self.wake_us = step.now().after_ms(RESEND_MS);
        Progress::Until(self.wake_us)
    }

    fn ask_from(&mut self, step: &mut ReplicaStep<'_>, cursor: AcceptorCursor) -> Progress {
        (self.id, self.cursor, self.resends) = (step.new_op(), cursor, 0);
        self.ask(step)
    }

    fn next_source(&mut self, step: &mut ReplicaStep<'_>, is_copied: bool) -> Progress {
        match (self.sources.pop_front(), &mut self.damaged) {
            (source, Some(damaged)) if is_copied => {
                damaged.sources_missing = damaged.sources_missing.saturating_sub(1);
                damaged.silent.retain(|home| Some(*home) != source);
            }
            (Some(source), None) => step.disk_mut().acceptor_states_copied(source, is_copied),
            _ => {}
        }
        let only = self.cursor.only.take();
        self.ask_from(
            step,
            AcceptorCursor {
                only,
                ..AcceptorCursor::default()
            },
        )
    }

    fn take_page(&mut self, step: &mut ReplicaStep<'_>, mut page: AcceptorPage) -> Progress {
        if step.io().storage.is_exhausted() || self.damaged.is_none() && !step.disk().trust().is_filling() {
            return self.next_source(step, false);
        }
        if let Some(damaged) = &mut self.damaged {
            for (_, theirs) in page.states.drain(..) {
                let Some(theirs) = theirs else {
                    damaged.silent.retain(|home| Some(home) != self.sources.front());
                    return self.next_source(step, false);
                };
                damaged.merged.merge(theirs);
            }
        }
        let next = page.next.take();
        step.acceptor_mut().merge_page(page);
        match next {
            Some(cursor) => self.ask_from(step, cursor),
            None => self.next_source(step, true),
        }
    }

    /// Writes the repaired acceptor state if enough homes have answered. If not, the next round or retry tries again.
    fn finish(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        let is_permitted =
            |damaged: &DamagedState| step.acceptor().state.rejoining.get(&damaged.place) == Some(&damaged.permit);
        let Some(DamagedState {
            place,
            sources_missing,
            silent,
            has_removed_source,
            mut merged,
            ..
        }) = self.damaged.take().filter(is_permitted)
        else {
            return Progress::Done;
        };
        step.acceptor_mut().state.rejoining.remove(&place);
        if step.config().gives_up_lost_data {
            merged.state.committed_tick = Tick(0);
        }
        let stamp = step.layout().stamp();
        if !step.acceptor().is_state_damaged(&place) {
            step.acceptor_mut().state.damaged.remove(&place);
        } else if sources_missing == 0 || step.config().gives_up_lost_data {
            let mut batch = Batch::default();
            step.acceptor_mut().adopt_state(&place, &merged, &mut batch);
            step.disk_mut().write_vote(batch);
        } else if let Some(failure) = step.acceptor_mut().state.damaged.get_mut(&place) {
            let damage = if has_removed_source {
                RegisterDamage::NeedsRemovedHomes
            } else {
                RegisterDamage::Lost
            };
            *failure = (silent.len() < sources_missing).then_some((stamp, damage));
        }
        Progress::Done
    }
}

impl Operation<ReplicaLayer> for RejoinOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn load(&self, _: &ReplicaStep<'_>, event: &OperationEvent) -> Load {
        // Any event can end the repair of a damaged state, which then reads that state again.
        let own = (self.damaged.as_ref()).map_or(Load::NONE, |damaged| Load::key(&damaged.place, KeyRows::ROUNDS));
        match event {
            OperationEvent::Reply(
                _,
                Message::RoundReply {
                    result: Ok(RoundReply::Page(page)),
                    ..
                },
            ) => page.load().and(own),
            _ => own,
        }
    }

    fn reply(&mut self, step: &mut ReplicaStep<'_>, _: NodeId, message: Message) -> Progress {
        match message {
            Message::RoundReply {
                result: Ok(RoundReply::Page(page)),
                ..
            } => self.take_page(step, *page),
            Message::RoundReply {
                result: Err(Refusal::Overloaded),
                ..
            } => Progress::Until(self.wake_us),
            _ => self.next_source(step, false),
        }
    }

    fn timer(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if step.now().mono_us < self.wake_us {
            return Progress::Until(self.wake_us);
        }
        self.ask(step)
    }

    fn layout_changed(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if let Some(damaged) = &self.damaged {
            step.acceptor_mut().state.rejoining.remove(&damaged.place);
        }
        Progress::Done
    }

    fn peer_down(&mut self, step: &mut ReplicaStep<'_>, _: NodeId) -> Progress {
        self.timer(step)
    }
}

impl AcceptorCursor {
    /// The keyspace and the key range in which the next page of acceptor states or receipts lies.
    fn range(&self) -> (Space, Vec<u8>, Vec<u8>) {
        let first = self.only.as_ref().map(Place::row_key);
        let to = first.clone().map_or_else(|| END.to_vec(), after_prefix);
        let from = self.from.clone().clamp(first.unwrap_or_default(), to.clone());
        let space = if self.is_at_receipts {
            Space::Receipts
        } else {
            Space::Registers
        };
        (space, from, to)
    }

    /// The rows that must be loaded before the next page of acceptor states or receipts is read.
    pub(super) fn load(&self) -> Load {
        let (space, from, to) = self.range();
        Load::keys_in(space, &from, &to, PAGE_ROWS_MAX, KeyRows::ROUNDS)
    }
}

impl AcceptorPage {
    /// The rows that must be loaded before this page of acceptor states is merged.
    pub(crate) fn load(&self) -> Load {
        self.states
            .iter()
            .map(|(place, _)| Load::key(place, KeyRows::ROUNDS))
            .collect()
    }
}

impl Acceptor<'_> {
    /// Copies all acceptor states that a member holds for this node, which has lost its disk. The forgotten votes have
    /// expired during the refill, so no further wait is needed.
    pub(crate) fn copy_all_from(&mut self, source: NodeId) {
        RejoinOp::spawn_for_disk(self, source);
    }

    /// Retries failed repairs of acceptor states. Known damage lowers the budget (rule T1), so it cannot await a round.
    pub(crate) fn retry_repairs_if_due(&mut self) {
        if self.now().mono_us < self.state.retry_us {
            return;
        }
        self.state.retry_us = self.now().after_ms(RETRY_EVERY_MS);
        let idle = (self.state.damaged.keys()).filter(|place| !self.state.rejoining.contains_key(place));
        for place in Vec::from_iter(idle.cloned()) {
            match self.buckets().known_n(place.bucket) {
                Some(copies) => RejoinOp::spawn_for_key(self, &place, copies.n),
                None if self.buckets().is_lost(place.bucket) => _ = self.state.damaged.remove(&place),
                None => {}
            }
        }
    }

    pub(crate) fn repair_if_damaged(&mut self, place: &Place) {
        if let Some(n) = self.n_of_key(place) {
            RejoinOp::spawn_if_needed(self, place, n);
        }
    }

    /// The keys whose damaged acceptor state the other homes of the present layout may still repair.
    pub(crate) fn states_under_repair(&self) -> impl Iterator<Item = &Place> {
        let has_failed = |place: &Place| matches!(self.state.damaged.get(place), Some(Some((stamp, _))) if *stamp == self.layout().stamp());
        let damaged = self.state.damaged.keys().chain(self.state.rejoining.keys());
        damaged.filter(move |place| !has_failed(place))
    }

    pub(crate) fn merge_page(&mut self, page: AcceptorPage) {
        let mut batch = Batch::default();
        for (place, theirs) in page.states {
            self.merge_state(&place, theirs, &mut batch);
        }
        for (place, receipt) in page.receipts {
            self.put_receipt(&place, receipt, &mut batch);
        }
        self.disk_mut().write_changes(batch);
    }

    /// Repairs the damaged acceptor states in a page at once, because a new home is waiting to copy them.
    pub(super) fn repair_states_of(&mut self, page: &AcceptorPage) {
        for (place, _) in &page.states {
            if self.is_state_damaged(place)
                && let Some(n) = self.n_of_key(place)
            {
                self.io_mut().follow_ups.read_repairs.push(place.clone());
                RejoinOp::spawn_if_needed(self, place, n);
            }
        }
    }

    pub(crate) fn own_round_tick(&self, place: &Place) -> Result<Tick, ReadError> {
        Ok(self
            .rows
            .read_copy(place)?
            .map_or(Tick(0), |copy| round_tick(copy.record.context())))
    }

    /// Whether an acceptor state cannot be read, or reports a commit that the record has lost.
    pub(super) fn is_state_damaged(&self, place: &Place) -> bool {
        match self.read_state_copy(place) {
            Ok(held) => self
                .own_round_tick(place)
                .is_ok_and(|tick| tick < held.state.committed_tick),
            Err(error) => error == ReadError::Corrupt,
        }
    }

    /// Merges a source's acceptor state into this node's. If either is unreadable, the state is stored as damaged, so
    /// that it blocks only its own key and not the refill of the whole disk.
    fn merge_state(&mut self, place: &Place, theirs: Option<AcceptorCopy>, batch: &mut Batch) {
        if let (Ok(mut own), Some(theirs)) = (self.read_state_copy(place), theirs) {
            own.merge(theirs);
            return self.adopt_state(place, &own, batch);
        }
        batch.put(Space::Registers, place.row_key(), Bytes::new());
        self.put_lost_proposal(place, batch);
    }

    fn adopt_state(&mut self, place: &Place, copy: &AcceptorCopy, batch: &mut Batch) {
        self.put_state(place, &copy.state, batch);
        // Store the request outcomes (receipts) in the copied Paxos state now: rounds will rely on them, and the source
        // may fail before sending them.
        for receipt in &copy.state.receipts {
            self.put_receipt(place, *receipt, batch);
        }
        if let Some(proposal) = &copy.unfinished {
            self.put_proposal(place, &copy.state, proposal, batch);
        } else if self
            .own_round_tick(place)
            .is_ok_and(|tick| tick >= copy.state.committed_tick)
        {
            batch.remove(Space::Proposals, place.row_key());
            self.note_committed(place, &copy.state);
        } else {
            self.put_lost_proposal(place, batch);
        }
    }

    /// Reads the next page of acceptor states or receipts, for the keys of which `member` is a home.
    pub(super) fn read_page(&self, member: NodeId, cursor: &AcceptorCursor) -> Result<AcceptorPage, Refusal> {
        let (space, from, to) = cursor.range();
        let receipts = AcceptorCursor {
            only: cursor.only.clone(),
            is_at_receipts: true,
            ..AcceptorCursor::default()
        };
        let mut page = AcceptorPage {
            next: (!cursor.is_at_receipts).then_some(receipts),
            ..AcceptorPage::default()
        };
        let (mut rows, mut is_hidden) = (0, false);
        scan_skipping_corruption(self.io().storage, space, &from, &to, &mut |key, row| {
            is_hidden = row == ScannedRow::Hidden && !cursor.is_at_receipts;
            if is_hidden || rows >= PAGE_ROWS_MAX {
                page.next = Some(AcceptorCursor {
                    from: key.to_vec(),
                    ..cursor.clone()
                });
                return false;
            }
            rows += 1;
            let Some((place, _)) = Place::parse(key) else {
                return true;
            };
            if !self.layout().is_home(
                member,
                place.partition,
                place.copies(self.n_of_key(&place).unwrap_or(u8::MAX)),
            ) {
                return true;
            }
            if cursor.is_at_receipts {
                page.receipts
                    .extend(decode_scanned(&row).map(|row| (place, row.receipt)));
                return true;
            }
            let mut copy = self.read_state_copy(&place).ok();
            // A new home would wait for ever for the record of this commit, which nobody can read (rule U2).
            if let Some(copy) = &mut copy
                && self.rows.is_beyond_repair(&place)
                && self.own_round_tick(&place) == Err(ReadError::Corrupt)
            {
                copy.state.committed_tick = Tick(0);
            }
            if copy.as_ref().is_some_and(|copy| copy.unfinished.is_some()) {
                // End the page after an unfinished proposal, which can be as large as all its other rows.
                rows = PAGE_ROWS_MAX;
            }
            page.states.push((place, copy));
            true
        })?;
        if is_hidden { Err(Refusal::Damaged) } else { Ok(page) }
    }

    /// The N of a key, from its acceptor state or its bucket. It is never guessed, as that could give a false majority.
    /// That would be harmless only in a deleted bucket, which takes no new objects.
    pub(crate) fn n_of_key(&self, place: &Place) -> Option<u8> {
        let noted = self
            .read_state(place)
            .ok()
            .map(|state| state.n)
            // Ignore the N stored with a registry key's Paxos state, because every new member becomes a home of it.
            .filter(|n| *n > 0 && place.bucket != SYSTEM_BUCKET);
        noted.or_else(|| Some(self.buckets().known_n(place.bucket)?.n))
    }
}
