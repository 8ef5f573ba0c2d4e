//! Pairwise coverage: which features and faults have occurred together in one seed.
//!
//! The table knows them only by name, so that each simulator can bring its own.

use std::collections::BTreeMap;

/// A report names at most so many missing pairs. A run of a few seeds misses hundreds.
const NAMED_MAX: usize = 30;

/// Two names that no seed may combine, and the reason.
pub type ImpossiblePair = (&'static str, &'static str, &'static str);

/// In how many seeds each pair has occurred.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PairTable(BTreeMap<[String; 2], u64>);

/// Every unordered pair of these items.
pub fn pairs_of<T: Copy>(items: &[T]) -> impl Iterator<Item = (T, T)> {
    let with_later = |(at, one): (usize, T)| items[at + 1..].iter().map(move |other| (one, *other));
    items.iter().copied().enumerate().flat_map(with_later)
}

fn key_of(one: &str, other: &str) -> [String; 2] {
    [one.min(other), one.max(other)].map(str::to_owned)
}

impl PairTable {
    pub fn note(&mut self, one: &str, other: &str) {
        *self.0.entry(key_of(one, other)).or_default() += 1;
    }

    /// Notes every pair of what has occurred in one seed.
    pub fn note_all(&mut self, names: &[&str]) {
        pairs_of(names).for_each(|(one, other)| self.note(one, other));
    }

    pub fn merge(&mut self, other: &Self) {
        for (pair, seeds) in &other.0 {
            *self.0.entry(pair.clone()).or_default() += seeds;
        }
    }

    #[must_use]
    pub fn count(&self, one: &str, other: &str) -> u64 {
        self.0.get(&key_of(one, other)).copied().unwrap_or(0)
    }

    /// The possible pairs of `all` that no seed has met.
    #[must_use]
    pub fn missing<'a>(&self, all: &[&'a str], impossible: &[ImpossiblePair]) -> Vec<(&'a str, &'a str)> {
        let is_excluded = |one, other| impossible.iter().any(|(a, b, _)| key_of(a, b) == key_of(one, other));
        let is_missing = |&(one, other): &(&'a str, &'a str)| self.count(one, other) == 0 && !is_excluded(one, other);
        pairs_of(all).filter(is_missing).collect()
    }

    /// The number of pairs that were met, the impossible ones with their reasons, and the missing ones.
    #[must_use]
    pub fn report(&self, all: &[&str], impossible: &[ImpossiblePair]) -> String {
        let missing = self.missing(all, impossible);
        let met = pairs_of(all).filter(|(one, other)| self.count(one, other) > 0).count();
        let heading = format!("Pairs of features and faults: {met} met, {} missing\n", missing.len());
        let excluded = (impossible.iter()).map(|(one, other, why)| format!("  impossible: {one} + {other}: {why}\n"));
        let named = (missing.iter().take(NAMED_MAX)).map(|(one, other)| format!("  missing: {one} + {other}\n"));
        [heading].into_iter().chain(excluded).chain(named).collect()
    }

    /// A line for each pair that was met, with its number of seeds.
    #[must_use]
    pub fn counts(&self) -> String {
        let line = |([one, other], seeds): (&[String; 2], &u64)| format!("  {seeds:>6} {one} + {other}\n");
        self.0.iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pair_is_missing_unless_one_seed_has_met_both_or_it_is_impossible() {
        let (mut table, mut other) = (PairTable::default(), PairTable::default());
        table.note_all(&["locks", "codes"]);
        other.note_all(&["locks", "rot"]);
        table.merge(&other);
        let all = ["codes", "locks", "rot"];
        assert_eq!(table.missing(&all, &[]), [("codes", "rot")]);
        assert_eq!(table.missing(&all, &[("rot", "codes", "a reason")]), []);
    }
}
