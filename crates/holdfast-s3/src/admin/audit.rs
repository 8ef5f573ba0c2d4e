//! How long a cluster keeps the records of its audit log, and the operation names that several front ends share in it.

pub const KEEP_DAYS_DEFAULT: u32 = 30;
pub const KEEP_DAYS_MAX: u32 = 3_650;

// The audit log's names for changes of users, groups, policies and keys. REST derives them from the ids of its routes.
// MinIO's admin API and IAM use them for the same changes, so that one search covers all three APIs.
pub const CREATE_USER: &str = "CreateUser";
/// The audit log's name for a change of a user, including its groups and attached policies.
pub const CHANGE_USER: &str = "ChangeUser";
pub const DELETE_USER: &str = "DeleteUser";
pub const CREATE_GROUP: &str = "CreateGroup";
/// The audit log's name for a change of a group, including its attached policies.
pub const CHANGE_GROUP: &str = "ChangeGroup";
pub const DELETE_GROUP: &str = "DeleteGroup";
pub const SET_POLICY: &str = "SetPolicy";
pub const DELETE_POLICY: &str = "DeletePolicy";
pub const CREATE_KEY: &str = "CreateKey";
pub const ENABLE_KEY: &str = "EnableKey";
pub const DISABLE_KEY: &str = "DisableKey";
pub const DELETE_KEY: &str = "DeleteKey";
