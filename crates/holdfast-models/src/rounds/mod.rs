//! Whether rounds give each race one winner and each request one answer (rules C1, C3, C5, C6, C8).
//!
//! Three homes store one key. Each ballot has a proposer of its own, which may begin at any time and
//! stop for ever. That includes two proposers that retry, crash and start again in any order. A
//! request in two rounds is a retry under the same id.
//!
//! A question to a home may arrive any number of times, late or never. A vote is counted at once,
//! because a late or lost vote only delays what the proposer sends next. Clients are told a decision
//! as soon as it is chosen. The core tells them later, which promises less.
//!
//! **Weak**: no plain writes beside the rounds, and receipts never expire. Ballots run out, so the
//! model shows that a rejoin ends, but not that a write or a read does.

mod acceptor;
mod promises;
mod propose;
mod rejoin;
mod state;
mod strict_read;

pub use promises::{
    APPLIED_ONCE, BURIED, CONTINUED, CRASHED, LATE_ACCEPT, ONE_ANSWER, ONE_WINNER, READ_WAITED, READS_GO_ON, REJOINED,
    RETRIED,
};
pub use state::RoundsState;

use crate::search::Model;

const HOMES: usize = 3;
const MAJORITY: usize = 2;
const BALLOTS_MAX: usize = 4;

/// A client's request, with its id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Write {
    /// A put with `If-None-Match: *`.
    CreateP,
    /// Another client's put with `If-None-Match: *`.
    CreateQ,
    /// A deletion without a condition. After it, a put that is not recognised would succeed.
    Delete,
}

/// What one home loses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Loss {
    /// Everything. The home answers no read until it has rejoined.
    Disk,
    /// The register cannot be read any more. The home goes on answering reads.
    Register,
    /// The record is replaced by one that may lack the last commit.
    Record,
}

/// How large a run is.
#[derive(Clone, Copy, Debug)]
pub struct RoundsScope {
    /// For each of up to four ballots, lowest first, the batches of writes that its round may decide.
    pub batches: &'static [&'static [&'static [Write]]],
    /// Unclean starts of homes.
    pub crashes: u8,
    pub loss: Option<Loss>,
    /// Anti-entropy copies any record. Without it, only a home that lacks a commit is repaired.
    pub repairs: bool,
    /// A strict read may begin at any time.
    pub reads: bool,
}

impl RoundsScope {
    /// Two clients race for a new key.
    pub const RACE: Self = Self {
        batches: &[&[&[Write::CreateP]], &[&[Write::CreateQ]]],
        crashes: 0,
        loss: None,
        repairs: true,
        reads: false,
    };

    /// After the race either client retries, perhaps behind a deletion.
    pub const RETRY: Self = Self {
        batches: &[
            &[&[Write::CreateP]],
            &[&[Write::CreateQ]],
            &[
                &[Write::CreateQ],
                &[Write::Delete, Write::CreateP],
                &[Write::Delete, Write::CreateQ],
            ],
        ],
        ..Self::RACE
    };

    /// A put is deleted, a round without writes may drop its receipt, and the put is retried.
    pub const LATE_RETRY: Self = Self {
        batches: &[&[&[Write::CreateP, Write::Delete]], &[&[]], &[&[Write::CreateP]]],
        repairs: false,
        ..Self::RACE
    };
}

/// A planted fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RoundsFault {
    MajorityOfOne,
    PromiseNotSynced,
    /// A proposer that starts again issues its last ballot once more.
    BallotReused,
    ProposalIgnored,
    /// A round that refuses all its writes answers after the prepare.
    RefusalWithoutAccept,
    RefusalWithoutReceipt,
    /// A proposal leaves out the receipts of the last commit, though only one home may have them.
    ReceiptsDroppedEarly,
    VoteWithoutRegisters,
    RejoinWithoutWait,
    RejoinFromOne,
    ReadIgnoresProposals,
    /// A home answers strict reads although its record lacks what its register has committed.
    ReadIgnoresLostCommit,
    /// A read stops waiting when the register shows the commit, whatever the record holds.
    WaitEndsByBallotAlone,
}

#[derive(Clone, Copy, Debug)]
pub struct RoundsModel {
    pub scope: RoundsScope,
    pub planted: Option<RoundsFault>,
}

/// One atomic step. Its first field is the name of the home that acts, unless a proposer does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RoundsStep {
    Promise {
        home: char,
        ballot: u8,
    },
    /// The promise that completes a majority. The proposer decides a batch.
    Propose {
        home: char,
        ballot: u8,
        batch: &'static [Write],
    },
    Accept {
        home: char,
        ballot: u8,
    },
    Commit {
        home: char,
        ballot: u8,
    },
    /// Only with [`RoundsFault::BallotReused`]. A sound proposer goes on with another ballot.
    RestartProposer {
        ballot: u8,
    },
    Repair {
        home: char,
        from: char,
    },
    Sync {
        home: char,
    },
    Crash {
        home: char,
    },
    Lose {
        home: char,
    },
    /// The home has waited until no proposer counts its earlier votes.
    BeginRejoin {
        home: char,
    },
    CopyRegister {
        home: char,
        from: char,
    },
    CopyReceipts {
        home: char,
        from: char,
    },
    /// A strict read arrives, or has waited long enough.
    Read {
        home: char,
    },
}

type Successors = Vec<(RoundsStep, RoundsState)>;

impl RoundsModel {
    fn is_planted(&self, fault: RoundsFault) -> bool {
        self.planted == Some(fault)
    }

    fn votes_needed(&self) -> usize {
        if self.is_planted(RoundsFault::MajorityOfOne) {
            1
        } else {
            MAJORITY
        }
    }
}

impl Model for RoundsModel {
    type State = RoundsState;
    type Step = RoundsStep;

    fn initial_states(&self) -> Vec<RoundsState> {
        vec![RoundsState::new(&self.scope)]
    }

    fn steps(&self, state: &RoundsState, next: &mut Successors) {
        for ballot in (1..).take(self.scope.batches.len()) {
            self.restart_proposer(state, ballot, next);
            for at in 0..HOMES {
                self.promise(state, at, ballot, next);
                self.accept(state, at, ballot, next);
                Self::commit(state, at, ballot, next);
            }
        }
        for at in 0..HOMES {
            self.repair(state, at, next);
            Self::sync_or_crash(state, at, next);
            self.lose(state, at, next);
            self.rejoin(state, at, next);
            self.read(state, at, next);
        }
        next.retain_mut(|(_, after)| {
            after.normalise();
            after != state
        });
    }

    fn broken_promise(&self, state: &RoundsState) -> Option<&'static str> {
        promises::broken(state)
    }

    fn situations(&self) -> &'static [&'static str] {
        &promises::SITUATIONS
    }

    fn situations_met(&self, before: &RoundsState, step: &RoundsStep, after: &RoundsState) -> u32 {
        promises::situations_met(before, step, after)
    }

    fn is_converged(&self, state: &RoundsState) -> bool {
        state.homes.iter().all(state::Home::may_promise)
    }

    fn is_reliable(&self, step: &RoundsStep) -> bool {
        use RoundsStep::{BeginRejoin, CopyReceipts, CopyRegister, Repair};
        matches!(
            step,
            Repair { .. } | BeginRejoin { .. } | CopyRegister { .. } | CopyReceipts { .. }
        )
    }
}
