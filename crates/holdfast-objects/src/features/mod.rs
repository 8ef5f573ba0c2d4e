//! One folder for each feature, with its state, its jobs, its administration and the conditions that it raises.
//!
//! This module connects them to the rest: [`FeatureState`] holds what they keep in memory, [`start_jobs`] lists their
//! jobs, and `hooks.rs` calls them from the path of a request.
//!
//! A feature uses only its own group and those before it, which `cargo xtask tidy` checks.
//!
//! Features lie above the path of a request, or the ban on cycles would spread each over many modules. The hooks have
//! one implementation, which shows the order of all effects. A registry of plug-ins would hide that order.

// Layer: features that need none of the later groups.
mod attribute_move;
pub mod events;
pub mod lost_objects;
pub mod past_keys;
pub mod quotas;
pub mod remotes;
pub mod unenforced_policies;
pub mod usage_history;

// Layer: the audit log, which goes to webhooks, and into buckets with quotas.
pub mod audit;

// Layer: imports, which fill a bucket from a remote.
pub mod imports;

// Layer: the form in which versions travel to and from backups and replicas. They are written like imported ones.
pub mod portable;

// Layer: replication, which sends that form to a remote.
pub mod replication;

// Layer: backups, which keep the settings of all features, and expiry, which waits for replication.
pub mod backup;
pub mod expiry;

// Layer: the trusted time, which is guarded while expiry or the audit log delete by it.
mod timekeeper;

// Layer: the calls from the path of a request.
mod hooks;

use std::any::Any;
use std::sync::Arc;

use crate::backend::{Backend, BackendConfig};
use crate::jobs::Jobs;
use crate::server::Server;
use attribute_move::AttributeMove;
use audit::buffer::AuditBuffer;
use audit::jobs::{AuditDelivery, AuditExpiry};
use events::delivery::EventDelivery;
use expiry::job::Lifecycle;
use imports::activity::ImportActivity;
use imports::job::Imports;
use lost_objects::LostObjects;
use lost_objects::jobs::{AuditAfterRemoval, MarkReview};
use past_keys::expiry::watch_keys;
use past_keys::overwrites::watch_overwrites;
use quotas::meters::UsageMeters;
use quotas::neighbours::receive_measurements;
use remotes::clients::RemoteClients;
use replication::activity::ReplicationActivity;
use replication::job::{Replications, store_owed_passes};
use unenforced_policies::watch_policies;

/// What the features keep in the memory of one server.
pub struct FeatureState {
    pub lost: LostObjects,
    pub imports: ImportActivity,
    pub replication: ReplicationActivity,
    pub(crate) usage_meters: UsageMeters,
    audit_buffer: AuditBuffer,
    remote_clients: RemoteClients,
}

impl FeatureState {
    /// Downcasts the backend's hooks to the features' state. The backend is a lower layer, and cannot name the type.
    pub fn of(backend: &Backend) -> &Self {
        let hooks: &dyn Any = &*backend.hooks;
        hooks.downcast_ref().expect("`new_backend` makes every backend")
    }
}

/// Creates the backend of a server, with all features.
#[must_use]
pub fn new_backend(server: impl Server, config: &BackendConfig) -> Backend {
    Backend::new(server, config, |client, keyring| {
        Arc::new(FeatureState {
            lost: LostObjects::new(client.clone(), Arc::clone(keyring)),
            imports: ImportActivity::default(),
            replication: ReplicationActivity::default(),
            usage_meters: UsageMeters::default(),
            audit_buffer: AuditBuffer::default(),
            remote_clients: RemoteClients::default(),
        })
    })
}

/// Starts all jobs of this server. A gateway has none.
pub fn start_jobs(backend: &Arc<Backend>) -> Jobs {
    let mut jobs = Jobs::default();
    FeatureState::of(backend).imports.attach(backend);
    let Some(node) = backend.server.node() else { return jobs };
    if let Some(running) = backend.running_node() {
        jobs.spawn(backend, AuditAfterRemoval::new(backend, running.layouts()));
        jobs.spawn_task(watch_policies(Arc::clone(backend), node.registry_changes()));
        jobs.spawn_task(watch_keys(Arc::clone(backend), node.registry_changes()));
        jobs.spawn_task(watch_overwrites(Arc::clone(backend), node.registry_changes()));
    }
    if let Some(message_life_ms) = node.message_life_ms() {
        // The lifecycle job runs on every node, and each node expires only its own shards of a bucket.
        jobs.spawn_on_every_node(Lifecycle::new(backend));
        let attribute_move = AttributeMove {
            backend: Arc::clone(backend),
            message_life_ms,
        };
        jobs.spawn(backend, attribute_move);
        jobs.spawn_task(timekeeper::keep_time(Arc::clone(backend)));
    }
    jobs.spawn_task(receive_measurements(Arc::clone(backend), node.datagrams()));
    jobs.spawn(backend, EventDelivery::new(backend));
    jobs.spawn(backend, AuditDelivery(Arc::clone(backend)));
    jobs.spawn(backend, AuditExpiry(Arc::clone(backend)));
    jobs.spawn(backend, Imports(Arc::clone(backend)));
    jobs.spawn(backend, Replications::new(backend));
    jobs.spawn_task(store_owed_passes(Arc::clone(backend)));
    jobs.spawn(backend, MarkReview(Arc::clone(backend)));
    jobs
}
