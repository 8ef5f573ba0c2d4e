//! Carries out what nodes want: messages, replies to clients, syncs of disks, timers.

use holdfast_core::node::{Input, Node};
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::storage::{Storage, WriteSeq};
use holdfast_core::wire::effect::{ClientToken, Effect};
use holdfast_core::wire::message::{Envelope, Message, Refusal};
use holdfast_core::wire::request::Answer;

use super::situations::note_sent;
use super::{ClientEvent, Event, Process, RareWork, World};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::observation::Cause;
use crate::plan::SlowStep;
use crate::trace_text;

/// The longest disk operation. Longer than any client waits, but short enough to end when all
/// faults have ended.
pub(super) const DISK_US_MAX: u64 = 8_000_000;

/// Shortest time between two retries of a connection, in microseconds.
const RETRANSMIT_US: u64 = 200_000;

impl World {
    /// Shows the checkers what a node wrote in a step, and carries out its effects.
    pub(super) fn after_step(&mut self, monitor: &mut Monitor, member: usize, cause: Cause, effects: Vec<Effect>) {
        if self.members[member].is_down() {
            return;
        }
        self.check_replica_step(monitor, member, &effects);
        self.check_step(monitor, member, cause);
        let mut loads = Vec::new();
        for effect in effects {
            self.check_effect(monitor, member, cause, &effect);
            match effect {
                _ if self.members[member].has_left => {}
                Effect::LayoutChanged(layout) => self.layout_adopted(monitor, member, &layout),
                Effect::LayoutAnswer(token, result) => self.change_answered(monitor, token, &result),
                Effect::Send(to, envelope) => self.send(monitor, member, to, envelope),
                Effect::Withdraw { to, op, .. } => self.withdraw(member, to, op),
                Effect::Answer(token, answer) => self.answer(monitor, member, token, answer),
                Effect::Load(token, load) => loads.push((token, load)),
                Effect::Code(op, job) => self.begin_coding(member, op, job),
                Effect::Datagram(to, bytes) => self.send_datagram(monitor, member, to, &bytes),
                Effect::Event(event) => self.note_event(monitor, member, event),
                Effect::Notice(notice) => self.note_notice(monitor, member, &notice),
                Effect::PutDataAside | Effect::PutDamagedRowsAside => {
                    let incarnation = self.members[member].incarnation;
                    let at_us = self.now_us + 1_000;
                    self.queue.push(at_us, Event::MoveDataAside { member, incarnation });
                }
                Effect::ReadOldRecords(from) => self.queue.push(self.now_us, Event::ReadOldRecords(member, from)),
                Effect::StartAgain => {
                    let incarnation = self.members[member].incarnation;
                    self.queue.push(self.now_us, Event::StartAgain { member, incarnation });
                }
                Effect::AskReadOnlyDisks(..) => unreachable!("no simulated host has a read-only disk"),
                // The registry is compared with the disk at the end of the run.
                Effect::RegistryChanged(_) | Effect::Found(..) | Effect::Salvaged(..) => {}
            }
        }
        if self.members[member].has_left {
            return self.retire(monitor, member);
        }
        self.plan_disk(monitor, member);
        self.plan_timer(member);
        self.plan_gossip(member);
        self.begin_loads(monitor, member, cause, loads);
    }

    fn plan_disk(&mut self, monitor: &mut Monitor, member: usize) {
        let incarnation = self.members[member].incarnation;
        for token in self.members[member].disk.take_chunk_operations() {
            let of = &mut self.members[member];
            let mut latency_us = self.plan.sync_us / 2 + self.rng.below(self.plan.sync_us * of.slowness);
            if self.plan.has_disk_queues {
                latency_us = of.queue_for_arm(self.now_us, latency_us);
            }
            let at_us = self.now_us + latency_us.min(DISK_US_MAX);
            let at_us = self.stretch(monitor, SlowStep::ChunkOperation, [member; 2], at_us);
            self.queue.push(
                at_us,
                Event::ChunkDone {
                    member,
                    incarnation,
                    token,
                },
            );
        }
        let of = &mut self.members[member];
        let seq = of.disk.last_write();
        if !of.syncing && seq > of.disk.store.last_synced() {
            of.syncing = true;
            let mut latency_us = (self.plan.sync_us + self.rng.below(self.plan.sync_us)) * of.slowness;
            if self.plan.has_disk_queues {
                latency_us = of.queue_for_arm(self.now_us, latency_us);
            }
            if of.doomed_us.is_some() || of.refuses_writes {
                // The last sync before a power cut or a failure is slow, so that several batches depend on it.
                latency_us *= 1 + self.rng.below(100);
            }
            let at_us = self.stretch(
                monitor,
                SlowStep::Sync,
                [member; 2],
                self.now_us + latency_us.min(DISK_US_MAX),
            );
            self.queue.push(
                at_us,
                Event::SyncDone {
                    member,
                    incarnation,
                    seq,
                },
            );
            if self.members[member].doomed_us.is_some() {
                // What was written may already have been sent, but is not on the disk.
                let fails_us = self.now_us + self.rng.below(at_us - self.now_us);
                self.queue.push(fails_us, Event::PowerFails { member, incarnation });
            }
        }
    }

