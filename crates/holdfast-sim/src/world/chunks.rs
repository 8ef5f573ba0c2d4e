//! Chunk operations of disks, and the requests of clients for chunks.

use holdfast_core::bodies::placement::chunk_partition;
use holdfast_core::node::Input;
use holdfast_core::types::ids::ChunkId;
use holdfast_core::types::storage::{ChunkToken, ReadError};
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::piece_message::PieceRequest;
use holdfast_core::wire::request::{ClientRequest, Request};
use holdfast_store::memory::{ChunkFault, MemoryPiece, StoreEvent};

use super::findings::Item;
use super::{SimulatedMachine, World};
use crate::coverage::Situation;
use crate::machine_set::MachineSet;
use crate::monitor::Monitor;
use crate::plan::FaultKind;
use crate::truth::chunks::{ChunkTruth, HeldPiece};

const UNREADABLE_US: u64 = 300_000;

/// With `ChunkErrors`, so many reads of a thousand find that all disks fail, and they fail for this long.
const UNREADABLE_PER_MILLE: u64 = 60;

/// With this deadline a write has the time to try the homes of its fragments, those of its copies, and stand-ins.
pub const PATIENT_DEADLINE_MS: u32 = 10_000;

/// A collection waits at the gate for this many message lives (rule G1).
pub(crate) const GATE_LIVES: u64 = 5;

impl World {
    /// Records a write of a piece that the network delays until garbage collection may have deleted its chunk.
    pub(super) fn note_late_piece(&self, monitor: &mut Monitor, message: &Message, arrival_us: Option<u64>) {
        if arrival_us <= Some(self.now_us + GATE_LIVES * self.plan.message_life_ms * 1_000) {
            return;
        }
        if let Message::WriteChunk { header, .. } = message {
            monitor.chunks.late_parts.insert(header.id.part);
        } else if let Message::Piece { ask, .. } = message
            && let PieceRequest::Write(header, _) = &**ask
        {
            monitor.chunks.late_parts.insert(header.id.part);
        }
    }

    /// Records that a member which has collected a chunk reads it from one that the collection has not reached yet.
    pub(super) fn note_refetch(monitor: &mut Monitor, from: usize, to: usize, message: &Message) {
        if let Message::Piece { ask, .. } = message
            && let PieceRequest::Read(range) = &**ask
            && monitor.chunks.collected_by.contains(&(range.id.chunk, from))
            && !monitor.chunks.collected_by.contains(&(range.id.chunk, to))
        {
            monitor.chunks.asked_again.insert((range.id.chunk, from, to));
        }
    }

