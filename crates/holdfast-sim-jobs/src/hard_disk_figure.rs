//! Measures how expiry and quotas scale with the members, and what a restart repeats. It prints each figure for
//! `cargo xtask bench`, and fails if one misses its target.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::Request;
use holdfast_node::cluster::CreateBucket;
use holdfast_objects::backend::Backend;
use holdfast_objects::buckets::set_configuration;
use holdfast_objects::error::BackendResult;
use holdfast_objects::operations::{ObjectRef, stored_keys};
use holdfast_s3::configuration::quota::QUOTA;

use crate::objects;
use crate::simulation::Simulation;
use crate::site::{FixedHardware, Site, SiteOptions};

pub const CASES: &[&str] = &[];
pub const PLANTED: &[(Planted, u64)] = &[(Planted::WorkNotShared, 0)];

const HOSTS: usize = 3;
const DISKS: usize = 4;
/// The run begins at a midnight, and ends before the next one.
const DAY_MS: u64 = 1_000_000;
const OBJECTS: usize = 3_200;
const PUTS_AT_ONCE: usize = 100;
const EXPIRING: &str = "expiring";
const RULE: &str = "<Rule><ID>all</ID><Status>Enabled</Status><Prefix></Prefix>\
    <Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule>";
const LIMITED: &str = "limited";
const QUOTA_OBJECTS: usize = 2_000;
const PUT_EVERY_MS: u64 = 100;

pub async fn run(sim: Simulation) {
    let on_three = async { expiry_s(&sim, &start(&sim, "three", 1, 15).await).await };
    let on_twelve = async {
        let site = start(&sim, "twelve", DISKS, 15).await;
        (expiry_s(&sim, &site).await, measurements_per_s(&sim, &site).await)
    };
    let (three_s, (twelve_s, measurements), (repeated_s, done_s)) = tokio::join!(on_three, on_twelve, restart(&sim));
    let (speedup, per_host) = (three_s / twelve_s, measurements / HOSTS as f64);
    println!(
        "figure: jobs | pace of expiry with syncs of 15 ms: twelve members ÷ three | {speedup:.2} | at least 3 | \
         {OBJECTS} objects in {twelve_s:.1} and {three_s:.1} s\n\
         figure: jobs | seconds of expiry that a restart repeats | {repeated_s:.0} | at most 60 | \
         all members killed {done_s:.0} s into a pass\n\
         figure: jobs | measurements of a quota for each host and second | {per_host:.2} | at most 1.5 | \
         {measurements:.1} a second by {HOSTS} hosts of {DISKS} workers"
    );
    if !(speedup >= 3.0 && repeated_s <= 60.0 && per_host <= 1.5) {
        sim.violation("JobsScale", "a figure misses its target");
    }
}

async fn start(sim: &Simulation, name: &'static str, disks_per_host: usize, mean_sync_ms: u64) -> Site {
    let options = SiteOptions {
        nodes: HOSTS..=HOSTS,
        day_ms: DAY_MS,
        hardware: Some(FixedHardware {
            disks_per_host,
            mean_sync_ms,
        }),
        ..SiteOptions::named(name)
    };
    Site::start(sim, options).await
}

async fn create_bucket(site: &Site, name: &'static str) -> BucketSettings {
    let created = site.retry("create a bucket", move |backend| async move {
        backend
            .client_for(objects::operator())
            .create_bucket(name, CreateBucket::default())
            .await
    });
    created.await.bucket.settings
}

async fn put(backend: &Backend, bucket: &str, key: String) -> BackendResult<()> {
    let bucket = objects::bucket(backend, bucket).await?;
    let object = ObjectRef::new(backend, &bucket, &key);
    objects::put(object, Bytes::new(), Vec::new(), object.write_options("", "", None))
        .await
        .map(drop)
}

fn seconds(us: u64) -> f64 {
    us as f64 / 1e6
}

/// Fills a bucket, and sets a rule by which all of it is due.
async fn begin_expiry(sim: &Simulation, site: &Site) -> BucketSettings {
    let bucket = create_bucket(site, EXPIRING).await;
    for first in (0..OBJECTS).step_by(PUTS_AT_ONCE) {
        site.retry("put objects", move |backend| async move {
            try_join_all((first..first + PUTS_AT_ONCE).map(|number| put(&backend, EXPIRING, number.to_string()))).await
        })
        .await;
    }
    // Nothing expires in its first hour.
    sim.sleep_ms(DAY_MS / 24 + 1_000).await;
    site.take_requests();
    site.retry("set the rule", |backend| async move {
        objects::set_lifecycle(&backend, EXPIRING, RULE).await
    })
    .await;
    bucket
}

