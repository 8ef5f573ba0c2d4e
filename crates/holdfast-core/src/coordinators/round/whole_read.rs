//! Reads a record from all members, for a write that the homes of its round cannot decide alone (rule V8).
//!
//! A majority of the homes may lack a write that stand-ins helped to acknowledge. A whole read finds it (rule M11), and the
//! next round merges it as a handoff would. The write leaves its key's queue meanwhile, because a read may wait for a
//! round (rule C5).

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::coordinators::CoordinatorStep;
use crate::coordinators::round::write::{RoundWrite, WholeRead};
use crate::coordinators::whole_get::{WholeGetOp, WholeReader};
use crate::layout::MemberRole;
use crate::membership::code_facts::code_facts;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::wire::message::{OpId, RecordCopy};
use crate::wire::request::{Answer, Get, WantedBodies};

struct PausedWrite {
    /// The write that waits for the whole read. `None` once it is back in its key's queue.
    write: Option<RoundWrite>,
    begun_ms: u64,
}

impl RoundWrite {
    /// Makes a whole read of the record that this write changes, and then queues the write for another round.
    pub(super) fn begin_whole_read(self, step: &mut CoordinatorStep<'_>) {
        let get = Get {
            settings: self.put.settings,
            key: self.put.key.clone(),
            r: None,
            bodies: WantedBodies::All,
            version: Some(self.version),
        };
        let (left_ms, locks_null) = (self.left_ms(step), self.null_sibling_to_lock().is_some());
        let paused = PausedWrite {
            write: Some(self),
            begun_ms: step.now().wall_ms,
        };
        let mut op = WholeGetOp::new(step, paused, left_ms, &get, false);
        if locks_null {
            op.prepare_lock();
        }
        step.spawned.push(Box::new(op));
    }
}

impl WholeReader for PausedWrite {
    fn take_answer(&mut self, step: &mut CoordinatorStep<'_>, answer: Answer) {
        let Some(mut write) = self.write.take() else { return };
        let (copy, gap) = match answer {
            Answer::WholeGot(got, gap) => {
                let (record, bodies) = (got.record, got.bodies);
                let is_whole = gap.silent.is_empty() || are_within_budget(step, &gap.silent);
                (RecordCopy { record, bodies }, (!is_whole).then_some(gap.silent))
            }
            _ => (RecordCopy::default(), Some(Vec::new())),
        };
        let begun_ms = self.begun_ms;
        write.whole_read = Some(WholeRead { copy, gap, begun_ms });
        step.coordinators.rounds.waiting -= 1;
        step.queue_for_round(write);
    }

    fn keep_waiting(&mut self, step: &mut CoordinatorStep<'_>, op: OpId) {
        if let Some(write) = &mut self.write {
            write.origin.renew_go_ahead(step, op);
        }
    }
}

/// Whether every acknowledged write has a copy outside the `silent` members. Members that have lost their disks or have
/// been removed count as losses too (rule T1).
fn are_within_budget(step: &CoordinatorStep<'_>, silent: &[NodeId]) -> bool {
    let (layout, registry) = (step.layout(), step.buckets().registry());
    let facts = code_facts(layout, step.membership(), registry, step.config().planted);
    // A silent spare may hold the last copy of its hints, because refills and removals do not wait for spares.
    let may_hide_hints = |node: &NodeId| {
        layout.role(*node) == Some(MemberRole::Spare)
            && !step.membership().is_unstarted_spare(layout, *node)
            && (facts.stray_holders.contains(node) || step.membership().gossip.facts_of(*node).is_none())
    };
    let lost = layout.lost_members(&silent.iter().copied().collect(), &facts);
    !silent.iter().any(may_hide_hints) && layout.cover(&lost, &registry.quorums(layout), facts.planted).is_some()
}
