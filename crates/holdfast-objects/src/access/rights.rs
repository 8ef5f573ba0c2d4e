//! Judges every request of every front end by policies, by the bucket's owner and by its ACL.
//!
//! A `Deny` in any policy refuses. Otherwise a key without a user needs an `Allow` of its own or of
//! the bucket, and the key of a user needs both. A key without a policy allows itself everything, and
//! a bucket allows its user everything. A request that names a version needs the action for versions, such as
//! `GetObjectVersion`, and no ACL allows the removal of one.
//!
//! If a user has a row, one of its policies must allow the request, too (rule I1). A shared user counts as the owner of
//! the buckets that have none. The named policies of a role or a token open only those, too.
//!
//! **Invariant**: a front end gets a bucket only by saying who wants to do what with it. A refusal is
//! the same whether or not an object exists, unless the client may write it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use holdfast_core::types::bucket::{Bucket, BucketAccess};
use holdfast_s3::error::ErrorCode;
use holdfast_s3::model::acl::{Acl, AclClient, AclPermission, ObjectOwnership};
use holdfast_s3::model::names::ACCOUNT;
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::model::write_conditions::WriteConditions;
use holdfast_s3::policy::public_access::PublicAccessBlock;
use holdfast_s3::policy::{AccessPolicy, Permission, PolicyHolder, PolicyRequest, judged_action};

use super::audited::AuditedKey;
use super::caller_policies::{AskedPolicy, PolicySource};
use super::filled_buckets::require_open;
use super::strangers::{is_for_strangers, why_not_for_strangers};
use super::write_facts::write_facts;
use super::write_grants::require_own_siblings;
use super::{Caller, OpenBucket, WantedAction, past_views};
use crate::backend::Backend;
use crate::backend::records::RecordRef;
use crate::error::{BackendResult, OperationError};
use crate::names::versions::is_possible;
use crate::storage::hidden_buckets::is_hidden;

/// Most concurrent reads of object owners in one multi-delete: enough to hide the latency of other members.
const OWNER_READS_MAX: usize = 32;
/// How long a multi-delete judges its keys before it yields, so that other requests on its thread wait no longer.
const JUDGING_SLICE: Duration = Duration::from_micros(250);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ruling {
    Allowed,
    /// Allowed by the bucket ACL's grant `WRITE`, which does not cover the objects and uploads of other clients.
    OwnObjectsOnly,
    /// The bucket's policy lets a guest read or change that policy, which only the owner may.
    OwnerOnly,
    /// No policy allows or denies the request, but an ACL could allow it.
    LeftToAcl,
    /// The client's own policies do not allow the request, and no ACL can.
    OutOfScope,
    Denied,
}

pub fn block_of(access: &BucketAccess) -> PublicAccessBlock {
    PublicAccessBlock(access.public_access_block.unwrap_or(0))
}

pub const fn ownership_of(access: &BucketAccess) -> ObjectOwnership {
    ObjectOwnership::stored(access.ownership.of_objects)
}

/// The bucket's ACL, which is `private` while ACLs are disabled.
pub fn acl_of(access: &BucketAccess) -> Acl {
    Acl::stored(
        access
            .ownership
            .acl
            .as_deref()
            .filter(|_| ownership_of(access).has_acls()),
    )
}

fn rule_by_acl(caller: &Caller, bucket: &Bucket, wanted: WantedAction<'_>) -> Ruling {
    let is_granted = |permission: &AclPermission| acl_of(&bucket.access).allows(caller.as_grantee(bucket), *permission);
    let stored = bucket.access.ownership.acl.as_deref();
    let may_replace_all = || !caller.principal.is_empty() && stored.is_some_and(Acl::lets_writers_replace_all);
    let needed = AclPermission::on_bucket(wanted.judged_action());
    let granted = needed.filter(is_granted);
    if let Some(recorder) = &caller.recorder
        && needed.is_some()
        && ownership_of(&bucket.access).has_acls()
    {
        recorder.note_acl("the bucket's ACL", granted.is_some());
    }
    match granted {
        None => Ruling::LeftToAcl,
        Some(AclPermission::Write) if !may_replace_all() => Ruling::OwnObjectsOnly,
        Some(_) => Ruling::Allowed,
    }
}

