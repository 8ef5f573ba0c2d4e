//! What a home remembers of the rounds of one key (rules C1, C2, C8).
//!
//! A round is one run of Paxos whose value is the key's whole record (Rystsov, "CASPaxos:
//! Replicated State Machines without logs", 2018).

use alloc::vec::Vec;

use crate::types::condition::Unmet;
use crate::types::context::Context;
use crate::types::ids::{Dot, RequestId, Tick, VersionId};

pub use holdfast_types::dot::ROUND_ACTOR;

/// The dot of a sibling that a round writes. Rounds never forget a write, so they all share one life.
#[must_use]
pub const fn round_dot(tick: Tick) -> Dot {
    Dot {
        actor: ROUND_ACTOR,
        life: Tick(0),
        tick,
    }
}

/// The tick of the last sibling that a round has written, as far as a context knows, or zero if there is none.
#[must_use]
pub fn round_tick(context: &Context) -> Tick {
    context.tick_of(ROUND_ACTOR, Tick(0)).unwrap_or_default()
}

/// The Paxos ballot of a round. The default lies below every ballot that is issued.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Ballot {
    /// A counter that rises with each round that a process begins.
    pub number: u64,
    /// A random id that the proposing process draws at its start, so that no ballot is issued twice.
    pub run: u64,
}

/// A home's Paxos state for the rounds of one key. **Invariant**: `committed <= accepted <= promised`.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct AcceptorState {
    /// The key's N, stored here because a home may have to vote before it has heard of the bucket.
    pub n: u8,
    /// The highest ballot that the home has promised. It takes part in no round with a lower one.
    pub promised: Ballot,
    pub accepted: Ballot,
    /// The ballot of the last proposal that the home has merged into its record.
    pub committed: Ballot,
    /// The [`round_tick`] of the committed proposal. A record with a lower one has lost that commit.
    pub committed_tick: Tick,
    /// The receipts of the committed proposal.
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
    /// A hash of the write's content and condition, which detects a different write under the same request id.
    pub fingerprint: u64,
    /// The tick of the sibling that the request wrote, or why its condition failed.
    pub outcome: Result<Tick, Unmet>,
    /// The version whose record the request has changed (rule V7). `None` if the request changed nothing, or wrote a
    /// sibling of the null version, which the context of that record shows.
    pub version: Option<VersionId>,
}
