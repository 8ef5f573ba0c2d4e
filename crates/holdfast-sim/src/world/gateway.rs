//! A gateway beside the cluster. It is no member, stores nothing, and forwards the requests of some
//! clients. It is killed now and then, and then forgets everything. Its number follows those of the
//! members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_core::gateway::{Gateway, GatewayEffect, GatewayInput};
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::time::Now;
use holdfast_core::wire::message::{Envelope, Message};

use super::{Event, World};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::plan::SeedPlan;
use crate::rng::{Rng, Stream};
use crate::truth::EPOCH_MS;

/// Differs from every member's id.
const GATEWAY: NodeId = NodeId(0xfade_fade_fade_fade);

/// Time between two attempts to connect to a member.
const REDIAL_US: u64 = 1_000_000;

/// How often it is killed at most.
const DEATHS_MAX: u64 = 3;

pub(crate) struct SimulatedGateway {
    machine: Gateway,
    pub(super) incarnation: u32,
    timer_at_us: Option<u64>,
    /// For each member, the incarnation that it is connected to.
    connected_to: Vec<Option<u32>>,
    /// Members that it wants to connect to.
    wanted: BTreeSet<NodeId>,
}

impl World {
    /// The number under which clients reach the gateway, if the seed has one.
    #[must_use]
    pub fn gateway_number(&self) -> Option<usize> {
        self.gateway.is_some().then_some(self.members.len())
    }

    pub(crate) fn is_gateway(&self, number: usize) -> bool {
        number == self.members.len()
    }

    /// Starts the gateway and plans when it is killed.
    pub(super) fn plan_gateway(&mut self, plan: &SeedPlan) {
        if !plan.has_gateway {
            return;
        }
        self.start_gateway(1);
        if plan.is_calm() {
            return;
        }
        let mut rng = Rng::new(plan.seed, Stream::Gateway);
        for _ in 0..rng.below(DEATHS_MAX + 1) {
            self.queue.push(rng.below(plan.window_us), Event::GatewayDies);
        }
    }

    fn start_gateway(&mut self, incarnation: u32) {
        let now = self.gateway_clock();
        // It knows one member and has to find the others.
        let first = self.ids[incarnation as usize % self.ids.len()];
        // Where any member may leave, an operator must name them all.
        let wanted: BTreeSet<NodeId> = self
            .ids
            .iter()
            .copied()
            .filter(|id| *id == first || self.plan.changes.is_some())
            .collect();
        let contacts: Vec<_> = wanted.iter().map(|id| (*id, format!("{id}:9002"))).collect();
        let machine = Gateway::new(now, self.cluster, u64::from(incarnation), &contacts);
        self.gateway = Some(SimulatedGateway {
            machine,
            incarnation,
            timer_at_us: None,
            connected_to: vec![None; self.members.len()],
            wanted: wanted.clone(),
        });
        self.plan_connections(&wanted);
    }

    /// Plans connections to these members.
    fn plan_connections(&mut self, wanted: &BTreeSet<NodeId>) {
        for member in 0..self.members.len() {
            if wanted.contains(&self.ids[member]) {
                self.plan_detection(self.members.len(), member, 200, 30_000);
            }
        }
    }

    pub(super) fn gateway_dies(&mut self, monitor: &mut Monitor) {
        let Some(gateway) = &self.gateway else { return };
        let incarnation = gateway.incarnation + 1;
        monitor.trace.line(self.now_us, || {
            "the gateway is killed, and another one starts".to_owned()
        });
        self.disconnect_clients(self.members.len());
        monitor.coverage.note(Situation::GatewayDied);
        self.rules.puts[self.members.len()] = Default::default();
        self.start_gateway(incarnation);
    }

    /// Plans that the gateway notices whether it can reach a member.
    pub(super) fn plan_gateway_detection(&mut self, member: usize, soon_us: u64, late_us: u64) {
        if let Some(gateway) = self.gateway_number() {
            self.plan_detection(gateway, member, soon_us, late_us);
        }
    }

    /// The addresses of all members.
    pub(super) fn addresses(&self) -> Arc<BTreeMap<NodeId, String>> {
        Arc::new(self.ids.iter().map(|id| (*id, format!("{id}:9002"))).collect())
    }

    const fn gateway_clock(&self) -> Now {
        Now {
            wall_ms: EPOCH_MS + self.now_us / 1_000,
            mono_us: self.now_us,
        }
    }

