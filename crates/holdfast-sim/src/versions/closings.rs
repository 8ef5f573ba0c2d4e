//! Races of an abort with a completion.

use holdfast_core::wire::request::{Request, Upload, UploadStep};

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
