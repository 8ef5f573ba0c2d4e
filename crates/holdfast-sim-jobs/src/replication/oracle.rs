//! Judges a replication by what its clients have done and by what both ends hold.
//!
//! | promise | holds if |
//! |---|---|
//! | `UpToDateMeansEqual` | a settled status names every key whose current object differs, or has a weaker lock |
//! | `ReplicaConverges` | without faults the status settles, and the target has the origin's versions in their order |
//! | `DeletionsReplicated` | with an empty queue, a key differs only for a reason that the manual gives |
//! | `LossesStayLocal` | the target loses only what the rules or a prune allow |
//! | `SentBeforeExpiry` | a replica gets every version that no client has removed (rule J3) |

use std::sync::atomic::Ordering;

use holdfast_node::clock::unix_ms;
use holdfast_objects::replication::differences::is_difference;
use holdfast_s3::portable::PortableVersion;

use super::contents::{BucketContents, contents_of, in_words, is_among, lock_of, served, tags_of};
use super::history::{KeyHistory, ReplicatedPair};
use super::operator::SettledStatus;
use super::plan::KEYS;
use crate::foreign_store::NULL_ID;

pub(super) const CLAIM_JUDGED: &str = "a key that is up to date is compared";
pub(super) const UNQUEUED_WRITE: &str = "exempt: a key differs after a write that was never acknowledged";
pub(super) const REMOVAL_NAMED: &str = "the status names a removed object that the target serves";
pub(super) const EXPIRED_KEPT: &str = "the replica has a version that has expired";
pub(super) const SURPLUS_PRUNED: &str = "a prune deletes an object";

/// What a settled status has said of a key, and what the target held then.
pub(super) struct KeyClaim {
    last_request: u64,
    is_named: bool,
    theirs: Vec<PortableVersion>,
}

/// Claims wait here until the origin can be read.
pub(super) type OpenClaims = [Option<KeyClaim>; KEYS.len()];

/// The versions of one key at both ends, newest first.
#[derive(Clone, Copy)]
struct KeyPair<'a> {
    ours: &'a [PortableVersion],
    theirs: &'a [PortableVersion],
}

fn is_copy(ours: &PortableVersion, theirs: &PortableVersion) -> bool {
    ours.etag == theirs.etag
        && tags_of(ours) == tags_of(theirs)
        && lock_of(theirs).is_as_strong_as(&lock_of(ours), unix_ms())
}

impl KeyPair<'_> {
    fn serves_the_same(self) -> bool {
        match (served(self.ours), served(self.theirs)) {
            (Some(ours), Some(theirs)) => is_copy(ours, theirs),
            (ours, theirs) => ours == theirs,
        }
    }
}

impl ReplicatedPair {
    fn accuse(&self, promise: &'static str, what: &str, pair: KeyPair<'_>) {
        let [ours, theirs] = [pair.ours, pair.theirs].map(|all| Vec::from_iter(all.iter().map(in_words)));
        self.sim.violation(
            promise,
            format_args!("{what}: the origin has {ours:?}, and the target {theirs:?}"),
        );
    }

    /// Reads the status, and checks it if it is settled. Only keys without a request in the meantime can be compared.
    pub(super) async fn check_status(&self, claims: &mut OpenClaims) -> Result<SettledStatus, String> {
        let idle_at = self.keys.each_ref().map(|history| history.lock().idle_at());
        let status = self.settled_status().await;
        if status.is_err() && claims.iter().all(Option::is_none) {
            return status;
        }
        let theirs = self.target.contents().await;
        if let (Ok(status), Some(theirs)) = (&status, &theirs)
            && !status.has_gaps
        {
            for (index, key) in KEYS.into_iter().enumerate() {
                let earlier = claims[index]
                    .take()
                    .filter(|claim| Some(claim.last_request) == idle_at[index]);
                claims[index] = earlier.or_else(|| {
                    Some(KeyClaim {
                        last_request: idle_at[index]
                            .filter(|_| status.named.get(key).is_none_or(|why| is_difference(why)))?,
                        is_named: status.named.contains_key(key),
                        theirs: theirs[index].clone(),
                    })
                });
            }
        }
        for (index, ours) in contents_of(&self.origin).await.iter().flatten().enumerate() {
            let mut history = self.keys[index].lock();
            if let Some(theirs) = &theirs {
                self.check_losses(
                    &mut history,
                    KeyPair {
                        ours,
                        theirs: &theirs[index],
                    },
                );
            }
            if let Some(KeyClaim { is_named, theirs, .. }) =
                &claims[index].take().filter(|claim| claim.last_request == history.begun)
            {
                let pair = KeyPair { ours, theirs };
                if *is_named {
                    self.check_current(&history, pair, false);
                } else if pair.serves_the_same() {
                    self.sim.cover(CLAIM_JUDGED);
                } else if history.may_be_unqueued(served(ours)) {
                    self.sim.cover(UNQUEUED_WRITE);
                } else {
                    self.accuse("UpToDateMeansEqual", "the status does not name the key", pair);
                }
            }
        }
        status
    }

