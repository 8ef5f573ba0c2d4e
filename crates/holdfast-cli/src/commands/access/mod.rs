//! The commands for who may do what: `key`, `user`, `group`, `policy`, `role`, `oidc` and `why`.

mod grants;
pub mod group;
pub mod key;
pub mod key_name;
mod key_rights;
pub mod oidc;
pub mod policy;
pub mod release;
pub mod role;
pub mod user;
mod user_quota;
pub mod why;
