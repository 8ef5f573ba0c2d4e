//! How long a cluster keeps the records of its audit log.

pub const KEEP_DAYS_DEFAULT: u32 = 30;
pub const KEEP_DAYS_MAX: u32 = 3_650;
