//! Gathers a range of a chunk from whichever pieces exist (rules E4, E7). Clients' reads use it, and so do
//! homes that make their piece.
//!
//! After every event the best plan is made anew (`plan.rs`), and what it lacks is asked for. So a range comes
//! from its data fragments while they answer, and is rebuilt as soon as one does not. If the known pieces are
//! not enough, `survey.rs` finds others.
//!
//! **Invariant**: every byte has passed a checksum of the first write, on its disk or after it was rebuilt.
//!
//! **Weak**: a piece with a damaged block is of no use for the whole range. So more than m damaged fragments
//! make a client's range unreadable even if the damage lies in different blocks. `in_parts.rs` mends that for repairs.

mod in_parts;
mod plan;
mod survey;

use alloc::vec::Vec;
use bytes::Bytes;
use core::ops::Range;

use crate::bodies::gather::plan::{Fetch, Plan, Planner};
use crate::bodies::gather::survey::PieceSurvey;
use crate::bodies::hedge::{is_avoided, measure, try_hedge};
use crate::bodies::placement::are_pieces_moving;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::coding::{CodingResult, CodingTask, FragmentSlice};
use crate::types::erasure::{ChecksumsDigest, Piece, PieceChecksums, PieceId, PieceRange};
use crate::types::event::ClusterEvent;
use crate::types::ids::{BucketId, ChunkId, NodeId, Partition};
use crate::types::invariant::invariant;
use crate::types::planted::Planted;
use crate::types::reserved::LAST_RESORT_READ;
use crate::types::response_times::JUDGE_AGAIN_MS;
use crate::types::storage::{ChunkHeader, PieceSlice, StoredPiece};
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::operation::OperationEvent;
use crate::wire::piece_message::{HeldPieces, PieceReply, PieceRequest};

pub(super) use in_parts::GatherInParts;
pub(super) use plan::Source;
pub(super) use survey::GatherFault;

/// A piece's read is resent after this multiple of its timeout, in case it was lost. The holder merges duplicates.
const RESEND_AFTER_HEDGES: u64 = 6;

/// How long a chunk's read waits, in microseconds, for members to report pieces that would save it several fetches.
const PATIENCE_US: u64 = 100_000;

/// The range of a chunk that is to be gathered from its pieces.
#[derive(Clone)]
pub(super) struct Wanted {
    pub(super) partition: Partition,
    pub(super) chunk: ChunkId,
    pub(super) bucket: BucketId,
    /// The length of the whole chunk, or `None` until a survey of the members has reported it.
    pub(super) chunk_length: Option<u32>,
    /// The wanted bytes of the chunk. A range that extends beyond the chunk's end is truncated.
    pub(super) range: Range<u32>,
    /// A parity fragment that the caller accepts instead of the range, if a member has it.
    pub(super) or_parity: Option<Piece>,
    pub(super) with_checksums: bool,
    /// The shortest time before a slow read is hedged by reads of other pieces, in milliseconds.
    pub(super) hedge_ms: u64,
}

pub(super) struct Gathered {
    pub(super) bytes: Bytes,
    /// The gathered bytes are the parity fragment [`Wanted::or_parity`], and not the wanted range.
    pub(super) is_parity: bool,
    pub(super) was_rebuilt: bool,
    /// The chunk's header and checksums, if [`Wanted::with_checksums`] is set.
    pub(super) record: Option<(ChunkHeader, PieceChecksums)>,
}

/// A read of a piece that was sent to its holder, and its answer once that has arrived.
struct SentRead {
    fetch: Fetch,
    /// When the read was first sent and when it was last sent, in monotonic microseconds.
    asked_us: u64,
    sent_us: u64,
    judge_again_us: u64,
    answer: Option<PieceSlice>,
}

pub(super) struct Gather {
    op: OpId,
    wanted: Wanted,
    sources: Vec<Source>,
    /// The pieces that no plan may use, because they are damaged or cannot be read.
    unusable: Vec<(NodeId, Piece)>,
    /// Some pieces that this read cannot use may be intact, so its failure does not prove that the chunk is lost.
    has_doubts: bool,
    /// A member refused a read for another reason than damage, or the codec may have erred, so a retry may succeed.
    is_worth_retrying: bool,
    has_met_conflict: bool,
    /// A piece is unusable because of a checksum mismatch, so its other blocks may be intact.
    has_met_damage: bool,
    /// The slow members, whose pieces are read only if the other members' pieces do not suffice.
    slow: Vec<NodeId>,
    hedges: u32,
    reads: Vec<SentRead>,
    survey: PieceSurvey,
    /// The set of fetched fragments from which the erasure codec is assembling the wanted range.
    assembling: Option<Plan>,
    mismatched: Vec<Vec<(NodeId, Piece)>>,
}

