//! *After all faults have ended and the cluster is silent, all homes hold the same*: every row,
//! body, upload, part and count, and every live chunk. What they hold must also satisfy the other
//! promises.

use std::collections::BTreeMap;

use bytes::Bytes;
use holdfast_core::bodies::placement::{Placement, chunk_partition};
use holdfast_core::registry::Registry;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::content::Manifest;
use holdfast_core::types::erasure::{Piece, PieceId};
use holdfast_core::types::ids::{BucketId, ChunkId, NodeId, SYSTEM_BUCKET, UploadId};
use holdfast_core::types::place::Place;
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::types::storage::{ChunkToken, Space, Storage};
use holdfast_core::wire::format::record::decode_row;
use holdfast_core::wire::format::rows::{decode_counts, decode_entry_row, decode_part, decode_upload};
use holdfast_core::wire::request::ObjectCount;
use holdfast_store::memory::StoreEvent;

use crate::checkers::records::acked_kept::{self, AckScope};
use crate::checkers::records::{bodies, replaced};
use crate::coverage::Situation;
use crate::exemptions::Exemption;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::trace_text;
use crate::truth::chunks::bytes_of;
use crate::truth::{KeyIx, KeyTruth, WrittenObject};
use crate::world::{Process, World};

/// Checks all disks, and returns what each bucket holds.
pub fn check(world: &mut World, monitor: &mut Monitor) -> BTreeMap<BucketId, ObjectCount> {
    let mut counts = BTreeMap::new();
    let keys: Vec<(KeyIx, KeyTruth)> = monitor.truth.all_keys().map(|(key, of)| (key, of.clone())).collect();
    for (key, of) in &keys {
        if let Some(record) = check_rows(world, monitor, *key, of) {
            let objects = record.siblings().iter().filter_map(|sibling| {
                let write = monitor.truth.write_of(sibling.request)?;
                Some((sibling, monitor.truth.write(write).expected.clone()))
            });
            let objects: Vec<_> = objects.collect();
            check_bodies(world, monitor, (&of.place, &of.settings, &of.homes), &objects);
            *counts.entry(of.place.bucket).or_default() += count_of(&record);
        }
    }
    for space in [Space::Uploads, Space::Parts] {
        check_side_rows(world, monitor, space);
    }
    counts
}

/// What a record adds to the count of its bucket.
pub(crate) fn count_of(record: &Record) -> ObjectCount {
    let mut count = record.sibling_usage();
    if let Some(sibling) = record.visible() {
        count.objects += 1;
        count.bytes += sibling.content.size;
    }
    count
}

/// Checks what each member must have in order by itself.
pub(crate) fn check_members(world: &mut World, monitor: &mut Monitor) {
    for member in world.present() {
        check_counts(world, monitor, member);
        check_registry(world, monitor, member);
        check_hints(world, monitor, member);
        check_fingerprints(world, monitor, member);
        check_load(world, monitor, member);
    }
}

fn violated(world: &World, monitor: &mut Monitor, what: String) {
    monitor.violated(world.now_us, Promise::Converged, what);
}

fn number_of(world: &World, node: NodeId) -> usize {
    world.ids.iter().position(|id| *id == node).unwrap_or(0)
}

/// Whether one record is the tombstone of a deleted object version, and the other is absent.
fn differ_by_removal(one: &Record, other: &Record) -> bool {
    let is_removal = |record: &Record| !record.version().is_null() && record.shown().is_none();
    *one == Record::default() && is_removal(other) || *other == Record::default() && is_removal(one)
}

/// Whether one home of some key holds a tombstone while another has no row.
pub(crate) fn has_uneven_tombstone(world: &World, monitor: &Monitor) -> bool {
    monitor.truth.all_keys().any(|(_, of)| {
        let row_key = of.place.row_key();
        let (mut is_held, mut is_missing) = (false, false);
        for home in &of.homes {
            let disk = &world.members[number_of(world, *home)].disk;
            match disk.get(Space::Rows, &row_key) {
                Ok(Some(row)) => is_held |= decode_row(row).is_ok_and(|(_, record)| record.is_tombstone()),
                Ok(None) => is_missing = true,
                Err(_) => {}
            }
        }
        is_held && is_missing
    })
}

