//! A home confirms its piece of a chunk, or makes it first (rules E5, E6). That one step repairs, moves and
//! converts.
//!
//! The home fetches the piece if a member has it. Otherwise it gathers the chunk, or the run that its data
//! fragment holds, and cuts or encodes that. A new piece keeps the header and the checksums of its sources.
//!
//! **Invariants.** A home confirms only the piece that its own layout wants on it, and only while it has the
//! asker's stamp. Where a chunk has one home, or the cluster two members, a home first reads its copy, because the asker
//! is about to drop one that may be the last intact one (rule U2).
//! A request waits in the replica's `MakeQueue` until there is memory for it (promise P8).

use alloc::boxed::Box;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::bodies::gather::{GatherFault, GatherInParts, Gathered, Source, Wanted, note_mismatch};
use crate::bodies::placement::{Placement, are_pieces_moving};
use crate::bodies::strays::note_if_stray;
use crate::bodies::write::write_refusal;
use crate::layout::MemberRole;
use crate::replica::ReplicaLayer;
use crate::replica::chunks::ChunkWaiter;
use crate::replica::chunks::make_queue::{MakeLane, MakeRequest, weight};
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::coding::{CodingResult, CodingTask};
use crate::types::disk_class::DiskClass;
use crate::types::erasure::{
    Checksums, ChecksumsDigest, Piece, PieceBody, PieceChecksums, PieceId, PieceRange, Stripe,
};
use crate::types::ids::NodeId;
use crate::types::invariant::invariant;
use crate::types::planted::Planted;
use crate::types::storage::{ChunkHeader, ChunkWriteError, ReadError, StoredPiece};
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::operation::{Operation, OperationEvent, Progress};
use crate::wire::piece_message::{MakeOutcome, PieceReply, WantedPiece};

/// How long a rebuild waits for a slow source before it reads k others, in milliseconds. Long, as no client waits.
const HEDGE_MS: u64 = 2_000;

/// A home gives up reading the sources of its piece after this long, in milliseconds.
const GATHER_MS: u64 = 60_000;

fn is_own(step: &ReplicaStep<'_>, wanted: &WantedPiece) -> bool {
    let placement = Placement::in_bucket(step.buckets(), wanted.id.partition, wanted.bucket, wanted.chunk_length);
    placement.and_then(|placement| placement.piece_of(step.me())) == Some(wanted.id.piece)
}

/// Whether this node reads its copy before it confirms it, because too few homes could repair unnoticed damage.
fn is_verifying_home(step: &ReplicaStep<'_>, wanted: &WantedPiece) -> bool {
    let placement = Placement::in_bucket(step.buckets(), wanted.id.partition, wanted.bucket, wanted.chunk_length);
    placement.and_then(Placement::verifying_home) == Some(step.me())
}

/// The digest of a piece that is synced, is not being removed, and is not known to be damaged.
fn safe_digest(step: &ReplicaStep<'_>, id: PieceId) -> Option<ChecksumsDigest> {
    let chunks = step.chunks();
    if chunks.is_being_written(id) {
        return step.is_planted(Planted::ConfirmUnsynced).then(ChecksumsDigest::default);
    }
    if chunks.pieces().is_damaged(id) || chunks.is_being_removed(id) && !step.is_planted(Planted::ConfirmWhileDropping)
    {
        return None;
    }
    let stored = chunks.stored(id.partition, id.chunk).ok()??;
    let any = stored
        .pieces
        .first()
        .filter(|_| step.is_planted(Planted::ConfirmAnyPiece));
    stored.digest_of(id.piece).or(any.map(|any| any.digest))
}

/// The digest of a piece if this node can confirm it: it belongs here, is synced, and is intact (rule E6). A verifying
/// home confirms nothing to others here, so that they ask it to make its copy, which it then reads.
pub(super) fn confirm(step: &ReplicaStep<'_>, asker: NodeId, wanted: &WantedPiece) -> Option<ChecksumsDigest> {
    let may_confirm = is_own(step, wanted) || step.is_planted(Planted::CodeOutsideLayout);
    let must_verify = asker != step.me() && is_verifying_home(step, wanted);
    safe_digest(step, wanted.id).filter(|_| may_confirm && !must_verify && !step.disk().abstains())
}

