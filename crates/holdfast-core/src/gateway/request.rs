//! A client's request in a gateway: first its route is looked up, then it is forwarded to one home
//! after another until one answers.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::bodies::placement::chunk_position;
use crate::chord::Lookup;
use crate::coordinators::forward::attempt::ForwardAttempt;
use crate::layout::COPIES_BESIDE_WITNESS;
use crate::types::ids::{NodeId, Position, Tick};
use crate::types::place::{shard_of, shard_position};
use crate::types::response_times::DiskWork;
use crate::wire::effect::ClientToken;
use crate::wire::message::OpId;
use crate::wire::request::{
    Answer, ClientRequest, ReadFault, Request, StateChange, UploadStep, WriteError, WriteFault,
};

/// What a gateway's client wants: to run a request, or only to look up a route.
#[derive(Debug)]
pub(crate) enum RequestSubject {
    /// The gateway forwards this request, and returns its result.
    Request(Box<ClientRequest>),
    /// The gateway only looks up the route to a position on the Chord ring.
    Lookup,
}

/// A client's request that a gateway has not answered yet.
#[derive(Debug)]
pub(crate) struct PendingRequest {
    pub(super) token: ClientToken,
    pub(super) subject: RequestSubject,
    /// The ring position of the request's key or chunk. `None` if any node can serve the request.
    pub(super) position: Option<Position>,
    /// When the client sent the request, in Unix milliseconds.
    pub(super) asked_ms: u64,
    pub(super) deadline_us: u64,
    /// Until when the request may wait for a connection to a suitable node.
    pub(super) connect_until_us: u64,
    /// The nodes to which the request was forwarded under its current operation id.
    pub(super) sent_to: Vec<NodeId>,
    /// How often the request's route has proved outdated, and was looked up again.
    pub(super) reroutes: u8,
    /// Whether a node of an earlier route may have begun the request, and the highest tick granted to those nodes.
    pub(super) earlier: (bool, Tick),
    pub(super) stage: RequestStage,
    pub(super) wake_us: u64,
}

impl PendingRequest {
    /// The kind of disk work that the request causes, and when the request began. `None`: its timeout is fixed.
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

    /// Whether the request is currently forwarded to `node`.
    pub(super) fn is_at(&self, node: NodeId) -> bool {
        matches!(&self.stage, RequestStage::Forwarding(attempt) if attempt.current() == Some(node))
    }
}

/// What a request in a gateway is waiting for.
#[derive(Debug)]
pub(crate) enum RequestStage {
    /// The request waits for a lookup reply from the node `asked`, which is `None` while no node is reachable.
    Routing { lookup: Lookup, asked: Option<NodeId> },
    /// The gateway has forwarded the request to a node, and waits for the answer.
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

/// How many of a route's nodes take turns to get a request. A witness is asked after both servers: it would only pass a
/// chunk on (rule W2), and a write that it coordinates waits for its disk, which may be slow.
pub(crate) fn homes_in_turn(request: &Request, suggests_witness: impl FnOnce() -> bool) -> u8 {
    let homes = homes_count(request);
    if usize::from(homes) > COPIES_BESIDE_WITNESS && suggests_witness() {
        COPIES_BESIDE_WITNESS as u8
    } else {
        homes
    }
}

/// How long a gateway waits for a node before it also asks another one, in milliseconds. Only for requests that need no
/// go-ahead ([`Request::needs_go_ahead`]): running them twice does no harm, but costs work.
pub(crate) const fn answer_wait_ms(request: &Request) -> u64 {
    match request {
        Request::Get(_) | Request::ReadChunk(_) => 2_000,
        Request::List(_) | Request::Upload(_) => 4_000,
        Request::Count(_) | Request::Put(_) | Request::WriteChunk(_) => 10_000,
        Request::WholeGet(_) | Request::WholeList(_) => 12_000,
    }
}

/// Selects the home that a gateway tries first. Homes take turns, except for rounds, which would then compete.
pub(crate) const fn turn_of(request: &Request, op: OpId) -> u64 {
    match request {
        Request::Put(put) if put.needs_round() => 0,
        Request::Upload(upload) if upload.needs_round() => 0,
        _ => op.0,
    }
}

/// The nodes to which a gateway forwards a request, in order: the homes, rotated by `turn`, then the stand-ins.
pub(crate) fn forward_candidates(nodes: &[NodeId], homes: u8, turn: u64) -> VecDeque<NodeId> {
    let count = usize::from(homes).min(nodes.len());
    let (homes, others) = nodes.split_at(count);
    let mut homes: Vec<NodeId> = homes.to_vec();
    let first = turn.checked_rem(count as u64).unwrap_or(0);
    homes.rotate_left(first as usize);
    homes.into_iter().chain(others.iter().copied()).collect()
}

/// What a gateway does with a node's answer to a forwarded request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum NextStep {
    /// The gateway passes the answer on to the client.
    Answer(Answer),
    /// The gateway tries another node. If none is left, the client gets this error.
    TryOthers(Answer),
}

/// Decides whether a gateway returns a node's answer or tries another node. An earlier node may have changed something,
/// so after a retry only an unmet condition is reported as *nothing changed*.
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

/// The error that a gateway returns if no node can be reached, or none has answered in time.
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
