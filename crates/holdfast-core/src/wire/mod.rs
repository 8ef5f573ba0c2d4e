//! What crosses the boundary of a node: the requests of clients, messages between nodes, effects for the
//! runtime. These are plain values, and [`format`] has their bytes.
//!
//! `request` and `registry_change` are what clients ask, and `request_error` and `fault` say why that fails. `message` is
//! what nodes say, with `list_message`, `round_message`, `layout_message`, `piece_message`, `pull_message` and `route_reply` for listings, Paxos, layouts,
//! erasure coding, missed records and gateways. `effect` goes to the runtime, `load` names rows to read from the disk, and `operation` is the state
//! machine that awaits replies. `paging` continues a listing, `link` has the runtime's reports on slow links, and `salvage` has the offers of old disks.

pub mod effect;
pub(crate) mod fault;
pub mod format;
pub mod layout_message;
pub mod link;
mod list_message;
pub mod load;
pub mod message;
pub(crate) mod operation;
pub(crate) mod paging;
pub mod piece_message;
pub mod pull_message;
pub mod registry_change;
pub mod request;
mod request_error;
pub mod round_message;
pub mod route_reply;
pub mod salvage;

pub use holdfast_types::levels::{FORMAT_LEVEL, LEVEL_OF_0_6, PEER_LEVEL_MIN};
