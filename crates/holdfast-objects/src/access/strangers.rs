//! Limits what an unsigned request (a *stranger*) may do, whatever policies and ACLs allow.
//!
//! The switch is set for each bucket, because one for the cluster would open every bucket whose old policy allows
//! writes to everybody. Owning an object gives a stranger no right to read it, or every drop box would be public.
//!
//! **Invariant**: a stranger changes nothing until an operator has turned on unsigned writes for the bucket, and never
//! changes the bucket itself or removes a version. So neither an upgrade nor a team opens the cluster's disks to
//! everybody.

use holdfast_core::types::bucket::{Bucket, BucketAccess};
use holdfast_s3::policy::AccessPolicy;
use tracing::warn;

use super::{Caller, WantedAction};
use crate::backend::Backend;
use crate::backend::configurations::BucketFeature;
use crate::error::{BackendResult, OperationError};
use crate::server::Operator;

const READING_ACTIONS: [&str; 4] = ["GetObject", "ListBucket", "ListBucketVersions", "GetBucketLocation"];
/// The actions that unsigned writes open to anonymous clients. `mc` lists uploads and parts to resume them.
const WRITING_ACTIONS: [&str; 8] = [
    "PutObject",
    "DeleteObject",
    "AbortMultipartUpload",
    "ListBucketMultipartUploads",
    "ListMultipartUploadParts",
    "PutObjectAcl",
    "PutObjectTagging",
    "DeleteObjectTagging",
];

pub const fn takes_unsigned_writes(access: &BucketAccess) -> bool {
    access.features & BucketFeature::UnsignedWrites as u8 != 0
}

/// Warns whether a policy that lets everybody write also admits unsigned requests, which its text does not show.
pub(super) fn unsigned_writes_warning(bucket: &Bucket, policy: &AccessPolicy) -> Option<String> {
    policy.lets_every_key_write().then(|| {
        if takes_unsigned_writes(&bucket.access) {
            return "unsigned writes are on, so anybody who reaches the cluster may write here without a key"
                .to_owned();
        }
        format!(
            "unsigned writes are refused until an operator runs `holdfast bucket set {} --unsigned-writes on`",
            bucket.name
        )
    })
}

/// Logs that a bucket opened to all writers still refuses unsigned writes. S3 has no way to warn the client itself.
pub(crate) fn log_if_closed(bucket: &Bucket) {
    if !takes_unsigned_writes(&bucket.access) {
        warn!(
            bucket = bucket.name,
            "this bucket lets every key write now, but refuses unsigned writes; turn them on if it is a drop box"
        );
    }
}

/// Whether the request is a copy. As in AWS, copies must be signed: a few bytes would have the cluster write gigabytes.
fn is_copy(wanted: WantedAction<'_>) -> bool {
    wanted
        .headers
        .is_some_and(|headers| headers.contains_key("x-amz-copy-source"))
}

/// Whether a policy or an ACL can allow this action to an unsigned request.
pub(crate) fn is_for_strangers(bucket: Option<&Bucket>, wanted: WantedAction<'_>) -> bool {
    READING_ACTIONS.contains(&wanted.action)
        || (WRITING_ACTIONS.contains(&wanted.action)
            && bucket.is_some_and(|bucket| takes_unsigned_writes(&bucket.access))
            && !is_copy(wanted)
            && !is_removal(wanted))
}

/// Explains to an operator why [`is_for_strangers`] is false for this action.
pub(super) fn why_not_for_strangers(wanted: WantedAction<'_>) -> &'static str {
    if WRITING_ACTIONS.contains(&wanted.action) && !is_copy(wanted) && !is_removal(wanted) {
        "unsigned writes are off for this bucket, whatever its policy or ACL allows"
    } else {
        "only a signed request may do this, whatever a policy or an ACL allows"
    }
}

fn is_removal(wanted: WantedAction<'_>) -> bool {
    wanted.action == "DeleteObject" && wanted.version.is_some()
}

impl Caller {
    /// The error for a request that is not allowed. As in AWS, an unsigned request learns that a bucket is missing.
    pub fn refusal(&self, name: &str, bucket: Option<&Bucket>, wanted: WantedAction<'_>) -> OperationError {
        let wanted = wanted.in_bucket(bucket);
        let denied = self.denied(name, wanted);
        if !self.principal.is_empty() || name.is_empty() || wanted.action == "CreateBucket" {
            return denied;
        }
        match bucket {
            None => OperationError::NoSuchBucket(name.to_owned()),
            Some(_) if is_copy(wanted) => denied.followed_by(": a copy must be signed"),
            Some(_) if is_removal(wanted) => denied.followed_by(": a removal must be signed"),
            Some(bucket) if WRITING_ACTIONS.contains(&wanted.action) && !takes_unsigned_writes(&bucket.access) => {
                denied.followed_by(&format!(
                    ": unsigned writes are off, whatever the bucket's policy or ACL allows. Sign the request, or \
                     ask an operator to run `holdfast bucket set {name} --unsigned-writes on`"
                ))
            }
            Some(_) => denied,
        }
    }
}

/// Turns unsigned writes on or off.
pub async fn set_unsigned_writes(
    backend: &Backend,
    _: Operator,
    bucket: &Bucket,
    is_on: bool,
) -> BackendResult<BucketAccess> {
    let change = |access: &mut BucketAccess| switch_unsigned_writes(access, is_on);
    let access = backend.client.change_bucket_access(bucket, change).await?;
    if is_on {
        log_opened(bucket);
    }
    Ok(access)
}

/// Sets or clears a bucket's flag for unsigned writes. Call it only for an operator's request.
pub(crate) const fn switch_unsigned_writes(access: &mut BucketAccess, is_on: bool) {
    let bit = BucketFeature::UnsignedWrites as u8;
    access.features = if is_on {
        access.features | bit
    } else {
        access.features & !bit
    };
}

pub(crate) fn log_opened(bucket: &Bucket) {
    warn!(
        bucket = bucket.name,
        "this bucket takes unsigned writes now; give it a quota, or turn them off if that is not meant"
    );
}
