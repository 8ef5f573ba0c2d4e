//! Sees to it that the homes of some chunks on this disk have their pieces, and then drops this disk's
//! strays (rules E5 to E8). The handover, the worklist of strays and comparisons use it, a page at a time.
//! No other code gives a home a piece that it has missed.
//!
//! 1. Each home is asked which pieces it can confirm.
//! 2. It is asked to make the others, within a window that adapts to its answers.
//! 3. If a chunk turns out to be short or unreadable, the homes of its key are asked whether they name it. If they name a
//!    short one, step 2 runs again.
//! 4. The strays that all homes have confirmed are dropped. `offer.rs` decides that.
//!
//! **Invariant**: all confirmations are given under one stamp. So the owner must drop this when the layout changes.

mod offer;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::bodies::gather::note_conflict;
use crate::bodies::piece_handover::offer::{HomeState, Offer, Shortage};
use crate::bodies::placement::Placement;
use crate::layout::LayoutStamp;
use crate::replica::chunks::ChunkWaiter;
use crate::replica::chunks::keys::chunk_key;
use crate::replica::chunks::make_queue::weight;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::{About, Step};
use crate::types::backoff::Backoff;
use crate::types::erasure::{ChecksumsDigest, Piece};
use crate::types::event::ClusterEvent;
use crate::types::garbage::{GcReply, GcRequest};
use crate::types::ids::{ChunkId, NodeId, ObjectKey, PartId};
use crate::types::invariant::DeletionCheck;
use crate::types::place::Place;
use crate::types::storage::StoredChunk;
use crate::wire::LEVEL_OF_0_6;
use crate::wire::link::TRANSIT_US_MAX;
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::operation::{OperationEvent, RESEND_MS};
use crate::wire::piece_message::{MakeOutcome, PieceReply, PieceRequest, WantedPiece};

/// How often a request is sent before its member is skipped for this page of chunks. That takes most of a minute,
/// because the member's disk serves clients first, and one unfinished page repeats the scan of all chunks.
const QUESTIONS_MAX: u32 = 16;

/// The pauses between the sendings of a request.
const QUESTIONS: Backoff = Backoff::new(RESEND_MS, 3_000);

/// The window of a busy home, in units of [`weight`]: two full chunks, so that it fetches one while it syncs another.
/// A far home begins with it, because its link may be thin.
const WINDOW_MIN: u32 = 128;

/// The first window of a near home. Many members may ask it, so this grows only with success.
const WINDOW_FIRST: u32 = 512;

const WINDOW_MAX: u32 = 2_048;

/// A home that is making a piece is asked again after this long, in milliseconds.
const MAKE_WAIT_MS: u64 = 3_000;

/// The pause after a home has said that it is busy, in milliseconds. It doubles up to 64 times that.
const BUSY_PAUSE_MS: u64 = 20;

/// A home that answers "busy" this often in a row is skipped for the rest of the page of chunks.
const REFUSALS_MAX: u32 = 30;

/// Whether a [`PieceHandover`] restores the missing pieces on all homes or on one, or only counts them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scope {
    /// All homes fetch or rebuild their missing pieces, and then this disk drops its strays.
    Worklist,
    /// Like [`Self::Worklist`], but under this member's throttle, and only for the homes of the settled layout (rule
    /// L5).
    Handover,
    /// A dry run of [`Self::Handover`], which only counts the bytes of the pieces that homes lack.
    Count,
    /// Only the given home fetches or rebuilds its missing pieces, and this disk keeps its strays.
    Home(NodeId),
}

