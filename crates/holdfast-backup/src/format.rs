//! The documents of an archive. docs/internals/format-backup.md describes them, and `golden/` holds an example.
//!
//! **Invariant**: every later release reads what this one writes. An unknown field is refused, because ignoring it could
//! drop a protection.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use holdfast_s3::model::encryption::KMS_KEY_DEFAULT;
use holdfast_s3::portable::{PortablePart, PortableVersion};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub(crate) const PACKS: &str = "packs";
pub(crate) const LISTS: &str = "lists";
pub(crate) const BACKUPS: &str = "backups";
pub(crate) const RECEIPTS: &str = "receipts";
pub(crate) const NOTES: &str = "notes";
pub(crate) const DAMAGE: &str = "damage";
pub(crate) const LOCKS: &str = "locks";
pub(crate) const FOLDERS: [&str; 7] = [PACKS, LISTS, BACKUPS, RECEIPTS, NOTES, DAMAGE, LOCKS];
/// The name that the cluster gives as a bucket's erasure code if the bucket stores plain copies.
pub(crate) const NO_CODE: &str = "off";
/// The prefix of the id `fingerprint:HEX:NAME`, which records an encryption key's fingerprint in a summary. Release
/// 0.4.0 would refuse a new field, but reads this id as one more alias of the key.
const FINGERPRINT_PREFIX: &str = "fingerprint:";

/// The document that describes one backup. It is written last, so a backup without a summary does not exist.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupSummary {
    pub id: String,
    pub cluster_id: String,
    /// When the backup began, in Unix milliseconds by a node's clock.
    pub began_ms: u64,
    pub ended_ms: u64,
    /// Whether only chosen buckets were backed up.
    pub is_partial: bool,
    /// Sentences that say what the backup lacks. A complete backup has none (rule M11).
    pub gaps: Vec<String>,
    /// The cluster's keys, users, roles and the like, in the JSON that the cluster sent.
    pub access: Value,
    pub buckets: Vec<SavedBucket>,
    /// The backup's receipt, which is stored in a separate file and added when the catalog is read.
    #[serde(skip)]
    pub(crate) receipt: BackupReceipt,
}

