//! Turns one page of a listing into a list in the archive, by copying the bodies that the archive lacks.
//!
//! **Invariant**: clients write between the listing and the copy. If they have removed the current version of a key, or
//! put its null version above its other versions, the key is listed again. Without that, the backup could lack an
//! object for a key that always had one.

use std::collections::{HashMap, HashSet};

use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::Error;
use holdfast_s3::portable::{PortableVersion, VERSIONS_PER_REQUEST_MAX};

use super::bodies::{BodyCopier, CopiedBody, NO_SUCH_BUCKET, REQUESTS_AT_ONCE};
use super::earlier::identity;
use crate::archive::new_file;
use crate::format::{LISTS, SavedPart, SavedVersion, VersionList, version_name};
use crate::nodes::ANSWER_TIMEOUT;

/// Most bytes of bodies in one request of a backup, unless a single body is longer. A killed backup loses at most
/// these.
const REQUEST_BYTES_MAX: u64 = 64 << 20;
/// Most times that a backup lists a key that keeps changing. After that, it records the key as a gap.
const LISTINGS_MAX: usize = 10;

/// A listed version, and its parts if the archive has them already.
type ListedVersion = (PortableVersion, Option<Vec<SavedPart>>);

pub(super) struct ListedPage {
    pub(super) versions: Vec<ListedVersion>,
    /// The keys of this page whose versions continue in another list.
    pub(super) split_keys: Vec<String>,
}

/// Copies the missing bodies of a page, and writes its list. Returns the list, the name of its file, and its gaps.
pub(super) async fn save_page(
    copier: &BodyCopier<'_>,
    bucket: &str,
    ListedPage { versions, split_keys }: ListedPage,
) -> Result<(VersionList, String, Vec<String>), Error> {
    let present = versions.iter().filter(|(_, parts)| parts.is_some());
    let (count, present_bytes) = (
        versions.len() as u64,
        present.map(|(version, _)| version.size).sum::<u64>(),
    );
    copier.progress.update(|counts| counts.bytes += present_bytes);
    let (mut listed, mut saved, mut gaps) = (versions, Vec::new(), Vec::new());
    for listing in 1..=LISTINGS_MAX {
        let (mut copied, mut changed) = copy_bodies(copier, bucket, listed, &mut gaps).await?;
        for key in changed.extract_if(|key| listing == LISTINGS_MAX || split_keys.contains(key)) {
            gaps.push(format!("{bucket}/{key} has changed while its versions were read"));
        }
        let outdated = copied.extract_if(.., |saved| changed.contains(&saved.version.key));
        let bodies: HashMap<_, _> = outdated.map(|saved| (identity(&saved.version), saved.parts)).collect();
        saved.extend(copied);
        let relisted = stream::iter(&changed).map(|key| list_key(copier, bucket, key));
        listed = Vec::new();
        for (versions, of_key) in relisted.buffered(REQUESTS_AT_ONCE).try_collect::<Vec<_>>().await? {
            gaps.extend(of_key);
            listed.extend(versions.into_iter().map(|version| {
                let parts = bodies.get(&identity(&version)).cloned();
                (version, parts)
            }));
        }
    }
    // The sort is stable, so the versions of a key stay newest first.
    saved.sort_by(|a, b| a.version.key.cmp(&b.version.key));
    let list = VersionList {
        bucket: bucket.to_owned(),
        versions: saved,
    };
    let file = new_file(LISTS);
    if !list.versions.is_empty() {
        let written = copier.archive.write(&file, &list).await?;
        copier.progress.update(|counts| counts.bytes_written += written);
    }
    copier.progress.update(|counts| counts.versions += count);
    Ok((list, file, gaps))
}

/// Copies the bodies that the archive lacks. Returns the saved versions, and the keys that changed meanwhile and must
/// be listed again.
async fn copy_bodies(
    copier: &BodyCopier<'_>,
    bucket: &str,
    listed: Vec<ListedVersion>,
    gaps: &mut Vec<String>,
) -> Result<(Vec<SavedVersion>, HashSet<String>), Error> {
    let (mut requests, mut request_bytes) = (Vec::<Vec<_>>::new(), 0);
    for (version, _) in listed.iter().filter(|(_, parts)| parts.is_none()) {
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
    let copied = try_join_all(requests.iter().map(|wanted| copier.copy(bucket, wanted))).await?;
    let (mut copied, mut versions, mut changed) = (copied.into_iter().flatten(), Vec::new(), HashSet::new());
    let mut previous_key = String::new();
    for (version, parts) in listed {
        let is_current = version.key != previous_key;
        previous_key.clone_from(&version.key);
        if let Some(parts) = parts {
            versions.push(SavedVersion { version, parts });
            continue;
        }
        match copied.next().expect("each wanted version has an outcome") {
            CopiedBody::Saved(saved) => {
                changed.extend((!is_current && saved.version.stamp != version.stamp).then_some(version.key));
                versions.push(*saved);
            }
            CopiedBody::Gone => changed.extend(is_current.then_some(version.key)),
            CopiedBody::Unreadable(why) => {
                gaps.push(format!("{} cannot be read: {why}", version_name(bucket, &version)))
            }
        }
    }
    Ok((versions, changed))
}

/// Lists all versions of one key. Returns them, and the gaps that the cluster has reported in the listing.
async fn list_key(
    copier: &BodyCopier<'_>,
    bucket: &str,
    key: &str,
) -> Result<(Vec<PortableVersion>, Vec<String>), Error> {
    let (mut versions, mut gaps, mut next) = (Vec::new(), Vec::new(), Some(String::new()));
    while let Some(after) = next {
        let page = (copier.nodes).ask(ANSWER_TIMEOUT, async |node| {
            node.export_versions(bucket, Some(key), &after).await
        });
        let (page, end) = match page.await {
            Err(error) if error.has_code(NO_SUCH_BUCKET) => break,
            page => page?,
        };
        versions.extend(page);
        gaps.extend(end.gaps.iter().map(|gap| format!("{bucket}/{key}: {gap}")));
        next = end.next;
    }
    Ok((versions, gaps))
}
