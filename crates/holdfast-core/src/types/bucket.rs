//! Buckets and access keys as the registry keeps them (rules B1–B3).

use alloc::string::String;
use alloc::sync::Arc;

use crate::types::ids::{BucketId, Tick};
use crate::types::import::{IMPORT_BOUNDARY, ImportState};
use crate::types::lock::DefaultRetention;

pub use holdfast_types::limits::is_valid_key_id;

/// The settings of a bucket that coordinators need. They travel with every request (rule B4).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BucketSettings {
    pub id: BucketId,
    /// The version of the bucket's settings, raised by every change.
    pub version: u64,
    /// The number of index shards, each a contiguous range of rows in one partition. It never changes.
    pub shards: u16,
    /// N, the number of homes of each key. The effective number is `min(n, members)` (rule B2).
    pub n: u8,
    /// R, the number of copies that a read asks.
    pub r: u8,
    /// W, the number of synced copies that a write needs.
    pub w: u8,
    /// Whether stand-ins may take writes for homes that are down (sloppy quorum, Dynamo §4.6).
    pub sloppy: bool,
    /// Whether every write is a round, and every read linearizable (rule C5). It never changes, and excludes `sloppy`.
    pub strict: bool,
    pub versioning: Versioning,
    pub import: ImportState,
}

/// Whether a bucket keeps versions. The discriminants are part of the format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Versioning {
    /// Versioning has never been enabled.
    #[default]
    Off = 0,
    Enabled = 1,
    /// Existing versions are kept, and new writes replace the null version (rule V4).
    Suspended = 2,
    /// Versioning is enabled permanently, with object lock (rule V8).
    Locked = 3,
}

impl Versioning {
    /// Whether each write creates a new version.
    #[must_use]
    pub const fn is_enabled(self) -> bool {
        matches!(self, Self::Enabled | Self::Locked)
    }

    #[must_use]
    pub const fn has_versions(self) -> bool {
        !matches!(self, Self::Off)
    }
}

/// The fields of a bucket's row that concern versions, in addition to [`Versioning`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct BucketVersions {
    /// The version of the bucket's settings in which versioning or the default retention last changed, or an import set
    /// a fence. Writes that began under older settings are refused (rules V4, M4).
    pub changed_in: u64,
    pub default_retention: Option<DefaultRetention>,
    pub attributes: AttributeStore,
}

/// Where a bucket stores tags and ACLs that were changed after an object was written. Times are Unix milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum AttributeStore {
    /// Changed tags and ACLs are in side records, in a hidden bucket. Only a release up to 0.4.0 creates a bucket in
    /// this state, and the first amendment ends it.
    #[default]
    Beside,
    /// New changes of tags and ACLs are amendments (rule V6), and a job converts the remaining side records.
    Moving { since_ms: u64 },
    /// All tags and ACLs are stored with their objects. Side records are no longer read, and the job deletes them.
    /// A new bucket begins in this state, with the time 0.
    Moved { since_ms: u64 },
}

impl AttributeStore {
    /// Switches the bucket from side records to amendments, unless it has switched already.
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

    /// Whether an import, a restore or another cluster's replication fills the bucket.
    #[must_use]
    pub const fn has_source(&self) -> bool {
        matches!(
            self.import,
            ImportState::Running | ImportState::Restoring | ImportState::Replica
        )
    }

    /// Whether an import from a remote store is running. The remote answers for keys that no client wrote (rule M6).
    #[must_use]
    pub const fn is_importing(&self) -> bool {
        matches!(self.import, ImportState::Running)
    }

    /// The tick above which clients' writes must lie, even on a node whose clock shows 1970 (rule M1).
    pub(crate) const fn client_tick_floor(&self) -> Tick {
        if self.has_source() { IMPORT_BOUNDARY } else { Tick(0) }
    }
}

/// A bucket's N, for looking up homes. An N that the layout sets for the bucket overrides it (rule B2).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Copies {
    /// The bucket whose homes are looked up, or `None` for any bucket with this N.
    pub bucket: Option<BucketId>,
    /// The N that the bucket's row has, or once had.
    pub n: u8,
    /// Whether the homes of chunks are looked up, which never include a witness (rule W2).
    pub of_chunks: bool,
}

