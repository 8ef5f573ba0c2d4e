//! Polls all members for their progress in a layout change, and proposes the next layout if they are ready (rule L3).

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};

use crate::layout::{Cover, Layout, MemberRole};
use crate::layout_change::{ChooseOp, LayoutLayer, LayoutStep};
use crate::replica::parts::Parts;
use crate::replica::poll::{Next, Poll, PollOp, Urgency};
use crate::replica::serve::layout::ask_about_layout;
use crate::replica::step::Step;
use crate::types::bucket::Copies;
use crate::types::disk_class::DiskClass;
use crate::types::ids::NodeId;
use crate::types::invariant::invariant;
use crate::types::planted::Planted;
use crate::wire::layout_message::{LayoutReply, LayoutReport, LayoutRequest};
use crate::wire::message::{Message, OpId};

/// A member syncs its disk before it reports. It is asked only once, because the next poll follows soon.
const URGENCY: Urgency = Urgency {
    class: DiskClass::Client,
    resend_ms: 3_000,
    timeout_ms: 3_000,
    deadline_us: u64::MAX,
};

#[derive(Default)]
pub(super) struct ProgressPoll {
    reports: BTreeMap<NodeId, LayoutReport>,
}

impl ProgressPoll {
    pub(super) fn spawn(step: &mut LayoutStep<'_>) {
        let propose = |step: &mut LayoutStep<'_>, next: Option<Layout>| {
            step.work.steering -= 1;
            if let Some(next) = next {
                ChooseOp::propose(step, next);
            }
        };
        let op = PollOp::<LayoutLayer, _>::new(step.new_op(), Self::default(), URGENCY, Box::new(propose));
        step.work.steering += 1;
        step.begun.push(Box::new(op));
    }

    fn next_layout(&self, step: &LayoutStep<'_>) -> Option<Layout> {
        let layout = step.layout();
        let has_handed_over = |node| self.reports.get(&node).is_some_and(|report| report.has_handed_over);
        if !layout.is_joint() {
            let partitions_count = layout.step_partitions_count(step.me(), step.stored_bytes());
            let mut next = layout.after_reports(has_handed_over, partitions_count)?;
            let is_handed_over = layout.chunk_holders().all(has_handed_over);
            invariant!(
                step,
                is_handed_over || next.lacks_copies_of_removed() || !layout.lacks_copies_of_removed(),
                "rule T1: only a finished handover restores the budget after a removal"
            );
            if !is_handed_over {
                next.remember_lost_disks(layout, &step.code_facts());
            }
            return Some(next);
        }
        // Needs reports from a majority of the voters, which knows every bucket, and so every N that must be filled.
        let has_majority = layout.has_voter_majority(|voter| self.reports.contains_key(voter));
        let copies: BTreeSet<u8> = self
            .reports
            .values()
            .flat_map(|report| &report.copies)
            .copied()
            .collect();
        let is_filled = |node, n| {
            self.reports
                .get(&node)
                .is_some_and(|report| report.is_filled && report.copies.contains(&n))
        };
        // For buckets whose N is changing, any report of complete copying counts: the layout names them to all.
        let has_filled = |node| self.reports.get(&node).is_some_and(|report| report.is_filled);
        let is_ready = (!layout.sends_chunks_first() || layout.old_members().all(has_handed_over))
            && has_majority
            && copies.iter().all(|n| layout.may_settle(*n, |node| is_filled(node, *n)))
            && layout
                .changing_copies()
                .all(|(bucket, [old, _])| layout.may_settle(Copies::of(bucket, old), has_filled))
            && !would_end_host_cover(step);
        let mut settled = (is_ready || step.is_planted(Planted::SettledBeforeFilled)).then(|| layout.settled())?;
        settled.defer_raised_quorum(layout, &step.code_facts());
        Some(settled)
    }
}

/// Whether some members that are down are within the budget only because they share a host. Settling would end that
/// cover: the handover would wait for them, and removing them would then mean giving up writes (rule T4).
///
/// A refilling member that is up must not delay settling. Its refill waits for all hints (rule E8), and those for a
/// removed member stay until the layout has settled.
fn would_end_host_cover(step: &LayoutStep<'_>) -> bool {
    let layout = step.layout();
    let members = layout.members().iter().map(|member| member.id);
    let (lost, cover) = step.judge_losses(&members.filter(|node| !step.is_up(*node)).collect());
    cover == Some(Cover::Host)
        && lost
            .iter()
            .any(|node| !step.is_up(*node) && layout.role(*node) != Some(MemberRole::Gone))
        && !layout.gives_up()
}

impl Poll<LayoutLayer> for ProgressPoll {
    /// The next layout, if the members are ready for it.
    type Outcome = Option<Layout>;

    fn begin(&mut self, step: &LayoutStep<'_>) -> Next<Self::Outcome> {
        Next::Ask(step.layout().members().iter().map(|member| member.id).collect())
    }

    fn ask(&self, step: &mut LayoutStep<'_>, member: NodeId, op: OpId) {
        ask_about_layout(step.replica_mut(), member, op, LayoutRequest::Report);
    }

    fn take_reply(&mut self, from: NodeId, reply: Message) -> bool {
        if let Message::LayoutReply {
            result: Ok(LayoutReply::Report(report)),
            ..
        } = reply
        {
            self.reports.insert(from, report);
        }
        true
    }

    fn conclude(&mut self, step: &LayoutStep<'_>) -> Next<Self::Outcome> {
        Next::Answer(self.next_layout(step))
    }

    fn layout_changed(&mut self, _: &LayoutStep<'_>) -> Next<Self::Outcome> {
        Next::Answer(None)
    }
}
