//! Administration that belongs to no single feature: changes users, groups, policies and keys, replaces secrets, gives
//! buckets to users, and recovers the objects of deleted buckets. Only operators do that, except for `own_keys`, by which
//! users manage their own access keys.

pub mod bucket_owners;
pub mod identity;
pub mod orphans;
pub mod own_keys;
pub mod role_changes;
pub mod sealed_requests;
pub mod secrets;
mod shared_keys;
pub mod slips;
pub mod user_reports;
pub mod webhook_backlogs;
