//! Users and their buckets: creates a bucket, and sets its object ownership and ACL.
//!
//! A tenant owns the buckets that it creates. Those of a shared user have no owner.

use std::sync::Arc;

use holdfast_core::types::bucket::{AccessKey, AttributeStore, Bucket, BucketAccess, BucketOwnership, Versioning};
use holdfast_node::cluster::{CreateBucket, CreateBucketOutcome};
use holdfast_s3::configuration::tags::BUCKET_TAGS;
use holdfast_s3::encoding::headers;
use holdfast_s3::error::ErrorCode::{
    AccessControlListNotSupported, BucketAlreadyOwnedByYou, InvalidArgument, InvalidBucketAclWithObjectOwnership,
};
use holdfast_s3::model::acl::{Acl, AclPermission, Grantee, ObjectOwnership, RequestedAcl};
use holdfast_s3::model::names::check_user_name;
use holdfast_s3::policy::public_access::PublicAccessBlock;
use http::HeaderMap;
use tracing::warn;

use super::versioning::{check_existing_bucket, check_new_bucket};
use crate::access::identity::{Row, user_row};
use crate::access::rights::{Ruling, acl_of, ownership_of};
use crate::access::strangers::log_if_closed;
use crate::access::{self, Caller, OpenBucket, WantedAction, block_of};
use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};
use crate::server::Operator;
use crate::storage::hidden_buckets::HiddenBucket;

/// The setting that holds the object ownership of new buckets. It is absent for `BucketOwnerEnforced`.
pub(crate) const DEFAULT_OWNERSHIP_SETTING: &str = "buckets/object-ownership";
const OWNERSHIP_HEADER: &str = "x-amz-object-ownership";

/// The object ownership of a new bucket whose creator names none.
pub async fn default_ownership(backend: &Backend) -> BackendResult<ObjectOwnership> {
    let name = backend.client.setting(DEFAULT_OWNERSHIP_SETTING).await?;
    Ok(match name.and_then(|name| ObjectOwnership::from_name(&name).ok()) {
        // `ObjectWriter` as the default means no ownership controls, as AWS created buckets until April 2023.
        Some(ObjectOwnership::ObjectWriter) => ObjectOwnership::Removed,
        named => named.unwrap_or(ObjectOwnership::BucketOwnerEnforced),
    })
}

pub async fn set_default_ownership(backend: &Backend, _: Operator, new: ObjectOwnership) -> BackendResult<()> {
    let name = new.has_acls().then(|| Arc::<str>::from(new.name()));
    backend
        .client
        .change_setting(DEFAULT_OWNERSHIP_SETTING, |_| name.clone())
        .await?;
    Ok(())
}

/// Returns one of these names that is no user, if there is any. A user without a row exists while it has a key.
pub(crate) async fn unknown_user<'a>(backend: &Backend, all: Vec<&'a str>) -> BackendResult<Option<&'a str>> {
    let has = |key: &AccessKey, name: &str| key.user.as_deref() == Some(name);
    let mut names = Vec::new();
    for name in all {
        if check_user_name(name).is_err() {
            return Ok(Some(name));
        }
        match user_row(&backend.client, name).await? {
            Row::Live(_) => {}
            Row::Deleted => return Ok(Some(name)),
            Row::Unwritten => names.push(name),
        }
    }
    let registry = backend.client.registry();
    names.retain(|name| !registry.access_keys().any(|key| has(key, name)));
    if !names.is_empty() {
        let keys = backend.client.access_keys().await?;
        names.retain(|name| !keys.iter().any(|key| has(key, name)));
    }
    Ok(names.pop())
}

/// Refuses unknown users. Otherwise whoever later gets a mistyped name would get the rights granted to it.
pub(crate) async fn require_users(backend: &Backend, names: Vec<&str>) -> BackendResult<()> {
    let Some(name) = unknown_user(backend, names).await? else {
        return Ok(());
    };
    let message = format!("There is no user {name:.64}. `holdfast key create --user` makes one.");
    Err(InvalidArgument.because(message).into())
}

