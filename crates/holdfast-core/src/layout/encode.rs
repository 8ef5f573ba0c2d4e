//! Encodes a layout: its members, and a digest of the preference lists (rules L1, L8).
//!
//! The digest is in format 1, for the founding layout. Later layouts store their lists instead (`stored_lists.rs`).
//! Erasure codes follow at the end, in formats that older programs refuse (`stored_codes.rs`). Witnesses and the
//! settings of zones come first, in such formats too (`stored_witness.rs`, `zones.rs`).
//!
//! The founding lists are not written, because they follow from the members. But a program that
//! computed other lists would store and acknowledge writes in the wrong places. So the bytes name
//! the version of the optimiser, and a reader that computes other lists refuses the layout.
//!
//! All numbers are big endian, except counts and lengths, which are varints:
//!
//! | field | bytes |
//! |---|---|
//! | format version: 1, or 3 if the members are disks, or 4 with a default code, or 6 with N=5 as well | 1 |
//! | optimiser version, 1 | 1 |
//! | era | 4 |
//! | epoch | 8 |
//! | log₂ of the number of partitions, at most 16 | 1 |
//! | number of members | varint |
//! | for each member, by ascending id: id | 8 |
//! | … name, zone, host: length, then UTF-8 | varint, n |
//! | … capacity in bytes | 8 |
//! | BLAKE3 of the lists: every list's indexes in turn, 2 bytes each | 32 |
//! | only in formats 4 and 6: whether the members are disks, and the default code | 2 |
//!
//! **Invariants**: a layout has exactly one encoding. Reading never panics, and takes bounded time
//! and memory, whatever the bytes are ([`MEMBERS_MAX`], [`PARTITION_BITS_MAX`]).
//!
//! **Weak**: a layout beyond these bounds is written, and cannot be read. [`Layout::is_storable`]
//! tells in advance.

use alloc::vec::Vec;

use crate::layout::LayoutStamp;
use crate::layout::ZoneSettings;
use crate::layout::stored_codes::{read_code, write_choice};
use crate::layout::stored_witness::WitnessFields;
use crate::layout::{Layout, Member, optimise};
use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::ids::NodeId;

/// The format version of a plain founding layout.
const FORMAT_VERSION: u8 = 1;
/// The format version of the layouts after the founding one, which store their preference lists.
const STORED_LISTS_VERSION: u8 = 2;
/// The format version of a founding layout whose members are disks. It needs format level 5.
const DISKS_VERSION: u8 = 3;
/// The format versions of a founding layout with a default code, and of a later one with codes (format level 6).
const DEFAULT_CODE_VERSION: u8 = 4;
const STORED_CODES_VERSION: u8 = 5;
/// The format version of a founding layout with a default code and a default N of 5. It needs format level 7.
const RAISED_DEFAULT_VERSION: u8 = 6;
/// The format version that puts the settings of zones before a layout of another version. It needs format level 8.
const ZONES_VERSION: u8 = 7;
/// The format version that puts the witnesses before a layout of any other version. It needs format level 8.
const WITNESS_VERSION: u8 = 8;

/// The limit for log₂ of the number of partitions, because a range of partitions ends with a number of 16 bits that
/// lies beyond the last one. Every release has founded its clusters with 10.
pub const PARTITION_BITS_MAX: u8 = 15;

/// The most members of a layout. All of them are homes of the registry (rule B3), and homes are counted in a byte.
pub const MEMBERS_MAX: usize = u8::MAX as usize;

/// The length limit of a member's name, zone or host, in bytes.
pub const PLACE_NAME_BYTES_MAX: usize = 255;

/// Why this program cannot use a layout. Nothing was changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LayoutDecodeError {
    /// The bytes are not a layout, or are a layout in a newer format.
    #[error("the layout cannot be read: {0}")]
    Malformed(#[from] DecodeError),
    /// Another version of the optimiser has computed the layout's preference lists.
    #[error(
        "the layout was computed by version {written_by} of the optimiser, this program has version {known}: \
         run the version of Holdfast that the other nodes run"
    )]
    OtherOptimiser {
        /// The version of the optimiser that has computed the preference lists.
        written_by: u8,
        /// The version of the optimiser in this program.
        known: u8,
    },
    /// This program's optimiser has the founder's version but computes other preference lists. Two such nodes must not
    /// serve the same cluster.
    #[error(
        "this program computes other preference lists from the layout's members than the founder did: \
         run the version of Holdfast that the other nodes run"
    )]
    OtherLists,
    /// The layout has too many members or partitions, or no member.
    #[error("the layout's number of {what} is out of bounds")]
    OutOfBounds {
        /// Which count is out of bounds: "members" or "partitions".
        what: &'static str,
    },
}

