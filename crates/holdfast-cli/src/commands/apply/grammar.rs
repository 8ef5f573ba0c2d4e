//! The fields of each table: their names, what they hold, and what it means to leave them out.
//!
//! `deploy/declared.toml` shows every field, and a test holds it to these tables.

use holdfast_client::types::zones::SECOND_ZONE_WORDS;
use holdfast_s3::admin::audit::KEEP_DAYS_DEFAULT;
use holdfast_s3::configuration::ConfigurationKind;
use holdfast_s3::configuration::compatibility::COMPATIBILITY;
use holdfast_s3::configuration::cors::CORS;
use holdfast_s3::configuration::encryption::ENCRYPTION;
use holdfast_s3::configuration::lifecycle::LIFECYCLE;
use holdfast_s3::configuration::logging::LOGGING;
use holdfast_s3::configuration::notification::NOTIFICATION;
use holdfast_s3::configuration::replication::REPLICATION;
use holdfast_s3::configuration::website::WEBSITE;
use holdfast_s3::policy::built_in::FULL_ACCESS;
use serde_json::{Value, json};

use super::state::Section;

pub const NO_ACLS: &str = "BucketOwnerEnforced";
const OWNERSHIPS: &[&str] = &[NO_ACLS, "BucketOwnerPreferred", "ObjectWriter"];

#[derive(Clone, Copy)]
pub enum FieldKind {
    Flag,
    /// Bytes.
    Size,
    Count,
    /// A number of copies.
    Copies,
    /// An erasure code or `off`. It is null if a bucket follows the default.
    Code,
    /// Seconds.
    Duration,
    Days,
    Time,
    Word(&'static [&'static str]),
    Text,
    /// A text that may be empty.
    Label,
    User,
    /// The id of an access key.
    KeyId,
    List,
    /// A list whose order means nothing.
    Set,
    Secret,
    /// A URL, whose path may hold a secret.
    SecretUrl,
    /// A URL without a path.
    Origin,
    /// A certificate or a key set.
    FileText,
    Policy,
    /// A table of policies by name.
    InlinePolicies,
    Configuration(&'static ConfigurationKind),
    Tags,
    Acl,
    PublicAccessBlock,
    Versioning,
    Retention,
    /// Stands for another field. `short_forms` replaces it.
    ShortForm,
}

impl FieldKind {
    pub const fn is_secret(self) -> bool {
        matches!(self, Self::Secret | Self::SecretUrl)
    }

    /// The endings of a field's name that say where else its value is.
    pub const fn suffixes(self) -> &'static [&'static str] {
        match self {
            Self::Secret | Self::SecretUrl | Self::KeyId => &["_env", "_file"],
            Self::FileText | Self::Policy | Self::Configuration(_) => &["_file"],
            _ => &[],
        }
    }
}

/// What becomes of a field of an existing entry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum FieldLife {
    /// If the file leaves it out, `--prune` resets it.
    Pruned,
    /// It changes only if the file names it, because a reset would grant rights or move data.
    Kept,
    /// It cannot change.
    Fixed,
}

pub struct FieldSpec {
    pub name: &'static str,
    pub kind: FieldKind,
    pub life: FieldLife,
}

const fn field(name: &'static str, kind: FieldKind, life: FieldLife) -> FieldSpec {
    FieldSpec { name, kind, life }
}

use FieldKind as Kind;
use FieldLife::{Fixed, Kept, Pruned};

const CLUSTER: &[FieldSpec] = &[
    field("autopilot", Kind::Duration, Kept),
    field("throttle", Kind::Size, Kept),
    field("second_zone", Kind::Word(&SECOND_ZONE_WORDS), Kept),
    field("uplink", Kind::Size, Kept),
    field("erasure", Kind::Code, Kept),
    field("object_ownership", Kind::Word(OWNERSHIPS), Kept),
    field("cors_origins", Kind::List, Kept),
    field("ignore_acl_headers", Kind::Flag, Kept),
    field("drop_leading_slashes", Kind::Flag, Kept),
    field("unsigned_writes_follow_policy", Kind::Flag, Kept),
    field("ignore_read_events", Kind::Flag, Kept),
    field("admin_apis", Kind::Flag, Kept),
];

/// The fields of the cluster that are part of its layout.
pub const LAYOUT_FIELDS: [&str; 5] = ["autopilot", "throttle", "second_zone", "uplink", "erasure"];

/// The other fields of the cluster, which `holdfast cluster defaults` changes.
pub fn defaults_fields() -> impl Iterator<Item = &'static str> {
    let names = CLUSTER.iter().map(|field| field.name);
    names.filter(|name| !LAYOUT_FIELDS.contains(name))
}