    pub(super) fn plan_timer(&mut self, member: usize) {
        let of = &mut self.members[member];
        let Process::Up(node) = &of.process else { return };
        let Some(wanted_us) = wanted_us(node, self.awaits_rare) else {
            return;
        };
        let planned_us = of.clock.true_us_of(wanted_us).max(self.now_us + 1);
        if of.timer_at_us.is_none_or(|at_us| planned_us < at_us) {
            of.timer_at_us = Some(planned_us);
            let incarnation = of.incarnation;
            self.queue.push(
                planned_us,
                Event::Timer {
                    member,
                    planned_us,
                    incarnation,
                },
            );
        }
    }

    /// Whether all that is queued are timers that earlier ones have superseded, so no node has work and no message travels.
    #[must_use]
    pub fn has_only_superseded_timers(&self) -> bool {
        self.queue.events().all(|event| match *event {
            Event::Timer { member, planned_us, .. } => self.members[member].timer_at_us != Some(planned_us),
            _ => false,
        })
    }

    pub(super) fn timer(&mut self, monitor: &mut Monitor, member: usize, planned_us: u64, incarnation: u32) {
        let of = &mut self.members[member];
        if of.incarnation != incarnation || of.timer_at_us != Some(planned_us) {
            return;
        }
        of.timer_at_us = None;
        let now = of.clock.read(self.now_us);
        let Process::Up(node) = &of.process else { return };
        if wanted_us(node, self.awaits_rare).is_some_and(|wanted_us| wanted_us <= now.mono_us) {
            self.feed(monitor, member, Input::Timer);
        } else {
            self.plan_timer(member);
        }
    }

    pub(super) fn sync_done(&mut self, monitor: &mut Monitor, member: usize, incarnation: u32, seq: WriteSeq) {
        let of = &mut self.members[member];
        if of.incarnation != incarnation {
            return;
        }
        if of.refuses_writes {
            monitor.coverage.note(Situation::SyncsFailed);
            return self.end_by_disk(monitor, member);
        }
        of.syncing = false;
        let Some(synced) = of.disk.store.sync_up_to(seq) else {
            return;
        };
        monitor.truth.copies[member].synced(synced);
        self.note_synced_votes(member, synced);
        monitor.trace.mix([self.now_us, member as u64, 1, synced.0]);
        self.aim_damage(monitor, member);
        match &self.members[member].process {
            Process::Up(_) => self.feed(monitor, member, Input::Synced(synced)),
            Process::Starting(_, until) if synced >= *until => self.serve(monitor, member, synced),
            Process::Stopping(_, until) if synced >= *until => self.stopped(monitor, member),
            _ => {}
        }
        self.plan_disk(monitor, member);
    }

    pub(super) fn send(&mut self, monitor: &mut Monitor, from: usize, to: NodeId, mut envelope: Envelope) {
        let Some(to) = self.number_of(to) else {
            return;
        };
        note_sent(monitor, from, &envelope);
        self.note_full_witness(monitor, from, &envelope.message);
        self.watch_comparisons(monitor, from, to, &envelope.message);
        self.refuse_range(monitor, to, &mut envelope.message);
        self.withhold_records(monitor, to, &mut envelope.message);
        self.feign_hints(monitor, from, &mut envelope.message);
        self.check_sent(monitor, from, to, &envelope);
        if matches!(&envelope.message, Message::Write(write) if !write.stands_for.is_empty()) {
            self.contacts[from][to].hinted_us = self.now_us;
        }
        // Reads prefer the home that coordinates rounds. A lost one is repeated to another home.
        let is_at_risk = matches!(
            envelope.message,
            Message::Round { .. } | Message::Read { .. } | Message::List { .. }
        );
        // A lost write leaves a version on only some homes, which makes gets and listings take a second round trip.
        let is_at_risk = is_at_risk || monitor.versions.is_some() && matches!(envelope.message, Message::Write(_));
        let is_racing = monitor.chosen.is_some() && self.faults_from_us.is_some();
        if is_at_risk && is_racing && !self.healed && self.rng.per_mille(self.plan.round_loss)
            || self.is_missed(monitor, to, &envelope.message)
            || self.disturbs_repair(from, &envelope.message)
            || self.is_kept_from_refill(monitor, [from, to], &envelope.message)
            || self.disturbs_put(monitor, from, to, &envelope)
            || self.is_lost_in_change(monitor, from, &envelope.message)
        {
            self.contacts[from][to].dropped_us = self.now_us;
            return monitor.trace.line(self.now_us, || {
                format!("n{from} -> n{to} LOST: {}", trace_text::envelope(&envelope))
            });
        }
        if let Some(envelope) = self.queue_for_uplink(from, to, envelope) {
            self.transmit(monitor, from, to, envelope);
        }
    }

