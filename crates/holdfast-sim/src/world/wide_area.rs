//! Sends transfers between sites through the simulated uplinks, and tells each sender what is still in transit (rules Z1, Z3).

use holdfast_core::node::Input;
use holdfast_core::types::ids::NodeId;
use holdfast_core::wire::message::{Envelope, OpId};

use super::{Event, World};
use crate::coverage::Situation;
use crate::monitor::Monitor;

impl World {
    /// Returns the message unless it must wait for an uplink.
    pub(super) fn queue_for_uplink(&mut self, from: usize, to: usize, envelope: Envelope) -> Option<Envelope> {
        let Some(uplinks) = &mut self.uplinks else {
            return Some(envelope);
        };
        let unqueued = uplinks.queue(self.now_us, from, to, envelope);
        self.plan_uplinks();
        unqueued
    }

    pub(super) fn withdraw(&mut self, from: usize, to: NodeId, op: OpId) {
        if let Some((to, uplinks)) = self.number_of(to).zip(self.uplinks.as_mut()) {
            uplinks.withdraw(from, to, op);
        }
    }

    pub(super) fn plan_uplinks(&mut self) {
        let next_us = self.uplinks.as_ref().and_then(|uplinks| uplinks.next_us());
        if let Some(next_us) = next_us.filter(|next_us| self.uplinks_at_us.is_none_or(|at_us| *next_us < at_us)) {
            self.uplinks_at_us = Some(next_us);
            self.queue.push(next_us.max(self.now_us), Event::Uplinks);
        }
    }

    pub(super) fn advance_uplinks(&mut self, monitor: &mut Monitor) {
        let now_us = self.now_us;
        self.uplinks_at_us.take_if(|at_us| *at_us <= now_us);
        while let Some(sent) = self.uplinks.as_mut().and_then(|uplinks| uplinks.take_sent(now_us)) {
            self.transmit(monitor, sent.from, sent.to, sent.envelope);
        }
        let reports = self.uplinks.as_mut().map(|uplinks| uplinks.take_reports(now_us));
        for ((from, to), report) in reports.into_iter().flatten() {
            let runs = |member: usize| self.members[member].is_up() && !self.members[member].is_paused(now_us);
            if runs(from) && runs(to) && !self.network.is_cut(from, to) {
                monitor.coverage.note(Situation::LinksReported);
                self.feed(monitor, from, Input::Link(self.ids[to], report));
            }
        }
        self.plan_uplinks();
    }

    /// Reports the round trip time to a member that has just connected to another.
    pub(super) fn ping(&mut self, monitor: &mut Monitor, from: usize, to: usize) {
        if let Some(round_trip_us) = self.uplinks.as_ref().map(|uplinks| uplinks.round_trip_us(from, to)) {
            self.feed(monitor, from, Input::Pinged(self.ids[to], round_trip_us));
        }
    }
}
