//! The commands for who may do what: `key`, `user`, `role` and `oidc`.

pub mod key;
mod key_rights;
pub mod oidc;
pub mod role;
pub mod user;
