//! Polls all members for their progress in a layout change, and proposes the next layout if they are ready (rule L3).

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};

use crate::layout::{Cover, Layout, MemberRole};
use crate::layout_change::{ChooseOp, LayoutLayer, LayoutStep};
use crate::replica::parts::Parts;
use crate::replica::serve::layout::ask_about_layout;
use crate::replica::step::Step;
use crate::types::bucket::Copies;
use crate::types::ids::NodeId;
use crate::types::invariant::invariant;
use crate::types::planted::Planted;
use crate::wire::layout_message::{LayoutReply, LayoutReport, LayoutRequest};
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, Progress};

/// The timeout for a member's progress report, in milliseconds. The member syncs its disk before it reports.
const SURVEY_MS: u64 = 3_000;

pub(super) struct SurveyOp {
    id: OpId,
    awaited: BTreeSet<NodeId>,
    reports: BTreeMap<NodeId, LayoutReport>,
    deadline_us: u64,
}

impl SurveyOp {
    pub(super) fn spawn(step: &mut LayoutStep<'_>) {
        let members = step.layout().members().iter().map(|member| member.id);
        let op = Self {
            id: step.new_op(),
            awaited: members.filter(|node| step.is_up(*node)).collect(),
            reports: BTreeMap::new(),
            deadline_us: step.now().after_ms(SURVEY_MS),
        };
        step.work.steering += 1;
        step.begun.push(Box::new(op));
    }

    /// Stops waiting for a member's progress report. After the last one, proposes the next layout if it is ready.
    fn stop_awaiting(&mut self, step: &mut LayoutStep<'_>, node: NodeId) -> Progress {
        self.awaited.remove(&node);
        if self.awaited.is_empty() {
            self.conclude(step)
        } else {
            Progress::Until(self.deadline_us)
        }
    }

    fn conclude(&self, step: &mut LayoutStep<'_>) -> Progress {
        step.work.steering -= 1;
        if let Some(next) = self.next_layout(step) {
            ChooseOp::propose(step, next);
        }
        Progress::Done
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

impl Operation<LayoutLayer> for SurveyOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        for member in &self.awaited {
            ask_about_layout(step.replica_mut(), *member, self.id, LayoutRequest::Report);
        }
        Progress::Until(self.deadline_us)
    }

    fn reply(&mut self, step: &mut LayoutStep<'_>, from: NodeId, message: Message) -> Progress {
        if let Message::LayoutReply {
            result: Ok(LayoutReply::Report(report)),
            ..
        } = message
        {
            self.reports.insert(from, report);
        }
        self.stop_awaiting(step, from)
    }

    fn timer(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        self.conclude(step)
    }

    fn peer_down(&mut self, step: &mut LayoutStep<'_>, node: NodeId) -> Progress {
        self.stop_awaiting(step, node)
    }

    fn layout_changed(&mut self, step: &mut LayoutStep<'_>) -> Option<Progress> {
        step.work.steering -= 1;
        Some(Progress::Done)
    }
}
