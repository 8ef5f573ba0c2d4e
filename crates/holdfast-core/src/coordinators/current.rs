//! Finds the current version of a key from what several nodes hold of it (rule V3). Gets, listings and rounds
//! all decide by this. Pure: no messages, no disk.
//!
//! Each node names its newest version. If they differ, the highest name cannot be believed yet, because another
//! node may hold its removal. So the nodes are asked again, about that version. If it is removed, they are
//! asked for their newest version without it. They are not asked for the one *below* it, because the key may
//! have got a newer one meanwhile.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::types::ids::VersionId;
use crate::types::record::Record;
use crate::types::version::{VersionQuestion, VersionRank};
use crate::wire::message::{RecordCopy, VersionsHeld};

/// The answers of some nodes to one question.
#[derive(Default)]
pub(super) struct VersionAnswers {
    merged: BTreeMap<VersionId, RecordCopy>,
    /// Each answer without its bodies, and whether it is that of a home.
    answers: Vec<(VersionsHeld, bool)>,
}

/// What the answers say of the current version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Current {
    /// `None`: the key has neither a version nor a marker.
    Known(Option<VersionRank>),
    /// It is this one, unless a node that has not shown it holds its removal.
    Unconfirmed(VersionRank),
    /// A node has named a version that does not count, and may hold the current one below it.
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

    /// Merges a record that no node has shown as its own, such as one of a proposal.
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

    /// Whether a home that has answered lacks something of a version's merged record.
    pub(super) fn is_stale_somewhere(&self, version: VersionId) -> bool {
        let mut homes = self.answers.iter().filter(|(_, by_home)| *by_home);
        homes.any(|(held, _)| held.record(version) != self.record(version))
    }

    /// Judges the answers to `asked`. Unless the current version is known, `next` becomes the question to ask.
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

/// The questions of a reader about one key.
#[derive(Default)]
pub(super) struct CurrentSearch {
    pub(super) question: VersionQuestion,
    /// What the last answers have named, if only its confirmation was missing.
    candidate: Option<VersionRank>,
}

impl CurrentSearch {
    /// The version whose record the reader gets; the null version if the key has none. `None`: the question has
    /// changed, and must be asked again.
    ///
    /// A confirmed candidate is taken even if a newer version has come since. That one is concurrent with the read,
    /// and on a busy key there would always be another.
    pub(super) fn settle(&mut self, answers: &VersionAnswers) -> Option<VersionId> {
        let asked = self.question.clone();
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
