//! Lists the source of a bucket, as a whole or for one key.

use std::collections::BTreeMap;

use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::remote::{RemoteEntry, RemotePage, RemoteWalk};

use super::source::{ImportError, ImportResult, Source, bucket_call, parsed};
use super::source_object::{SourceObject, SourceVersion};

/// The first page size when listing one key: most have few versions, and the rest is wasted on longer keys.
const SINGLE_KEY_ENTRIES: u32 = 32;
/// The smallest page that MinIO really lists. Asked for one entry, it gets the prefix as a key, and repeats the
/// spelling of the request, so it would list `a` as `/a`.
const TRUE_LISTING_ENTRIES_MIN: u32 = 2;

/// Whether a store or its proxy may read this key as another one. MinIO stores the folder `a/` as `a__XLDIR__`, and
/// SeaweedFS takes a backslash for a slash.
fn is_ambiguous(key: &str) -> bool {
    key.ends_with("__XLDIR__") || key.contains('\\') || key.split('/').any(|segment| matches!(segment, "" | "." | ".."))
}

/// The complete keys of one page of the source's listing, each with its versions from old to new.
#[derive(Default)]
pub(super) struct SourcePage {
    pub(super) keys: BTreeMap<String, Vec<SourceVersion>>,
    pub(super) prefixes: Vec<String>,
}

impl Source<'_> {
    /// Lists the source's next page. After an error, the same page can be requested again.
    pub(super) async fn next_page(self, walk: &mut RemoteWalk) -> ImportResult<SourcePage> {
        if let Some(at) = walk.prefix.find("//")
            && !self
                .has_unnamed_folder(&walk.prefix[..=at], walk.lists_versions)
                .await?
        {
            walk.is_over = true;
            return Ok(SourcePage::default());
        }
        self.read_page(walk).await
    }

    /// Whether some key really has a second slash after `folder`. Asked for the prefix `a//`, SeaweedFS lists `a/b` as
    /// `a//b`, so only the listing of `a/` shows the truth.
    async fn has_unnamed_folder(self, folder: &str, lists_versions: bool) -> ImportResult<bool> {
        let (mut walk, wanted) = (RemoteWalk::after("", lists_versions), format!("{folder}/"));
        (walk.prefix, walk.delimiter) = (folder.to_owned(), "/".to_owned());
        walk.page_entries = SINGLE_KEY_ENTRIES;
        loop {
            let page = self.read_page(&mut walk).await?;
            if walk.is_over || page.keys.keys().chain(&page.prefixes).any(|name| *name >= wanted) {
                return Ok(page.prefixes.contains(&wanted));
            }
            walk.page_entries = PAGE_ENTRIES_MAX;
        }
    }

    async fn read_page(self, walk: &mut RemoteWalk) -> ImportResult<SourcePage> {
        let parse = if walk.lists_versions {
            RemotePage::of_versions
        } else {
            RemotePage::of_objects
        };
        let page = match self.send(&bucket_call(walk.query())).await {
            Ok(response) => parsed(response, parse).await?,
            // Treats the error as an empty page, because MinIO refuses a prefix that none of its keys can have.
            Err(error) if error.is_absence() && !walk.prefix.is_empty() => RemotePage::default(),
            Err(error) => return Err(error),
        };
        let mut page = walk
            .advance(page)
            .map_err(|error| ImportError::BadAnswer(error.to_string()))?;
        // Drops names outside the prefix: a store that normalizes it lists keys that the client's policy may not cover.
        page.keys.retain(|key, _| key.starts_with(&walk.prefix));
        page.prefixes.retain(|prefix| prefix.starts_with(&walk.prefix));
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
        walk.page_entries = if self.has_versions {
            SINGLE_KEY_ENTRIES
        } else {
            TRUE_LISTING_ENTRIES_MIN
        };
        loop {
            let mut page = self.next_page(&mut walk).await?;
            // Stops at the first complete key, because the wanted key sorts before all longer keys with that prefix.
            if walk.is_over || !page.keys.is_empty() || walk.has_begun_key_after(key) {
                return Ok(page.keys.remove(key).unwrap_or_default());
            }
            walk.page_entries = PAGE_ENTRIES_MAX;
        }
    }

    /// Like [`Self::head`], for a key that a client has chosen. A source or its proxy may read `a/../b` or `a//b` as another
    /// key, which the client's policy may not cover. So such a key counts only if the source lists the same object.
    pub(super) async fn head_exact(self, key: &str, version_id: Option<&str>) -> ImportResult<Option<SourceObject>> {
        if !is_ambiguous(key) {
            return self.head(key, version_id).await;
        }
        let listed = self.list_key(key).await?;
        if listed.is_empty() {
            return Ok(None);
        }
        match self.head(key, version_id).await? {
            Some(object) if !listed.iter().any(|one| one.summary.etag == object.version.summary.etag) => Err(
                ImportError::BadAnswer("answers with another object than it lists for this key".into()),
            ),
            object => Ok(object),
        }
    }

    pub(super) async fn is_empty(self) -> ImportResult<bool> {
        let mut walk = RemoteWalk::after("", self.has_versions);
        walk.page_entries = 1;
        Ok(self.next_page(&mut walk).await?.keys.is_empty() && walk.is_over)
    }

    /// Whether the source answers a listing. If it does, a failure must be specific to one object.
    pub(super) async fn is_up(self) -> bool {
        let mut walk = RemoteWalk::after("", false);
        walk.page_entries = 1;
        self.next_page(&mut walk).await.is_ok()
    }
}
