//! What crosses the boundary of a node: the requests of clients, messages between nodes, effects for the
//! runtime. These are plain values, and [`format`] has their bytes.
//!
//! `request` and `registry_change` are what clients ask, and `request_error` and `fault` say why that fails. `message` is
//! what nodes say, with `round_message`, `layout_message`, `piece_message` and `route_reply` for Paxos, layouts,
//! erasure coding and gateways. `effect` goes to the runtime, `load` names rows to read from the disk, and `operation` is the state
//! machine that awaits replies. `paging` continues a listing, `link` has the runtime's reports on slow links, and `salvage` has the offers of old disks.

pub mod effect;
pub(crate) mod fault;
pub mod format;
pub mod layout_message;
pub mod link;
pub mod load;
pub mod message;
pub(crate) mod operation;
pub(crate) mod paging;
pub mod piece_message;
pub mod registry_change;
pub mod request;
mod request_error;
pub mod round_message;
pub mod route_reply;
pub mod salvage;

pub use holdfast_types::levels::{
    DAMAGE_LEVEL, DISKS_LEVEL, ERASURE_LEVEL, EVIDENCE_LEVEL, FORMAT_LEVEL, IDENTITY_LEVEL, SHARING_LEVEL,
    VERSIONS_LEVEL,
};

/// The first level whose layout can change.
pub(crate) const LAYOUTS_LEVEL: u16 = 3;

/// The first level with rounds, conditions and strict buckets.
pub(crate) const ROUNDS_LEVEL: u16 = 2;
