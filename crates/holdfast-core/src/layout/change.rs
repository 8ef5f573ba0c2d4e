//! Computes the next layout, for an operator's change or when a change has finished (rules L3, G4).
//!
//! **Invariant**: homes change only through a joint layout, and a joint layout keeps its old homes until it is settled.
//! So every quorum of one layout intersects every quorum of the next.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use crate::layout::rebalance::rebalance;
use crate::layout::{
    CodeChoice, CodeFacts, CodeMisfit, Layout, LayoutSettings, LayoutStamp, Member, MemberRole, OldHomes,
    PLACE_NAME_BYTES_MAX, WitnessMisfit,
};
use crate::types::erasure::Code;
use crate::types::ids::{BucketId, NodeId, Partition};

/// The size limit of an encoded layout, which must fit into a message of 8 MiB along with the other fields.
const LAYOUT_BYTES_MAX: usize = 4 << 20;

/// A change of the layout that an operator requests.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct LayoutChange {
    /// The layout on which the operator's preview was based, and which must still be current. `None` accepts any.
    pub based_on: Option<LayoutStamp>,
    pub edits: Vec<LayoutEdit>,
    /// Accepts the loss of the writes that only the removed members hold.
    pub gives_up: bool,
    /// Forces the layout without a vote, and implies `gives_up`. The number is random, so that two forced layouts
    /// differ. Without edits, it is a take-over by half of a machine, and `gives_up` is not implied (rule T6).
    pub force: Option<u16>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LayoutEdit {
    /// A node with a new id, at this address, becomes a spare.
    Join(Member, String),
    /// A spare, or a member that is leaving, takes its share of the data.
    Add(NodeId),
    /// Drains a member: it hands its data over to the new homes, and then leaves the cluster.
    Drain(NodeId),
    /// Removes a dead member. Its data are copied from the other homes.
    Remove(NodeId),
    /// A spare takes a member's ranks in all preference lists. That member is drained, unless it is also removed.
    Replace {
        old: NodeId,
        new: NodeId,
    },
    /// Changes the zone, host or capacity of the member with this id, or whether it is a witness.
    Update(Member),
    /// Renames a host to a name that no member uses. A rename must be the only edit of its change.
    RenameHost {
        old: String,
        new: String,
    },
    /// Changes a bucket's N to a number between 1 and 254. `from` is the N in the bucket's registry row.
    Copies {
        bucket: BucketId,
        from: u8,
        to: u8,
    },
    /// Cancels the running change: the joint layout returns to its old homes.
    Cancel,
    Tune(LayoutSettings),
    /// Converts a bucket, or with `None` the cluster's default, to another erasure code or to copies (rules E1, E9).
    Code {
        bucket: Option<BucketId>,
        choice: CodeChoice,
    },
    /// Cancels all running conversions: each bucket returns to the code or the copies that it had before.
    CancelConversion,
    /// Accepts that new chunks have a single copy while these members are down, as the witness is full (rule W3).
    AcceptSingleCopies(Vec<NodeId>),
}

/// Why a change of the layout was refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LayoutRefusal {
    /// The change was based on a layout that another change has superseded.
    Outdated,
    NoSuchMember(NodeId),
    /// The edit does not apply to a member in this role.
    WrongRole(NodeId, MemberRole),
    NameTaken(String),
    /// There are too many members for the partitions, or a name or address is too long.
    TooLarge,
    /// No member would hold the data, or none would have a vote.
    NoMemberLeft,
    /// No change can be cancelled: the layout is settled, or has given up its old homes.
    NothingToCancel,
    /// The removed members may hold the only copies of some writes in the listed partitions.
    WouldLoseData(Vec<Partition>),
    /// A member that is to receive data is down.
    IsDown(NodeId),
    /// A member that should be removed is up, and can be drained instead.
    IsUp(NodeId),
    /// A majority can vote, so there is no reason to force a layout.
    HasMajority,
    /// No majority of the members has voted for the change, so the layout stays as it is.
    NoMajority,
    /// The outcome is unknown: the change was proposed, and may still be chosen.
    Undecided,
    /// Fewer members serve than the k + m that the erasure code needs.
    TooFewMembers {
        code: Code,
        serving: usize,
    },
    /// A drain would leave fewer than the k + m serving members that this code needs.
    DrainBelowCode {
        code: Code,
        left: usize,
    },
    /// The erasure code does not fit this bucket's settings, or with `None` cannot be the default.
    CodeMisfit {
        bucket: Option<BucketId>,
        code: Code,
        cause: CodeMisfit,
    },
    /// No conversion between erasure codes is running, so none can be cancelled.
    NoConversion,
    WitnessMisfit(WitnessMisfit),
}

