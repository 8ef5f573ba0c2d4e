//! Format levels, by which members of different releases agree on what they may send and store (rule L8).
//!
//! | release | level | what it added |
//! |---|---|---|
//! | 0.1.0 | 1 | |
//! | 0.2.0 | 3 | rounds (level 2), and layouts that change |
//! | 0.3.0 | 6 | leases and quotas of users (4), versions and disks as members (5), erasure codes |
//! | 0.4.0 | 7 | users, groups and named policies, lock fences, five copies of records, take-overs |
//! | 0.5.0 | 8 | known damage in gossip, the testimony of former homes, recalled members, rules X1, X3 and Z1 |
//! | 0.6.0 | 9 | pulls of records |

pub const LEVEL_OF_0_4: u16 = 7;
pub const LEVEL_OF_0_5: u16 = 8;
pub const LEVEL_OF_0_6: u16 = 9;

/// The newest format level that this program understands.
pub const FORMAT_LEVEL: u16 = LEVEL_OF_0_6;

/// Members and gateways below this level are refused when they connect, so no feature up to it needs a check. The
/// stored data of lower levels are still read (rule L8).
pub const PEER_LEVEL_MIN: u16 = LEVEL_OF_0_5;