/// The record that all homes hold.
pub(crate) fn agreed_record(world: &World, monitor: &mut Monitor, place: &Place, homes: &[NodeId]) -> Option<Record> {
    let row_key = place.row_key();
    let mut first: Option<(usize, Record)> = None;
    for (member, id) in world.ids.iter().enumerate() {
        let row = world.members[member].disk.get(Space::Rows, &row_key).ok().flatten();
        let record = row.and_then(|row| decode_row(row).ok()).map(|(_, record)| record);
        if !homes.contains(id) {
            if record.is_some() {
                violated(
                    world,
                    monitor,
                    format!("n{member} holds {:?}, but is no home of it", place.key),
                );
            }
            continue;
        }
        monitor.coverage.note(Situation::CopiesCompared);
        let record = record.unwrap_or_default();
        match &first {
            None => first = Some((member, record)),
            Some((other, known)) if *known != record => {
                let (ours, theirs) = (describe(&record), describe(known));
                let what = format!("n{member} holds {ours} of {:?}, n{other} holds {theirs}", place.key);
                let has_returned = monitor.erased_versions.contains(&row_key) && differ_by_removal(known, &record);
                let excuse = has_returned.then_some(Exemption::RemovalReturnedWhileCollected);
                monitor.report_unless(world.now_us, Promise::Converged, Some(what), excuse);
            }
            Some(_) => monitor.kept(Promise::Converged),
        }
    }
    first.map(|(_, record)| record)
}

fn check_rows(world: &World, monitor: &mut Monitor, key: KeyIx, of: &KeyTruth) -> Option<Record> {
    let record = agreed_record(world, monitor, &of.place, &of.homes)?;
    let found = acked_kept::check_record(&monitor.truth, key, world.now_us, &record, AckScope::All);
    monitor.report(world.now_us, Promise::AckedKept, found);
    let found = replaced::check_record(&monitor.truth, key, world.now_us, &record);
    monitor.report(world.now_us, Promise::ReplacedNeverReturns, found);
    Some(record)
}

fn describe(record: &Record) -> String {
    format!(
        "{} with context {}",
        trace_text::show(record),
        trace_text::context(record.context())
    )
}

/// Checks the bodies of a record's siblings, each given with what its client wrote.
pub(crate) fn check_bodies(
    world: &mut World,
    monitor: &mut Monitor,
    (place, settings, homes): (&Place, &BucketSettings, &[NodeId]),
    objects: &[(&Sibling, WrittenObject)],
) {
    for home in homes {
        let member = number_of(world, *home);
        for (sibling, object) in objects {
            let row = world.members[member]
                .disk
                .get(Space::Bodies, &place.body_key(sibling.dot))
                .ok()
                .flatten();
            if let Some(what) = bodies::check_body(object, sibling, row.as_ref()) {
                violated(world, monitor, format!("n{member}: {what}"));
            }
        }
        let prefix = place.row_key();
        let end = holdfast_core::types::place::after_prefix(prefix.clone());
        let bodies = world.members[member].disk.store.rows(Space::Bodies);
        let kept = bodies
            .filter(|(key, _)| *key >= prefix.as_slice() && *key < end.as_slice())
            .count();
        let expected = objects.iter().filter(|(sibling, _)| has_body(sibling)).count();
        if kept != expected {
            let what = format!(
                "n{member} has {kept} body rows of {:?}, but {expected} live siblings",
                place.key
            );
            violated(world, monitor, what);
        }
    }
    for manifest in objects.iter().filter_map(|(_, object)| object.manifest.as_ref()) {
        check_chunks(world, monitor, place, settings, manifest);
    }
}

fn has_body(sibling: &Sibling) -> bool {
    sibling.content.body != holdfast_core::types::content::BodyForm::Empty
}

pub(crate) fn check_chunks(
    world: &mut World,
    monitor: &mut Monitor,
    place: &Place,
    settings: &BucketSettings,
    manifest: &Manifest,
) {
    for part in &manifest.parts {
        let chunks = part.size.div_ceil(u64::from(part.chunk_bytes)) as u32;
        for index in 0..chunks {
            let id = ChunkId { part: part.id, index };
            let length = (part.size - u64::from(index) * u64::from(part.chunk_bytes)).min(u64::from(part.chunk_bytes));
            let expected = bytes_of(part.id.0, index, length as usize);
            let (layout, partition) = (world.layout.clone(), chunk_partition(&world.layout, id));
            let placement = Placement::of_chunk(&layout, id, settings.copies());
            for (piece, home) in placement.with_length(length as u32, world.block_bytes()).pieces() {
                let member = number_of(world, home.expect("operators have given up codes with empty slots"));
                // The bytes of a fragment were checked when it was stored.
                let is_intact = match piece {
                    Piece::Copy => read_chunk(world, member, partition, id, length as u32).as_ref() == Some(&expected),
                    Piece::Fragment(_) => {
                        let (store, chunk) = (&world.members[member].disk.store, id);
                        store.has_piece(PieceId {
                            partition,
                            chunk,
                            piece,
                        })
                    }
                };
                if !is_intact {
                    let (piece, chunk) = (trace_text::piece(piece), trace_text::chunk(id));
                    let what = format!("n{member} has no intact {piece} of {chunk} of {:?}", place.key);
                    violated(world, monitor, what);
                }
            }
        }
    }
}

