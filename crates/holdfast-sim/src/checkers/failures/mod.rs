//! The failure budget, damage, and the trust in a disk (rules T1 to T7, R3, R5, S1, S2).

pub mod budget;
pub mod claims;
pub mod holdings;
pub mod reports;
pub mod rot;
pub mod survivors;
pub mod trust;
