//! Closes an upload together with a write of its key: a completion, or an abort in a strict bucket.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::anti_entropy::read_repair::ReadRepairOp;
use crate::coordinators::CoordinatorStep;
use crate::coordinators::put::IncomingPut;
use crate::coordinators::round::Intent;
use crate::coordinators::upload::{Goal, RECHECK_MS, UploadOp};
use crate::replica::parts::Parts;
use crate::replica::rows::multipart::upload_row;
use crate::replica::step::Step;
use crate::types::condition::WriteCondition;
use crate::types::content::StoredBody;
use crate::types::ids::RequestId;
use crate::types::invariant::invariant;
use crate::types::place::Place;
use crate::types::quorum::Vote;
use crate::types::storage::Space;
use crate::wire::load::Load;
use crate::wire::message::Message;
use crate::wire::operation::{Progress, RESEND_MS};
use crate::wire::request::{Put, PutValue, UploadInfo, UploadState, WantedBodies, WriteFault};

impl UploadOp {
    /// The write that completes the upload, or `None` if this operation is not a completion.
    fn completion(&self, step: &CoordinatorStep<'_>, mut info: UploadInfo) -> Option<IncomingPut> {
        let Goal::Complete {
            etag,
            headers,
            manifest,
            condition,
        } = &self.goal
        else {
            return None;
        };
        info.state = UploadState::Completed;
        let body = StoredBody::Chunked {
            manifest: manifest.clone(),
            commit_deadline_ms: info.commit_deadline_ms,
        };
        let value = PutValue::Object {
            etag: etag.clone(),
            headers: headers.clone(),
            body,
        };
        Some(self.closing(step, &info, value, condition.clone()))
    }

    /// The place of the record that the completion writes.
    fn completed_place(&self, step: &CoordinatorStep<'_>) -> Place {
        let completion = self.info().and_then(|info| self.completion(step, info));
        self.place
            .of_version(completion.map(|put| put.version(step)).unwrap_or_default())
    }

    /// Puts the object and closes the upload in one batch.
    pub(super) fn complete(&self, step: &mut CoordinatorStep<'_>, info: UploadInfo) -> Progress {
        invariant!(
            step,
            info.state == UploadState::Open || info.state == UploadState::Completed && self.was_completed,
            "rules D9, D10: no completion follows an abort, and a repeated one first looks for its object"
        );
        let Some(incoming) = self.completion(step, info) else {
            return Progress::Done;
        };
        if self.was_completed && incoming.put.needs_round() {
            step.begin_round_write(incoming, Intent::RepeatCompletion);
        } else {
            step.begin_put(incoming);
        }
        Progress::Done
    }

    /// Aborts an upload in a strict bucket by a round, so that a racing completion cannot succeed too (rule C5).
    pub(super) fn abort_by_round(&self, step: &mut CoordinatorStep<'_>, mut info: UploadInfo) -> Progress {
        info.state = UploadState::Aborted;
        let incoming = self.closing(step, &info, PutValue::Deletion, None);
        step.begin_round_write(incoming, Intent::AbortUpload);
        Progress::Done
    }

    /// The write that closes the upload. Its request id is the upload id, so closing twice is one write (rule D7).
    fn closing(
        &self,
        step: &CoordinatorStep<'_>,
        closed: &UploadInfo,
        value: PutValue,
        condition: Option<Box<WriteCondition>>,
    ) -> IncomingPut {
        IncomingPut {
            origin: self.origin,
            request: RequestId(self.upload.0),
            deadline_ms: (self.deadline_us.saturating_sub(step.now().mono_us) / 1000) as u32,
            content_ms: self.content_ms,
            put: Put {
                settings: self.settings,
                key: self.place.object_key(),
                context: None,
                value,
                w: None,
                wait_all: false,
                condition,
            },
            multipart: alloc::vec![upload_row(&self.place, closed)],
            may_have_begun: self.was_completed,
            granted_up_to: self.origin.granted_up_to(),
            was_refused: false,
        }
    }

    /// Whether a completion must first notify R homes. An older upload may have been completed a commit span ago, even
    /// if R homes show it as open, and its body would then get a second sibling. A garbage collection that runs without
    /// this node reaches one of the notified homes (rule X1).
    pub(super) fn must_announce(&self, step: &CoordinatorStep<'_>, info: &UploadInfo) -> bool {
        let is_young = info.created_ms.abs_diff(step.now().wall_ms) < step.config().commit_span_ms() / 3;
        self.announced_ms.is_none() && !is_young
    }

    /// Handles a repeated completion by starting a read repair, which shows whether the upload's object still exists:
    /// the homes that reported the completion have the object or its replacement. An existing object's write is
    /// continued. A replaced object's chunks may be gone, so no sibling may name them again (rule D10).
    pub(super) fn check_completion(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.was_completed = true;
        let place = self.completed_place(step);
        ReadRepairOp::spawn(step.anti_entropy_mut(), &place);
        Progress::Until(step.now().after_ms(RECHECK_MS).min(self.deadline_us))
    }

    pub(super) const fn awaits_repair(&self) -> bool {
        self.was_completed && self.object.is_none()
    }

    pub(super) fn recheck_completion(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let place = self.completed_place(step);
        if step.anti_entropy_mut().is_being_repaired(&place) {
            return Progress::Until(step.now().after_ms(RECHECK_MS).min(self.deadline_us));
        }
        if let Some(suspended) = step.await_rows(Load::row(Space::Rows, &place.row_key())) {
            return suspended;
        }
        let needs_round = self.settings.strict || matches!(self.goal, Goal::Complete { condition: Some(_), .. });
        match self.info() {
            Some(info) if needs_round => self.complete(step, info),
            // The repair may have missed the homes that have the object, or have replaced it, so R homes decide.
            Some(_) => {
                let own = step.rows().read_copy(&place).ok().flatten();
                self.object = Some(own.map(|copy| copy.record).unwrap_or_default());
                self.holds_object = self.has_found_object();
                self.ask_anew(step)
            }
            None => self.fail(step, WriteFault::NoSuchUpload),
        }
    }

    pub(super) fn read_of_object(&self, step: &CoordinatorStep<'_>) -> Message {
        Message::Read {
            op: self.id,
            place: self.completed_place(step),
            known: None,
            bodies: WantedBodies::None,
            to_merge: false,
            versions: None,
        }
    }

    fn has_found_object(&self) -> bool {
        (self.object.as_ref()).is_some_and(|object| object.find_request(RequestId(self.upload.0)).is_some())
    }

    /// Decides a repeated completion once R homes have shown their records. An unacknowledged completion may lie on one
    /// home alone, so its object is gone only if a home that knows of the completion lacks it, too.
    pub(super) fn complete_unless_replaced(&mut self, step: &mut CoordinatorStep<'_>, info: UploadInfo) -> Progress {
        let has_vote = |vote| self.completed_on.iter().any(|home| self.tally.get(*home) == Some(vote));
        match self.has_found_object() {
            true if self.holds_object => self.complete(step, info),
            false if has_vote(Vote::Yes) => self.fail(step, WriteFault::NoSuchUpload),
            false if has_vote(Vote::Asked) => Progress::Until(step.now().after_ms(RESEND_MS).min(self.deadline_us)),
            // This home lacks the object's dot and would issue a second one, so another home must continue the write.
            _ => {
                let (needed, reached, down) = (1, 0, Vec::new());
                self.fail(step, WriteFault::Unavailable { needed, reached, down })
            }
        }
    }
}
