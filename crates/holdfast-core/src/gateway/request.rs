//! A client's request in a gateway: first its route is looked up, then it is forwarded to one home
//! after another until one answers.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::bodies::placement::chunk_position;
use crate::chord::Lookup;
use crate::coordinators::forward::attempt::ForwardAttempt;
use crate::types::ids::{NodeId, Position, Tick};
use crate::types::place::{shard_of, shard_position};
use crate::types::response_times::DiskWork;
use crate::wire::effect::ClientToken;
use crate::wire::message::OpId;
use crate::wire::request::{
    Answer, ClientRequest, ReadFault, Request, StateChange, UploadStep, WriteError, WriteFault,
};

/// What the client wants.
#[derive(Debug)]
pub(crate) enum RequestSubject {
    /// The result of a request.
    Request(Box<ClientRequest>),
    /// Only the route to a position.
    Lookup,
}

/// A request in progress.
#[derive(Debug)]
pub(crate) struct PendingRequest {
    pub(super) token: ClientToken,
    pub(super) subject: RequestSubject,
    /// The position of its key or chunk. `None`: any node can take it.
    pub(super) position: Option<Position>,
    /// When the client sent it, in Unix milliseconds.
    pub(super) asked_ms: u64,
    pub(super) deadline_us: u64,
    /// Until when it waits for a connection.
    pub(super) connect_until_us: u64,
    /// The nodes that got it under its current id.
    pub(super) sent_to: Vec<NodeId>,
    /// How often its route has proved outdated.
    pub(super) reroutes: u8,
    /// Whether a node of an earlier route may have begun it, and the highest tick that those were granted.
    pub(super) earlier: (bool, Tick),
    pub(super) stage: RequestStage,
    pub(super) wake_us: u64,
}

impl PendingRequest {
    /// What it asks of the disks, and when it began. `None`: it keeps its fixed timeout.
    pub(super) fn disk_work(&self) -> Option<(DiskWork, u64)> {
        let RequestSubject::Request(request) = &self.subject else {
            return None;
        };
        let work = match request.what {
            Request::ReadChunk(_) => DiskWork::ChunkRead,
            Request::WriteChunk(_) => DiskWork::ChunkWrite,
            Request::Get(_) => DiskWork::RecordRead,
            Request::List(_) => DiskWork::Listing,
            _ => return None,
        };
        Some((
            work,
            self.deadline_us.saturating_sub(u64::from(request.deadline_ms) * 1_000),
        ))
    }

    /// Whether a node has the request now.
    pub(super) fn is_at(&self, node: NodeId) -> bool {
        matches!(&self.stage, RequestStage::Forwarding(attempt) if attempt.current() == Some(node))
    }
}

/// What a request waits for.
#[derive(Debug)]
pub(crate) enum RequestStage {
    /// The answer of the node `asked`, which may know the route. `None`: no node can be asked at
    /// present.
    Routing { lookup: Lookup, asked: Option<NodeId> },
    /// The answer of a node that can run it.
    Forwarding(ForwardAttempt),
}

/// The position of a request's key or chunk. `None`: every node can run it equally well.
pub(crate) fn position_of(request: &Request) -> Option<Position> {
    let of_key = |settings: &crate::types::bucket::BucketSettings, key: &str| {
        shard_position(settings.id, shard_of(key, settings.shards), settings.shards)
    };
    match request {
        Request::Put(put) => Some(of_key(&put.settings, &put.key.key)),
        Request::Get(get) | Request::WholeGet(get) => Some(of_key(&get.settings, &get.key.key)),
        Request::Upload(upload) if matches!(upload.step, UploadStep::List { .. }) => None,
        Request::Upload(upload) => Some(of_key(&upload.settings, &upload.key.key)),
        Request::WriteChunk(write) => Some(chunk_position(write.id)),
        Request::ReadChunk(read) => Some(chunk_position(read.id)),
        Request::List(_) | Request::WholeList(_) | Request::Count(_) => None,
    }
}