impl Ruling {
    /// Returns the ruling if it lets the request pass, and the error for the client otherwise.
    pub(crate) fn or_refusal(
        self,
        caller: &Caller,
        name: &str,
        bucket: Option<&Bucket>,
        wanted: WantedAction<'_>,
    ) -> BackendResult<Self> {
        match self {
            Self::Allowed | Self::OwnObjectsOnly => Ok(self),
            Self::OwnerOnly => {
                let message = "Only the owner of a bucket may read or change its policy, whatever that policy allows.";
                Err(ErrorCode::MethodNotAllowed.because(message).into())
            }
            Self::LeftToAcl | Self::OutOfScope | Self::Denied => Err(caller.refusal(name, bucket, wanted)),
        }
    }
}

impl Caller {
    pub(crate) fn as_grantee(&self, bucket: &Bucket) -> AclClient<'_> {
        AclClient {
            user: self.user.as_deref(),
            is_signed: !self.principal.is_empty(),
            ignores_groups: block_of(&bucket.access).ignores_public_acls(),
        }
    }

    /// Whether the caller is a guest: it has a user or only named policies, and the bucket is another owner's.
    pub(crate) fn is_guest_in(&self, bucket: &Bucket) -> bool {
        (self.user.is_some() || self.has_only_named_policies)
            && self.bucket_owner() != bucket.access.ownership.user.as_deref()
    }

    /// Like [`Self::is_guest_in`], for a bucket that may not exist. A missing one counts as having no owner.
    pub(super) fn is_guest_in_any(&self, bucket: Option<&Bucket>) -> bool {
        bucket.map_or(self.bucket_owner().is_some(), |bucket| self.is_guest_in(bucket))
    }

    fn ask_policy(&self, policy: AskedPolicy<'_>, request: &PolicyRequest<'_>) -> Permission {
        // The right to read omits `GetBucketVersioning`. A key that sees the past has it along with `GetBucketLocation`,
        // because its bucket is known to have versions.
        let location;
        let request = if self.past.is_some()
            && request.action == "GetBucketVersioning"
            && policy.parsed.permission(request) == Permission::Unstated
        {
            location = PolicyRequest {
                action: "GetBucketLocation",
                ..*request
            };
            &location
        } else {
            request
        };
        match &self.recorder {
            Some(recorder) => recorder.ask(policy, request),
            None => policy.parsed.permission(request),
        }
    }

    fn note_overruling(&self, why: &'static str) {
        if let Some(recorder) = &self.recorder {
            recorder.amend(|judgement| judgement.overruled_by = Some(why));
        }
    }
}

/// Returns the bucket `name`, if the client may perform the action `wanted` in it. No ACL of an object counts here:
/// [`open_object`](super::open_object()) is for that.
pub async fn open_bucket(
    backend: &Backend,
    caller: &Caller,
    name: &str,
    wanted: WantedAction<'_>,
) -> BackendResult<OpenBucket> {
    let bucket = unjudged_bucket(backend, caller, name).await?;
    wanted.check_version(bucket.as_deref())?;
    caller.source.audit_version(name, wanted.key, wanted.version);
    let facts = write_facts(backend, caller, bucket.as_deref(), wanted).await?;
    let ruling = authorize(
        backend,
        caller,
        name,
        bucket.as_deref(),
        wanted.knowing(facts.as_deref()),
    )?;
    let bucket = bucket.ok_or_else(|| OperationError::NoSuchBucket(name.to_owned()))?;
    confine(backend, ruling, caller, &bucket, wanted).await?;
    Ok(OpenBucket::seen_by(caller, bucket))
}

/// Like [`open_bucket`], for facts that an operator needs to run the cluster, such as a bucket's size. No
/// policy hides those from an operator.
pub async fn open_bucket_for_operator(
    backend: &Backend,
    caller: &Caller,
    name: &str,
    wanted: WantedAction<'_>,
) -> BackendResult<OpenBucket> {
    if !caller.manages_keys {
        return open_bucket(backend, caller, name, wanted).await;
    }
    let bucket = unjudged_bucket(backend, caller, name).await?;
    bucket
        .map(OpenBucket::unchecked)
        .ok_or_else(|| OperationError::NoSuchBucket(name.to_owned()))
}

/// Runs the checks that follow [`authorize`]: the bucket's state, and for `OwnObjectsOnly` the object's owner.
pub(crate) async fn confine(
    backend: &Backend,
    ruling: Ruling,
    caller: &Caller,
    bucket: &Bucket,
    wanted: WantedAction<'_>,
) -> BackendResult<()> {
    require_open(bucket, wanted)?;
    if let Some(view) = &caller.past {
        Box::pin(past_views::require_shown(backend, bucket, view)).await?;
    }
    if ruling == Ruling::OwnObjectsOnly {
        // The box keeps this rarely needed read from enlarging the future of every request.
        Box::pin(require_own_siblings(
            RecordRef::new(backend, bucket, wanted.key),
            caller,
            wanted,
        ))
        .await?;
    }
    Ok(())
}

