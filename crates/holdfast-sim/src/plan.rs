//! The plan of a seed: its factors, and a cluster whose promises cover them. It is drawn before anything runs.

mod buckets;
mod erasure;
mod focus;
mod hosts;
mod shapes;
mod steps;
mod witness;
mod zones;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use holdfast_core::config::MESSAGE_LIFE_MS;
use holdfast_core::layout::{Layout, Member};
use holdfast_core::registry::N_DEFAULT;
use holdfast_core::types::erasure::BLOCK_BYTES;
use holdfast_core::types::ids::NodeId;

use crate::factors::{Factor, FactorSet, Feature, Forced};
use crate::rng::{Rng, Stream};

pub use crate::factors::FaultKind;
pub use buckets::{BucketPlan, ContextStyle};
pub use erasure::ErasurePlan;
pub use focus::{Focus, Setting};
pub(crate) use hosts::most_on_one_host;
pub use shapes::Shape;
pub use steps::SlowStep;
pub use witness::{MachineSite, Origin, WitnessPlan};
pub(crate) use zones::FAR_ROUND_TRIP_US;
pub use zones::ZonesPlan;

/// Message life in runs that collect garbage, in milliseconds.
const SHORT_LIFE_MS: u64 = 6_000;

/// Slower disks do not queue, because the checkers expect a disk without a fault to answer well within a second.
const QUEUED_SYNC_US_MAX: u64 = 3_000;

const JOINERS_MAX: u64 = 3;

/// Machines that replace two dead disks.
const NEW_DISKS: usize = 2;

/// The most machines in a run, including those that join later, unless the cluster has a [`Shape`] or a witness.
const MACHINES_MAX: usize = 8;

/// The least N whose majority survives two lost disks.
const N_FOR_TWO_LOSSES: u8 = 5;

/// A group of clients with buckets and checkers of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ClientKind {
    Plain,
    Racing,
    Versioning,
}

impl ClientKind {
    /// The groups that use these features. There is always one.
    pub(crate) fn needed_for(factors: FactorSet) -> Vec<Self> {
        let has_versions = factors.has(Feature::Versions) || factors.has(Feature::Locks);
        let races = factors.has(Feature::Rounds) || factors.has(Feature::DeletedBuckets) && !has_versions;
        // Racing clients make no uploads, and those that only race for a bucket make too few requests.
        let needs_plain = !has_versions && (factors.has(Feature::Uploads) || !factors.has(Feature::Rounds));
        let kinds = [
            (factors.has(Feature::Plain) || needs_plain).then_some(Self::Plain),
            races.then_some(Self::Racing),
            has_versions.then_some(Self::Versioning),
        ];
        kinds.into_iter().flatten().collect()
    }
}

#[derive(Clone, Debug)]
pub struct SeedPlan {
    pub seed: u64,
    /// What the seed has drawn. The other fields are made to fit.
    pub factors: FactorSet,
    /// `None`: the seed is mixed.
    pub focus: Option<Focus>,
    pub members: usize,
    /// `None`: members and hosts are drawn at random.
    pub shape: Option<Shape>,
    /// The host of each machine, if members are disks (rule K6). Empty: each machine is a host.
    pub hosts: Vec<u64>,
    /// log₂ of the number of partitions.
    pub partition_bits: u8,
    /// Those of the plain clients, without the system bucket.
    pub buckets: Vec<BucketPlan>,
    /// Kinds of fault that may strike.
    pub faults: Vec<FaultKind>,
    pub fault_count: u64,
    /// The kinds of step that are delayed for long while faults strike.
    pub stretched: Vec<SlowStep>,
    /// Shortest duration of the safety phase.
    pub window_us: u64,
    pub clients: usize,
    /// Longest pause of a client between two tasks.
    pub think_us_max: u64,
    /// Shortest latency of a link.
    pub latency_us: u64,
    pub zones: ZonesPlan,
    /// Shortest time of a sync.
    pub sync_us: u64,
    /// Greatest difference of a wall clock from true time at the start.
    pub clock_offset_ms: u64,
    /// Whether nodes cannot read the kernel's boot id, so that every restart counts as unclean.
    pub kernel_unknown: bool,
    /// Message life (rule G2). If it is short, garbage is collected within the run.
    pub message_life_ms: u64,
    /// Whether messages on a cut link arrive when the cut ends, as over TCP, instead of being lost.
    pub holds: bool,
    /// Whether some clients use a gateway.
    pub has_gateway: bool,
    /// In a racing run, so many of a thousand reads and steps of rounds are lost. Homes then differ
    /// for long enough to be seen.
    pub round_loss: u64,
    /// So many of a thousand loads of rows must wait for the disk. The others find their rows cached.
    pub cold_loads: u64,
    /// Whether each disk has one arm, for which its syncs, loads and chunk operations queue.
    pub has_disk_queues: bool,
    /// Whether `DisksLostInTurn` takes two disks at once, provided that all stored objects must survive that.
    pub has_two_dead_disks: bool,
    /// Machines that may replace those which `BudgetSpent` destroys.
    successors_count: usize,
    /// `None`: the founding layout stays.
    pub changes: Option<MembersPlan>,
    /// `None`: no code is ever set.
    pub erasure: Option<ErasurePlan>,
    /// `None`: no member is ever a witness.
    pub witness: Option<WitnessPlan>,
}

