//! A second bucket has a rule that keeps the newest noncurrent versions of each key. Its clients remove the newest
//! versions just after the job has listed them, so that the job must count again before each removal (rule J1).

use futures_util::future::join_all;
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::ids::{Tick, VersionId};
use holdfast_core::wire::request::{PutValue, Request};
use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::CreateBucket;
use holdfast_objects::backend::records::WriteOptions;
use holdfast_objects::operations::ObjectRef;

use super::operator::create_with_rule;
use super::{EXPIRY_DAYS_MAX, FAULTS_MS};
use crate::objects;
use crate::simulation::Simulation;
use crate::site::{DAY_MS, RecordedRequest, Site};

pub(super) const COUNT_OUTDATED: &str = "a client removes a version that the job has counted";

const BUCKET: &str = "newer-kept";
const KEYS: u64 = 5;

pub(super) struct CountedKey {
    key: String,
    /// The rule's `NewerNoncurrentVersions`.
    newer_kept: usize,
    /// The versions that the client has not tried to remove, oldest first.
    versions: Vec<VersionId>,
    /// When the removal of each newer version was acknowledged. An unknown outcome counts as never.
    removals_us: Vec<u64>,
}

pub(super) async fn write(sim: &Simulation, site: &Site) -> Vec<CountedKey> {
    let newer_kept = sim.rng().between(1, 2) as usize;
    let new = CreateBucket {
        versioning: Versioning::Enabled,
        ..CreateBucket::default()
    };
    let rule = format!(
        "<Filter></Filter><NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays>\
         <NewerNoncurrentVersions>{newer_kept}</NewerNoncurrentVersions></NoncurrentVersionExpiration>"
    );
    create_with_rule(site, BUCKET, new, &rule).await;
    let keys = (0..KEYS).map(|number| write_key(sim, site, format!("counted-{number}"), newer_kept));
    join_all(keys).await.into_iter().flatten().collect()
}

/// Returns `None` if a failed put or a wrong clock leaves the order or the dates of the versions uncertain.
async fn write_key(sim: &Simulation, site: &Site, key: String, newer_kept: usize) -> Option<CountedKey> {
    let (mut rng, mut versions, mut removals_us, mut last_tick) = (sim.rng(), Vec::new(), Vec::new(), Tick(0));
    sim.sleep_ms(rng.below(FAULTS_MS * 3 / 4)).await;
    // The job removes one version of a key in each step, so the older ones give the client time to overtake it.
    for _ in 0..newer_kept as u64 + rng.between(4, 7) {
        let (body, key) = (objects::draw_body(&mut rng, &key), key.clone());
        let put = site.call(site.random_node(), move |backend| async move {
            let bucket = objects::bucket(&backend, BUCKET).await?;
            let object = ObjectRef::new(&backend, &bucket, &key);
            objects::put(object, body, Vec::new(), WriteOptions::default()).await
        });
        let outcome = put.await.ok()?.ok()?.outcome;
        if outcome.dot.tick <= last_tick || outcome.dot.tick.millis() > unix_ms() + DAY_MS {
            return None;
        }
        last_tick = outcome.dot.tick;
        versions.push(outcome.version);
    }
    sim.trace(format_args!("{key} has the versions {versions:?}"));
    let is_listed = site.await_removal(&key, FAULTS_MS).await;
    for id in versions.split_off(versions.len() - rng.between(1, 2) as usize) {
        let (line, key) = (format!("a client removes {key} {id}"), key.clone());
        let removal = site.call(site.random_node(), move |backend| async move {
            let bucket = objects::bucket(&backend, BUCKET).await?;
            let object = ObjectRef::new(&backend, &bucket, &key).at(Some(id));
            object.delete(WriteOptions::default()).await.map(drop)
        });
        let answer = removal.await;
        sim.trace(format_args!("{line}: {answer:?}"));
        removals_us.push(if answer == Ok(Ok(())) { sim.now_us() } else { u64::MAX });
    }
    if is_listed {
        sim.cover(COUNT_OUTDATED);
    }
    Some(CountedKey {
        key,
        newer_kept,
        versions,
        removals_us,
    })
}

impl CountedKey {
    pub(super) async fn await_expiries(&self, sim: &Simulation, site: &Site) {
        let has_only_kept = || async {
            let listing = site.retry("list the counted versions", |backend| async move {
                objects::versions(&backend, &objects::bucket(&backend, BUCKET).await?).await
            });
            listing.await.iter().filter(|listed| listed.key == self.key).count() <= self.newer_kept + 1
        };
        if !sim.wait_until(EXPIRY_DAYS_MAX * DAY_MS, has_only_kept).await {
            sim.violation("DueExpires", format_args!("{} keeps too many versions", self.key));
        }
    }

    /// Returns the first removal of a version that the rule already kept when the job read it.
    pub(super) fn check_removals(&self, requests: &[RecordedRequest]) -> Option<String> {
        requests.iter().enumerate().find_map(|(index, removal)| {
            let Request::Put(put) = &removal.request else {
                return None;
            };
            let PutValue::Removal { version, .. } = put.value else {
                return None;
            };
            let at = self.versions.iter().position(|id| *id == version)?;
            let read = requests[..index].iter().rfind(|earlier| {
                earlier.node == removal.node
                    && matches!(&earlier.request, Request::WholeGet(get) if get.version == Some(version))
            });
            let read_us = read.unwrap_or(removal).at_us;
            let unremoved = self.removals_us.iter().filter(|at_us| **at_us >= read_us);
            // One of the newer versions is the current one, which the rule does not count.
            let newer = self.versions[at + 1..].len() + unremoved.count();
            (newer <= self.newer_kept).then(|| {
                let (key, kept) = (&self.key, self.newer_kept);
                format!("{key} {version} is removed below {newer} versions, but the rule keeps {kept} noncurrent ones")
            })
        })
    }
}
