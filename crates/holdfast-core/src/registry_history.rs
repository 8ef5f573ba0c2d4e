//! Which version of each registry row a node has applied, and its latest changes (rule B7).
//!
//! One digest stands for all rows, so two nodes compare registries of any size in one small message.
//! It covers the dots of the rows and not their contents: a row that was changed and changed back
//! must differ from one that has missed both changes, and may still receive the first.
//!
//! **Invariant**: each row is at least as new as it was under any digest in the history.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;

use crate::types::ids::{Dot, Tick};

/// How many registry changes a node remembers. A gateway that has missed more must read its rows again.
pub const CHANGES_KEPT: usize = 1_024;

/// The digest of a registry: the XOR of a hash of each row's key and dot. It is independent of the order of changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RegistryDigest(pub u128);

#[derive(Clone, Default)]
pub struct RegistryHistory {
    dots: BTreeMap<String, Dot>,
    digest: RegistryDigest,
    /// For each recent change of the registry, the digest before it and the changed row's key. The newest is last.
    changes: VecDeque<(RegistryDigest, String)>,
}

impl RegistryHistory {
    /// Records that the registry in memory has this version of a row now.
    pub(crate) fn record(&mut self, row_key: &str, dot: Dot) {
        let replaced = self.dots.insert(row_key.into(), dot);
        if replaced == Some(dot) {
            return;
        }
        if self.changes.len() == CHANGES_KEPT {
            self.changes.pop_front();
        }
        self.changes.push_back((self.digest, row_key.into()));
        self.digest.0 ^= row_hash(row_key, dot) ^ replaced.map_or(0, |replaced| row_hash(row_key, replaced));
        // Clears the history if a row goes back to an older version, as the repair of a damaged row can cause.
        if replaced > Some(dot) {
            self.changes.clear();
        }
    }

    #[must_use]
    pub const fn digest(&self) -> RegistryDigest {
        self.digest
    }

    /// Whether the applied version of a registry row is known to be at least as new as the write with this tick.
    #[must_use]
    pub fn has_applied(&self, row_key: &str, tick: Tick) -> bool {
        self.dots.get(row_key).is_some_and(|dot| dot.tick >= tick)
    }

    /// Whether this registry is known to include every change of a registry with the given digest.
    #[must_use]
    pub fn includes(&self, digest: RegistryDigest) -> bool {
        self.changed_since(digest).is_some()
    }

    /// The keys of the rows that have changed since the registry had this digest, or `None` if the digest is not in the
    /// history.
    #[must_use]
    pub fn changed_since(&self, digest: RegistryDigest) -> Option<impl Iterator<Item = &str>> {
        let first = if digest == self.digest {
            self.changes.len()
        } else {
            self.changes.iter().rposition(|(before, _)| *before == digest)?
        };
        Some(self.changes.range(first..).map(|(_, row_key)| row_key.as_str()))
    }
}

fn row_hash(row_key: &str, dot: Dot) -> u128 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&dot.tick.0.to_be_bytes());
    hasher.update(&dot.actor.0.to_be_bytes());
    hasher.update(row_key.as_bytes());
    let mut hash = [0; 16];
    hasher.finalize_xof().fill(&mut hash);
    u128::from_be_bytes(hash)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::types::ids::{ActorId, Life};

    fn history(changes: &[(&str, u64)]) -> RegistryHistory {
        let mut history = RegistryHistory::default();
        for (row_key, tick) in changes {
            let (actor, life, tick) = (ActorId(1), Life::default(), Tick(*tick));
            history.record(row_key, Dot { actor, life, tick });
        }
        history
    }

    #[test]
    fn the_digest_depends_only_on_the_present_versions() {
        let digest = history(&[("a", 1), ("b", 2), ("a", 3), ("a", 3)]).digest();
        assert_eq!(digest, history(&[("a", 3), ("b", 2)]).digest());
        assert_ne!(digest, history(&[("a", 2), ("b", 3)]).digest());
    }

    #[test]
    fn a_registry_includes_only_its_own_past() {
        let (behind, ahead) = (history(&[("a", 1)]), history(&[("a", 1), ("b", 2), ("a", 3)]));
        let changed = |since| ahead.changed_since(since).map(Vec::from_iter);
        assert_eq!(changed(behind.digest()), Some(["b", "a"].into()));
        assert_eq!(changed(ahead.digest()), Some(Vec::new()));
        assert!(!behind.includes(ahead.digest()));
        assert!(ahead.has_applied("a", Tick(3)) && !behind.has_applied("a", Tick(3)));
        assert!(!behind.has_applied("b", Tick(0)));
    }

    #[test]
    fn a_row_that_goes_back_ends_the_history() {
        assert!(!history(&[("a", 2), ("a", 1)]).includes(history(&[("a", 2)]).digest()));
    }

    #[test]
    fn the_history_is_bounded() {
        let changes: Vec<_> = (0..CHANGES_KEPT as u64 + 2).map(|tick| ("a", tick)).collect();
        let long = history(&changes);
        assert!(!long.includes(history(&changes[..1]).digest()));
        assert!(long.includes(history(&changes[..2]).digest()));
    }
}
