//! The plan of a seed: what the cluster is like, and which kinds of fault may strike it. It is
//! drawn before anything runs.
//!
//! Each seed gets a random subset of the kinds, because additional faults can hide a bug. Garage's
//! old layout code failed in 11 of 20 runs with crashes alone, and in none with crashes, partitions
//! and clock errors.

mod erasure;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_core::config::MESSAGE_LIFE_MS;
use holdfast_core::layout::{Layout, Member};
use holdfast_core::types::erasure::BLOCK_BYTES;
use holdfast_core::types::ids::NodeId;

use crate::rng::{Rng, Stream};

pub use erasure::ErasurePlan;

/// Message life in runs that collect garbage, in milliseconds.
const SHORT_LIFE_MS: u64 = 6_000;

const JOINERS_MAX: u64 = 3;

/// Few seeds have these, because a hang makes its seed a minute longer.
const FAILING_DISKS: [FaultKind; 2] = [FaultKind::DiskHangs, FaultKind::DiskRefusesWrites];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(u8)]
pub enum FaultKind {
    /// For a while, some messages are lost.
    Loss,
    /// For a while, some messages arrive seconds late, up to almost a minute.
    LateDelivery,
    /// For a while, some messages arrive twice, the second time perhaps much later.
    Duplication,
    /// For a while, latencies vary so much that messages overtake each other.
    Reorder,
    /// Two groups of members cannot talk.
    Partition,
    /// One direction of one link is cut.
    OneWayCut,
    /// A process is killed. The kernel keeps what was written.
    Kill,
    /// A machine loses power, and what was not synced, except perhaps the first part of it.
    PowerCut,
    /// A process stops cleanly and starts again.
    CleanRestart,
    /// A process freezes with its timers. Messages wait.
    Pause,
    ClockJump,
    /// For a while, a disk is slow.
    SlowDisk,
    /// A node is told wrongly that a peer went or came.
    FalseNews,
    /// For a while, some replies to clients are lost, and some clients hang up early.
    LostAnswers,
    /// For a while, some chunk operations of a disk fail.
    ChunkErrors,
    /// For a while, a disk has only its reserve left.
    DiskFull,
    /// For a while, a machine receives nothing, but the others receive what it sends. It must not
    /// see them as down.
    Deaf,
    /// Rows and chunks on one machine become unreadable. Other homes have them.
    Rot,
    /// A machine loses its disk and returns with an empty one.
    DiskLost,
    /// A machine's disk is restored from an old backup.
    OldCopy,
    /// No operation of a disk completes. After a minute its process ends (rule K3).
    DiskHangs,
    /// For a while, a disk refuses writes. Each process ends at its next sync.
    DiskRefusesWrites,
    /// All disks of a host lose power at once.
    HostPowerCut,
    /// The disks of a host reach only each other.
    HostCutOff,
    /// A host returns with empty disks.
    HostLost,
    /// For a while, the codec of a machine computes some blocks wrongly.
    WrongCodec,
    /// Parity fragments on one machine become wrong, and get checksums that fit.
    WrongParity,
}

impl FaultKind {
    /// The kinds that depend neither on hosts nor on codes.
    pub const ALL: [Self; 22] = [
        Self::Loss,
        Self::LateDelivery,
        Self::Duplication,
        Self::Reorder,
        Self::Partition,
        Self::OneWayCut,
        Self::Kill,
        Self::PowerCut,
        Self::CleanRestart,
        Self::Pause,
        Self::ClockJump,
        Self::SlowDisk,
        Self::FalseNews,
        Self::LostAnswers,
        Self::ChunkErrors,
        Self::DiskFull,
        Self::Deaf,
        Self::Rot,
        Self::DiskLost,
        Self::OldCopy,
        Self::DiskHangs,
        Self::DiskRefusesWrites,
    ];

    /// Whether the fault needs another member.
    #[must_use]
    pub const fn needs_peers(self) -> bool {
        matches!(
            self,
            Self::Loss
                | Self::LateDelivery
                | Self::Duplication
                | Self::Reorder
                | Self::Partition
                | Self::OneWayCut
                | Self::FalseNews
                | Self::Deaf
                | Self::Rot
                | Self::DiskLost
                | Self::OldCopy
        )
    }
}

/// Which contexts clients use in a bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ContextStyle {
    /// Mostly none, as S3 clients do.
    Blind,
    /// Mostly that of a read, sometimes an old one.
    Contexts,
    Mixed,
    /// One key, with contexts that cover nothing: siblings pile up until writes are refused.
    Storm,
}

