//! Checks a policy against the cluster: whether its holder can use what it allows.
//! What the text alone shows is found by [`AccessPolicy::warnings`].

use std::sync::Arc;

use holdfast_core::types::bucket::{AccessKey, Bucket, KeyState, is_key_id};
use holdfast_s3::error::S3Result;
use holdfast_s3::model::acl::AclPermission;
use holdfast_s3::model::names::check_user_name;
use holdfast_s3::policy::dialect::Dialect;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder, PolicyRequest};

use super::caller_policies::PolicySource;
use super::key_makers::made_by;
use super::past_views::{incomplete_warnings, view_of};
use super::rights::acl_of;
use super::strangers::unsigned_writes_warning;
use super::{Caller, RequestSource, WantedAction};
use crate::backend::Backend;

/// Most buckets or users that the review of one policy checks, because each may cost a read of the registry.
pub(crate) const NAMES_CHECKED_MAX: usize = 16;

/// [`AccessPolicy::require_enforceable`] for the policy of a key, user, group or role. Its grammar is checked elsewhere.
pub(crate) fn require_enforceable(text: Option<&str>, stored: Option<&str>) -> S3Result<()> {
    let Some(text) = text.filter(|text| Some(*text) != stored) else {
        return Ok(());
    };
    AccessPolicy::stored(text, PolicyHolder::AccessKey)
        .map_or(Ok(()), |policy| policy.require_enforceable(text, stored))
}

/// Warns where a bucket's policy means something else here than it would in AWS or in MinIO.
pub(crate) async fn meaning_warnings(backend: &Backend, bucket: &str, policy: &AccessPolicy) -> Vec<String> {
    let mut warnings = Vec::new();
    if backend.default_dialect == Dialect::Minio && policy.denies_to_every_key() {
        let text = "a Deny for \"*\" binds all keys here, whereas MinIO applies it only to unsigned requests; to spare \
                    the keys, add the condition StringEquals aws:PrincipalType Anonymous";
        warnings.push(text.to_owned());
    }
    let grants = policy
        .grants()
        .into_iter()
        .filter(|(name, _)| check_user_name(name).is_ok());
    for (user, actions) in Vec::from_iter(grants.take(NAMES_CHECKED_MAX)) {
        // Skip a user whose rights cannot be read, because only a warning is lost.
        let Ok(Some(rights)) = backend.identities.rights_of_user(&backend.client, user).await else {
            continue;
        };
        let could_allow = |action| {
            let request = PolicyRequest {
                action,
                resource: bucket,
                ..PolicyRequest::default()
            };
            (rights.policies.iter()).any(|held| held.policy.translation.policy.could_allow(&request))
        };
        if !actions.into_iter().any(could_allow) {
            warnings.push(format!(
                "an Allow for {user} grants nothing: unlike in AWS, a policy of that user must allow the request, too; \
                 attach one to {user}"
            ));
        }
    }
    warnings.dedup();
    warnings
}

pub async fn bucket_policy_warnings(backend: &Backend, bucket: &Bucket) -> Vec<String> {
    let policy = parsed_policy(
        backend,
        bucket.access.policy.as_ref(),
        PolicyHolder::Bucket(&bucket.name),
    );
    let Some(policy) = policy else { return Vec::new() };
    let mut warnings = policy.warnings();
    warnings.extend(unsigned_writes_warning(bucket, &policy));
    warnings.extend(meaning_warnings(backend, &bucket.name, &policy).await);
    warnings
}

/// Why statements of a user's policies, of its groups' and of its boundary cannot do what they say.
pub(crate) async fn flaws_of_user(backend: &Backend, user: &str) -> Vec<String> {
    // Skip a user whose rights cannot be read, because only warnings are lost.
    let Ok(Some(rights)) = backend.identities.rights_of_user(&backend.client, user).await else {
        return Vec::new();
    };
    let mut flaws = Vec::new();
    for held in &rights.policies {
        let (source, policy) = (PolicySource::OfUser(held), &held.policy.translation.policy);
        flaws.extend(policy.flaws().map(|flaw| format!("{source}: {flaw}")));
    }
    if let Some(text) = &rights.boundary {
        flaws.extend(flaws_of_text("the user's boundary", text));
    }
    flaws
}

/// Why statements of a stored policy in AWS's dialect cannot do what they say. `label` names the policy.
pub fn flaws_of_text(label: &str, text: &str) -> Vec<String> {
    let policy = AccessPolicy::stored(text, PolicyHolder::AccessKey);
    let flaws = policy.iter().flat_map(AccessPolicy::flaws);
    flaws.map(|flaw| format!("{label}: {flaw}")).collect()
}