fn made(step: &ReplicaStep<'_>, digest: ChecksumsDigest) -> MakeOutcome {
    if step.disk().trust().is_condemned() {
        MakeOutcome::Refused(Refusal::Abstains)
    } else if step.disk().abstains() {
        MakeOutcome::Unconfirmed
    } else {
        MakeOutcome::Confirmed(digest)
    }
}

/// Records a piece that this node could not make (rule T1). Without codes, a refill, a handover or the holder's
/// worklist shows that a copy is missing, and a disk that is merely full must not look damaged.
fn note_unmade(step: &mut ReplicaStep<'_>, id: PieceId) {
    if step.layout().handles_pieces() && !step.chunks().pieces().making.is_collected(id) {
        step.chunks_mut().pieces_mut().note_unmade(id);
    }
}

/// Why this node is asked to make a piece.
#[derive(Clone, Copy)]
pub(super) enum MakeCause<'a> {
    /// Another member, which holds the listed pieces of the chunk, wants this node to make its own piece.
    Named(&'a [StoredPiece]),
    /// This node has found its piece damaged, or retries a piece that it could not make.
    Damaged,
}

impl<'a> MakeCause<'a> {
    /// The pieces that the asker holds.
    const fn held(self) -> &'a [StoredPiece] {
        match self {
            Self::Named(held) => held,
            Self::Damaged => &[],
        }
    }
}

/// Answers a request to make a piece, either at once or after the piece has been made.
pub(super) fn serve_make(step: &mut ReplicaStep<'_>, asker: (NodeId, OpId), wanted: WantedPiece, cause: MakeCause<'_>) {
    let (id, is_named) = (wanted.id, matches!(cause, MakeCause::Named(_)));
    let is_move = are_pieces_moving(step.layout(), id.partition) || step.layout().sends_chunks_first();
    let lane = if is_named && is_move {
        MakeLane::Moves
    } else {
        MakeLane::Repairs
    };
    let has_room = step.chunks().pieces().making.has_room(lane);
    let own_digest = safe_digest(step, id);
    let must_verify = asker.0 != step.me() && is_verifying_home(step, &wanted);
    let outcome = if is_named && !is_own(step, &wanted) {
        MakeOutcome::Refused(Refusal::NotHome)
    } else if step.chunks_mut().pieces_mut().making.join(id, asker, cause.held()) {
        MakeOutcome::Pending
    } else if let Some(digest) = own_digest.filter(|_| !must_verify) {
        // A client may have written the piece while an earlier attempt to make it was failing.
        step.chunks_mut().pieces_mut().forget_unmade(id);
        made(step, digest)
    } else if let Some(refusal) = write_refusal(step).filter(|_| own_digest.is_none()) {
        note_unmade(step, id);
        MakeOutcome::Refused(refusal)
    } else if !has_room || step.chunks().is_being_written(id) || step.chunks().is_being_removed(id) {
        MakeOutcome::Refused(Refusal::Overloaded)
    } else {
        let request = MakeRequest {
            wanted,
            piece_bytes: id.piece.length(wanted.chunk_length, step.config().block_bytes).into(),
            weight: weight(&wanted, step.config().block_bytes),
            held: held_pieces(step, id, asker.0, cause),
            stamp: step.layout().stamp(),
            is_urgent: !is_named,
            unverified: own_digest,
        };
        step.chunks_mut().pieces_mut().making.push(lane, asker, request);
        return begin_waiting(step, lane);
    };
    step.reply_about_piece(asker.0, asker.1, PieceReply::Made(id.chunk, outcome));
}

