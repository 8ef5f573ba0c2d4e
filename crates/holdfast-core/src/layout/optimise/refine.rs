//! Corrects quotas that [`deal`](super::deal) missed, by changing a few preference lists and keeping every other quota.
//!
//! A *miss* is a rank at which one column (zone, host or member) is in one list too many, and another column in one too
//! few. If a list has the first column there and lacks the second, it takes the second, and the miss is gone. Otherwise
//! a list can move the miss. It takes a third column there, which is then the one in excess. Or it swaps the two
//! columns between two of its ranks, and the miss is at the other rank. We search the shortest path of such changes
//! that ends the miss, or leads it to where another miss cancels part of it.
//!
//! Each path lowers the sum of the excess, so the refinement terminates.
//!
//! **Weak**: the search is bounded. A quota without a path within the bound stays missed.

use alloc::vec::Vec;

use crate::layout::optimise::deal::{Hand, RANKS_MAX};

/// The most preference lists that the search for corrections visits in one deal: a few thousand times all of 1,024.
/// With 65,536 lists, where one more or less does not matter, this limits the search to milliseconds.
const VISITS_MAX: usize = 1 << 22;

/// A missed quota: at `rank`, the zone, host or member `over` was dealt once too often, and `under` once too rarely.
#[derive(Clone, Copy)]
struct Miss {
    rank: usize,
    over: u16,
    under: u16,
}

/// A node of the search that balances preference lists: an imbalance into which the first one can be turned.
#[derive(Clone, Copy)]
struct Reached {
    miss: Miss,
    /// The index of the parent node in the breadth-first search, and the preference list whose change leads here.
    from: Option<(usize, usize)>,
}

/// A change of one preference list that corrects or shifts a missed quota.
#[derive(Clone, Copy)]
struct Change {
    list: usize,
    miss: Miss,
    /// The imbalance that remains after this change of a preference list, if any.
    next: Option<Miss>,
}

/// Corrects as many missed quotas as possible. `excess` says how often each zone, host or member was dealt to each rank
/// beyond its quota (negative: too rarely).
pub(crate) fn refine(hands: &mut [Hand], excess: &mut [[i32; RANKS_MAX]]) {
    let mut visits_left = VISITS_MAX;
    while misses(excess)
        .iter()
        .any(|miss| refine_one(hands, excess, *miss, &mut visits_left))
    {}
}

/// All pairs of zones, hosts or members of which one is above its quota at a rank, and the other below.
fn misses(excess: &[[i32; RANKS_MAX]]) -> Vec<Miss> {
    let mut misses = Vec::new();
    for rank in 0..RANKS_MAX {
        for (over, _) in (0..).zip(excess).filter(|(_, ranks)| ranks[rank] > 0) {
            let unders = (0..).zip(excess).filter(|(_, ranks)| ranks[rank] < 0);
            misses.extend(unders.map(|(under, _)| Miss { rank, over, under }));
        }
    }
    misses
}

/// Adds an imbalance of the preference lists to the counts in `excess`, or subtracts it if `amount` is negative.
fn count(excess: &mut [[i32; RANKS_MAX]], miss: Miss, amount: i32) {
    excess[usize::from(miss.over)][miss.rank] += amount;
    excess[usize::from(miss.under)][miss.rank] -= amount;
}

/// Tries to correct one imbalance of the preference lists. Returns whether that succeeded, at least in part.
fn refine_one(hands: &mut [Hand], excess: &mut [[i32; RANKS_MAX]], miss: Miss, visits_left: &mut usize) -> bool {
    count(excess, miss, -1);
    let path = find_path(hands, excess, miss, visits_left);
    let is_done = path.as_ref().is_some_and(|path| apply_path(hands, path));
    let rest = match path.as_ref().and_then(|path| path.last()) {
        Some(last) if is_done => last.next,
        _ => Some(miss),
    };
    if let Some(rest) = rest {
        count(excess, rest, 1);
    }
    is_done
}

/// Finds the shortest chain of list changes that corrects a missed quota, or cancels it against another one.
fn find_path(hands: &[Hand], excess: &[[i32; RANKS_MAX]], miss: Miss, visits_left: &mut usize) -> Option<Vec<Change>> {
    let meets_another =
        |miss: Miss| excess[usize::from(miss.over)][miss.rank] < 0 || excess[usize::from(miss.under)][miss.rank] > 0;
    let mut seen = alloc::vec![[false; RANKS_MAX]; excess.len()];
    seen[usize::from(miss.over)][miss.rank] = true;
    let mut reached = alloc::vec![Reached { miss, from: None }];
    let mut at = 0;
    while let Some(Reached { miss, from }) = reached.get(at).copied() {
        if from.is_some() && meets_another(miss) {
            return Some(path_to(&reached, at, None));
        }
        *visits_left = visits_left.checked_sub(hands.len())?;
        let Miss { rank, over, under } = miss;
        for (list, hand) in hands.iter().enumerate().filter(|(_, hand)| hand[rank] == over) {
            let mut reach = |rank: usize, over: u16| {
                if !core::mem::replace(&mut seen[usize::from(over)][rank], true) {
                    let miss = Miss { rank, over, under };
                    let from = Some((at, list));
                    reached.push(Reached { miss, from });
                }
            };
            match hand.iter().position(|column| *column == under) {
                Some(other) => reach(other, over),
                None => return Some(path_to(&reached, at, Some(list))),
            }
            for third in (0..excess.len() as u16).filter(|third| !hand.contains(third)) {
                reach(rank, third);
            }
        }
        at += 1;
    }
    None
}

/// The changes of preference lists that lead to search node `at`, and then the final one in the list `end`, if any.
fn path_to(reached: &[Reached], mut at: usize, end: Option<usize>) -> Vec<Change> {
    let mut path = Vec::new();
    if let Some(list) = end {
        let miss = reached[at].miss;
        path.push(Change { list, miss, next: None });
    }
    while let Some((from, list)) = reached[at].from {
        let next = Some(reached[at].miss);
        at = from;
        let miss = reached[at].miss;
        path.push(Change { list, miss, next });
    }
    path.reverse();
    path
}

/// Applies a chain of changes to preference lists, all or none. Two changes of the same list may conflict.
fn apply_path(hands: &mut [Hand], path: &[Change]) -> bool {
    let before: Vec<Hand> = path.iter().map(|change| hands[change.list]).collect();
    for (done, change) in path.iter().enumerate() {
        if !change.make(&mut hands[change.list]) {
            for (change, hand) in path.iter().zip(before).take(done).rev() {
                hands[change.list] = hand;
            }
            return false;
        }
    }
    true
}

impl Change {
    /// Applies this change to a preference list. Returns false if the list no longer allows it.
    fn make(&self, hand: &mut Hand) -> bool {
        let Miss { rank, over, under } = self.miss;
        if hand[rank] != over {
            return false;
        }
        match self.next {
            Some(next) if next.rank != rank => {
                if hand[next.rank] != under {
                    return false;
                }
                hand.swap(rank, next.rank);
            }
            next => {
                let column = next.map_or(under, |next| next.over);
                if hand.contains(&column) {
                    return false;
                }
                hand[rank] = column;
            }
        }
        true
    }
}
