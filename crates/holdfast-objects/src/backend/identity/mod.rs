//! Users, groups and named policies in the path of a request (rules I1 to I7).
//!
//! `rows.rs` has what the registry stores, `resolution.rs` turns rows into a user's rights, and `cache.rs` caches those
//! under the lease of the registry. `admin/identity` changes the rows.

pub(crate) mod cache;
pub(crate) mod resolution;
pub(crate) mod rows;
#[cfg(test)]
pub(crate) mod tests;
