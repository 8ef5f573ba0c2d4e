//! The operator sets the lifecycle rules, withdraws and restores them, and changes the bucket's versioning.
//!
//! Withdrawn rules expire nothing, and the same rules return. So no version becomes due earlier than `oracle.rs` says.

use std::ops::Range;

use holdfast_core::types::bucket::Versioning;
use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::CreateBucket;
use holdfast_objects::buckets::set_configuration;
use holdfast_objects::buckets::versioning::{VersioningChange, change_versioning};
use holdfast_s3::configuration::lifecycle::LIFECYCLE;
use holdfast_sim::rng::Rng;

use super::client::BUCKET;
use super::oracle::{ARCHIVE_DAYS, Rules};
use crate::objects;
use crate::simulation::Simulation;
use crate::site::{DAY_MS, Site};

pub(super) const VERSIONING_CHANGED: &str = "the versioning changes under the rules";

/// Sets the rules, and optionally withdraws them repeatedly until the site heals. Returns the intervals, in
/// microseconds, from the acknowledgement of each withdrawal to the request that restores the rules.
pub(super) async fn manage_rules(sim: &Simulation, site: &Site, rules: Rules, withdraws: bool) -> Vec<Range<u64>> {
    let (mut rng, mut withdrawals_us) = (sim.rng(), Vec::new());
    sim.sleep_ms(rules.from_ms.saturating_sub(unix_ms())).await;
    set_rules(sim, site, Some(rules.document())).await;
    while withdraws && !site.is_healed() {
        await_pass(sim, &mut rng, 2).await;
        let lenient = Rules {
            days: ARCHIVE_DAYS,
            noncurrent_days: ARCHIVE_DAYS,
            ..rules
        };
        let replacement = match rng.below(3) {
            0 => Some(lenient.document()),
            1 => Some(rules.document().replace("Enabled", "Disabled")),
            _ => None,
        };
        set_rules(sim, site, replacement).await;
        let acknowledged_us = sim.now_us();
        sim.sleep_ms(rng.between(2_000, 6_000)).await;
        withdrawals_us.push(acknowledged_us..sim.now_us());
        set_rules(sim, site, Some(rules.document())).await;
    }
    withdrawals_us
}

/// In some seeds, suspends or enables versioning once.
pub(super) async fn manage_versioning(sim: &Simulation, site: &Site, first: Versioning) {
    let mut rng = sim.rng();
    if first == Versioning::Locked || !rng.per_mille(250) {
        return;
    }
    await_pass(sim, &mut rng, 10).await;
    let change = VersioningChange {
        enabled: Some(first != Versioning::Enabled),
        ..VersioningChange::default()
    };
    let changing = site.retry("change the versioning", move |backend| async move {
        change_versioning(&backend, &objects::bucket(&backend, BUCKET).await?, change).await
    });
    changing.await;
    sim.trace(format_args!("the operator has made {change:?}"));
    sim.cover(VERSIONING_CHANGED);
}

/// Creates a second bucket. Its rule must have no prefix, or `evidence.rs` would take its listings for the first one's.
pub(super) async fn create_with_rule(site: &Site, name: &'static str, mut new: CreateBucket, rule: &str) {
    objects::ROOT_KEY_ID.clone_into(&mut new.owner);
    site.retry("create the second bucket", move |backend| async move {
        backend.client_for(objects::operator()).create_bucket(name, new).await
    })
    .await;
    let rule = format!("<Rule><ID>{name}</ID><Status>Enabled</Status>{rule}</Rule>");
    site.retry("set the second bucket's rule", move |backend| async move {
        objects::set_lifecycle(&backend, name, &rule).await
    })
    .await;
}

/// Sleeps until shortly after one of the next midnights, when passes have just begun.
async fn await_pass(sim: &Simulation, rng: &mut Rng, days_max: u64) {
    let midnight_in_ms = rng.between(1, days_max) * DAY_MS - unix_ms() % DAY_MS;
    sim.sleep_ms(midnight_in_ms + rng.between(600, 1_400)).await;
}

/// `None` removes the bucket's lifecycle configuration.
async fn set_rules(sim: &Simulation, site: &Site, rules: Option<String>) {
    let line = format!("the operator has set the rules to {rules:?}");
    let setting = site.retry("set the rules", move |backend| async move {
        match rules {
            Some(rules) => objects::set_lifecycle(&backend, BUCKET, &rules).await,
            None => set_configuration(&backend, &objects::bucket(&backend, BUCKET).await?, LIFECYCLE, None).await,
        }
    });
    setting.await;
    sim.trace(line);
}
