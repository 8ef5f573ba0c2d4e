//! Answers `ListObjectsV2` and `ListObjectVersions`.
//!
//! A page always has all versions of its keys, so it may exceed `max-keys`, and needs no marker of a version.

use holdfast_s3::encoding::headers::number;
use holdfast_s3::encoding::time::iso_date;
use holdfast_s3::encoding::url::{Parameters, decode, encode_component};
use holdfast_s3::error::S3Result;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use quick_xml::escape::escape;

use super::contents::{StoreContents, UNREADABLE_PREFIX};
use crate::version::{NULL_VERSION, StoredVersion};
use crate::walk::KeyWalk;

/// Most keys that one page of a listing reads, even if it lists none of them, so that its request does not time out.
const KEYS_READ_MAX: u64 = 10_000;

pub(super) fn page(contents: &StoreContents, bucket: &str, query: &Parameters) -> S3Result<String> {
    let text = |name| query.get(name).unwrap_or_default();
    let (prefix, delimiter, with_versions) = (text("prefix"), text("delimiter"), query.get("versions").is_some());
    let entries_max = number(text("max-keys"))
        .unwrap_or(u64::MAX)
        .clamp(1, PAGE_ENTRIES_MAX.into());
    let after = match query.get("continuation-token") {
        Some(token) => decode(token)?,
        None => text(if with_versions { "key-marker" } else { "start-after" }).into(),
    };
    let folder_of = |key: &str| {
        let at = key
            .strip_prefix(prefix)?
            .find(delimiter)
            .filter(|_| !delimiter.is_empty())?;
        Some(key[..prefix.len() + at + delimiter.len()].to_owned())
    };
    let mut walk = KeyWalk::new(&contents.volume, bucket, prefix);
    match folder_of(&after) {
        Some(folder) => walk.skip_prefix(&folder),
        None if after.is_empty() => {}
        None => walk.skip_through(&after),
    }
    let (mut xml, mut entries, mut keys_read, mut last, mut is_truncated) = (String::new(), 0, 0, String::new(), false);
    while let Some((key, versions)) = walk.next() {
        // Applies the limit on keys read only without a delimiter, because a marker within a folder would make the next
        // page skip the rest of that folder.
        is_truncated = entries >= entries_max || keys_read >= KEYS_READ_MAX && delimiter.is_empty();
        if is_truncated {
            break;
        }
        let versions = versions.map_err(|flaw| contents.record(bucket, &key, "", flaw));
        let listed = list_key(contents, bucket, &key, &versions.unwrap_or_default(), with_versions);
        keys_read += 1;
        match folder_of(&key) {
            Some(_) if listed.is_empty() => {}
            Some(folder) => {
                xml += &format!(
                    "<CommonPrefixes><Prefix>{}</Prefix></CommonPrefixes>",
                    encode_component(&folder)
                );
                walk.skip_prefix(&folder);
                (entries, last) = (entries + 1, folder);
            }
            None => {
                (entries, last) = (entries + listed.len() as u64, key);
                xml.extend(listed);
            }
        }
    }
    let (root, next) = match with_versions {
        true => ("ListVersionsResult", "NextKeyMarker"),
        false => ("ListBucketResult", "NextContinuationToken"),
    };
    if is_truncated {
        xml += &format!("<{next}>{}</{next}>", encode_component(&last));
    }
    Ok(format!(
        "<{root}><EncodingType>url</EncodingType><IsTruncated>{is_truncated}</IsTruncated>{xml}</{root}>"
    ))
}

/// The XML entries of one key in a listing. If its current version cannot be read, a delete marker takes its place, so
/// that no older version becomes the current one.
fn list_key(
    contents: &StoreContents,
    bucket: &str,
    key: &str,
    all: &[StoredVersion],
    with_versions: bool,
) -> Vec<String> {
    let is_readable = |version| contents.check(bucket, key, version).is_ok();
    let Some((current, older)) = all.split_first() else {
        return Vec::new();
    };
    let is_shown = is_readable(current) && !current.is_marker;
    if !with_versions {
        return Vec::from_iter(is_shown.then(|| entry("Contents", key, current, true)));
    }
    let element = |is_object| if is_object { "Version" } else { "DeleteMarker" };
    let marker = (!is_shown && !current.is_marker).then(|| StoredVersion {
        id: match current.id.as_str() {
            NULL_VERSION => NULL_VERSION.to_owned(),
            id => format!("{UNREADABLE_PREFIX}{id}"),
        },
        modified_ms: current.modified_ms,
        ..StoredVersion::default()
    });
    let mut entries = vec![entry(element(is_shown), key, marker.as_ref().unwrap_or(current), true)];
    let older = older.iter().filter(|version| is_readable(version));
    entries.extend(older.map(|version| entry(element(!version.is_marker), key, version, false)));
    if entries.len() == 1 && marker.is_some() {
        entries.clear();
    }
    entries
}

fn entry(element: &str, key: &str, version: &StoredVersion, is_latest: bool) -> String {
    format!(
        "<{element}><Key>{}</Key><VersionId>{}</VersionId><IsLatest>{is_latest}</IsLatest>\
         <LastModified>{}</LastModified><ETag>\"{}\"</ETag><Size>{}</Size></{element}>",
        encode_component(key),
        version.id,
        iso_date(version.modified_ms),
        escape(version.etag()),
        version.size
    )
}
