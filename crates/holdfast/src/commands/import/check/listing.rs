//! Walks the versions of a bucket key by key, with one page in memory.
//!
//! **Invariant**: a listing ends only where the store says that it is complete. One that cannot go on fails.
//!
//! **Weak**: all versions of one key are held in memory.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};

use holdfast_client::s3::{Method, S3Request};
use holdfast_s3::encoding::time::parse_iso_date_ms;
use holdfast_s3::encoding::url;
use holdfast_s3::encoding::xml::Element;

use crate::commands::import::source::{ReadError, StoreReader};

pub const NULL_ID: &str = "null";

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct ListedVersion {
    pub id: String,
    pub is_marker: bool,
    pub modified_ms: u64,
    /// Empty for a delete marker.
    pub etag: String,
    pub size: u64,
}

/// The versions of one key, newest first.
pub struct KeyHistory {
    pub key: String,
    pub versions: Vec<ListedVersion>,
}

/// Where a page begins.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
struct PageStart {
    key: String,
    /// The version id marker, or the continuation token of ListObjectsV2.
    token: String,
}

#[derive(Debug)]
struct ListedPage {
    entries: Vec<(String, ListedVersion)>,
    next: Option<PageStart>,
}

pub struct VersionListing<'a> {
    store: &'a StoreReader,
    bucket: &'a str,
    prefix: &'a str,
    /// Garage has no ListObjectVersions.
    lists_objects: bool,
    entries: VecDeque<(String, ListedVersion)>,
    next: Option<PageStart>,
    pages: u64,
    /// The start of an earlier page. Meeting it again shows a cycle (Brent's algorithm).
    checkpoint: PageStart,
}

impl<'a> VersionListing<'a> {
    pub fn new(store: &'a StoreReader, bucket: &'a str, prefix: &'a str) -> Self {
        Self {
            store,
            bucket,
            prefix,
            lists_objects: false,
            entries: VecDeque::new(),
            next: Some(PageStart::default()),
            pages: 0,
            checkpoint: PageStart::default(),
        }
    }

    /// The versions of exactly this key. It is the first one with itself as the prefix.
    pub async fn of_key(store: &StoreReader, bucket: &str, key: &str) -> Result<Vec<ListedVersion>, ReadError> {
        let first = VersionListing::new(store, bucket, key).next_key().await?;
        Ok(first
            .filter(|first| first.key == key)
            .map(|first| first.versions)
            .unwrap_or_default())
    }

    pub async fn next_key(&mut self) -> Result<Option<KeyHistory>, ReadError> {
        self.fill().await?;
        let Some(key) = self.entries.front().map(|(key, _)| key.clone()) else {
            return Ok(None);
        };
        let (mut versions, mut ids) = (Vec::new(), BTreeSet::new());
        while let Some((_, version)) = self.entries.pop_front_if(|(next, _)| *next == key) {
            // Some stores repeat the last entry of a page on the next one.
            if ids.insert(version.id.clone()) {
                versions.push(version);
            }
            self.fill().await?;
        }
        Ok(Some(KeyHistory { key, versions }))
    }

    /// Reads pages until one has entries or the listing ends.
    async fn fill(&mut self) -> Result<(), ReadError> {
        while let Some(start) = self.next.clone().filter(|_| self.entries.is_empty()) {
            let document = match self.request(&start).await {
                Err(error) if error.is_unimplemented() && self.pages == 0 && !self.lists_objects => {
                    self.lists_objects = true;
                    continue;
                }
                document => document?,
            };
            let page = read_page(&document, &start)?;
            if page.next.as_ref() == Some(&self.checkpoint) {
                return Err(ReadError::broken("its listing repeats earlier pages"));
            }
            self.pages += 1;
            if self.pages.is_power_of_two() {
                self.checkpoint = start;
            }
            (self.entries, self.next) = (page.entries.into(), page.next);
        }
        Ok(())
    }

    async fn request(&self, start: &PageStart) -> Result<Element, ReadError> {
        let (operation, key_name, token_name, root) = if self.lists_objects {
            (
                ("list-type", "2"),
                "start-after",
                "continuation-token",
                "ListBucketResult",
            )
        } else {
            (
                ("versions", ""),
                "key-marker",
                "version-id-marker",
                "ListVersionsResult",
            )
        };
        let optional = [
            ("prefix", self.prefix),
            (key_name, &start.key),
            (token_name, &start.token),
        ];
        let request = || {
            let given = optional.into_iter().filter(|(_, value)| !value.is_empty());
            let parameters = given.chain([operation, ("encoding-type", "url")]);
            parameters.fold(S3Request::bucket(Method::Get, self.bucket), |request, (name, value)| {
                request.query(name, value)
            })
        };
        self.store.document(request, root).await
    }
}

