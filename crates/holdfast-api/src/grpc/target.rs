//! Finds the bucket and the object key in the message of a call, for metrics and the audit log.
//!
//! **Weak**: a call with wrong credentials is refused before its message is read, so it has no target.

use holdfast_objects::access::Caller;
use holdfast_proto::v1;
use tonic::Request;

use super::caller_of;
use crate::http::RequestInfo;
use crate::problem::ApiResult;

/// A message that names a bucket, and perhaps an object.
pub(super) trait Targeted {
    /// The bucket and the key that the message names. The key is empty in a call about a bucket.
    fn target(&self) -> (&str, &str);
}

/// Records the target of a call, and returns its client.
pub(super) fn caller_at_target<T: Targeted>(request: &Request<T>) -> ApiResult<Caller> {
    if let Some(info) = request.extensions().get::<RequestInfo>() {
        let (bucket, key) = request.get_ref().target();
        info.set_target(bucket, key);
    }
    caller_of(request)
}

macro_rules! targets {
    ($($message:ident: $bucket:ident $(/ $key:ident)?,)*) => {$(
        impl Targeted for v1::$message {
            fn target(&self) -> (&str, &str) {
                (&self.$bucket, [$(self.$key.as_str(),)? ""][0])
            }
        }
    )*};
}

targets! {
    CreateBucketRequest: name,
    GetBucketRequest: name,
    DeleteBucketRequest: name,
    GetObjectRequest: bucket / key,
    StatObjectRequest: bucket / key,
    DeleteObjectRequest: bucket / key,
    ListObjectsRequest: bucket,
    GetVersioningRequest: bucket,
    SetVersioningRequest: bucket,
    ListVersionsRequest: bucket,
    UndeleteRequest: bucket / key,
    RestoreRequest: bucket / key,
    PlanRewindRequest: bucket,
    GetLockRequest: bucket / key,
    SetLockRequest: bucket / key,
    LocateRequest: bucket / key,
}
