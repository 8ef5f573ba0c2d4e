//! Which layout follows from an operator's change, and from the end of a change (rules L3, G4).
//!
//! **Invariant**: homes change only through a joint layout, and a joint layout keeps its old homes
//! until it is settled. So every quorum of one layout meets every quorum of the next.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use crate::layout::rebalance::rebalance;
use crate::layout::{
    Layout, LayoutSettings, LayoutStamp, Member, MemberRole, MovingChunks, OldHomes, PLACE_NAME_BYTES_MAX,
};
use crate::types::ids::{BucketId, NodeId, Partition};
use crate::types::quorum::majority;

/// A layout must fit into a message of 8 MiB, with room for the rest.
const LAYOUT_BYTES_MAX: usize = 4 << 20;

/// What an operator wants.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct LayoutChange {
    /// The layout of which the operator has seen a preview. `None`: any.
    pub based_on: Option<LayoutStamp>,
    pub edits: Vec<LayoutEdit>,
    /// Does without the writes that only removed members hold.
    pub gives_up: bool,
    /// Begins a new era without a vote, and gives up as well. The number is random, so that two
    /// forced layouts differ.
    pub force: Option<u16>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LayoutEdit {
    /// A node with a new id, at this address, becomes a spare.
    Join(Member, String),
    /// A spare, or a member that is leaving, takes its share of the data.
    Add(NodeId),
    /// A member hands its data over, and then leaves.
    Drain(NodeId),
    /// A dead member leaves. Its data are copied from the other homes.
    Remove(NodeId),
    /// A spare takes the places of a member, which is drained unless it is also removed.
    Replace {
        old: NodeId,
        new: NodeId,
    },
    /// The member with this id gets another zone, host or capacity.
    Update(Member),
    /// A bucket gets another N, between 1 and 254. `from` is the N of its row.
    Copies {
        bucket: BucketId,
        from: u8,
        to: u8,
    },
    /// A joint layout returns to its old homes.
    Cancel,
    Tune(LayoutSettings),
}

/// Why a change was not made.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LayoutRefusal {
    /// Another change came first.
    Outdated,
    NoSuchMember(NodeId),
    /// The edit does not apply to a member in this role.
    WrongRole(NodeId, MemberRole),
    NameTaken(String),
    /// There are too many members for the partitions, or a name or address is too long.
    TooLarge,
    /// No member would hold the data, or none would have a vote.
    NoMemberLeft,
    /// The layout is settled, or has given up its old homes.
    NothingToCancel,
    /// Only the removed members may hold some writes of these partitions.
    WouldLoseData(Vec<Partition>),
    /// A member that should take data is down.
    IsDown(NodeId),
    /// A member that should be removed is up, and can be drained instead.
    IsUp(NodeId),
    /// This member runs a release that could not read the next layout, or its release is unknown.
    NeedsUpgrade(NodeId),
    /// A majority can vote, so there is no reason to force a layout.
    HasMajority,
    /// No majority has voted. Nothing has changed.
    NoMajority,
    /// The change was proposed, and may still be chosen.
    Undecided,
}

/// The N and W of the buckets that exist.
pub type QuorumsInUse = BTreeSet<(u8, u8)>;

impl Layout {
    /// The next layout.
    pub fn changed(&self, change: &LayoutChange, quorums: &QuorumsInUse) -> Result<Self, LayoutRefusal> {
        if change.based_on.is_some_and(|stamp| stamp != self.stamp) {
            return Err(LayoutRefusal::Outdated);
        }
        let mut next = self.successor();
        let mut old = next.old.take().unwrap_or_else(|| OldHomes {
            members: self.serving().cloned().collect(),
            lists: self.lists.clone(),
            changing_copies: BTreeMap::new(),
            gives_up: false,
        });
        for edit in &change.edits {
            next.edit(edit, self.old.as_ref(), &mut old.changing_copies)?;
        }
        let lost = self.at_risk(&next.with_role(MemberRole::Gone), quorums);
        old.gives_up |= change.gives_up || change.force.is_some();
        if !lost.is_empty() && !old.gives_up {
            return Err(LayoutRefusal::WouldLoseData(lost));
        }
        if let Some(random) = change.force {
            next.stamp.era = ((self.stamp.era >> 16) + 1) << 16 | u32::from(random);
        }
        let serving: Vec<Member> = next.serving().cloned().collect();
        if serving.is_empty() {
            return Err(LayoutRefusal::NoMemberLeft);
        }
        if serving == old.members {
            next.lists.clone_from(&old.lists);
        } else if !self.serving().eq(&serving) || next.lists != self.lists {
            next.lists = rebalance(&next.lists, &serving);
        }
        next.old = (next.lists != old.lists || !old.changing_copies.is_empty()).then_some(old);
        next.forget_gone(self);
        if next.voters().next().is_none() {
            return Err(LayoutRefusal::NoMemberLeft);
        }
        if !Self::is_storable(&next.members, next.partition_bits) || next.encode().len() > LAYOUT_BYTES_MAX {
            return Err(LayoutRefusal::TooLarge);
        }
        Ok(next)
    }