impl Copies {
    #[must_use]
    pub const fn of(bucket: BucketId, n: u8) -> Self {
        Self {
            bucket: Some(bucket),
            n,
            of_chunks: false,
        }
    }
}

impl From<u8> for Copies {
    fn from(n: u8) -> Self {
        Self {
            bucket: None,
            n,
            of_chunks: false,
        }
    }
}

/// What a read returns when a key has several siblings (rule B1).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Conflict {
    /// A read returns the sibling with the highest (tick, actor).
    #[default]
    Newest,
    /// A read returns all siblings, if the client's protocol supports that.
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
    /// Whether the bucket exists. A deleted bucket keeps its row, because the next id of its name depends on how often
    /// the name was deleted.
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

/// Who may use a bucket, in addition to what the policies of keys allow. Only front ends interpret these fields.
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
    /// The user who owns the bucket, or `None` if it belongs to no user.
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

/// The length of a generated access key id, which is the length that S3 SDKs expect.
const KEY_ID_LENGTH: usize = 20;

/// The prefix of every generated access key id.
const KEY_ID_PREFIX: &str = "HF";

/// The alphabet of a generated access key id after its prefix: 32 characters, so five bits each.
const KEY_ID_ALPHABET: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

/// The characters that access key ids may contain only from format level 5 on.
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

/// Whether the id has the form that [`key_id`] generates. An id that an operator chose may have another form.
#[must_use]
pub fn is_key_id(id: &str) -> bool {
    id.len() == KEY_ID_LENGTH
        && id
            .strip_prefix(KEY_ID_PREFIX)
            .is_some_and(|rest| rest.bytes().all(|byte| KEY_ID_ALPHABET.contains(&byte)))
}

/// Whether an access key id is valid also for programs below format level 5.
#[must_use]
pub fn is_plain_key_id(id: &str) -> bool {
    is_valid_key_id(id) && !id.contains(NEWER_ID_CHARACTERS)
}

/// An access key with its secret.
#[derive(Clone, PartialEq, Eq)]
pub struct AccessKey {
    /// The public id of the access key, by convention 20 characters.
    pub id: String,
    /// The secret of the access key. It is never logged.
    pub secret: String,
    /// A human-readable name of the access key.
    pub name: String,
    pub created_ms: u64,
    pub state: KeyState,
    /// The access key's policy, as JSON. `None` allows everything.
    pub policy: Option<Arc<str>>,
    /// The user to whose buckets the access key is limited, or `None` for all buckets.
    pub user: Option<Arc<str>>,
    /// A second policy, which must allow every request too, like a permissions boundary in AWS.
    pub boundary: Option<Arc<str>>,
    /// The Unix second from which the access key is refused like a disabled one.
    pub expires_s: Option<u64>,
    /// Which incarnation of its id and user the access key has; `None` for the first. `Some` needs level 7 (rule I7).
    pub identity: Option<KeyIdentity>,
}

/// Distinguishes an access key, and its user, from deleted ones with the same id or name (rule I4). The first has 0.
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

    /// Whether programs below format level 5 would give the access key too many rights, or misparse its id.
    #[must_use]
    pub fn needs_versions_level(&self) -> bool {
        self.boundary.is_some()
            || self.expires_s.is_some()
            || self.identity.is_some()
            || self.id.contains(NEWER_ID_CHARACTERS)
    }

    /// The number that distinguishes this access key from deleted keys with the same id.
    #[must_use]
    pub fn stamp(&self) -> u64 {
        self.identity.as_ref().map_or(0, |identity| identity.stamp)
    }

    /// The number that distinguishes the access key's user from other users who had or will have the same name.
    #[must_use]
    pub fn user_stamp(&self) -> u64 {
        self.identity.as_ref().map_or(0, |identity| identity.user_stamp)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyState {
    Enabled,
    /// The access key is refused, but can be enabled again.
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
