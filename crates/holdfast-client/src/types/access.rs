//! Who may do what: access keys, users, roles and OpenID Connect providers.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::status::Success;

/// `read` gets and lists objects. `write` puts and deletes them. `admin` also creates and deletes the
/// buckets, and changes their policies. `replicate` fills replicas from another cluster
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum RightName {
    Read,
    Write,
    Admin,
    Replicate,
}

/// What an access key may do: either `policy` or `rights`
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct KeyRights {
    /// The JSON text of a policy. Not allowed together with `rights`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// What the key may do. The node writes the policy from this, `buckets`, `prefix` and `until`
    #[cfg_attr(feature = "openapi", schema(min_items = 1))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rights: Option<Vec<RightName>>,
    /// Only in these buckets. Default: all
    #[cfg_attr(feature = "openapi", schema(min_items = 1))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub buckets: Option<Vec<String>>,
    /// Limits the rights to object keys with this prefix. Needs `buckets`, and is not allowed with the right `admin`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// From this time on, the key may do nothing. It must be in the future
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
}

/// Settings of a new access key. Without `user`, `policy` and `rights`, it may use all buckets
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewKey {
    /// A name for people: at most 256 characters, no control characters
    #[serde(default)]
    #[cfg_attr(
        feature = "openapi",
        schema(max_length = 256, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]*$", example = "laptop")
    )]
    pub name: String,
    /// Limits the key to the rights of this user. An unknown name becomes a tenant
    #[cfg_attr(feature = "openapi", schema(pattern = "^[A-Za-z0-9_.@+-]{1,63}$"))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    // Repeats the fields of `KeyRights`, because serde cannot flatten a struct and also refuse unknown fields.
    /// The JSON text of a policy. Not allowed together with `rights`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// What the key may do. The node writes the policy from this, `buckets`, `prefix` and `until`
    #[cfg_attr(feature = "openapi", schema(min_items = 1))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rights: Option<Vec<RightName>>,
    /// Only in these buckets. Default: all
    #[cfg_attr(feature = "openapi", schema(min_items = 1))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub buckets: Option<Vec<String>>,
    /// Limits the rights to object keys with this prefix. Needs `buckets`, and is not allowed with the right `admin`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// From this time on, the key may do nothing. It must be in the future
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// Default: a new one. It must not be the name of a user other than its own shared one, `admin` or `anonymous`
    #[cfg_attr(feature = "openapi", schema(pattern = "^[A-Za-z0-9_.@+-]{3,128}$"))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access_key_id: Option<String>,
    /// 8 to 512 bytes without control characters. Default: a new one
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_access_key: Option<String>,
    /// The JSON text of a second policy, which must allow every request too. A key that sees the past has this instead:
    /// `{"SeesThePast": {"Bucket": "backups", "At": "2026-03-01T14:30:00Z"}}`, perhaps with a `Prefix`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub boundary: Option<String>,
    /// From this time on, the key is refused like a disabled one. It must be in the future
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// The key is refused until it is enabled
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disabled: bool,
}

/// Omits the secret access key from the debug output.
impl std::fmt::Debug for NewKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NewKey")
            .field("name", &self.name)
            .field("access_key_id", &self.access_key_id)
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

/// An access key without its secret
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Key {
    pub access_key_id: String,
    /// A name for people
    pub name: String,
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::key_states))]
    pub state: Cow<'static, str>,
    /// Absent for the root key: the time of its creation is not stored
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(format = DateTime, required = false, nullable = false))]
    pub created: Option<String>,
    /// The user to whose buckets it is limited
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub user: Option<String>,
    /// The JSON text of its policy. Absent: the key may do everything
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub policy: Option<String>,
    /// The JSON text of a second policy, which must allow every request too. A key that sees the past has this instead:
    /// `{"SeesThePast": {"Bucket": "backups", "At": "2026-03-01T14:30:00Z"}}`, perhaps with a `Prefix`
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub boundary: Option<String>,
    /// From this time on, the key is refused like a disabled one
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(format = DateTime, required = false, nullable = false))]
    pub expires: Option<String>,
    /// Warnings where the key's policy does not do what it seems to say. Absent if there are none
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "openapi", schema(required = false))]
    pub warnings: Vec<String>,
}

/// All access keys
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Keys {
    pub status: Success,
    pub keys: Vec<Key>,
}

/// An access key with its secret. The secret is never returned again
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KeyCreated {
    pub status: Success,
    #[serde(flatten)]
    pub key: Key,
    pub secret_access_key: String,
}

/// An access key after the change
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KeyChanged {
    pub status: Success,
    #[serde(flatten)]
    pub key: Key,
}

/// The user of an access key
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct KeyUser {
    #[cfg_attr(feature = "openapi", schema(pattern = "^[A-Za-z0-9_.@+-]{1,63}$"))]
    pub user: String,
}

/// The limits of a user over all its buckets. Absent or null: none, or for buckets the default
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", schema(as = UserQuota))]
pub struct UserQuotaJson {
    /// Size of objects, siblings and the parts of open uploads. Replicas are not counted
    #[cfg_attr(feature = "openapi", schema(maximum = 18446744073709551615u64))]
    pub bytes: Option<u64>,
    /// Number of objects
    #[cfg_attr(feature = "openapi", schema(maximum = 18446744073709551615u64))]
    pub objects: Option<u64>,
    /// Number of buckets
    #[cfg_attr(feature = "openapi", schema(maximum = 18446744073709551615u64))]
    pub buckets: Option<u64>,
}

/// How many access keys a user may have and still create another itself
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct KeyLimit {
    /// 0: only operators create and delete its keys. Absent or null: the default, which is 20
    #[cfg_attr(feature = "openapi", schema(maximum = 18446744073709551615u64))]
    pub keys_max: Option<u64>,
}

/// A user, what it stores, and its limits
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = User))]
pub struct UserJson {
    #[cfg_attr(feature = "openapi", schema(example = "alice"))]
    pub name: String,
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
}

/// All users, or the one that was asked for
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct UserList {
    pub status: Success,
    pub users: Vec<UserJson>,
}

/// The rights of a role, and the clients that may assume it
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewRole {
    pub allows: KeyRights,
    /// Each is `key:ID`, `user:NAME`, `group:PROVIDER:GROUP` or `subject:PROVIDER:SUBJECT`
    pub trusts: Vec<String>,
    /// How long its temporary keys last at most. Default: 12 hours
    #[cfg_attr(feature = "openapi", schema(minimum = 1, maximum = 604800))]
    pub duration_s_max: Option<u64>,
}

/// A role
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Role))]
pub struct RoleJson {
    pub name: String,
    pub arn: String,
    /// The JSON text of its policy
    pub policy: String,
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
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RoleList {
    pub status: Success,
    pub roles: Vec<RoleJson>,
}

/// An OpenID Connect provider
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", schema(as = ProviderConfig))]
#[serde(expecting = "struct ProviderConfig")]
pub struct ProviderJson {
    /// Its URL, exactly as in the claim `iss`. It must be https, except on loopback
    pub issuer: String,
    /// What tokens must have in the claim `aud` or `azp`
    pub client_id: String,
    /// For the console, if the provider wants one. It is never returned
    pub client_secret: Option<String>,
    /// The claim that lists groups. Dots lead into objects. Default: `groups`
    pub groups_claim: Option<String>,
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
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ProviderList {
    pub status: Success,
    pub providers: BTreeMap<String, ProviderJson>,
    /// What the operator should change
    pub warnings: Vec<String>,
}