type Outcome = Option<Result<Gathered, GatherFault>>;

impl Gather {
    /// Prepares to gather a range from `sources`. Nothing is sent before [`OperationEvent::Start`].
    pub(super) fn new(step: &ReplicaStep<'_>, op: OpId, wanted: Wanted, mut sources: Vec<Source>) -> Self {
        sources.sort_by_key(|source| step.distance_to(source.node));
        let is_slow = |node: &NodeId| is_avoided(step, *node);
        Self {
            op,
            wanted,
            slow: sources.iter().map(|source| source.node).filter(is_slow).collect(),
            sources,
            unusable: Vec::new(),
            has_doubts: false,
            is_worth_retrying: false,
            has_met_conflict: false,
            has_met_damage: false,
            hedges: 0,
            reads: Vec::new(),
            survey: PieceSurvey::default(),
            assembling: None,
            mismatched: Vec::new(),
        }
    }

    /// Asks the members to offer the pieces on read-only disks, too (rule R6). Such a disk may be slow, which must not
    /// count against the member that answers for it.
    pub(super) const fn use_read_only_disks(&mut self) {
        self.survey.request = LAST_RESORT_READ;
    }

    fn uses_read_only_disks(&self) -> bool {
        self.survey.request == LAST_RESORT_READ
    }

    /// Excludes a member's piece from all plans, even if a survey finds it.
    pub(super) fn exclude(&mut self, node: NodeId, piece: Piece) {
        self.unusable.push((node, piece));
        self.forget(node, piece);
    }

    fn forget(&mut self, node: NodeId, piece: Piece) {
        self.sources
            .retain(|source| (source.node, source.piece) != (node, piece));
        self.reads
            .retain(|read| (read.fetch.node, read.fetch.piece) != (node, piece));
    }

    const fn name(&self) -> (Partition, ChunkId) {
        (self.wanted.partition, self.wanted.chunk)
    }

    const fn piece_id(&self, piece: Piece) -> PieceId {
        PieceId {
            partition: self.wanted.partition,
            chunk: self.wanted.chunk,
            piece,
        }
    }

    fn timeout_us(&self) -> u64 {
        (self.wanted.hedge_ms * 1_000) << self.hedges.min(3)
    }

    fn resend_us(&self, read: &SentRead) -> u64 {
        read.sent_us + self.timeout_us() * RESEND_AFTER_HEDGES
    }

    /// When an unanswered read may count as slow or, if its member is slow already, when the read is resent.
    fn due_us(&self, read: &SentRead) -> u64 {
        if self.slow.contains(&read.fetch.node) {
            return self.resend_us(read);
        }
        (read.asked_us + self.timeout_us()).max(read.judge_again_us)
    }

    /// When [`OperationEvent::Timer`] is due, in monotonic microseconds.
    pub(super) fn wake_us(&self, now_us: u64) -> u64 {
        let unanswered = self.reads.iter().filter(|read| read.answer.is_none());
        let patience_us = Some(self.survey.begun_us + PATIENCE_US).filter(|_| self.is_patient(now_us));
        let times = unanswered.map(|read| self.due_us(read)).chain(patience_us);
        times.chain(self.survey.wake_us).min().unwrap_or(u64::MAX)
    }

    fn is_patient(&self, now_us: u64) -> bool {
        self.survey.is_running() && now_us < self.survey.begun_us + PATIENCE_US
    }

    /// Handles one event, and returns the gathered bytes or the fault once the gathering has ended.
    pub(super) fn handle(&mut self, step: &mut ReplicaStep<'_>, event: OperationEvent) -> Outcome {
        let (op, name) = (self.op, self.name());
        match event {
            OperationEvent::Reply(from, Message::PieceReply { reply, .. }) => self.take_reply(step, from, *reply),
            OperationEvent::Timer => {
                self.survey.timer(step, op, name);
                self.note_overdue_reads(step);
            }
            OperationEvent::PeerDown(node) => {
                self.survey.note_away(node);
                self.reads
                    .retain(|read| read.fetch.node != node || read.answer.is_some());
            }
            OperationEvent::LayoutChanged => self.survey.layout_changed(step, op, name),
            OperationEvent::Coded(result) => match (self.assembling.take(), result) {
                (Some(plan), CodingResult::Assembled(bytes)) => return Some(Ok(self.finish(step, &plan, bytes))),
                (Some(plan), failure) => {
                    note_mismatch(step, self.wanted.bucket, self.wanted.chunk);
                    self.has_doubts = true;
                    self.is_worth_retrying |= failure != CodingResult::WrongFragments;
                    if plan.parity().is_empty() {
                        return Some(Err(GatherFault::Unreadable));
                    }
                    self.mismatched.push(plan.parity());
                }
                (None, _) => {}
            },
            _ => {}
        }
        self.advance(step)
    }