impl Layout {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut to = Encoder::with_capacity(64 * (self.members.len() + 1));
        if self.names_witness() {
            to.u8(WITNESS_VERSION);
            WitnessFields::of(self).write(&mut to);
        }
        if self.settings.zones != ZoneSettings::default() {
            to.u8(ZONES_VERSION);
            self.settings.zones.write(&mut to);
        }
        let is_founding = self.stamp == LayoutStamp::FOUNDING;
        // A founding layout with a witness has no code to store.
        let stores_codes = self.handles_pieces() && !(is_founding && self.has_witness());
        to.raw(match (is_founding, stores_codes, self.settings.members_are_disks) {
            (true, false, false) => &[FORMAT_VERSION, optimise::VERSION],
            (true, false, true) => &[DISKS_VERSION, optimise::VERSION],
            (true, true, _) if self.has_raised_default() => &[RAISED_DEFAULT_VERSION, optimise::VERSION],
            (true, true, _) => &[DEFAULT_CODE_VERSION, optimise::VERSION],
            (false, false, _) => &[STORED_LISTS_VERSION],
            (false, true, _) => &[STORED_CODES_VERSION],
        });
        to.u32(self.era());
        to.u64(self.epoch());
        to.u8(self.partition_bits);
        write_members(&mut to, &self.members);
        if is_founding {
            to.raw(&self.lists_digest());
            if stores_codes {
                to.flag(self.settings.members_are_disks);
                write_choice(&mut to, self.default_code().into());
            }
        } else {
            self.write_stored_lists(&mut to);
            self.write_codes(&mut to);
        }
        to.into_vec()
    }

    /// Decodes a layout, and computes its preference lists if it is a founding layout.
    ///
    /// # Errors
    ///
    /// When the bytes are not a layout, or when this program computes other lists than the founder did.
    pub fn decode(bytes: &[u8]) -> Result<Self, LayoutDecodeError> {
        let mut from = Decoder::over_slice(bytes);
        let (witness, version) = match from.u8()? {
            WITNESS_VERSION => (WitnessFields::read(&mut from)?, from.u8()?),
            version => (WitnessFields::default(), version),
        };
        let (zones, version) = match version {
            ZONES_VERSION => (ZoneSettings::read(&mut from)?, from.u8()?),
            version => (ZoneSettings::default(), version),
        };
        let is_founding = matches!(
            version,
            FORMAT_VERSION | DISKS_VERSION | DEFAULT_CODE_VERSION | RAISED_DEFAULT_VERSION
        );
        if !is_founding && !matches!(version, STORED_LISTS_VERSION | STORED_CODES_VERSION) {
            return Err(DecodeError::UnknownVersion {
                what: "layout",
                version,
            }
            .into());
        }
        let written_by = if is_founding { from.u8()? } else { optimise::VERSION };
        if written_by != optimise::VERSION {
            return Err(LayoutDecodeError::OtherOptimiser {
                written_by,
                known: optimise::VERSION,
            });
        }
        let (era, epoch, partition_bits) = (from.u32()?, from.u64()?, from.u8()?);
        let members = read_members(&mut from)?;
        check_bounds(members.len(), partition_bits)?;
        let mut layout = Self::without_lists(LayoutStamp { era, epoch }, members, partition_bits);
        layout.settings.zones = zones;
        if is_founding != (layout.stamp == LayoutStamp::FOUNDING) {
            return Err(DecodeError::NotCanonical { what: "epoch" }.into());
        }
        if !is_founding {
            layout.read_stored_lists(&mut from)?;
            witness.apply_to(&mut layout)?;
            if version == STORED_CODES_VERSION {
                layout.codes = Some(layout.read_codes(&mut from)?);
            }
            from.finish()?;
            return Ok(layout);
        }
        witness.apply_to(&mut layout)?;
        layout.read_founding(&mut from, version)
    }

    /// Decodes the fields that follow the members in a founding layout.
    fn read_founding(mut self, from: &mut Decoder<'_>, version: u8) -> Result<Self, LayoutDecodeError> {
        let digest: [u8; 32] = from.array()?;
        let has_code = matches!(version, DEFAULT_CODE_VERSION | RAISED_DEFAULT_VERSION);
        if version == DISKS_VERSION || (has_code && from.flag("kind of members")?) {
            self.settings = self.settings.for_disks();
        }
        let code = has_code.then(|| read_code(from)).transpose()?;
        from.finish()?;
        self.compute_lists();
        if self.lists_digest() != digest {
            return Err(LayoutDecodeError::OtherLists);
        }
        let Some(code) = code else { return Ok(self) };
        let misfit = DecodeError::NotCanonical { what: "default code" };
        match self.with_default_code(code) {
            Ok(coded) if version == DEFAULT_CODE_VERSION => Ok(coded),
            Ok(coded) if coded.codes_allow_raised_default() => Ok(coded.with_raised_default()),
            _ => Err(misfit.into()),
        }
    }

    /// Whether [`Layout::decode`] can read a layout of these members. The founder checks this before founding.
    #[must_use]
    pub fn is_storable(members: &[Member], partition_bits: u8) -> bool {
        let short = |member: &Member| {
            [&member.name, &member.zone, &member.host]
                .iter()
                .all(|name| name.len() <= PLACE_NAME_BYTES_MAX)
        };
        check_bounds(members.len(), partition_bits).is_ok() && members.iter().all(short)
    }

    /// Digest of all preference lists. Nodes with different digests disagree about who owns what.
    #[must_use]
    pub fn lists_digest(&self) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new();
        let mut bytes = Vec::with_capacity(2 * self.members.len());
        for list in &self.lists {
            bytes.clear();
            let indexes = list
                .iter()
                .map(|node| self.members.partition_point(|member| member.id < *node) as u16);
            bytes.extend(indexes.flat_map(u16::to_be_bytes));
            hasher.update(&bytes);
        }
        *hasher.finalize().as_bytes()
    }
}

