//! *What a node says that the cluster can lose, it can lose, and a repaired cluster says all that it can* (rule T1).
//!
//! The node's figures are the claim. They are judged by what the disks have synced, and by plain counting.

use std::collections::BTreeSet;

use holdfast_core::layout::{Layout, N_ALL, N_DEFAULT};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::quorum::majority;

/// A bit for each machine.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct MachineSet(u64);

impl MachineSet {
    #[must_use]
    pub const fn has(self, machine: usize) -> bool {
        self.0 >> machine & 1 == 1
    }

    #[must_use]
    pub const fn includes(self, other: Self) -> bool {
        other.0 & !self.0 == 0
    }

    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub fn iter(self) -> impl Iterator<Item = usize> {
        (0..(u64::BITS - self.0.leading_zeros()) as usize).filter(move |machine| self.has(*machine))
    }

    /// Every union of `count` of these groups, or that of all if there are fewer.
    #[must_use]
    pub fn unions_of(groups: &[Self], count: usize) -> Vec<Self> {
        let Some(further) = count.min(groups.len()).checked_sub(1) else {
            return vec![Self::default()];
        };
        let beginning_with = |at: usize| {
            let rests = Self::unions_of(&groups[at + 1..], further).into_iter();
            rests.map(move |rest| rest.union(groups[at]))
        };
        (0..groups.len() - further).flat_map(beginning_with).collect()
    }

    /// Every subset of `count` machines, or the whole set if it has fewer.
    #[must_use]
    pub fn subsets(self, count: usize) -> Vec<Self> {
        Self::unions_of(&Vec::from_iter(self.iter().map(|machine| Self(1 << machine))), count)
    }
}

impl FromIterator<usize> for MachineSet {
    fn from_iter<I: IntoIterator<Item = usize>>(machines: I) -> Self {
        Self(machines.into_iter().fold(0, |set, machine| set | 1 << machine))
    }
}

impl std::fmt::Debug for MachineSet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

/// The disks and the hosts that a repaired cluster with these buckets must say it can lose.
#[must_use]
pub fn owed_when_repaired(layout: &Layout, buckets: &[BucketSettings]) -> (usize, usize) {
    // Beside a witness only three members are homes or voters, however many serve (rules W1, W4).
    let has_witness = layout.serving().any(|member| member.is_witness);
    let voters = if has_witness {
        N_DEFAULT.into()
    } else {
        layout.serving().count()
    };
    // A number of homes, and how many of them may be lost.
    let of_bucket = |bucket: &BucketSettings| {
        let homes = voters.min(bucket.n.into());
        let needed = usize::from(bucket.r.max(bucket.w)).clamp(majority(homes), homes);
        (bucket.n, (homes - needed).min(usize::from(bucket.w) - 1))
    };
    let of_codes = layout.codes_in_use().map(|code| (code.width(), code.m().into()));
    let of_registry = (N_ALL, voters - majority(voters));
    let spares = Vec::from_iter(buckets.iter().map(of_bucket).chain(of_codes).chain([of_registry]));
    let survives_host = |&(homes, spare): &(u8, usize)| {
        (layout.partitions()).all(|at| crate::plan::most_on_one_host(layout, layout.new_homes(at, homes)) <= spare)
    };
    let disks = spares.iter().map(|(_, spare)| *spare).min().unwrap_or(0);
    let hosts = BTreeSet::from_iter(layout.members().iter().map(|member| &member.host));
    if hosts.len() == layout.members().len() {
        return (disks, disks);
    }
    (
        disks,
        (layout.settings().members_are_disks && spares.iter().all(survives_host)).into(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subsets_are_all_combinations() {
        let subsets = |count| format!("{:?}", MachineSet::from_iter([0, 2, 5]).subsets(count));
        assert_eq!(subsets(0), "[[]]");
        assert_eq!(subsets(2), "[[0, 2], [0, 5], [2, 5]]");
        assert_eq!(subsets(4), "[[0, 2, 5]]");
    }
}
