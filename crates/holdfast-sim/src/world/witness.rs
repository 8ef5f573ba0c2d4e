//! The operator of two servers and a witness, and the fault that fills the witness (rules W3, W5).
//!
//! The operator builds the shape if the cluster lacks it, also after `operator.rs` has cancelled or undone a step. In some
//! seeds it then changes the witness's role. It accepts single copies only where no fault of the seed can destroy one.

use holdfast_core::layout::LayoutEdit::{AcceptSingleCopies, Add, Replace, Update};
use holdfast_core::layout::{Layout, LayoutEdit, Member, MemberRole};
use holdfast_core::node::Node;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::storage::Storage;
use holdfast_core::wire::message::{Message, Refusal};

use super::operator::join;
use super::{ActiveFault, Event, World};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::plan::{FaultKind, MachineSite, Origin, WitnessPlan};
use crate::truth::chunks::HeldPiece;

/// The shortest and the longest time between two looks of the operator at the status.
const LOOK_US: (u64, u64) = (500_000, 3_000_000);

/// A witness is full for long enough that members notice the absent server, and that single copies follow.
const FULL_US_MIN: u64 = 10_000_000;

/// A change, and the situation that is counted if it is made.
type Command = (Situation, Vec<LayoutEdit>);

impl World {
    /// A cluster that must grow first gets some data in its first shape.
    pub(super) fn plan_tending(&mut self, from_us: u64, faults_last_us: u64) {
        let Some(plan) = self.plan.witness else { return };
        let wait_us = match plan.origin {
            Origin::Founded => 0,
            _ => self.witness_rng.below(faults_last_us / 3),
        };
        self.queue.push(from_us + wait_us, Event::TendWitness);
    }

    pub(super) fn tend_witness(&mut self, monitor: &mut Monitor) {
        let Some(plan) = self.plan.witness.filter(|_| !self.healed) else {
            return;
        };
        let at_us = self.now_us + self.witness_rng.between(LOOK_US.0, LOOK_US.1);
        self.queue.push(at_us, Event::TendWitness);
        let entrances = self.entrances();
        let member = *self.witness_rng.pick(&entrances);
        let has_autopilot = self.plan.changes.is_some_and(|changes| changes.has_autopilot);
        let awaits_autopilot = has_autopilot && self.members[self.victim()].is_dead;
        let Some(node) = self.node_of(member).filter(|_| !awaits_autopilot) else {
            return;
        };
        let (layout, acceptance) = (node.layout().clone(), self.acceptance(plan, node));
        if let Some((kind, edits)) = acceptance.or_else(|| self.draw_shaping(plan, &layout)) {
            self.ask_for_change(monitor, member, kind, edits);
        }
    }

    fn members_at(&self, plan: WitnessPlan, location: MachineSite) -> impl Iterator<Item = NodeId> {
        let machines = (0..plan.machines()).filter(move |machine| plan.location_of(*machine) == location);
        machines.map(|machine| self.ids[machine])
    }

    /// Accepts single copies if the witness is full, and a node reaches no member of one server. Faults destroy only the
    /// victim's data, so in a seed that has such faults the victim must be on the absent server.
    fn acceptance(&self, plan: WitnessPlan, node: &Node) -> Option<Command> {
        let layout = node.layout();
        let is_full = self.members[self.number_of(layout.witness()?)?].disk.is_nearly_full();
        let has_losses = self.plan.factors.disks_lost_at_once() > 0;
        MachineSite::SERVERS.into_iter().filter(|_| is_full).find_map(|server| {
            let absent = Vec::from_iter(self.members_at(plan, server).filter(|id| layout.is_serving(*id)));
            let is_due = absent.iter().all(|id| !node.is_up(*id))
                && absent.iter().any(|id| !layout.uncovered_members().contains(id))
                && (!has_losses || absent.contains(&self.ids[self.victim()]));
            is_due.then(|| (Situation::SingleCopiesAccepted, vec![AcceptSingleCopies(absent)]))
        })
    }

