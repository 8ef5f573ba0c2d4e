//! The rules of the model, with the place of each planted fault (rules V2, V7, V8, V10).

use crate::locks::state::{Home, LocksState, PlainDelete, Proposal, Round, VersionRecord};

/// When the retention of a locked put ends. The model's true time reaches this value.
pub(super) const PUT_UNTIL: u8 = 1;
/// When an extended retention ends. Only a wrong clock reaches it.
const EXTENDED_UNTIL: u8 = 2;
/// The home whose clock is far ahead. It proposes every round.
const AHEAD: usize = 0;

/// A planted fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LocksFault {
    RemovalBeatsLock,
    PlainRemovalConfirmed,
    AmendmentLostInMerge,
    UnreadVersionRemoved,
    PlainRemovalTakenForRead,
    LockJudgedByOwnClock,
    ProposalLeftUnfinished,
    LastCommitNotPassedOn,
    JudgedRecordNotProposed,
    MergedAtAccept,
    CollectedBesideHint,
    CollectedBesideMessage,
    RemovalCollectedBesideProposal,
    BodyFreedBesideProposal,
    MarkerCollected,
    RoundRemovalKept,
}

/// What a client asks of a round.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ask {
    Remove,
    /// Sets or extends the retention.
    Lock,
    /// A write to another version of the key, which shares the register.
    Other,
}

/// The rules, with at most one fault.
#[derive(Clone, Copy)]
pub(super) struct Rules(pub(super) Option<LocksFault>);

impl Rules {
    pub(super) fn is(self, fault: LocksFault) -> bool {
        self.0 == Some(fault)
    }

    pub(super) fn merge(self, one: VersionRecord, other: VersionRecord) -> VersionRecord {
        let (low, high) = (one.min(other), one.max(other));
        let is_low_kept = match low {
            VersionRecord::PlainRemoval => high.is_locked() && self.is(LocksFault::RemovalBeatsLock),
            VersionRecord::Locked { .. } => high.is_locked() && self.is(LocksFault::AmendmentLostInMerge),
            _ => false,
        };
        if is_low_kept { low } else { high }
    }

    pub(super) fn store(self, home: &mut Home, record: VersionRecord) {
        home.record = self.merge(home.record, record);
    }

    pub(super) fn deliver_delete(self, state: &mut LocksState, home: usize) {
        let is_refused = state.homes[home].record.is_locked() && !self.is(LocksFault::PlainRemovalConfirmed);
        self.store(&mut state.homes[home], VersionRecord::PlainRemoval);
        if let PlainDelete::SentLate(confirmed) = &mut state.delete
            && !is_refused
            && state.homes[home].record != VersionRecord::RoundRemoval
        {
            *confirmed |= 1 << home;
        }
    }

    /// What a round must propose before its own write (rules C2, V7).
    fn inherited(self, voters: &[Home], read: VersionRecord) -> Proposal {
        let highest = voters.iter().max_by_key(|home| (home.accepted, home.committed))?;
        if highest.accepted > highest.committed && !self.is(LocksFault::ProposalLeftUnfinished) {
            return highest.unfinished;
        }
        let last = voters.iter().max_by_key(|home| home.committed)?;
        let is_on_majority = voters.iter().all(|home| home.committed == last.committed);
        (last.has_receipt && !is_on_majority && !self.is(LocksFault::LastCommitNotPassedOn)).then_some(read)
    }

    fn read(self, voters: &[Home]) -> VersionRecord {
        let records = voters.iter().map(|home| home.record);
        records.fold(VersionRecord::Absent, |one, other| self.merge(one, other))
    }