/// The N of the request's bucket.
pub(crate) const fn homes_count(request: &Request) -> u8 {
    match request {
        Request::Put(put) => put.settings.n,
        Request::Get(get) | Request::WholeGet(get) => get.settings.n,
        Request::Upload(upload) => upload.settings.n,
        Request::WriteChunk(write) => write.settings.n,
        Request::ReadChunk(read) => read.settings.n,
        Request::List(list) | Request::WholeList(list) => list.settings.n,
        Request::Count(settings) => settings.n,
    }
}

/// How long to wait for a node before another one is asked, too, in milliseconds. Only for requests
/// that need no go-ahead ([`Request::needs_go_ahead`]): running them twice does no harm, but costs work.
pub(crate) const fn answer_wait_ms(request: &Request) -> u64 {
    match request {
        Request::Get(_) | Request::ReadChunk(_) => 2_000,
        Request::List(_) | Request::Upload(_) => 4_000,
        Request::Count(_) | Request::Put(_) | Request::WriteChunk(_) => 10_000,
        Request::WholeGet(_) | Request::WholeList(_) => 12_000,
    }
}

/// Which home is tried first. Homes take turns, but rounds of one key would compete if they did.
pub(crate) const fn turn_of(request: &Request, op: OpId) -> u64 {
    match request {
        Request::Put(put) if put.needs_round() => 0,
        _ => op.0,
    }
}

/// The nodes to try: the homes, beginning with another one each time, then the stand-ins.
pub(crate) fn forward_candidates(nodes: &[NodeId], homes: u8, turn: u64) -> VecDeque<NodeId> {
    let count = usize::from(homes).min(nodes.len());
    let (homes, others) = nodes.split_at(count);
    let mut homes: Vec<NodeId> = homes.to_vec();
    let first = turn.checked_rem(count as u64).unwrap_or(0);
    homes.rotate_left(first as usize);
    homes.into_iter().chain(others.iter().copied()).collect()
}

/// What follows from a node's answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum NextStep {
    /// The client gets it.
    Answer(Answer),
    /// Another node may do better. If there is none, the client gets this answer.
    TryOthers(Answer),
}

/// Decides what follows from a node's answer. If a node was asked before, it may have changed
/// something, so the client is never told that nothing has changed.
pub(crate) fn next_step(answer: Answer, asked_before: bool) -> NextStep {
    match answer {
        Answer::WriteFailed(WriteError {
            state: StateChange::Unchanged,
            fault,
        }) => {
            let state = if asked_before && !matches!(fault, WriteFault::Unmet(_)) {
                StateChange::Unknown
            } else {
                StateChange::Unchanged
            };
            let may_be_cured = fault.may_be_cured();
            let answer = Answer::WriteFailed(WriteError { state, fault });
            if may_be_cured {
                NextStep::TryOthers(answer)
            } else {
                NextStep::Answer(answer)
            }
        }
        Answer::ReadFailed(ReadFault::NoSuchUpload | ReadFault::Lost) => NextStep::Answer(answer),
        Answer::ReadFailed(fault) => NextStep::TryOthers(Answer::ReadFailed(fault)),
        answer => NextStep::Answer(answer),
    }
}

/// The answer if no node can be reached, or none has answered in time.
pub(crate) fn failure(request: &Request, may_have_begun: bool, down: Vec<NodeId>, is_late: bool) -> Answer {
    if request.is_read() {
        return Answer::ReadFailed(if is_late {
            ReadFault::TimedOut { needed: 1, answered: 0 }
        } else {
            ReadFault::Unavailable {
                needed: 1,
                reached: 0,
                down,
            }
        });
    }
    Answer::WriteFailed(WriteError {
        state: if may_have_begun {
            StateChange::Unknown
        } else {
            StateChange::Unchanged
        },
        fault: if is_late {
            WriteFault::TimedOut { needed: 1, synced: 0 }
        } else {
            WriteFault::Unavailable {
                needed: 1,
                reached: 0,
                down,
            }
        },
    })
}
