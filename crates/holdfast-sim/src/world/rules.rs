//! Passes the simulated members' messages and disk writes to the checkers that each verify one protocol rule.
//!
//! Most broken rules lose data only after a rare coincidence, which few seeds bring about. These checkers report the broken
//! rule at once.

use holdfast_core::types::garbage::{GcReply, GcRequest};
use holdfast_core::types::ids::RequestId;
use holdfast_core::types::place::Place;
use holdfast_core::types::storage::{Space, WriteSeq};
use holdfast_core::wire::layout_message::{LayoutReply, LayoutRequest};
use holdfast_core::wire::message::{Envelope, Message};
use holdfast_core::wire::round_message::{RoundReply, RoundRequest};

use super::catching_up::Differences;
use super::chunks::GATE_LIVES;
use super::handovers::Handover;
use super::listings::AskedWalks;
use super::puts::PutsSeen;
use super::worklists::partition_of_row;
use super::{Process, World};
use crate::checkers::Promise;
use crate::checkers::choices::Choices;
use crate::checkers::fills::Fills;
use crate::checkers::gates::Gates;
use crate::checkers::judged::Promises;
use crate::checkers::names::Questions;
use crate::checkers::observers::Sighting;
use crate::checkers::registers::RegisterRepairs;
use crate::checkers::repairs::RepairReads;
use crate::checkers::stand_ins::Refusals;
use crate::checkers::votes::SyncedVotes;
use crate::coverage::Situation;
use crate::factors::Feature;
use crate::monitor::Monitor;
use crate::observation::RowChange;

/// A gate may be this much shorter in true time, in percent, because the collector's clock drifts.
const GATE_DRIFT_PERCENT: u64 = 5;

/// What the world remembers in order to judge single rules.
pub(super) struct RuleEvidence {
    votes: SyncedVotes,
    /// By member.
    pub(super) registers: Vec<RegisterRepairs>,
    /// By member.
    refusals: Vec<Refusals>,
    pub(super) promises: Promises,
    pub(super) questions: Questions,
    pub(super) gates: Gates,
    pub(super) repairs: RepairReads,
    pub(super) walks: AskedWalks,
    /// By member, and last for the gateway.
    pub(super) puts: Vec<PutsSeen>,
    /// By member and peer.
    pub(super) sightings: Vec<Vec<Sighting>>,
    /// By member.
    fills: Vec<Fills>,
    /// By member.
    pub(super) handovers: Vec<Option<Handover>>,
    pub(super) differences: Differences,
    choices: Choices,
}

impl RuleEvidence {
    pub(super) fn new(members: usize) -> Self {
        Self {
            votes: SyncedVotes::default(),
            registers: vec![RegisterRepairs::default(); members],
            refusals: vec![Refusals::default(); members],
            promises: Promises::default(),
            questions: Questions::default(),
            gates: Gates::default(),
            repairs: RepairReads::default(),
            walks: AskedWalks::default(),
            puts: (0..=members).map(|_| PutsSeen::default()).collect(),
            sightings: vec![vec![Sighting::default(); members]; members],
            fills: vec![Fills::default(); members],
            handovers: vec![None; members],
            differences: Differences::default(),
            choices: Choices::default(),
        }
    }

    /// Forgets what the member's last process has observed.
    pub(super) fn note_start(&mut self, now_us: u64, member: usize) {
        (self.registers[member], self.refusals[member]) = Default::default();
        self.sightings[member]
            .iter_mut()
            .for_each(|sighting| sighting.restart(now_us));
        self.puts[member] = PutsSeen::default();
        self.fills[member] = Fills::default();
        self.handovers[member] = None;
        self.differences.note_start(member);
        self.gates.note_start(member);
    }

    pub(super) fn note_row(&mut self, now_us: u64, member: usize, change: &RowChange) {
        self.differences.note_row(change);
        if change.space == Space::Hints
            && (change.before.is_some() || change.after.is_some())
            && let Some((place, _)) = Place::parse(&change.key)
        {
            self.gates.note_hint(now_us, member, place.partition);
        }
    }
}

