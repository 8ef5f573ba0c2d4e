//! Connections between nodes over real sockets on loopback: sessions, refusals and founding. Also
//! running nodes: registry, gateways and changed addresses.

mod address_changes;
mod body_reads;
mod body_windows;
mod cluster;
mod codes;
mod cost;
mod founding;
mod gateway;
mod gateway_secrets;
mod gateway_sessions;
mod gossip;
mod joining;
mod key_rotation;
mod leases;
mod old_releases;
mod refusals;
mod registry;
mod sessions;
mod unix_sockets;