fn read_chunk(
    world: &mut World,
    member: usize,
    partition: holdfast_core::types::ids::Partition,
    id: ChunkId,
    length: u32,
) -> Option<Bytes> {
    let store = &mut world.members[member].disk.store;
    let token = ChunkToken(u64::MAX);
    store.read_chunk(token, partition, id, 0, length);
    match store.complete_chunk_op(token, holdfast_store::memory::ChunkFault::None) {
        Some(StoreEvent::ChunkRead(_, Ok(bytes))) => bytes,
        _ => None,
    }
}

fn check_side_rows(world: &World, monitor: &mut Monitor, space: Space) {
    let mut rows: BTreeMap<Vec<u8>, Vec<(usize, Bytes)>> = BTreeMap::new();
    for (member, of) in world.members.iter().enumerate() {
        for (key, value) in of.disk.store.rows(space) {
            rows.entry(key.to_vec()).or_default().push((member, value.clone()));
        }
    }
    for (row, holders) in rows {
        let place = Place::parse(&row).map(|(place, _)| place);
        // The uploads of other clients are not in this history.
        let is_foreign = |place: &Place| monitor.truth.keys_of(place.bucket).next().is_none();
        if monitor.versions.is_some() && place.as_ref().is_some_and(is_foreign) {
            monitor.decline(Promise::Converged, "the upload is of a client with versions");
            continue;
        }
        let key = place
            .as_ref()
            .and_then(|place| monitor.truth.key_of_name(place.bucket, &place.key));
        let Some(key) = key else {
            violated(
                world,
                monitor,
                format!("{space:?} has a row that no client asked for: {place:?}"),
            );
            continue;
        };
        let of = monitor.truth.of(key);
        let mut homes: Vec<usize> = of.homes.iter().map(|home| number_of(world, *home)).collect();
        homes.sort_unstable();
        let members: Vec<usize> = holders.iter().map(|(member, _)| *member).collect();
        let equal = holders.windows(2).all(|pair| pair[0].1 == pair[1].1);
        let is_leftover = members.is_empty() && !was_opened(monitor, &row);
        if (members != homes || !equal)
            && !monitor
                .coverage
                .exemptions
                .grant_if(is_leftover, Exemption::UnopenedUploadLeft)
        {
            let values: Vec<String> = holders
                .iter()
                .map(|(member, value)| format!("n{member}: {}", side_row(space, value)))
                .collect();
            let what = format!(
                "{space:?} row of {:?} is on {members:?} of {homes:?}: {values:?}",
                of.place.key
            );
            violated(world, monitor, what);
        }
    }
}

/// Whether a client was told that the upload of a row is open. If not, the row may be left on a
/// member that is no home, after the only home with it lost its disk. It stays there until its
/// deadline.
fn was_opened(monitor: &Monitor, row: &[u8]) -> bool {
    let id = Place::parse(row).and_then(|(_, id)| id.first_chunk().copied());
    let upload = id.and_then(|id| monitor.truth.uploads.get(UploadId(u128::from_be_bytes(id))));
    upload.is_none_or(|upload| upload.created_us.is_some())
}

fn side_row(space: Space, value: &Bytes) -> String {
    match space {
        Space::Uploads => format!("{:?}", decode_upload(value)),
        _ => format!("{:?}", decode_part(value)),
    }
}

/// Operations that may run in a silent cluster: one look for garbage, one sweep and one scrub.
const AT_REST_MAX: usize = 3;

/// Operations that have ended leave nothing in memory. A node that kept one in a thousand would run
/// out of memory.
fn check_load(world: &World, monitor: &mut Monitor, member: usize) {
    if let Process::Up(node) = &world.members[member].process {
        let load = node.load();
        if load.in_flight > AT_REST_MAX || load.stragglers + load.straggling_bytes > 0 {
            violated(
                world,
                monitor,
                format!("n{member} keeps ended operations in memory: {load:?}"),
            );
        }
    }
}

/// No hint is left (rule H3).
fn check_hints(world: &World, monitor: &mut Monitor, member: usize) {
    for space in [Space::Hints, Space::HintBodies, Space::HintVersions, Space::ChunkHints] {
        let left = world.members[member].disk.store.rows(space).count();
        if left > 0 {
            violated(
                world,
                monitor,
                format!("n{member} still holds {left} rows of {space:?}"),
            );
        }
    }
    if let Process::Up(node) = &world.members[member].process
        && !node.hints().is_empty()
    {
        violated(
            world,
            monitor,
            format!("n{member} counts hints although it has none: {:?}", node.hints()),
        );
    }
}

