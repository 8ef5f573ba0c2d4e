//! Carries out what nodes want: messages, replies to clients, syncs of disks, timers.

use holdfast_core::layout::LayoutStamp;
use holdfast_core::node::{Input, Node};
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::place::Place;
use holdfast_core::types::storage::{Space, Storage, WriteSeq};
use holdfast_core::wire::effect::{ClientToken, Effect};
use holdfast_core::wire::format::message::{decode, encode};
use holdfast_core::wire::message::{Envelope, Message};
use holdfast_core::wire::request::{Answer, PutOutcome};

use super::situations::note_sent;
use super::{ClientEvent, Event, Process, RareWork, World};
use crate::checkers::{Promise, clocks, dots, durable, hosts, layouts};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::observation::{Cause, RowChange};
use crate::trace_text;
use crate::truth::NodeIx;

/// The longest disk operation. Longer than any client waits, but short enough to end when all
/// faults have ended.
pub(super) const DISK_US_MAX: u64 = 8_000_000;

/// Shortest time between two retries of a connection, in microseconds.
const RETRANSMIT_US: u64 = 200_000;

impl World {
    /// Checks what a node wrote in a step, and carries out its effects.
    pub(super) fn after_step(&mut self, monitor: &mut Monitor, member: usize, cause: Cause, effects: Vec<Effect>) {
        let of = &mut self.members[member];
        let (Process::Up(node) | Process::Starting(node, _) | Process::Stopping(node, _)) = &of.process else {
            return;
        };
        let (actor, layout, registry) = (node.actor(), node.layout().clone(), node.registry());
        for change in of.disk.take_changes() {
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
            for home in change.settled_homes.iter().filter(|home| is_home(home)) {
                if let Some(home) = self.ids.iter().position(|id| id == home) {
                    monitor.hint_settled(self.now_us, &change, NodeIx(home));
                }
            }
            if let Some(found) = self.begun_by_a_wrong_clock(monitor, member, cause, &change) {
                monitor.violated(self.now_us, Promise::RightClockFirst, found);
            }
            if !monitor.has_real_jobs {
                monitor.row_written(self.now_us, NodeIx(member), actor, cause, &change);
            } else if let Some(watched) = &mut monitor.watched_rows {
                // A former home erases its rows after a handover (rule L5), which no job's oracle judges.
                let is_former_home = Place::parse(&change.key).is_some_and(|(place, _)| {
                    let copies = layouts::n_of_any(&registry, place.bucket);
                    copies.is_some_and(|copies| !layout.is_home(self.ids[member], place.partition, copies))
                });
                if change.after.is_some() || !is_former_home {
                    watched.push(change);
                }
            }
        }
        self.check_caught_up(monitor, member);
        self.watch_handover(monitor, member);
        self.check_chunk_operations(monitor, member, layout.stamp());
        self.check_rules_after_step(monitor, member);
        let mut loads = Vec::new();
        for effect in effects {
            if let Some(outcome) = put_outcome(&effect)
                && outcome.coordinator == self.ids[member]
            {
                self.rules.puts[member].note_answer(outcome);
                self.note_put_answered(monitor, member, outcome);
            }
            self.check_lack_of_hosts(monitor, member, cause, &effect);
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
        self.plan_disk(member);
        self.plan_timer(member);
        self.plan_gossip(member);
        self.begin_loads(monitor, member, cause, loads);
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

    /// A broken promise, if a node whose clock is off has just begun a write.
    fn begun_by_a_wrong_clock(
        &self,
        monitor: &Monitor,
        member: usize,
        cause: Cause,
        change: &RowChange,
    ) -> Option<String> {
        let of = &self.members[member];
        let Process::Up(node) = &of.process else { return None };
        node.clock_off_ms()?;
        let by = match cause {
            Cause::Asked(_) => of.id,
            Cause::Handed(_, by) | Cause::Granted(by) => by,
            Cause::Other => return None,
        };
        let homes = monitor.begun(node.actor(), node.layout(), change)?;
        let views = node.members(of.clock.read(self.now_us));
        let heard = clocks::counted_leads(of.id, node.layout(), &views);
        let others = views.iter().filter(|view| view.node != of.id && view.node != by);
        let others: Vec<clocks::HomeClock> = others
            .filter(|view| homes.contains(&view.node))
            .map(|view| clocks::HomeClock::new(view, node.is_up(view.node)))
            .collect();
        clocks::check_begun(member, &heard, &others)
    }

    fn plan_disk(&mut self, member: usize) {
        let of = &mut self.members[member];
        let incarnation = of.incarnation;
        for token in of.disk.take_chunk_operations() {
            let mut latency_us = self.plan.sync_us / 2 + self.rng.below(self.plan.sync_us * of.slowness);
            if self.plan.has_disk_queues {
                latency_us = of.queue_for_arm(self.now_us, latency_us);
            }
            let latency_us = latency_us.min(DISK_US_MAX);
            self.queue.push(
                self.now_us + latency_us,
                Event::ChunkDone {
                    member,
                    incarnation,
                    token,
                },
            );
        }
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
            let latency_us = latency_us.min(DISK_US_MAX);
            let at_us = self.now_us + latency_us;
            self.queue.push(
                at_us,
                Event::SyncDone {
                    member,
                    incarnation,
                    seq,
                },
            );
            if of.doomed_us.is_some() {
                // What was written may already have been sent, but is not on the disk.
                let fails_us = self.now_us + self.rng.below(latency_us);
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
        self.plan_disk(member);
    }

    pub(super) fn send(&mut self, monitor: &mut Monitor, from: usize, to: NodeId, mut envelope: Envelope) {
        let Some(to) = self.number_of(to) else {
            return;
        };
        let found = dots::check_message(&monitor.truth, &envelope);
        monitor.report(self.now_us, Promise::OneDotOneValue, found);
        note_sent(monitor, from, &envelope);
        self.note_full_witness(monitor, from, &envelope.message);
        self.watch_comparisons(monitor, from, to, &envelope.message);
        self.note_offers(from, to, &envelope.message);
        self.refuse_range(monitor, to, &mut envelope.message);
        self.feign_hints(monitor, from, &mut envelope.message);
        self.check_put_message(monitor, from, to, &envelope);
        self.check_rules_of_message(monitor, from, to, &envelope);
        self.check_evidence(monitor, from, to, &envelope.message);
        self.check_listing_reply(monitor, from, to, &envelope.message);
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
            || self.disturb_change(monitor, [from, to], &envelope.message)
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
        let fate = self.network.send(&mut self.rng, self.now_us, from, to, self.plan.holds);
        monitor.trace.line(self.now_us, || {
            let fate = match fate.arrival_us {
                None => "LOST".to_owned(),
                Some(at_us) => format!("+{} us", at_us - self.now_us),
            };
            format!("n{from} -> n{to} {fate}: {}", trace_text::envelope(&envelope))
        });
        let envelope = if self.uses_wire {
            through_wire(monitor, self.now_us, envelope)
        } else {
            envelope
        };
        let to_incarnation = self.incarnation_of(to);
        self.note_late_piece(monitor, &envelope.message, fate.arrival_us.max(fate.again_us));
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
        if let Some(at_us) = self
            .outage
            .defers(self.now_us, from, &envelope.message)
            .filter(|_| !self.healed)
        {
            return self.deliver_at(at_us, from, to, to_incarnation, envelope);
        }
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
        if self.is_gateway(to) {
            return self.gateway_receives(monitor, from, envelope);
        }
        self.receive_listing(monitor, from, to, &mut envelope.message);
        self.fail_read_of_register(monitor, to, &mut envelope.message);
        self.note_for_rules(from, to, &envelope.message);
        self.note_evidence(from, to, &envelope.message);
        self.feed(monitor, to, Input::Peer(self.id_of(from), envelope));
    }

    pub(super) fn answer(&mut self, monitor: &mut Monitor, member: usize, token: ClientToken, answer: Answer) {
        let in_flight = self.in_flight.remove(&token);
        self.check_sloppy_answer(monitor, member, token, &answer);
        let is_garbage = in_flight.is_some_and(|asked| self.check_chunk_answer(monitor, &asked, &answer));
        if let Some(asked) = in_flight.filter(|_| !is_garbage) {
            self.check_service(monitor, &asked, &answer);
        }
        if self.is_calm() && !is_garbage {
            monitor.report(
                self.now_us,
                Promise::ChangesUnnoticed,
                layouts::check_undisturbed(
                    &answer,
                    in_flight
                        .as_ref()
                        .map_or(u64::MAX, |at| self.now_us.saturating_sub(at.arrival_us)),
                ),
            );
        }
        if let Answer::Put(outcome) = &answer
            && let Some((write, w)) = in_flight.and_then(|at| at.write)
        {
            self.check_ack(monitor, write, w, outcome);
            // A write waits for a second zone for half of its time. Clocks drift, so the check leaves a margin.
            if in_flight.is_some_and(|at| self.now_us < at.arrival_us + u64::from(at.deadline_ms) * 490) {
                let (truth, layout) = (&monitor.truth, monitor.truth.layout_of(outcome).unwrap_or(&self.layout));
                let found = hosts::check_zones(truth, truth.write(write).key, outcome, w, layout);
                monitor.report(self.now_us, Promise::SyncedAcks, found);
            }
        }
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

    fn check_ack(&self, monitor: &mut Monitor, write: crate::truth::WriteIx, w: u8, outcome: &PutOutcome) {
        let key = monitor.truth.write(write).key;
        let found = durable::check_ack(&monitor.truth, key, outcome, w, &self.ids).or_else(|| {
            let hosts = Some(&self.plan.hosts).filter(|hosts| !hosts.is_empty())?;
            hosts::check_ack(&monitor.truth, key, outcome, w, hosts)
        });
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

/// The message after encoding and decoding, which must not change it.
fn through_wire(monitor: &mut Monitor, now_us: u64, envelope: Envelope) -> Envelope {
    monitor.coverage.note(Situation::WireRoundTrips);
    let (head, payload) = encode(&envelope);
    match decode(head.into(), payload) {
        Ok(read) if read == envelope => read,
        Ok(read) => {
            let what = format!("sent {envelope:?}, read {read:?}");
            monitor.violated(now_us, Promise::WireFaithful, what);
            envelope
        }
        Err(error) => {
            monitor.violated(now_us, Promise::WireFaithful, format!("{error:?} in {envelope:?}"));
            envelope
        }
    }
}
