//! The lifecycle job expires versions while clients put, retag, lock and remove them, and while nodes and clocks fail.
//!
//! No version may expire early, and after the faults every version that is due must expire. `client.rs` makes the
//! requests for one key, and `oracle.rs` computes when its versions are due. `operator.rs` changes the rules and the
//! versioning, and `evidence.rs` judges the job's requests. `siblings.rs` and `newer_kept.rs` each use a second bucket.

mod client;
mod evidence;
mod newer_kept;
mod operator;
mod oracle;
mod siblings;

use std::ops::Range;

use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::planted::Planted;
use holdfast_node::clock::unix_ms;

use crate::objects;
use crate::simulation::Simulation;
use crate::site::{DAY_MS, Site, SiteOptions};
use client::{BUCKET, HIDDEN, KeyClient, LOCKED, REMOVED, RETAGGED_EARLY, RETAGGED_LATE, UNDONE};
use evidence::{LAST_MARKER_REMOVED, PASS_OVERTAKEN};
use newer_kept::{COUNT_OUTDATED, CountedKey};
use operator::{VERSIONING_CHANGED, manage_rules, manage_versioning};
use oracle::{Folder, KeyHistory, Rules};
use siblings::{SIBLING_KEPT, SiblingKey};

pub const CASES: &[&str] = &[
    RETAGGED_EARLY,
    RETAGGED_LATE,
    LOCKED,
    UNDONE,
    HIDDEN,
    REMOVED,
    LAST_MARKER_REMOVED,
    PASS_OVERTAKEN,
    VERSIONING_CHANGED,
    SIBLING_KEPT,
    COUNT_OUTDATED,
];
pub const PLANTED: &[(Planted, u64)] = &[
    (Planted::ExpiryByPlainRead, 3),
    (Planted::ExpiryIgnoresRetag, 16),
    (Planted::SuccessorUnread, 0),
    (Planted::OwnClockTrusted, 10),
    (Planted::ReplacedRulesApplied, 13),
    (Planted::MarkerExpiresBesideAbsentMember, 14),
];

const KEYS: u64 = 80;
const FAULTS_MS: u64 = 65_000;
/// The timeout for due versions to expire after the faults. It exceeds every rule and retention, plus the clock skew.
const EXPIRY_DAYS_MAX: u64 = 30;

pub async fn run(sim: Simulation) {
    let mut rng = sim.rng();
    // The job needs a majority of the nodes, so it takes five for it to run while two homes are down.
    let nodes = if rng.per_mille(600) { 5..=5 } else { 3..=5 };
    let site = Site::start(
        &sim,
        SiteOptions {
            nodes,
            ..SiteOptions::named("site")
        },
    )
    .await;
    let mut new = objects::draw_bucket(&mut rng);
    if matches!(new.versioning, Versioning::Off | Versioning::Suspended) {
        // Most of the job's code handles versions, so a second draw makes versioned buckets more likely.
        new = objects::draw_bucket(&mut rng);
    }
    let versioning = new.versioning;
    let rules = Rules {
        days: rng.between(1, 2),
        noncurrent_days: rng.between(1, 2),
        from_ms: unix_ms() + rng.below(FAULTS_MS / 3),
    };
    sim.trace(format_args!("{new:?} {rules:?}"));
    site.retry("create the bucket", |backend| async move {
        backend.client_for(objects::operator()).create_bucket(BUCKET, new).await
    })
    .await;
    // With all faults at once, the job would rarely have both a majority and a trusted clock, and would hardly run.
    match rng.weighted(&[45, 30, 15, 10]) {
        0 => drop(tokio::spawn(site.clone().rolling_outage())),
        1 => site.begin_faults(),
        2 => drop(tokio::spawn(site.clone().jump_clocks())),
        _ => {
            site.begin_faults();
            tokio::spawn(site.clone().jump_clocks());
        }
    }
    // Only a pass whose deletions stall lasts longer than a change of the rules.
    let withdraws = rng.per_mille(400);
    if rng.per_mille(if withdraws { 850 } else { 300 }) {
        site.stall_deletions();
    }
    site.take_recorded_requests();
    let mut working = Vec::new();
    for number in 0..KEYS {
        let folder = [Folder::Tagged, Folder::Scratch, Folder::Archive][rng.weighted(&[75, 17, 8])];
        let history = KeyHistory {
            key: format!("{folder:?}/{number:02}"),
            folder,
            versions: Vec::new(),
            is_ordered: true,
            removed_by_client: Vec::new(),
        };
        let client = KeyClient {
            sim: sim.clone(),
            site: site.clone(),
            rules,
            versioning,
            history,
        };
        working.push(tokio::spawn(client.work(rng.below(FAULTS_MS * 3 / 4))));
    }
    let (withdrawals_us, (), (sibling_keys, counted_keys), ()) = tokio::join!(
        manage_rules(&sim, &site, rules, withdraws),
        manage_versioning(&sim, &site, versioning),
        write_second_bucket(&sim, &site),
        site.heal_after(FAULTS_MS)
    );
    let mut clients = Vec::new();
    for work in working {
        clients.push(work.await.expect("a panic ends the run"));
    }
    await_expiries(&sim, &site, &clients).await;
    for key in &sibling_keys {
        key.check(&sim, &site).await;
    }
    for key in &counted_keys {
        key.await_expiries(&sim, &site).await;
    }
    check_requests(&sim, &site, &clients, &counted_keys, &withdrawals_us);
    check_not_early(&sim, clients).await;
}

