//! Who sends a request, and what it wants to do.

use std::net::IpAddr;
use std::sync::Arc;

use holdfast_core::types::bucket::{AccessKey, Bucket};
use holdfast_core::types::ids::UploadId;
use holdfast_core::types::lock::Lock;
use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::Tenant;
use holdfast_s3::admin::chosen_keys::ADMIN;
use holdfast_s3::error::ErrorReason;
use holdfast_s3::model::acl::RequestedAcl;
use holdfast_s3::model::tags::Tags;
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::model::write_conditions::WriteConditions;
use holdfast_s3::policy::past_view::PastView;
use holdfast_s3::policy::{ObjectTags, PolicyRequest, RequestSteps, judged_action};
use holdfast_s3::request::ListingScope;
use holdfast_s3::signature::SignatureFacts;
use holdfast_s3::sts::denials_in;
use http::header::{REFERER, USER_AGENT};
use http::{HeaderMap, HeaderValue};

use super::AuditTrail;
use super::past_views::{is_within, view_of};
use super::recorder::Recorder;
use super::sts::rights::TemporaryKey;
use super::write_facts::WriteFacts;
use crate::attributes::{Attributes, s3_lock};
use crate::backend::hooks::WritingClient;
use crate::backend::identity::resolution::{NamedPolicy, UserRights};
use crate::backend::identity::rows::UserKind;
use crate::error::{BackendResult, OperationError};
use crate::names::request_id::log_id_text;
use crate::names::versions::is_possible;
use crate::server::Operator;

/// Names the access key `admin` in sessions and transfer grants, apart from the admin token. No key id has a slash.
pub(super) const KEY_NAMED_ADMIN: &str = "key/admin";

/// The maximum length of a bucket's name.
const BUCKET_NAME_BYTES_MAX: usize = 63;

/// The client of a request. Other crates get one with rights only from an `Authenticator`, and cannot change them.
///
/// Only `Caller::assume_roles` may turn a client into one that acts as roles, because it keeps the client's limits.
#[derive(Clone, Default, Debug)]
pub struct Caller {
    /// The client's access key id, or `admin` for the admin token. Empty if the request is not signed.
    pub(crate) principal: String,
    /// Whether the client used the admin token. `principal` cannot show that: an access key may have the id `admin`.
    pub(crate) is_admin_token: bool,
    /// Whether the client is an operator, who may manage access keys, mark members and repair nodes.
    pub(crate) manages_keys: bool,
    /// The user to which the client's access key belongs.
    pub(crate) user: Option<Arc<str>>,
    /// The rights from the user's registry row. `None` if there is no user, or the user is a tenant without a row.
    pub(crate) user_rights: Option<Arc<UserRights>>,
    /// The limits inherited from the client that has assumed the roles. `None` if no role is assumed.
    pub(super) parent: Option<Arc<RoleParent>>,
    /// Distinguishes the client's access key from earlier, deleted keys with the same id (rule I4).
    pub(crate) key_stamp: u64,
    /// The principals of the keys that created the client's key, separated by spaces. `None`: an operator created it.
    pub(crate) makers: Option<Arc<str>>,
    /// The names of the roles that the client has assumed.
    pub(crate) roles: Vec<Arc<str>>,
    /// The policies of the client's key or roles, of which one must allow a request. `None`: no policy is needed.
    pub(crate) policies: Option<Vec<Arc<str>>>,
    /// The named policies of the client's roles or ID token groups. They grant nothing in a tenant's bucket (rule I1).
    pub(crate) role_policies: Vec<Arc<NamedPolicy>>,
    /// Whether all the client's rights come from `role_policies`. Such a client is judged like a shared user.
    pub(crate) has_only_named_policies: bool,
    /// The session policy of a temporary key, which must also allow every request.
    pub(crate) session_policy: Option<Arc<str>>,
    /// The permissions boundary of the client's access key, which must also allow every request.
    pub(crate) boundary: Option<Arc<str>>,
    /// What the client's key reads, if it sees the past. `boundary` is then the text of this view, and no policy.
    pub(crate) past: Option<Arc<PastView>>,
    pub(crate) temporary: Option<Arc<TemporaryKey>>,
    /// When the client's temporary key was issued, in Unix seconds. Policies read it as `aws:TokenIssueTime`.
    pub(crate) token_issued_s: Option<u64>,
    /// The claims of the client's ID token, each with its values. Policies read them as `jwt:NAME`.
    pub(crate) claims: Vec<(String, Vec<String>)>,
    /// Records how each policy answers. `None` unless an operator has asked why a request is refused.
    pub(crate) recorder: Option<Arc<Recorder>>,
    pub source: RequestSource,
}