    /// The change after which members are disks (rules K5, K6). `None`: they are already.
    #[must_use]
    pub fn change_to_disks(&self) -> Option<LayoutChange> {
        (!self.settings.members_are_disks).then(|| LayoutChange {
            based_on: Some(self.stamp),
            edits: alloc::vec![LayoutEdit::Tune(self.settings.for_disks())],
            ..LayoutChange::default()
        })
    }

    /// The partitions in which these members may hold the only copies of a write.
    #[must_use]
    pub fn at_risk(&self, gone: &[NodeId], quorums: &QuorumsInUse) -> Vec<Partition> {
        // While chunks move, each of these may hold chunks of any partition, as did those removed before.
        let holders = self.chunk_holders().filter(|node| gone.contains(node)).count();
        let moving = self.moving.filter(|_| holders > 0);
        let lost_anywhere = moving.map(|moving| holders + usize::from(moving.removed));
        let is_at_risk = |partition: &Partition| {
            quorums.iter().any(|(n, w)| {
                let homes = self.old_list(*partition, *n);
                let lost = lost_anywhere.unwrap_or_else(|| homes.iter().filter(|home| gone.contains(home)).count());
                lost >= usize::from(*w).clamp(1, majority(homes.len()))
            })
        };
        self.partitions().filter(is_at_risk).collect()
    }

    /// The next layout, once the new homes are filled.
    pub(crate) fn settled(&self) -> Self {
        let mut next = self.successor();
        (next.old, next.moving) = (None, Some(self.moving.unwrap_or_default()));
        next.copies
            .extend(self.changing_copies().map(|(bucket, [_, new])| (bucket, new)));
        next.forget_gone(self);
        next
    }

    /// The next layout of a settled one, given who has handed over. Drained members that have done so
    /// leave, and the chunks are on their homes once all have. `None`: there is nothing new.
    pub(crate) fn after_handover(&self, has_handed_over: impl Fn(NodeId) -> bool) -> Option<Self> {
        let mut empty = self.with_role(MemberRole::Leaving);
        empty.retain(|node| has_handed_over(*node));
        let moving = self.moving.filter(|_| !self.chunk_holders().all(&has_handed_over));
        (!empty.is_empty() || moving != self.moving).then(|| {
            let mut next = self.successor();
            next.forget(&empty);
            next.moving = moving;
            next
        })
    }

    fn successor(&self) -> Self {
        let mut next = self.clone();
        next.stamp.epoch += 1;
        next
    }

    pub(super) fn was_serving(&self, node: NodeId) -> bool {
        self.old.as_ref().is_some_and(|old| old.lists[0].contains(&node))
    }

    /// Forgets the gone members, and counts those whose chunks must still be copied from others.
    fn forget_gone(&mut self, before: &Self) {
        self.forget(&self.with_role(MemberRole::Gone));
        let lost = before.chunk_holders().filter(|node| self.role(*node).is_none()).count();
        self.moving = self.moving.map(|moving| MovingChunks {
            removed: moving.removed.saturating_add(lost as u8),
        });
    }

