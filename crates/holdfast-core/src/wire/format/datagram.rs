//! A gossip datagram: the sender's view of the receiver, its clock, one message of the SWIM library foca, facts of
//! members, and maintenance marks.
//!
//! The runtime seals it, which adds at most [`SEAL_BYTES_MAX`]. A datagram that does not fit one Ethernet frame would
//! be lost with any of its fragments. The bounds below make sure that each fits.

use alloc::vec::Vec;
use foca::State;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::ids::Partition;
use crate::types::member::facts::{HINTED_MAX, Hinted, MemberFacts, NodeFacts, PieceFacts, Trust};
use crate::types::member::identity::Generation;
use crate::types::member::maintenance::MaintenanceMark;
use crate::wire::format::encoding::{Checked, Encoding, Plain, Varint};
use crate::wire::format::field::Field;
use crate::wire::format::table::{in_order, tagged};

pub const DATAGRAM_VERSION: u8 = 1;

/// The largest datagram on the network.
pub const SEALED_BYTES_MAX: usize = 1_200;

/// The most bytes that the runtime adds when it seals a datagram.
pub const SEAL_BYTES_MAX: usize = 64;

/// The largest datagram before it is sealed.
pub const DATAGRAM_BYTES_MAX: usize = SEALED_BYTES_MAX - SEAL_BYTES_MAX;

/// The most bytes of a datagram that the SWIM library foca may fill.
pub(crate) const SWIM_BYTES_MAX: usize = 480;

/// The most members whose facts one datagram carries, the sender among them.
pub(crate) const FACTS_MAX: usize = 3;

pub(crate) const MARKS_MAX: usize = 4;

/// The longest encoding of one member's facts. Its numbers are varints with seven bits per byte.
const TOLD_BYTES_MAX: usize = 8 + 10 + 10 + 8 + 10 + 10 + 3 + 10 + 10 + 2 + 2 * HINTED_MAX + 8 + 8 + 1 + 1;

/// The longest encoding of a maintenance mark.
const MARK_BYTES_MAX: usize = 8 + 1 + 10 + 8;

/// The longest framing of a gossip datagram: version, view of the receiver, clock, and three lengths.
const FRAME_BYTES_MAX: usize = 1 + 10 + 3 + 1 + 10 + 2 + 1 + 1;

const _: () = assert!(TOLD_BYTES_MAX <= 200);

const _: () = assert!(
    FRAME_BYTES_MAX + SWIM_BYTES_MAX + FACTS_MAX * TOLD_BYTES_MAX + MARKS_MAX * MARK_BYTES_MAX <= DATAGRAM_BYTES_MAX
);

/// The sender's view of a datagram's receiver. From it a suspected node learns of the suspicion, and can refute it. A
/// node that starts on a wiped disk learns which of its generations are taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PeerRegard {
    pub(crate) generation: Generation,
    pub(crate) incarnation: u16,
    pub(crate) state: State,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct GossipDatagram<'a> {
    pub(crate) regard: PeerRegard,
    /// The sender's wall clock, in Unix milliseconds (rule S4).
    pub(crate) wall_ms: u64,
    pub(crate) swim: &'a [u8],
    pub(crate) facts: Vec<MemberFacts>,
    pub(crate) marks: Vec<MaintenanceMark>,
}

impl<'a> GossipDatagram<'a> {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut writer = Encoder::with_capacity(self.swim.len() + 256);
        writer.u8(DATAGRAM_VERSION);
        self.regard.write(&mut writer);
        writer.varint(self.wall_ms);
        writer.bytes(self.swim);
        self.facts.write(&mut writer);
        self.marks.write(&mut writer);
        writer.into_vec()
    }

    pub(crate) fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        if bytes.len() > DATAGRAM_BYTES_MAX {
            return Err(DecodeError::TooLong { what: "datagram" });
        }
        let mut reader = Decoder::over_slice(bytes);
        reader.version("datagram", DATAGRAM_VERSION)?;
        let regard = PeerRegard::read(&mut reader)?;
        let wall_ms = reader.varint()?;
        let swim = reader.slice("gossip message", SWIM_BYTES_MAX)?;
        let facts = read_list(&mut reader, FACTS_MAX)?;
        let marks = read_list(&mut reader, MARKS_MAX)?;
        reader.finish()?;
        Ok(Self {
            regard,
            wall_ms,
            swim,
            facts,
            marks,
        })
    }
}

