//! What the homes of one version hold, and how its records merge (rules V2, V6).

pub(super) const HOMES: usize = 3;
pub(super) const ROUNDS_MAX: usize = 3;

/// The record of the version. Each class beats those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub(super) enum VersionRecord {
    #[default]
    Absent,
    Value,
    PlainRemoval,
    /// It is protected while the time is below `until`.
    Locked {
        amendment: u8,
        until: u8,
    },
    RoundRemoval,
}

impl VersionRecord {
    pub(super) const fn is_version(self) -> bool {
        matches!(self, Self::Value | Self::Locked { .. })
    }

    pub(super) const fn is_removal(self) -> bool {
        matches!(self, Self::PlainRemoval | Self::RoundRemoval)
    }

    pub(super) const fn is_locked(self) -> bool {
        matches!(self, Self::Locked { .. })
    }

    /// The amendment number and the end of the retention.
    pub(super) const fn lock(self) -> (u8, u8) {
        match self {
            Self::Locked { amendment, until } => (amendment, until),
            _ => (0, 0),
        }
    }
}

/// What a proposal says of the version. `None`: neither a record nor a receipt names it.
pub(super) type Proposal = Option<VersionRecord>;

/// One home. Ballots count from 1.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Home {
    pub(super) record: VersionRecord,
    pub(super) promised: u8,
    pub(super) accepted: u8,
    pub(super) committed: u8,
    /// `None` once the accepted proposal is committed.
    pub(super) unfinished: Proposal,
    /// A receipt of the last commit names the version.
    pub(super) has_receipt: bool,
}

/// A round whose accepts and commits may still arrive.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Round {
    pub(super) proposal: Proposal,
    /// The home that has accepted it, while that is only one.
    pub(super) accepted_by: Option<u8>,
    pub(super) is_chosen: bool,
    /// If it is chosen, its client is told that the version is gone for good.
    pub(super) confirms_removal: bool,
}

/// The delete of a node that does not know of the bucket's lock.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) enum PlainDelete {
    #[default]
    NotBegun,
    Sent,
    /// It began when a majority held a locked value. It has one bit for each home that has confirmed it.
    SentLate(u8),
    Over,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct LocksState {
    pub(super) homes: [Home; HOMES],
    /// What a stand-in holds for one of the homes.
    pub(super) hint: VersionRecord,
    pub(super) is_put_sent: bool,
    pub(super) delete: PlainDelete,
    /// By ballot.
    pub(super) rounds: [Option<Round>; ROUNDS_MAX],
    pub(super) rounds_begun: u8,
    pub(super) now: u8,
    /// The record that the homes are told to erase.
    pub(super) collected: Option<VersionRecord>,
    pub(super) is_body_freed: bool,
    /// The longest retention that a client may have been promised.
    pub(super) promised_until: u8,
    /// A client may have been told that the version is gone for good.
    pub(super) is_removal_confirmed: bool,
    /// A round has found the version after that.
    pub(super) is_found_again: bool,
}

impl LocksState {
    pub(super) fn has_messages(&self) -> bool {
        self.is_put_sent
            || matches!(self.delete, PlainDelete::Sent | PlainDelete::SentLate(_))
            || self.rounds.iter().any(Option::is_some)
    }

    pub(super) fn records(&self) -> impl Iterator<Item = VersionRecord> {
        self.homes.iter().map(|home| home.record)
    }

    pub(super) fn unfinished(&self) -> impl Iterator<Item = VersionRecord> {
        self.homes.iter().filter_map(|home| home.unfinished)
    }

    pub(super) fn has_unfinished_round(&self) -> bool {
        self.homes.iter().any(|home| home.accepted > home.committed)
    }
}
