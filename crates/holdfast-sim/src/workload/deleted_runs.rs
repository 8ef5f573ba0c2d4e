//! A client deletes so many keys of a folder that listings skip them, and then writes among them and lists (rule X3).
//!
//! One home misses all writes after the first deletions. So it keeps skipping a range in which the other homes have
//! live keys, and a stand-in may collect a run of hinted deletions.

use holdfast_core::types::place::Place;
use holdfast_core::wire::request::Request;

use super::TaskContext;
use super::buckets::TestBucket;
use super::listing::Listing;
use super::operation::PlannedRequest;
use super::session::small_object;
use crate::coverage::Situation;
use crate::rng::Rng;
use crate::truth::WrittenObject;

const FOLDER: &str = "emptied/";

/// So many deletions reach all homes. A member remembers a run of 64 or more.
const SHARED_COUNT: usize = 68;
/// So many further deletions give a stand-in a run. It gets none of those that the outdated home coordinates.
const HINTED_COUNT: usize = 105;
/// The listings between two writes. Each teaches the runs to only some of the members.
const LISTINGS_COUNT: usize = 7;
/// The client gives up after this time, so that it ends soon after the faults.
const LASTS_US_MAX: u64 = 40_000_000;

#[derive(Clone)]
enum RunStep {
    Put(String),
    Delete(String),
    List,
}

pub(super) struct DeletedRun {
    target: TestBucket,
    steps: Vec<RunStep>,
    done_count: usize,
    /// Selects the outdated home.
    turn: usize,
    begun_us: Option<u64>,
}

impl DeletedRun {
    pub(super) fn new(rng: &mut Rng, target: TestBucket, members: usize) -> Self {
        let settings = &target.settings;
        let is_hinted = settings.sloppy && members > settings.n.into() && rng.per_mille(700);
        // A run lies in one shard.
        let names = (0..).map(|number: u64| format!("{FOLDER}{number:04}"));
        let names = names.filter(|name| Place::of(settings, name, 0).shard == Place::of(settings, FOLDER, 0).shard);
        let mut deleted = Vec::from_iter(names.take(SHARED_COUNT + HINTED_COUNT * usize::from(is_hinted) + 2));
        let [one, other] = [(); 2].map(|()| deleted.remove(deleted.len() - rng.between(5, 40) as usize));
        let mut steps = Vec::from_iter(deleted.into_iter().map(RunStep::Delete));
        for write in [RunStep::Put(one.clone()), RunStep::Put(other), RunStep::Delete(one)] {
            steps.extend(vec![RunStep::List; LISTINGS_COUNT]);
            steps.push(write);
        }
        steps.extend(vec![RunStep::List; LISTINGS_COUNT]);
        Self {
            turn: rng.below(settings.n.into()) as usize,
            target,
            steps,
            done_count: 0,
            begun_us: None,
        }
    }

    pub(super) fn next(&mut self, cx: &mut TaskContext<'_>) -> Option<PlannedRequest> {
        let is_in_time = cx.world.now_us < *self.begun_us.get_or_insert(cx.world.now_us) + LASTS_US_MAX;
        let step = self.steps.get(self.done_count).filter(|_| is_in_time)?;
        self.done_count += 1;
        let settings = self.target.settings;
        if self.done_count > SHARED_COUNT && settings.n > 2 {
            let folder = Place::of(&settings, FOLDER, cx.world.layout.partition_bits());
            cx.world.miss_writes(folder, settings.copies(), self.turn);
        }
        let (name, expected, body) = match step {
            RunStep::Put(name) => {
                cx.monitor.coverage.note(Situation::PutsAmongDeletedKeys);
                let (expected, body) = small_object(cx.rng);
                (name, expected, Some(body))
            }
            RunStep::Delete(name) => (name, WrittenObject::deletion(), None),
            RunStep::List => return Listing::of_first_keys(cx.rng, self.target.clone(), FOLDER).next(cx, None),
        };
        let key = cx.key(&self.target, name);
        let mut ask = cx.put(&self.target, key, expected, None, body);
        // A write that waited for the outdated home would take seconds.
        if let (Request::Put(put), Some((_, w))) = (&mut ask.what, &mut ask.write) {
            (put.w, put.wait_all, *w) = (None, false, settings.w);
        }
        Some(ask)
    }
}
