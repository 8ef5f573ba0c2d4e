//! Conditions, acceptor states, receipts and the messages of rounds as bytes. They are of format level 2, and
//! what they say of versions is of level 5.

use crate::types::condition::{Etags, Unmet, WriteCondition};
use crate::types::paxos::{AcceptorState, Ballot, Receipt};
use crate::wire::format::encoding::{Added, ETAG, ListOf, UnlessDefault};
use crate::wire::format::table::{in_order, tagged};
use crate::wire::round_message::{
    AcceptorCopy, AcceptorCursor, AcceptorPage, PrepareReply, Proposal, RoundId, RoundReply, RoundRequest,
};

/// A row of [`crate::types::storage::Space::Receipts`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReceiptRow {
    pub receipt: Receipt,
    /// The id of the run, from a start to a stop of this node, in which the receipt was stored.
    pub run: u64,
    /// When the receipt was stored, in monotonic microseconds of `run`. A wall-clock jump would expire it early.
    pub stored_us: u64,
}

in_order! {
    Ballot: number, run;
    ReceiptRow: receipt, run, stored_us;
    AcceptorState: n, promised, accepted, committed, committed_tick, receipts;
    AcceptorCopy: state, unfinished;
    RoundId: place, n, ballot;
    AcceptorCursor: only, is_at_receipts, from;
    AcceptorPage: states, receipts, next;
    Receipt: request, fingerprint, version as Added, outcome;
    Proposal: versions as UnlessDefault, copy, receipts, uploads;
    PrepareReply: acceptor, versions as Added, record, receipts;
    WriteCondition: if_match, if_none_match, size, modified_s, amendments as Added, shows_siblings;
}

tagged! {
    Etags, "list of etags":
    0 Any;
    1 OneOf(etags as ListOf(ETAG));
}

// Tag 0 must stay free, because it marks the value of a `Result`.
tagged! {
    Unmet, "outcome":
    1 NoObject;
    2 OtherObject;
    3 Locked;
}

tagged! {
    RoundRequest, "request of a round":
    0 Prepare { round, known, requests, versions as Added, adds_data };
    1 Accept(round, proposal);
    2 Commit(round, proposal);
    3 Copy(cursor);
}

tagged! {
    RoundReply, "reply in a round":
    0 Promised(reply);
    1 Stored;
    2 Outbid(ballot);
    3 Page(page);
}