/// A bucket of the run.
#[derive(Clone, Debug)]
pub struct BucketPlan {
    pub name: String,
    pub shards: u16,
    pub n: u8,
    pub r: u8,
    pub w: u8,
    pub keys: Vec<String>,
    pub style: ContextStyle,
    /// Whether stand-ins replace homes that are away.
    pub sloppy: bool,
}

#[derive(Clone, Debug)]
pub struct SeedPlan {
    pub seed: u64,
    pub members: usize,
    /// The host of each machine, if members are disks (rule K6). Empty: each machine is a host.
    pub hosts: Vec<u64>,
    /// log₂ of the number of partitions.
    pub partition_bits: u8,
    /// Without the system bucket.
    pub buckets: Vec<BucketPlan>,
    /// Kinds of fault that may strike.
    pub faults: Vec<FaultKind>,
    pub fault_count: u64,
    /// Shortest duration of the safety phase.
    pub window_us: u64,
    pub clients: usize,
    /// Longest pause of a client between two tasks.
    pub think_us_max: u64,
    /// Shortest latency of a link.
    pub latency_us: u64,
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
    /// `None`: the founding layout stays.
    pub changes: Option<ChangePlan>,
    /// `None`: no code is ever set.
    pub erasure: Option<ErasurePlan>,
}

/// How the members change in a run.
#[derive(Clone, Copy, Debug)]
pub struct ChangePlan {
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

impl SeedPlan {
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let mut rng = Rng::new(seed, Stream::Plan);
        let members = [1, 2, 3, 4, 5][rng.weighted(&[3, 4, 48, 15, 30])];
        let mut faults: Vec<FaultKind> = FaultKind::ALL
            .into_iter()
            .filter(|kind| {
                !matches!(
                    kind,
                    FaultKind::Deaf | FaultKind::Rot | FaultKind::DiskLost | FaultKind::OldCopy
                )
            })
            .filter(|kind| !FAILING_DISKS.contains(kind))
            .filter(|kind| rng.per_mille(if *kind == FaultKind::DiskFull { 120 } else { 350 }))
            .filter(|kind| members > 1 || !kind.needs_peers())
            .collect();
        if faults.is_empty() {
            faults.push(*rng.pick(&[FaultKind::Kill, FaultKind::PowerCut, FaultKind::Pause]));
        }
        // Uses the stream of gossip, so that the rest of the seed does not depend on it.
        if members > 1 && Rng::new(seed, Stream::Gossip).per_mille(250) {
            faults.push(FaultKind::Deaf);
        }
        if members > 2 && Rng::new(seed, Stream::Rot).per_mille(250) {
            faults.push(FaultKind::Rot);
        }
        let mut buckets: Vec<BucketPlan> = (0..rng.between(1, 2))
            .map(|index| BucketPlan::draw(&mut rng, members, index))
            .collect();
        let mut few = Rng::new(seed, Stream::FewHomes);
        if let Some(bucket) = buckets.last_mut().filter(|_| few.per_mille(100)) {
            (bucket.n, bucket.r, bucket.w) = *few.pick(&[(1, 1, 1), (2, 1, 2)]);
        }
        let forgets = Rng::new(seed, Stream::Forgetting).per_mille(500);
        // An acknowledged write must be on another disk, too, and the run must last until the disk
        // is refilled.
        let has_others = members > 2 && buckets.iter().all(|bucket| bucket.n > 1);
        let mut disks = Rng::new(seed, Stream::Disks);
        if forgets && has_others {
            let kinds = [FaultKind::DiskLost, FaultKind::OldCopy];
            faults.extend(kinds.into_iter().filter(|_| disks.per_mille(350)));
        }
        let mut failing = Rng::new(seed, Stream::FailingDisks);
        faults.extend(FAILING_DISKS.into_iter().filter(|_| failing.per_mille(100)));
        Self {
            seed,
            members,
            hosts: Vec::new(),
            partition_bits: rng.between(0, 4) as u8,
            buckets,
            faults,
            fault_count: rng.between(6, 24),
            window_us: rng.between(60, 75) * 1_000_000,
            clients: rng.between(4, 9) as usize,
            // A few seeds are crowded. They cost ten times as much, and find races.
            think_us_max: if rng.per_mille(60) {
                rng.between(60_000, 300_000)
            } else {
                rng.between(1_000_000, 4_000_000)
            },
            latency_us: rng.spread(50, 4_000),
            sync_us: rng.spread(100, 30_000),
            clock_offset_ms: *rng.pick(&[0, 60, 3_000, 3_000]),
            kernel_unknown: rng.per_mille(150),
            holds: Rng::new(seed, Stream::Holding).per_mille(500),
            has_gateway: Rng::new(seed, Stream::Gateway).per_mille(300),
            cold_loads: *Rng::new(seed, Stream::Loads).pick(&[0, 0, 100, 1_000]),
            round_loss: *Rng::new(seed, Stream::Rounds).pick(&[0, 0, 50, 250]),
            message_life_ms: if forgets { SHORT_LIFE_MS } else { MESSAGE_LIFE_MS },
            changes: None,
            erasure: None,
        }
    }

