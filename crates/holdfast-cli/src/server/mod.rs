//! What commands know of a server, although this crate depends on none of its crates.

pub mod code;
pub mod local_node;
pub mod rules;
