//! Completes a multipart upload: checks the chosen parts, computes the object's ETag and checksum,
//! and writes the object.

use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::content::{Manifest, ManifestPart};
use holdfast_core::types::ids::{UploadId, VersionId};
use holdfast_core::types::sealed::sealed_bytes;
use holdfast_core::wire::request::{
    PutOutcome, ReadFault, UploadInfo, UploadPart, UploadState, UploadStep, WantedBodies, WriteError, WriteFault,
};
use holdfast_s3::configuration::notification::{EventContent, EventName};
use holdfast_s3::limits::PART_BYTES_MIN;
use holdfast_s3::model::checksum::{Checksum, HEADER_PREFIX, UploadChecksum};
use holdfast_s3::model::multipart::{CompletedPart, UploadCompletion, etag_of_parts};
use holdfast_s3::model::object_headers;

use crate::attributes::Attributes;
use crate::backend::hooks::WriteDemand;
use crate::encryption::object_key::WHOLE;
use crate::error::{BackendResult, OperationError};
use crate::names::versions::own_name;
use crate::operations::encryption::UnlockedUpload;
use crate::operations::write::after_refusal;
use crate::operations::{FoundObject, ObjectRef};
use crate::server::samples::SampledOperation;

/// The object that an upload has become.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CompletedObject {
    pub etag: String,
    pub checksum: Option<Checksum>,
    /// The new object's version id. `None` in a bucket that never had versioning.
    pub version: Option<VersionId>,
}

