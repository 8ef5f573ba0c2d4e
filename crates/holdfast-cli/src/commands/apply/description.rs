//! A bucket with typed fields, for all code that knows what a setting means. Comparing, previewing and exporting treat
//! all tables alike, and use the JSON form of `state.rs`.
//!
//! **Invariant**: the reader of a cluster and the planner of steps name every field, so a new one does not compile until
//! it is read and written.

use std::collections::BTreeMap;

use holdfast_client::types::versions::{DefaultRetentionJson, VersioningJson, VersioningState};
use holdfast_s3::configuration::BucketProperty;
use holdfast_s3::model::acl::NamedGrants;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::grammar::DEFAULT_COPIES;
use super::state::or_null;

/// The fields have the names of the file. A default value means that the setting is off, or was not read.
/// A `Value` is a document as the aws cli prints it.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BucketDescription {
    pub copies: Option<u8>,
    /// A code or `off`. `None`: the bucket follows the cluster's default.
    pub erasure: Option<String>,
    pub read_quorum: Option<u8>,
    pub write_quorum: Option<u8>,
    pub mode: Option<String>,
    pub conflict: Option<String>,
    pub sloppy: bool,
    pub replica: bool,
    pub owner: Option<String>,
    pub quota: Option<u64>,
    pub quota_objects: Option<u64>,
    /// The file of `apply` and REST name the versioning states differently, so serde skips this field.
    #[serde(skip)]
    pub versioning: VersioningState,
    pub object_lock: bool,
    pub retention: Option<DefaultRetentionJson>,
    pub encryption: Value,
    pub expire: Option<u64>,
    pub keep_versions: Option<u64>,
    pub abort_uploads: Option<u64>,
    /// The rules that the three fields above do not stand for.
    pub lifecycle: Value,
    pub tags: BTreeMap<String, Value>,
    pub cors: Value,
    pub compatibility: Value,
    pub website: Value,
    pub notification: Value,
    pub replication: Value,
    pub logging: Value,
    pub object_ownership: Option<String>,
    pub acl: NamedGrants,
    pub block_public_access: Vec<String>,
    pub unsigned_writes: bool,
    pub policy: Value,
}

/// The fields that declare a property.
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

impl BucketDescription {
    /// `fields` must come from `values::parse` or [`Self::fields`], which give each field its type.
    pub fn of(fields: &Value) -> Self {
        let all = fields.as_object().into_iter().flatten();
        let set = all.filter(|(_, value)| !value.is_null());
        let set = Value::from_iter(set.map(|(name, value)| (name.clone(), value.clone())));
        Self {
            versioning: match fields["versioning"] {
                Value::Null => VersioningState::Off,
                Value::Bool(_) => VersioningState::Enabled,
                _ => VersioningState::Suspended,
            },
            ..serde_json::from_value(set).expect("the grammar and the description agree on each field's type")
        }
    }

    /// The JSON form, in which all that is off is null.
    pub fn fields(&self) -> Value {
        let mut fields = json!(self);
        for value in fields.as_object_mut().into_iter().flat_map(|all| all.values_mut()) {
            *value = or_null(value.take());
        }
        fields["versioning"] = match self.versioning {
            VersioningState::Off => Value::Null,
            VersioningState::Enabled => json!(true),
            VersioningState::Suspended => json!("suspended"),
        };
        fields
    }

    pub fn copies_or_default(&self) -> u8 {
        self.copies.unwrap_or(DEFAULT_COPIES)
    }

    pub fn majority(&self) -> u8 {
        self.copies_or_default() / 2 + 1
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
