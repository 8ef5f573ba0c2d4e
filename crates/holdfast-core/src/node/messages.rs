//! Messages from members and results from this node's disk. A reply or a result goes to the
//! operation that waits for it; a request goes to the layer that serves it.

use alloc::boxed::Box;
use bytes::Bytes;

use super::NodeDispatch;
use crate::anti_entropy::comparisons::compare::answer::{load_for_answer, serve_compare};
use crate::anti_entropy::damage::chunk_repair::ChunkRepairOp;
use crate::anti_entropy::pull::defers_comparison;
use crate::anti_entropy::pull::serve::{load_for_pull, serve_pull};
use crate::bodies::remove::{load_for_removal, serve_removal};
use crate::bodies::serve::{load_for_piece, serve_piece};
use crate::bodies::strays::note_if_repaired;
use crate::bodies::write::serve_chunk_write;
use crate::coordinators::go_ahead::GoAheadOp;
use crate::origin::{Origin, RENEW_AFTER_MS};
use crate::replica::chunks::ChunkWaiter;
use crate::replica::disk::sync_queue::SyncWaiter;
use crate::replica::parts::Parts;
use crate::replica::serve::loads::load_for_request;
use crate::replica::step::{LoadWaiter, Step};
use crate::types::disk_class::DiskClass;
use crate::types::erasure::{PieceId, PieceRange};
use crate::types::fingerprint::KeyRange;
use crate::types::garbage::{GcReply, GcRequest};
use crate::types::ids::{NodeId, Tick};
use crate::types::reserved::PAST_DAMAGE;
use crate::types::response_times::DiskWork;
use crate::types::storage::{
    Batch, ChunkToken, ChunkWriteError, PieceSlice, ReadError, ScrubFindings, Space, WriteSeq,
};
use crate::wire::load::{KeyRows, Load, LoadToken};
use crate::wire::message::{ComparisonSubject, Envelope, Message, ReadResult, Refusal};
use crate::wire::operation::OperationEvent;
use crate::wire::piece_message::{PieceReply, PieceRequest};
use crate::wire::request::ClientRequest;

/// The kinds of disk work that a chunk's read reply counts for. The reply does not say if it was a background read.
const READS: &[DiskWork] = &[DiskWork::ChunkRead, DiskWork::BackgroundRead];

