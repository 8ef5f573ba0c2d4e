//! The end of a run with imports: *every import has finished, all homes hold the same records with their bodies, and
//! these equal the source apart from clients' writes* (rule M4).

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::node::check_version_index;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::BucketId;
use holdfast_core::types::place::Place;
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::types::storage::Space;
use holdfast_core::wire::request::ObjectCount;

use super::requests::PROBE_KEY;
use super::script::Scene;
use super::source::{KEYS, key_of};
use crate::checkers::Promise;
use crate::checkers::imports::check_finished;
use crate::converged;
use crate::monitor::Monitor;
use crate::world::World;

/// Checks all disks, and returns what each bucket holds.
pub(super) fn check(scene: &Scene, world: &mut World, monitor: &mut Monitor) -> BTreeMap<BucketId, ObjectCount> {
    let rows = world.members.iter().flat_map(|of| of.disk.store.rows(Space::Rows));
    let places: BTreeSet<Place> = rows.filter_map(|(key, _)| Some(Place::parse(key)?.0)).collect();
    let mut counts: BTreeMap<BucketId, ObjectCount> = BTreeMap::new();
    for bucket in &scene.buckets {
        for name in KEYS.into_iter().chain([PROBE_KEY]) {
            let key = key_of(&bucket.settings, name);
            let records: Vec<Record> = (places.iter().filter(|place| place.object_key() == key))
                .map(|place| check_place(scene, world, monitor, &bucket.settings, place))
                .collect();
            for record in &records {
                *counts.entry(key.bucket).or_default() += converged::count_of(record);
            }
            if let Err((promise, what)) = check_finished(monitor.imports.get_or_insert_default().key(&key), &records) {
                monitor.violated(
                    world.now_us,
                    promise,
                    format!("{name:?} in {}: {what}, in the end", bucket.name),
                );
            }
        }
    }
    for member in world.present() {
        let found = check_version_index(&world.members[member].disk.store).err();
        monitor.report(
            world.now_us,
            Promise::IndexFits,
            found.map(|what| format!("n{member}: {what}")),
        );
    }
    converged::check_members(world, monitor);
    counts
}

/// The record that all homes hold. Only copies have bodies.
fn check_place(
    scene: &Scene,
    world: &mut World,
    monitor: &mut Monitor,
    settings: &BucketSettings,
    place: &Place,
) -> Record {
    let homes: Vec<_> = world.layout.homes(place.partition, settings.copies()).collect();
    let record = converged::agreed_record(world, monitor, place, &homes).unwrap_or_default();
    let with_object = |sibling: &Sibling| scene.copied.get(&sibling.dot.actor).cloned();
    let objects: Vec<_> = (record.siblings().iter())
        .filter_map(|sibling| Some((sibling, with_object(sibling)?)))
        .collect();
    converged::check_bodies(world, monitor, (place, settings, &homes), &objects);
    record
}