/// How the members change in a run.
#[derive(Clone, Copy, Debug)]
pub struct MembersPlan {
    /// Machines that may join.
    pub joiners: usize,
    /// Operators drain no member below this number.
    pub serving_min: usize,
    /// Longest time between two requests of operators.
    pub pause_us_max: u64,
    /// Whether a member dies, and must be removed.
    pub has_death: bool,
    /// Whether that is left to the autopilot.
    pub has_autopilot: bool,
    /// So many of a thousand reads and writes are lost, and more of the news of a layout.
    pub loss: u64,
    /// Operators change the N of buckets, to this number at least. `None`: they never do.
    pub copies_min: Option<u8>,
}

/// Draws the factors. Some seeds whose layout changes get no fault, and all others at least one.
fn draw_factors(seed: u64, focus: Option<Focus>, forced: Forced) -> FactorSet {
    let factors = FactorSet::draw(seed, focus.map(|focus| focus.factors), forced);
    let is_fault = |factor: Factor| {
        matches!(
            factor,
            Factor::Fault(_)
                | Factor::Feature(
                    Feature::DeadMember
                        | Feature::DisksLostInTurn
                        | Feature::BudgetSpent
                        | Feature::Rollback
                        | Feature::LongAbsence
                )
        )
    };
    let changes_layout =
        factors.has(Feature::Members) || factors.has(Feature::Erasure) || factors.has(Feature::Witness);
    let by_chance = Rng::new(seed, Stream::Calm).per_mille(120);
    let is_calm = focus.map_or(by_chance, |focus| focus.setting == Some(Setting::Calm));
    if is_calm && changes_layout && !forced.on.iter().any(is_fault) {
        factors.iter().filter(|factor| !is_fault(*factor)).collect()
    } else if FaultKind::ALL.into_iter().any(|kind| factors.has(kind)) {
        factors
    } else {
        factors.with(FaultKind::Kill)
    }
}

/// Draws the number of founders, which is at least what the factors need.
fn draw_members(seed: u64, factors: FactorSet, setting: Option<Setting>) -> usize {
    let (has_codes, changes) = (factors.has(Feature::Erasure), factors.has(Feature::Members));
    let weights: &[u64] = if matches!(setting, Some(Setting::FarZones | Setting::RequiredZones)) {
        &[0, 0, 0, 0, 40, 60]
    } else if setting == Some(Setting::Autopilot) {
        &[0, 0, 20, 50, 30]
    } else if has_codes || factors.has(Feature::Hosts) {
        &[0, 0, 15, 35, 22, 18, 6, 4]
    } else if factors.has(Feature::LongAbsence) {
        &[0, 0, 25, 15, 45, 15]
    } else if changes {
        &[25, 6, 39, 12, 18]
    } else {
        &[8, 8, 44, 15, 25]
    };
    let members = 1 + Rng::new(seed, Stream::Size).weighted(weights);
    members
        .max(members_min(factors))
        .min(MACHINES_MAX - usize::from(changes))
}

