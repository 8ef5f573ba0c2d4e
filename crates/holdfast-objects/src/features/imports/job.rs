//! Runs the passes of imports, on one node for each bucket, and verifies a bucket before its import ends (rules M4, M7).
//!
//! The progress is saved every second. The node that takes a bucket over continues from there.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use holdfast_core::registry::{Registry, bucket_setting_name};
use holdfast_core::types::bucket::{Bucket, Versioning};
use holdfast_core::types::import::ImportState;
use holdfast_core::types::planted::Planted;
use holdfast_node::clock::unix_ms;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{info, warn};

use super::IMPORT_STALLED;
use super::activity::RunningImport;
use super::admin::{fence, unsettled};
use super::pass::ImportPass;
use super::source::{ImportError, ImportResult, Source, require_rights, set_has_versions, versioning_at};
use super::state::{Amount, HELD_DELETIONS_MIN, ImportOrders, ImportProgress, ORDERS_SETTING, PassFindings, Verdict};
use crate::backend::Backend;
use crate::features::FeatureState;
use crate::features::remotes::source_of;
use crate::jobs::{Job, await_registry, is_mine};

const POLL: Duration = Duration::from_millis(250);
const SAVE_EVERY: Duration = Duration::from_secs(1);
/// The shortest pause between import passes. Within its bounds, the pause is three times the last pass's duration.
const REST_MIN: Duration = Duration::from_secs(5);
const REST_MAX: Duration = Duration::from_secs(3_600);
/// The pause between passes grows by this for each import on the node, to limit the rate of listings at the source.
const REST_FOR_EACH_IMPORT: Duration = Duration::from_millis(250);
/// An import whose failure lasts this long is shown as stalled in the cluster's status.
const STALLED_AFTER: Duration = Duration::from_secs(60);
/// The verification of an import gives up after this many passes that found changes.
const UNEQUAL_PASSES_MAX: u32 = 4;
/// In the estimate of an import's remaining time, each version costs as much as this many bytes.
const VERSION_COST_BYTES: u64 = 128 << 10;

pub(crate) struct Imports(pub(crate) Arc<Backend>);

#[derive(Clone)]
pub(crate) struct ImportPlan {
    bucket: Arc<Bucket>,
    orders: ImportOrders,
}

/// An import pass restarts when the operator's options or the bucket's fence change (rule M4), and on no other change.
impl PartialEq for ImportPlan {
    fn eq(&self, other: &Self) -> bool {
        let fence = |plan: &Self| (plan.bucket.settings.id, plan.bucket.versions.changed_in);
        fence(self) == fence(other) && self.orders == other.orders
    }
}

/// The import of one bucket, for as long as its options and fence stay the same and it is assigned to this node.
pub(crate) struct ImportRun {
    plan: ImportPlan,
    progress: Option<ImportProgress>,
    pass: Option<RunningPass>,
    /// The permit of the node's limit on concurrent passes. It is held while a pass runs.
    turn: Option<OwnedSemaphorePermit>,
    next_pass: Instant,
    failing_since: Option<Instant>,
    /// Why the last attempt to save the progress has failed.
    unsaved: Option<String>,
}

struct RunningPass {
    pass: ImportPass,
    /// The layout epoch in which a verification must begin and end, or `None` if the pass is no verification.
    verifies_in: Option<u64>,
    begun: Instant,
    cost_at_start: u64,
    /// When the import's transfer rate was last measured, and how many bytes had been read by then.
    measured: (Instant, u64),
}

fn plan_of(registry: &Registry, bucket: &Arc<Bucket>) -> Option<ImportPlan> {
    if !bucket.settings.is_importing() {
        return None;
    }
    let orders = registry.setting(&bucket_setting_name(bucket.settings.id, ORDERS_SETTING));
    let orders = ImportOrders::parse(orders.map(|text| &**text)).filter(|orders| !orders.paused)?;
    let bucket = Arc::clone(bucket);
    Some(ImportPlan { bucket, orders })
}

fn unit_name(bucket: &Bucket) -> String {
    format!("import {}", bucket.name)
}

impl Job for Imports {
    const NAME: &'static str = "import";
    const PAUSE_FACTOR: u32 = 0;

    type Plan = ImportPlan;
    type Checkpoint = ImportRun;

    fn units(&self) -> Vec<(String, ImportPlan)> {
        let registry = self.0.client.registry();
        let plans = registry.buckets().filter_map(|bucket| plan_of(&registry, bucket));
        plans.map(|plan| (unit_name(&plan.bucket), plan)).collect()
    }

    async fn await_units(&self) {
        await_registry(&self.0, |registry| {
            registry.buckets().any(|bucket| plan_of(registry, bucket).is_some())
        })
        .await;
    }

    fn poll_interval(&self) -> Duration {
        POLL
    }

