//! Reads the answers of other S3 stores. Unlike the parsers of requests, these ignore elements that they
//! do not know, because every store adds its own.

mod options;
mod page;
mod walk;

pub use options::RemoteOptions;
pub use page::{RemoteEntry, RemotePage};
pub use walk::{PagingError, RemoteWalk, WholeKeys};

use crate::encoding::xml;
use crate::error::S3Result;
use crate::model::tags::Tags;
use page::text;

/// Parses a `Content-Range` of the form `bytes FIRST-LAST/SIZE` into the range's offset and length.
#[must_use]
pub fn offset_and_size(content_range: &str) -> Option<(u64, u64)> {
    let (first, last) = content_range
        .strip_prefix("bytes ")?
        .split_once('/')?
        .0
        .split_once('-')?;
    let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
    Some((first, last.checked_sub(first)?.checked_add(1)?))
}

/// Parses the answer to `GetObjectTagging`. Its tags are not checked against the rules for new tags.
pub fn tags_of(document: &[u8]) -> S3Result<Tags> {
    let root = xml::parse(document, "Tagging")?;
    let tags = root.children.iter().flat_map(|set| &set.children);
    let pair = |tag| Some((text(tag, "Key")?.into(), text(tag, "Value").unwrap_or_default().into()));
    Ok(Tags(tags.filter_map(pair).collect()))
}

/// Parses the answer to `GetBucketVersioning`: whether versioning is enabled, or `None` if it never was.
pub fn versioning_of(document: &[u8]) -> S3Result<Option<bool>> {
    let root = xml::parse(document, "VersioningConfiguration")?;
    Ok(text(&root, "Status").map(|status| status == "Enabled"))
}

/// The answer to `GetObjectLockConfiguration`: whether the bucket has object lock.
pub fn has_object_lock(document: &[u8]) -> S3Result<bool> {
    let root = xml::parse(document, "ObjectLockConfiguration")?;
    Ok(text(&root, "ObjectLockEnabled") == Some("Enabled"))
}
