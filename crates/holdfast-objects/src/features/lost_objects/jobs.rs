//! Keeps the list of lost objects current: drops objects that were restored or deleted, and audits all objects
//! after the removal of a member has given up data.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use holdfast_core::layout::Layout;
use holdfast_node::clock::unix_ms;
use tokio::sync::watch;

use super::marks::{lost_count, lost_count_in};
use crate::backend::Backend;
use crate::features::FeatureState;
use crate::jobs::{Job, await_registry, is_mine};

/// The unit of work of both lost-object jobs, so that they are assigned to the same node.
const UNIT: &str = "_lost-objects";
/// How often marked objects are checked again, because writers do not notify us. Without marks, nothing polls.
const POLL: Duration = Duration::from_secs(2);
/// After a lost-object audit, layouts are watched again within this time. A member's faster removal goes unnoticed.
const AUDIT_POLL: Duration = Duration::from_secs(1);
/// An audit that could not check everything is repeated after this long.
const AUDIT_RETRY_MS: u64 = 600_000;

fn unit_if(exists: bool) -> Vec<(String, ())> {
    Vec::from_iter(exists.then(|| (UNIT.to_owned(), ())))
}

/// The job that drops the loss marks of objects that were restored or deleted, one page in each step.
pub(crate) struct MarkReview(pub(crate) Arc<Backend>);

impl Job for MarkReview {
    const NAME: &'static str = "lost objects";
    const PAUSE_FACTOR: u32 = 10;

    type Plan = ();
    /// The position after which the next page of lost objects begins, or `None` when all pages are done.
    type Checkpoint = Option<String>;

    fn units(&self) -> Vec<(String, ())> {
        unit_if(lost_count(&self.0) > 0)
    }

    async fn await_units(&self) {
        await_registry(&self.0, |registry| lost_count_in(registry) > 0).await;
    }

    fn poll_interval(&self) -> Duration {
        POLL
    }

    fn begin(&self, _: &str, (): &(), _: u64) -> Option<String> {
        Some(String::new())
    }

    async fn step(&self, after: &mut Option<String>) -> ControlFlow<()> {
        // If the list of lost objects is unreadable, it stays as it is. The status names the members at fault.
        let Ok((marks, next)) = FeatureState::of(&self.0)
            .lost
            .marks_after(after.as_deref().unwrap_or_default())
            .await
        else {
            return ControlFlow::Break(());
        };
        FeatureState::of(&self.0).lost.drop_outdated(&marks).await;
        *after = next;
        if after.is_some() {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    }

    async fn finish(&self, unread: Option<String>) -> u64 {
        if unread.is_none() {
            let _ = FeatureState::of(&self.0).lost.recount().await;
        }
        0
    }
}

/// The job that checks all objects for lost data after the removal of a member has given up data.
pub(crate) struct AuditAfterRemoval {
    backend: Arc<Backend>,
    layouts: watch::Receiver<Arc<Layout>>,
    /// Whether this node still has to check all objects for losses, after a member's removal that gave up data.
    is_wanted: AtomicBool,
}

impl AuditAfterRemoval {
    pub(crate) fn new(backend: &Arc<Backend>, layouts: watch::Receiver<Arc<Layout>>) -> Self {
        Self {
            backend: Arc::clone(backend),
            layouts,
            is_wanted: AtomicBool::new(false),
        }
    }
}

impl Job for AuditAfterRemoval {
    const NAME: &'static str = "audit";
    const PAUSE_FACTOR: u32 = 0;

    type Plan = ();
    /// Whether the audit has checked every object.
    type Checkpoint = bool;

    fn units(&self) -> Vec<(String, ())> {
        if !is_mine(&self.backend, UNIT) {
            self.is_wanted.store(false, Ordering::Relaxed);
        }
        unit_if(self.is_wanted.load(Ordering::Relaxed))
    }

    async fn await_units(&self) {
        if self.is_wanted.load(Ordering::Relaxed) {
            return;
        }
        let mut layouts = self.layouts.clone();
        // Waits until the joint layout ends, because no chunk counts as lost while the removed members are in it.
        if layouts.wait_for(|layout| layout.gives_up()).await.is_err()
            || layouts.wait_for(|layout| !layout.is_joint()).await.is_err()
        {
            // The layout channel is closed, so the node is stopping.
            std::future::pending::<()>().await;
        }
        self.is_wanted.store(true, Ordering::Relaxed);
    }

    fn poll_interval(&self) -> Duration {
        AUDIT_POLL
    }

    fn begin(&self, _: &str, (): &(), _: u64) -> bool {
        false
    }

    async fn step(&self, is_complete: &mut bool) -> ControlFlow<()> {
        *is_complete = FeatureState::of(&self.backend).lost.audit(None, &[]).await.unchecked == 0;
        ControlFlow::Break(())
    }

    async fn finish(&self, is_complete: bool) -> u64 {
        if is_complete {
            self.is_wanted.store(false, Ordering::Relaxed);
            return 0;
        }
        unix_ms() + AUDIT_RETRY_MS
    }
}
