//! Passes the simulated members' messages and disk writes to the checkers that each verify one protocol rule.
//!
//! Most broken rules lose data only after a rare coincidence, which few seeds bring about. These checkers report the broken
//! rule at once.

use holdfast_core::layout::LayoutStamp;
use holdfast_core::types::event::ClusterEvent;
use holdfast_core::types::ids::{NodeId, RequestId};
use holdfast_core::types::place::Place;
use holdfast_core::types::quorum::ZoneRule;
use holdfast_core::types::storage::{Space, WriteSeq};
use holdfast_core::wire::effect::{ClientToken, Effect};
use holdfast_core::wire::layout_message::{LayoutReply, LayoutRequest};
use holdfast_core::wire::message::{Envelope, Message};
use holdfast_core::wire::request::{Answer, PutOutcome};
use holdfast_core::wire::round_message::{RoundReply, RoundRequest};

use crate::checkers::claims::ClaimEvidence;
use crate::checkers::failures::claims::Budgets;
use crate::checkers::failures::trust::Conduct;
use crate::checkers::garbage::gates::Gates;
use crate::checkers::garbage::names::Questions;
use crate::checkers::layouts::choices::Choices;
use crate::checkers::layouts::epochs;
use crate::checkers::layouts::fills::Fills;
use crate::checkers::layouts::handovers::Handover;
use crate::checkers::reads::observers::Sighting;
use crate::checkers::reads::sloppy::ReadEvidence;
use crate::checkers::records::catching_up::Differences;
use crate::checkers::records::puts::PutsSeen;
use crate::checkers::records::repairs::RepairReads;
use crate::checkers::records::stand_ins::Refusals;
use crate::checkers::records::{dots, hosts};
use crate::checkers::replicas::StepChecks;
use crate::checkers::replicas::forwards::Forwards;
use crate::checkers::rounds::judged::Promises;
use crate::checkers::rounds::registers::RegisterRepairs;
use crate::checkers::rounds::votes::SyncedVotes;
use crate::factors::Feature;
use crate::judgements::Unjudged::{Declined, NoCase};
use crate::monitor::Monitor;
use crate::observation::{Cause, RowChange};
use crate::promise::Promise;
use crate::truth::{NodeIx, n_of_any};
use crate::world::{InFlight, Judged, Process, World};

pub(crate) const LAYOUT_CHANGED: &str = "the sender has adopted another layout since it made the message";

/// What the world remembers in order to judge single rules.
pub(crate) struct RuleEvidence {
    votes: SyncedVotes,
    /// By member.
    pub(crate) registers: Vec<RegisterRepairs>,
    /// By member.
    refusals: Vec<Refusals>,
    pub(crate) promises: Promises,
    pub(crate) questions: Questions,
    pub(crate) gates: Gates,
    pub(crate) repairs: RepairReads,
    pub(crate) replicas: StepChecks,
    /// By member, and last for the gateway.
    pub(crate) forwards: Vec<Forwards>,
    /// By member, and last for the gateway.
    pub(crate) puts: Vec<PutsSeen>,
    /// By member and peer.
    pub(crate) sightings: Vec<Vec<Sighting>>,
    /// By member.
    fills: Vec<Fills>,
    /// By member.
    pub(crate) handovers: Vec<Option<Handover>>,
    pub(crate) differences: Differences,
    pub(crate) choices: Choices,
    pub(crate) budgets: Budgets,
    /// By member.
    pub(crate) conduct: Vec<Conduct>,
    pub(crate) claims: ClaimEvidence,
}

impl RuleEvidence {
    pub(crate) fn new(members: usize) -> Self {
        Self {
            votes: SyncedVotes::default(),
            registers: vec![RegisterRepairs::default(); members],
            refusals: vec![Refusals::default(); members],
            promises: Promises::default(),
            questions: Questions::default(),
            gates: Gates::default(),
            repairs: RepairReads::default(),
            replicas: StepChecks::default(),
            forwards: (0..=members).map(|_| Forwards::default()).collect(),
            puts: (0..=members).map(|_| PutsSeen::default()).collect(),
            sightings: vec![vec![Sighting::default(); members]; members],
            fills: vec![Fills::default(); members],
            handovers: vec![None; members],
            differences: Differences::default(),
            choices: Choices::default(),
            budgets: Budgets::default(),
            conduct: vec![Conduct::default(); members],
            claims: ClaimEvidence::new(members),
        }
    }

