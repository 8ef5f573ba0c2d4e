//! The tags of a bucket, which are stored like its other configurations.

use std::sync::Arc;

use super::{BucketProperty, ConfigurationKind, JsonForm};
use crate::encoding::xml::{Element, XmlWriter};
use crate::error::ErrorCode::NoSuchTagSet;
use crate::error::S3Result;
use crate::model::tags::Tags;

const OF_BUCKET_MAX: usize = 50;

pub const BUCKET_TAGS: &ConfigurationKind = &ConfigurationKind {
    name: "tagging",
    property: BucketProperty::Tags,
    get_action: "GetBucketTagging",
    put_action: "PutBucketTagging",
    delete_action: "PutBucketTagging",
    title: "tags",
    missing: Some(NoSuchTagSet),
    root: "Tagging",
    json: JsonForm {
        wrapped_lists: &[("TagSet", "Tag")],
        ..JsonForm::PLAIN
    },
    complete: |_| {},
    parser: |root| Ok(Arc::new(Tags::of_root(root, OF_BUCKET_MAX)?)),
};

/// Converts the element `Tags` of CreateBucket into the tagging document to store, or `None` if it has no tag.
pub(crate) fn document_of_new_bucket(parent: &mut Element) -> S3Result<Option<String>> {
    let tags = Tags::take(parent, OF_BUCKET_MAX)?;
    let document = XmlWriter::document("Tagging", |xml| tags.write(xml));
    (!tags.0.is_empty())
        .then(|| BUCKET_TAGS.document_of(&String::from_utf8_lossy(&document)))
        .transpose()
}

/// Whether a bucket's stored tagging document has at least one tag.
pub(crate) fn has_tags(stored: &str) -> bool {
    stored.contains("<Tag>")
}
