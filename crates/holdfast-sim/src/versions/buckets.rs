//! The buckets of a run with versions as clients know them, and the calls that create, change and delete them.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::registry::{RegistryEntry, bucket_id, bucket_row_key, system_settings};
use holdfast_core::types::bucket::{Bucket, BucketSettings, BucketState, Versioning};
use holdfast_core::types::ids::{BucketId, ObjectKey, RequestId, VersionId};
use holdfast_core::types::planted::Planted;
use holdfast_core::types::version::VersionRank;
use holdfast_core::wire::registry_change::{BucketDeletion, RegistryRow};
use holdfast_core::wire::request::{Answer, PutOutcome, Request};

use super::call::{AfterLook, Call, Task, truth};
use crate::clients::draw_bucket;
use crate::coverage::Situation;
use crate::factors::Feature;
use crate::monitor::Monitor;
use crate::plan::SeedPlan;
use crate::read_back::note_deleted_bucket;
use crate::rng::Rng;

/// Names that are prefixes of each other, two of them in a folder.
pub(super) const KEYS: [&str; 4] = ["a", "a\u{0}", "a/x", "a/y"];

/// A version that some client has seen.
#[derive(Clone)]
pub(super) struct SeenVersion {
    pub(super) id: VersionId,
    pub(super) request: RequestId,
    /// Empty for a marker.
    pub(super) etag: String,
}

pub(super) struct KnownBucket {
    pub(super) number: usize,
    /// The rows that clients have seen since it was created, oldest first.
    rows: Vec<Bucket>,
    /// Clients change its versioning.
    is_changing: bool,
    /// Clients empty, delete and create it again. Its reads are not checked.
    pub(super) is_doomed: bool,
    /// How often each key is drawn. Most buckets have one hot key.
    weights: [u64; KEYS.len()],
    /// For each key, the versions that no client has seen removed, roughly oldest first.
    pub(super) seen: BTreeMap<String, Vec<SeenVersion>>,
    /// The versions above which a job has begun to put a marker.
    pub(super) expired: BTreeSet<(String, VersionRank)>,
}

pub(super) struct Buckets {
    system: BucketSettings,
    planted: Option<Planted>,
    pub(super) all: Vec<KnownBucket>,
    weights: Vec<u64>,
    has_locks: bool,
    /// The deleted buckets, each with whether every member had synced its closing.
    pub(super) deleted: BTreeMap<BucketId, bool>,
}

impl KnownBucket {
    fn row(&self) -> &Bucket {
        self.rows.last().expect("a bucket begins with a row")
    }

    pub(super) fn name(&self) -> &str {
        &self.row().name
    }

    pub(super) fn settings(&self) -> BucketSettings {
        self.row().settings
    }

    /// The settings of a write, which may have begun long ago.
    pub(super) fn draw_settings(&self, rng: &mut Rng) -> BucketSettings {
        let age = if rng.per_mille(100) { rng.below(3) } else { 0 };
        self.rows[self.rows.len().saturating_sub(1 + age as usize)].settings
    }

    /// Whether every put without a condition makes a version, and needs no round.
    pub(super) const fn makes_only_plain_versions(&self) -> bool {
        !self.is_changing
    }

    /// Whether this is the bucket for locks, and it has null versions, but no locks yet (rule V8).
    pub(super) fn awaits_locking(&self) -> bool {
        self.name() == "locked" && self.settings().versioning != Versioning::Locked && self.seen.len() > 1
    }

    pub(super) fn key(&self, name: &str) -> ObjectKey {
        ObjectKey {
            bucket: self.settings().id,
            key: name.to_owned(),
        }
    }

    pub(super) fn draw_key(&self, rng: &mut Rng) -> ObjectKey {
        self.key(KEYS[if self.is_doomed { 0 } else { rng.weighted(&self.weights) }])
    }