/// Refuses an ACL that the bucket's ownership or public access block forbids, or that names an unknown user.
pub(crate) async fn check_acl(backend: &Backend, access: &BucketAccess, acl: &Acl) -> BackendResult<()> {
    admit(access, acl)?;
    let mut ids = acl.named_ids();
    ids.retain(|id| *id != backend.cluster_id());
    require_users(backend, ids).await
}

/// The ACL that the headers of a write ask for. `None` if they name none, or if ACLs are off and the cluster ignores
/// such headers. An ignored ACL is never stored, so it also grants nothing once ACLs are turned on.
pub(crate) async fn requested_acl(
    backend: &Backend,
    ownership: ObjectOwnership,
    headers: Option<&HeaderMap>,
) -> BackendResult<Option<RequestedAcl>> {
    let requested = headers.map_or(Ok(None), RequestedAcl::from_headers);
    // Do not look up the cluster's defaults for an owner-only ACL: many clients send `private` with every put.
    let is_harmless = (requested.as_ref()).is_ok_and(|acl| acl.as_ref().is_none_or(RequestedAcl::is_only_for_owners));
    if !is_harmless && ignores_acls(backend, ownership).await? {
        return Ok(None);
    }
    Ok(requested?)
}

/// Whether a bucket with this ownership accepts ACLs without effect.
pub(crate) async fn ignores_acls(backend: &Backend, ownership: ObjectOwnership) -> BackendResult<bool> {
    Ok(!ownership.has_acls() && backend.cluster_defaults().await?.ignore_acl_headers)
}

/// Creates a bucket, or returns the existing one. A client that asks for a strict bucket relies on it, so an existing
/// bucket that is not strict is an error. `headers` are those of an S3 request.
pub async fn create_bucket(
    backend: &Backend,
    caller: &Caller,
    name: &str,
    mut new: CreateBucket,
    headers: Option<&HeaderMap>,
) -> BackendResult<CreateBucketOutcome> {
    let wanted = WantedAction {
        headers,
        ..WantedAction::on_bucket("CreateBucket")
    };
    let denied = || caller.denied(name, wanted);
    if caller.principal.is_empty() {
        return Err(denied());
    }
    let may_create = access::rule(backend, caller, name, None, wanted)? == Ruling::Allowed;
    let outcome = if may_create {
        if new.versioning.has_versions() {
            access::authorize(backend, caller, name, None, wanted.also("PutBucketVersioning"))?;
        }
        if new.versioning == Versioning::Locked {
            access::authorize(
                backend,
                caller,
                name,
                None,
                wanted.also("PutBucketObjectLockConfiguration"),
            )?;
        }
        check_new_bucket(backend, &new)?;
        new.ownership = first_ownership(backend, caller, name, wanted).await?;
        match backend.hooks.on_new_bucket(backend, name, &new) {
            Some(hook) => hook.await?,
            None => backend.client.create_bucket(name, new.clone()).await?,
        }
    } else {
        CreateBucketOutcome {
            bucket: backend.client.bucket(name).await?.ok_or_else(denied)?,
            created: false,
            coordinator: backend.server.view().node,
        }
    };
    let bucket = &outcome.bucket;
    if caller.is_guest_in(bucket) {
        return Err(if may_create {
            OperationError::BucketTaken(name.to_owned())
        } else {
            denied()
        });
    }
    match access::rule(backend, caller, name, Some(bucket), wanted)? {
        Ruling::Allowed => {}
        // Any key of an existing bucket may "create" it again, as tools such as rclone do before every upload.
        Ruling::LeftToAcl | Ruling::OutOfScope if access::is_in_scope(backend, caller, name) => {}
        _ => return Err(denied()),
    }
    check_existing_bucket(bucket, &new)?;
    if new.strict && !bucket.settings.strict {
        return Err(OperationError::BucketNotStrict(name.to_owned()));
    }
    if let Some(request) = headers.filter(|_| !outcome.created) {
        check_repeated_creation(backend, bucket, request)?;
    }
    Ok(outcome)
}

