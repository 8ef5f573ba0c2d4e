//! Restores a backup: adds keys and roles, then creates, fills and opens each bucket (rule M9).
//!
//! **Invariant**: a bucket is opened to clients only if all its versions are stored. The cluster knows how far a restore
//! has come, so the archive is only read, and the same command continues on any machine.

mod bucket;
mod namesakes;
mod request;
mod settings;

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_client::types::backups::{FinishRestore, RestoreAccess, RestoredAccess, RestoredBucket, StartRestore};
use holdfast_client::{Error, ErrorKind};
use holdfast_s3::encoding::time::iso_date;

use crate::archive::{BackupArchive, BackupCatalog};
use crate::error::failure;
use crate::format::{BackupSummary, SavedBucket, names_key};
use crate::nodes::{ANSWER_TIMEOUT, ClusterNodes};
use crate::progress::WorkProgress;
pub use bucket::UnrestoredVersions;
pub use namesakes::NamesakeWarnings;

/// The timeout for restoring keys and roles. Each key is a change of the registry, so thousands take minutes.
const ACCESS_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Which backup to restore. Without an id, it is the last one that has ended by `at_ms` and has the buckets.
#[derive(Default, Debug)]
pub struct BackupChoice {
    pub id: Option<String>,
    pub at_ms: Option<u64>,
    /// The buckets to restore. An empty list means everything.
    pub buckets: Vec<String>,
}

impl BackupChoice {
    pub fn among<'a>(&self, catalog: &'a BackupCatalog) -> Result<&'a BackupSummary, Error> {
        let fitting = (self.candidates(catalog)).filter(|it| self.buckets.iter().all(|name| it.bucket(name).is_some()));
        // For a full restore, prefers a backup of all buckets to one of chosen buckets. Among equals, this picks the
        // latest.
        let found = fitting.max_by_key(|backup| !backup.is_partial || !self.buckets.is_empty());
        found.ok_or_else(|| {
            let mut message = "the archive has no readable backup".to_owned();
            message.extend(self.id.iter().map(|id| format!(" {id}")));
            message.extend((!self.buckets.is_empty()).then(|| format!(" of {}", self.buckets.join(" and "))));
            message.extend(self.at_ms.map(|at_ms| format!(" that ended by {}", iso_date(at_ms))));
            failure(ErrorKind::NotFound, message, "`holdfast backup list` shows what it has, and with --include-deleted what a versioned bucket still keeps")
        })
    }

    /// Warns of the backups that the operator may have meant instead of the chosen one, for some bucket.
    pub fn passed_over(&self, catalog: &BackupCatalog, chosen: &BackupSummary) -> Vec<String> {
        let (mut warnings, mut is_newer) = (BTreeMap::new(), false);
        let (is_for_all, mut namesakes) = (self.buckets.is_empty(), BTreeMap::new());
        for backup in self.candidates(catalog) {
            for bucket in (backup.buckets.iter()).filter(|bucket| is_for_all || self.buckets.contains(&bucket.name)) {
                let (name, restored) = (&bucket.name, chosen.bucket(&bucket.name));
                let command = format!("`--backup {} --bucket {name} --as NEW`", backup.id);
                if is_newer || (restored.is_none() && chosen.is_partial) {
                    let warning = format!("this does not restore the last backup of {name}; {command} does");
                    warnings.insert(name, warning);
                } else if !is_for_all && restored.is_some_and(|it| it.identity() != bucket.identity()) {
                    let warning = format!("an earlier bucket was also named {name}; {command} restores that one");
                    namesakes.insert(name, warning);
                }
            }
            is_newer |= backup.id == chosen.id;
        }
        warnings.into_values().chain(namesakes.into_values()).collect()
    }

    /// The backups that match the chosen id and time, oldest first.
    fn candidates<'a>(&self, catalog: &'a BackupCatalog) -> impl Iterator<Item = &'a BackupSummary> {
        catalog.backups.iter().filter(|backup| {
            self.id.as_ref().is_none_or(|id| *id == backup.id)
                && self.at_ms.is_none_or(|at_ms| backup.ended_ms <= at_ms)
        })
    }
}

/// The restore of one backup into one cluster. Each step is safe to repeat.
pub struct BackupRestore<'a> {
    pub archive: &'a BackupArchive,
    pub nodes: &'a ClusterNodes,
    pub backup: &'a BackupSummary,
    pub progress: &'a WorkProgress,
}

