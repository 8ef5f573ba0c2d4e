//! Exempts a replica's origin from the quota, policy and public access block that were copied from that origin.
//!
//! Those settings are meant for clients. A replica may hold more than its origin, and the origin's policy does not know the
//! key that replicates, so they would refuse writes that the origin has acknowledged.
//!
//! **Invariant**: only the copied values are exempt. A limit that the replica's operator sets binds the origin, too.

use std::sync::Arc;

use holdfast_core::registry::bucket_setting_name;
use holdfast_core::types::bucket::{Bucket, BucketAccess};
use holdfast_s3::configuration::quota::QUOTA;

use crate::backend::Backend;
use crate::configurations::BucketFeature;
use crate::error::BackendResult;

/// Holds the hashes of the copied values, separated by spaces.
pub(super) const COPIED_LIMITS_SETTING: &str = "copied-limits";

fn hashes(access: &BucketAccess, quota: Option<&str>) -> [Option<String>; 3] {
    let block = access.public_access_block.map(|bits| bits.to_string());
    [quota, access.policy.as_deref(), block.as_deref()].map(|value| Some(blake3::hash(value?.as_bytes()).to_string()))
}

/// The hashes of the bucket's quota, policy and block, each only if its present value is a copied one.
async fn copied_hashes(backend: &Backend, bucket: &Bucket) -> BackendResult<[Option<String>; 3]> {
    let name = bucket_setting_name(bucket.settings.id, COPIED_LIMITS_SETTING);
    let Some(copied) = backend.client.setting(&name).await? else {
        return Ok([None, None, None]);
    };
    let quota = backend.configuration_document(bucket, QUOTA).await?;
    Ok(hashes(&bucket.access, quota.as_deref()).map(|hash| hash.filter(|hash| copied.contains(hash.as_str()))))
}

/// Call this before storing the new values. The values of the previous copy stay exempt, in case storing fails.
pub(super) async fn mark_as_copied(
    backend: &Backend,
    bucket: &Bucket,
    access: &BucketAccess,
    quota: Option<&str>,
) -> BackendResult<()> {
    let all = [copied_hashes(backend, bucket).await?, hashes(access, quota)].concat();
    let value = Arc::<str>::from(Vec::from_iter(all.into_iter().flatten()).join(" "));
    let name = bucket_setting_name(bucket.settings.id, COPIED_LIMITS_SETTING);
    backend
        .client
        .change_setting(&name, |_| (!value.is_empty()).then(|| Arc::clone(&value)))
        .await?;
    Ok(())
}

/// The row by which the requests of the origin are judged. It must never be stored.
pub(super) async fn without_copied_limits(backend: &Backend, mut bucket: Arc<Bucket>) -> BackendResult<Arc<Bucket>> {
    let [quota, policy, block] = copied_hashes(backend, &bucket).await?;
    let access = &mut Arc::make_mut(&mut bucket).access;
    if quota.is_some() {
        access.features &= !(BucketFeature::Quota as u8);
    }
    access.policy.take_if(|_| policy.is_some());
    access.public_access_block.take_if(|_| block.is_some());
    Ok(bucket)
}
