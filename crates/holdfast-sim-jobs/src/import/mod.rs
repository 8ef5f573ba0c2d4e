//! Imports two buckets from the foreign store, while both sides change and faults strike the nodes, the link and the source.
//!
//! **Weak**: the only locks are legal holds, and the source never reuses a version id other than `null`.

mod bucket_import;
mod bursts;
mod clients;
mod filler;
mod history;
mod operator;
mod oracle;
mod source;
mod stray_copy;

use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::ids::BucketId;
use holdfast_core::types::import::IMPORT_BOUNDARY;
use holdfast_core::types::place::Place;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::format::record::decode_row;
use holdfast_core::wire::request::WantedBodies;
use holdfast_objects::error::BackendResult;
use holdfast_objects::features::remotes;
use holdfast_objects::operations::ObjectRef;
use holdfast_sim::observation::RowChange;
use parking_lot::Mutex;

use crate::foreign_store::{ForeignStore, ForeignVersion, STALL_MS_MAX};
use crate::objects::{bucket, operator, read};
use crate::simulation::Simulation;
use crate::site::{Site, SiteOptions, WriteStalls};
use crate::wan::WanLink;
use bucket_import::{ADDED_LATE, BucketImport, KEYS};
use bursts::BurstyLink;
use filler::PAGE_FILLED;
use history::local_id;
use operator::{ORDERED_DURING_PASS, REMOTE};
use oracle::{Stage, require};
use source::{LONG_STALLS_MS, SourceWriter};

pub const CASES: &[&str] = &[
    "put",
    "put if absent",
    "deleted",
    "removed a version",
    "tagged",
    "changed a legal hold",
    "set a legal hold on a null version",
    "listed during the import",
    "injected a copy into one home",
    "excluded a locked key",
    "collected a tombstone",
    "finished before the nodes had settled",
    "compared a copy with the source",
    ORDERED_DURING_PASS,
    PAGE_FILLED,
];

pub const PLANTED: &[(Planted, u64)] = &[
    (Planted::CopyAtPresentTime, 0),
    (Planted::CopyAtSourceTime, 0),
    (Planted::ImportedSiblingKept, 1),
    (Planted::ClientDeletionCollected, 4),
    (Planted::RemovalUnmarked, 4),
    (Planted::ImportNotFenced, 1),
    (Planted::HintTakesCopy, 0),
    (Planted::LastPassAsksQuorum, 6),
    (Planted::CopyGetsNewId, 0),
    (Planted::CopyBelieved, 0),
    (Planted::RemovalUntold, 0),
    (Planted::RemovalBeforeCopy, 0),
    (Planted::ListingBelieved, 4),
    (Planted::CopyReplacesLockedNull, 4),
    (Planted::ChangedAttributesSkipped, 11),
];

/// An import must be finished this long after the last fault.
const CUT_OVER_MS_MAX: u64 = 240_000;
/// Some imports stay open without writes for this long, so that garbage collection reaches the clients' tombstones.
const TOMBSTONE_LIFE_MS: u64 = 40_000;

