//! Lists the source of a bucket, as a whole or for one key.

use std::collections::BTreeMap;

use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::remote::{RemoteEntry, RemotePage, RemoteWalk};

use super::source::{ImportError, ImportResult, Source, bucket_call, parsed};
use super::source_object::{SourceObject, SourceVersion};

/// Most keys have few versions, and the rest of a page about one key is wasted on others with that prefix.
const SINGLE_KEY_ENTRIES: u32 = 32;

/// The whole keys of one page, each with its versions from old to new.
pub(super) struct SourcePage {
    pub(super) keys: BTreeMap<String, Vec<SourceVersion>>,
    pub(super) prefixes: Vec<String>,
}

impl Source<'_> {
    /// After an error, the same page can be asked for again.
    pub(super) async fn next_page(self, walk: &mut RemoteWalk) -> ImportResult<SourcePage> {
        let parse = if walk.lists_versions {
            RemotePage::of_versions
        } else {
            RemotePage::of_objects
        };
        let page = match self.send(&bucket_call(walk.query())).await {
            Ok(response) => parsed(response, parse).await?,
            // MinIO refuses a prefix that none of its keys can have.
            Err(error) if error.is_absence() && !walk.prefix.is_empty() => RemotePage::default(),
            Err(error) => return Err(error),
        };
        let page = walk
            .advance(page)
            .map_err(|error| ImportError::BadAnswer(error.to_string()))?;
        let versions = |entries: Vec<RemoteEntry>| entries.into_iter().map(SourceVersion::listed).collect();
        Ok(SourcePage {
            keys: page
                .keys
                .into_iter()
                .map(|(key, entries)| (key, versions(entries)))
                .collect(),
            prefixes: page.prefixes,
        })
    }

    /// The versions that the source lists for one key, from old to new.
    pub(super) async fn list_key(self, key: &str) -> ImportResult<Vec<SourceVersion>> {
        let mut walk = RemoteWalk::after("", self.has_versions);
        walk.prefix = key.to_owned();
        walk.page_entries = if self.has_versions { SINGLE_KEY_ENTRIES } else { 1 };
        loop {
            let mut page = self.next_page(&mut walk).await?;
            // The key sorts before all others with that prefix.
            if walk.is_over || !page.keys.is_empty() || walk.has_begun_key_after(key) {
                return Ok(page.keys.remove(key).unwrap_or_default());
            }
            walk.page_entries = PAGE_ENTRIES_MAX;
        }
    }

    /// Like [`Self::head`], for a key that a client has chosen. A source or its proxy may read `a/../b` or `a//b` as another
    /// key, which the client's policy may not cover. So such a key counts only if the source lists it.
    pub(super) async fn head_exact(self, key: &str, version_id: Option<&str>) -> ImportResult<Option<SourceObject>> {
        let is_ambiguous = key.split(['/', '\\']).any(|segment| matches!(segment, "" | "." | ".."));
        if is_ambiguous && self.list_key(key).await?.is_empty() {
            return Ok(None);
        }
        self.head(key, version_id).await
    }

    pub(super) async fn is_empty(self) -> ImportResult<bool> {
        let mut walk = RemoteWalk::after("", self.has_versions);
        walk.page_entries = 1;
        Ok(self.next_page(&mut walk).await?.keys.is_empty() && walk.is_over)
    }

    /// Whether the source answers at all, so that a failure must be that of one object.
    pub(super) async fn is_up(self) -> bool {
        let mut walk = RemoteWalk::after("", false);
        walk.page_entries = 1;
        self.next_page(&mut walk).await.is_ok()
    }
}