    pub(crate) fn id_of(&self, number: usize) -> NodeId {
        self.ids.get(number).copied().unwrap_or(GATEWAY)
    }

    pub(crate) fn number_of(&self, id: NodeId) -> Option<usize> {
        let member = self.ids.iter().position(|member| *member == id);
        member.or_else(|| self.gateway_number().filter(|_| id == GATEWAY))
    }

    pub(super) fn incarnation_of(&self, number: usize) -> u32 {
        match self.members.get(number) {
            Some(member) => member.incarnation,
            None => self.gateway.as_ref().map_or(0, |gateway| gateway.incarnation),
        }
    }

    /// Whether this incarnation of a process takes messages.
    pub(super) fn takes(&self, number: usize, incarnation: u32) -> bool {
        self.incarnation_of(number) == incarnation
            && self.members.get(number).is_none_or(super::SimulatedMachine::is_up)
    }

    /// The gateway notices whether it can reach a member.
    pub(super) fn gateway_detects(&mut self, monitor: &mut Monitor, to: usize) {
        let reaches = self.reaches(self.members.len(), to);
        let node = self.ids[to];
        if !reaches && self.members[to].may_run() {
            // It retries for as long as it wants the connection. The run does not wait for that.
            let at_us = self.now_us + REDIAL_US;
            let from = self.members.len();
            self.gossip_queue.push(at_us, Event::Detect { from, to });
        }
        let Some(gateway) = &mut self.gateway else { return };
        let reached = (reaches && gateway.wanted.contains(&node)).then(|| self.members[to].incarnation);
        let connected_to = std::mem::replace(&mut gateway.connected_to[to], reached);
        if connected_to == reached {
            return;
        }
        if connected_to.is_some() {
            self.feed_gateway(monitor, GatewayInput::PeerDown(node));
        }
        if reached.is_some() {
            self.feed_gateway(monitor, GatewayInput::PeerUp(node));
        }
    }

    pub(super) fn gateway_timer(&mut self, monitor: &mut Monitor, planned_us: u64, incarnation: u32) {
        let Some(gateway) = &mut self.gateway else { return };
        if gateway.incarnation == incarnation && gateway.timer_at_us == Some(planned_us) {
            gateway.timer_at_us = None;
            self.feed_gateway(monitor, GatewayInput::Timer);
        }
    }

    /// Gives the gateway an input and carries out its effects.
    pub(super) fn feed_gateway(&mut self, monitor: &mut Monitor, input: GatewayInput) {
        let now = self.gateway_clock();
        let Some(gateway) = &mut self.gateway else { return };
        let is_new = matches!(&input, GatewayInput::Client(..) | GatewayInput::Find(..));
        let is_way =
            matches!(&input, GatewayInput::Peer(_, envelope) if matches!(envelope.message, Message::FindReply { .. }));
        let mut effects = Vec::new();
        gateway.machine.handle(now, input, &mut effects);
        for effect in effects {
            match effect {
                GatewayEffect::Send(to, envelope) => {
                    if matches!(envelope.message, Message::Forward { .. }) {
                        monitor.coverage.note(if is_new || is_way {
                            Situation::GatewayHandedOn
                        } else {
                            Situation::GatewayTriedAnother
                        });
                    }
                    self.send(monitor, self.members.len(), to, envelope);
                }
                GatewayEffect::Answer(token, answer) => self.answer(monitor, self.members.len(), token, answer),
                GatewayEffect::Connect(list) => {
                    let wanted = list.into_iter().map(|(node, _)| node).collect();
                    self.plan_connections(&wanted);
                    self.gateway
                        .iter_mut()
                        .for_each(|gateway| gateway.wanted.clone_from(&wanted));
                }
                GatewayEffect::Found(..) => {}
            }
        }
        let Some(gateway) = &mut self.gateway else { return };
        if let Some(wanted_us) = gateway.machine.next_timer_us() {
            let planned_us = wanted_us.max(self.now_us + 1);
            if gateway.timer_at_us.is_none_or(|at_us| planned_us < at_us) {
                gateway.timer_at_us = Some(planned_us);
                let incarnation = gateway.incarnation;
                self.queue.push(
                    planned_us,
                    Event::GatewayTimer {
                        planned_us,
                        incarnation,
                    },
                );
            }
        }
    }

    pub(super) fn gateway_receives(&mut self, monitor: &mut Monitor, from: usize, envelope: Envelope) {
        self.feed_gateway(monitor, GatewayInput::Peer(self.ids[from], envelope));
    }
}