/// Refuses a repeated `CreateBucket` that asks for a more private bucket than the existing one. AWS would reset the
/// ACL, but then every tool that creates its bucket before an upload would remove the grants.
fn check_repeated_creation(backend: &Backend, bucket: &Bucket, request: &HeaderMap) -> BackendResult<()> {
    let (access, owner) = (&bucket.access, backend.owner_id(&bucket.access.ownership));
    let acl = RequestedAcl::from_headers(request)?.map(|acl| acl.resolve(Grantee::BucketOwner, owner));
    if acl
        .transpose()?
        .is_some_and(|acl| acl_of(access).grants_more_than(&acl))
    {
        return Err(exists_with("more grants", "PutBucketAcl"));
    }
    if headers::value(request, OWNERSHIP_HEADER).is_some_and(|name| name == "BucketOwnerEnforced")
        && ownership_of(access).has_acls()
    {
        return Err(exists_with("ACLs turned on", "PutBucketOwnershipControls"));
    }
    Ok(())
}

/// Like [`create_bucket`], with the document of the bucket's tags.
pub async fn create_tagged_bucket(
    backend: &Backend,
    caller: &Caller,
    name: &str,
    new: CreateBucket,
    headers: &HeaderMap,
    tags: &str,
) -> BackendResult<CreateBucketOutcome> {
    let parsed = BUCKET_TAGS.parse(tags)?;
    let wanted = WantedAction {
        request_tags: parsed.downcast_ref(),
        ..WantedAction::on_bucket("TagResource")
    };
    // `TagResource` and `PutBucketTagging` set the same tags, so one must be allowed, and neither denied.
    let require_tagging = |bucket: Option<&Bucket>| -> BackendResult<()> {
        let rule = |wanted| access::rule(backend, caller, name, bucket, wanted);
        match [rule(wanted)?, rule(wanted.also("PutBucketTagging"))?] {
            [_, Ruling::Denied] => Err(caller.denied(name, wanted.also("PutBucketTagging"))),
            [Ruling::Allowed, _] | [Ruling::LeftToAcl | Ruling::OutOfScope, Ruling::Allowed] => Ok(()),
            _ => Err(caller.denied(name, wanted)),
        }
    };
    require_tagging(None)?;
    let outcome = create_bucket(backend, caller, name, new, Some(headers)).await?;
    require_tagging(Some(&outcome.bucket))?;
    // Set the tags whenever the bucket has none, which also completes a creation that has failed halfway.
    if backend
        .configuration_document(&outcome.bucket, BUCKET_TAGS)
        .await?
        .is_none()
    {
        backend
            .set_configuration(&outcome.bucket, BUCKET_TAGS, Some(tags))
            .await?;
    }
    Ok(outcome)
}

async fn first_ownership(
    backend: &Backend,
    caller: &Caller,
    name: &str,
    wanted: WantedAction<'_>,
) -> BackendResult<BucketOwnership> {
    let mut access = BucketAccess::default();
    access.ownership.user = caller.bucket_owner().map(Arc::from);
    let by_default = default_ownership(backend).await?;
    let named = wanted
        .headers
        .and_then(|request| headers::value(request, OWNERSHIP_HEADER));
    let named = named.map(|name| ObjectOwnership::from_name(&name)).transpose()?;
    if let Some(named) = named {
        let wanted = wanted.also("PutBucketOwnershipControls");
        let ruling = access::rule(backend, caller, name, None, wanted)?;
        // Asking for the default object ownership needs no further right, unless a policy denies it.
        if named.name() != by_default.name() || ruling == Ruling::Denied {
            ruling.or_refusal(caller, name, None, wanted)?;
        }
    }
    let of_objects = named.unwrap_or(by_default);
    let requested = requested_acl(backend, of_objects, wanted.headers).await?;
    let acl = requested
        .unwrap_or_default()
        .resolve(Grantee::BucketOwner, backend.owner_id(&access.ownership))?;
    if !of_objects.has_acls() {
        return if acl.is_shared() {
            Err(acl_in_the_way())
        } else {
            Ok(access.ownership)
        };
    }
    access.ownership.of_objects = Some(of_objects as u8);
    if !acl.is_private() {
        access::authorize(backend, caller, name, None, wanted.also("PutBucketAcl"))?;
        check_acl(backend, &access, &acl).await?;
        access.ownership.acl = acl.stored_for_bucket().map(Arc::from);
    }
    Ok(access.ownership)
}