pub(super) fn write_members(to: &mut Encoder, members: &[Member]) {
    to.count(members.len());
    for member in members {
        to.u64(member.id.0);
        to.str(&member.name);
        to.str(&member.zone);
        to.str(&member.host);
        to.u64(member.capacity_bytes);
    }
}

/// Decodes a layout's members, whose ids must ascend.
pub(super) fn read_members(from: &mut Decoder<'_>) -> Result<Vec<Member>, LayoutDecodeError> {
    // An encoded member has at least an id, three lengths and a capacity.
    let count = from.count(8 + 3 + 8)?;
    if count > MEMBERS_MAX {
        return Err(LayoutDecodeError::OutOfBounds { what: "members" });
    }
    let mut members: Vec<Member> = Vec::with_capacity(count);
    for _ in 0..count {
        let member = Member {
            id: NodeId(from.u64()?),
            name: from.str("name of a member", PLACE_NAME_BYTES_MAX)?,
            zone: from.str("zone of a member", PLACE_NAME_BYTES_MAX)?,
            host: from.str("host of a member", PLACE_NAME_BYTES_MAX)?,
            capacity_bytes: from.u64()?,
            is_witness: false,
        };
        if members.last().is_some_and(|last| last.id >= member.id) {
            return Err(DecodeError::NotCanonical {
                what: "list of members",
            }
            .into());
        }
        members.push(member);
    }
    Ok(members)
}

