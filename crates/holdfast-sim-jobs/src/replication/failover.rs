//! Promotes the replica of a healed pair, lets clients write at both sites, and restores the roles (rules J3, M14).
//!
//! `PromotionRespected` holds if the origin stops expiring, and changes nothing at the promoted replica. After the
//! failback, the checks of `oracle.rs` apply again.
//!
//! **Weak**: the command line does the copying of a failback, so nothing is copied back here. Instead, the origin's
//! clients supersede every change that the replica's clients have made.

use std::future::ready;

use futures_util::future::join_all;
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::ids::VersionId;
use holdfast_core::wire::request::{PutValue, Request};
use holdfast_objects::error::BackendResult;
use holdfast_objects::features::replication::replicas;
use holdfast_objects::features::replication::target::origin_id;

use super::contents::contents_of;
use super::history::ReplicatedPair;
use super::oracle::PendingClaims;
use super::plan::RequestKind::{self, Delete, Hold, LiftHold, Put, Remove, Tag};
use super::plan::{BUCKET, KEYS};
use crate::objects::{bucket, operator};
use crate::site::Site;

pub(super) const PROMOTED_DURING_EXPIRY: &str = "the replica is promoted while versions expire";
pub(super) const NULL_VERSION_LOCKED: &str = "a client locks a null version at the promoted replica";

/// The replica's last answer is valid for a second. The rest allows for the link, an expiry's reads, and its stall.
const EXPIRY_STOPS_WITHIN_MS: u64 = 3_000;
/// A lifecycle pass expires one version of a key per step, so it needs several seconds for this many.
const VERSIONS_TO_EXPIRE: usize = 6;

async fn promote(site: &Site) {
    let promoted = site.retry("promote the bucket", |backend| async move {
        replicas::promote(&backend, operator(), BUCKET).await
    });
    promoted.await;
}

async fn demote(site: &Site, origin_id: String) {
    let demoted = site.retry("demote the bucket", |backend| async move {
        replicas::demote(&backend, operator(), BUCKET, &origin_id, BUCKET).await
    });
    demoted.await;
}

async fn id_of(site: &Site) -> String {
    let id = site.retry("name the bucket", |backend| async move {
        BackendResult::Ok(origin_id(&backend, bucket(&backend, BUCKET).await?.settings.id))
    });
    id.await
}

impl ReplicatedPair {
    pub(super) async fn fail_over_and_back(&self, replica: &Site) {
        let (mut rng, mut claims) = (self.sim.rng(), PendingClaims::default());
        let versioning = self.prepare_failover(&mut claims).await;
        let versions = self.keys.each_ref().map(|key| key.lock().objects.last().copied());
        self.sim.trace("the operator promotes the replica");
        self.link.set_down(rng.per_mille(300));
        promote(replica).await;
        let promoted = contents_of(replica).await;
        self.sim.sleep_ms(EXPIRY_STOPS_WITHIN_MS).await;
        self.take_expiry();
        let indices = (0..KEYS.len()).filter(|_| rng.per_mille(300));
        join_all(indices.map(|index| self.request_at_origin(index, Put, None))).await;
        self.sim.sleep_ms(if self.plan.expires { 6_000 } else { 1_000 }).await;
        self.link.set_down(false);
        if rng.per_mille(300) {
            // A failback to a third cluster makes the bucket a replica again, but not ours.
            demote(replica, "another-origin".to_owned()).await;
            self.sim.sleep_ms(6_000).await;
            promote(replica).await;
        }
        if let Some(key) = self.take_expiry() {
            let what = format_args!("a version of {key} expires although the replica is promoted");
            self.sim.violation("PromotionRespected", what);
        }
        if matches!((promoted, contents_of(replica).await), (Some(before), Some(after)) if before != after) {
            self.sim
                .violation("PromotionRespected", "the origin has changed the promoted replica");
        }
        let visits = (0..KEYS.len()).map(|index| self.change_replica(replica, index, versioning, versions[index]));
        let superseding = join_all(visits).await;

        self.sim.trace("the operator fails back");
        demote(&self.origin, id_of(replica).await).await;
        demote(replica, id_of(&self.origin).await).await;
        promote(&self.origin).await;
        let requests = superseding.into_iter().enumerate();
        join_all(requests.map(|(index, (kind, version))| self.request_at_origin(index, kind, version))).await;
        self.check_convergence(&mut claims).await;
    }

    /// Gives each key a replicated object, and waits for an expiry to begin, if any will. Returns the versioning.
    async fn prepare_failover(&self, claims: &mut PendingClaims) -> Versioning {
        let mut versioning = self.plan.later_versioning;
        for _ in 0..if self.plan.expires { VERSIONS_TO_EXPIRE + 1 } else { 1 } {
            join_all((0..KEYS.len()).map(|index| self.request_at_origin(index, Put, None))).await;
        }
        if versioning == Versioning::Off && self.sim.options.seed % 4 < 2 {
            // The objects become null versions that can be locked. The put makes the replica enable locks, too.
            versioning = Versioning::Locked;
            self.set_versioning(versioning).await;
            self.request_at_origin(0, Put, None).await;
        }
        self.await_settled(0, claims).await;
        self.take_expiry();
        if self.plan.expires {
            self.origin.stall_deletions();
            if self
                .sim
                .wait_until(30_000, || ready(self.take_expiry().is_some()))
                .await
            {
                self.sim.cover(PROMOTED_DURING_EXPIRY);
            }
        }
        versioning
    }

    /// Returns a key that the origin has asked to expire since the last call. No client may remove a version meanwhile.
    fn take_expiry(&self) -> Option<String> {
        let mut requests = self.origin.take_requests().into_iter();
        requests.find_map(|(_, request)| {
            let Request::Put(put) = request else { return None };
            let expires = matches!(
                put.value,
                PutValue::Removal { .. } | PutValue::Expiry | PutValue::ExpiryMarker { .. }
            );
            (expires && KEYS.contains(&put.key.key.as_str())).then(|| put.key.key.clone())
        })
    }

    /// Changes a key at the promoted replica. Returns the request with which the origin supersedes that change.
    async fn change_replica(
        &self,
        replica: &Site,
        index: usize,
        versioning: Versioning,
        version: Option<VersionId>,
    ) -> (RequestKind, Option<VersionId>) {
        let mut rng = self.sim.rng();
        let (changes, superseding): (&[_], &[_]) = match versioning {
            Versioning::Off => (*rng.pick(&[&[Put][..], &[Delete], &[Tag]]), &[Put, Delete]),
            Versioning::Locked => (&[Hold, LiftHold], &[Remove, Remove, Hold, Put]),
            _ => (&[Tag], &[Tag, Put, Delete]),
        };
        let addressed = |kind| version.filter(|_| !matches!(kind, Put | Delete));
        for &kind in changes {
            let is_done = self.request_at(replica, index, kind, addressed(kind)).await;
            if is_done && kind == Hold && version == Some(VersionId::NULL) {
                self.sim.cover(NULL_VERSION_LOCKED);
            }
        }
        let kind = *rng.pick(superseding);
        (kind, addressed(kind))
    }
}
