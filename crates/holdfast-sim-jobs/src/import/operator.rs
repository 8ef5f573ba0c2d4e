//! The operator, who begins, verifies and finishes an import as `holdfast import` does.

use holdfast_core::types::ids::BucketId;
use holdfast_objects::features::imports::{self, ImportChange, ImportPhase, ImportReport};
use holdfast_objects::features::remotes::BucketSource;

use super::bucket_import::{ADDED_LATE, BucketImport, KEYS};
use super::history::local_id;
use super::oracle::Stage;
use super::source::SourceWriter;
use crate::objects::{bucket, operator, root};

pub(super) const REMOTE: &str = "source";
pub(super) const ORDERED_DURING_PASS: &str = "ordered a verification in the middle of a pass";

impl BucketImport {
    pub(super) async fn start_import(&self) -> BucketId {
        let name = self.name;
        let started = self.site.retry("start an import", move |backend| async move {
            let source = BucketSource {
                remote: REMOTE.to_owned(),
                bucket: name.to_owned(),
            };
            imports::start(&backend, operator(), &root(), name, &source, false)
                .await
                .map(drop)
        });
        started.await;
        self.site
            .retry(
                "find the bucket",
                move |backend| async move { bucket(&backend, name).await },
            )
            .await
            .settings
            .id
    }

    /// Returns whether the order was acknowledged.
    pub(super) async fn order_verification(&self) -> bool {
        let name = self.name;
        let change = ImportChange {
            leave_out: self
                .keys
                .lock()
                .iter()
                .filter(|(_, history)| history.is_left_out)
                .map(|(key, _)| key.clone())
                .collect(),
            allow_deletions: true,
            verify: true,
            paused: None,
        };
        let ordered = self.site.call(self.site.random_node(), move |backend| async move {
            imports::change(&backend, operator(), name, &change).await.map(drop)
        });
        let ordered = ordered.await;
        self.trace("", format_args!("a verification is ordered: {ordered:?}"));
        matches!(ordered, Ok(Ok(())))
    }

    async fn report(&self) -> Option<ImportReport> {
        let all = self.site.call(self.site.random_node(), |backend| async move {
            imports::all(&backend, operator()).await
        });
        let all = all.await.ok()?.ok()?;
        all.into_iter().find(|report| report.bucket == self.name)
    }

    /// Holds up a pass at a slow key, adds an earlier key at the source, and orders another verification, which must
    /// not rely on what that pass has seen. Returns whether the order was acknowledged.
    async fn verify_during_pass(&self, source: &mut SourceWriter<'_>) -> bool {
        let set_slow_key = |key| self.store.with_bucket(self.name, |bucket| bucket.slow_key = key);
        set_slow_key(Some(*self.sim.rng().pick(&KEYS[1..])));
        let is_under_way = || async {
            let progress = self.report().await.map(|report| report.progress);
            progress.is_some_and(|it| (1..it.total.unwrap_or_default().versions).contains(&it.done.versions))
        };
        if self.sim.wait_until(12_000, is_under_way).await {
            self.sim.cover(ORDERED_DURING_PASS);
        }
        source.change(ADDED_LATE);
        let is_ordered = self.order_verification().await;
        set_slow_key(None);
        is_ordered
    }

    /// Verifies and finishes the import. Nothing writes to the source after the last order to verify.
    pub(super) async fn cut_over(&self, mut source: SourceWriter<'_>) {
        let (name, mut is_ordered, mut rng) = (self.name, false, self.sim.rng());
        let mut has_late_writer = rng.per_mille(600);
        loop {
            if !is_ordered && self.stage() == Stage::Running && rng.per_mille(500) {
                self.inject_stray_copy().await;
            }
            is_ordered = is_ordered || self.order_verification().await;
            self.sim.sleep_ms(if is_ordered { 500 } else { 2_000 }).await;
            let Some(report) = self.report().await else { continue };
            let (progress, problems) = (&report.progress, &report.progress.last.problems);
            self.trace(
                "",
                format_args!(
                    "{:?} after {} passes: {:?}, {problems:?}",
                    report.stage, progress.passes, progress.failure
                ),
            );
            match report.stage {
                ImportPhase::Verified if !is_ordered => {}
                ImportPhase::Verified if problems.count > 0 || progress.deletions_held > 0 => {
                    problems
                        .first
                        .iter()
                        .for_each(|(key, why)| self.leave_out_if_locked(key, why));
                    is_ordered = false;
                }
                ImportPhase::Verified if has_late_writer => {
                    has_late_writer = false;
                    is_ordered = self.verify_during_pass(&mut source).await;
                }
                ImportPhase::Verified | ImportPhase::Finished => {
                    *self.stage.lock() = Stage::Ending;
                    let finished = self.site.call(self.site.random_node(), move |backend| async move {
                        imports::finish(&backend, operator(), name, true, false).await.is_ok()
                    });
                    if matches!(finished.await, Ok(true)) {
                        if report.stage == ImportPhase::Verified && progress.last.left_out == 0 {
                            self.keys
                                .lock()
                                .values_mut()
                                .for_each(|history| history.is_left_out = false);
                        }
                        *self.stage.lock() = Stage::Finished;
                        return self.trace("", "the import has ended");
                    }
                }
                ImportPhase::StillChanging => is_ordered = false,
                _ => {}
            }
        }
    }

    /// Excludes a reported key if a lock may explain the difference. Any other problem must disappear after the faults.
    fn leave_out_if_locked(&self, key: &str, problem: &str) {
        self.history(key, |history| {
            if history.ever_at_source().any(|one| history.may_be_held(local_id(one))) {
                history.is_left_out = true;
                history.has_lock_refusal |= problem.ends_with("is locked here");
                self.sim.cover("excluded a locked key");
            }
        });
    }
}