/// Refuses numbers of members and partitions for which the preference lists would be too costly to compute.
const fn check_bounds(members_count: usize, partition_bits: u8) -> Result<(), LayoutDecodeError> {
    if members_count == 0 || members_count > MEMBERS_MAX {
        return Err(LayoutDecodeError::OutOfBounds { what: "members" });
    }
    if partition_bits > PARTITION_BITS_MAX {
        return Err(LayoutDecodeError::OutOfBounds { what: "partitions" });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use alloc::string::{String, ToString};
    use alloc::vec::Vec;
    use alloc::{format, vec};

    use proptest::prelude::{any, prop_assert_eq, proptest};

    use crate::layout::{Layout, LayoutDecodeError, LayoutStamp, MEMBERS_MAX, Member};
    use crate::types::codec::DecodeError;
    use crate::types::ids::NodeId;

    fn members(count: u64) -> Vec<Member> {
        let member = |id: u64| Member {
            id: NodeId(id),
            name: format!("n{id}"),
            zone: ["a", "b"][id as usize % 2].to_string(),
            host: format!("h{id}"),
            capacity_bytes: 1_000 + id,
            is_witness: false,
        };
        (1..=count).map(member).collect()
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn layouts_survive_encoding() {
        for (count, bits) in [(1, 0), (1, 10), (3, 10), (5, 4), (30, 6)] {
            let layout = Layout::new(members(count), bits);
            assert_eq!(Layout::decode(&layout.encode()), Ok(layout));
        }
        let late = Layout {
            stamp: LayoutStamp {
                era: 7,
                epoch: u64::MAX - 1,
            },
            ..Layout::new(members(3), 2)
        };
        assert_eq!(Layout::decode(&late.encode()), Ok(late));
    }

    /// Data directories contain such bytes, so every later version must read them.
    #[test]
    fn golden_bytes() {
        let golden = concat!(
            // Format, optimiser, era, epoch, partition bits, number of members.
            "010100000001000000000000000103",
            "03",
            "0000000000000001026e31016202683100000000000003e9",
            "0000000000000002026e32016102683200000000000003ea",
            "0000000000000003026e33016202683300000000000003eb",
            "9cbb5c94d5ab4fd6fb1fd4a2797b610a8c9fe3740c125034e8d5708b9aaa89bd",
        );
        assert_eq!(hex(&Layout::new(members(3), 3).encode()), golden);
        let of_disks = format!("03{}", &golden[2..]);
        assert_eq!(hex(&Layout::of_disks(members(3), 3).encode()), of_disks);
    }

    #[test]
    fn other_optimisers_and_formats_are_refused() {
        let bytes = Layout::new(members(3), 3).encode();
        let mut other = bytes.clone();
        other[1] = 2;
        let error = LayoutDecodeError::OtherOptimiser {
            written_by: 2,
            known: 1,
        };
        assert_eq!(Layout::decode(&other), Err(error));
        let mut other = bytes;
        other[0] = 9;
        let error = DecodeError::UnknownVersion {
            what: "layout",
            version: 9,
        };
        assert_eq!(Layout::decode(&other), Err(LayoutDecodeError::Malformed(error)));
    }

    #[test]
    fn a_program_that_computes_other_lists_refuses() {
        // The layout of a program whose optimiser differs in one list.
        let mut other = Layout::new(members(3), 3);
        other.lists[5].swap(1, 2);
        assert_eq!(Layout::decode(&other.encode()), Err(LayoutDecodeError::OtherLists));
    }

    #[test]
    fn layouts_beyond_the_bounds_are_refused() {
        let with = |members: Vec<Member>, partition_bits: u8| {
            let mut layout = Layout::new(members, 0);
            layout.partition_bits = partition_bits;
            Layout::decode(&layout.encode())
        };
        let partitions = Err(LayoutDecodeError::OutOfBounds { what: "partitions" });
        assert_eq!(with(members(1), 17), partitions);
        assert_eq!(with(members(1), 255), partitions);
        assert!(!Layout::is_storable(&[], 10));
        assert!(Layout::is_storable(&members(MEMBERS_MAX as u64), 10));
        assert!(!Layout::is_storable(&members(MEMBERS_MAX as u64 + 1), 10));
        let mut long = members(2);
        long[1].zone = vec!["z"; 256].concat();
        assert!(!Layout::is_storable(&long, 10));
        assert!(Layout::decode(&Layout::new(long, 3).encode()).is_err());
    }

    #[test]
    fn members_out_of_order_or_twice_are_refused() {
        let not_canonical = DecodeError::NotCanonical {
            what: "list of members",
        };
        let mangles: [fn(&mut Vec<Member>); 2] =
            [|members| members.swap(0, 1), |members| members[1] = members[0].clone()];
        for mangle in mangles {
            let mut layout = Layout::new(members(3), 3);
            mangle(&mut layout.members);
            assert_eq!(
                Layout::decode(&layout.encode()),
                Err(LayoutDecodeError::Malformed(not_canonical))
            );
        }
    }

    #[test]
    fn a_stored_list_must_name_each_member_once() {
        let mut layout = Layout::new(members(3), 1).settled();
        for list in [[1, 2, 2], [1, 2, 9]] {
            layout.lists[1] = list.map(NodeId).into();
            assert_eq!(
                Layout::decode(&layout.encode()),
                Err(DecodeError::NotCanonical {
                    what: "preference list"
                }
                .into())
            );
        }
    }

    #[test]
    fn truncated_and_longer_bytes_are_refused() {
        let mut bytes = Layout::new(members(3), 3).encode();
        for length in 0..bytes.len() {
            assert_eq!(
                Layout::decode(&bytes[..length]),
                Err(LayoutDecodeError::Malformed(DecodeError::Truncated))
            );
        }
        bytes.push(0);
        assert_eq!(
            Layout::decode(&bytes),
            Err(LayoutDecodeError::Malformed(DecodeError::TrailingBytes))
        );
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_without_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = Layout::decode(&bytes);
        }

        #[test]
        fn damage_is_refused_or_read_as_what_it_says(at in 0_usize..140, flip in 1_u8..=255) {
            let mut bytes = Layout::new(members(3), 3).encode();
            let at = at % bytes.len();
            bytes[at] ^= flip;
            if let Ok(layout) = Layout::decode(&bytes) {
                prop_assert_eq!(layout.encode(), bytes);
            }
        }
    }
}
