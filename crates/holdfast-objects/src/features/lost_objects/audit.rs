//! Walks all versions of all objects for a repair or a job, and sums up the verdicts (rule U1). A scrub reads only what a
//! disk has, and a comparison finds only what some member has, so neither notices what all members lack.
//!
//! **Weak**: one node lists all keys, and a restart of that node ends the audit.

use std::collections::BTreeSet;

use holdfast_core::types::bucket::{Bucket, BucketState};
use holdfast_core::types::ids::{ObjectKey, VersionId};
use holdfast_core::types::repair::NAMED_MAX;
use holdfast_node::clock::unix_ms;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use tracing::{info, warn};

use super::check::{Check, Verdict, WITHOUT_BODY};
use super::walk::is_of_clients;
use super::{CheckDepth, CheckPosition, LostKey, LostObjects};
use crate::error::{BackendResult, OperationError};
use crate::server::Operator;
use crate::storage::listing::{VersionPosition, VersionQuery, page_of_versions};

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

    /// Marks what is lost among the keys that a repair could not heal, on a node that leaves the audit to another one.
    pub async fn audit_unhealed(&self, _: Operator, damaged: &[ObjectKey]) {
        if damaged.len() >= NAMED_MAX {
            self.audit(None, damaged).await;
        } else if !damaged.is_empty()
            && let Err(error) = self.check_keys(damaged).await.and(self.recount().await)
        {
            warn!("not all objects could be checked for lost data: {error}");
        }
    }

    /// Checks all objects for lost data. Those in `damaged` are read whole, as a scrub could not repair a copy of them.
    /// If that list is full, any object may be missing from it, so all are read whole.
    pub(crate) async fn audit(&self, repair: Option<u64>, damaged: &[ObjectKey]) -> AuditReport {
        let mut audit = Audit {
            lost: self,
            repair,
            report: AuditReport::default(),
            first_error: None,
        };
        // The walk reports again whatever keeps these keys from being checked.
        let _ = self.check_keys(damaged).await;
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

    /// Marks the lost versions of keys with a damaged copy. A walk can miss them: the damage may stop the listing, or
    /// the homes that list may lack the key.
    async fn check_keys(&self, damaged: &[ObjectKey]) -> BackendResult<()> {
        let (registry, mut result) = (self.client.registry(), Ok(()));
        for of in damaged {
            let bucket = registry.bucket_by_id(of.bucket);
            if let Some(bucket) = bucket.filter(|bucket| is_of_clients(bucket) && bucket.state != BucketState::Deleted)
            {
                result = result.and(self.check_key(bucket, &of.key).await);
            }
        }
        result
    }

    async fn check_key(&self, bucket: &Bucket, key: &str) -> BackendResult<()> {
        let mut versions = BTreeSet::from([VersionId::NULL]);
        let mut next = bucket.settings.versioning.has_versions().then(VersionPosition::default);
        while let Some(after) = next {
            let query = VersionQuery {
                prefix: key,
                delimiter: "",
                after,
                count_max: PAGE_ENTRIES_MAX,
            };
            let page = page_of_versions(&self.client, bucket, query).await?.of_key(key);
            versions.extend(page.versions().map(|listed| listed.version));
            next = page.next;
        }
        let check = Check {
            depth: CheckDepth::Whole,
            suspect: Some(WITHOUT_BODY),
            listed: None,
        };
        for version in versions {
            let object = LostKey::of(bucket, key, version);
            if let Verdict::Lost(span) = self.judge(bucket, &object, check).await {
                self.mark(&object, span).await?;
            }
        }
        Ok(())
    }
}

impl Audit<'_> {
    async fn check_buckets(&mut self, damaged: &[ObjectKey]) -> BackendResult<()> {
        let depth = |bucket: &Bucket, key: &str| {
            let is_named = |of: &ObjectKey| of.bucket == bucket.settings.id && of.key == key;
            if damaged.len() >= NAMED_MAX || damaged.iter().any(is_named) {
                CheckDepth::Whole
            } else {
                CheckDepth::FirstByte
            }
        };
        let (buckets, mut next) = (self.lost.client.buckets().await?, Some(CheckPosition::default()));
        while let Some(from) = next {
            let page = self.lost.walk_page(&buckets, from, &depth).await;
            self.report.checked += page.checked.saturating_sub(page.unchecked.len() as u64);
            self.report.lost += page.lost.len() as u64;
            page.lost.into_iter().for_each(|object| self.name(object));
            page.errors.into_iter().for_each(|error| self.note_failure(Err(error)));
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
