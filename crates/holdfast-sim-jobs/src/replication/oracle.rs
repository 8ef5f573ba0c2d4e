//! Checks the contents of the origin and the target against the clients' history and the reported status.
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
use holdfast_s3::admin::replication_status::is_difference;
use holdfast_s3::portable::PortableVersion;

use super::contents::{BucketContents, contents_of, describe_version, is_among, lock_of, served, tags_of};
use super::history::{KeyHistory, ReplicatedPair};
use super::operator::SettledStatus;
use super::plan::KEYS;
use crate::foreign_store::NULL_ID;

pub(super) const CLAIM_CHECKED: &str = "a key reported as up to date is verified";
pub(super) const UNKNOWN_CHECKED: &str = "a key is verified after a write with an unknown outcome";
pub(super) const UNQUEUED_WRITE: &str = "exemption: a key differs after a write that was never acknowledged";
pub(super) const REMOVAL_REPORTED: &str = "the status reports a removed object that the target still serves";
pub(super) const EXPIRED_KEPT: &str = "the replica has a version that has expired";
pub(super) const SURPLUS_PRUNED: &str = "a prune deletes an object";

/// What a settled status reported about a key, and the target's versions at that time.
pub(super) struct KeyClaim {
    last_request: u64,
    is_reported: bool,
    target: Vec<PortableVersion>,
}

/// The claims that are still unchecked, because the origin could not be listed yet.
pub(super) type PendingClaims = [Option<KeyClaim>; KEYS.len()];

/// The versions of one key at both ends, newest first.
#[derive(Clone, Copy)]
struct KeyPair<'a> {
    origin: &'a [PortableVersion],
    target: &'a [PortableVersion],
}

fn is_copy(origin: &PortableVersion, target: &PortableVersion) -> bool {
    origin.etag == target.etag
        && tags_of(origin) == tags_of(target)
        && lock_of(target).is_as_strong_as(&lock_of(origin), unix_ms())
}

impl KeyPair<'_> {
    fn serves_the_same(self) -> bool {
        match (served(self.origin), served(self.target)) {
            (Some(origin), Some(target)) => is_copy(origin, target),
            (origin, target) => origin == target,
        }
    }
}

impl ReplicatedPair {
    fn report_difference(&self, promise: &'static str, what: &str, pair: KeyPair<'_>) {
        let [origin, target] = [pair.origin, pair.target].map(|all| Vec::from_iter(all.iter().map(describe_version)));
        self.sim.violation(
            promise,
            format_args!("{what}: the origin has {origin:?}, and the target {target:?}"),
        );
    }

    /// Polls the status, and verifies it if it is settled. Keys with a concurrent request are skipped.
    pub(super) async fn check_status(&self, claims: &mut PendingClaims) -> Result<SettledStatus, String> {
        let now_us = self.sim.now_us();
        let last_if_idle = self.keys.each_ref().map(|history| history.lock().last_if_idle(now_us));
        let status = self.settled_status().await;
        if status.is_err() && claims.iter().all(Option::is_none) {
            return status;
        }
        let target = self.target.contents().await;
        if let (Ok(status), Some(target)) = (&status, &target)
            && !status.has_gaps
        {
            for (index, key) in KEYS.into_iter().enumerate() {
                let earlier = claims[index]
                    .take()
                    .filter(|claim| Some(claim.last_request) == last_if_idle[index]);
                claims[index] = earlier.or_else(|| {
                    Some(KeyClaim {
                        last_request: last_if_idle[index]
                            .filter(|_| status.reported.get(key).is_none_or(|why| is_difference(why)))?,
                        is_reported: status.reported.contains_key(key),
                        target: target[index].clone(),
                    })
                });
            }
        }
        for (index, origin) in contents_of(&self.origin).await.iter().flatten().enumerate() {
            let mut history = self.keys[index].lock();
            if let Some(target) = &target {
                self.check_losses(
                    &mut history,
                    KeyPair {
                        origin,
                        target: &target[index],
                    },
                );
            }
            if let Some(KeyClaim {
                is_reported, target, ..
            }) = &claims[index].take().filter(|claim| claim.last_request == history.begun)
            {
                let pair = KeyPair { origin, target };
                if *is_reported {
                    self.check_current(&history, pair, false);
                } else if pair.serves_the_same() {
                    let had_unknown = history.queued_by_us > 0;
                    self.sim
                        .cover(if had_unknown { UNKNOWN_CHECKED } else { CLAIM_CHECKED });
                } else if history.may_be_unqueued(served(origin)) {
                    self.sim.cover(UNQUEUED_WRITE);
                } else {
                    self.report_difference("UpToDateMeansEqual", "the status omits a key that differs", pair);
                }
            }
        }
        status
    }

    /// Checks each version that has disappeared from the target. The origin must have been read after the target.
    fn check_losses(&self, history: &mut KeyHistory, pair: KeyPair<'_>) {
        let may_prune = self.has_prune_order.load(Ordering::Relaxed);
        let seen = std::mem::replace(&mut history.seen, pair.target.to_vec());
        for lost in seen
            .iter()
            .filter(|seen| pair.target.iter().all(|held| held.id != seen.id))
        {
            let may_remove = self.plan.sends_removals || may_prune || lost.is_marker;
            let is_allowed = if lost.id == NULL_ID {
                history.has_deletion
                    || history.removals.contains(NULL_ID)
                    || may_remove && (self.plan.expires || !history.removals.is_empty())
            } else {
                may_remove && !is_among(lost, pair.origin)
            };
            if !is_allowed {
                self.report_difference(
                    "LossesStayLocal",
                    &format!("the target has lost {}", describe_version(lost)),
                    pair,
                );
            } else if may_prune && !self.plan.sends_removals && !lost.is_marker && lost.id != NULL_ID {
                self.sim.cover(SURPLUS_PRUNED);
            }
        }
    }

