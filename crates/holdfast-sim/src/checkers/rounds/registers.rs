//! *A home replaces a damaged register only after it has copied it from enough other homes* (rule C6).
//!
//! A repair from too few homes forgets a chosen value only if those very homes have missed it. So this checker judges
//! the repair itself, by the pages that have reached the member.
//!
//! **Weak**: the sources of a failed attempt still count for the next one.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::layout::Layout;
use holdfast_core::types::bucket::Copies;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::place::Place;
use holdfast_core::wire::message::OpId;
use holdfast_core::wire::round_message::{AcceptorCursor, AcceptorPage};

#[derive(Clone, Default, Debug)]
struct Sources {
    /// The homes that could read their register.
    readable: BTreeSet<NodeId>,
    /// The homes that have sent the last page of their receipts.
    finished: BTreeSet<NodeId>,
}

/// What one process has copied for each of its damaged registers.
#[derive(Clone, Default, Debug)]
pub struct RegisterRepairs {
    /// The key of each question, and whether the question is for receipts.
    questions: BTreeMap<OpId, (Place, bool)>,
    sources: BTreeMap<Place, Sources>,
}

impl RegisterRepairs {
    pub fn note_question(&mut self, op: OpId, cursor: &AcceptorCursor) {
        if let Some(place) = &cursor.only {
            self.questions.insert(op, (place.clone(), cursor.is_at_receipts));
        }
    }

    /// Whether this operation repairs a single register.
    #[must_use]
    pub fn has_asked(&self, op: OpId) -> bool {
        self.questions.contains_key(&op)
    }

    pub fn note_page(&mut self, op: OpId, source: NodeId, page: &AcceptorPage) {
        let Some((place, is_at_receipts)) = self.questions.get(&op) else {
            return;
        };
        let sources = self.sources.entry(place.clone()).or_default();
        if !is_at_receipts && page.states.iter().all(|(_, state)| state.is_some()) {
            sources.readable.insert(source);
        }
        if page.next.is_none() {
            sources.finished.insert(source);
        }
    }

    /// Checks a member that overwrites a damaged register. Half of the old homes include one of every majority.
    pub fn check_repair(&mut self, layout: &Layout, node: NodeId, place: &Place, n: u8) -> Option<String> {
        let Sources { readable, finished } = self.sources.remove(place).unwrap_or_default();
        let homes = Vec::from_iter(layout.old_homes(place.partition, Copies::of(place.bucket, n)));
        let others = homes.iter().filter(|home| **home != node);
        let needed = homes.len().div_ceil(2).min(others.count());
        let copied = &readable & &finished;
        (copied.len() < needed).then(|| {
            let key = &place.key;
            format!("{node} replaces its register of {key:?}, but has copied it only from {copied:?} of {homes:?}")
        })
    }
}
