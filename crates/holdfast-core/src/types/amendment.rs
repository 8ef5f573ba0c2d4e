//! Amendments: the only changes of a sibling after its put (rule V6).
//!
//! A round rewrites one stored header inside the sibling, and raises its revision. Rounds follow each
//! other, so the higher revision contains all amendments of the lower one.

use alloc::string::String;

use crate::types::condition::Unmet;
pub use crate::types::content::AmendedHeader;
use crate::types::content::Content;
use crate::types::ids::{RequestId, VersionId};
use crate::types::lock::{Lock, Retention};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Amendment {
    pub version: VersionId,
    /// The request that wrote the sibling to amend, since the null version may have been overwritten after the read.
    pub sibling: RequestId,
    pub change: Change,
    pub bypasses_governance: bool,
    pub by: Amender,
}

/// Who changes a stored version's tags, ACL or lock. The discriminants are part of the format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Amender {
    Client = 0,
    /// The job that converts side records. Its values are older than any amendment, so it overwrites none.
    Migration = 1,
    /// An import from the bucket's source. It overwrites only the amendments of earlier imports (rule M4).
    Import = 2,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// Sets the tags, in their stored form. An empty string removes them.
    Tags(String),
    /// Sets the ACL, in its stored form. An empty string restores the default.
    Acl(String),
    Retention(Option<Retention>),
    LegalHold(bool),
}

impl Amendment {
    /// Applies the amendment to a sibling's content, unless its object lock forbids that at `now_ms`. In a replica
    /// bucket, clients' amendments date from before its demotion, so an import overwrites them (rule M14).
    pub(crate) fn apply(&self, content: &mut Content, now_ms: u64, is_replica: bool) -> Result<(), Unmet> {
        let mut lock = content.lock();
        // An import never bypasses governance, but may raise it to compliance as its source has done (rule M7).
        let is_raised_copy =
            |retention| self.by == Amender::Import && Lock { retention, ..lock }.is_as_strong_as(&lock, now_ms);
        let (header, value) = match &self.change {
            Change::Tags(tags) => (AmendedHeader::Tags, tags.clone()),
            Change::Acl(acl) => (AmendedHeader::Acl, acl.clone()),
            Change::Retention(new)
                if !lock.allows_retention(*new, now_ms, self.bypasses_governance) && !is_raised_copy(*new) =>
            {
                return Err(Unmet::Locked);
            }
            Change::Retention(new) => {
                (lock.retention, lock.by_default) = (*new, None);
                (AmendedHeader::Lock, lock.encode())
            }
            Change::LegalHold(is_on) => {
                lock.legal_hold = Some(*is_on);
                (AmendedHeader::Lock, lock.encode())
            }
        };
        let gives_way = match self.by {
            Amender::Client => false,
            Amender::Migration => content.is_amended(header),
            Amender::Import => !is_replica && content.is_amended_by_client(header),
        };
        if !gives_way {
            content.amend(header, &value, self.by == Amender::Import);
        }
        Ok(())
    }
}