    fn note_overdue_reads(&mut self, step: &mut ReplicaStep<'_>) {
        let (now_us, slow_count) = (step.now().mono_us, self.slow.len());
        for read in &mut self.reads {
            read.sent_us = step.timeouts_begin_us(self.op, read.sent_us);
        }
        // The read of a slow member is sent again only if the next plan still needs it.
        let resend_after_us = self.timeout_us() * RESEND_AFTER_HEDGES;
        self.reads.retain(|read| {
            read.answer.is_some() || !self.slow.contains(&read.fetch.node) || now_us < read.sent_us + resend_after_us
        });
        for at in 0..self.reads.len() {
            let read = &self.reads[at];
            if read.answer.is_some() || now_us < self.due_us(read) {
                continue;
            }
            let Fetch { node, piece, .. } = read.fetch;
            if !self.slow.contains(&node)
                && !self.uses_read_only_disks()
                && try_hedge(step, self.op, node, piece, read.asked_us)
            {
                self.slow.push(node);
            } else if self.resend_us(read) <= now_us {
                self.ask(step, &read.fetch);
                self.reads[at].sent_us = now_us;
            }
            self.reads[at].judge_again_us = step.now().after_ms(JUDGE_AGAIN_MS);
        }
        self.hedges += u32::from(self.slow.len() > slow_count);
    }

    fn take_reply(&mut self, step: &mut ReplicaStep<'_>, node: NodeId, reply: PieceReply) {
        match reply {
            PieceReply::Read {
                piece,
                from,
                length,
                result,
            } => {
                let range = from..from.saturating_add(length);
                self.take_read(step, &Fetch { node, piece, range }, result);
            }
            PieceReply::Survey { pass, result } if self.survey.note_answer(node, pass) => match result {
                Ok(held) => self.take_held(step, node, held),
                Err(Refusal::Damaged) => {}
                Err(Refusal::Overloaded) => self.survey.note_disturbance(),
                Err(_) => (self.has_doubts, self.is_worth_retrying) = (true, true),
            },
            _ => {}
        }
    }

    fn take_read(&mut self, step: &mut ReplicaStep<'_>, fetch: &Fetch, result: Result<PieceSlice, Refusal>) {
        let is_awaited = |read: &SentRead| read.fetch == *fetch && read.answer.is_none();
        let Some(at) = self.reads.iter().position(is_awaited) else {
            return;
        };
        let Fetch { node, piece, .. } = *fetch;
        match result {
            Ok(slice)
                if Some(slice.chunk_length) == self.wanted.chunk_length && slice.bytes.len() == fetch.range.len() =>
            {
                if !self.uses_read_only_disks() {
                    measure(step, self.op, node, self.reads[at].asked_us);
                }
                let digest = slice.digest;
                self.slow.retain(|slow| *slow != node);
                self.reads[at].answer = Some(slice);
                self.add_source(step, node, StoredPiece { piece, digest });
            }
            Err(Refusal::Absent | Refusal::Overloaded) => {
                self.forget(node, piece);
                self.survey.note_disturbance();
                // Start a survey at once: while pieces are moving, the other homes probably lack their pieces, too.
                if !self.survey.has_begun() && are_pieces_moving(step.layout(), self.wanted.partition) {
                    self.survey.begin(step, self.op, self.name());
                }
            }
            other => {
                self.has_doubts |= other != Err(Refusal::Damaged);
                self.is_worth_retrying |= matches!(other, Err(refusal) if refusal != Refusal::Damaged);
                self.has_met_damage |= other == Err(Refusal::Damaged);
                self.exclude(node, piece);
            }
        }
    }

    /// Adds the pieces of the chunk that a member reports to hold. Pieces that it reported earlier stay, because a
    /// failed read of one shows that pieces are moving.
    fn take_held(&mut self, step: &mut ReplicaStep<'_>, node: NodeId, held: HeldPieces) {
        if held.is_busy {
            self.survey.note_disturbance();
        }
        self.sources
            .retain(|source| source.node != node || source.digest.is_some());
        let Some(chunk) = held.chunk else { return };
        if *self.wanted.chunk_length.get_or_insert(chunk.header.length) != chunk.header.length {
            self.has_doubts = true;
            return self.note_conflict(step);
        }
        for stored in chunk.pieces {
            self.add_source(step, node, stored);
        }
    }