    /// Decides the fate of a message that leaves its machine.
    pub(super) fn transmit(&mut self, monitor: &mut Monitor, from: usize, to: usize, envelope: Envelope) {
        let mut fate = self.network.send(&mut self.rng, self.now_us, from, to, self.plan.holds);
        if let Some(at_us) = fate.arrival_us.filter(|_| !fate.late) {
            fate.arrival_us = Some(self.stretch_message(monitor, [from, to], &envelope, at_us));
        }
        monitor.trace.line(self.now_us, || {
            let fate = match fate.arrival_us {
                None => "LOST".to_owned(),
                Some(at_us) => format!("+{} us", at_us - self.now_us),
            };
            format!("n{from} -> n{to} {fate}: {}", trace_text::envelope(&envelope))
        });
        let envelope = if self.uses_wire {
            self.through_wire(monitor, envelope)
        } else {
            envelope
        };
        let to_incarnation = self.incarnation_of(to);
        self.note_late_piece(monitor, &envelope.message, fate.arrival_us.max(fate.again_us));
        Self::note_refetch(monitor, from, to, &envelope.message);
        if fate.late {
            monitor.coverage.note(Situation::MessagesLate);
        }
        if let Some(at_us) = fate.again_us {
            monitor.coverage.note(Situation::MessagesDoubled);
            self.deliver_at(at_us, from, to, to_incarnation, envelope.clone());
        }
        match fate.arrival_us {
            None => monitor.coverage.note(Situation::MessagesLost),
            Some(at_us) => self.deliver_at(at_us, from, to, to_incarnation, envelope),
        }
    }

    fn deliver_at(&mut self, at_us: u64, from: usize, to: usize, to_incarnation: u32, envelope: Envelope) {
        let envelope = Box::new(envelope);
        let event = Event::Deliver {
            from,
            to,
            to_incarnation,
            envelope,
        };
        self.queue.push(at_us, event);
    }

    pub(super) fn deliver(
        &mut self,
        monitor: &mut Monitor,
        from: usize,
        to: usize,
        to_incarnation: u32,
        mut envelope: Envelope,
    ) {
        self.aim_absence(monitor, from, &envelope.message);
        let takes = self.takes(to, to_incarnation);
        let is_cut = self.network.is_cut(from, to);
        if takes && is_cut && self.plan.holds {
            // The connection keeps retrying, and the receiver does not know that the sender gave
            // up.
            let at_us = self.now_us + self.rng.between(RETRANSMIT_US, 2 * RETRANSMIT_US);
            monitor.coverage.note(Situation::MessagesHeld);
            return self.deliver_at(at_us, from, to, to_incarnation, envelope);
        }
        if !takes || is_cut {
            monitor.coverage.note(Situation::MessagesLost);
            return;
        }
        monitor
            .trace
            .mix([self.now_us, from as u64, to as u64, trace_text::kind(&envelope.message)]);
        monitor.trace.line(self.now_us, || {
            format!("n{to} <- n{from}: {}", trace_text::envelope(&envelope))
        });
        self.contacts[to][from].heard_us = self.now_us;
        if matches!(&envelope.message, Message::ReadReply { result, .. } if matches!(result, Err(Refusal::Abstains))) {
            self.contacts[to][from].abstained_us = Some(self.now_us);
        }
        self.rules.forwards[to].note_arrival(&envelope.message);
        if self.is_gateway(to) {
            return self.gateway_receives(monitor, from, envelope);
        }
        self.lower_list_limit(monitor, &mut envelope.message);
        self.fail_read_of_register(monitor, to, &mut envelope.message);
        self.note_for_rules(from, to, &envelope.message);
        self.note_for_trust(from, to, &envelope);
        self.note_evidence(from, to, &envelope.message);
        self.feed(monitor, to, Input::Peer(self.id_of(from), envelope));
    }

    pub(super) fn answer(&mut self, monitor: &mut Monitor, member: usize, token: ClientToken, answer: Answer) {
        let in_flight = self.in_flight.remove(&token);
        self.note_lack_of_zones(monitor, member, &answer);
        self.check_answer(monitor, member, token, in_flight, &answer);
        monitor.trace.mix([self.now_us, member as u64, 2, token.0]);
        monitor.trace.line(self.now_us, || {
            format!("n{member} answers {}: {}", token.0, trace_text::answer(&answer))
        });
        if self.rng.per_mille(self.lost_answers) {
            return monitor.coverage.note(Situation::AnswersLost);
        }
        let at_us = self.now_us + self.rng.between(50, 500);
        self.queue
            .push(at_us, Event::Client(ClientEvent::Answer(token, Box::new(answer))));
    }
}

/// When a node wants to be woken, apart from gossip. Sweeps and looks for garbage happen when
/// something else wakes the node; only at the end of a run does the world wait for them.
fn wanted_us(node: &Node, rare: RareWork) -> Option<u64> {
    let sweeps = [node.next_collection_us(), node.next_sweep_us()].map(|at_us| at_us.filter(|_| rare.sweeps));
    let compares = rare.scrubs || node.trust() == Trust::Filling;
    let scrubs = [
        node.next_scrub_us().filter(|_| rare.scrubs),
        node.next_compare_us().filter(|_| compares),
    ];
    let rare = sweeps.into_iter().chain(scrubs).flatten();
    node.next_operation_us()
        .into_iter()
        .chain(node.next_layout_us())
        .chain(rare)
        .min()
}
