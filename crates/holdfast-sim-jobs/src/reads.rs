//! Checks read-after-write consistency for conditional puts and multipart uploads (rules Q3, Q6, H4). Only homes vote
//! on these writes, so no sloppy quorum acknowledges them.
//!
//! Each key has one writer, so its values are totally ordered. A get or a listing must fail, or return at least the
//! last value that was acknowledged before it began. The exceptions in `docs/use/consistency.md` depend on what the
//! disks hold, so `holdfast-sim` decides whether one applies.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{join, join_all};
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::ids::{NodeId, UploadId};
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::PutOutcome;
use holdfast_objects::backend::Backend;
use holdfast_objects::backend::records::WriteOptions;
use holdfast_objects::error::BackendResult;
use holdfast_objects::operations::{ObjectRef, stored_keys};
use holdfast_objects::storage::listing::visible_in;
use holdfast_s3::model::multipart::CompletedPart;
use parking_lot::Mutex;

use crate::objects::{self, ROOT_KEY_ID};
use crate::simulation::Simulation;
use crate::site::{Site, SiteOptions};

const CREATED: &str = "a put with If-None-Match is acknowledged";
const REPLACED: &str = "a put with If-Match is acknowledged";
const COMPLETED: &str = "an upload is completed";
const REFUSED: &str = "a read is refused";
const BY_ONE_HOME: &str = "a read is current although two homes are down";
const EXCUSED: &str = "exemption: a stale read falls under a documented exception";

pub const CASES: &[&str] = &[CREATED, REPLACED, COMPLETED, REFUSED, BY_ONE_HOME];
pub const PLANTED: &[(Planted, u64)] = &[(Planted::AnyQuorumAnswers, 14)];

const BUCKET: &str = "reads";
const FAULTS_MS: u64 = 45_000;
/// Readers pick among this many of the newest keys, whose copies are the most likely to differ.
const RECENT_KEYS: u64 = 16;

#[derive(Clone)]
struct Value {
    body: Bytes,
    /// `None` while the write is in flight, or if its outcome is unknown.
    ack: Option<Ack>,
}

#[derive(Clone)]
struct Ack {
    at_us: u64,
    etag: String,
    homes: Vec<NodeId>,
}

#[derive(Clone, Copy)]
struct ReadStart {
    at_us: u64,
    excused_reads: u64,
}

struct Clients {
    sim: Simulation,
    site: Site,
    /// The values of each key, oldest first. A key's name is its index.
    keys: Mutex<Vec<Vec<Value>>>,
}

pub async fn run(sim: Simulation) {
    let site = Site::start(&sim, SiteOptions::named("site")).await;
    let new = objects::draw_bucket(&mut sim.rng());
    sim.trace(format_args!("{new:?}"));
    site.retry("create the bucket", |backend| async move {
        backend.client_for(objects::operator()).create_bucket(BUCKET, new).await
    })
    .await;
    site.enable_read_checker();
    if sim.rng().per_mille(250) {
        tokio::spawn(site.clone().rolling_outage());
    } else {
        site.begin_faults();
    }
    let clients = &Clients {
        sim,
        site,
        keys: Mutex::default(),
    };
    let work = join_all((0..3).map(|_| join(clients.write_keys(), clients.read_keys())));
    join(work, clients.site.heal_after(FAULTS_MS)).await;
    if !clients.sim.wait_until(30_000, || clients.list()).await {
        clients
            .sim
            .violation("Responsive", "listings fail after the faults have ended");
    }
}

async fn write(
    backend: Arc<Backend>,
    key: String,
    body: Bytes,
    condition: Option<Box<WriteCondition>>,
    is_upload: bool,
) -> BackendResult<PutOutcome> {
    let bucket = objects::bucket(&backend, BUCKET).await?;
    let object = ObjectRef::new(&backend, &bucket, &key);
    if !is_upload {
        let options = WriteOptions {
            condition,
            ..WriteOptions::default()
        };
        return Ok(objects::put(object, body, Vec::new(), options).await?.outcome);
    }
    let upload = object.create_upload(ROOT_KEY_ID.to_owned(), Vec::new(), None).await?;
    let etag = object.put_part(upload, 1, objects::incoming(body)).await?.etag;
    let part = CompletedPart {
        number: 1,
        etag,
        checksums: Vec::new(),
    };
    object.join_parts(UploadId(upload.id), &[part], condition).await
}

