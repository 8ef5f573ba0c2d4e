//! What clients do with a bucket as a whole: create it, count it, say who may use it,
//! let it keep versions, and delete it.

pub mod counts;
mod deletion;
pub mod ownership;
pub mod policy;
pub mod versioning;

pub use deletion::delete_bucket;
