//! What the operator of the origin does: it sets the rules, changes the versioning, orders passes, and reads the status.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::lock::{DefaultRetention, RetentionMode, RetentionPeriod};
use holdfast_objects::buckets::versioning::{VersioningChange, change_versioning};
use holdfast_objects::features::replication::rules::{change_replication, order_pass};
use holdfast_objects::features::replication::status::{self, ReplicationReport};
use holdfast_s3::configuration::replication::REPLICATION;

use super::history::ReplicatedPair;
use super::plan::BUCKET;
use crate::objects::{bucket, operator, root, set_lifecycle};

pub(super) const REMOTE: &str = "offsite";
const KEEP_VERSIONS: &str = "<Rule><ID>keep</ID><Status>Enabled</Status><Filter></Filter>\
    <Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>\
    <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule>";

/// A status with nothing left to send. It says *up to date*, or names the keys that differ.
#[derive(Debug)]
pub(super) struct SettledStatus {
    /// The keys that the status reports, each with its reason.
    pub(super) reported: BTreeMap<String, String>,
    /// The order number of the last completed pass.
    pub(super) order: u64,
    /// The last pass may have missed writes, so the status does not claim that the target is up to date.
    pub(super) has_gaps: bool,
    pub(super) surplus: u64,
}

impl SettledStatus {
    /// The conditions are those of `holdfast replication status`.
    fn of(ReplicationReport { progress, queue, .. }: &ReplicationReport) -> Option<Self> {
        let last = progress.last_pass.as_ref()?;
        (queue.waiting == 0 && (progress.lag_ms(queue) == 0 || last.has_gaps) && progress.failure.is_none()).then(
            || Self {
                reported: progress
                    .differences(queue)
                    .chain(progress.problems().cloned())
                    .collect(),
                order: last.order,
                has_gaps: last.has_gaps,
                surplus: last.surplus.saturating_sub(last.pruned),
            },
        )
    }
}

impl ReplicatedPair {
    pub(super) async fn start_replication(&self) {
        self.pause(self.plan.rules_at_ms).await;
        let removals = if self.plan.sends_removals {
            "Enabled"
        } else {
            "Disabled"
        };
        let rules = format!(
            "<ReplicationConfiguration><Role>{REMOTE}</Role><Rule><Status>Enabled</Status>\
             <DeleteReplication><Status>{removals}</Status></DeleteReplication>\
             <Destination><Bucket>{BUCKET}</Bucket></Destination></Rule></ReplicationConfiguration>"
        );
        let set = self.origin.retry("set the rules", move |backend| async move {
            let (bucket, document) = (bucket(&backend, BUCKET).await?, REPLICATION.document_of(&rules)?);
            change_replication(&backend, &root(), &bucket, Some(&document)).await
        });
        set.await;
        self.sim.trace("the operator has set the rules");
        self.has_rules.store(true, Ordering::Relaxed);
        if self.plan.expires {
            let set = self.origin.retry("set the lifecycle", |backend| async move {
                set_lifecycle(&backend, BUCKET, KEEP_VERSIONS).await
            });
            set.await;
        }
    }

    pub(super) async fn change_versioning(&self) {
        let versioning = self.plan.later_versioning;
        if versioning != self.plan.first_versioning {
            self.pause(self.sim.rng().spread(1_000, 25_000)).await;
        }
        self.set_versioning(versioning).await;
    }

    pub(super) async fn set_versioning(&self, versioning: Versioning) {
        let retention = DefaultRetention {
            mode: RetentionMode::Governance,
            period: RetentionPeriod::Days(30),
        };
        let change = VersioningChange {
            enabled: versioning.has_versions().then_some(versioning.is_enabled()),
            locks: versioning == Versioning::Locked,
            default_retention: Some(self.plan.has_default_retention.then_some(retention)),
        };
        let changed = self.origin.retry("change the versioning", move |backend| async move {
            change_versioning(&backend, &bucket(&backend, BUCKET).await?, change).await
        });
        changed.await;
        self.sim
            .trace(format_args!("the operator has set the versioning to {versioning:?}"));
    }

    pub(super) async fn await_first_pass(&self) {
        let ended = self.origin.retry("finish its first pass", |backend| async move {
            let report = status::all(&backend, operator())
                .await
                .ok()
                .and_then(|mut reports| reports.pop());
            report
                .and_then(|report| report.progress.last_pass)
                .ok_or("the pass is still running")
        });
        ended.await;
    }

    /// Returns the number of the order.
    pub(super) async fn order_pass(&self, prunes: bool) -> u64 {
        self.sim.trace(format_args!(
            "the operator orders a {}",
            if prunes { "prune" } else { "sync" }
        ));
        self.has_prune_order.fetch_or(prunes, Ordering::Relaxed);
        let prune_max = if prunes { 1_000 } else { 0 };
        let ordered = self.origin.retry("order a pass", move |backend| async move {
            order_pass(&backend, operator(), BUCKET, prune_max).await
        });
        ordered.await
    }

    /// Returns the status if it is settled, and otherwise a description of it.
    pub(super) async fn settled_status(&self) -> Result<SettledStatus, String> {
        let node = self.origin.random_node();
        let asked = self.origin.call(node, |backend| async move {
            let report = status::all(&backend, operator())
                .await
                .map_err(|error| format!("{error:?}"))?
                .pop();
            let report = report.ok_or_else(|| "the bucket is not replicated".to_owned())?;
            SettledStatus::of(&report).ok_or_else(|| format!("{:?} {:?}", report.queue, report.progress))
        });
        let status = asked.await.unwrap_or_else(|error| Err(format!("{error:?}")));
        self.sim.trace(format_args!("the status at node {node}: {status:?}"));
        status
    }
}
