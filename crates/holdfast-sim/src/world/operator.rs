//! Operators who change the members while clients work. They go by the layout of the member that
//! they ask, and often do not wait for each other or for the end of a change.

use holdfast_core::layout::{
    Layout, LayoutChange, LayoutEdit, LayoutRefusal, LayoutSettings, LayoutStamp, Member, MemberRole,
};
use holdfast_core::node::Input;
use holdfast_core::types::ids::NodeId;
use holdfast_core::wire::effect::ClientToken;

use super::{Event, Process, World};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::plan::{FaultKind, MembersPlan};

/// The autopilot's wait in milliseconds: longer than a fault, and shorter than a run.
pub(crate) const REPLACE_AFTER_MS: u64 = 16_000;

/// A change that waits for its answer.
pub(crate) struct AskedChange {
    kind: Situation,
    /// The layout of the member that was asked.
    pub(super) stamp: LayoutStamp,
    /// `None`: the change may apply to a later layout.
    preview: Option<Layout>,
}

pub(super) fn join(member: Member) -> (Situation, Vec<LayoutEdit>) {
    let address = format!("{}:9002", member.id);
    (Situation::Joins, vec![LayoutEdit::Join(member, address)])
}

impl World {
    pub(super) fn operate(&mut self, monitor: &mut Monitor) {
        if let Some(dead) = self.dead_disks {
            return self.replace_dead_disks(monitor, dead);
        }
        let Some(plan) = self
            .plan
            .changes
            .filter(|_| !self.healed && !self.have_early_changes_ended())
        else {
            return;
        };
        let is_raced = self.change_rng.per_mille(200);
        let pause_us = self
            .change_rng
            .between(1, if is_raced { self.plan.sync_us } else { plan.pause_us_max });
        self.queue.push(self.now_us + pause_us, Event::Operate);
        let entrances = self.entrances();
        let member = *self.change_rng.pick(&entrances);
        let Some(layout) = self.members[member].layout.clone() else {
            return;
        };
        // Most kinds of change do not apply to a given layout.
        let Some((kind, edits)) = self
            .draw_copies(plan, member)
            .or_else(|| (0..8).find_map(|_| self.draw_edits(plan, &layout)))
        else {
            return;
        };
        self.ask_for_change(monitor, member, kind, edits);
    }

    /// `kind` is counted if the change is made.
    pub(super) fn ask_for_change(
        &mut self,
        monitor: &mut Monitor,
        member: usize,
        kind: Situation,
        edits: Vec<LayoutEdit>,
    ) {
        let of = &self.members[member];
        let (Process::Up(node), false) = (&of.process, of.is_paused(self.now_us)) else {
            return;
        };
        let stamp = node.layout().stamp();
        let based_on = (kind != Situation::Joins).then_some(stamp);
        let change = LayoutChange {
            based_on,
            edits,
            gives_up: matches!(kind, Situation::DeadDisksGivenUp | Situation::ZonesReplaced),
            force: matches!(kind, Situation::LayoutsForced | Situation::TakeOvers)
                .then(|| self.change_rng.next_u64() as u16),
        };
        let preview = based_on.and_then(|_| node.preview(&change).ok());
        // Where a host may be lost, operators read the preview and keep the spread. A dead member must go in any case.
        let keeps_spread = self.plan.has(FaultKind::HostLost) && !self.healed && kind != Situation::Removals;
        if keeps_spread
            && preview
                .as_ref()
                .is_some_and(|next| !self.plan.survives_host_of(self.victim(), next))
        {
            return;
        }
        for of in &mut self.members {
            if change.edits.contains(&LayoutEdit::Remove(of.id)) {
                of.removal_based_on = of.removal_based_on.max(based_on);
            }
        }
        self.next_token += 1;
        let token = ClientToken(self.next_token);
        self.asked_changes.insert(token, AskedChange { kind, stamp, preview });
        self.feed(monitor, member, Input::ChangeLayout(token, change));
    }

    /// Clients go on sending the bucket's first N, as if no row ever told them of the new one.
    fn draw_copies(&mut self, plan: MembersPlan, member: usize) -> Option<(Situation, Vec<LayoutEdit>)> {
        let (n_min, rng) = (plan.copies_min?, &mut self.change_rng);
        let Process::Up(node) = &self.members[member].process else {
            return None;
        };
        let buckets: Vec<_> = node.registry().buckets().map(|bucket| bucket.settings).collect();
        (!buckets.is_empty() && rng.per_mille(300)).then(|| {
            let settings = rng.pick(&buckets);
            let edit = LayoutEdit::Copies {
                bucket: settings.id,
                from: settings.n,
                to: rng.between(n_min.into(), u64::from(n_min + 1).max(5)) as u8,
            };
            (Situation::CopiesChanged, vec![edit])
        })
    }

