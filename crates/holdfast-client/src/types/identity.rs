//! Users, groups and named policies, the roles and providers that name policies, and the explanation of an access
//! decision.
//!
//! The released types of [`access`](super::access) for users, roles and providers cannot get more fields. Their
//! extended counterparts here read and write the same documents, and use the same schema names in the OpenAPI document.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::access::{KeyRights, UserQuotaJson};
use super::buckets::never_null;
use super::status::Success;

/// The state of a user or group that has not been disabled.
pub const ENABLED: &str = "enabled";
/// The state of a user whose requests are refused, or of a group whose members' requests are.
pub const DISABLED: &str = "disabled";
/// The kind of a user that owns buckets.
pub const TENANT: &str = "tenant";
/// The kind of a user that works in the buckets without an owner.
pub const SHARED: &str = "shared";
/// In the explanation of an access decision, the outcome of a step that allows the request.
pub const ALLOWS: &str = "allows";
/// In the explanation of an access decision, the outcome of a step that refuses the request.
pub const DENIES: &str = "denies";
/// In the explanation of an access decision, the outcome of a step that neither allows nor refuses the request.
pub const SILENT: &str = "silent";

/// The content of a named policy
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct NewPolicy {
    pub allows: KeyRights,
    /// The dialect of `allows.policy`. Default: `aws`
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "never_null")]
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::dialects, required = false))]
    pub dialect: Option<String>,
    /// For people. Absent: a policy that is replaced keeps its description
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
}

/// A named policy, and who has it
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Policy))]
#[non_exhaustive]
pub struct PolicyJson {
    pub name: String,
    /// Its JSON text, as it was sent
    pub policy: String,
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::dialects))]
    pub dialect: String,
    pub description: String,
    /// Whether every cluster has it. Then it cannot be deleted
    pub built_in: bool,
    /// Whether users that have it manage the cluster
    pub makes_operator: bool,
    /// The users to which it is attached directly
    pub users: Vec<String>,
    pub groups: Vec<String>,
    pub roles: Vec<String>,
    /// Warnings where the policy does not do what it seems to say
    pub warnings: Vec<String>,
}

/// All named policies, or the one that was asked for
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct PolicyList {
    pub status: Success,
    pub policies: Vec<PolicyJson>,
    /// What the operator should know about the change
    pub warnings: Vec<String>,
}

/// The settings of a new group
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct NewGroup {
    /// Default: `enabled`
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "never_null")]
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::identity_states, required = false))]
    pub state: Option<String>,
    /// Names of policies
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<String>,
    /// The JSON texts of policies that only this group has, by name
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inline_policies: BTreeMap<String, String>,
}

/// What shall change in a group. The rest stays as it is
#[derive(Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GroupChange {
    /// All requests of a disabled group's members are refused
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "never_null")]
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::identity_states, required = false))]
    pub state: Option<String>,
    /// Replaces its named policies
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policies: Option<Vec<String>>,
    /// Named policies to add
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attach: Vec<String>,
    /// Named policies to remove
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub detach: Vec<String>,
    /// The JSON texts of its own policies, by name. Null removes one
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inline_policies: BTreeMap<String, Option<String>>,
}

/// A group of users
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Group))]
#[non_exhaustive]
pub struct GroupJson {
    pub name: String,
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::identity_states))]
    pub state: String,
    /// Names of its policies
    pub policies: Vec<String>,
    /// The JSON texts of policies that only this group has, by name
    pub inline_policies: BTreeMap<String, String>,
    /// Names of its users
    pub members: Vec<String>,
}

/// All groups, or the one that was asked for
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct GroupList {
    pub status: Success,
    pub groups: Vec<GroupJson>,
    /// What the operator should know about these groups
    pub warnings: Vec<String>,
}

/// The settings of a new user
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct NewUser {
    /// A `tenant` owns buckets. A `shared` user works in the buckets without an owner. Default: `shared`
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "never_null")]
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::user_kinds, required = false))]
    pub kind: Option<String>,
    /// Default: `enabled`
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "never_null")]
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::identity_states, required = false))]
    pub state: Option<String>,
    /// Names of policies
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<String>,
    /// The JSON texts of policies that only this user has, by name
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inline_policies: BTreeMap<String, String>,
    /// Names of groups
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// The JSON text of a policy that must allow every request of the user too
    #[serde(skip_serializing_if = "Option::is_none")]
    pub boundary: Option<String>,
}

