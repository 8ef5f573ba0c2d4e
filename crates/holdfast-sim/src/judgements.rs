//! Counts how often each checker judged a case, and how often it declined to.
//!
//! A checker that skips most cases looks as green as one that judges them all. So every run prints these counts, and a
//! long run fails if a checker never judged.

use std::collections::BTreeMap;

use crate::promise::Promise;

/// What is wrong with a case, if anything, or why the checker has not judged it.
pub type Judgement = Result<Option<String>, Unjudged>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unjudged {
    /// The promise says nothing about what was observed. That is not counted.
    NoCase,
    /// The promise covers the case, but for this reason the checker cannot tell whether it is kept.
    Declined(&'static str),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JudgementCounts {
    judged: [u64; Promise::ALL.len()],
    /// For each promise, the skipped cases by their reason.
    declined: [BTreeMap<&'static str, u64>; Promise::ALL.len()],
}

impl Default for JudgementCounts {
    fn default() -> Self {
        Self {
            judged: [0; Promise::ALL.len()],
            declined: [const { BTreeMap::new() }; Promise::ALL.len()],
        }
    }
}

impl JudgementCounts {
    pub fn note_judged(&mut self, promise: Promise) {
        self.judged[promise as usize] += 1;
    }

    pub fn note_declined(&mut self, promise: Promise, reason: &'static str) {
        *self.declined[promise as usize].entry(reason).or_default() += 1;
    }

    #[must_use]
    pub fn judged(&self, promise: Promise) -> u64 {
        self.judged[promise as usize]
    }

    #[must_use]
    pub fn declined(&self, promise: Promise) -> u64 {
        self.declined[promise as usize].values().sum()
    }

    #[must_use]
    pub fn never_judged(&self) -> Vec<Promise> {
        let promises = Promise::ALL.into_iter();
        promises.filter(|promise| self.judged(*promise) == 0).collect()
    }

    pub fn merge(&mut self, other: &Self) {
        for (own, theirs) in self.judged.iter_mut().zip(&other.judged) {
            *own += theirs;
        }
        for (own, theirs) in self.declined.iter_mut().zip(&other.declined) {
            for (reason, count) in theirs {
                *own.entry(reason).or_default() += count;
            }
        }
    }

    /// A heading, a line for each checker, and below it a line for each of its reasons to decline.
    #[must_use]
    pub fn table(&self) -> String {
        let mut lines = vec![format!("{:<28} {:>12} {:>10}\n", "Checkers", "judged", "declined")];
        for promise in Promise::ALL {
            let (judged, declined) = (self.judged(promise), self.declined(promise));
            lines.push(format!("  {:<26} {judged:>12} {declined:>10}\n", promise.name()));
            let reasons = self.declined[promise as usize].iter();
            lines.extend(reasons.map(|(reason, count)| format!("{count:>52}  {reason}\n")));
        }
        lines.concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checker_that_only_declines_has_never_judged() {
        let (mut total, mut seed) = (JudgementCounts::default(), JudgementCounts::default());
        seed.note_judged(Promise::AckedKept);
        seed.note_declined(Promise::HintsKept, "the disk was lost");
        total.merge(&seed);
        total.merge(&seed);

        assert_eq!(total.judged(Promise::AckedKept), 2);
        assert!(total.table().contains(" 2  the disk was lost\n"));
        let never = total.never_judged();
        assert!(never.contains(&Promise::HintsKept) && !never.contains(&Promise::AckedKept));
    }
}
