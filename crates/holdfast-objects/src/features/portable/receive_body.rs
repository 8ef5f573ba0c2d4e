//! Stores the body of one received version, in the parts in which it arrives.
//!
//! **Invariant**: a part counts only after its length and its BLAKE3 hash have matched. The ETag is the sender's, so no
//! MD5 is computed.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_core::Stream;
use futures_util::StreamExt;
use holdfast_core::replication::ChainRanking;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::sealed::sealed_bytes;
use holdfast_core::wire::request::{ReadFault, WriteError, WriteFault};
use holdfast_node::cluster::{ChunkedWriter, Tenant};
use holdfast_s3::error::ErrorCode::RequestTimeout;
use holdfast_s3::error::S3Error;
use holdfast_s3::model::object_headers::sort_and_check;
use holdfast_s3::portable::{PortablePart, VersionFrame, VersionReceipt};
use tokio::sync::{OnceCell, SemaphorePermit, mpsc};

use super::copied_limits::has_copied_encryption;
use super::receive_checks::CheckedVersion;
use crate::attributes::StoredHeaders;
use crate::backend::configurations::BucketFeature;
use crate::backend::records::RecordRef;
use crate::encryption::blocks::BlockSealer;
use crate::encryption::object_key::{BodyKey, WHOLE, keep_key_id};
use crate::error::OperationError;
use crate::features::imports::part_notes::{PartNotes, StoredPart, body_of_parts};
use crate::operations::ingest::idle_timeout::IdleTimeout;

/// The most characters of the reason in a receipt, which may quote the sender's input.
const REASON_CHARS_MAX: usize = 500;

/// The state that the key writers of one received stream share.
pub(super) struct Reception {
    pub(super) is_replica: bool,
    pub(super) read_ms: Option<u64>,
    pub(super) ranking: ChainRanking,
    pub(super) tenant: Tenant,
    /// Set once the bucket's row says that it has encrypted objects, so that only one writer changes the row.
    pub(super) uses_encryption: OnceCell<()>,
    /// Set once the bucket's row says that it keeps leading slashes, so that only one writer changes the row.
    pub(super) keeps_slashes: OnceCell<()>,
}

/// The receipt of a version that was not stored.
pub(super) struct Unstored(pub(super) VersionReceipt);

pub(super) type ReceiveResult<T> = Result<T, Unstored>;

pub(super) fn refused(why: impl Into<String>) -> Unstored {
    let why: String = why.into();
    let why = format!("{why:.REASON_CHARS_MAX$}");
    Unstored(VersionReceipt::Refused { why })
}

pub(super) fn failed(why: impl Into<String>) -> Unstored {
    Unstored(VersionReceipt::Failed { why: why.into() })
}

impl From<OperationError> for Unstored {
    fn from(error: OperationError) -> Self {
        let is_contended = matches!(&error, OperationError::Write(it) if it.fault == WriteFault::Contended);
        let S3Error { code, message, .. } = error.into();
        if is_contended || code == RequestTimeout || code.status().is_server_error() {
            return failed(message);
        }
        refused(message)
    }
}

impl From<S3Error> for Unstored {
    fn from(error: S3Error) -> Self {
        OperationError::from(error).into()
    }
}

impl From<WriteError> for Unstored {
    fn from(error: WriteError) -> Self {
        OperationError::from(error).into()
    }
}

/// A queued frame, with the permit for the queue memory that it occupies.
pub(super) type QueuedFrame<'a> = (VersionFrame, Option<SemaphorePermit<'a>>);

/// The queue of received frames for one key.
pub(super) struct KeyFrames<'a> {
    queue: mpsc::UnboundedReceiver<QueuedFrame<'a>>,
    returned: Option<VersionFrame>,
}

impl<'a> KeyFrames<'a> {
    pub(super) const fn new(queue: mpsc::UnboundedReceiver<QueuedFrame<'a>>) -> Self {
        Self { queue, returned: None }
    }

    /// Consumes the header of the body's next part. Any other frame is left in the queue.
    async fn part(&mut self) -> ReceiveResult<Option<PortablePart>> {
        match self.next().await {
            Some(VersionFrame::Part(part)) => Ok(Some(part)),
            other @ (None | Some(VersionFrame::Version(_) | VersionFrame::Deletion(_))) => {
                self.returned = other;
                Ok(None)
            }
            other => Err(self.unexpected(other)),
        }
    }

