//! The settings that make a bucket behave like the store that it was imported from, instead of like AWS. S3 has no
//! operation for them, but they are stored like S3's configurations.

use std::sync::Arc;

use crate::configuration::{BucketConfiguration, BucketProperty, ConfigurationKind, JsonForm};

/// The compatibility configuration of a bucket. Changing it requires the right to change the bucket's policy, because
/// it changes which object a request names.
pub const COMPATIBILITY: &ConfigurationKind = &ConfigurationKind {
    name: "compatibility",
    property: BucketProperty::Compatibility,
    get_action: "ListBucket",
    put_action: "PutBucketPolicy",
    delete_action: "PutBucketPolicy",
    title: "compatibility configuration",
    missing: None,
    root: "Compatibility",
    json: JsonForm {
        literals: &[DROP_LEADING_SLASHES],
        objects: &["Compatibility"],
        ..JsonForm::PLAIN
    },
    complete: |_| {},
    parser: |mut root| {
        let drops_leading_slashes = root.take_truth(DROP_LEADING_SLASHES)?;
        root.finish_without_text()?;
        Ok(Arc::new(BucketCompatibility { drops_leading_slashes }))
    },
};

pub const DROP_LEADING_SLASHES: &str = "DropLeadingSlashes";

pub struct BucketCompatibility {
    /// Whether an S3 request for `/a` or `//a` addresses the object `a`, as in MinIO. With `None`, the cluster's
    /// default decides.
    pub drops_leading_slashes: Option<bool>,
}

impl BucketConfiguration for BucketCompatibility {
    const KIND: &'static ConfigurationKind = COMPATIBILITY;
}