pub async fn run(sim: Simulation) {
    let (mut rng, store) = (sim.rng(), ForeignStore::new(sim.rng()));
    let link = WanLink::new(rng.next_u64(), store.clone());
    // Some races occur only in a healthy cluster. Reads contact all
    // homes after an outage, and faults delay the cut-over until every stalled write has arrived.
    let only_stalls = sim.options.seed % 3 == 1;
    // Any outage postpones garbage collection, so that needs a healthy cluster too.
    let outlasts_tombstones = sim.options.seed % 6 == 4;
    let bursty = BurstyLink::start(sim.clone(), link.clone());
    let options = SiteOptions {
        transport: if only_stalls { Some(store.clone()) } else { Some(bursty) },
        collects_garbage: outlasts_tombstones,
        ..SiteOptions::named("cluster")
    };
    let site = Site::start(&sim, options).await;
    site.retry("set the remote", |backend| async move {
        remotes::set(&backend, operator(), REMOTE, ForeignStore::remote()).await
    })
    .await;
    site.take_row_changes();

    let kinds = [
        *rng.pick(&[
            ("plain", Versioning::Off),
            ("suspended", Versioning::Suspended),
            ("versioned", Versioning::Enabled),
        ]),
        ("locked", Versioning::Locked),
    ];
    let imports = Arc::new(kinds.map(|(name, versioning)| BucketImport {
        sim: sim.clone(),
        site: site.clone(),
        store: Arc::clone(&store),
        name,
        versioning,
        keys: Mutex::default(),
        stage: Mutex::new(Stage::Running),
    }));
    let changes_ms = rng.between(8_000, 35_000);
    let (mut tasks, mut ids) = (Vec::<BoxFuture<'_, ()>>::new(), Vec::new());
    for import in imports.iter() {
        let source = SourceWriter::fill(import);
        ids.push(import.start_import().await);
        // The filler would slow down anti-entropy, so only some seeds without outages have it.
        if sim.options.seed % 12 == 7 && import.versioning == Versioning::Locked {
            import.fill_first_page().await;
        }
        let (idle_ms, writes_until_us) = if outlasts_tombstones && import.versioning != Versioning::Locked {
            (TOMBSTONE_LIFE_MS, sim.now_us() + changes_ms * 1_000)
        } else {
            (0, u64::MAX)
        };
        tasks.push(Box::pin(import.migrate(source, changes_ms, idle_ms)));
        tasks.push(Box::pin(import.keep_reading()));
        for key in KEYS {
            tasks.push(Box::pin(import.keep_writing(key, writes_until_us)));
        }
    }
    tokio::spawn(watch_rows(Arc::clone(&imports), ids));
    tasks.push(Box::pin(stall_writes(&sim, &site, changes_ms, only_stalls)));
    store.set_faulty(!only_stalls);
    link.set_faulty(rng.per_mille(300));
    tasks.push(Box::pin(async {
        let are_finished = || ready(imports.iter().all(|import| import.stage() == Stage::Finished));
        // A verification starts only while all nodes are up, so some runs postpone the faults until it is under way.
        sim.sleep_ms(*rng.pick(&[0, 0, changes_ms / 2, changes_ms])).await;
        if !only_stalls {
            site.begin_faults();
            site.heal_after(rng.between(5_000, 30_000)).await;
            if imports.iter().any(|import| import.stage() == Stage::Finished) {
                sim.cover("finished before the nodes had settled");
            }
        }
        sim.wait_until(15_000, are_finished).await;
        store.set_faulty(false);
        link.set_faulty(false);
        if !sim.wait_until(CUT_OVER_MS_MAX, are_finished).await {
            sim.violation("Responsive", "an import cannot be finished");
        }
    }));
    join_all(tasks).await;
    sim.sleep_ms(STALL_MS_MAX).await;
    for import in imports.iter() {
        import.check_finished().await;
    }
}

/// Long stalls start shortly before the cut-over, so that stalled copies arrive after the import has finished.
async fn stall_writes(sim: &Simulation, site: &Site, changes_ms: u64, stalls_all: bool) {
    let mut rng = sim.rng();
    let (short, long) = if stalls_all {
        (1_000, 400)
    } else {
        (*rng.pick(&[0, 200]), *rng.pick(&[0, 400]))
    };
    for (long, lasts_ms) in [(0, changes_ms - LONG_STALLS_MS), (long, LONG_STALLS_MS)] {
        site.stall_writes(WriteStalls { short, long });
        sim.sleep_ms(lasts_ms).await;
    }
    site.stall_writes(WriteStalls::default());
}

async fn watch_rows(imports: Arc<[BucketImport; 2]>, ids: Vec<BucketId>) {
    let BucketImport { sim, site, .. } = &imports[0];
    loop {
        let stages = [imports[0].stage(), imports[1].stage()];
        sim.sleep_ms(200).await;
        for change in site.take_row_changes() {
            if let Some((place, _)) = Place::parse(&change.key)
                && let Some(index) = ids.iter().position(|id| *id == place.bucket)
                && KEYS.contains(&place.key.as_str())
            {
                imports[index].check_row(&place.key, &change, stages[index]);
            }
        }
    }
}

impl BucketImport {
    /// Changes the source for `changes_ms`, and cuts over `idle_ms` later. The operator may also verify prematurely.
    async fn migrate(&self, mut source: SourceWriter<'_>, changes_ms: u64, idle_ms: u64) {
        let mut rng = self.sim.rng();
        tokio::join!(source.write_until(self.sim.now_us() + changes_ms * 1_000), async {
            for _ in 0..rng.below(3) {
                self.sim.sleep_ms(rng.below(changes_ms / 2)).await;
                self.order_verification().await;
            }
        });
        self.sim.sleep_ms(idle_ms).await;
        self.cut_over(source).await;
    }

    /// Checks a row that a node has written or erased. `stage` was sampled before the change.
    fn check_row(&self, key: &str, change: &RowChange, stage: Stage) {
        match [&change.before, &change.after].map(|row| Some(decode_row(row.as_ref()?).ok()?.1)) {
            [_, Some(after)] => self.check(key, |history| {
                history.check_record(&after, change.space == Space::Hints, stage)
            }),
            [Some(erased), None] if change.space == Space::Rows && erased.is_tombstone() => {
                self.sim.cover("collected a tombstone");
                let may_be_collected = erased.tick_max() < IMPORT_BOUNDARY || self.stage() > Stage::Running;
                self.check(key, |_| {
                    require(may_be_collected, "DeletionsStay", || {
                        format!("a client's tombstone is collected: {erased:?}")
                    })
                });
            }
            _ => {}
        }
    }

    /// Compares the whole bucket with its source and with what clients have written.
    async fn check_finished(&self) {
        for write in self.keys.lock().values_mut().flat_map(|history| &mut history.writes) {
            write.visible_us = write.is_acknowledged.then_some(0);
        }
        let listed = self.list().await;
        let mut is_answered = listed.is_some();
        if self.history(ADDED_LATE, |history| !history.source.is_empty()) {
            is_answered &= self.read(ADDED_LATE).await;
        }
        for key in KEYS {
            is_answered &= self.read(key).await;
            let ids = self.history(key, |history| {
                BTreeSet::from_iter(history.ever_at_source().map(local_id))
            });
            for version in ids {
                is_answered &= self.check_hold(key, version).await;
            }
            for original in self.history(key, |history| history.at_source().to_vec()) {
                if listed
                    .iter()
                    .flatten()
                    .any(|own| !own.is_marker && own.etag == original.etag)
                {
                    self.check_copy(key, &original).await;
                }
            }
        }
        self.check("", |_| {
            require(is_answered, "Responsive", || {
                "a read failed after the import had finished".into()
            })
        });
        self.check_stray_copy().await;
    }

    async fn check_copy(&self, key: &'static str, original: &ForeignVersion) {
        let (name, version) = (self.name, local_id(original));
        let copy = self.site.retry("read a copy", move |backend| async move {
            let bucket = bucket(&backend, name).await?;
            let object = ObjectRef::new(&backend, &bucket, key).at(Some(version));
            let lock = object.get(WantedBodies::None).await?.sibling.content.lock();
            BackendResult::Ok((read(object).await?, lock))
        });
        let (copy, lock) = copy.await;
        self.sim.cover("compared a copy with the source");
        self.check(key, |history| match copy.filter(|copy| copy.body == original.body) {
            None => Err(("ImportComplete", format!("version {} has the wrong body", original.id))),
            Some(copy) => history.check_amended(&self.sim, original, copy.tags, lock.legal_hold == Some(true)),
        });
    }
}
