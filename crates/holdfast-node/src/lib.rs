//! A running node or gateway: its identity, its connections to other nodes, and the runtime that
//! drives the state machine of `holdfast-core`.
//!
//! **Invariant:** nothing is decided here that two nodes must agree on. Such decisions belong to
//! the core.
#![deny(unsafe_code)]

// Layer: time, randomness and bytes.
pub mod clock;
mod encoding;
#[cfg(test)]
mod golden;
pub mod random;

// Layer: certificates and keys.
pub mod identity;
pub mod tls;

// Layer: connections between nodes.
pub mod gossip;
pub mod peer;

// Layer: entering a cluster, and using it.
pub mod cluster;
pub mod founding;
mod lease_protocol;

// Layer: a running gateway or node.
pub mod gateway;
pub mod runtime;
