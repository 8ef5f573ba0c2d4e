//! Backs up one bucket. Each page of its listing becomes a list, and a few pages are under way at once.

use std::collections::BTreeSet;
use std::pin::pin;

use futures_util::future::try_join_all;
use futures_util::{TryStreamExt, stream};
use holdfast_client::Error;
use holdfast_client::types::backups::BackupBucket;
use holdfast_s3::portable::{PortableEncryption, PortableVersion, VERSIONS_PER_REQUEST_MAX};

use super::bodies::{BodyCopier, CopiedBody, NO_SUCH_BUCKET, REQUESTS_AT_ONCE};
use super::earlier::BucketBodies;
use crate::archive::new_file;
use crate::error::is_transient;
use crate::format::{LISTS, SavedBucket, SavedPart, SavedVersion, VersionList, version_name};
use crate::nodes::{ANSWER_TIMEOUT, ClusterNodes};

/// The bodies of one request, unless a single one is longer. A kill loses at most these.
const REQUEST_BYTES_MAX: u64 = 64 << 20;
/// The summary names this many gaps of a bucket, and counts the others.
const GAPS_NAMED_MAX: usize = 20;

/// The versions of one list, each with its parts if the archive has them already.
type ListedPage = Vec<(PortableVersion, Option<Vec<SavedPart>>)>;

/// Returns the bucket, unless it was deleted meanwhile, and its gaps.
pub(super) async fn save(
    copier: &BodyCopier<'_>,
    listed: &BackupBucket,
    earlier: BucketBodies<'_>,
) -> Result<(Option<SavedBucket>, Vec<String>), Error> {
    let name = listed.name.as_str();
    copier.progress.update(|counts| name.clone_into(&mut counts.bucket));
    let mut listing = BucketListing {
        nodes: copier.nodes,
        bucket: name,
        earlier,
        after: Some(String::new()),
        held_back: Vec::new(),
        gaps: listed.gap.iter().cloned().collect(),
        is_deleted: false,
    };
    let mut bucket = SavedBucket {
        name: name.to_owned(),
        definition: listed.definition.clone(),
        ..SavedBucket::default()
    };
    let (mut unreadable, mut unreadable_count) = (Vec::new(), 0);
    {
        let pages = stream::try_unfold(&mut listing, async |listing| {
            Ok(listing.next().await?.map(|page| (page, listing)))
        });
        let mut lists = pin!(
            pages
                .map_ok(|page| save_page(copier, name, page))
                .try_buffered(REQUESTS_AT_ONCE)
        );
        while let Some((list, file, failures)) = lists.try_next().await? {
            count_versions(&mut bucket, &list);
            bucket.lists.extend(list.address(file));
            unreadable_count += failures.len();
            unreadable.extend(failures);
            unreadable.truncate(GAPS_NAMED_MAX);
        }
    }
    if listing.is_deleted {
        return Ok((None, Vec::new()));
    }
    let unnamed = unreadable_count - unreadable.len();
    let more = (unnamed > 0).then(|| format!("{unnamed} more versions cannot be read"));
    let of_bucket = |gap| format!("{name}: {gap}");
    let gaps = listing.gaps.into_iter().take(GAPS_NAMED_MAX).map(of_bucket);
    Ok((
        Some(bucket),
        gaps.chain(unreadable).chain(more.map(of_bucket)).collect(),
    ))
}

fn count_versions(bucket: &mut SavedBucket, list: &VersionList) {
    for SavedVersion { version, .. } in &list.versions {
        bucket.versions += 1;
        bucket.bytes += version.size;
        if let Some(PortableEncryption::NamedKey { id, .. }) = &version.encryption {
            bucket.encryption_keys.insert(id.clone());
        }
    }
}

struct BucketListing<'a> {
    nodes: &'a ClusterNodes,
    bucket: &'a str,
    earlier: BucketBodies<'a>,
    /// `None`: the listing has ended.
    after: Option<String>,
    /// The versions of the last key so far. They wait for its others, so that a restore finds them in one list.
    held_back: Vec<PortableVersion>,
    gaps: BTreeSet<String>,
    is_deleted: bool,
}

impl BucketListing<'_> {
    async fn next(&mut self) -> Result<Option<ListedPage>, Error> {
        while let Some(after) = self.after.take() {
            let mut versions = std::mem::take(&mut self.held_back);
            let page = (self.nodes).ask(ANSWER_TIMEOUT, async |node| {
                node.export_versions(self.bucket, &after).await
            });
            match page.await {
                Ok((page, end)) => {
                    versions.extend(page);
                    self.gaps.extend(end.gaps);
                    self.after = end.next;
                }
                Err(error) if error.has_code(NO_SUCH_BUCKET) => self.is_deleted = true,
                // The other buckets may have their homes on nodes that answer.
                Err(error) if is_transient(&error) => {
                    let from = versions.last().map(|last| format!(" after {}", last.key));
                    let from = from.unwrap_or_default();
                    self.gaps.insert(format!("its keys{from} cannot be listed: {error}"));
                }
                Err(error) => return Err(error),
            }
            let of_last_key = versions
                .chunk_by(|a, b| a.key == b.key)
                .next_back()
                .map_or(0, <[_]>::len);
            if self.after.is_some() && of_last_key < VERSIONS_PER_REQUEST_MAX {
                self.held_back = versions.split_off(versions.len() - of_last_key);
            }
            if !versions.is_empty() {
                let parts = self.earlier.find(&versions).await?;
                return Ok(Some(versions.into_iter().zip(parts).collect()));
            }
        }
        Ok(None)
    }
}

/// Copies the bodies that the archive lacks, and writes the list. Returns it, its file, and the versions that are unreadable.
async fn save_page(
    copier: &BodyCopier<'_>,
    bucket: &str,
    page: ListedPage,
) -> Result<(VersionList, String, Vec<String>), Error> {
    let (mut requests, mut request_bytes, mut present_bytes) = (Vec::<Vec<_>>::new(), 0, 0);
    for (version, parts) in &page {
        if parts.is_some() {
            present_bytes += version.size;
            continue;
        }
        request_bytes += version.size;
        match requests.last_mut() {
            Some(last) if last.len() < VERSIONS_PER_REQUEST_MAX && request_bytes <= REQUEST_BYTES_MAX => {
                last.push(version)
            }
            _ => {
                requests.push(vec![version]);
                request_bytes = version.size;
            }
        }
    }
    copier.progress.update(|counts| counts.bytes += present_bytes);
    let copied = try_join_all(requests.iter().map(|wanted| copier.copy(bucket, wanted))).await?;
    copier.progress.update(|counts| counts.versions += page.len() as u64);
    let (mut copied, mut versions, mut failures) = (copied.into_iter().flatten(), Vec::new(), Vec::new());
    for (version, parts) in page {
        if let Some(parts) = parts {
            versions.push(SavedVersion { version, parts });
            continue;
        }
        match copied.next().expect("each wanted version has an outcome") {
            CopiedBody::Saved(saved) => versions.push(*saved),
            CopiedBody::Gone => {}
            CopiedBody::Unreadable(why) => {
                failures.push(format!("{} cannot be read: {why}", version_name(bucket, &version)));
            }
        }
    }
    let (bucket, file) = (bucket.to_owned(), new_file(LISTS));
    let list = VersionList { bucket, versions };
    if !list.versions.is_empty() {
        let written = copier.archive.write(&file, &list).await?;
        copier.progress.update(|counts| counts.bytes_written += written);
    }
    Ok((list, file, failures))
}
