//! Judges a request by its head, before its body is read or memory is reserved for it (decision 33).
//!
//! **Invariant**: admission allows nothing. It refuses only what would be refused whatever the body
//! says, and the operation judges the complete request again.

use std::sync::Arc;

use holdfast_core::types::bucket::Bucket;
use holdfast_s3::admin::chosen_keys::ADMIN;
use holdfast_s3::model::acl::AclPermission;
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder, PolicyRequest};

use super::open_object::open_object;
use super::rights::{acl_of, is_in_scope, ownership_of, unjudged_bucket};
use super::strangers::is_for_strangers;
use super::{Caller, WantedAction};
use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};

/// Whether the head of a request is enough to determine the rights that it needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RightsDependOn {
    Head,
    /// The rights also depend on keys, tags or grants in the body, or on the upload that the request continues.
    Body,
}

pub async fn admit(
    backend: &Backend,
    caller: &Caller,
    name: &str,
    wanted: WantedAction<'_>,
    depends_on: RightsDependOn,
) -> BackendResult<()> {
    if wanted.action == "CreateBucket" && could_create(backend, caller, name, wanted) {
        return Ok(());
    }
    match open_object(backend, caller, name, wanted).await.map(drop) {
        Err(denied @ OperationError::Denied(_)) if depends_on == RightsDependOn::Body => {
            let bucket = unjudged_bucket(backend, caller, name).await?;
            let bucket = bucket.as_deref();
            let could_allow =
                |wanted: WantedAction<'_>| could_allow(backend, caller, name, bucket, wanted.in_bucket(bucket));
            // Also try the action for versions, because the body of a batch request may name versions.
            let is_possible = could_allow(wanted) || could_allow(wanted.at(Some(&VersionName::NULL)));
            if is_possible { Ok(()) } else { Err(denied) }
        }
        judged => judged,
    }
}

/// Whether `CreateBucket` is admitted. Any key of a bucket may "create" it again, as rclone does before each upload.
fn could_create(backend: &Backend, caller: &Caller, name: &str, wanted: WantedAction<'_>) -> bool {
    !caller.principal.is_empty()
        && (is_in_scope(backend, caller, name) || keys_could_allow(backend, caller, name, wanted))
}

fn could_allow(
    backend: &Backend,
    caller: &Caller,
    name: &str,
    bucket: Option<&Bucket>,
    wanted: WantedAction<'_>,
) -> bool {
    if caller.principal.is_empty() && !is_for_strangers(bucket, wanted) {
        return false;
    }
    let is_guest = caller.is_guest_in_any(bucket);
    match (keys_could_allow(backend, caller, name, wanted), bucket) {
        (true, _) if !is_guest => true,
        (false, _) if caller.user.is_some() => false,
        (_, bucket) => bucket.is_some_and(|bucket| bucket_could_allow(backend, caller, bucket, wanted)),
    }
}

fn keys_could_allow(backend: &Backend, caller: &Caller, name: &str, wanted: WantedAction<'_>) -> bool {
    let resource = wanted.resource(name);
    let request = caller.request(wanted, &resource);
    !caller.principal.is_empty() && caller.policies_pass(&backend.policies, &request, AccessPolicy::could_allow)
}

fn bucket_could_allow(backend: &Backend, caller: &Caller, bucket: &Bucket, wanted: WantedAction<'_>) -> bool {
    let resource = wanted.resource(&bucket.name);
    let request = caller.request(wanted, &resource);
    let by_policy = |policy: Arc<AccessPolicy>| {
        let as_role = |role: &Arc<str>| {
            policy.could_allow(&PolicyRequest {
                role: Some(role),
                ..request
            })
        };
        policy.could_allow(&request) || caller.roles.iter().any(as_role)
    };
    let parse = |text| backend.policies.get(text, PolicyHolder::Bucket(&bucket.name));
    let by_acl = |permission| acl_of(&bucket.access).allows(caller.as_grantee(bucket), permission);
    (bucket.access.policy.as_ref()).is_some_and(|text| parse(text).is_ok_and(by_policy))
        || AclPermission::on_bucket(wanted.action).is_some_and(by_acl)
        || (ownership_of(&bucket.access).has_acls() && AclPermission::on_object(wanted.action).is_some())
}

/// Whether a request could mean the bucket in its host name (`in_host`), rather than that in its path (`in_path`).
///
/// Only a bucket of the client, of the operator, or of the owner of `in_path` counts, and no policy or ACL does. So a
/// team that names a bucket like the server disturbs only the use of its own buckets.
pub async fn could_mean(
    backend: &Backend,
    caller: &Caller,
    in_host: &str,
    in_path: &str,
    root_key_id: Option<&str>,
) -> bool {
    // A failed lookup counts as no bucket: these lookups are limited, and path-style requests must still be served.
    let holder = async |name: &str| {
        let bucket = backend.client.bucket_for_stranger(name).await.ok()??;
        let user = bucket.access.ownership.user.as_deref();
        Some((user.is_some(), user.unwrap_or(&bucket.owner).to_owned()))
    };
    let Some((is_user, name)) = holder(in_host).await else {
        return false;
    };
    let tenant = caller.bucket_owner();
    let is_callers = is_user == tenant.is_some() && name == tenant.unwrap_or(&caller.principal);
    let is_operators = !is_user && (name == ADMIN || root_key_id == Some(&name));
    let is_given_to_caller = is_operators && tenant.is_none() && is_in_scope(backend, caller, in_host);
    (!caller.principal.is_empty() && (is_callers || is_given_to_caller))
        || (!in_path.is_empty() && holder(in_path).await == Some((is_user, name)))
}
