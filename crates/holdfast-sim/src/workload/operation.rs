//! A request with its retries.

use bytes::Bytes;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::RequestId;
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::request::{
    Answer, ClientRequest, PutValue, ReadFault, Request, StateChange, UploadStep, WriteFault,
};

use super::{TaskContext, WriteOf, fresh_request};
use crate::checkers::records::answers::PlainCall;
use crate::rng::Rng;
use crate::world::World;

/// For this long after its start, a node gets most requests.
const FRESH_US: u64 = 500_000;

/// A request that a task wants to make.
#[derive(Clone, Debug)]
pub struct PlannedRequest {
    pub what: Request,
    /// The same in every retry.
    pub request: RequestId,
    pub write: WriteOf,
    /// Time that the node has to answer.
    pub deadline_ms: u32,
    /// The bytes that a chunk must have.
    pub bytes: Option<Bytes>,
}

impl PlannedRequest {
    /// A request that writes no sibling.
    pub(crate) fn read(cx: &mut TaskContext<'_>, what: Request) -> Self {
        Self {
            what,
            request: fresh_request(cx.rng),
            write: None,
            deadline_ms: cx.rng.spread(800, 5_000) as u32,
            bytes: None,
        }
    }
}

#[derive(Clone, Debug)]
#[allow(
    clippy::large_enum_variant,
    reason = "only one exists at a time, and it is matched at once"
)]
pub enum OperationResult {
    /// A reply that is no failure.
    Answered {
        answer: Answer,
        /// When the attempt began that got the reply.
        asked_us: u64,
    },
    GaveUp,
}

/// What a reply means for the operation.
pub(super) enum AnswerKind {
    Done,
    Failed { may_have_changed: bool },
}

/// A request that waits for a reply or for its next attempt.
pub(super) struct Operation {
    pub(super) ask: PlannedRequest,
    pub(super) token: Option<ClientToken>,
    pub(super) attempts: u32,
    pub(super) attempts_max: u32,
    pub(super) asked_us: u64,
    /// Some attempt may have taken effect although no reply said so.
    pub(super) may_have_changed: bool,
    /// A failure breaks a promise.
    pub(super) must_succeed: bool,
    member: usize,
}

impl Operation {
    pub(super) fn new(ask: PlannedRequest, rng: &mut Rng, must_succeed: bool) -> Self {
        Self {
            ask,
            token: None,
            attempts: 0,
            attempts_max: if must_succeed { 1 } else { rng.between(1, 5) as u32 },
            asked_us: 0,
            may_have_changed: false,
            must_succeed,
            member: 0,
        }
    }

    /// Whether this put gives up early and retries across the cut of a long absence, so that both sides name its chunks (rule X1).
    pub(super) fn commits_on_both_sides(&self, world: &World) -> bool {
        let Request::Put(put) = &self.ask.what else {
            return false;
        };
        world.has_two_sides()
            && matches!(
                put.value,
                PutValue::Object {
                    body: StoredBody::Chunked { .. },
                    ..
                }
            )
    }

    /// The member for the next attempt: often the one that started last, because it knows least,
    /// and rarely the same one again.
    pub(super) fn choose_member(&mut self, rng: &mut Rng, world: &World) -> usize {
        let opposite =
            (self.attempts > 0 && self.commits_on_both_sides(world)).then(|| world.entrances_opposite(self.member));
        let entrances = opposite
            .filter(|members| !members.is_empty())
            .unwrap_or_else(|| world.entrances());
        let newest = entrances
            .iter()
            .copied()
            .max_by_key(|member| world.members[*member].up_since_us)
            .unwrap_or(0);
        let is_fresh = world.now_us < world.members[newest].up_since_us + FRESH_US;
        let to_newest = rng.per_mille(if is_fresh { 700 } else { 200 });
        let mut member = if to_newest { newest } else { *rng.pick(&entrances) };
        if self.attempts > 0 && member == self.member && rng.per_mille(800) {
            member = entrances[entrances.partition_point(|other| *other <= member) % entrances.len()];
        }
        self.member = member;
        member
    }

    pub(super) fn describe(&self) -> String {
        let request = ClientRequest {
            request: self.ask.request,
            deadline_ms: self.ask.deadline_ms,
            what: self.ask.what.clone(),
        };
        format!("(attempt {}) {}", self.attempts, crate::trace_text::request(&request))
    }

    pub(super) fn verdict(&self, answer: &Answer) -> AnswerKind {
        match answer {
            Answer::WriteFailed(error) => AnswerKind::Failed {
                may_have_changed: error.state == StateChange::Unknown,
            },
            // For a read of an upload, *no such upload* is a valid reply.
            Answer::ReadFailed(ReadFault::NoSuchUpload) if self.reads_upload() => AnswerKind::Done,
            Answer::ReadFailed(_) => AnswerKind::Failed {
                may_have_changed: false,
            },
            _ => AnswerKind::Done,
        }
    }

    fn reads_upload(&self) -> bool {
        matches!(&self.ask.what, Request::Upload(upload) if matches!(upload.step, UploadStep::Read { .. }))
    }

    /// What the checkers need to know of it.
    pub(super) fn call(&self) -> PlainCall<'_> {
        PlainCall {
            what: &self.ask.what,
            request: self.ask.request,
            write: self.ask.write.map(|(write, _)| write),
            bytes: self.ask.bytes.as_ref(),
            asked_us: self.asked_us,
            may_have_changed: self.may_have_changed,
        }
    }
}

/// Whether a retry would get the same reply.
pub(super) fn is_final(answer: &Answer) -> bool {
    matches!(answer, Answer::WriteFailed(error) if matches!(
        error.fault,
        WriteFault::TooManySiblings
            | WriteFault::RequestIdReused
            | WriteFault::NoSuchUpload
            | WriteFault::CommitDeadlinePassed
    ))
}
