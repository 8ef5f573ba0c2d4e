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

/// Names one round.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RoundId {
    pub place: Place,
    /// How many homes the key has.
    pub n: u8,
    pub ballot: Ballot,
}

/// The value of a round.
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

/// An acceptor state with the proposal that it has accepted.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct AcceptorCopy {
    pub state: AcceptorState,
    /// `None`: the proposal is committed, so it is part of the home's record.
    pub unfinished: Option<Proposal>,
}

impl AcceptorCopy {
    /// Takes the higher promise, the later proposal and the later commit of two homes.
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

/// What a home is asked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RoundRequest {
    /// Promise to take part in no lower round, and show what you hold.
    Prepare {
        round: RoundId,
        /// Digest of the coordinator's record. A home with an equal one need not send it.
        known: Option<Digest>,
        /// The requests that the round will decide. The home shows their receipts.
        requests: Vec<RequestId>,
        /// The round will store a new object, so a home with a full disk refuses.
        adds_data: bool,
        /// The versions that the round needs. `None`: it concerns only the null version.
        versions: Option<VersionQuestion>,
    },
    /// Store this proposal beside the record, unless you have promised a higher round.
    Accept(RoundId, Proposal),
    /// This proposal is chosen: merge it into the record.
    Commit(RoundId, Proposal),
    /// Show the next page of acceptor states or receipts.
    Copy(AcceptorCursor),
}

/// How far the copying of a member's acceptor states has come. Receipts follow the acceptor states, so that no
/// acceptor state tells of a commit whose receipts were missed.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct AcceptorCursor {
    /// The one key that is wanted. `None`: all keys of which the sender is a home.
    pub only: Option<Place>,
    pub is_at_receipts: bool,
    /// The first row key, inclusive.
    pub from: Vec<u8>,
}

/// Acceptor states and receipts of a member.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct AcceptorPage {
    /// `None`: the member cannot read this acceptor state.
    pub states: Vec<(Place, Option<AcceptorCopy>)>,
    pub receipts: Vec<(Place, Receipt)>,
    pub next: Option<AcceptorCursor>,
}

/// What a home shows with its promise.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PrepareReply {
    pub acceptor: AcceptorCopy,
    pub record: ReadResult,
    pub receipts: Vec<Receipt>,
    /// If versions were asked for: the home's clock in Unix milliseconds (rule V8), and what it holds of
    /// them, without the null version.
    pub versions: Option<(u64, VersionsHeld)>,
}

/// What a home answers, once that is synced.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RoundReply {
    Promised(Box<PrepareReply>),
    /// The proposal is accepted or committed.
    Stored,
    /// The home has promised this higher ballot.
    Outbid(Ballot),
    Page(Box<AcceptorPage>),
}
