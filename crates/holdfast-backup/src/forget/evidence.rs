//! Proves which files of an archive no backup needs, and deletes them.
//!
//! **Invariants**
//! - Only an [`UnusedFiles`] is deleted. It is proved under the lock, and each deletion confirms that lock in the store.
//! - A summary goes only by its id. A policy needs every kept backup to have all its files.
//! - Absence from one listing proves nothing. A list that no known summary names may belong to a summary that the listing
//!   has missed, so it stays, with its packs, until the receipt of a backup has called it a leftover, too.
//! - A file goes before those that it names, so a `forget` that is killed never leaves a backup with holes.
//!
//! **Weak**: if every listing omits the summary, the receipt and a list of one backup, that list's packs go.

use std::collections::HashSet;

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::{Changes, Error, ErrorKind};

use super::policy::KeepPolicy;
use crate::archive::{BackupArchive, BackupCatalog, FILES_AT_ONCE, is_own_name, receipt_file, summary_file};
use crate::check::visit_lists;
use crate::error::{failure, split_damage};
use crate::format::{BACKUPS, BackupSummary, LISTS, NOTES, PACKS, RECEIPTS, VersionList};
use crate::lock::ArchiveLock;
use crate::packs::{SoundPacks, pack_file};
use crate::store::{PARTIAL_SUFFIX, StoredFile};

const DELETION_ORDER: [&str; 5] = [RECEIPTS, BACKUPS, NOTES, LISTS, PACKS];

#[derive(Default, Debug)]
pub struct ForgetOrder {
    pub ids: Vec<String>,
    /// The policy that has chosen the backups to forget, or `None` if the operator has named them.
    pub policy: Option<KeepPolicy>,
    /// Whether to delete lists that no summary names, because the operator vouches that they are leftovers.
    pub deletes_leftovers: bool,
}

#[derive(Clone, Copy, Default, Debug)]
pub struct ForgetOutcome {
    pub freed_bytes: u64,
    /// How many list files (of saved versions) `forget` keeps although no known backup names them.
    pub spared_lists: u64,
}

pub(super) struct UnusedFiles<'a> {
    lock: &'a ArchiveLock<'a>,
    files: Vec<StoredFile>,
    outcome: ForgetOutcome,
}

impl<'a> UnusedFiles<'a> {
    pub(super) async fn prove(lock: &'a ArchiveLock<'a>, order: &ForgetOrder) -> Result<Self, Error> {
        let (files, outcome) = find_unused(lock.archive(), order).await?;
        Ok(Self { lock, files, outcome })
    }

    pub(super) async fn delete(self) -> Result<ForgetOutcome, Error> {
        let delete = async |(file, _): &StoredFile| {
            self.lock.confirm().await?;
            self.lock.archive().store.delete(file).await
        };
        for folder in DELETION_ORDER {
            let files = self.files.iter().filter(|(file, _)| file.starts_with(folder));
            let deletions = stream::iter(files).map(&delete).buffer_unordered(FILES_AT_ONCE);
            deletions.try_collect::<()>().await.map_err(|error| Error {
                changes: Changes::Partial("some files may be deleted; the kept backups are unharmed".into()),
                ..error
            })?;
        }
        Ok(self.outcome)
    }
}

/// Computes what forgetting these backups would free, without deleting anything or taking the lock.
pub async fn preview(archive: &BackupArchive, order: &ForgetOrder) -> Result<ForgetOutcome, Error> {
    Ok(find_unused(archive, order).await?.1)
}

