//! The decision of a damaged member. Its functions mirror those of the core's `anti_entropy/damage/lasting.rs`.

use crate::damage::state::{Change, Facts, Harm, Preparation, Set, bit, majority, members_of};
use crate::damage::{Block, Condition, DamageModel, DamageState, require};

impl DamageState {
    /// The staying members that pass a test, as far as `me` has heard.
    fn heard(&self, me: usize, test: impl Fn(Facts) -> bool) -> Set {
        let own = if test(self.members[me].facts()) { bit(me) } else { 0 };
        self.those(|member| test(member.told)) & !bit(me) | own
    }

    fn others_are(&self, me: usize, test: impl Fn(Facts) -> bool) -> bool {
        self.those(|member| !test(member.told)) & !bit(me) == 0
    }

    /// The other members of which gossip is outdated.
    fn with_news(&self, me: usize) -> Set {
        self.those(|member| member.told != member.facts()) & !bit(me)
    }

    fn has_answering_majority(&self) -> bool {
        (self.those(|member| member.is_up && !member.is_filling) & self.homes).count_ones() >= majority(self.homes)
    }
}

impl DamageModel<'_> {
    /// Begins or abandons a preparation. The core checks once a second, and the model after each step.
    pub(super) fn judge_lasting_damage(&self, state: &mut DamageState, me: usize) {
        let own = state.members[me];
        if own.block.is_none() || !own.is_up || self.source(state, me).is_none() || !self.may_lose_rows(state, me) {
            state.members[me].preparation = None;
        } else if own.preparation.is_none() {
            let compares = self.has(Condition::Uncompared);
            state.members[me].preparation = Some(Preparation {
                uncompared: if compares { state.staying() & !bit(me) } else { 0 },
                unheard: if compares { 0 } else { state.with_news(me) },
                has_reported_bucket: None,
            });
        }
    }

    pub(super) fn member_returned(&self, state: &mut DamageState) {
        if self.has(Condition::MemberReturned) {
            state.members.iter_mut().for_each(|member| member.preparation = None);
        }
    }

    /// The member that is asked for the N of all buckets.
    fn source(&self, state: &DamageState, me: usize) -> Option<usize> {
        let is_sound = |facts: Facts| !facts.is_damaged && !facts.is_filling && !facts.is_refilling;
        members_of(state.heard(me, |facts| self.passes(Condition::IsSound, is_sound(facts))) & !bit(me)).next()
    }

    fn may_lose_rows(&self, state: &DamageState, me: usize) -> bool {
        let own = state.members[me];
        let is_present = |facts: Facts| {
            self.passes(Condition::IsUp, facts.is_up)
                && self.passes(Condition::IsPresent, facts.is_confirmed)
                && (!facts.is_filling || self.has(Condition::FillingIsPresent))
        };
        self.passes(Condition::IsConfirmed, own.is_confirmed)
            && (!own.is_filling || self.has(Condition::FillingIsConfirmed))
            && state.others_are(me, is_present)
            && self.passes(Condition::AwaitsHandoff, !self.awaits_handoff(state, me))
            && self.passes(Condition::IsFull, !own.is_full)
            && self.is_loss_covered(state, me, false)
    }

    fn awaits_handoff(&self, state: &DamageState, me: usize) -> bool {
        let (own, counts_stuck) = (state.members[me], self.has(Condition::StuckCount));
        let removed = if self.has(Condition::IsAwaited) { state.gone } else { 0 };
        let undelivered =
            (own.hint_in_scans()).map_or(0, |hint| hint.owed & if counts_stuck { !hint.stuck } else { !0 });
        undelivered & state.listed & !removed != 0 || own.block == Some(Block::Hints) && !counts_stuck
    }

    fn is_loss_covered(&self, state: &DamageState, me: usize, has_reported_bucket: bool) -> bool {
        let own = state.members[me];
        let w = self.weakest_w(state, own.knows_bucket() || has_reported_bucket);
        let has_rows = |facts: Facts| facts.is_confirmed && !facts.is_filling && !facts.is_damaged;
        let are_rows_whole = self.has(Condition::AreRowsWhole)
            && self.passes(Condition::HasRows, state.others_are(me, has_rows))
            && self.passes(Condition::NoneIsGone, state.gone == 0);
        if own.is_filling && self.has(Condition::IsFilling)
            || self.passes(Condition::RefillingContainsMe, own.is_refilling) && are_rows_whole
        {
            return self.passes(Condition::QuorumsAboveOne, w > 1);
        }
        let counts_pieces = self.has(Condition::UnsoundMembers);
        let is_unsound = |facts: Facts| facts.is_damaged || facts.is_filling || facts.is_refilling && counts_pieces;
        let removed = match state.change {
            Change::Moving {
                are_rows_whole: true, ..
            } if self.has(Condition::MovingAreRowsWhole) => 0,
            Change::Moving { removed, .. } if self.has(Condition::MovingRemoved) => removed,
            _ => 0,
        };
        let lost = state.heard(me, is_unsound) | state.gone;
        self.passes(Condition::CoversRows, lost.count_ones() + u32::from(removed) < w)
    }

    pub(super) fn weakest_w(&self, state: &DamageState, knows_bucket: bool) -> u32 {
        let of_bucket = if knows_bucket { majority(state.homes) } else { u32::MAX };
        of_bucket.min(self.scope.default_w)
    }

    /// Offers the rows to the next member. Without the bucket's N, the repair of a difference fails (rule B8).
    pub(super) fn compare(&self, state: &mut DamageState, me: usize) -> Option<()> {
        let own = state.members[me];
        let mut preparation = own.preparation?;
        let peer = members_of(preparation.uncompared).next()?;
        require(state.running() & bit(peer) != 0)?;
        require(own.block == Some(Block::Hints) || self.has(Condition::RowsCompared))?;
        let are_homes = (bit(me) | bit(peer)) & !state.old_and_new_homes() == 0;
        state.members[peer].has_row |= are_homes && own.has_row_in_scans() && own.knows_bucket();
        preparation.uncompared &= !bit(peer);
        if preparation.uncompared == 0 {
            preparation.unheard = state.with_news(me);
        }
        state.members[me].preparation = Some(preparation);
        Some(())
    }

    fn is_report_covered(&self, state: &DamageState, me: usize, preparation: Preparation) -> bool {
        let is_covered = |has_bucket| self.is_loss_covered(state, me, has_bucket);
        self.passes(
            Condition::ReportedCopies,
            preparation.has_reported_bucket.is_some_and(is_covered),
        )
    }

    pub(super) fn ask_for_copies(&self, state: &mut DamageState, me: usize) -> Option<()> {
        let mut preparation = state.members[me].preparation?;
        let source = state.members[self.source(state, me)?];
        require(preparation.uncompared == 0 && source.is_up && !self.is_report_covered(state, me, preparation))?;
        preparation.has_reported_bucket = Some(source.knows_bucket());
        state.members[me].preparation = Some(preparation);
        Some(())
    }

    pub(super) fn set_rows_aside(&self, state: &mut DamageState, me: usize) -> Option<()> {
        let (before, preparation) = (*state, state.members[me].preparation?);
        require(preparation.uncompared == 0 && self.is_report_covered(state, me, preparation))?;
        require(self.passes(Condition::WaitMs, preparation.unheard == 0))?;
        state.members[me].lose_rows();
        self.restart(state, me);

        // No rule can know of a fault that has struck during the wait, unless it has caused a restart (rule T1).
        let late = before.with_news(me) & !preparation.unheard & before.those(|member| member.told.is_confirmed);
        let is_worse = |member: usize| {
            let (told, facts) = (before.members[member].told, before.members[member].facts());
            told.is_up && !facts.is_up || facts.is_damaged && !told.is_damaged
        };
        if members_of(late).any(is_worse) {
            return Some(());
        }
        if before.holders() != 0 && state.holders() == 0 {
            state.harm = Some(Harm::LastCopy);
        } else if before.has_answering_majority() && !state.has_answering_majority() {
            state.harm = Some(Harm::Majority);
        }
        Some(())
    }
}
