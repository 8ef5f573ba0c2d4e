//! The routes that say who may use the cluster and read its data: access keys and their rights, users,
//! groups, named policies, roles, providers, secrets and encryption keys.

pub(super) mod deleted_names;
pub(super) mod encryption_keys;
pub(super) mod explain;
pub(super) mod fingerprints;
pub(super) mod groups;
mod identity_requests;
mod key_rights;
pub(super) mod keys;
pub(super) mod policies;
pub(super) mod providers;
pub(super) mod roles;
pub(super) mod secrets;
pub(super) mod users;
