//! The work for which a damaged member waits, and what that work waits for in turn.

use crate::damage::state::{Change, Hint, Member, Set, bit, majority, members_of};
use crate::damage::{Block, Condition, DamageModel, DamageState, require};

/// How many of these homes a copy must come from, so that they intersect every majority.
const fn sources_needed(homes: Set) -> u32 {
    homes.count_ones() - majority(homes) + 1
}

impl DamageState {
    pub(super) fn learn_bucket(&mut self, me: usize) -> Option<()> {
        require(!self.members[me].has_bucket_row && self.running() & self.those(Member::knows_bucket) != 0)?;
        self.members[me].has_bucket_row = true;
        Some(())
    }

    /// Either of the two homes repairs the key, if it knows the bucket (rules A1, B8).
    pub(super) fn repair(&mut self, me: usize) -> Option<()> {
        let (own, homes) = (self.members[me], self.old_and_new_homes());
        require(homes & bit(me) != 0 && !own.has_row && !own.is_full)?;
        let holders = self.those(|other| other.has_row_in_scans() && (other.knows_bucket() || own.knows_bucket()));
        require(holders & homes & self.running() != 0)?;
        self.members[me].has_row = true;
        Some(())
    }

    /// Readdresses a hint to all present homes (rule H2).
    pub(super) fn redirect(&mut self, me: usize) -> Option<()> {
        let (homes, own) = (self.old_and_new_homes(), &mut self.members[me]);
        require(own.hint_in_scans()?.is_outdated && own.knows_bucket())?;
        own.has_row |= homes & bit(me) != 0;
        own.hint = Some(Hint::for_homes(homes & !bit(me))).filter(|hint| hint.owed != 0);
        Some(())
    }

    /// Copies the registry from the other members, and the key from the other homes (rule S2).
    pub(super) fn refill_rows(&mut self, me: usize, is_lucky: bool) -> Option<()> {
        let (own, running) = (self.members[me], self.running());
        require(own.is_filling && own.knows_bucket() && !own.is_full && is_lucky == (own.block == Some(Block::Rows)))?;
        let are_enough = |sources: Set, homes: Set| {
            let others = homes & self.staying() & !bit(me);
            sources.count_ones() >= sources_needed(homes).min(others.count_ones()).max(1)
        };
        let with_registry = running & self.those(|other| !other.is_filling && other.knows_bucket());
        require(are_enough(with_registry, self.listed))?;
        if self.homes & bit(me) != 0 {
            let sources = running & self.homes & self.those(Member::is_source);
            require(are_enough(sources, self.homes))?;
            self.members[me].has_row |= sources & self.those(|other| other.has_row) != 0;
        }
        self.members[me].is_filling = false;
        Some(())
    }

    pub(super) fn begin_change(&mut self, new_homes: Set) -> Option<()> {
        require(self.change == Change::AtRest && new_homes & !self.staying() == 0)?;
        self.change = Change::Joint { new_homes };
        self.outdate_hints();
        Some(())
    }

    fn outdate_hints(&mut self) {
        for hint in self.members.iter_mut().flat_map(|member| &mut member.hint) {
            hint.is_outdated = true;
        }
    }

    /// A former home drops its row once all homes have it (rule L5).
    pub(super) fn hand_over(&mut self, me: usize) -> Option<()> {
        let own = self.members[me];
        require(self.has_row_to_hand_over(me) && matches!(self.change, Change::Moving { .. }))?;
        require(own.knows_bucket() && self.homes & !self.running() == 0)?;
        members_of(self.homes).for_each(|home| self.members[home].has_row = true);
        self.members[me].has_row = false;
        Some(())
    }

    fn has_row_to_hand_over(&self, member: usize) -> bool {
        self.homes & bit(member) == 0 && self.members[member].has_row_in_scans()
    }
}