fn members_min(factors: FactorSet) -> usize {
    let members = [
        2 * usize::from(factors.disks_lost_at_once()) + 1,
        // Two homes must be able to leave, and still be a minority.
        if factors.has(FaultKind::ShiftingOutage) { 5 } else { 1 },
        // A lost host has two disks, which must be a minority.
        if factors.has(FaultKind::HostLost) { 5 } else { 1 },
        if factors.has(Feature::Erasure) {
            2 + usize::from(erasure::parity_min(factors))
        } else {
            1
        },
    ];
    members.into_iter().fold(1, usize::max)
}

/// The drawn kinds of fault that can strike this cluster.
fn possible_faults(
    factors: FactorSet,
    members: usize,
    shape: Option<Shape>,
    witness: Option<WitnessPlan>,
) -> Vec<FaultKind> {
    let is_possible = |kind: &FaultKind| match witness {
        // A host is lost only if every layout so far survives that, and those before a growth do not.
        Some(witness) => *kind != FaultKind::HostLost || witness.origin == Origin::Founded,
        None if members == 1 && !factors.has(Feature::Members) => !kind.needs_peers(),
        None => *kind != FaultKind::HostCutOff || shape.is_none_or(|shape| shape.hosts > 1),
    };
    let mut faults = Vec::from_iter(FaultKind::ALL.into_iter().filter(|kind| factors.has(*kind)));
    let is_calm = faults.is_empty();
    faults.retain(is_possible);
    faults.extend((faults.is_empty() && !is_calm).then_some(FaultKind::PowerCut));
    faults
}

