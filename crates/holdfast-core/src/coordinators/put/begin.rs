//! Begins a put: checks whether this node may coordinate it, and whether it is a retry of an earlier attempt.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::coordinators::CoordinatorStep;
use crate::coordinators::contents::{content_of, version_of};
use crate::coordinators::put::ask::{ask_those_up, is_sloppy};
use crate::coordinators::put::version::fixed_dot;
use crate::coordinators::put::{FanOut, OwnSibling, Phase, PutOp, PutRequest};
use crate::origin::Origin;
use crate::replica::disk::clock::BoundNotDurable;
use crate::replica::hints::Role;
use crate::replica::parts::Parts;
use crate::replica::rows::copies::LocalCopy;
use crate::replica::step::Step;
use crate::stand_ins::{StandIns, home_to_stand_for};
use crate::types::bucket::BucketSettings;
use crate::types::content::Content;
use crate::types::context::Context;
use crate::types::ids::{Dot, NodeId, RequestId, Tick, VersionId};
use crate::types::invariant::invariant;
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::quorum::{QuorumState, Tally};
use crate::wire::fault::{unavailable_write, unchanged, unknown};
use crate::wire::message::{MultipartRow, RecordCopy};
use crate::wire::request::{ClientRequest, Put, PutValue, Request, WriteFault};

/// A write that this node has received, but has not begun to coordinate.
pub(crate) struct IncomingPut {
    pub(crate) origin: Origin,
    pub(crate) request: RequestId,
    pub(crate) deadline_ms: u32,
    /// When the client sent the write, in Unix milliseconds. Its messages expire relative to this time (rule G2).
    pub(crate) content_ms: u64,
    pub(crate) put: Put,
    /// The rows of a multipart upload that must be stored atomically with this write.
    pub(crate) multipart: Vec<MultipartRow>,
    /// Whether another node may have begun this write, so that no error may claim that nothing has changed.
    pub(crate) may_have_begun: bool,
    /// The highest tick with which other homes may have stored this write. Zero if no other home had a go-ahead.
    pub(crate) granted_up_to: Tick,
    /// Whether the homes have refused the write, so that it must not be forwarded to them again.
    pub(crate) was_refused: bool,
}

impl IncomingPut {
    /// Extracts the put from a client's request. `None` if the request is not a put.
    pub(crate) fn of(origin: Origin, request: ClientRequest, content_ms: u64) -> Option<Self> {
        let Request::Put(put) = request.what else { return None };
        Some(Self {
            origin,
            request: request.request,
            deadline_ms: request.deadline_ms,
            content_ms,
            put,
            multipart: Vec::new(),
            may_have_begun: false,
            granted_up_to: origin.granted_up_to(),
            was_refused: false,
        })
    }

    /// The id of the object version that this write creates or changes.
    pub(crate) fn version(&self, step: &CoordinatorStep<'_>) -> VersionId {
        let Self { put, request, .. } = self;
        if step.is_planted(Planted::VersionIdIgnoresContent)
            && put.becomes_current()
            && put.settings.versioning.is_enabled()
        {
            return VersionId(request.0.max(1));
        }
        if step.is_planted(Planted::CopyGetsNewId)
            && matches!(&put.value, PutValue::Imported(imported) if !imported.version.is_null())
        {
            return VersionId(request.0.max(1));
        }
        version_of(put, *request, !self.multipart.is_empty())
    }

    /// The location of the record that the write changes: partition, bucket, key and version.
    pub(super) fn place(&self, step: &CoordinatorStep<'_>) -> Place {
        Place {
            version: self.version(step),
            ..step.buckets().place(&self.put.settings, &self.put.key)
        }
    }

    /// Converts the write back into a client's request.
    pub(crate) fn into_request(self) -> ClientRequest {
        ClientRequest {
            request: self.request,
            deadline_ms: self.deadline_ms,
            what: Request::Put(self.put),
        }
    }

    pub(super) fn refuse(&self, step: &mut CoordinatorStep<'_>, fault: WriteFault) -> NotBegun {
        let answer = if self.may_have_begun {
            unknown(fault)
        } else {
            unchanged(fault)
        };
        self.origin.answer(step, answer);
        NotBegun::Answered
    }
}

/// Why this node did not begin to coordinate a put.
pub(crate) enum NotBegun {
    /// Nothing is left to do: the client has been answered, or the go-ahead has expired.
    Answered,
    /// The put needs a tick above the bound on disk, so a higher bound must be synced first.
    Bound(BoundNotDurable, Tick),
    /// The put needs this tick, so the forwarding node must first grant a go-ahead that allows it.
    NoGoAhead(Tick),
    /// This node's copy cannot be read, so another home must coordinate.
    Damaged,
}