pub fn role_warnings(policy: &str) -> Vec<String> {
    let Ok(policy) = AccessPolicy::stored(policy, PolicyHolder::AccessKey) else {
        return Vec::new();
    };
    let mut warnings = policy.warnings();
    if policy.reads_user_name() {
        let text = "a role has no aws:username; use a claim such as ${jwt:preferred_username}, or ${aws:userid}";
        warnings.push(text.to_owned());
    }
    warnings
}

/// Whether the key's own policy lets it fill a replica.
pub(crate) fn could_replicate(backend: &Backend, key: &AccessKey) -> bool {
    parsed_policy(backend, key.policy.as_ref(), PolicyHolder::AccessKey)
        .is_some_and(|policy| policy.could_allow_replication())
}

/// Warns that a key that was just limited or revoked has created other keys, which keep their rights.
pub async fn made_keys_warning(backend: &Backend, key: &AccessKey) -> Option<String> {
    if key.user.is_none() || (key.state == KeyState::Enabled && key.policy.is_none()) {
        return None;
    }
    // Ignore a failed read: the key's change is already stored, and only a warning is lost.
    let made = made_by(&backend.client, &key.id).await.ok()?.join(", ");
    (!made.is_empty()).then(|| format!("the keys that this one has made keep their rights, so check them, too: {made}"))
}

/// The warnings about a key's policy that need no read of the registry, and so suit a listing of keys.
pub fn key_policy_warnings(backend: &Backend, key: &AccessKey) -> Vec<String> {
    let Some(policy) = parsed_policy(backend, key.policy.as_ref(), PolicyHolder::AccessKey) else {
        return Vec::new();
    };
    let mut warnings = policy.warnings();
    if key.user.is_none() && policy.reads_user_name() {
        let text = "the key has no user, so aws:username matches nothing; give it a user, and allow that user in \
                    the bucket's policy, as \"Home folders\" in docs/reference/policy-language.md shows";
        warnings.push(text.to_owned());
    }
    if key.user.is_some() && is_key_id(&key.id) && policy.could_allow_replication() {
        let text = "this key of a user can fill replicas; release 0.3.0 let users make such keys themselves, so \
                    delete it unless an operator gave it that right";
        warnings.push(text.to_owned());
    }
    if policy.reads_claims() {
        warnings.push("an access key has no jwt: claims; they are for the policies of roles and buckets".to_owned());
    }
    warnings
}

/// All warnings about a key, including the buckets that its policy names but that do not admit the key's user.
pub async fn key_warnings(backend: &Backend, key: &AccessKey) -> Vec<String> {
    let mut warnings = key_policy_warnings(backend, key);
    if let Some(view) = view_of(key) {
        warnings.extend(incomplete_warnings(backend, &view.bucket, view.at_ms).await);
    }
    let policy = parsed_policy(backend, key.policy.as_ref(), PolicyHolder::AccessKey);
    let Some((user, policy)) = key.user.as_ref().zip(policy) else {
        return warnings;
    };
    let Ok(Ok(rights)) = backend.identities.rights_of(&backend.client, key).await else {
        return warnings;
    };
    let caller = Caller::of_key(key, rights, RequestSource::default());
    let recipe = if policy.reads_user_name() {
        ", as \"Home folders\" in docs/reference/policy-language.md shows"
    } else {
        ""
    };
    for name in policy.named_buckets().into_iter().take(NAMES_CHECKED_MAX) {
        // Ignore a failed read of the bucket: the key is already stored, and only a warning is lost.
        if let Ok(Some(bucket)) = backend.client.bucket(name).await
            && !could_admit(backend, &caller, &bucket)
        {
            let hand_over = caller
                .bucket_owner()
                .map(|_| format!(", or hand the bucket over with `holdfast bucket owner {name} {user}`"));
            warnings.push(format!(
                "the key will be refused in {name}, which {user} does not own and which grants {user} nothing; \
                 allow arn:aws:iam:::user/{user} in the bucket's policy{recipe}{}",
                hand_over.unwrap_or_default()
            ));
        }
    }
    warnings
}

fn could_admit(backend: &Backend, caller: &Caller, bucket: &Bucket) -> bool {
    let policy = parsed_policy(
        backend,
        bucket.access.policy.as_ref(),
        PolicyHolder::Bucket(&bucket.name),
    );
    let request = caller.request(WantedAction::on_bucket("ListBucket"), &bucket.name);
    let is_granted = |permission| acl_of(&bucket.access).allows(caller.as_grantee(bucket), permission);
    !caller.is_guest_in(bucket)
        || policy.is_some_and(|policy| policy.opens_bucket(&request))
        || [AclPermission::Read, AclPermission::Write].into_iter().any(is_granted)
}

fn parsed_policy(backend: &Backend, text: Option<&Arc<str>>, holder: PolicyHolder<'_>) -> Option<Arc<AccessPolicy>> {
    backend.policies.get(text?, holder).ok()
}