impl SeedPlan {
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        Self::draw_with(seed, Forced::default())
    }

    #[must_use]
    pub fn draw_with(seed: u64, forced: Forced) -> Self {
        let mut plan = Self::draw_around(seed, Focus::of(seed), forced);
        plan.stretched = plan.draw_stretched_steps();
        plan
    }

    /// A mixed plan without stretches or distant zones, for a workload whose bodies have their real size.
    #[must_use]
    pub fn draw_mixed(seed: u64, forced: Forced) -> Self {
        let mut plan = Self::draw_around(seed, None, forced);
        plan.zones = ZonesPlan::side_by_side(seed);
        plan
    }

    fn draw_around(seed: u64, focus: Option<Focus>, forced: Forced) -> Self {
        let (factors, setting) = (draw_factors(seed, focus, forced), focus.and_then(|focus| focus.setting));
        let (witness, kinds) = (
            WitnessPlan::draw(seed, factors, setting),
            ClientKind::needed_for(factors),
        );
        let shape = Shape::draw(seed, factors, members_min(factors)).filter(|_| witness.is_none());
        let members = match (witness, shape) {
            (Some(witness), _) => witness.founders(),
            (None, Some(shape)) => shape.hosts * shape.disks_per_host,
            (None, None) => draw_members(seed, factors, setting),
        };
        let has_sites = witness.map_or(!factors.has(Feature::Hosts) && members > 1, |witness| witness.has_sites);
        // Beside a witness, a read of three of five homes would need all three, and so a damaged copy too.
        let has_damage = factors.has(FaultKind::Rot) || factors.has(FaultKind::TableDamaged);
        let homes_max = witness.filter(|_| has_damage).map_or(members, |_| N_DEFAULT.into());
        let mut rng = Rng::new(seed, Stream::Plan);
        let has_few_clients = kinds.len() > 1 || factors.has(Feature::Erasure);
        let mut plan = Self {
            seed,
            factors,
            focus,
            members,
            shape,
            hosts: witness.map_or_else(|| hosts::draw_hosts(seed, factors, members, shape), WitnessPlan::hosts),
            successors_count: 0,
            stretched: Vec::new(),
            partition_bits: rng.between(0, 4) as u8,
            faults: possible_faults(factors, members, shape, witness),
            fault_count: rng.between(6, 24),
            window_us: (rng.between(60, 75) + 175 * u64::from(factors.has(Feature::LongAbsence))) * 1_000_000,
            clients: kinds.len()
                * if has_few_clients {
                    rng.between(3, 4)
                } else {
                    rng.between(4, 9)
                } as usize,
            // A few seeds are crowded. They cost more, and find races.
            think_us_max: if rng.per_mille(60) && !factors.has(Feature::Erasure) {
                rng.between(60_000, 300_000)
            } else {
                rng.between(1_000_000, 4_000_000)
            },
            latency_us: rng.spread(50, 4_000),
            zones: ZonesPlan::draw(seed, has_sites, factors.has(Feature::Hosts), setting),
            sync_us: rng.spread(100, 30_000),
            clock_offset_ms: *rng.pick(&[0, 60, 3_000, 3_000]),
            kernel_unknown: rng.per_mille(150),
            buckets: (0..rng.between(1, 2))
                .map(|index| BucketPlan::draw(&mut rng, homes_max, index))
                .collect(),
            holds: Rng::new(seed, Stream::Holding).per_mille(500),
            has_gateway: factors.has(Feature::Gateway),
            cold_loads: *Rng::new(seed, Stream::Loads).pick(&[0, 0, 100, 1_000]),
            has_disk_queues: Rng::numbered(seed, Stream::Loads, 1).per_mille(250),
            round_loss: *Rng::new(seed, Stream::Rounds).pick(&[0, 0, 50, 250]),
            message_life_ms: if factors.has(Feature::Collection) {
                SHORT_LIFE_MS
            } else {
                MESSAGE_LIFE_MS
            },
            has_two_dead_disks: factors.has(Feature::DisksLostInTurn)
                && witness.is_none()
                && Rng::numbered(seed, Stream::Faults, 1).per_mille(600),
            changes: None,
            erasure: None,
            witness,
        };
        plan.has_disk_queues &= plan.sync_us <= QUEUED_SYNC_US_MAX;
        if plan.is_calm() {
            (plan.fault_count, plan.round_loss, plan.clock_offset_ms) = (0, 0, 60);
        }
        plan.fit_buckets();
        plan.draw_changes();
        plan.provide_successors();
        plan.erasure = plan.uses(Feature::Erasure).then(|| ErasurePlan::draw(&plan));
        plan
    }

    /// Setting a code, replacing dead disks and tending a witness change the layout, too.
    fn draw_changes(&mut self) {
        let (changes_members, has_codes) = (self.uses(Feature::Members), self.uses(Feature::Erasure));
        let replaces_disks = self.has_two_dead_disks || self.uses(Feature::BudgetSpent);
        if !changes_members && !has_codes && !replaces_disks && self.witness.is_none() {
            return;
        }
        let mut rng = Rng::new(self.seed, Stream::ChangePlan);
        let has_death = self.uses(Feature::DeadMember);
        let has_bad_disk = self.factors.without(Feature::DeadMember).disks_lost_at_once() > 0;
        let is_only_rot_elsewhere = self.factors.has_two_victims() && !self.factors.loses_disk();
        let has_autopilot = (rng.per_mille(600) || self.is_set_to(Setting::Autopilot))
            && has_death
            && (!has_bad_disk || is_only_rot_elsewhere);
        if has_autopilot {
            // The autopilot waits for a time without other faults.
            self.fault_count = 6;
        }
        let needs_all_copies = has_bad_disk || has_death || has_codes;
        let joiners = (rng.between(2, JOINERS_MAX) as usize).min(MACHINES_MAX.saturating_sub(self.members).max(1));
        // Operators cannot lower a lock bucket below three copies (rule V8).
        let copies_min = if needs_all_copies || self.uses(Feature::Locks) {
            self.n_min()
        } else {
            1
        };
        self.changes = Some(MembersPlan {
            joiners: match self.witness {
                Some(witness) => witness.machines() - self.members,
                None if changes_members => joiners,
                None => 0,
            },
            pause_us_max: rng.between(3_000_000, 15_000_000),
            has_death,
            has_autopilot,
            loss: *rng.pick(&[0, 0, 50, 200]),
            copies_min: self.uses(Feature::Copies).then_some(copies_min),
            serving_min: if self.has(FaultKind::Rot) || self.has(FaultKind::TableDamaged) {
                // With fewer homes, a read may need the rotten copy.
                self.n_with_locks().into()
            } else if needs_all_copies {
                self.n_min().into()
            } else {
                rng.between(1, 3) as usize
            },
        });
    }

    #[must_use]
    pub fn uses(&self, feature: Feature) -> bool {
        self.factors.has(feature)
    }

    pub(crate) fn is_set_to(&self, setting: Setting) -> bool {
        self.focus.is_some_and(|focus| focus.setting == Some(setting))
    }

    /// The N that survives the losses of this run, if W is its majority.
    #[must_use]
    pub fn n_min(&self) -> u8 {
        if self.factors.disks_lost_at_once() > 1 {
            N_FOR_TWO_LOSSES
        } else {
            N_DEFAULT
        }
    }

    /// The founder that loses its disk together with the victim.
    pub(crate) fn second_victim(&self) -> Option<usize> {
        self.has(FaultKind::TwoDisksLost).then(|| self.founder_beside_victim())
    }

    /// The machine whose data rot.
    pub(crate) fn rot_victim(&self) -> usize {
        if self.factors.has_two_victims() {
            self.founder_beside_victim()
        } else {
            self.victim()
        }
    }

    fn founder_beside_victim(&self) -> usize {
        let distance = 1 + Rng::numbered(self.seed, Stream::Faults, 0).below(self.members as u64 - 1) as usize;
        (self.victim() + distance) % self.members
    }

    /// The machine that dies or loses its disk.
    pub(crate) fn victim(&self) -> usize {
        // Only the first joiner is a member for long enough.
        (self.seed % self.machines_under_faults().min(self.members + 1) as u64) as usize
    }

    /// The member with this id.
    pub(crate) fn member(&self, number: u64) -> Member {
        if let Some(witness) = self.witness {
            return witness.member(number, self.hosts.get(number as usize - 1).copied());
        }
        let has_autopilot = self.changes.is_some_and(|changes| changes.has_autopilot);
        match self.hosts.get(number as usize - 1) {
            // Most joiners give the autopilot a spare on the host of the member that dies.
            None if has_autopilot && number as usize > self.members && !number.is_multiple_of(3) => {
                let Member { zone, host, .. } = numbered_member(self.victim() as u64 + 1);
                Member {
                    zone,
                    host,
                    ..numbered_member(number)
                }
            }
            None => numbered_member(number),
            Some(host) => Member {
                zone: "zone-0".to_owned(),
                host: format!("host-{host}"),
                ..numbered_member(number)
            },
        }
    }

    /// The founding layout.
    pub fn layout(&self) -> Arc<Layout> {
        let members = (1..=self.members as u64).map(|number| self.member(number));
        let plain = match (self.hosts.is_empty(), self.witness) {
            (true, None) => layout(self.members, self.partition_bits),
            (true, Some(_)) => Arc::new(Layout::new(members.collect(), self.partition_bits)),
            (false, _) => Arc::new(Layout::of_disks(members.collect(), self.partition_bits)),
        };
        let plain = self.with_zone_settings(plain);
        let Some(ErasurePlan {
            founding_code: Some(code),
            is_founded_with_five,
            ..
        }) = self.erasure
        else {
            return plain;
        };
        let coded = Layout::clone(&plain).with_default_code(code).expect("the code fits");
        Arc::new(if is_founded_with_five {
            coded.with_raised_default()
        } else {
            coded
        })
    }

    /// The N of buckets in a run with locks. A lock needs three copies, so that one wrong clock is outvoted (rule V8).
    pub(crate) fn n_with_locks(&self) -> u8 {
        self.buckets.iter().map(|bucket| bucket.n).fold(3, u8::max)
    }

    pub(crate) fn changes_members(&self) -> bool {
        self.changes.is_some() && self.uses(Feature::Members)
    }

    /// Whether clients write many chunks.
    pub(crate) const fn writes_many_chunks(&self) -> bool {
        self.erasure.is_some() || self.witness.is_some()
    }

    pub(crate) fn block_bytes(&self) -> u32 {
        self.erasure.as_ref().map_or(BLOCK_BYTES, |erasure| erasure.block_bytes)
    }

    /// Founders, joiners, and the replacements of dead disks.
    #[must_use]
    pub fn machines(&self) -> usize {
        self.successors().end + if self.has_two_dead_disks { NEW_DISKS } else { 0 }
    }

    /// The machines that may replace those which `BudgetSpent` destroys.
    pub(crate) fn successors(&self) -> Range<usize> {
        self.machines_under_faults()..self.machines_under_faults() + self.successors_count
    }

    /// Founders and joiners.
    pub(crate) fn machines_under_faults(&self) -> usize {
        self.members + self.changes.map_or(0, |changes| changes.joiners)
    }

    /// Whether changes of the members are the only disturbance.
    #[must_use]
    pub const fn is_calm(&self) -> bool {
        self.faults.is_empty()
    }

    /// Time to commit a plain body (rule D10) in milliseconds: a day, or less than the run.
    #[must_use]
    pub const fn plain_commit_ms(&self) -> u64 {
        if self.forgets() { 25_000 } else { 24 * 3_600 * 1_000 }
    }

    /// Whether garbage is collected within the run.
    #[must_use]
    pub const fn forgets(&self) -> bool {
        self.message_life_ms == SHORT_LIFE_MS
    }

    /// Whether this kind of fault may strike.
    #[must_use]
    pub fn has(&self, kind: FaultKind) -> bool {
        self.faults.contains(&kind)
    }
}

