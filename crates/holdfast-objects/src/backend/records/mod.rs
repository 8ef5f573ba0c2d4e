//! Reads and writes the record of one key, and its uploads, as they are stored.
//!
//! Nothing here authorizes a client, charges a quota or queues an event. The modules that do so need records
//! themselves, and `operations` puts the steps together. `side_records.rs` has the changed tags and ACLs of buckets
//! that do not amend their objects yet. The `*_store` hooks are called here, so that no write can bypass them.

mod body_key;
mod destruction;
pub(crate) mod documents;
pub(crate) mod side_records;

use std::sync::Arc;

use futures_util::FutureExt;
use holdfast_core::types::amendment::Amendment;
use holdfast_core::types::bucket::{Bucket, BucketSettings, Conflict, Versioning};
use holdfast_core::types::condition::{Unmet, WriteCondition};
use holdfast_core::types::context::Context;
use holdfast_core::types::ids::{ObjectKey, RequestId, UploadId, VersionId};
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::types::sealed::plain_bytes;
use holdfast_core::wire::request::{
    Get, GetOutcome, Put, PutOutcome, PutValue, ReadFault, ReadGap, Upload, UploadInfo, UploadPart, UploadStep,
    WantedBodies, WriteError, WriteFault,
};
use holdfast_node::clock::shown_date_ms;
use holdfast_s3::configuration::notification::EventName;
use holdfast_s3::error::ErrorCode::InternalError;
use holdfast_s3::model::versions::VersionName;

use super::hooks::PendingStore;
use super::{Backend, UploadOrigin};
use crate::attributes::Attributes;
use crate::error::{BackendResult, OperationError};
use crate::names::request_id;
use crate::names::versions::{id_of, own_name, record_name, sibling_name};
use crate::server::samples::SampledOperation;

/// The options of a put or a deletion.
#[derive(Clone, Debug)]
pub struct WriteOptions {
    /// The write's request id. A retry with the same id counts as the same write (rule D7).
    pub request: RequestId,
    /// The context of the siblings to replace. `None` replaces all that the cluster finds.
    pub context: Option<Context>,
    /// How many homes must have synced the write. `None`: the bucket's W.
    pub w: Option<u8>,
    /// Wait for all homes, not just W.
    pub wait_all: bool,
    /// What must be true of the object that is replaced.
    pub condition: Option<Box<WriteCondition>>,
    /// The id of the write that must have made the replaced object. It needs a `condition`, to get a round (rule J4).
    pub if_write: Option<Box<str>>,
    /// The notification event that the write emits for the new object.
    pub event: EventName,
    /// Whether the client has asked to bypass governance retention. The removal checks whether it has that right.
    pub asks_bypass: bool,
}

impl Default for WriteOptions {
    /// The options of a plain put with a random request id, so a retry counts as a new write.
    fn default() -> Self {
        Self {
            request: request_id::random(),
            context: None,
            w: None,
            wait_all: false,
            condition: None,
            if_write: None,
            event: EventName::PUT,
            asks_bypass: false,
        }
    }
}

/// A handle for reading and writing the record of one key, which need not exist.
#[derive(Clone, Copy)]
pub(crate) struct RecordRef<'a> {
    pub(crate) backend: &'a Backend,
    pub(crate) bucket: &'a Bucket,
    pub(crate) key: &'a str,
    /// The version that reads return. `None`: the current one.
    pub(crate) version: Option<VersionId>,
    /// The name of `version`, if a client has named it.
    pub(crate) name: Option<&'a VersionName>,
    /// The time at which [`Self::read_for_client`] sees the key. `None`: now.
    pub(crate) past_ms: Option<u64>,
}

/// The version that a request names. Without versioning, the null version is simply the object.
pub(crate) fn named_version(bucket: &Bucket, version: Option<VersionId>) -> Option<VersionId> {
    shown_version(bucket, version?)
}

