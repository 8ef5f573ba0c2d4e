//! A workload's options for a site, and the cluster and faults that a seed draws within them.

use std::ops::RangeInclusive;
use std::sync::Arc;

use holdfast_remote::RemoteTransport;
use holdfast_sim::factors::{Factor, FaultKind, Feature, Forced};
use holdfast_sim::plan::SeedPlan;
use holdfast_sim::rng::Rng;

/// The length of a day in lifecycle rules.
pub const DAY_MS: u64 = 5_000;
pub const REAL_DAY_MS: u64 = 86_400_000;

/// Under these faults, a node is either down or reachable by all others.
const CRASH_FAULTS: [FaultKind; 6] = [
    FaultKind::DiskLost,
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

/// A cluster for measurements. Each of its nodes is a host.
#[derive(Clone, Copy)]
pub struct FixedHardware {
    pub disks_per_host: usize,
    pub mean_sync_ms: u64,
}

#[derive(Clone)]
pub struct SiteOptions {
    pub name: &'static str,
    pub nodes: RangeInclusive<usize>,
    /// The transport for the site's requests to other stores.
    pub transport: Option<Arc<dyn RemoteTransport>>,
    /// Only cuts single links, so that homes miss writes but keep serving. After a restart, reads would contact all homes.
    pub only_cuts_links: bool,
    /// Tombstones are always collected within the run. Otherwise the seed decides.
    pub collects_garbage: bool,
    pub day_ms: u64,
    /// `None`: the seed draws the hardware and the features.
    pub hardware: Option<FixedHardware>,
}

impl SiteOptions {
    pub fn named(name: &'static str) -> Self {
        Self {
            name,
            nodes: 3..=5,
            transport: None,
            only_cuts_links: false,
            collects_garbage: false,
            day_ms: DAY_MS,
            hardware: None,
        }
    }

    pub(super) fn draw_plan(&self, rng: &mut Rng) -> SeedPlan {
        // Only larger clusters have stand-ins, so they are drawn more often.
        let [low, high] = [*self.nodes.start(), *self.nodes.end()].map(|count| count as u64);
        let nodes = rng.between(low, high).max(rng.between(low, high)) as usize;
        let has_omissions = rng.per_mille(600);
        let may_draw = |factor: &Factor| match factor {
            _ if self.only_cuts_links || self.hardware.is_some() => false,
            Factor::Feature(feature) => matches!(
                feature,
                Feature::Erasure | Feature::Collection | Feature::Members | Feature::DeadMember
            ),
            Factor::Fault(kind) => CRASH_FAULTS.contains(kind) || has_omissions && OMISSION_FAULTS.contains(kind),
        };
        let certain_fault = if self.only_cuts_links {
            FaultKind::OneWayCut
        } else {
            FaultKind::Kill
        };
        let off = Factor::all().filter(|factor| !may_draw(factor));
        // `Locks` restricts the draw to erasure codes with two parity fragments, which every bucket accepts (rule E1).
        let mut forced = off
            .fold(Forced::default(), Forced::without)
            .with(Feature::Locks)
            .with(certain_fault);
        if self.collects_garbage {
            forced = forced.with(Feature::Collection);
        }
        let mut plan = std::iter::repeat_with(|| SeedPlan::draw_mixed(rng.next_u64(), forced))
            .find(|plan| plan.members == nodes)
            .expect("the iterator is infinite");
        plan.clients = 0;
        plan.partition_bits = rng.between(2, 4) as u8;
        plan.fault_count = if self.only_cuts_links { 20 } else { rng.between(2, 16) };
        if let Some(hardware) = self.hardware {
            plan.members = nodes * hardware.disks_per_host;
            plan.hosts = (0..plan.members).map(|member| (member % nodes) as u64).collect();
            // A sync takes between once and twice this time.
            plan.sync_us = hardware.mean_sync_ms * 2_000 / 3;
            (plan.partition_bits, plan.latency_us, plan.clock_offset_ms) = (6, 200, 0);
            (plan.cold_loads, plan.round_loss) = (0, 0);
        }
        if let Some(erasure) = &mut plan.erasure {
            // Chunks here exceed 32 KiB, and encoding them in the simulator's tiny default blocks would be slow.
            erasure.block_bytes = 4_096;
        }
        if let Some(changes) = &mut plan.changes {
            changes.loss = 0;
            // Locks and trusted time need three clocks, so that a wrong one is outvoted (rules V8, J2).
            changes.serving_min = 3;
        }
        plan
    }
}