/// The result of offering one page of chunks to their homes.
#[derive(Default)]
pub(crate) struct PageOutcome {
    /// The number of chunks whose handover to their homes is unfinished, and must be retried.
    pub(crate) left: u64,
    /// The object keys of the unfinished chunks, for the report of a repair on demand.
    pub(crate) left_keys: Vec<ObjectKey>,
    /// A home for which the handover of some chunks is still waiting.
    pub(crate) waits_for: Option<NodeId>,
    /// Bytes of the pieces that homes still lack, as far as this member counts them.
    pub(crate) lacking_bytes: u64,
    pub(crate) made: u64,
    pub(crate) dropped: u64,
    /// In [`Scope::Home`]: the copies that the home could not fetch, because this disk had an I/O error (rule E8).
    pub(crate) failed_reads: u64,
    /// The home of [`Scope::Home`] was down, silent or refusing, so further pages would fail, too.
    pub(crate) has_given_up: bool,
    pub(crate) is_home_full: bool,
    /// The chunks of which all homes have confirmed their pieces, and this disk has no stray.
    pub(crate) at_rest: BTreeSet<ChunkId>,
    /// The chunks that have too few pieces left and belong to no object or upload. The sweep collects them (rule D10).
    pub(crate) abandoned: BTreeSet<ChunkId>,
    /// The chunks whose unconfirmed homes are all down.
    pub(crate) awaiting_return: BTreeSet<ChunkId>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Confirm,
    Make,
    Explain,
    Drop,
}

/// The flow control for one home, which adapts to its answers to requests to fetch or rebuild pieces.
#[derive(Default)]
struct Pace {
    /// The [`weight`] of the pieces that the home is asked to fetch or rebuild concurrently.
    window: u32,
    silences: u32,
    refusals: u32,
    not_before_us: u64,
    /// When a request first timed out after the home's last final answer. A hung disk answers "pending" for ever.
    overdue_since_us: Option<u64>,
}

impl Pace {
    fn new(is_far: bool) -> Self {
        Self {
            window: if is_far { WINDOW_MIN } else { WINDOW_FIRST },
            ..Self::default()
        }
    }

    fn is_exhausted(&self, now_us: u64) -> bool {
        let is_hung = (self.overdue_since_us).is_some_and(|since_us| since_us + TRANSIT_US_MAX <= now_us);
        is_hung || self.silences >= QUESTIONS_MAX || self.refusals >= REFUSALS_MAX
    }
}

pub(crate) struct PieceHandover {
    op: OpId,
    scope: Scope,
    /// The layout in which the homes were asked to confirm their pieces.
    stamp: LayoutStamp,
    offers: Vec<Offer>,
    stage: Stage,
    /// The members that have yet to answer the piece handover's current request, and how often it was sent.
    awaited: BTreeSet<NodeId>,
    questions: Backoff,
    /// The members that the piece handover skips in its current phase, because they are down, silent or refusing.
    silent: BTreeSet<NodeId>,
    paces: BTreeMap<NodeId, Pace>,
    outcome: PageOutcome,
    /// The bytes of the pieces that homes have made. The owner may reset it.
    pub(crate) made_bytes: u64,
    /// When this member's throttle lets a handover ask for the next copy, in monotonic microseconds (rule K5).
    pub(crate) next_turn_us: u64,
    /// When [`OperationEvent::Timer`] is due, in monotonic microseconds.
    pub(crate) wake_us: u64,
}

impl PieceHandover {
    /// Prepares to offer `chunks` to their homes. Nothing is sent before the first event. `op` must be a new id.
    pub(crate) fn new(step: &ReplicaStep<'_>, op: OpId, chunks: Vec<StoredChunk>, scope: Scope) -> Self {
        let (mut outcome, mut offers) = (PageOutcome::default(), Vec::new());
        for chunk in chunks {
            match Placement::of_header(step.buckets(), &chunk.header) {
                Some(placement) => offers.extend(Offer::new(step, placement, chunk, scope)),
                None => outcome.left += 1,
            }
        }
        Self {
            op,
            scope,
            stamp: step.layout().stamp(),
            outcome,
            awaited: offers
                .iter()
                .flat_map(|offer| &offer.homes)
                .map(|home| home.node)
                .collect(),
            offers,
            stage: Stage::Confirm,
            questions: QUESTIONS,
            silent: BTreeSet::new(),
            paces: BTreeMap::new(),
            made_bytes: 0,
            next_turn_us: 0,
            wake_us: 0,
        }
    }

    /// The bytes that homes still lack of this page, as far as this member counts them. `None` until they have
    /// answered.
    pub(crate) fn lacking_bytes(&self, block_bytes: u32) -> Option<u64> {
        let bytes = self.offers.iter().map(|offer| offer.lacking_bytes(block_bytes));
        (self.stage != Stage::Confirm).then(|| bytes.sum())
    }

