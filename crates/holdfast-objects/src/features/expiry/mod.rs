//! Expires objects, old versions and uploads by the lifecycle rules of their bucket.
//!
//! `job/` walks each bucket and proposes versions, in the order of `version_walk.rs`. `expire.rs` judges one version by
//! a confirmed read and deletes it, and computes the expiry dates that clients see.

mod expire;
pub(super) mod job;
mod version_walk;

pub use expire::{Successor, aging, earliest_expiration, expiration, lists_tags};
