//! Visits the versions of each key from old to new (rule V9), although listings go from new to old.
//!
//! The order matters because a version's age counts from its successor: if the successor were removed first and
//! the pass then failed, the older version would seem younger, and stay for the whole period again.
//!
//! A key that fits into a page is simply reversed. For a longer one we list down to its end, keep a bookmark for
//! each page, and then list these pages again in reverse.
//!
//! **Invariant**: memory is one page and at most [`BOOKMARKS_MAX`] bookmarks, however many versions a key has.

use holdfast_core::types::version::VersionRank;

use super::Successor;
use crate::storage::listing::VersionPosition;

/// The most page positions that expiry remembers for one key's versions. At this limit every second one is dropped, at
/// the cost of listing some pages again.
const BOOKMARKS_MAX: usize = 256;

/// What the lifecycle scan needs of a listed version: its key, its rank, and its date.
pub(super) type WalkEntry<'a> = (&'a str, VersionRank, u64);

/// The versions of one key from old to new, each as its index in the listed page, with the next newer version.
pub(super) type KeyVisit = Vec<(usize, Option<Successor>)>;

#[derive(Default)]
pub(super) struct VersionWalk {
    /// The last key of which the lifecycle scan has visited all versions.
    after_key: String,
    long_key: Option<LongKey>,
}

/// A key whose versions fill more than a page.
struct LongKey {
    key: String,
    /// A stack of listing positions within one key: the last version of each earlier page. Empty at its first page.
    bookmarks: Vec<Successor>,
    /// The key's versions below this rank have been visited.
    floor: Option<VersionRank>,
}

impl VersionWalk {
    pub(super) const fn after(after_key: String) -> Self {
        Self {
            after_key,
            long_key: None,
        }
    }

    /// The last key whose versions [`Self::take`] has all returned.
    pub(super) fn after_key(&self) -> &str {
        &self.after_key
    }

    /// Where the next page of the version listing must begin.
    pub(super) fn position(&self) -> VersionPosition {
        let inside = self.long_key.as_ref();
        let (key, below) = inside
            .and_then(|long| Some((&long.key, Some(long.bookmarks.last()?.rank))))
            .unwrap_or((&self.after_key, None));
        VersionPosition {
            key: key.clone(),
            below,
        }
    }