/// The denials and boundaries that still bind a client after it has assumed roles.
#[derive(Debug)]
pub(super) struct RoleParent {
    pub(super) user: Option<Arc<str>>,
    /// The rights of the user that has assumed the roles. Only their denials and their boundary still apply.
    pub(super) rights: Option<Arc<UserRights>>,
    /// The ids of the parent key and of the keys that created it, with and without `role/`, separated by spaces.
    pub(super) ids: String,
    /// The `Deny` statements of the parent key's own policies. A key's expiry may be stored as such a statement.
    pub(super) denials: Vec<Arc<str>>,
}

/// Where a request came from and how it was signed, for the conditions of policies.
#[derive(Clone, Default, Debug)]
pub struct RequestSource {
    pub address: Option<IpAddr>,
    pub is_tls: bool,
    pub(super) referer: Option<HeaderValue>,
    pub(super) user_agent: Option<HeaderValue>,
    /// The request id of the response and the access log, kept as a number to avoid an allocation.
    request_id: Option<u64>,
    pub(super) tls_version: Option<&'static str>,
    pub(super) signature: Option<SignatureFacts>,
    /// Collects the request's audit record. `None` if the request cannot appear in the audit log.
    pub(super) trail: Option<Arc<dyn AuditTrail>>,
    pub(super) content_sha256: Option<HeaderValue>,
    pub(crate) steps: RequestSteps,
}

impl RequestSource {
    /// The client's address, if others on the network can read what it sends.
    pub(crate) fn plain_remote_address(&self) -> Option<IpAddr> {
        self.address
            .filter(|address| !self.is_tls && !address.to_canonical().is_loopback())
    }

    /// Describes a request's source. `address` and `is_tls` are the connection's, or what a trusted proxy forwarded.
    pub fn new(address: IpAddr, is_tls: bool, headers: &HeaderMap) -> Self {
        Self {
            address: Some(address),
            is_tls,
            referer: headers.get(REFERER).cloned(),
            user_agent: headers.get(USER_AGENT).cloned(),
            content_sha256: headers.get("x-amz-content-sha256").cloned(),
            ..Self::default()
        }
    }

    pub fn with_tls_version(self, tls_version: Option<&'static str>) -> Self {
        Self { tls_version, ..self }
    }

    pub(crate) fn with_signature(self, signature: SignatureFacts) -> Self {
        Self {
            signature: Some(signature),
            ..self
        }
    }

    /// Sets the request id from `request_id::next_log_id`, which events and the log of deletions show.
    pub fn with_request_id(self, id: &str) -> Self {
        let request_id = u64::from_str_radix(id, 16).ok();
        Self { request_id, ..self }
    }

    pub fn with_trail(self, trail: Option<Arc<dyn AuditTrail>>) -> Self {
        Self { trail, ..self }
    }

    pub fn request_id(&self) -> Option<String> {
        self.request_id.map(log_id_text)
    }
}

/// What a client wants to do in a bucket.
#[derive(Clone, Copy, Debug)]
pub struct WantedAction<'a> {
    /// The action as policies name it, without `s3:`. Even for a version it is the plain action, such as `GetObject`.
    pub action: &'static str,
    /// The version that the request names.
    pub version: Option<&'a VersionName>,
    /// The object lock that the request sets, unless the lock is in `headers`.
    pub lock: Option<&'a Lock>,
    /// The object's key. Empty for an action on the bucket itself.
    pub key: &'a str,
    pub listing: Option<ListingScope<'a>>,
    /// The headers of the request, for its ACL and for the conditions of policies.
    pub headers: Option<&'a HeaderMap>,
    /// Whether the request adds a part to an upload, or completes one.
    pub continues_upload: bool,
    /// The upload that the request continues. While it is unknown, policy conditions on the upload's headers cannot
    /// refuse the request.
    pub upload: Option<UploadId>,
    /// Whether the request creates an object. False when it begins a multipart upload or uploads a part.
    pub creates_object: bool,
    /// The conditions of a write, unless they are in `headers`.
    pub write_conditions: Option<&'a WriteConditions>,
    /// The ACL that the request sets, unless the ACL is in `headers`.
    pub acl: Option<&'a RequestedAcl>,
    /// Facts about a write that the request itself lacks. Front ends leave it `None`; authorization looks them up.
    pub write_facts: Option<&'a WriteFacts>,
    /// The id that the bucket's owner must have (`x-amz-expected-bucket-owner`).
    pub expected_owner: Option<&'a str>,
    /// The tags that the request writes, unless they are in `headers`.
    pub request_tags: Option<&'a Tags>,
    pub object_tags: Option<&'a ObjectTags>,
}

