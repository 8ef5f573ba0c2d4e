//! Carries out *duties*: the layout changes that a machine's launcher requests, on the disk that the change concerns.
//!
//! An empty disk at the path of a failed one replaces it without the autopilot's hour (rule L2), because the operator
//! has shown that the old disk is gone. Both have the same host and zone, so the copies stay as spread as they were.
//! Other members may be away or damaged meanwhile, as far as the budget covers them (rules T4, R5).
//!
//! **Invariant**: no duty forces a layout or gives up writes.

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;

use crate::gossip::MemberView;
use crate::layout::duty::{DiskDuty, DutyObstacle};
use crate::layout::{Cover, Layout, LayoutChange, LayoutEdit, LayoutRefusal, Member, MemberRole};
use crate::layout_change::{AutopilotObstacle, CHECK_MS, ChooseOp, LayoutStep};
use crate::replica::step::Step;
use crate::types::backoff::Backoff;
use crate::types::ids::NodeId;
use crate::types::member::state::MemberState;
use crate::wire::effect::{Effect, Notice};

/// The pauses before a launcher's request is planned again. Planning is costly, and a refusal may last for days.
const PLANS: Backoff = Backoff::new(CHECK_MS / 2, 8_000);

#[derive(Default)]
pub(super) struct DutyProgress {
    /// When the requested layout change may be planned again. `None` before its first plan.
    plans: Option<Backoff>,
    has_proposed: bool,
    /// Whether the members are voting on the layout change that the machine's launcher has requested.
    is_voting: bool,
    /// Why the last vote on the launcher's requested layout change failed. Cleared once it is reported.
    failed_vote: Option<LayoutRefusal>,
    reported: Option<DutyObstacle>,
}

/// What must happen next for a layout change that the launcher has requested.
#[derive(PartialEq, Eq, Debug)]
enum DutyStep {
    Done,
    Wait(DutyObstacle),
    Propose(LayoutChange),
}

impl LayoutStep<'_> {
    pub(crate) fn assign_duty(&mut self, duty: DiskDuty) {
        self.work.duties.entry(duty).or_default();
        self.check_layout_soon();
    }

    /// Records the outcome of an automatic layout vote, for the launcher's requested changes that wait for it.
    pub(super) fn note_vote_ended(&mut self, refusal: Option<&LayoutRefusal>) {
        for progress in self.work.duties.values_mut().filter(|progress| progress.is_voting) {
            (progress.is_voting, progress.failed_vote) = (false, refusal.cloned());
        }
    }

    /// Proposes the layout changes that the launcher has requested, and reports each new obstacle.
    pub(super) fn pursue_duties(&mut self) {
        for (duty, mut progress) in core::mem::take(&mut self.work.duties) {
            let failed_vote = progress.failed_vote.take().map(DutyObstacle::Refused);
            let obstacle = match self.next_step(duty) {
                DutyStep::Done => {
                    if progress.has_proposed {
                        self.emit(Effect::Notice(Notice::DutyDone(duty)));
                    }
                    continue;
                }
                DutyStep::Wait(obstacle) => Some(obstacle),
                DutyStep::Propose(change) => self.propose_if_due(&change, &mut progress).err().or(failed_vote),
            };
            if let Some(obstacle) = obstacle.filter(|obstacle| progress.reported.as_ref() != Some(obstacle)) {
                progress.reported = Some(obstacle.clone());
                self.emit(Effect::Notice(Notice::DutyDelayed(duty, obstacle)));
            }
            self.work.duties.insert(duty, progress);
        }
    }

    fn next_step(&self, duty: DiskDuty) -> DutyStep {
        let layout = self.layout();
        let DiskDuty::Replace(predecessor) = duty else {
            return layout.change_to_disks().map_or(DutyStep::Done, DutyStep::Propose);
        };
        let membership = self.membership();
        let members = layout.members().iter().map(|member| member.id);
        let views = members.map(|node| {
            membership
                .gossip
                .view(self.io().clock, node, membership.is_connected(node))
        });
        let views = Vec::from_iter(views);
        let away = views.iter().filter(|view| view.state != MemberState::Up);
        let away = away.map(|view| view.node).collect();
        let (lost, cover) = self.judge_losses(&away);
        match succession(layout, &views, (&lost, cover), self.me(), predecessor) {
            DutyStep::Propose(_) if self.waits_while_joint() => DutyStep::Wait(DutyObstacle::ChangeUnderWay),
            // Damage on other members blocks only a removal, so it does not matter once the replaced disk has left.
            DutyStep::Propose(change) if layout.member(predecessor).is_some() => match self.cover_of_removal(&away) {
                Err(Some(damaged)) => DutyStep::Wait(DutyObstacle::OtherMemberDamaged(damaged)),
                _ => DutyStep::Propose(change),
            },
            step => step,
        }
    }

    fn propose_if_due(&mut self, change: &LayoutChange, progress: &mut DutyProgress) -> Result<(), DutyObstacle> {
        let plans = progress.plans.get_or_insert(PLANS);
        if self.work.steering > 0 || !plans.is_due(self.now()) {
            return Ok(());
        }
        plans.fail(self.now());
        let next = self.plan(change).map_err(DutyObstacle::Refused)?;
        debug_assert!(
            next.era() == self.layout().era() && (!next.gives_up() || self.layout().gives_up()),
            "rule L2: only an operator forces a layout or gives up writes"
        );
        (progress.has_proposed, progress.is_voting) = (true, true);
        ChooseOp::propose(self, next);
        Ok(())
    }
}