const AUDIT: &[FieldSpec] = &[
    field("enabled", Kind::Flag, Kept),
    field("bucket", Kind::Text, Kept),
    field("prefix", Kind::Text, Kept),
    field("webhook", Kind::Text, Kept),
    field("reads", Kind::Flag, Kept),
    field("keep", Kind::Days, Kept),
];

const BUCKET: &[FieldSpec] = &[
    field("copies", Kind::Copies, Kept),
    field("erasure", Kind::Code, Kept),
    field("read_quorum", Kind::Copies, Fixed),
    field("write_quorum", Kind::Copies, Fixed),
    field("mode", Kind::Word(&["available", "strict"]), Fixed),
    field("conflict", Kind::Word(&["newest", "siblings"]), Fixed),
    field("sloppy", Kind::Flag, Fixed),
    field("replica", Kind::Flag, Fixed),
    field("owner", Kind::User, Kept),
    field("quota", Kind::Size, Pruned),
    field("quota_objects", Kind::Count, Pruned),
    field("versioning", Kind::Versioning, Kept),
    field("object_lock", Kind::Flag, Kept),
    field("retention", Kind::Retention, Pruned),
    field("encryption", Kind::Configuration(ENCRYPTION), Pruned),
    field("expire", Kind::Days, Pruned),
    field("keep_versions", Kind::Days, Pruned),
    field("abort_uploads", Kind::Days, Pruned),
    field("lifecycle", Kind::Configuration(LIFECYCLE), Pruned),
    field("tags", Kind::Tags, Pruned),
    field("cors", Kind::Configuration(CORS), Pruned),
    field("compatibility", Kind::Configuration(COMPATIBILITY), Kept),
    field("website", Kind::Configuration(WEBSITE), Pruned),
    field("notify", Kind::ShortForm, Kept),
    field("notification", Kind::Configuration(NOTIFICATION), Pruned),
    field("replicate_to", Kind::ShortForm, Kept),
    field("replication", Kind::Configuration(REPLICATION), Pruned),
    field("log_to", Kind::ShortForm, Kept),
    field("logging", Kind::Configuration(LOGGING), Pruned),
    field("object_ownership", Kind::Word(OWNERSHIPS), Kept),
    field("acl", Kind::Acl, Pruned),
    field("block_public_access", Kind::PublicAccessBlock, Kept),
    field("unsigned_writes", Kind::Flag, Pruned),
    field("public", Kind::ShortForm, Kept),
    field("policy", Kind::Policy, Pruned),
];

/// The fields of a bucket that its owner cannot change.
pub const OPERATOR_FIELDS: [&str; 7] = [
    "erasure",
    "owner",
    "quota",
    "quota_objects",
    "replica",
    "replication",
    "unsigned_writes",
];

const KEY: &[FieldSpec] = &[
    field("id", Kind::KeyId, Fixed),
    field("name", Kind::Label, Fixed),
    field("secret", Kind::Secret, Kept),
    field("user", Kind::User, Kept),
    field("rights", Kind::ShortForm, Kept),
    field("buckets", Kind::ShortForm, Kept),
    field("prefix", Kind::ShortForm, Kept),
    field("until", Kind::ShortForm, Kept),
    field("disabled", Kind::Flag, Kept),
    field("expires", Kind::Time, Fixed),
    field("policy", Kind::Policy, Kept),
    field("boundary", Kind::Policy, Fixed),
];

const USER: &[FieldSpec] = &[
    field("kind", Kind::Word(&["shared", "tenant"]), Fixed),
    field("disabled", Kind::Flag, Kept),
    field("groups", Kind::Set, Kept),
    field("policies", Kind::Set, Kept),
    field("inline_policies", Kind::InlinePolicies, Kept),
    field("boundary", Kind::Policy, Kept),
    field("quota", Kind::Size, Pruned),
    field("quota_objects", Kind::Count, Pruned),
    field("max_buckets", Kind::Count, Pruned),
    field("max_keys", Kind::Count, Kept),
];

const GROUP: &[FieldSpec] = &[
    field("disabled", Kind::Flag, Kept),
    field("policies", Kind::Set, Kept),
    field("inline_policies", Kind::InlinePolicies, Kept),
];

/// The fields that decide the rights of a user or group. One request changes them together.
pub const IDENTITY_FIELDS: [&str; 5] = ["disabled", "groups", "policies", "inline_policies", "boundary"];

const POLICY: &[FieldSpec] = &[
    field("description", Kind::Text, Pruned),
    field("dialect", Kind::Word(&["aws", "minio"]), Kept),
    field("rights", Kind::ShortForm, Kept),
    field("buckets", Kind::ShortForm, Kept),
    field("prefix", Kind::ShortForm, Kept),
    field("policy", Kind::Policy, Kept),
];

