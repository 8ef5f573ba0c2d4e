//! Counts what each node sends in clusters of different sizes: at their start, idle, and under a load
//! that is constant for each node. A count that grows with the members shows work that does not scale.
//!
//! `cluster.rs` runs the nodes, `load.rs` is their clients, `counts.rs` sorts messages into kinds, and
//! `table.rs` prints them. `docs/internals/scale.md` has the results.
//!
//! **Weak**: there are no faults, and nothing above the core runs.

mod cluster;
pub mod counts;
mod load;
pub mod table;

use holdfast_core::types::ids::Partition;

use cluster::CountedCluster;
use counts::TrafficCounts;
use load::SteadyLoad;

/// Time for all members to connect, confirm their disks and compare with each other.
const START_S: u64 = 30;

/// The length of a measurement. Each node begins one comparison and one listing in this time.
pub const WINDOW_S: u64 = 60;

/// The load runs this long before it is measured, so that the first garbage has passed the gate.
const WARM_UP_S: u64 = 90;

/// No layout of this module has this partition, so news of hints for it changes no read.
const UNUSED_PARTITION: Partition = Partition(u16::MAX);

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
    /// Runs a cluster of this size.
    ///
    /// # Panics
    ///
    /// If a request fails, because the counts would then not be those of the load.
    #[must_use]
    pub fn measure(members: usize) -> Self {
        let mut cluster = CountedCluster::start(members);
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