    /// The receipt for a body with an unexpected frame. The frame is put back, as it may begin the next version.
    fn unexpected(&mut self, frame: Option<VersionFrame>) -> Unstored {
        self.returned = frame;
        match &self.returned {
            Some(VersionFrame::Failed(why)) => {
                failed(format!("The sender cannot read the body: {why:.REASON_CHARS_MAX$}"))
            }
            None | Some(VersionFrame::Version(_) | VersionFrame::Deletion(_)) => {
                failed("The body has ended early. Send it again.")
            }
            Some(_) => refused("The frames of the body are out of order, or differ from the length of their part."),
        }
    }
}

impl Stream for KeyFrames<'_> {
    type Item = VersionFrame;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<VersionFrame>> {
        match self.returned.take() {
            Some(frame) => Poll::Ready(Some(frame)),
            None => (self.queue.poll_recv(context)).map(|queued| queued.map(|(frame, _share)| frame)),
        }
    }
}

/// A body whose chunks are stored, and the headers that must be committed with it.
pub(super) struct UncommittedBody {
    pub(super) body: StoredBody,
    pub(super) headers: StoredHeaders,
}

pub(super) struct BodyReception<'a, 'q> {
    pub(super) target: RecordRef<'a>,
    pub(super) reception: &'a Reception,
    pub(super) version: &'a CheckedVersion,
    pub(super) frames: &'a mut KeyFrames<'q>,
}

impl BodyReception<'_, '_> {
    /// Stores the body that follows a version. If none does, the receipt counts the parts that are stored already.
    pub(super) async fn store(mut self) -> ReceiveResult<UncommittedBody> {
        let first = self.frames.part().await?;
        let (body, key) = match first {
            _ if self.version.has_parts() => Box::pin(self.store_parts(first)).await?,
            None => return Err(Unstored(VersionReceipt::NeedsBody { parts_held: 0 })),
            Some(part) => {
                self.version.check_part(&part, 0)?;
                let (RecordRef { backend, bucket, .. }, key) = (self.target, self.new_key().await?);
                let writer = ChunkedWriter::object(&backend.client, bucket.settings, self.target.object_key());
                (self.store_bytes(part.length, writer, key.as_deref()).await?, key)
            }
        };
        let mut headers = self.version.headers.clone();
        if let Some(key) = key {
            key.toggle_checksum(WHOLE, &mut headers);
            headers.extend_from_slice(&key.headers);
            headers = sort_and_check(headers)?;
        }
        Ok(UncommittedBody { body, headers })
    }

    async fn store_parts(&mut self, first: Option<PortablePart>) -> ReceiveResult<(StoredBody, Option<Arc<BodyKey>>)> {
        let CheckedVersion { facts, stamp, .. } = self.version;
        let count = facts.etag.rsplit('-').next().and_then(|count| count.parse().ok());
        let name = format!("{} {} {stamp}", facts.version, facts.etag);
        let mut notes = PartNotes::load(self.target, &name, count.unwrap_or(1)).await?;
        let key_headers = notes.key_headers().map(<[_]>::to_vec);
        let mut parts = notes.take_parts();
        let Some(mut part) = first else {
            let parts_held = count_consecutive(&parts);
            return Err(Unstored(VersionReceipt::NeedsBody { parts_held }));
        };
        let key = match key_headers {
            Some(headers) => (BodyKey::stored(&self.target.backend.keyring, &headers, None).await?).map(Arc::new),
            None => self.new_key().await?,
        };
        let (first_number, mut previous) = (part.number, 0);
        let mut end: u64 = parts.range(..part.number).map(|(_, held)| held.size).sum();
        loop {
            let checked = self.version.check_part(&part, previous)?;
            if end + checked.size > facts.size {
                notes.claim().await?;
                return Err(refused("The parts have more bytes than the version."));
            }
            if let Entry::Vacant(entry) = parts.entry(part.number) {
                let mut stored = self.store_part(&part, (end, checked.size), key.as_deref()).await?;
                (checked.key_id.into_iter()).for_each(|id| keep_key_id(&mut stored.checksums, id));
                // The last part is never saved for resuming, so that a sender always has a part left to commit with.
                if !part.is_last {
                    notes.add(&stored, key.as_deref()).await?;
                }
                entry.insert(stored);
            } else {
                self.skip_bytes().await?;
            }
            (previous, end) = (part.number, end + checked.size);
            if part.is_last {
                break;
            }
            part = self
                .frames
                .part()
                .await?
                .ok_or_else(|| failed("The body lacks its last part. Send it again."))?;
        }
        notes.claim().await?;
        if parts.values().map(|part| part.size).sum::<u64>() == facts.size {
            let is_sealed = key.is_some() || self.version.is_sealed;
            return Ok((body_of_parts(parts.into_values().collect(), is_sealed), key));
        }
        // The sender has skipped parts that we held earlier, but that have expired or were used by another request.
        if first_number > 1 {
            return Err(Unstored(VersionReceipt::NeedsBody { parts_held: 0 }));
        }
        Err(refused("The parts do not add up to the size of the version."))
    }