const ROLE: &[FieldSpec] = &[
    field("trust", Kind::Set, Kept),
    field("policies", Kind::Set, Kept),
    field("rights", Kind::ShortForm, Kept),
    field("buckets", Kind::ShortForm, Kept),
    field("prefix", Kind::ShortForm, Kept),
    field("max_duration", Kind::Duration, Kept),
    field("until", Kind::Time, Kept),
    field("policy", Kind::Policy, Kept),
];

const PROVIDER: &[FieldSpec] = &[
    field("issuer", Kind::Text, Kept),
    field("client_id", Kind::Text, Kept),
    field("client_secret", Kind::Secret, Pruned),
    field("console", Kind::Flag, Pruned),
    field("groups_claim", Kind::Text, Pruned),
    field("groups_name_policies", Kind::Flag, Pruned),
    field("scopes", Kind::List, Pruned),
    field("other_origins", Kind::List, Pruned),
    field("trusted_clients", Kind::List, Pruned),
    field("ca", Kind::FileText, Pruned),
    field("keys", Kind::FileText, Pruned),
];

const WEBHOOK: &[FieldSpec] = &[
    field("url", Kind::SecretUrl, Kept),
    field("token", Kind::Secret, Pruned),
    field("backlog_max", Kind::Count, Pruned),
    field("ca", Kind::FileText, Pruned),
];

const REMOTE: &[FieldSpec] = &[
    field("url", Kind::Origin, Kept),
    field("region", Kind::Text, Pruned),
    field("id", Kind::KeyId, Kept),
    field("secret", Kind::Secret, Kept),
    field("session_token", Kind::Secret, Pruned),
    field("ca", Kind::FileText, Pruned),
    field("proxy", Kind::Origin, Pruned),
    field("virtual_hosts", Kind::Flag, Pruned),
    field("no_tags", Kind::Flag, Pruned),
];

/// In the order in which previews and exports show them.
pub const fn fields_of(section: Section) -> &'static [FieldSpec] {
    match section {
        Section::Cluster => CLUSTER,
        Section::Audit => AUDIT,
        Section::Buckets => BUCKET,
        Section::Keys => KEY,
        Section::Users => USER,
        Section::Groups => GROUP,
        Section::Roles => ROLE,
        Section::Policies => POLICY,
        Section::Oidc => PROVIDER,
        Section::Webhooks => WEBHOOK,
        Section::Remotes => REMOTE,
        Section::EncryptionKeys => &[],
    }
}

/// Whether only a server with groups and named policies knows this field.
pub fn needs_identities(section: Section, field: &str) -> bool {
    match section {
        Section::Users => field == "kind" || IDENTITY_FIELDS.contains(&field),
        _ => ["admin_apis", "policies", "groups_name_policies"].contains(&field),
    }
}

/// The fields without which an entry cannot exist. That depends on its other `fields`.
pub fn required_fields(section: Section, fields: &Value) -> &'static [&'static str] {
    match section {
        Section::Roles if fields["policies"].is_null() => &["policy"],
        Section::Policies => &["policy"],
        Section::Oidc => &["issuer", "client_id"],
        Section::Webhooks => &["url"],
        Section::Remotes => &["url", "id", "secret"],
        _ => &[],
    }
}

pub fn majority(copies: &Value) -> u64 {
    copies.as_u64().unwrap_or(DEFAULT_COPIES.into()) / 2 + 1
}

pub const DEFAULT_COPIES: u8 = 3;

/// What the cluster gives a field that nobody has set. Some defaults depend on the other `fields`.
pub fn default_of(field: &str, fields: &Value) -> Value {
    match field {
        "read_quorum" | "write_quorum" => json!(majority(&fields["copies"])),
        "mode" => json!("available"),
        "conflict" => json!("newest"),
        "sloppy" if fields["mode"] != "strict" => json!(true),
        "reads" => json!(true),
        "keep" => json!(KEEP_DAYS_DEFAULT),
        "policies" if fields["kind"] == "tenant" => json!([FULL_ACCESS]),
        "dialect" => json!("aws"),
        "max_keys" => json!(20),
        "max_duration" => json!(12 * 3600),
        "backlog_max" => json!(100_000),
        "region" => json!("us-east-1"),
        _ => Value::Null,
    }
}

/// All fields of an entry that nobody has set.
pub fn defaults(section: Section, fields: &Value) -> Value {
    let all = fields_of(section).iter();
    all.map(|field| (field.name, default_of(field.name, fields))).collect()
}
