//! The steps that must first ask a replica what it has of a key, because the versions concerned are gone here.
//!
//! **Invariant**: none of them destroys an object, so they do not depend on the rule for removals (rule M12).

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use holdfast_core::types::ids::KEY_BYTES_MAX;
use holdfast_core::types::lock::{LOCK_HEADER, Lock};
use holdfast_core::types::planted::Planted;
use holdfast_s3::portable::PortableVersion;
use parking_lot::Mutex;

use super::differences::{KeyDifference, version_lock};
use super::key_state::KeyState;
use super::removed_markers::RemovedMarkers;
use super::target::SendResult;
use super::to_replica::{ReplicaWrites, list_replica};
use crate::features::portable::export::position_after;

/// How many of a key's newest versions are compared, which also limits the markers that one request removes.
const NEWEST_VERSIONS: usize = 32;

/// A text that sorts closely before the key. A replica of release 0.3 ignores the prefix, and lists from there.
fn shortly_before(key: &str) -> String {
    let mut before = key.to_owned();
    if let Some(lower) = before.pop().and_then(|last| ('\0'..last).next_back()) {
        before.push(lower);
        before.extend((before.len() + char::MAX.len_utf8() <= KEY_BYTES_MAX).then_some(char::MAX));
    }
    before
}

impl ReplicaWrites<'_> {
    /// Visits the replica's versions of the key, newest first.
    async fn walk(&self, key: &str, mut visit: impl FnMut(PortableVersion) -> ControlFlow<()>) -> SendResult<()> {
        let mut next = Some(position_after(&shortly_before(key)));
        while let Some(after) = next {
            let versions;
            (versions, next) = list_replica(self.target, key, &after).await?;
            for version in versions.into_iter().filter(|version| version.key.as_str() >= key) {
                if version.key != key || visit(version).is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    async fn newest(&self, key: &str) -> SendResult<Vec<PortableVersion>> {
        let mut newest = Vec::new();
        let keep = |version| {
            newest.push(version);
            if newest.len() < NEWEST_VERSIONS {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        };
        self.walk(key, keep).await?;
        Ok(newest)
    }

    /// Offers the replica its own description of these versions, without their legal holds.
    pub(super) async fn lift_holds(&self, key: &str, mut ids: BTreeSet<String>) -> SendResult<()> {
        let mut versions = Vec::new();
        let lift = |mut version: PortableVersion| {
            let lock = version_lock(&version);
            if ids.remove(&version.id)
                && lock.legal_hold == Some(true)
                && let Some((_, text)) = version.headers.iter_mut().find(|(name, _)| name == LOCK_HEADER)
            {
                let legal_hold = Some(false);
                *text = Lock { legal_hold, ..lock }.encode();
                versions.push(version);
            }
            if ids.is_empty() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        self.walk(key, lift).await?;
        versions.reverse();
        let state = KeyState {
            versions,
            missing_from: u64::MAX,
            ..KeyState::default()
        };
        self.send_alone(key, state).await.map(drop)
    }

    /// Compares the current versions. After a queued removal, it first removes the markers that hide our object only there,
    /// and adds their ids to `removed`. A removed marker that stays current there is added to `kept`.
    pub(super) async fn reconcile(
        &self,
        key: &str,
        follows_removal: bool,
        removed: &mut BTreeSet<String>,
        kept: &Mutex<RemovedMarkers>,
    ) -> SendResult<Option<KeyDifference>> {
        let ours = self.reader.current(key).await?;
        let undeletes = follows_removal && !self.reader.is_planted(Planted::MarkerRemovalUnsent);
        loop {
            let theirs = self.newest(key).await?;
            let difference = KeyDifference::at_replica(ours.as_ref(), &theirs);
            if difference != Some(KeyDifference::DeletedThere) || !undeletes {
                if let Some(top) = theirs.first().filter(|top| undeletes && top.is_marker)
                    && ours.as_ref().is_none_or(|own| own.id != top.id)
                {
                    kept.lock().insert(key, top.date_ms);
                }
                return Ok(difference);
            }
            let markers = Vec::from_iter(theirs.into_iter().map_while(|held| held.is_marker.then_some(held.id)));
            let state = self.reader.confirmed_surplus(key, &markers, true).await?;
            if state.deletions.ids().is_subset(removed) {
                return Ok(difference);
            }
            removed.extend(state.deletions.ids().iter().cloned());
            self.send_alone(key, state).await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_of_one_key_begins_before_it_at_a_valid_position() {
        assert!(shortly_before("a/b").as_str() > "a/azz");
        for key in ["a", "a\0", "\u{e000}", &"k".repeat(KEY_BYTES_MAX)] {
            let before = shortly_before(key);
            assert!(before.as_str() < key && before.len() <= KEY_BYTES_MAX, "{key:?}");
        }
    }
}
