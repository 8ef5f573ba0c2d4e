//! Decides when a member sets its rows aside because one of its tables has a damaged block (rule R3).
//!
//! Writing the rows again does not remove such a block, so scans of its range keep failing. The member therefore
//! restarts as an old copy (rule T7): it keeps its pieces, and refills its rows. Until that is safe, it abstains only for
//! the damaged range.
//!
//! **Invariants**: no other member is down, and this one is refilling already, or the budget covers its loss
//! together with all members that are damaged or refilling. A member gossips its damage for [`WAIT_MS`] first, so members
//! that act at once have counted each other.
//!
//! **Weak**: if more members are damaged than the budget covers, they wait for an operator. Gossip does not say whether
//! a member that refills its pieces has lost hints or rows too, so a hidden copy can be the last one (decision 115).

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::anti_entropy::{AntiEntropyLayer, AntiEntropyStep};
use crate::layout::{CodeFacts, MemberRole};
use crate::membership::code_facts::code_facts;
use crate::replica::parts::Parts;
use crate::replica::serve::layout::ask_about_layout;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::member::facts::Trust;
use crate::types::quorum::majority;
use crate::wire::effect::Effect;
use crate::wire::layout_message::{LayoutReply, LayoutRequest};
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, Progress, RESEND_MS};

/// How long setting the rows aside must stay safe after the last comparison, in milliseconds. Meanwhile gossip
/// reports any member that is damaged or down, which takes up to 13 s (rule F1).
const WAIT_MS: u64 = 20_000;

/// The time between checks of whether the rows may be set aside, in milliseconds. Each visits all members and buckets.
const CHECK_EVERY_MS: u64 = 1_000;

/// The preparation for abandoning and refilling the rows of a damaged disk. Times are in monotonic microseconds.
struct Preparation {
    begun_us: u64,
    /// The members with which this disk must still be compared, so that they have even its W=1 writes.
    uncompared: BTreeSet<NodeId>,
    /// The replication factors (N) in use, as a healthy member has reported them. This node cannot rely on its own
    /// registry, because the damaged block may hold a bucket's row.
    reported_copies: Option<Vec<u8>>,
    ends_us: u64,
}

#[derive(Default)]
pub(crate) struct LastingDamage {
    next_check_us: u64,
    preparation: Option<Preparation>,
}

impl LastingDamage {
    pub(crate) fn awaits_comparison(&self, peer: NodeId) -> bool {
        (self.preparation.as_ref()).is_some_and(|own| own.uncompared.contains(&peer))
    }

    pub(crate) fn rows_compared(&mut self, peer: NodeId, begun_us: u64) {
        if let Some(preparation) = self.preparation.as_mut().filter(|own| own.begun_us <= begun_us) {
            preparation.uncompared.remove(&peer);
        }
    }

    /// Restarts the preparation for abandoning this disk's rows, whose checks may have missed a member's absence.
    pub(crate) fn member_returned(&mut self) {
        self.preparation = None;
    }
}

