//! Limits the memory for what is read whole: XML documents, and the fields of browser forms.

use std::time::Duration;

use holdfast_s3::error::ErrorCode::SlowDown;
use holdfast_s3::error::{S3Error, S3Result};
use tokio::sync::{Semaphore, SemaphorePermit};

const BYTES_MAX: usize = 64 * 1024 * 1024;
/// Less needs no reservation: the number of connections limits it.
pub(super) const SMALL_BYTES_MAX: usize = 64 * 1024;
const WAIT_MAX: Duration = Duration::from_secs(5);
/// How long the bytes may take to arrive. Otherwise a client could keep its reservation by sending
/// a byte now and then.
pub(super) const RECEIVE_WITHIN: Duration = Duration::from_secs(60);

pub(super) struct MemoryBudget(Semaphore);

/// Memory that is free again when this is dropped.
pub(super) type Reservation<'a> = Option<SemaphorePermit<'a>>;

impl Default for MemoryBudget {
    fn default() -> Self {
        Self(Semaphore::new(BYTES_MAX))
    }
}

impl MemoryBudget {
    pub(super) async fn reserve(&self, bytes: usize) -> S3Result<Reservation<'_>> {
        if bytes <= SMALL_BYTES_MAX {
            return Ok(None);
        }
        match tokio::time::timeout(WAIT_MAX, self.0.acquire_many(bytes as u32)).await {
            Ok(Ok(permit)) => Ok(Some(permit)),
            _ => Err(exhausted()),
        }
    }

    /// For bytes that are in memory already. A request that waited would hold them uncounted.
    pub(super) fn reserve_now(&self, bytes: usize) -> S3Result<Reservation<'_>> {
        if bytes <= SMALL_BYTES_MAX {
            return Ok(None);
        }
        self.0.try_acquire_many(bytes as u32).map(Some).map_err(|_| exhausted())
    }
}

fn exhausted() -> S3Error {
    SlowDown.because("Too many large documents are being read; nothing was changed. Please try again.")
}