    fn draw_edits(&mut self, plan: MembersPlan, layout: &Layout) -> Option<(Situation, Vec<LayoutEdit>)> {
        use LayoutEdit::{Add, Cancel, Drain, Remove, Replace, Tune, Update};
        let dead = self
            .members
            .iter()
            .find(|of| of.is_dead && layout.role(of.id).is_some())
            .map(|of| of.id);
        let machines = &self.members[..self.plan.machines_under_faults()];
        let unborn = machines.iter().find(|of| of.first_layout.is_none()).map(|of| of.id);
        let entrances: Vec<NodeId> = self.entrances().into_iter().map(|member| self.ids[member]).collect();
        let (serving, mut spares) = (
            layout.with_role(MemberRole::Serving),
            layout.with_role(MemberRole::Spare),
        );
        // `witness.rs` decides when a spare witness serves.
        spares.retain(|spare| entrances.contains(spare) && !layout.is_witness(*spare));
        spares.truncate(spares.len().saturating_sub(plan.has_autopilot.into()));
        let has_hung_disk = self.has_hung_disk();
        let rng = &mut self.change_rng;
        let (old, spare) = (*rng.pick(&serving), spares.first().copied());
        let settings = LayoutSettings {
            move_bytes_per_s: *rng.pick(&[0, 50_000, 1 << 20]),
            replace_after_ms: if plan.has_autopilot { REPLACE_AFTER_MS } else { 0 },
            zones: self.layout.settings().zones,
            ..LayoutSettings::default()
        };
        if plan.has_autopilot && layout.settings().replace_after_ms != REPLACE_AFTER_MS {
            return Some((Situation::Updates, vec![Tune(settings)]));
        }
        if plan.has_autopilot {
            // Operators leave the victim and one spare to the autopilot.
            if let Some(unborn) = unborn.filter(|_| layout.with_role(MemberRole::Spare).is_empty()) {
                return Some(join(self.plan.member(unborn.0)));
            }
            if dead.is_some() || has_hung_disk || old == self.ids[self.plan.victim()] {
                return None;
            }
        }
        let surplus = serving
            .iter()
            .filter(|node| Some(**node) != dead)
            .count()
            .saturating_sub(plan.serving_min);
        let removals = if dead.is_some() { 150 } else { 0 };
        Some(match rng.weighted(&[20, 20, 15, 10, 10, 10, removals, 3, 3]) {
            0 => join(self.plan.member(unborn?.0)),
            1 => (Situation::Adds, spare.map(|_| spares.into_iter().map(Add).collect())?),
            2 => (Situation::Replacements, vec![Replace { old, new: spare? }]),
            3 if surplus > 0 => {
                let second =
                    Some(*rng.pick(&serving)).filter(|second| surplus > 1 && *second != old && rng.per_mille(400));
                (Situation::Drains, second.into_iter().chain([old]).map(Drain).collect())
            }
            4 => {
                let zone_count = if self.plan.keeps_one_zone() { 1 } else { 4 };
                let (zone, capacity_bytes) = (format!("zone-{}", rng.below(zone_count)), rng.between(1, 8) << 38);
                // Beside a witness a member keeps its kind. A disk also keeps its zone: zones go before hosts (rule L1), so
                // a server in two zones could get both copies of a chunk.
                let mut member = match layout.member(old).filter(|_| self.plan.witness.is_some()) {
                    Some(member) if !self.plan.hosts.is_empty() => member.clone(),
                    Some(member) => Member { zone, ..member.clone() },
                    None => Member {
                        zone,
                        ..self.plan.member(old.0)
                    },
                };
                member.capacity_bytes = capacity_bytes;
                (Situation::Updates, vec![Update(member)])
            }
            5 if layout.is_joint() => (Situation::Cancels, vec![Cancel]),
            6 if layout.role(dead?) != Some(MemberRole::Gone) => {
                let old = dead?;
                let replace = spare.filter(|_| serving.contains(&old)).map(|new| Replace { old, new });
                (Situation::Removals, [Remove(old)].into_iter().chain(replace).collect())
            }
            7 => (
                Situation::Adds,
                vec![Add(*layout.with_role(MemberRole::Leaving).first()?)],
            ),
            8 => (Situation::Updates, vec![Tune(settings)]),
            _ => return None,
        })
    }

    pub(super) fn change_answered(
        &mut self,
        monitor: &mut Monitor,
        token: ClientToken,
        result: &Result<LayoutStamp, LayoutRefusal>,
    ) {
        monitor
            .trace
            .line(self.now_us, || format!("change {} ends with {result:?}", token.0));
        let asked = self.asked_changes.remove(&token).expect("a change is answered once");
        match result {
            // It may still be chosen.
            Err(LayoutRefusal::Undecided) => self.undecided_in = self.undecided_in.max(Some(asked.stamp)),
            Ok(stamp) => {
                monitor.coverage.note(asked.kind);
                self.check_change_made(monitor, *stamp, asked.preview.as_ref());
            }
            Err(LayoutRefusal::Outdated) => monitor.coverage.note(Situation::ChangesOutrun),
            Err(_) => {}
        }
    }
}