/// Begins to make as many queued pieces as the lane's limits allow. Requests of an earlier layout are refused.
fn begin_waiting(step: &mut ReplicaStep<'_>, lane: MakeLane) {
    while let Some(request) = step.chunks_mut().pieces_mut().making.begin_next(lane) {
        if request.stamp == step.layout().stamp() {
            MakePieceOp::spawn(step, lane, &request);
        } else {
            answer_askers(step, lane, request.wanted.id, MakeOutcome::Refused(Refusal::Overloaded));
        }
    }
}

fn answer_askers(step: &mut ReplicaStep<'_>, lane: MakeLane, id: PieceId, outcome: MakeOutcome) {
    for (node, op) in step.chunks_mut().pieces_mut().making.finish(lane, id) {
        step.reply_about_piece(node, op, PieceReply::Made(id.chunk, outcome));
    }
}

/// The pieces of a chunk that this disk holds, and those that the requesting member holds.
fn held_pieces(step: &ReplicaStep<'_>, id: PieceId, asker: NodeId, cause: MakeCause<'_>) -> Vec<(NodeId, StoredPiece)> {
    let own = step.chunks().stored(id.partition, id.chunk).ok().flatten();
    let own = own
        .iter()
        .flat_map(|own| &own.pieces)
        .map(|stored| (step.me(), *stored));
    let theirs = if asker == step.me() { &[] } else { cause.held() };
    own.chain(theirs.iter().map(|stored| (asker, *stored))).collect()
}

/// Whether a missing fragment probably exists nowhere, so that it must be rebuilt. Otherwise a survey is worth its
/// cost: it finds the former home or a copy, which takes one read instead of k.
fn is_probably_lost(step: &ReplicaStep<'_>, id: PieceId) -> bool {
    let layout = step.layout();
    !are_pieces_moving(layout, id.partition)
        || layout.lacks_copies_of_removed()
            && !layout.is_converting_in(id.partition)
            && layout.with_role(MemberRole::Leaving).is_empty()
}

/// The pieces that are known to exist. A rebuild, or the repair of a damaged copy, also assumes that the other homes have
/// their pieces, and surveys all members only if they do not.
fn known_sources(step: &ReplicaStep<'_>, request: &MakeRequest) -> Vec<Source> {
    let MakeRequest {
        wanted,
        held,
        is_urgent,
        ..
    } = request;
    let source = |&(node, stored): &(NodeId, StoredPiece)| Source {
        node,
        piece: stored.piece,
        digest: Some(stored.digest),
    };
    let mut sources: Vec<Source> = held.iter().map(source).collect();
    let placement = Placement::in_bucket(step.buckets(), wanted.id.partition, wanted.bucket, wanted.chunk_length);
    if let Some(placement) = placement.filter(|placement| placement.code().is_some() || *is_urgent)
        && is_probably_lost(step, wanted.id)
        && sources
            .iter()
            .all(|source| placement.piece_of(source.node) == Some(source.piece))
    {
        let is_unknown = |home: &NodeId| *home != step.me() && held.iter().all(|(holder, _)| holder != home);
        let others = placement.pieces().filter_map(|(piece, home)| {
            let (node, digest) = (home.filter(is_unknown)?, None);
            Some(Source { node, piece, digest })
        });
        sources.extend(others);
    }
    sources
}

/// The bytes that a piece counts against the throttle (rule K5). An operator's throttle protects a link, so it counts
/// all incoming bytes. During a change of members, the default throttle per disk counts only the bytes that are
/// restored, or a rebuild would take k times as long.
fn throttled_bytes(step: &ReplicaStep<'_>, request: &MakeRequest, sources: &[Source]) -> u64 {
    let (layout, incoming) = (step.layout(), u64::from(incoming_bytes(step, &request.wanted, sources)));
    if layout.settings().is_throttle_per_member && layout.is_moving_chunks() {
        incoming.min(request.piece_bytes)
    } else {
        incoming
    }
}

