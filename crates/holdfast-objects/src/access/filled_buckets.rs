//! Keeps clients out of the buckets that a restore or another cluster fills, and decides who may fill a replica.
//!
//! **Invariant**: only an operator, and a key whose own policy names the replication actions, can write versions with
//! dates and locks of their choice. Only operators set such policies, because `admin/own_keys.rs` refuses them to
//! users. A wildcard such as `s3:*`, a missing policy, a bucket policy and an ACL do not suffice, because applications
//! have those. Neither do the policies of a user, which all keys that it makes would share.

use std::sync::Arc;

use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::import::ImportState;
use holdfast_s3::policy::dialect::Dialect;
use holdfast_s3::policy::{PolicyHolder, PolicyRequest, is_on_object};

use super::rights::authorize;
use super::{Caller, WantedAction};
use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};

/// Refuses what the client's rights allow, but the bucket's state forbids: it is being restored, or is a replica.
pub(super) fn require_open(bucket: &Bucket, wanted: WantedAction<'_>) -> BackendResult<()> {
    let is_read = || wanted.action.starts_with("Get") || wanted.action.starts_with("List");
    // Test the listing's scope and not the action, because `HeadBucket` needs `ListBucket` but shows no objects.
    let is_about_objects = || is_on_object(wanted.action) || wanted.listing.is_some();
    let changes_versioning = || {
        matches!(
            wanted.action,
            "PutBucketVersioning" | "PutBucketObjectLockConfiguration"
        )
    };
    match bucket.settings.import {
        ImportState::Restoring if is_about_objects() || changes_versioning() => {
            Err(OperationError::BucketRestoring(bucket.name.clone()))
        }
        ImportState::Replica if (is_about_objects() && !is_read()) || changes_versioning() => {
            Err(OperationError::BucketIsReplica(bucket.name.clone()))
        }
        _ => Ok(()),
    }
}

/// Refuses a client that may not replicate. The wanted action is `ReplicateObject` or `ReplicateDelete`.
pub(crate) fn require_replicator(
    backend: &Backend,
    caller: &Caller,
    name: &str,
    bucket: Option<&Bucket>,
    wanted: WantedAction<'_>,
) -> BackendResult<()> {
    authorize(backend, caller, name, bucket, wanted)?;
    let resource = wanted.resource(name);
    let request = PolicyRequest {
        cluster_id: backend.cluster_id(),
        region: &backend.region,
        ..caller.request(wanted, &resource)
    };
    let names_it = |text: &Arc<str>| {
        let policy = backend.policies.get(text, PolicyHolder::AccessKey);
        policy.is_ok_and(|policy| policy.allows_replication(&request))
    };
    // Only policies in AWS's dialect count: a translation from MinIO's may have expanded a wildcard into the action.
    let mut of_roles = caller
        .role_policies
        .iter()
        .filter(|policy| policy.dialect == Dialect::Aws);
    if caller.manages_keys
        || caller.policies.iter().flatten().any(names_it)
        || of_roles.any(|policy| policy.translation.policy.allows_replication(&request))
    {
        return Ok(());
    }
    Err(caller.denied(name, wanted).followed_by(&format!(
        ", because its own policy does not name that action; an operator makes a key with `holdfast key create NAME --rights \
         replicate --bucket {name}`"
    )))
}