async fn check_not_early(sim: &Simulation, clients: Vec<KeyClient>) {
    for mut client in clients {
        for at in 0..client.history.versions.len() {
            // All hints are delivered by now.
            client.history.versions[at].has_home_quorum = true;
            if !sim
                .wait_until(30_000, || async { client.check(at).await.is_some() })
                .await
            {
                sim.violation("Responsive", format_args!("{} cannot be read", client.history.key));
            }
        }
    }
}

/// A seed has only one of the two kinds, because each bucket costs a pass on every day.
async fn write_second_bucket(sim: &Simulation, site: &Site) -> (Vec<SiblingKey>, Vec<CountedKey>) {
    if sim.options.seed.is_multiple_of(2) {
        (siblings::write(sim, site).await, Vec::new())
    } else {
        (Vec::new(), newer_kept::write(sim, site).await)
    }
}

fn check_requests(
    sim: &Simulation,
    site: &Site,
    clients: &[KeyClient],
    counted_keys: &[CountedKey],
    withdrawals_us: &[Range<u64>],
) {
    let histories = Vec::from_iter(clients.iter().map(|client| &client.history));
    let requests = site.take_recorded_requests();
    if let Some(found) = evidence::check_versions(&requests, &histories) {
        sim.violation("ExpiryConfirmed", found);
    }
    if let Some(found) = counted_keys.iter().find_map(|key| key.check_removals(&requests)) {
        sim.violation("ExpiresOnlyWhenDue", found);
    }
    if let Some(found) = evidence::check_last_markers(sim, &requests, &histories) {
        sim.violation("LastMarkerKept", found);
    }
    if let Some(found) = evidence::check_rules(sim, &requests, &histories, withdrawals_us) {
        sim.violation("RulesInForce", found);
    }
}

async fn await_expiries(sim: &Simulation, site: &Site, clients: &[KeyClient]) {
    let healed_ms = unix_ms();
    for day in 0.. {
        sim.sleep_ms(DAY_MS).await;
        let listing = site.retry("list the versions", |backend| async move {
            objects::versions(&backend, &objects::bucket(&backend, BUCKET).await?).await
        });
        let left = listing.await.into_iter().find(|listed| {
            let history = clients
                .iter()
                .map(|client| &client.history)
                .find(|history| history.key == listed.key);
            let mut due_versions = history.expect("a client has written the key").due_versions(healed_ms);
            !listed.is_marker && due_versions.any(|version| version.id == listed.version)
        });
        let Some(left) = left else { return };
        if day == EXPIRY_DAYS_MAX {
            sim.violation("DueExpires", format_args!("{left:?} does not expire"));
        }
    }
}
