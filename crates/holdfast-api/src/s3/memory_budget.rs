//! Limits the memory for what is read whole: XML documents, and the fields of browser forms.

use std::time::Duration;

use holdfast_node::cluster::{FairPool, PoolShare, Tenant};
use holdfast_s3::error::ErrorCode::SlowDown;
use holdfast_s3::error::{S3Error, S3Result};

const BYTES_MAX: usize = 64 * 1024 * 1024;
/// Lets one tenant use at most half of a memory budget.
const SHARE_FACTOR: usize = 1;
/// Documents up to this size need no reservation, because the connection limit bounds their total.
pub(super) const SMALL_BYTES_MAX: usize = 64 * 1024;
/// Timeout for receiving a document or a form's fields, so that a trickling client cannot keep its reservation.
pub(super) const RECEIVE_WITHIN: Duration = Duration::from_secs(60);

pub(super) struct MemoryBudget(FairPool);

/// Reserved memory, which is released when this is dropped.
pub(super) type Reservation = Option<PoolShare>;

impl Default for MemoryBudget {
    fn default() -> Self {
        Self(FairPool::new(BYTES_MAX, SHARE_FACTOR))
    }
}

impl MemoryBudget {
    pub(super) async fn reserve(&self, tenant: Tenant, bytes: usize) -> S3Result<Reservation> {
        self.0.reserve(tenant, bytes).await.map(Some).ok_or_else(exhausted)
    }

    /// Reserves without waiting, for bytes that are in memory already. A waiting request would hold them
    /// outside the budget.
    pub(super) fn reserve_now(&self, tenant: Tenant, bytes: usize) -> S3Result<Reservation> {
        if bytes <= SMALL_BYTES_MAX {
            return Ok(None);
        }
        self.0.try_reserve(tenant, bytes).map(Some).ok_or_else(exhausted)
    }
}

fn exhausted() -> S3Error {
    SlowDown
        .because("Too many large documents are being read; nothing was changed. Send fewer at a time.")
        .unchanged()
}