async fn await_empty(sim: &Simulation, site: &Site) {
    loop {
        sim.sleep_ms(10_000).await;
        let page = site.retry("list the bucket", |backend| async move {
            let bucket = objects::bucket(&backend, EXPIRING).await?;
            stored_keys(&backend, &bucket, "", "").await
        });
        if page.await.entries.is_empty() {
            return;
        }
        if sim.now_us() > DAY_MS * 1_000 {
            sim.violation("DueExpires", "objects are left at the end of their day");
        }
    }
}

/// The time from the first deletion to the last.
async fn expiry_s(sim: &Simulation, site: &Site) -> f64 {
    let bucket = begin_expiry(sim, site).await;
    await_empty(sim, site).await;
    let mut deletions = site.take_requests();
    deletions.retain(|(_, request)| matches!(request, Request::Put(put) if put.settings.id == bucket.id));
    assert_eq!(deletions.len(), OBJECTS, "each object is deleted by one member");
    seconds(deletions[OBJECTS - 1].0 - deletions[0].0)
}

/// Kills all members during a pass, which slow syncs stretch to minutes. Returns the age of the oldest page that is
/// listed again, and that of the pass.
async fn restart(sim: &Simulation) -> (f64, f64) {
    let site = start(sim, "restarted", 1, 300).await;
    let bucket = begin_expiry(sim, &site).await;
    let listed_pages = || {
        let pages = site
            .take_requests()
            .into_iter()
            .filter_map(|(at_us, request)| match request {
                Request::List(list) if list.settings.id == bucket.id => Some(((list.scope.shard?, list.after), at_us)),
                _ => None,
            });
        BTreeMap::from_iter(pages)
    };
    sim.sleep_ms(120_000).await;
    let (before, killed_us) = (listed_pages(), sim.now_us());
    (0..HOSTS).for_each(|node| site.kill_for(node, 1_000));
    await_empty(sim, &site).await;
    let repeated_us = listed_pages().keys().filter_map(|page| before.get(page)).min();
    let age_s = |at_us: Option<&u64>| seconds(killed_us - at_us.expect("the pass was under way"));
    (age_s(repeated_us), age_s(before.values().min()))
}

/// Writes through all workers until the quota refuses, and counts the measurements while there is room.
async fn measurements_per_s(sim: &Simulation, site: &Site) -> f64 {
    let bucket = create_bucket(site, LIMITED).await;
    site.retry("set the quota", |backend| async move {
        let quota = QUOTA.document_of(&format!(r#"{{"Objects": {QUOTA_OBJECTS}}}"#))?;
        let bucket = objects::bucket(&backend, LIMITED).await?;
        set_configuration(&backend, &bucket, QUOTA, Some(&quota)).await
    })
    .await;
    let write_until_refused = |node: usize| async move {
        for written in 0..QUOTA_OBJECTS {
            let key = format!("{node}/{written}");
            let answer = site.call(node, |backend| async move { put(&backend, LIMITED, key).await });
            if !matches!(answer.await, Ok(Ok(()))) {
                return written;
            }
            sim.sleep_ms(PUT_EVERY_MS).await;
        }
        QUOTA_OBJECTS
    };
    let count = async {
        // Each worker begins with a measurement of its own.
        sim.sleep_ms(2_000).await;
        site.take_requests();
        sim.sleep_ms(12_000).await;
        let mut counts = site.take_requests();
        counts.retain(|(_, request)| matches!(request, Request::Count(of) if of.id == bucket.id));
        counts.len() as f64 / 12.0
    };
    let (written, per_s) = tokio::join!(join_all((0..HOSTS * DISKS).map(write_until_refused)), count);
    let (written, in_a_second) = (
        written.iter().sum::<usize>(),
        HOSTS * DISKS * 1_000 / PUT_EVERY_MS as usize,
    );
    if !(QUOTA_OBJECTS..=QUOTA_OBJECTS + in_a_second).contains(&written) {
        sim.violation(
            "QuotaHolds",
            format_args!("a quota of {QUOTA_OBJECTS} objects has admitted {written}"),
        );
    }
    per_s
}