    fn add_source(&mut self, step: &mut ReplicaStep<'_>, node: NodeId, StoredPiece { piece, digest }: StoredPiece) {
        if self.unusable.contains(&(node, piece)) {
            return;
        }
        let digest = Some(if step.is_planted(Planted::ListsCombined) {
            ChecksumsDigest::default()
        } else {
            digest
        });
        let differs = |source: &Source| source.digest.is_some() && source.digest != digest;
        if self.sources.iter().any(differs) {
            self.note_conflict(step);
        }
        let source = Source { node, piece, digest };
        let is_equal = |old: &Source| (old.piece, old.digest) == (piece, digest) && step.is_up(old.node);
        match self
            .sources
            .iter()
            .position(|old| (old.node, old.piece) == (node, piece))
        {
            // The member has replaced this piece, so the blocks that were read from the old one must not be used.
            Some(at) if differs(&self.sources[at]) => self.exclude(node, piece),
            Some(at) => self.sources[at] = source,
            // Skip duplicates: all members of a host offer the same read-only disks, and a plan tries few sources.
            None if self.uses_read_only_disks() && self.sources.iter().any(is_equal) => {}
            None => {
                self.sources.push(source);
                self.sources.sort_by_key(|source| step.distance_to(source.node));
            }
        }
    }

    fn note_conflict(&mut self, step: &mut ReplicaStep<'_>) {
        if !core::mem::replace(&mut self.has_met_conflict, true) {
            note_conflict(step, self.wanted.bucket, self.wanted.chunk);
        }
    }

    /// Whether the wanted range is empty, which only asks if the chunk exists. The pieces are then probed, not read.
    fn is_probe(&self) -> bool {
        self.wanted.range.start >= self.wanted.range.end.min(self.wanted.chunk_length.unwrap_or(0))
    }

    /// The range within the chunk for which pieces are needed.
    fn range(&self, chunk_length: u32) -> Range<u32> {
        if self.is_probe() {
            return 0..chunk_length;
        }
        self.wanted.range.start..self.wanted.range.end.min(chunk_length)
    }

    fn plan(&self, step: &ReplicaStep<'_>, avoided: &[NodeId]) -> Option<Plan> {
        let chunk_length = self.wanted.chunk_length?;
        let planner = Planner {
            range: self.range(chunk_length),
            or_parity: self.wanted.or_parity,
            chunk_length,
            block_bytes: step.config().block_bytes,
            mismatched: &self.mismatched,
        };
        let is_usable = |source: &&Source| step.is_up(source.node) && !avoided.contains(&source.node);
        let mut plan = planner.plan(&self.sources.iter().filter(is_usable).copied().collect::<Vec<_>>())?;
        if self.is_probe() {
            plan.stripe = None;
            plan.fetches.iter_mut().for_each(|fetch| fetch.range = 0..0);
        }
        Some(plan)
    }

    /// The read already sent that covers the bytes of `fetch`, preferably one that has been answered.
    fn read_for(&self, fetch: &Fetch) -> Option<&SentRead> {
        let covers = |read: &&SentRead| {
            let Fetch { node, piece, range } = &read.fetch;
            (*node, *piece) == (fetch.node, fetch.piece)
                && range.start <= fetch.range.start
                && fetch.range.end <= range.end
        };
        self.reads
            .iter()
            .filter(covers)
            .min_by_key(|read| read.answer.is_none())
    }

    fn advance(&mut self, step: &mut ReplicaStep<'_>) -> Outcome {
        if self.assembling.is_some() {
            return None;
        }
        let (op, name) = (self.op, self.name());
        let quick = self.plan(step, &self.slow);
        if quick.is_none() && !self.survey.has_begun() {
            self.survey.begin(step, op, name);
        }
        let Some(plan) = quick.or_else(|| self.plan(step, &[])) else {
            return Some(Err(match self.survey.search(step, op, name)? {
                GatherFault::Short => self.explain_shortage(step),
                fault => fault,
            }));
        };
        if plan.stripe.is_some() && self.is_patient(step.now().mono_us) {
            return None;
        }
        for fetch in &plan.fetches {
            if self.read_for(fetch).is_none() {
                self.send(step, fetch);
            }
        }
        self.assemble(step, plan)
    }

    /// Explains why no plan exists. The chunk counts as lost only if no holder is down and no piece may yet be sound.
    fn explain_shortage(&self, step: &ReplicaStep<'_>) -> GatherFault {
        let holders = self.sources.iter().map(|source| source.node);
        let away: Vec<NodeId> = holders.filter(|node| !step.is_up(*node)).collect();
        if !away.is_empty() {
            GatherFault::Away(away)
        } else if self.has_doubts {
            GatherFault::Unreadable
        } else {
            GatherFault::Short
        }
    }

