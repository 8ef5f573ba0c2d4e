//! Sets of machines, and the combinations of them that may be lost together.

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
