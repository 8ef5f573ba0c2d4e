//! Makes a backup: lists every version, reads the bodies that the archive lacks, and writes the summary last.
//!
//! **Invariant**: for each key, a backup holds what was acknowledged before it began, or something newer. Where it
//! cannot, its summary names the gap (rule M11).

mod bodies;
mod bucket;
mod earlier;
mod page;
mod receipt;
mod retention;

use std::time::Instant;

use holdfast_client::rest::RestAnswer;
use holdfast_client::types::backups::{BackupBucket, BackupReport, BackupSettings, RememberArchive};
use holdfast_client::{Changes, Error, ErrorKind};
use holdfast_s3::encoding::time::amz_date;

use crate::archive::{BackupArchive, summary_file};
use crate::error::failure;
use crate::format::{BackupReceipt, BackupSummary, SavedBucket, has_encryption_key, key_fingerprints};
use crate::lock::ArchiveLock;
use crate::nodes::{ANSWER_TIMEOUT, ClusterNodes};
use crate::progress::WorkProgress;
use crate::seal::random_id;
use bodies::BodyCopier;
use earlier::EarlierBodies;

#[derive(Default, Debug)]
pub struct BackupOptions {
    /// The buckets to back up. An empty list means all buckets.
    pub buckets: Vec<String>,
    /// Whether to continue an archive whose last backup is of another cluster.
    pub is_new_cluster: bool,
    /// Whether to begin a new archive at a location whose earlier archive has vanished.
    pub is_new_archive: bool,
    /// The age in seconds of the last complete backup from which the cluster warns.
    pub age_s_max: Option<u64>,
}

pub struct CreatedBackup {
    pub summary: BackupSummary,
    pub warnings: Vec<String>,
}

pub async fn create(
    archive: &BackupArchive,
    nodes: &ClusterNodes,
    options: &BackupOptions,
    progress: &WorkProgress,
) -> Result<CreatedBackup, Error> {
    let (began, settings) = (Instant::now(), read_settings(nodes).await?);
    let buckets = chosen_buckets(&settings, options)?;
    progress.update(|counts| {
        counts.expected_versions = buckets.iter().map(|bucket| bucket.versions).sum();
        counts.expected_bytes = buckets.iter().map(|bucket| bucket.bytes).sum();
    });
    if archive.is_new() && !options.is_new_archive {
        require_first_use(archive, nodes).await?;
    }
    let mut receipt = BackupReceipt::default();
    let lacks = |error| format!("this backup may lack the erasure codes and the options of the audit log: {error}");
    let mut warnings = Vec::from_iter(receipt.read_settings(nodes).await.err().map(lacks));
    let summary = ArchiveLock::hold(archive, async |lock| {
        archive.ensure_marker().await?;
        let earlier = EarlierBodies::load(archive, &settings.access).await?;
        if !options.is_new_cluster {
            require_same_cluster(archive, earlier.backups.last(), &settings)?;
        }
        let mut summary = empty_summary(&settings, options);
        // A salvage during the backup may add records to pages that are already read, so this is asked first.
        let unsalvaged = unsalvaged_rows(nodes).await;
        let copier = BodyCopier::new(archive, nodes, progress);
        let mut cut_short = Vec::new();
        let save_all = async {
            for listed in &buckets {
                let saved = bucket::save(&copier, listed, earlier.of_bucket(&listed.name)).await?;
                summary.buckets.extend(saved.bucket);
                summary.gaps.extend(saved.gaps);
                cut_short.extend(saved.is_cut_short.then_some(&listed.name));
            }
            summary.gaps.extend(unsalvaged.or(unsalvaged_rows(nodes).await));
            let last = read_settings(nodes).await?;
            // Prefers the fingerprints from the start of the backup: if an encryption key was replaced meanwhile, the
            // backup may have bodies of the first key.
            let mut fingerprints = key_fingerprints(last.json());
            fingerprints.extend(key_fingerprints(settings.json()));
            update_settings(&mut summary, last.into_typed());
            for bucket in &mut summary.buckets {
                bucket.add_key_fingerprints(&fingerprints);
            }
            summary.ended_ms += began.elapsed().as_millis() as u64;
            write_summary(lock, &summary).await
        };
        let written = save_all.await.map_err(|error| Error {
            changes: Changes::Partial(
                "no backup was added, and earlier ones are unharmed; the same command continues".into(),
            ),
            ..error
        })?;
        progress.update(|counts| counts.bytes_written += written);
        (receipt.write(archive, &summary, &earlier.backups).await).map_err(|error| Error {
            changes: Changes::Partial(format!("the backup {} was added, and can be restored", summary.id)),
            ..error
        })?;
        // Ignores a failure to delete the notes, because a leftover note only delays the deletion of its packs until
        // the next backup.
        let is_left_out = |bucket: &String| summary.is_partial && summary.bucket(bucket).is_none();
        let _ = earlier
            .delete_notes(|bucket| is_left_out(bucket) || cut_short.contains(&bucket))
            .await;
        if let Err(error) = retention::extend_locks(archive, &summary).await {
            warnings.push(format!(
                "object lock may not protect all files of this backup: {}; allow the archive's key \
                 s3:GetObjectRetention and s3:PutObjectRetention, and back up again",
                error.message
            ));
        }
        Ok(summary)
    })
    .await?;
    let reported = report(archive, nodes, &summary, options).await;
    let warning = |error| format!("the cluster could not record this backup, and forgets it at a restart: {error}");
    warnings.extend(reported.err().map(warning));
    Ok(CreatedBackup { summary, warnings })
}