/// What shall change in a user. The rest stays as it is
#[derive(Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UserChange {
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "never_null")]
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::identity_states, required = false))]
    pub state: Option<String>,
    /// Replaces its named policies
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policies: Option<Vec<String>>,
    /// Named policies to add
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attach: Vec<String>,
    /// Named policies to remove
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub detach: Vec<String>,
    /// The JSON texts of its own policies, by name. Null removes one
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inline_policies: BTreeMap<String, Option<String>>,
    /// Replaces the user's groups
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<String>>,
    /// Groups to add it to
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub join: Vec<String>,
    /// Groups to remove it from
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leave: Vec<String>,
    /// The JSON text of a policy that must allow every request of the user too. An empty text removes it
    #[serde(skip_serializing_if = "Option::is_none")]
    pub boundary: Option<String>,
}

/// A user, its rights, what it stores, and its limits
// A server before 0.4.0 leaves `kind` and `state` empty. All its users are enabled tenants.
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = User))]
#[non_exhaustive]
pub struct UserDetails {
    #[cfg_attr(feature = "openapi", schema(example = "alice"))]
    pub name: String,
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::user_kinds))]
    pub kind: String,
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::identity_states))]
    pub state: String,
    /// Names of the policies that are attached to it directly
    pub policies: Vec<String>,
    /// The JSON texts of policies that only this user has, by name
    pub inline_policies: BTreeMap<String, String>,
    /// Names of its groups
    pub groups: Vec<String>,
    /// The JSON text of a policy that must allow every request of the user too
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub boundary: Option<String>,
    /// Number of its buckets
    pub buckets: u64,
    /// How many buckets it may have, by its quota or by default
    pub buckets_max: u64,
    /// With this many access keys, it cannot create another itself. 0: only operators create and delete its keys
    #[serde(default)]
    pub keys_max: u64,
    /// Number of objects in its buckets. Null if they cannot be counted now
    pub objects: Option<u64>,
    /// Bytes that count against its quota. Null if they cannot be counted now
    pub bytes: Option<u64>,
    pub quota: UserQuotaJson,
    /// Why the user's requests may be refused: no policy, a disabled group, or a reference to something deleted
    pub warnings: Vec<String>,
}

impl UserDetails {
    /// Whether the user is of the kind [`SHARED`]. Also correct for the answer of an older server, which knows only
    /// tenants.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        self.kind == SHARED
    }

    /// Whether the user is enabled. Also correct for the answer of an older server, which cannot disable users.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.state != DISABLED
    }
}

/// All users, or the one that was asked for
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = UserList))]
#[non_exhaustive]
pub struct UserDetailsList {
    pub status: Success,
    pub users: Vec<UserDetails>,
    /// What the operator should know about the change
    pub warnings: Vec<String>,
}

/// The names and ids that were deleted, and have not been used again
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct DeletedNames {
    pub status: Success,
    pub users: BTreeSet<String>,
    pub groups: BTreeSet<String>,
    pub policies: BTreeSet<String>,
    /// Ids of access keys
    pub keys: BTreeSet<String>,
}

/// The rights of a role, and the clients that may assume it
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = NewRole))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RoleDefinition {
    /// The role's inline policy. With `policies`, this may be absent, or have only `until`
    #[serde(default)]
    pub allows: KeyRights,
    /// Names of policies. To replace a role that has some, it must be sent, even if it is empty
    #[serde(skip_serializing_if = "names_none")]
    pub policies: Option<Vec<String>>,
    /// Each is `key:ID`, `user:NAME`, `group:PROVIDER:GROUP` or `subject:PROVIDER:SUBJECT`
    pub trusts: Vec<String>,
    /// How long its temporary keys last at most. Default: 12 hours
    #[cfg_attr(feature = "openapi", schema(minimum = 1, maximum = 604800))]
    pub duration_s_max: Option<u64>,
}

/// Whether a list of names is absent or empty, and so is left out of a request. Older servers refuse even an empty
/// list.
fn names_none(names: &Option<Vec<String>>) -> bool {
    names.as_ref().is_none_or(Vec::is_empty)
}

