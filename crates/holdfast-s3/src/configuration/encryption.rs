//! The default encryption of a bucket, and whether it blocks the keys of customers.

use std::sync::Arc;

use super::{BucketConfiguration, BucketProperty, ConfigurationKind, JsonForm};
use crate::encoding::xml::{Element, malformed};
use crate::error::ErrorCode::ServerSideEncryptionConfigurationNotFoundError;
use crate::error::S3Result;
use crate::model::encryption::Encryption;

pub const ENCRYPTION: &ConfigurationKind = &ConfigurationKind {
    name: "encryption",
    property: BucketProperty::Encryption,
    get_action: "GetEncryptionConfiguration",
    put_action: "PutEncryptionConfiguration",
    delete_action: "PutEncryptionConfiguration",
    title: "default encryption",
    missing: Some(ServerSideEncryptionConfigurationNotFoundError),
    root: "ServerSideEncryptionConfiguration",
    json: JsonForm {
        flat_lists: &[("Rules", "Rule"), ("EncryptionType", "EncryptionType")],
        literals: &["BucketKeyEnabled"],
        objects: &["Rule", "BlockedEncryptionTypes"],
        ..JsonForm::PLAIN
    },
    complete: |_| {},
    parser: |mut root| {
        let rule = root.take_with("Rule", BucketEncryption::parse)?;
        root.finish()?;
        Ok(Arc::new(rule.ok_or_else(|| malformed("it must have a rule"))?))
    },
};

pub struct BucketEncryption {
    pub by_default: Option<Encryption>,
    pub blocks_customer_keys: bool,
}

impl BucketConfiguration for BucketEncryption {
    const KIND: &'static ConfigurationKind = ENCRYPTION;
}

impl BucketEncryption {
    fn parse(rule: &mut Element) -> S3Result<Self> {
        let by_default = rule.take_with("ApplyServerSideEncryptionByDefault", |by_default| {
            let id = by_default.take_text("KMSMasterKeyID")?.filter(|id| !id.is_empty());
            Encryption::of(by_default.take_required("SSEAlgorithm")?.trim(), id, None)
        })?;
        // Accepts and ignores `BucketKeyEnabled`. In AWS it saves requests to the key service, which Holdfast does not
        // make.
        rule.take_truth("BucketKeyEnabled")?;
        let blocked = rule.take_with("BlockedEncryptionTypes", |blocked| {
            match blocked.take_text("EncryptionType")?.as_deref() {
                None | Some("NONE") => Ok(false),
                Some("SSE-C") => Ok(true),
                Some(_) => Err(malformed("EncryptionType must be SSE-C or NONE")),
            }
        })?;
        std::mem::take(rule).finish_without_text()?;
        Ok(Self {
            by_default,
            blocks_customer_keys: blocked == Some(true),
        })
    }
}
