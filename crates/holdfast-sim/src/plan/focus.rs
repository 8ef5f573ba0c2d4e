//! Gives half of the seeds a *focus*: three to five factors that can meet, such as a fault and a feature that it can hurt.
//!
//! A mixed seed meets about twelve factors, which hide each other: a collection seldom gets through its gate among so many
//! faults, and the autopilot never finds a quiet time. Focused seeds take the rows of one table in turn, so any 58
//! consecutive seeds that begin with an even one have every row. Each row leads with some factors and draws the others.

use crate::factors::FaultKind::{
    self, ChunkErrors, CleanRestart, ClockJump, Deaf, DiskFull, DiskHangs, DiskLost, DiskRefusesWrites, Duplication,
    FalseNews, HostCutOff, HostLost, HostPowerCut, Kill, LateDelivery, Loss, LostAnswers, OldCopy, OneWayCut,
    Partition, Pause, PiecesLost, PowerCut, Reorder, Rot, RowsLost, ShiftingOutage, SlowDisk, TableDamaged,
    TwoDisksLost, WitnessFull, WrongCodec, WrongParity,
};
use crate::factors::Feature::{
    self, BudgetSpent, Collection, Copies, DeadMember, DeletedBuckets, DisksLostInTurn, Erasure, FiveCopies, Gateway,
    Hosts, Locks, LongAbsence, Members, Plain, Rollback, Rounds, Uploads, Versions, Witness,
};
use crate::factors::{Factor, FactorSet};
use crate::rng::{Rng, Stream};

/// The fewest and the most factors of a focus, without their prerequisites.
const FACTORS_COUNT: (u64, u64) = (3, 5);

/// What a focus fixes beside its factors. Other seeds draw these by chance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Setting {
    /// No fault strikes, so no request may fail.
    Calm,
    /// The autopilot must remove the dead member.
    Autopilot,
    /// The cluster has its witness from the start, and keeps it. `BudgetSpent` destroys a server.
    FoundedWitness,
    /// Zones of several nodes lie 300 ms apart, and their uplinks are limited (rules Z3, Z4).
    FarZones,
    /// Zones have several nodes, and a write fails without a second zone (rule Z2).
    RequiredZones,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Focus {
    pub factors: FactorSet,
    pub setting: Option<Setting>,
}

type Factors = (&'static [Feature], &'static [FaultKind]);

// The companions of a row, by the part of the protocol that they use or hurt.
#[rustfmt::skip]
const RECORDS: Factors = (
    &[Plain, Rounds, Versions, Uploads, Gateway, Hosts],
    &[Loss, LateDelivery, Duplication, Reorder, Partition, OneWayCut, Kill, PowerCut, Pause, SlowDisk, LostAnswers,
      ClockJump, DiskFull, ShiftingOutage],
);
const CHUNKS: Factors = (
    &[Uploads, Hosts, Collection, Members, BudgetSpent],
    &[Partition, Kill, PowerCut, SlowDisk, ChunkErrors, DiskFull, PiecesLost],
);
const LAYOUTS: Factors = (
    &[Rounds, Versions, Uploads, Copies, DeadMember, Hosts, BudgetSpent],
    &[
        Loss,
        Duplication,
        Partition,
        Kill,
        PowerCut,
        Pause,
        ChunkErrors,
        DiskLost,
    ],
);
const GARBAGE: Factors = (
    &[Plain, Versions, Uploads, DeletedBuckets, Erasure, LongAbsence],
    &[
        LateDelivery,
        Partition,
        Kill,
        PowerCut,
        CleanRestart,
        ClockJump,
        FalseNews,
    ],
);
const REFILLS: Factors = (
    &[Plain, Rounds, Uploads, Erasure, BudgetSpent],
    &[Loss, Partition, Kill, PowerCut, Rot, OldCopy, RowsLost],
);
/// These destroy no data and keep no member away for long, so they leave a rare situation its chance.
const MILD: Factors = (&[Plain, Uploads, Gateway], &[Duplication, Reorder, LostAnswers]);
const CLIENTS: Factors = (&[Plain, Rounds, Versions, Uploads, Copies, Gateway], &[]);

