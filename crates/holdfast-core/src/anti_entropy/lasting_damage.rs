//! Decides when a member sets its rows aside because one of its tables has a damaged block (rule R3).
//!
//! Writing the rows again does not remove such a block, so scans of its range keep failing. The member therefore
//! restarts as an old copy (rule T7): it keeps its pieces, and refills its rows. Until that is safe, it abstains only for
//! the damaged range.
//!
//! **Invariants**: the budget covers the loss of this member, and no other member is lost or damaged. Each member that
//! waits here gossips its damage for [`WAIT_MS`] first, so two members never act at once.
//!
//! **Weak**: two members with such damage wait for each other, until an operator replaces one.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;

use crate::anti_entropy::compare::CompareOp;
use crate::anti_entropy::{AntiEntropyLayer, AntiEntropyStep};
use crate::layout::MemberRole;
use crate::membership::code_facts::code_facts;
use crate::replica::parts::Parts;
use crate::replica::serve::layout::ask_about_layout;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::member::facts::Trust;
use crate::wire::effect::Effect;
use crate::wire::layout_message::{LayoutReply, LayoutRequest};
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, Progress, RESEND_MS};

/// How long it must stay safe after the last comparison, in milliseconds. Meanwhile the repairs of that comparison
/// end, and gossip reports any member that is damaged or down, which takes up to 13 s (rule F1).
const WAIT_MS: u64 = 20_000;

/// The time between two checks, in milliseconds. A check visits all members and buckets.
const CHECK_EVERY_MS: u64 = 1_000;

/// The progress since it became safe to set the rows aside. Times are in monotonic microseconds.
struct Preparation {
    begun_us: u64,
    /// The members whose rows were compared since then. They have what only this disk had, such as a write with W=1.
    compared: BTreeSet<NodeId>,
    /// Another member has said that no bucket has N=1. The damage may hide such a bucket from this node's registry.
    are_buckets_replicated: bool,
    ends_us: u64,
}

#[derive(Default)]
pub(super) struct LastingDamage {
    next_check_us: u64,
    preparation: Option<Preparation>,
}

impl LastingDamage {
    pub(super) fn rows_compared(&mut self, peer: NodeId, begun_us: u64) {
        if let Some(preparation) = self.preparation.as_mut().filter(|own| own.begun_us <= begun_us) {
            preparation.compared.insert(peer);
        }
    }

    /// The member may have been away between two checks.
    pub(super) fn member_returned(&mut self) {
        self.preparation = None;
    }
}

impl AntiEntropyStep<'_> {
    /// Asks the runtime to set the rows aside, if that is needed and safe. It needs no timer, because gossip wakes the node.
    pub(crate) fn judge_lasting_damage(&mut self) {
        let now = self.now();
        if !self.anti_entropy.damage.is_lasting() || now.mono_us < self.anti_entropy.lasting.next_check_us {
            return;
        }
        self.anti_entropy.lasting.next_check_us = now.after_ms(CHECK_EVERY_MS);
        if !self.may_lose_rows() {
            self.anti_entropy.lasting.preparation = None;
            return;
        }
        let mut uncompared = BTreeSet::from_iter(self.other_holders());
        let preparation = (self.anti_entropy.lasting.preparation).get_or_insert_with(|| Preparation {
            begun_us: now.mono_us,
            compared: BTreeSet::new(),
            are_buckets_replicated: false,
            ends_us: now.after_ms(WAIT_MS),
        });
        let witness = uncompared
            .first()
            .copied()
            .filter(|_| !preparation.are_buckets_replicated);
        uncompared.retain(|node| !preparation.compared.contains(node));
        if let Some(next) = uncompared.first() {
            preparation.ends_us = now.after_ms(WAIT_MS);
            CompareOp::spawn(self, *next);
        } else if let Some(to) = witness {
            let id = self.new_op();
            self.spawned.push(Box::new(CopiesQuestionOp { id, to }));
        } else if preparation.ends_us <= now.mono_us {
            self.emit(Effect::PutDamagedRowsAside);
        }
    }

    /// The other members that hold rows, and that nobody has removed.
    fn other_holders(&self) -> impl Iterator<Item = NodeId> {
        let (layout, me) = (self.layout(), self.me());
        let stays = move |node: &NodeId| layout.role(*node) != Some(MemberRole::Gone);
        let members = layout.members().iter().map(|member| member.id).filter(stays);
        members.filter(move |node| *node != me && !layout.is_spare_or_drained_spare(*node))
    }

    /// Whether every acknowledged write survives without this disk's rows, and their refill can finish.
    fn may_lose_rows(&self) -> bool {
        let (layout, registry) = (self.layout(), self.buckets().registry());
        let facts = code_facts(layout, self.membership(), registry, self.config().planted);
        let is_sound = |node| {
            let is_whole = !facts.refilling.contains(&node) && !facts.damaged.contains(&node);
            is_whole && self.is_up(node) && self.disk().trust_of(node) == Some(Trust::Sound)
        };
        // A damaged hint may never be delivered, and the budget covers it like any other row of this disk.
        let awaits_handoff = self.hints().index().all().next().is_some() && self.hints().damaged().is_empty();
        let lost = layout.lost_members(&BTreeSet::from([self.me()]), &facts);
        // The damage keeps a refill from finishing, so a refilling member must begin again.
        matches!(self.disk().trust().trust(), Trust::Sound | Trust::Filling)
            && self.other_holders().next().is_some()
            && self.other_holders().all(is_sound)
            && !awaits_handoff
            && !self.disk().is_full()
            && layout.cover(&lost, &registry.quorums(layout), facts.planted).is_some()
    }
}

/// Asks a member once for the numbers of copies that its buckets have. The next check asks again.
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
            preparation.are_buckets_replicated = !report.copies.contains(&1);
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
