//! The proof that a client's rights in a bucket were checked.
//!
//! **Weak**: it does not say for which action or key. A handler must still open the bucket for what it then does.

use std::ops::Deref;
use std::sync::Arc;

use holdfast_core::types::bucket::Bucket;

use crate::server::Operator;

/// A bucket in which a request was allowed. The operations on objects take this type, and a front end gets it only from
/// a function that judges a caller, such as [`open_bucket`](super::open_bucket()).
#[derive(Clone, Debug)]
pub struct OpenBucket(Arc<Bucket>);

impl OpenBucket {
    /// For code that has judged its client itself, or works for no client.
    pub(crate) const fn unchecked(bucket: Arc<Bucket>) -> Self {
        Self(bucket)
    }

    /// For administration that no policy restricts, such as a backup.
    #[must_use]
    pub const fn for_operator(_: Operator, bucket: Arc<Bucket>) -> Self {
        Self(bucket)
    }

    #[must_use]
    pub fn into_row(self) -> Arc<Bucket> {
        self.0
    }
}

impl Deref for OpenBucket {
    type Target = Bucket;

    fn deref(&self) -> &Bucket {
        &self.0
    }
}