/// Decides the next step by which the spare `me` replaces `predecessor`, the disk that was at its path.
fn succession(
    layout: &Layout,
    members: &[MemberView],
    (lost, cover): (&BTreeSet<NodeId>, Option<Cover>),
    me: NodeId,
    predecessor: NodeId,
) -> DutyStep {
    let is_spare = |node| layout.role(node) == Some(MemberRole::Spare);
    // A disk that replaces a spare stays a spare, so nothing needs to change. Only an operator adds a witness.
    let Some(own) = (layout.member(me)).filter(|own| is_spare(me) && !is_spare(predecessor) && !own.is_witness) else {
        return DutyStep::Done;
    };
    let old = layout.member(predecessor);
    if layout.settings().replace_after_ms == 0 {
        return DutyStep::Wait(DutyObstacle::AutopilotOff);
    }
    let edits = match (old, lost.iter().copied().find(|node| *node != predecessor)) {
        (None, _) if layout.is_joint() || layout.is_moving_chunks() => Err(DutyObstacle::ChangeUnderWay),
        (None, None) => Ok(vec![LayoutEdit::Add(me)]),
        (None, Some(other)) => Err(DutyObstacle::OtherMemberAway(other)),
        _ if layout.role(predecessor) == Some(MemberRole::Gone) => Err(DutyObstacle::ChangeUnderWay),
        (_, Some(other)) if cover.is_none() => Err(DutyObstacle::OtherMemberAway(other)),
        // The replacement waits, as a layout change that accepts data loss would allow a further removal unchecked.
        _ if cover.is_none() && layout.gives_up() => Err(DutyObstacle::ChangeUnderWay),
        (Some(old), _) => match obstacle_to_replacing(layout, members, old, own) {
            Some(obstacle) => Err(obstacle),
            None => Ok(vec![
                LayoutEdit::Remove(old.id),
                LayoutEdit::Replace { old: old.id, new: me },
            ]),
        },
    };
    edits.map_or_else(DutyStep::Wait, |edits| {
        DutyStep::Propose(LayoutChange {
            based_on: Some(layout.stamp()),
            edits,
            ..LayoutChange::default()
        })
    })
}

