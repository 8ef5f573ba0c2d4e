//! One bucket name that clients create, fill, empty and delete at the same time (rules B3, B5).
//!
//! *Each bucket has one creator, and no acknowledged object is in a deleted bucket*, unless a member
//! was away when the bucket was closed. Such an object must be counted as an orphan.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::registry::{RegistryEntry, bucket_id, bucket_row_key, system_settings};
use holdfast_core::types::bucket::{
    Bucket, BucketAccess, BucketSettings, BucketState, BucketVersions, Conflict, Versioning,
};
use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::registry_change::{BucketDeletion, RegistryRow};
use holdfast_core::wire::request::{Answer, Request};

use crate::checkers::rounds::linearizable::Expectation;
use crate::checkers::rounds::races;
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::read_back::note_deleted_bucket;
use crate::rng::Rng;
use crate::rounds::clients::Purpose;
use crate::rounds::key_races::{get, write};
use crate::world::World;

const NAME: &str = "raced";

pub(super) enum BucketTask {
    /// Reads the bucket's row, and creates the bucket if there is none.
    Look,
    Create(Bucket),
    /// With whether every member had synced the closing.
    Delete(Box<BucketDeletion>, bool),
    Put(u64),
    /// Reads an object for the sake of its chunk.
    Get,
    Remove(u64),
}

pub(super) struct BucketRaces {
    system: BucketSettings,
    n: u8,
    /// The bucket as some client has seen it last.
    seen: Option<Bucket>,
    created: BTreeSet<BucketId>,
    /// With whether every member had synced the closing.
    deleted: BTreeMap<BucketId, bool>,
    /// Objects that may exist, by their numbers.
    objects: BTreeMap<u64, RacedObject>,
    last_object: u64,
}

struct RacedObject {
    bucket: BucketId,
    is_acked: bool,
    /// A client has begun to delete it.
    is_doomed: bool,
}

fn bucket(name: &str, settings: BucketSettings, deletions: u32) -> Bucket {
    Bucket {
        name: name.to_owned(),
        settings,
        owner: "somebody".to_owned(),
        created_ms: 1,
        conflict: Conflict::Newest,
        state: BucketState::Live,
        deletions,
        access: BucketAccess::default(),
        versions: BucketVersions::default(),
    }
}

impl BucketRaces {
    pub(super) const fn new(members: usize, n: u8) -> Self {
        Self {
            n,
            system: system_settings(members),
            seen: None,
            created: BTreeSet::new(),
            deleted: BTreeMap::new(),
            objects: BTreeMap::new(),
            last_object: 0,
        }
    }

    /// The request that creates the first bucket of a name.
    pub(super) fn creation(&self, name: &str, settings: BucketSettings) -> Request {
        Request::Put(RegistryRow::default().replace(self.system, &RegistryEntry::Bucket(bucket(name, settings, 0))))
    }

    pub(super) fn draw(&mut self, rng: &mut Rng) -> (Request, Purpose) {
        let Some(seen) = self.seen.clone().filter(|_| rng.per_mille(750)) else {
            return (
                Request::Get(RegistryRow::get(self.system, bucket_row_key(NAME))),
                Purpose::Bucket(BucketTask::Look),
            );
        };
        let id = seen.settings.id;
        let left = self
            .objects
            .iter_mut()
            .find(|(_, object)| object.bucket == id && !self.deleted.contains_key(&id));
        let (request, task) = if let Some((number, object)) = left.filter(|_| rng.per_mille(700)) {
            object.is_doomed = true;
            (
                write(seen.settings, &number.to_string(), Expectation::Anything, None),
                BucketTask::Remove(*number),
            )
        } else if rng.per_mille(400) {
            self.last_object += 1;
            let (number, expected) = (
                self.last_object,
                *rng.pick(&[Expectation::Anything, Expectation::Absent]),
            );
            self.objects.insert(
                number,
                RacedObject {
                    bucket: id,
                    is_acked: false,
                    is_doomed: false,
                },
            );
            (
                write(seen.settings, &number.to_string(), expected, Some(number)),
                BucketTask::Put(number),
            )
        } else {
            let deletion = Box::new(BucketDeletion::new(self.system, seen));
            (deletion.request(), BucketTask::Delete(deletion, false))
        };
        (request, Purpose::Bucket(task))
    }

    /// Returns the next request of the task.
    pub(super) fn answered(
        &mut self,
        task: BucketTask,
        answer: Answer,
        now_us: u64,
        monitor: &mut Monitor,
    ) -> Option<(Request, Purpose)> {
        match (task, answer) {
            (BucketTask::Look, Answer::Got(got)) => return self.looked(&RegistryRow::decode(&got).ok()?),
            (BucketTask::Create(bucket), Answer::Put(_)) => {
                races::check_creation(monitor, now_us, &mut self.created, &bucket);
                self.seen = Some(bucket);
            }
            (BucketTask::Put(number), Answer::Put(_)) => {
                self.objects.get_mut(&number)?.is_acked = true;
                let read = get(self.seen.as_ref()?.settings, &number.to_string());
                return Some((read, Purpose::Bucket(BucketTask::Get)));
            }
            (BucketTask::Remove(number), Answer::Put(_)) => drop(self.objects.remove(&number)),
            (BucketTask::Delete(mut deletion, was_closed_by_all), answer) => {
                let by_all = if let Answer::Put(outcome) = &answer {
                    Some(outcome.written.len() == outcome.preference_list.len())
                } else {
                    None
                };
                match deletion.answered(answer) {
                    None => {
                        return Some((
                            deletion.request(),
                            Purpose::Bucket(BucketTask::Delete(deletion, by_all.unwrap_or(was_closed_by_all))),
                        ));
                    }
                    Some(Ok(_)) if by_all.is_some() => {
                        note_deleted_bucket(monitor, deletion.bucket().settings.id);
                        self.deleted.insert(deletion.bucket().settings.id, was_closed_by_all);
                    }
                    Some(Err(_)) if by_all.is_some() => monitor.coverage.note(Situation::BucketsReopened),
                    Some(_) => {}
                }
            }
            _ => {}
        }
        None
    }

    fn looked(&mut self, row: &RegistryRow) -> Option<(Request, Purpose)> {
        let deletions = match row.entry() {
            Some(RegistryEntry::Bucket(found)) if found.state == BucketState::Deleted => found.deletions,
            Some(RegistryEntry::Bucket(found)) => {
                self.seen = Some(found.clone());
                return None;
            }
            _ => 0,
        };
        let settings = BucketSettings {
            id: bucket_id(NAME, deletions),
            version: 1,
            shards: 2,
            n: self.n,
            r: self.n / 2 + 1,
            w: self.n / 2 + 1,
            sloppy: false,
            strict: false,
            versioning: Versioning::Off,
            import: Default::default(),
        };
        let new = bucket(NAME, settings, deletions);
        Some((
            Request::Put(row.replace(self.system, &RegistryEntry::Bucket(new.clone()))),
            Purpose::Bucket(BucketTask::Create(new)),
        ))
    }

    pub(super) fn check(&self, world: &World, monitor: &mut Monitor) {
        for (bucket, was_closed_by_all) in &self.deleted {
            let mut objects = self.objects.iter();
            let kept = objects.find(|(_, object)| object.bucket == *bucket && object.is_acked && !object.is_doomed);
            races::check_deleted_bucket(
                world,
                monitor,
                *bucket,
                kept.map(|(number, _)| *number),
                *was_closed_by_all,
            );
        }
    }
}
