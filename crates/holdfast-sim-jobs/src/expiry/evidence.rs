//! Checks that the job has the evidence that rules V9, J1 and B4 require for each of its deletions.
//!
//! A deletion without it loses data only in a rare race, for example if a listing was stale and a client has just
//! removed the successor. So these checkers judge the job's requests themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use holdfast_core::types::ids::VersionId;
use holdfast_core::wire::request::{Put, PutValue, Request};

use super::oracle::KeyHistory;
use crate::simulation::Simulation;
use crate::site::RecordedRequest;

pub(super) const LAST_MARKER_REMOVED: &str = "a key's last marker is removed";
pub(super) const PASS_OVERTAKEN: &str = "a step of a pass ends after its rules were withdrawn";

/// Returns the history of the put's key if the put is a deletion by the job.
fn expired_key<'a>(put: &Put, histories: &[&'a KeyHistory]) -> Option<&'a KeyHistory> {
    let history = *histories.iter().find(|history| history.key == put.key.key)?;
    match put.value {
        PutValue::Removal { version, .. } => (!history.removed_by_client.contains(&version)).then_some(history),
        PutValue::Expiry | PutValue::ExpiryMarker { .. } => Some(history),
        _ => None,
    }
}

/// Returns the first removal of a version without whole reads of it and of a newer one. Markers are not judged here.
pub(super) fn check_versions(requests: &[RecordedRequest], histories: &[&KeyHistory]) -> Option<String> {
    let mut confirmed: BTreeMap<&str, BTreeSet<VersionId>> = BTreeMap::new();
    requests.iter().find_map(|recorded| match &recorded.request {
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

/// Returns the first removal of a key's last marker that could bring an older version back (rule V9).
pub(super) fn check_last_markers(
    sim: &Simulation,
    requests: &[RecordedRequest],
    histories: &[&KeyHistory],
) -> Option<String> {
    // An entry exists while a node judges the current version of a key. It gets a value when the node lists all homes.
    let mut judged = BTreeMap::new();
    let (mut version_below, mut removed) = (BTreeMap::new(), BTreeSet::new());
    for recorded in requests {
        let node = recorded.node;
        match &recorded.request {
            Request::WholeGet(get) if get.version.is_none() => drop(judged.insert((node, &get.key.key), None)),
            Request::WholeGet(get) => drop(judged.remove(&(node, &get.key.key))),
            Request::List(list) => {
                if let Some(stand_ins) = judged.get_mut(&(node, &list.prefix)) {
                    *stand_ins = recorded.possible_stand_ins.as_deref();
                }
            }
            Request::Put(put) => {
                let (key, marker) = match put.value {
                    PutValue::Removal { version, .. } => (&put.key.key, version),
                    PutValue::Expiry if put.settings.versioning.has_versions() => (&put.key.key, VersionId::NULL),
                    PutValue::ExpiryMarker { above, .. } if !above.version.is_null() => {
                        version_below.insert(above.marker_id(), above.version);
                        continue;
                    }
                    _ => continue,
                };
                removed.insert((key, marker));
                let (Some(history), Some(stand_ins)) = (expired_key(put, histories), judged.get(&(node, key))) else {
                    continue;
                };
                sim.cover(LAST_MARKER_REMOVED);
                let is_stored = |id: &&VersionId| {
                    history.versions.iter().any(|version| version.id == **id) && !removed.contains(&(key, **id))
                };
                let why = match (stand_ins, version_below.get(&marker).filter(is_stored)) {
                    (None, _) => "without a listing of all homes".to_owned(),
                    (Some([member, ..]), _) => format!("while {member} is down or holds hints"),
                    (_, Some(version)) => format!("although it hides {version}"),
                    (Some([]), None) => continue,
                };
                let at_ms = recorded.at_us / 1_000;
                return Some(format!("n{node} removes the last marker of {key} at {at_ms} ms, {why}"));
            }
            _ => {}
        }
    }
    None
}

/// Returns the first deletion by rules whose withdrawal was already acknowledged (rule B4).
///
/// A node may finish the step that is under way, however slow it is. A step either lists a page, or reads a batch of
/// keys at once and then deletes them. So an expiry belongs to a later step if its first read follows a listing or a
/// deletion.
pub(super) fn check_rules(
    sim: &Simulation,
    requests: &[RecordedRequest],
    histories: &[&KeyHistory],
    withdrawals_us: &[Range<u64>],
) -> Option<String> {
    let (mut last_step_us, mut began_late) = (BTreeMap::new(), BTreeMap::new());
    for &RecordedRequest {
        at_us,
        node,
        ref request,
        ..
    } in requests
    {
        let withdrawal_us = withdrawals_us.iter().find(|during| during.contains(&at_us));
        match request {
            Request::WholeGet(get) => {
                let is_late = withdrawal_us.is_some_and(|during| last_step_us.get(&node) >= Some(&during.start));
                began_late.entry((node, &get.key.key)).or_insert(is_late);
                continue;
            }
            // Only the job lists a whole folder.
            Request::List(list) if list.scope.shard.is_some() && list.prefix.ends_with('/') => {
                began_late.retain(|(reader, _), _| *reader != node);
            }
            Request::Put(put) if expired_key(put, histories).is_some() => {
                if began_late.remove(&(node, &put.key.key)) == Some(true) {
                    let (key, at_ms) = (&put.key.key, at_us / 1_000);
                    return Some(format!(
                        "n{node} expires {key} at {at_ms} ms by rules that were withdrawn"
                    ));
                }
            }
            _ => continue,
        }
        last_step_us.insert(node, at_us);
        if withdrawal_us.is_some() {
            sim.cover(PASS_OVERTAKEN);
        }
    }
    None
}
