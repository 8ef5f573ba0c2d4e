//! The buckets and keys that clients use, and what clients remember of them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use holdfast_core::registry::{bucket_id, system_settings};
use holdfast_core::types::bucket::{BucketSettings, Versioning};
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::{BucketId, ObjectKey, SYSTEM_BUCKET};
use holdfast_core::types::place::Place;
use holdfast_core::wire::request::{Answer, Put, PutValue, Request};

use super::operation::PlannedRequest;
use super::{TaskContext, fresh_request};
use crate::plan::{BucketPlan, ContextStyle, SeedPlan};
use crate::rng::Rng;
use crate::truth::{ClientContext, KeyIx, Truth, WriteIx, WrittenObject, copies_of};

/// Contexts of a key that clients remember.
const KNOWN_MAX: usize = 6;

#[derive(Clone, Debug)]
pub struct TestBucket {
    pub name: String,
    pub settings: BucketSettings,
    pub keys: Vec<String>,
    pub style: ContextStyle,
    /// Whether it is the registry.
    pub is_system: bool,
}

/// All buckets of a run.
#[derive(Clone, Debug)]
pub struct TestBuckets {
    buckets: Vec<TestBucket>,
    pub(crate) system: TestBucket,
}

/// What clients have seen.
#[derive(Debug, Default)]
pub struct ClientMemory {
    /// The completions that were acknowledged, oldest first.
    pub(super) completions: Vec<(WriteIx, Request)>,
    known: BTreeMap<KeyIx, VecDeque<ClientContext>>,
    /// Buckets that were created.
    pub(crate) made: BTreeSet<String>,
}

impl ClientMemory {
    /// Remembers the contexts in a reply.
    pub(super) fn learn(&mut self, truth: &Truth, ask: &PlannedRequest, answer: &Answer) {
        match (answer, &ask.what) {
            (Answer::Got(got), Request::Get(get)) => {
                if let Some(key) = truth.key_of_name(get.key.bucket, &get.key.key) {
                    let context = got.record.context().clone();
                    let seen = truth.seen_in(key, &got.record);
                    self.remember(key, ClientContext { context, seen });
                }
            }
            (Answer::Put(outcome), _) => {
                let Some((write, _)) = ask.write else { return };
                if outcome.siblings > 1 && truth.write(write).known.is_none() {
                    // The client has not seen the siblings that its blind write left, and the reply
                    // does not name them.
                    return;
                }
                let key = truth.write(write).key;
                let of = truth.of(key);
                if let Some(dot) = of.by_dot.get(&outcome.dot) {
                    let mut seen = of.dots[dot.0].past.clone();
                    // With siblings, the reply contains only the context that the client sent.
                    if outcome.context.covers(outcome.dot) {
                        seen.insert(dot.0);
                    }
                    let context = outcome.context.clone();
                    self.remember(key, ClientContext { context, seen });
                }
            }
            _ => {}
        }
    }

    fn remember(&mut self, key: KeyIx, known: ClientContext) {
        let of = self.known.entry(key).or_default();
        of.push_back(known);
        if of.len() > KNOWN_MAX {
            of.pop_front();
        }
    }

    /// The latest context that a client saw of a key, or with `stale` any that it remembers.
    pub(crate) fn recall(&self, key: KeyIx, rng: &mut Rng, stale: bool) -> Option<ClientContext> {
        let of = self.known.get(&key)?;
        if stale {
            of.get(rng.below(of.len() as u64) as usize).cloned()
        } else {
            of.back().cloned()
        }
    }
}

impl TestBuckets {
    pub(super) fn new(plan: &SeedPlan, rng: &mut Rng) -> Self {
        let target = |bucket: &BucketPlan| TestBucket {
            name: bucket.name.clone(),
            settings: BucketSettings {
                id: bucket_id(&bucket.name, 0),
                version: 1,
                shards: bucket.shards,
                n: bucket.n,
                r: bucket.r,
                w: bucket.w,
                sloppy: bucket.sloppy,
                strict: false,
                versioning: Versioning::Off,
                import: Default::default(),
            },
            keys: bucket.keys.clone(),
            style: bucket.style,
            is_system: false,
        };
        let access_keys = (0..rng.between(1, 3)).map(|number| format!("k/key-{number}"));
        let system = TestBucket {
            name: "system".to_owned(),
            settings: system_settings(plan.members),
            keys: access_keys.collect(),
            style: ContextStyle::Mixed,
            is_system: true,
        };
        Self {
            buckets: plan.buckets.iter().map(target).collect(),
            system,
        }
    }

    pub(super) fn buckets(&self) -> &[TestBucket] {
        &self.buckets
    }

    pub(super) fn targets(&self) -> impl Iterator<Item = &TestBucket> {
        self.buckets.iter().chain([&self.system])
    }

    pub(super) fn next_bucket_to_make(&self, memory: &ClientMemory) -> Option<TestBucket> {
        self.buckets
            .iter()
            .find(|target| !memory.made.contains(&target.name))
            .cloned()
    }
}

impl TaskContext<'_> {
    /// Adds a key to the true history, unless it is known.
    pub(crate) fn key(&mut self, target: &TestBucket, name: &str) -> KeyIx {
        let layout = &self.world.layout;
        let place = Place::of(&target.settings, name, layout.partition_bits());
        let homes = layout.homes(place.partition, copies_of(&target.settings)).collect();
        self.monitor.truth.key(place, target.settings, homes)
    }

    /// Begins a write in the true history.
    pub(crate) fn put(
        &mut self,
        target: &TestBucket,
        key: KeyIx,
        expected: WrittenObject,
        known: Option<ClientContext>,
        body: Option<StoredBody>,
    ) -> PlannedRequest {
        let value = match body {
            None => PutValue::Deletion,
            Some(body) => PutValue::Object {
                etag: expected.etag.clone(),
                headers: expected.headers.clone(),
                body,
            },
        };
        let w = self.rng.per_mille(60).then_some(target.settings.n);
        let put = Put {
            settings: target.settings,
            key: ObjectKey {
                bucket: target.settings.id,
                key: self.monitor.truth.of(key).place.key.clone(),
            },
            context: known.as_ref().map(|known| known.context.clone()),
            value,
            w,
            wait_all: self.rng.per_mille(60),
            condition: None,
        };
        let request = fresh_request(self.rng);
        let now_us = self.world.now_us;
        let write = self.monitor.truth.begin_write(now_us, request, key, expected, known);
        PlannedRequest {
            what: Request::Put(put),
            request,
            write: Some((write, w.unwrap_or(target.settings.w))),
            deadline_ms: self.rng.spread(800, 5_000) as u32,
            bytes: None,
        }
    }
}

pub(crate) const fn is_system(bucket: BucketId) -> bool {
    bucket.0 == SYSTEM_BUCKET.0
}