impl<'a> WantedAction<'a> {
    pub const fn on_object(action: &'static str, key: &'a str) -> Self {
        Self {
            action,
            version: None,
            lock: None,
            key,
            listing: None,
            headers: None,
            continues_upload: false,
            upload: None,
            creates_object: true,
            write_conditions: None,
            acl: None,
            write_facts: None,
            expected_owner: None,
            request_tags: None,
            object_tags: None,
        }
    }

    pub const fn on_bucket(action: &'static str) -> Self {
        Self::on_object(action, "")
    }

    pub const fn get(key: &'a str) -> Self {
        Self::on_object("GetObject", key)
    }

    pub const fn put(key: &'a str) -> Self {
        Self::on_object("PutObject", key)
    }

    pub const fn put_with(key: &'a str, headers: &'a HeaderMap) -> Self {
        Self {
            headers: Some(headers),
            ..Self::put(key)
        }
    }

    pub const fn begin_upload(key: &'a str, headers: &'a HeaderMap) -> Self {
        Self {
            creates_object: false,
            ..Self::put_with(key, headers)
        }
    }

    pub const fn put_part(key: &'a str, upload: UploadId) -> Self {
        Self {
            continues_upload: true,
            upload: Some(upload),
            creates_object: false,
            ..Self::put(key)
        }
    }

    pub const fn complete_upload(key: &'a str, upload: UploadId) -> Self {
        Self {
            creates_object: true,
            ..Self::put_part(key, upload)
        }
    }

    pub const fn with_conditions(self, conditions: &'a WriteConditions) -> Self {
        Self {
            write_conditions: Some(conditions),
            ..self
        }
    }

    pub const fn at(self, version: Option<&'a VersionName>) -> Self {
        Self { version, ..self }
    }

    pub(crate) fn check_version(&self, bucket: Option<&Bucket>) -> BackendResult<()> {
        match self.version {
            Some(name) if !is_possible(name, bucket) => Err(OperationError::InvalidVersion(name.to_string())),
            _ => Ok(()),
        }
    }

    /// If the bucket never had versioning, turns an action such as `GetObjectVersion` into plain `GetObject`.
    pub(crate) fn in_bucket(self, bucket: Option<&Bucket>) -> Self {
        if bucket.is_some_and(|bucket| bucket.settings.versioning.has_versions()) {
            return self;
        }
        self.also(judged_action(self.action, false, false)).at(None)
    }

    /// The action that a policy must allow, after [`Self::in_bucket`].
    pub(crate) fn judged_action(&self) -> &'static str {
        judged_action(self.action, self.version.is_some(), true)
    }

    /// Returns the same request with another action, for a request that needs several permissions.
    pub(crate) const fn also(self, action: &'static str) -> Self {
        Self { action, ..self }
    }

    pub const fn delete(key: &'a str) -> Self {
        Self::on_object("DeleteObject", key)
    }

    pub const fn list(prefix: &'a str, delimiter: &'a str, keys_max: u64) -> Self {
        Self {
            listing: Some(ListingScope {
                prefix,
                delimiter,
                keys_max,
            }),
            ..Self::on_bucket("ListBucket")
        }
    }

    pub const fn list_versions(prefix: &'a str, delimiter: &'a str, keys_max: u64) -> Self {
        Self::list(prefix, delimiter, keys_max).also("ListBucketVersions")
    }

    pub(crate) fn resource(&self, bucket: &str) -> String {
        if self.key.is_empty() {
            bucket.to_owned()
        } else {
            [bucket, "/", self.key].concat()
        }
    }
}

impl Caller {
    /// The client of a request that is not signed.
    pub fn anonymous(source: RequestSource) -> Self {
        Self {
            source,
            ..Self::default()
        }
    }

