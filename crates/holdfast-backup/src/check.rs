//! Finds damage in an archive, without a cluster, and says which backups and objects it affects.
//!
//! The check takes no lock, so that it runs on a disk that is full or read-only, and concurrently with a backup.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::Error;

use crate::archive::{BackupArchive, FILES_AT_ONCE, MARKER, new_file, receipt_file, summary_file};
use crate::error::{damaged, split_damage};
use crate::format::{BackupSummary, DAMAGE, ListAddress, VersionList, version_name};
use crate::packs::{BLOCK_BYTES, PackSpan, SEALED_BLOCK_BYTES, blocks_of, pack_file, stored_packs};
use crate::progress::WorkProgress;

const OBJECTS_NAMED_MAX: usize = 10;

#[derive(Default, Debug)]
pub struct ArchiveCheck {
    pub backups: u64,
    pub packs: u64,
    pub bytes: u64,
    pub damage: Vec<DamagedFile>,
    pub warnings: Vec<String>,
}

#[derive(Default, Debug)]
pub struct DamagedFile {
    pub file: String,
    /// A sentence that names the file and says what is wrong with it.
    pub problem: String,
    /// The ids of the backups that need the damaged file.
    pub backups: BTreeSet<String>,
    /// The first few versions that cannot be restored.
    pub objects: BTreeSet<String>,
    pub has_more_objects: bool,
}

/// The blocks of a pack that cannot be read, and why.
type BadBlocks = (Vec<u64>, Error);

/// Checks an archive for damage. A quick check reads summaries and lists, but only the lengths of packs.
pub async fn check(archive: &BackupArchive, is_quick: bool, progress: &WorkProgress) -> Result<ArchiveCheck, Error> {
    let mut needed_blocks = BTreeMap::<String, u64>::new();
    let mut has_damaged_list = false;
    let catalog = archive.catalog().await?;
    visit_lists(archive, &catalog.backups, |_, _, list| {
        has_damaged_list |= list.is_err();
        for extent in list.iter().flat_map(VersionList::extents) {
            let needed = needed_blocks.entry(extent.pack.clone()).or_default();
            *needed = blocks_of(&extent.range()).end.max(*needed);
        }
    })
    .await?;
    let mut outcome = ArchiveCheck {
        backups: (catalog.backups.len() + catalog.unreadable.len()) as u64,
        packs: needed_blocks.len() as u64,
        bytes: needed_blocks.values().sum::<u64>() * BLOCK_BYTES,
        ..ArchiveCheck::default()
    };
    progress.update(|counts| counts.expected_bytes = outcome.bytes);
    let bad_packs = check_packs(archive, needed_blocks, is_quick, progress).await?;
    if has_damaged_list || !bad_packs.is_empty() || !catalog.unreadable.is_empty() {
        outcome.damage = trace_damage(archive, &bad_packs).await?;
    }
    outcome
        .damage
        .extend(catalog.damaged_receipts.iter().map(|id| DamagedFile {
            file: receipt_file(id),
            problem: format!(
                "{} is damaged, so a restore lacks erasure codes and the audit log",
                receipt_file(id)
            ),
            backups: [id.clone()].into(),
            ..DamagedFile::default()
        }));
    if archive.includes_deleted() {
        return Ok(outcome);
    }
    if !archive.has_marker {
        outcome.damage.push(DamagedFile {
            file: MARKER.to_owned(),
            problem: format!("{MARKER} is missing or damaged; no backup needs it, and the next one writes it anew"),
            ..DamagedFile::default()
        });
    }
    if !is_quick && let Err(error) = report_packs(archive, &bad_packs).await {
        let warning = "the next backup may rely on damaged packs, because this check cannot leave its result";
        outcome.warnings.push(format!("{warning}: {error}"));
    }
    Ok(outcome)
}

/// Calls `visit` with every list of versions in these backups. A damaged list is passed as an error.
pub(crate) async fn visit_lists<'a>(
    archive: &BackupArchive,
    backups: impl IntoIterator<Item = &'a BackupSummary>,
    mut visit: impl FnMut(&BackupSummary, &ListAddress, Result<VersionList, Error>),
) -> Result<(), Error> {
    for backup in backups {
        let read = async |address: &'a ListAddress| (address, archive.read(&address.file).await);
        let mut lists = stream::iter(backup.lists()).map(read).buffered(FILES_AT_ONCE);
        while let Some((address, list)) = lists.next().await {
            visit(backup, address, split_damage(list)?);
        }
    }
    Ok(())
}

