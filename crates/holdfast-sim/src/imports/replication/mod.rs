//! A run with replication (rules M11, M12). Clients write to four buckets, two jobs fill a replica of each, and a backup
//! lists them. The replicas are buckets of the same cluster, so they suffer its faults.
//!
//! The jobs and the replicas decide by `holdfast_core::replication`, like the real ones. The queue is a list in memory.

pub(super) mod job;
pub(super) mod origin;
pub(super) mod replica;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::replication::QueuedWrite;
use holdfast_core::types::bucket::{Bucket, Versioning};
use holdfast_core::types::ids::ObjectKey;
use holdfast_core::types::import::ImportState;
use holdfast_core::types::place::Place;
use holdfast_core::types::record::Record;
use holdfast_core::types::storage::Space;

use super::script::Scene;
use super::source::key_of;
use crate::checkers::replication::check_replica;
use crate::clients::draw_bucket;
use crate::converged;
use crate::monitor::Monitor;
use crate::plan::{FaultKind, SeedPlan};
use crate::rng::Rng;
use crate::truth::replication::OriginKey;
use crate::world::World;
use replica::ReplicaRequest;

/// No client deletes the last key, but the origin loses its versions.
const KEYS: [&str; 4] = ["a", "a/x", "b", "lost"];

/// The scene has the origins first, and then their replicas in the same order.
const ORIGINS: [(&str, Versioning); 4] = [
    ("plain", Versioning::Off),
    ("versioned", Versioning::Enabled),
    ("suspended", Versioning::Suspended),
    ("locked", Versioning::Locked),
];

/// What the scripts of a run with replication share.
#[derive(Default)]
pub(super) struct ReplicationScene {
    keys: BTreeMap<ObjectKey, OriginKey>,
    /// Each entry with the number of its origin, and its key.
    queue: Vec<(usize, &'static str, QueuedWrite)>,
    /// Requests that will reach their replica late, or a second time.
    delayed: Vec<ReplicaRequest>,
    /// The clients that may still queue a write.
    writers: usize,
    last_read_ms: u64,
    /// A stand-in may lose its hints. With one silent member, that makes W failures.
    loses_hints: bool,
}

impl ReplicationScene {
    pub(super) fn new(plan: &SeedPlan) -> Self {
        let has_death = plan.changes.is_some_and(|changes| changes.has_death);
        Self {
            loses_hints: has_death || plan.has(FaultKind::DiskLost) || plan.has(FaultKind::OldCopy),
            ..Self::default()
        }
    }

    fn key(&mut self, key: &ObjectKey) -> &mut OriginKey {
        self.keys.entry(key.clone()).or_default()
    }
}

pub(super) fn draw_buckets(plan: &SeedPlan, rng: &mut Rng) -> Vec<Bucket> {
    let mut buckets = Vec::new();
    for (suffix, import) in [("", ImportState::Never), ("-replica", ImportState::Replica)] {
        for (name, versioning) in ORIGINS {
            let strict = rng.per_mille(150);
            let mut bucket = draw_bucket(rng, &format!("{name}{suffix}"), plan.n_with_locks(), !strict);
            (bucket.settings.versioning, bucket.settings.import) = (versioning, import);
            bucket.settings.strict = strict;
            buckets.push(bucket);
        }
    }
    buckets
}

/// Checks that all homes agree, and that each replica equals its origin.
pub(super) fn check_disks(scene: &Scene, world: &mut World, monitor: &mut Monitor) {
    let rows = world.members.iter().flat_map(|of| of.disk.store.rows(Space::Rows));
    let places: BTreeSet<Place> = rows.filter_map(|(key, _)| Some(Place::parse(key)?.0)).collect();
    for (origin, replica) in scene.buckets.iter().zip(&scene.buckets[ORIGINS.len()..]) {
        for name in KEYS {
            let [own, held]: [Vec<Record>; 2] = [origin.settings, replica.settings].map(|settings| {
                let key = key_of(&settings, name);
                let places = places.iter().filter(|place| place.object_key() == key);
                let agreed = places.filter_map(|place| {
                    let homes: Vec<_> = world.layout.homes(place.partition, settings.copies()).collect();
                    converged::agreed_record(world, monitor, place, &homes)
                });
                agreed.collect()
            });
            let key = scene.replication.keys.get(&key_of(&origin.settings, name));
            if let Err((promise, what)) = check_replica(&key.cloned().unwrap_or_default(), &own, &held) {
                monitor.violated(world.now_us, promise, format!("{name:?} in {}: {what}", origin.name));
            }
        }
    }
    converged::check_members(world, monitor);
}
