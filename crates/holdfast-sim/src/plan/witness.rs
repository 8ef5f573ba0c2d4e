//! Two servers and a witness: their sizes, and the cluster from which a seed grows into that shape (rules W1 to W5).
//!
//! The machines are numbered in this order: the first server, the second one, the witness, a spare witness, and further
//! members of the servers. Where members are nodes, a *server* is a room, and each of its nodes is a host.

use holdfast_core::layout::Member;

use super::{Setting, members_min, numbered_member};
use crate::factors::{FactorSet, FaultKind, Feature};
use crate::rng::{Rng, Stream};

/// The members of each server, and how often they are drawn. Large clusters cost more.
const SERVERS: [([usize; 2], u64); 9] = [
    ([1, 1], 34),
    ([2, 1], 14),
    ([1, 2], 6),
    ([2, 2], 20),
    ([3, 1], 8),
    ([3, 3], 6),
    ([4, 2], 6),
    ([6, 1], 5),
    ([6, 6], 1),
];

const WITNESS_BYTES: u64 = 1 << 34;
const SMALLER_DISK_BYTES: u64 = 1 << 39;

/// What the cluster is at its founding.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// Two servers and a witness.
    Founded,
    OneServer,
    TwoServers,
    /// The later witness is a full member.
    ThreeServers,
}

/// Where a machine stands. The discriminant is the number of its host if members are disks, and that of its site.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MachineSite {
    FirstServer,
    SecondServer,
    Witness,
    SpareWitness,
}

impl MachineSite {
    pub(crate) const SERVERS: [Self; 2] = [Self::FirstServer, Self::SecondServer];
}

#[derive(Clone, Copy, Debug)]
pub struct WitnessPlan {
    /// The members of each server, without those that `Members` adds.
    pub servers: [usize; 2],
    pub origin: Origin,
    pub are_disks: bool,
    /// Whether each [`MachineSite`] is a zone. Otherwise all machines share one.
    pub has_sites: bool,
    /// Whether the members of the second server are half as large.
    pub has_smaller_disks: bool,
    /// Whether the operator promotes, demotes and replaces the witness (rule W5).
    pub changes_roles: bool,
    /// The spare witness, and the further members of the servers.
    spares_count: usize,
}

impl Origin {
    const fn founders(self, [first, second]: [usize; 2]) -> usize {
        match self {
            Self::OneServer => first,
            Self::TwoServers => first + second,
            Self::Founded | Self::ThreeServers => first + second + 1,
        }
    }
}

impl WitnessPlan {
    pub(super) fn draw(seed: u64, factors: FactorSet, setting: Option<Setting>) -> Option<Self> {
        let is_fixed = setting == Some(Setting::FoundedWitness);
        let mut rng = factors.has(Feature::Witness).then(|| Rng::new(seed, Stream::Witness))?;
        let weights = if factors.has(Feature::Erasure) {
            // A witness forbids codes, so they come first.
            [0, 50, 25, 25]
        } else if factors.has(FaultKind::HostLost) || is_fixed {
            [1, 0, 0, 0]
        } else {
            [45, 25, 18, 12]
        };
        let origins = [
            Origin::Founded,
            Origin::OneServer,
            Origin::TwoServers,
            Origin::ThreeServers,
        ];
        let origin = origins[rng.weighted(&weights)];
        // These two faults need five members only where every member votes.
        let founders_min = members_min(factors.without(FaultKind::ShiftingOutage).without(FaultKind::HostLost));
        let fitting = SERVERS.map(|(servers, weight)| weight * u64::from(origin.founders(servers) >= founders_min));
        let changes_roles = rng.per_mille(400) && !is_fixed;
        Some(Self {
            servers: SERVERS[rng.weighted(&fitting)].0,
            origin,
            are_disks: factors.has(Feature::Hosts),
            has_sites: rng.per_mille(500),
            has_smaller_disks: rng.per_mille(400),
            changes_roles,
            spares_count: if factors.has(Feature::Members) {
                1 + MachineSite::SERVERS.len()
            } else {
                changes_roles.into()
            },
        })
    }

    pub(super) const fn founders(self) -> usize {
        self.origin.founders(self.servers)
    }

    /// The members of the finished shape. They are the first machines.
    pub(crate) const fn members(self) -> usize {
        Origin::Founded.founders(self.servers)
    }

    /// Founders and joiners.
    pub(crate) const fn machines(self) -> usize {
        self.members() + self.spares_count
    }

    pub(crate) const fn location_of(self, machine: usize) -> MachineSite {
        match machine.checked_sub(self.servers[0] + self.servers[1]) {
            None if machine < self.servers[0] => MachineSite::FirstServer,
            None => MachineSite::SecondServer,
            Some(0) => MachineSite::Witness,
            Some(1) => MachineSite::SpareWitness,
            Some(further) => MachineSite::SERVERS[further % 2],
        }
    }

    /// The host of each founder and joiner, if members are disks.
    pub(super) fn hosts(self) -> Vec<u64> {
        let disks = (0..self.machines()).filter(|_| self.are_disks);
        disks.map(|disk| self.location_of(disk) as u64).collect()
    }

    /// Builds the layout entry with which the node `number` founds or joins the cluster. `host` is the number of its
    /// machine, and is `None` unless members are disks.
    pub(super) fn member(self, number: u64, host: Option<u64>) -> Member {
        let (location, plain) = (self.location_of(number as usize - 1), numbered_member(number));
        let site = host.unwrap_or(location as u64);
        let is_witness = location == MachineSite::SpareWitness
            || location == MachineSite::Witness && self.origin != Origin::ThreeServers;
        Member {
            zone: format!("zone-{}", if self.has_sites { site } else { 0 }),
            host: format!("host-{}", host.unwrap_or(number)),
            capacity_bytes: match location {
                _ if is_witness => WITNESS_BYTES,
                MachineSite::SecondServer if self.has_smaller_disks => SMALLER_DISK_BYTES,
                _ => plain.capacity_bytes,
            },
            is_witness,
            ..plain
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::factors::Forced;
    use crate::plan::SeedPlan;

    #[test]
    fn a_seed_without_a_witness_has_the_plan_that_it_would_have_if_there_were_none() {
        let mut witness_count = 0;
        for seed in 0..400 {
            let plan = SeedPlan::draw(seed);
            if plan.witness.is_some() {
                witness_count += 1;
            } else {
                let without = SeedPlan::draw_with(seed, Forced::default().without(Feature::Witness));
                assert_eq!(format!("{plan:?}"), format!("{without:?}"));
            }
        }
        assert!((30..70).contains(&witness_count), "{witness_count} of 400");
    }

    #[test]
    fn a_coded_machine_with_five_copies_grows_and_only_a_founded_shape_begins_with_a_witness() {
        let forced = Forced::default().with(Feature::Witness);
        let mut has_coded_machine = false;
        for seed in 0..400 {
            let plan = SeedPlan::draw_with(seed, forced);
            let (layout, witness) = (plan.layout(), plan.witness.expect("it is forced"));
            assert_eq!(layout.has_witness(), witness.origin == Origin::Founded, "seed {seed}");
            has_coded_machine |=
                witness.origin == Origin::OneServer && witness.are_disks && layout.has_raised_default();
        }
        assert!(has_coded_machine);
    }
}
