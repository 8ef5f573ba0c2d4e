//! Two servers and a *witness*: a small member that is a home of all records and votes, but has no share of the chunks
//! (rules W1 to W5).
//!
//! The witness has the third rank in every preference list. The homes of a record end with it, and those of a chunk end
//! before it. So every quorum, the registry's too, is two of three, however many disks each server has.
//!
//! **Invariant**: at most one witness serves, and only beside at least two other members.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::layout::codes::CodeChoice;
use crate::layout::{
    CodeFacts, Cover, DEFAULT_BUCKET, Layout, LayoutRefusal, Member, MemberRole, MovingChunks, N_DEFAULT, QuorumsInUse,
};
use crate::types::ids::{BucketId, NodeId};

/// How many copies a chunk has beside a witness. They lie on the members that precede it in the preference list.
pub const COPIES_BESIDE_WITNESS: usize = 2;

/// Why a witness does not fit a layout, or a change does not fit a layout with a witness.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WitnessMisfit {
    /// Two witnesses would serve.
    SecondWitness,
    /// Fewer than two members would serve beside the witness.
    TooFewMembers,
    /// Chunks cannot have an erasure code beside a witness.
    Code,
    /// The default N cannot be raised beside a witness.
    RaisedDefault,
    /// Single copies were to be accepted, but no witness serves, or it was named among the absent members.
    NoWitness,
}

impl WitnessMisfit {
    /// Why these members cannot serve together, or `None` if they can.
    #[must_use]
    pub fn of(serving: &[Member]) -> Option<Self> {
        match serving.iter().filter(|member| member.is_witness).count() {
            0 => None,
            1 => (serving.len() <= COPIES_BESIDE_WITNESS).then_some(Self::TooFewMembers),
            _ => Some(Self::SecondWitness),
        }
    }
}

impl From<WitnessMisfit> for LayoutRefusal {
    fn from(misfit: WitnessMisfit) -> Self {
        Self::WitnessMisfit(misfit)
    }
}

pub(super) fn witness_among(serving: &[Member]) -> Option<NodeId> {
    serving.iter().find(|member| member.is_witness).map(|member| member.id)
}

/// The preference lists of `serving`. `lists_of` orders the members that store chunks, and the witness is put in third.
pub(super) fn lists_with_witness(
    serving: &[Member],
    lists_of: impl FnOnce(&[Member]) -> Vec<Vec<NodeId>>,
) -> Vec<Vec<NodeId>> {
    let Some(witness) = witness_among(serving) else {
        return lists_of(serving);
    };
    let others = Vec::from_iter(serving.iter().filter(|member| !member.is_witness).cloned());
    let mut lists = lists_of(&others);
    for list in &mut lists {
        list.insert(COPIES_BESIDE_WITNESS, witness);
    }
    lists
}

impl Layout {
    /// The witness that serves once the layout is settled.
    #[must_use]
    pub const fn witness(&self) -> Option<NodeId> {
        self.witness
    }

    /// The witness among the old homes. In a settled layout, that is [`Self::witness`].
    #[must_use]
    pub fn old_witness(&self) -> Option<NodeId> {
        self.old.as_ref().map_or(self.witness, |old| old.witness)
    }

    /// Whether the old or the new homes include a witness.
    #[must_use]
    pub fn has_witness(&self) -> bool {
        self.witness.is_some() || self.old_witness().is_some()
    }

    /// Whether the layout marks this member as a witness. Unlike [`Self::witness`], this includes spare and leaving ones.
    #[must_use]
    pub fn is_witness(&self, node: NodeId) -> bool {
        self.member(node).is_some_and(|member| member.is_witness)
    }

    /// The serving members that have a share of the chunks, which are all but a witness.
    pub fn full_members(&self) -> impl Iterator<Item = &Member> {
        self.serving().filter(|member| !member.is_witness)
    }

    /// The members of an absent server for which the witness no longer stands in, because an operator has accepted that
    /// new chunks have a single copy. They count as lost until they have all returned (rule W3).
    #[must_use]
    pub const fn uncovered_members(&self) -> &BTreeSet<NodeId> {
        &self.uncovered
    }

    /// Applies [`super::LayoutEdit::AcceptSingleCopies`].
    pub(super) fn accept_single_copies(&mut self, absent: &[NodeId]) -> Result<(), LayoutRefusal> {
        if self.witness.is_none_or(|witness| absent.contains(&witness)) {
            return Err(WitnessMisfit::NoWitness.into());
        }
        for node in absent {
            match self.role(*node).ok_or(LayoutRefusal::NoSuchMember(*node))? {
                MemberRole::Serving => self.uncovered.insert(*node),
                role => return Err(LayoutRefusal::WrongRole(*node, role)),
            };
        }
        Ok(())
    }

    /// Whether the running handover lowers the failure budget only because an operator accepted single copies of chunks.
    pub(crate) fn follows_single_copies(&self) -> bool {
        self.moving.is_some_and(|moving| moving.are_rows_whole)
    }