/// About how many bytes cross the network to make a piece from the cheapest of `sources`.
fn incoming_bytes(step: &ReplicaStep<'_>, wanted: &WantedPiece, sources: &[Source]) -> u32 {
    let piece = wanted.id.piece;
    let length = piece.length(wanted.chunk_length, step.config().block_bytes);
    let cost = |source: &Source| match source.piece {
        Piece::Copy if source.node == step.me() => 0,
        Piece::Copy if !piece.is_parity() => length,
        other if other == piece => length,
        _ => wanted.chunk_length,
    };
    sources.iter().map(cost).min().unwrap_or(wanted.chunk_length)
}

/// Whether a chunk has changed on this disk or an asker's while its piece was being made (rule E7). A write may reach
/// members after they have answered the last survey. The askers then ask again, and the next survey finds its pieces.
fn is_survey_outdated(step: &ReplicaStep<'_>, id: PieceId, gather: &GatherInParts) -> bool {
    let making = &step.chunks().pieces().making;
    step.chunks().is_changing(id.chunk)
        || making.has_changed(id)
        || making.named_later(id).any(|(node, piece)| !gather.knows(node, piece))
}

enum Stage {
    /// Reading the copy that this disk holds already. If it is intact, it is confirmed with this digest.
    Verifying(ChecksumsDigest),
    /// Waiting for the throttle, until this monotonic time in microseconds.
    Waiting(u64),
    /// Reading the piece's sources, with this deadline in monotonic microseconds.
    Gathering(u64),
    /// Encoding a parity fragment, which must carry these checksums of the chunk.
    Encoding(ChunkHeader, Checksums),
    Writing(ChecksumsDigest),
}

struct MakePieceOp {
    id: OpId,
    wanted: WantedPiece,
    lane: MakeLane,
    /// Reads the piece's sources. It is `None` once they are read, which frees their bytes.
    gather: Option<GatherInParts>,
    stage: Stage,
}

impl MakePieceOp {
    fn spawn(step: &mut ReplicaStep<'_>, lane: MakeLane, request: &MakeRequest) {
        let wanted = request.wanted;
        let PieceId {
            partition,
            chunk,
            piece,
        } = wanted.id;
        let sources = known_sources(step, request);
        let wait_us = if lane == MakeLane::Moves {
            let bytes = throttled_bytes(step, request, &sources);
            step.layouts_mut().book_turn(bytes)
        } else {
            0
        };
        let range = if piece.is_parity() {
            0..wanted.chunk_length
        } else {
            piece.run(wanted.chunk_length, step.config().block_bytes)
        };
        // Re-encode a damaged parity fragment instead of fetching it: another copy may have the same wrong bytes.
        let may_fetch = piece.is_parity() && !step.chunks().pieces().is_damaged(wanted.id);
        let to_gather = Wanted {
            partition,
            chunk,
            bucket: wanted.bucket,
            chunk_length: Some(wanted.chunk_length),
            range,
            or_parity: may_fetch.then_some(piece),
            with_checksums: true,
            hedge_ms: HEDGE_MS,
        };
        let id = step.new_op();
        let gather = GatherInParts::new(step, id, to_gather, sources, piece);
        let stage = (request.unverified).map_or(Stage::Waiting(step.now().after_us(wait_us)), Stage::Verifying);
        let op = Self {
            id,
            wanted,
            lane,
            gather: Some(gather),
            stage,
        };
        step.io_mut().spawned.push(Box::new(op));
    }