    /// Builds the `Caller` of an access key without a policy, and checks no secret. For simulators and tests.
    pub fn impersonated(_: Operator, key_id: &str, manages_keys: bool) -> Self {
        Self {
            principal: key_id.to_owned(),
            manages_keys,
            ..Self::default()
        }
    }

    /// The client's access key id, or `admin` for the admin token. Empty if the request is not signed.
    pub fn principal(&self) -> &str {
        &self.principal
    }

    /// The id of the client's access key. Meaningful only if the key is stored, rather than temporary.
    pub(crate) fn key_id(&self) -> &str {
        if self.principal == KEY_NAMED_ADMIN {
            ADMIN
        } else {
            &self.principal
        }
    }

    pub const fn manages_keys(&self) -> bool {
        self.manages_keys
    }

    /// The time at which the client sees its bucket, if its key sees the past.
    pub fn past_ms(&self) -> Option<u64> {
        self.past.as_ref().map(|view| view.at_ms)
    }

    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// The kind of the client's user, or `None` if the client has no user.
    pub fn user_kind(&self) -> Option<UserKind> {
        let kind = self.user_rights.as_ref().map_or(UserKind::Tenant, |rights| rights.kind);
        self.user.is_some().then_some(kind)
    }

    /// The client's user if that is a tenant, else `None`. It owns the client's new buckets, and is no guest in them.
    pub fn bucket_owner(&self) -> Option<&str> {
        self.user().filter(|_| self.user_kind() == Some(UserKind::Tenant))
    }

    pub(crate) fn user_stamp(&self) -> u64 {
        self.user_rights.as_ref().map_or(0, |rights| rights.stamp)
    }

    pub(crate) const fn key_stamp(&self) -> u64 {
        self.key_stamp
    }

    pub fn roles(&self) -> &[Arc<str>] {
        &self.roles
    }

    pub fn temporary(&self) -> Option<&TemporaryKey> {
        self.temporary.as_deref()
    }

