//! Sends transfers between sites through the simulated uplinks, and tells each sender what is still in transit (rules Z1, Z3).

use holdfast_core::node::Input;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::quorum::ZoneRule;
use holdfast_core::wire::message::{Envelope, OpId};
use holdfast_core::wire::request::{Answer, ClientRequest};

use super::{Event, World};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::plan::FAR_ROUND_TRIP_US;

/// A forwarded write that needs a second fan-out takes four round trips, and the same again if a home is passed over.
const ROUND_TRIPS_OF_REQUEST: u64 = 10;

impl World {
    /// After the faults every request must succeed, so its deadline must allow for the distance between the sites.
    /// Returns by how much that has extended it, in microseconds.
    pub(super) fn extend_deadline(&self, request: &mut ClientRequest) -> u64 {
        let round_trip_us = (self.plan.zones.wide_area.filter(|_| self.healed)).map_or(0, |it| it.round_trip_us);
        let added_ms = (ROUND_TRIPS_OF_REQUEST * round_trip_us / 1_000).saturating_sub(request.deadline_ms.into());
        request.deadline_ms += added_ms as u32;
        added_ms * 1_000
    }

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
            let is_far = (self.plan.zones.wide_area).is_some_and(|it| it.round_trip_us >= FAR_ROUND_TRIP_US);
            monitor.coverage.add(Situation::FarTransfers, is_far.into());
            monitor.coverage.add(Situation::TransfersPaced, sent.was_paced().into());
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

    /// Counts a write that fails in a layout which requires a second zone, while its node is connected to another member of
    /// its own zone and to none elsewhere (rule Z2).
    pub(super) fn note_lack_of_zones(&self, monitor: &mut Monitor, member: usize, answer: &Answer) {
        let is_required = self.layout.settings().zones.rule == ZoneRule::Required;
        if is_required && matches!(answer, Answer::WriteFailed(_)) && !self.is_gateway(member) {
            let zone_of = |machine: usize| self.layout.member(self.ids[machine]).map(|it| &it.zone);
            let mut peers = self.present();
            peers.retain(|peer| *peer != member);
            let (near, far): (Vec<usize>, Vec<usize>) =
                peers.iter().partition(|peer| zone_of(**peer) == zone_of(member));
            let is_connected = |peer: &usize| self.members[member].connected_to[*peer].is_some();
            let is_alone = near.iter().any(is_connected) && !far.is_empty() && !far.iter().any(is_connected);
            monitor.coverage.add(Situation::SecondZonesLacked, is_alone.into());
        }
    }

    /// Reports the round trip time to a member that has just connected to another.
    pub(super) fn ping(&mut self, monitor: &mut Monitor, from: usize, to: usize) {
        if let Some(round_trip_us) = self.uplinks.as_ref().map(|uplinks| uplinks.round_trip_us(from, to)) {
            self.feed(monitor, from, Input::Pinged(self.ids[to], round_trip_us));
        }
    }
}
