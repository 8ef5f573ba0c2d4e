//! The tables of the file, each as a struct, with the kind, the rules and the default of each field.
//!
//! **Invariants.** A setting has exactly one value, however it was written, and the `Default` of its type means that it
//! is off. A `Value` is a policy, or a document as the aws cli prints it. The reader of a cluster and the planner of steps
//! name every field of a bucket, so a new one does not compile until it is read and written.
//!
//! `deploy/declared.toml` shows every field, and a test holds it to these tables.

use std::collections::BTreeMap;

use holdfast_client::types::identity::{SHARED, TENANT};
use holdfast_client::types::versions::{DefaultRetentionJson, VersioningJson, VersioningState};
use holdfast_client::types::zones::SECOND_ZONE_WORDS;
use holdfast_s3::admin::audit::KEEP_DAYS_DEFAULT;
use holdfast_s3::configuration::{
    BucketProperty, compatibility::COMPATIBILITY, cors::CORS, encryption::ENCRYPTION, lifecycle::LIFECYCLE,
    logging::LOGGING, notification::NOTIFICATION, replication::REPLICATION, website::WEBSITE,
};
use holdfast_s3::model::acl::NamedGrants;
use holdfast_s3::policy::built_in::FULL_ACCESS;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::grammar::{FieldKind as Kind, FieldRule, FieldSpec, tables};

pub const DEFAULT_COPIES: u8 = 3;
pub const NO_ACLS: &str = "BucketOwnerEnforced";
const OWNERSHIPS: &[&str] = &[NO_ACLS, "BucketOwnerPreferred", "ObjectWriter"];