/// Writes a backup's summary, and returns its length. If our lock still exists after the write, every later `forget`
/// sees the summary. If the lock is lost, a `forget` may have deleted our packs, so the summary is removed again.
async fn write_summary(lock: &ArchiveLock<'_>, summary: &BackupSummary) -> Result<u64, Error> {
    let (archive, file) = (lock.archive(), summary_file(&summary.id));
    lock.confirm().await?;
    let length = archive.write(&file, summary).await?;
    if let Err(error) = lock.confirm().await {
        archive.store.delete(&file).await?;
        return Err(error);
    }
    Ok(length)
}

/// Refuses to begin an archive where one existed before. A vanished archive is more likely a disk that is not mounted,
/// or an attack, than a wish for a new one.
async fn require_first_use(archive: &BackupArchive, nodes: &ClusterNodes) -> Result<(), Error> {
    let (why, advice) = if archive.has_deleted_backups {
        (
            "its bucket has deleted versions of one",
            "find out who has deleted it; `holdfast restore` still reads it",
        )
    } else if remember(archive, nodes, true).await? {
        ("this cluster has made a backup there", "check that its disk is mounted")
    } else {
        return Ok(());
    };
    Err(failure(
        ErrorKind::Failed,
        format!("{} holds no archive, but {why}", archive.name),
        format!("{advice}. To begin a new archive there, add --new-archive"),
    ))
}

/// Registers the archive's location with the cluster, unless `dry_run`. Returns whether the cluster knew it before.
async fn remember(archive: &BackupArchive, nodes: &ClusterNodes, dry_run: bool) -> Result<bool, Error> {
    let request = RememberArchive {
        archive: archive.name.clone(),
        dry_run,
    };
    let known = nodes.ask(ANSWER_TIMEOUT, async |node| {
        match node.remember_archive(&request).await {
            // A node of release 0.3.0 lacks this route, so this checks whether one of its last backups went to this
            // archive.
            Err(error) if error.has_code("no_such_resource") => {
                let status = node.last_backup().await?;
                Ok((status.last.iter().chain(&status.last_whole)).any(|last| last.archive == archive.name))
            }
            answer => Ok(answer?.was_known),
        }
    });
    known.await
}

async fn read_settings(nodes: &ClusterNodes) -> Result<RestAnswer<BackupSettings>, Error> {
    let settings = nodes.ask_for_whole(
        async |node| node.backup_settings().await,
        |settings| settings.gaps.is_empty(),
    );
    settings.await
}

/// The gap for rows that members have set aside. No listing shows them, although they may be acknowledged (rule U3).
async fn unsalvaged_rows(nodes: &ClusterNodes) -> Option<String> {
    match nodes.ask(ANSWER_TIMEOUT, async |node| node.cluster().await).await {
        Ok(cluster) => {
            let finding = cluster.findings.iter().find(|finding| finding.kind == "unsalvaged")?;
            Some(format!(
                "writes may be missing. {}",
                finding.message.trim_end_matches('.')
            ))
        }
        Err(error) => Some(format!(
            "the status cannot say whether old records wait for a salvage: {error}"
        )),
    }
}