async fn check_packs(
    archive: &BackupArchive,
    needed_blocks: BTreeMap<String, u64>,
    is_quick: bool,
    progress: &WorkProgress,
) -> Result<BTreeMap<String, BadBlocks>, Error> {
    let lengths = stored_packs(archive).await?;
    let known = archive.damaged_packs().await?;
    let check_pack = async |(pack, needed): (String, u64)| {
        let length = lengths.get(&pack).copied();
        let whole_blocks = length.unwrap_or_default() / SEALED_BLOCK_BYTES;
        // Even a quick check reads the packs that a full check has found damaged, so that it does not pass such an
        // archive.
        let bad = if length.is_some() && (!is_quick || known.contains(&pack)) {
            let span = PackSpan::read(archive, &pack, 0..needed).await?;
            (span.bad_blocks, span.damage)
        } else {
            let how = if length.is_some() { "is cut short" } else { "is missing" };
            ((whole_blocks..needed).collect(), damaged(&pack_file(&pack), how))
        };
        progress.update(|counts| counts.bytes += needed * BLOCK_BYTES);
        Ok::<_, Error>((!bad.0.is_empty()).then_some((pack, bad)))
    };
    let checked = stream::iter(needed_blocks).map(check_pack);
    let bad = checked
        .buffer_unordered(FILES_AT_ONCE)
        .try_filter_map(async |it| Ok(it));
    bad.try_collect().await
}

/// Finds the backups and objects that the damage affects. Reads summaries and lists again, so that what a concurrent
/// `forget` has deleted does not count as damage.
async fn trace_damage(
    archive: &BackupArchive,
    bad_packs: &BTreeMap<String, BadBlocks>,
) -> Result<Vec<DamagedFile>, Error> {
    let mut files = BTreeMap::<String, DamagedFile>::new();
    let mut add = |file: String, damage: &Error, backup: &str, object: Option<String>| {
        let found = files.entry(file.clone()).or_insert_with(|| DamagedFile {
            file,
            problem: damage.message.clone(),
            ..DamagedFile::default()
        });
        found.backups.insert(backup.to_owned());
        found.objects.extend(object);
        if found.objects.len() > OBJECTS_NAMED_MAX {
            found.objects.pop_last();
            found.has_more_objects = true;
        }
    };
    let catalog = archive.catalog().await?;
    for id in &catalog.unreadable {
        add(
            summary_file(id),
            &damaged(&summary_file(id), "is damaged or missing"),
            id,
            None,
        );
    }
    visit_lists(archive, &catalog.backups, |backup, address, list| {
        let list = match list {
            Ok(list) => list,
            Err(damage) => {
                let bucket = backup.buckets.iter().find(|bucket| bucket.lists.contains(address));
                let keys = bucket.map(|it| format!("{0}/{1} to {0}/{2}", it.name, address.first_key, address.last_key));
                return add(address.file.clone(), &damage, &backup.id, keys);
            }
        };
        for saved in &list.versions {
            for extent in saved.extents() {
                if let Some((blocks, damage)) = bad_packs.get(&extent.pack) {
                    let own = blocks_of(&extent.range());
                    let is_hit = blocks.iter().any(|number| own.contains(number));
                    let object = is_hit.then(|| version_name(&list.bucket, &saved.version));
                    add(pack_file(&extent.pack), damage, &backup.id, object);
                }
            }
        }
    })
    .await?;
    Ok(files.into_values().collect())
}

/// Stores the names of the damaged packs in the archive, so that the next backup does not rely on them.
async fn report_packs(archive: &BackupArchive, bad_packs: &BTreeMap<String, BadBlocks>) -> Result<(), Error> {
    let earlier = archive.files(DAMAGE).await?;
    if !bad_packs.is_empty() {
        archive
            .write(&new_file(DAMAGE), &Vec::from_iter(bad_packs.keys()))
            .await?;
    }
    for file in earlier {
        archive.store.delete(&file).await?;
    }
    Ok(())
}