/// Asserts that routing has left only plain writes to a put.
fn assert_plain(step: &CoordinatorStep<'_>, put: &Put) {
    invariant!(
        step,
        !put.needs_round(),
        "rules C1, V6, V8: only a round decides a condition, an amendment or the removal of a locked version"
    );
    invariant!(
        step,
        !put.is_by_import() || put.settings.has_source() && !put.settings.sloppy,
        "rule M4: an import writes only to the homes of a bucket with a source"
    );
}

impl PutOp {
    /// Begins a write by writing this node's copy.
    /// [`Operation::start`](crate::wire::operation::Operation::start) asks the other homes.
    pub(crate) fn begin(step: &mut CoordinatorStep<'_>, incoming: &IncomingPut) -> Result<Box<Self>, NotBegun> {
        let IncomingPut {
            origin,
            request,
            deadline_ms,
            content_ms,
            put,
            multipart,
            ..
        } = incoming;
        assert_plain(step, put);
        let place = incoming.place(step);
        let settings = BucketSettings {
            w: put.w.unwrap_or(put.settings.w),
            ..put.settings
        };
        let (tally, stand_ins, role) = seat_nodes(step, &place, &settings, multipart);
        if tally.verdict() == QuorumState::Unreachable {
            return Err(incoming.refuse(step, unavailable_write(&tally)));
        }
        if step.disk().trust().is_condemned() {
            return Err(NotBegun::Damaged);
        }
        if origin.has_lapsed(step.now().mono_us) {
            // The go-ahead has expired, so drop the write. The forwarding node will send it to another home.
            return Err(NotBegun::Answered);
        }
        let (content, body) = content_of(put);
        if let Some(fault) = too_late(step, &content, *content_ms) {
            return Err(incoming.refuse(step, fault));
        }
        let is_deletion = content.is_deletion();
        if step.disk().is_full() && (!is_deletion || step.disk().refuses_deletions()) {
            return Err(incoming.refuse(step, WriteFault::DiskFull));
        }
        let before = step.hints().read_held(&place, &role).map_err(|_| NotBegun::Damaged)?;
        let id = match &put.value {
            PutValue::Imported(imported) => imported.sibling_request(),
            _ => *request,
        };
        let mut op = Box::new(Self {
            id: step.new_op(),
            request: PutRequest {
                origin: *origin,
                id,
                settings,
                may_have_begun: incoming.may_have_begun,
                is_blind: put.context.is_none() && !put.is_by_import(),
                is_expiry: put.expires_null() && !step.is_planted(Planted::ExpiryAtPresentTime),
                fixed_dot: fixed_dot(step, &put.value, *request).filter(|_| !put.expires_null()),
                marks_removal: settings.has_source()
                    && !put.is_by_import()
                    && !step.is_planted(Planted::RemovalUnmarked),
                becomes_current: put.becomes_current(),
                waits_for_all: put.wait_all,
                multipart: multipart.clone(),
                given: put.context.clone().unwrap_or_default(),
                content_ms: *content_ms,
                granted_up_to: incoming.granted_up_to,
                begun_us: step.now().mono_us,
                deadline_us: step.now().after_ms(u64::from(*deadline_ms)),
            },
            place,
            role,
            sibling: OwnSibling {
                request: id,
                dot: Dot {
                    actor: step.disk().identity().actor,
                    life: Tick(0),
                    tick: Tick(0),
                },
                content,
                body,
            },
            own_context: Context::new(),
            copy: RecordCopy::default(),
            clocks: Vec::new(),
            phase: Phase::Writing {
                fan_outs_above: 0,
                is_last_fan_out: false,
            },
            fan_out: FanOut::new(tally, stand_ins, step.now().mono_us),
            refusal: None,
            missed: None,
            above: Tick(0),
        });
        if matches!(put.value, PutValue::Imported(_)) {
            // An imported version has a fixed dot, so a retry is simply merged again (rule M2). It has a context only
            // in a demoted bucket, where it replaces what clients have written (rule M14).
            op.write_own(step, before, put.context.clone().unwrap_or_default())?;
        } else if op.place.version.is_null() {
            op.write_first(step, before, put.context.as_ref())?;
        } else {
            op.write_version(step, before)?;
        }
        Ok(op)
    }

