//! Reads the key `/a` as `a` where the bucket or the cluster's default says so, as MinIO does. The prefix of a listing
//! stays as it is.
//!
//! **Invariant**: a key is rewritten after its signature is verified and before any right is judged. So policies, events
//! and the audit log all see the key that is served.

use holdfast_s3::configuration::compatibility::BucketCompatibility;
use holdfast_s3::error::ErrorCode::InvalidRequest;
use holdfast_s3::error::S3Result;
use holdfast_s3::operation::S3Operation;
use holdfast_s3::operation::objects::CopyFrom;
use holdfast_s3::request::S3Head;

use super::S3App;
use crate::http::RequestInfo;

/// How many leading slashes were dropped from the request's object key. It is kept in the request's extensions.
#[derive(Clone, Copy)]
struct DroppedSlashes(usize);

impl S3App {
    /// Drops the leading slashes of the key in the path or form, if the bucket is set to do so.
    pub(super) async fn resolve_target(&self, request: &mut S3Head, note: &RequestInfo) -> S3Result<()> {
        let dropped = self.drop_slashes(&request.bucket, &mut request.key).await?;
        if dropped > 0 {
            request.head.extensions.insert(DroppedSlashes(dropped));
            note.audit(|record| record.key.clone_from(&request.key));
        }
        Ok(())
    }

    /// Drops leading slashes from the source of a copy and from the keys of a batch, if their bucket is set to do so.
    pub(super) async fn resolve_other_keys(&self, request: &S3Head, operation: &mut S3Operation) -> S3Result<()> {
        match operation {
            S3Operation::CopyObject(source, changes, ..) => {
                self.resolve_source(request, source).await?;
                source.compare_with_target(request, changes.replaces_headers);
            }
            S3Operation::UploadPartCopy(_, _, source, _) => self.resolve_source(request, source).await?,
            S3Operation::DeleteObjects(list) => {
                for entry in &mut list.entries {
                    self.drop_slashes(&request.bucket, &mut entry.key).await?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Drops the leading slashes of a copy's source. Refuses a copy from `/a` to `a`: a client that moves one to the
    /// other would delete the only object afterwards.
    async fn resolve_source(&self, request: &S3Head, source: &mut CopyFrom) -> S3Result<()> {
        let of_source = self.drop_slashes(&source.bucket, &mut source.key).await?;
        let of_target = request.head.extensions.get().map_or(0, |DroppedSlashes(count)| *count);
        if of_source != of_target && source.bucket == request.bucket && source.key == request.key {
            return Err(InvalidRequest.because(
                "Source and target are one object, because this bucket drops leading slashes. To copy it onto \
                 itself, spell both keys alike.",
            ));
        }
        Ok(())
    }

    /// Drops a key's leading slashes if its bucket is set to, and returns their number. A key of only slashes stays,
    /// because an empty key would name the bucket.
    async fn drop_slashes(&self, bucket: &str, key: &mut String) -> S3Result<usize> {
        let Some(slashes @ 1..) = key.bytes().position(|byte| byte != b'/') else {
            return Ok(0);
        };
        // The box keeps this rarely used future from enlarging the future of every request.
        let own = Box::pin(self.backend.configuration::<BucketCompatibility>(bucket)).await?;
        if !self.backend.drops_leading_slashes(own.as_deref()).await? {
            return Ok(0);
        }
        key.drain(..slashes);
        Ok(slashes)
    }
}
