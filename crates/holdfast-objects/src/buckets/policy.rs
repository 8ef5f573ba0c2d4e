//! Replaces the policy of a bucket, after checking it against the users and the public access block.

use std::sync::Arc;

use holdfast_core::types::bucket::BucketAccess;
use holdfast_s3::error::{ErrorCode, ErrorReason};
use holdfast_s3::policy::AccessPolicy;
use tracing::warn;

use super::ownership::unknown_user;
use crate::access::policy_review::meaning_warnings;
use crate::access::strangers::{log_if_closed, log_opened, switch_unsigned_writes};
use crate::access::{Caller, OpenBucket, block_of};
use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};

/// Whether a change of a policy by this client also turns the bucket's unsigned writes on or off. Only an operator's
/// can, so no team opens the cluster's disks to everybody.
pub async fn switches_unsigned_writes(backend: &Backend, caller: &Caller) -> BackendResult<bool> {
    Ok(caller.require_operator().is_ok() && backend.cluster_defaults().await?.unsigned_writes_follow_policy)
}

/// Replaces a bucket's policy, given as text and parsed, or removes it. Unless `keeps_unsigned_writes`, the same write
/// may turn unsigned writes on or off to match the policy. Returns the bucket's new access settings.
pub async fn set_bucket_policy(
    backend: &Backend,
    caller: &Caller,
    bucket: &OpenBucket,
    policy: Option<(&str, &AccessPolicy)>,
    keeps_unsigned_writes: bool,
) -> BackendResult<BucketAccess> {
    let (text, parsed) = policy.unzip();
    if let Some((text, policy)) = policy {
        policy.require_enforceable(text, bucket.access.policy.as_deref())?;
    }
    // Refuse unknown principals, because a `Deny` for a key's display name, or for a mistyped id, would stop no client.
    let mut users = Vec::new();
    let named = parsed.map(AccessPolicy::named_users).unwrap_or_default();
    for name in &named {
        if name != backend.cluster_id() && backend.client.access_key(name).await?.is_none() {
            users.push(name.as_str());
        }
    }
    if let Some(name) = unknown_user(backend, users).await? {
        let message = format!("Invalid principal in policy: no access key has the id or the user {name:.128}.");
        return Err(OperationError::Invalid(ErrorCode::MalformedPolicy.because(message)));
    }
    let switches = !keeps_unsigned_writes && switches_unsigned_writes(backend, caller).await?;
    let unsigned_writes = switches.then(|| parsed.is_some_and(AccessPolicy::allows_writes_to_everybody));
    let is_public = parsed.is_some_and(AccessPolicy::is_public);
    let is_blocked = |access: &BucketAccess| is_public && block_of(access).blocks_public_policy();
    let change = |access: &mut BucketAccess| {
        if !is_blocked(access) {
            access.policy = text.map(Arc::from);
            if let Some(is_on) = unsigned_writes {
                switch_unsigned_writes(access, is_on);
            }
        }
    };
    let access = backend.client.change_bucket_access(bucket, change).await?;
    if is_blocked(&access) {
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
    // Log the policy's warnings, because S3's response has no place for them.
    if let Some(policy) = parsed {
        for warning in meaning_warnings(backend, &bucket.name, policy).await {
            warn!(bucket = bucket.name, "in this bucket's policy, {warning}");
        }
    }
    if let Some(is_on) = unsigned_writes {
        let state = if is_on { "on" } else { "off" };
        caller
            .source
            .audit(|record| record.detail = format!("unsigned writes {state}"));
    }
    if unsigned_writes == Some(true) {
        log_opened(bucket);
    } else if parsed.is_some_and(AccessPolicy::lets_every_key_write) {
        log_if_closed(bucket);
    }
    Ok(access)
}
