//! Exempts a replica's origin from the limits that were copied from that origin.
//!
//! Those settings are meant for clients. A replica may hold more than its origin, and the origin's policy does not know the
//! key that replicates, so they would refuse writes that the origin has acknowledged.
//!
//! **Invariant**: only the copied values are exempt. A limit that the replica's operator sets binds the origin, too.

use std::sync::Arc;

use holdfast_core::registry::bucket_setting_name;
use holdfast_core::types::bucket::{Bucket, BucketAccess};
use holdfast_s3::configuration::encryption::ENCRYPTION;
use holdfast_s3::configuration::quota::QUOTA;

use crate::access::past_views::{COPIED_LIMITS_SETTING, REPLICATED_REMOVALS};
use crate::backend::Backend;
use crate::backend::configurations::BucketFeature;
use crate::error::BackendResult;

const LIMIT_NAMES: [&str; 5] = ["quota", "policy", "public access block", "owner", "encryption"];

/// The hash of each limit that is set, in the order of [`LIMIT_NAMES`].
pub(crate) type LimitHashes = [Option<String>; 5];

pub(crate) fn limit_hashes(access: &BucketAccess, quota: Option<&str>, encryption: Option<&str>) -> LimitHashes {
    let block = access.public_access_block.map(|bits| format!("block {bits}"));
    let values = [
        quota,
        access.policy.as_deref(),
        block.as_deref(),
        access.ownership.user.as_deref(),
        encryption,
    ];
    values.map(|value| Some(blake3::hash(value?.as_bytes()).to_string()))
}

async fn present_hashes(backend: &Backend, bucket: &Bucket) -> BackendResult<LimitHashes> {
    let quota = backend.configuration_document(bucket, QUOTA).await?;
    let encryption = backend.configuration_document(bucket, ENCRYPTION).await?;
    Ok(limit_hashes(&bucket.access, quota.as_deref(), encryption.as_deref()))
}

/// The hashes of the replica's limits whose present value was copied from its origin.
async fn copied_hashes(backend: &Backend, bucket: &Bucket) -> BackendResult<LimitHashes> {
    let name = bucket_setting_name(bucket.settings.id, COPIED_LIMITS_SETTING);
    let Some(copied) = backend.client.setting(&name).await? else {
        return Ok(LimitHashes::default());
    };
    let present = present_hashes(backend, bucket).await?;
    Ok(present.map(|hash| hash.filter(|hash| copied.contains(hash.as_str()))))
}

/// Describes each limit that was set at the replica itself, and that the `new` limits would replace or remove.
pub(crate) async fn overwritten_limits(
    backend: &Backend,
    bucket: &Bucket,
    new: &LimitHashes,
) -> BackendResult<Vec<String>> {
    let (present, copied) = (
        present_hashes(backend, bucket).await?,
        copied_hashes(backend, bucket).await?,
    );
    let lost = (0..new.len()).filter(|&at| present[at] != copied[at] && present[at] != new[at]);
    Ok(lost
        .map(|at| format!("the replica loses its own {}", LIMIT_NAMES[at]))
        .collect())
}

/// Records which limits (quota, policy) a replica is about to copy from its origin, which is exempt from them. The
/// previously copied limits stay recorded, in case storing the new ones fails. It also records whether the origin
/// replicates its removals, because only then do the copied lifecycle rules take versions from the replica.
pub(crate) async fn mark_as_copied(
    backend: &Backend,
    bucket: &Bucket,
    new: LimitHashes,
    sends_removals: bool,
) -> BackendResult<()> {
    let mut all = [copied_hashes(backend, bucket).await?, new].concat();
    all.push(sends_removals.then(|| REPLICATED_REMOVALS.to_owned()));
    let value = Arc::<str>::from(Vec::from_iter(all.into_iter().flatten()).join(" "));
    let name = bucket_setting_name(bucket.settings.id, COPIED_LIMITS_SETTING);
    backend
        .client
        .change_setting(&name, |_| (!value.is_empty()).then(|| Arc::clone(&value)))
        .await?;
    Ok(())
}

pub(crate) async fn has_copied_encryption(backend: &Backend, bucket: &Bucket) -> BackendResult<bool> {
    let [.., encryption] = copied_hashes(backend, bucket).await?;
    Ok(encryption.is_some())
}

/// The replica's bucket row without the quota and policies copied from its origin, to authorize that origin's requests.
/// It must never be stored. `user` is the user of the origin's access key.
pub(crate) async fn without_copied_limits(
    backend: &Backend,
    mut bucket: Arc<Bucket>,
    user: Option<&str>,
) -> BackendResult<Arc<Bucket>> {
    let [quota, policy, block, owner, _] = copied_hashes(backend, &bucket).await?;
    let access = &mut Arc::make_mut(&mut bucket).access;
    if quota.is_some() {
        access.features &= !(BucketFeature::Quota as u8);
    }
    access.policy.take_if(|_| policy.is_some());
    access.public_access_block.take_if(|_| block.is_some());
    // Drops a copied owner, so that no user quota applies, unless a user's key needs the owner for its rights.
    access.ownership.user.take_if(|_| owner.is_some() && user.is_none());
    Ok(bucket)
}
