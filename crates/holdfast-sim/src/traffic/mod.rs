//! Counts what each node sends in clusters of different sizes: at their start, idle, and under a load
//! that is constant for each node. A count that grows with the members shows work that does not scale.
//!
//! `cluster.rs` runs the nodes, `load.rs` is their clients, `counts.rs` sorts messages into kinds, and
//! `table.rs` prints them. `chores.rs` counts single tasks. `docs/internals/scale.md` has the results.
//! `catch_up.rs` measures what a site costs that returns after an outage, and `replacement.rs` one that is replaced.
//!
//! **Weak**: there are no faults but that outage, and nothing above the core runs.

pub mod catch_up;
pub mod chores;
mod cluster;
pub mod counts;
mod load;
pub mod replacement;
pub mod table;

use std::sync::Arc;

use holdfast_core::layout::{Layout, Member};
use holdfast_core::types::ids::{NodeId, Partition};

use cluster::CountedCluster;
use counts::TrafficCounts;
use load::SteadyLoad;

/// 1,024 partitions, as in every real cluster.
const PARTITION_BITS: u8 = 10;

const DISKS_PER_HOST: u64 = 12;

/// Time for all members to connect, confirm their disks and compare with each other.
const START_S: u64 = 30;

/// The length of a measurement. Each node begins one comparison and one listing in this time.
pub const WINDOW_S: u64 = 60;

/// The load runs this long before it is measured, so that the first garbage has passed the gate.
const WARM_UP_S: u64 = 90;

/// No layout of this module has this partition, so news of hints for it changes no read.
const UNUSED_PARTITION: Partition = Partition(u16::MAX);

/// Members that each have a host of their own, in three zones.
#[must_use]
pub fn layout_of_nodes(members: usize) -> Arc<Layout> {
    crate::plan::layout(members, PARTITION_BITS)
}

/// Members that are the disks of hosts with twelve each, in one zone.
#[must_use]
pub fn layout_of_disks(members: usize) -> Arc<Layout> {
    let disk = |index: u64| Member {
        id: NodeId(index + 1),
        name: format!("n{index}"),
        zone: String::new(),
        host: format!("host-{}", index / DISKS_PER_HOST),
        capacity_bytes: 1 << 40,
        is_witness: false,
    };
    Arc::new(Layout::of_disks(
        (0..members as u64).map(disk).collect(),
        PARTITION_BITS,
    ))
}

/// What the nodes of one cluster have sent.
#[derive(Debug)]
pub struct Traffic {
    pub members: usize,
    /// From the start of all members until they have compared with each other.
    pub start: TrafficCounts,
    pub idle: TrafficCounts,
    pub loaded: TrafficCounts,
    /// Seconds until all members knew under load that one of them holds hints. `None`: longer than
    /// [`WINDOW_S`].
    pub news_s: Option<u64>,
}

impl Traffic {
    /// Runs a cluster with this layout.
    ///
    /// # Panics
    ///
    /// If a request fails, because the counts would then not be those of the load.
    #[must_use]
    pub fn measure(layout: Arc<Layout>) -> Self {
        let members = layout.members().len();
        let mut cluster = CountedCluster::start(layout);
        let start = cluster.count(|cluster| cluster.run_for_s(START_S));
        let idle = cluster.count(|cluster| cluster.run_for_s(WINDOW_S));
        let mut load = SteadyLoad::begin(&mut cluster);
        for _ in 0..WARM_UP_S {
            load.run_one_second(&mut cluster);
        }
        let mut news_s = None;
        cluster.announce_hints(UNUSED_PARTITION);
        let loaded = cluster.count(|cluster| {
            for second in 1..=WINDOW_S {
                load.run_one_second(cluster);
                news_s = news_s.or_else(|| cluster.do_all_know_of_hints(UNUSED_PARTITION).then_some(second));
            }
        });
        Self {
            members,
            start,
            idle,
            loaded,
            news_s,
        }
    }
}
