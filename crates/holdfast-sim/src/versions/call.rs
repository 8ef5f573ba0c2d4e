//! A request with all its attempts, and what it means for the true history.

use bytes::Bytes;
use holdfast_core::types::bucket::{Bucket, BucketSettings};
use holdfast_core::types::condition::{Etags, WriteCondition};
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::{ObjectKey, RequestId, VersionId};
use holdfast_core::types::lock::{LOCK_HEADER, Lock};
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::registry_change::BucketDeletion;
use holdfast_core::wire::request::{PutValue, Request, UploadStep};

use crate::checkers::versions::reads::Listing;
use crate::monitor::Monitor;
use crate::read_back::ReadBack;
use crate::truth::WrittenObject;
use crate::truth::versions::{Action, Expected, Fate, VersionWrite, VersionsTruth};

/// What the answer to a call is for.
pub(super) enum Task {
    /// A write or one of its first steps, with the steps that follow, last first.
    Write(Vec<Request>),
    /// Repeats a completion under a condition that never holds, so that a round can only report an earlier attempt.
    Repeat,
    Get,
    ReadBack(Box<ReadBack>),
    List(Listing),
    Count,
    /// Reads the bucket's row.
    Look(AfterLook),
    /// Creates the bucket, or changes its versioning.
    WriteRow(Box<Bucket>),
    /// Deletes the bucket. The flag says whether every member had synced its closing.
    Delete(Box<BucketDeletion>, bool),
}

pub(super) enum AfterLook {
    Nothing,
    ChangeVersioning,
    /// Sends a write again that was refused for its settings (rule V4).
    Commit(Box<Call>),
}

pub(super) struct Call {
    /// The number of its bucket.
    pub(super) bucket: usize,
    pub(super) what: Request,
    pub(super) task: Task,
    /// `None`: it is drawn with the first attempt.
    pub(super) id: Option<RequestId>,
    pub(super) begun_us: u64,
    pub(super) attempts: u32,
    /// The attempt in flight.
    pub(super) token: Option<ClientToken>,
    pub(super) may_have_changed: bool,
    /// The member or gateway that got the last attempt.
    pub(super) entrance: Option<usize>,
    /// The key and the position of this call in the history, if it writes an object.
    entry: Option<(ObjectKey, usize)>,
}

impl Call {
    pub(super) fn new(bucket: usize, what: Request, task: Task) -> Self {
        let id = match &what {
            // The write has the id of the upload, so that completing it twice is one write.
            Request::Upload(upload) => match upload.step {
                UploadStep::Complete { id, .. } => Some(RequestId(id.0)),
                _ => None,
            },
            _ => None,
        };
        Self {
            bucket,
            what,
            task,
            id,
            begun_us: 0,
            attempts: 0,
            token: None,
            may_have_changed: false,
            entrance: None,
            entry: None,
        }
    }

    /// The same write under the same request id, with other settings.
    pub(super) fn with_settings(mut self, settings: BucketSettings) -> Self {
        match &mut self.what {
            Request::Put(put) => put.settings = settings,
            Request::Upload(upload) => upload.settings = settings,
            _ => {}
        }
        Self { attempts: 0, ..self }
    }

    /// Notes the first attempt.
    pub(super) fn begin(&mut self, request: RequestId, now_us: u64, monitor: &mut Monitor) {
        self.begun_us = now_us;
        let (settings, key, (action, version), condition, is_round) = match (&self.task, &self.what) {
            (Task::Write(_), Request::Put(put)) => {
                let action = action_of(&put.settings, &put.value);
                (put.settings, &put.key, action, &put.condition, put.needs_round())
            }
            (Task::Write(_), Request::Upload(upload)) => {
                let UploadStep::Complete {
                    etag,
                    headers,
                    manifest,
                    condition,
                    ..
                } = &upload.step
                else {
                    return;
                };
                let value = PutValue::Object {
                    etag: etag.clone(),
                    headers: headers.clone(),
                    body: StoredBody::Chunked {
                        manifest: manifest.clone(),
                        commit_deadline_ms: 0,
                    },
                };
                let is_round = condition.is_some() || upload.settings.strict;
                (
                    upload.settings,
                    &upload.key,
                    action_of(&upload.settings, &value),
                    condition,
                    is_round,
                )
            }
            _ => return,
        };
        let history = truth(monitor).key(key);
        self.entry = Some((key.clone(), history.0.len()));
        history.0.push(VersionWrite {
            request,
            settings,
            action,
            expected: match condition.as_deref() {
                Some(WriteCondition {
                    if_match: Some(Etags::OneOf(etags)),
                    ..
                }) => Expected::Etag(etags.concat()),
                Some(_) => Expected::Absent,
                None => Expected::Anything,
            },
            is_round,
            version,
            begun_us: now_us,
            fate: Fate::Unknown,
            is_abandoned: false,
            ranks: std::collections::BTreeSet::new(),
            is_frozen: false,
            shown_us: None,
            is_forgotten: false,
        });
    }

    pub(super) const fn entry(&self) -> Option<&(ObjectKey, usize)> {
        self.entry.as_ref()
    }

    pub(super) fn write<'m>(&self, monitor: &'m mut Monitor) -> Option<&'m mut VersionWrite> {
        let (key, at) = self.entry.as_ref()?;
        truth(monitor).key(key).0.get_mut(*at)
    }
}

/// What a write does in a bucket with these settings, and to which version if that is known beforehand.
fn action_of(settings: &BucketSettings, value: &PutValue) -> (Action, Option<VersionId>) {
    let (null, made) = (
        Some(VersionId::NULL),
        (!settings.versioning.is_enabled()).then_some(VersionId::NULL),
    );
    match value {
        PutValue::Object { etag, headers, body } => {
            let (inline, manifest) = match body {
                StoredBody::Inline(bytes) => (bytes.clone(), None),
                StoredBody::Chunked { manifest, .. } => (Bytes::new(), Some(manifest.clone())),
            };
            let object = WrittenObject {
                deletion: false,
                size: body.size(),
                etag: etag.clone(),
                headers: headers.clone(),
                inline,
                manifest,
            };
            let lock = headers.iter().find(|(name, _)| name == LOCK_HEADER);
            (
                Action::Store(object, Lock::decode(lock.map(|(_, text)| text.as_str()))),
                made,
            )
        }
        PutValue::Deletion if settings.versioning.has_versions() => {
            (Action::Store(WrittenObject::deletion(), Lock::default()), made)
        }
        PutValue::Deletion => (
            Action::Remove {
                bypasses_governance: false,
            },
            null,
        ),
        // A round treats an expiry as an ordinary deletion.
        PutValue::Expiry if settings.strict => (
            Action::Remove {
                bypasses_governance: false,
            },
            null,
        ),
        PutValue::Expiry => (Action::Expire, null),
        &PutValue::Removal {
            version,
            bypasses_governance,
            ..
        } => (Action::Remove { bypasses_governance }, Some(version)),
        PutValue::Imported(_) => unreachable!("this workload has no bucket with a source"),
        PutValue::ExpiryMarker { above, .. } => (Action::Hide(*above), None),
        PutValue::Amendment(amendment) => (Action::Amend((**amendment).clone()), Some(amendment.version)),
    }
}

pub(super) fn truth(monitor: &mut Monitor) -> &mut VersionsTruth {
    monitor.versions.get_or_insert_default()
}