    async fn store_part(
        &mut self,
        part: &PortablePart,
        (offset, size): (u64, u64),
        key: Option<&BodyKey>,
    ) -> ReceiveResult<StoredPart> {
        let RecordRef { backend, bucket, .. } = self.target;
        let writer = ChunkedWriter::copied_part(&backend.client, bucket.settings, self.target.object_key());
        let (id, mut checksums) = (writer.upload_part().unwrap_or_default(), part.checksums.clone());
        key.iter().for_each(|key| key.toggle_checksum(id, &mut checksums));
        let StoredBody::Chunked { commit_deadline_ms, .. } = self.store_bytes(part.length, writer, key).await? else {
            return Err(OperationError::from(ReadFault::Damaged).into());
        };
        Ok(StoredPart {
            id: id.0,
            number: part.number,
            offset,
            size,
            md5: String::new(),
            checksums,
            commit_deadline_ms,
        })
    }

    /// Stores the data frames of one part, and verifies the hash that ends the part.
    async fn store_bytes(
        &mut self,
        length: u64,
        writer: ChunkedWriter,
        key: Option<&BodyKey>,
    ) -> ReceiveResult<StoredBody> {
        let mut writer = writer.charged_to(self.reception.tenant);
        let stored_length = if key.is_some() { sealed_bytes(length) } else { length };
        writer.begin(Some(stored_length)).await?;
        let mut sealer = key.map(|key| Box::new(BlockSealer::new(key, writer.upload_part().unwrap_or(WHOLE))));
        let mut timeout = IdleTimeout::new(self.target.backend.body_idle_timeout, writer.is_memory_wanted());
        let (mut hasher, mut left) = (Box::new(blake3::Hasher::new()), length);
        loop {
            let mut data = match timeout.next(self.frames).await.map_err(OperationError::from)? {
                Some(VersionFrame::Data(data)) if data.len() as u64 <= left => data,
                Some(VersionFrame::PartEnd(hash)) if left == 0 && hasher.finalize() == hash => break,
                Some(VersionFrame::PartEnd(_)) if left == 0 => {
                    return Err(failed(
                        "A part does not match its hash, so it was damaged. Send it again.",
                    ));
                }
                other => return Err(self.frames.unexpected(other)),
            };
            left -= data.len() as u64;
            timeout.took(data.len() as u64);
            hasher.update(&data);
            let Some(sealer) = &mut sealer else {
                writer.write(data).await?;
                continue;
            };
            while let Some(block) = sealer.next(&mut data) {
                writer.write(block).await?;
            }
        }
        if let Some(sealer) = &mut sealer {
            writer.write(sealer.flush()).await?;
        }
        Ok(writer.finish().await?)
    }

    /// Discards the data of a part that an earlier request has stored.
    async fn skip_bytes(&mut self) -> ReceiveResult<()> {
        loop {
            match self.frames.next().await {
                Some(VersionFrame::Data(_)) => {}
                Some(VersionFrame::PartEnd(_)) => return Ok(()),
                other => return Err(self.frames.unexpected(other)),
            }
        }
    }

    /// Creates the body's encryption key, if any. A replica applies its bucket's rules, but a restore does not.
    async fn new_key(&self) -> ReceiveResult<Option<Arc<BodyKey>>> {
        let (RecordRef { backend, bucket, .. }, version) = (self.target, self.version);
        let mut encryption = version.encryption.clone();
        if self.reception.is_replica && version.is_sealed {
            if !Box::pin(has_copied_encryption(backend, bucket)).await? {
                self.target.admit_customer_key().await?;
            }
        } else if self.reception.is_replica && encryption.is_none() {
            encryption = self.target.default_encryption().await?;
        }
        if encryption.is_some() || version.is_sealed {
            let record = || Box::pin(backend.use_feature(bucket, BucketFeature::Encryption));
            self.reception.uses_encryption.get_or_try_init(record).await?;
        }
        let Some(encryption) = encryption else { return Ok(None) };
        let key = Box::pin(BodyKey::new(&backend.keyring, &encryption, &self.target.object_key())).await?;
        Ok(Some(Arc::new(key)))
    }
}

/// How many of the stored parts are contiguous from the body's first byte.
fn count_consecutive(parts: &BTreeMap<u16, StoredPart>) -> u16 {
    let mut end = 0;
    let follows = |part: &&StoredPart| std::mem::replace(&mut end, part.offset + part.size) == part.offset;
    parts.values().take_while(follows).count() as u16
}
