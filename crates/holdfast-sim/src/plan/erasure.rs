//! The codes of a seed: small blocks, and the codes that operators choose from.

use std::collections::BTreeSet;

use holdfast_core::registry::N_DEFAULT;
use holdfast_core::types::erasure::Code;

use super::{BucketPlan, SeedPlan};
use crate::factors::{FactorSet, FaultKind, Feature};
use crate::rng::{Rng, Stream};

#[derive(Clone, Debug)]
pub struct ErasurePlan {
    pub block_bytes: u32,
    /// The default code of the founding layout.
    pub founding_code: Option<Code>,
    /// Whether that layout has N=5 by default. With `FiveCopies`, an operator raises the default otherwise (rule T2).
    pub is_founded_with_five: bool,
    /// The codes that operators set. Some may not fit a bucket, and are refused.
    pub codes: Vec<Code>,
    /// Longest time between two changes of a code.
    pub pause_us_max: u64,
}

/// The parity fragments that survive all losses of a run together. Object lock and W=3 need two (rule E1).
pub(super) fn parity_min(factors: FactorSet) -> u8 {
    let losses = factors.disks_lost_at_once() + u8::from(factors.has(FaultKind::WrongParity));
    losses.max(1 + u8::from(factors.has(Feature::Locks) || factors.has(Feature::FiveCopies)))
}

impl ErasurePlan {
    pub(super) fn draw(plan: &SeedPlan) -> Self {
        let mut rng = Rng::new(plan.seed, Stream::ErasurePlan);
        let layout = plan.layout();
        let mut all: Vec<Code> = (2..=6)
            .flat_map(|k| (parity_min(plan.factors)..=3).filter_map(move |m| Code::new(k, m)))
            .filter(|code| usize::from(code.width()) <= plan.members)
            .filter(|code| plan.buckets.iter().any(|bucket| bucket.takes(*code)))
            .filter(|code| !plan.has(FaultKind::HostLost) || layout.survival_of(*code).hosts > 0)
            .collect();
        if plan.has_two_dead_disks && all.iter().any(|code| code.m() > 1) {
            all.retain(|code| code.m() > 1);
        }
        let codes: BTreeSet<Code> = (0..3).map(|_| *rng.pick(&all)).collect();
        let fits_default = |code: &Code| {
            let mut following = plan.buckets.iter().filter(|bucket| bucket.n == N_DEFAULT);
            code.m() < N_DEFAULT && following.all(|bucket| bucket.takes(*code))
        };
        let block_bytes = *rng.pick(&[16, 24, 64]);
        let drawn = Some(*rng.pick(&all)).filter(|code| fits_default(code) && rng.per_mille(700));
        let of_shape = plan
            .shape
            .and_then(|shape| shape.code)
            .filter(|code| all.contains(code));
        let founding_code = of_shape.or(drawn);
        Self {
            block_bytes,
            founding_code,
            is_founded_with_five: plan.uses(Feature::FiveCopies) && founding_code.is_some() && rng.per_mille(600),
            codes: codes.into_iter().collect(),
            pause_us_max: rng.between(8_000_000, 40_000_000),
        }
    }
}

impl BucketPlan {
    /// Rule E1.
    const fn takes(&self, code: Code) -> bool {
        self.w <= code.m() + 1 && code.m() < self.n
    }
}
