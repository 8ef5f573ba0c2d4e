//! Policies of buckets and access keys, in the grammar of AWS's "IAM JSON policy reference".
//!
//! **Invariant**: a policy that is accepted is understood completely. An element, operator, condition key or action
//! that is unknown is an error, because a `Deny` that is ignored protects nothing. Only what belongs to other services
//! of AWS is ignored, because no request here can match it. IAM and STS are served here, so `identity_denials.rs` reads
//! each `Deny` of their actions. S3 depends on KMS, so `kms_denials.rs` reports a `Deny` that would stop S3's requests.

mod actions;
pub mod built_in;
mod condition;
mod context;
#[cfg(test)]
mod context_tests;
pub mod dialect;
mod elements;
mod identity_denials;
mod keys;
mod kms_denials;
mod makers;
mod parse;
pub mod past_view;
mod pattern;
mod principal;
mod prospect;
pub mod public_access;
pub mod ready_made;
mod review;
#[cfg(test)]
mod review_tests;
#[cfg(test)]
mod tests;
mod write_context;

use std::cmp::Reverse;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use http::HeaderMap;
use ipnet::IpNet;

use crate::model::acl::RequestedAcl;
use crate::model::encryption::Encryption;
use crate::model::lock::ObjectLock;
use crate::model::tags::Tags;
use crate::model::versions::VersionName;
use crate::model::write_conditions::WriteConditions;
use crate::policy::condition::Condition;
use crate::policy::keys::{ConditionKey, Fact};
use crate::policy::pattern::{Budget, Pattern};
use crate::policy::principal::Principal;
use crate::policy::review::Findings;
use crate::signature::SignatureFacts;

pub use actions::{action_named, action_of, all as action_names, is_on_object, judged_action, plain_action};
pub use identity_denials::IdentityAction;
pub use pattern::RequestSteps;

/// A policy is public if its networks together have more IPv4 addresses than four of the size /8.
const PRIVATE_ADDRESSES_MAX: u64 = 4 << 24;

/// What a policy is attached to: an access key or a bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PolicyHolder<'a> {
    AccessKey,
    Bucket(&'a str),
}

/// One request as policies see it.
#[derive(Clone, Copy, Default, Debug)]
pub struct PolicyRequest<'a> {
    /// The id of the request's access key, or `None` if the request is not signed.
    pub principal: Option<&'a str>,
    /// The id of the access key that created the request's key, then that of its creator and so on, separated by
    /// spaces. Empty if an operator created the key.
    pub makers: &'a str,
    pub user: Option<&'a str>,
    /// A number that distinguishes the user from earlier, deleted users of the same name (rule I4).
    pub user_stamp: u64,
    /// The user's IAM path, such as `/staff/`. Empty means `/`.
    pub user_path: &'a str,
    pub role: Option<&'a str>,
    /// All roles of the client. A bucket's policy is evaluated once for each, with that role as `role`.
    pub roles: &'a [Arc<str>],
    /// The name that the client gave its session when it assumed the role.
    pub session_name: Option<&'a str>,
    /// When the client's temporary key was issued, in Unix seconds.
    pub token_issued_s: Option<u64>,
    /// The claims of the client's ID token, each with its values. Policies read them as `jwt:NAME`.
    pub claims: &'a [(String, Vec<String>)],
    /// The request's action without the prefix `s3:`, such as `GetObject`.
    pub action: &'a str,
    /// The request's resource: `BUCKET` or `BUCKET/KEY`. Empty for the list of all buckets.
    pub resource: &'a str,
    pub version: Option<&'a VersionName>,
    pub listing: Option<crate::request::ListingScope<'a>>,
    pub source: Option<IpAddr>,
    pub is_tls: bool,
    /// The connection's TLS version, `1.2` or `1.3`. `None` without TLS, and if a proxy has terminated it.
    pub tls_version: Option<&'a str>,
    /// What policy conditions can test of the signature. `None` for an unsigned request, the admin token, a console
    /// session, and the token that authorises a direct transfer to a node.
    pub signature: Option<SignatureFacts>,
    /// The value of the header `x-amz-content-sha256`.
    pub content_sha256: Option<&'a str>,
    pub cluster_id: &'a str,
    pub region: &'a str,
    pub now_s: u64,
    pub referer: Option<&'a str>,
    pub user_agent: Option<&'a str>,
    pub headers: Option<&'a HeaderMap>,
    /// Whether the request adds a part to a multipart upload, or completes one.
    pub continues_upload: bool,
    /// The stored headers of the upload that the request continues. With `None`, conditions on them are no reason to
    /// refuse the request.
    pub upload: Option<&'a [(String, String)]>,
    /// Whether the write creates an object. False for the beginning of a multipart upload and for its parts.
    pub creates_object: bool,
    /// The bucket's default encryption, which applies to a write that chooses none.
    pub default_encryption: Option<&'a Encryption>,
    /// The write's conditions. With `None`, they are read from the request's headers.
    pub write_conditions: Option<&'a WriteConditions>,
    /// The ACL that the request sets. With `None`, it is read from the request's headers.
    pub acl: Option<&'a RequestedAcl>,
    /// The retention or the legal hold that the request sets, or that its upload has. With `None`, they are read from
    /// the request's headers.
    pub lock: Option<ObjectLock>,
    /// The tags that the request writes. With `None`, they are read from its header `x-amz-tagging`.
    pub request_tags: Option<&'a Tags>,
    /// The existing tags of the request's object. `None` if the action has no object, or may replace it.
    pub object_tags: Option<&'a ObjectTags>,
    pub steps: Option<&'a RequestSteps>,
}

