//! Adapts the handlers that are built on `s3s` to the cluster client.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_core::{Stream, stream::BoxStream};
use futures_util::{TryStreamExt, stream};
use holdfast_core::bucket::Bucket;
use holdfast_core::content::{BodyForm, Manifest, StoredBody};
use holdfast_core::context::Context;
use holdfast_core::ids::{ObjectKey, RequestId, UploadId};
use holdfast_core::request::{
    GetOutcome, List, ListOutcome, PutOutcome, PutValue, ReadFault, UploadInfo, UploadPart, UploadStep, WantedBodies,
    WriteError,
};
use holdfast_node::client::{BodyReader, ChunkedWriter, ClusterClient};
pub use holdfast_node::client::{CreateBucket as NewBucket, DeleteBucketFault as DeleteBucketError};

use crate::checksum::{Algorithm, hex};
use crate::operations::{Backend, OperationError, WriteOptions};

pub type BucketRef = Arc<Bucket>;
pub type BodyStream = BoxStream<'static, Result<Bytes, ReadFault>>;
pub struct S3Objects(pub Arc<Backend>);
impl std::ops::Deref for S3Objects {
    type Target = ClusterClient;
    fn deref(&self) -> &ClusterClient {
        &self.0.client
    }
}
impl S3Objects {
    pub async fn put(&self, bucket: &Bucket, key: &str, put: PutObject) -> Result<PutOutcome, WriteError> {
        let options = WriteOptions {
            request: put.request,
            context: put.context,
            w: put.w,
            wait_all: put.wait_all,
        };
        self.0
            .object(bucket, key)
            .write(put.value, options)
            .await
            .map_err(|error| match error {
                OperationError::Write(error) => error,
                _ => unreachable!("a write fails as a write"),
            })
    }
    pub async fn get(&self, bucket: &Bucket, key: &str, get: GetObject) -> Result<GetOutcome, ReadFault> {
        self.0
            .object(bucket, key)
            .record(get.r, get.bodies)
            .await
            .map_err(|error| match error {
                OperationError::Read(fault) => fault,
                _ => unreachable!("a read fails as a read"),
            })
    }
    pub async fn list(&self, bucket: &Bucket, page: ListObjects) -> Result<ListOutcome, ReadFault> {
        self.0
            .client
            .list(List {
                settings: bucket.settings,
                prefix: page.prefix,
                delimiter: page.delimiter,
                after: page.after,
                count_max: page.count_max,
            })
            .await
    }
    pub fn write_body(&self, bucket: &Bucket, key: &str, purpose: BodyPurpose) -> ChunkedWriter {
        let owner = ObjectKey {
            bucket: bucket.settings.id,
            key: key.to_owned(),
        };
        match purpose {
            BodyPurpose::Object => ChunkedWriter::object(self, bucket.settings, owner),
            BodyPurpose::Part { .. } => ChunkedWriter::part(self, bucket.settings, owner),
        }
    }
    pub fn reader(&self, bucket: &Bucket, form: BodyForm, row: Bytes, range: Range<u64>) -> BodyReader {
        BodyReader::new(self, bucket.settings, form, &row, range)
    }
    pub fn read_body(&self, bucket: &Bucket, form: BodyForm, row: Bytes, range: Range<u64>) -> BodyStream {
        Box::pin(stream::unfold(
            self.reader(bucket, form, row, range),
            |mut reader| async { Some((reader.next().await?, reader)) },
        ))
    }
    pub fn manifest(&self, form: BodyForm, row: &Bytes) -> Option<Manifest> {
        holdfast_core::wire::rows::decode_manifest(row)
            .ok()
            .filter(|_| matches!(form, BodyForm::Manifest { .. }))
    }
    pub async fn create_upload(&self, bucket: &Bucket, key: &str, new: NewUpload) -> Result<UploadId, WriteError> {
        let id = UploadId(holdfast_node::random::unique_id());
        self.change_upload(self.0.object(bucket, key).upload(UploadStep::Create {
            id,
            headers: new.headers,
            initiator: new.initiator,
        }))
        .await?;
        Ok(id)
    }
    pub async fn put_part(&self, bucket: &Bucket, key: &str, id: UploadId, part: UploadPart) -> Result<(), WriteError> {
        self.change_upload(self.0.object(bucket, key).upload(UploadStep::PutPart { id, part }))
            .await
    }
    pub async fn abort_upload(&self, bucket: &Bucket, key: &str, id: UploadId) -> Result<(), WriteError> {
        self.change_upload(self.0.object(bucket, key).upload(UploadStep::Abort { id }))
            .await
    }
    pub async fn upload(
        &self,
        bucket: &Bucket,
        key: &str,
        id: UploadId,
    ) -> Result<(UploadInfo, Vec<UploadPart>), ReadFault> {
        self.read_upload(self.0.object(bucket, key).upload(UploadStep::Read { id }))
            .await
    }
    pub async fn complete_upload(
        &self,
        bucket: &Bucket,
        key: &str,
        id: UploadId,
        whole: CompleteUpload,
    ) -> Result<PutOutcome, WriteError> {
        self.0
            .client
            .complete_upload(
                id,
                self.0.object(bucket, key).upload(UploadStep::Complete {
                    id,
                    etag: whole.etag,
                    headers: whole.headers,
                    manifest: whole.manifest,
                }),
            )
            .await
    }
    pub async fn uploads(&self, bucket: &Bucket, page: ListUploads) -> Result<(Vec<UploadInfo>, bool), ReadFault> {
        self.list_uploads(bucket.settings, page.prefix, page.after, page.count_max)
            .await
    }
}
/// What a body is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BodyPurpose {
    /// An object written in one piece. A small one is stored in a row.
    Object,
    /// A part of a multipart upload. It is always stored in chunks, even if it is empty, because
    /// the object that it will belong to is not known yet.
    Part {
        /// The upload. Its commit deadline is also the body's.
        upload: UploadId,
    },
}