impl Clients {
    /// Writes each key up to three times. A key is abandoned after a failed write, because its ETag is then unknown.
    async fn write_keys(&self) {
        let (sim, mut rng) = (&self.sim, self.sim.rng());
        while !self.site.is_healed() {
            let (key, mut etag) = (self.keys.lock().len(), None);
            self.keys.lock().push(Vec::new());
            for number in 0..rng.between(1, 3) as usize {
                sim.sleep_ms(rng.below(2_500)).await;
                let (body, is_upload) = (
                    objects::draw_body(&mut rng, &format!("{key}.{number}")),
                    rng.per_mille(300),
                );
                let condition = etag
                    .take()
                    .map_or_else(WriteCondition::absent, WriteCondition::matching);
                let condition = (!is_upload || rng.per_mille(300)).then(|| Box::new(condition));
                self.keys.lock()[key].push(Value {
                    body: body.clone(),
                    ack: None,
                });
                let node = self.site.random_node();
                let request = |backend| write(backend, key.to_string(), body, condition, is_upload);
                let answer = self.site.call(node, request).await;
                let Ok(Ok(outcome)) = answer else {
                    sim.trace(format_args!(
                        "n{node} fails to write value {number} of key {key}: {answer:?}"
                    ));
                    break;
                };
                sim.trace(format_args!(
                    "n{node} writes value {number} of key {key}, with {:?} down",
                    outcome.down
                ));
                sim.cover(if is_upload {
                    COMPLETED
                } else if number == 0 {
                    CREATED
                } else {
                    REPLACED
                });
                etag = Some(outcome.etag.clone());
                self.keys.lock()[key][number].ack = Some(Ack {
                    at_us: sim.now_us(),
                    etag: outcome.etag,
                    homes: outcome.preference_list,
                });
            }
        }
    }

    async fn read_keys(&self) {
        let mut rng = self.sim.rng();
        while !self.site.is_healed() {
            self.sim.sleep_ms(rng.below(1_200)).await;
            let count = self.keys.lock().len() as u64;
            let is_answered = if rng.per_mille(120) {
                self.list().await
            } else {
                self.get((count - 1 - rng.below(count.min(RECENT_KEYS))) as usize).await
            };
            if !is_answered {
                self.sim.cover(REFUSED);
            }
        }
    }

    fn start_read(&self) -> ReadStart {
        ReadStart {
            at_us: self.sim.now_us(),
            excused_reads: self.site.excused_reads(),
        }
    }

    async fn get(&self, key: usize) -> bool {
        let (node, start) = (self.site.random_node(), self.start_read());
        let answer = self.site.call(node, |backend| async move {
            let bucket = objects::bucket(&backend, BUCKET).await?;
            objects::read(ObjectRef::new(&backend, &bucket, &key.to_string())).await
        });
        let Ok(Ok(found)) = answer.await else { return false };
        let shown = found.map(|found| self.keys.lock()[key].iter().position(|value| value.body == found.body));
        if shown == Some(None) {
            self.sim.violation(
                "BytesMatch",
                format_args!("key {key} returned a body that was never written"),
            );
        }
        self.check_freshness(&format!("a get through n{node}"), key, shown.flatten(), start);
        true
    }

    async fn list(&self) -> bool {
        let (node, start) = (self.site.random_node(), self.start_read());
        let answer = self.site.call(node, |backend| async move {
            let bucket = objects::bucket(&backend, BUCKET).await?;
            stored_keys(&backend, &bucket, "", "").await
        });
        let Ok(Ok(page)) = answer.await else { return false };
        let mut shown = vec![None; self.keys.lock().len()];
        for listed in visible_in(&page) {
            let key: usize = listed.key.parse().expect("keys are numbers");
            let fits = |value: &Value| value.ack.as_ref().is_none_or(|ack| ack.etag == listed.content.etag);
            shown[key] = self.keys.lock()[key].iter().position(fits);
        }
        for (key, shown) in shown.into_iter().enumerate() {
            if page.next.as_ref().is_none_or(|last| key.to_string() <= *last) {
                self.check_freshness(&format!("a listing through n{node}"), key, shown, start);
            }
        }
        true
    }

    /// Reports a stale read. `shown` is the index of the value that the read has just returned.
    fn check_freshness(&self, read: &str, key: usize, shown: Option<usize>, start: ReadStart) {
        let keys = self.keys.lock();
        let mut acks = keys[key]
            .iter()
            .enumerate()
            .filter_map(|(number, value)| Some((number, value.ack.as_ref()?)));
        let Some((expected, ack)) = acks.rfind(|(_, ack)| ack.at_us < start.at_us) else {
            return;
        };
        let was_down = |home: &&NodeId| {
            self.site
                .outages_us(**home)
                .iter()
                .any(|outage| outage.end > start.at_us)
        };
        let homes_down = ack.homes.iter().filter(was_down).count();
        if shown >= Some(expected) {
            if homes_down > 1 {
                self.sim.cover(BY_ONE_HOME);
            }
            return;
        }
        if self.site.excused_reads() > start.excused_reads {
            return self.sim.cover(EXCUSED);
        }
        let what = format!(
            "{read} shows value {shown:?} of key {key}, but value {expected} was acknowledged at {} ms",
            ack.at_us / 1_000,
        );
        self.sim.violation("ReadsCurrent", what);
    }
}
