//! Heals a loss within the budget in one of the documented ways (rules T4, T6). The operator gives up writes only for
//! a zone (rule Z2), and forces a layout only for half of a machine.

use holdfast_core::layout::LayoutEdit::{Add, Remove, Replace, Tune};
use holdfast_core::layout::duty::DiskDuty;
use holdfast_core::layout::{LayoutEdit, LayoutSettings, Member, MemberRole};
use holdfast_core::node::Input;
use holdfast_core::types::ids::NodeId;

use super::losses::Loss;
use super::operator::{REPLACE_AFTER_MS, join};
use super::{Event, World};
use crate::coverage::Situation;
use crate::monitor::Monitor;

/// The operator polls the status this often, and retries a refused command.
const POLL_US: u64 = 1_000_000;

/// Members that hold the widest code and the highest N of any run.
const ENOUGH_MEMBERS: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Remedy {
    /// The members return with empty disks (rule S2).
    Refill,
    /// New disks join, and the operator replaces the lost ones by one command.
    Command,
    /// The same for a zone, which could be taking writes alone. So the command must give those up.
    GiveUpZone,
    /// New disks are mounted at the paths of the lost ones.
    Swap,
    /// New disks join, and the autopilot finds them.
    Spares,
    /// The autopilot spreads the data over the remaining disks.
    Shrink,
    TakeOver,
}

pub(crate) struct Recovery {
    remedy: Remedy,
    lost: Vec<NodeId>,
    /// Each lost disk that served, and its successor.
    successors: Vec<(NodeId, Member)>,
    /// The autopilot's wait before the recovery, which the operator restores.
    replace_after_ms: u64,
}

impl World {
    pub fn begin_recovery(&mut self, monitor: &mut Monitor) {
        let Some(loss) = self.loss.take() else { return };
        let remedy = self.draw_remedy(&loss);
        monitor.trace.line(self.now_us, || format!("RELIEF {remedy:?}"));
        if remedy == Remedy::Refill {
            for member in loss.disks.iter() {
                self.members[member].has_left = false;
                let at_us = self.now_us + self.loss_rng.below(POLL_US);
                self.queue.push(at_us, Event::Start { member });
            }
            return;
        }
        let mut successors = Vec::new();
        for (old, new) in loss.disks.iter().zip(self.plan.successors()) {
            let Some(member) = self.layout.serving().find(|member| member.id == self.ids[old]) else {
                continue;
            };
            if let Some(host) = self.plan.hosts.get(old).copied() {
                self.plan.hosts[new] = host;
            }
            let Member { id, name, .. } = self.plan.member(self.ids[new].0);
            successors.extend((remedy != Remedy::Shrink).then(|| {
                (
                    member.id,
                    Member {
                        id,
                        name,
                        ..member.clone()
                    },
                )
            }));
        }
        self.recovery = Some(Recovery {
            remedy,
            lost: loss.disks.iter().map(|disk| self.ids[disk]).collect(),
            successors,
            replace_after_ms: self.layout.settings().replace_after_ms,
        });
        self.queue.push(self.now_us, Event::Recover);
    }

    fn draw_remedy(&mut self, loss: &Loss) -> Remedy {
        if loss.leaves_half {
            return Remedy::TakeOver;
        }
        if loss.is_zone {
            return Remedy::GiveUpZone;
        }
        let layout = &self.layout;
        let all_serve = loss.disks.iter().all(|disk| layout.is_serving(self.ids[disk]));
        let has_lost_witness = loss.disks.iter().any(|disk| layout.is_witness(self.ids[disk]));
        let serving = layout.serving().filter(|member| !member.is_witness).count();
        let has_all_slots = (layout.codes_in_use()).all(|code| usize::from(code.width()) <= serving);
        let may_wait = all_serve && has_all_slots && loss.were_running;
        let can_shrink = layout.is_single_machine()
            && !self.plan.changes_members()
            && serving >= ENOUGH_MEMBERS + loss.disks.iter().count();
        let remedies = [
            (Remedy::Command, 2),
            // Only with short message lives does a refill end within the run.
            (Remedy::Refill, 2 * u64::from(self.plan.forgets())),
            // No launcher's duty replaces a witness (rule W5).
            (Remedy::Swap, 2 * u64::from(all_serve && !has_lost_witness)),
            (Remedy::Spares, 2 * u64::from(may_wait)),
            (Remedy::Shrink, 6 * u64::from(may_wait && can_shrink)),
        ];
        remedies[self.loss_rng.weighted(&remedies.map(|(_, weight)| weight))].0
    }

