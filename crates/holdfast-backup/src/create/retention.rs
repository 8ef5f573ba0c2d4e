//! Extends the object lock of the files that a new backup needs. Without this, a reused pack would lose its protection
//! one retention period after its first backup.
//!
//! The date is the one that the store has given the summary, so no clock of ours can lock a file for too long.

use std::collections::BTreeSet;

use futures_util::{StreamExt, stream};
use holdfast_client::Error;

use crate::archive::{BackupArchive, MARKER, summary_file};
use crate::format::{BackupSummary, VersionList};
use crate::packs::pack_file;
use crate::store::ArchiveStore;

/// Most concurrent requests that extend object locks. They are small, and a terabyte has 65,000 packs.
const REQUESTS_AT_ONCE: usize = 16;
/// The number of refusals after which the backup stops extending object locks. A few must not leave the other files
/// unprotected, but a missing permission need not be tried for each file.
const FAILURES_MAX: usize = 64;

pub(super) async fn extend_locks(archive: &BackupArchive, summary: &BackupSummary) -> Result<(), Error> {
    let ArchiveStore::Bucket(bucket) = &archive.store else {
        return Ok(());
    };
    let Some(retention) = bucket.retention(&summary_file(&summary.id)).await? else {
        return Ok(());
    };
    let mut files = BTreeSet::from([MARKER.to_owned()]);
    for address in summary.lists() {
        let list: VersionList = archive.read(&address.file).await?;
        files.extend(list.extents().map(|extent| pack_file(&extent.pack)));
        files.insert(address.file.clone());
    }
    let extensions = stream::iter(&files).map(|file| bucket.extend_retention(file, retention));
    let failures = (extensions.buffer_unordered(REQUESTS_AT_ONCE)).filter_map(async |extended| extended.err());
    let failures: Vec<Error> = failures.take(FAILURES_MAX).collect().await;
    failures.into_iter().next().map_or(Ok(()), Err)
}
