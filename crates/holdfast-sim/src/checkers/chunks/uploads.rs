//! *Uploads and parts are kept until they are closed, and then stay closed* (rule D9). Only one
//! client works on an upload, so it is known exactly what a read may show.

use std::collections::BTreeMap;

use holdfast_core::types::ids::{BucketId, UploadId};
use holdfast_core::wire::format::rows::decode_upload;
use holdfast_core::wire::request::{Answer, Request, UploadInfo, UploadPart, UploadState, UploadStep};

use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::truth::{EPOCH_MS, Truth, WriteIx};

/// The upload in a row, if its deadline passed before the run began. Such a row comes from a clock
/// that is more than seven days behind, when no two others could contradict it (rule S4). A node
/// with a right clock may abort the upload.
#[must_use]
pub fn born_expired(row: &[u8]) -> Option<UploadId> {
    let info = decode_upload(row).ok()?.info;
    (info.commit_deadline_ms < EPOCH_MS).then_some(info.id)
}

/// Whether a write is replaced, and none of its attempts may take effect late (rule D7).
#[must_use]
pub fn is_replaced_for_good(truth: &Truth, write: WriteIx) -> bool {
    let write = truth.write(write);
    write.replaced_us.is_some() && !write.abandoned
}

/// Checks a write that gets a new dot. A replaced object's chunks may be gone, so no completion may write it again
/// (rule D10).
#[must_use]
pub fn check_issue(truth: &Truth, write: WriteIx) -> Option<String> {
    let id = UploadId(truth.write(write).request.0);
    (truth.uploads.get(id).is_some() && is_replaced_for_good(truth, write))
        .then(|| format!("upload {id} is completed again after its object was replaced"))
}

/// Checks an upload and its parts. The read began at `asked_us`.
#[must_use]
pub fn check_read(
    truth: &Truth,
    id: UploadId,
    asked_us: u64,
    info: &UploadInfo,
    parts: &[UploadPart],
) -> Option<String> {
    let upload = truth.uploads.get(id)?;
    if info.state == UploadState::Open && upload.closed_us.is_some_and(|closed_us| closed_us < asked_us) {
        return Some(format!("upload {id} is open again"));
    }
    if info.state != UploadState::Open {
        return (upload.closing_us.is_none())
            .then(|| format!("upload {id} is {:?}, but no client closed it", info.state));
    }
    if !parts.windows(2).all(|pair| pair[0].number < pair[1].number) {
        return Some(format!("upload {id} shows parts out of order"));
    }
    for part in parts {
        let named = upload
            .parts
            .iter()
            .any(|known| known.part == part.part && known.number == part.number);
        if !named {
            return Some(format!(
                "upload {id} shows part {} as {}, which no client sent",
                part.number, part.part
            ));
        }
    }
    for known in &upload.parts {
        let kept = known.acked_us.is_some_and(|acked_us| acked_us < asked_us);
        // An attempt without a reply may take effect late, on top of a later one.
        let superseded = upload.parts.iter().any(|other| {
            let later = other.acked_us.is_none() || other.abandoned || other.invoked_us >= known.invoked_us;
            other.number == known.number && other.part != known.part && later
        });
        let shown = parts.iter().find(|part| part.number == known.number);
        if kept && !superseded && shown.is_none_or(|shown| shown.part != known.part) {
            return Some(format!("upload {id} lost part {}: it shows {shown:?}", known.number));
        }
    }
    None
}

/// Checks that an upload was not found. The read began at `asked_us`.
#[must_use]
pub fn check_missing(truth: &Truth, id: UploadId, asked_us: u64) -> Option<String> {
    let upload = truth.uploads.get(id)?;
    let opened = upload.created_us.is_some_and(|created_us| created_us < asked_us);
    (opened && upload.closing_us.is_none()).then(|| format!("upload {id} was not found, but no client closed it"))
}

/// Checks a page of open uploads that was requested at `asked_us`.
#[must_use]
pub fn check_list(
    truth: &Truth,
    bucket: BucketId,
    prefix: &str,
    after: &(String, Option<UploadId>),
    page: &[UploadInfo],
    more: bool,
    asked_us: u64,
) -> Option<String> {
    let place = |info: &UploadInfo| (info.key.clone(), Some(info.id));
    if !page.windows(2).all(|pair| place(&pair[0]) < place(&pair[1])) {
        return Some("a page of uploads is out of order".to_owned());
    }
    for info in page {
        let closed_us = truth.uploads.get(info.id).and_then(|upload| upload.closed_us);
        if closed_us.is_some_and(|closed_us| closed_us < asked_us) {
            return Some(format!("upload {} is listed after it was closed", info.id));
        }
    }
    let last = page.last().map(place);
    truth.uploads.all().find_map(|(id, upload)| {
        let key = truth.of(upload.key);
        let here = (key.place.key.clone(), Some(id));
        let opened = upload.created_us.is_some_and(|created_us| created_us < asked_us) && upload.closing_us.is_none();
        let in_range = key.place.bucket == bucket
            && here.0.starts_with(prefix)
            && is_after(&here, after)
            && (!more || last.as_ref().is_some_and(|last| here <= *last));
        let missing = opened && in_range && !page.iter().any(|info| info.id == id);
        missing.then(|| format!("open upload {id} of {:?} is not listed", here.0))
    })
}

/// If `after` has no id, it excludes every upload of the key.
fn is_after(here: &(String, Option<UploadId>), after: &(String, Option<UploadId>)) -> bool {
    here.0 > after.0 || (here.0 == after.0 && after.1.is_some() && here.1 > after.1)
}

/// How each upload was closed, as clients were told. In a strict bucket, an abort and a completion never both succeed
/// (rule C5).
#[derive(Default)]
pub(crate) struct Closings(BTreeMap<UploadId, UploadState>);

impl Closings {
    pub(crate) fn check_answer(&mut self, monitor: &mut Monitor, now_us: u64, request: &Request, answer: &Answer) {
        let Request::Upload(upload) = request else { return };
        let (id, state) = match (&upload.step, answer) {
            (UploadStep::Complete { id, .. }, Answer::Put(_)) => (id, UploadState::Completed),
            (UploadStep::Abort { id }, Answer::UploadAborted) => (id, UploadState::Aborted),
            _ => return,
        };
        let found = (*self.0.entry(*id).or_insert(state) != state)
            .then(|| format!("upload {id} is both completed and aborted"));
        monitor.report(now_us, Promise::UploadsKept, found);
    }
}
