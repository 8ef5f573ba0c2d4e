//! Expires objects, old versions and uploads by the lifecycle rules of their bucket.
//!
//! `job/` walks each bucket and proposes versions, in the order of `version_walk.rs`. `expire.rs` judges one version by
//! a confirmed read and deletes it, and computes the expiry dates that clients see. `pause.rs` holds all that
//! back after a salvage.

mod expire;
pub(super) mod job;
pub mod pause;
mod version_walk;

pub use expire::{Successor, aging, earliest_expiration, expiration, lists_tags};