    pub(super) fn chunk_done(&mut self, monitor: &mut Monitor, member: usize, incarnation: u32, token: ChunkToken) {
        if self.members[member].incarnation != incarnation {
            return;
        }
        let fails_handoff = self.fails_handoff(monitor, member, token);
        let of = &mut self.members[member];
        let fails = self.rng.per_mille(of.chunk_errors) || fails_handoff;
        monitor.coverage.add(Situation::ChunkOperationsFailed, fails.into());
        let fault = if fails || of.refuses_writes {
            ChunkFault::Io
        } else {
            ChunkFault::None
        };
        let is_unreadable = self.now_us < self.pieces_unreadable_until_us && !self.healed;
        let read = of.disk.pending_reads.remove(&token);
        let event = of.disk.store.complete_chunk_op(token, fault);
        if let Some(
            StoreEvent::ChunkRead(_, Err(ReadError::Corrupt)) | StoreEvent::PieceRead(_, Err(ReadError::Corrupt)),
        ) = event
            && let Some(id) = read
        {
            of.disk.findings.note_failed_read(Item::Piece(id));
        }
        for (_, partition, id) in of.disk.dropping.extract_if(.., |(of, ..)| *of == token) {
            self.rules.budgets.holdings.note_dropped_piece(partition, id);
        }
        if let Some(chunk) = read.and_then(|id| monitor.chunks.by_id.get_mut(&id.chunk)) {
            chunk.had_read_error |= match &event {
                Some(StoreEvent::ChunkRead(_, Ok(Some(_))) | StoreEvent::PieceRead(_, Ok(Some(_)))) => is_unreadable,
                Some(StoreEvent::ChunkRead(_, Err(error)) | StoreEvent::PieceRead(_, Err(error))) => {
                    matches!(error, ReadError::Io)
                }
                _ => false,
            };
        }
        match event {
            Some(StoreEvent::ChunkRead(token, Ok(Some(_)))) if is_unreadable => {
                self.feed(monitor, member, Input::ChunkRead(token, Err(ReadError::Io)));
            }
            Some(StoreEvent::PieceRead(token, Ok(Some(_)))) if is_unreadable => {
                self.feed(monitor, member, Input::PieceRead(token, Err(ReadError::Io)));
            }
            Some(StoreEvent::ChunkWritten(token, result)) => {
                of.disk.worklists.end_write(token, result.is_ok());
                self.feed(monitor, member, Input::ChunkWritten(token, result));
                self.check_chunk_sums(monitor, member);
            }
            Some(StoreEvent::ChunkRead(token, result)) => self.feed(monitor, member, Input::ChunkRead(token, result)),
            Some(StoreEvent::PieceRead(token, result)) => self.feed(monitor, member, Input::PieceRead(token, result)),
            Some(StoreEvent::ChunksScrubbed(token, found)) => {
                self.feed(monitor, member, Input::ChunksScrubbed(token, found));
            }
            Some(StoreEvent::ChunksRemoved(token, result)) => {
                self.check_dropped(monitor, member, token, result.is_ok());
                monitor.coverage.note(Situation::ChunksForgotten);
                self.feed(monitor, member, Input::ChunksRemoved(token, result));
                self.check_chunk_sums(monitor, member);
            }
            Some(StoreEvent::Synced(_)) | None => {}
        }
    }

    pub(crate) fn note_chunk_request(&mut self, monitor: &mut Monitor, token: ClientToken, request: &ClientRequest) {
        let chunk = self.begin_chunk_request(monitor, request);
        if let Request::ReadChunk(_) = &request.what {
            // A read tells an unavailable chunk from a lost one only when all holders fail at once (rule D11).
            let may_fail =
                self.plan.has(FaultKind::ChunkErrors) && self.are_faults_striking() && !monitor.has_real_jobs;
            if may_fail && self.rng.per_mille(UNREADABLE_PER_MILLE) {
                self.pieces_unreadable_until_us = self.now_us + UNREADABLE_US;
            }
        }
        self.in_flight.entry(token).and_modify(|asked| asked.chunk = chunk);
    }

    pub(crate) fn holders_of_copy(&self, id: ChunkId) -> MachineSet {
        let partition = chunk_partition(&self.layout, id);
        let holds = |member: &usize| self.members[*member].disk.store.has_chunk(partition, id);
        (0..self.members.len()).filter(holds).collect()
    }

    pub(crate) fn pieces_on(&self, chunk: &ChunkTruth, counts: impl Fn(&SimulatedMachine) -> bool) -> Vec<HeldPiece> {
        let machines = self.members.iter().enumerate().filter(|(_, of)| counts(of));
        let held = machines.flat_map(|(machine, of)| {
            let stored = of.disk.stored((chunk.partition, chunk.id));
            let pieces = stored.into_iter().flat_map(|stored| stored.pieces);
            pieces.map(move |stored| (machine, stored.piece))
        });
        held.collect()
    }

    /// A fault takes the disk of a machine.
    pub(crate) fn note_lost_pieces(&self, monitor: &mut Monitor, machine: usize) {
        for id in self.members[machine].disk.store.pieces().map(MemoryPiece::id) {
            let chunk = monitor.chunks.by_id.entry(id.chunk);
            chunk.and_modify(|chunk| chunk.lost.push((machine, id.piece)));
        }
    }
}

/// A client's request for a chunk.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ChunkRequest {
    Write {
        id: ChunkId,
        deadline_ms: u32,
    },
    Read {
        id: ChunkId,
        was_acked: bool,
        /// The machines that had an intact copy when the read arrived.
        holders: MachineSet,
    },
}
