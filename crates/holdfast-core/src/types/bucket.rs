//! Buckets and access keys as the registry keeps them (rules B1–B3).

use alloc::string::String;
use alloc::sync::Arc;

use crate::types::ids::{BucketId, Tick};
use crate::types::import::{IMPORT_BOUNDARY, ImportState};
use crate::types::lock::DefaultRetention;

pub use holdfast_types::limits::is_valid_key_id;

/// What coordinators need to know of a bucket. Travels with every request (rule B4).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BucketSettings {
    pub id: BucketId,
    /// Raised by every change of the bucket's settings.
    pub version: u64,
    /// Slices of the bucket's index, each a contiguous range of rows in one partition. Never
    /// changes.
    pub shards: u16,
    /// Homes of each key. The effective number is `min(n, members)` (rule B2).
    pub n: u8,
    /// Copies that a read asks.
    pub r: u8,
    /// Synced copies that a write needs.
    pub w: u8,
    /// Whether stand-ins may take writes for homes that are down (sloppy quorum, Dynamo §4.6).
    pub sloppy: bool,
    /// Every write is a round, and every read is linearizable (rule C5). Never changes, and excludes
    /// `sloppy`.
    pub strict: bool,
    pub versioning: Versioning,
    pub import: ImportState,
}

/// Whether a bucket keeps versions. Its number is part of the format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Versioning {
    /// Versioning has never been enabled.
    #[default]
    Off = 0,
    Enabled = 1,
    /// Existing versions are kept, and new writes replace the null version (rule V4).
    Suspended = 2,
    /// Enabled for ever, with object lock (rule V8).
    Locked = 3,
}

impl Versioning {
    /// Whether each write makes a version.
    #[must_use]
    pub const fn is_enabled(self) -> bool {
        matches!(self, Self::Enabled | Self::Locked)
    }

    #[must_use]
    pub const fn has_versions(self) -> bool {
        !matches!(self, Self::Off)
    }
}

/// What a bucket's row says of versions, in addition to [`Versioning`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct BucketVersions {
    /// The version of the settings in which versioning or the default retention last changed, or an import fenced
    /// off its earlier copies. Writes under older settings are refused (rules V4, M4).
    pub changed_in: u64,
    pub default_retention: Option<DefaultRetention>,
    pub attributes: AttributeStore,
}

/// Where a bucket stores tags and ACLs that were changed after an object was written. Times are Unix milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum AttributeStore {
    /// In side records in a hidden bucket. Only a release up to 0.4.0 creates a bucket in this state, and the first
    /// amendment ends it.
    #[default]
    Beside,
    /// New changes are amendments (rule V6), and a job converts the remaining side records to amendments.
    Moving { since_ms: u64 },
    /// All tags and ACLs are stored with their objects. Side records are no longer read, and the job deletes them.
    /// A new bucket begins in this state, with the time 0.
    Moved { since_ms: u64 },
}

impl AttributeStore {
    /// Ends the writing of side records, unless it has ended before.
    pub const fn begin_move(&mut self, now_ms: u64) {
        if matches!(self, Self::Beside) {
            *self = Self::Moving { since_ms: now_ms };
        }
    }
}

impl BucketSettings {
    #[must_use]
    pub const fn copies(&self) -> Copies {
        Copies::of(self.id, self.n)
    }

    /// Whether an import, a restore or another cluster fills the bucket.
    #[must_use]
    pub const fn has_source(&self) -> bool {
        matches!(
            self.import,
            ImportState::Running | ImportState::Restoring | ImportState::Replica
        )
    }

    /// Whether the bucket's source is a remote, which answers for the keys that no client has written (rule M6).
    #[must_use]
    pub const fn is_importing(&self) -> bool {
        matches!(self.import, ImportState::Running)
    }

    /// A client's write takes a tick above this one, even on a node whose clock shows 1970 (rule M1).
    pub(crate) const fn client_tick_floor(&self) -> Tick {
        if self.has_source() { IMPORT_BOUNDARY } else { Tick(0) }
    }
}

/// The N by which homes are looked up. If a layout names an N for the bucket, that one holds (rule B2).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Copies {
    /// `None`: any bucket with this N.
    pub bucket: Option<BucketId>,
    /// The N that the bucket's row has, or once had.
    pub n: u8,
}

impl Copies {
    #[must_use]
    pub const fn of(bucket: BucketId, n: u8) -> Self {
        Self {
            bucket: Some(bucket),
            n,
        }
    }
}

impl From<u8> for Copies {
    fn from(n: u8) -> Self {
        Self { bucket: None, n }
    }
}

/// What a read returns when a key has several siblings (rule B1).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Conflict {
    /// The one with the highest (tick, actor) is returned.
    #[default]
    Newest,
    /// All are returned to clients that can take them.
    Siblings,
}

/// A bucket, live or deleted, as in its registry row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Bucket {
    pub name: String,
    pub settings: BucketSettings,
    pub owner: String,
    pub created_ms: u64,
    pub conflict: Conflict,
    /// Whether the bucket exists. A deleted bucket keeps its row, because its next id depends on
    /// how often the name was deleted.
    pub state: BucketState,
    pub deletions: u32,
    pub access: BucketAccess,
    pub versions: BucketVersions,
}

impl Bucket {
    /// Whether the bucket uses something that programs below format level 5 would misread (rule V12).
    #[must_use]
    pub fn needs_versions_level(&self) -> bool {
        self.settings.versioning.has_versions()
            || self.settings.import != ImportState::Never
            || self.versions != BucketVersions::default()
    }
}

