//! Rounds: conditional writes, and all writes of strict buckets (rules C1 to C5, C8, C9).
//!
//! The writes of a key wait in a queue, and one round decides all that wait:
//!
//! 1. `propose.rs` asks the homes for a promise, and for what they hold.
//! 2. `decide.rs` tests each write's condition in turn, and builds the record that results. `versions.rs`
//!    does that where a write concerns versions, locks or amendments. `whole_read.rs` fetches what only stand-ins may hold.
//! 3. `propose.rs` asks the homes to accept that record. With a majority it is chosen.
//! 4. `commit.rs` has the homes merge the record into their own, and answers the clients.
//!
//! `strict_read.rs` and `missed_write.rs` delay a home's answers that a round in flight would make wrong.
//!
//! Writes go to the first home that answers, so that rounds seldom compete. Safety never depends on
//! that: any node may run a round at any time.

mod commit;
mod decide;
mod missed_write;
mod propose;
mod strict_read;
mod versions;
mod whole_read;
mod write;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use crate::coordinators::CoordinatorStep;
use crate::coordinators::put::IncomingPut;
use crate::coordinators::round::propose::ProposeOp;
use crate::coordinators::round::write::RoundWrite;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::paxos::Ballot;
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::quorum::{Tally, Vote, majority};
use crate::wire::request::WriteFault;

pub(crate) use crate::coordinators::round::write::Intent;

/// When a request that waits for a round polls again, in microseconds. The interval grows with the wait.
fn poll_after_us(waited_us: u64) -> u64 {
    (waited_us / 4).max(500)
}

/// The most writes that may be queued for the rounds of one key.
const QUEUED_PER_KEY_MAX: usize = 1_024;

/// Counters of the rounds that a node has taken part in since its start.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct RoundStats {
    /// How many of this node's proposals were chosen.
    pub chosen: u64,
    /// How many of this node's rounds met a higher ballot and began again.
    pub outbid: u64,
    /// For how many keys this node has accepted a proposal and waits for the commit.
    pub unfinished: usize,
}

/// The rounds that this node coordinates.
#[derive(Default)]
pub(crate) struct Rounds {
    /// The writes that wait for a round, by key. A key has a queue exactly while it has a [`ProposeOp`].
    queues: BTreeMap<Place, VecDeque<RoundWrite>>,
    /// How many writes are queued, are waiting for a whole read, or are in a round that is not chosen yet.
    waiting: usize,
    /// The highest ballot number that this process has issued or seen.
    ballot_number: u64,
    stats: RoundStats,
}

impl Rounds {
    pub(crate) const fn waiting(&self) -> usize {
        self.waiting
    }

    pub(crate) const fn stats(&self) -> RoundStats {
        self.stats
    }
}

impl CoordinatorStep<'_> {
    /// Adds a write to the next round of its key.
    pub(crate) fn begin_round_write(&mut self, incoming: IncomingPut, intent: Intent) {
        let write = RoundWrite::new(self, incoming, intent);
        self.queue_for_round(write);
    }

    fn queue_for_round(&mut self, write: RoundWrite) {
        let place = self.buckets().place(&write.put.settings, &write.put.key);
        let queue = self.queue_of(&place, write.put.settings.n);
        if queue.len() >= QUEUED_PER_KEY_MAX {
            self.disk_mut().note_refused();
            return write.fail(self, WriteFault::Overloaded);
        }
        queue.push_back(write);
        self.coordinators.rounds.waiting += 1;
    }

    fn queue_of(&mut self, place: &Place, n: u8) -> &mut VecDeque<RoundWrite> {
        if !self.coordinators.rounds.queues.contains_key(place) {
            let op = ProposeOp::new(self, place.clone(), n);
            self.spawned.push(Box::new(op));
        }
        self.coordinators.rounds.queues.entry(place.clone()).or_default()
    }

    /// Runs a round without a write. It commits the key's unfinished proposal, or supersedes it.
    fn finish_round(&mut self, place: &Place) {
        if let Some(n) = self.acceptor().n_of_key(place) {
            self.queue_of(place, n);
        }
    }

    pub(crate) fn finish_overdue_rounds(&mut self) {
        for place in self.acceptor_mut().take_overdue_rounds() {
            self.finish_round(&place);
        }
    }

    /// The homes that should coordinate a key's rounds rather than this node, best first.
    pub(crate) fn better_proposers(&self, place: &Place, n: u8) -> Vec<NodeId> {
        let before = self
            .layout()
            .homes(place.partition, place.copies(n))
            .take_while(|home| *home != self.me());
        before
            .filter(|home| self.is_up(*home) && !self.is_unresponsive(*home))
            .collect()
    }

    fn new_ballot(&mut self, place: &Place) -> Ballot {
        self.ballot_above(self.acceptor().read_state(place).unwrap_or_default().promised)
    }

    pub(crate) fn ballot_above(&mut self, promised: Ballot) -> Ballot {
        let rounds = &mut self.coordinators.rounds;
        rounds.ballot_number = rounds.ballot_number.max(promised.number).saturating_add(1);
        Ballot {
            number: self.coordinators.rounds.ballot_number,
            run: self.config().fresh_actor.0,
        }
    }

    /// A tally that needs a majority of a key's homes. The homes that are up are marked as asked.
    fn voters(&self, place: &Place, n: u8) -> Tally {
        let (layout, n) = (self.layout(), place.copies(n));
        let mut tally = if self.is_planted(Planted::StandInVotes) {
            let up = layout.preference_list(place.partition).filter(|node| self.is_up(*node));
            Tally::new(up.take(layout.homes_count(n)), majority(layout.homes_count(n)))
        } else if self.is_planted(Planted::MajorityOfOne) {
            layout.tally(place.partition, n, |_| 1)
        } else {
            layout.tally(place.partition, n, majority)
        };
        for home in tally.homes().collect::<Vec<_>>() {
            tally.set(home, if self.is_up(home) { Vote::Asked } else { Vote::Down });
        }
        tally
    }
}