    fn begin(&self, _: &str, plan: &ImportPlan, _: u64) -> ImportRun {
        ImportRun {
            plan: plan.clone(),
            progress: None,
            pass: None,
            turn: None,
            next_pass: Instant::now(),
            failing_since: None,
            unsaved: None,
        }
    }

    async fn step(&self, run: &mut ImportRun) -> ControlFlow<()> {
        if !self.is_current(&run.plan) {
            return ControlFlow::Break(());
        }
        if run.pass.is_none() {
            run.turn = None;
            let due = async {
                sleep_until(run.next_pass).await;
                Arc::clone(&FeatureState::of(&self.0).imports.passes)
                    .acquire_owned()
                    .await
                    .ok()
            };
            // The wait for the next import pass times out regularly, so that the job notices changed options.
            let Ok(turn) = timeout(SAVE_EVERY, due).await else {
                return ControlFlow::Continue(());
            };
            run.turn = turn;
        }
        let (backend, id) = (&self.0, run.plan.bucket.settings.id);
        let Some(mut progress) = run.progress.take() else {
            run.progress = ImportProgress::read(backend, id).await.ok();
            if run.progress.is_none() {
                run.next_pass = Instant::now() + SAVE_EVERY;
            }
            return ControlFlow::Continue(());
        };
        let failure = run.work(backend, &mut progress).await.unwrap_or_else(|error| {
            (run.pass, run.next_pass) = (None, Instant::now() + 2 * SAVE_EVERY);
            Some((error.to_string(), Instant::now()))
        });
        run.failing_since = failure.as_ref().map(|(_, since)| run.failing_since.unwrap_or(*since));
        let view = backend.server.view();
        let own = view.members.iter().find(|member| member.id == view.node);
        progress.node = own.map(|member| member.name.clone()).unwrap_or_default();
        (progress.updated_ms, progress.failure) = (unix_ms(), failure.map(|(why, _)| why));
        self.publish(&run.plan.bucket.name, Some(run.figures(&progress)));
        let mut unsaved = None;
        if self.is_current(&run.plan)
            && let Err(error) = progress.write(backend, id).await
        {
            unsaved = Some(ImportError::Cluster(error).to_string());
            // Retries the save soon, because an operator may be waiting for the verdict of the last pass.
            run.next_pass = run.next_pass.min(Instant::now() + SAVE_EVERY);
        }
        if run.unsaved != unsaved {
            run.unsaved = unsaved;
            self.publish(&run.plan.bucket.name, Some(run.figures(&progress)));
        }
        run.progress = Some(progress);
        ControlFlow::Continue(())
    }

    async fn finish(&self, run: ImportRun) -> u64 {
        self.publish(&run.plan.bucket.name, None);
        0
    }
}

impl Imports {
    fn is_current(&self, plan: &ImportPlan) -> bool {
        let registry = self.0.client.registry();
        let now = registry
            .bucket(&plan.bucket.name)
            .and_then(|bucket| plan_of(&registry, bucket));
        now.as_ref() == Some(plan) && is_mine(&self.0, &unit_name(&plan.bucket))
    }

    /// Shows an import in this node's metrics and conditions. Without `figures`, removes it from them.
    fn publish(&self, bucket: &str, figures: Option<RunningImport>) {
        let mut running = FeatureState::of(&self.0).imports.running.lock();
        let was_stalled = running.remove(bucket).is_some_and(|before| before.stalled.is_some());
        if let Some(cause) = figures
            .as_ref()
            .and_then(|now| now.stalled.as_ref())
            .filter(|_| !was_stalled)
        {
            warn!(bucket, cause, "an import is stalled; see `holdfast import status`");
        }
        running.extend(figures.map(|figures| (bucket.to_owned(), figures)));
        drop(running);
        update_condition(&self.0);
    }
}

/// Shows in the cluster's status why a command that this server runs cannot finish its imports. `None` withdraws that.
pub fn report_halt(backend: &Backend, cause: Option<String>) {
    *FeatureState::of(backend).imports.halt.lock() = cause;
    update_condition(backend);
}

fn update_condition(backend: &Backend) {
    let activity = &FeatureState::of(backend).imports;
    let running = activity.running.lock();
    let mut stalled = running
        .iter()
        .filter_map(|(name, import)| Some((name, import.stalled.as_ref()?)));
    let first = stalled.next().map(|(name, why)| format!("{name}: {why}"));
    let halt = activity.halt.lock().clone();
    match halt.or(first) {
        Some(detail) => backend
            .conditions
            .raise(IMPORT_STALLED, 1 + stalled.count() as u64, detail),
        None => backend.conditions.clear(IMPORT_STALLED),
    };
}