    pub(crate) fn as_writing_client(&self) -> WritingClient<'_> {
        WritingClient {
            principal: &self.principal,
            address: self.source.address,
            request_id: self.source.request_id,
        }
    }

    /// Builds the `Caller` of a client that has authenticated with `key`, with the rights of the key's user.
    pub(crate) fn of_key(key: &AccessKey, user_rights: Option<Arc<UserRights>>, source: RequestSource) -> Self {
        let is_operator = user_rights.as_ref().is_some_and(|rights| rights.is_operator());
        Self {
            // Rename the principal, so that policies and logs do not mistake the user `admin` for the admin token.
            principal: if key.id == ADMIN && key.user.as_deref() == Some(ADMIN) {
                KEY_NAMED_ADMIN.to_owned()
            } else {
                key.id.clone()
            },
            manages_keys: is_operator && key.policy.is_none() && key.boundary.is_none(),
            user: key.user.clone(),
            user_rights,
            key_stamp: key.stamp(),
            policies: key.policy.clone().map(|policy| vec![policy]),
            boundary: key.boundary.clone(),
            past: view_of(key),
            source,
            ..Self::default()
        }
    }

    /// Returns the client as it acts in `roles`, with their own and their named policies. It loses its user and all
    /// that it was allowed, but keeps every `Deny` and boundary of its key and its user. `has_access_key` is false for
    /// the holder of an ID token.
    pub(crate) fn assume_roles(
        self,
        roles: Vec<Arc<str>>,
        policies: Vec<Arc<str>>,
        role_policies: Vec<Arc<NamedPolicy>>,
        has_access_key: bool,
    ) -> Self {
        let has_only_named_policies = policies.is_empty() && !role_policies.is_empty();
        let makers = self.makers.iter().flat_map(|makers| makers.split(' '));
        let ids = [self.principal.as_str()]
            .into_iter()
            .chain(makers)
            .filter(|_| has_access_key);
        let own = self.policies.iter().flatten();
        let parent = RoleParent {
            ids: Vec::from_iter(ids.map(|id| format!("role/{id} {id}"))).join(" "),
            denials: own.filter_map(|policy| denials_in(policy).map(Arc::from)).collect(),
            user: self.user,
            rights: self.user_rights,
        };
        Self {
            parent: Some(Arc::new(parent)),
            // Prefix the principal, so that a role does not inherit what bucket policies allow to the parent key.
            principal: if has_access_key {
                format!("role/{}", self.principal)
            } else {
                self.principal
            },
            makers: (self.makers).map(|makers| format!("role/{}", makers.replace(' ', " role/")).into()),
            roles,
            policies: Some(policies),
            role_policies,
            has_only_named_policies,
            boundary: self.boundary,
            past: self.past,
            source: self.source,
            ..Self::default()
        }
    }

    pub fn request<'a>(&'a self, wanted: WantedAction<'a>, resource: &'a str) -> PolicyRequest<'a> {
        let text = |value: &'a Option<HeaderValue>| str::from_utf8(value.as_ref()?.as_bytes()).ok();
        let upload = wanted.write_facts.and_then(WriteFacts::upload);
        let lock = (wanted.lock.copied()).or_else(|| Some(Attributes::new(upload?).get()));
        PolicyRequest {
            principal: (!self.principal.is_empty()).then_some(&self.principal),
            // Only a role's policies also match the access key's creators: a key's own policy is meant for it alone.
            makers: self
                .makers
                .as_deref()
                .filter(|_| !self.roles.is_empty())
                .unwrap_or_default(),
            user: self.user.as_deref(),
            user_stamp: self.user_stamp(),
            user_path: self.user_rights.as_ref().map_or("", |rights| rights.path.as_str()),
            role: self.roles.first().map(|role| &**role),
            roles: &self.roles,
            session_name: self.temporary.as_ref().map(|key| key.token.name.as_str()),
            token_issued_s: self.token_issued_s,
            claims: &self.claims,
            headers: wanted.headers,
            continues_upload: wanted.continues_upload,
            upload,
            creates_object: wanted.creates_object,
            default_encryption: wanted.write_facts.and_then(WriteFacts::default_encryption),
            write_conditions: wanted.write_conditions,
            acl: wanted.acl,
            request_tags: wanted.request_tags,
            object_tags: wanted.object_tags,
            action: wanted.judged_action(),
            version: wanted.version,
            lock: lock.map(s3_lock),
            resource,
            listing: wanted.listing,
            source: self.source.address,
            is_tls: self.source.is_tls,
            tls_version: self.source.tls_version,
            signature: self.source.signature,
            content_sha256: text(&self.source.content_sha256),
            steps: Some(&self.source.steps),
            cluster_id: "",
            region: "",
            now_s: unix_ms() / 1_000,
            referer: text(&self.source.referer),
            user_agent: text(&self.source.user_agent),
        }
    }

    pub(crate) fn denied(&self, bucket: &str, wanted: WantedAction<'_>) -> OperationError {
        let who = if self.principal.is_empty() {
            "a request that is not signed"
        } else {
            &self.principal
        };
        let cause = if self.source.steps.has_denied() {
            "; matching the policies took too many steps, so send fewer or shorter keys, or simplify their patterns"
        } else {
            ""
        };
        let action = wanted.judged_action();
        let reason = match action {
            "ListBucket" => ErrorReason::ListDenied,
            _ => ErrorReason::ActionDenied,
        };
        let message = format!(
            "{who} may not s3:{action} on arn:aws:s3:::{}{cause}",
            // Truncate the bucket's name: the client chooses it, and a batch repeats this message for each key.
            wanted.resource(&bucket[..bucket.floor_char_boundary(BUCKET_NAME_BYTES_MAX)])
        );
        let denied = OperationError::denied(reason, message);
        match &self.past {
            Some(view) if is_within(view, bucket, wanted) => denied.followed_by(&format!(
                "; this key reads {view} only while its policies allow reading versions, and its `--for` has not ended"
            )),
            Some(view) => denied.followed_by(&format!("; this key only reads {view}")),
            None => denied,
        }
    }
}

impl Caller {
    /// The tenant that is charged for the memory and the time of this client's requests.
    pub fn tenant(&self) -> Tenant {
        match &self.user {
            Some(user) => Tenant::named((true, &**user)),
            // Strip `role/`, so that a key cannot get a second share of the server by assuming a role.
            None => Tenant::named((false, self.principal.trim_start_matches("role/"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Caller;

    #[test]
    fn a_role_is_no_way_to_a_second_share() {
        let tenant = |principal: &str, user: Option<&str>| {
            let caller = Caller {
                principal: principal.to_owned(),
                user: user.map(Into::into),
                ..Caller::default()
            };
            caller.tenant()
        };
        assert_eq!(tenant("role/red", None), tenant("red", None));
        assert_ne!(tenant("red", None), tenant("blue", Some("red")));
    }
}
