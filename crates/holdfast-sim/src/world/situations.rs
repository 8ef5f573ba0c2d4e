//! Counts the situations that the inputs and messages of nodes show, for the coverage report.

use holdfast_core::node::Input;
use holdfast_core::types::garbage::GcRequest;
use holdfast_core::types::ids::ChunkId;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::format::record::decode_row;
use holdfast_core::wire::message::{Comparison, Envelope, Message, Refusal, ShardRows, WalkEnd, WritePurpose};
use holdfast_core::wire::piece_message::{MakeOutcome, PieceReply, PieceRequest};
use holdfast_core::wire::request::{ClientRequest, Request};

use super::World;
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::trace_text;

/// Counts the situations that an input shows.
pub(super) fn note_input(world: &World, monitor: &mut Monitor, member: usize, input: &Input) {
    monitor.trace.line(world.now_us, || match input {
        Input::Peer(..) | Input::Datagram(..) | Input::Synced(_) | Input::Timer => {
            format!("n{member} takes {}", trace_text::input_kind(input))
        }
        _ => format!("n{member} takes {}", trace_text::input(input)),
    });
    let request = match input {
        Input::Client(_, request) => request,
        Input::Peer(_, envelope) => match &envelope.message {
            Message::Forward { request, .. } => request,
            Message::CompareReply { result: Ok(result), .. } => {
                let reached = match result {
                    Comparison::Equal => Situation::ComparisonEqual,
                    Comparison::Pieces(_) => Situation::ComparisonInPieces,
                    Comparison::Rows(_) => Situation::ComparisonDiffered,
                };
                return monitor.coverage.note(reached);
            }
            Message::ListReply { result: Ok(shards), .. } => {
                let cut = |shard: &&ShardRows| {
                    matches!(
                        shard,
                        ShardRows::Rows {
                            end: WalkEnd::Cut(_),
                            ..
                        }
                    )
                };
                return monitor
                    .coverage
                    .add(Situation::ListReplyCut, shards.iter().filter(cut).count() as u64);
            }
            _ => return,
        },
        _ => return,
    };
    note_request(world, monitor, member, request);
}

fn note_request(world: &World, monitor: &mut Monitor, member: usize, request: &ClientRequest) {
    let Request::Put(_) = &request.what else { return };
    let Some(write) = monitor.truth.write_of(request.request) else {
        return;
    };
    if monitor.truth.write(write).dots.is_empty() {
        return;
    }
    let row = monitor.truth.of(monitor.truth.write(write).key).place.row_key();
    let row = world.members[member].disk.get(Space::Rows, &row).ok().flatten();
    let record = row.and_then(|row| decode_row(row).ok());
    if record.is_some_and(|(_, record)| record.find_request(request.request).is_some()) {
        monitor.coverage.note(Situation::RetryRecognised);
    }
}

/// Counts the situations that a message shows.
pub(super) fn note_sent(monitor: &mut Monitor, from: usize, envelope: &Envelope) {
    match &envelope.message {
        Message::Write(write) if write.purpose == WritePurpose::Repair => monitor.coverage.note(Situation::RepairSent),
        Message::WriteReply {
            result: Err(Refusal::DiskFull),
            ..
        }
        | Message::WriteChunkReply {
            result: Err(Refusal::DiskFull),
            ..
        }
        | Message::RoundReply {
            result: Err(Refusal::DiskFull),
            ..
        } => monitor.coverage.note(Situation::FullDisksMet),
        Message::WriteChunk { stands_for, .. } if !stands_for.is_empty() => {
            monitor.coverage.note(Situation::ChunksHandedOff);
        }
        Message::Piece { ask, .. } if matches!(**ask, PieceRequest::Survey { .. }) => {
            monitor.coverage.note(Situation::SurveyQuestions);
        }
        Message::PieceReply { reply, .. } if matches!(**reply, PieceReply::Made(_, MakeOutcome::Short)) => {
            monitor.coverage.note(Situation::ShortChunksMet);
        }
        Message::GcRequest {
            ask: GcRequest::Remove(ranges),
            ..
        } => {
            for range in ranges {
                let [from, to] = [range.from, range.to].map(|index| ChunkId {
                    part: range.part,
                    index,
                });
                let chunks = monitor.chunks.by_id.range_mut(from..to);
                chunks.for_each(|(_, chunk)| chunk.is_collected = true);
            }
        }
        Message::Forward { request, .. } => {
            monitor.coverage.note(Situation::Forwarded);
            if !monitor.forwards.insert((from, request.request)) {
                monitor.coverage.note(Situation::ForwardRetried);
            }
        }
        _ => {}
    }
}