/// What keeps the new disk `own` from replacing the member `old`, if anything.
fn obstacle_to_replacing(layout: &Layout, members: &[MemberView], old: &Member, own: &Member) -> Option<DutyObstacle> {
    let Some(view) = members.iter().find(|view| view.node == old.id) else {
        return Some(DutyObstacle::PredecessorNotDown);
    };
    let usable_bytes = own.capacity_bytes / 100 * AutopilotObstacle::USED_PERCENT_MAX;
    // A disk up to 5 % smaller counts as equally large, because disks of one nominal size differ a little.
    let is_as_large = own.capacity_bytes >= old.capacity_bytes - old.capacity_bytes / 20;
    let has_room = is_as_large || (view.facts.as_ref()).is_some_and(|facts| facts.disk_used_bytes <= usable_bytes);
    match view.state {
        _ if view.maintenance.is_some() => Some(DutyObstacle::PredecessorInMaintenance),
        MemberState::Up | MemberState::Suspect | MemberState::Unheard => Some(DutyObstacle::PredecessorNotDown),
        _ if !layout.is_serving(old.id) => Some(DutyObstacle::PredecessorDraining),
        _ if old.is_witness => Some(DutyObstacle::PredecessorIsWitness),
        _ if (&old.host, &old.zone) != (&own.host, &own.zone) => Some(DutyObstacle::PredecessorElsewhere),
        // A cleanly stopped disk is replaced too, because it may have been swapped while its machine was off.
        MemberState::Down | MemberState::Stopped => (!has_room).then_some(DutyObstacle::PredecessorLarger),
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::String;

    use super::*;
    use crate::layout::{LayoutSettings, QuorumsInUse};

    const OLD: NodeId = NodeId(4);
    const ME: NodeId = NodeId(5);

    fn disk(id: u64, capacity_bytes: u64) -> Member {
        Member {
            id: NodeId(id),
            name: format!("d{id}"),
            zone: String::new(),
            host: "a".into(),
            capacity_bytes,
            is_witness: false,
        }
    }

    fn edited(layout: &Layout, edits: Vec<LayoutEdit>) -> Layout {
        let change = LayoutChange {
            edits,
            ..LayoutChange::default()
        };
        layout.changed(&change, &QuorumsInUse::new()).expect("valid")
    }

    /// Disks 1 to `count` serve, and `ME` is a spare.
    fn with_spare(count: u64, capacity_bytes: u64) -> Layout {
        let founded = Layout::of_disks((1..=count).map(|id| disk(id, 1_000)).collect(), 4);
        edited(
            &founded,
            vec![LayoutEdit::Join(disk(ME.0, capacity_bytes), String::new())],
        )
    }

    fn step(layout: &Layout, states: &[(NodeId, MemberState)]) -> DutyStep {
        let view = |member: &Member| MemberView {
            node: member.id,
            state: (states.iter().find(|(node, _)| *node == member.id)).map_or(MemberState::Up, |(_, state)| *state),
            since_ms: 0,
            maintenance: None,
            clock_ahead_ms: None,
            facts: None,
        };
        let lost = states.iter().map(|(node, _)| *node).collect();
        let cover = layout.cover(&lost, &QuorumsInUse::new(), None);
        succession(
            layout,
            &Vec::from_iter(layout.members().iter().map(view)),
            (&lost, cover),
            ME,
            OLD,
        )
    }

    #[test]
    fn a_spare_replaces_its_dead_predecessor_or_is_added_after_its_removal() {
        let replace = vec![LayoutEdit::Remove(OLD), LayoutEdit::Replace { old: OLD, new: ME }];
        for (count, edits) in [(4, replace), (3, vec![LayoutEdit::Add(ME)])] {
            let layout = with_spare(count, 990);
            let change = LayoutChange {
                based_on: Some(layout.stamp()),
                edits: edits.clone(),
                gives_up: false,
                force: None,
            };
            for state in [MemberState::Down, MemberState::Stopped] {
                assert_eq!(step(&layout, &[(OLD, state)]), DutyStep::Propose(change.clone()));
            }
            assert_eq!(step(&edited(&layout, edits), &[]), DutyStep::Done);
        }
    }

    #[test]
    fn no_duty_adds_a_witness_or_replaces_one() {
        let with_witness = |witness: NodeId| {
            let member = |id: u64| Member {
                is_witness: id == witness.0,
                ..disk(id, 1_000)
            };
            let founded = Layout::of_disks((1..=OLD.0).map(member).collect(), 4);
            edited(&founded, vec![LayoutEdit::Join(member(ME.0), String::new())])
        };
        let down = [(OLD, MemberState::Down)];
        assert_eq!(step(&with_witness(ME), &down), DutyStep::Done);
        assert_eq!(
            step(&with_witness(OLD), &down),
            DutyStep::Wait(DutyObstacle::PredecessorIsWitness)
        );
    }

    #[test]
    fn a_spare_waits_where_the_autopilot_would() {
        use MemberState::{Down, Unheard};
        let layout = with_spare(4, 1_000);
        let off = LayoutEdit::Tune(LayoutSettings {
            replace_after_ms: 0,
            ..layout.settings()
        });
        let (off, removed) = (
            edited(&layout, vec![off]),
            edited(&layout, vec![LayoutEdit::Remove(OLD)]),
        );
        for (layout, states, obstacle) in [
            (&layout, &[(OLD, Unheard)][..], DutyObstacle::PredecessorNotDown),
            (
                &layout,
                &[(OLD, Down), (NodeId(2), Down)],
                DutyObstacle::OtherMemberAway(NodeId(2)),
            ),
            (&off, &[(OLD, Down)], DutyObstacle::AutopilotOff),
            (&removed, &[(OLD, Down)], DutyObstacle::ChangeUnderWay),
            (&with_spare(4, 500), &[(OLD, Down)], DutyObstacle::PredecessorLarger),
        ] {
            assert_eq!(step(layout, states), DutyStep::Wait(obstacle));
        }
    }
}
