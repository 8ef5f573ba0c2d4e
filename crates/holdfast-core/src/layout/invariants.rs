//! Asserts the invariants between a layout and its successor, however the successor was computed.

use alloc::collections::BTreeSet;

use crate::layout::Layout;
use crate::types::ids::Partition;

impl Layout {
    pub(crate) fn assert_follows(&self, before: &Self) {
        debug_assert!(self.epoch() == before.epoch() + 1, "rule L2: no epoch is skipped");
        debug_assert!(
            Self::decode(&self.encode()).is_ok_and(|read| read == *self),
            "rule L2: every member reads a layout as it was proposed"
        );
        debug_assert!(
            self.codes
                .iter()
                .all(|codes| codes.holding_codes().iter().all(|code| codes.slots.contains_key(code))),
            "rule E2: every code that holds in some partition has slots"
        );
        debug_assert!(
            self.is_moving_chunks() || self.old_serving() == before.old_serving(),
            "rule G4: a layout that gives chunks other homes says that they are moving"
        );
        debug_assert!(
            before.moving.is_none_or(|was| self
                .moving
                .map_or(!before.is_joint() && !self.is_joint(), |is| is.removed >= was.removed)),
            "rules G4, T1: removed members count as lost until a settled layout has moved all chunks"
        );
        let serving = BTreeSet::from_iter(self.serving().map(|member| member.id));
        for partition in self.partitions() {
            let (old, new) = (self.old_lists().of(partition), self.new_lists().of(partition));
            debug_assert!(
                new.iter().all(|home| serving.contains(home)) && BTreeSet::from_iter(new).len() == serving.len(),
                "rule L1: a preference list names each serving member once"
            );
            debug_assert!(
                old == before.old_lists().of(partition) || !self.is_joint() && old == before.new_lists().of(partition),
                "rule L3: homes change only when a joint layout settles"
            );
            debug_assert!(
                old.iter().all(|home| self.role(*home).is_some()),
                "rule L3: an old home stays a member until the layout is settled"
            );
            self.assert_codes_follow(before, partition);
        }
    }

    fn assert_codes_follow(&self, before: &Self, partition: Partition) {
        for code in self.codes_in_use() {
            let (slots, first) = (self.slots(partition, code), self.old_slot_holders(partition, code));
            debug_assert!(
                BTreeSet::from_iter(slots.iter().flatten()) == BTreeSet::from_iter(&first),
                "rule E2: the first k + m members hold the slots"
            );
            let keeps_code = [before, self]
                .iter()
                .all(|layout| layout.codes.iter().any(|codes| codes.steady_codes().contains(&code)));
            let mut pairs = before.slots(partition, code).iter().zip(slots);
            debug_assert!(
                !keeps_code || pairs.all(|(was, is)| was == is || was.is_none_or(|home| !first.contains(&home))),
                "rule E2: a member keeps its slot while it stays among the first k + m"
            );
        }
        let default = |layout: &Self| layout.codes.as_ref()?.choice_in(None, partition.0.into()).code();
        debug_assert!(
            default(self) == default(before) || self.is_converting_in(partition),
            "rule E9: the default code changes only in the partitions of the step"
        );
    }
}