    /// Takes members out of the table, unless they are old homes.
    fn forget(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            if !self.was_serving(*node) {
                self.members.retain(|member| member.id != *node);
                self.roles.remove(node);
                self.addresses.remove(node);
            }
        }
    }

    fn edit(
        &mut self,
        edit: &LayoutEdit,
        old_homes: Option<&OldHomes>,
        changing_copies: &mut BTreeMap<BucketId, [u8; 2]>,
    ) -> Result<(), LayoutRefusal> {
        use MemberRole::{Gone, Leaving, Serving, Spare};
        match edit {
            LayoutEdit::Join(_, address) if address.len() > PLACE_NAME_BYTES_MAX => {
                return Err(LayoutRefusal::TooLarge);
            }
            // A node asks again if the answer was lost.
            LayoutEdit::Join(member, _) if self.role(member.id).is_some() => {}
            LayoutEdit::Join(member, address) => {
                self.put_member(member)?;
                self.roles.insert(member.id, Spare);
                self.addresses
                    .extend((!address.is_empty()).then(|| (member.id, address.clone())));
            }
            LayoutEdit::Add(node) => self.set_role(*node, &[Spare, Leaving], Serving)?,
            LayoutEdit::Drain(node) => self.set_role(*node, &[Serving, Spare], Leaving)?,
            LayoutEdit::Remove(node) => self.set_role(*node, &[Serving, Spare, Leaving, Gone], Gone)?,
            LayoutEdit::Replace { old, new } => {
                if self.role(*old) != Some(Gone) {
                    self.set_role(*old, &[Serving], Leaving)?;
                }
                self.set_role(*new, &[Spare], Serving)?;
                for place in self.lists.iter_mut().flatten().filter(|place| **place == *old) {
                    *place = *new;
                }
            }
            LayoutEdit::Update(member) => {
                self.role(member.id).ok_or(LayoutRefusal::NoSuchMember(member.id))?;
                self.put_member(member)?;
            }
            LayoutEdit::Copies { bucket, from, to } => {
                changing_copies.insert(*bucket, [*self.copies.get(bucket).unwrap_or(from), *to]);
                changing_copies.retain(|_, [old, new]| old != new);
            }
            LayoutEdit::Cancel => {
                changing_copies.clear();
                let old = old_homes
                    .filter(|old| !old.gives_up)
                    .ok_or(LayoutRefusal::NothingToCancel)?;
                for node in self.with_role(Serving) {
                    self.roles.insert(node, Spare);
                }
                for member in &old.members {
                    self.put_member(member)?;
                    self.roles.remove(&member.id);
                }
                self.lists.clone_from(&old.lists);
            }
            LayoutEdit::Tune(settings) => {
                let members_are_disks = self.settings.members_are_disks || settings.members_are_disks;
                self.settings = LayoutSettings {
                    members_are_disks,
                    is_throttle_per_member: members_are_disks && settings.is_throttle_per_member,
                    ..*settings
                };
            }
        }
        Ok(())
    }

    fn put_member(&mut self, member: &Member) -> Result<(), LayoutRefusal> {
        self.members.retain(|other| other.id != member.id);
        if self.members.iter().any(|other| other.name == member.name) {
            return Err(LayoutRefusal::NameTaken(member.name.clone()));
        }
        self.members.push(member.clone());
        self.members.sort_by_key(|member| member.id);
        Ok(())
    }

    fn set_role(&mut self, node: NodeId, from: &[MemberRole], to: MemberRole) -> Result<(), LayoutRefusal> {
        let role = self.role(node).ok_or(LayoutRefusal::NoSuchMember(node))?;
        if !from.contains(&role) {
            return Err(LayoutRefusal::WrongRole(node, role));
        }
        self.roles.insert(node, to);
        self.roles.retain(|_, role| *role != MemberRole::Serving);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use alloc::{format, vec};

    use proptest::prelude::proptest;

    use super::LayoutEdit::{Add, Cancel, Drain, Join, Remove, Replace, Update};
    use super::*;
    use crate::layout::N_ALL;

    fn member(id: u64) -> Member {
        Member {
            id: NodeId(id),
            name: format!("n{id}"),
            zone: String::new(),
            host: format!("h{id}"),
            capacity_bytes: 1_000,
        }
    }

    fn change(edits: &[LayoutEdit]) -> LayoutChange {
        LayoutChange {
            edits: edits.to_vec(),
            ..LayoutChange::default()
        }
    }

    fn after(layout: &Layout, change: &LayoutChange) -> Result<Layout, LayoutRefusal> {
        layout.changed(change, &[(3, 2), (N_ALL, N_ALL)].into())
    }

    fn edited(layout: &Layout, edits: &[LayoutEdit]) -> Layout {
        after(layout, &change(edits)).expect("allowed")
    }

    /// Members 1 to 4 serve, and 5 is a spare.
    fn base() -> Layout {
        edited(
            &Layout::new((1..=4).map(member).collect(), 4),
            &[Join(member(5), "h5:1".into())],
        )
    }

    const REPLACE: LayoutEdit = Replace {
        old: NodeId(1),
        new: NodeId(5),
    };

    #[test]
    fn a_replacement_takes_exactly_the_places_of_the_old_member() {
        let joint = edited(&base(), &[REPLACE]);
        for partition in joint.partitions() {
            let renamed = joint
                .old_homes(partition, 3)
                .map(|home| if home == NodeId(1) { NodeId(5) } else { home });
            assert_eq!(
                renamed.collect::<BTreeSet<_>>(),
                joint.new_homes(partition, 3).iter().copied().collect()
            );
        }
        assert!(joint.voters().eq(base().voters()));
        assert!(joint.may_settle(3, |node| node == NodeId(5)) && !joint.may_settle(3, |node| node != NodeId(5)));
        assert_eq!(joint.settled().role(NodeId(1)), Some(MemberRole::Leaving));
        assert_eq!(joint.settled().after_handover(|node| node != NodeId(1)), None);
        let left = joint.settled().after_handover(|node| node == NodeId(1)).expect("news");
        assert!(!left.is_changing() && left.is_moving_chunks());
    }

    #[test]
    fn a_set_that_shrinks_needs_a_filled_majority() {
        let joint = edited(&base(), &[Drain(NodeId(1)), Drain(NodeId(2))]);
        assert!(joint.may_settle(N_ALL, |node| node.0 > 2) && !joint.may_settle(N_ALL, |node| node.0 > 3));
    }

    #[test]
    fn cancelling_undoes_every_plan_since_the_last_settled_layout() {
        let larger = Member {
            capacity_bytes: 9_000,
            ..member(3)
        };
        let joint = edited(&edited(&base(), &[REPLACE]), &[Remove(NodeId(2)), Update(larger)]);
        assert_eq!(
            Layout {
                stamp: base().stamp,
                ..edited(&joint, &[Cancel])
            },
            base()
        );
    }

    #[test]
    fn refusals_by_table() {
        use LayoutRefusal::{NameTaken, NoMemberLeft, NoSuchMember, NothingToCancel, Outdated, TooLarge, WrongRole};
        for (edits, refusal) in [
            (vec![Drain(NodeId(9))], NoSuchMember(NodeId(9))),
            (vec![Update(member(9))], NoSuchMember(NodeId(9))),
            (vec![Add(NodeId(1))], WrongRole(NodeId(1), MemberRole::Serving)),
            (vec![REPLACE, REPLACE], WrongRole(NodeId(1), MemberRole::Leaving)),
            (
                vec![Join(
                    Member {
                        id: NodeId(9),
                        ..member(1)
                    },
                    String::new(),
                )],
                NameTaken("n1".into()),
            ),
            (vec![Join(member(9), "a".repeat(256))], TooLarge),
            ((6..=256).map(|id| Join(member(id), String::new())).collect(), TooLarge),
            ((1..=4).map(NodeId).map(Drain).collect(), NoMemberLeft),
            (vec![Cancel], NothingToCancel),
        ] {
            assert_eq!(after(&base(), &change(&edits)), Err(refusal));
        }
        assert_eq!(
            after(
                &base(),
                &LayoutChange {
                    based_on: Some(LayoutStamp::FOUNDING),
                    ..change(&[])
                }
            ),
            Err(Outdated)
        );
    }

    #[test]
    fn a_layout_that_no_message_could_carry_is_refused() {
        let mut layout = Layout::new((1..=70).map(member).collect(), 0);
        (layout.partition_bits, layout.lists) = (16, vec![layout.lists[0].clone(); 1 << 16]);
        assert_eq!(after(&layout, &change(&[])).err(), Some(LayoutRefusal::TooLarge));
    }

    #[test]
    fn a_second_home_of_a_partition_is_removed_only_by_giving_up() {
        let (first, second) = (edited(&base(), &[Remove(NodeId(1))]), change(&[Remove(NodeId(2))]));
        let shared = first
            .partitions()
            .filter(|at| first.old_homes(*at, 3).filter(|home| home.0 <= 2).count() == 2);
        assert_eq!(
            after(&first, &second),
            Err(LayoutRefusal::WouldLoseData(shared.collect()))
        );
        let given_up = after(
            &first,
            &LayoutChange {
                gives_up: true,
                ..second
            },
        )
        .expect("allowed");
        assert_eq!(given_up.voters().count(), 2);
        assert_eq!(
            after(&given_up, &change(&[Cancel])),
            Err(LayoutRefusal::NothingToCancel)
        );
        assert_eq!(given_up.settled().members().len(), 3);
    }

    #[test]
    fn a_member_counts_as_lost_until_its_chunks_are_copied() {
        let remove = |layout: &Layout, id| after(layout, &change(&[Remove(NodeId(id))]));
        let is_refused = |result| matches!(result, Err(LayoutRefusal::WouldLoseData(_)));
        let without_1 = edited(&base(), &[Remove(NodeId(1))]).settled();
        assert!(is_refused(remove(&without_1, 2)));
        assert!(remove(&without_1, 5).is_ok(), "a spare holds nothing");
        assert_eq!(without_1.after_handover(|node| node != NodeId(2)), None);
        let copied = without_1.after_handover(|node| node != NodeId(5)).expect("news");
        assert!(remove(&copied, 2).is_ok());

        // One death during the move of another change loses nothing. A second one may.
        let drained = edited(&base(), &[Drain(NodeId(1))]).settled();
        assert!(remove(&drained, 2).is_ok());
        assert!(is_refused(remove(&remove(&drained, 1).expect("allowed"), 2)));
    }

    #[test]
    fn two_members_that_share_no_partition_may_have_shared_one_before() {
        let in_zone = |id: u64| Member {
            zone: format!("z{}", id % 3),
            ..member(id)
        };
        let rezoned: Vec<_> = (1..=6).map(in_zone).map(Update).collect();
        let moving = edited(&Layout::new((1..=6).map(member).collect(), 6), &rezoned).settled();
        let whole_zone = change(&[Remove(NodeId(1)), Remove(NodeId(4))]);
        assert!(matches!(
            after(&moving, &whole_zone),
            Err(LayoutRefusal::WouldLoseData(_))
        ));
        assert!(after(&moving.after_handover(|_| true).expect("news"), &whole_zone).is_ok());
    }

    #[test]
    fn forced_layouts_differ_and_outrank_all_before() {
        let force = |layout: &Layout, random| {
            after(
                layout,
                &LayoutChange {
                    force: Some(random),
                    ..change(&[])
                },
            )
            .expect("allowed")
        };
        let (low, high) = (force(&base(), 0), force(&base(), u16::MAX));
        assert!(base().era() < low.era() && low.era() < high.era() && high.era() < force(&high, 0).era());
    }

    proptest! {
        #[test]
        fn any_history_keeps_the_old_homes_and_survives_encoding(
            steps in proptest::collection::vec((0..8_usize, 1..8_u64, 1..8_u64), 0..24),
        ) {
            steps.into_iter().fold(base(), checked_step);
        }
    }

    fn checked_step(layout: Layout, (kind, a, b): (usize, u64, u64)) -> Layout {
        let (old, new) = (NodeId(a), NodeId(b));
        let moved = Member {
            zone: format!("z{b}"),
            capacity_bytes: 500 * (b - 1),
            ..member(a)
        };
        let edits = [
            Join(member(a), "h:1".into()),
            Add(old),
            Drain(old),
            Remove(old),
            Replace { old, new },
            Update(moved),
            Cancel,
        ];
        let Some(edits) = edits.get(kind..=kind) else {
            return layout.settled();
        };
        let Ok(next) = after(&layout, &change(edits)) else {
            return layout;
        };
        assert_eq!(next.epoch(), layout.epoch() + 1);
        assert!(
            next.partitions()
                .all(|at| next.old_list(at, N_ALL) == layout.old_list(at, N_ALL))
        );
        assert_eq!(Layout::decode(&next.encode()).as_ref(), Ok(&next));
        next
    }
}