    /// One of the versions of a key, mostly the newest.
    pub(super) fn draw_version(&self, rng: &mut Rng, key: &ObjectKey) -> Option<SeenVersion> {
        let seen = self.seen.get(&key.key).filter(|seen| !seen.is_empty())?;
        if rng.per_mille(600) {
            seen.last().cloned()
        } else {
            Some(rng.pick(seen).clone())
        }
    }

    pub(super) fn see(&mut self, key: &ObjectKey, version: SeenVersion) {
        if key.bucket == self.settings().id {
            let seen = self.seen.entry(key.key.clone()).or_default();
            seen.retain(|other| other.id != version.id);
            seen.push(version);
        }
    }

    fn learn(&mut self, row: Bucket) {
        let age = |row: &Bucket| (row.deletions, row.settings.version);
        if row.state != BucketState::Deleted && age(&row) > age(self.row()) {
            if row.settings.id != self.settings().id {
                self.rows.clear();
                self.seen.clear();
            }
            self.rows.push(row);
        }
    }
}

fn is_on_all(outcome: &PutOutcome) -> bool {
    outcome.written.len() == outcome.preference_list.len()
}

impl Buckets {
    pub(super) fn new(plan: &SeedPlan, planted: Option<Planted>, rng: &mut Rng) -> Self {
        use Versioning::{Enabled, Locked, Off, Suspended};
        let has_locks = plan.uses(Feature::Locks);
        let strongest = if has_locks { Locked } else { Enabled };
        // Each with the feature that it belongs to, and the greatest weight of its requests.
        let mut kinds = vec![
            ("versioned", Enabled, Feature::Versions, 30),
            ("locked", *rng.pick(&[Locked, Off, Off]), Feature::Locks, 30),
            (
                "changing",
                *rng.pick(&[Off, Off, Enabled, Suspended]),
                Feature::Versions,
                30,
            ),
            (
                "strict",
                *rng.pick(&[Off, Enabled, strongest, strongest]),
                Feature::Versions,
                20,
            ),
            ("doomed", *rng.pick(&[Enabled, strongest]), Feature::DeletedBuckets, 15),
        ];
        kinds.retain(|(_, _, feature, _)| plan.uses(*feature));
        let weights = kinds.iter().map(|(.., most)| rng.spread(2, *most)).collect();
        let n = plan.n_with_locks();
        let all = kinds.into_iter().enumerate().map(|(number, (name, versioning, ..))| {
            let (strict, is_doomed) = (name == "strict", name == "doomed");
            let mut row = draw_bucket(rng, name, n, !strict && !is_doomed);
            (row.settings.strict, row.settings.versioning) = (strict, versioning);
            KnownBucket {
                number,
                rows: vec![row],
                is_changing: strict || name == "changing" || name == "locked" && versioning == Off,
                is_doomed,
                weights: KEYS.map(|_| rng.spread(1, 30)),
                seen: BTreeMap::new(),
                expired: BTreeSet::new(),
            }
        });
        Self {
            system: system_settings(plan.members),
            planted,
            all: all.collect(),
            weights,
            has_locks,
            deleted: BTreeMap::new(),
        }
    }

    pub(super) fn draw(&self, rng: &mut Rng) -> usize {
        rng.weighted(&self.weights)
    }

    /// The buckets that no client deletes.
    pub(super) fn lasting(&self) -> impl Iterator<Item = &KnownBucket> {
        self.all.iter().filter(|bucket| !bucket.is_doomed)
    }

    pub(super) fn creations(&self) -> Vec<Call> {
        let create =
            |bucket: &KnownBucket| self.write_row(bucket.number, &RegistryRow::default(), bucket.row().clone());
        self.all.iter().map(create).collect()
    }

    fn write_row(&self, bucket: usize, read: &RegistryRow, row: Bucket) -> Call {
        let put = read.replace(self.system, &RegistryEntry::Bucket(row.clone()));
        Call::new(bucket, Request::Put(put), Task::WriteRow(Box::new(row)))
    }

