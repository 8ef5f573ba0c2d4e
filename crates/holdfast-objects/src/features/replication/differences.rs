//! Finds the keys for which a read at the replication target returns other data than here, although all was sent.
//!
//! **Weak**: the list is stored with the progress, so it names only the first few dozen keys.

use std::collections::BTreeMap;

use holdfast_core::types::lock::Lock;
use holdfast_s3::admin::replication_status::{DELETED_THERE, ONLY_THERE, OTHER_VERSION, WEAKER_LOCK};
use holdfast_s3::portable::PortableVersion;
use serde::{Deserialize, Serialize};

use crate::attributes::Attributes;

/// The most JSON bytes of the differing keys, which must fit the progress's inline body with three lists of problems.
const LIST_BYTES_MAX: usize = 4_500;
/// A write is queued after it is stored, so its entry may be this much younger than a difference that it explains.
const QUEUED_WITHIN_MS: u64 = 1_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum KeyDifference {
    OnlyThere,
    DeletedThere,
    WeakerLock,
    /// The target serves another version. Also stands for the kinds of difference that later releases add.
    #[serde(other)]
    OtherVersion,
}

impl KeyDifference {
    /// Compares our current version with a replica's newest ones. A write that is yet to be sent is no difference.
    pub(super) fn at_replica(ours: Option<&PortableVersion>, theirs: &[PortableVersion]) -> Option<Self> {
        let top = theirs.first()?;
        let Some(ours) = ours else {
            return (!top.is_marker).then_some(Self::OnlyThere);
        };
        let is_ours =
            |held: &PortableVersion| (&held.id, &held.etag, held.is_marker) == (&ours.id, &ours.etag, ours.is_marker);
        let is_unsent = top.date_ms < ours.date_ms && !theirs.iter().any(is_ours);
        match (ours.is_marker, top.is_marker) {
            _ if is_ours(top) || is_unsent => None,
            (true, true) => None,
            (true, false) => Some(Self::OnlyThere),
            (false, true) => Some(Self::DeletedThere),
            (false, false) => Some(Self::OtherVersion),
        }
    }

    const fn in_words(self) -> &'static str {
        match self {
            Self::OnlyThere => ONLY_THERE,
            Self::DeletedThere => DELETED_THERE,
            Self::OtherVersion => OTHER_VERSION,
            Self::WeakerLock => WEAKER_LOCK,
        }
    }
}

