//! Runs the work that nodes do without a client. The features implement `Job`, and `features::start_jobs` lists them.
//!
//! Each unit of work, such as an index shard or a webhook, is assigned to one of the nodes that are up. While nodes
//! disagree on who is up, two may do the same work. That repeats a deletion or an event. A job whose writes need an
//! order must ensure it itself, as replication does (rule M12).

pub(crate) mod runner;
pub(crate) mod shard_shares;

pub(crate) use runner::Job;

use std::sync::Arc;

use holdfast_core::registry::Registry;
use holdfast_core::types::ids::NodeId;
use tokio::task::JoinSet;
use tracing::debug;

use crate::backend::Backend;
use runner::{Runner, RunningPasses};

/// The background jobs of this server. They run until this value is dropped.
#[derive(Default)]
pub struct Jobs {
    runners: JoinSet<()>,
    running: RunningPasses,
}

impl Jobs {
    /// Starts a job, which runs a pass over each unit of work that is assigned to this node.
    pub(crate) fn spawn(&mut self, backend: &Arc<Backend>, job: impl Job) {
        let backend = Arc::clone(backend);
        let assignment = Arc::new(move |unit: &str| is_mine(&backend, unit));
        self.spawn_task(Runner::new(job, assignment, Arc::clone(&self.running)).run());
    }

    /// Starts a job that runs a pass over every unit of work, because it divides each unit among the nodes itself.
    pub(crate) fn spawn_on_every_node(&mut self, job: impl Job) {
        self.spawn_task(Runner::new(job, Arc::new(|_: &str| true), Arc::clone(&self.running)).run());
    }

    /// Starts a plain background task, which has neither units of work nor passes.
    pub(crate) fn spawn_task(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.runners.spawn(task);
    }
}

impl Drop for Jobs {
    fn drop(&mut self) {
        for ((job, unit), steps) in &*self.running.lock() {
            debug!(job, unit, steps, "the shutdown interrupts a pass of a job");
        }
    }
}

/// Whether rendezvous hashing assigns this work to this node. A machine that runs on only half of its disks gets none:
/// it could not record its progress, and might send outdated objects to a replica (rule T5). Nor does a witness, which has
/// little memory and no chunks, and reaches a server whenever it has a quorum (rule W1).
pub(crate) fn is_mine(backend: &Backend, work: &str) -> bool {
    let view = backend.server.view();
    if view.half.is_some() {
        return false;
    }
    let up = view.members.iter().filter(|member| member.up && !member.is_witness);
    up.map(|member| member.id).max_by_key(|node| priority(*node, work)) == Some(view.node)
}

/// The node's rendezvous hash for this unit of work. Of the nodes that are up, the one with the highest hash runs it.
pub(crate) fn priority(node: NodeId, work: &str) -> [u8; 32] {
    blake3::hash(format!("{node} {work}").as_bytes()).into()
}

/// Resolves when this node's copy of the registry satisfies the condition.
pub(crate) async fn await_registry(backend: &Backend, holds: impl Fn(&Registry) -> bool) {
    let mut changes = backend.server.node().map(|node| node.registry_changes());
    while !holds(&backend.client.registry()) {
        let has_changed = match &mut changes {
            Some(changes) => changes.changed().await.is_ok(),
            None => false,
        };
        if !has_changed {
            // The registry will not change again because the node is stopping, so wait until this task is dropped.
            std::future::pending::<()>().await;
        }
    }
}
