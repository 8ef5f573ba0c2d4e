//! *A home shows a put what it has missed, and the put's next fan-out covers what homes have shown* (rules D4, D7, V3).
//!
//! If either fails, a replaced write returns only when no other copy makes up for it, which is rare. So these checkers
//! judge the messages themselves. The world cannot see which messages a node has taken from its queues, so they demand
//! only what holds in every order that a node may choose.

use std::collections::BTreeSet;

use holdfast_core::types::context::Context;
use holdfast_core::types::ids::{ActorId, Tick};
use holdfast_core::types::paxos::round_tick;
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::wire::message::{ReplicaWrite, WriteReceipt};

use crate::judgements::Judgement;
use crate::judgements::Unjudged::Declined;

/// What a home must report to a write, judged by the copy that it held when the write arrived.
pub struct DueReport {
    held: Context,
    /// The context of the copy after the write, unless something else is merged meanwhile.
    merged: Context,
    pub covers_attempts: bool,
}

impl DueReport {
    /// `None`: the home may keep its context to itself.
    #[must_use]
    pub fn of(write: &ReplicaWrite, held: &Record) -> Option<Self> {
        let (own, sent) = (&write.own_context, write.copy.record.context());
        // What the write's record covers may also arrive by a repair, before the home takes the write.
        let is_unknown = |sibling: &Sibling| !sibling.is_covered_by(own) && !sibling.is_covered_by(sent);
        let covers_attempts = own.lives().count() < own.len();
        let has_more = !own.includes(held.context()) && !sent.includes(held.context());
        // An imported copy replaces an older one in the merge (rule M2), so a repeated delivery finds nothing to report.
        let (is_import, mut after) = (own.highest_dot().is_imported(), held.clone());
        after.merge(&write.copy.record);
        let stays = |sibling: &Sibling| !(is_import && sibling.dot.is_imported()) || after.find(sibling.dot).is_some();
        let has_unknown = held
            .siblings()
            .iter()
            .any(|sibling| is_unknown(sibling) && stays(sibling));
        let is_due = has_unknown || covers_attempts && has_more;
        let mut merged = held.context().clone();
        merged.merge(sent);
        // A put that a later round has replaced must not rise again (rule C4).
        (is_due && round_tick(&merged) <= own.tick_max()).then(|| Self {
            held: held.context().clone(),
            merged,
            covers_attempts,
        })
    }

    pub fn check(&self, home: usize, receipt: &WriteReceipt) -> Judgement {
        let is_shown = receipt.beyond.as_ref().is_some_and(|shown| shown.includes(&self.held));
        if receipt.context != self.merged {
            return Err(Declined("the home has merged something else meanwhile"));
        }
        Ok((!is_shown).then(|| {
            format!(
                "n{home} held {:?}, but shows a put only {:?}",
                self.held, receipt.beyond
            )
        }))
    }
}

/// One sending of a put, and the receipts that have reached its coordinator, in their order.
pub struct FanOut {
    pub own: Context,
    /// All that the coordinator knew without a receipt.
    known: Context,
    receipts: Vec<(usize, WriteReceipt)>,
}

impl FanOut {
    #[must_use]
    pub fn new(write: &ReplicaWrite) -> Self {
        let mut known = write.own_context.clone();
        known.merge(write.copy.record.context());
        Self {
            own: write.own_context.clone(),
            known,
            receipts: Vec::new(),
        }
    }

    pub fn note_receipt(&mut self, from: usize, receipt: &WriteReceipt) {
        // A receipt with the lock fence counts as a refusal (rule V8).
        if receipt.context.tick_of(ActorId(u64::MAX - 1), Tick(0)).is_none() {
            self.receipts.push((from, receipt.clone()));
        }
    }

    /// Checks the context of the next fan-out. The coordinator takes receipts in order until it has its quorum. So it
    /// has taken those of the first W − 1 nodes, and each that came before one from which it has learned something.
    #[must_use]
    pub fn check_next(&self, w: u8, next: &Context) -> Option<String> {
        let (mut known, mut heard) = (self.known.clone(), BTreeSet::new());
        // The new dot covers the earlier ones of its coordinator, so a context with those proves no receipt taken.
        known.add(next.highest_dot());
        for (at, (from, receipt)) in self.receipts.iter().enumerate() {
            let beyond = receipt.beyond.clone().unwrap_or_default();
            if !next.includes(&beyond) || receipt.higher.is_some_and(|tick| tick >= next.tick_max()) {
                let mut later = self.receipts[at..]
                    .iter()
                    .filter_map(|(_, later)| later.beyond.as_ref());
                let was_taken = heard.len() + 1 < usize::from(w)
                    || later.any(|later| next.includes(later) && !known.includes(later));
                return was_taken.then(|| format!("n{from} has sent {receipt:?}, but the next fan-out has {next:?}"));
            }
            known.merge(&beyond);
            heard.insert(*from);
        }
        None
    }
}
