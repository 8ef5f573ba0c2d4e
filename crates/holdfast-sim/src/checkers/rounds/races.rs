//! Judges what racing clients were told about their keys and buckets (rules B3, B5, C1 to C6).

use std::collections::BTreeSet;

use bytes::Bytes;
use holdfast_core::node::count_orphans;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::content::Manifest;
use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::format::rows::decode_manifest;
use holdfast_core::wire::request::{Answer, GetOutcome};

use crate::checkers::rounds::linearizable::{self, KeyCall};
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::world::{Process, SimulatedMachine, World};

/// Checks the history of a key that only rounds write.
pub(crate) fn check_history(monitor: &mut Monitor, now_us: u64, name: &str, history: &[KeyCall]) {
    let found = linearizable::check(history).map(|found| format!("{name:?}: {found}"));
    monitor.report(now_us, Promise::Linearizable, found);
}

/// The body of a raced value is its ETag, or this manifest.
pub(crate) fn check_body(monitor: &mut Monitor, now_us: u64, got: &GetOutcome, manifest: Option<&Manifest>) {
    let Some(sibling) = got.record.visible() else { return };
    let is_right = |row: &Bytes| *row == sibling.content.etag || decode_manifest(row).ok().as_ref() == manifest;
    let has_body = got.bodies.iter().any(|(dot, row)| *dot == sibling.dot && is_right(row));
    monitor.report(
        now_us,
        Promise::BytesMatch,
        (!has_body).then(|| format!("a wrong body in {got:?}")),
    );
}

pub(crate) fn report_wrong_kind(monitor: &mut Monitor, now_us: u64, answer: &Answer) {
    monitor.violated(
        now_us,
        Promise::HonestAnswers,
        format!("an answer of the wrong kind: {answer:?}"),
    );
}

/// Notes a bucket that a client has created, which no other client may have done.
pub(crate) fn check_creation(monitor: &mut Monitor, now_us: u64, created: &mut BTreeSet<BucketId>, bucket: &Bucket) {
    let found = (!created.insert(bucket.settings.id)).then(|| format!("two clients have created {bucket:?}"));
    monitor.report(now_us, Promise::BucketsKept, found);
}

/// Checks a deleted bucket. `kept` names an acknowledged object in it that no client has deleted. That may only be an
/// orphan of a member that has missed the closing.
pub(crate) fn check_deleted_bucket(
    world: &World,
    monitor: &mut Monitor,
    bucket: BucketId,
    kept: Option<u64>,
    was_closed_by_all: bool,
) {
    if kept.is_some() && !was_closed_by_all && has_orphans(world, bucket) {
        return monitor.decline(
            Promise::BucketsKept,
            "a member has missed the closing, and reports orphans",
        );
    }
    let found = kept.map(|number| format!("object {number} was acknowledged, and its bucket {bucket} is deleted"));
    monitor.report(world.now_us, Promise::BucketsKept, found);
}

pub(crate) fn has_orphans(world: &World, bucket: BucketId) -> bool {
    let counted_by = |of: &SimulatedMachine| match &of.process {
        Process::Up(node) => count_orphans(&node.registry(), &of.disk).ok(),
        _ => None,
    };
    world
        .members
        .iter()
        .filter_map(counted_by)
        .any(|orphans| orphans.contains_key(&bucket))
}
