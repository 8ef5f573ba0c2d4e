//! Races of an abort with a completion. *In a strict bucket only one of them succeeds* (rule C5).

use std::collections::BTreeMap;

use holdfast_core::types::ids::UploadId;
use holdfast_core::wire::request::{Answer, Request, Upload, UploadState, UploadStep};

use super::call::{Call, Task};

/// The abort that may race with this call, if that completes an upload in a strict bucket.
pub(super) fn rival_abort(call: &Call) -> Option<Call> {
    let (Task::Write(_), Request::Upload(upload)) = (&call.task, &call.what) else {
        return None;
    };
    let (&UploadStep::Complete { id, .. }, true) = (&upload.step, upload.settings.strict) else {
        return None;
    };
    let abort = Upload {
        step: UploadStep::Abort { id },
        ..upload.clone()
    };
    Some(Call::new(call.bucket, Request::Upload(abort), Task::Write(Vec::new())))
}

/// How each upload was closed, as clients were told.
#[derive(Default)]
pub(super) struct Closings(BTreeMap<UploadId, UploadState>);

impl Closings {
    pub(super) fn check_answer(&mut self, request: &Request, answer: &Answer) -> Option<String> {
        let Request::Upload(upload) = request else { return None };
        let (id, state) = match (&upload.step, answer) {
            (UploadStep::Complete { id, .. }, Answer::Put(_)) => (id, UploadState::Completed),
            (UploadStep::Abort { id }, Answer::UploadAborted) => (id, UploadState::Aborted),
            _ => return None,
        };
        (*self.0.entry(*id).or_insert(state) != state).then(|| format!("upload {id} is both completed and aborted"))
    }
}
