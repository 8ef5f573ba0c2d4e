//! Selects the keys and versions on which a command works.

use holdfast_client::rest::{KeySelection, RestClient};
use holdfast_client::types::versions::{ListedVersionJson, VersionPageJson};
use holdfast_client::{ErrorKind, HfUri};
use holdfast_s3::model::versions::VersionName;
use holdfast_terminal::failure::Failure;

/// Reads an argument that is the id of a version.
pub fn version_id(text: &str) -> Result<String, &'static str> {
    let advice = "a version id is 1 to 1,024 characters without spaces; `holdfast history hf://BUCKET/KEY` lists them";
    VersionName::parse(text).map(|id| id.to_string()).map_err(|_| advice)
}

/// An object and everything below it, as for `rm -r`: `2026` and `2026/…`, but not `2026-drafts`.
pub struct KeyTree {
    object: Option<String>,
    folder: String,
}

impl KeyTree {
    pub async fn of(rest: &RestClient, uri: &HfUri) -> Self {
        if uri.key.is_empty() || uri.key.ends_with('/') {
            return Self {
                object: None,
                folder: uri.key.clone(),
            };
        }
        // An access key that is limited to `reports/` may not list `reports`, but it may work on the folder.
        let listed = rest.versions(&uri.bucket, KeySelection::Key(&uri.key), None).await;
        let is_denied = listed.is_err_and(|failure| failure.kind == ErrorKind::Denied);
        Self {
            object: (!is_denied).then(|| uri.key.clone()),
            folder: format!("{}/", uri.key),
        }
    }

    pub fn selections(&self) -> impl Iterator<Item = KeySelection<'_>> {
        let object = self.object.as_deref().map(KeySelection::Key);
        object.into_iter().chain([KeySelection::Prefix(&self.folder)])
    }
}

/// Walks versions and delete markers, with one page in memory.
pub struct VersionPages<'a> {
    rest: &'a RestClient,
    bucket: &'a str,
    keys: KeySelection<'a>,
    page: Option<VersionPageJson>,
}

impl<'a> VersionPages<'a> {
    pub const fn new(rest: &'a RestClient, bucket: &'a str, keys: KeySelection<'a>) -> Self {
        Self {
            rest,
            bucket,
            keys,
            page: None,
        }
    }

    pub async fn next(&mut self) -> Result<Option<&VersionPageJson>, Failure> {
        if self.page.as_ref().is_some_and(|page| page.next.is_none()) {
            return Ok(None);
        }
        let page = self.rest.versions(self.bucket, self.keys, self.page.as_ref()).await?;
        Ok(Some(self.page.insert(page.into_typed())))
    }
}

pub fn uri_of(bucket: &str, version: &ListedVersionJson) -> HfUri {
    HfUri::new(bucket, &version.key).with_version(Some(version.version_id.clone()))
}

/// Formats a count with its noun, as in `1 object` or `2 objects`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
