//! The commands that run on the machine of a node, and find it by its settings.

pub mod authority;
pub mod env;
mod find;
pub mod health;
pub mod identity;

use holdfast_terminal::local_node::LocalNode;

pub use find::find;

/// The node that the environment alone describes, on which client commands fall back.
pub fn in_environment() -> Option<LocalNode> {
    find(None, None).ok()
}