fn chosen_buckets<'a>(settings: &'a BackupSettings, options: &BackupOptions) -> Result<Vec<&'a BackupBucket>, Error> {
    let exists = |name: &&String| settings.buckets.iter().any(|bucket| bucket.name == **name);
    if let Some(name) = options.buckets.iter().find(|name| !exists(name)) {
        let message = format!("the bucket {name} does not exist");
        return Err(failure(ErrorKind::NotFound, message, "`holdfast ls` lists the buckets"));
    }
    let is_chosen = |bucket: &&BackupBucket| options.buckets.is_empty() || options.buckets.contains(&bucket.name);
    Ok(settings.buckets.iter().filter(is_chosen).collect())
}

/// Refuses an archive whose last backup is of another cluster. Without this, the backups of an empty test cluster could
/// become the latest, and `forget` would delete the real ones.
fn require_same_cluster(
    archive: &BackupArchive,
    last: Option<&BackupSummary>,
    settings: &BackupSettings,
) -> Result<(), Error> {
    match last {
        Some(last) if last.cluster_id != settings.cluster_id => Err(failure(
            ErrorKind::Failed,
            format!("the last backup in {} is of another cluster", archive.name),
            "check the endpoint, and give each cluster its own archive; if this one replaces the other, add --new-cluster",
        )),
        _ => Ok(()),
    }
}

fn empty_summary(settings: &BackupSettings, options: &BackupOptions) -> BackupSummary {
    let time = amz_date(settings.now_ms / 1_000).replace(['T', 'Z'], "-");
    BackupSummary {
        id: format!("{time}{}", &random_id()[..12]),
        cluster_id: settings.cluster_id.clone(),
        began_ms: settings.now_ms,
        ended_ms: settings.now_ms,
        is_partial: !options.buckets.is_empty(),
        // Keeps the gaps of the first read of the cluster's settings even if the final read has none, because the first
        // decides which buckets are saved.
        gaps: settings.gaps.clone(),
        ..BackupSummary::default()
    }
}

/// Puts the settings that were read after the versions into the summary, because a version may need an encryption key
/// or versioning that was added during the backup.
fn update_settings(summary: &mut BackupSummary, settings: BackupSettings) {
    summary.access = settings.access;
    summary.gaps.retain(|gap| !settings.gaps.contains(gap));
    summary.gaps.extend(settings.gaps);
    for SavedBucket {
        name,
        definition,
        encryption_keys,
        ..
    } in &mut summary.buckets
    {
        for id in encryption_keys
            .iter()
            .filter(|id| !has_encryption_key(&summary.access, id))
        {
            summary
                .gaps
                .push(format!("{name}: its encryption key {id} was deleted during the backup"));
        }
        let Some(now) = settings.buckets.iter().find(|bucket| bucket.name == *name) else {
            continue;
        };
        if now.definition["created_ms"] != definition["created_ms"] {
            summary
                .gaps
                .push(format!("{name}: it was deleted and created again during the backup"));
        }
        *definition = now.definition.clone();
    }
}

/// Reports the finished backup to the cluster. A backup of chosen buckets only registers its archive, because a report
/// would silence the warning that the other buckets lack a backup.
async fn report(
    archive: &BackupArchive,
    nodes: &ClusterNodes,
    summary: &BackupSummary,
    options: &BackupOptions,
) -> Result<(), Error> {
    if summary.is_partial {
        return remember(archive, nodes, false).await.map(drop);
    }
    let report = BackupReport {
        archive: archive.name.clone(),
        began_ms: summary.began_ms,
        is_whole: summary.is_whole(),
        versions: summary.versions(),
        bytes: summary.bytes(),
        age_s_max: options.age_s_max,
    };
    // Asks each node only once if it answers `unavailable`, because a cluster without a write quorum, such as half of a
    // machine, would refuse every retry.
    let reported = nodes.ask_for_whole(
        async |node| match node.report_backup(&report).await {
            Err(error) if error.has_code("unavailable") => Ok(Some(error)),
            answer => answer.map(|_| None),
        },
        Option::is_none,
    );
    reported.await?.map_or(Ok(()), Err)
}
