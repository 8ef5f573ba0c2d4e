//! Multipart uploads: create, add a part, list the parts, abort. `complete.rs` completes them.

mod complete;

pub use complete::CompletedObject;

use bytes::Bytes;
use futures_core::Stream;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::UploadId;
use holdfast_core::wire::request::{UploadInfo, UploadPart, UploadState, UploadStep};
use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::ChunkedWriter;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::model::checksum::UploadChecksum;
use holdfast_s3::model::multipart::UploadName;
use holdfast_s3::model::object_headers::sort_and_check;

use super::ObjectRef;
use super::encryption::UnlockedUpload;
use crate::access::rights::Ruling;
use crate::access::{self, Caller, WantedAction};
use crate::backend::hooks::WriteDemand;
use crate::error::{BackendResult, OperationError};
use crate::operations::ingest::{IncomingBody, ReceivedBody};

/// One page of the parts of an open multipart upload.
#[derive(Clone, Debug)]
pub struct PartPage {
    pub upload: UploadInfo,
    pub parts: Vec<UploadPart>,
    /// The number of the last part on this page of an upload's parts, if another page follows.
    pub next: Option<u16>,
}

impl ObjectRef<'_> {
    /// Starts an upload. `headers` will be stored with the object.
    pub async fn create_upload(
        self,
        initiator: String,
        mut headers: Vec<(String, String)>,
        checksum: Option<UploadChecksum>,
    ) -> BackendResult<UploadName> {
        self.backend.require_addressable(self.bucket, self.key).await?;
        if let Some(checksum) = checksum {
            checksum.store(&mut headers);
        }
        if let Some(caller) = self.caller {
            // Pace new uploads: each open one slows every measurement of a quota, and costs its client nothing.
            Box::pin(self.backend.fairness.costly.pace_write(caller.tenant())).await;
        }
        let _admission = self.before_write(None, Some(WriteDemand::Upload)).await?;
        let id = self.new_upload_id(&mut headers).await?;
        let headers = sort_and_check(headers)?;
        self.unjudged()
            .change_upload(UploadStep::Create { id, headers, initiator })
            .await?;
        Ok(UploadName { id: id.0, checksum })
    }

    /// Adds a part to an upload, or replaces the part of this number.
    pub async fn put_part<S, E>(
        self,
        upload: UploadName,
        number: u16,
        mut body: IncomingBody<S>,
    ) -> Result<UploadPart, E>
    where
        S: Stream<Item = Result<Bytes, E>> + Unpin,
        E: From<OperationError>,
    {
        if let Some(chosen) = upload.checksum {
            let given = *body.declared.algorithm.get_or_insert(chosen.algorithm);
            if given != chosen.algorithm {
                return Err(OperationError::OtherAlgorithm(given).into());
            }
        }
        let fits = move |size| {
            let upload = UploadId(upload.id);
            self.before_body(WriteDemand::Part { upload, number, size })
        };
        fits(body.length.unwrap_or(0)).await?;
        let key = self
            .stored_key(&self.upload_encryption(UploadId(upload.id)).await?)
            .await?;
        let writer = ChunkedWriter::part(&self.backend.client, self.bucket.settings, self.unjudged().object_key());
        let writer = writer.charged_to(self.tenant());
        let received = body
            .receive(writer, key, false, self.backend.body_idle_timeout, fits)
            .await?;
        Ok(self.commit_part(UploadId(upload.id), number, received).await?)
    }

    async fn commit_part(self, id: UploadId, number: u16, received: ReceivedBody) -> BackendResult<UploadPart> {
        let (upload, size) = (id, received.size);
        let _admission = self
            .before_write(None, Some(WriteDemand::Part { upload, number, size }))
            .await?;
        let StoredBody::Chunked { manifest, .. } = received.writer.finish().await? else {
            unreachable!("the writer of a part stores chunks");
        };
        let mut part = UploadPart {
            number,
            part: manifest.parts[0].id,
            size: received.size,
            chunk_bytes: manifest.parts[0].chunk_bytes,
            etag: received.etag,
            checksums: Vec::new(),
            modified_ms: 0,
        };
        if let Some(checksum) = received.checksum {
            checksum.store(&mut part.checksums);
        }
        let mut stored = UploadPart {
            size: manifest.parts[0].size,
            ..part.clone()
        };
        if let Some(key) = received.key {
            key.toggle_checksum(stored.part, &mut stored.checksums);
        }
        self.unjudged()
            .change_upload(UploadStep::PutPart { id, part: stored })
            .await?;
        // Report our own time for the part, because the coordinator does not return the time that it stores.
        part.modified_ms = unix_ms();
        Ok(part)
    }

    /// Reads a multipart upload in any state, and all its parts by number.
    pub async fn read_upload(self, id: UploadId) -> BackendResult<(UploadInfo, Vec<UploadPart>)> {
        self.unjudged().read_upload(id).await
    }

    /// At most 1,000 parts of an open upload, with numbers above `after`.
    pub async fn list_parts(self, id: UploadId, after: u32, count_max: u32) -> BackendResult<PartPage> {
        let UnlockedUpload {
            info: upload,
            parts: all,
            ..
        } = self.unlocked_upload(id).await?;
        if upload.state != UploadState::Open {
            return Err(OperationError::NoSuchUpload);
        }
        let mut rest = all.into_iter().filter(|part| u32::from(part.number) > after);
        let parts: Vec<_> = rest.by_ref().take(count_max.min(PAGE_ENTRIES_MAX) as usize).collect();
        let next = rest.next().and(parts.last()).map(|part| part.number);
        Ok(PartPage { upload, parts, next })
    }

    /// Keeps an unsigned client, or one with only the bucket ACL's grant `WRITE`, from using another client's upload.
    pub async fn require_own_upload(
        self,
        caller: &Caller,
        wanted: WantedAction<'_>,
        id: UploadId,
    ) -> BackendResult<()> {
        let Self { backend, bucket, .. } = self;
        let facts = access::write_facts(backend, caller, Some(bucket), wanted).await?;
        let wanted = wanted.knowing(facts.as_deref());
        let is_confined = caller.principal.is_empty()
            || (bucket.access.ownership.acl.is_some()
                && access::rule(backend, caller, &bucket.name, Some(bucket), wanted)? == Ruling::OwnObjectsOnly);
        if !is_confined {
            return Ok(());
        }
        let upload = Box::pin(self.unjudged().upload_origin(id)).await?;
        // Also accept the key's id as the initiator, because release 0.2.0 has stored that even for a user.
        if upload.initiator == caller.initiator() || upload.initiator == caller.principal {
            return Ok(());
        }
        Err(caller
            .denied(&bucket.name, wanted)
            .followed_by(": another client has begun this upload"))
    }

    pub async fn abort_upload(self, id: UploadId) -> BackendResult<()> {
        self.unjudged().change_upload(UploadStep::Abort { id }).await
    }

    /// Aborts an upload if it began in the Unix second `initiated_s`. That time never changes, so a read suffices.
    pub async fn abort_upload_begun_at(self, id: UploadId, initiated_s: u64) -> BackendResult<()> {
        let (upload, _) = self.unjudged().read_upload(id).await?;
        if upload.state == UploadState::Open && upload.created_ms / 1_000 != initiated_s {
            return Err(OperationError::PreconditionFailed);
        }
        self.abort_upload(id).await
    }
}
