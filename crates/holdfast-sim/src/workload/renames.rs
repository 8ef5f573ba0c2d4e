//! A client renames the only object of a folder again and again, and lists after each rename (rule Q4).
//!
//! A listing must merge copies only where they differ, and it can lose a common prefix only if few keys have it. Faults
//! seldom bring about both at once. So the homes take turns in missing these writes.

use holdfast_core::types::place::Place;

use super::TaskContext;
use super::buckets::TestBucket;
use super::listing::Listing;
use super::operation::PlannedRequest;
use super::session::small_object;
use crate::rng::Rng;
use crate::truth::WrittenObject;

/// The folders of all renames begin with this.
const PARENT: &str = "moved/";

enum RenameStep {
    Put(String),
    Delete(String),
    List,
}

pub(super) struct Renames {
    target: TestBucket,
    /// The last one comes first.
    steps: Vec<RenameStep>,
    /// Selects the home that misses the next write.
    turn: usize,
}

impl Renames {
    pub(super) fn new(rng: &mut Rng, target: TestBucket) -> Self {
        let (folder, count) = (rng.next_u64() as u32, rng.between(3, 5) as usize);
        // The copies of each shard are merged by themselves, so all names lie in one shard.
        let shard_of = |name: &String| Place::of(&target.settings, name, 0).shard;
        let name_of = |number: u64| format!("{PARENT}{folder:08x}/{number:03}");
        let shard = shard_of(&name_of(0));
        let mut names = Vec::from_iter((0..).map(name_of).filter(|name| shard_of(name) == shard).take(count));
        if rng.per_mille(250) {
            names.reverse();
        }
        let mut steps = vec![RenameStep::Put(names[0].clone())];
        for (at, old) in names.iter().enumerate() {
            steps.extend(names.get(at + 1).cloned().map(RenameStep::Put));
            steps.push(RenameStep::Delete(old.clone()));
            steps.push(RenameStep::List);
        }
        steps.reverse();
        let turn = rng.below(target.settings.n.into()) as usize;
        Self { target, steps, turn }
    }

    pub(super) fn next(&mut self, cx: &mut TaskContext<'_>) -> Option<PlannedRequest> {
        let (name, expected, body) = match self.steps.pop()? {
            RenameStep::Put(name) => {
                let (expected, body) = small_object(cx.rng);
                (name, expected, Some(body))
            }
            RenameStep::Delete(name) => (name, WrittenObject::deletion(), None),
            RenameStep::List => return Listing::of_folder(cx.rng, self.target.clone(), PARENT).next(cx, None),
        };
        let key = cx.key(&self.target, &name);
        self.turn += 1;
        let place = cx.monitor.truth.of(key).place.clone();
        cx.world.miss_writes(place, self.target.settings.copies(), self.turn);
        Some(cx.put(&self.target, key, expected, None, body))
    }
}
