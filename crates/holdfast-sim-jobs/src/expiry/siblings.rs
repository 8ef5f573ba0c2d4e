//! A second bucket keeps siblings, and its clients write concurrent values with different tags. A key expires only when
//! all of its siblings have, and an expiry deletes only the siblings that it has judged (rule D6).

use futures_util::future::join_all;
use holdfast_core::types::bucket::Conflict;
use holdfast_core::types::context::Context;
use holdfast_core::types::ids::Dot;
use holdfast_core::wire::request::WantedBodies;
use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::CreateBucket;
use holdfast_objects::attributes::Attribute;
use holdfast_objects::backend::records::WriteOptions;
use holdfast_objects::operations::ObjectRef;
use holdfast_s3::model::tags::Tags;

use super::client::tags;
use super::operator::create_with_rule;
use super::{EXPIRY_DAYS_MAX, FAULTS_MS};
use crate::objects;
use crate::simulation::Simulation;
use crate::site::{DAY_MS, Site};

pub(super) const SIBLING_KEPT: &str = "a sibling that no rule expires lies below one that is due";

const BUCKET: &str = "siblings";
const KEYS: u64 = 10;

pub(super) struct SiblingKey {
    key: String,
    /// The acknowledged siblings that match no rule.
    kept: Vec<Dot>,
    /// Whether every put was acknowledged, matches the rule, and has no date in the future.
    must_expire: bool,
}

pub(super) async fn write(sim: &Simulation, site: &Site) -> Vec<SiblingKey> {
    let new = CreateBucket {
        conflict: Conflict::Siblings,
        ..CreateBucket::default()
    };
    let rule = "<Filter><Tag><Key>t</Key><Value>expire</Value></Tag></Filter><Expiration><Days>1</Days></Expiration>";
    create_with_rule(site, BUCKET, new, rule).await;
    join_all((0..KEYS).map(|number| write_key(sim, site, format!("siblings-{number}")))).await
}

async fn write_key(sim: &Simulation, site: &Site, key: String) -> SiblingKey {
    let (mut rng, mut kept, mut must_expire) = (sim.rng(), Vec::new(), true);
    sim.sleep_ms(rng.below(FAULTS_MS / 2)).await;
    for _ in 0..rng.between(2, 3) {
        let (is_kept, body, key) = (rng.per_mille(350), objects::draw_body(&mut rng, &key), key.clone());
        let line = format!("a sibling of {key} is put, kept: {is_kept}");
        let put = site.call(site.random_node(), move |backend| async move {
            let bucket = objects::bucket(&backend, BUCKET).await?;
            let tag = if is_kept { "keep" } else { "expire" };
            let headers = vec![(Tags::HEADER.to_owned(), tags(tag).encode())];
            // A put with an empty context replaces nothing.
            let options = WriteOptions {
                context: Some(Context::default()),
                ..WriteOptions::default()
            };
            objects::put(ObjectRef::new(&backend, &bucket, &key), body, headers, options).await
        });
        let dot = put.await.ok().and_then(Result::ok).map(|put| put.outcome.dot);
        sim.trace(format_args!("{line}, {dot:?}"));
        must_expire &= !is_kept && dot.is_some_and(|dot| dot.tick.millis() < unix_ms() + DAY_MS);
        if is_kept {
            kept.extend(dot);
        } else if dot.is_some() && !kept.is_empty() {
            sim.cover(SIBLING_KEPT);
        }
        sim.sleep_ms(rng.below(2 * DAY_MS)).await;
    }
    SiblingKey { key, kept, must_expire }
}

impl SiblingKey {
    /// The site must have settled, so that an ordinary read finds every sibling.
    pub(super) async fn check(&self, sim: &Simulation, site: &Site) {
        let read = || {
            let key = self.key.clone();
            site.retry("read the siblings", move |backend| async move {
                let bucket = objects::bucket(&backend, BUCKET).await?;
                let object = ObjectRef::new(&backend, &bucket, &key);
                object.record(None, WantedBodies::None).await.map(|got| got.record)
            })
        };
        let is_gone = || async { read().await.visible().is_none() };
        if self.must_expire && !sim.wait_until(EXPIRY_DAYS_MAX * DAY_MS, is_gone).await {
            sim.violation("DueExpires", format_args!("{} does not expire", self.key));
        }
        let record = read().await;
        if let Some(dot) = self.kept.iter().find(|dot| record.find(**dot).is_none()) {
            let what = format!("{} has lost the sibling {dot:?}, which no rule expires", self.key);
            sim.violation("ExpiresOnlyWhenDue", what);
        }
    }
}
