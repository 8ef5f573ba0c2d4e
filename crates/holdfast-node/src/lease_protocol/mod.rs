//! What nodes and gateways ask each other about the lease of the registry (rules B4, B7).
//!
//! `messages` has the requests, the replies and their bytes, and `calls` matches replies to requests.

mod calls;
mod messages;

pub(crate) use calls::LeaseCalls;
pub(crate) use messages::{LeaseGrant, LeaseMessage, LeaseReply, LeaseRequest, is_lease_message};

/// The first format level that knows these messages (rule L8).
pub(crate) const LEASES_LEVEL: u16 = holdfast_core::wire::SHARING_LEVEL;