impl NodeDispatch<'_> {
    pub(super) fn peer_message(&mut self, from: NodeId, envelope: Envelope) {
        if envelope.header.cluster != self.step.config().cluster {
            return;
        }
        let now = self.step.now();
        let membership = &mut self.step.io_mut().membership;
        membership.received_from(now, from);
        if let Message::WriteReply { op, .. } | Message::WriteChunkReply { op, .. } = &envelope.message {
            membership.links.note_answer(from, *op);
        }
        match &envelope.message {
            Message::PieceReply { op, reply } if **reply == PieceReply::InTransit => {
                return membership.links.note_transit(from, *op, now.mono_us);
            }
            Message::ReadChunkReply { result: Ok(_), .. } => self.note_progress(from, READS),
            Message::PieceReply { reply, .. } if matches!(**reply, PieceReply::Read { result: Ok(_), .. }) => {
                self.note_progress(from, READS)
            }
            Message::WriteChunkReply { result: Ok(()), .. } => self.note_progress(from, &[DiskWork::ChunkWrite]),
            Message::ReadReply { result: Ok(_), .. } => self.note_progress(from, &[DiskWork::RecordRead]),
            Message::ListReply { result: Ok(_), .. } => self.note_progress(from, &[DiskWork::Listing]),
            _ => {}
        }
        self.take_message(from, envelope);
    }

    /// Records that a node's disk has answered. A reply counts even if its operation has ended without it (rule Q2).
    fn note_progress(&mut self, node: NodeId, kinds: &[DiskWork]) {
        let now_us = self.step.now().mono_us;
        for work in kinds {
            self.step.response_times(*work).note_progress(node, now_us);
        }
    }

    /// Handles a message when it arrives, and again once its rows are loaded, because by then the message may have
    /// expired or the layout may have changed.
    pub(super) fn take_message(&mut self, from: NodeId, envelope: Envelope) {
        let class = DiskClass::of_request(envelope.header.request);
        self.in_class(class, |dispatch| dispatch.handle_message(from, envelope));
    }

    fn handle_message(&mut self, from: NodeId, envelope: Envelope) {
        if self.is_expired(&envelope) {
            if let Message::ReadReply { op, result: Ok(shown) } = envelope.message
                && (matches!(shown, ReadResult::Copy(_))
                    || matches!(shown, ReadResult::Versions(held) if !held.copies.is_empty() || held.highest > Tick(0)))
            {
                self.wake(op, OperationEvent::ReplyExpired(from));
            }
            return;
        }
        let Some(envelope) = self.check_stamp(from, envelope) else {
            return;
        };
        let load = self.load_for_message(from, &envelope);
        if !self.step.take_loaded(&load) {
            return self.step.io_mut().load_for_request(from, envelope, load);
        }
        let io = self.step.io_mut();
        io.content_ms = envelope.header.content_ms.min(io.now.wall_ms);
        match envelope.message {
            Message::Forward {
                op,
                granted_up_to,
                mut request,
            } => {
                request.deadline_ms = request.deadline_ms.min(envelope.header.deadline_ms);
                if self.step.coordinators_mut().is_new_forward(from, op) {
                    let renew_us = (request.what.needs_go_ahead()).then(|| self.step.now().after_ms(RENEW_AFTER_MS));
                    let origin = Origin::Forwarded {
                        by: from,
                        op,
                        until_us: 0,
                        renew_us: renew_us.unwrap_or(u64::MAX),
                        up_to: Tick(0),
                        granted_up_to,
                        received_ms: envelope.header.content_ms,
                    };
                    self.request_go_ahead(origin, request);
                }
            }
            Message::GoAheadRequest {
                op: go_ahead,
                forward,
                up_to,
            } => {
                let by = from;
                self.wake(
                    forward,
                    OperationEvent::GoAheadRequest {
                        by,
                        op: go_ahead,
                        up_to,
                    },
                );
            }
            Message::WriteReply { op, .. }
            | Message::ReadReply { op, .. }
            | Message::ForwardReply { op, .. }
            | Message::WriteChunkReply { op, .. }
            | Message::ReadChunkReply { op, .. }
            | Message::ListReply { op, .. }
            | Message::WriteMultipartReply { op, .. }
            | Message::ReadMultipartReply { op, .. }
            | Message::CountReply { op, .. }
            | Message::CompareReply { op, .. }
            | Message::GoAheadGrant { op, .. }
            | Message::Announced { op, .. }
            | Message::RoundReply { op, .. }
            | Message::LayoutReply { op, .. }
            | Message::PieceReply { op, .. }
            | Message::PullReply { op, .. }
            | Message::GcReply { op, .. } => {
                self.wake(op, OperationEvent::Reply(from, envelope.message));
            }
            _ => self.serve_request(from, envelope),
        }
    }

    /// Passes a request to the layer that serves it.
    fn serve_request(&mut self, from: NodeId, envelope: Envelope) {
        match envelope.message {
            Message::Piece { op, ask } => match *ask {
                PieceRequest::Suspect(id) => ChunkRepairOp::spawn_for_suspect(self.step.anti_entropy_mut(), id),
                ask if self.ask_read_only_disks(from, op, envelope.header.request, &ask) => {}
                ask => serve_piece(self.step.replica_mut(), from, op, ask),
            },
            Message::Pull { op, ask } => serve_pull(self.step.anti_entropy_mut(), from, op, *ask),
            Message::WriteChunk {
                op,
                header,
                body,
                stands_for,
            } => serve_chunk_write(self.step.replica_mut(), from, op, header, body, &stands_for),
            Message::ReadChunk {
                op,
                partition,
                id,
                from: first,
                length,
            } => {
                let waiter = ChunkWaiter::Member(from, op, WriteSeq(0));
                self.step.chunks_mut().read(waiter, partition, id, first, length);
            }
            Message::GcRequest {
                op,
                ask: GcRequest::Remove(ranges),
            } => serve_removal(self.step.replica_mut(), from, op, &ranges),
            Message::Compare {
                op,
                what: ComparisonSubject::Rows(Space::Rows),
                ..
            } if defers_comparison(self.step.anti_entropy_mut(), from) => {
                let result = Err(Refusal::NotReadYet);
                self.step.reply(from, Message::CompareReply { op, result });
            }
            Message::Compare {
                op,
                what,
                from: ref first,
                ref to,
                fingerprint,
            } => {
                let range = KeyRange::new(first.clone(), to.clone());
                match serve_compare(self.step.replica_mut(), from, what, &range, fingerprint) {
                    Some(result) => self.step.reply(from, Message::CompareReply { op, result }),
                    None => self.take_message(from, envelope),
                }
            }
            _ => self.step.coordinators_mut().serve_after_rounds(from, envelope),
        }
    }

    /// The rows that this node must load before it can serve a message.
    fn load_for_message(&self, from: NodeId, envelope: &Envelope) -> Load {
        match &envelope.message {
            Message::Write(write) if envelope.header.request == PAST_DAMAGE => Load::key(&write.place, KeyRows::ALL),
            Message::Compare {
                what,
                from: first,
                to,
                fingerprint,
                ..
            } => {
                let range = KeyRange::new(first.clone(), to.clone());
                load_for_answer(self.step.replica(), from, *what, &range, *fingerprint)
            }
            Message::GcRequest {
                ask: GcRequest::Remove(ranges),
                ..
            } => load_for_removal(self.step.replica(), ranges),
            Message::Piece { ask, .. } => load_for_piece(ask),
            Message::Pull { ask, .. } => load_for_pull(ask),
            message => load_for_request(self.step.replica(), from, message),
        }
    }

    /// Asks the forwarding node whether its write is still wanted, and begins the write once it
    /// says so (rule D7). An overloaded node refuses instead, so the forwarding node tries another
    /// home.
    fn request_go_ahead(&mut self, origin: Origin, request: ClientRequest) {
        if !request.what.needs_go_ahead() {
            return self.begin_unless_overloaded(origin.with_go_ahead(u64::MAX, Tick(u64::MAX)), request);
        }
        if self.is_overloaded() {
            return self.refuse(origin, &request);
        }
        GoAheadOp::spawn(self.step.coordinators_mut(), origin, request);
    }

    /// Whether a message with records is too old to accept (rule G2). It could bring back a key that all homes have
    /// deleted and forgotten.
    fn is_expired(&self, envelope: &Envelope) -> bool {
        envelope.message.carries_records() && self.step.is_outlived(envelope.header.content_ms)
    }

    pub(super) fn loaded(&mut self, token: LoadToken, result: Result<(), ReadError>) {
        match self.step.io_mut().end_load(token, result.is_ok()) {
            Some(LoadWaiter::Operation(op)) => self.wake(op, OperationEvent::OwnLoaded(result)),
            Some(LoadWaiter::Suspended(op)) => self.resume(op, result.is_err()),
            Some(LoadWaiter::Request(from, envelope)) if result.is_ok() => self.take_message(from, *envelope),
            // Drop a request whose rows could not be loaded. The member retries it, as after a lost message.
            Some(LoadWaiter::Request(..)) => self.step.disk_mut().note_refused(),
            Some(LoadWaiter::DueWork) | None => {}
        }
    }

    pub(super) fn synced(&mut self, seq: WriteSeq) {
        for waiter in self.step.disk_mut().take_synced(seq) {
            match waiter {
                SyncWaiter::Reply(to, envelope) => self.step.disk_mut().release_reply(to, envelope),
                SyncWaiter::OwnCopy(op) => self.wake(op, OperationEvent::OwnSynced),
                SyncWaiter::TickBound(op) => self.wake(op, OperationEvent::Timer),
            }
        }
        self.step.coordinators_mut().unpark(seq);
    }

    pub(super) fn chunk_written(&mut self, token: ChunkToken, result: Result<(), ChunkWriteError>) {
        if let Some((partition, id, deadline_ms)) = self.step.chunks().written_by(token).filter(|_| result.is_ok()) {
            self.step
                .anti_entropy_mut()
                .gc_mut()
                .sweep_later(partition, id, deadline_ms);
            note_if_repaired(self.step.replica_mut(), PieceId::of_copy(partition, id));
        }
        self.step.chunks_mut().finish_change(token, result.is_ok());
        match self.step.chunks_mut().take_waiter(token) {
            Some(ChunkWaiter::Own(op)) => {
                self.wake(op, OperationEvent::OwnChunkWritten(result));
            }
            Some(ChunkWaiter::Member(node, op, owed)) => {
                let result = result.map_err(Refusal::from);
                self.step
                    .disk_mut()
                    .reply_when_synced(owed, node, Message::WriteChunkReply { op, result });
            }
            None => {}
        }
    }

    /// Ends a disk read and returns the range of the piece that it covered. Starts a repair if the piece is damaged.
    fn end_read(&mut self, token: ChunkToken, error: Option<&ReadError>) -> Option<PieceRange> {
        let range = self.step.chunks_mut().take_read(token)?;
        if self.step.chunks_mut().pieces_mut().note_read(&range, error) {
            self.in_class(DiskClass::Background, |dispatch| {
                ChunkRepairOp::retry_damaged(dispatch.step.anti_entropy_mut())
            });
        }
        match error {
            Some(ReadError::Corrupt) => ChunkRepairOp::spawn(self.step.anti_entropy_mut(), range.id),
            // The repair needs the piece's index entry, which this step has not loaded (rule Q5). So this node sends
            // itself a request, whose handling begins with that load.
            Some(ReadError::Io) => {
                let (me, op) = (self.step.me(), self.step.new_op());
                self.step.ask_about_piece(me, op, PieceRequest::Suspect(range.id));
            }
            Some(ReadError::Overloaded) => {}
            None => self.note_progress(self.step.me(), READS),
        }
        Some(range)
    }

    pub(super) fn piece_read(&mut self, token: ChunkToken, result: Result<Option<Box<PieceSlice>>, ReadError>) {
        let range = self.end_read(token, result.as_ref().err());
        match (self.step.chunks_mut().take_waiter(token), range) {
            (Some(ChunkWaiter::Own(op)), _) => {
                let bytes = result.map(|slice| slice.map(|slice| slice.bytes));
                self.wake(op, OperationEvent::OwnChunkRead(bytes));
            }
            (Some(ChunkWaiter::Member(node, op, _)), Some(PieceRange { id, from, length, .. })) => {
                let result = match result {
                    Ok(slice) => slice.map(|slice| *slice).ok_or(Refusal::Absent),
                    Err(error) => Err(error.into()),
                };
                let piece = id.piece;
                let reply = PieceReply::Read {
                    piece,
                    from,
                    length,
                    result,
                };
                for (node, op) in self.step.chunks_mut().take_joined(id.chunk, token) {
                    self.step.reply_about_piece(node, op, reply.clone());
                }
                self.step.reply_about_piece(node, op, reply);
            }
            _ => {}
        }
    }

    pub(super) fn chunk_read(&mut self, token: ChunkToken, result: Result<Option<Bytes>, ReadError>) {
        let Some(range) = self.end_read(token, result.as_ref().err()) else {
            return;
        };
        match self.step.chunks_mut().take_waiter(token) {
            Some(ChunkWaiter::Own(op)) => {
                self.wake(op, OperationEvent::OwnChunkRead(result));
            }
            Some(ChunkWaiter::Member(node, op, _)) => {
                let result = match result {
                    Ok(body) => body.ok_or(Refusal::Absent),
                    Err(error) => Err(error.into()),
                };
                for (node, op) in self.step.chunks_mut().take_joined(range.id.chunk, token) {
                    let result = result.clone();
                    self.step.reply(node, Message::ReadChunkReply { op, result });
                }
                self.step.reply(node, Message::ReadChunkReply { op, result });
            }
            None => {}
        }
    }

    pub(super) fn chunks_scrubbed(&mut self, token: ChunkToken, found: Box<ScrubFindings>) {
        if let Some(ChunkWaiter::Own(op)) = self.step.chunks_mut().take_waiter(token) {
            self.wake(op, OperationEvent::OwnChunksScrubbed(found));
        }
    }

    /// Reports that chunks were removed. Their removal from the index is durable only once a later batch is synced, so
    /// the reply to a member waits for an empty batch.
    pub(super) fn chunks_removed(&mut self, token: ChunkToken, result: Result<(), ChunkWriteError>) {
        self.step.chunks_mut().finish_change(token, result.is_ok());
        match self.step.chunks_mut().take_waiter(token) {
            Some(ChunkWaiter::Own(op)) => {
                self.wake(op, OperationEvent::OwnChunksRemoved(result));
            }
            Some(ChunkWaiter::Member(node, op, _)) => {
                let result = result.map(|()| GcReply::Done).map_err(Refusal::from);
                let seq = self.step.disk_mut().write(Batch::default(), Tick(0));
                self.step
                    .disk_mut()
                    .reply_when_synced(seq, node, Message::GcReply { op, result });
            }
            None => {}
        }
    }
}
