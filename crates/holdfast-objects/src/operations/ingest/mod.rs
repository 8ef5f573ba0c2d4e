//! Receives the body of a write: hashes it, writes it, and compares it with its declared digests.
//!
//! Each piece goes to a [`ChunkedWriter`] as the same reference-counted bytes that came from the
//! socket. The digests are computed on the way ([`hashing`]).
//!
//! **Invariants.** Dropping a body at any point abandons it, also when the client disconnects.
//! Nothing is committed before the whole body has been verified. Memory is bounded: two batches for
//! hashing, and what the writer holds. The writer of a large body reserves both before the first
//! byte is read, so a client that waits for `100 Continue` learns of a `503` before it sends
//! anything. A body that the writer spills to disk has no reservation, so it is hashed in place, without batches.

mod hashing;
pub(crate) mod idle_timeout;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_core::Stream;
use holdfast_core::types::content::INLINE_BYTES_MAX;
use holdfast_core::types::sealed::sealed_bytes;
use holdfast_core::wire::request::{StateChange, WriteError, WriteFault};
use holdfast_node::cluster::ChunkedWriter;
use holdfast_s3::encoding::binary::hex;
use holdfast_s3::limits::BODY_BYTES_MAX;
use holdfast_s3::model::checksum::Checksum;
use holdfast_s3::model::digests::DeclaredDigests;

use crate::encryption::blocks::BlockSealer;
use crate::encryption::object_key::{BodyKey, WHOLE};
use crate::error::OperationError;
use hashing::{Hashing, InPlace, Offloaded};
use idle_timeout::{IdleTimeout, SlowClient};

/// Bodies up to this size are hashed in place: a thread switch costs more than hashing 64 KiB.
const IN_PLACE_BYTES_MAX: u64 = 64 * 1024;

/// A body of unknown length is checked against quotas each time it has grown by this much.
const QUOTA_CHECK_BYTES: u64 = 8 << 20;

/// A request's body that has yet to arrive, with the length and the digests that the client has declared.
pub struct IncomingBody<S> {
    pub source: S,
    /// The length that the client announced.
    pub length: Option<u64>,
    /// The size above which the body is refused.
    pub bytes_max: u64,
    pub declared: DeclaredDigests,
    /// Asks the source, once it has ended, for the checksum that came in a trailer.
    pub trailing_checksum: fn(&mut S) -> Option<String>,
    /// Places the chunks so that this node is a home of all of them, if possible.
    pub prefer_local: bool,
    /// Lets the body spill to disk while memory is short. The source must buffer no more than its connection does.
    pub may_spill: bool,
}

/// A body that has arrived completely and matches its declared digests, but is not committed.
pub struct ReceivedBody {
    pub(crate) writer: ChunkedWriter,
    pub size: u64,
    pub(crate) key: Option<Arc<BodyKey>>,
    /// The body's ETag: its MD5 in hex, or a keyed hash of that if its encryption hides digests.
    pub etag: String,
    pub(crate) md5: [u8; 16],
    /// The body's SHA-256, if the caller of `receive` has asked for it.
    pub(crate) sha256: Option<[u8; 32]>,
    pub checksum: Option<Checksum>,
}

impl<S> IncomingBody<S> {
    /// Describes an incoming body of at most 5 GiB, without a trailing checksum.
    pub fn new(source: S, length: Option<u64>, declared: DeclaredDigests) -> Self {
        Self {
            source,
            length,
            bytes_max: BODY_BYTES_MAX,
            declared,
            trailing_checksum: |_| None,
            prefer_local: false,
            may_spill: false,
        }
    }