/// The tags of the object that a request uses. Reading them is costly, so a request is first judged without them. That
/// result stands unless a condition has asked for the tags.
#[derive(Default, Debug)]
pub struct ObjectTags {
    tags: Tags,
    was_asked: AtomicBool,
}

impl ObjectTags {
    pub const fn new(tags: Tags) -> Self {
        Self {
            tags,
            was_asked: AtomicBool::new(false),
        }
    }

    pub fn was_asked(&self) -> bool {
        self.was_asked.load(Ordering::Relaxed)
    }

    fn ask(&self) -> &Tags {
        self.was_asked.store(true, Ordering::Relaxed);
        &self.tags
    }
}

/// A policy's verdict on a request. If several apply, the greatest wins, so a deny overrides an allow.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Permission {
    /// No statement of the policy applies to the request.
    Unstated,
    Allowed,
    Denied,
}

/// A parsed policy.
#[derive(Debug)]
pub struct AccessPolicy {
    statements: Vec<Statement>,
    /// The policy's denials of identity actions, which concern no bucket.
    identity_denials: Vec<Statement>,
    findings: Findings,
    judges_new_objects: bool,
    is_public: bool,
}

#[derive(Debug)]
struct Statement {
    /// The statement's index in the policy's text, which may also have statements about other services.
    index: usize,
    effect: Permission,
    principals: Element<Principal>,
    /// Every known action that the statement's patterns match, sorted.
    actions: Element<&'static str>,
    /// Whether one of the statement's actions begins with `s3:Replicate`, so that it covers replication by name and not
    /// by a wildcard alone.
    names_replication: bool,
    resources: Element<Pattern>,
    conditions: Vec<Condition>,
}

/// An element such as `Action`, or with `is_negated` its opposite `NotAction`.
#[derive(Debug)]
struct Element<T> {
    listed: Vec<T>,
    is_negated: bool,
}

impl<T> Element<T> {
    fn has(&self, fits: impl FnMut(&T) -> bool) -> bool {
        self.listed.iter().any(fits) != self.is_negated
    }
}

impl Statement {
    fn is_about(&self, request: &PolicyRequest<'_>) -> bool {
        let counts_account = self.effect == Permission::Denied && !self.principals.is_negated;
        self.principals.has(|listed| listed.is(request, counts_account))
    }

    fn has_action(&self, action: &str) -> bool {
        self.actions.listed.binary_search(&action).is_ok() != self.actions.is_negated
    }

    fn applies(&self, request: &PolicyRequest<'_>, budget: &Budget) -> bool {
        // A `Deny` of a plain action also covers its counterpart for versions, because enabling versioning would
        // otherwise bypass existing policies.
        let denies_plain_action = || {
            self.effect == Permission::Denied
                && !self.actions.is_negated
                && self.has_action(plain_action(request.action))
        };
        // An operator acts on all users and roles, so a `Deny` on any of them applies.
        let has_resource = || {
            (self.resources).has(|pattern| pattern.matches(request.resource, request, budget))
                || request.action == IdentityAction::Operate.name()
        };
        (self.has_action(request.action) || denies_plain_action())
            && self.is_about(request)
            && has_resource()
            && (self.conditions.iter()).all(|condition| condition.holds(request, self.effect, budget))
    }

