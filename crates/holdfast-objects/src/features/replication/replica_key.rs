//! Lists and corrects versions that only the replica still has, such as stale delete markers and held versions.
//!
//! **Invariant**: no correction destroys an object, so none depends on the rule for removals (rule M12).

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use holdfast_core::types::ids::KEY_BYTES_MAX;
use holdfast_core::types::lock::{LOCK_HEADER, Lock};
use holdfast_core::types::planted::Planted;
use holdfast_s3::portable::PortableVersion;

use super::differences::{KeyDifference, version_lock};
use super::key_state::KeyState;
use super::target::SendResult;
use super::to_replica::{ReplicaWrites, list_replica};
use crate::features::portable::export::position_after;

/// How many of a key's newest versions are compared, which also limits the markers that one request removes.
const NEWEST_VERSIONS: usize = 32;

/// Why a key is compared with the replica. This decides whether a version that only the replica has may stop being
/// current there. Without such a cause it stays current, as it may be a write that this cluster has lost.
#[derive(Clone, Copy)]
pub(super) struct ReconcileCause<'a> {
    /// Whether a client has removed a version of the key.
    pub(super) follows_removal: bool,
    /// The id of a version that a queued write has made, and that the replica has only just stored. The replica's other
    /// versions were thus written earlier or concurrently.
    pub(super) stored_id: Option<&'a str>,
    /// Whether an operator has ordered the deletion of the replica's surplus, and a lock has prevented it.
    pub(super) follows_prune: bool,
}

/// The result of comparing a key's current version with the replica's.
#[derive(Default)]
pub(super) struct Reconciled {
    pub(super) difference: Option<KeyDifference>,
    /// The ids of the markers that were removed at the replica.
    pub(super) removed: BTreeSet<String>,
}

/// A listing position just before `key`. A replica of release 0.3 ignores the prefix, and lists from the position.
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

    /// Lifts the legal holds of versions at the replica, by resending the replica's metadata without the hold.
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
        self.send_alone(key, state).await.0.map(drop)
    }

    /// Makes our current version of a key current at the replica, as far as `cause` allows, and reports any difference.
    pub(super) async fn reconcile(&self, key: &str, cause: ReconcileCause<'_>) -> SendResult<Reconciled> {
        let (ours, mut found) = (self.reader.current_siblings(key).await?, Reconciled::default());
        let mut theirs = self.newest(key).await?;
        let is_latest = ours.first().is_some_and(|own| Some(own.id.as_str()) == cause.stored_id);
        let undeletes = (cause.follows_removal || is_latest) && !self.reader.is_planted(Planted::MarkerRemovalUnsent);
        while undeletes && KeyDifference::at_replica(ours.first(), &theirs) == Some(KeyDifference::DeletedThere) {
            let markers = Vec::from_iter(theirs.iter().map_while(|held| held.is_marker.then(|| held.id.clone())));
            let state = self.reader.confirmed_surplus(key, &markers, true).await?;
            if state.deletions.ids().is_subset(&found.removed) {
                break;
            }
            found.removed.extend(state.deletions.ids().iter().cloned());
            self.send_alone(key, state).await.0?;
            theirs = self.newest(key).await?;
        }
        let has_earlier_top = theirs.first().map(|top| top.date_ms) <= ours.first().map(|own| own.date_ms);
        if (has_earlier_top || is_latest || cause.follows_prune) && self.outrank_surplus(key, &ours, &theirs).await? {
            theirs = self.newest(key).await?;
        }
        found.difference = KeyDifference::at_replica(ours.first(), &theirs);
        Ok(found)
    }

    /// Makes our current version current at the replica, if a version that is gone here hides it there. Ordinary
    /// sending cannot, as it orders only the versions that we have. Returns whether anything was sent.
    async fn outrank_surplus(
        &self,
        key: &str,
        ours: &[PortableVersion],
        theirs: &[PortableVersion],
    ) -> SendResult<bool> {
        let (Some(own), Some((top, below))) = (ours.first(), theirs.split_first()) else {
            return Ok(false);
        };
        let is_outranked =
            below.iter().any(|held| held.id == own.id) && KeyDifference::at_replica(Some(own), theirs).is_some();
        if !is_outranked {
            return Ok(false);
        }
        let gone = self.reader.confirmed_surplus(key, std::slice::from_ref(&top.id), true);
        if gone.await?.deletions.ids().is_empty() {
            return Ok(false);
        }
        let state = KeyState {
            versions: Vec::from_iter([top].into_iter().chain(ours.iter().rev()).cloned()),
            missing_from: u64::MAX,
            ..KeyState::default()
        };
        self.send_alone(key, state).await.0.map(|_| true)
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
