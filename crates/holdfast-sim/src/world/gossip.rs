//! Gossip datagrams and their timers, in a queue of their own.
//!
//! A run waits until no operation is left, but gossip never ends, so its queue does not count. Both
//! queues share one clock; at the same instant, operations come first. Datagrams use their own
//! random stream, so that they do not change the fate of the messages.

use bytes::Bytes;
use holdfast_core::node::Input;
use holdfast_core::types::event::ClusterEvent;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::state::MemberState;
use holdfast_core::wire::effect::Notice;
use holdfast_core::wire::format::datagram::DATAGRAM_BYTES_MAX;

use super::reach::MemberPair;
use super::{Event, Process, SimulatedMachine, World};
use crate::coverage::Situation;
use crate::monitor::Monitor;

/// Time between two inspections of what members think of each other.
const INSPECTION_US: u64 = 1_000_000;

impl World {
    /// When the next event is due, including gossip.
    #[must_use]
    pub fn next_of_all_us(&self) -> Option<u64> {
        [self.queue.next_at_us(), self.gossip_queue.next_at_us()]
            .into_iter()
            .flatten()
            .min()
    }

    pub(super) fn plan_inspections(&mut self) {
        if self.members.len() > 1 {
            self.gossip_queue.push(self.now_us + INSPECTION_US, Event::Inspect);
        }
    }

    pub(super) fn plan_gossip(&mut self, member: usize) {
        let of = &mut self.members[member];
        let Process::Up(node) = &of.process else { return };
        let Some(wanted_us) = node.next_gossip_us() else { return };
        let planned_us = of.clock.true_us_of(wanted_us).max(self.now_us + 1);
        if of.gossip_at_us.is_none_or(|at_us| planned_us < at_us) {
            of.gossip_at_us = Some(planned_us);
            let incarnation = of.incarnation;
            let event = Event::GossipTimer {
                member,
                planned_us,
                incarnation,
            };
            self.gossip_queue.push(planned_us, event);
        }
    }

    pub(super) fn gossip_timer(&mut self, monitor: &mut Monitor, member: usize, planned_us: u64, incarnation: u32) {
        let of = &mut self.members[member];
        if of.incarnation != incarnation || of.gossip_at_us != Some(planned_us) {
            return;
        }
        of.gossip_at_us = None;
        let now = of.clock.read(self.now_us);
        let Process::Up(node) = &of.process else { return };
        if node.next_gossip_us().is_some_and(|wanted_us| wanted_us <= now.mono_us) {
            self.feed(monitor, member, Input::Timer);
        } else {
            self.plan_gossip(member);
        }
    }

    pub(super) fn send_datagram(&mut self, monitor: &mut Monitor, from: usize, to: NodeId, bytes: &Bytes) {
        let Some(to) = self.ids.iter().position(|id| *id == to) else {
            return;
        };
        assert!(bytes.len() <= DATAGRAM_BYTES_MAX, "a datagram of {} bytes", bytes.len());
        let fate = self.network.send_datagram(&mut self.gossip_rng, self.now_us, from, to);
        monitor.coverage.note(Situation::Datagrams);
        for at_us in [fate.arrival_us, fate.again_us].into_iter().flatten() {
            let bytes = bytes.clone();
            self.gossip_queue.push(at_us, Event::Datagram { from, to, bytes });
        }
    }

    /// A datagram belongs to no connection, so it reaches whichever process runs when it arrives.
    pub(super) fn deliver_datagram(&mut self, monitor: &mut Monitor, from: usize, to: usize, bytes: Bytes) {
        if self.members[to].is_up() && !self.network.is_cut(from, to) {
            monitor
                .trace
                .mix([self.now_us, from as u64, to as u64, bytes.len() as u64]);
            self.contacts[to][from].heard_us = self.now_us;
            if self.has_started_since_death(to, from) {
                self.contacts[to][from].misled_us = Some(self.now_us);
            }
            self.members[to].isolations.note_datagram(self.now_us);
            let sender = self.ids[from];
            self.feed(monitor, to, Input::Datagram(sender, bytes));
        }
    }