/// The N and W of the buckets that exist.
pub type QuorumsInUse = BTreeSet<(u8, u8)>;

impl Layout {
    /// The layout after `change`, with only those checks that need neither the buckets' rows nor gossip.
    pub fn changed(&self, change: &LayoutChange, quorums: &QuorumsInUse) -> Result<Self, LayoutRefusal> {
        self.changed_with(change, quorums, &CodeFacts::default())
    }

    /// The layout after `change`, checked against the buckets' rows and gossip in `facts`.
    pub fn changed_with(
        &self,
        change: &LayoutChange,
        quorums: &QuorumsInUse,
        facts: &CodeFacts,
    ) -> Result<Self, LayoutRefusal> {
        if change.based_on.is_some_and(|stamp| stamp != self.stamp) {
            return Err(LayoutRefusal::Outdated);
        }
        if let [LayoutEdit::RenameHost { old, new }] = change.edits.as_slice() {
            return self.with_host_renamed(old, new);
        }
        let mut next = self.successor();
        let mut old = next.old.take().unwrap_or_else(|| OldHomes {
            members: self.serving().cloned().collect(),
            lists: self.lists.clone(),
            witness: self.witness,
            changing_copies: BTreeMap::new(),
            gives_up: false,
            recalled: BTreeSet::new(),
        });
        for edit in &change.edits {
            next.edit(edit, self.old.as_ref(), &mut old.changing_copies, facts)?;
        }
        let former = self.chunk_holders().filter(|_| self.is_moving_chunks());
        let is_recalled = |node: &NodeId| next.is_serving(*node) && !old.lists[0].contains(node);
        old.recalled = former.filter(is_recalled).collect();
        // Refilling and damaged members count as lost only if this change removes one, or they would block all edits.
        let removes = change.edits.iter().any(|edit| matches!(edit, LayoutEdit::Remove(_)));
        let gone = next.with_role(MemberRole::Gone);
        let lost = if removes {
            self.at_risk_with(&gone, quorums, facts)
        } else {
            let only_returned = CodeFacts {
                returned: facts.returned.clone(),
                ..CodeFacts::default()
            };
            self.at_risk_with(&gone, quorums, &only_returned)
        };
        old.gives_up |= change.gives_up || change.force.is_some();
        if !lost.is_empty() && !old.gives_up {
            return Err(LayoutRefusal::WouldLoseData(lost));
        }
        if let Some(random) = change.force {
            next.begin_era(random);
        }
        let serving: Vec<Member> = next.serving().cloned().collect();
        if serving.is_empty() {
            return Err(LayoutRefusal::NoMemberLeft);
        }
        next.admit_witness(&serving, &mut old.changing_copies, facts)?;
        if serving == old.members {
            next.lists.clone_from(&old.lists);
        } else if !self.serving().eq(&serving) || next.lists != self.lists {
            next.lists = rebalance(&next.lists, &serving);
        }
        let keeps_homes = next.lists == old.lists && next.witness == old.witness && old.changing_copies.is_empty();
        next.old = (!keeps_homes).then_some(old);
        next.forget_gone(self);
        // A member that leaves before it has fully joined lowers the budget if it holds strays as a stand-in (rule T1).
        let was_joining = |node: NodeId| self.is_serving(node) && self.recalled().all(|counted| counted != node);
        let has_left = |node: &&NodeId| was_joining(**node) && next.role(**node).is_none();
        next.count_as_removed(facts.stray_holders.iter().filter(has_left).count());
        next.finish_take_over()?;
        if next.voters().next().is_none() {
            return Err(LayoutRefusal::NoMemberLeft);
        }
        next.finish_codes(self, facts)?;
        if !Self::is_storable(&next.members, next.partition_bits)
            || next.encode().len() + next.coming_slots_bytes() > LAYOUT_BYTES_MAX
        {
            return Err(LayoutRefusal::TooLarge);
        }
        Ok(next)
    }

    /// The next layout, with a host renamed. The same members share a host as before, so the preference lists stay.
    fn with_host_renamed(&self, old: &str, new: &str) -> Result<Self, LayoutRefusal> {
        if self.members.iter().any(|member| member.host == new) {
            return Err(LayoutRefusal::NameTaken(new.into()));
        }
        let mut next = self.successor();
        let old_homes = next.old.iter_mut().flat_map(|homes| &mut homes.members);
        for member in (next.members.iter_mut().chain(old_homes)).filter(|member| member.host == old) {
            member.host = new.into();
        }
        let fits = Self::is_storable(&next.members, next.partition_bits)
            && next.encode().len() + next.coming_slots_bytes() <= LAYOUT_BYTES_MAX;
        fits.then_some(next).ok_or(LayoutRefusal::TooLarge)
    }

