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

// Layer: nouns, and the ring.
pub mod chord;
pub mod config;
pub mod layout;
pub mod registry;
pub mod registry_history;
pub mod trusted_time;
pub mod types;

// Layer: what clients ask, what nodes say to each other, and the bytes of both.
pub mod wire;

// Layer: what jobs copy, and what they may destroy.
pub mod evidence;
pub mod import;
pub mod replication;

// Layer: membership, or which nodes there are and which can be used.
pub mod gossip;
mod membership;

// Layer: this node's own data.
mod replica;

// Layer: what every coordinator of a request needs, for records and bodies alike.
mod origin;
mod stand_ins;

// Layer: where the chunks of large objects lie, and how they get there.
pub mod bodies;

// Layer: what the cluster takes from old disks.
pub mod salvage;

// Layer: garbage collection.
mod gc;

// Layer: anti-entropy, which makes homes equal.
mod anti_entropy;

// Layer: coordinators, one state machine per request.
mod coordinators;

// Layer: changes of the members.
mod layout_change;

// Layer: the whole, as a node that stores data or as a gateway that forwards requests.
pub mod gateway;
pub mod node;