fn read_list<T: Field>(reader: &mut Decoder<'_>, count_max: usize) -> Result<Vec<T>, DecodeError> {
    let list = Vec::read(reader)?;
    if list.len() > count_max {
        return Err(DecodeError::TooLong { what: "list" });
    }
    Ok(list)
}

in_order! {
    PeerRegard: generation as ShortGeneration, incarnation as Varint, state;
    MemberFacts: node, generation as ShortGeneration, version as Varint, facts;
    MaintenanceMark: node, on, at_ms as Varint, by;
}

tagged! {
    Trust, "trust":
    0 Sound;
    1 Unconfirmed;
    2 Filling;
}

tagged! {
    Hinted, "list of hints":
    0 Only(partitions as Checked(Plain, |partitions: &Vec<Partition>| check_hinted(partitions)));
    1 Many;
}

fn check_hinted(partitions: &[Partition]) -> Result<(), DecodeError> {
    let what = "list of partitions";
    if partitions.len() > HINTED_MAX {
        return Err(DecodeError::TooLong { what });
    }
    if !partitions.is_sorted_by(|left, right| left < right) {
        return Err(DecodeError::NotCanonical { what });
    }
    Ok(())
}

impl Field for NodeFacts {
    const BYTES_MIN: usize = 8 + 5 + 1 + 8 + 8 + 1 + 1;

    fn write(&self, to: &mut Encoder) {
        self.actor.write(to);
        to.varint(self.boot);
        to.varint(self.epoch);
        to.varint(u64::from(self.format_level));
        to.varint(self.disk_used_bytes);
        to.varint(self.disk_total_bytes);
        self.hinted.write(to);
        to.u64(self.run);
        self.tick_bound.write(to);
        self.trust.write(to);
        to.u8(u8::from(self.is_ending)
            | u8::from(self.pieces.holds_strays) << 1
            | u8::from(self.pieces.is_refilling) << 2
            | u8::from(self.pieces.is_damaged) << 3);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let mut facts = Self {
            actor: Field::read(from)?,
            boot: from.varint()?,
            epoch: from.varint()?,
            format_level: from.varint_u16("format level")?,
            disk_used_bytes: from.varint()?,
            disk_total_bytes: from.varint()?,
            hinted: Field::read(from)?,
            run: from.u64()?,
            tick_bound: Field::read(from)?,
            trust: Field::read(from)?,
            is_ending: false,
            pieces: PieceFacts::default(),
        };
        // Every release drops a datagram with an unknown flag, so a new flag needs a new format level on all members.
        let flags = from.u8()?;
        if flags >> 4 != 0 {
            let what = "set of flags";
            return Err(DecodeError::BadTag { what, tag: flags });
        }
        facts.is_ending = flags & 1 != 0;
        facts.pieces.holds_strays = flags & 2 != 0;
        facts.pieces.is_refilling = flags & 4 != 0;
        facts.pieces.is_damaged = flags & 8 != 0;
        Ok(facts)
    }
}

/// A generation as a varint. The SWIM library's part of the datagram has it at a fixed length.
struct ShortGeneration;

impl Encoding<Generation> for ShortGeneration {
    const BYTES_MIN: usize = 1;

    fn write(&self, generation: &Generation, to: &mut Encoder) {
        to.varint(generation.0);
    }