    /// Receives the body into `writer`, encrypted if there is a key. The client may send nothing for `idle_timeout`.
    /// `fits` refuses a size that a quota has no room for.
    pub(crate) async fn receive<E, F>(
        mut self,
        mut writer: ChunkedWriter,
        key: Option<Arc<BodyKey>>,
        wants_sha256: bool,
        idle_timeout: Duration,
        fits: impl Fn(u64) -> F,
    ) -> Result<ReceivedBody, E>
    where
        S: Stream<Item = Result<Bytes, E>> + Unpin,
        E: From<OperationError>,
        F: Future<Output = Result<(), OperationError>>,
    {
        let Self { length, bytes_max, .. } = self;
        let stored = |plain| if key.is_some() { sealed_bytes(plain) } else { plain };
        match length {
            Some(length) if length > bytes_max => return Err(OperationError::TooLarge { bytes_max }.into()),
            Some(length) if self.prefer_local => writer.prefer_local_part(stored(length)),
            _ => {}
        }
        if self.may_spill {
            writer.allow_spilling();
        }
        let stored_max = stored(length.unwrap_or(bytes_max));
        if stored_max > INLINE_BYTES_MAX as u64 {
            writer.begin(Some(stored_max)).await.map_err(OperationError::Write)?;
        }
        let mut sealer = key
            .as_ref()
            .map(|key| Box::new(BlockSealer::new(key, writer.upload_part().unwrap_or(WHOLE))));
        let mut hashing = Hashing::Small(InPlace::new(&self.declared, wants_sha256));
        let mut idle_timeout = IdleTimeout::new(idle_timeout, writer.is_memory_wanted());
        let mut size = 0_u64;
        while let Some(piece) = idle_timeout
            .next(&mut self.source)
            .await
            .map_err(OperationError::from)?
        {
            let mut piece = piece?;
            if piece.is_empty() {
                continue;
            }
            size += piece.len() as u64;
            idle_timeout.took(piece.len() as u64);
            if size > bytes_max {
                return Err(OperationError::TooLarge { bytes_max }.into());
            }
            if length.is_some_and(|length| size > length) {
                return Err(OperationError::WrongLength.into());
            }
            if length.is_none() && size % QUOTA_CHECK_BYTES < piece.len() as u64 {
                Box::pin(fits(size)).await?;
            }
            let is_spilled = writer.spill_if_slow().await;
            idle_timeout.set_can_spill(writer.can_spill());
            hashing = match hashing {
                Hashing::Small(mut hashes) if is_spilled || size <= IN_PLACE_BYTES_MAX => {
                    hashes.update(&piece);
                    Hashing::Small(hashes)
                }
                Hashing::Small(hashes) => Hashing::Large(Offloaded::new(hashes).take(piece.clone()).await?),
                Hashing::Large(offloaded) if is_spilled => {
                    Hashing::Small(offloaded.take(piece.clone()).await?.drain().await?)
                }
                Hashing::Large(offloaded) => Hashing::Large(offloaded.take(piece.clone()).await?),
            };
            while let Some(bytes) = match &mut sealer {
                Some(sealer) => sealer.next(&mut piece),
                None => Some(std::mem::take(&mut piece)).filter(|piece| !piece.is_empty()),
            } {
                writer.write(bytes).await.map_err(OperationError::Write)?;
            }
        }
        if let Some(sealer) = &mut sealer {
            writer.write(sealer.flush()).await.map_err(OperationError::Write)?;
        }
        if length.is_some_and(|length| size < length) {
            return Err(OperationError::WrongLength.into());
        }
        let digests = match hashing {
            Hashing::Small(hashes) => hashes.finish(),
            Hashing::Large(offloaded) => offloaded.drain().await?.finish(),
        };
        self.declared.checksum = (self.trailing_checksum)(&mut self.source).or(self.declared.checksum);
        self.declared.verify(&digests).map_err(OperationError::Invalid)?;
        Ok(ReceivedBody {
            writer,
            size,
            etag: key
                .as_ref()
                .map_or_else(|| hex(&digests.md5), |key| key.etag(&digests.md5)),
            key,
            md5: digests.md5,
            sha256: digests.sha256.filter(|_| wants_sha256),
            checksum: digests.checksum,
        })
    }
}

impl From<SlowClient> for OperationError {
    fn from(why: SlowClient) -> Self {
        match why {
            SlowClient::Stalled => Self::Stalled,
            SlowClient::TooSlow => Self::Write(WriteError {
                state: StateChange::Unchanged,
                fault: WriteFault::Overloaded,
            }),
        }
    }
}
