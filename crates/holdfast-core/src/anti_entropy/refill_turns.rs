//! Schedules the comparisons that end another member's refill of pieces (rule E8).
//!
//! The comparison at a member's return often comes before that member is confirmed, and fails. The periodic one may be
//! hours away in a large cluster, and until then the member counts as lost.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::anti_entropy::compare::CompareOp;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::member::facts::Trust;

/// The pause after the first comparison with a refilling member, in milliseconds. It doubles, because a full member or
/// a source that is down can fail comparisons for days.
const FIRST_PAUSE_MS: u64 = 2_000;

struct RefillTurn {
    /// The id of the refilling member's process run. After a restart, it has forgotten who has compared with it.
    run: u64,
    /// When the next comparison is due, in monotonic microseconds. `None` once a complete one was reported.
    due_us: Option<u64>,
    pause_ms: u64,
}

#[derive(Default)]
pub(super) struct RefillTurns(BTreeMap<NodeId, RefillTurn>);

impl RefillTurns {
    pub(super) fn reported_to(&mut self, peer: NodeId) {
        if let Some(turn) = self.0.get_mut(&peer) {
            turn.due_us = None;
        }
    }
}

impl AntiEntropyStep<'_> {
    /// Compares with each refilling member that has its rows but still lacks pieces, until one comparison is complete.
    pub(super) fn compare_with_refilling_members(&mut self) {
        let refilling_run = |node| {
            let facts = self.membership().gossip.facts_of(node)?;
            let is_ready = facts.pieces.is_refilling && facts.trust == Trust::Sound;
            (is_ready && node != self.me() && self.is_up(node)).then_some((node, facts.run))
        };
        let members = self.layout().members().iter();
        let refilling = Vec::from_iter(members.filter_map(|member| refilling_run(member.id)));
        let (now, state) = (self.now(), &mut *self.anti_entropy);
        (state.refill_turns.0).retain(|node, turn| refilling.contains(&(*node, turn.run)));
        let mut due = Vec::new();
        for (node, run) in refilling {
            let turn = state.refill_turns.0.entry(node).or_insert(RefillTurn {
                run,
                due_us: Some(now.mono_us),
                pause_ms: FIRST_PAUSE_MS,
            });
            // A comparison that waits for hints or strays is left to `repeat_unreported_comparisons`.
            let is_pending = state.comparing.contains(&node) || state.unreported.contains(&node);
            if !is_pending && turn.due_us.is_some_and(|due_us| due_us <= now.mono_us) {
                turn.due_us = Some(now.after_ms(turn.pause_ms));
                turn.pause_ms = turn.pause_ms.saturating_mul(2);
                due.push(node);
            }
        }
        due.into_iter().for_each(|node| CompareOp::spawn(self, node));
        for partner in self.anti_entropy.deliveries.take_due_partners(self.below.replica()) {
            self.anti_entropy.compared_without_chunks.remove(&partner);
            CompareOp::spawn(self, partner);
        }
    }
}