async fn find_unused(archive: &BackupArchive, order: &ForgetOrder) -> Result<(Vec<StoredFile>, ForgetOutcome), Error> {
    let catalog = archive.catalog().await?;
    let mut used = files_of_kept_backups(archive, &catalog, order).await?;
    let named = catalog
        .backups
        .iter()
        .flat_map(BackupSummary::lists)
        .map(|list| &list.file);
    let leftovers = catalog.backups.iter().flat_map(|backup| &backup.receipt.leftovers);
    let known_lists: HashSet<&String> = named.chain(leftovers).collect();
    // Deletes the forgotten backups' summaries and receipts even if the listing lacks them, because their lists are
    // about to go.
    let forgotten = Vec::from_iter(order.ids.iter().flat_map(|id| [receipt_file(id), summary_file(id)]));
    let mut unused = Vec::from_iter(forgotten.iter().map(|file| (file.clone(), 0)));
    let mut outcome = ForgetOutcome::default();
    for folder in DELETION_ORDER {
        for (file, length) in archive.store.list(folder).await? {
            if used.contains(&file) || !is_own_name(file.trim_end_matches(PARTIAL_SUFFIX)) {
                continue;
            }
            let may_be_needed = match folder {
                _ if file.ends_with(PARTIAL_SUFFIX) => false,
                RECEIPTS | BACKUPS if forgotten.contains(&file) => {
                    outcome.freed_bytes += length;
                    continue;
                }
                RECEIPTS | BACKUPS => return Err(changed_meanwhile()),
                // Keeps the progress files of interrupted backups, and their packs, so that those can resume.
                NOTES => true,
                LISTS => !order.deletes_leftovers && !known_lists.contains(&file),
                _ => false,
            };
            if may_be_needed && let Ok(list) = split_damage(archive.read::<VersionList>(&file).await)? {
                used.extend(list.extents().map(|extent| pack_file(&extent.pack)));
                outcome.spared_lists += u64::from(folder == LISTS);
            } else {
                outcome.freed_bytes += length;
                unused.push((file, length));
            }
        }
    }
    Ok((unused, outcome))
}

/// Returns the files that the kept backups need. Fails if a kept backup is too damaged to justify the deletion, or if
/// the policy now chooses other backups.
async fn files_of_kept_backups(
    archive: &BackupArchive,
    catalog: &BackupCatalog,
    order: &ForgetOrder,
) -> Result<HashSet<String>, Error> {
    let is_kept = |id: &&String| !order.ids.contains(id);
    let kept = || catalog.backups.iter().filter(|backup| is_kept(&&backup.id));
    let mut unreadable = catalog.unreadable.iter().find(is_kept).cloned();
    let (packs, mut incomplete) = (
        SoundPacks::list(archive).await?,
        catalog.damaged_receipts.first().cloned(),
    );
    let mut used = HashSet::from_iter(kept().flat_map(|backup| [summary_file(&backup.id), receipt_file(&backup.id)]));
    visit_lists(archive, kept(), |backup, address, list| match list {
        Ok(list) => {
            used.insert(address.file.clone());
            used.extend(list.extents().map(|extent| pack_file(&extent.pack)));
            if !list.extents().all(|extent| packs.hold(extent)) {
                incomplete = Some(backup.id.clone());
            }
        }
        Err(_) => unreadable = Some(backup.id.clone()),
    })
    .await?;
    if let Some(id) = unreadable {
        return Err(damaged_backup(&id, "it is unknown which files it needs"));
    }
    if let Some(policy) = order.policy.filter(|_| !order.ids.is_empty()) {
        let surplus = policy.surplus(&catalog.backups);
        if !order.ids.iter().all(|id| surplus.contains(id)) {
            return Err(changed_meanwhile());
        }
        if let Some(id) = incomplete {
            return Err(damaged_backup(&id, "it cannot take the place of another"));
        }
    }
    Ok(used)
}

fn damaged_backup(id: &str, consequence: &str) -> Error {
    failure(
        ErrorKind::Failed,
        format!("the backup {id} is damaged, so {consequence}"),
        "run `holdfast backup check`, and forget each damaged backup by its id",
    )
}

fn changed_meanwhile() -> Error {
    failure(
        ErrorKind::Failed,
        "two listings of the archive show different backups",
        "run the command again; if no other command was working on the archive, check its store",
    )
}
