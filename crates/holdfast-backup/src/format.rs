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
/// How the cluster names copies in place of an erasure code.
pub(crate) const NO_CODE: &str = "off";
/// Begins the id `fingerprint:HEX:NAME` of an encryption key. Release 0.4.0 would refuse a new field, but reads this as
/// one more alias of the key.
const FINGERPRINT_PREFIX: &str = "fingerprint:";

/// One backup. It is written last, so a backup without a summary does not exist.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupSummary {
    pub id: String,
    pub cluster_id: String,
    /// By a node's clock, in Unix milliseconds.
    pub began_ms: u64,
    pub ended_ms: u64,
    /// Only chosen buckets were backed up.
    pub is_partial: bool,
    /// Why the backup is not whole, in words (rule M11).
    pub gaps: Vec<String>,
    /// Keys, users, roles and the like, as the cluster wrote them.
    pub access: Value,
    pub buckets: Vec<SavedBucket>,
    /// It has a file of its own, which the catalog reads.
    #[serde(skip)]
    pub(crate) receipt: BackupReceipt,
}

/// What a backup records beyond its summary. Release 0.3.0 never reads a receipt, so it still restores such a backup.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BackupReceipt {
    /// The ids of the earlier backups whose dates are not earlier, because some clock was wrong.
    pub(crate) follows: Vec<String>,
    /// The lists that no summary named when this backup ended.
    pub(crate) leftovers: Vec<String>,
    /// `None`: the log was off.
    pub(crate) audit: Option<SavedAudit>,
    pub(crate) default_code: Option<String>,
    /// By bucket. One that keeps copies by default is left out.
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
    /// Such as `4+2`, or `off`.
    pub(crate) code: String,
    /// The bucket followed the default of its cluster.
    pub(crate) is_default: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SavedBucket {
    pub name: String,
    /// Its settings, as the cluster wrote them.
    pub definition: Value,
    pub versions: u64,
    pub bytes: u64,
    /// The ids of the named encryption keys that its versions use. Each key has a further id with its fingerprint.
    pub encryption_keys: BTreeSet<String>,
    /// In the order of their keys. Two lists share a key only if it has very many versions.
    pub lists: Vec<ListAddress>,
}

/// Names a list, and the keys with which it begins and ends.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListAddress {
    pub file: String,
    pub first_key: String,
    pub last_key: String,
}

/// Versions by key, and newest first within a key. A note has the same form.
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
    /// A delete marker has none.
    pub(crate) parts: Vec<SavedPart>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedPart {
    pub(crate) part: PortablePart,
    /// BLAKE3, in hex.
    pub(crate) hash: String,
    pub(crate) extents: Vec<PackExtent>,
}

/// Bytes of a pack, counted without the tags of its blocks.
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
    /// Tells this bucket from another of its name. A restored bucket keeps the time of its creation.
    pub(crate) fn identity(&self) -> (&str, Option<u64>) {
        (&self.name, self.definition["created_ms"].as_u64())
    }

    /// Records the fingerprints of those of the cluster's encryption keys that the versions use.
    pub(crate) fn add_key_fingerprints(&mut self, by_name: &BTreeMap<String, String>) {
        for (name, fingerprint) in by_name {
            if self.encryption_keys.iter().any(|id| names_key(id, name)) {
                self.encryption_keys
                    .insert(format!("{FINGERPRINT_PREFIX}{fingerprint}:{name}"));
            }
        }
    }

    /// Backups of releases before 0.5.0 have no fingerprints.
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
    /// `None` for an empty list.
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

/// Whether a restore of these settings has the encryption key of this id.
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

/// How messages name a version.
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