impl DamageModel<'_> {
    /// Sends a hint to one of its homes (rule H3).
    pub(super) fn deliver(&self, state: &mut DamageState, me: usize, home: usize) -> Option<()> {
        let mut hint = state.members[me].hint_in_scans()?;
        let receiver = if state.old_and_new_homes() & bit(home) != 0 {
            home
        } else {
            require(state.members[me].block.is_some() && self.has(Condition::NotHome))?;
            members_of(state.homes & !bit(me)).next()?
        };
        require((bit(home) | bit(receiver)) & !state.running() == 0 && !state.members[receiver].is_full)?;
        state.members[receiver].has_row = true;
        if hint.is_outdated {
            hint.stuck |= bit(home);
        } else {
            hint.owed &= !bit(home);
        }
        state.members[me].hint = Some(hint).filter(|hint| hint.owed != 0);
        Some(())
    }

    /// Every other member reports a comparison of chunks that has missed nothing (rule E8). A member that refills its
    /// rows cannot yet tell which chunks the two share.
    pub(super) fn refill_pieces(&self, state: &mut DamageState, me: usize) -> Option<()> {
        require(state.members[me].is_refilling && state.running() == state.staying())?;
        require(state.those(|any| any.is_filling || any.hint.is_some() || any.block == Some(Block::Hints)) == 0)?;
        let may_report = |other: usize| {
            (state.members[other].knows_bucket() || self.has(Condition::HasLastingDamage))
                && (!matches!(state.change, Change::Moving { .. }) || self.has_handed_over(state, other))
        };
        require(members_of(state.staying() & !bit(me)).all(may_report))?;
        state.members[me].is_refilling = false;
        Some(())
    }

    /// The homes after the stand-in has replaced this member.
    pub(super) const fn homes_without(&self, state: &DamageState, member: usize) -> Set {
        if state.homes & bit(member) == 0 {
            state.homes
        } else {
            state.homes & !bit(member) | bit(self.stand_in())
        }
    }

    pub(super) fn remove(&self, state: &mut DamageState, member: usize) -> Option<()> {
        let unsound = state.those(|any| !any.told.is_up || any.told.is_damaged || any.told.is_refilling);
        require(state.listed & bit(member) != 0 && (unsound | bit(member)).count_ones() < self.weakest_w(state, true))?;
        state.gone = bit(member);
        state.members[member] = Member {
            is_up: false,
            ..Member::SOUND
        };
        // The end of the member's connections aborts the comparisons that wait for it, and gossip reports it as down.
        state.members.iter_mut().for_each(|other| other.preparation = None);
        state.begin_change(self.homes_without(state, member))
    }

    /// Fills a new home, or the one that stays of a shrinking set, and settles the layout (rules L3, L5).
    pub(super) fn settle(&self, state: &mut DamageState) -> Option<()> {
        let Change::Joint { new_homes } = state.change else {
            return None;
        };
        let (is_shrinking, running) = (new_homes.count_ones() < state.homes.count_ones(), state.running());
        for home in members_of(if is_shrinking {
            new_homes
        } else {
            new_homes & !state.homes
        }) {
            let (own, sources) = (
                state.members[home],
                running & state.homes & (state.those(Member::is_source) | bit(home)),
            );
            require(running & bit(home) != 0 && own.knows_bucket() && !own.is_filling)?;
            require(sources.count_ones() >= sources_needed(state.homes))?;
            require(!is_shrinking || self.passes(Condition::PreparesToPutRowsAside, own.preparation.is_none()))?;
            state.members[home].has_row |= sources & state.those(|source| source.has_row) != 0;
        }
        state.change = Change::Moving {
            removed: u8::from(state.gone != 0),
            are_rows_whole: false,
        };
        (state.homes, state.listed, state.gone) = (new_homes, state.staying(), 0);
        state.outdate_hints();
        Some(())
    }

    /// A member that does not know the bucket cannot hand over its chunks (rule B8).
    fn has_handed_over(&self, state: &DamageState, member: usize) -> bool {
        let own = state.members[member];
        own.knows_bucket()
            && !state.has_row_to_hand_over(member)
            && own.hint_in_scans().is_none_or(|hint| !hint.is_outdated)
            && (own.block.is_none() || self.has(Condition::HiddenRowsSkip))
    }

    pub(super) fn end_handover(&self, state: &mut DamageState) -> Option<()> {
        require(matches!(state.change, Change::Moving { .. }) && state.running() == state.listed)?;
        require(members_of(state.listed).all(|member| self.has_handed_over(state, member)))?;
        state.change = Change::AtRest;
        Some(())
    }
}