    /// Writes this node's copy for the first fan-out, or continues an earlier attempt at the same
    /// request (rule D7).
    fn write_first(
        &mut self,
        step: &mut CoordinatorStep<'_>,
        before: Option<LocalCopy>,
        context: Option<&Context>,
    ) -> Result<(), NotBegun> {
        if let Some(nonce) = self.attempts_nonce(step) {
            self.sibling.request = self.request.id.with_nonce(nonce);
        }
        let earlier = before
            .as_ref()
            .and_then(|copy| copy.record.find_request(self.request.id))
            .cloned();
        // Every attempt at an expiry has the same dot, so the record itself shows that one has taken effect.
        let expired = (context.filter(|_| self.request.is_expiry))
            .map(|read| self.expiry_dot(step, read))
            .filter(|dot| before.as_ref().is_some_and(|copy| copy.record.context().covers(*dot)));
        let is_known =
            earlier.is_some() || expired.is_some() || step.rows().replaced_writes().find(self.request.id).is_some();
        if is_known && !step.disk().trust().is_confirmed() {
            // Fail the retry: this disk may be an old copy, so only other homes know the earlier attempt's outcome.
            self.fail(step, WriteFault::TimedOut { needed: 1, synced: 0 });
            return Err(NotBegun::Answered);
        }
        if !step.is_planted(Planted::RequestIdIgnored) {
            if let Some(earlier) = earlier {
                if self.request.granted_up_to == Tick(0) {
                    return self.carry_on(step, before.unwrap_or_default(), &earlier, context);
                }
                return self.write_above(step, before, &earlier, context);
            }
            if let Some(earlier) = step.rows().replaced_writes().find(self.request.id)
                && !step.is_planted(Planted::ReplacedWritesForgotten)
            {
                if !earlier.was(&self.place, &self.sibling.content) {
                    return self.refuse_reused(step);
                }
                let is_told = |copy: &LocalCopy| {
                    self.request.granted_up_to == Tick(0) && !(self.request.is_blind && copy.record.sibling_count() > 1)
                };
                let Some(before) = before.filter(is_told) else {
                    // Fail the retry, because this node cannot confirm what replaced the earlier attempt. The record is
                    // gone, or another home may have made unseen siblings, or siblings that this write should have
                    // replaced may be alive.
                    self.fail(step, WriteFault::TimedOut { needed: 1, synced: 0 });
                    return Err(NotBegun::Answered);
                };
                self.sibling.dot = earlier.dot;
                return self.settle(step, before, context);
            }
            if let Some(dot) = expired {
                self.sibling.dot = dot;
                return self.settle(step, before.unwrap_or_default(), context);
            }
        }
        let own = match (context, &before) {
            (Some(context), _) => context.clone(),
            (None, Some(copy)) => copy.record.context().clone(),
            (None, None) => Context::new(),
        };
        self.write_own(step, before, own)
    }
}

/// The homes and stand-ins of a write, and the role of this node among them.
pub(super) fn seat_nodes(
    step: &CoordinatorStep<'_>,
    place: &Place,
    settings: &BucketSettings,
    multipart: &[MultipartRow],
) -> (Tally, StandIns, Role) {
    let mut tally = step
        .buckets()
        .write_tally(place.partition, settings)
        .requiring(step.me())
        .counting_twice(step.is_planted(Planted::StandInCountsBesideHome));
    ask_those_up(step, &mut tally, is_sloppy(settings, multipart));
    let mut stand_ins = StandIns::default();
    if is_sloppy(settings, multipart) {
        let own: Vec<NodeId> = home_to_stand_for(step, &tally).into_iter().collect();
        stand_ins = StandIns::of(step, place.partition, &mut tally, &own);
    }
    let role = match stand_ins.owed_by(step.me()) {
        owed if owed.is_empty() => Role::Home,
        owed => Role::StandIn(owed),
    };
    (tally, stand_ins, role)
}

/// The error for a write that is so old that every home would refuse it. Either the commit deadline of its body has
/// passed, so its chunks may be gone (rule D10), or its messages would have expired (rule G2).
pub(crate) fn too_late(step: &CoordinatorStep<'_>, content: &Content, content_ms: u64) -> Option<WriteFault> {
    if content.is_past_commit(step.now().wall_ms) {
        return Some(WriteFault::CommitDeadlinePassed);
    }
    let timed_out = WriteFault::TimedOut { needed: 1, synced: 0 };
    step.is_outlived(content_ms).then_some(timed_out)
}