/// A role
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Role))]
#[non_exhaustive]
pub struct RoleDetails {
    pub name: String,
    pub arn: String,
    /// The JSON text of its own policy. Empty if it has only named ones
    pub policy: String,
    /// Names of its policies
    pub policies: Vec<String>,
    pub trusts: Vec<String>,
    pub duration_s_max: u64,
    /// When it ends. Null: never
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub until: Option<String>,
    /// Warnings where the role's policy does not do what it seems to say. Absent if there are none
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "openapi", schema(required = false))]
    pub warnings: Vec<String>,
}

/// All roles, or the one that was set
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = RoleList))]
#[non_exhaustive]
pub struct RoleDetailsList {
    pub status: Success,
    pub roles: Vec<RoleDetails>,
}

/// An OpenID Connect provider
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = ProviderConfig))]
#[serde(deny_unknown_fields, expecting = "struct ProviderConfig")]
#[non_exhaustive]
pub struct ProviderDetails {
    /// Its URL, exactly as in the claim `iss`. It must be https, except on loopback
    pub issuer: String,
    /// What tokens must have in the claim `aud` or `azp`
    pub client_id: String,
    /// For the console, if the provider wants one. It is never returned
    pub client_secret: Option<String>,
    /// The claim that lists groups. Dots lead into objects. Default: `groups`
    pub groups_claim: Option<String>,
    /// Whether each group in a token gives the named policy of the same name, if there is one
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub groups_name_policies: bool,
    /// Whether the console offers this provider
    #[serde(default)]
    pub console: bool,
    /// What the console asks for beside `openid`. Default: `profile` and `email`
    #[serde(default)]
    pub scopes: Vec<String>,
    /// Origins beside the issuer's where the provider may have its keys and its token endpoint
    #[serde(default)]
    pub other_origins: Vec<String>,
    /// Certificates in PEM that are trusted instead of the system's
    pub ca: Option<String>,
    /// Other applications whose tokens are accepted, if they have `client_id` in the claim `aud`
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trusted_clients: Vec<String>,
    /// The provider's public keys, as the JSON text of a JWK Set. With them, the provider is never contacted
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<String>,
}

/// All OpenID Connect providers, or the one that was set, by name
#[derive(Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = ProviderList))]
#[non_exhaustive]
pub struct ProviderDetailsList {
    pub status: Success,
    pub providers: BTreeMap<String, ProviderDetails>,
    /// What the operator should change
    pub warnings: Vec<String>,
}

/// A request that shall be judged, but not carried out
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AccessQuestion {
    /// Who asks. Absent: the request is unsigned
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access_key_id: Option<String>,
    /// The action to check, named as in a policy, with or without `s3:`
    #[cfg_attr(feature = "openapi", schema(example = "s3:GetObject"))]
    pub action: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bucket: Option<String>,
    /// The key of the object, or the prefix of a listing
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The id of a version of the object
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The IP address that the request comes from
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// Whether the request comes over TLS
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
}

/// Whether a request would be allowed, and why
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct AccessExplanation {
    pub status: Success,
    pub allowed: bool,
    /// The reason, in one sentence
    pub summary: String,
    /// What would allow the request
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub what_to_do: Option<String>,
    pub steps: Vec<AccessStep>,
}

/// What one policy or rule says about a request
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct AccessStep {
    #[cfg_attr(feature = "openapi", schema(example = "the policy readers, through the group staff"))]
    pub source: String,
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::step_outcomes))]
    pub outcome: String,
    /// Whether this policy or rule decides the request
    pub decides: bool,
    /// The JSON text of the statement that matches
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub statement: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub note: Option<String>,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{ProviderDetails, RoleDefinition, UserDetailsList};
    use crate::rest::RestAnswer;
    use crate::types::access::{NewRole, ProviderJson};

    #[test]
    fn the_users_of_an_older_server_are_enabled_tenants() {
        let answer = json!({ "status": "success", "users": [{ "name": "alice", "buckets": 2, "quota": {} }] });
        let list = RestAnswer::<UserDetailsList>::from_json(answer).expect("readable");
        let user = &list.users[0];
        assert!(user.is_enabled() && !user.is_shared() && user.buckets == 2);
    }

    #[test]
    fn requests_that_use_nothing_new_are_those_of_the_released_types() {
        let role = RoleDefinition {
            policies: Some(Vec::new()),
            ..RoleDefinition::default()
        };
        assert_eq!(json!(role), json!(NewRole::default()));
        assert_eq!(json!(ProviderDetails::default()), json!(ProviderJson::default()));
    }
}
