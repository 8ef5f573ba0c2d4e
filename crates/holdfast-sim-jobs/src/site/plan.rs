//! A workload's options for a site, and the cluster and faults that a seed draws within them.

use std::ops::RangeInclusive;
use std::sync::Arc;

use holdfast_remote::RemoteTransport;
use holdfast_sim::factors::{Factor, FaultKind, Feature, Forced};
use holdfast_sim::plan::SeedPlan;
use holdfast_sim::rng::Rng;

/// The length of a day in lifecycle rules.
pub const DAY_MS: u64 = 5_000;

/// Under these faults, a node is either down or reachable by all others.
const CRASH_FAULTS: [FaultKind; 5] = [
    FaultKind::ShiftingOutage,
    FaultKind::Kill,
    FaultKind::PowerCut,
    FaultKind::CleanRestart,
    FaultKind::ClockJump,
];

/// These faults can make a running node unreachable or slow.
const OMISSION_FAULTS: [FaultKind; 10] = [
    FaultKind::Partition,
    FaultKind::OneWayCut,
    FaultKind::Deaf,
    FaultKind::Loss,
    FaultKind::LateDelivery,
    FaultKind::Duplication,
    FaultKind::Reorder,
    FaultKind::Pause,
    FaultKind::SlowDisk,
    FaultKind::FalseNews,
];

#[derive(Clone)]
pub struct SiteOptions {
    pub name: &'static str,
    pub nodes: RangeInclusive<usize>,
    /// The transport for the site's requests to other stores.
    pub transport: Option<Arc<dyn RemoteTransport>>,
    pub wrong_clocks: bool,
    pub day_ms: u64,
}

impl SiteOptions {
    pub fn named(name: &'static str) -> Self {
        Self {
            name,
            nodes: 3..=5,
            transport: None,
            wrong_clocks: true,
            day_ms: DAY_MS,
        }
    }

    pub(super) fn draw_plan(&self, rng: &mut Rng) -> SeedPlan {
        // Only larger clusters have stand-ins, so they are drawn more often.
        let [low, high] = [*self.nodes.start(), *self.nodes.end()].map(|count| count as u64);
        let nodes = rng.between(low, high).max(rng.between(low, high)) as usize;
        let has_omissions = rng.per_mille(600);
        let may_draw = |factor: &Factor| match factor {
            Factor::Feature(feature) => matches!(feature, Feature::Erasure | Feature::Collection),
            Factor::Fault(FaultKind::ClockJump) => self.wrong_clocks,
            Factor::Fault(kind) => CRASH_FAULTS.contains(kind) || has_omissions && OMISSION_FAULTS.contains(kind),
        };
        let off = Factor::all().filter(|factor| !may_draw(factor));
        // `Locks` restricts the draw to erasure codes with two parity fragments, which every bucket accepts (rule E1).
        let forced = off
            .fold(Forced::default(), Forced::without)
            .with(FaultKind::Kill)
            .with(Feature::Locks);
        let mut plan = std::iter::repeat_with(|| SeedPlan::draw_with(rng.next_u64(), forced))
            .find(|plan| plan.members == nodes)
            .expect("the iterator is infinite");
        plan.clients = 0;
        plan.partition_bits = rng.between(2, 4) as u8;
        plan.fault_count = rng.between(2, 16);
        if !self.wrong_clocks {
            plan.clock_offset_ms = 0;
        }
        if let Some(erasure) = &mut plan.erasure {
            // Chunks here exceed 32 KiB, and encoding them in the simulator's tiny default blocks would be slow.
            erasure.block_bytes = 4_096;
        }
        if let Some(changes) = &mut plan.changes {
            changes.loss = 0;
        }
        plan
    }
}