    /// Compares both ends after a pass without faults or clients. Returns how many versions only the target has.
    pub(super) async fn check_end(&self, status: &SettledStatus, is_pruned: bool) -> usize {
        let (Some(target), Some(origin)) = (self.target.contents().await, contents_of(&self.origin).await) else {
            self.sim.violation("Responsive", "a healed site cannot be listed");
            return 0;
        };
        let mut surplus = 0;
        for (index, key) in KEYS.into_iter().enumerate() {
            let (history, pair) = (
                self.keys[index].lock(),
                KeyPair {
                    origin: &origin[index],
                    target: &target[index],
                },
            );
            if !pair.serves_the_same() && !status.reported.contains_key(key) {
                self.report_difference(
                    "UpToDateMeansEqual",
                    "the status after a sync omits a key that differs",
                    pair,
                );
            }
            self.check_current(&history, pair, is_pruned);
            if self.plan.has_replica {
                self.check_versions(&history, pair, is_pruned);
                surplus += pair
                    .target
                    .iter()
                    .filter(|held| pair.origin.iter().all(|own| own.id != held.id))
                    .count();
            } else {
                surplus += usize::from(served(pair.origin).is_none() && !pair.target.is_empty());
            }
        }
        if status.surplus > surplus as u64 {
            self.sim.violation(
                "UpToDateMeansEqual",
                format_args!("the surplus is {surplus}, but the status says {status:?}"),
            );
        }
        if !is_pruned {
            self.check_bodies(&target).await;
        }
        surplus
    }

    fn check_current(&self, history: &KeyHistory, pair: KeyPair<'_>, is_pruned: bool) {
        let [origin, target] = [pair.origin, pair.target].map(served);
        // A prune cannot remove a locked version, which may therefore still be current. `check_versions` covers that case.
        if origin.map(|it| &it.etag) == target.map(|it| &it.etag) || is_pruned && self.plan.has_replica {
            return;
        }
        let id = target.and_then(|held| history.puts.get(&held.etag)?.id.as_ref());
        let is_removed = id.is_some_and(|id| history.removals.contains(id));
        let may_be_unqueued =
            history.may_be_unqueued(origin) || id.is_some_and(|id| history.removal_may_be_unqueued(id));
        if !is_pruned && is_removed && !self.plan.sends_removals {
            self.sim.cover(REMOVAL_REPORTED);
        } else if !is_pruned && may_be_unqueued {
            self.sim.cover(UNQUEUED_WRITE);
        } else {
            self.report_difference(
                "DeletionsReplicated",
                "the current objects differ although the queue is empty",
                pair,
            );
        }
    }

    fn check_versions(&self, history: &KeyHistory, pair: KeyPair<'_>, is_pruned: bool) {
        let (copies, surplus): (Vec<_>, Vec<_>) = pair.target.iter().partition(|held| is_among(held, pair.origin));
        let is_equal =
            |(origin, target): (&PortableVersion, &PortableVersion)| origin.id == target.id && is_copy(origin, target);
        if copies.len() != pair.origin.len() || !pair.origin.iter().zip(copies).all(is_equal) {
            self.report_difference("ReplicaConverges", "the versions or their order differ", pair);
        }
        // Lifecycle keeps expiring versions after a prune, so only those that clients removed must be gone from the target.
        for kept in surplus.iter().filter(|kept| history.removals.contains(&kept.id)) {
            let lock = lock_of(kept);
            let is_held = lock.legal_hold == Some(true);
            let is_sent = self.plan.sends_removals && kept.id != NULL_ID && history.queued_removals.contains(&kept.id);
            let must_be_gone = is_sent || is_pruned && !self.plan.expires;
            if !is_held && (lock.retention.is_some() || !must_be_gone) {
                continue;
            }
            if is_held && history.lift_may_be_unqueued(&kept.id) {
                self.sim.cover(UNQUEUED_WRITE);
            } else {
                self.report_difference(
                    "DeletionsReplicated",
                    &format!("the removed version {} remains at the target", describe_version(kept)),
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
            .filter(|put| put.is_after_rules)
            .filter_map(|put| put.id.as_ref());
        for id in ids.filter(|id| *id != NULL_ID && !history.removals.contains(*id)) {
            if pair.target.iter().all(|held| held.id != *id) {
                self.report_difference("SentBeforeExpiry", &format!("{id} never reached the replica"), pair);
            } else if surplus.iter().any(|held| held.id == *id) {
                self.sim.cover(EXPIRED_KEPT);
            }
        }
    }

    async fn check_bodies(&self, target: &BucketContents) {
        for (index, versions) in target.iter().enumerate() {
            // Replicated expiries could remove noncurrent versions during these reads, so only the current one is read
            // then.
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
                        format_args!("{} has the wrong body", describe_version(version)),
                    );
                }
            }
        }
    }
}