    pub(super) fn look(&self, bucket: usize, then: AfterLook) -> Call {
        let get = RegistryRow::get(self.system, bucket_row_key(self.all[bucket].name()));
        Call::new(bucket, Request::Get(get), Task::Look(then))
    }

    pub(super) fn draw_change(&self, rng: &mut Rng, bucket: usize) -> Call {
        let known = &self.all[bucket];
        if known.is_doomed && rng.per_mille(700) {
            let deletion = Box::new(BucketDeletion::new(self.system, known.row().clone()).with_planted(self.planted));
            return Call::new(bucket, deletion.request(), Task::Delete(deletion, false));
        }
        let changes = known.awaits_locking() || known.is_changing && rng.per_mille(500);
        self.look(
            bucket,
            if changes {
                AfterLook::ChangeVersioning
            } else {
                AfterLook::Nothing
            },
        )
    }

    /// Returns the next call of the task.
    pub(super) fn answered(
        &mut self,
        rng: &mut Rng,
        call: Call,
        answer: Answer,
        now_us: u64,
        monitor: &mut Monitor,
    ) -> Option<Call> {
        match (call.task, answer) {
            (Task::Look(then), Answer::Got(got)) => {
                self.looked(rng, call.bucket, &RegistryRow::decode(&got).ok()?, then)
            }
            (Task::WriteRow(row), Answer::Put(outcome)) => {
                if row.versions.changed_in == row.settings.version && is_on_all(&outcome) {
                    monitor.coverage.note(Situation::VersioningChanged);
                    let changes = truth(monitor).changes.entry(row.settings.id).or_default();
                    changes.push((row.settings.version, now_us));
                }
                self.all[call.bucket].learn(*row);
                None
            }
            (Task::Delete(mut deletion, was_closed_by_all), answer) => {
                let by_all = if let Answer::Put(outcome) = &answer {
                    Some(is_on_all(outcome))
                } else {
                    None
                };
                let Some(result) = deletion.answered(answer) else {
                    let (what, by_all) = (deletion.request(), by_all.unwrap_or(was_closed_by_all));
                    return Some(Call::new(call.bucket, what, Task::Delete(deletion, by_all)));
                };
                if result.is_ok() && by_all.is_some() {
                    note_deleted_bucket(monitor, deletion.bucket().settings.id);
                    self.deleted.insert(deletion.bucket().settings.id, was_closed_by_all);
                }
                Some(self.look(call.bucket, AfterLook::Nothing))
            }
            _ => None,
        }
    }

    fn looked(&mut self, rng: &mut Rng, bucket: usize, read: &RegistryRow, then: AfterLook) -> Option<Call> {
        let Some(RegistryEntry::Bucket(mut row)) = read.entry().cloned() else {
            return None;
        };
        if row.state == BucketState::Deleted {
            (row.settings.id, row.settings.version) = (bucket_id(&row.name, row.deletions), 1);
            row.state = BucketState::Live;
            return Some(self.write_row(bucket, read, row));
        }
        self.all[bucket].learn(row.clone());
        match then {
            AfterLook::Nothing => None,
            AfterLook::Commit(call) => Some(call.with_settings(self.all[bucket].settings())),
            AfterLook::ChangeVersioning => {
                let is_urgent = self.all[bucket].awaits_locking();
                row.settings.versioning = match row.settings.versioning {
                    Versioning::Locked => return None,
                    Versioning::Enabled if self.has_locks && (is_urgent || rng.per_mille(600)) => Versioning::Locked,
                    Versioning::Enabled => Versioning::Suspended,
                    Versioning::Off | Versioning::Suspended => Versioning::Enabled,
                };
                row.settings.version += 1;
                row.versions.changed_in = row.settings.version;
                Some(self.write_row(bucket, read, row))
            }
        }
    }
}