/// The leading factors, the companions and the setting of each focus. The number of rows is a prime, because the world
/// makes some choices by remainders of the seed.
#[rustfmt::skip]
const ROWS: [(Factors, Factors, Option<Setting>); 29] = [
    ((&[Witness, Hosts, BudgetSpent], &[]), MILD, Some(Setting::FoundedWitness)),
    ((&[Plain], &[Partition, PowerCut]), RECORDS, None),
    ((&[Rounds], &[Loss, PowerCut]), RECORDS, None),
    ((&[Members], &[Kill, Partition]), LAYOUTS, None),
    ((&[Erasure], &[ChunkErrors, PowerCut]), CHUNKS, None),
    ((&[Collection, Uploads], &[LateDelivery]), GARBAGE, None),
    ((&[Versions], &[Loss, ClockJump]), RECORDS, None),
    ((&[DeadMember], &[CleanRestart]), MILD, Some(Setting::Autopilot)),
    ((&[Rounds], &[RowsLost, Duplication]), REFILLS, None),
    ((&[Witness], &[WitnessFull]), MILD, Some(Setting::FoundedWitness)),
    ((&[LongAbsence, Plain], &[Reorder]), MILD, None),
    ((&[Plain], &[Partition]), RECORDS, Some(Setting::FarZones)),
    ((&[Erasure], &[Rot, WrongCodec]), CHUNKS, None),
    ((&[Copies], &[Loss, PowerCut]), LAYOUTS, None),
    ((&[Plain], &[ShiftingOutage, FalseNews]), RECORDS, None),
    ((&[DisksLostInTurn], &[OneWayCut]), REFILLS, None),
    ((&[Locks, Collection], &[Pause]), GARBAGE, None),
    ((&[FiveCopies, BudgetSpent], &[HostPowerCut]), CHUNKS, None),
    ((&[Plain, BudgetSpent], &[Partition]), MILD, Some(Setting::RequiredZones)),
    ((&[DeletedBuckets], &[Reorder, Deaf]), RECORDS, None),
    ((&[Members], &[Rot, TableDamaged]), LAYOUTS, None),
    ((&[Rollback, Plain], &[OldCopy]), REFILLS, None),
    ((&[], &[HostLost, HostCutOff, DiskFull]), CHUNKS, None),
    ((&[Erasure], &[PiecesLost, WrongParity]), CHUNKS, None),
    ((&[Gateway], &[DiskHangs, LostAnswers]), RECORDS, None),
    ((&[Members, Erasure], &[]), CLIENTS, Some(Setting::Calm)),
    ((&[Versions], &[TwoDisksLost]), REFILLS, None),
    ((&[Rounds], &[DiskRefusesWrites, SlowDisk]), RECORDS, None),
    ((&[DeadMember, Erasure, BudgetSpent], &[]), LAYOUTS, None),
];

fn listed((features, faults): Factors) -> impl Iterator<Item = Factor> {
    let features = features.iter().copied().map(Factor::Feature);
    features.chain(faults.iter().copied().map(Factor::Fault))
}

impl Focus {
    /// `None`: the seed is mixed. Of the seeds 2n and 2n + 1, one is focused. It is not always the even one, because the
    /// world makes some choices by the parity of the seed.
    #[must_use]
    pub fn of(seed: u64) -> Option<Self> {
        let (leaders, companions, setting) = ROWS[(seed / 2 % ROWS.len() as u64) as usize];
        let mut rng = (seed.count_ones().is_multiple_of(2)).then(|| Rng::new(seed, Stream::Focus))?;
        let (mut factors, mut companions) = (
            FactorSet::from_iter(listed(leaders)),
            Vec::from_iter(listed(companions)),
        );
        // Disks of hosts share one zone.
        let has_zones = matches!(setting, Some(Setting::FarZones | Setting::RequiredZones));
        companions.retain(|factor| !(has_zones && *factor == Hosts.into()));
        let count = rng.between(FACTORS_COUNT.0, FACTORS_COUNT.1) as usize;
        while factors.iter().count() < count {
            factors = factors.with(*rng.pick(&companions));
        }
        Some(Self { factors, setting })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::SeedPlan;

    #[test]
    fn half_of_the_seeds_have_three_to_five_factors_and_keep_them() {
        for pair in 0..500 {
            let plans = [2 * pair, 2 * pair + 1].map(SeedPlan::draw);
            let focused = Vec::from_iter(plans.iter().filter_map(|plan| Some((plan, plan.focus?))));
            let [(plan, focus)] = focused[..] else {
                panic!("one of two seeds is focused: {plans:?}")
            };
            assert!((3..=5).contains(&focus.factors.iter().count()), "{plan:?}");
            assert!(focus.factors.iter().all(|factor| plan.factors.has(factor)), "{plan:?}");
        }
    }

    #[test]
    fn the_first_sixty_seeds_draw_every_factor_several_times_and_in_a_focused_seed() {
        let plans = Vec::from_iter((0..60).map(SeedPlan::draw));
        for factor in Factor::all() {
            let drawn = Vec::from_iter(plans.iter().filter(|plan| plan.factors.has(factor)));
            assert!(drawn.len() >= 3, "{factor:?} is in {} seeds", drawn.len());
            assert!(drawn.iter().any(|plan| plan.focus.is_some()), "{factor:?}");
        }
    }
}
