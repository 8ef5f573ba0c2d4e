//! Replaces the policy of a bucket, after checking it against the users and the public access block.

use std::sync::Arc;

use holdfast_core::types::bucket::BucketAccess;
use holdfast_s3::error::{ErrorCode, ErrorReason};
use holdfast_s3::policy::AccessPolicy;
use tracing::warn;

use super::ownership::unknown_user;
use crate::access::policy_review::require_readable;
use crate::access::strangers::log_if_closed;
use crate::access::{OpenBucket, block_of};
use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};

/// Replaces the policy of a bucket by a text and what it was parsed to, or removes it.
pub async fn set_bucket_policy(
    backend: &Backend,
    bucket: &OpenBucket,
    policy: Option<(&str, AccessPolicy)>,
) -> BackendResult<()> {
    let (text, parsed) = policy.unzip();
    parsed.iter().try_for_each(|policy| require_readable(backend, policy))?;
    // A `Deny` for the name of a key, or for a mistyped id, would stop no client.
    let mut users = Vec::new();
    let named = parsed.as_ref().map(AccessPolicy::named_users).unwrap_or_default();
    for name in &named {
        if name != backend.cluster_id() && backend.client.access_key(name).await?.is_none() {
            users.push(name.as_str());
        }
    }
    if let Some(name) = unknown_user(backend, users).await? {
        let message = format!("Invalid principal in policy: no access key has the id or the user {name:.128}.");
        return Err(OperationError::Invalid(ErrorCode::MalformedPolicy.because(message)));
    }
    let lets_all_write = parsed.as_ref().is_some_and(AccessPolicy::lets_every_key_write);
    let is_public = parsed.is_some_and(|policy| policy.is_public());
    let is_blocked = |access: &BucketAccess| is_public && block_of(access).blocks_public_policy();
    let change = |access: &mut BucketAccess| {
        if !is_blocked(access) {
            access.policy = text.map(Arc::from);
        }
    };
    if is_blocked(&backend.client.change_bucket_access(bucket, change).await?) {
        return Err(OperationError::denied(
            ErrorReason::PublicPolicyBlocked,
            "the policy is public, and the bucket's public access block has BlockPublicPolicy".into(),
        ));
    }
    if is_public {
        warn!(
            bucket = bucket.name,
            "this bucket has a public policy now; delete the policy if that is not meant"
        );
    }
    if lets_all_write {
        log_if_closed(bucket);
    }
    Ok(())
}