impl ImportRun {
    /// Begins an import pass, or runs it until the next save. Returns the failure that its tasks are retrying.
    async fn work(
        &mut self,
        backend: &Arc<Backend>,
        progress: &mut ImportProgress,
    ) -> ImportResult<Option<(String, Instant)>> {
        let mut running = match self.pass.take() {
            Some(running) => running,
            None => match self.begin_pass(backend, progress).await? {
                Some(running) => running,
                None => return Ok(None),
            },
        };
        let orders = &self.plan.orders;
        let is_over = running.pass.run_until(Instant::now() + SAVE_EVERY, progress).await?;
        if let Some(epoch) = running.verifies_in
            && let Some(why) = unsettled(backend, Some(epoch))
        {
            progress.position = None;
            return Err(waits_for_cluster(&why));
        }
        if !is_over {
            running.measure(progress);
            let failure = running.pass.context.failure.lock().clone();
            self.pass = Some(running);
            return Ok(failure);
        }
        let is_first = progress.passes == 0;
        let is_urgent = end_pass(progress, orders, running.verifies_in.is_some());
        if is_first {
            let Amount { versions, bytes } = progress.copied;
            info!(
                bucket = self.plan.bucket.name,
                versions, bytes, "the first pass of an import has ended"
            );
        }
        let imports = FeatureState::of(backend).imports.running.lock().len() as u32;
        let rest = (3 * running.begun.elapsed())
            .max(imports * REST_FOR_EACH_IMPORT)
            .clamp(REST_MIN, REST_MAX);
        self.next_pass = Instant::now() + if is_urgent { Duration::ZERO } else { rest };
        Ok(None)
    }

    /// Begins or resumes an import pass. Returns `None` if it had to set a new fence, which restarts the job.
    async fn begin_pass(
        &self,
        backend: &Arc<Backend>,
        progress: &mut ImportProgress,
    ) -> ImportResult<Option<RunningPass>> {
        let ImportPlan { bucket, orders } = &self.plan;
        follow_versioning(backend, bucket).await?;
        if progress.fence != orders.fence {
            (progress.fence, progress.unequal_passes, progress.verdict) = (orders.fence, 0, None);
            progress.position = None;
        }
        let is_permitted = std::mem::replace(&mut progress.permission, orders.permission) != orders.permission;
        if is_permitted && (1..=orders.deletions_allowed).contains(&progress.deletions_held) {
            progress.deletion_budget = std::mem::take(&mut progress.deletions_held);
            progress.position = None;
        }
        let verifies = progress.is_verifying(orders);
        if let Some(why) = unsettled(backend, None).filter(|_| verifies) {
            progress.position = None;
            return Err(waits_for_cluster(&why));
        }
        if progress.position.is_none() || progress.is_unsorted {
            if verifies
                && std::mem::replace(&mut progress.fence_used, bucket.versions.changed_in) == bucket.versions.changed_in
                && !backend.client.is_planted(Planted::ImportNotFenced)
            {
                progress.position = None;
                progress.write(backend, bucket.settings.id).await?;
                fence(backend, bucket, ImportState::Running).await?;
                return Ok(None);
            }
            if verifies {
                let source = source_of(&backend.client, bucket.settings.id)
                    .await?
                    .ok_or(ImportError::NoSource)?;
                require_rights(backend, &source, bucket.settings.versioning == Versioning::Locked).await?;
            }
            (progress.position, progress.running) = (Some(String::new()), PassFindings::default());
        }
        Ok(Some(RunningPass {
            pass: ImportPass::start(backend, bucket, orders, progress),
            verifies_in: verifies.then(|| backend.server.view().epoch),
            begun: Instant::now(),
            cost_at_start: cost(progress.running.listed),
            measured: (Instant::now(), 0),
        }))
    }

    fn figures(&self, progress: &ImportProgress) -> RunningImport {
        let (total, is_stalled) = (
            progress.total.unwrap_or_default(),
            self.failing_since.is_some_and(|since| since.elapsed() >= STALLED_AFTER),
        );
        let held = (progress.deletions_held > 0)
            .then(|| format!("{} versions are gone at the source", progress.deletions_held));
        RunningImport {
            versions_copied: progress.copied.versions,
            bytes_copied: progress.copied.bytes,
            versions_left: total.versions.saturating_sub(progress.done.versions),
            bytes_left: total.bytes.saturating_sub(progress.done.bytes),
            problems: progress.findings().problems.count,
            stalled: progress.failure.clone().filter(|_| is_stalled).or(held),
            unsaved: self.unsaved.clone(),
        }
    }
}

