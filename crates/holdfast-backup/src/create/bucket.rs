//! Backs up one bucket. Each page of its listing becomes a list file in the archive, and a few pages are saved
//! concurrently.

use std::collections::BTreeSet;
use std::pin::pin;

use futures_util::{TryStreamExt, stream};
use holdfast_client::types::backups::BackupBucket;
use holdfast_client::{Error, ErrorKind};
use holdfast_s3::portable::{PortableEncryption, PortableVersion, VERSIONS_PER_REQUEST_MAX};

use super::bodies::{BodyCopier, NO_SUCH_BUCKET, REQUESTS_AT_ONCE};
use super::earlier::BucketBodies;
use super::page::{ListedPage, save_page};
use crate::error::{failure, is_transient};
use crate::format::{SavedBucket, SavedVersion, VersionList};
use crate::lock::is_own_lock;
use crate::nodes::ClusterNodes;

/// Most gaps (things that could not be saved) that a backup's summary names for one bucket. Further gaps are only
/// counted.
const GAPS_NAMED_MAX: usize = 20;

#[derive(Default)]
pub(super) struct BucketOutcome {
    /// The saved bucket, or `None` if the bucket was deleted during the backup.
    pub(super) bucket: Option<SavedBucket>,
    pub(super) gaps: Vec<String>,
    /// Whether the bucket's listing has failed before its end.
    pub(super) is_cut_short: bool,
}

pub(super) async fn save(
    copier: &BodyCopier<'_>,
    listed: &BackupBucket,
    earlier: BucketBodies<'_>,
) -> Result<BucketOutcome, Error> {
    let name = listed.name.as_str();
    copier.progress.update(|counts| name.clone_into(&mut counts.bucket));
    let mut listing = BucketListing {
        nodes: copier.nodes,
        bucket: name,
        earlier,
        after: Some(String::new()),
        held_back: Vec::new(),
        gaps: listed.gap.iter().cloned().collect(),
        split_key: None,
        is_deleted: false,
        is_cut_short: false,
    };
    let mut bucket = SavedBucket {
        name: name.to_owned(),
        definition: listed.definition.clone(),
        ..SavedBucket::default()
    };
    let (mut of_versions, mut gap_count) = (Vec::new(), 0);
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
            gap_count += failures.len();
            of_versions.extend(failures);
            of_versions.truncate(GAPS_NAMED_MAX);
        }
    }
    if listing.is_deleted {
        return Ok(BucketOutcome::default());
    }
    let unnamed = gap_count - of_versions.len();
    let more = (unnamed > 0).then(|| format!("{unnamed} more gaps"));
    let of_bucket = |gap| format!("{name}: {gap}");
    let gaps = listing.gaps.into_iter().take(GAPS_NAMED_MAX).map(of_bucket);
    Ok(BucketOutcome {
        bucket: Some(bucket),
        gaps: gaps.chain(of_versions).chain(more.map(of_bucket)).collect(),
        is_cut_short: listing.is_cut_short,
    })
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
    /// The position at which the listing continues, or `None` after its last page.
    after: Option<String>,
    /// The versions of the last listed key, held back until its remaining versions arrive, so that a restore finds them
    /// all in one list.
    held_back: Vec<PortableVersion>,
    gaps: BTreeSet<String>,
    /// The key whose versions did not all fit into the previous list.
    split_key: Option<String>,
    is_deleted: bool,
    is_cut_short: bool,
}

impl BucketListing<'_> {
    async fn next(&mut self) -> Result<Option<ListedPage>, Error> {
        while let Some(after) = self.after.take() {
            let mut versions = std::mem::take(&mut self.held_back);
            let page = (self.nodes).ask_for_whole(
                async |node| node.export_versions(self.bucket, None, &after).await,
                |(_, end)| end.gaps.is_empty(),
            );
            match page.await {
                Ok((page, _)) if page.iter().any(|version| is_own_lock(&version.key)) => {
                    return Err(failure(
                        ErrorKind::Usage,
                        format!(
                            "the archive lies in the bucket {} of the cluster that it backs up",
                            self.bucket
                        ),
                        "choose a directory or another store, because this archive would be lost with the cluster",
                    ));
                }
                Ok((page, end)) => {
                    versions.extend(page);
                    self.gaps.extend(end.gaps);
                    self.earlier.erased.extend(end.erased);
                    self.after = end.next;
                }
                Err(error) if error.has_code(NO_SUCH_BUCKET) => self.is_deleted = true,
                // Records a gap instead of failing the backup, because other buckets may have their homes on nodes that
                // answer.
                Err(error) if is_transient(&error) => {
                    let from = versions.last().map(|last| format!(" after {}", last.key));
                    let from = from.unwrap_or_default();
                    self.is_cut_short = true;
                    self.gaps.insert(format!("its keys{from} cannot be listed: {error}"));
                }
                Err(error) => return Err(error),
            }
            let of_last_key = versions
                .chunk_by(|a, b| a.key == b.key)
                .next_back()
                .map_or(0, <[_]>::len);
            let is_split = self.after.is_some() && of_last_key >= VERSIONS_PER_REQUEST_MAX;
            if self.after.is_some() && !is_split {
                self.held_back = versions.split_off(versions.len() - of_last_key);
            }
            if !versions.is_empty() {
                let parts = self.earlier.find(&versions).await?;
                let unfinished = versions.last().filter(|_| is_split).map(|last| last.key.clone());
                let continued = std::mem::replace(&mut self.split_key, unfinished.clone());
                return Ok(Some(ListedPage {
                    versions: versions.into_iter().zip(parts).collect(),
                    split_keys: continued.into_iter().chain(unfinished).collect(),
                }));
            }
        }
        Ok(None)
    }
}