/// A bucket of the backup, and the name that it gets.
#[derive(Clone, Copy)]
pub struct RestoreTarget<'a> {
    pub saved: &'a SavedBucket,
    pub name: &'a str,
}

impl BackupRestore<'_> {
    /// Restores all keys, roles and other access settings or, with `only_for`, only the encryption keys that those
    /// buckets need.
    pub async fn add_access(
        &self,
        only_for: Option<&[RestoreTarget<'_>]>,
        dry_run: bool,
    ) -> Result<RestoredAccess, Error> {
        let mut access = self.backup.access.clone();
        if let (Some(targets), Some(keys)) = (only_for, access["encryption_keys"].as_object_mut()) {
            keys.retain(|name, _| targets.iter().any(|target| uses_key(target.saved, name)));
        }
        let request = RestoreAccess {
            access,
            only_encryption_keys: only_for.is_some(),
            dry_run,
        };
        // Sends a quick request first, so that the long timeout is not spent on a node that hangs from the start.
        (self.nodes.ask(ANSWER_TIMEOUT, async |node| node.last_backup().await)).await?;
        let answer = (self.nodes).ask(ACCESS_TIMEOUT, async |node| node.restore_access(&request).await);
        let mut outcome = answer.await?.into_typed();
        if only_for.is_none() {
            self.add_cluster_settings(&mut outcome, dry_run).await;
        }
        Ok(outcome)
    }

    /// Starts a bucket's restore by creating the bucket, or finds the restore already begun or finished. In a finished
    /// one, it turns on the configurations in `activate`.
    pub async fn start(
        &self,
        target: RestoreTarget<'_>,
        activate: &[String],
        dry_run: bool,
    ) -> Result<RestoredBucket, Error> {
        let request = StartRestore {
            source: format!("{}/{}", self.backup.id, target.saved.name),
            definition: target.saved.definition.clone(),
            activate: activate.to_vec(),
            dry_run,
        };
        let answer = (self.nodes).ask(ANSWER_TIMEOUT, async |node| {
            node.start_restore(target.name, &request).await
        });
        Ok(answer.await?.into_typed())
    }

    /// Sets the expected totals of the progress to the versions and bytes of these buckets.
    pub fn expect(&self, targets: &[RestoreTarget<'_>]) {
        self.progress.update(|counts| {
            counts.expected_versions = targets.iter().map(|target| target.saved.versions).sum();
            counts.expected_bytes = targets.iter().map(|target| target.saved.bytes).sum();
        });
    }

    /// Stores the versions of a bucket whose restore has been started, and opens it to clients unless some are missing.
    pub async fn fill(
        &self,
        target: RestoreTarget<'_>,
        is_continued: bool,
    ) -> Result<Result<RestoredBucket, UnrestoredVersions>, Error> {
        self.progress
            .update(|counts| target.name.clone_into(&mut counts.bucket));
        let filler = request::VersionSender {
            archive: self.archive,
            nodes: self.nodes,
            progress: self.progress,
            bucket: target.name,
            is_continued,
        };
        let missing = bucket::fill(&filler, &target.saved.lists).await?;
        if missing.count > 0 {
            return Ok(Err(missing));
        }
        finish(self.nodes, target.name, false).await.map(Ok)
    }
}

/// Gives up a bucket's restore, and opens the bucket to clients although versions are missing.
pub async fn abandon(nodes: &ClusterNodes, bucket: &str) -> Result<RestoredBucket, Error> {
    finish(nodes, bucket, true).await
}

async fn finish(nodes: &ClusterNodes, bucket: &str, abandon: bool) -> Result<RestoredBucket, Error> {
    let request = FinishRestore { abandon };
    let answer = nodes.ask(ANSWER_TIMEOUT, async |node| node.finish_restore(bucket, &request).await);
    Ok(answer.await?.into_typed())
}

fn uses_key(bucket: &SavedBucket, name: &str) -> bool {
    let default = bucket.definition["configurations"]["encryption"].as_str();
    bucket.encryption_keys.iter().any(|id| names_key(id, name))
        || default.is_some_and(|xml| xml.contains(&format!("{name}<")))
}