/// Turns ACLs on or off. They stay on while the bucket's ACL grants something, unless `drops_acl`.
pub async fn set_object_ownership(
    backend: &Backend,
    bucket: &OpenBucket,
    new: ObjectOwnership,
    drops_acl: bool,
) -> BackendResult<BucketAccess> {
    // Servers up to release 0.4.0 write side records for such a bucket, and every reader expects their hidden bucket.
    if new.has_acls() && bucket.versions.attributes == AttributeStore::Beside {
        HiddenBucket::Side.create(&backend.client).await?;
    }
    let change = |access: &mut BucketAccess| {
        if new.has_acls() {
            access.ownership.of_objects = Some(new as u8);
        } else if ownership_of(access).has_acls() && (drops_acl || !acl_of(access).is_shared()) {
            // Do not reset `of_objects` to `None`, because objects may have side records that are still to be moved.
            (access.ownership.of_objects, access.ownership.acl) = (Some(new as u8), None);
        }
    };
    let access = backend.client.change_bucket_access(bucket, change).await?;
    if ownership_of(&access) != new {
        return Err(acl_in_the_way());
    }
    Ok(access)
}

pub async fn set_bucket_acl(
    backend: &Backend,
    bucket: &OpenBucket,
    requested: &RequestedAcl,
) -> BackendResult<BucketAccess> {
    let acl = requested.resolve(Grantee::BucketOwner, backend.owner_id(&bucket.access.ownership))?;
    // Ignore only an ACL that shares nothing: a request whose only purpose is to share must not seem to succeed.
    if !acl.is_shared() && ignores_acls(backend, ownership_of(&bucket.access)).await? {
        return Ok(bucket.access.clone());
    }
    check_acl(backend, &bucket.access, &acl).await?;
    let change = |access: &mut BucketAccess| {
        if admit(access, &acl).is_ok() {
            access.ownership.acl = acl.stored_for_bucket().map(Arc::from);
        }
    };
    let access = backend.client.change_bucket_access(bucket, change).await?;
    admit(&access, &acl)?;
    if acl.is_public() {
        warn!(
            bucket = bucket.name,
            "this bucket has a public ACL now; make it private if that is not meant"
        );
    }
    if acl.allows(Caller::default().as_grantee(bucket), AclPermission::Write) {
        log_if_closed(bucket);
    }
    Ok(access)
}

/// Sets a bucket's public access block, or removes it with `None`.
pub async fn set_public_access_block(
    backend: &Backend,
    bucket: &OpenBucket,
    block: Option<PublicAccessBlock>,
) -> BackendResult<BucketAccess> {
    let change = |access: &mut BucketAccess| access.public_access_block = block.map(|block| block.0);
    Ok(backend.client.change_bucket_access(bucket, change).await?)
}

pub(crate) fn refuse_public_acl(acl: &Acl, access: &BucketAccess) -> BackendResult<()> {
    if acl.is_public() && block_of(access).blocks_public_acls() {
        return Err(OperationError::Denied(
            "the ACL is public, and the bucket's public access block has BlockPublicAcls".into(),
        ));
    }
    Ok(())
}

fn admit(access: &BucketAccess, acl: &Acl) -> BackendResult<()> {
    refuse_public_acl(acl, access)?;
    if !ownership_of(access).has_acls() {
        let message = "The bucket does not allow ACLs. Use a bucket policy, or change the bucket's object ownership.";
        return Err(AccessControlListNotSupported.because(message).into());
    }
    Ok(())
}

fn exists_with(what: &str, operation: &str) -> OperationError {
    let message = format!("The bucket exists with {what}, and nothing was changed. Use {operation}.");
    BucketAlreadyOwnedByYou.because(message).into()
}

fn acl_in_the_way() -> OperationError {
    let message = "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting. Choose another \
                   ownership, or a private ACL.";
    InvalidBucketAclWithObjectOwnership.because(message).into()
}
