//! Replicates a bucket to a replica at a second site, or to another store, while clients write (rules M12, M13, J3).
//!
//! The queue, the job and the receiver are the product's code. Faults are injected into both ends and the link.
//! Afterwards the operator waits for the queue to drain, orders a sync, and prunes. `oracle.rs` lists the checks.
//! Some runs then continue with `rival_jobs.rs`, `failover.rs` or `long_pass.rs`.

mod clients;
mod contents;
mod failover;
mod history;
mod long_pass;
mod operator;
mod oracle;
mod plan;
mod replica_port;
mod rival_jobs;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures_util::future::join_all;
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::{Put, PutValue};
use holdfast_node::cluster::CreateBucket;
use holdfast_objects::buckets::ownership::create_bucket;
use holdfast_objects::features::remotes;
use holdfast_objects::features::replication::replicas;
use holdfast_remote::RemoteTransport;

use crate::foreign_store::ForeignStore;
use crate::objects::{operator, root};
use crate::simulation::Simulation;
use crate::site::{Site, SiteOptions};
use crate::wan::{DELAY_MS_MAX, LinkFault, WanLink};
use contents::TargetStore;
use history::ReplicatedPair;
use operator::{REMOTE, SettledStatus};
use oracle::PendingClaims;
use plan::{BUCKET, KEYS, ReplicationFocus, ReplicationPlan};
use replica_port::ReplicaPort;

pub const CASES: &[&str] = &[
    oracle::CLAIM_CHECKED,
    oracle::UNKNOWN_CHECKED,
    oracle::REMOVAL_REPORTED,
    oracle::EXPIRED_KEPT,
    oracle::SURPLUS_PRUNED,
    failover::PROMOTED_DURING_EXPIRY,
    failover::NULL_VERSION_LOCKED,
    long_pass::GAP_REPORTED,
];

pub const PLANTED: &[(Planted, u64)] = &[
    (Planted::MarkerRemovalUnsent, 7),
    (Planted::LockedVersionNotMoved, 5),
    (Planted::LiftedHoldSkipped, 21),
    (Planted::ExpiredMarkerSkipped, 23),
    (Planted::UnsentVersionExpires, 23),
    (Planted::ReadTimeIgnored, 1),
    (Planted::AbsentDeletionUnwritten, 1),
    (Planted::EntryDroppedUnread, 19),
    (Planted::SurplusDeleted, 23),
    (Planted::OtherJobIgnored, 6),
    (Planted::UnknownOutcomeNotQueued, 10),
    (Planted::OldDeletionsDequeued, 30),
];

/// Clocks that are this far from the true time are still within the 10 s that rule S4 tolerates.
const SKEW_MS_MAX: u64 = 3_000;
/// The timeout for the queue to drain. It covers an entry's wait for an unreadable write, plus the longest retry backoff.
const SETTLES_WITHIN_US: u64 = 300_000_000;

pub async fn run(sim: Simulation) {
    let pair = set_up(sim).await;
    let mut claims = PendingClaims::default();
    let watch = async {
        let mut rng = pair.sim.rng();
        while pair.pause(rng.between(200, 2_000)).await {
            pair.check_status(&mut claims).await.ok();
        }
    };
    let operate = async {
        let mut rng = pair.sim.rng();
        pair.start_replication().await;
        while pair.plan.prunes_early && pair.pause(rng.between(1_000, 15_000)).await {
            pair.order_pass(true).await;
        }
    };
    let clients = join_all((0..KEYS.len()).map(|index| pair.run_clients(index)));
    tokio::join!(pair.inject_faults(), clients, watch, operate, pair.change_versioning());

    let queued_by_us = pair.keys.iter().map(|key| key.lock().queued_by_us).fold(0, u64::max);
    if let Some(left_us) = queued_by_us.checked_sub(pair.sim.now_us()) {
        pair.sim.sleep_ms(left_us.div_ceil(1_000)).await;
    }
    pair.check_convergence(&mut claims).await;
    if pair.plan.focus == Some(ReplicationFocus::TwoJobs) {
        pair.check_rival_jobs(&mut claims).await;
    }
    let seed = pair.sim.options.seed;
    if let TargetStore::Replica(replica) = &pair.target
        && seed % 3 == 1
        && !pair.plan.fails_writes()
    {
        pair.fail_over_and_back(replica).await;
    }
    if seed.is_multiple_of(16) {
        pair.check_long_pass().await;
    }
}

/// Nodes beyond the third serve as stand-ins, and would only cost CPU time in a site whose nodes stay up.
fn site_options(name: &'static str, has_outages: bool) -> SiteOptions {
    SiteOptions {
        nodes: 3..=if has_outages { 5 } else { 3 },
        ..SiteOptions::named(name)
    }
}