/// The fingerprints that a node sends match its disk (rules A1, A2).
fn check_fingerprints(world: &mut World, monitor: &mut Monitor, member: usize) {
    let of = &mut world.members[member];
    let now = of.clock.read(world.now_us);
    let Process::Up(node) = &mut of.process else { return };
    let checked = node.disk_health();
    let wrong = node.count_wrong_fingerprints(now, &mut of.disk);
    if !checked.is_read || wrong != Ok(0) || checked.fingerprints_wrong > 0 {
        let what = format!("n{member} has {wrong:?} wrong fingerprints; its own check says {checked:?}");
        violated(world, monitor, what);
    }
}

/// Counts change in the same batch as the rows, so they are always exact.
fn check_counts(world: &World, monitor: &mut Monitor, member: usize) {
    let mut expected: BTreeMap<Vec<u8>, ObjectCount> = BTreeMap::new();
    let store = &world.members[member].disk.store;
    for (key, row) in store.rows(Space::Rows) {
        let Some((place, _)) = Place::parse(key) else { continue };
        let Ok((_, record)) = decode_row(row) else { continue };
        if record.sibling_usage() != ObjectCount::default() {
            expected.insert(key.to_vec(), record.sibling_usage());
        }
        let Some(size) = record.visible().map(|sibling| sibling.content.size) else {
            continue;
        };
        let mut count_key = place.partition.0.to_be_bytes().to_vec();
        count_key.extend_from_slice(&place.bucket.0.to_be_bytes());
        let count = expected.entry(count_key).or_default();
        count.objects += 1;
        count.bytes += size;
    }
    let counted: BTreeMap<Vec<u8>, ObjectCount> = store
        .rows(Space::Counts)
        .filter_map(|(key, row)| Some((key.to_vec(), decode_counts(row).ok()?)))
        .filter(|(_, count)| *count != ObjectCount::default())
        .collect();
    if counted != expected {
        violated(
            world,
            monitor,
            format!("n{member} counts {counted:?}, but holds {expected:?}"),
        );
    }
}

/// The registry in memory matches the rows of the system bucket on the same disk.
fn check_registry(world: &World, monitor: &mut Monitor, member: usize) {
    let Process::Up(node) = &world.members[member].process else {
        return violated(world, monitor, format!("n{member} is not up"));
    };
    let store = &world.members[member].disk.store;
    let mut expected = Registry::default();
    for (key, row) in store.rows(Space::Rows) {
        let Some((place, _)) = Place::parse(key) else { continue };
        let Some(record) = decode_row(row).ok().map(|(_, record)| record) else {
            continue;
        };
        if place.bucket == SYSTEM_BUCKET
            && let Some(sibling) = record.visible()
            && let Ok(Some(body)) = store.get(Space::Bodies, &place.body_key(sibling.dot))
            && let Ok(row) = decode_entry_row(body)
        {
            row.apply_to(&mut expected);
        }
    }
    let known = node.registry();
    if *known != expected {
        let keys = |registry: &Registry| {
            let keys = registry
                .access_keys()
                .map(|key| format!("{} {:?} {}", key.id, key.state, key.created_ms));
            keys.collect::<Vec<_>>()
        };
        let what = format!(
            "the registry of n{member} has {:?}, but its disk {:?}",
            keys(&known),
            keys(&expected)
        );
        violated(world, monitor, what);
    }
}

/// Compares the counts that clients were told with what each bucket holds.
pub(crate) fn check_counted(
    world: &World,
    monitor: &mut Monitor,
    told: &BTreeMap<BucketId, ObjectCount>,
    held: &BTreeMap<BucketId, ObjectCount>,
) {
    for (bucket, counted) in told {
        let held = held.get(bucket).copied().unwrap_or_default();
        let found =
            (*counted != held).then(|| format!("bucket {bucket} is counted as {counted:?}, but holds {held:?}"));
        monitor.report(world.now_us, Promise::Converged, found);
    }
}

/// No member keeps the proposal of a round.
pub(crate) fn check_rounds_finished(world: &World, monitor: &mut Monitor) {
    for (member, of) in world.members.iter().enumerate() {
        let found = of
            .disk
            .store
            .rows(Space::Proposals)
            .next()
            .map(|_| format!("n{member} has an unfinished round"));
        monitor.report(world.now_us, Promise::Converged, found);
    }
}

impl World {
    pub(crate) fn check_rot_repaired(&self, monitor: &mut Monitor) {
        monitor.report(self.now_us, Promise::RotRepaired, self.rotten());
    }
}
