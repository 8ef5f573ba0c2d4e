//! The checkers of what members believe of each other, and of the replacement of failed ones.

pub mod failed_disks;
pub mod membership;