    /// Two homes promise, and the proposer decides. `put` is what the put wrote.
    pub(super) fn propose(self, state: &mut LocksState, ask: Ask, by: [usize; 2], put: VersionRecord) {
        state.rounds_begun += 1;
        for home in by {
            state.homes[home].promised = state.rounds_begun;
        }
        let voters = by.map(|home| state.homes[home]);
        let read = self.read(&voters);
        let inherited = self.inherited(&voters, read);
        let found = self.merge(read, inherited.unwrap_or_default());
        state.is_found_again |= state.is_removal_confirmed && found.is_version();

        let clock = |home: usize| if home == AHEAD { EXTENDED_UNTIL } else { state.now };
        let now = if self.is(LocksFault::LockJudgedByOwnClock) {
            clock(AHEAD)
        } else {
            clock(by[0]).min(clock(by[1]))
        };
        let is_read = found.is_version()
            || found == VersionRecord::Absent && self.is(LocksFault::UnreadVersionRemoved)
            || found == VersionRecord::PlainRemoval && self.is(LocksFault::PlainRemovalTakenForRead);
        let (amendment, until) = found.lock();
        let proposal = match ask {
            Ask::Other => inherited,
            Ask::Remove if is_read && until <= now => Some(VersionRecord::RoundRemoval),
            Ask::Lock if found.is_version() => Some(VersionRecord::Locked {
                amendment: amendment + 1,
                until: EXTENDED_UNTIL,
            }),
            _ if self.is(LocksFault::JudgedRecordNotProposed) => inherited,
            _ => Some(found),
        };
        // A locked put that no voter has would supersede a plain removal, so that removal is not final.
        let is_gone =
            proposal == Some(VersionRecord::RoundRemoval) || found == VersionRecord::PlainRemoval && !put.is_locked();
        state.rounds[usize::from(state.rounds_begun - 1)] = Some(Round {
            proposal,
            accepted_by: None,
            is_chosen: false,
            confirms_removal: ask == Ask::Remove && is_gone,
        });
    }

    pub(super) fn accept(self, state: &mut LocksState, ballot: u8, at: usize) -> Option<()> {
        let (round, home) = (state.rounds[usize::from(ballot - 1)].as_mut()?, &mut state.homes[at]);
        if ballot < home.promised || ballot == home.accepted {
            return None;
        }
        (home.promised, home.accepted, home.unfinished) = (ballot, ballot, round.proposal);
        if self.is(LocksFault::MergedAtAccept) {
            self.store(home, round.proposal.unwrap_or_default());
        }
        if round.accepted_by.take().is_some() {
            round.is_chosen = true;
            // From now on a retry of the request may be told its outcome (rule C8).
            state.promised_until = state.promised_until.max(round.proposal.unwrap_or_default().lock().1);
            state.is_removal_confirmed |= round.confirms_removal;
        } else if !round.is_chosen {
            round.accepted_by = Some(at as u8);
        }
        Some(())
    }

    pub(super) fn commit(self, state: &mut LocksState, ballot: u8, at: usize) -> Option<()> {
        let round = state.rounds[usize::from(ballot - 1)].filter(|round| round.is_chosen)?;
        let home = &mut state.homes[at];
        self.store(home, round.proposal.unwrap_or_default());
        if ballot >= home.committed {
            (home.promised, home.accepted) = (home.promised.max(ballot), home.accepted.max(ballot));
            (home.committed, home.has_receipt) = (ballot, round.proposal.is_some());
            home.unfinished = home.unfinished.filter(|_| home.accepted > ballot);
        }
        Some(())
    }

    /// An undisturbed round among all homes, after which they forget the register (rule C7).
    pub(super) fn finish(self, state: &mut LocksState) {
        let record = self
            .inherited(&state.homes, self.read(&state.homes))
            .unwrap_or_default();
        state.promised_until = state.promised_until.max(record.lock().1);
        state.homes = state.homes.map(|home| Home {
            record: self.merge(home.record, record),
            ..Home::default()
        });
    }

    /// Whether no copy of the version can arrive any more (rules G1, G2).
    fn is_gate_passed(self, state: &LocksState) -> bool {
        (state.hint == VersionRecord::Absent || self.is(LocksFault::CollectedBesideHint))
            && (!state.has_messages() || self.is(LocksFault::CollectedBesideMessage))
    }

    /// The record that all homes may erase now (rule V10).
    pub(super) fn collectable(self, state: &LocksState, is_marker: bool) -> Option<VersionRecord> {
        let record = state.homes[0].record;
        let is_garbage = match record {
            VersionRecord::Value => is_marker && self.is(LocksFault::MarkerCollected),
            VersionRecord::RoundRemoval => !self.is(LocksFault::RoundRemovalKept),
            _ => record.is_removal(),
        };
        let is_unnamed = state.unfinished().next().is_none() || self.is(LocksFault::RemovalCollectedBesideProposal);
        let is_everywhere = state.records().all(|other| other == record);
        (is_garbage && is_everywhere && is_unnamed && self.is_gate_passed(state)).then_some(record)
    }

    /// Whether the chunks may go (rules D10, V5). The faults of the gate are shown on records only.
    pub(super) fn is_body_garbage(self, state: &LocksState) -> bool {
        let is_proposed = state.unfinished().any(VersionRecord::is_version);
        !state.records().any(VersionRecord::is_version)
            && (!is_proposed || self.is(LocksFault::BodyFreedBesideProposal))
            && Self(None).is_gate_passed(state)
    }
}
