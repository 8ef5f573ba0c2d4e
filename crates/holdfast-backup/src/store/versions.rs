//! What only an archive in a bucket has: earlier versions of its files, object lock, and storage classes.

use std::collections::BTreeMap;

use holdfast_client::s3::{Method, S3Request};
use holdfast_client::{Error, ErrorKind};
use holdfast_s3::encoding::xml;
use holdfast_s3::model::lock::{LockMode, LockRetention};
use holdfast_s3::remote::{RemoteEntry, RemotePage};

use super::ArchiveBucket;
use crate::error::failure;
use crate::format::{BACKUPS, LISTS, PACKS, RECEIPTS};

/// The storage classes whose objects AWS serves only after a `RestoreObject`, which takes hours.
const COLD_CLASSES: [&str; 2] = ["GLACIER", "DEEP_ARCHIVE"];

/// The id and length of the first version of each file of the archive, by the file's name.
pub(super) type FirstVersions = BTreeMap<String, (String, u64)>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Listing {
    Objects,
    Versions,
}

impl ArchiveBucket {
    /// Makes all reads see the first version of each file, even below a delete marker. No name is written twice, so
    /// a later version is a retry with the same bytes, or somebody else's. Returns false if there is no summary.
    pub(crate) async fn read_first_versions(&mut self) -> Result<bool, Error> {
        let mut files = FirstVersions::new();
        for folder in [BACKUPS, RECEIPTS, LISTS, PACKS] {
            self.walk(folder, Listing::Versions, |entry, _| {
                // S3 lists a file's versions newest first, so after each has overwritten the map's entry, the oldest
                // remains.
                if let Some(name) = entry.key.strip_prefix(&self.root.key) {
                    files.insert(name.to_owned(), (entry.version_id, entry.size));
                }
            })
            .await?;
            if files.is_empty() {
                return Ok(false);
            }
        }
        self.first_versions = Some(files);
        Ok(true)
    }

    /// Counts the packs in each cold storage class, which cannot be read at once.
    pub(crate) async fn cold_packs(&self) -> Result<BTreeMap<&'static str, u64>, Error> {
        let listing = (self.first_versions.as_ref()).map_or(Listing::Objects, |_| Listing::Versions);
        let mut counts = BTreeMap::new();
        self.walk(PACKS, listing, |_, class| {
            if let Some(cold) = COLD_CLASSES.into_iter().find(|cold| *cold == class) {
                *counts.entry(cold).or_default() += 1;
            }
        })
        .await?;
        Ok(counts)
    }

    pub(crate) async fn retention(&self, name: &str) -> Result<Option<LockRetention>, Error> {
        self.s3.object_retention(&self.uri(name)).await
    }

    /// Extends a file's object lock. Succeeds if the file is afterwards locked at least as long and as strictly as
    /// `wanted`.
    pub(crate) async fn extend_retention(&self, name: &str, wanted: LockRetention) -> Result<(), Error> {
        let Err(refusal) = self.s3.put_object_retention(&self.uri(name), wanted).await else {
            return Ok(());
        };
        let suffices = |own: &LockRetention| {
            own.until_ms >= wanted.until_ms && (own.mode == wanted.mode || own.mode == LockMode::Compliance)
        };
        self.retention(name).await?.filter(suffices).map(drop).ok_or(refusal)
    }

    /// Visits the entries of a folder that are no delete markers, each with its storage class.
    async fn walk(
        &self,
        folder: &str,
        listing: Listing,
        mut visit: impl FnMut(RemoteEntry, &str),
    ) -> Result<(), Error> {
        let (kind, root_name, entry_name, marker) = match listing {
            Listing::Objects => (("list-type", "2"), "ListBucketResult", "Contents", "continuation-token"),
            Listing::Versions => (("versions", ""), "ListVersionsResult", "Version", "key-marker"),
        };
        let (uri, mut position) = (self.uri(&format!("{folder}/")), [None::<String>, None]);
        loop {
            let mut request = (S3Request::bucket(Method::Get, &uri.bucket).query(kind.0, kind.1))
                .query("encoding-type", "url")
                .query("prefix", &uri.key);
            for (name, value) in [marker, "version-id-marker"].into_iter().zip(position.clone()) {
                request.query.extend(value.map(|value| (name, value.into())));
            }
            let document = self.s3.send(request).await?.bytes().await;
            let document = document.map_err(|error| unreadable(error.without_url()))?;
            let root = xml::parse(&document, root_name).map_err(|error| unreadable(error.message))?;
            let page = RemotePage::read(&root).map_err(|error| unreadable(error.message))?;
            let elements = root.children.iter().filter(|child| child.name == entry_name);
            for (entry, element) in page.entries.into_iter().filter(|entry| !entry.is_marker).zip(elements) {
                visit(entry, element.child_text("StorageClass").unwrap_or_default());
            }
            let next = [page.next, page.next_version];
            if !page.is_truncated {
                return Ok(());
            } else if next[0].is_none() || next == position {
                return Err(unreadable("it does not say where its next page begins"));
            }
            position = next;
        }
    }
}

fn unreadable(why: impl std::fmt::Display) -> Error {
    let message = format!("the listing of the archive cannot be read: {why}");
    failure(
        ErrorKind::Failed,
        message,
        "check the store of the archive, and try again",
    )
}