    fn advance(&mut self, step: &mut ReplicaStep<'_>, event: OperationEvent) -> Progress {
        let now_us = step.now().mono_us;
        if let Stage::Gathering(deadline_us) = &mut self.stage {
            *deadline_us = step.deadline_after_transit_us(self.id, *deadline_us);
        }
        match (&self.stage, &mut self.gather) {
            (&Stage::Waiting(turn_us), _) if now_us < turn_us => Progress::Until(turn_us),
            (Stage::Waiting(_), _) => {
                self.stage = Stage::Gathering(step.now().after_ms(GATHER_MS));
                self.advance(step, OperationEvent::Start)
            }
            (&Stage::Gathering(deadline_us), Some(gather)) => match gather.handle(step, event) {
                Some(Ok(gathered)) => self.take(step, gathered),
                Some(Err(GatherFault::Short)) if is_survey_outdated(step, self.wanted.id, gather) => {
                    self.finish(step, MakeOutcome::Refused(Refusal::Overloaded))
                }
                Some(Err(GatherFault::Short)) => {
                    (step.chunks_mut().pieces_mut()).note_beyond_repair(self.wanted.id, gather.knows_a_holder());
                    self.finish(step, MakeOutcome::Short)
                }
                Some(Err(GatherFault::Unreadable)) if gather.is_worth_retrying() => self.fail(step, Refusal::Io),
                Some(Err(GatherFault::Unreadable)) => self.fail(step, Refusal::Damaged),
                Some(Err(GatherFault::Away(_) | GatherFault::Busy)) => self.fail(step, Refusal::Absent),
                None if now_us >= deadline_us => self.fail(step, Refusal::Absent),
                None => {
                    self.id = gather.op();
                    Progress::Until(gather.wake_us(now_us).min(deadline_us))
                }
            },
            _ => Self::await_runtime(step),
        }
    }

    /// Waits for the codec or the disk. Both always answer, so the returned timer has nothing to do.
    fn await_runtime(step: &ReplicaStep<'_>) -> Progress {
        Progress::Until(step.now().after_ms(GATHER_MS))
    }

    fn take(&mut self, step: &mut ReplicaStep<'_>, gathered: Gathered) -> Progress {
        self.gather = None;
        let (piece, bytes) = (self.wanted.id.piece, gathered.bytes);
        let Some((header, PieceChecksums { of_chunk, of_parity })) = gathered.record else {
            return self.fail(step, Refusal::Malformed);
        };
        match piece {
            Piece::Fragment(fragment) if fragment.is_parity() && !gathered.is_parity => {
                let stripe = Stripe {
                    code: fragment.code(),
                    chunk_length: header.length,
                    block_bytes: step.config().block_bytes,
                };
                let indexes = fragment.index()..fragment.index() + 1;
                step.code(self.id, stripe, CodingTask::Encode { chunk: bytes, indexes });
                self.stage = Stage::Encoding(header, of_chunk);
                Self::await_runtime(step)
            }
            _ => {
                let of_parity = if gathered.is_parity { of_parity } else { Vec::new() };
                let checksums = PieceChecksums { of_chunk, of_parity };
                self.write(
                    step,
                    header,
                    PieceBody {
                        piece,
                        checksums,
                        bytes,
                    },
                )
            }
        }
    }

    fn write(&mut self, step: &mut ReplicaStep<'_>, header: ChunkHeader, body: PieceBody) -> Progress {
        invariant!(
            step,
            body.bytes.len() == body.piece.length(header.length, step.config().block_bytes) as usize,
            "rule E4: a new piece has the length that its code gives it"
        );
        // The sources were read before the chunk was collected. Only the sweep would find this piece (rule D10).
        if step.chunks().pieces().making.is_collected(self.wanted.id) {
            return self.finish(step, MakeOutcome::Refused(Refusal::Overloaded));
        }
        self.stage = Stage::Writing(body.checksums.of_chunk.digest());
        note_if_stray(step, &header, body.piece);
        step.chunks_mut().write_piece(ChunkWaiter::Own(self.id), header, body);
        step.chunks_mut()
            .pieces_mut()
            .making
            .end_reading(self.lane, self.wanted.id);
        begin_waiting(step, self.lane);
        Self::await_runtime(step)
    }

    fn fail(&self, step: &mut ReplicaStep<'_>, refusal: Refusal) -> Progress {
        let id = self.wanted.id;
        note_unmade(step, id);
        // A move must keep to its throttle (rule K5), and ends with a new layout, which clears the unmade pieces.
        if refusal != Refusal::Io && self.lane == MakeLane::Repairs {
            (step.chunks_mut().pieces_mut()).note_out_of_reach(self.wanted, refusal == Refusal::Absent);
        }
        // A piece that only had an I/O error may be sound, and may be the only one that can complete its stripe.
        if step.chunks().pieces().is_doubted(id) && !step.chunks().is_reading(id) {
            step.chunks_mut()
                .read_piece(ChunkWaiter::Own(self.id), PieceRange::whole(id));
        }
        self.finish(step, MakeOutcome::Refused(refusal))
    }

