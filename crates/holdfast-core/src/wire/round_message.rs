//! What coordinators and homes say to each other in a round (rule C1), and when a home copies the
//! acceptor states that it has lost (rule C6).

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::types::fingerprint::Digest;
use crate::types::ids::RequestId;
use crate::types::paxos::{AcceptorState, Ballot, Receipt};
use crate::types::place::Place;
use crate::types::version::VersionQuestion;
use crate::wire::message::{MultipartRow, ReadResult, RecordCopy, VersionsHeld};

/// Identifies one round: its key and its ballot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RoundId {
    pub place: Place,
    /// How many homes the key has.
    pub n: u8,
    pub ballot: Ballot,
}

/// The value that a round proposes.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Proposal {
    /// The whole record after the round, with all its bodies.
    pub copy: RecordCopy,
    /// The receipts of this round, and earlier ones that a majority may not have stored yet.
    pub receipts: Vec<Receipt>,
    /// Rows of the uploads that the round completes.
    pub uploads: Vec<MultipartRow>,
    /// The records of versions other than the null version: those that the round changes, those that its decisions
    /// depended on, and those that inherited receipts name (rule V7).
    pub versions: Vec<RecordCopy>,
}

impl Proposal {
    pub(crate) fn copies(&self) -> impl Iterator<Item = &RecordCopy> {
        core::iter::once(&self.copy).chain(&self.versions)
    }

    pub(crate) fn body_bytes(&self) -> usize {
        let bodies = self.copies().flat_map(|copy| &copy.bodies);
        bodies.map(|(_, body)| body.len()).sum()
    }
}

/// A home's acceptor state, with the proposal that the home has accepted.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct AcceptorCopy {
    pub state: AcceptorState,
    /// The accepted proposal, or `None` if it is committed, and so is part of the home's record.
    pub unfinished: Option<Proposal>,
}

impl AcceptorCopy {
    /// Merges another home's acceptor state: keeps the higher promise, the later proposal and the later commit.
    pub(crate) fn merge(&mut self, other: Self) {
        let (own, theirs) = (&mut self.state, other.state);
        own.n = own.n.max(theirs.n);
        own.promised = own.promised.max(theirs.promised);
        if theirs.accepted > own.accepted {
            own.accepted = theirs.accepted;
            self.unfinished = other.unfinished;
        }
        if theirs.committed > own.committed {
            own.committed = theirs.committed;
            own.committed_tick = theirs.committed_tick;
            own.receipts = theirs.receipts;
        }
        if !own.is_unfinished() {
            self.unfinished = None;
        }
    }
}

/// A request to a home as the Paxos acceptor of its keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RoundRequest {
    /// Paxos *prepare*: asks the home to promise to take part in no lower round, and to return what it holds.
    Prepare {
        round: RoundId,
        /// Digest of the coordinator's record. A home with an equal one need not send it.
        known: Option<Digest>,
        /// The requests that the round will decide. The home returns the receipts that it has for them.
        requests: Vec<RequestId>,
        /// Whether the round will store a new object. If so, a home with a full disk refuses.
        adds_data: bool,
        /// The versions that the round needs, or `None` if it concerns only the null version.
        versions: Option<VersionQuestion>,
    },
    /// Paxos *accept*: asks the home to store the proposal apart from the record, unless it promised a higher round.
    Accept(RoundId, Proposal),
    /// Reports that the proposal is chosen, so that the home merges it into its record.
    Commit(RoundId, Proposal),
    /// Asks for the next page of acceptor states or receipts, for a home that is copying them.
    Copy(AcceptorCursor),
}

/// The position in copying a member's Paxos registers. The stored outcomes of requests (*receipts*) are copied last, so
/// that no copied register refers to a commit whose receipts were missed.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct AcceptorCursor {
    /// The one key whose acceptor state is wanted, or `None` for all keys of which the sender is a home.
    pub only: Option<Place>,
    pub is_at_receipts: bool,
    /// The row key at which the next page begins, inclusive.
    pub from: Vec<u8>,
}

/// One page of a member's acceptor states and receipts.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct AcceptorPage {
    /// The acceptor state of each key, or `None` where the member cannot read it.
    pub states: Vec<(Place, Option<AcceptorCopy>)>,
    pub receipts: Vec<(Place, Receipt)>,
    pub next: Option<AcceptorCursor>,
}

/// What a home returns with its promise: its acceptor state, its record and its receipts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PrepareReply {
    pub acceptor: AcceptorCopy,
    pub record: ReadResult,
    pub receipts: Vec<Receipt>,
    /// If the round asked for versions: the home's clock in Unix milliseconds (rule V8), and its records of those
    /// versions, without the null version.
    pub versions: Option<(u64, VersionsHeld)>,
}

/// A home's answer to a [`RoundRequest`], sent once the home has synced its state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RoundReply {
    Promised(Box<PrepareReply>),
    /// The home has accepted or committed the proposal.
    Stored,
    /// The home refuses the round, because it has promised this higher ballot.
    Outbid(Ballot),
    Page(Box<AcceptorPage>),
}