thread_local! {
    static LAYOUTS: RefCell<BTreeMap<(usize, u8), Arc<Layout>>> = const { RefCell::new(BTreeMap::new()) };
}

/// The layout of a cluster with this many members. It is the same for every seed, so it is computed
/// once.
pub(crate) fn layout(members: usize, partition_bits: u8) -> Arc<Layout> {
    LAYOUTS.with(|layouts| {
        let mut layouts = layouts.borrow_mut();
        let made = layouts.entry((members, partition_bits)).or_insert_with(|| {
            let members = (1..=members as u64).map(numbered_member);
            Arc::new(Layout::new(members.collect(), partition_bits))
        });
        made.clone()
    })
}

pub(crate) fn numbered_member(number: u64) -> Member {
    Member {
        id: NodeId(number),
        name: format!("n{number}"),
        zone: format!("zone-{}", number % 3),
        host: format!("host-{number}"),
        capacity_bytes: 1 << 40,
        is_witness: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::factors::EXCLUSIONS;
    use crate::pairs::pairs_of;

    #[test]
    fn forcing_a_feature_changes_no_other_factor() {
        for seed in 0..100 {
            let with = SeedPlan::draw_with(seed, Forced::default().with(Feature::Locks)).factors;
            let without = SeedPlan::draw_with(seed, Forced::default().without(Feature::Locks)).factors;
            assert!(with.has(Feature::Locks));
            assert_eq!(with.without(Feature::Locks), without);
        }
    }

    #[test]
    fn plans_cover_every_size_and_every_pair_that_is_not_excluded() {
        let plans: Vec<SeedPlan> = (0..2_000).map(SeedPlan::draw).collect();
        for members in 1..=MACHINES_MAX {
            assert!(plans.iter().any(|plan| plan.members == members), "{members} members");
        }
        for (one, other) in pairs_of(&Factor::all().collect::<Vec<_>>()) {
            let is_drawn = plans
                .iter()
                .any(|plan| plan.factors.has(one) && plan.factors.has(other));
            let is_excluded = EXCLUSIONS
                .iter()
                .any(|(a, b, _)| [(*a, *b), (*b, *a)].contains(&(one, other)));
            assert_ne!(is_drawn, is_excluded, "{one:?} with {other:?}");
        }
        for plan in &plans {
            assert!(plan.fault_count >= 5 || plan.is_calm());
            assert!(!plan.has(FaultKind::HostLost) || plan.survives_host_of(plan.victim(), &plan.layout()));
            for bucket in &plan.buckets {
                let n = usize::from(bucket.n).min(plan.members);
                let (r, w) = (usize::from(bucket.r).min(n), usize::from(bucket.w).min(n));
                assert!(r + w > n && 2 * w > n, "quorums of seed {} overlap", plan.seed);
            }
        }
    }
}