    pub(super) fn note_event(&mut self, monitor: &mut Monitor, member: usize, event: ClusterEvent) {
        monitor.trace.line(self.now_us, || format!("n{member} says {event:?}"));
        if let ClusterEvent::MemberUp {
            node,
            was: MemberState::Down | MemberState::Stopped,
        }
        | ClusterEvent::MemberSuspect(node) = &event
            && let Some(peer) = self.number_of(*node)
        {
            self.contacts[member][peer].revived_us = self.now_us;
            if member.max(peer) < self.members.len() && self.is_misled_by_isolated(member, peer) {
                self.contacts[member][peer].misled_us = Some(self.now_us);
            }
        }
        match event {
            ClusterEvent::MemberSuspect(_) => monitor.coverage.note(Situation::Suspicions),
            ClusterEvent::MemberUp { was, .. } => match was {
                MemberState::Suspect => monitor.coverage.note(Situation::Refutations),
                MemberState::Down | MemberState::Stopped => monitor.coverage.note(Situation::Returns),
                _ => {}
            },
            ClusterEvent::MemberDown(node) => {
                monitor.coverage.note(Situation::Deaths);
                self.check_seen_down(monitor, member, node);
            }
            ClusterEvent::MemberStopped(node) => self.check_seen_stopped(monitor, member, node),
            ClusterEvent::ClockOff { .. } => monitor.coverage.note(Situation::ClocksOff),
            ClusterEvent::Filled => {
                monitor.coverage.note(Situation::DisksFilled);
                self.check_refill(monitor, member);
            }
            ClusterEvent::RegisterDamaged { .. } => monitor.coverage.note(Situation::RegistersDamaged),
            ClusterEvent::AutopilotRemoves { member: dead } => {
                self.note_proposed_removal(member, dead);
            }
            ClusterEvent::Rejoined => monitor.coverage.note(Situation::Rejoins),
            ClusterEvent::GateHeld { .. } => monitor.coverage.note(Situation::BarriersHeld),
            ClusterEvent::Forgotten { .. } => {
                monitor.coverage.note(Situation::BarriersOpened);
                monitor
                    .coverage
                    .add(Situation::FreedWithoutAll, self.has_long_absence().into());
            }
            // The other events are checked where they happen.
            _ => {}
        }
    }

    pub(super) fn note_notice(&self, monitor: &mut Monitor, member: usize, notice: &Notice) {
        monitor.trace.line(self.now_us, || format!("n{member} says {notice:?}"));
        match notice {
            Notice::DutyDone(_) => monitor.coverage.note(Situation::DisksSwapped),
            Notice::DutyDelayed(..)
            | Notice::TakeOverRefused(_)
            | Notice::OldRecordsDelayed(_)
            | Notice::GivingUpRefused
            | Notice::OlderMembers(_)
            | Notice::OldRowsNeedSalvage
            | Notice::BeyondRepair(_)
            | Notice::BucketLost(_)
            | Notice::RecordTakenFromFormerHome(_) => {}
            Notice::DeletionRefused { check, key } => self.report_refused_deletion(monitor, member, check.rule(), key),
        }
    }

    /// The true state of two members, and what the first believes of the second.
    pub(crate) fn pair(&self, observer: usize, of: usize) -> MemberPair {
        let [one, other] = [&self.members[observer], &self.members[of]];
        let links_good_us = self
            .network
            .good_since(observer, of)
            .zip(self.network.good_since(of, observer));
        let knows =
            |one: &SimulatedMachine, other| one.layout.as_ref().is_some_and(|layout| layout.role(other).is_some());
        let links_good_us = links_good_us.filter(|_| knows(one, other.id) && knows(other, one.id));
        let good_since_us = match (
            one.runs_since(self.now_us),
            other.runs_since(self.now_us),
            links_good_us,
        ) {
            (Some(one_us), Some(other_us), Some((there_us, back_us))) => {
                Some(one_us.max(other_us).max(there_us).max(back_us))
            }
            _ => None,
        };
        let state = match &one.process {
            Process::Up(node) if knows(one, other.id) => Some(node.member_state(one.clock.read(self.now_us), other.id)),
            _ => None,
        };
        MemberPair {
            names: (observer, of),
            state,
            good_since_us,
            observer_runs_since_us: one.runs_since(self.now_us),
            dead_since_us: other.is_down().then_some(other.down_since_us),
        }
    }

    /// Whether `dead` is down, and the process of `member` is too young to know its last generation.
    pub(crate) fn has_started_since_death(&self, member: usize, dead: usize) -> bool {
        self.members[dead].is_down() && self.members[member].up_since_us >= self.members[dead].down_since_us
    }

    pub(super) fn inspect(&mut self, monitor: &mut Monitor) {
        self.check_pairs(monitor);
        self.swap_failed_disk(monitor);
        self.check_replaced(monitor);
        self.check_clocks_noticed(monitor);
        self.check_reports_heard(monitor);
        self.plan_inspections();
    }

    /// Takes a member away, after announcing maintenance, for longer than the others need to
    /// notice.
    pub fn absent(&mut self, monitor: &mut Monitor, member: usize, lasts_us: u64) {
        let id = self.ids[member];
        let present = self.present();
        let connected_to = present[present.partition_point(|other| *other <= member) % present.len()];
        self.feed(monitor, connected_to, Input::Maintain(id, true));
        self.kill(monitor, member, false, lasts_us);
    }
}