impl ObjectRef<'_> {
    /// Completes an upload from the chosen parts, if the client's claims of size and checksum are true. A repeated
    /// completion succeeds while that object exists, because the first response may have been lost.
    pub async fn complete_upload(self, id: UploadId, completion: &UploadCompletion) -> BackendResult<CompletedObject> {
        let upload = self.unlocked_upload(id).await?;
        let is_round = self.bucket.settings.strict || !completion.conditions.is_empty();
        match upload.info.state {
            UploadState::Open => self.complete_with(upload, completion).await,
            // Repeat the Paxos round: its receipt answers a retry even after the object was replaced (rule C8).
            UploadState::Completed if is_round => match self.complete_with(upload, completion).await {
                Err(error) if is_no_repetition(&error) => self.completed_before(id, completion).await,
                result => result,
            },
            UploadState::Completed => self.completed_before(id, completion).await,
            UploadState::Aborted => Err(OperationError::NoSuchUpload),
        }
    }

    async fn complete_with(
        self,
        mut upload: UnlockedUpload,
        completion: &UploadCompletion,
    ) -> BackendResult<CompletedObject> {
        let mut condition = self.s3_condition(completion.conditions.clone());
        if completion.requires_same_tags && upload.info.state == UploadState::Open {
            Box::pin(self.require_same_tags(&upload.info, condition.as_deref_mut())).await?;
        }
        choose(&mut upload, &completion.parts)?;
        let checksum = checksum_of(&upload.info, &upload.parts)?;
        check_claims(
            completion,
            upload.parts.iter().map(|part| part.size).sum(),
            checksum.as_ref(),
        )?;
        let PutOutcome { etag, version, .. } = self.write_parts(upload, checksum.as_ref(), condition).await?;
        let version = self.shown_version(version);
        Ok(CompletedObject {
            etag,
            checksum,
            version,
        })
    }

    /// Fails a multipart copy onto itself if the object's tags have changed since its upload began (rule J5).
    async fn require_same_tags(self, upload: &UploadInfo, condition: Option<&mut WriteCondition>) -> BackendResult<()> {
        let changed = self.changed_tags().await?;
        let found = self.get(WantedBodies::None).await?;
        let tags = changed.of(&found.sibling);
        // Require the right to read the object's tags, because the outcome reveals whether they equal the upload's.
        if let Some(caller) = self.caller.filter(|_| !tags.0.is_empty()) {
            self.require_reading(caller, &tags)?;
        }
        if tags != Attributes::new(&upload.headers).get() {
            return Err(OperationError::PreconditionFailed);
        }
        Self::guard_copied_tags(&found, condition);
        Ok(())
    }

    /// Completes an open upload for a client that declares no size or checksum of the whole object. An empty `chosen`
    /// means all parts. The object gets the upload's checksum if every part has it.
    pub async fn join_parts(
        self,
        id: UploadId,
        chosen: &[CompletedPart],
        condition: Option<Box<WriteCondition>>,
    ) -> BackendResult<PutOutcome> {
        let mut upload = self.unlocked_upload(id).await?;
        let is_round = self.bucket.settings.strict || condition.is_some();
        let may_be_repeated = is_round && upload.info.state == UploadState::Completed && !upload.parts.is_empty();
        if upload.info.state != UploadState::Open && !may_be_repeated {
            return Err(OperationError::NoSuchUpload);
        }
        if !chosen.is_empty() {
            choose(&mut upload, chosen)?;
        }
        let checksum = checksum_of(&upload.info, &upload.parts).unwrap_or(None);
        self.write_parts(upload, checksum.as_ref(), condition).await
    }

    async fn write_parts(
        self,
        upload: UnlockedUpload,
        checksum: Option<&Checksum>,
        condition: Option<Box<WriteCondition>>,
    ) -> BackendResult<PutOutcome> {
        let UnlockedUpload {
            info, mut parts, key, ..
        } = upload;
        let (_, all_but_last) = parts.split_last().ok_or(OperationError::NoParts)?;
        if let Some(&UploadPart { number, size, .. }) = all_but_last.iter().find(|part| part.size < PART_BYTES_MIN) {
            return Err(OperationError::PartTooSmall { number, size });
        }
        let UploadInfo {
            id, state, mut headers, ..
        } = info;
        headers.retain(|(name, _)| !name.starts_with(HEADER_PREFIX));
        if let Some(checksum) = checksum {
            checksum.store(&mut headers);
            headers = object_headers::sort_and_check(headers).map_err(OperationError::Invalid)?;
        }
        if let Some(key) = key {
            key.toggle_checksum(WHOLE, &mut headers);
            parts
                .iter_mut()
                .for_each(|part| key.toggle_checksum(part.part, &mut part.checksums));
        }
        let (size, is_sealed) = (
            parts.iter().map(|part| part.size).sum(),
            Attributes::new(&headers).is_sealed(),
        );
        let demand = match state {
            UploadState::Open => Some(WriteDemand::Completion(size)),
            // A repeated completion stores nothing, so it needs no room in a quota.
            UploadState::Completed | UploadState::Aborted => None,
        };
        let admission = self.before_write(Some(EventName::COMPLETE), demand).await?;
        let etag = etag_of_parts(parts.iter().map(|part| part.etag.as_str())).ok_or(ReadFault::Damaged)?;
        let parts = parts.into_iter().map(|part| ManifestPart {
            id: part.part,
            number: part.number,
            size: if is_sealed { sealed_bytes(part.size) } else { part.size },
            chunk_bytes: part.chunk_bytes,
            checksums: part.checksums,
        });
        let manifest = Manifest { parts: parts.collect() };
        let for_event = self.headers_for_event(&headers);
        let step = UploadStep::Complete {
            id,
            etag,
            headers,
            manifest,
            condition,
        };
        let samples = &self.backend.samples;
        let sample = samples.begin();
        let outcome = match self.complete_once(id, step.clone()).await {
            Err(OperationError::Write(refusal)) if refusal.fault == WriteFault::SettingsChanged => {
                let bucket = &self.changed_bucket(&refusal, None).await?;
                let written = ObjectRef { bucket, ..self }.complete_once(id, step).await;
                written.map_err(|error| after_refusal(&refusal, error))?
            }
            written => written?,
        };
        drop(admission);
        self.audit_put(&outcome, size);
        if let Some(started) = sample {
            samples.record_write(started, SampledOperation::Put, (self.bucket, self.key), &outcome);
        }
        let content = EventContent {
            size,
            etag: &outcome.etag,
            headers: &for_event,
        };
        self.after_write(
            EventName::COMPLETE,
            outcome.dot.tick,
            &own_name(outcome.version),
            Some(content),
        )
        .await?;
        Ok(outcome)
    }

    async fn complete_once(self, id: UploadId, mut step: UploadStep) -> BackendResult<PutOutcome> {
        if let UploadStep::Complete { headers, condition, .. } = &mut step {
            if condition.is_some() {
                self.unjudged().copy_first().await?;
            }
            self.finish_lock(headers).await?;
        }
        let record = self.unjudged();
        let pending = record.before_store(None, false).await?;
        let outcome = self.backend.client.complete_upload(id, record.upload(step)).await;
        record.after_store(pending, outcome).await
    }

    /// Looks for the result of an earlier completion. That is a version with an id or the null version, depending on
    /// the bucket's versioning at that time.
    async fn completed_before(self, id: UploadId, completion: &UploadCompletion) -> BackendResult<CompletedObject> {
        let etag = etag_of_parts(completion.parts.iter().map(|part| part.etag.as_str()));
        let etag = etag.ok_or(OperationError::NoSuchUpload)?;
        let own = (self.bucket.settings.versioning.has_versions()).then(|| VersionId::of_upload(id, &etag));
        for version in own.into_iter().chain([VersionId::NULL]) {
            let got = self.at(Some(version)).record(None, WantedBodies::None).await?;
            let Some(sibling) = got.record.visible().filter(|sibling| sibling.content.etag == etag) else {
                continue;
            };
            let mut found = FoundObject::new(&got, sibling);
            if Checksum::stored(&sibling.content.headers).is_some() {
                found = self.unlock(found).await?;
            }
            let checksum = Checksum::stored(&found.sibling.content.headers);
            check_claims(completion, sibling.content.size, checksum.as_ref())?;
            // Run the completion's hooks again, because the first attempt may have failed before they ran.
            self.unjudged().after_repeated_completion(version, sibling).await?;
            self.after_change(EventName::COMPLETE, version, sibling).await?;
            let version = self.shown_version(version);
            return Ok(CompletedObject {
                etag,
                checksum,
                version,
            });
        }
        Err(OperationError::NoSuchUpload)
    }
}

