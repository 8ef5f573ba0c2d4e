//! Measures what healing costs: a site misses some objects, and then catches up over a thin or long link.
//!
//! Objects and links have their real sizes here, unlike in the rest of a seed, because the cost depends on how many
//! records fit into a timeout. The disks of the returning site decide when it has caught up.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::bodies::placement::{Placement, chunk_partition};
use holdfast_core::layout::{Layout, Member};
use holdfast_core::types::content::INLINE_BYTES_MAX;
use holdfast_core::types::ids::{ChunkId, NodeId, PartId, Partition, RequestId};
use holdfast_core::types::place::Place;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::format::record::decode_row;

use super::cluster::{CountedCluster, SECOND_US};
use super::load::SteadyLoad;
use super::{PARTITION_BITS, START_S};
use crate::uplinks::WideArea;

/// A home line: 5 Mbit/s at 40 ms.
pub(super) const THIN: WideArea = WideArea {
    round_trip_us: 40_000,
    bytes_per_s: 625_000,
};

/// A link between continents: 50 Mbit/s at 200 ms.
const LONG: WideArea = WideArea {
    round_trip_us: 200_000,
    bytes_per_s: 6_250_000,
};

/// Enough objects to fill every window of the repair several times.
pub(super) const OBJECTS: u64 = 200;

/// Time for gossip to notice that a site has gone.
pub(super) const NOTICING_S: u64 = 15;

/// Bytes are counted for this long after the last object has arrived, because duplicates may still be sent.
pub(super) const AFTERMATH_S: u64 = 20;

/// A catch-up that takes longer is given up.
const CATCH_UP_US_MAX: u64 = 600 * SECOND_US;

const POLL_EVERY_US: u64 = SECOND_US / 4;

/// Three sites, of which the last one is away.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sites {
    OneDiskEach,
    /// The other disks of the remaining sites take hints.
    ThreeDisksEach,
    /// The absent site is a witness, which holds only records and the bodies within them.
    ServersAndWitness,
}

impl Sites {
    pub(super) fn layout(self) -> Layout {
        let disks = if self == Self::ThreeDisksEach { 3 } else { 1 };
        let member = |index: u64| Member {
            id: NodeId(index + 1),
            name: format!("n{index}"),
            zone: format!("site-{}", index / disks),
            host: format!("host-{}", index / disks),
            capacity_bytes: 1 << 40,
            is_witness: self == Self::ServersAndWitness && index == 2,
        };
        Layout::of_disks((0..3 * disks).map(member).collect(), PARTITION_BITS)
    }
}

/// An outage, and what is written during it.
#[derive(Clone, Copy, Debug)]
pub struct Outage {
    pub sites: Sites,
    pub object_bytes: usize,
    /// Whether the absent site holds older values of the keys.
    pub overwrites: bool,
}

/// What the return of a site has cost.
#[derive(Clone, Copy, Debug)]
pub struct CatchUp {
    pub outage: Outage,
    pub objects: u64,
    /// The bytes between sites, beyond those of a return that has missed nothing.
    pub crossed_bytes: u64,
    /// `None`: something was still missing after ten minutes.
    pub took_us: Option<u64>,
}

/// Something that a member of the absent site must get.
enum Missed {
    Record(NodeId, Vec<u8>, RequestId),
    Chunk(NodeId, Partition, ChunkId),
}

impl Missed {
    fn has_arrived(&self, cluster: &CountedCluster) -> bool {
        match self {
            Self::Record(home, row_key, put) => {
                let row = cluster.store(*home).get(Space::Rows, row_key).ok().flatten();
                let record = row.and_then(|row| decode_row(&row).ok());
                record.is_some_and(|(_, record)| record.siblings().iter().any(|sibling| sibling.request == *put))
            }
            Self::Chunk(home, partition, id) => cluster.store(*home).has_chunk(*partition, *id),
        }
    }
}

impl Outage {
    #[must_use]
    pub fn all() -> Vec<Self> {
        let mut all = Vec::new();
        for sites in [Sites::OneDiskEach, Sites::ThreeDisksEach, Sites::ServersAndWitness] {
            for (object_bytes, overwrites) in [1, 30, 100]
                .into_iter()
                .flat_map(|kib| [(kib << 10, false), (kib << 10, true)])
            {
                all.push(Self {
                    sites,
                    object_bytes,
                    overwrites,
                });
            }
        }
        all.retain(|outage| outage.sites != Sites::ServersAndWitness || !outage.has_chunks());
        all
    }

    #[must_use]
    pub const fn has_chunks(self) -> bool {
        self.object_bytes > INLINE_BYTES_MAX
    }