pub(super) fn version_lock(version: &PortableVersion) -> Lock {
    Attributes::new(&version.headers).get()
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct FoundDifference {
    kind: KeyDifference,
    found_ms: u64,
    /// Whether the running pass has yet to find this difference again.
    is_stale: bool,
    /// Whether another node found the key to differ at the target, perhaps before this node sent it again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_hearsay: bool,
}

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct DifferingKeys {
    named: BTreeMap<String, FoundDifference>,
    /// One entry for all further keys that differ at the replication target, once the list is full.
    unnamed: Option<FoundDifference>,
}

impl DifferingKeys {
    pub(super) fn names(&self, key: &str) -> bool {
        self.named.contains_key(key)
    }

    /// Whether to compare a key with the replication target. That is useless once the list of differing keys is full.
    pub(super) fn is_worth_checking(&self, key: &str) -> bool {
        self.names(key) || self.unnamed.is_none_or(|found| found.is_stale)
    }

    pub(super) fn record(&mut self, key: &str, difference: Option<KeyDifference>, now_ms: u64) {
        let earlier = self.named.remove(key).filter(|earlier| earlier.is_stale);
        let Some(kind) = difference else { return };
        let found = FoundDifference {
            kind,
            found_ms: earlier.map_or(now_ms, |earlier| earlier.found_ms),
            is_stale: false,
            is_hearsay: false,
        };
        self.insert(key, found);
    }

    pub(super) fn merge(&mut self, other: &Self) {
        for (key, found) in &other.named {
            if self
                .named
                .get(key)
                .is_none_or(|own| own.is_stale && own.found_ms != found.found_ms)
            {
                self.insert(
                    key,
                    FoundDifference {
                        is_stale: false,
                        is_hearsay: true,
                        ..*found
                    },
                );
            }
        }
        self.unnamed = self.unnamed.or(other.unnamed);
    }

    /// A key that another node has found to differ, and that this node must compare again.
    pub(super) fn hearsay(&self) -> Option<String> {
        Some(self.named.iter().find(|(_, found)| found.is_hearsay)?.0.clone())
    }

    fn insert(&mut self, key: &str, found: FoundDifference) {
        self.named.insert(key.to_owned(), found);
        if self.named.len() > 1 && serde_json::to_vec(&self.named).is_ok_and(|json| json.len() > LIST_BYTES_MAX) {
            self.unnamed = self.named.remove(key);
        }
    }

    pub(super) fn begin_pass(&mut self) {
        for found in self.named.values_mut().chain(&mut self.unnamed) {
            found.is_stale = true;
        }
    }

    pub(super) fn end_pass(&mut self) {
        self.named.retain(|_, found| !found.is_stale);
        self.unnamed.take_if(|found| found.is_stale);
    }

    /// Since when keys differ at the target, if only those that overflowed the list remain. Only a pass can find them.
    pub(super) fn forgotten_since_ms(&self) -> Option<u64> {
        Some(self.unnamed.filter(|_| self.named.is_empty())?.found_ms)
    }

    /// The differing keys with explanations. A difference counts only when no write that may end it is still queued.
    pub(super) fn settled(&self, oldest_queued_ms: Option<u64>) -> impl Iterator<Item = (String, String)> {
        let named = self.named.iter();
        named
            .filter(move |(_, found)| oldest_queued_ms.is_none_or(|ms| found.found_ms + QUEUED_WITHIN_MS < ms))
            .map(|(key, found)| (key.clone(), found.kind.in_words().to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::KeyDifference::{DeletedThere, OnlyThere, OtherVersion};
    use super::*;

    #[test]
    fn a_replica_differs_if_it_serves_something_else_and_no_write_is_on_its_way() {
        // The number is id and date, and even ones are markers.
        let version = |number: &u64| PortableVersion {
            id: number.to_string(),
            date_ms: *number,
            is_marker: number.is_multiple_of(2),
            ..PortableVersion::default()
        };
        for (ours, theirs, expected) in [
            (Some(3), &[3, 1][..], None),
            (Some(3), &[1], None),
            (Some(2), &[4, 2], None),
            (None, &[2, 1], None),
            (None, &[1], Some(OnlyThere)),
            (Some(2), &[3, 2], Some(OnlyThere)),
            (Some(1), &[2, 1], Some(DeletedThere)),
            (Some(1), &[3], Some(OtherVersion)),
            (Some(3), &[1, 3], Some(OtherVersion)),
        ] {
            let held = Vec::from_iter(theirs.iter().map(version));
            let found = KeyDifference::at_replica(ours.as_ref().map(version).as_ref(), &held);
            assert_eq!(found, expected, "{ours:?} {theirs:?}");
        }
    }

    #[test]
    fn a_difference_counts_once_the_queue_has_passed_it_and_until_a_pass_no_longer_finds_it() {
        let mut keys = DifferingKeys::default();
        keys.record("a", Some(OnlyThere), 10);
        keys.record("b", Some(OnlyThere), 10);
        keys.begin_pass();
        keys.record("a", Some(OnlyThere), 9_000);
        assert_eq!(
            [Some(11), Some(5_000), None].map(|ms| keys.settled(ms).count()),
            [0, 2, 2]
        );
        keys.end_pass();
        assert!(keys.names("a") && !keys.names("b"));
    }

    /// A node that took the job over replaced the last progress of its predecessor, and the status said *up to date*.
    #[test]
    fn the_differences_of_another_node_are_kept_until_they_are_checked() {
        let (mut own, mut other) = (DifferingKeys::default(), DifferingKeys::default());
        other.record("a", Some(OnlyThere), 10);
        other.begin_pass();
        own.merge(&other);
        own.end_pass();
        assert_eq!((own.settled(None).count(), own.hearsay()), (1, Some("a".into())));
        own.record("a", Some(OnlyThere), 20);
        own.merge(&other);
        assert_eq!((own.settled(None).count(), own.hearsay()), (1, None));
    }

    #[test]
    fn keys_that_did_not_fit_the_list_still_count_when_the_named_ones_agree() {
        let mut keys = DifferingKeys::default();
        (0..200).for_each(|number| keys.record(&number.to_string(), Some(OnlyThere), 10));
        assert!(keys.is_worth_checking("0") && !keys.is_worth_checking("199"));
        (0..150).for_each(|number| keys.record(&number.to_string(), None, 20));
        assert_eq!(keys.forgotten_since_ms(), Some(10));
        keys.begin_pass();
        assert!(keys.is_worth_checking("199"));
        keys.end_pass();
        assert_eq!(keys, DifferingKeys::default());
    }
}