impl World {
    /// Checks the votes that a member has written in a step, and notes which peers it now takes for up.
    pub(super) fn check_rules_after_step(&mut self, monitor: &mut Monitor, member: usize) {
        self.check_replaced_rows(monitor, member);
        self.check_dropped_bodies(monitor, member);
        let of = &mut self.members[member];
        for vote in std::mem::take(&mut of.disk.new_votes) {
            monitor.report(self.now_us, Promise::VotesKept, vote.check(member));
            if let (Some((place, n)), Process::Up(node)) = (vote.repair(), &of.process) {
                let found = self.rules.registers[member].check_repair(node.layout(), of.id, &place, n);
                monitor.report(self.now_us, Promise::RegistersCopied, found);
            }
            of.disk.unsynced_votes.push(vote);
        }
        for (round, rows) in of.disk.new_promises.drain(..).filter(|_| monitor.versions.is_some()) {
            self.rules.promises.note_promise(member, round, rows);
        }
        if let Process::Up(node) = &of.process {
            for (sighting, peer) in self.rules.sightings[member].iter_mut().zip(&self.ids) {
                sighting.observe(self.now_us, node.is_up(*peer));
            }
        }
    }

    /// The member that has last answered a collector about hints since this time. Its gate is probably still running.
    pub(crate) fn member_at_gate(&self, since_us: u64) -> Option<usize> {
        self.rules.gates.last_asked_since(since_us)
    }

    pub(super) fn note_synced_votes(&mut self, member: usize, synced: WriteSeq) {
        let unsynced = &mut self.members[member].disk.unsynced_votes;
        for vote in unsynced.extract_if(.., |vote| vote.seq <= synced) {
            self.rules.votes.note(self.ids[member], vote);
        }
    }

    /// Counts the Paxos votes that have survived a process as synced, and drops the rest. Write sequence numbers restart
    /// with the next process, so its syncs cannot be matched with these votes.
    pub(super) fn note_surviving_votes(&mut self, member: usize, last_kept: WriteSeq) {
        self.note_synced_votes(member, last_kept);
        self.members[member].disk.unsynced_votes.clear();
    }

    /// Checks the answer to a round that has asked for so many homes.
    pub(crate) fn check_commits(&self, monitor: &mut Monitor, request: RequestId, needed: usize) {
        let found = self.rules.votes.check_answer(request, needed);
        monitor.report(self.now_us, Promise::SyncedAcks, found);
    }

    /// Notes a message that reaches a member.
    pub(super) fn note_for_rules(&mut self, from: usize, to: usize, message: &Message) {
        self.rules.repairs.note_arrival(from, to, message);
        let sender = self.id_of(from);
        self.rules.refusals[to].note_arrival(sender, message);
        if let Message::RoundReply {
            op,
            result: Ok(RoundReply::Page(page)),
        } = message
        {
            self.rules.registers[to].note_page(*op, sender, page);
        }
        match message {
            Message::CompareReply { result: Ok(_), .. } => self.rules.sightings[to][from].note_comparison(),
            Message::RoundReply {
                result: Ok(RoundReply::Page(page)),
                ..
            } if page.next.is_none() => {
                if let Process::Up(node) = &self.members[to].process {
                    self.rules.fills[to].note_last_page(node.layout().stamp(), self.ids[from]);
                }
            }
            Message::LayoutReply {
                op,
                result: Ok(LayoutReply::Vote(vote)),
            } => {
                if let Some(accepted) = &vote.accepted {
                    self.rules.choices.note_promise(to, *op, accepted);
                }
            }
            _ => {}
        }
    }

    /// Checks a member that says that it has refilled its lost disk. After a rollback, the operator may give up a refill.
    pub(super) fn check_refill(&self, monitor: &mut Monitor, member: usize) {
        if let Process::Up(node) = &self.members[member].process
            && !self.plan.uses(Feature::Rollback)
        {
            let copies = Vec::from_iter(node.registry().buckets().map(|bucket| bucket.settings.copies()));
            let found = self.rules.fills[member].check_refill(node.layout(), self.ids[member], &copies);
            monitor.report(self.now_us, Promise::RefillComplete, found);
        }
    }