    #[must_use]
    pub const fn is_recovering(&self) -> bool {
        self.recovery.is_some()
    }

    pub(super) fn recover(&mut self, monitor: &mut Monitor) {
        let Some(recovery) = self.recovery.take() else { return };
        let Some((kind, edits)) = self.next_command(&recovery) else {
            return monitor.coverage.note(match recovery.remedy {
                Remedy::Swap => Situation::HealedBySwaps,
                Remedy::Spares | Remedy::Shrink => Situation::HealedByAutopilot,
                _ => Situation::HealedByCommand,
            });
        };
        if !edits.is_empty() || kind == Situation::TakeOvers {
            // A layout must be forced only once, so the operator always asks the same member.
            let mut survivors = self.entrances().into_iter();
            let survivor = survivors.find(|member| self.layout.voters().any(|voter| voter == self.ids[*member]));
            self.ask_for_change(monitor, survivor.expect("the budget leaves a voter"), kind, edits);
        }
        for (old, new) in recovery.successors.iter().filter(|_| recovery.remedy == Remedy::Swap) {
            let new = self.number_of(new.id).expect("members are machines");
            self.feed(monitor, new, Input::Duty(DiskDuty::Replace(*old)));
        }
        self.recovery = Some(recovery);
        self.queue.push(self.now_us + POLL_US, Event::Recover);
    }

    /// Without edits, the operator takes over or waits. `None`: nothing is left to ask for.
    fn next_command(&self, recovery: &Recovery) -> Option<(Situation, Vec<LayoutEdit>)> {
        let (layout, successors) = (&self.layout, || recovery.successors.iter());
        let mut lost = recovery.lost.clone();
        lost.retain(|disk| layout.role(*disk).is_some_and(|role| role != MemberRole::Gone));
        let is_spare = |new: &Member| layout.role(new.id) == Some(MemberRole::Spare);
        let tune = |replace_after_ms| {
            let settings = LayoutSettings {
                replace_after_ms,
                ..layout.settings()
            };
            (settings != layout.settings()).then(|| (Situation::Updates, vec![Tune(settings)]))
        };
        let needs_take_over = recovery.remedy == Remedy::TakeOver && lost.iter().any(|disk| layout.is_serving(*disk));
        if needs_take_over && layout.taken_over_from().is_empty() {
            return Some((Situation::TakeOvers, Vec::new()));
        }
        if let Some((_, outside)) = successors().find(|(_, new)| layout.role(new.id).is_none()) {
            return Some(join(outside.clone()));
        }
        if lost.is_empty() {
            return tune(recovery.replace_after_ms);
        }
        let command = match recovery.remedy {
            Remedy::Spares | Remedy::Shrink => tune(REPLACE_AFTER_MS),
            Remedy::Swap => tune(LayoutSettings::default().replace_after_ms),
            _ if needs_take_over => None,
            _ => {
                let take_place = |(old, new): &(NodeId, Member)| match layout.is_serving(*old) {
                    true => Replace { old: *old, new: new.id },
                    false => Add(new.id),
                };
                let places = successors().filter(|(_, new)| is_spare(new)).map(take_place);
                let kind = match recovery.remedy {
                    Remedy::GiveUpZone => Situation::ZonesReplaced,
                    _ => Situation::Replacements,
                };
                Some((kind, lost.into_iter().map(Remove).chain(places).collect()))
            }
        };
        command.or(Some((Situation::Updates, Vec::new())))
    }
}
