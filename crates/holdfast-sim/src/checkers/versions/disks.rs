//! The end of a run with versions: *all homes hold the same records with their bodies, these are what
//! the history demands, each index fits its records, and no deleted bucket held a version* (rule V11).

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::node::check_version_index;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::{BucketId, ObjectKey};
use holdfast_core::types::place::Place;
use holdfast_core::types::record::Record;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::request::ObjectCount;

use crate::checkers::converged;
use crate::checkers::rounds::races::has_orphans;
use crate::checkers::versions::history::{Verdict, check_amendments, check_listed, count_read, report, written};
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::truth::versions::{KeyHistory, Span};
use crate::world::World;

/// Checks all disks, and returns what each bucket holds. Each of the `keys` comes with the name and the settings of its
/// bucket. `deleted` says of each deleted bucket whether every member had synced its closing.
pub(crate) fn check<'a>(
    keys: impl Iterator<Item = (&'a str, BucketSettings, ObjectKey)>,
    deleted: &BTreeMap<BucketId, bool>,
    world: &mut World,
    monitor: &mut Monitor,
) -> BTreeMap<BucketId, ObjectCount> {
    let now_us = world.now_us;
    let span = Span {
        begun_us: now_us,
        ended_us: now_us,
        is_final: true,
    };
    let rows = world.members.iter().flat_map(|of| of.disk.store.rows(Space::Rows));
    let places: BTreeSet<Place> = rows.filter_map(|(key, _)| Some(Place::parse(key)?.0)).collect();
    let mut counts: BTreeMap<BucketId, ObjectCount> = BTreeMap::new();
    for (bucket, settings, key) in keys {
        let history = monitor.versions.get_or_insert_default().key(&key).clone();
        let mut records: Vec<Record> = (places.iter().filter(|place| place.object_key() == key))
            .map(|place| check_place(world, monitor, &history, &settings, place))
            .collect();
        for record in &records {
            *counts.entry(key.bucket).or_default() += converged::count_of(record);
        }
        records.sort_by_key(|record| std::cmp::Reverse(record.rank()));
        count_read(&mut monitor.coverage.judgements, &history, span);
        let verdict = check_key(&history, &records, span);
        let verdict = verdict.map_err(|(promise, what)| (promise, format!("{what}, in the end")));
        report(monitor, now_us, (bucket, &key.key), verdict);
    }
    for (bucket, was_closed_by_all) in deleted {
        let has_orphans = has_orphans(world, *bucket);
        let standing = monitor
            .versions
            .get_or_insert_default()
            .keys_of(*bucket)
            .find_map(|(_, history)| {
                // Only versions with a body are counted as orphans.
                let mut standing = history.standing(span);
                standing.find(|version| *was_closed_by_all || !has_orphans && version.object().is_some())
            });
        let found = standing.map(|version| format!("{} was acknowledged, and its bucket is deleted", version.request));
        monitor.report(now_us, Promise::BucketsKept, found);
    }
    for member in world.present() {
        let found = check_version_index(&world.members[member].disk.store).err();
        monitor.report(
            now_us,
            Promise::IndexFits,
            found.map(|what| format!("n{member}: {what}")),
        );
    }
    counts
}

/// The record that all homes hold.
fn check_place(
    world: &mut World,
    monitor: &mut Monitor,
    history: &KeyHistory,
    settings: &BucketSettings,
    place: &Place,
) -> Record {
    let homes: Vec<_> = world.layout.homes(place.partition, settings.copies()).collect();
    let record = converged::agreed_record(world, monitor, place, &homes).unwrap_or_default();
    let objects = record.siblings().iter().filter_map(|sibling| {
        let object = history.0[history.position_of(sibling)?].object()?;
        Some((sibling, object.clone()))
    });
    converged::check_bodies(world, monitor, (place, settings, &homes), &objects.collect::<Vec<_>>());
    record
}

fn check_key(history: &KeyHistory, records: &[Record], span: Span) -> Verdict {
    let mut shown = Vec::new();
    for record in records {
        if let Some((version, sibling)) = written(history, record)?.zip(record.shown()) {
            check_amendments(history, version, sibling, span)?;
            shown.push(version);
        }
    }
    check_listed(history, &shown, span, true)
}
