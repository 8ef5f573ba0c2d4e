//! Encodes the fields that follow the members in format 2 of a layout (rules L1, L8, docs/internals/format.md).
//!
//! The preference lists of a changed layout depend on its history, so they are stored. Only the node that proposes a
//! layout computes them.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::layout::encode::{read_members, write_members};
use crate::layout::{Layout, LayoutDecodeError, Member, MemberRole, MovingChunks, OldHomes, PLACE_NAME_BYTES_MAX};
use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::ids::{BucketId, NodeId};

const ROLES: [MemberRole; 4] = [
    MemberRole::Serving,
    MemberRole::Spare,
    MemberRole::Leaving,
    MemberRole::Gone,
];

/// The flags in an encoded layout's state byte. `MEMBERS_ARE_DISKS` and `THROTTLE_PER_MEMBER` need format level 5.
const JOINT: u8 = 1;
const MOVING_CHUNKS: u8 = 2;
const MEMBERS_ARE_DISKS: u8 = 4;
const THROTTLE_PER_MEMBER: u8 = 8;
/// Encodes `MovingChunks::are_rows_whole`. This flag needs format level 8.
const ROWS_ARE_WHOLE: u8 = 16;
/// Flags a joint layout that lists recalled members: drained ones that were added again. It needs format level 8.
const LISTS_RECALLED: u8 = 128;
/// Flags a layout with a default N (format level 7), so that older programs refuse it and do not misread that N.
const NAMES_DEFAULT_N: u8 = 32;
/// Flags a layout that lists its earlier eras. It needs format level 7.
const LISTS_ERAS: u8 = 64;

const BAD_LISTS: DecodeError = DecodeError::NotCanonical {
    what: "preference list",
};

impl Layout {
    pub(super) fn write_stored_lists(&self, to: &mut Encoder) {
        for member in &self.members {
            to.u8(self.roles.get(&member.id).map_or(0, |role| *role as u8));
            to.str(self.address(member.id).unwrap_or_default());
        }
        to.u64(self.settings.move_bytes_per_s);
        to.u64(self.settings.replace_after_ms);
        write_lists(to, &self.lists, &self.serving().cloned().collect::<Vec<_>>());
        write_copies(to, self.copies.iter().map(|(bucket, n)| (*bucket, [*n])));
        let recalled = Vec::from_iter(self.recalled());
        to.u8(u8::from(self.is_joint()) * JOINT
            + u8::from(!recalled.is_empty()) * LISTS_RECALLED
            + u8::from(self.lists_eras()) * LISTS_ERAS
            + u8::from(self.is_moving_chunks()) * MOVING_CHUNKS
            + u8::from(self.follows_single_copies()) * ROWS_ARE_WHOLE
            + u8::from(self.names_default_n()) * NAMES_DEFAULT_N
            + u8::from(self.settings.members_are_disks) * MEMBERS_ARE_DISKS
            + u8::from(self.settings.is_throttle_per_member) * THROTTLE_PER_MEMBER);
        if let Some(moving) = self.moving {
            to.u8(moving.removed);
        }
        if let Some(old) = &self.old {
            to.flag(old.gives_up);
            write_members(to, &old.members);
            write_lists(to, &old.lists, &old.members);
            write_copies(to, self.changing_copies());
            if !recalled.is_empty() {
                to.count(recalled.len());
                recalled.iter().for_each(|node| to.u64(node.0));
            }
        }
        if self.lists_eras() {
            self.write_lineage(to);
        }
    }