pub(crate) async fn unjudged_bucket(
    backend: &Backend,
    caller: &Caller,
    name: &str,
) -> BackendResult<Option<Arc<Bucket>>> {
    Ok(match name {
        _ if is_hidden(name) => None,
        _ if caller.principal.is_empty() => backend.client.bucket_for_stranger(name).await?,
        _ => backend.client.bucket(name).await?,
    })
}

/// Opens a bucket for a multi-delete, and returns whether each key may be deleted. If the client may delete none, the
/// whole request is refused.
pub async fn open_bucket_for_deletions(
    backend: &Backend,
    caller: &Caller,
    name: &str,
    wanted: WantedAction<'_>,
    keys: &[(&str, Option<&VersionName>, &WriteConditions)],
) -> BackendResult<(OpenBucket, Vec<BackendResult<()>>)> {
    let bucket = unjudged_bucket(backend, caller, name).await?;
    let audit_refusal = |bucket: Option<&Bucket>, (key, version): (&str, Option<&VersionName>), error: &_| {
        if let Some(bucket) = bucket {
            AuditedKey::deletion(bucket, key, version).record(backend, caller, Err(error));
        }
    };
    let (mut judged, mut resumed) = (Vec::with_capacity(keys.len()), Instant::now());
    for &(key, version, conditions) in keys {
        let version = version.filter(|name| is_possible(name, bucket.as_deref()));
        let wanted = WantedAction { key, ..wanted }.at(version).with_conditions(conditions);
        let ruling = authorize(backend, caller, name, bucket.as_deref(), wanted);
        if let Err(refusal) = &ruling {
            audit_refusal(bucket.as_deref(), (key, version), refusal);
            // Charge a refused key as a write: it costs as much as a deletion, because the response explains each.
            backend.fairness.costly.charge_writes(caller.tenant(), 1);
        }
        judged.push(ruling);
        if resumed.elapsed() > JUDGING_SLICE {
            tokio::task::yield_now().await;
            resumed = Instant::now();
        }
    }
    if !judged.iter().any(Result::is_ok) {
        let (key, version) = keys.first().map_or(("", None), |&(key, version, _)| (key, version));
        let first = WantedAction::delete(key).at(version);
        return Err(caller.refusal(name, bucket.as_deref(), first));
    }
    let bucket = bucket.ok_or_else(|| OperationError::NoSuchBucket(name.to_owned()))?;
    require_open(&bucket, wanted)?;
    let mut confined = Vec::with_capacity(keys.len());
    for (ruling, &(key, version, _)) in judged.into_iter().zip(keys) {
        let bucket = &bucket;
        confined.push(async move {
            let wanted = WantedAction { key, ..wanted };
            let confined = confine(backend, ruling?, caller, bucket, wanted).await;
            confined.inspect_err(|refusal| audit_refusal(Some(bucket), (key, version), refusal))
        });
    }
    let judged = stream::iter(confined).buffered(OWNER_READS_MAX).collect().await;
    Ok((OpenBucket::unchecked(bucket), judged))
}

/// Refuses an action that is not allowed. Before a put or a deletion, the ruling must also pass [`confine`].
pub(crate) fn authorize(
    backend: &Backend,
    caller: &Caller,
    name: &str,
    bucket: Option<&Bucket>,
    wanted: WantedAction<'_>,
) -> BackendResult<Ruling> {
    rule(backend, caller, name, bucket, wanted)?.or_refusal(caller, name, bucket, wanted)
}

/// Whether the value of `x-amz-expected-bucket-owner` names the bucket's owner. STS reports the same account number to
/// every client, so that number does not match a bucket that belongs to another user.
fn is_owner(backend: &Backend, id: &str, caller: &Caller, bucket: &Bucket) -> bool {
    let ownership = &bucket.access.ownership;
    id == backend.owner_id(ownership) || (id == ACCOUNT && (ownership.user.is_none() || !caller.is_guest_in(bucket)))
}

