//! What the members hold and remember of one body. Sets of members and of siblings are bits.

pub const HOMES: usize = 3;
pub const MEMBERS: usize = 4;
/// The home that frees the body. The homes are alike, so no other needs to try.
pub const COLLECTOR: usize = 0;
pub const STAND_IN: usize = 3;
pub const ALL_HOMES: u8 = 0b111;
pub const EVERYBODY: u8 = 0b1111;

/// The sibling that the collector's note is about.
pub const NOTED: u8 = 1;
/// Another sibling with the same body. It may be written first.
pub const TWIN: u8 = 2;

pub const fn bit(member: usize) -> u8 {
    1 << member
}

pub fn members_of(set: u8) -> impl Iterator<Item = usize> {
    (0..MEMBERS).filter(move |member| set & bit(*member) != 0)
}

/// A record, without the siblings that have other bodies (rule D3).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct BodyRecord {
    pub context: u8,
    pub replaced: u8,
}

impl BodyRecord {
    pub const fn merged(self, other: Self) -> Self {
        Self {
            context: self.context | other.context,
            replaced: self.replaced | other.replaced,
        }
    }

    pub const fn live(self) -> u8 {
        self.context & !self.replaced
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct MemberMemory {
    /// The stand-in's record is a hint.
    pub record: BodyRecord,
    /// It has accepted a proposal with the twin, which no comparison carries (rule C1).
    pub has_proposal: bool,
    /// The members for which the body is old, as far as this home knows.
    pub compared: u8,
    /// The members that it has seen up since the body was begun. For the others the body is new.
    pub seen_up: u8,
}

/// A write that may still name the body, until its commit span has passed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Pending {
    /// The members that may coordinate it. None: no write is under way.
    pub writers: u8,
    /// It began before the noted sibling was written, so its span ends before that sibling's.
    pub is_early: bool,
    /// The homes that ignore comparisons. They do so for a span, which outlasts this write.
    pub ignoring: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct AbsenceState {
    pub members: [MemberMemory; MEMBERS],
    /// The absent members. They reach each other, which is the worse case.
    pub away: u8,
    pub refilling: u8,
    /// The homes that the hint is for.
    pub owed: u8,
    pub written: u8,
    /// A commit span has passed since the noted sibling was written.
    pub is_aged: bool,
    pub pending: Pending,
    pub is_disk_lost: bool,
    pub is_freed: bool,
}

impl AbsenceState {
    pub const fn reachable(&self) -> u8 {
        EVERYBODY & !self.away
    }

    /// The members that this one reaches, and itself.
    pub const fn side_of(&self, member: usize) -> u8 {
        if self.away & bit(member) == 0 {
            self.reachable()
        } else {
            self.away
        }
    }

    /// The homes that answer this member's reads (rule S2).
    pub const fn homes_beside(&self, member: usize) -> u8 {
        self.side_of(member) & ALL_HOMES & !self.refilling
    }

    pub fn merged(&self, set: u8) -> BodyRecord {
        let records = members_of(set).map(|member| self.members[member].record);
        records.fold(BodyRecord::default(), BodyRecord::merged)
    }

    /// Gives every member of `to` what those of `from` hold.
    pub fn copy(&mut self, from: u8, to: u8) {
        let record = self.merged(from);
        for member in members_of(to) {
            self.members[member].record = self.members[member].record.merged(record);
        }
    }

    /// Whether a read of two homes, with or without the hint, shows a sibling with the body.
    pub fn is_body_shown(&self) -> bool {
        let pairs = [0b011, 0b101, 0b110]
            .into_iter()
            .filter(|pair| pair & self.refilling == 0);
        let mut reads = pairs.flat_map(|pair| [pair, pair | bit(STAND_IN)]);
        reads.any(|read| self.merged(read).live() != 0)
    }
}
