//! Asks the remaining half of a machine's disks whether they may serve reads (rule T5).
//!
//! Half of the disks intersect every majority. So if all have this layout and none has lost data, they together hold
//! every write that a majority has acknowledged, and one of them has accepted any next layout that was chosen.
//!
//! **Weak**: after a restart, a half cannot tell that all its disks are old copies, or that the other half has taken over.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::layout::Half;
use crate::layout_change::{LayoutLayer, LayoutStep};
use crate::replica::parts::Parts;
use crate::replica::serve::layout::ask_about_layout;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::wire::layout_message::{LayoutReply, LayoutRequest};
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, Progress};

/// The pause between two polls of a machine's surviving disks while reads wait for them to agree, in milliseconds.
const RETRY_MS: u64 = 200;
/// The pause between two polls of a half that serves reads, and the timeout of each poll, in milliseconds.
const POLL_MS: u64 = 1_000;

pub(crate) struct HalfCheckOp {
    id: OpId,
    half: Half,
    awaited: BTreeSet<NodeId>,
    deadline_us: u64,
}

impl HalfCheckOp {
    pub(crate) fn spawn_if_due(step: &mut LayoutStep<'_>) {
        let (now, layout) = (step.now(), step.layout());
        if now.mono_us < step.membership().half_watch.check_us {
            return;
        }
        let lost = step.membership().lost_half(layout);
        let watch = &mut step.io_mut().membership.half_watch;
        (watch.check_us, watch.is_half_up) = (now.after_ms(RETRY_MS), lost.is_some());
        watch.agreed.take_if(|half| Some(&half.lost) != lost.as_ref());
        let Some(lost) = lost.filter(|_| !watch.is_checking) else {
            return;
        };
        let members = layout.members().iter().map(|member| member.id);
        let awaited = members
            .filter(|node| step.is_up(*node))
            .filter(|node| layout.is_serving(*node) || layout.voters().any(|voter| voter == *node))
            .collect();
        let op = Self {
            id: step.new_op(),
            half: Half {
                lost,
                has_restarted: false,
                guarantors: Vec::new(),
            },
            awaited,
            deadline_us: now.after_ms(POLL_MS),
        };
        step.io_mut().membership.half_watch.is_checking = true;
        step.begun.push(Box::new(op));
    }
}

fn end_check(step: &mut LayoutStep<'_>, pause_ms: u64) -> Progress {
    let check_us = step.now().after_ms(pause_ms);
    let watch = &mut step.io_mut().membership.half_watch;
    (watch.is_checking, watch.check_us) = (false, check_us);
    Progress::Done
}

impl Operation<LayoutLayer> for HalfCheckOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        for disk in &self.awaited {
            let ask = LayoutRequest::Half(self.half.lost.clone());
            ask_about_layout(step.replica_mut(), *disk, self.id, ask);
        }
        Progress::Until(self.deadline_us)
    }

    fn reply(&mut self, step: &mut LayoutStep<'_>, from: NodeId, message: Message) -> Progress {
        let Message::LayoutReply {
            result: Ok(LayoutReply::Half(is_confirmed)),
            ..
        } = message
        else {
            step.io_mut().membership.half_watch.agreed = None;
            return end_check(step, RETRY_MS);
        };
        self.half.has_restarted |= !is_confirmed;
        self.awaited.remove(&from);
        if !self.awaited.is_empty() {
            return Progress::Until(self.deadline_us);
        }
        let now_us = step.now().mono_us;
        step.io_mut().membership.half_watch.agree(self.half.clone(), now_us);
        end_check(step, POLL_MS)
    }

    /// Retries a poll that has timed out. The half keeps serving, because each read waits for the slow disk anyway.
    fn timer(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        end_check(step, RETRY_MS)
    }

    fn peer_down(&mut self, step: &mut LayoutStep<'_>, _: NodeId) -> Progress {
        end_check(step, 0)
    }

    fn layout_changed(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        end_check(step, 0)
    }
}
