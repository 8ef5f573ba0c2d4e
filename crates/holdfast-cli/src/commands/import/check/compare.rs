//! Compares the listed versions of one key at the source and here.
//!
//! **Weak**: only its date shows that a client wrote a version here. A deletion without a delete marker
//! leaves no trace, so what a client has deleted counts as missing.

use std::collections::BTreeMap;

use holdfast_s3::encoding::time::iso_date;
use serde::Serialize;

use super::listing::{CheckedVersion, NULL_ID};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum DifferenceKind {
    Missing,
    Differs,
    /// The source no longer has this version, which is older than the local bucket and so must have been imported.
    OnlyHere,
    Unreadable,
    /// A client has written or deleted the key in this cluster. This is the only difference that is no fault.
    ChangedHere,
}

#[derive(PartialEq, Eq, Debug)]
pub struct VersionDifference {
    pub kind: DifferenceKind,
    pub version_id: String,
    pub detail: String,
}

#[derive(Default, Debug)]
pub struct KeyComparison {
    pub differences: Vec<VersionDifference>,
    /// The versions that both listings show alike.
    pub alike: Vec<CheckedVersion>,
}

impl KeyComparison {
    /// Compares a key's listed versions. `created_ms` is the bucket's creation here, before which no client wrote.
    pub fn of(source: &[CheckedVersion], here: &[CheckedVersion], created_ms: u64) -> Self {
        let mut comparison = Self::default();
        let mut unmatched: BTreeMap<&str, (usize, &CheckedVersion)> = here
            .iter()
            .enumerate()
            .map(|(place, version)| (version.id.as_str(), (place, version)))
            .collect();
        let mut previous_place = None;
        for original in source {
            let Some((place, copy)) = unmatched.remove(original.id.as_str()) else {
                comparison.add(DifferenceKind::Missing, original, "never copied, or deleted here since");
                continue;
            };
            let is_replaced = copy.id == NULL_ID && copy.modified_ms >= created_ms.max(original.modified_ms + 1);
            match listed_difference(original, copy) {
                Some(_) if is_replaced => comparison.add(DifferenceKind::ChangedHere, copy, "overwritten"),
                Some(detail) => comparison.add(DifferenceKind::Differs, copy, &detail),
                None if previous_place.replace(place) > Some(place) => {
                    comparison.add(DifferenceKind::Differs, copy, "its place among the key's versions");
                }
                None => comparison.alike.push(copy.clone()),
            }
        }
        for (_, version) in unmatched.into_values() {
            match (version.modified_ms >= created_ms, version.is_marker) {
                (true, true) => comparison.add(DifferenceKind::ChangedHere, version, "deleted"),
                (true, false) => comparison.add(DifferenceKind::ChangedHere, version, "written"),
                (false, _) => comparison.add(DifferenceKind::OnlyHere, version, "the source no longer has it"),
            }
        }
        comparison
    }

    pub fn add(&mut self, kind: DifferenceKind, version: &CheckedVersion, detail: &str) {
        self.differences.push(VersionDifference {
            kind,
            version_id: version.id.clone(),
            detail: detail.to_owned(),
        });
    }
}

fn listed_difference(original: &CheckedVersion, copy: &CheckedVersion) -> Option<String> {
    if original == copy {
        return None;
    }
    let fields = |version: &CheckedVersion| {
        [
            ("delete marker", version.is_marker.to_string()),
            ("size", version.size.to_string()),
            ("ETag", version.etag.clone()),
            ("date", iso_date(version.modified_ms)),
        ]
    };
    let pairs = fields(original).into_iter().zip(fields(copy));
    let unequal = pairs.filter(|(there, here)| there != here);
    let texts = unequal.map(|((name, there), (_, here))| format!("{name} is {there} there and {here} here"));
    Some(Vec::from_iter(texts).join("; "))
}

#[cfg(test)]
mod tests {
    use super::DifferenceKind::{ChangedHere, Differs, Missing, OnlyHere};
    use super::*;

    const CREATED_MS: u64 = 100;

    fn kinds(source: &[(&str, u64)], here: &[(&str, u64)]) -> Vec<DifferenceKind> {
        let listed = |versions: &[(&str, u64)]| {
            Vec::from_iter(versions.iter().map(|(id, modified_ms)| CheckedVersion {
                id: (*id).to_owned(),
                modified_ms: *modified_ms,
                ..CheckedVersion::default()
            }))
        };
        let comparison = KeyComparison::of(&listed(source), &listed(here), CREATED_MS);
        comparison
            .differences
            .iter()
            .map(|difference| difference.kind)
            .collect()
    }

    #[test]
    fn what_clients_wrote_here_is_told_from_faults() {
        let history = [("b", 2), ("a", 1)];
        assert_eq!(kinds(&history, &history), []);
        assert_eq!(kinds(&history, &[("c", 150), ("b", 2), ("a", 1)]), [ChangedHere]);
        assert_eq!(kinds(&history, &[("a", 1), ("b", 2)]), [Differs]);
        assert_eq!(kinds(&history, &[("b", 150), ("a", 1)]), [Differs]);
        assert_eq!(kinds(&history, &[("b", 2), ("x", 1)]), [Missing, OnlyHere]);
    }

    #[test]
    fn an_unversioned_key_was_overwritten_here_only_if_that_is_the_later_write() {
        assert_eq!(kinds(&[(NULL_ID, 1)], &[(NULL_ID, 150)]), [ChangedHere]);
        assert_eq!(kinds(&[(NULL_ID, 160)], &[(NULL_ID, 150)]), [Differs]);
        assert_eq!(kinds(&[(NULL_ID, 1)], &[(NULL_ID, 2)]), [Differs]);
    }
}