impl AntiEntropyStep<'_> {
    /// Asks the runtime to set this disk's rows aside, if lasting damage requires that and it is safe. It needs no
    /// timer, because gossip wakes the node.
    pub(crate) fn judge_lasting_damage(&mut self) {
        let now = self.now();
        if !self.anti_entropy.damage.is_lasting() || now.mono_us < self.anti_entropy.lasting.next_check_us {
            return;
        }
        self.anti_entropy.lasting.next_check_us = now.after_ms(CHECK_EVERY_MS);
        let registry = self.buckets().registry();
        let facts = code_facts(self.layout(), self.membership(), registry, self.config().planted);
        let holders = BTreeSet::from_iter(self.other_holders());
        let is_sound = |node: &NodeId| !facts.damaged.contains(node) && !facts.refilling.contains(node);
        let source = holders.iter().copied().find(is_sound);
        let Some(source) = source.filter(|_| self.may_lose_rows(&facts)) else {
            self.anti_entropy.lasting.preparation = None;
            return;
        };
        let reported = (self.anti_entropy.lasting.preparation.as_ref()).and_then(|own| own.reported_copies.as_deref());
        let is_report_covered = reported.is_some_and(|copies| self.is_loss_covered(&facts, copies));
        let preparation = (self.anti_entropy.lasting.preparation).get_or_insert_with(|| Preparation {
            begun_us: now.mono_us,
            uncompared: holders,
            reported_copies: None,
            ends_us: now.after_ms(WAIT_MS),
        });
        if !preparation.uncompared.is_empty() {
            preparation.ends_us = now.after_ms(WAIT_MS);
        } else if !is_report_covered {
            let id = self.new_op();
            self.spawned.push(Box::new(CopiesQuestionOp { id, to: source }));
        } else if preparation.ends_us <= now.mono_us {
            self.emit(Effect::PutDamagedRowsAside);
        }
    }

    /// Whether this disk is about to set its rows aside, because nothing stands in the way but the time that this takes.
    pub(crate) const fn prepares_to_put_rows_aside(&self) -> bool {
        self.anti_entropy.damage.is_lasting() && self.anti_entropy.lasting.preparation.is_some()
    }

    /// The other members that hold rows, and that nobody has removed.
    fn other_holders(&self) -> impl Iterator<Item = NodeId> {
        let (layout, me) = (self.layout(), self.me());
        let stays = move |node: &NodeId| layout.role(*node) != Some(MemberRole::Gone);
        let members = layout.members().iter().map(|member| member.id).filter(stays);
        members.filter(move |node| *node != me && !layout.is_spare_or_drained_spare(*node))
    }

    /// Whether every acknowledged write survives without this disk's rows, and their refill can finish.
    fn may_lose_rows(&self, facts: &CodeFacts) -> bool {
        // Count a refilling member as present: its refill may need this node, so waiting for it could deadlock.
        let is_confirmed = |trust| matches!(trust, Some(Trust::Sound | Trust::Filling));
        let is_present = |node| self.is_up(node) && is_confirmed(self.disk().trust_of(node));
        // Do not wait for hints that cannot be delivered. They are abandoned with this disk's rows, and the failure
        // budget covers them as part of that loss.
        is_confirmed(Some(self.disk().trust().trust()))
            && self.other_holders().all(is_present)
            && !self.awaits_handoff()
            && !self.disk().is_full()
            && self.is_loss_covered(facts, &[])
    }

    fn is_loss_covered(&self, facts: &CodeFacts, reported_copies: &[u8]) -> bool {
        let layout = self.layout();
        let mut quorums = self.buckets().registry().quorums(layout);
        for n in reported_copies {
            if quorums.iter().all(|(known, _)| known != n) {
                quorums.insert((*n, majority(usize::from(*n)) as u8));
            }
        }
        // A damaged block keeps this member's refill from finishing, so the refill must restart. The failure budget
        // already counts a refilling member as lost. Refills of pieces, here and on other members, also wait for
        // unreadable hints. A restart of the refill costs the cluster no rows as long as the other members have all of
        // theirs. But a hint for a removed member is not awaited, and may be the last copy of a write.
        let has_rows = |node| self.disk().trust_of(node) == Some(Trust::Sound) && !facts.damaged.contains(&node);
        let are_rows_whole = self.other_holders().all(has_rows) && layout.with_role(MemberRole::Gone).is_empty();
        if self.disk().trust().is_filling() || facts.refilling.contains(&self.me()) && are_rows_whole {
            return quorums.iter().all(|(_, w)| *w > 1);
        }
        let lost = layout.unsound_members(&BTreeSet::from([self.me()]), facts);
        layout.covers_rows(&lost, &quorums, facts.planted)
    }
}

/// Asks a member once for the replication factors (N) of its buckets. If that fails, the next check asks again.
struct CopiesQuestionOp {
    id: OpId,
    to: NodeId,
}

impl Operation<AntiEntropyLayer> for CopiesQuestionOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        ask_about_layout(step.replica_mut(), self.to, self.id, LayoutRequest::Report);
        Progress::Until(step.now().after_ms(RESEND_MS))
    }

    fn reply(&mut self, step: &mut AntiEntropyStep<'_>, _: NodeId, message: Message) -> Progress {
        if let Message::LayoutReply {
            result: Ok(LayoutReply::Report(report)),
            ..
        } = message
            && let Some(preparation) = &mut step.anti_entropy.lasting.preparation
        {
            preparation.reported_copies = Some(report.copies.clone());
        }
        Progress::Done
    }

    fn timer(&mut self, _: &mut AntiEntropyStep<'_>) -> Progress {
        Progress::Done
    }

    fn peer_down(&mut self, _: &mut AntiEntropyStep<'_>, _: NodeId) -> Progress {
        Progress::Done
    }
}
