//! One page of another store's listing.

use crate::encoding::headers::{boolean, number};
use crate::encoding::time::parse_iso_date_ms;
use crate::encoding::url::decode;
use crate::encoding::xml::{self, Element, malformed};
use crate::error::S3Result;

/// An object, a version or a delete marker in a listing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemoteEntry {
    pub key: String,
    /// The entry's version id. It is `null` in a listing of objects.
    pub version_id: String,
    pub is_marker: bool,
    pub is_latest: bool,
    /// The entry's ETag, without quotes.
    pub etag: String,
    pub size: u64,
    pub modified_ms: u64,
}

/// A page of `ListObjectsV2` or `ListObjectVersions`.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct RemotePage {
    /// The page's objects, versions and delete markers, in the order of the XML document.
    pub entries: Vec<RemoteEntry>,
    pub prefixes: Vec<String>,
    pub is_truncated: bool,
    /// The continuation token or the key marker for the next page.
    pub next: Option<String>,
    pub next_version: Option<String>,
}

impl RemotePage {
    pub fn of_objects(document: &[u8]) -> S3Result<Self> {
        Self::read(&xml::parse(document, "ListBucketResult")?)
    }

    pub fn of_versions(document: &[u8]) -> S3Result<Self> {
        Self::read(&xml::parse(document, "ListVersionsResult")?)
    }

    pub fn read(root: &Element) -> S3Result<Self> {
        // Decodes keys only if the answer has `EncodingType`, which a store that ignores `encoding-type` leaves out.
        let is_encoded = text(root, "EncodingType") == Some("url");
        let key = |text: &str| match is_encoded {
            true => decode(&text.replace('+', " ")).map(String::from),
            false => Ok(text.to_owned()),
        };
        let is_truncated = text(root, "IsTruncated").and_then(boolean);
        let mut page = Self {
            is_truncated: is_truncated.ok_or_else(|| malformed("a listing lacks IsTruncated"))?,
            next: match text(root, "NextKeyMarker") {
                Some(marker) => Some(key(marker)?),
                None => text(root, "NextContinuationToken").map(str::to_owned),
            },
            next_version: text(root, "NextVersionIdMarker").map(str::to_owned),
            ..Self::default()
        };
        for child in &root.children {
            let lacks = |name| malformed(format!("{} lacks {name}", child.name));
            let required = |name| text(child, name).ok_or_else(|| lacks(name));
            let is_marker = match child.name.as_str() {
                "Contents" | "Version" => false,
                "DeleteMarker" => true,
                "CommonPrefixes" => {
                    page.prefixes.push(key(required("Prefix")?)?);
                    continue;
                }
                _ => continue,
            };
            let of_value = |name| text(child, name).filter(|_| !is_marker);
            page.entries.push(RemoteEntry {
                key: key(required("Key")?)?,
                version_id: text(child, "VersionId").unwrap_or("null").to_owned(),
                is_marker,
                is_latest: text(child, "IsLatest").and_then(boolean).unwrap_or(false),
                etag: of_value("ETag").unwrap_or_default().trim_matches('"').to_owned(),
                size: of_value("Size").and_then(number).unwrap_or(0),
                modified_ms: parse_iso_date_ms(required("LastModified")?).ok_or_else(|| lacks("a valid date"))?,
            });
        }
        Ok(page)
    }
}

/// The text of the child element `name`, unless it is absent or empty.
pub(super) fn text<'a>(parent: &'a Element, name: &str) -> Option<&'a str> {
    let child = parent.children.iter().find(|child| child.name == name)?;
    Some(child.text.as_str()).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As MinIO 2025-01-20 answers, without the owners. It gives a marker an ETag, and adds to the key marker.
    const VERSIONS: &str = "<ListVersionsResult><NextKeyMarker>a+b%5Bminio_cache%3Av2%2Creturn%3A%5D</NextKeyMarker>\
        <NextVersionIdMarker>null</NextVersionIdMarker><IsTruncated>true</IsTruncated>\
        <DeleteMarker><Key>a+b%2B</Key><LastModified>1970-01-01T00:00:02.5Z</LastModified><ETag></ETag><Size>0</Size>\
        <IsLatest>true</IsLatest><VersionId>aba2-ed9b</VersionId></DeleteMarker>\
        <Version><Key>a+b%2B</Key><LastModified>1970-01-01T00:00:01Z</LastModified><ETag>&#34;e8&#34;</ETag>\
        <Size>2</Size><IsLatest>false</IsLatest><VersionId>null</VersionId></Version>\
        <EncodingType>url</EncodingType></ListVersionsResult>";

    #[test]
    fn keys_are_decoded_only_if_the_store_has_encoded_them() {
        let page = RemotePage::of_versions(VERSIONS.as_bytes()).unwrap();
        assert_eq!(page.next.as_deref(), Some("a b[minio_cache:v2,return:]"));
        let [marker, value] = &page.entries[..] else {
            panic!("{page:?}")
        };
        assert_eq!(
            (&*marker.key, marker.is_marker, marker.modified_ms),
            ("a b+", true, 2_500)
        );
        assert_eq!((&*value.version_id, &*value.etag, value.size), ("null", "e8", 2));
        let plain = VERSIONS.replace("<EncodingType>url</EncodingType>", "");
        assert_eq!(
            RemotePage::of_versions(plain.as_bytes()).unwrap().entries[0].key,
            "a+b%2B"
        );
    }

    #[test]
    fn a_cut_listing_is_no_short_listing() {
        assert!((0..VERSIONS.len()).all(|end| RemotePage::of_versions(&VERSIONS.as_bytes()[..end]).is_err()));
        assert!(RemotePage::of_versions(b"<ListVersionsResult></ListVersionsResult>").is_err());
    }
}