/// The version id to report to clients, or `None` in a bucket that never had versioning. A non-null id is reported even
/// then, because it means that versioning was enabled while the request ran.
pub(crate) fn shown_version(bucket: &Bucket, version: VersionId) -> Option<VersionId> {
    (bucket.settings.versioning.has_versions() || !version.is_null()).then_some(version)
}

/// Whether a version name is reported to clients: always, except `null` in a bucket that never had versioning.
pub(crate) fn is_shown(bucket: &Bucket, name: &VersionName) -> bool {
    bucket.settings.versioning.has_versions() || !name.is_null()
}

/// Maps a write's result to whether its condition has held. Other errors are passed on.
fn is_met(written: BackendResult<PutOutcome>) -> BackendResult<bool> {
    match written {
        Err(
            OperationError::NoSuchKey(_)
            | OperationError::Write(WriteError {
                fault: WriteFault::Unmet(_),
                ..
            }),
        ) => Ok(false),
        written => written.map(|_| true),
    }
}

impl Backend {
    /// Returns a copy of the bucket with versioning suspended, if this server's cached row may be stale and versioning may
    /// have been enabled since (rule V4). Reads with that copy find the current version. With versioning off, they would
    /// read only the null version, and miss acknowledged writes.
    pub(crate) fn with_possible_versions(&self, bucket: &Bucket) -> Option<Arc<Bucket>> {
        let may_be_enabled = bucket.settings.versioning == Versioning::Off && bucket.conflict != Conflict::Siblings;
        (may_be_enabled && !bucket.settings.is_importing() && self.client.uses_unconfirmed_rows()).then(|| {
            let mut assumed = bucket.clone();
            assumed.settings.versioning = Versioning::Suspended;
            Arc::new(assumed)
        })
    }

    /// The bucket's settings for all pages of a streamed listing. They are fixed when the stream opens, because it keeps
    /// its stale bucket row even after [`Self::with_possible_versions`] has gone back to returning `None`.
    #[must_use]
    pub fn settings_for_listing(&self, bucket: &Bucket) -> BucketSettings {
        let assumed = self.with_possible_versions(bucket);
        assumed.map_or(bucket.settings, |assumed| assumed.settings)
    }

    /// Looks up the client-visible name of a version by its id. `None` for an imported version that no longer exists.
    pub async fn version_name(&self, bucket: &str, key: &str, id: VersionId) -> BackendResult<Option<VersionName>> {
        if !id.is_foreign() {
            return Ok(Some(own_name(id)));
        }
        let Some(bucket) = self.client.bucket(bucket).await? else {
            return Ok(None);
        };
        let record = RecordRef::new(self, &bucket, key).at(Some(id));
        Ok(record_name(&record.read(None, WantedBodies::None).await?.record))
    }
}

impl<'a> RecordRef<'a> {
    pub(crate) const fn new(backend: &'a Backend, bucket: &'a Bucket, key: &'a str) -> Self {
        Self {
            backend,
            bucket,
            key,
            version: None,
            name: None,
            past_ms: None,
        }
    }

    pub(crate) const fn as_of(self, past_ms: Option<u64>) -> Self {
        Self { past_ms, ..self }
    }

    pub(crate) fn at(self, version: Option<VersionId>) -> Self {
        let version = named_version(self.bucket, version);
        Self {
            version,
            name: None,
            ..self
        }
    }

    pub(crate) fn named(self, name: Option<&'a VersionName>) -> Self {
        let name = name.filter(|name| is_shown(self.bucket, name));
        Self {
            version: name.map(id_of),
            name,
            ..self
        }
    }

    /// Repeats a read with R = 1 if it has reached too few homes. A plain write that only counts or describes what it
    /// replaces must not fail in a minority (promise P2).
    pub(crate) async fn or_any_copy(self, read: BackendResult<GetOutcome>) -> BackendResult<GetOutcome> {
        match read {
            Err(OperationError::Read(ReadFault::Unavailable { .. })) if !self.bucket.settings.has_source() => {
                Box::pin(self.read(Some(1), WantedBodies::None)).await
            }
            read => read,
        }
    }