    /// Handles one event, and returns the outcome once the page of chunks is finished.
    pub(crate) fn handle(&mut self, step: &mut ReplicaStep<'_>, event: OperationEvent) -> Option<PageOutcome> {
        match (self.stage, event) {
            (Stage::Drop, OperationEvent::OwnChunksRemoved(result)) => {
                if result.is_ok() {
                    step.chunks_mut().pieces_mut().stats.strays_dropped += self.outcome.dropped;
                } else {
                    self.outcome.left += core::mem::take(&mut self.outcome.dropped);
                }
                return Some(core::mem::take(&mut self.outcome));
            }
            (Stage::Drop, _) => {
                self.wake_us = step.now().after_ms(MAKE_WAIT_MS);
                return None;
            }
            (_, OperationEvent::Reply(from, Message::PieceReply { reply, .. })) => match *reply {
                PieceReply::Confirmed(digests) => self.take_confirmations(from, digests),
                PieceReply::Made(chunk, outcome) => self.take_made(step, from, chunk, outcome),
                _ => {}
            },
            (Stage::Explain, OperationEvent::Reply(from, Message::GcReply { result, .. })) => {
                self.take_names(from, result)
            }
            (_, OperationEvent::PeerDown(node)) => {
                self.give_up(node);
                // The home may return with an empty disk. Its refill could end before the other homes have made their
                // pieces, so a stray that is dropped on the old confirmation would leave too few (rule E6).
                let homes = self.offers.iter_mut().filter_map(|offer| offer.home_mut(node));
                homes.for_each(|home| home.state = HomeState::Unknown);
            }
            _ => {}
        }
        self.advance(step)
    }

    fn advance(&mut self, step: &mut ReplicaStep<'_>) -> Option<PageOutcome> {
        if self.stage == Stage::Confirm && self.has_asked_all(step) {
            self.stage = Stage::Make;
            self.offers.iter_mut().for_each(|offer| offer.choose_counter(step));
        }
        if self.stage == Stage::Make && (self.scope == Scope::Count || self.has_made_all(step)) {
            self.outcome.has_given_up |= matches!(self.scope, Scope::Home(home) if self.silent.contains(&home));
            for offer in self.offers.iter_mut().filter(|offer| offer.is_found_unreadable()) {
                (offer.shortage, offer.is_unreadable) = (Some(Shortage::Unexplained), true);
            }
            let asked = self.short_parts(step).into_iter();
            self.awaited = asked.flat_map(|(place, _)| step.buckets().homes_of(&place)).collect();
            (self.stage, self.questions, self.silent) = (Stage::Explain, QUESTIONS, BTreeSet::new());
        }
        if self.stage == Stage::Explain && self.has_asked_all(step) {
            let mut is_due = false;
            for offer in &mut self.offers {
                is_due |= offer.recheck_if_named();
            }
            if is_due {
                // A home that abstains has refused to explain, but can still make its piece.
                (self.stage, self.silent) = (Stage::Make, BTreeSet::new());
                return self.advance(step);
            }
            self.explain_shortages(step);
            return self.conclude(step);
        }
        None
    }

    /// Sends or resends the current stage's request if that is due. Returns whether no further answer is awaited.
    fn has_asked_all(&mut self, step: &mut ReplicaStep<'_>) -> bool {
        if self.questions.is_due(step.now()) {
            self.questions.fail(step.now());
            self.wake_us = self.questions.due_us();
            for node in self.awaited.clone() {
                if self.questions.failures() > QUESTIONS_MAX || !step.is_up(node) {
                    self.give_up(node);
                } else {
                    self.ask(step, node);
                }
            }
        }
        self.awaited.is_empty()
    }

    fn ask(&self, step: &mut ReplicaStep<'_>, node: NodeId) {
        if self.stage == Stage::Confirm {
            let wanted = |offer: &Offer| Some(WantedPiece::of(&offer.chunk.header, offer.home(node)?.piece));
            let pieces = self.offers.iter().filter_map(wanted).collect();
            return step.ask_about_piece(node, self.op, PieceRequest::Confirm(pieces));
        }
        let mut parts = self.short_parts(step);
        parts.retain(|(place, _)| step.buckets().homes_of(place).contains(&node));
        let (op, ask) = (self.op, GcRequest::Named(parts));
        step.send(node, Message::GcRequest { op, ask }, About::default());
    }

