//! The commands that run on the machine of a node, and find it by its settings.

pub mod authority;
pub mod env;
mod find;
pub mod health;

pub use find::find;