// Tables are compared in this order, so a key comes before its user, a user before its groups, and all of them before
// their policies. Previews and exports show the fields in their order here.
tables! {
    Cluster("cluster") => ClusterFields {
        autopilot: Option<u64> = Kind::Duration, Kept | Layout;
        throttle: Option<u64> = Kind::Size, Kept | Layout;
        second_zone: Option<String> = Kind::Word(&SECOND_ZONE_WORDS), Kept | Layout;
        uplink: Option<u64> = Kind::Size, Kept | Layout;
        erasure: Option<String> = Kind::Code, Kept | Layout;
        object_ownership: Option<String> = Kind::Word(OWNERSHIPS), Kept;
        cors_origins: Vec<String> = Kind::List, Kept;
        ignore_acl_headers: bool = Kind::Flag, Kept;
        drop_leading_slashes: bool = Kind::Flag, Kept;
        unsigned_writes_follow_policy: bool = Kind::Flag, Kept;
        ignore_read_events: bool = Kind::Flag, Kept;
        admin_apis: bool = Kind::Flag, Kept | Identities;
    }
    Audit("audit") => AuditFields {
        enabled: bool = Kind::Flag, Kept | Switch;
        bucket: Option<String> = Kind::Text, Kept;
        prefix: Option<String> = Kind::Text, Kept;
        webhook: Option<String> = Kind::Text, Kept;
        reads: bool = Kind::Flag, Kept, |_| true;
        keep: Option<u64> = Kind::Days, Kept, |_| Some(KEEP_DAYS_DEFAULT.into());
    }
    Buckets("buckets") => BucketFields {
        copies: Option<u8> = Kind::Copies, Kept | Layout;
        erasure: Option<String> = Kind::Code, Kept | Layout | Operator;
        read_quorum: Option<u8> = Kind::Copies, Fixed, |bucket| Some(bucket.majority());
        write_quorum: Option<u8> = Kind::Copies, Fixed, |bucket| Some(bucket.majority());
        mode: Option<String> = Kind::Word(&["available", "strict"]), Fixed, |_| Some("available".into());
        conflict: Option<String> = Kind::Word(&["newest", "siblings"]), Fixed, |_| Some("newest".into());
        sloppy: bool = Kind::Flag, Fixed, |bucket| !bucket.is_strict();
        replica: bool = Kind::Flag, Fixed | Operator;
        owner: Option<String> = Kind::User, Kept | Operator;
        quota: Option<u64> = Kind::Size, Pruned | Operator;
        quota_objects: Option<u64> = Kind::Count, Pruned | Operator;
        versioning: VersioningState = Kind::Versioning, Kept;
        object_lock: bool = Kind::Flag, Kept;
        retention: Option<DefaultRetentionJson> = Kind::Retention, Pruned;
        encryption: Value = Kind::Configuration(ENCRYPTION), Pruned;
        expire: Option<u64> = Kind::Days, Pruned;
        keep_versions: Option<u64> = Kind::Days, Pruned;
        abort_uploads: Option<u64> = Kind::Days, Pruned;
        // The lifecycle rules other than those of `expire`, `keep_versions` and `abort_uploads`.
        lifecycle: Value = Kind::Configuration(LIFECYCLE), Pruned;
        tags: BTreeMap<String, Value> = Kind::Tags, Pruned;
        cors: Value = Kind::Configuration(CORS), Pruned;
        compatibility: Value = Kind::Configuration(COMPATIBILITY), Kept;
        website: Value = Kind::Configuration(WEBSITE), Pruned;
        notify = Kind::ShortForm, Kept;
        notification: Value = Kind::Configuration(NOTIFICATION), Pruned;
        replicate_to = Kind::ShortForm, Kept;
        replication: Value = Kind::Configuration(REPLICATION), Pruned | Operator;
        log_to = Kind::ShortForm, Kept;
        logging: Value = Kind::Configuration(LOGGING), Pruned;
        object_ownership: Option<String> = Kind::Word(OWNERSHIPS), Kept;
        acl: NamedGrants = Kind::Acl, Pruned;
        block_public_access: Vec<String> = Kind::PublicAccessBlock, Kept;
        unsigned_writes: bool = Kind::Flag, Pruned | Operator;
        public = Kind::ShortForm, Kept;
        policy: Value = Kind::Policy, Pruned;
    }
    Keys("keys") => KeyFields {
        id: Option<String> = Kind::KeyId, Fixed;
        name: Option<String> = Kind::Label, Fixed | Title;
        // `holdfast export` omits an access key's secret, so a cluster that applies the file generates a new one.
        secret: SecretField = Kind::Secret, Kept | Unexported;
        user: Option<String> = Kind::User, Kept;
        rights = Kind::ShortForm, Kept;
        buckets = Kind::ShortForm, Kept;
        prefix = Kind::ShortForm, Kept;
        until = Kind::ShortForm, Kept;
        disabled: bool = Kind::Flag, Kept;
        expires: Option<String> = Kind::Time, Fixed;
        policy: Value = Kind::Policy, Kept;
        past = Kind::ShortForm, Kept;
        boundary: Value = Kind::Policy, Fixed;
    }
    Users("users") => UserFields {
        kind: Option<String> = Kind::Word(&[SHARED, TENANT]), Fixed | Identities;
        disabled: bool = Kind::Flag, Kept | Identities;
        groups: Vec<String> = Kind::Set, Kept | Identities;
        policies: Vec<String> = Kind::Set, Kept | Identities,
            |user| Vec::from_iter(user.is(TENANT).then(|| FULL_ACCESS.to_owned()));
        inline_policies: BTreeMap<String, Value> = Kind::InlinePolicies, Kept | Identities;
        boundary: Value = Kind::Policy, Kept | Identities;
        quota: Option<u64> = Kind::Size, Pruned;
        quota_objects: Option<u64> = Kind::Count, Pruned;
        max_buckets: Option<u64> = Kind::Count, Pruned;
        max_keys: Option<u64> = Kind::Count, Kept, |_| Some(20);
    }
    Groups("groups") => GroupFields {
        disabled: bool = Kind::Flag, Kept;
        policies: Vec<String> = Kind::Set, Kept | Identities;
        inline_policies: BTreeMap<String, Value> = Kind::InlinePolicies, Kept;
    }
    Roles("roles") => RoleFields {
        trust: Vec<String> = Kind::Set, Kept;
        policies: Vec<String> = Kind::Set, Kept | Identities;
        rights = Kind::ShortForm, Kept;
        buckets = Kind::ShortForm, Kept;
        prefix = Kind::ShortForm, Kept;
        max_duration: Option<u64> = Kind::Duration, Kept, |_| Some(12 * 3600);
        until: Option<String> = Kind::Time, Kept;
        policy: Value = Kind::Policy, Kept | Required;
    }
    Policies("policies") => PolicyFields {
        description: Option<String> = Kind::Text, Pruned;
        dialect: Option<String> = Kind::Word(&["aws", "minio"]), Kept, |_| Some("aws".into());
        rights = Kind::ShortForm, Kept;
        buckets = Kind::ShortForm, Kept;
        prefix = Kind::ShortForm, Kept;
        policy: Value = Kind::Policy, Kept | Required;
    }
    Oidc("oidc") => ProviderFields {
        issuer: Option<String> = Kind::Text, Kept | Required;
        client_id: Option<String> = Kind::Text, Kept | Required;
        client_secret: SecretField = Kind::Secret, Pruned;
        console: bool = Kind::Flag, Pruned;
        groups_claim: Option<String> = Kind::Text, Pruned;
        groups_name_policies: bool = Kind::Flag, Pruned | Identities;
        scopes: Vec<String> = Kind::List, Pruned;
        other_origins: Vec<String> = Kind::List, Pruned;
        trusted_clients: Vec<String> = Kind::List, Pruned;
        ca: Option<String> = Kind::FileText, Pruned;
        keys: Option<String> = Kind::FileText, Pruned;
    }
    Webhooks("webhooks") => WebhookFields {
        url: SecretField = Kind::SecretUrl, Kept | Required;
        token: SecretField = Kind::SecretLines, Pruned;
        backlog_max: Option<u64> = Kind::Count, Pruned, |_| Some(100_000);
        ca: Option<String> = Kind::FileText, Pruned;
    }
    Remotes("remotes") => RemoteFields {
        url: Option<String> = Kind::Origin, Kept | Required;
        region: Option<String> = Kind::Text, Pruned, |_| Some("us-east-1".into());
        id: Option<String> = Kind::KeyId, Kept | Required;
        secret: SecretField = Kind::Secret, Kept | Required;
        session_token: SecretField = Kind::Secret, Pruned;
        ca: Option<String> = Kind::FileText, Pruned;
        proxy: Option<String> = Kind::Origin, Pruned;
        virtual_hosts: bool = Kind::Flag, Pruned;
        no_tags: bool = Kind::Flag, Pruned;
    }
    EncryptionKeys("encryption_keys") => EncryptionKeyFields {}
}