    /// Stops waiting for a member, and leaves its pieces of this page to a later attempt.
    fn give_up(&mut self, node: NodeId) {
        self.awaited.remove(&node);
        self.silent.insert(node);
        for home in self.offers.iter_mut().filter_map(|offer| offer.home_mut(node)) {
            if matches!(home.state, HomeState::Lacks | HomeState::Making(_)) {
                home.state = HomeState::Unknown;
            }
        }
    }

    fn take_confirmations(&mut self, from: NodeId, digests: Vec<Option<ChecksumsDigest>>) {
        if self.stage == Stage::Confirm && self.awaited.remove(&from) {
            let homes = self.offers.iter_mut().filter_map(|offer| offer.home_mut(from));
            for (home, digest) in homes.zip(digests) {
                home.state = digest.map_or(HomeState::Lacks, HomeState::Confirmed);
            }
        }
    }

    /// Asks each home to make its next missing pieces. Returns whether no home has anything left to make.
    fn has_made_all(&mut self, step: &mut ReplicaStep<'_>) -> bool {
        let is_open = |state| matches!(state, HomeState::Lacks | HomeState::Making(_));
        let open = (self.offers.iter()).flat_map(|offer| offer.homes.iter().filter(|home| offer.may_be_made_by(home)));
        let open = open.filter(|home| is_open(home.state));
        let homes: BTreeSet<NodeId> = open.map(|home| home.node).collect();
        let due = homes.into_iter().filter_map(|node| self.ask_to_make(step, node)).min();
        self.wake_us = due.unwrap_or(0);
        due.is_none()
    }

    /// Asks a home to make its next pieces. Returns when to check on it again, or `None` if it is given up.
    fn ask_to_make(&mut self, step: &mut ReplicaStep<'_>, node: NodeId) -> Option<u64> {
        let (now_us, block_bytes) = (step.now().mono_us, step.config().block_bytes);
        let pace = self.paces.entry(node).or_insert_with(|| Pace::new(step.is_far(node)));
        if pace.is_exhausted(now_us) || !step.is_up(node) {
            self.give_up(node);
            return None;
        }
        let mut wake_us = if now_us < pace.not_before_us {
            pace.not_before_us
        } else {
            u64::MAX
        };
        let is_wanted = |offer: &&mut Offer| offer.home(node).is_some_and(|home| offer.may_be_made_by(home));
        let mut open = self.offers.iter_mut().filter(is_wanted);
        let mut making = 0;
        while making < pace.window
            && let Some(offer) = open.next()
        {
            let Some(home) = offer.homes.iter_mut().find(|home| home.node == node) else {
                continue;
            };
            // A home of release 0.5.0 does not throttle its fetches in a joint layout, and a sender's link counts, too.
            let is_throttled = self.scope == Scope::Handover && home.piece == Piece::Copy;
            let due_us = match home.state {
                HomeState::Making(asked_us) => asked_us + MAKE_WAIT_MS * 1_000,
                HomeState::Lacks if is_throttled => pace.not_before_us.max(self.next_turn_us),
                HomeState::Lacks => pace.not_before_us,
                _ => continue,
            };
            let (wanted, is_first) = (WantedPiece::of(&offer.chunk.header, home.piece), making == 0);
            making += weight(&wanted, block_bytes);
            if now_us < due_us {
                wake_us = wake_us.min(due_us);
                continue;
            }
            if home.state != HomeState::Lacks {
                // The home is slow or silent. Count one timeout for the whole batch of pieces, not one for each.
                (pace.window, pace.silences) = (WINDOW_MIN, pace.silences + u32::from(is_first));
                pace.overdue_since_us.get_or_insert(now_us);
            } else if is_throttled {
                self.next_turn_us = (step.now()).after_us(step.layout().move_us(step.me(), wanted.chunk_length.into()));
            }
            (home.state, wake_us) = (
                HomeState::Making(now_us),
                wake_us.min(step.now().after_ms(MAKE_WAIT_MS)),
            );
            step.ask_about_piece(node, self.op, PieceRequest::Make(wanted, offer.chunk.pieces.clone()));
        }
        Some(wake_us)
    }

