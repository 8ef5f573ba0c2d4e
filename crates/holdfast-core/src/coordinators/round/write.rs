//! A client's write while it waits for a round.

use alloc::boxed::Box;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::coordinators::CoordinatorStep;
use crate::coordinators::contents::content_of;
use crate::coordinators::forward::ForwardOp;
use crate::coordinators::go_ahead::go_ahead_tick_max;
use crate::coordinators::put::IncomingPut;
use crate::layout::Layout;
use crate::origin::Origin;
use crate::replica::step::Step;
use crate::types::codec::Encoder;
use crate::types::condition::{Unmet, WriteCondition};
use crate::types::content::Content;
use crate::types::ids::{Dot, NodeId, RequestId, SYSTEM_BUCKET, VersionId};
use crate::types::record::{Record, Sibling};
use crate::wire::fault::{unchanged, unknown};
use crate::wire::format::field::Field;
use crate::wire::format::record::bytes_digest;
use crate::wire::message::{MultipartRow, RecordCopy};
use crate::wire::request::{ClientRequest, Put, PutValue, Request, WriteFault};

/// The kind of change that a client's request asks a Paxos round to make.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Intent {
    Write,
    /// Only report the outcome of an upload that is already completed. Its chunks may be gone, so the object must not
    /// be written again (rule D10).
    RepeatCompletion,
    /// Abort an upload without changing the key's record, unless a completion has come first.
    AbortUpload,
}

/// The result of a whole read of the record that a round's write changes (rule V8).
pub(super) struct WholeRead {
    pub(super) copy: RecordCopy,
    /// Set if the read may have missed an acknowledged write, with the silent members as far as they are known.
    pub(super) gap: Option<Vec<NodeId>>,
    /// When the whole read began, in Unix milliseconds (rule G2).
    pub(super) begun_ms: u64,
}

pub(super) struct RoundWrite {
    pub(super) origin: Origin,
    /// The request id that is stored in the write's sibling.
    pub(super) request: RequestId,
    /// The id under which the round stores the write's outcome, so that a retry finds it.
    pub(super) receipt: RequestId,
    pub(super) fingerprint: u64,
    pub(super) content: Content,
    pub(super) body: Bytes,
    /// The row of the upload that the write closes.
    pub(super) uploads: Vec<MultipartRow>,
    /// The version whose record the write changes.
    pub(super) version: VersionId,
    pub(super) put: Put,
    /// When the client sent the write, in Unix milliseconds.
    content_ms: u64,
    /// Whether the write stores an object, in which case a full disk refuses it.
    pub(super) adds_data: bool,
    /// Until when the answer waits for every home that is up. At most half the deadline, so that it arrives in time.
    pub(super) waits_for_all_us: u64,
    pub(super) deadline_us: u64,
    pub(super) intent: Intent,
    /// Whether a proposal with this write may exist, so that no error may claim that nothing has changed.
    pub(super) is_proposed: bool,
    was_refused: bool,
    pub(super) whole_read: Option<WholeRead>,
}

impl RoundWrite {
    pub(super) fn new(step: &CoordinatorStep<'_>, incoming: IncomingPut, intent: Intent) -> Self {
        let version = if intent == Intent::AbortUpload {
            VersionId::NULL
        } else {
            incoming.version(step)
        };
        let IncomingPut { put, request, .. } = incoming;
        let (content, body) = content_of(&put);
        let fingerprint = fingerprint(&content, &put);
        Self {
            origin: incoming.origin,
            request,
            // Completions of one upload share a request id, so mix in the write's hash: another condition is no retry.
            receipt: if incoming.multipart.is_empty() {
                request
            } else {
                RequestId(request.0 ^ u128::from(fingerprint))
            },
            fingerprint,
            adds_data: !content.is_deletion() && put.settings.id != SYSTEM_BUCKET,
            version,
            content,
            body,
            uploads: incoming.multipart,
            content_ms: incoming.content_ms,
            waits_for_all_us: if put.wait_all {
                step.now().after_ms(u64::from(incoming.deadline_ms) / 2)
            } else {
                0
            },
            deadline_us: step.now().after_ms(incoming.deadline_ms.into()),
            intent,
            is_proposed: incoming.may_have_begun,
            was_refused: incoming.was_refused,
            whole_read: None,
            put,
        }
    }

