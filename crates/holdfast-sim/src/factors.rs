//! The *factors* of a seed: the features that it uses, and the kinds of fault that may strike it.
//!
//! A *mixed* seed draws each factor from a random stream of its own, and the cluster is then made large enough for all of them.
//! Only [`EXCLUSIONS`], `FiveCopies`, `Witness`, and factors that need another one, limit their independence.
//! A *focused* seed takes a few factors from `plan/focus.rs` instead.
//!
//! A seed gets a subset, because additional faults can hide a bug. Garage's old layout code failed in 11 of 20 runs
//! with crashes alone, and in none with crashes, partitions and clock errors.

use std::fmt;

use crate::listed_enum::listed_enum;
use crate::pairs::ImpossiblePair;
use crate::rng::{Rng, Stream};

listed_enum! {
    pub enum Feature {
        /// Puts and deletes without versions or conditions, with and without contexts.
        Plain,
        /// Races of conditional writes, and a strict bucket.
        Rounds,
        Versions,
        Locks,
        /// Multipart uploads.
        Uploads,
        /// Buckets are emptied, deleted and created again.
        DeletedBuckets,
        /// Operators set and change codes.
        Erasure,
        /// Members are disks, several on a host (rule K6).
        Hosts,
        /// Operators change the members.
        Members,
        /// Operators change the N of buckets.
        Copies,
        /// A member dies, and is removed.
        DeadMember,
        Gateway,
        /// Messages live briefly, so that garbage is collected and lost disks are refilled within the run.
        Collection,
        /// Once a lost disk is refilled and the cluster is repaired, another machine loses its disk, or two disks die.
        DisksLostInTurn,
        /// The layout gives buckets N=5 by default, from its founding or by an operator's change (rule T2).
        FiveCopies,
        /// As many disks or hosts are destroyed as a node says that the cluster can lose (rule T1).
        BudgetSpent,
        /// Several disks of a repaired cluster return to snapshots at once (rule T7).
        Rollback,
        /// One or two members are away for so long that garbage is collected without them (rule X1).
        LongAbsence,
        /// The cluster is two servers and a witness, or grows into that shape (rules W1 to W5).
        Witness,
    }
}