/// Who may use a bucket, in addition to what the policies of keys allow. Only front ends understand it.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct BucketAccess {
    /// The bucket policy, as JSON.
    pub policy: Option<Arc<str>>,
    /// The switches of S3's public access block, one bit each.
    pub public_access_block: Option<u8>,
    pub ownership: BucketOwnership,
    /// A bit for each feature that the bucket has ever used. Requests skip the features that it has never used.
    pub features: u8,
}

/// The owner of a bucket and of its objects.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct BucketOwnership {
    /// `None`: the bucket belongs to no user.
    pub user: Option<Arc<str>>,
    /// S3's object ownership. `None`: the default, in which ACLs are off.
    pub of_objects: Option<u8>,
    /// The bucket's ACL. `None`: private.
    pub acl: Option<Arc<str>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BucketState {
    Live,
    /// The bucket exists, but takes no new objects while a deletion checks that it is empty (rule B5).
    Deleting,
    Deleted,
}

/// Length of the id of an access key that a cluster made. SDKs expect it.
const KEY_ID_LENGTH: usize = 20;

/// How the id of such a key begins.
const KEY_ID_PREFIX: &str = "HF";

/// The other characters of the id: 32, so five bits each.
const KEY_ID_ALPHABET: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

/// The characters that ids may have from format level 5 on.
const NEWER_ID_CHARACTERS: [char; 2] = ['@', '+'];

/// Makes the id of a new access key from at least 90 random bits.
#[must_use]
pub fn key_id(random: u128) -> String {
    let mut id = String::from(KEY_ID_PREFIX);
    while id.len() < KEY_ID_LENGTH {
        let bits = (random >> ((id.len() - KEY_ID_PREFIX.len()) * 5)) & 31;
        id.push(char::from(KEY_ID_ALPHABET[bits as usize]));
    }
    id
}

/// Whether [`key_id`] can have made this id. An id that an operator chose need not look so.
#[must_use]
pub fn is_key_id(id: &str) -> bool {
    id.len() == KEY_ID_LENGTH
        && id
            .strip_prefix(KEY_ID_PREFIX)
            .is_some_and(|rest| rest.bytes().all(|byte| KEY_ID_ALPHABET.contains(&byte)))
}

/// Whether programs below format level 5 accept this id, too.
#[must_use]
pub fn is_plain_key_id(id: &str) -> bool {
    is_valid_key_id(id) && !id.contains(NEWER_ID_CHARACTERS)
}

/// An access key with its secret.
#[derive(Clone, PartialEq, Eq)]
pub struct AccessKey {
    /// The public half, by custom 20 characters.
    pub id: String,
    /// The secret half. Never logged.
    pub secret: String,
    /// A name for people.
    pub name: String,
    pub created_ms: u64,
    pub state: KeyState,
    /// What the key may do, as JSON. `None`: everything.
    pub policy: Option<Arc<str>>,
    /// The user to whose buckets the key is limited. `None`: all buckets.
    pub user: Option<Arc<str>>,
    /// A second policy, which must allow every request too, like a permissions boundary in AWS.
    pub boundary: Option<Arc<str>>,
    /// From this Unix second on, the key is refused like a disabled one.
    pub expires_s: Option<u64>,
    /// `None` counts as both stamps being 0. Programs below format level 7 refuse a key with `Some` (rule I7).
    pub identity: Option<KeyIdentity>,
}

/// Ties an access key to one life of its id and of its user's name (rule I4). A first life has the stamp 0.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyIdentity {
    pub stamp: u64,
    pub user_stamp: u64,
    /// JSON that only the layers above the core understand, such as the key's description.
    pub details: Option<Arc<str>>,
}

impl AccessKey {
    /// Whether clients may authenticate with the key at this Unix second.
    #[must_use]
    pub fn is_active(&self, now_s: u64) -> bool {
        self.state == KeyState::Enabled && self.expires_s.is_none_or(|expires_s| now_s < expires_s)
    }

    /// Whether programs below format level 5 would give the key more rights, or misread its id in a ticket.
    #[must_use]
    pub fn needs_versions_level(&self) -> bool {
        self.boundary.is_some()
            || self.expires_s.is_some()
            || self.identity.is_some()
            || self.id.contains(NEWER_ID_CHARACTERS)
    }

    /// Tells this key from earlier ones with its id.
    #[must_use]
    pub fn stamp(&self) -> u64 {
        self.identity.as_ref().map_or(0, |identity| identity.stamp)
    }

    /// The stamp that its user had when the key was made.
    #[must_use]
    pub fn user_stamp(&self) -> u64 {
        self.identity.as_ref().map_or(0, |identity| identity.user_stamp)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyState {
    Enabled,
    /// The key can be enabled again.
    Disabled,
    /// The row of a deleted key stays, so a late copy does not bring the key back.
    Deleted,
}

impl core::fmt::Debug for AccessKey {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("AccessKey")
            .field("id", &self.id)
            .field("name", &self.name)
            .field("state", &self.state)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_of_keys_have_one_shape() {
        for random in [0, 1, u128::MAX, 0x0123_4567_89ab_cdef_0123_4567_89ab_cdef] {
            let id = key_id(random);
            assert!(id.len() == 20 && is_key_id(&id), "{id}");
        }
        assert_ne!(key_id(1), key_id(1 << 89));
        for strange in [
            "",
            "HF",
            "AKIAIOSFODNN7EXAMPLE",
            "HFaaaaaaaaaaaaaaaaaa",
            "HFAAAAAAAAAAAAAAAAAA2",
            "HF\u{e4}AAAAAAAAAAAAAAAA",
        ] {
            assert!(!is_key_id(strange), "{strange}");
        }
    }
}
