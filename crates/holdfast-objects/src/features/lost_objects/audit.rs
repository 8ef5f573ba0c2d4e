//! Checks all versions of all objects for lost chunks. A scrub reads only what a disk has, and a comparison finds only
//! what some member has, so neither notices a chunk that all members lack.
//!
//! **Weak**: one node lists all keys, and a restart of that node ends the audit.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::content::BodyForm;
use holdfast_core::types::ids::ObjectKey;
use holdfast_core::types::repair::NAMED_MAX;
use holdfast_node::clock::unix_ms;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use tracing::{info, warn};

use super::{CheckDepth, LostKey, LostObjects};
use crate::error::{BackendResult, OperationError};
use crate::server::Operator;
use crate::storage::listing::{VersionPage, VersionPosition, VersionQuery, page_of_versions};

pub(super) const OBJECTS_AT_ONCE: usize = 8;

#[derive(Clone, Default, Debug)]
pub struct AuditReport {
    /// When the audit for lost objects ended, or `None` while it runs.
    pub ended_ms: Option<u64>,
    pub checked: u64,
    /// Objects, or remainders of buckets, that could not be checked.
    pub unchecked: u64,
    pub lost: u64,
    /// The first [`NAMED_MAX`] lost objects.
    pub lost_keys: BTreeSet<LostKey>,
}

/// One check of all objects in the cluster for lost data.
struct Audit<'a> {
    lost: &'a LostObjects,
    /// The number of the repair under which the audit's progress is shown, if any.
    repair: Option<u64>,
    report: AuditReport,
    first_error: Option<OperationError>,
}

impl LostObjects {
    /// The report of the lost-object audit that belongs to the given repair, if that repair has one.
    pub fn audit_of(&self, _: Operator, repair: u64) -> Option<AuditReport> {
        let known = self.of_repair.lock().clone();
        known.filter(|(number, _)| *number == repair).map(|(_, report)| report)
    }

    /// Schedules a lost-object audit for a repair. Returns false if the repair has one already.
    pub fn plan_audit(&self, _: Operator, repair: u64) -> bool {
        let mut known = self.of_repair.lock();
        let is_new = known.as_ref().is_none_or(|(number, _)| *number != repair);
        if is_new {
            *known = Some((repair, AuditReport::default()));
        }
        is_new
    }

    /// Runs the audit that [`Self::plan_audit`] has given a repair.
    pub async fn audit_repair(&self, _: Operator, repair: u64, damaged: &[ObjectKey]) {
        self.audit(Some(repair), damaged).await;
    }

    /// Checks all objects for lost data. Those in `damaged` are read whole, as a scrub could not repair a copy of them.
    pub(crate) async fn audit(&self, repair: Option<u64>, damaged: &[ObjectKey]) -> AuditReport {
        let mut audit = Audit {
            lost: self,
            repair,
            report: AuditReport::default(),
            first_error: None,
        };
        let walked = audit.check_buckets(damaged).await;
        audit.note_failure(walked);
        let merged = audit.merge_marks().await;
        audit.note_failure(merged);
        audit.report.ended_ms = Some(unix_ms());
        audit.publish();
        let AuditReport {
            checked,
            unchecked,
            lost,
            ..
        } = audit.report;
        match &audit.first_error {
            Some(error) => warn!(
                checked,
                unchecked, lost, "not all objects could be checked for lost data: {error}"
            ),
            None => info!(checked, lost, "all objects were checked for lost data"),
        }
        audit.report
    }

    /// The versions that can be lost: those with chunks, or with a master key that was given up. Inline bodies are
    /// stored with their records, so they cannot be lost alone.
    pub(super) async fn versions_to_check(&self, bucket: &Bucket, page: &VersionPage) -> Vec<LostKey> {
        let mut versions = Vec::new();
        for (key, record) in page.records() {
            for sibling in record.siblings() {
                if matches!(sibling.content.body, BodyForm::Manifest { .. })
                    || self.keyring.has_given_up(&sibling.content.headers).await == Ok(true)
                {
                    versions.push(LostKey::of(bucket, key, record.version()));
                    break;
                }
            }
        }
        versions
    }

    /// Checks an object, and marks it if it is lost. Returns whether it is lost, and any error of checking or marking.
    async fn check_and_mark(&self, bucket: &Bucket, object: &LostKey, depth: CheckDepth) -> (bool, BackendResult<()>) {
        match self.find_loss(bucket, object, None, depth).await {
            Ok(Some(span)) => (true, self.mark(object, span).await),
            Ok(None) => (false, Ok(())),
            Err(fault) => (false, Err(fault.into())),
        }
    }
}

impl Audit<'_> {
    async fn check_buckets(&mut self, damaged: &[ObjectKey]) -> BackendResult<()> {
        for bucket in self.lost.client.buckets().await? {
            // Skips the cluster's own buckets, which have no chunks. No client's bucket can begin with an underscore.
            if !bucket.name.starts_with('_') {
                let walked = self.check_bucket(&bucket, damaged).await;
                self.note_failure(walked);
            }
        }
        Ok(())
    }

    async fn check_bucket(&mut self, bucket: &Bucket, damaged: &[ObjectKey]) -> BackendResult<()> {
        let (lost, mut next) = (self.lost, Some(VersionPosition::default()));
        while let Some(after) = next {
            let query = VersionQuery {
                prefix: "",
                delimiter: "",
                after,
                count_max: PAGE_ENTRIES_MAX,
            };
            let page = page_of_versions(&lost.client, bucket, query).await?;
            self.report.checked += page.versions().filter(|version| !version.is_marker).count() as u64;
            for objects in lost.versions_to_check(bucket, &page).await.chunks(OBJECTS_AT_ONCE) {
                let mut checks = Vec::new();
                for object in objects {
                    let is_damaged = damaged
                        .iter()
                        .any(|of| of.bucket == bucket.settings.id && of.key == object.key);
                    let depth = if is_damaged {
                        CheckDepth::Whole
                    } else {
                        CheckDepth::FirstByte
                    };
                    checks.push(lost.check_and_mark(bucket, object, depth));
                }
                for (object, (is_lost, result)) in objects.iter().zip(join_all(checks).await) {
                    self.report.checked = self.report.checked.saturating_sub((result.is_err() && !is_lost).into());
                    self.note_failure(result);
                    if is_lost {
                        self.report.lost += 1;
                        self.name(object.clone());
                    }
                }
            }
            self.publish();
            next = page.next;
        }
        Ok(())
    }

    /// Adds the objects already marked as lost, which include damaged chunks and losses that the audit cannot confirm.
    async fn merge_marks(&mut self) -> BackendResult<()> {
        self.report.lost = self.report.lost.max(self.lost.review_marks().await?);
        for mark in self.lost.marks_after("").await?.0 {
            self.name(mark.object);
        }
        Ok(())
    }

    fn name(&mut self, object: LostKey) {
        self.report.lost_keys.insert(object);
        if self.report.lost_keys.len() > NAMED_MAX {
            self.report.lost_keys.pop_last();
        }
    }

    fn note_failure(&mut self, result: BackendResult<()>) {
        if let Err(error) = result {
            self.report.unchecked += 1;
            self.first_error.get_or_insert(error);
        }
    }

    fn publish(&self) {
        if let Some((number, shown)) = &mut *self.lost.of_repair.lock()
            && Some(*number) == self.repair
        {
            shown.clone_from(&self.report);
        }
    }
}
