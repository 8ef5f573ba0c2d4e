//! Deletes a bucket together with its open uploads (rule B5). Tools that empty a bucket do not abort those.
//!
//! **Weak**: if an object arrives while the uploads are aborted, the bucket stays without them.

use futures_util::TryStreamExt;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::NodeId;
use holdfast_core::wire::request::{ReadFault, UploadInfo, UploadStep, WriteFault};
use holdfast_node::cluster::DeleteBucketFault;

use crate::access::OpenBucket;
use crate::backend::Backend;
use crate::backend::records::RecordRef;
use crate::error::{BackendResult, OperationError};
use crate::storage::listing::{VersionQuery, open_uploads, page_of_versions};

/// Concurrent aborts: enough to share disk syncs, but too few to crowd out other requests.
const CONCURRENT_MAX: usize = 16;

/// Deletes a bucket that has no object, version or marker. Returns the node that coordinated the deletion.
pub async fn delete_bucket(backend: &Backend, bucket: &OpenBucket) -> Result<NodeId, DeleteBucketFault> {
    match backend.client.delete_bucket(bucket).await {
        Err(DeleteBucketFault::NotEmpty) if !bucket.settings.has_source() => {}
        done => return done,
    }
    let page = page_of_versions(&backend.client, bucket, VersionQuery::first_under("")).await;
    if page.map_err(DeleteBucketFault::Read)?.versions().next().is_some() {
        return Err(DeleteBucketFault::NotEmpty);
    }
    let uploads = open_uploads(&backend.client, bucket);
    match uploads
        .try_for_each_concurrent(CONCURRENT_MAX, |upload| abort(backend, bucket, upload))
        .await
    {
        Ok(()) => backend.client.delete_bucket(bucket).await,
        Err(OperationError::Write(error)) => Err(DeleteBucketFault::Write(error)),
        Err(OperationError::Read(fault)) => Err(DeleteBucketFault::Read(fault)),
        Err(_) => Err(DeleteBucketFault::Read(ReadFault::Overloaded)),
    }
}

async fn abort(backend: &Backend, bucket: &Bucket, UploadInfo { key, id, .. }: UploadInfo) -> BackendResult<()> {
    match RecordRef::new(backend, bucket, &key)
        .change_upload(UploadStep::Abort { id })
        .await
    {
        Err(OperationError::NoSuchUpload) => Ok(()),
        Err(OperationError::Write(error)) if error.fault == WriteFault::NoSuchUpload => Ok(()),
        aborted => aborted,
    }
}