    pub(super) fn read_stored_lists(&mut self, from: &mut Decoder<'_>) -> Result<(), LayoutDecodeError> {
        for member in &self.members {
            let tag = from.u8()?;
            let role = *ROLES.get(usize::from(tag)).ok_or(DecodeError::BadTag {
                what: "role of a member",
                tag,
            })?;
            self.roles
                .extend((role != MemberRole::Serving).then_some((member.id, role)));
            let address = from.str("address of a member", PLACE_NAME_BYTES_MAX)?;
            self.addresses
                .extend((!address.is_empty()).then_some((member.id, address)));
        }
        (self.settings.move_bytes_per_s, self.settings.replace_after_ms) = (from.u64()?, from.u64()?);
        self.lists = self.read_lists(from, &self.serving().cloned().collect::<Vec<_>>())?;
        self.copies = read_copies(from)?
            .into_iter()
            .map(|(bucket, [n])| (bucket, n))
            .collect();
        let state = from.u8()?;
        self.settings.members_are_disks = state & MEMBERS_ARE_DISKS != 0;
        self.settings.is_throttle_per_member = state & THROTTLE_PER_MEMBER != 0;
        let known = JOINT | MOVING_CHUNKS | MEMBERS_ARE_DISKS | THROTTLE_PER_MEMBER | NAMES_DEFAULT_N | LISTS_ERAS;
        let of_joint = if state & JOINT == 0 { 0 } else { LISTS_RECALLED };
        let of_moving = if state & MOVING_CHUNKS == 0 { 0 } else { ROWS_ARE_WHOLE };
        if state & !(known | of_joint | of_moving) != 0
            || (self.settings.is_throttle_per_member && !self.settings.members_are_disks)
        {
            let (what, tag) = ("state of a layout", state);
            return Err(DecodeError::BadTag { what, tag }.into());
        }
        if state & MOVING_CHUNKS != 0 {
            let (removed, are_rows_whole) = (from.u8()?, state & ROWS_ARE_WHOLE != 0);
            if are_rows_whole && removed == 0 {
                return Err(DecodeError::NotCanonical { what: "moving chunks" }.into());
            }
            self.moving = Some(MovingChunks {
                removed,
                are_rows_whole,
            });
        }
        if state & JOINT != 0 {
            let (gives_up, members) = (from.flag("giving up")?, read_members(from)?);
            let lists = self.read_lists(from, &members)?;
            self.old = Some(OldHomes {
                members,
                lists,
                witness: None,
                changing_copies: read_copies(from)?,
                gives_up,
                recalled: (state & LISTS_RECALLED != 0)
                    .then(|| self.read_recalled(from))
                    .transpose()?
                    .unwrap_or_default(),
            });
        }
        if self.names_default_n() != (state & NAMES_DEFAULT_N != 0) {
            return Err(DecodeError::NotCanonical { what: "default N" }.into());
        }
        if state & LISTS_ERAS != 0 {
            self.read_lineage(from)?;
        }
        Ok(())
    }

    /// Decodes the list of recalled members. It must be non-empty, sorted by id, and name only serving members.
    fn read_recalled(&self, from: &mut Decoder<'_>) -> Result<BTreeSet<NodeId>, DecodeError> {
        let nodes = (0..from.count(8)?)
            .map(|_| from.u64().map(NodeId))
            .collect::<Result<Vec<_>, _>>()?;
        if nodes.is_empty()
            || !nodes.is_sorted_by(|one, next| one < next)
            || !nodes.iter().all(|node| self.is_serving(*node))
        {
            return Err(DecodeError::NotCanonical {
                what: "recalled members",
            });
        }
        Ok(nodes.into_iter().collect())
    }

    /// Decodes the preference lists of all partitions. Each list must name each of `members` exactly once.
    fn read_lists(&self, from: &mut Decoder<'_>, members: &[Member]) -> Result<Vec<Vec<NodeId>>, DecodeError> {
        if members.is_empty() || members.iter().any(|member| self.role(member.id).is_none()) {
            return Err(BAD_LISTS);
        }
        let read_list = |_| {
            let mut unlisted: Vec<Option<NodeId>> = members.iter().map(|member| Some(member.id)).collect();
            let take = |index: &u8| {
                unlisted
                    .get_mut(usize::from(*index))
                    .and_then(Option::take)
                    .ok_or(BAD_LISTS)
            };
            from.raw(members.len())?.iter().map(take).collect()
        };
        (0..1_u32 << self.partition_bits).map(read_list).collect()
    }
}

fn write_lists(to: &mut Encoder, lists: &[Vec<NodeId>], members: &[Member]) {
    for node in lists.iter().flatten() {
        to.u8(members.partition_point(|member| member.id < *node) as u8);
    }
}

/// Encodes the N of each bucket. A flag before each entry says that one follows, and a cleared flag ends the list.
fn write_copies<const COUNT: usize>(to: &mut Encoder, copies: impl Iterator<Item = (BucketId, [u8; COUNT])>) {
    for (bucket, numbers) in copies {
        to.flag(true);
        to.u64(bucket.0);
        to.raw(&numbers);
    }
    to.flag(false);
}

fn read_copies<const COUNT: usize>(from: &mut Decoder<'_>) -> Result<BTreeMap<BucketId, [u8; COUNT]>, DecodeError> {
    let (mut copies, what) = (BTreeMap::new(), "copies of a bucket");
    while from.flag(what)? {
        let bucket = BucketId(from.u64()?);
        if copies.keys().next_back() >= Some(&bucket) {
            return Err(DecodeError::NotCanonical { what });
        }
        copies.insert(bucket, from.array()?);
    }
    Ok(copies)
}