    /// Checks a message that a member sends.
    pub(super) fn check_rules_of_message(&mut self, monitor: &mut Monitor, from: usize, to: usize, sent: &Envelope) {
        let Some(of) = self.members.get(from) else { return };
        let Process::Up(node) = &of.process else { return };
        let (now_us, layout, rules) = (self.now_us, node.layout(), &mut self.rules);
        rules.repairs.note_sent(from, &sent.message);
        let found = (self.ids.get(to)).and_then(|to| rules.refusals[from].check_sent(of.id, *to, &sent.message));
        monitor.report(now_us, Promise::RefusalsHeeded, found);
        if let Message::Round { op, ask } = &sent.message
            && let RoundRequest::Copy(cursor) = &**ask
        {
            rules.registers[from].note_question(*op, cursor);
        }
        // A step may change the layout after it has sent a message, and a reply may wait for a sync.
        let is_current = (sent.header.era, sent.header.epoch) == (layout.stamp().era, layout.epoch());
        match &sent.message {
            Message::Round { op, ask } if is_current => {
                monitor.report(now_us, Promise::MajorityVoted, rules.votes.check_request(layout, ask));
                if let RoundRequest::Accept(round, proposal) = &**ask {
                    rules.votes.note_accept(from, *op, round);
                    monitor.report(
                        now_us,
                        Promise::ReceiptsKept,
                        rules.votes.check_receipts(layout, round, proposal),
                    );
                }
            }
            Message::RoundReply {
                op,
                result: Ok(RoundReply::Stored),
            } => monitor.report(now_us, Promise::VotesSynced, rules.votes.check_stored(of.id, to, *op)),
            Message::Layout { op, ask } => match &**ask {
                LayoutRequest::Digests(space, _) => {
                    rules.fills[from].note_question(layout.stamp(), self.ids[to], *space)
                }
                LayoutRequest::Prepare(ballot) => rules.choices.note_prepare(from, *op, *ballot),
                LayoutRequest::Accept(ballot, next) => {
                    monitor.report(
                        now_us,
                        Promise::ProposalContinued,
                        rules.choices.check_proposal(from, *ballot, next),
                    );
                }
                _ => {}
            },
            Message::LayoutReply {
                result: Ok(LayoutReply::Report(report)),
                ..
            } if is_current && report.is_filled && layout.is_joint() => {
                let copies = Vec::from_iter(report.copies.iter().map(|n| (*n).into()));
                if let Some((promise, what)) = rules.fills[from].check_new_home(layout, of.id, &copies) {
                    monitor.violated(now_us, promise, what);
                }
            }
            Message::GcReply {
                result: Ok(GcReply::Hints(held)),
                ..
            } => {
                for space in [Space::Hints, Space::ChunkHints] {
                    for (key, _) in of.disk.store.rows(space) {
                        rules.gates.note_hint(now_us, from, partition_of_row(key));
                    }
                }
                let gate_us = GATE_LIVES * self.plan.message_life_ms * 10 * (100 - GATE_DRIFT_PERCENT);
                let partitions = held.partitions.iter().map(|(partition, ..)| *partition);
                rules.gates.note_answer(now_us, (to, from), partitions, gate_us);
                monitor.report(
                    now_us,
                    Promise::GateHeld,
                    rules.gates.check_counters(now_us, from, held),
                );
            }
            Message::GcReply {
                result: Ok(GcReply::Testimony(held, _)),
                ..
            } => monitor.report(
                now_us,
                Promise::GateHeld,
                rules.gates.check_counters(now_us, from, held),
            ),
            Message::GcRequest {
                ask: ask @ (GcRequest::Erase(_) | GcRequest::Remove(_)),
                ..
            } if is_current => {
                let is_other = |member: &usize| *member != from && layout.role(self.ids[*member]).is_some();
                let others = Vec::from_iter((0..self.ids.len()).filter(is_other));
                monitor.coverage.note(Situation::GatesJudged);
                monitor.report(now_us, Promise::GateHeld, rules.gates.check_order(from, ask, &others));
            }
            Message::GcRequest { ask, .. } => rules.gates.note_question(now_us, from, ask),
            _ => {}
        }
    }
}
