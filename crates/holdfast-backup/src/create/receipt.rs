//! Gathers and writes a backup's receipt: a separate file for the fields that release 0.3.0 would refuse in a summary.

use std::collections::HashSet;

use holdfast_client::Error;

use crate::archive::{BackupArchive, receipt_file, summary_file};
use crate::format::{BACKUPS, BackupReceipt, BackupSummary, LISTS, NO_CODE, SavedAudit, SavedCode};
use crate::nodes::{ANSWER_TIMEOUT, ClusterNodes};

impl BackupReceipt {
    /// Reads the erasure codes and the options of the audit log.
    pub(super) async fn read_settings(&mut self, nodes: &ClusterNodes) -> Result<(), Error> {
        let layout = nodes.ask(ANSWER_TIMEOUT, async |node| node.layout_status().await);
        let layout = layout.await?.into_typed();
        self.default_code = Some(layout.default_erasure).filter(|code| code != NO_CODE);
        for bucket in layout.buckets {
            let (code, is_default) = (bucket.erasure, bucket.erasure_is_default);
            if code != NO_CODE || !is_default {
                self.codes.insert(bucket.name, SavedCode { code, is_default });
            }
        }
        let audit = nodes.ask(ANSWER_TIMEOUT, async |node| node.audit_status().await);
        let audit = audit.await?.into_typed();
        self.audit = audit.enabled.then_some(SavedAudit {
            reads: audit.options.reads,
            keep_days: audit.options.keep_days,
            bucket: audit.options.bucket,
            prefix: audit.options.prefix,
            webhook: audit.options.webhook,
        });
        Ok(())
    }

    /// Completes and writes the receipt of a backup. The caller holds the archive's lock, and has written `summary`.
    /// `earlier` are all other backups.
    pub(super) async fn write(
        mut self,
        archive: &BackupArchive,
        summary: &BackupSummary,
        earlier: &[BackupSummary],
    ) -> Result<(), Error> {
        let misdated = earlier.iter().filter(|other| other.began_ms >= summary.began_ms);
        self.follows = misdated.map(|other| other.id.clone()).collect();
        let all = || earlier.iter().chain([summary]);
        // Records unreferenced lists as leftovers only if a second listing shows exactly the known summaries. Any other
        // listing may hide the backup that owns a list.
        let listed = HashSet::<String>::from_iter(archive.files(BACKUPS).await?);
        if listed == all().map(|backup| summary_file(&backup.id)).collect() {
            let named: HashSet<&String> = all().flat_map(BackupSummary::lists).map(|list| &list.file).collect();
            self.leftovers = archive.files(LISTS).await?;
            self.leftovers.retain(|file| !named.contains(file));
        }
        let file = receipt_file(&summary.id);
        if self == Self::default() {
            return archive.store.put(&file, Vec::new().into()).await;
        }
        archive.write(&file, &self).await.map(drop)
    }
}
