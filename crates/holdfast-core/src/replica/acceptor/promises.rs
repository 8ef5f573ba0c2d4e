//! The rounds that this home has promised and not yet seen committed, so that a plain write which such a round has
//! missed can still rank above it (rule C9).
//!
//! **Weak**: they are kept in memory only, so a restart forgets them.

use alloc::collections::BTreeMap;

use crate::replica::acceptor::{Acceptor, FINISH_AFTER_MS};
use crate::replica::step::Step;
use crate::types::ids::Tick;
use crate::types::paxos::{AcceptorState, Ballot};
use crate::types::place::Place;

/// How far a proposer's clock is believed to run ahead of this node's, in milliseconds. Without a limit, a prepare from
/// a wrong clock would move the dates of plain puts, although its round may never write anything (rule S4).
const PROPOSER_AHEAD_MAX_MS: u64 = 1_000;

/// More ticks than one round takes: it needs one for each write that it decides.
const ROUND_TICKS_MAX: u64 = 256;

#[derive(Default)]
pub(super) struct OpenPromises {
    by_key: BTreeMap<Place, OpenPromise>,
    /// When the promises of abandoned rounds are next removed, in monotonic microseconds.
    prune_us: u64,
}

/// A promise whose round may still write a sibling that has not seen this home's later writes.
#[derive(Clone, Copy)]
pub(crate) struct OpenPromise {
    pub(crate) ballot: Ballot,
    /// The proposer's time or the key's highest tick here, whichever is higher. The round's ticks follow it.
    base: Tick,
    /// The ballot of the key's last commit on this home.
    committed: Ballot,
    /// When the round counts as abandoned, in monotonic microseconds.
    until_us: u64,
}

impl OpenPromise {
    /// A tick above those that the round will take, even if it has seen a tick as high as `seen` on another home.
    pub(crate) fn tick_above(self, seen: Tick) -> Tick {
        Tick(self.base.max(seen).0.saturating_add(ROUND_TICKS_MAX))
    }
}

impl Acceptor<'_> {
    /// Remembers a promise. A round takes its tick from the proposer's clock, or right above the highest of the key.
    pub(super) fn open_promise(&mut self, place: &Place, state: &AcceptorState, proposer_ms: u64, highest: Tick) {
        let now = self.now();
        let promises = &mut self.state.promises;
        if now.mono_us >= promises.prune_us {
            promises.by_key.retain(|_, promise| now.mono_us < promise.until_us);
            promises.prune_us = now.after_ms(FINISH_AFTER_MS);
        }
        let proposer_ms = proposer_ms.min(now.wall_ms.saturating_add(PROPOSER_AHEAD_MAX_MS));
        // A round may continue the proposal of the one that it has outbid, with that round's tick.
        let outbid = promises.by_key.get(place).map_or(Tick(0), |earlier| earlier.base);
        let promise = OpenPromise {
            ballot: state.promised,
            base: Tick::from_millis(proposer_ms).max(highest).max(outbid),
            committed: state.committed,
            until_us: now.after_ms(FINISH_AFTER_MS),
        };
        promises.by_key.insert(place.clone(), promise);
    }

    /// Notes a commit, which closes the key's promise unless a later round has been promised since.
    pub(super) fn close_promise(&mut self, place: &Place, committed: Ballot) {
        let by_key = &mut self.state.promises.by_key;
        match by_key.get_mut(place) {
            Some(promise) if promise.ballot > committed => promise.committed = committed,
            _ => drop(by_key.remove(place)),
        }
    }

    pub(crate) fn promise_for(&self, place: &Place) -> Option<OpenPromise> {
        let by_key = &self.state.promises.by_key;
        // Every plain put asks, and building the key's place allocates.
        if by_key.is_empty() {
            return None;
        }
        let promise = by_key.get(&place.of_key())?;
        (self.now().mono_us < promise.until_us).then_some(*promise)
    }

    /// Whether the promised round with this ballot is still open: neither it nor a later one is committed here.
    pub(crate) fn is_open(&self, place: &Place, ballot: Ballot) -> bool {
        self.promise_for(place)
            .is_some_and(|promise| promise.committed < ballot)
    }
}