async fn set_up(sim: Simulation) -> ReplicatedPair {
    let plan = ReplicationPlan::draw(sim.options.seed, &mut sim.rng());
    sim.trace(format_args!("{plan:?}"));
    let (target, port): (_, Arc<dyn RemoteTransport>) = if plan.has_replica {
        let site = Site::start(&sim, site_options("replica", plan.has_target_faults)).await;
        let created = site.retry("create the replica", |backend| async move {
            replicas::create(&backend, operator(), &root(), BUCKET, CreateBucket::default()).await
        });
        created.await;
        (
            TargetStore::Replica(site.clone()),
            Arc::new(ReplicaPort { sim: sim.clone(), site }),
        )
    } else {
        let store = ForeignStore::new(sim.rng());
        store.create_bucket(BUCKET, Versioning::Off);
        (TargetStore::Foreign(Arc::clone(&store)), store)
    };
    let link = WanLink::new(sim.rng().next_u64(), port);
    match plan.focus {
        Some(ReplicationFocus::LateRequests) => link.only_delay_writes(LinkFault::RequestLate),
        Some(ReplicationFocus::TwoJobs) => link.only_delay_writes(LinkFault::RequestSlow),
        _ => {}
    }
    // This also rules out changes of the members, which could end a server before it has queued an unknown outcome.
    let only_cuts_links = matches!(
        plan.focus,
        Some(ReplicationFocus::StaleHomes | ReplicationFocus::TwoJobs | ReplicationFocus::UnknownOutcomes)
    );
    let options = SiteOptions {
        transport: Some(link.clone()),
        day_ms: plan.day_ms,
        only_cuts_links,
        ..site_options("origin", plan.has_origin_faults && !only_cuts_links)
    };
    let origin = Site::start(&sim, options).await;
    let new = CreateBucket {
        versioning: plan.first_versioning,
        r: Some(plan.read_quorum),
        ..CreateBucket::default()
    };
    let created = origin.retry("create the bucket and the remote", move |backend| async move {
        create_bucket(&backend, &root(), BUCKET, new, None).await?;
        remotes::set(&backend, operator(), REMOTE, ForeignStore::remote()).await
    });
    created.await;
    ReplicatedPair {
        end_us: AtomicU64::new(u64::MAX),
        sim,
        plan,
        origin,
        target,
        link,
        has_rules: AtomicBool::new(false),
        has_prune_order: AtomicBool::new(false),
        keys: Default::default(),
    }
}

fn is_client_write_or_entry(put: &Put) -> bool {
    let is_change = |(name, _): &(String, String)| name == "holdfast-change";
    KEYS.contains(&put.key.key.as_str())
        || matches!(&put.value, PutValue::Object { headers, .. } if headers.iter().any(is_change))
}

impl ReplicatedPair {
    /// Injects faults until the clients stop, and then waits until both ends have recovered.
    async fn inject_faults(&self) {
        let (plan, mut rng) = (&self.plan, self.sim.rng());
        if plan.awaits_first_pass {
            self.await_first_pass().await;
        }
        self.end_us
            .store(self.sim.now_us() + 1_000 * plan.duration_ms, Ordering::Relaxed);
        self.link.set_faulty(plan.has_link_faults);
        if plan.has_origin_faults {
            self.origin.begin_faults();
        }
        if plan.fails_writes() {
            // These failures end before any write is queued for the last time, so that attempt always succeeds.
            self.origin.fail_writes(is_client_write_or_entry);
        }
        if plan.focus == Some(ReplicationFocus::TwoJobs) {
            self.origin.skew_clocks(SKEW_MS_MAX);
        }
        match &self.target {
            TargetStore::Replica(site) if plan.has_target_faults => site.begin_faults(),
            TargetStore::Replica(_) => {}
            TargetStore::Foreign(store) => store.set_faulty(plan.has_target_faults),
        }
        while self.pause(rng.between(500, plan.duration_ms / 2)).await {
            if plan.outage_ms_max > 0 {
                let outage_ms = rng.between(plan.outage_ms_max / 3, plan.outage_ms_max);
                self.sim.trace(format_args!("the link goes down for {outage_ms} ms"));
                self.link.set_down(true);
                self.sim.sleep_ms(outage_ms).await;
                self.link.set_down(false);
            }
        }
        self.link.set_faulty(false);
        let heal_target = async {
            match &self.target {
                TargetStore::Replica(site) => site.heal().await,
                TargetStore::Foreign(store) => store.set_faulty(false),
            }
        };
        let late_requests = self.sim.sleep_ms(if plan.has_link_faults { DELAY_MS_MAX } else { 0 });
        tokio::join!(self.origin.heal(), heal_target, late_requests);
    }

    /// Waits for the queue, and compares both ends after a sync. If the target has a surplus, also after a prune.
    async fn check_convergence(&self, claims: &mut PendingClaims) {
        self.await_settled(0, claims).await;
        for prunes in [false, true] {
            let order = self.order_pass(prunes).await;
            let Some(status) = self.await_settled(order, claims).await else {
                return;
            };
            if self.check_end(&status, prunes).await == 0 {
                return;
            }
        }
    }

    /// Waits until the queue is empty and the pass with this order number has completed. Order 0 needs no pass.
    async fn await_settled(&self, order: u64, claims: &mut PendingClaims) -> Option<SettledStatus> {
        let begun_us = self.sim.now_us();
        loop {
            match self.check_status(claims).await {
                Ok(status) if order == 0 || status.order >= order && !status.has_gaps => return Some(status),
                status if self.sim.now_us() > begun_us + SETTLES_WITHIN_US => {
                    self.sim
                        .violation("ReplicaConverges", format_args!("the status never settled: {status:?}"));
                    return None;
                }
                _ => self.sim.sleep_ms(1_000 + (self.sim.now_us() - begun_us) / 10_000).await,
            }
        }
    }
}