    /// The same plan on one to four hosts, of which at least one has several disks.
    #[must_use]
    pub fn with_hosts(mut self) -> Self {
        let mut rng = Rng::new(self.seed, Stream::Hosts);
        let count = 1 + rng.weighted(&[10, 15, 50, 25]) as u64;
        let further = (0..rng.between(if count == 1 { 2 } else { 1 }, 3)).map(|_| rng.below(count));
        self.hosts = (0..count).chain(further).collect();
        self.members = self.hosts.len();
        // A joiner may bring a new host.
        self.hosts.extend((0..JOINERS_MAX).map(|_| rng.below(count + 1)));
        let may_lose_host = self.forgets() && self.survives_host_of(self.victim());
        for (kind, is_possible) in [
            (FaultKind::HostPowerCut, true),
            (FaultKind::HostCutOff, count > 1),
            (FaultKind::HostLost, may_lose_host),
        ] {
            self.faults.extend((rng.per_mille(700) && is_possible).then_some(kind));
        }
        self
    }

    /// The only machine that loses data by itself.
    pub(crate) fn victim(&self) -> usize {
        // Only the first joiner is a member for long enough.
        (self.seed % self.machines().min(self.members + 1) as u64) as usize
    }

    /// The machines of a machine's host, itself included.
    pub(crate) fn disks_beside(&self, machine: usize) -> Vec<usize> {
        let is_beside = |other: &usize| self.hosts[*other] == self.hosts[machine];
        (0..self.machines()).filter(is_beside).collect()
    }

    /// Whether the cluster must survive the loss of this machine's host. That takes two other hosts, which
    /// together hold a majority of the members.
    pub(crate) fn survives_host_of(&self, machine: usize) -> bool {
        let hosts: BTreeSet<&u64> = self.hosts.iter().take(self.members).collect();
        hosts.len() > 2
            && !self.changes_members()
            && 2 * self.disks_beside(machine).len() < self.members
            && self.buckets.iter().all(|bucket| bucket.n > 1)
    }

    /// The member with this id.
    pub(crate) fn member(&self, number: u64) -> Member {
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
        let plain = if self.hosts.is_empty() {
            layout(self.members, self.partition_bits)
        } else {
            let members = (1..=self.members as u64).map(|number| self.member(number));
            Arc::new(Layout::of_disks(members.collect(), self.partition_bits))
        };
        match self.erasure.as_ref().and_then(|erasure| erasure.founding_code) {
            Some(code) => Arc::new(Layout::clone(&plain).with_default_code(code).expect("the code fits")),
            None => plain,
        }
    }