pub(crate) fn rule(
    backend: &Backend,
    caller: &Caller,
    name: &str,
    bucket: Option<&Bucket>,
    wanted: WantedAction<'_>,
) -> BackendResult<Ruling> {
    let mut wanted = wanted.in_bucket(bucket);
    if caller.past.is_some() {
        // Each read of the past may return an old version, so it needs the action for versions.
        wanted.action = judged_action(wanted.action, true, true);
    }
    if let Some(recorder) = &caller.recorder {
        recorder.begin(wanted.judged_action());
    }
    let mut ruling = rule_on_action(backend, caller, name, bucket, wanted)?;
    if let Some(recorder) = &caller.recorder {
        recorder.amend(|judgement| judgement.ruling = Some(ruling));
    }
    // A user who may create a missing bucket may learn that it is missing: tools check that before they create it.
    if ruling == Ruling::LeftToAcl && bucket.is_none() && caller.user.is_some() {
        let creation = WantedAction {
            key: "",
            ..wanted.also("CreateBucket")
        };
        // A user's creation of a bucket is never left to an ACL, so this recurses only once.
        if rule(backend, caller, name, None, creation)? == Ruling::Allowed {
            ruling = Ruling::Allowed;
        }
    }
    Ok(ruling)
}

fn rule_on_action(
    backend: &Backend,
    caller: &Caller,
    name: &str,
    bucket: Option<&Bucket>,
    wanted: WantedAction<'_>,
) -> BackendResult<Ruling> {
    let is_unexpected = |(id, bucket): (&str, &Bucket)| !is_owner(backend, id, caller, bucket);
    if wanted.expected_owner.zip(bucket).is_some_and(is_unexpected) {
        return Ok(Ruling::Denied);
    }
    if (caller.past.as_ref()).is_some_and(|view| !past_views::is_within(view, name, wanted)) {
        return Ok(Ruling::Denied);
    }
    if caller.principal.is_empty() && !is_for_strangers(bucket, wanted) {
        caller.note_overruling(why_not_for_strangers(wanted));
        return Ok(Ruling::Denied);
    }
    // A bucket policy must not be able to keep an operator from changing that policy, or a setting that nobody else
    // may change. The policies of the operator's user still count.
    let is_about = |setting| wanted.action.ends_with(setting);
    if caller.manages_keys && (is_about("BucketPolicy") || is_about("ReplicationConfiguration")) {
        caller.note_overruling("no bucket can keep an operator from its policy and its replication");
        return Ok(match rule_by_policies(backend, caller, name, None, wanted)? {
            Ruling::LeftToAcl => Ruling::Allowed,
            ruling => ruling,
        });
    }
    // A tenant creates and lists buckets by its own policies alone.
    let needs_no_bucket = || caller.user.is_some() && (name.is_empty() || wanted.action == "CreateBucket");
    Ok(
        match (rule_by_policies(backend, caller, name, bucket, wanted)?, bucket) {
            (Ruling::LeftToAcl, Some(bucket)) => rule_by_acl(caller, bucket, wanted),
            (Ruling::LeftToAcl, None) if needs_no_bucket() => Ruling::Allowed,
            (ruling, _) => ruling,
        },
    )
}

fn rule_by_policies(
    backend: &Backend,
    caller: &Caller,
    name: &str,
    bucket: Option<&Bucket>,
    wanted: WantedAction<'_>,
) -> BackendResult<Ruling> {
    let of_bucket = bucket.map_or(Ok(None), |bucket| policy_of(backend, bucket))?;
    let is_tenants = bucket.is_some_and(|bucket| bucket.access.ownership.user.is_some());
    let (mut by_caller, mut by_limits, mut by_bucket) =
        (Permission::Allowed, Permission::Allowed, Permission::Unstated);
    if of_bucket.is_some() || caller.has_policy() || caller.recorder.is_some() {
        let resource = wanted.resource(name);
        let request = PolicyRequest {
            cluster_id: backend.cluster_id(),
            region: &backend.region,
            ..caller.request(wanted, &resource)
        };
        let answers = caller.ask_policies(&backend.policies, &request, &|policy, request| {
            caller.ask_policy(policy, request)
        })?;
        (by_caller, by_limits) = (answers.granted(is_tenants), answers.limits);
        if let Some((policy, bucket)) = of_bucket.zip(bucket) {
            by_bucket = ask_bucket(caller, bucket, &policy, &request);
        }
    }
    if caller.principal.is_empty() {
        by_caller = Permission::Unstated;
    }
    let is_guest = caller.is_guest_in_any(bucket);
    // A user's bucket is also foreign to a key without a user, unless the key's own policies allow the request.
    let is_of_other_owner = is_guest || (by_caller == Permission::Unstated && is_tenants);
    Ok(match (by_caller, by_limits, by_bucket) {
        (Permission::Denied, ..) | (_, Permission::Denied, _) | (.., Permission::Denied) => Ruling::Denied,
        (_, Permission::Unstated, _) => Ruling::OutOfScope,
        (Permission::Unstated, ..) if caller.user.is_some() => Ruling::OutOfScope,
        (.., Permission::Allowed) if is_of_other_owner && wanted.action.ends_with("BucketPolicy") => Ruling::OwnerOnly,
        (.., Permission::Allowed) => Ruling::Allowed,
        (Permission::Allowed, ..) if !is_guest => Ruling::Allowed,
        _ => Ruling::LeftToAcl,
    })
}

