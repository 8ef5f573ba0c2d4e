//! How long a cluster keeps the records of its audit log, and the operations that several front ends record alike.

pub const KEEP_DAYS_DEFAULT: u32 = 30;
pub const KEEP_DAYS_MAX: u32 = 3_650;

// REST derives these names from the ids of its routes. MinIO's admin API and IAM use them for the same changes, so that
// one search finds all three.
pub const CREATE_USER: &str = "CreateUser";
/// Also a change of the user's groups and attached policies.
pub const CHANGE_USER: &str = "ChangeUser";
pub const DELETE_USER: &str = "DeleteUser";
pub const CREATE_GROUP: &str = "CreateGroup";
/// Also a change of the group's attached policies.
pub const CHANGE_GROUP: &str = "ChangeGroup";
pub const DELETE_GROUP: &str = "DeleteGroup";
pub const SET_POLICY: &str = "SetPolicy";
pub const DELETE_POLICY: &str = "DeletePolicy";
pub const CREATE_KEY: &str = "CreateKey";
pub const ENABLE_KEY: &str = "EnableKey";
pub const DISABLE_KEY: &str = "DisableKey";
pub const DELETE_KEY: &str = "DeleteKey";
