//! What two servers and a witness hold of one object, and what their layout says. Sets of members are bits.

/// The chunk's home on the first server. Each of the first three members also names its machine.
pub const FIRST: usize = 0;
pub const SECOND: usize = 1;
pub const WITNESS: usize = 2;
/// Another disk of the first server, which is a home of nothing here, but may stand in.
pub const NEIGHBOUR: usize = 3;
pub const MEMBERS: usize = 4;

pub const MACHINES: [usize; 3] = [FIRST, SECOND, WITNESS];
pub const CHUNK_HOMES: u8 = bit(FIRST) | bit(SECOND);
pub const RECORD_HOMES: u8 = CHUNK_HOMES | bit(WITNESS);

pub const fn bit(member: usize) -> u8 {
    1 << member
}

pub fn members_of(set: u8) -> impl Iterator<Item = usize> {
    (0..MEMBERS).filter(move |member| set & bit(*member) != 0)
}

pub const fn machine_of(member: usize) -> usize {
    if member == NEIGHBOUR { FIRST } else { member }
}

pub const fn disks_of(machine: usize) -> u8 {
    bit(machine) | if machine == FIRST { bit(NEIGHBOUR) } else { 0 }
}

pub fn machines_count(set: u8) -> usize {
    MACHINES.iter().filter(|machine| set & disks_of(**machine) != 0).count()
}

/// A write of the chunk that is not acknowledged yet.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ChunkWrite {
    pub coordinator: u8,
    /// The members that have confirmed their copy. A confirmation still counts after its disk is lost.
    pub stored: u8,
    /// The server that this write skips, because it was down when the write began and an operator had accepted single
    /// copies for it. The write quorum is then one.
    pub does_without: Option<u8>,
}

/// The refill of one wiped disk.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Refill {
    pub member: u8,
    /// The member has its records again, and no longer abstains (rule S2).
    pub has_rows: bool,
    /// The homes of the chunk that have compared with the other home since the loss.
    pub compared: u8,
    /// The members that have reported a comparison with the refilling member (rule E8).
    pub reported: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct WitnessState {
    /// The members that are down, and will return with their data.
    pub away: u8,
    /// The members of a machine that will never return.
    pub destroyed: u8,
    /// The links that are cut, each named by the machine that it does not touch.
    pub cut: u8,
    pub is_witness_full: bool,
    pub has_chunk: u8,
    pub has_record: u8,
    pub write: Option<ChunkWrite>,
    pub is_chunk_acknowledged: bool,
    pub is_record_acknowledged: bool,
    /// For each holder of a stray, the homes that have confirmed their copies (rule E6).
    pub confirmed: [u8; MEMBERS],
    pub refill: Option<Refill>,
    /// The server whose members the newest layout names as uncovered.
    pub uncovered: Option<u8>,
    /// The same in the layout of the other server, which may adopt the return late.
    pub uncovered_for_survivor: Option<u8>,
    /// The members that have yet to hand over. Until none is left, the layout counts a removed member (rule T1).
    pub handing_over: u8,
    /// The chunk was acknowledged on one machine, although no operator had accepted that.
    pub is_in_one_site_unasked: bool,
}

impl WitnessState {
    pub const fn is_up(&self, member: usize) -> bool {
        (self.away | self.destroyed) & bit(member) == 0
    }

    pub const fn reaches(&self, one: usize, other: usize) -> bool {
        let machines = bit(machine_of(one)) | bit(machine_of(other));
        let is_cut = machines.count_ones() == 2 && self.cut & RECORD_HOMES & !machines != 0;
        self.is_up(one) && self.is_up(other) && !is_cut
    }

    pub fn refilling(&self) -> u8 {
        self.refill.map_or(0, |refill| bit(refill.member.into()))
    }

    pub fn abstains(&self, member: usize) -> bool {
        (self.refill).is_some_and(|refill| usize::from(refill.member) == member && !refill.has_rows)
    }

    /// Whether these two voters can choose a layout, which is then a majority of the three (rule W4).
    pub fn can_vote(&self, one: usize, other: usize) -> bool {
        one != other && self.reaches(one, other) && !self.abstains(one) && !self.abstains(other)
    }

    pub const fn holds_stray(&self, member: usize) -> bool {
        self.has_chunk & !CHUNK_HOMES & bit(member) != 0
    }

    /// Whether all that was acknowledged can still be read without these members. A get asks both homes that are left.
    pub const fn is_whole_without(&self, lost: u8) -> bool {
        (!self.is_chunk_acknowledged || self.has_chunk & !lost != 0)
            && (!self.is_record_acknowledged || self.has_record & !lost != 0)
    }

    /// Discards the acknowledgements that the running write and the handoffs of strays have collected, because a change of
    /// the layout invalidates them (rules L4, E6).
    pub const fn forget_answers(&mut self) {
        (self.write, self.confirmed) = (None, [0; MEMBERS]);
    }
}
