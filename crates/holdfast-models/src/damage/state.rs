//! The members with their disks and their gossip, and the layout.

use crate::damage::Block;

const MEMBERS_MAX: usize = 6;

/// A set of members, with one bit for each.
pub(super) type Set = u8;

pub(super) const fn bit(member: usize) -> Set {
    1 << member
}

pub(super) fn members_of(set: Set) -> impl Iterator<Item = usize> {
    (0..MEMBERS_MAX).filter(move |member| set & bit(*member) != 0)
}

pub(super) const fn majority(set: Set) -> u32 {
    set.count_ones() / 2 + 1
}

/// What gossip says about a member.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Facts {
    pub(super) is_up: bool,
    /// The facts are of the present process, and its disk is confirmed (rule S1).
    pub(super) is_confirmed: bool,
    pub(super) is_damaged: bool,
    pub(super) is_filling: bool,
    pub(super) is_refilling: bool,
}

/// A stand-in's copy of the write.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Hint {
    pub(super) owed: Set,
    /// The layout has changed, and no home is struck off until the hint is redirected (rule H2).
    pub(super) is_outdated: bool,
    /// The homes that are still owed the hint although its delivery was confirmed.
    pub(super) stuck: Set,
}

impl Hint {
    pub(super) const fn for_homes(owed: Set) -> Self {
        Self {
            owed,
            is_outdated: false,
            stuck: 0,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Preparation {
    pub(super) uncompared: Set,
    /// The members whose news was on its way when the last comparison ended. The wait outlasts such news.
    pub(super) unheard: Set,
    /// Once another member has reported its buckets, whether the key's bucket was among them.
    pub(super) has_reported_bucket: Option<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Member {
    pub(super) is_up: bool,
    pub(super) is_confirmed: bool,
    pub(super) is_full: bool,
    /// It refills its rows (rule S2).
    pub(super) is_filling: bool,
    /// It refills its pieces (rule E8).
    pub(super) is_refilling: bool,
    pub(super) has_bucket_row: bool,
    pub(super) has_row: bool,
    pub(super) hint: Option<Hint>,
    pub(super) block: Option<Block>,
    pub(super) preparation: Option<Preparation>,
    /// What the other members have last heard of this one.
    pub(super) told: Facts,
}

impl Member {
    pub(super) const SOUND: Self = Self {
        is_up: true,
        is_confirmed: true,
        is_full: false,
        is_filling: false,
        is_refilling: false,
        has_bucket_row: true,
        has_row: false,
        hint: None,
        block: None,
        preparation: None,
        told: Facts {
            is_up: true,
            is_confirmed: true,
            is_damaged: false,
            is_filling: false,
            is_refilling: false,
        },
    };

    /// What gossip would say if it were current. A member that is down reports nothing new.
    pub(super) const fn facts(&self) -> Facts {
        if !self.is_up {
            return Facts {
                is_up: false,
                ..self.told
            };
        }
        Facts {
            is_up: true,
            is_confirmed: self.is_confirmed,
            is_damaged: self.block.is_some(),
            is_filling: self.is_filling,
            is_refilling: self.is_refilling,
        }
    }

    pub(super) fn knows_bucket(&self) -> bool {
        self.has_bucket_row && self.block != Some(Block::Registry)
    }

    pub(super) fn has_row_in_scans(&self) -> bool {
        self.has_row && self.block != Some(Block::Rows)
    }

    pub(super) fn hint_in_scans(&self) -> Option<Hint> {
        self.hint.filter(|_| self.block != Some(Block::Hints))
    }

    /// Whether a refill or a new home can copy the key's partition from here.
    pub(super) const fn is_source(&self) -> bool {
        !self.is_filling && !matches!(self.block, Some(Block::Rows | Block::Registry))
    }

    pub(super) const fn lose_rows(&mut self) {
        *self = Self {
            is_filling: true,
            is_refilling: true,
            has_bucket_row: false,
            is_full: self.is_full,
            told: self.told,
            ..Self::SOUND
        };
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Change {
    AtRest,
    Joint { new_homes: Set },
    Moving { removed: u8, are_rows_whole: bool },
}

/// What a member has taken from the cluster by setting its rows aside.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Harm {
    LastCopy,
    Majority,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct DamageState {
    pub(super) members: [Member; MEMBERS_MAX],
    /// The members of the layout.
    pub(super) listed: Set,
    /// The members that the joint layout removes.
    pub(super) gone: Set,
    /// In a joint layout, the old homes.
    pub(super) homes: Set,
    pub(super) change: Change,
    /// How many of the scope's faults have struck.
    pub(super) struck_count: u8,
    pub(super) harm: Option<Harm>,
}

impl DamageState {
    pub(super) const fn staying(&self) -> Set {
        self.listed & !self.gone
    }

    /// The staying members that pass a test.
    pub(super) fn those(&self, test: impl Fn(&Member) -> bool) -> Set {
        let passing = members_of(self.staying()).filter(|member| test(&self.members[*member]));
        passing.map(bit).sum()
    }

    /// The members that compare and deliver.
    pub(super) fn running(&self) -> Set {
        self.those(|member| member.is_up && member.is_confirmed)
    }

    /// The members that can read the write by its key.
    pub(super) fn holders(&self) -> Set {
        self.those(|member| member.has_row || member.hint.is_some())
    }

    pub(super) const fn old_and_new_homes(&self) -> Set {
        match self.change {
            Change::Joint { new_homes } => self.homes | new_homes,
            _ => self.homes,
        }
    }

    pub(super) fn gossip(&mut self, member: usize) {
        self.members[member].told = self.members[member].facts();
        for preparation in self.members.iter_mut().flat_map(|other| &mut other.preparation) {
            preparation.unheard &= !bit(member);
        }
    }
}
