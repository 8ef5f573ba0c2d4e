//! The origin and the target of a run, and the history of the clients' requests that the oracle checks them against.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use holdfast_core::types::ids::VersionId;
use holdfast_s3::portable::PortableVersion;
use parking_lot::Mutex;

use super::contents::TargetStore;
use super::plan::{KEYS, ReplicationPlan};
use crate::simulation::Simulation;
use crate::site::Site;
use crate::wan::WanLink;

pub(super) struct ReplicatedPair {
    pub(super) sim: Simulation,
    pub(super) plan: ReplicationPlan,
    pub(super) origin: Site,
    pub(super) target: TargetStore,
    pub(super) link: Arc<WanLink>,
    /// When the clients stop.
    pub(super) end_us: AtomicU64,
    pub(super) has_rules: AtomicBool,
    pub(super) has_prune_order: AtomicBool,
    pub(super) keys: [Mutex<KeyHistory>; KEYS.len()],
}

#[derive(Default)]
pub(super) struct KeyHistory {
    /// Requests are numbered from 1 as they begin.
    pub(super) begun: u64,
    pub(super) ended: u64,
    /// The value of `begun` when a request last ended with an unknown outcome, and may never be queued.
    pub(super) unknown_until: Option<u64>,
    /// When the last request with an unknown outcome must have been queued, if no fault can prevent that. Otherwise 0.
    pub(super) queued_by_us: u64,
    /// The number of the last acknowledged deletion, unless an undelete has followed it.
    pub(super) last_deletion: Option<u64>,
    /// For each version id, the number of the last acknowledged request that lifted its legal hold.
    pub(super) last_lifts: BTreeMap<String, u64>,
    /// All attempted puts, by ETag.
    pub(super) puts: BTreeMap<String, AttemptedPut>,
    /// The acknowledged versions that no client has removed, oldest first.
    pub(super) objects: Vec<VersionId>,
    /// The acknowledged delete markers since the last put.
    pub(super) markers: Vec<VersionId>,
    pub(super) held: Vec<VersionId>,
    /// The ids that clients have tried to remove.
    pub(super) removals: BTreeSet<String>,
    /// The ids whose removal began after the first pass and was acknowledged, and so was certainly queued.
    pub(super) queued_removals: BTreeSet<String>,
    /// The ids whose removal has ended with an unknown outcome, and may never be queued.
    pub(super) unknown_removals: BTreeSet<String>,
    pub(super) has_deletion: bool,
    /// The target's versions at the oracle's previous poll.
    pub(super) seen: Vec<PortableVersion>,
}

pub(super) struct AttemptedPut {
    pub(super) number: u64,
    pub(super) body: Bytes,
    pub(super) is_after_rules: bool,
    /// The version id, or `None` if the put was not acknowledged.
    pub(super) id: Option<String>,
}

impl KeyHistory {
    /// The number of the last request, or `None` while any request is in flight or has yet to be queued.
    pub(super) fn last_if_idle(&self, now_us: u64) -> Option<u64> {
        (self.begun == self.ended && self.queued_by_us <= now_us).then_some(self.begun)
    }

    /// Whether an unacknowledged request may explain the origin's current object. Its server may have died between the
    /// write and the queue entry, and then only a full pass replicates the write.
    pub(super) fn may_be_unqueued(&self, served: Option<&PortableVersion>) -> bool {
        let request = served.map_or(self.last_deletion, |object| {
            self.puts.get(&object.etag).map(|put| put.number)
        });
        self.unknown_may_follow(request)
    }

    /// Whether an unacknowledged request may explain why this version still has a legal hold at the target.
    pub(super) fn lift_may_be_unqueued(&self, id: &str) -> bool {
        self.unknown_may_follow(self.last_lifts.get(id).copied())
    }

    /// Whether this version's removal may have missed the queue. Only a prune then deletes it at the target (rule M12),
    /// and it becomes current there once the later versions are gone.
    pub(super) fn removal_may_be_unqueued(&self, id: &str) -> bool {
        self.unknown_removals.contains(id) && !self.queued_removals.contains(id)
    }

    fn unknown_may_follow(&self, request: Option<u64>) -> bool {
        self.unknown_until
            .is_some_and(|until| request.is_none_or(|number| number <= until))
    }
}

impl ReplicatedPair {
    /// Whether the first pass is known to have ended, so that every server follows the rules.
    pub(super) fn is_past_first_pass(&self) -> bool {
        self.plan.awaits_first_pass && self.end_us.load(Ordering::Relaxed) != u64::MAX
    }

    /// Sleeps at most until the clients stop, and returns whether they still run.
    pub(super) async fn pause(&self, ms: u64) -> bool {
        let left_ms = self
            .end_us
            .load(Ordering::Relaxed)
            .saturating_sub(self.sim.now_us())
            .div_ceil(1_000);
        self.sim.sleep_ms(ms.min(left_ms)).await;
        self.sim.now_us() < self.end_us.load(Ordering::Relaxed)
    }
}