    /// Small bodies suffer most from a low rate, and chunks from a long round trip.
    #[must_use]
    pub const fn link(self) -> WideArea {
        if self.has_chunks() { LONG } else { THIN }
    }

    /// # Panics
    ///
    /// If a put fails.
    #[must_use]
    pub fn measure(self) -> CatchUp {
        let layout = Arc::new(self.sites.layout());
        let in_last_site = layout.members().iter().filter(|member| member.zone == "site-2");
        let away = Vec::from_iter(in_last_site.map(|member| member.id));
        let mut cluster = CountedCluster::start(layout);
        cluster.run_for_s(START_S);
        let load = SteadyLoad::begin(&mut cluster);
        if self.overwrites {
            self.store_objects(&mut cluster, &load, OBJECTS, &[]);
        }
        let mut leave_and_return = |misses_objects: bool| {
            cluster.gather();
            cluster.set_away(&away);
            cluster.run_for_s(NOTICING_S);
            let missed = misses_objects.then(|| self.store_objects(&mut cluster, &load, 0, &away));
            cluster.run_for_s(NOTICING_S);
            cluster.set_away(&[]);
            cluster.spread(self.link());
            let mut took_us = None;
            let counts = cluster.count(|cluster| {
                took_us = await_arrival(cluster, missed.unwrap_or_default());
                cluster.run_for_s(AFTERMATH_S);
            });
            (counts.crossed_bytes, took_us)
        };
        let (idle_bytes, _) = leave_and_return(false);
        let (crossed_bytes, took_us) = leave_and_return(true);
        CatchUp {
            outage: self,
            objects: OBJECTS,
            crossed_bytes: crossed_bytes.saturating_sub(idle_bytes),
            took_us,
        }
    }

    /// Writes each key, with parts from `first_part` on. Returns what the members `away` have missed.
    fn store_objects(
        self,
        cluster: &mut CountedCluster,
        load: &SteadyLoad,
        first_part: u64,
        away: &[NodeId],
    ) -> Vec<Missed> {
        let (layout, settings) = (Arc::clone(&cluster.layout), load.settings);
        let body = Bytes::from(vec![first_part as u8; self.object_bytes]);
        let mut missed = Vec::new();
        for number in 0..OBJECTS {
            let (key, part) = (format!("missed/{number}"), PartId((first_part + number + 1).into()));
            let place = Place::of(&settings, &key, PARTITION_BITS);
            let put = load.store(cluster, key, body.clone(), part);
            let homes = layout
                .homes(place.partition, settings.n)
                .filter(|home| away.contains(home));
            missed.extend(homes.map(|home| Missed::Record(home, place.row_key(), put)));
            if self.has_chunks() {
                let id = ChunkId { part, index: 0 };
                let homes = Placement::of_chunk(&layout, id, settings.n)
                    .homes()
                    .filter(|home| away.contains(home));
                missed.extend(homes.map(|home| Missed::Chunk(home, chunk_partition(&layout, id), id)));
            }
        }
        assert!(!missed.iter().any(|missed| missed.has_arrived(cluster)));
        missed
    }
}

/// Runs the cluster until all has arrived, and returns how long that took.
fn await_arrival(cluster: &mut CountedCluster, mut missed: Vec<Missed>) -> Option<u64> {
    (1..=CATCH_UP_US_MAX / POLL_EVERY_US)
        .map(|poll| poll * POLL_EVERY_US)
        .find(|_| {
            cluster.run_for_us(POLL_EVERY_US);
            while missed.pop_if(|missed| missed.has_arrived(cluster)).is_some() {}
            missed.is_empty()
        })
}

impl CatchUp {
    /// Each site holds one copy of each body.
    #[must_use]
    pub const fn missed_bytes(&self) -> u64 {
        self.objects * self.outage.object_bytes as u64
    }
}

impl fmt::Display for CatchUp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (outage, missed) = (self.outage, self.missed_bytes() as f64);
        let (kib, age) = (
            outage.object_bytes >> 10,
            if outage.overwrites { "overwritten" } else { "new" },
        );
        write!(f, "{:?}, {} {age} objects of {kib} KiB: ", outage.sites, self.objects)?;
        write!(
            f,
            "{:.2} bytes crossed for each missed byte",
            self.crossed_bytes as f64 / missed
        )?;
        let Some(took_s) = self.took_us.map(|took_us| took_us as f64 / 1e6) else {
            return write!(f, ", and the site did not catch up");
        };
        let share = 100.0 * missed / (took_s * outage.link().bytes_per_s as f64);
        write!(f, " in {took_s:.1} s, which is {share:.0} % of the link")
    }
}
