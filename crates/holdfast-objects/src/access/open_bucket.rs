//! The proof that a client's rights in a bucket were checked.
//!
//! **Weak**: the proof names no action or key. A handler must still open the bucket for the action that it performs.
//! Some facts need no proof, so only the handler's own check protects them: the rows, configurations and counts of
//! buckets, users, providers with their client secrets, the names of versions and encryption keys, and the state of
//! backups, the audit log and the cluster.

use std::ops::Deref;
use std::sync::Arc;

use holdfast_core::types::bucket::Bucket;

use super::Caller;
use crate::server::Operator;

/// A bucket in which a request was allowed. The operations on objects take this type, and a front end gets it only from
/// a function that judges a caller, such as [`open_bucket`](super::open_bucket()).
#[derive(Clone, Debug)]
pub struct OpenBucket {
    row: Arc<Bucket>,
    /// The time at which reads see the bucket, for a client whose key sees the past.
    pub(crate) past_ms: Option<u64>,
}

impl OpenBucket {
    /// Opens a bucket without checking rights, for code that has authorized its client itself, or has no client.
    pub(crate) const fn unchecked(row: Arc<Bucket>) -> Self {
        Self { row, past_ms: None }
    }

    /// Opens a bucket for a client that has just been authorized, as that client sees it.
    pub(super) fn seen_by(caller: &Caller, row: Arc<Bucket>) -> Self {
        let past_ms = caller.past_ms();
        Self { row, past_ms }
    }

    /// Opens a bucket for an operator's task that no policy restricts, such as a backup.
    #[must_use]
    pub const fn for_operator(_: Operator, bucket: Arc<Bucket>) -> Self {
        Self::unchecked(bucket)
    }

    #[must_use]
    pub fn into_row(self) -> Arc<Bucket> {
        self.row
    }
}

impl Deref for OpenBucket {
    type Target = Bucket;

    fn deref(&self) -> &Bucket {
        &self.row
    }
}