fn read_page(document: &Element, start: &PageStart) -> Result<ListedPage, ReadError> {
    // SeaweedFS ignores `encoding-type` for versions, and then does not repeat it.
    let is_encoded = document.child_text("EncodingType") == Some("url");
    let decoded = |key: &str| match is_encoded {
        true => url::decode(&key.replace('+', " "))
            .map(String::from)
            .map_err(|_| ReadError::broken("a key is not UTF-8")),
        false => Ok(key.to_owned()),
    };
    let mut entries = Vec::new();
    for entry in &document.children {
        if ["Version", "DeleteMarker", "Contents"].contains(&entry.name.as_str()) {
            let read = entry.child_text("Key").zip(read_version(entry));
            let (key, version) =
                read.ok_or_else(|| ReadError::broken("a listed version lacks its key, date or size"))?;
            entries.push((decoded(key)?, version));
        }
    }
    // Some stores list a page's versions and its delete markers apart.
    if entries.chunk_by(|a, b| a.1.is_marker == b.1.is_marker).count() == 2 && !entries.is_sorted_by_key(|(key, _)| key)
    {
        entries.sort_by_cached_key(|(key, version)| (key.clone(), Reverse(version.modified_ms)));
    }
    match document.child_text("IsTruncated").map(str::trim) {
        Some("true") => {}
        Some("false") => return Ok(ListedPage { entries, next: None }),
        _ => return Err(ReadError::broken("its listing does not say whether it is complete")),
    }
    let text = |name| document.child_text(name).unwrap_or_default();
    let lists_objects = document.name == "ListBucketResult";
    let stated = PageStart {
        key: decoded(text("NextKeyMarker"))?,
        token: text(if lists_objects {
            "NextContinuationToken"
        } else {
            "NextVersionIdMarker"
        })
        .to_owned(),
    };
    let after_last = entries.last().map(|(key, version)| PageStart {
        key: key.clone(),
        token: if lists_objects {
            String::new()
        } else {
            version.id.clone()
        },
    });
    let is_usable =
        |next: &PageStart| next != start && (!next.key.is_empty() || lists_objects && !next.token.is_empty());
    match [stated].into_iter().chain(after_last).find(is_usable) {
        None => Err(ReadError::broken(
            "its listing is incomplete, but does not say where it goes on",
        )),
        next => Ok(ListedPage { entries, next }),
    }
}

fn read_version(entry: &Element) -> Option<ListedVersion> {
    let mut version = ListedVersion {
        id: entry
            .child_text("VersionId")
            .filter(|id| !id.is_empty())
            .unwrap_or(NULL_ID)
            .to_owned(),
        is_marker: entry.name == "DeleteMarker",
        modified_ms: parse_iso_date_ms(entry.child_text("LastModified")?.trim())?,
        ..ListedVersion::default()
    };
    if !version.is_marker {
        version.etag = entry
            .child_text("ETag")
            .unwrap_or_default()
            .trim_matches('"')
            .to_owned();
        version.size = entry.child_text("Size")?.trim().parse().ok()?;
    }
    Some(version)
}

#[cfg(test)]
mod tests {
    use holdfast_s3::encoding::xml;

    use super::*;

    fn entry(kind: &str, key: &str, second: u8) -> String {
        format!(
            "<{kind}><Key>{key}</Key><VersionId>v{second}</VersionId><ETag>&#34;e&#34;</ETag><Size>3</Size>\
             <LastModified>2026-01-01T00:00:0{second}.500Z</LastModified></{kind}>"
        )
    }

    fn start(key: &str, token: &str) -> PageStart {
        PageStart {
            key: key.to_owned(),
            token: token.to_owned(),
        }
    }

    fn page(is_truncated: bool, content: &str) -> Result<ListedPage, ReadError> {
        let text =
            format!("<ListVersionsResult><IsTruncated>{is_truncated}</IsTruncated>{content}</ListVersionsResult>");
        read_page(
            &xml::parse(text.as_bytes(), "ListVersionsResult").expect("well-formed"),
            &start("a", ""),
        )
    }

    #[test]
    fn keys_are_decoded_only_if_the_page_says_that_they_are_encoded() {
        for (encoding, key) in [("<EncodingType>url</EncodingType>", "a b+c"), ("", "a+b%2Bc")] {
            let page = page(false, &format!("{}{encoding}", entry("Version", "a+b%2Bc", 1))).expect("valid");
            assert_eq!(
                (page.entries[0].0.as_str(), page.entries[0].1.etag.as_str()),
                (key, "e")
            );
        }
    }

    #[test]
    fn a_truncated_page_leads_on_or_fails() {
        let marker = |key: &str| format!("<NextKeyMarker>{key}</NextKeyMarker>");
        let next = |content: &str| page(true, content).ok().map(|page| page.next);
        let last = entry("Version", "b", 1);
        assert_eq!(next(&marker("c")), Some(Some(start("c", ""))));
        assert_eq!(next(&last), Some(Some(start("b", "v1"))));
        assert_eq!(next(&(marker("a") + &last)), Some(Some(start("b", "v1"))));
        assert_eq!((next(""), next(&marker("a"))), (None, None));
    }

    #[test]
    fn delete_markers_that_are_listed_apart_join_their_keys() {
        let content = [
            entry("Version", "a", 1),
            entry("Version", "b", 2),
            entry("DeleteMarker", "a", 3),
        ];
        let entries = page(false, &content.concat()).expect("valid").entries;
        assert_eq!(
            Vec::from_iter(entries.iter().map(|(_, version)| version.id.as_str())),
            ["v3", "v1", "v2"]
        );
    }
}