/// Implemented by the struct that holds the fields of one section, such as `BucketFields`.
pub trait TableFields: 'static {
    const SECTION: Section;
    fn of(fields: &EntryFields) -> Option<&Self>;
}

fn to_json<T: Serialize + Default + PartialEq>(value: &T) -> Value {
    json!((*value != T::default()).then_some(value))
}

fn from_json<T: DeserializeOwned + Default>(value: Value) -> T {
    // A decoding error is left out of the panic's message, because it may quote a secret.
    let value: Option<Option<T>> = serde_json::from_value(value).ok();
    value.expect("a field's kind agrees with its type").unwrap_or_default()
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum SecretField {
    #[default]
    Absent,
    Known(String),
    /// The cluster has a secret that differs from the declared one, and cannot be read back.
    Unknown {},
}

impl SecretField {
    pub fn known(&self) -> Option<String> {
        let Self::Known(secret) = self else { return None };
        Some(secret.clone())
    }
}

/// The fields that decide the rights of a user or group. One request changes them together.
#[derive(Clone, Default, PartialEq, Debug)]
pub struct IdentityGrants {
    pub disabled: bool,
    pub groups: Vec<String>,
    pub policies: Vec<String>,
    pub inline_policies: BTreeMap<String, Value>,
    pub boundary: Value,
}

impl IdentityGrants {
    /// The attached policies and the groups, each with the section that their names refer to.
    pub fn lists(&self) -> [(Section, &Vec<String>); 2] {
        [(Section::Policies, &self.policies), (Section::Groups, &self.groups)]
    }
}

impl EntryFields {
    /// The grants of a user, group or role. Other entries have none.
    pub fn grants(&self) -> IdentityGrants {
        let mut grants = IdentityGrants::default();
        match self {
            Self::Users(user) => {
                (grants.disabled, grants.policies) = (user.disabled, user.policies.clone());
                (grants.groups, grants.boundary) = (user.groups.clone(), user.boundary.clone());
                grants.inline_policies = user.inline_policies.clone();
            }
            Self::Groups(group) => {
                (grants.disabled, grants.policies) = (group.disabled, group.policies.clone());
                grants.inline_policies = group.inline_policies.clone();
            }
            Self::Roles(role) => grants.policies = role.policies.clone(),
            _ => {}
        }
        grants
    }
}

impl UserFields {
    pub fn is(&self, kind: &str) -> bool {
        self.kind.as_deref() == Some(kind)
    }
}

impl BucketFields {
    pub fn copies_or_default(&self) -> u8 {
        self.copies.unwrap_or(DEFAULT_COPIES)
    }

    pub fn majority(&self) -> u8 {
        self.copies_or_default() / 2 + 1
    }

    pub fn is_strict(&self) -> bool {
        self.mode.as_deref() == Some("strict")
    }

    pub fn has_siblings(&self) -> bool {
        self.conflict.as_deref() == Some("siblings")
    }

    pub const fn versions(&self) -> VersioningJson {
        VersioningJson {
            versioning: self.versioning,
            object_lock: self.object_lock,
            default_retention: self.retention,
        }
    }

    pub fn log_target(&self) -> Option<&str> {
        self.logging["LoggingEnabled"]["TargetBucket"].as_str()
    }
}

/// Returns the names of the fields by which a file for `apply` sets this property of a bucket.
pub const fn field_names(property: BucketProperty) -> &'static [&'static str] {
    use BucketProperty as P;
    match property {
        P::Copies => &["copies", "read_quorum", "write_quorum"],
        P::Erasure => &["erasure"],
        P::Consistency => &["mode", "conflict", "sloppy"],
        P::Replica => &["replica"],
        P::Owner => &["owner"],
        P::UnsignedWrites => &["unsigned_writes"],
        P::Versioning => &["versioning", "object_lock", "retention"],
        P::Encryption => &["encryption"],
        P::Cors => &["cors"],
        P::Website => &["website"],
        P::Tags => &["tags"],
        P::Lifecycle => &["expire", "keep_versions", "abort_uploads", "lifecycle"],
        P::Notification => &["notification"],
        P::Acl => &["acl"],
        P::ObjectOwnership => &["object_ownership"],
        P::PublicAccessBlock => &["block_public_access"],
        P::Policy => &["policy"],
        P::Quota => &["quota", "quota_objects"],
        P::Replication => &["replication"],
        P::Logging => &["logging"],
        P::Compatibility => &["compatibility"],
    }
}
