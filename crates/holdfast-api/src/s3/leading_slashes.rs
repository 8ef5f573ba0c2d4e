//! Reads the key `/a` as `a` in buckets that are configured so, as MinIO does. The prefix of a listing stays as it is.
//!
//! **Invariant**: a key is rewritten after its signature is verified and before any right is judged. So policies, events
//! and the audit log all see the key that is served.

use holdfast_s3::configuration::compatibility::BucketCompatibility;
use holdfast_s3::error::S3Result;
use holdfast_s3::operation::S3Operation;
use holdfast_s3::request::S3Head;

use super::S3App;
use crate::http::RequestInfo;

impl S3App {
    /// Rewrites the key of the path, or of a form.
    pub(super) async fn resolve_target(&self, request: &mut S3Head, note: &RequestInfo) -> S3Result<()> {
        if self.drop_slashes(&request.bucket, &mut request.key).await? {
            note.audit(|record| record.key.clone_from(&request.key));
        }
        Ok(())
    }

    /// Rewrites the source of a copy, and the keys of a batch.
    pub(super) async fn resolve_other_keys(&self, request: &S3Head, operation: &mut S3Operation) -> S3Result<()> {
        match operation {
            S3Operation::CopyObject(source, changes, ..) => {
                let has_changed = self.drop_slashes(&source.bucket, &mut source.key).await?;
                if has_changed {
                    // A client that moves `/a` to `a` would delete the only object if this copy succeeded.
                    source.compare_with_target(request, changes.replaces_headers);
                }
            }
            S3Operation::UploadPartCopy(_, _, source, _) => {
                self.drop_slashes(&source.bucket, &mut source.key).await?;
            }
            S3Operation::DeleteObjects(list) => {
                for entry in &mut list.entries {
                    self.drop_slashes(&request.bucket, &mut entry.key).await?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns whether the key has changed. A key of only slashes stays, because an empty key would name the bucket.
    async fn drop_slashes(&self, bucket: &str, key: &mut String) -> S3Result<bool> {
        let Some(slashes @ 1..) = key.bytes().position(|byte| byte != b'/') else {
            return Ok(false);
        };
        // The box keeps this rarely used future from enlarging the future of every request.
        let rules = Box::pin(self.backend.configuration::<BucketCompatibility>(bucket)).await?;
        let drops = rules.is_some_and(|rules| rules.drops_leading_slashes);
        if drops {
            key.drain(..slashes);
        }
        Ok(drops)
    }
}
