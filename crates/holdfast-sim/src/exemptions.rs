//! The cases in which a check fails although no promise is broken.
//!
//! An exemption is counted only when the check would have failed without it, and every run prints the counts. So an
//! exemption that hides more than it should shows as a large number. Each one rests on what happened in the simulated
//! world, and names the rule that allows it.

use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Exemption {
    /// `Converged`: a read repair has brought the removal of a version back to some homes while it was being collected.
    /// A later pass collects it again (rule V10).
    RemovalReturnedWhileCollected,
}

/// How often each exemption was used.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ExemptionCounts(BTreeMap<Exemption, u64>);

impl ExemptionCounts {
    pub fn note(&mut self, exemption: Exemption) {
        *self.0.entry(exemption).or_default() += 1;
    }

    /// Counts the exemption if it `applies`, and returns whether it does.
    pub fn grant_if(&mut self, applies: bool, exemption: Exemption) -> bool {
        if applies {
            self.note(exemption);
        }
        applies
    }

    pub fn merge(&mut self, other: &Self) {
        for (exemption, count) in &other.0 {
            *self.0.entry(*exemption).or_default() += count;
        }
    }

    /// A heading, and a line for each exemption that was used.
    #[must_use]
    pub fn table(&self) -> String {
        let heading = format!("Exemptions used: {}\n", self.0.values().sum::<u64>());
        let line = |(exemption, count)| format!("  {:<32} {count:>8}\n", format!("{exemption:?}"));
        [heading].into_iter().chain(self.0.iter().map(line)).collect()
    }
}
