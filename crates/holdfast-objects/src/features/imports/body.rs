//! Stores the body of a version from the source, in the same parts, and checks it (rule M8).
//!
//! An ETag need not be a digest: MinIO's SSE-KMS objects have others. So a body that does not match its ETag is read a
//! second time, and two equal reads are accepted.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_core::types::content::StoredBody;
use holdfast_digest::BodyHasher;
use holdfast_node::cluster::ChunkedWriter;
use holdfast_s3::encoding::binary::hex;
use holdfast_s3::encoding::headers::value;
use holdfast_s3::error::ErrorCode::{BadDigest, KmsNotFound};
use holdfast_s3::limits::PART_NUMBER_MAX;
use holdfast_s3::model::digests::DeclaredDigests;
use holdfast_s3::model::encryption::{Encryption, KMS_KEY_DEFAULT};
use holdfast_s3::model::multipart::etag_of_parts;
use holdfast_s3::remote::offset_and_size;
use http::header::CONTENT_RANGE;
use reqwest::Response;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::part_notes::{PartNotes, StoredPart, body_of_parts};
use super::source::{ImportError, ImportResult, Source};
use super::source_object::{SourceObject, SourceVersion};
use crate::backend::records::RecordRef;
use crate::encryption::object_key::BodyKey;
use crate::error::OperationError;
use crate::operations::ingest::{IncomingBody, ReceivedBody};

/// Larger bodies need a permit to be downloaded, so that an import leaves most body memory to clients.
const SMALL_BYTES_MAX: u64 = 1 << 20;
const PARTS_AT_ONCE: usize = 4;
/// The idle timeout of a download. It lets the remote client resume a stalled body, or fail naming the source.
const IDLE_TIMEOUT: Duration = Duration::from_secs(240);

/// A version whose chunks are stored and checked, but not committed.
pub(super) struct FetchedObject {
    pub(super) object: SourceObject,
    pub(super) body: StoredBody,
    pub(super) key: Option<Arc<BodyKey>>,
}

#[derive(Clone, Copy)]
pub(super) struct BodyCopy<'a> {
    pub(super) source: Source<'a>,
    pub(super) target: RecordRef<'a>,
    /// Counts the bytes as they arrive from the source.
    pub(super) bytes_read: &'a AtomicU64,
    pub(super) large_bodies: &'a Semaphore,
}