    pub(crate) async fn read(self, r: Option<u8>, bodies: WantedBodies) -> BackendResult<GetOutcome> {
        let (settings, key) = (self.bucket.settings, self.object_key());
        let sample = self.backend.samples.begin();
        let got = self
            .backend
            .client
            .get(Get {
                settings,
                key,
                r,
                bodies,
                version: self.version,
            })
            .await?;
        if let Some(started) = sample {
            self.backend.samples.record_read(started, (self.bucket, self.key), &got);
        }
        Ok(got)
    }

    /// Reads the record that a client must see. During an import, that may be the source's (rule M6).
    pub(crate) async fn read_for_client(self, r: Option<u8>, bodies: WantedBodies) -> BackendResult<GetOutcome> {
        if let Some(at_ms) = self.past_ms {
            return self.backend.hooks.read_past(self, at_ms, r, bodies).await;
        }
        if self.bucket.settings.is_importing() {
            return self.backend.hooks.read_on_miss(self, r, bodies).await;
        }
        let assumed = self.backend.with_possible_versions(self.bucket);
        let bucket = assumed.as_deref().unwrap_or(self.bucket);
        RecordRef { bucket, ..self }.read(r, bodies).await
    }

    /// During an import, copies the key from the source now, for a request whose outcome depends on the object.
    pub(crate) async fn copy_first(self) -> BackendResult<()> {
        if self.bucket.settings.is_importing() {
            self.backend.hooks.fetch_on_miss(self).await?;
        }
        Ok(())
    }

    /// Reads every write that was acknowledged before the call, unless the `ReadGap` is not empty (rule M11). It asks
    /// all members, so try [`Self::read`] first for one known write. It returns all siblings' bodies, or none.
    pub(crate) async fn read_whole(self, bodies: WantedBodies) -> BackendResult<(GetOutcome, ReadGap)> {
        Ok(self.backend.client.whole_get(self.as_get(bodies)).await?)
    }

    /// Reads whatever the running members have of the key, with all bodies. Only backups may use this (rule M11).
    pub(crate) async fn salvage(self) -> BackendResult<GetOutcome> {
        Ok(self.backend.client.salvage_get(self.as_get(WantedBodies::All)).await?)
    }

    fn as_get(self, bodies: WantedBodies) -> Get {
        Get {
            settings: self.bucket.settings,
            key: self.object_key(),
            r: None,
            bodies,
            version: self.version,
        }
    }

    /// Writes what a client or an import asks for. A job's own deletions go through `destruction.rs` instead.
    pub(crate) fn write(
        self,
        value: PutValue,
        options: WriteOptions,
    ) -> impl Future<Output = BackendResult<PutOutcome>> {
        self.send(value, options, false)
    }

    async fn send(self, value: PutValue, options: WriteOptions, has_evidence: bool) -> BackendResult<PutOutcome> {
        if !has_evidence && matches!(value, PutValue::Expiry | PutValue::ExpiryMarker { .. }) {
            return Err(InternalError.because("An expiry needs a confirmed read.").into());
        }
        if self.bucket.settings.versioning == Versioning::Locked {
            self.refuse_early_unlock(&value).boxed().await?;
        }
        let operation = match value {
            PutValue::Object { .. } | PutValue::Amendment(_) => SampledOperation::Put,
            _ => SampledOperation::Delete,
        };
        let pending = self.before_store(Some(&value), has_evidence).await?;
        let put = Put {
            settings: self.bucket.settings,
            key: self.object_key(),
            context: options.context,
            value,
            w: options.w,
            wait_all: options.wait_all,
            condition: options.condition,
        };
        let samples = &self.backend.samples;
        let sample = samples.begin();
        let outcome = self.backend.client.put(options.request, put).await;
        let outcome = self.after_store(pending, outcome).await?;
        if let Some(started) = sample {
            samples.record_write(started, operation, (self.bucket, self.key), &outcome);
        }
        Ok(outcome)
    }