    fn take_made(&mut self, step: &mut ReplicaStep<'_>, from: NodeId, chunk: ChunkId, outcome: MakeOutcome) {
        let offer = self.offers.iter_mut().find(|offer| offer.chunk.header.id == chunk);
        let Some(offer) = offer.filter(|_| self.stage == Stage::Make) else {
            return;
        };
        let is_making = |home: &&mut offer::Home| home.node == from && matches!(home.state, HomeState::Making(_));
        let Some(home) = offer.homes.iter_mut().find(is_making) else {
            return;
        };
        let pace = self.paces.entry(from).or_default();
        pace.silences = 0;
        pace.overdue_since_us.take_if(|_| outcome != MakeOutcome::Pending);
        home.state = match outcome {
            MakeOutcome::Pending => return,
            MakeOutcome::Confirmed(digest) => HomeState::Confirmed(digest),
            MakeOutcome::Unconfirmed => HomeState::Holds,
            // Back off only once for a batch of refusals.
            MakeOutcome::Refused(Refusal::Overloaded) if step.now().mono_us < pace.not_before_us => HomeState::Lacks,
            MakeOutcome::Refused(Refusal::Overloaded) => {
                pace.window = WINDOW_MIN;
                pace.not_before_us = step.now().after_ms(BUSY_PAUSE_MS << pace.refusals.min(6));
                pace.refusals += 1;
                HomeState::Lacks
            }
            // Give up a home that is full or abstains, because it would refuse every further piece.
            MakeOutcome::Refused(refusal @ (Refusal::DiskFull | Refusal::Abstains)) => {
                self.outcome.is_home_full |= refusal == Refusal::DiskFull;
                return self.give_up(from);
            }
            MakeOutcome::Short => {
                // Record now that the chunk lacks pieces, because a salvage may supply them before this page ends.
                step.chunks_mut().pieces_mut().note_short(chunk);
                offer.shortage = Some(Shortage::Unexplained);
                HomeState::Short
            }
            // An unreachable chunk may be from an upload whose member died. It must not block this member's report
            // to a refill (rule E8).
            MakeOutcome::Refused(Refusal::Absent) if !offer.is_plain && matches!(self.scope, Scope::Home(_)) => {
                (offer.shortage, offer.is_out_of_reach) = (Some(Shortage::Unexplained), true);
                HomeState::Unknown
            }
            // A retry cannot mend fragments that do not fit together, but a leaving member must not abandon them. A home
            // of release 0.5.0 gives the same answer for an I/O error or a fault of its codec.
            MakeOutcome::Refused(Refusal::Damaged)
                if !offer.is_plain
                    && step.layout().is_serving(step.me())
                    && (from == step.me() || step.membership().is_known_to_have(from, LEVEL_OF_0_6)) =>
            {
                HomeState::Unreadable
            }
            // Any other refusal may be transient, so the handover retries. An unfinished upload may still need the chunk.
            MakeOutcome::Refused(_) => HomeState::Unknown,
        };
        if matches!(home.state, HomeState::Confirmed(_) | HomeState::Holds) {
            let (wanted, block_bytes) = (
                WantedPiece::of(&offer.chunk.header, home.piece),
                step.config().block_bytes,
            );
            (pace.refusals, pace.window) = (0, WINDOW_MAX.min(pace.window + weight(&wanted, block_bytes)));
            self.outcome.made += 1;
            self.made_bytes += u64::from(home.piece.length(wanted.chunk_length, block_bytes));
        }
    }

    /// The object keys and part ids of the chunks with too few pieces, except those of deleted buckets.
    fn short_parts(&self, step: &ReplicaStep<'_>) -> Vec<(Place, PartId)> {
        let short = self.offers.iter().filter(|offer| offer.shortage.is_some());
        let headers = short.map(|offer| &offer.chunk.header);
        let parts = headers.filter_map(|header| Some((step.buckets().place_of(&header.owner)?, header.id.part)));
        BTreeSet::from_iter(parts).into_iter().collect()
    }

    fn take_names(&mut self, from: NodeId, result: Result<GcReply, Refusal>) {
        let Ok(GcReply::Named(named)) = result else {
            return self.give_up(from);
        };
        self.awaited.remove(&from);
        for offer in &mut self.offers {
            if offer.shortage.is_some() && named.contains(&offer.chunk.header.id.part) {
                offer.shortage = Some(Shortage::Named);
            }
        }
    }