    /// The statement's actions for which it also has a resource of the right kind, object or bucket.
    fn possible_actions(&self) -> impl Iterator<Item = &'static str> {
        let can_match = |object| self.resources.is_negated || self.resources.has(|pattern| pattern.can_match(object));
        let (has_objects, has_buckets) = (can_match(true), can_match(false));
        actions::all().filter(move |action| {
            self.has_action(action)
                && if actions::is_on_object(action) {
                    has_objects
                } else {
                    has_buckets
                }
        })
    }

    /// The condition keys that the statement uses, in its conditions and as variables.
    fn keys(&self) -> impl Iterator<Item = &ConditionKey> {
        let in_resources = self.resources.listed.iter().flat_map(Pattern::variables);
        in_resources.chain(self.conditions.iter().flat_map(Condition::keys))
    }

    /// Whether the statement allows more than reading to `"*"`, and nothing limits that to some clients or to their own
    /// folders.
    fn lets_every_key_write(&self) -> bool {
        let is_narrow =
            |condition: &Condition| condition.excludes_strangers() && condition.key.fact != Fact::PrincipalAccount;
        self.allows_writes_to_everybody()
            && !self.conditions.iter().any(is_narrow)
            && (self.resources.listed.iter()).any(|pattern| pattern.variables().next().is_none())
    }

    fn allows_writes_to_everybody(&self) -> bool {
        self.effect == Permission::Allowed
            && self.principals.listed.contains(&Principal::Everybody)
            && (self.possible_actions()).any(|action| !action.starts_with("Get") && !action.starts_with("List"))
    }
}

impl AccessPolicy {
    pub fn permission(&self, request: &PolicyRequest<'_>) -> Permission {
        self.deciding_statement(request).0
    }

    /// The policy's verdict, and the index in the text's `Statement` of the first statement that gives it. A denial
    /// without an index means that the evaluation ran out of steps.
    pub fn deciding_statement(&self, request: &PolicyRequest<'_>) -> (Permission, Option<usize>) {
        Self::decide(&self.statements, request)
    }

    /// Like [`Self::permission`], for the name and the resource of an [`IdentityAction`]. It never allows.
    pub fn identity_permission(&self, request: &PolicyRequest<'_>) -> Permission {
        Self::decide(&self.identity_denials, request).0
    }

    fn decide(statements: &[Statement], request: &PolicyRequest<'_>) -> (Permission, Option<usize>) {
        let budget = request.steps.map_or_else(Budget::default, RequestSteps::budget);
        let applying = statements
            .iter()
            .filter(|statement| statement.applies_with_makers(request, &budget));
        let deciding = applying.min_by_key(|statement| Reverse(statement.effect));
        if let Some(steps) = request.steps {
            steps.charge(&budget);
        }
        // Denies the request if the evaluation ran out of steps, because a statement that was not matched to its end
        // may be a `Deny`.
        if budget.is_spent() {
            return (Permission::Denied, None);
        }
        deciding.map_or((Permission::Unstated, None), |statement| {
            (statement.effect, Some(statement.index))
        })
    }

    /// Whether a statement that names the replication actions allows the request. It ignores every `Deny`.
    pub fn allows_replication(&self, request: &PolicyRequest<'_>) -> bool {
        let budget = Budget::default();
        (self.allowing(request))
            .any(|statement| statement.names_replication && statement.applies_with_makers(request, &budget))
            && !budget.is_spent()
    }

    /// Whether [`Self::allows_replication`] may hold for any request.
    pub fn could_allow_replication(&self) -> bool {
        self.statements.iter().any(|statement| {
            statement.effect == Permission::Allowed
                && statement.names_replication
                && (statement.has_action("ReplicateObject") || statement.has_action("ReplicateDelete"))
        })
    }

    /// Whether the policy allows something to unsigned requests, from almost any address.
    pub const fn is_public(&self) -> bool {
        self.is_public
    }

    fn admits_strangers(&self) -> bool {
        let mut networks = Vec::new();
        for statement in self.allowing(&PolicyRequest::default()) {
            let mut narrow = statement.conditions.iter().filter(|it| it.excludes_strangers());
            if narrow.clone().all(|condition| condition.key.fact == Fact::SourceIp) {
                let Some(condition) = narrow.next() else {
                    return true;
                };
                networks.extend(condition.networks());
            }
        }
        let size = |network: &IpNet| match network {
            IpNet::V4(network) => 1_u64 << (32 - network.prefix_len()),
            IpNet::V6(_) => 0,
        };
        IpNet::aggregate(&networks).iter().map(size).sum::<u64>() > PRIVATE_ADDRESSES_MAX
    }

