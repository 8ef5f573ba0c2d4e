//! The document in which a backup keeps one bucket's settings and configurations.
//!
//! **Invariant**: archives store these types as JSON, so a change needs a new format number. [`BucketDefinition::of`]
//! names every field of a bucket's row, so that a new one does not compile until somebody has decided about it.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_core::registry::{SETTING_BYTES_MAX, bucket_setting_name};
use holdfast_core::types::bucket::{
    Bucket, BucketAccess, BucketOwnership, BucketSettings, BucketVersions, Conflict, Versioning,
};
use holdfast_core::types::import::ImportState;
use holdfast_core::types::lock::{DefaultRetention, RetentionMode, RetentionPeriod};
use holdfast_node::cluster::CreateBucket;
use holdfast_s3::configuration::{ConfigurationKind, KINDS};
use holdfast_s3::model::acl::ObjectOwnership;
use holdfast_s3::model::names::{check_bucket_name, check_user_name};
use holdfast_s3::policy::public_access::PublicAccessBlock;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::format::{ClusterIdentity, FORMAT, invalid_document, parse_document};
use crate::backend::configurations::BucketFeature;
use crate::error::RequestResult;
use crate::features::events::rules::AWS_FORM_SETTING;

/// The longest ACL of a restored bucket. It holds S3's 100 grants, and fits a bucket's row together with a policy.
const ACL_BYTES_MAX: usize = 10 * 1024;
/// The longest owner of a restored bucket, which is the id of an access key, or a provider's name with a subject.
const OWNER_BYTES_MAX: usize = 1024;

/// The values of the registry's settings by name. `None` marks a setting that was removed.
pub(super) type SettingValues = BTreeMap<String, Option<Arc<str>>>;