    /// The origin must have been read after the target.
    fn check_losses(&self, history: &mut KeyHistory, pair: KeyPair<'_>) {
        let may_prune = self.has_prune_order.load(Ordering::Relaxed);
        let seen = std::mem::replace(&mut history.seen, pair.theirs.to_vec());
        for lost in seen
            .iter()
            .filter(|seen| pair.theirs.iter().all(|held| held.id != seen.id))
        {
            let may_remove = self.plan.sends_removals || may_prune || lost.is_marker;
            let is_allowed = if lost.id == NULL_ID {
                history.has_deletion
                    || history.removals.contains(NULL_ID)
                    || may_remove && (self.plan.expires || !history.removals.is_empty())
            } else {
                may_remove && !is_among(lost, pair.ours)
            };
            if !is_allowed {
                self.accuse(
                    "LossesStayLocal",
                    &format!("the target has lost {}", in_words(lost)),
                    pair,
                );
            } else if may_prune && !self.plan.sends_removals && !lost.is_marker && lost.id != NULL_ID {
                self.sim.cover(SURPLUS_PRUNED);
            }
        }
    }

    /// Checks the end of a run, after a pass that nothing has disturbed. Returns how many versions only the target has.
    pub(super) async fn check_end(&self, status: &SettledStatus, is_pruned: bool) -> usize {
        let (Some(theirs), Some(ours)) = (self.target.contents().await, contents_of(&self.origin).await) else {
            self.sim.violation("Responsive", "a healed site cannot be listed");
            return 0;
        };
        let mut surplus = 0;
        for (index, key) in KEYS.into_iter().enumerate() {
            let (history, pair) = (
                self.keys[index].lock(),
                KeyPair {
                    ours: &ours[index],
                    theirs: &theirs[index],
                },
            );
            if !pair.serves_the_same() && !status.named.contains_key(key) {
                self.accuse("UpToDateMeansEqual", "a sync does not name the key", pair);
            }
            self.check_current(&history, pair, is_pruned);
            if self.plan.has_replica {
                self.check_versions(&history, pair, is_pruned);
                surplus += pair
                    .theirs
                    .iter()
                    .filter(|held| pair.ours.iter().all(|own| own.id != held.id))
                    .count();
            } else {
                surplus += usize::from(served(pair.ours).is_none() && !pair.theirs.is_empty());
            }
        }
        if status.surplus > surplus as u64 {
            self.sim.violation(
                "UpToDateMeansEqual",
                format_args!("the surplus is {surplus}, but the status says {status:?}"),
            );
        }
        if !is_pruned {
            self.check_bodies(&theirs).await;
        }
        surplus
    }

    fn check_current(&self, history: &KeyHistory, pair: KeyPair<'_>, is_pruned: bool) {
        let [ours, theirs] = [pair.ours, pair.theirs].map(served);
        // After a prune, a locked version may still stand above the origin's. `check_versions` judges that.
        if ours.map(|it| &it.etag) == theirs.map(|it| &it.etag) || is_pruned && self.plan.has_replica {
            return;
        }
        let id = theirs.and_then(|held| history.puts.get(&held.etag)?.id.as_ref());
        let is_removed = id.is_some_and(|id| history.removals.contains(id));
        if !is_pruned && is_removed && !self.plan.sends_removals {
            self.sim.cover(REMOVAL_NAMED);
        } else if !is_pruned && history.may_be_unqueued(ours) {
            self.sim.cover(UNQUEUED_WRITE);
        } else {
            self.accuse("DeletionsReplicated", "the current objects differ for good", pair);
        }
    }

    fn check_versions(&self, history: &KeyHistory, pair: KeyPair<'_>, is_pruned: bool) {
        let (copies, surplus): (Vec<_>, Vec<_>) = pair.theirs.iter().partition(|held| is_among(held, pair.ours));
        let is_equal =
            |(ours, theirs): (&PortableVersion, &PortableVersion)| ours.id == theirs.id && is_copy(ours, theirs);
        if copies.len() != pair.ours.len() || !pair.ours.iter().zip(copies).all(is_equal) {
            self.accuse("ReplicaConverges", "the versions or their order differ", pair);
        }
        // Lifecycle goes on after a prune, so only what clients have removed is sure to be gone.
        for kept in surplus.iter().filter(|kept| history.removals.contains(&kept.id)) {
            let lock = lock_of(kept);
            let is_held = lock.legal_hold == Some(true);
            if !is_held && (lock.retention.is_some() || self.plan.expires || !is_pruned) {
                continue;
            }
            if is_held && history.lift_may_be_unqueued(&kept.id) {
                self.sim.cover(UNQUEUED_WRITE);
            } else {
                self.accuse(
                    "DeletionsReplicated",
                    &format!("{} stays for good", in_words(kept)),
                    pair,
                );
            }
        }
        if self.plan.sends_removals || self.has_prune_order.load(Ordering::Relaxed) {
            return;
        }
        let ids = history
            .puts
            .values()
            .filter(|put| put.follows_rules)
            .filter_map(|put| put.id.as_ref());
        for id in ids.filter(|id| *id != NULL_ID && !history.removals.contains(*id)) {
            if pair.theirs.iter().all(|held| held.id != *id) {
                self.accuse("SentBeforeExpiry", &format!("{id} has never arrived"), pair);
            } else if surplus.iter().any(|held| held.id == *id) {
                self.sim.cover(EXPIRED_KEPT);
            }
        }
    }

    async fn check_bodies(&self, theirs: &BucketContents) {
        for (index, versions) in theirs.iter().enumerate() {
            // The removals of lifecycle could reach the older versions during these reads.
            let count = if self.plan.expires && self.plan.sends_removals {
                1
            } else {
                versions.len()
            };
            for version in versions.iter().take(count) {
                let written = self.keys[index]
                    .lock()
                    .puts
                    .get(&version.etag)
                    .map(|put| put.body.clone());
                if !version.is_marker && self.target.body(KEYS[index], &version.id).await != written {
                    self.sim.violation(
                        "ReplicaConverges",
                        format_args!("{} has another body", in_words(version)),
                    );
                }
            }
        }
    }
}