    fn ask(&self, step: &mut ReplicaStep<'_>, fetch: &Fetch) {
        let range = PieceRange {
            id: self.piece_id(fetch.piece),
            from: fetch.range.start,
            length: fetch.range.end - fetch.range.start,
            // Reads of parity also fetch the checksums: every rebuild uses parity, and healthy reads need none.
            with_checksums: self.wanted.with_checksums || fetch.piece.is_parity() && !self.is_probe(),
        };
        self.survey.send(step, fetch.node, self.op, PieceRequest::Read(range));
    }

    fn send(&mut self, step: &mut ReplicaStep<'_>, fetch: &Fetch) {
        self.ask(step, fetch);
        self.reads.push(SentRead {
            fetch: fetch.clone(),
            asked_us: step.now().mono_us,
            sent_us: step.now().mono_us,
            judge_again_us: 0,
            answer: None,
        });
    }

    /// Once all reads of a plan are answered, returns the bytes of its only read, or has the codec assemble them.
    fn assemble(&mut self, step: &mut ReplicaStep<'_>, plan: Plan) -> Outcome {
        let slice_of = |fetch: &Fetch| {
            let read = self.read_for(fetch)?;
            let skipped = (fetch.range.start - read.fetch.range.start) as usize;
            Some(FragmentSlice {
                index: fetch.piece.index(),
                from: fetch.range.start,
                bytes: read.answer.as_ref()?.bytes.slice(skipped..skipped + fetch.range.len()),
            })
        };
        let mut slices: Vec<FragmentSlice> = plan.fetches.iter().map(slice_of).collect::<Option<_>>()?;
        let Some(stripe) = plan.stripe else {
            return Some(Ok(self.finish(step, &plan, slices.pop()?.bytes)));
        };
        let task = CodingTask::Assemble {
            range: self.range(stripe.chunk_length),
            slices,
            checksums: self.record(&plan).map(|(_, checksums)| checksums.of_chunk.clone()),
        };
        step.code(self.op, stripe, task);
        self.assembling = Some(plan);
        None
    }

    fn record(&self, plan: &Plan) -> Option<&(ChunkHeader, PieceChecksums)> {
        let mut answers = plan
            .fetches
            .iter()
            .filter_map(|fetch| self.read_for(fetch)?.answer.as_ref());
        answers.find_map(|slice| slice.record.as_ref())
    }

    /// Builds the result, and reports as suspect the parity that gave wrong bytes where other parity did not (rule E4).
    fn finish(&self, step: &mut ReplicaStep<'_>, plan: &Plan, bytes: Bytes) -> Gathered {
        invariant!(
            step,
            plan.fetches
                .iter()
                .filter_map(|fetch| self.read_for(fetch)?.answer.as_ref())
                .is_sorted_by(|one, next| one.digest == next.digest),
            "rule E4: only pieces with the same checksums are combined"
        );
        let sound = plan.parity();
        let mut suspects: Vec<_> = self
            .mismatched
            .iter()
            .flatten()
            .filter(|parity| !sound.contains(parity) && !self.uses_read_only_disks())
            .collect();
        suspects.sort_unstable();
        suspects.dedup();
        for (node, piece) in suspects {
            step.ask_about_piece(*node, self.op, PieceRequest::Suspect(self.piece_id(*piece)));
        }
        Gathered {
            bytes,
            is_parity: plan.stripe.is_none() && plan.fetches.iter().any(|fetch| fetch.piece.is_parity()),
            was_rebuilt: !sound.is_empty(),
            record: self.record(plan).filter(|_| self.wanted.with_checksums).cloned(),
        }
    }
}

/// Reports that encoded or rebuilt bytes of a chunk do not match its checksums (rule E4).
pub(super) fn note_mismatch(step: &mut ReplicaStep<'_>, bucket: BucketId, chunk: ChunkId) {
    step.chunks_mut().pieces_mut().stats.mismatches += 1;
    step.tell(ClusterEvent::CodingMismatch { bucket, chunk });
}

/// Reports pieces of one chunk that have different checksums (rule E4).
pub(super) fn note_conflict(step: &mut ReplicaStep<'_>, bucket: BucketId, chunk: ChunkId) {
    step.chunks_mut().pieces_mut().stats.conflicts += 1;
    step.tell(ClusterEvent::PiecesDiffer { bucket, chunk });
}
