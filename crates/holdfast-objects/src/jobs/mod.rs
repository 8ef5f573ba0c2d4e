//! Work that nodes do without a client: expiring objects, delivering events, tracking lost objects, importing
//! and replicating buckets, and moving tags and ACLs to their objects.
//!
//! `attribute_move.rs`, `audit.rs`, `import.rs`, `lifecycle/`, `replication.rs`,
//! `delivery.rs` (with `event_lanes.rs` and `event_conditions.rs`) and
//! `lost_objects.rs` implement `Job`, and `runner.rs` runs them. Each unit of work, such as an index shard or a webhook, is assigned to one of the
//! nodes that are up. While nodes disagree on who is up, two may do the same work. That repeats a deletion or an
//! event, and loses nothing.

mod attribute_move;
mod audit;
mod delivery;
mod event_conditions;
mod event_lanes;
mod import;
mod lifecycle;
mod lost_objects;
mod replication;
mod runner;
mod shard_shares;
mod timekeeper;
mod version_walk;

use std::sync::Arc;

use holdfast_core::registry::Registry;
use tokio::task::JoinSet;
use tracing::debug;

use crate::backend::Backend;
use crate::quotas::neighbours::receive_measurements;
use attribute_move::{AttributeMove, watch_gateways};
use audit::{AuditDelivery, AuditExpiry};
use delivery::EventDelivery;
use import::Imports;
use lifecycle::Lifecycle;
use lost_objects::{AuditAfterRemoval, MarkReview};
use replication::Replications;
use runner::{Job, Runner, RunningPasses};

/// The jobs of this server. They run until this is dropped.
pub struct Jobs {
    runners: JoinSet<()>,
    running: RunningPasses,
}

impl Jobs {
    /// A gateway has no jobs.
    pub fn start(backend: &Arc<Backend>) -> Self {
        let mut jobs = Self {
            runners: JoinSet::new(),
            running: Arc::default(),
        };
        backend.imports.attach(backend);
        let Some(node) = backend.server.node() else { return jobs };
        if let Some(node) = node.running() {
            jobs.spawn(backend, AuditAfterRemoval::new(backend, node.layouts()));
        }
        if let Some(message_life_ms) = node.message_life_ms() {
            // Every node has a pass for each bucket, which takes only that node's shards.
            let lifecycle = Runner::new(
                Lifecycle::new(backend),
                Arc::new(|_: &str| true),
                Arc::clone(&jobs.running),
            );
            jobs.runners.spawn(lifecycle.run());
            let attribute_move = AttributeMove {
                backend: Arc::clone(backend),
                message_life_ms,
            };
            jobs.spawn(backend, attribute_move);
            jobs.runners.spawn(timekeeper::keep_time(Arc::clone(backend)));
            jobs.runners.spawn(watch_gateways(Arc::clone(backend)));
        }
        jobs.runners
            .spawn(receive_measurements(Arc::clone(backend), node.datagrams()));
        jobs.spawn(backend, EventDelivery::new(backend));
        jobs.spawn(backend, AuditDelivery(Arc::clone(backend)));
        jobs.spawn(backend, AuditExpiry(Arc::clone(backend)));
        jobs.spawn(backend, Imports(Arc::clone(backend)));
        jobs.spawn(backend, Replications::new(backend));
        jobs.spawn(backend, MarkReview(Arc::clone(backend)));
        jobs
    }

    fn spawn(&mut self, backend: &Arc<Backend>, job: impl Job) {
        let backend = Arc::clone(backend);
        let assignment = Arc::new(move |unit: &str| is_mine(&backend, unit));
        self.runners
            .spawn(Runner::new(job, assignment, Arc::clone(&self.running)).run());
    }
}

impl Drop for Jobs {
    fn drop(&mut self) {
        for ((job, unit), steps) in &*self.running.lock() {
            debug!(job, unit, steps, "the shutdown interrupts a pass of a job");
        }
    }
}

/// Whether the work of this name is assigned to this node, by rendezvous hashing. Half of a machine gets no work: it
/// could not record its progress, and might send outdated objects to a replica (rule T5).
fn is_mine(backend: &Backend, work: &str) -> bool {
    let view = backend.server.view();
    if view.half.is_some() {
        return false;
    }
    let up = view.members.iter().filter(|member| member.up).map(|member| member.id);
    up.max_by_key(|node| <[u8; 32]>::from(blake3::hash(format!("{node} {work}").as_bytes()))) == Some(view.node)
}

/// Resolves when this node's copy of the registry satisfies the condition.
async fn await_registry(backend: &Backend, holds: impl Fn(&Registry) -> bool) {
    let mut changes = backend.server.node().map(|node| node.registry_changes());
    while !holds(&backend.client.registry()) {
        let has_changed = match &mut changes {
            Some(changes) => changes.changed().await.is_ok(),
            None => false,
        };
        if !has_changed {
            // The node is stopping.
            std::future::pending::<()>().await;
        }
    }
}