    /// Whether the policy allows more than reading to every access key.
    pub fn lets_every_key_write(&self) -> bool {
        self.statements.iter().any(Statement::lets_every_key_write)
    }

    /// Whether the policy allows more than reading to `"*"`, under whatever conditions.
    pub fn allows_writes_to_everybody(&self) -> bool {
        self.statements.iter().any(Statement::allows_writes_to_everybody)
    }

    /// Warnings for people about where the policy does not do what it seems to say.
    pub fn warnings(&self) -> Vec<String> {
        self.flaws().chain(&self.findings.warnings).cloned().collect()
    }

    /// Why statements of the policy cannot do what they say.
    pub fn flaws(&self) -> impl Iterator<Item = &String> {
        let findings = &self.findings;
        (findings.faults.iter())
            .chain(&findings.unenforceable)
            .chain(&findings.reported)
    }

    pub fn has_flaws(&self) -> bool {
        self.flaws().next().is_some()
    }

    /// Whether the policy denies something to `"*"`, and no condition limits that to unsigned requests.
    pub fn denies_to_every_key(&self) -> bool {
        self.statements.iter().any(|statement| {
            statement.effect == Permission::Denied
                && !statement.principals.is_negated
                && statement.principals.listed.contains(&Principal::Everybody)
                && !statement.conditions.iter().any(Condition::excludes_keys)
        })
    }

    /// The users and key ids that an `Allow` names, each with the actions of that statement.
    pub fn grants(&self) -> Vec<(&str, Vec<&'static str>)> {
        let mut grants = Vec::new();
        for statement in self.statements.iter().filter(|it| it.effect == Permission::Allowed) {
            for principal in &statement.principals.listed {
                if let Principal::User(name) | Principal::Canonical(name) = principal {
                    grants.push((name.as_str(), statement.possible_actions().collect()));
                }
            }
        }
        grants
    }

    /// Whether the policy has a condition key that begins with `minio:`, which release 0.3.0 cannot parse.
    pub fn has_minio_keys(&self) -> bool {
        self.keys().any(ConditionKey::is_case_sensitive)
    }

    /// Whether the policy's verdict can depend on [`PolicyRequest::upload`] or [`PolicyRequest::default_encryption`].
    pub const fn judges_new_objects(&self) -> bool {
        self.judges_new_objects
    }

    pub fn reads_user_name(&self) -> bool {
        self.keys().any(|key| key.fact == Fact::UserName)
    }

    pub fn reads_claims(&self) -> bool {
        self.keys().any(|key| key.fact == Fact::Claim)
    }

    fn keys(&self) -> impl Iterator<Item = &ConditionKey> {
        self.statements.iter().flat_map(Statement::keys)
    }

    /// The sorted buckets in which the policy allows something, and which it names without a wildcard.
    pub fn named_buckets(&self) -> Vec<&str> {
        let allows = |it: &&Statement| it.effect == Permission::Allowed && !it.resources.is_negated;
        let resources = self
            .statements
            .iter()
            .filter(allows)
            .flat_map(|it| &it.resources.listed);
        let parts = resources.map(Pattern::bucket_part);
        let mut names: Vec<_> = parts.filter_map(|(name, is_whole)| is_whole.then_some(name)).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Whether the policy may allow something in the bucket that is the request's resource.
    pub fn opens_bucket(&self, request: &PolicyRequest<'_>) -> bool {
        self.allowing(request).any(|statement| {
            !statement.resources.is_negated
                && statement
                    .resources
                    .has(|pattern| pattern.matches_bucket(request.resource, request))
        })
    }

    /// The users and the ids of access keys that the policy names.
    pub fn named_users(&self) -> Vec<String> {
        let principals = self
            .statements
            .iter()
            .flat_map(|statement| &statement.principals.listed);
        principals
            .filter_map(|principal| {
                if let Principal::User(id) | Principal::Canonical(id) = principal {
                    Some(id.clone())
                } else {
                    None
                }
            })
            .collect()
    }

    fn allowing(&self, request: &PolicyRequest<'_>) -> impl Iterator<Item = &Statement> {
        self.statements
            .iter()
            .filter(move |statement| statement.effect == Permission::Allowed && statement.is_about(request))
    }
}
