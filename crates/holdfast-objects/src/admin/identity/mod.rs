//! Creates, changes and deletes users, groups, named policies and access keys. REST, MinIO's admin API and AWS's IAM API
//! only translate their requests into these calls, so every rule of a change is here (rules I1 to I7).
//!
//! A user's policies are not copied into its keys, because one change would take many rounds, and a crash would leave
//! keys with old rights. A user never changes between tenant and shared, because that would hand over buckets.
//!
//! **Invariants.** A change holds on every node and gateway when it returns. A change of several rows writes them in an
//! order in which a crash grants nothing, and repeating the change completes it.
//!
//! **Weak**: servers do not coordinate their counts, so each can create one user, group or policy beyond the limit.
//! Bucket policies and ACLs name users without their stamps, so they also apply to a later user of the same name.

// Layer: errors, and the edits of one row, which are pure functions.
mod edits;
mod error;
mod key_edits;

// Layer: rounds on rows, and the protocol that keeps references from dangling.
pub(super) mod key_rows;
mod references;
mod rows;

// Layer: the calls of front ends.
mod deleted;
mod groups;
mod keys;
mod policies;
mod users;

#[cfg(test)]
mod tests;

pub use deleted::Tombstones;
pub use edits::{IdentityChange, NameChange};
pub use error::{AdminError, AdminResult, Kind};
pub use key_edits::{KeyChange, new_key};
pub use policies::PolicyUses;
pub use references::confirm_policy;

use crate::backend::Backend;
use crate::server::Operator;

/// A user or a group, which both hold policies.
#[derive(Clone, Copy, Debug)]
pub enum Holder<'a> {
    User(&'a str),
    Group(&'a str),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IfExists {
    Refuse,
    Replace,
}

/// A row before and after a change. Both are equal if the change was already applied.
#[derive(Debug)]
pub struct Changed<T> {
    pub before: T,
    pub after: T,
}

/// An operator's access to users, groups, named policies and access keys.
#[derive(Clone, Copy)]
pub struct Identities<'a> {
    backend: &'a Backend,
    reuses_names: bool,
}

impl<'a> Identities<'a> {
    pub const fn of(backend: &'a Backend, _: Operator) -> Self {
        Self {
            backend,
            reuses_names: true,
        }
    }

    /// Sets whether the name of a deleted user, group or policy may be reused. Imports forbid it, to revive none.
    #[must_use]
    pub const fn reusing_names(self, reuses_names: bool) -> Self {
        Self { reuses_names, ..self }
    }
}
