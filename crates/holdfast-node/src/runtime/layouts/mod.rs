//! The layout of a running node: reading it and changing it. `autopilot` assists the core's automatic
//! changes, and `bucket_copies` updates the buckets' rows once a layout has settled.

pub(super) mod autopilot;
pub(super) mod bucket_copies;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use holdfast_core::layout::duty::DiskDuty;
use holdfast_core::layout::{CodeFacts, Layout, LayoutChange, LayoutRefusal, LayoutStamp};
use holdfast_core::node::{HandoverStage, Input, MoveStats};
use holdfast_core::types::ids::NodeId;
use holdfast_core::wire::effect::ClientToken;
use tokio::sync::{oneshot, watch};

use super::{Inner, RunningNode};

/// The channel on which an operator awaits the outcome of a layout change.
pub(super) type ChangeWaiter = oneshot::Sender<Result<LayoutStamp, LayoutRefusal>>;

impl RunningNode {
    /// The newest layout that this node has adopted.
    #[must_use]
    pub fn layout(&self) -> Arc<Layout> {
        self.inner.layout()
    }

    /// Watches the layout. The core is blocked while the value is borrowed.
    #[must_use]
    pub fn layouts(&self) -> watch::Receiver<Arc<Layout>> {
        self.inner.layout.subscribe()
    }

    /// The layout that a change would give now. Nothing changes.
    pub fn preview(&self, change: &LayoutChange) -> Result<Layout, LayoutRefusal> {
        self.inner.lock_core().node.preview(change)
    }

    /// The facts from the registry and gossip by which [`Self::preview`] checks new erasure codes and removals.
    #[must_use]
    pub fn code_facts(&self) -> CodeFacts {
        self.inner.lock_core().node.code_facts()
    }

    /// See [`CodeFacts::returned`].
    #[must_use]
    pub fn returned_members(&self) -> BTreeSet<NodeId> {
        self.inner.lock_core().node.returned_members().clone()
    }

    /// The members whose removal this node has proposed or voted for.
    #[must_use]
    pub fn pending_removals(&self) -> BTreeSet<NodeId> {
        self.inner.lock_core().node.pending_removals()
    }

    /// Has the autopilot make a layout change as soon as that is safe. The log says what delays the change.
    pub fn assign_duty(&self, duty: DiskDuty) {
        self.inner.feed(Input::Duty(duty));
    }

    /// Asks the members to choose the next layout, and returns when this node has adopted it. The data
    /// move afterwards.
    pub async fn change_layout(&self, change: LayoutChange) -> Result<LayoutStamp, LayoutRefusal> {
        let (sender, answer) = oneshot::channel();
        let token = self.inner.next_token.fetch_add(1, Ordering::Relaxed);
        {
            let mut changes = self.inner.changes.lock();
            if self.inner.stopping.load(Ordering::Acquire) {
                return Err(LayoutRefusal::NoMajority);
            }
            changes.insert(token, sender);
        }
        self.inner.feed(Input::ChangeLayout(ClientToken(token), change));
        answer.await.unwrap_or(Err(LayoutRefusal::Undecided))
    }

    /// This node's progress in moving data after a layout change.
    #[must_use]
    pub fn move_progress(&self) -> (HandoverStage, MoveStats) {
        self.inner.lock_core().node.move_progress()
    }
}

impl Inner {
    pub(super) fn layout(&self) -> Arc<Layout> {
        self.layout.borrow().clone()
    }
}