/// Whether the error says that the cluster remembers no completion with these parts.
const fn is_no_repetition(error: &OperationError) -> bool {
    matches!(
        error,
        OperationError::InvalidPart { .. }
            | OperationError::Write(WriteError {
                fault: WriteFault::NoSuchUpload | WriteFault::RequestIdReused,
                ..
            })
    )
}

/// Reduces the upload's parts to those that the client has chosen, and checks their order, ETags and checksums.
fn choose(upload: &mut UnlockedUpload, chosen: &[CompletedPart]) -> BackendResult<()> {
    if !chosen.is_sorted_by(|before, after| before.number < after.number) {
        return Err(OperationError::PartOrder);
    }
    let mut uploaded = std::mem::take(&mut upload.parts).into_iter();
    let find = |wanted: &CompletedPart| {
        let part = uploaded.find(|part| part.number == wanted.number).filter(|part| {
            let stored = Checksum::stored(&part.checksums);
            part.etag == wanted.etag
                && wanted
                    .checksums
                    .iter()
                    .all(|given| !upload.shows_checksums || Some(given) == stored.as_ref())
        });
        part.ok_or(OperationError::InvalidPart { number: wanted.number })
    };
    upload.parts = chosen.iter().map(find).collect::<BackendResult<_>>()?;
    Ok(())
}

fn checksum_of(upload: &UploadInfo, parts: &[UploadPart]) -> BackendResult<Option<Checksum>> {
    let Some(chosen) = UploadChecksum::stored(&upload.headers) else {
        return Ok(None);
    };
    let mut values = Vec::with_capacity(parts.len());
    for part in parts {
        let value = object_headers::get(&part.checksums, chosen.algorithm.header());
        let value = value.ok_or(OperationError::PartWithoutChecksum { number: part.number })?;
        values.push((value, part.size));
    }
    Ok(Some(chosen.of_parts(&values).ok_or(ReadFault::Damaged)?))
}

/// Compares the completed object's size and checksum with those that the client has declared.
fn check_claims(claims: &UploadCompletion, size: u64, checksum: Option<&Checksum>) -> BackendResult<()> {
    if claims.size.is_some_and(|given| given != size) {
        return Err(OperationError::WrongObjectSize { size });
    }
    let Some(given) = &claims.checksum else { return Ok(()) };
    match checksum.filter(|ours| ours.algorithm == given.algorithm) {
        None => Err(OperationError::OtherAlgorithm(given.algorithm)),
        // Accept a composite checksum without its suffix `-N`, because clients may omit the number of parts.
        Some(ours) if ours == given || ours.value.split('-').next() == Some(&given.value) => Ok(()),
        Some(_) => Err(OperationError::WrongObjectChecksum(given.algorithm)),
    }
}