/// A write of one object.
#[derive(Clone, Debug)]
pub struct PutObject {
    /// Identifies the client's write, so that a retry is the same write (rule D7). Random if the
    /// client sent no id.
    pub request: RequestId,
    /// The causal context that the client sent. `None` replaces whatever versions there are.
    pub context: Option<Context>,
    pub value: PutValue,
    /// Homes that must have synced the write, if other than the bucket's W.
    pub w: Option<u8>,
    /// Wait for all homes, not just W.
    pub wait_all: bool,
}

/// A read of one object.
#[derive(Clone, Copy, Debug)]
pub struct GetObject {
    /// Homes to ask, if other than the bucket's R.
    pub r: Option<u8>,
    /// Which bodies to read with the record.
    pub bodies: WantedBodies,
}

/// Selects a page of keys.
#[derive(Clone, Debug, Default)]
pub struct ListObjects {
    /// Only keys with this prefix.
    pub prefix: String,
    /// Groups keys into common prefixes. Empty: no grouping.
    pub delimiter: String,
    /// Only entries after this one: the `next` of the page before. Empty: from the start.
    pub after: String,
    /// Most entries in the page.
    pub count_max: u32,
}

/// Selects a page of open uploads.
#[derive(Clone, Debug, Default)]
pub struct ListUploads {
    /// Only keys with this prefix.
    pub prefix: String,
    /// Only uploads after this key and id. Without an id, all uploads of the key are skipped.
    pub after: (String, Option<UploadId>),
    /// Most uploads in the page.
    pub count_max: u32,
}

/// A multipart upload to start.
#[derive(Clone, Debug, Default)]
pub struct NewUpload {
    /// Headers to store with the object, and the upload's `x-amz-checksum-algorithm` and
    /// `x-amz-checksum-type`, if the client chose them.
    pub headers: Vec<(String, String)>,
    /// Access key id of the client that starts it.
    pub initiator: String,
}

/// A multipart upload to complete.
#[derive(Clone, Debug)]
pub struct CompleteUpload {
    /// Identifies the client's write (rule D7).
    pub request: RequestId,
    /// ETag of the whole object.
    pub etag: String,
    /// Headers of the object, including the checksum of the whole.
    pub headers: Vec<(String, String)>,
    /// The chosen parts, in order.
    pub manifest: Manifest,
}

/// What is known about a body before it arrives, and its limits.
#[derive(Clone, Copy, Debug)]
pub struct IngestOptions {
    /// The length that the client announced.
    pub length: Option<u64>,
    /// Larger bodies are refused.
    pub bytes_max: u64,
    /// A checksum to compute besides MD5.
    pub checksum: Option<Algorithm>,
    /// How long the client may send nothing.
    pub idle_timeout: Duration,
}

/// A body that has arrived completely, but is not committed.
pub struct ReceivedBody {
    writer: ChunkedWriter,
    /// Length in bytes.
    pub bytes: u64,
    pub md5: [u8; 16],
    /// The checksum in base64, if one was requested.
    pub checksum: Option<String>,
}

/// Why a body was not received. Nothing of it is stored.
#[derive(Debug)]
pub enum IngestError<E> {
    /// The source failed, for instance because the client disconnected.
    Source(E),
    /// The body ended before its announced length.
    TooShort,
    /// The body continued beyond its announced length.
    TooLong,
    /// The body is larger than allowed.
    TooLarge,
    /// The client sent nothing for too long.
    Stalled,
    /// The body could not be written.
    Write(WriteError),
    /// The process is shutting down.
    ShuttingDown,
}

impl ReceivedBody {
    /// The ETag of an object written in one piece.
    #[must_use]
    pub fn etag(&self) -> String {
        hex(&self.md5)
    }

    /// Waits until the body is on disk, and returns what the commit needs.
    ///
    /// # Errors
    /// When too few homes could store it.
    pub async fn store(self) -> Result<StoredBody, WriteError> {
        self.writer.finish().await
    }
}

impl<E> From<OperationError> for IngestError<E> {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::WrongLength => Self::TooShort,
            OperationError::TooLarge { .. } => Self::TooLarge,
            OperationError::Stalled => Self::Stalled,
            OperationError::Write(error) => Self::Write(error),
            _ => Self::ShuttingDown,
        }
    }
}
pub fn receive_body<E: Send>(
    source: impl Stream<Item = Result<Bytes, E>> + Unpin + Send,
    writer: ChunkedWriter,
    options: IngestOptions,
) -> impl Future<Output = Result<ReceivedBody, IngestError<E>>> + Send {
    let algorithm = options
        .checksum
        .and_then(|known| holdfast_s3::checksum::Algorithm::from_header(known.header()));
    let declared = holdfast_s3::digests::DeclaredDigests {
        algorithm,
        ..Default::default()
    };
    async move {
        let received = crate::ingest::IncomingBody::new(source.map_err(IngestError::Source), options.length, declared)
            .receive(writer, options.idle_timeout)
            .await?;
        Ok(ReceivedBody {
            writer: received.writer,
            bytes: received.size,
            md5: holdfast_s3::checksum::from_hex(&received.etag).unwrap_or_default(),
            checksum: received.checksum.map(|checksum| checksum.value),
        })
    }
}
