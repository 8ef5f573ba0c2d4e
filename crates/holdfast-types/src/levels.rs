//! Format levels, by which members of different releases agree on what they may send and store (rule L8).

/// The newest format level that this program understands (rule L8).
pub const FORMAT_LEVEL: u16 = DAMAGE_LEVEL;

/// The level from which a member reads the gossiped flag of known damage (rule R5), the testimony of a former
/// home (rule Q6), a layout with recalled members (rule L5), and the messages of rules X1, X3 and Z1.
pub const DAMAGE_LEVEL: u16 = 8;

/// The format level of release 0.4.0, which has messages and settings that older members would drop or ignore.
pub const EVIDENCE_LEVEL: u16 = 7;

/// The first format level with users, groups and named policies (rule I7).
pub const IDENTITY_LEVEL: u16 = EVIDENCE_LEVEL;

/// The first format level with versions, locks and amendments (rule V12).
pub const VERSIONS_LEVEL: u16 = 5;

/// The format level from which a member reads a layout whose members are disks (rules K5, K6).
pub const DISKS_LEVEL: u16 = VERSIONS_LEVEL;

/// The format level from which a member reads erasure codes in a layout, and fragments on its disk (rule E10).
pub const ERASURE_LEVEL: u16 = 6;

/// The format level of release 0.3.0, which enforces settings that older members would ignore or misread.
pub const SHARING_LEVEL: u16 = 4;
