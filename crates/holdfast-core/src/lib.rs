//! Every decision that Holdfast makes, as state machines.
//!
//! This crate must never know a clock, a socket, a file, a thread, ambient randomness, the
//! iteration order of a hash map, or the bytes of a body. Time and randomness are arguments. So the
//! code that serves requests also runs in the simulator, thousands of times faster, and every
//! failure there replays from its seed.
//!
//! The modules form layers. Each uses only its own layer and those above it in this list; `cargo
//! xtask tidy` checks that.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(test)]
extern crate std;

// Types: names, records, contexts, places.
pub mod announcement;
pub mod bucket;
pub mod chord;
pub mod codec;
pub mod condition;
pub mod config;
pub mod content;
pub mod context;
pub mod event;
pub mod fingerprint;
pub mod garbage;
pub mod ids;
pub mod layout;
mod layout_change;
pub mod layout_message;
pub mod member;
pub mod place;
pub mod planted;
pub mod quorum;
mod random;
pub mod record;
pub mod register;
pub mod registry;
pub mod repair;
pub mod route_reply;
pub mod scrub;
pub mod sealed;
pub mod storage;
pub mod time;

// Wire: what clients ask, what nodes say to each other, and the bytes of both.
pub mod effect;
pub mod message;
mod operation;
pub mod registry_change;
pub mod request;
pub mod round_message;
pub mod wire;

// Membership: which nodes there are, and which can be used.
pub mod gossip;
mod membership;

// Replica: this node's own data.
mod replica;

// Garbage collection.
mod gc;

// Anti-entropy: homes are made equal.
mod anti_entropy;

// Coordinators: one state machine per request.
mod coordinators;

// The whole: a node that stores data, and a gateway that forwards requests.
pub mod gateway;
pub mod node;