    /// Consumes the listed page at [`Self::position`]. Returns the versions to check for expiry now, and whether the
    /// listing has ended. `next_key` is the key at which it would continue.
    pub(super) fn take(&mut self, page: &[WalkEntry<'_>], next_key: Option<&str>) -> (Vec<KeyVisit>, bool) {
        // The key whose older versions may follow on the next page.
        let cut_key = next_key.filter(|next| page.last().is_some_and(|(key, ..)| key == next));
        if let Some(key) = cut_key.filter(|key| self.long_key.is_none() && page[0].0 == *key) {
            self.long_key = Some(LongKey {
                key: key.to_owned(),
                bookmarks: Vec::new(),
                floor: None,
            });
        }
        if let Some(long) = &mut self.long_key {
            let (visit, is_done) = long.take(page, cut_key);
            if is_done {
                self.leave_long_key();
            }
            return (vec![visit], false);
        }
        let (mut visits, mut start) = (Vec::new(), 0);
        for versions in page.chunk_by(|one, other| one.0 == other.0) {
            // A key that continues on the next page is skipped here, and listed again from its newest version.
            if Some(versions[0].0) != cut_key {
                visits.push(oldest_first((start..).zip(versions), None).0);
                versions[0].0.clone_into(&mut self.after_key);
            }
            start += versions.len();
        }
        if let Some(next) = next_key.filter(|_| cut_key.is_none()) {
            next.clone_into(&mut self.after_key);
        }
        (visits, next_key.is_none())
    }

    /// If the lifecycle scan is within a key whose versions span several pages, skips the rest of that key.
    pub(super) fn leave_long_key(&mut self) {
        if let Some(long) = self.long_key.take() {
            self.after_key = long.key;
        }
    }
}

impl LongKey {
    /// Returns the page's versions to check for expiry now, and whether they end with the key's current version.
    fn take(&mut self, page: &[WalkEntry<'_>], cut_key: Option<&str>) -> (KeyVisit, bool) {
        let is_left = |(_, (key, rank, _)): &(usize, &WalkEntry<'_>)| *key == self.key && Some(*rank) >= self.floor;
        let (visit, oldest) = oldest_first(page.iter().enumerate().filter(is_left), self.bookmarks.last().copied());
        let has_older = cut_key == Some(&self.key) && page.last().is_some_and(|(_, rank, _)| Some(*rank) > self.floor);
        if has_older {
            if self.bookmarks.len() == BOOKMARKS_MAX {
                self.bookmarks = self.bookmarks.iter().copied().step_by(2).collect();
            }
            self.bookmarks.extend(oldest);
            return (Vec::new(), false);
        }
        self.floor = self.bookmarks.pop().map(|bookmark| bookmark.rank);
        (visit, self.floor.is_none())
    }
}

/// Orders a page of one key's versions oldest first. Also returns the oldest, from which the next page's first ages.
fn oldest_first<'a>(
    newest_first: impl Iterator<Item = (usize, &'a WalkEntry<'a>)>,
    mut successor: Option<Successor>,
) -> (KeyVisit, Option<Successor>) {
    let mut visit = Vec::new();
    for (index, (_, rank, modified_ms)) in newest_first {
        visit.push((index, successor));
        successor = Some(Successor::new(*rank, *modified_ms, successor));
    }
    visit.reverse();
    (visit, successor)
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::ids::{ActorId, Dot, Tick, VersionId};

    use super::*;

    /// Version number `n` of a key has the tick and the date `n`.
    fn entry(key: &str, number: u64) -> WalkEntry<'_> {
        let dot = Dot {
            actor: ActorId(1),
            life: Tick(1),
            tick: Tick(number),
        };
        let version = VersionId(number.into());
        (key, VersionRank { dot, version }, number)
    }

    #[test]
    fn each_version_is_visited_once_from_old_to_new_with_its_successor() {
        let keys = [("a", 1), ("b", 3), ("c", 4), ("d", 2_500), ("e", 2), ("f", 8), ("g", 5)];
        let numbered = || {
            keys.iter()
                .map(|&(key, count)| (1..=count).map(move |number| (key, number, count)))
        };
        let expected = numbered()
            .flatten()
            .map(|(key, number, count)| (key, number, (number < count).then(|| (number + 1, count - number - 1))));
        for (page_size, removed_every) in [(1, 1), (2, u64::MAX), (4, 1), (4, 3), (1_000, 2), (5_000, 1)] {
            let listed = numbered()
                .flat_map(Iterator::rev)
                .map(|(key, number, _)| entry(key, number));
            let mut stored: Vec<_> = listed.collect();
            let (mut walk, mut visited, mut is_over) = (VersionWalk::default(), Vec::new(), false);
            while !is_over {
                let VersionPosition { key: after, below } = walk.position();
                let start = stored
                    .partition_point(|(key, rank, _)| *key < after.as_str() || (*key == after && Some(*rank) >= below));
                let page = stored[start..stored.len().min(start + page_size)].to_vec();
                let next_key = page.last().filter(|_| page.len() == page_size).map(|last| last.0);
                let visits;
                (visits, is_over) = walk.take(&page, next_key);
                assert!(walk.long_key.iter().all(|long| long.bookmarks.len() <= BOOKMARKS_MAX));
                for (index, successor) in visits.into_iter().flatten() {
                    let (key, _, number) = page[index];
                    let place = successor.map(|one| (one.noncurrent.since_ms, one.noncurrent.newer));
                    visited.push((key, number, place));
                    if number.is_multiple_of(removed_every) {
                        stored.retain(|one| *one != page[index]);
                    }
                }
            }
            assert!(visited.into_iter().eq(expected.clone()), "pages of {page_size}");
        }
    }
}
