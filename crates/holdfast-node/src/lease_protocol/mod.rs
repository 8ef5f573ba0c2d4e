//! What nodes and gateways ask each other about the lease of the registry (rules B4, B7).
//!
//! `messages` has the requests, the replies and their bytes, and `calls` matches replies to requests.

mod calls;
mod messages;

pub(crate) use calls::LeaseCalls;
pub(crate) use messages::{LeaseGrant, LeaseMessage, LeaseReply, LeaseRequest, is_lease_message};