fn ask_bucket(caller: &Caller, bucket: &Bucket, parsed: &AccessPolicy, request: &PolicyRequest<'_>) -> Permission {
    let policy = AskedPolicy {
        source: PolicySource::Bucket(&bucket.name),
        text: bucket.access.policy.as_deref().unwrap_or_default(),
        parsed,
    };
    let makers = caller.makers.as_deref().unwrap_or_default();
    let request = PolicyRequest { makers, ..*request };
    let as_role = |role: &Arc<str>| {
        let role = Some(&**role);
        caller.ask_policy(policy, &PolicyRequest { role, ..request })
    };
    let by_roles = caller.roles.iter().map(as_role).max();
    match by_roles.unwrap_or_else(|| caller.ask_policy(policy, &request)) {
        Permission::Allowed if block_of(&bucket.access).restricts_public_buckets() && parsed.is_public() => {
            if let Some(recorder) = &caller.recorder {
                recorder.note_public_access_block();
            }
            Permission::Unstated
        }
        permission => permission,
    }
}

/// Whether the client's own policies may allow something in the bucket.
pub(crate) fn is_in_scope(backend: &Backend, caller: &Caller, name: &str) -> bool {
    let request = caller.request(WantedAction::on_bucket("ListBucket"), name);
    caller.policies_pass(&backend.policies, &request, AccessPolicy::opens_bucket)
}

/// The buckets that `ListBuckets` shows: all to an operator, else those in which the client is no guest. Without
/// `ListAllMyBuckets`, only those that its policies name or let it list. MinIO's must allow listing or locating.
pub async fn visible_buckets(backend: &Backend, caller: &Caller) -> BackendResult<Vec<Arc<Bucket>>> {
    let wanted = WantedAction::on_bucket("ListAllMyBuckets");
    let ruling = rule(backend, caller, "", None, wanted)?;
    if ruling == Ruling::Denied || !caller.may_list_buckets() {
        return Err(caller.denied("*", wanted));
    }
    let mut buckets = backend.client.buckets().await?;
    buckets.retain(|bucket| !is_hidden(&bucket.name) && (caller.manages_keys || !caller.is_guest_in(bucket)));
    buckets.retain(|bucket| caller.past.as_ref().is_none_or(|view| view.bucket == bucket.name));
    let is_as_in_minio = (caller.user_rights.as_ref()).is_some_and(|rights| rights.has_only_minio_policies());
    buckets.retain(|bucket| {
        let may = |wanted| rule(backend, caller, &bucket.name, Some(bucket), wanted) == Ok(Ruling::Allowed);
        if is_as_in_minio && ruling != Ruling::Allowed {
            return may(WantedAction::list("", "/", 1)) || may(WantedAction::on_bucket("GetBucketLocation"));
        }
        // A named policy of a role must not reveal the names of tenants' buckets.
        let may_show = caller.role_policies.is_empty() || bucket.access.ownership.user.is_none();
        (may_show && (ruling == Ruling::Allowed || is_in_scope(backend, caller, &bucket.name)))
            || may(WantedAction::on_bucket("ListBucket"))
    });
    Ok(buckets)
}

fn policy_of(backend: &Backend, bucket: &Bucket) -> BackendResult<Option<Arc<AccessPolicy>>> {
    let parse = |text| backend.policies.get(text, PolicyHolder::Bucket(&bucket.name));
    bucket.access.policy.as_ref().map(parse).transpose()
}

/// Whether the bucket's policy is public, that is, allows something to everybody.
pub fn has_public_policy(backend: &Backend, bucket: &Bucket) -> bool {
    policy_of(backend, bucket).is_ok_and(|policy| policy.is_some_and(|policy| policy.is_public()))
}

/// Whether the bucket's policy or ACL allows something to everybody. The ACLs of its objects are not checked.
pub fn is_public(backend: &Backend, bucket: &Bucket) -> bool {
    has_public_policy(backend, bucket) || acl_of(&bucket.access).is_public()
}
