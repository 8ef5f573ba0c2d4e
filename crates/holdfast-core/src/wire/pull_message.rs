//! What members say to each other when a home pulls the records that it has missed (rule A3). Needs format level 9.

use alloc::vec::Vec;

use crate::types::context::Context;
use crate::types::fingerprint::Digest;
use crate::types::place::Place;
use crate::wire::layout_message::MovedRows;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PullRequest {
    /// Asks a home to fetch from the sender those records of which its own copy has another digest.
    Offer(Vec<(Place, Digest)>),
    /// Asks a holder for records. Each context is that of the sender's copy, and says what need not be sent.
    Fetch(Vec<(Place, Context)>),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PullReply {
    /// The home is still working on the offer, and will answer again.
    Pending,
    /// For each offered record, whether the home has synced a copy with that digest.
    Held(Vec<bool>),
    /// The first of the fetched records, without those that the holder cannot read, or that the home has replaced.
    Records(MovedRows),
}
