//! The shapes of cluster for which the manual promises a failure budget (rules T1, T2).

use holdfast_core::types::erasure::Code;

use crate::factors::{FactorSet, FaultKind, Feature};
use crate::rng::{Rng, Stream};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shape {
    pub hosts: usize,
    pub disks_per_host: usize,
    /// The code with which such a cluster is founded.
    pub code: Option<Code>,
}

/// Hosts, disks of each, the k of the code k+2 or 0 for none, and how often it is drawn. Large clusters cost more.
/// Hosts with one disk each are the seeds without `Hosts`.
const SHAPES: [(usize, usize, u8, u64); 9] = [
    (1, 2, 0, 30),
    (1, 3, 0, 5),
    (3, 4, 0, 3),
    (1, 4, 2, 24),
    (1, 6, 4, 8),
    (1, 12, 6, 2),
    (3, 2, 4, 4),
    (3, 4, 4, 2),
    (5, 3, 6, 1),
];

/// The weight of drawing members and hosts at random instead.
const IRREGULAR_WEIGHT: u64 = 10;

impl Shape {
    /// Draws a shape that survives the other faults of the seed.
    pub(super) fn draw(seed: u64, factors: FactorSet, members_min: usize) -> Option<Self> {
        if !factors.has(Feature::Hosts) || !factors.has(Feature::BudgetSpent) && !factors.has(Feature::FiveCopies) {
            return None;
        }
        let weights = SHAPES.map(|(hosts, disks, k, weight)| {
            let fits = hosts * disks >= members_min
                && (k > 0) == factors.has(Feature::Erasure)
                && (hosts > 2 || !factors.has(FaultKind::HostLost));
            weight * u64::from(fits)
        });
        let at = Rng::numbered(seed, Stream::Size, 1).weighted(&[&weights[..], &[IRREGULAR_WEIGHT]].concat());
        SHAPES.get(at).map(|&(hosts, disks_per_host, k, _)| Self {
            hosts,
            disks_per_host,
            code: Code::new(k, 2),
        })
    }
}
