//! What crosses the boundary of a node: the requests of clients, messages between nodes, effects for the
//! runtime. These are plain values, and [`format`] has their bytes.
//!
//! `request` and `registry_change` are what clients ask, and `request_error` and `fault` say why that fails. `message` is
//! what nodes say, with `round_message`, `layout_message`, `piece_message` and `route_reply` for Paxos, layouts,
//! erasure coding and gateways. `effect` goes to the runtime, `load` names rows to read from the disk, and `operation` is the state
//! machine that awaits replies. `paging` continues a listing.

pub mod effect;
pub(crate) mod fault;
pub mod format;
pub mod layout_message;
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

/// The newest format level that this program understands (rule L8).
pub const FORMAT_LEVEL: u16 = EVIDENCE_LEVEL;

/// The level of release 0.4.0, which has messages and settings that older members would drop or ignore.
pub const EVIDENCE_LEVEL: u16 = 7;

/// The first level with users, groups and named policies (rule I7).
pub const IDENTITY_LEVEL: u16 = EVIDENCE_LEVEL;

/// The first level with versions, locks and amendments (rule V12).
pub const VERSIONS_LEVEL: u16 = 5;

/// The level from which a member reads a layout whose members are disks (rules K5, K6).
pub const DISKS_LEVEL: u16 = VERSIONS_LEVEL;

/// The level from which a member reads codes in a layout, and fragments on its disk (rule E10).
pub const ERASURE_LEVEL: u16 = 6;

/// The level of release 0.3.0, which enforces settings that older members would ignore or misread.
pub const SHARING_LEVEL: u16 = 4;

/// The first level whose layout can change.
pub(crate) const LAYOUTS_LEVEL: u16 = 3;

/// The first level with rounds, conditions and strict buckets.
pub(crate) const ROUNDS_LEVEL: u16 = 2;