    /// The same plan with operators who change the members.
    #[must_use]
    pub fn with_changes(mut self) -> Self {
        let mut rng = Rng::new(self.seed, Stream::ChangePlan);
        if rng.per_mille(120) {
            self.members = 1;
        }
        if rng.per_mille(150) {
            self.faults.clear();
            (self.fault_count, self.round_loss, self.clock_offset_ms) = (0, 0, 60);
            self.think_us_max = self.think_us_max.min(1_000_000);
        }
        // A member with an outdated layout can answer a read below a majority by itself.
        for bucket in &mut self.buckets {
            bucket.r = bucket.r.max(bucket.n / 2 + 1);
        }
        // One machine may lose data only if others have them throughout the run.
        let has_others = self.members > 2 && self.buckets.iter().all(|bucket| bucket.n > 2);
        let loses_data = |kind: &FaultKind| matches!(kind, FaultKind::Rot | FaultKind::DiskLost | FaultKind::OldCopy);
        self.faults.retain(|kind| has_others || !loses_data(kind));
        // Operators may put two homes on one host.
        self.faults.retain(|kind| *kind != FaultKind::HostLost);
        let (has_bad_disk, has_death) = (
            self.faults.iter().any(loses_data),
            has_others && !self.is_calm() && rng.per_mille(400),
        );
        let has_autopilot = has_death && !has_bad_disk && rng.per_mille(400);
        if has_autopilot {
            // The autopilot waits for a time without other faults.
            self.fault_count = 6;
        }
        self.changes = Some(ChangePlan {
            joiners: rng.between(2, JOINERS_MAX) as usize,
            serving_min: if self.has(FaultKind::Rot) {
                // With fewer homes, a read may need the rotten copy.
                self.buckets.iter().map(|bucket| bucket.n.into()).fold(3, usize::max)
            } else if has_bad_disk || has_death {
                3
            } else {
                rng.between(1, 3) as usize
            },
            pause_us_max: rng.between(3_000_000, 15_000_000),
            has_death,
            has_autopilot,
            loss: *rng.pick(&[0, 0, 50, 200]),
            copies_min: self
                .seed
                .is_multiple_of(3)
                .then_some(if has_bad_disk || has_death { 3 } else { 1 }),
        });
        self
    }

    /// The N of buckets in a run with locks. A lock needs three copies, so that one wrong clock is outvoted (rule V8).
    pub(crate) fn n_with_locks(&self) -> u8 {
        self.buckets.iter().map(|bucket| bucket.n).fold(3, u8::max)
    }

    pub(crate) fn changes_members(&self) -> bool {
        self.changes.is_some() && self.erasure.as_ref().is_none_or(|erasure| erasure.changes_members)
    }

    pub(crate) fn block_bytes(&self) -> u32 {
        self.erasure.as_ref().map_or(BLOCK_BYTES, |erasure| erasure.block_bytes)
    }

    /// Founders and joiners.
    #[must_use]
    pub fn machines(&self) -> usize {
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

impl BucketPlan {
    fn draw(rng: &mut Rng, members: usize, index: u64) -> Self {
        let n: u8 = if members == 5 && rng.per_mille(300) { 5 } else { 3 };
        let majority = n / 2 + 1;
        // Quorums always overlap, because the promises hold only then.
        let (r, w) = if rng.per_mille(150) {
            (majority, n.min(majority + 1))
        } else {
            (majority, majority)
        };
        let styles = [
            ContextStyle::Blind,
            ContextStyle::Contexts,
            ContextStyle::Mixed,
            ContextStyle::Storm,
        ];
        let style = styles[rng.weighted(&[31, 31, 31, 7])];
        let wide = rng.per_mille(250);
        let count = if wide { rng.between(60, 160) } else { rng.between(3, 30) };
        Self {
            name: format!("bucket-{index}"),
            shards: *rng.pick(&[1, 1, 2, 4, 7]),
            n,
            r,
            w,
            keys: (0..count).map(|number| key_name(rng, number)).collect(),
            style,
            sloppy: rng.per_mille(650),
        }
    }
}

/// Names that test sorting: folders, prefixes of each other, the ends of the alphabet, a zero byte.
fn key_name(rng: &mut Rng, number: u64) -> String {
    let folder = *rng.pick(&["", "", "a/", "a/b/", "b/", "z/z/z/", "a\u{0}/", "ü/"]);
    let tail = *rng.pick(&["", "", "", "\u{0}", "/", "~", "/x"]);
    format!("{folder}k{number:03}{tail}")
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
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_differ_and_cover_the_kinds_of_clusters_and_faults() {
        let plans: Vec<SeedPlan> = (0..400).map(SeedPlan::draw).collect();
        for members in 1..=5 {
            assert!(plans.iter().any(|plan| plan.members == members), "{members} members");
        }
        for kind in FaultKind::ALL {
            let count = plans.iter().filter(|plan| plan.has(kind)).count();
            assert!(count > 20 && count < 390, "{kind:?} in {count} of 400");
        }
        for plan in &plans {
            assert!(plan.fault_count >= 5 && plan.window_us >= 60_000_000);
            for bucket in &plan.buckets {
                let n = usize::from(bucket.n).min(plan.members);
                let (r, w) = (usize::from(bucket.r).min(n), usize::from(bucket.w).min(n));
                assert!(r + w > n && 2 * w > n, "quorums of seed {} overlap", plan.seed);
            }
        }
    }
}