    /// Runs the hook that must precede every write to the homes. `value` is `None` for the completion of an upload.
    pub(crate) async fn before_store(
        self,
        value: Option<&PutValue>,
        by_job: bool,
    ) -> BackendResult<Option<Box<dyn PendingStore>>> {
        match self.backend.hooks.before_store(self, value, by_job) {
            Some(hook) => hook.await.map(Some),
            None => Ok(None),
        }
    }

    /// Runs the hooks that must follow every write to the homes, also one that has failed.
    pub(crate) async fn after_store(
        self,
        pending: Option<Box<dyn PendingStore>>,
        outcome: Result<PutOutcome, WriteError>,
    ) -> BackendResult<PutOutcome> {
        let outcome = outcome.map_err(|error| self.write_failed(error));
        if let Some(pending) = pending {
            pending.end(self, &outcome).await?;
        }
        let outcome = outcome?;
        self.backend.hooks.after_store(self)?;
        Ok(outcome)
    }

    pub(crate) async fn after_repeated_completion(self, version: VersionId, sibling: &Sibling) -> BackendResult<()> {
        match self.backend.hooks.after_repeated_completion(self, version, sibling.dot) {
            Some(hook) => hook.await,
            None => Ok(()),
        }
    }

    /// Changes a sibling's tags, ACL or lock in place. Returns false if the sibling is gone.
    pub(crate) async fn amend(self, amendment: Amendment) -> BackendResult<bool> {
        let value = PutValue::Amendment(Box::new(amendment));
        match self.write(value, WriteOptions::default()).await {
            Err(OperationError::NoSuchKey(_)) => Ok(false),
            written => written.map(|_| true),
        }
    }

    /// Converts the error of a write, and names the key if the object that its condition needs is missing.
    pub(crate) fn write_failed(self, error: WriteError) -> OperationError {
        match error.fault {
            WriteFault::Unmet(Unmet::NoObject) => OperationError::NoSuchKey(self.key.to_owned()),
            _ => OperationError::Write(error),
        }
    }

    /// Reads a multipart upload in any state, and all its parts by number.
    pub(crate) async fn read_upload(self, id: UploadId) -> BackendResult<(UploadInfo, Vec<UploadPart>)> {
        let request = self.upload(UploadStep::Read { id });
        let (upload, mut parts) = self.backend.client.read_upload(request).await?;
        if Attributes::new(&upload.headers).is_sealed() {
            parts.iter_mut().for_each(|part| part.size = plain_bytes(part.size));
        }
        Ok((upload, parts))
    }

    /// Who began a multipart upload, and with which headers. A server reads that once, and not for each part.
    pub(crate) async fn upload_origin(self, id: UploadId) -> BackendResult<Arc<UploadOrigin>> {
        let (key, cache) = (self.object_key(), &self.backend.upload_origins);
        match cache.get(id, &key) {
            Some(origin) => Ok(origin),
            None => Ok(cache.keep(key, self.read_upload(id).await?.0)),
        }
    }

    pub(crate) async fn change_upload(self, step: UploadStep) -> BackendResult<()> {
        Ok(self.backend.client.change_upload(self.upload(step)).await?)
    }

    pub(crate) fn upload(self, step: UploadStep) -> Upload {
        let (settings, key) = (self.bucket.settings, self.object_key());
        Upload { settings, key, step }
    }

    /// The error for a read of this key or version that has found no object, or a delete marker.
    pub(crate) fn absence(self, record: &Record) -> OperationError {
        let key = self.key.to_owned();
        match (record.shown(), self.version) {
            (Some(marker), named) if marker.content.is_marker() => OperationError::DeleteMarker {
                key,
                version: sibling_name(record.version(), marker).to_string(),
                modified_ms: shown_date_ms(marker.modified_ms()),
                is_named: named.is_some(),
            },
            (_, Some(version)) => OperationError::NoSuchVersion {
                key,
                version: self.name.map_or_else(|| version.to_string(), VersionName::to_string),
            },
            (_, None) => OperationError::NoSuchKey(key),
        }
    }

    pub(crate) fn object_key(self) -> ObjectKey {
        ObjectKey {
            bucket: self.bucket.settings.id,
            key: self.key.to_owned(),
        }
    }
}
