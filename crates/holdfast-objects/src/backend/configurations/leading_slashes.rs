//! Guards the buckets in which S3 reads the key `/a` as `a`.
//!
//! **Invariant**: such a bucket has no key that begins with a slash. An S3 client that listed `/a` and deleted it would
//! destroy `a`.
//!
//! **Weak**: a write that is under way while the setting is turned on can still create such a key, and so can an
//! import, a restore or replication from a bucket that has one. REST can delete it.

use holdfast_core::types::bucket::Bucket;
use holdfast_core::wire::EVIDENCE_LEVEL;
use holdfast_core::wire::request::{StateChange, WriteError, WriteFault};
use holdfast_s3::configuration::compatibility::{BucketCompatibility, COMPATIBILITY};
use holdfast_s3::error::ErrorCode::{InvalidArgument, InvalidBucketState};

use crate::backend::Backend;
use crate::error::BackendResult;
use crate::storage::listing::{SINGLE_KEY_ENTRIES, VersionPosition, VersionQuery, page_of_versions};

impl Backend {
    /// Refuses to create a key that S3 could not address. REST and gRPC take keys as they are written.
    pub(crate) async fn require_addressable(&self, bucket: &Bucket, key: &str) -> BackendResult<()> {
        if key.starts_with('/')
            && let Some(rules) = Box::pin(self.rules_of::<BucketCompatibility>(bucket)).await?
            && rules.drops_leading_slashes
        {
            let message = "No key of this bucket can begin with a slash, because S3 drops leading slashes here. Write \
                           the key without them.";
            return Err(InvalidArgument.because(message).into());
        }
        Ok(())
    }

    /// Refuses a compatibility configuration that would hide stored keys.
    pub(super) async fn check_compatibility(&self, bucket: &Bucket, document: &str) -> BackendResult<()> {
        let rules = COMPATIBILITY.parse(document)?;
        if !rules
            .downcast_ref::<BucketCompatibility>()
            .is_some_and(|rules| rules.drops_leading_slashes)
        {
            return Ok(());
        }
        // An older member would store `/a` as a key of its own.
        if self.server.view().has_member_below(EVIDENCE_LEVEL) {
            let (state, fault) = (StateChange::Unchanged, WriteFault::NeedsUpgrade);
            return Err(WriteError { state, fault }.into());
        }
        let mut next = Some(VersionPosition {
            key: String::new(),
            below: None,
        });
        while let Some(after) = next {
            let query = VersionQuery {
                prefix: "/",
                delimiter: "",
                after,
                count_max: SINGLE_KEY_ENTRIES,
            };
            let page = page_of_versions(&self.client, bucket, query).await?;
            if page.encoded().next().is_some() {
                let message = "The bucket has keys that begin with a slash, and S3 could no longer address them. First \
                               move them, and remove their versions.";
                return Err(InvalidBucketState.because(message).into());
            }
            next = page.next;
        }
        Ok(())
    }
}
