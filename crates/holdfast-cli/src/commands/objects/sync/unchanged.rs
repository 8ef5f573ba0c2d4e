//! Finds the files that equal their objects by what a checked listing has shown, without a request for each.
//!
//! **Invariant**: this only proves equality. Every other path stays for the comparison by HEAD, which decides on a copy.

use std::sync::{Mutex, PoisonError};

use crate::commands::objects::sync::compare::{CompareBy, PathComparison};
use crate::commands::objects::sync::direction::{Direction, SyncEnds};
use crate::commands::objects::sync::listing::FileInfo;

/// Removes the unchanged paths from `alike`, whose sources and targets have equal lengths, and returns their number.
pub fn remove(ends: &SyncEnds, alike: &mut Vec<(String, FileInfo, FileInfo)>, by: CompareBy) -> u64 {
    let is_unchanged = |(path, source, target): &(String, FileInfo, FileInfo)| {
        let compare = PathComparison {
            stores: &ends.stores,
            pairs: &ends.pairs,
            by,
            path,
        };
        match &ends.direction {
            Direction::Up { from, .. } => compare.of_checked(from, source, target),
            Direction::Down { to, .. } => compare.of_checked(to, target, source),
            Direction::Within { .. } => false,
        }
    };
    let count = alike.len();
    let mut results = vec![false; count];
    let queue = Mutex::new(alike.iter().zip(&mut results));
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
    // The threads take the paths themselves, because handing a small file to a thread costs more than reading it.
    std::thread::scope(|scope| {
        for _ in 0..ends.stores.transfer.parallel.min(count) {
            scope.spawn(|| {
                while let Some((listed, result)) = next() {
                    *result = is_unchanged(listed);
                }
            });
        }
    });
    let mut results = results.into_iter();
    alike.retain(|_| results.next() == Some(false));
    (count - alike.len()) as u64
}