    /// The next step towards the shape, or a change of the witness. Most steps wait for the end of a running change.
    fn draw_shaping(&mut self, plan: WitnessPlan, layout: &Layout) -> Option<Command> {
        let mut unborn = Vec::from_iter((0..plan.members()).filter(|at| self.members[*at].first_layout.is_none()));
        if !unborn.is_empty() {
            unborn.truncate(self.witness_rng.between(1, plan.members() as u64) as usize);
            let joins = unborn.iter().flat_map(|at| join(self.plan.member(self.ids[*at].0)).1);
            return Some((Situation::Joins, joins.collect()));
        }
        if layout.is_joint() && self.witness_rng.per_mille(850) {
            return None;
        }
        let mut spares = self.entrances();
        spares.retain(|at| layout.role(self.ids[*at]) == Some(MemberRole::Spare));
        let spare_witness = (spares.iter().map(|at| self.ids[*at])).find(|id| layout.is_witness(*id));
        spares.retain(|at| *at < plan.members() && !layout.is_witness(self.ids[*at]));
        let mut adds = Vec::from_iter(spares.iter().map(|at| Add(self.ids[*at])));
        let is_third = |member: &&Member| !MachineSite::SERVERS.contains(&plan.location_of(member.id.0 as usize - 1));
        let third = layout.serving().find(is_third);
        match (third, spare_witness) {
            // Some operators add the second server first, and the witness later.
            (None, Some(witness)) if adds.is_empty() || self.witness_rng.per_mille(700) => {
                adds.push(Add(witness));
                Some((Situation::WitnessesAdded, adds))
            }
            _ if !adds.is_empty() => Some((Situation::Adds, adds)),
            (None, _) => self.join_spare_witness(plan),
            (Some(third), _) => self.draw_role(plan, third, spare_witness),
        }
    }

    fn join_spare_witness(&self, plan: WitnessPlan) -> Option<Command> {
        let spare = self.members_at(plan, MachineSite::SpareWitness).next()?;
        let is_unborn = self.members[self.number_of(spare)?].first_layout.is_none();
        is_unborn.then(|| join(self.plan.member(spare.0)))
    }

    /// A full member on the third machine soon becomes a witness again, so that the run mostly has the shape.
    fn draw_role(&mut self, plan: WitnessPlan, third: &Member, spare: Option<NodeId>) -> Option<Command> {
        let other_role = vec![Update(Member {
            is_witness: !third.is_witness,
            ..third.clone()
        })];
        if !third.is_witness {
            let is_due = self.witness_rng.per_mille(300);
            return is_due.then_some((Situation::WitnessesDemoted, other_role));
        }
        let replace = |new| (Situation::WitnessesReplaced, vec![Replace { old: third.id, new }]);
        match self.witness_rng.weighted(&[80, 7, 13]) {
            1 if plan.changes_roles => Some((Situation::WitnessesPromoted, other_role)),
            2 if plan.changes_roles => spare.map(replace).or_else(|| self.join_spare_witness(plan)),
            _ => None,
        }
    }

    /// A witness gets chunks only while a server is away, so most of these faults also take one, the victim's if possible.
    pub(super) fn fill_witness(&mut self, monitor: &mut Monitor, lasts_us: u64) {
        let witness = self.layout.witness().and_then(|witness| self.number_of(witness));
        let (Some(plan), Some(member)) = (self.plan.witness, witness) else {
            return;
        };
        let (of, lasts_us) = (&mut self.members[member], lasts_us + FULL_US_MIN);
        if of.disk.is_nearly_full() {
            return;
        }
        of.disk.store.set_nearly_full(true);
        of.struck_us = self.now_us;
        let line = || format!("the witness n{member} has room only for records");
        monitor.trace.line(self.now_us, line);
        let (kind, links) = (FaultKind::WitnessFull, Vec::new());
        let fault = Box::new(ActiveFault { kind, links, member });
        self.queue.push(self.now_us + lasts_us, Event::EndFault(fault));
        if self.witness_rng.per_mille(200) {
            return;
        }
        let of_victim =
            Some(plan.location_of(self.victim())).filter(|location| MachineSite::SERVERS.contains(location));
        let server = of_victim.unwrap_or_else(|| *self.witness_rng.pick(&MachineSite::SERVERS));
        let is_power_cut = self.witness_rng.per_mille(400);
        for machine in self
            .entrances()
            .into_iter()
            .filter(|at| plan.location_of(*at) == server)
        {
            self.kill(monitor, machine, is_power_cut, lasts_us);
        }
    }

    /// Counts a chunk that a witness refuses although its disk is not full.
    pub(super) fn note_full_witness(&self, monitor: &mut Monitor, from: usize, message: &Message) {
        if let Message::WriteChunkReply {
            result: Err(Refusal::DiskFull),
            ..
        } = message
            && (self.members.get(from)).is_some_and(|of| of.disk.is_nearly_full() && !of.disk.is_full())
        {
            monitor.coverage.note(Situation::FullWitnessesMet);
        }
    }

    /// Counts a chunk that has just been acknowledged with these pieces, if a witness serves.
    pub(crate) fn note_chunk_beside_witness(&self, monitor: &mut Monitor, held: &[HeldPiece]) {
        if let Some(witness) = self.layout.old_witness() {
            let is_on_witness = held.iter().any(|(machine, _)| self.ids[*machine] == witness);
            monitor.coverage.note(Situation::ChunksBesideWitness);
            monitor.coverage.add(Situation::ChunksOnWitness, is_on_witness.into());
        }
    }
}