    /// Forgets what the member's last process has observed.
    pub(crate) fn note_start(&mut self, now_us: u64, member: usize) {
        (self.registers[member], self.refusals[member]) = Default::default();
        self.sightings[member]
            .iter_mut()
            .for_each(|sighting| sighting.restart(now_us));
        self.puts[member] = PutsSeen::default();
        self.replicas.note_start(NodeId(member as u64 + 1));
        self.fills[member] = Fills::default();
        self.handovers[member] = None;
        self.differences.note_start(member);
        self.gates.note_start(member);
    }

    pub(crate) fn note_row(&mut self, now_us: u64, member: usize, change: &RowChange) {
        self.differences.note_row(change);
        self.budgets.holdings.note_row(change);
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
    pub(crate) fn check_rules_after_step(&mut self, monitor: &mut Monitor, member: usize) {
        self.check_replaced_rows(monitor, member);
        self.check_dropped_bodies(monitor, member);
        let of = &mut self.members[member];
        for vote in std::mem::take(&mut of.disk.new_votes) {
            monitor.judge(self.now_us, Promise::VotesKept, vote.check(member));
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

    pub(crate) fn note_synced_votes(&mut self, member: usize, synced: WriteSeq) {
        let unsynced = &mut self.members[member].disk.unsynced_votes;
        for vote in unsynced.extract_if(.., |vote| vote.seq <= synced) {
            self.rules.votes.note(self.ids[member], vote);
        }
    }

    /// Counts the Paxos votes that have survived a process as synced, and drops the rest. Write sequence numbers restart
    /// with the next process, so its syncs cannot be matched with these votes.
    pub(crate) fn note_surviving_votes(&mut self, member: usize, last_kept: WriteSeq) {
        self.note_synced_votes(member, last_kept);
        self.members[member].disk.unsynced_votes.clear();
    }

    /// Checks the answer to a round that has asked for so many homes.
    pub(crate) fn check_commits(&self, monitor: &mut Monitor, request: RequestId, needed: usize) {
        let found = self.rules.votes.check_answer(request, needed);
        monitor.judge(self.now_us, Promise::SyncedAcks, found);
    }

    /// Notes a message that reaches a member.
    pub(crate) fn note_for_rules(&mut self, from: usize, to: usize, message: &Message) {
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
            } => self.note_layout_promise(to, *op, sender, vote),
            _ => {}
        }
    }

    /// Checks a member that says that it has refilled its lost disk. After a rollback, the operator may give up a refill.
    pub(crate) fn check_refill(&self, monitor: &mut Monitor, member: usize) {
        if self.plan.uses(Feature::Rollback) {
            monitor.decline(
                Promise::RefillComplete,
                "the operator may give up a refill after a rollback",
            );
        } else if let Process::Up(node) = &self.members[member].process {
            let copies = Vec::from_iter(node.registry().buckets().map(|bucket| bucket.settings.copies()));
            let found = self.rules.fills[member].check_refill(node.layout(), self.ids[member], &copies);
            monitor.report(self.now_us, Promise::RefillComplete, found);
        }
    }

    /// Checks a message that a member sends.
    pub(crate) fn check_rules_of_message(&mut self, monitor: &mut Monitor, from: usize, to: usize, sent: &Envelope) {
        let Some(of) = self.members.get(from) else { return };
        let Process::Up(node) = &of.process else { return };
        let (now_us, layout, rules) = (self.now_us, node.layout(), &mut self.rules);
        rules.repairs.note_sent(from, &sent.message);
        let found =
            (self.ids.get(to).ok_or(NoCase)).and_then(|to| rules.refusals[from].check_sent(of.id, *to, &sent.message));
        monitor.judge(now_us, Promise::RefusalsHeeded, found);
        if let Message::Round { op, ask } = &sent.message
            && let RoundRequest::Copy(cursor) = &**ask
        {
            rules.registers[from].note_question(*op, cursor);
        }
        // A step may change the layout after it has sent a message, and a reply may wait for a sync.
        let is_current = (sent.header.era, sent.header.epoch) == (layout.stamp().era, layout.epoch());
        match &sent.message {
            Message::Round { ask, .. } if is_current => {
                monitor.judge(now_us, Promise::MajorityVoted, rules.votes.check_request(layout, ask));
                if let RoundRequest::Accept(round, proposal) = &**ask {
                    monitor.judge(
                        now_us,
                        Promise::ReceiptsKept,
                        rules.votes.check_receipts(layout, round, proposal),
                    );
                }
            }
            Message::Round { ask, .. } if matches!(**ask, RoundRequest::Accept(..) | RoundRequest::Commit(..)) => {
                monitor.decline(Promise::MajorityVoted, LAYOUT_CHANGED)
            }
            Message::Layout { op, ask } => match &**ask {
                LayoutRequest::Prepare(ballot) => rules.choices.note_prepare(from, *op, *ballot),
                LayoutRequest::Accept(ballot, next) => {
                    monitor.judge(
                        now_us,
                        Promise::ProposalContinued,
                        rules.choices.check_proposal(*ballot, next),
                    );
                }
                _ => {}
            },
            Message::GcRequest { .. } | Message::GcReply { .. } => {
                self.check_gate_message(monitor, (from, to), &sent.message, is_current)
            }
            _ => {}
        }
    }

    /// Checks what a node has written in a step.
    pub(crate) fn check_step(&mut self, monitor: &mut Monitor, member: usize, cause: Cause) {
        let of = &mut self.members[member];
        let (Process::Up(node) | Process::Starting(node, _) | Process::Stopping(node, _)) = &of.process else {
            return;
        };
        let (actor, layout, registry) = (node.actor(), node.layout().clone(), node.registry());
        let changes = of.disk.take_changes();
        let of_uploads = changes.iter().filter(|change| change.space == Space::Uploads);
        let upload_batches = Vec::from_iter(of_uploads.map(|change| change.seq));
        for change in changes {
            self.reads.note_change(self.now_us, member, &change);
            self.rules.note_row(self.now_us, member, &change);
            let homes = (layout.stamp() != LayoutStamp::FOUNDING)
                .then(|| {
                    monitor
                        .homes_in(&layout, &change)
                        .or_else(|| monitor.homes_of_version(&layout, &registry, &change))
                })
                .flatten();
            let is_home = |node: &NodeId| homes.as_ref().is_none_or(|homes| homes.contains(node));
            if change.after.is_none() && change.space != Space::Hints && !is_home(&self.ids[member]) {
                let homes: Vec<NodeIx> = (0..self.ids.len())
                    .filter(|home| is_home(&self.ids[*home]))
                    .map(NodeIx)
                    .collect();
                monitor.row_handed_over(self.now_us, NodeIx(member), &change, &homes);
                continue;
            }
            let is_completion = upload_batches.contains(&change.seq);
            let judgement = self.begun_by_a_wrong_clock(monitor, member, cause, &change, is_completion);
            monitor.judge(self.now_us, Promise::RightClockFirst, judgement);
            if !monitor.has_real_jobs {
                monitor.row_written(self.now_us, NodeIx(member), actor, cause, &change);
            } else if let Some(watched) = &mut monitor.watched_rows {
                // A former home erases its rows after a handover (rule L5), which no job's oracle judges.
                let is_former_home = Place::parse(&change.key).is_some_and(|(place, _)| {
                    let copies = n_of_any(&registry, place.bucket);
                    copies.is_some_and(|copies| !layout.is_home(self.ids[member], place.partition, copies))
                });
                if change.after.is_some() || !is_former_home {
                    watched.push(change);
                }
            }
        }
        self.check_caught_up(monitor, member);
        self.check_disk_requests(monitor, member);
        self.watch_handover(monitor, member);
        self.check_chunk_operations(monitor, member, layout.stamp());
        self.check_rules_after_step(monitor, member);
        self.watch_reports(monitor, member);
    }

    /// Checks an effect of a step before the world carries it out.
    pub(crate) fn check_effect(&mut self, monitor: &mut Monitor, member: usize, cause: Cause, effect: &Effect) {
        if let Some(outcome) = put_outcome(effect)
            && outcome.coordinator == self.ids[member]
        {
            self.rules.puts[member].note_answer(outcome);
            self.note_put_answered(monitor, member, outcome);
        }
        self.check_lack_of_hosts(monitor, member, cause, effect);
        match effect {
            Effect::PutDamagedRowsAside => self.check_rows_aside(monitor, member),
            Effect::Event(ClusterEvent::AutopilotRemoves { .. }) => self.check_automatic_removal(monitor, member),
            Effect::LayoutChanged(layout) => self.check_layout_synced(monitor, member, layout),
            _ => {}
        }
    }

    /// Checks a message that a member or the gateway sends.
    pub(crate) fn check_sent(&mut self, monitor: &mut Monitor, from: usize, to: usize, envelope: &Envelope) {
        if let Message::Write(_) | Message::ListReply { .. } | Message::ReadReply { .. } = envelope.message {
            let found = dots::check_message(&monitor.truth, envelope);
            monitor.report(self.now_us, Promise::OneDotOneValue, found);
        }
        self.check_conduct(monitor, from, to, envelope);
        self.check_put_message(monitor, from, to, envelope);
        self.check_rules_of_message(monitor, from, to, envelope);
        self.check_evidence(monitor, from, to, &envelope.message);
        self.check_claims(monitor, from, self.id_of(to), envelope);
        self.check_forwarding(monitor, from, envelope);
        self.note_cut_scans(monitor, from, to, &envelope.message);
    }

    /// Checks an answer as it leaves its node for a client.
    pub(crate) fn check_answer(
        &mut self,
        monitor: &mut Monitor,
        member: usize,
        token: ClientToken,
        in_flight: Option<InFlight>,
        answer: &Answer,
    ) {
        self.note_store_answer(monitor, token, answer);
        self.check_sloppy_answer(monitor, member, token, answer);
        let is_garbage = in_flight.is_some_and(|asked| self.check_chunk_answer(monitor, &asked, answer));
        if let Some(asked) = in_flight.filter(|_| !is_garbage) {
            self.check_service(monitor, &asked, answer);
        }
        if self.is_calm() && is_garbage {
            monitor.decline(Promise::ChangesUnnoticed, "the chunk was collected");
        } else if self.is_calm() {
            monitor.report(
                self.now_us,
                Promise::ChangesUnnoticed,
                epochs::check_undisturbed(
                    answer,
                    in_flight
                        .as_ref()
                        .map_or(u64::MAX, |at| self.now_us.saturating_sub(at.arrival_us)),
                ),
            );
        }
        if let Answer::Put(outcome) = answer
            && let Some((write, w)) = in_flight.and_then(|at| at.write)
        {
            self.check_hosts_of_ack(monitor, write, w, outcome);
            let layout = monitor.truth.layout_of(outcome).unwrap_or(&self.layout);
            // A write waits for a second zone for half of its time. Clocks drift, so the check leaves a margin.
            let judgement = if layout.settings().zones.rule == ZoneRule::Ignored {
                Err(NoCase)
            } else if in_flight.is_some_and(|at| self.now_us < at.arrival_us + u64::from(at.deadline_ms) * 490) {
                Ok(hosts::check_zones(
                    &monitor.truth,
                    monitor.truth.write(write).key,
                    outcome,
                    w,
                    layout,
                ))
            } else {
                Err(Declined("the write has waited long enough for a second zone"))
            };
            monitor.judge(self.now_us, Promise::SyncedAcks, judgement);
        }
    }

    fn note_put_answered(&self, monitor: &mut Monitor, coordinator: usize, outcome: &PutOutcome) {
        if let Some(layout) = self.plan.changes.and(self.members[coordinator].layout.clone()) {
            monitor.truth.answer_in(outcome, layout);
        }
        if let Some(truth) = &mut monitor.versions
            && !outcome.hinted.is_empty()
            && !outcome.version.is_null()
        {
            truth.ranked_by_stand_ins.insert((outcome.version, outcome.dot));
        }
    }

    fn check_hosts_of_ack(&self, monitor: &mut Monitor, write: crate::truth::WriteIx, w: u8, outcome: &PutOutcome) {
        let key = monitor.truth.write(write).key;
        if self.plan.hosts.is_empty() {
            return;
        }
        let found = hosts::check_ack(&monitor.truth, key, outcome, w, &self.plan.hosts);
        monitor.report(self.now_us, Promise::SyncedAcks, found);
    }
}

/// The outcome of a put that an effect reports, to a client or to the member that has forwarded the put.
fn put_outcome(effect: &Effect) -> Option<&PutOutcome> {
    match effect {
        Effect::Answer(_, Answer::Put(outcome)) => Some(outcome),
        Effect::Send(_, envelope) => match &envelope.message {
            Message::ForwardReply {
                answer: Answer::Put(outcome),
                ..
            } => Some(outcome),
            _ => None,
        },
        _ => None,
    }
}

impl Judged for World {
    type ReadEvidence = ReadEvidence;
    type RuleEvidence = RuleEvidence;

    fn rule_evidence(members: usize) -> RuleEvidence {
        RuleEvidence::new(members)
    }
}
