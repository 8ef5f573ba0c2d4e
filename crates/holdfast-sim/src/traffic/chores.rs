//! What single tasks cost that involve every member: a change of the registry, a read of it, one
//! collection of garbage, and a change of the layout. The cluster is otherwise idle.

use std::sync::Arc;

use holdfast_core::layout::{Layout, LayoutChange, LayoutEdit, LayoutStamp};

use super::START_S;
use super::cluster::{CountedCluster, SECOND_US};
use super::counts::{TrafficKind, Volume};
use super::load::SteadyLoad;

/// The first home of a key collects a body within this time, and the others have not begun by then.
const COLLECTION_S: u64 = 100;

/// What all members together send for each task.
#[derive(Debug)]
pub struct Chores {
    pub registry_change: Volume,
    /// A read by a member that has no lease (rule B7).
    pub registry_read: Volume,
    /// The collection of one body of two chunks.
    pub collection: Volume,
    /// How often the collector sent requests, and then waited for their replies.
    pub collection_round_trips: usize,
}

impl Chores {
    /// # Panics
    ///
    /// If a request fails, or the body is not collected.
    #[must_use]
    pub fn measure(layout: Arc<Layout>) -> Self {
        let requests = [TrafficKind::Writes, TrafficKind::Gets, TrafficKind::Other];
        let mut cluster = CountedCluster::start(layout);
        cluster.run_for_s(START_S);
        let mut load = None;
        let change = cluster.count(|cluster| load = Some(SteadyLoad::begin(cluster)));
        let load = load.expect("the phase has run");
        let read = cluster.count(|cluster| load.read_bucket(cluster));
        let collection = cluster.count(|cluster| {
            load.overwrite_large_object(cluster);
            assert!(cluster.has_garbage());
            cluster.run_for_s(COLLECTION_S);
            assert!(!cluster.has_garbage());
        });
        Self {
            registry_change: change.total(&requests),
            registry_read: read.total(&requests),
            collection: collection.total(&[TrafficKind::GarbageCollection]),
            collection_round_trips: collection.gc_requests_us.len(),
        }
    }
}

/// How often one new layout is sent, if the members adopt it one after the other within a second.
///
/// # Panics
///
/// If a member still has the founding layout at the end of the run.
#[must_use]
pub fn layouts_sent_for_a_change(layout: Arc<Layout>) -> u64 {
    let settings = layout.settings().with_throttle(1 << 20);
    let mut cluster = CountedCluster::start(layout);
    cluster.run_for_s(START_S);
    cluster.spread_disk_times(SECOND_US);
    let counts = cluster.count(|cluster| {
        cluster.change_layout(LayoutChange {
            edits: vec![LayoutEdit::Tune(settings)],
            ..LayoutChange::default()
        });
        cluster.run_for_s(START_S);
    });
    assert!(cluster.have_all_left(LayoutStamp::FOUNDING));
    counts.layouts
}