    /// Whether losing these members exceeds the budget only because single copies were accepted, and the handover after
    /// that has not ended. All records and small bodies then survive.
    #[must_use]
    pub fn risks_only_single_copies(&self, lost: &[NodeId], facts: &CodeFacts) -> bool {
        self.follows_single_copies() && {
            let unsound = self.unsound_members(&lost.iter().copied().collect(), facts);
            let quorums = self.quorums_of(facts);
            self.cover_with(&unsound, &quorums, facts).is_none()
                && self.at_rest().cover(&unsound, &quorums, facts.planted).is_some()
        }
    }

    pub(super) fn at_rest(&self) -> Self {
        Self {
            moving: None,
            ..self.clone()
        }
    }

    /// Like [`Self::cover`], but also judges as if the returned members were still uncovered. That is as safe, because
    /// every chunk since their return has two copies, and the handover only adds copies.
    pub(crate) fn cover_with(
        &self,
        lost: &BTreeSet<NodeId>,
        quorums: &QuorumsInUse,
        facts: &CodeFacts,
    ) -> Option<Cover> {
        self.cover(lost, quorums, facts.planted).or_else(|| {
            let knows_returned = self.follows_single_copies() && !facts.returned.is_empty();
            let at_rest = knows_returned.then(|| self.at_rest())?;
            at_rest.cover(&(lost | &facts.returned), quorums, facts.planted)
        })
    }

    /// The members whose return is the only reason for the running handover, given those of `before`. The result is
    /// empty if a layout was skipped, or if a change of homes moves chunks as well.
    pub(crate) fn returned_members(&self, before: &Self, earlier: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let is_successor = (self.era(), self.epoch()) == (before.era(), before.epoch() + 1);
        let has_settled = before.is_joint() && !self.is_joint();
        let has_other_reason = has_settled || before.is_moving_chunks() && earlier.is_empty();
        if is_successor && self.follows_single_copies() && !has_other_reason {
            earlier | &(&before.uncovered - &self.uncovered)
        } else {
            BTreeSet::new()
        }
    }

    /// The next layout once all uncovered members have returned. Chunks get two copies again, and the budget stays
    /// spent until a handover has made the missing ones.
    #[must_use]
    pub fn after_return(&self, is_up: impl Fn(NodeId) -> bool) -> Option<Self> {
        let have_returned = !self.uncovered.is_empty() && self.uncovered.iter().all(|node| is_up(*node));
        (have_returned && !self.is_joint()).then(|| {
            let mut next = self.successor();
            next.uncovered.clear();
            let moving = self.moving.unwrap_or_default();
            next.moving = Some(MovingChunks {
                are_rows_whole: moving.removed == 0 || moving.are_rows_whole,
                ..moving.with_removed(1)
            });
            next
        })
    }

    /// Checks the edited members, and lowers a raised default N if a witness begins to serve. During edits the joint
    /// part is detached, so `changing` holds the changes of N.
    pub(super) fn admit_witness(
        &mut self,
        serving: &[Member],
        changing: &mut BTreeMap<BucketId, [u8; 2]>,
        facts: &CodeFacts,
    ) -> Result<(), LayoutRefusal> {
        WitnessMisfit::of(serving).map_or(Ok(()), Err)?;
        let before = core::mem::replace(&mut self.witness, witness_among(serving));
        if self.witness.is_none() {
            return Ok(());
        }
        // The chunks that a witness holds for an absent server are strays, and `codes` enables their repair (rule E5).
        self.codes.get_or_insert_default();
        let [_, default_n] = changing.get(&DEFAULT_BUCKET).copied().unwrap_or(self.default_n());
        if default_n != N_DEFAULT {
            if before.is_some() {
                return Err(WitnessMisfit::RaisedDefault.into());
            }
            self.edit_copies((DEFAULT_BUCKET, N_DEFAULT, N_DEFAULT), changing, facts);
        }
        Ok(())
    }

    /// Refuses an erasure code once a witness serves among the old and the new homes.
    pub(super) fn refuse_codes_beside_witness(&self) -> Result<(), LayoutRefusal> {
        let mut targets = self.codes.iter().flat_map(|codes| codes.targets.values());
        if self.witness.is_some() && self.old_witness().is_some() && targets.any(|choice| choice.code().is_some()) {
            return Err(WitnessMisfit::Code.into());
        }
        Ok(())
    }

    /// Begins to convert all erasure codes to copies if a witness serves. That waits until the layout settles, because a
    /// cancelled change must not leave a single machine converting to three copies.
    pub(super) fn convert_codes_for_witness(&mut self) {
        let Some(codes) = self.codes.as_mut().filter(|_| self.witness.is_some()) else {
            return;
        };
        let coded = codes.targets.iter().filter(|(_, choice)| choice.code().is_some());
        for scope in Vec::from_iter(coded.map(|(scope, _)| *scope)) {
            codes.request(scope, CodeChoice::Off);
        }
        codes.drop_finished();
    }
}

#[cfg(test)]
mod tests;
