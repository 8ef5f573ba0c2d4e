//! Who sends a request, and whether it may: authentication, rights, tickets and temporary keys.
//!
//! An [`Authenticator`] turns credentials into a [`Caller`]. `rights.rs` judges what a caller wants to do
//! in a bucket, `open_object.rs` what depends on the object, and `admission.rs` the head of a request.
//! `audited.rs` tells the audit log who the client is, and which keys it has touched.
//! `filled_buckets.rs` keeps clients out of replicas and of buckets that are being restored.

mod admin_token;
mod admission;
pub(crate) mod audited;
pub mod authentication;
mod caller;
mod filled_buckets;
pub(crate) mod key_makers;
mod key_signatures;
pub(crate) mod link_keys;
pub(crate) mod open_object;
pub mod policy_review;
pub(crate) mod rights;
pub(crate) mod strangers;
pub mod sts;
pub mod tickets;
mod write_facts;
mod write_grants;

pub use admin_token::admin_key_id;
pub use admission::RightsDependOn;
pub use authentication::Authenticator;
pub use caller::{Caller, RequestSource, WantedAction};
pub use open_object::OpenObject;
pub use rights::{acl_of, block_of, ownership_of};
pub use strangers::{takes_unsigned_writes, unsigned_writes_warning};
