//! What clients do with a bucket as a whole: create it, hand it over, count it, say who may use it, and
//! let it keep versions.

pub mod counts;
pub mod ownership;
pub mod policy;
pub mod versioning;
