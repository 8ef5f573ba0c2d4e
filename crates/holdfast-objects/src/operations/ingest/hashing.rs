//! Computes the digests of a body while it arrives: in place for small bodies, on a blocking thread
//! for large ones.

use bytes::Bytes;
use holdfast_digest::BodyHasher;
use holdfast_s3::model::checksum::ChecksumHasher;
use holdfast_s3::model::digests::{BodyDigests, DeclaredDigests};
use tokio::task::JoinHandle;

use crate::error::OperationError;

/// Bytes handed to the blocking thread at once. Hashing them takes about two milliseconds, so the
/// microseconds of a thread switch do not matter.
const BATCH_BYTES: usize = 1024 * 1024;

/// Where the digests of an incoming body are computed.
#[expect(
    clippy::large_enum_variant,
    reason = "a box would cost every small body an allocation, to save a large one some bytes on the stack"
)]
pub(super) enum Hashing {
    /// A small or spilled body is hashed in the task that receives it.
    Small(InPlace),
    /// A large body is hashed on a blocking thread.
    Large(Offloaded),
}

/// The running hashers of a body: MD5, and SHA-256 and a checksum if those are needed.
pub(super) struct InPlace {
    body: BodyHasher,
    checksum: Option<ChecksumHasher>,
}

impl InPlace {
    pub(super) fn new(declared: &DeclaredDigests, wants_sha256: bool) -> Self {
        Self {
            body: BodyHasher::new(wants_sha256 || declared.sha256.is_some()),
            checksum: declared.algorithm.map(ChecksumHasher::new),
        }
    }

    pub(super) fn update(&mut self, piece: &[u8]) {
        self.body.update(piece);
        if let Some(hasher) = &mut self.checksum {
            hasher.update(piece);
        }
    }

    pub(super) fn finish(self) -> BodyDigests {
        let (md5, sha256) = self.body.finish();
        BodyDigests {
            md5,
            sha256,
            checksum: self.checksum.map(ChecksumHasher::finish),
        }
    }
}

/// Digests of a large body. One batch is hashed while the next one arrives.
pub(super) struct Offloaded {
    worker: Worker,
    batch: Vec<Bytes>,
    batch_bytes: usize,
}

enum Worker {
    Idle(Box<InPlace>),
    Busy(JoinHandle<Box<InPlace>>),
}

impl Worker {
    async fn into_idle(self) -> Result<Box<InPlace>, OperationError> {
        match self {
            Self::Idle(hashes) => Ok(hashes),
            // A blocking task ends without a result only when the runtime is shutting down.
            Self::Busy(task) => task.await.map_err(|_| OperationError::ShuttingDown),
        }
    }
}

impl Offloaded {
    pub(super) fn new(hashes: InPlace) -> Self {
        Self {
            worker: Worker::Idle(Box::new(hashes)),
            batch: Vec::new(),
            batch_bytes: 0,
        }
    }

    /// Adds received bytes to the batch to be hashed. Waits while hashing is slower than the client.
    pub(super) async fn take(mut self, piece: Bytes) -> Result<Self, OperationError> {
        self.batch_bytes += piece.len();
        self.batch.push(piece);
        if self.batch_bytes < BATCH_BYTES {
            return Ok(self);
        }
        let mut hashes = self.worker.into_idle().await?;
        let batch = std::mem::take(&mut self.batch);
        let task = tokio::task::spawn_blocking(move || {
            for piece in batch {
                hashes.update(&piece);
            }
            hashes
        });
        Ok(Self {
            worker: Worker::Busy(task),
            batch: self.batch,
            batch_bytes: 0,
        })
    }

    /// Hashes all bytes that were taken, and returns the hashers. A small last batch is hashed in place.
    pub(super) async fn drain(self) -> Result<InPlace, OperationError> {
        let mut hashes = self.worker.into_idle().await?;
        let batch = self.batch;
        if self.batch_bytes as u64 <= super::IN_PLACE_BYTES_MAX {
            batch.iter().for_each(|piece| hashes.update(piece));
            return Ok(*hashes);
        }
        tokio::task::spawn_blocking(move || {
            batch.iter().for_each(|piece| hashes.update(piece));
            *hashes
        })
        .await
        .map_err(|_| OperationError::ShuttingDown)
    }
}