impl RunningPass {
    fn measure(&mut self, progress: &mut ImportProgress) {
        let now = (Instant::now(), self.pass.context.bytes_read.load(Ordering::Relaxed));
        let (then, bytes) = std::mem::replace(&mut self.measured, now);
        let rate = ((now.1 - bytes) as f64 / (now.0 - then).as_secs_f64()) as u64;
        progress.bytes_per_second = if bytes == 0 {
            rate
        } else {
            (3 * progress.bytes_per_second + rate) / 4
        };
        let (done, seconds) = (cost(progress.done), self.begun.elapsed().as_secs_f64());
        let gained = done.saturating_sub(self.cost_at_start);
        let left = progress
            .total
            .filter(|_| gained > 0)
            .map(|total| cost(total).saturating_sub(done));
        progress.seconds_left = left.map(|left| (seconds * left as f64 / gained as f64).ceil() as u64);
    }
}

const fn cost(amount: Amount) -> u64 {
    amount
        .bytes
        .saturating_add(amount.versions.saturating_mul(VERSION_COST_BYTES))
}

fn waits_for_cluster(why: &str) -> ImportError {
    ImportError::Unsupported(format!("the verification waits, because {why}"))
}

/// Notices a source that has turned versioning on since the import began, whose older versions would stay behind.
async fn follow_versioning(backend: &Backend, bucket: &Bucket) -> ImportResult<()> {
    if Source::of(backend, bucket).await?.has_versions {
        return Ok(());
    }
    let source = source_of(&backend.client, bucket.settings.id).await?;
    if !versioning_at(backend, &source.ok_or(ImportError::NoSource)?)
        .await?
        .has_versions()
    {
        return Ok(());
    }
    if bucket.settings.versioning.has_versions() {
        return Ok(set_has_versions(backend, bucket.settings.id, true).await?);
    }
    Err(ImportError::Unsupported(format!(
        "the source keeps versions now; run `holdfast bucket set {} --versioning`",
        bucket.name
    )))
}

/// Updates the progress and the verdict after a complete pass. Returns whether the next pass is due at once.
fn end_pass(progress: &mut ImportProgress, orders: &ImportOrders, verifies: bool) -> bool {
    let found = std::mem::take(&mut progress.running);
    let deferred = found.deferred_deletions;
    let is_held = deferred >= HELD_DELETIONS_MIN && 2 * deferred >= found.held;
    (progress.deletions_held, progress.deletion_budget) = if is_held { (deferred, 0) } else { (0, deferred) };
    (progress.passes, progress.position) = (progress.passes + 1, None);
    (progress.done, progress.total) = (found.listed, Some(found.listed));
    (progress.bytes_per_second, progress.seconds_left) = (0, None);
    let is_equal = found.changes == 0 && progress.deletion_budget == 0;
    match (verifies, is_equal, progress.verdict) {
        (true, true, _) => progress.verdict = Some(Verdict::Equal),
        (true, false, _) => {
            progress.unequal_passes += 1;
            progress.verdict = (progress.unequal_passes >= UNEQUAL_PASSES_MAX).then_some(Verdict::StillChanging);
        }
        (false, false, Some(Verdict::Equal)) => progress.verdict = Some(Verdict::StillChanging),
        (false, ..) => {}
    }
    // Start the next import pass at once only for newly postponed deletions, or a busy source would be listed nonstop.
    let has_deferred = progress.deletion_budget > 0 && progress.last.deferred_deletions == 0;
    progress.last = found;
    has_deferred || progress.is_verifying(orders)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_pass(progress: &mut ImportProgress, orders: &ImportOrders, [held, deferred_deletions, changes]: [u64; 3]) {
        progress.running = PassFindings {
            held,
            changes,
            deferred_deletions,
            ..PassFindings::default()
        };
        end_pass(progress, orders, progress.is_verifying(orders));
    }

    #[test]
    fn deleting_half_of_a_bucket_needs_an_operator() {
        for (held, deferred, is_held) in [(100, 49, false), (100, 50, true), (9, 9, false), (10, 10, true)] {
            let mut progress = ImportProgress::default();
            after_pass(&mut progress, &ImportOrders::default(), [held, deferred, 0]);
            let expected = if is_held { (deferred, 0) } else { (0, deferred) };
            assert_eq!((progress.deletions_held, progress.deletion_budget), expected);
        }
    }

    #[test]
    fn only_a_pass_without_changes_verifies_and_a_later_change_revokes_that() {
        let orders = ImportOrders {
            fence: 2,
            ..ImportOrders::default()
        };
        let mut progress = ImportProgress {
            fence: 2,
            ..ImportProgress::default()
        };
        for (found, verdict) in [
            ([5, 0, 1], None),
            ([5, 1, 0], None),
            ([5, 0, 0], Some(Verdict::Equal)),
            ([5, 0, 0], Some(Verdict::Equal)),
            ([5, 0, 1], Some(Verdict::StillChanging)),
            ([5, 0, 0], Some(Verdict::StillChanging)),
        ] {
            after_pass(&mut progress, &orders, found);
            assert_eq!(progress.verdict, verdict, "{found:?}");
        }
    }
}
