//! The commands that run on the machine of a node, and find it by its settings.

pub mod authority;
pub mod env;
pub mod health;