/// A bucket's settings and configurations as a backup stores them, without its objects.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BucketDefinition {
    format: u64,
    pub(super) origin: ClusterIdentity,
    pub(super) name: String,
    pub(super) created_ms: u64,
    owner: String,
    /// The bucket's number of index shards. A restore ignores it, because the new cluster's size decides the number.
    shards: u16,
    pub(super) n: u8,
    r: u8,
    w: u8,
    sloppy: bool,
    strict: bool,
    conflict: SavedConflict,
    versioning: SavedVersioning,
    default_retention: Option<SavedRetention>,
    pub(super) user: Option<String>,
    pub(super) policy: Option<String>,
    public_access_block: Option<SavedBlock>,
    object_ownership: Option<SavedOwnership>,
    pub(super) acl: Option<String>,
    pub(super) unsigned_writes: bool,
    pub(super) uses_encryption: bool,
    /// The XML of each configuration, by the name of its kind.
    configurations: BTreeMap<String, String>,
    /// The webhooks that get AWS's message format although their rules have a MinIO ARN. `None` means all of them.
    pub(super) notification_aws_form: Option<Vec<String>>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum SavedConflict {
    Newest,
    Siblings,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum SavedVersioning {
    Off,
    Enabled,
    Suspended,
    Locked,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SavedRetention {
    is_compliance: bool,
    period: SavedPeriod,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum SavedPeriod {
    Days(u32),
    Years(u32),
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SavedBlock {
    block_public_acls: bool,
    ignore_public_acls: bool,
    block_public_policy: bool,
    restrict_public_buckets: bool,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum SavedOwnership {
    BucketOwnerEnforced,
    BucketOwnerPreferred,
    ObjectWriter,
    Removed,
}

impl BucketDefinition {
    pub(super) fn of(bucket: &Bucket, values: &SettingValues, origin: &ClusterIdentity) -> Self {
        // A backup ignores the fields that belong to one cluster's copy of the bucket. A restored bucket gets its own.
        let Bucket {
            name,
            settings,
            owner,
            created_ms,
            conflict,
            state: _,
            deletions: _,
            access,
            versions,
        } = bucket;
        let BucketSettings {
            id,
            version: _,
            shards,
            n,
            r,
            w,
            sloppy,
            strict,
            versioning,
            import: _,
        } = *settings;
        let BucketVersions {
            changed_in: _,
            default_retention,
            attributes: _,
        } = versions;
        let BucketAccess {
            policy,
            public_access_block,
            ownership: BucketOwnership { user, of_objects, acl },
            // Only the bits for unsigned writes and encryption are saved. Storing configurations sets the other bits.
            features: _,
        } = access;
        let setting = |name| values.get(&bucket_setting_name(id, name))?.as_deref();
        let configuration = |kind: &ConfigurationKind| Some((kind.name.to_owned(), setting(kind.name)?.to_owned()));
        Self {
            format: FORMAT,
            origin: origin.clone(),
            name: name.clone(),
            created_ms: *created_ms,
            owner: owner.clone(),
            shards,
            n,
            r,
            w,
            sloppy,
            strict,
            conflict: match conflict {
                Conflict::Newest => SavedConflict::Newest,
                Conflict::Siblings => SavedConflict::Siblings,
            },
            versioning: match versioning {
                Versioning::Off => SavedVersioning::Off,
                Versioning::Enabled => SavedVersioning::Enabled,
                Versioning::Suspended => SavedVersioning::Suspended,
                Versioning::Locked => SavedVersioning::Locked,
            },
            default_retention: default_retention.map(SavedRetention::of),
            user: user.as_deref().map(str::to_owned),
            policy: policy.as_deref().map(str::to_owned),
            public_access_block: public_access_block.map(|bits| SavedBlock::of(PublicAccessBlock(bits))),
            object_ownership: of_objects.map(SavedOwnership::of),
            acl: acl.as_deref().map(str::to_owned),
            unsigned_writes: BucketFeature::UnsignedWrites.is_in(bucket),
            uses_encryption: BucketFeature::Encryption.is_in(bucket),
            configurations: KINDS.into_iter().filter_map(configuration).collect(),
            notification_aws_form: setting(AWS_FORM_SETTING).and_then(|json| serde_json::from_str(json).ok()),
        }
    }

    /// Parses and validates a bucket's definition. The caller checks [`Self::new_bucket`]'s quorums as for any bucket.
    pub fn parse(document: Value) -> RequestResult<Self> {
        let definition: Self = parse_document(document)?;
        definition.check().map_err(invalid_document)?;
        Ok(definition)
    }

    fn check(&self) -> Result<(), String> {
        check_bucket_name(&self.name).map_err(|error| error.message)?;
        let user = self.user.as_deref().map(check_user_name);
        user.transpose().map_err(|error| error.message)?;
        let aws_form = serde_json::json!(self.notification_aws_form).to_string();
        for (field, text, bytes_max) in [
            ("owner", &*self.owner, OWNER_BYTES_MAX),
            ("acl", self.acl.as_deref().unwrap_or_default(), ACL_BYTES_MAX),
            ("notification_aws_form", &aws_form, SETTING_BYTES_MAX),
        ] {
            if text.len() > bytes_max {
                return Err(format!("`{field}` has more than {bytes_max} bytes"));
            }
        }
        for (name, document) in &self.configurations {
            let kind = KINDS.into_iter().find(|kind| kind.name == name);
            let kind = kind.ok_or_else(|| format!("this release has no configuration {name:?}"))?;
            if document.len() > SETTING_BYTES_MAX {
                return Err(format!("`{name}` has more than {SETTING_BYTES_MAX} bytes"));
            }
            kind.parse(document).map_err(|error| error.message)?;
        }
        Ok(())
    }

    /// The request that creates the restored bucket. Policy, ACL and configurations follow while it refuses clients.
    #[must_use]
    pub fn new_bucket(&self) -> CreateBucket {
        CreateBucket {
            owner: self.owner.clone(),
            ownership: BucketOwnership::default(),
            n: Some(self.n),
            r: Some(self.r),
            w: Some(self.w),
            conflict: match self.conflict {
                SavedConflict::Newest => Conflict::Newest,
                SavedConflict::Siblings => Conflict::Siblings,
            },
            sloppy: Some(self.sloppy),
            strict: self.strict,
            versioning: match self.versioning {
                SavedVersioning::Off => Versioning::Off,
                SavedVersioning::Enabled => Versioning::Enabled,
                SavedVersioning::Suspended => Versioning::Suspended,
                SavedVersioning::Locked => Versioning::Locked,
            },
            default_retention: self.default_retention.map(SavedRetention::restored),
            import: ImportState::Restoring,
        }
    }

    pub(super) fn access(&self) -> BucketAccess {
        let bit = |is_on: bool, feature: BucketFeature| if is_on { feature as u8 } else { 0 };
        BucketAccess {
            policy: self.policy.as_deref().map(Arc::from),
            public_access_block: self.public_access_block.map(SavedBlock::bits),
            ownership: BucketOwnership {
                user: self.user.as_deref().map(Arc::from),
                of_objects: self.object_ownership.map(|saved| saved.restored() as u8),
                acl: self.acl.as_deref().map(Arc::from),
            },
            features: bit(self.unsigned_writes, BucketFeature::UnsignedWrites)
                | bit(self.uses_encryption, BucketFeature::Encryption),
        }
    }

    pub(super) fn configuration(&self, kind: &ConfigurationKind) -> Option<&str> {
        self.configurations.get(kind.name).map(String::as_str)
    }

    pub(super) fn configurations(&self) -> impl Iterator<Item = (&'static ConfigurationKind, &str)> {
        let document = |kind: &'static ConfigurationKind| Some((kind, self.configuration(kind)?));
        KINDS.into_iter().filter_map(document)
    }
}

impl SavedRetention {
    const fn of(DefaultRetention { mode, period }: DefaultRetention) -> Self {
        Self {
            is_compliance: match mode {
                RetentionMode::Compliance => true,
                RetentionMode::Governance => false,
            },
            period: match period {
                RetentionPeriod::Days(days) => SavedPeriod::Days(days),
                RetentionPeriod::Years(years) => SavedPeriod::Years(years),
            },
        }
    }

    const fn restored(self) -> DefaultRetention {
        DefaultRetention {
            mode: if self.is_compliance {
                RetentionMode::Compliance
            } else {
                RetentionMode::Governance
            },
            period: match self.period {
                SavedPeriod::Days(days) => RetentionPeriod::Days(days),
                SavedPeriod::Years(years) => RetentionPeriod::Years(years),
            },
        }
    }
}

impl SavedBlock {
    const fn of(block: PublicAccessBlock) -> Self {
        Self {
            block_public_acls: block.blocks_public_acls(),
            ignore_public_acls: block.ignores_public_acls(),
            block_public_policy: block.blocks_public_policy(),
            restrict_public_buckets: block.restricts_public_buckets(),
        }
    }

    fn bits(self) -> u8 {
        u8::from(self.block_public_acls)
            | u8::from(self.ignore_public_acls) << 1
            | u8::from(self.block_public_policy) << 2
            | u8::from(self.restrict_public_buckets) << 3
    }
}

impl SavedOwnership {
    const fn of(number: u8) -> Self {
        match ObjectOwnership::stored(Some(number)) {
            ObjectOwnership::BucketOwnerEnforced => Self::BucketOwnerEnforced,
            ObjectOwnership::BucketOwnerPreferred => Self::BucketOwnerPreferred,
            ObjectOwnership::ObjectWriter => Self::ObjectWriter,
            ObjectOwnership::Removed => Self::Removed,
        }
    }

    const fn restored(self) -> ObjectOwnership {
        match self {
            Self::BucketOwnerEnforced => ObjectOwnership::BucketOwnerEnforced,
            Self::BucketOwnerPreferred => ObjectOwnership::BucketOwnerPreferred,
            Self::ObjectWriter => ObjectOwnership::ObjectWriter,
            Self::Removed => ObjectOwnership::Removed,
        }
    }
}