/// What a backup records beyond its summary. Release 0.3.0 never reads a receipt, so it still restores such a backup.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BackupReceipt {
    /// The ids of the backups that were made before this one, but are not dated earlier because a clock was wrong.
    pub(crate) follows: Vec<String>,
    /// The list files that no backup referred to when this backup ended, which `forget` may therefore delete.
    pub(crate) leftovers: Vec<String>,
    /// The options of the audit log, or `None` if the log was off.
    pub(crate) audit: Option<SavedAudit>,
    pub(crate) default_code: Option<String>,
    /// The erasure code of each bucket, by name. A bucket that keeps plain copies by default is left out.
    pub(crate) codes: BTreeMap<String, SavedCode>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedAudit {
    pub(crate) reads: Option<bool>,
    pub(crate) keep_days: Option<u32>,
    pub(crate) bucket: Option<String>,
    pub(crate) prefix: Option<String>,
    pub(crate) webhook: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedCode {
    /// The bucket's erasure code, such as `4+2`, or `off`.
    pub(crate) code: String,
    /// Whether the bucket followed its cluster's default erasure code.
    pub(crate) is_default: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SavedBucket {
    pub name: String,
    /// The bucket's settings, in the JSON that the cluster sent.
    pub definition: Value,
    pub versions: u64,
    pub bytes: u64,
    /// The ids of the named encryption keys that the bucket's versions use. Each key has a further id with its
    /// fingerprint.
    pub encryption_keys: BTreeSet<String>,
    /// The files that list the bucket's versions, in key order. Two lists share a key only if it has very many
    /// versions.
    pub lists: Vec<ListAddress>,
}

/// The name of a file that lists versions, and the first and last object key in it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListAddress {
    pub file: String,
    pub first_key: String,
    pub last_key: String,
}

/// The contents of a list file: saved versions by key, and newest first within a key. An interrupted backup's note has
/// the same form.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct VersionList {
    pub(crate) bucket: String,
    pub(crate) versions: Vec<SavedVersion>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedVersion {
    pub(crate) version: PortableVersion,
    /// The parts of the version's body. A delete marker has none.
    pub(crate) parts: Vec<SavedPart>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedPart {
    pub(crate) part: PortablePart,
    /// The BLAKE3 hash of the part's bytes, in hex.
    pub(crate) hash: String,
    pub(crate) extents: Vec<PackExtent>,
}

/// A byte range in a pack (an archive file of encrypted bodies), counted without the authentication tags.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PackExtent {
    pub(crate) pack: String,
    pub(crate) offset: u64,
    pub(crate) length: u64,
}

impl BackupSummary {
    pub const fn is_whole(&self) -> bool {
        self.gaps.is_empty()
    }

    pub fn versions(&self) -> u64 {
        self.buckets.iter().map(|bucket| bucket.versions).sum()
    }

    pub fn bytes(&self) -> u64 {
        self.buckets.iter().map(|bucket| bucket.bytes).sum()
    }

    pub fn bucket(&self, name: &str) -> Option<&SavedBucket> {
        self.buckets.iter().find(|bucket| bucket.name == name)
    }

    pub(crate) fn lists(&self) -> impl Iterator<Item = &ListAddress> {
        self.buckets.iter().flat_map(|bucket| &bucket.lists)
    }
}

impl SavedBucket {
    /// The bucket's name and creation time, which distinguish it from other buckets of that name. A restored bucket
    /// keeps its creation time.
    pub(crate) fn identity(&self) -> (&str, Option<u64>) {
        (&self.name, self.definition["created_ms"].as_u64())
    }

    /// Records the fingerprint of each encryption key that the bucket's versions use.
    pub(crate) fn add_key_fingerprints(&mut self, by_name: &BTreeMap<String, String>) {
        for (name, fingerprint) in by_name {
            if self.encryption_keys.iter().any(|id| names_key(id, name)) {
                self.encryption_keys
                    .insert(format!("{FINGERPRINT_PREFIX}{fingerprint}:{name}"));
            }
        }
    }

    /// The recorded fingerprint of the encryption key `name`. Backups of releases before 0.5.0 have none.
    pub(crate) fn key_fingerprint(&self, name: &str) -> Option<&str> {
        let mut ids = self.encryption_keys.iter();
        ids.find_map(|id| {
            id.strip_prefix(FINGERPRINT_PREFIX)?
                .strip_suffix(name)?
                .strip_suffix(':')
        })
    }
}

impl VersionList {
    /// The name and key range of this list when it is stored as `file`, or `None` if the list is empty.
    pub(crate) fn address(&self, file: String) -> Option<ListAddress> {
        let keys = || self.versions.iter().map(|saved| &saved.version.key);
        Some(ListAddress {
            file,
            first_key: keys().min()?.clone(),
            last_key: keys().max()?.clone(),
        })
    }

    pub(crate) fn extents(&self) -> impl Iterator<Item = &PackExtent> {
        self.versions.iter().flat_map(SavedVersion::extents)
    }
}

impl SavedVersion {
    pub(crate) fn extents(&self) -> impl Iterator<Item = &PackExtent> {
        self.parts.iter().flat_map(|part| &part.extents)
    }
}

impl PackExtent {
    pub(crate) const fn range(&self) -> Range<u64> {
        self.offset..self.offset + self.length
    }
}

/// Whether an id, as a client wrote it, stands for the encryption key of this name. It may be an alias or an ARN.
pub(crate) fn names_key(id: &str, name: &str) -> bool {
    id.strip_suffix(name)
        .is_some_and(|before| before.is_empty() || before.ends_with(['/', ':']))
}

/// The fingerprints of a cluster's encryption keys by their names, from a node's answer with the settings for a backup.
/// A node of a release before 0.5.0 sends none.
pub(crate) fn key_fingerprints(answer: &Value) -> BTreeMap<String, String> {
    BTreeMap::deserialize(&answer["encryption_key_fingerprints"]).unwrap_or_default()
}

/// Whether the saved access settings contain the encryption key `id`, so that a restore would have it.
pub(crate) fn has_encryption_key(access: &Value, id: &str) -> bool {
    let names = access["encryption_keys"]
        .as_object()
        .into_iter()
        .flat_map(|keys| keys.keys());
    names
        .map(String::as_str)
        .chain([KMS_KEY_DEFAULT])
        .any(|name| names_key(id, name))
}

/// The name of a version in messages: bucket and key, and the version id unless it is null.
pub(crate) fn version_name(bucket: &str, version: &PortableVersion) -> String {
    match version.id.as_str() {
        "null" => format!("{bucket}/{}", version.key),
        id => format!("{bucket}/{} (version {id})", version.key),
    }
}

#[cfg(test)]
mod tests {
    use super::BackupReceipt;

    #[test]
    fn a_receipt_keeps_its_format() {
        let stored = concat!(
            r#"{"follows":["a"],"leftovers":["lists/b"],"#,
            r#""audit":{"reads":false,"keep_days":9,"bucket":"c","prefix":"d/","webhook":null},"#,
            r#""default_code":"4+2","codes":{"e":{"code":"off","is_default":false}}}"#
        );
        let receipt: BackupReceipt = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&receipt).unwrap(), stored);
    }
}