    fn read(&self, from: &mut Decoder<'_>) -> Result<Generation, DecodeError> {
        from.varint().map(Generation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ids::{ActorId, NodeId, Tick};
    use alloc::vec;

    fn told(node: u64, number: u64, hinted: Hinted) -> MemberFacts {
        MemberFacts {
            node: NodeId(node),
            generation: Generation(number),
            version: number,
            facts: NodeFacts {
                actor: ActorId(0xac70),
                boot: number,
                epoch: number,
                format_level: number as u16,
                disk_used_bytes: number,
                disk_total_bytes: number,
                hinted,
                run: number,
                tick_bound: Tick(number),
                trust: Trust::Filling,
                is_ending: true,
                pieces: PieceFacts::default(),
            },
        }
    }

    fn datagram(number: u64, swim: &[u8]) -> GossipDatagram<'_> {
        let partitions = (0..HINTED_MAX as u16).map(Partition).collect();
        GossipDatagram {
            regard: PeerRegard {
                generation: Generation(number),
                incarnation: number as u16,
                state: State::Suspect,
            },
            wall_ms: number,
            swim,
            facts: vec![
                told(1, number, Hinted::Only(partitions)),
                told(2, number, Hinted::Many),
                told(3, number, Hinted::Only(vec![])),
            ],
            marks: vec![
                MaintenanceMark {
                    node: NodeId(7),
                    on: true,
                    at_ms: number,
                    by: NodeId(8)
                };
                MARKS_MAX
            ],
        }
    }

    #[test]
    fn datagrams_can_be_read_back_and_the_largest_fits() {
        for number in [0, 300, u64::MAX] {
            let swim = [5; SWIM_BYTES_MAX];
            let datagram = datagram(number, &swim);
            let bytes = datagram.encode();
            assert!(bytes.len() <= DATAGRAM_BYTES_MAX);
            assert_eq!(GossipDatagram::decode(&bytes), Ok(datagram));
        }
    }

    /// The format, byte by byte. Once released, this never changes: a new format gets another version.
    #[test]
    fn the_bytes_are_what_they_were() {
        let datagram = GossipDatagram {
            regard: PeerRegard {
                generation: Generation(1 << 20),
                incarnation: 2,
                state: State::Alive,
            },
            wall_ms: 300,
            swim: b"swim",
            facts: vec![told(1, 3, Hinted::Only(vec![Partition(0x102)]))],
            marks: vec![MaintenanceMark {
                node: NodeId(7),
                on: true,
                at_ms: 5,
                by: NodeId(8),
            }],
        };
        let expected = [
            &[1, 0x80, 0x80, 0x40, 2, 1, 0xac, 2, 4][..],
            b"swim",
            &[1],
            &[0, 0, 0, 0, 0, 0, 0, 1, 3, 3],
            &[0, 0, 0, 0, 0, 0, 0xac, 0x70, 3, 3, 3, 3, 3, 0, 1, 1, 2],
            &[0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 3, 2, 1],
            &[1],
            &[0, 0, 0, 0, 0, 0, 0, 7, 1, 5],
            &[0, 0, 0, 0, 0, 0, 0, 8],
        ];
        assert_eq!(datagram.encode(), expected.concat());
    }

    #[test]
    fn facts_about_pieces_are_further_bits_of_the_last_byte() {
        for (holds_strays, is_refilling, is_damaged, byte) in [
            (true, false, false, 3),
            (false, true, false, 5),
            (true, true, false, 7),
            (false, false, true, 9),
        ] {
            let mut told = told(1, 3, Hinted::Many);
            told.facts.pieces = PieceFacts {
                holds_strays,
                is_refilling,
                is_damaged,
            };
            let mut writer = Encoder::default();
            told.write(&mut writer);
            assert_eq!(writer.as_slice().last(), Some(&byte));
            assert_eq!(MemberFacts::read(&mut Decoder::over_slice(writer.as_slice())), Ok(told));
        }
    }

    #[test]
    fn what_is_cut_short_too_long_or_flipped_is_refused_or_means_something_else() {
        let bytes = datagram(300, b"swim").encode();
        for length in 0..bytes.len() {
            assert!(GossipDatagram::decode(&bytes[..length]).is_err(), "cut to {length}");
        }
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            if let Ok(read) = GossipDatagram::decode(&flipped) {
                assert_eq!(read.encode(), flipped, "read from a form that is not canonical");
            }
        }
        let longer = [&bytes[..], &[0]].concat();
        assert_eq!(GossipDatagram::decode(&longer), Err(DecodeError::TrailingBytes));
        assert!(GossipDatagram::decode(&[1; DATAGRAM_BYTES_MAX + 1]).is_err());
    }
}
