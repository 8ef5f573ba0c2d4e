//! Determines the current version of a key from the answers of several replicas (rule V3). Gets, listings and rounds
//! all use this logic. It sends no messages and reads no disk.
//!
//! Each node reports its newest version. If the reports differ, the highest version is only a candidate, because
//! another node may hold its removal. So all nodes are asked again about that version. If it was removed, they are
//! asked for their newest version excluding it. They are not asked for the one *below* it, because a newer version may
//! have been written meanwhile.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::types::ids::VersionId;
use crate::types::record::Record;
use crate::types::version::{VersionQuestion, VersionRank};
use crate::wire::message::{RecordCopy, VersionsHeld};

/// The replies of several nodes to one query about a key's versions.
#[derive(Default)]
pub(super) struct VersionAnswers {
    merged: BTreeMap<VersionId, RecordCopy>,
    /// Each node's reply without its bodies, and whether that node is a home.
    answers: Vec<(VersionsHeld, bool)>,
}

/// What the replicas' replies reveal about a key's current version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Current {
    /// The current version is certain. `None`: the key has neither a version nor a delete marker.
    Known(Option<VersionRank>),
    /// The given version is current, unless a node that has not reported it holds its removal.
    Unconfirmed(VersionRank),
    /// The key's current version is unknown, because the newest one that a node reported proved removed or outdated.
    Hidden,
}

impl VersionAnswers {
    pub(super) fn add(&mut self, mut held: VersionsHeld, by_home: bool) {
        for RecordCopy { record, bodies } in &mut held.copies {
            self.merge(RecordCopy {
                record: record.clone(),
                bodies: core::mem::take(bodies),
            });
        }
        self.answers.push((held, by_home));
    }

    /// Merges a record that is not part of any node's answer, such as one from a proposal.
    pub(super) fn merge(&mut self, copy: RecordCopy) {
        self.merged.entry(copy.record.version()).or_default().merge(copy);
    }

    pub(super) fn copy(&self, version: VersionId) -> Option<&RecordCopy> {
        self.merged.get(&version)
    }

    pub(super) fn record(&self, version: VersionId) -> Option<&Record> {
        self.copy(version).map(|copy| &copy.record)
    }

    pub(super) fn records(&self) -> impl Iterator<Item = &Record> {
        self.merged.values().map(|copy| &copy.record)
    }

    /// Whether some home has reported a record of `version` that differs from the merge of all replies.
    pub(super) fn is_stale_somewhere(&self, version: VersionId) -> bool {
        let mut homes = self.answers.iter().filter(|(_, by_home)| *by_home);
        homes.any(|(held, _)| held.record(version) != self.record(version))
    }

    /// Derives the current version from the replies to `asked`. If in doubt, extends the follow-up query `next`.
    pub(super) fn current(&self, asked: &VersionQuestion, next: &mut VersionQuestion) -> Current {
        let top = self.records().filter_map(Record::rank).max();
        let named = self
            .answers
            .iter()
            .filter_map(|(held, _)| held.record(held.newest?)?.rank());
        let hiding: Vec<VersionRank> = named.filter(|named| Some(*named) > top).collect();
        hiding.iter().for_each(|rank| next.skip(rank.version));
        let is_shown_by_all = |version| self.answers.iter().all(|(held, _)| held.record(version).is_some());
        let unconfirmed = top.filter(|top| !asked.asks(top.version) && !is_shown_by_all(top.version));
        unconfirmed.iter().for_each(|top| next.ask(top.version));
        match unconfirmed {
            _ if !hiding.is_empty() => Current::Hidden,
            Some(top) => Current::Unconfirmed(top),
            None => Current::Known(top),
        }
    }
}

/// The state of a reader's search for the current version of one key, which may take several round trips.
#[derive(Default)]
pub(super) struct CurrentSearch {
    pub(super) question: VersionQuestion,
    /// The version that the last answers suggested as current, and that the next answers must confirm.
    candidate: Option<VersionRank>,
    /// The most homes that have answered any one query in this search for a key's current version.
    homes_max: usize,
}

impl CurrentSearch {
    /// Returns the key's current version, or the null version if it has none. `None`: `self.question` has changed, and
    /// the replicas must be queried again.
    ///
    /// A confirmed candidate is accepted even if a newer version has arrived since. That write is concurrent with the
    /// read, and on a busy key the search would otherwise never end. The exception is a candidate that fewer homes have
    /// suggested than answer now: with a stand-in in the place of a home, an older write may have been missed.
    pub(super) fn settle(&mut self, answers: &VersionAnswers) -> Option<VersionId> {
        let asked = self.question.clone();
        let homes = answers.answers.iter().filter(|(_, by_home)| *by_home).count();
        if homes > self.homes_max {
            (self.homes_max, self.candidate) = (homes, None);
        }
        let is_confirmed = |rank: &VersionRank| answers.record(rank.version).and_then(Record::rank) >= Some(*rank);
        match (
            answers.current(&asked, &mut self.question),
            self.candidate.take().filter(is_confirmed),
        ) {
            (Current::Known(rank), _) => Some(rank.map_or(VersionId::NULL, |rank| rank.version)),
            (_, Some(candidate)) => Some(candidate.version),
            (Current::Unconfirmed(rank), None) => {
                self.candidate = Some(rank);
                None
            }
            (Current::Hidden, None) => None,
        }
    }

    pub(super) fn candidate(&self) -> Option<VersionId> {
        self.candidate.map(|rank| rank.version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::content::SiblingKind;
    use crate::types::ids::{Dot, Tick};
    use crate::types::record::Sibling;

    /// The answer of a node that holds these versions, the newest last. A version's number is also its time.
    fn held(numbers: &[u64]) -> VersionsHeld {
        let copy = |number: &u64| {
            let mut sibling = Sibling::removal(Dot::default());
            sibling.dot.tick = Tick::from_millis(*number);
            sibling.content.kind = SiblingKind::Value;
            RecordCopy {
                record: Record::of_version(VersionId((*number).into()), sibling),
                bodies: Vec::new(),
            }
        };
        VersionsHeld {
            highest: Tick(0),
            newest: numbers.last().map(|number| VersionId((*number).into())),
            copies: numbers.iter().map(copy).collect(),
        }
    }

    fn answers(of_nodes: [(&[u64], bool); 2]) -> VersionAnswers {
        let mut answers = VersionAnswers::default();
        for (numbers, by_home) in of_nodes {
            answers.add(held(numbers), by_home);
        }
        answers
    }

    /// A get first heard a stand-in and a home that had missed version 2. It then had two homes confirm version 1,
    /// and answered with that, although one of them showed the acknowledged version 2.
    #[test]
    fn a_candidate_hides_a_newer_version_only_if_as_many_homes_suggested_it() {
        let both = answers([(&[1], true), (&[1, 2], true)]);
        for (is_home, settled) in [(true, Some(VersionId(1))), (false, None)] {
            let mut search = CurrentSearch::default();
            assert_eq!(search.settle(&answers([(&[1], true), (&[], is_home)])), None);
            assert_eq!(search.settle(&both), settled);
            assert_eq!(search.settle(&both), Some(VersionId(2)));
        }
    }
}