    /// How many homes must sync the commit before the answer. At least a majority must, even if this is lower. A new
    /// layout may begin or cease to overrule the bucket's quorums while the write waits (rule B2).
    pub(super) fn w(&self, layout: &Layout) -> usize {
        let settings = &self.put.settings;
        if settings.id == SYSTEM_BUCKET {
            return 1;
        }
        let w = self.put.w.unwrap_or(settings.w);
        layout.overruled_quorum(settings, w).unwrap_or(w.into())
    }

    /// The sibling that this write makes under a dot.
    pub(super) fn sibling(&self, dot: Dot, wall_ms: u64) -> Sibling {
        let (request, mut content) = (self.request, self.content.clone());
        // A job's marker and an imported version bring their dates, and no client sees those of the registry's rows.
        if matches!(self.put.value, PutValue::Object { .. } | PutValue::Deletion)
            && self.put.settings.id != SYSTEM_BUCKET
        {
            content.set_date(dot.tick, wall_ms);
        }
        Sibling { dot, request, content }
    }

    /// The id of the receipt that marks an upload as closed, if this write closes one. Only one request can leave it.
    pub(super) fn closing_receipt(&self) -> Option<RequestId> {
        (!self.uploads.is_empty()).then_some(self.request)
    }

    /// Whether the round must know the key's versions in order to decide the write.
    pub(super) const fn needs_versions(&self) -> bool {
        self.put.settings.versioning.has_versions() || !self.version.is_null()
    }

    /// The version of the bucket's settings, if this is a write that a bucket being deleted must refuse (rule B5).
    pub(super) fn shown_under(&self) -> Option<u64> {
        let is_shown = self.put.is_shown() && self.intent != Intent::AbortUpload;
        (is_shown && self.put.settings.id != SYSTEM_BUCKET).then_some(self.put.settings.version)
    }

    /// Tests the write's condition. A round leaves no siblings, so a given context must also cover all live ones.
    pub(super) fn check(&self, record: &Record) -> Result<(), Unmet> {
        if let Some(condition) = &self.put.condition {
            condition.check(record)?;
        }
        match &self.put.context {
            Some(context) if record.holds_beyond(context) => Err(Unmet::OtherObject),
            _ => Ok(()),
        }
    }

    pub(super) fn left_ms(&self, step: &CoordinatorStep<'_>) -> u32 {
        (self.deadline_us.saturating_sub(step.now().mono_us) / 1_000) as u32
    }

    /// Whether the write may go to a better proposer. A forwarded write cannot carry the rows that close an upload.
    /// Homes that have refused the write would refuse it again, and outbid this node until the deadline.
    pub(super) const fn may_be_forwarded(&self) -> bool {
        self.uploads.is_empty() && !self.was_refused
    }

    /// Forwards the write to one of `homes`. If a round has chosen the write already, that home finds its receipt.
    pub(super) fn forward(self, step: &mut CoordinatorStep<'_>, homes: &[NodeId]) {
        let request = ClientRequest {
            request: self.request,
            deadline_ms: self.left_ms(step),
            what: Request::Put(self.put),
        };
        let mut op = ForwardOp::new(step, self.origin, request, self.content_ms, homes.iter().copied());
        if self.is_proposed {
            op = op.after_earlier_attempts(true, go_ahead_tick_max(step));
        }
        step.spawned.push(Box::new(op));
    }

    pub(super) fn fail(&self, step: &mut CoordinatorStep<'_>, fault: WriteFault) {
        self.origin.answer(
            step,
            if self.is_proposed {
                unknown(fault)
            } else {
                unchanged(fault)
            },
        );
    }
}

/// Hashes the parts of a write that all its retries share. Chunks are left out, because they may differ.
fn fingerprint(content: &Content, put: &Put) -> u64 {
    let mut bytes = Encoder::with_capacity(128);
    bytes.flag(content.is_deletion());
    bytes.u64(content.size);
    bytes.str(&content.etag);
    // Do not hash the condition's amendment count: each retry reads it anew, and a successful attempt changes it.
    let condition = WriteCondition {
        amendments: None,
        ..put.condition.as_deref().cloned().unwrap_or_default()
    };
    condition.write(&mut bytes);
    if matches!(put.value, PutValue::Removal { .. } | PutValue::Amendment(_)) {
        put.value.write(&mut bytes);
    }
    u128::from_be_bytes(bytes_digest(bytes.as_slice()).0) as u64
}
