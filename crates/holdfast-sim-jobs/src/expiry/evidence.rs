//! Checks that the job removes a version only after whole reads of that version and of a newer one (rules V9, J1).
//!
//! A removal without them loses data only if a listing was stale and a client has just removed the successor. So this
//! checker judges the job's requests themselves.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::types::ids::VersionId;
use holdfast_core::wire::request::{PutValue, Request};

use super::oracle::KeyHistory;

/// Returns the first removal that lacks its evidence. Markers are not judged, because a key's last marker has no successor.
pub(super) fn check(requests: &[(u64, Request)], histories: &[&KeyHistory]) -> Option<String> {
    let mut confirmed: BTreeMap<&str, BTreeSet<VersionId>> = BTreeMap::new();
    requests.iter().find_map(|(_, request)| match request {
        Request::WholeGet(get) => {
            confirmed.entry(&get.key.key).or_default().insert(get.version?);
            None
        }
        Request::Put(put) => {
            let PutValue::Removal { version, .. } = put.value else {
                return None;
            };
            let history = histories.iter().find(|history| history.key == put.key.key)?;
            let at = history.versions.iter().position(|stored| stored.id == version)?;
            let read = confirmed.entry(&history.key).or_default();
            // Without a certain order, any other version may be the successor.
            let older = if history.is_ordered {
                &history.versions[..at]
            } else {
                &[]
            };
            let may_succeed = |other: &VersionId| *other != version && older.iter().all(|old| old.id != *other);
            (!(version.is_null() || read.contains(&version) && read.iter().any(may_succeed))).then(|| {
                format!(
                    "{} {version} is removed after whole reads of only {read:?}",
                    history.key
                )
            })
        }
        _ => None,
    })
}
