//! Clients move objects back and forth between a few keys, often at the same time (rule J4).
//!
//! A failed move may leave the object under both keys, but must never lose it. So at the end, each group of keys must
//! still hold every body that was put into it. A group whose moves overwrite their targets has only one body.

use bytes::Bytes;
use futures_util::future::{join, join_all};
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::planted::Planted;
use holdfast_objects::backend::records::WriteOptions;
use holdfast_objects::operations::{self, MoveError, ObjectMove, ObjectRef};

use crate::objects;
use crate::simulation::Simulation;
use crate::site::{Site, SiteOptions};

const MOVED: &str = "an object is moved";
const TARGET_EXISTS: &str = "the target exists";
const SOURCE_CHANGED: &str = "the source changes during a move";
const HALF_DONE: &str = "a move fails between copy and deletion";

pub const CASES: &[&str] = &[MOVED, TARGET_EXISTS, SOURCE_CHANGED, HALF_DONE];
pub const PLANTED: &[(Planted, u64)] = &[(Planted::MoveDeletesByEtag, 1), (Planted::MoveCopiesWithoutRound, 3)];

const BUCKETS: [&str; 2] = ["left", "right"];
const GROUPS: usize = 5;
const FAULTS_MS: u64 = 30_000;

struct KeyGroup {
    sim: Simulation,
    site: Site,
    /// Pairs of bucket and key.
    places: Vec<(&'static str, String)>,
    bodies: Vec<Bytes>,
    replaces: bool,
}

pub async fn run(sim: Simulation) {
    let site = Site::start(&sim, SiteOptions::named("site")).await;
    // A deletion can hide a concurrent copy only in a bucket without versions.
    let has_no_versions = sim.rng().per_mille(400);
    for name in BUCKETS {
        let mut new = objects::draw_bucket(&mut sim.rng());
        if has_no_versions {
            new.versioning = Versioning::Off;
        }
        sim.trace(format_args!("{name}: {new:?}"));
        site.retry("create a bucket", move |backend| async move {
            backend.client_for(objects::operator()).create_bucket(name, new).await
        })
        .await;
    }
    let groups: Vec<KeyGroup> = (0..GROUPS).map(|number| KeyGroup::draw(&sim, &site, number)).collect();
    join_all(groups.iter().map(KeyGroup::fill)).await;
    site.begin_faults();
    if sim.rng().per_mille(300) {
        site.stall_deletions();
    }
    join(
        join_all(groups.iter().map(KeyGroup::keep_moving)),
        site.heal_after(FAULTS_MS),
    )
    .await;
    join_all(groups.iter().map(KeyGroup::check)).await;
}

impl KeyGroup {
    fn draw(sim: &Simulation, site: &Site, number: usize) -> Self {
        let mut rng = sim.rng();
        let replaces = rng.per_mille(500);
        let bodies = if replaces { 1 } else { rng.between(1, 2) };
        let places = bodies + rng.between(1, 2);
        Self {
            sim: sim.clone(),
            site: site.clone(),
            places: (0..places)
                .map(|at| (*rng.pick(&BUCKETS), format!("g{number}/{at}")))
                .collect(),
            bodies: (0..bodies)
                .map(|at| objects::draw_body(&mut rng, &format!("{number}.{at}")))
                .collect(),
            replaces,
        }
    }

    async fn fill(&self) {
        for ((name, key), body) in self.places.clone().into_iter().zip(self.bodies.clone()) {
            let put = self.site.retry("put an object", move |backend| async move {
                let bucket = objects::bucket(&backend, name).await?;
                objects::put(
                    ObjectRef::new(&backend, &bucket, &key),
                    body,
                    Vec::new(),
                    WriteOptions::default(),
                )
                .await
            });
            put.await;
        }
    }

    async fn keep_moving(&self) {
        let (mut rng, count) = (self.sim.rng(), self.places.len() as u64);
        while !self.site.is_healed() {
            let mut moves = Vec::new();
            for _ in 0..rng.between(1, 4) {
                let from = rng.below(count);
                let to = (from + rng.between(1, count - 1)) % count;
                moves.push(self.move_after(rng.spread(1, 100), from as usize, to as usize));
            }
            join_all(moves).await;
            self.sim.sleep_ms(rng.below(4_000)).await;
        }
    }

    async fn move_after(&self, delay_ms: u64, from: usize, to: usize) {
        self.sim.sleep_ms(delay_ms).await;
        let ((bucket, key), (to_bucket, to_key)) = (self.places[from].clone(), self.places[to].clone());
        let (node, replaces) = (self.site.random_node(), self.replaces);
        let what = format!("n{node} moves {bucket}/{key} to {to_bucket}/{to_key}");
        self.sim.trace(&what);
        let moving = self.site.call(node, |backend| async move {
            let wanted = ObjectMove {
                bucket,
                key: &key,
                to_bucket,
                to_key: &to_key,
                replaces,
            };
            operations::move_object(&backend, &objects::root(), wanted).await
        });
        let answer = moving.await;
        self.sim.trace(format_args!("{what}: {answer:?}"));
        match answer {
            Ok(Ok(())) => self.sim.cover(MOVED),
            Ok(Err(MoveError::TargetExists)) => self.sim.cover(TARGET_EXISTS),
            Ok(Err(MoveError::SourceChanged)) => self.sim.cover(SOURCE_CHANGED),
            Ok(Err(MoveError::NotDeleted(_))) => self.sim.cover(HALF_DONE),
            Ok(Err(MoveError::NotCopied(_))) | Err(_) => {}
        }
    }

    async fn check(&self) {
        let mut shown = Vec::new();
        for (name, key) in self.places.clone() {
            let read = self.site.retry("read an object", move |backend| async move {
                let bucket = objects::bucket(&backend, name).await?;
                objects::read(ObjectRef::new(&backend, &bucket, &key)).await
            });
            shown.extend(read.await.map(|found| found.body));
        }
        if let Some(lost) = self.bodies.iter().position(|body| !shown.contains(body)) {
            let what = format!(
                "body {lost} is lost: none of {:?} has it (moves overwrite: {})",
                self.places, self.replaces
            );
            self.sim.violation("MovedKept", what);
        }
    }
}