listed_enum! {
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
        /// Two machines lose their disks, the second before the first is refilled. All buckets have N=5 and W ≥ 3.
        TwoDisksLost,
        /// A minority of the members is killed at once. When they return, others may be killed in their place.
        ShiftingOutage,
        /// A start finds that synced rows are lost. The store puts all rows aside, and keeps its pieces (rule R3).
        RowsLost,
        /// A start finds that a segment is missing. The store keeps its rows, and refills its pieces (rule R2).
        PiecesLost,
        /// A range of rows stays unreadable until the member sets its rows aside by itself (rule R3).
        TableDamaged,
        /// For a while, the witness has room only for records. Mostly a server is away meanwhile (rule W3).
        WitnessFull,
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Factor {
    Feature(Feature),
    Fault(FaultKind),
}

const HOST_LOST: Factor = Factor::Fault(FaultKind::HostLost);
const TWO_DISKS_LOST: Factor = Factor::Fault(FaultKind::TwoDisksLost);
const BEYOND_QUORUM: &str = "no quorum or code promises to survive a host and a disk of another host";
const TWO_COPIES: &str = "beside a witness, a chunk has only two copies";

/// Pairs that no promise covers. A seed that draws both keeps the second.
pub const EXCLUSIONS: [(Factor, Factor, &str); 4] = [
    (TWO_DISKS_LOST, Factor::Feature(Feature::Witness), TWO_COPIES),
    (TWO_DISKS_LOST, Factor::Fault(FaultKind::WitnessFull), TWO_COPIES),
    (HOST_LOST, TWO_DISKS_LOST, BEYOND_QUORUM),
    (HOST_LOST, Factor::Fault(FaultKind::WrongParity), BEYOND_QUORUM),
];

/// [`EXCLUSIONS`] for a table of pairs.
#[must_use]
pub fn impossible_pairs() -> Vec<ImpossiblePair> {
    EXCLUSIONS
        .map(|(one, other, why)| (one.name(), other.name(), why))
        .into()
}

impl From<Feature> for Factor {
    fn from(feature: Feature) -> Self {
        Self::Feature(feature)
    }
}

impl From<FaultKind> for Factor {
    fn from(kind: FaultKind) -> Self {
        Self::Fault(kind)
    }
}

impl FaultKind {
    /// Whether the fault strikes the links between members.
    #[must_use]
    pub const fn needs_peers(self) -> bool {
        use FaultKind::{Deaf, Duplication, FalseNews, LateDelivery, Loss, OneWayCut, Partition, Reorder};
        matches!(
            self,
            Loss | LateDelivery | Duplication | Reorder | Partition | OneWayCut | FalseNews | Deaf
        )
    }
}

impl Factor {
    pub fn all() -> impl Iterator<Item = Self> {
        let features = Feature::ALL.map(Self::Feature).into_iter();
        features.chain(FaultKind::ALL.map(Self::Fault))
    }

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Feature(feature) => feature.name(),
            Self::Fault(kind) => kind.name(),
        }
    }

    /// Features count down from 63, so that a new variant of either enum changes no other number.
    const fn number(self) -> u64 {
        match self {
            Self::Feature(feature) => 63 - feature as u64,
            Self::Fault(kind) => kind as u64,
        }
    }

    /// How many of a thousand seeds draw it. Factors that make a seed expensive are rarer, and those with
    /// prerequisites are more frequent.
    const fn chance(self, has_five_copies: bool, has_witness: bool, has_copies: bool) -> u64 {
        use FaultKind as Fault;
        match self {
            // Real clusters combine five copies with a code and hosts. Independent draws would seldom do so.
            Self::Feature(Feature::Erasure) if has_five_copies => 1_000,
            Self::Feature(Feature::Hosts) if has_five_copies => 750,
            // Most servers beside a witness have a member for each disk.
            Self::Feature(Feature::Hosts) if has_witness => 700,
            Self::Fault(Fault::WitnessFull) if has_witness => 900,
            // Few seeds that change N go on to collect garbage without a member, and a long run must meet that pair.
            Self::Feature(Feature::LongAbsence) if has_copies => 800,
            Self::Feature(Feature::Witness) => 125,
            Self::Feature(Feature::FiveCopies) => 120,
            Self::Feature(Feature::Erasure) => 220,
            Self::Feature(Feature::BudgetSpent) => 400,
            Self::Feature(Feature::Uploads) | Self::Fault(Fault::HostPowerCut | Fault::HostCutOff) => 650,
            Self::Feature(Feature::Plain | Feature::Collection | Feature::DisksLostInTurn) => 500,
            Self::Fault(Fault::HostLost) => 900,
            Self::Feature(Feature::Copies | Feature::DeadMember) | Self::Fault(Fault::OldCopy | Fault::WrongCodec) => {
                480
            }
            Self::Feature(Feature::Locks | Feature::DeletedBuckets | Feature::Hosts)
            | Self::Fault(Fault::DiskFull | Fault::Deaf | Fault::Rot | Fault::TwoDisksLost) => 220,
            Self::Fault(Fault::DiskHangs | Fault::DiskRefusesWrites) => 100,
            Self::Fault(Fault::ShiftingOutage | Fault::PiecesLost | Fault::TableDamaged) => 150,
            Self::Feature(_) => 280,
            Self::Fault(_) => 350,
        }
    }

    /// The factors without which this one means nothing.
    fn prerequisites(self) -> FactorSet {
        use FaultKind as Fault;
        let none = FactorSet::default();
        match self {
            Self::Feature(Feature::Copies | Feature::DeadMember) => none.with(Feature::Members),
            Self::Feature(Feature::DisksLostInTurn) => none.with(Feature::Collection).with(Fault::DiskLost),
            Self::Fault(
                Fault::DiskLost | Fault::OldCopy | Fault::TwoDisksLost | Fault::RowsLost | Fault::TableDamaged,
            ) => none.with(Feature::Collection),
            Self::Fault(Fault::HostPowerCut | Fault::HostCutOff) => none.with(Feature::Hosts),
            Self::Fault(Fault::HostLost) => none.with(Feature::Hosts).with(Feature::Collection),
            Self::Feature(Feature::FiveCopies) | Self::Fault(Fault::WrongCodec | Fault::WrongParity) => {
                none.with(Feature::Erasure)
            }
            Self::Feature(Feature::Rollback | Feature::LongAbsence) => none.with(Feature::Collection),
            Self::Fault(Fault::WitnessFull) => none.with(Feature::Witness),
            _ => none,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub struct FactorSet(u64);

impl FactorSet {
    #[must_use]
    pub fn has(self, factor: impl Into<Factor>) -> bool {
        self.0 >> factor.into().number() & 1 == 1
    }

    #[must_use]
    pub fn with(self, factor: impl Into<Factor>) -> Self {
        Self(self.0 | 1 << factor.into().number())
    }

    #[must_use]
    pub fn without(self, factor: impl Into<Factor>) -> Self {
        Self(self.0 & !(1 << factor.into().number()))
    }

    pub fn iter(self) -> impl Iterator<Item = Factor> {
        Factor::all().filter(move |factor| self.has(*factor))
    }

    #[must_use]
    pub fn names(self) -> Vec<&'static str> {
        self.iter().map(Factor::name).collect()
    }

    /// How many machines may have lost data at the same time. A lost host counts as one.
    pub(crate) fn disks_lost_at_once(self) -> u8 {
        // A dead member keeps its disk, and three copies outlast it beside rot. A single parity fragment does not.
        let needs_two = self.has_two_victims() && (self.loses_disk() || self.has(Feature::Erasure));
        if self.has(FaultKind::TwoDisksLost) || needs_two {
            2
        } else {
            (self.has(Feature::DeadMember) || self.has(FaultKind::Rot) || self.loses_disk()).into()
        }
    }

    /// Whether rot strikes another member than the one that dies or loses its disk (rule R5). No promise covers that beside
    /// a witness, a lost host or a second lost disk.
    pub(crate) fn has_two_victims(self) -> bool {
        let is_covered =
            !self.has(Feature::Witness) && !self.has(FaultKind::HostLost) && !self.has(FaultKind::TwoDisksLost);
        is_covered && self.has(FaultKind::Rot) && (self.loses_disk() || self.has(Feature::DeadMember))
    }

    /// Whether a member loses all or a part of its disk at once.
    pub(crate) fn loses_disk(self) -> bool {
        let kinds = [
            FaultKind::TwoDisksLost,
            FaultKind::DiskLost,
            FaultKind::OldCopy,
            FaultKind::HostLost,
            FaultKind::RowsLost,
            FaultKind::PiecesLost,
            FaultKind::TableDamaged,
        ];
        kinds.into_iter().any(|kind| self.has(kind))
    }

    /// A seed with a `focus` has those factors and their prerequisites, unless others are forced.
    pub(crate) fn draw(seed: u64, focus: Option<Self>, forced: Forced) -> Self {
        let focus = focus.map(|focus| focus.iter().fold(Forced::default(), Forced::with).on);
        let is_drawn = |factor: Factor, [has_five_copies, has_witness, has_copies]: [bool; 3]| {
            let mut rng = Rng::numbered(seed, Stream::Factors, factor.number());
            let by_chance = rng.per_mille(factor.chance(has_five_copies, has_witness, has_copies));
            forced.on.has(factor) || !forced.off.has(factor) && focus.map_or(by_chance, |focus| focus.has(factor))
        };
        let has = |feature: Feature| is_drawn(feature.into(), [false; 3]);
        let has_copies = has(Feature::Members) && has(Feature::Copies);
        let leading = [has(Feature::FiveCopies), has(Feature::Witness), has_copies];
        let mut drawn: Self = Factor::all().filter(|factor| is_drawn(*factor, leading)).collect();
        for (one, other, _) in EXCLUSIONS {
            if drawn.can_have(one) && drawn.can_have(other) {
                drawn = drawn.without(if forced.on.has(one) { other } else { one });
            }
        }
        drawn.iter().filter(|factor| drawn.can_have(*factor)).collect()
    }

    fn can_have(self, factor: Factor) -> bool {
        factor.prerequisites().with(factor).0 & !self.0 == 0
    }
}

impl FromIterator<Factor> for FactorSet {
    fn from_iter<I: IntoIterator<Item = Factor>>(factors: I) -> Self {
        factors.into_iter().fold(Self::default(), Self::with)
    }
}

impl fmt::Debug for FactorSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names().join(","))
    }
}

/// Factors that every seed has or lacks, whatever it draws. The last call for a factor decides.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Forced {
    pub on: FactorSet,
    pub off: FactorSet,
}

impl Forced {
    /// Forces a factor on, with its prerequisites.
    #[must_use]
    pub fn with(self, factor: impl Into<Factor>) -> Self {
        let factor = factor.into();
        let FactorSet(added) = factor.prerequisites().with(factor);
        Self {
            on: FactorSet(self.on.0 | added),
            off: FactorSet(self.off.0 & !added),
        }
    }

    #[must_use]
    pub fn without(self, factor: impl Into<Factor>) -> Self {
        let factor = factor.into();
        Self {
            on: self.on.without(factor),
            off: self.off.with(factor),
        }
    }
}