    /// The change that declares the members to be disks (rules K5, K6), or `None` if they are already.
    #[must_use]
    pub fn change_to_disks(&self) -> Option<LayoutChange> {
        (!self.settings.members_are_disks).then(|| LayoutChange {
            based_on: Some(self.stamp),
            edits: alloc::vec![LayoutEdit::Tune(self.settings.for_disks())],
            ..LayoutChange::default()
        })
    }

    /// The settled successor of this joint layout, for when the new homes are filled.
    #[must_use]
    pub fn settled(&self) -> Self {
        let mut next = self.successor();
        // Empty slots still count as losses, as a newcomer lacks its fragments until the chunks have moved (rule E8).
        let empty_slots = self.codes_in_use().map(|code| self.empty_slots_count(code) as u8);
        let moving = self.moving.unwrap_or_default();
        let uncounted = empty_slots.max().unwrap_or(0).saturating_sub(moving.removed);
        (next.old, next.moving) = (None, Some(moving.with_removed(uncounted)));
        for slots in next.codes.iter_mut().flat_map(|codes| codes.slots.values_mut()) {
            slots.follow(self.new_lists());
        }
        next.copies
            .extend(self.changing_copies().map(|(bucket, [_, new])| (bucket, new)));
        next.convert_codes_for_witness();
        next.forget_gone(self);
        next
    }

    /// The successor of a settled layout, given who has handed over, or `None` if nothing changes. Drained members that
    /// have handed over leave, and the chunks stop counting as moving once all members have.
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

    /// The members that the layout `next` removes. Drained members that leave after their handover do not count.
    pub(crate) fn removed_by<'a>(&'a self, next: &'a Self) -> impl Iterator<Item = NodeId> + 'a {
        let removed_count = |layout: &Self| layout.moving.unwrap_or_default().removed;
        let counts_more = removed_count(next) > removed_count(self);
        let members = self.members.iter().map(|member| member.id);
        members.filter(move |node| next.role(*node).map_or(counts_more, |role| role == MemberRole::Gone))
    }

    pub(super) fn successor(&self) -> Self {
        let mut next = self.clone();
        next.stamp.epoch += 1;
        next
    }

    pub(super) fn was_serving(&self, node: NodeId) -> bool {
        self.old.as_ref().is_some_and(|old| old.lists[0].contains(&node))
    }

    /// Drops the removed members from the layout, and counts those whose chunks must still be copied from others.
    fn forget_gone(&mut self, before: &Self) {
        self.forget(&self.with_role(MemberRole::Gone));
        let lost = before.chunk_holders().filter(|node| self.role(*node).is_none()).count();
        self.moving = self.moving.map(|moving| moving.with_removed(lost as u8));
    }

    /// Drops the given members from the layout, unless they are old homes.
    fn forget(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            if !self.was_serving(*node) {
                self.members.retain(|member| member.id != *node);
                self.roles.remove(node);
                self.addresses.remove(node);
                self.uncovered.remove(node);
            }
        }
    }

    fn edit(
        &mut self,
        edit: &LayoutEdit,
        old_homes: Option<&OldHomes>,
        changing_copies: &mut BTreeMap<BucketId, [u8; 2]>,
        facts: &CodeFacts,
    ) -> Result<(), LayoutRefusal> {
        use MemberRole::{Gone, Leaving, Serving, Spare};
        match edit {
            LayoutEdit::Join(_, address) if address.len() > PLACE_NAME_BYTES_MAX => {
                return Err(LayoutRefusal::TooLarge);
            }
            // Joining is idempotent, because a node retries its request if the answer was lost.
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
            LayoutEdit::Copies { bucket, from, to } => self.edit_copies((*bucket, *from, *to), changing_copies, facts),
            LayoutEdit::Cancel => {
                changing_copies.clear();
                let old = old_homes
                    .filter(|old| !old.gives_up)
                    .ok_or(LayoutRefusal::NothingToCancel)?;
                for node in self.with_role(Serving) {
                    self.roles
                        .insert(node, if old.recalled.contains(&node) { Leaving } else { Spare });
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
            LayoutEdit::Code { bucket, choice } => self.choose_code(*bucket, *choice, facts),
            LayoutEdit::RenameHost { .. } => unreachable!("a host is renamed by a change of its own"),
            LayoutEdit::CancelConversion => self.cancel_conversion()?,
            LayoutEdit::AcceptSingleCopies(absent) => self.accept_single_copies(absent)?,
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
mod code_tests;
#[cfg(test)]
mod default_tests;
#[cfg(test)]
mod tests;
