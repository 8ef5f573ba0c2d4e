//! What members tell each other about themselves: plain values, which [`crate::gossip`] spreads and judges.
//!
//! `identity` names a member, `state` says whether it is up, `facts` is what it reports, and `maintenance`
//! is an operator's mark.

pub mod facts;
pub mod identity;
pub mod maintenance;
pub mod state;
pub mod testimony;
