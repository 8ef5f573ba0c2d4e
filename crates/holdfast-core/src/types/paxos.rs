//! What a home remembers of the rounds of one key (rules C1, C2, C8).
//!
//! A round is one run of Paxos whose value is the key's whole record (Rystsov, "CASPaxos:
//! Replicated State Machines without logs", 2018).

use alloc::vec::Vec;

use crate::types::condition::Unmet;
use crate::types::context::Context;
use crate::types::ids::{Dot, RequestId, Tick, VersionId};

pub use holdfast_types::dot::ROUND_ACTOR;

/// The dot of a sibling that a round makes. Rounds forget nothing, so they have one life.
#[must_use]
pub const fn round_dot(tick: Tick) -> Dot {
    Dot {
        actor: ROUND_ACTOR,
        life: Tick(0),
        tick,
    }
}

/// The tick of the last sibling that a round has made, as far as a context knows. Zero: none.
#[must_use]
pub fn round_tick(context: &Context) -> Tick {
    context.tick_of(ROUND_ACTOR, Tick(0)).unwrap_or_default()
}

/// The number of a round. The default lies below every ballot that is issued.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Ballot {
    /// Rises with each round that a process begins.
    pub number: u64,
    /// Drawn at the start of that process, so no ballot is issued twice.
    pub run: u64,
}

/// One home's part in the rounds of a key. **Invariant**: `committed <= accepted <= promised`.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct AcceptorState {
    /// How many homes the key has. A home may have to vote before it has heard of the bucket.
    pub n: u8,
    /// The home takes part in no round below this one.
    pub promised: Ballot,
    pub accepted: Ballot,
    /// The proposal of this round is merged into the home's record.
    pub committed: Ballot,
    /// The [`round_tick`] of that proposal. A record that lies below it has lost the commit.
    pub committed_tick: Tick,
    /// The receipts of that proposal.
    pub receipts: Vec<Receipt>,
}

impl AcceptorState {
    /// Whether the home has accepted a proposal and does not know what became of it.
    #[must_use]
    pub fn is_unfinished(&self) -> bool {
        self.accepted > self.committed
    }
}

/// What a round decided about one request. Every retry gets the same answer (rule C8).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Receipt {
    pub request: RequestId,
    /// A hash of content and condition. A different write under the same id has a different hash.
    pub fingerprint: u64,
    /// The tick of the sibling that was written, or why none was.
    pub outcome: Result<Tick, Unmet>,
    /// The version whose record the request has changed (rule V7). `None`: it has changed none, or has
    /// written a sibling of the null version, which the context of that record shows.
    pub version: Option<VersionId>,
}
