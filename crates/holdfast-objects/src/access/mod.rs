//! Who sends a request, and whether it may: authentication, rights, tickets and temporary keys.
//!
//! An [`Authenticator`] turns credentials into a [`Caller`]. `rights.rs` judges what a caller wants to do
//! in a bucket, `open_object.rs` what depends on the object, and `admission.rs` the head of a request.
//! The operations demand the result of such a check: an [`OpenBucket`] or an [`Operator`](crate::server::Operator).
//! `audited.rs` tells the audit log who the client is, and which keys it has touched. [`keys`] stores access keys.
//! `filled_buckets.rs` keeps clients out of replicas and of buckets that are being restored. `sign_in.rs` has what a
//! front end reads before its client is authenticated. [`identity`] names users, groups and named policies,
//! `caller_policies.rs` combines a caller's policies, `identity_denials.rs` applies their denials outside buckets, and
//! [`explain`] says why a request is refused, from the notes of `recorder.rs`. `past_views.rs` confines the keys that
//! see the past.

mod admin_token;
mod admission;
pub mod audit_record;
pub(crate) mod audited;
pub mod authentication;
mod caller;
mod caller_policies;
pub mod explain;
mod filled_buckets;
mod forwarded_source;
pub mod identity;
mod identity_denials;
pub(crate) mod key_makers;
mod key_signatures;
pub mod keys;
pub(crate) mod link_keys;
mod open_bucket;
pub(crate) mod open_object;
pub(crate) mod past_views;
pub mod policy_review;
mod recorder;
pub(crate) mod rights;
mod sign_in;
pub(crate) mod strangers;
pub mod sts;
pub mod tickets;
mod write_facts;
mod write_grants;

pub use admin_token::admin_key_id;
pub use admission::{RightsDependOn, admit, could_mean};
pub use audited::{AuditTrail, audit_key};
pub use authentication::Authenticator;
pub use caller::{Caller, RequestSource, WantedAction};
pub(crate) use filled_buckets::require_replicator;
pub use forwarded_source::ForwardedSource;
pub use open_bucket::OpenBucket;
pub use open_object::{OpenObject, open_object};
pub use rights::{
    acl_of, block_of, has_public_policy, is_public, open_bucket, open_bucket_for_deletions, open_bucket_for_operator,
    ownership_of, visible_buckets,
};
pub(crate) use rights::{authorize, is_in_scope, rule, unjudged_bucket};
pub use strangers::{set_unsigned_writes, takes_unsigned_writes};
pub(crate) use write_facts::write_facts;