    fn explain_shortages(&mut self, step: &mut ReplicaStep<'_>) {
        for offer in self.offers.iter_mut().filter(|offer| offer.shortage.is_some()) {
            let header = &offer.chunk.header;
            let place = step.buckets().place_of(&header.owner);
            let asked = place.map_or_else(Vec::new, |place| step.buckets().homes_of(&place));
            let silent_count = asked.iter().filter(|home| self.silent.contains(home)).count();
            if offer.is_out_of_reach || offer.is_unreadable {
                // An unreachable chunk is never dropped or abandoned here, so a majority of the key's homes will do.
                // An unreadable chunk is kept too, but counts as unnamed only if every home of its key has answered.
                let is_answered = silent_count == 0 || !offer.is_unreadable && 2 * silent_count < asked.len();
                let is_unnamed = offer.shortage != Some(Shortage::Named) && is_answered;
                offer.shortage = is_unnamed.then_some(Shortage::Unnamed);
            } else if offer.shortage == Some(Shortage::Named) {
                step.chunks_mut().pieces_mut().stats.short_chunks += 1;
                let of = header.owner.clone();
                step.tell(ClusterEvent::ChunkShort { of });
            } else if silent_count == 0 {
                offer.shortage = Some(Shortage::Unnamed);
                self.outcome.abandoned.insert(header.id);
            }
        }
    }

    fn conclude(&mut self, step: &mut ReplicaStep<'_>) -> Option<PageOutcome> {
        let (is_for_one, mut strays) = (matches!(self.scope, Scope::Home(_)), Vec::new());
        for offer in &self.offers {
            let (header, awaited) = (&offer.chunk.header, offer.awaited_home(!is_for_one));
            let is_whole = awaited.is_none() && (!is_for_one || offer.is_rechecked);
            if offer.shortage.map_or(is_whole, |why| why == Shortage::Unnamed) {
                step.chunks_mut().pieces_mut().forget_shortage(header.id);
            }
            if offer.has_conflict(step) {
                note_conflict(step, header.owner.bucket, header.id);
            }
            if offer.is_kept && offer.is_corrupt_copy(step) {
                step.layouts_mut().note_skipped_copy();
            }
            self.outcome.at_rest.extend(offer.is_at_rest().then_some(header.id));
            (self.outcome.awaiting_return).extend(offer.awaits_only_down_homes(step).then_some(header.id));
            let is_left = if is_for_one {
                // A copy that this disk cannot read counts as its damage, or one bad sector would prolong a refill for
                // ever.
                let (is_missing, is_doubted) = (
                    awaited.is_some() && offer.shortage.is_none(),
                    offer.is_doubted_copy(step),
                );
                self.outcome.failed_reads += u64::from(is_missing && is_doubted);
                is_missing && !is_doubted && !offer.is_corrupt_copy(step)
            } else {
                let droppable = offer.droppable(step);
                let is_safe = droppable
                    .iter()
                    .all(|stray| self.stamp == step.layout().stamp() && offer.is_complete_without(step, stray.piece));
                // Damage may have hidden the bucket since the homes were asked. Its strays then wait for a later pass.
                let is_placed = droppable.is_empty() || Placement::of_header(step.buckets(), header).is_some();
                let may_drop = is_placed
                    && step.permits_deletion(DeletionCheck::Stray, is_safe, || chunk_key(header.partition, header.id));
                if may_drop {
                    strays.extend(droppable);
                }
                !may_drop || offer.holds_up_handover(step)
            };
            if is_left {
                self.outcome.lacking_bytes += offer.lacking_bytes(step.config().block_bytes);
                self.outcome.left += 1;
                self.outcome.left_keys.push(header.owner.clone());
                let is_stuck = |node: &NodeId| offer.home(*node).is_some_and(|home| home.state != HomeState::Lacks);
                self.outcome.waits_for = awaited.filter(is_stuck).or(self.outcome.waits_for);
            }
        }
        if strays.is_empty() {
            return Some(core::mem::take(&mut self.outcome));
        }
        (self.stage, self.outcome.dropped) = (Stage::Drop, strays.len() as u64);
        self.wake_us = step.now().after_ms(MAKE_WAIT_MS);
        step.chunks_mut().remove_pieces(ChunkWaiter::Own(self.op), strays);
        None
    }
}