impl BodyCopy<'_> {
    /// Downloads and stores a version's body. `None` if the version is gone, or was replaced since it was listed.
    pub(super) async fn fetch(self, listed: &SourceVersion) -> ImportResult<Option<FetchedObject>> {
        let is_listed = |object: &SourceObject| object.version.summary.etag == listed.summary.etag;
        if listed.summary.etag.contains('-') {
            return match self.source.head(self.target.key, Some(&listed.id)).await? {
                Some(mut object) if is_listed(&object) => {
                    if object.tags.0.is_empty() {
                        object.tags = self.source.tags(self.target.key, &listed.id).await?;
                    }
                    Box::pin(self.fetch_parts(object)).await.map(Some)
                }
                _ => Ok(None),
            };
        }
        let _turn = self.turn(listed.summary.size).await;
        let got = self.source.get(self.target.key, &listed.id).await?;
        let Some((object, response)) = got.filter(|(object, _)| is_listed(object)) else {
            return Ok(None);
        };
        let key = self.new_key(&object).await?;
        let checksum = object.checksum.as_ref();
        let declared = DeclaredDigests {
            algorithm: checksum.map(|checksum| checksum.algorithm),
            checksum: checksum.map(|checksum| checksum.value.clone()),
            ..DeclaredDigests::default()
        };
        let RecordRef { backend, bucket, .. } = self.target;
        let writer = ChunkedWriter::object(&backend.client, bucket.settings, self.target.object_key());
        let size = object.version.summary.size;
        let received = self.receive(response, size, writer, key.clone(), declared).await?;
        let md5 = hex(&received.md5);
        if checksum.is_none() && !md5.eq_ignore_ascii_case(&object.version.summary.etag) {
            self.read_again(&object, &[(size, &md5)]).await?;
        }
        let body = received.writer.finish().await?;
        Ok(Some(FetchedObject { object, body, key }))
    }

    async fn fetch_parts(self, object: SourceObject) -> ImportResult<FetchedObject> {
        let summary = &object.version.summary;
        let count = summary.etag.rsplit('-').next().and_then(|count| count.parse().ok());
        let count = count.filter(|count| *count <= PART_NUMBER_MAX);
        let name = format!("{} {}", summary.version, summary.etag);
        let mut notes = PartNotes::load(self.target, &name, count.unwrap_or(1)).await?;
        let key = match notes.key_headers() {
            Some(headers) => BodyKey::stored(&self.target.backend.keyring, headers, None)
                .await?
                .map(Arc::new),
            None => self.new_key(&object).await?,
        };
        let noted = notes.take_parts();
        let part = |number| {
            let (noted, notes, object, key) = (noted.get(&number).cloned(), &notes, &object, key.clone());
            async move {
                if noted.is_some() {
                    return Ok(noted);
                }
                let part = self.fetch_part(object, number, None, key.clone()).await?;
                if let Some(part) = &part {
                    notes.add(part, key.as_deref()).await?;
                }
                ImportResult::Ok(part)
            }
        };
        let fetched = stream::iter(1..=count.unwrap_or(0)).map(part).buffered(PARTS_AT_ONCE);
        let (mut fetched, mut parts, mut end) = (fetched.boxed(), Vec::new(), 0);
        while let Some(part) = fetched.try_next().await?.flatten().filter(|part| part.offset == end) {
            end += part.size;
            parts.push(part);
        }
        drop(fetched);
        if parts.is_empty() || end < summary.size {
            // Fetches the rest as one part: some stores serve no parts, and MinIO refuses some if the upload had gaps.
            let rest = self
                .fetch_part(&object, parts.len() as u16 + 1, Some(end), key.clone())
                .await?;
            end += rest.as_ref().map_or(0, |rest| rest.size);
            parts.extend(rest);
        }
        // Delete the saved progress of the parts before verifying them, or a retry would reuse a corrupt part.
        notes.claim().await?;
        if end != summary.size {
            return Err(wrong_length());
        }
        if etag_of_parts(parts.iter().map(|part| part.md5.as_str())).as_ref() != Some(&summary.etag) {
            let _turn = self.turn(summary.size).await;
            let digests = Vec::from_iter(parts.iter().map(|part| (part.size, part.md5.as_str())));
            self.read_again(&object, &digests).await?;
        }
        let body = body_of_parts(parts, key.is_some());
        Ok(FetchedObject { object, body, key })
    }

    /// Stores part `number`, or all bytes from `rest_from` as that part. `None` if the source does not serve the part.
    async fn fetch_part(
        self,
        object: &SourceObject,
        number: u16,
        rest_from: Option<u64>,
        key: Option<Arc<BodyKey>>,
    ) -> ImportResult<Option<StoredPart>> {
        let SourceVersion { id, summary } = &object.version;
        let _turn = self.turn(summary.size).await;
        let mut call = self.source.same_object_call(self.target.key, id, &summary.etag);
        match rest_from {
            None => call.query.push(("partNumber", number.to_string())),
            Some(0) => {}
            Some(offset) => call.headers.push(("range", format!("bytes={offset}-"))),
        }
        let response = match self.source.send(&call).await {
            Err(error) if rest_from.is_none() && matches!(error.status().map(u16::from), Some(400 | 416 | 501)) => {
                return Ok(None);
            }
            sent => sent?,
        };
        let range = value(response.headers(), CONTENT_RANGE).and_then(|range| offset_and_size(&range));
        let range = range.or((rest_from == Some(0)).then_some((0, summary.size)));
        let Some((offset, size)) = range.filter(|(offset, _)| rest_from.is_none_or(|from| from == *offset)) else {
            return Ok(None);
        };
        let declared = DeclaredDigests {
            algorithm: object.checksum.as_ref().map(|checksum| checksum.algorithm),
            ..DeclaredDigests::default()
        };
        let RecordRef { backend, bucket, .. } = self.target;
        let writer = ChunkedWriter::copied_part(&backend.client, bucket.settings, self.target.object_key());
        let part = writer.upload_part().unwrap_or_default();
        let received = self.receive(response, size, writer, key.clone(), declared).await?;
        let mut checksums = Vec::new();
        received.checksum.iter().for_each(|sum| sum.store(&mut checksums));
        key.iter().for_each(|key| key.toggle_checksum(part, &mut checksums));
        let StoredBody::Chunked { commit_deadline_ms, .. } = received.writer.finish().await? else {
            unreachable!("the writer of a part stores chunks");
        };
        Ok(Some(StoredPart {
            id: part.0,
            number,
            offset,
            size,
            md5: hex(&received.md5),
            checksums,
            commit_deadline_ms,
        }))
    }

    async fn receive(
        self,
        response: Response,
        size: u64,
        writer: ChunkedWriter,
        key: Option<Arc<BodyKey>>,
        declared: DeclaredDigests,
    ) -> ImportResult<ReceivedBody> {
        let pieces = stream::try_unfold(response, |mut response| async move {
            let piece = response.chunk().await?;
            let length = piece.as_ref().map_or(0, |piece| piece.len() as u64);
            self.bytes_read.fetch_add(length, Ordering::Relaxed);
            ImportResult::Ok(piece.map(|piece| (piece, response)))
        });
        let body = IncomingBody {
            bytes_max: size,
            ..IncomingBody::new(pieces.boxed(), Some(size), declared)
        };
        let fits = |_| std::future::ready(Ok(()));
        let received = body.receive(writer, key, false, IDLE_TIMEOUT, fits).await;
        received.map_err(|error| match error {
            ImportError::Cluster(OperationError::Invalid(error)) if error.code == BadDigest => {
                ImportError::BadAnswer("sends a body that does not match its checksum".into())
            }
            ImportError::Cluster(OperationError::WrongLength | OperationError::TooLarge { .. }) => wrong_length(),
            error => error,
        })
    }

    /// Reads the body again, and compares the size and MD5 of each part.
    async fn read_again(self, object: &SourceObject, parts: &[(u64, &str)]) -> ImportResult<()> {
        let SourceVersion { id, summary } = &object.version;
        let call = self.source.same_object_call(self.target.key, id, &summary.etag);
        let (mut response, mut rest) = (self.source.send(&call).await?, bytes::Bytes::new());
        for &(mut left, md5) in parts {
            let mut hasher = BodyHasher::new(false);
            while left > 0 {
                if rest.is_empty() {
                    rest = response.chunk().await?.ok_or_else(wrong_length)?;
                }
                let piece = rest.split_to(rest.len().min(left.try_into().unwrap_or(usize::MAX)));
                left -= piece.len() as u64;
                hasher.update(&piece);
            }
            if hex(&hasher.finish().0) != md5 {
                let why = "sends a body that matches neither its ETag nor a second read";
                return Err(ImportError::BadAnswer(why.into()));
            }
        }
        Ok(())
    }

    /// Creates a body key if the source's object was encrypted: under the named key of the same name, or the default.
    async fn new_key(self, object: &SourceObject) -> ImportResult<Option<Arc<BodyKey>>> {
        match self.target.new_key(object.encryption.as_ref()).await {
            Err(OperationError::Invalid(error)) if error.code == KmsNotFound && object.encryption.is_some() => {
                let by_default = Encryption::NamedKey {
                    id: KMS_KEY_DEFAULT.to_owned(),
                    context: String::new(),
                };
                Ok(self.target.new_key(Some(&by_default)).await?)
            }
            key => Ok(key?),
        }
    }

    async fn turn(&self, size: u64) -> Option<SemaphorePermit<'_>> {
        if size > SMALL_BYTES_MAX {
            self.large_bodies.acquire().await.ok()
        } else {
            None
        }
    }
}

fn wrong_length() -> ImportError {
    ImportError::BadAnswer("sends a body of another length than it has announced".into())
}