    fn finish(&self, step: &mut ReplicaStep<'_>, outcome: MakeOutcome) -> Progress {
        answer_askers(step, self.lane, self.wanted.id, outcome);
        begin_waiting(step, self.lane);
        Progress::Done
    }
}

impl Operation<ReplicaLayer> for MakePieceOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn disk_class(&self) -> DiskClass {
        DiskClass::Background
    }

    fn start(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if matches!(self.stage, Stage::Verifying(_)) {
            let range = PieceRange::whole(self.wanted.id);
            step.chunks_mut().read_piece(ChunkWaiter::Own(self.id), range);
        }
        self.advance(step, OperationEvent::Start)
    }

    fn own_chunk_read(&mut self, step: &mut ReplicaStep<'_>, result: Result<Option<Bytes>, ReadError>) -> Progress {
        let Stage::Verifying(digest) = self.stage else {
            return self.timer(step);
        };
        match (result, write_refusal(step)) {
            (Ok(Some(_)), _) => self.finish(step, made(step, digest)),
            (Err(ReadError::Overloaded), _) => self.finish(step, MakeOutcome::Refused(Refusal::Overloaded)),
            (_, Some(refusal)) => self.fail(step, refusal),
            (_, None) => {
                self.stage = Stage::Waiting(step.now().mono_us);
                self.timer(step)
            }
        }
    }

    fn reply(&mut self, step: &mut ReplicaStep<'_>, from: NodeId, message: Message) -> Progress {
        self.advance(step, OperationEvent::Reply(from, message))
    }

    fn timer(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        self.advance(step, OperationEvent::Timer)
    }

    fn peer_down(&mut self, step: &mut ReplicaStep<'_>, node: NodeId) -> Progress {
        self.advance(step, OperationEvent::PeerDown(node))
    }

    fn coded(&mut self, step: &mut ReplicaStep<'_>, result: CodingResult) -> Progress {
        let Stage::Encoding(header, checksums) = &self.stage else {
            return self.advance(step, OperationEvent::Coded(result));
        };
        // Store the parity only if the encoded bytes match the checksums of the chunk's first write (rule E4).
        if let CodingResult::Encoded(mut fragments) = result
            && let Some(parity) = fragments.pop_if(|parity| parity.checksums.of_chunk == *checksums)
        {
            return self.write(step, header.clone(), parity);
        }
        note_mismatch(step, self.wanted.bucket, self.wanted.id.chunk);
        self.fail(step, Refusal::Malformed)
    }

    fn own_chunk_written(&mut self, step: &mut ReplicaStep<'_>, result: Result<(), ChunkWriteError>) -> Progress {
        match (result, &self.stage) {
            (Ok(()), &Stage::Writing(digest)) => {
                let bytes = self
                    .wanted
                    .id
                    .piece
                    .length(self.wanted.chunk_length, step.config().block_bytes);
                let stats = &mut step.chunks_mut().pieces_mut().stats;
                (stats.pieces_made, stats.bytes_made) = (stats.pieces_made + 1, stats.bytes_made + u64::from(bytes));
                invariant!(
                    step,
                    step.chunks().pieces().making.contains(self.wanted.id),
                    "rule E5: one operation makes a piece, and answers all who wait for it"
                );
                self.finish(step, made(step, digest))
            }
            (result, _) => self.fail(step, result.err().map_or(Refusal::Malformed, Refusal::from)),
        }
    }

    /// Gives up the piece: it may not belong here in the new layout, and must not be confirmed under the old one.
    fn layout_changed(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        self.finish(step, MakeOutcome::Refused(Refusal::Overloaded))
    }
}
