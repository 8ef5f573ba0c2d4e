//! How a seed is to be run, and what a run reports.

use holdfast_core::types::planted::Planted;

use crate::checkers::Violation;
use crate::coverage::{Coverage, Situation};
use crate::plan::SeedPlan;
use crate::trace::TraceDetail;

#[derive(Clone, Copy, Debug, Default)]
pub struct RunOptions {
    pub planted: Option<Planted>,
    pub detail: TraceDetail,
    /// Run the clients that race with conditional writes.
    pub rounds: bool,
    /// Run the clients of buckets with versions, whatever `rounds` says.
    pub versions: bool,
    /// Set and change codes, with clients that mostly write and read chunks. It excludes the two above.
    pub erasure: bool,
    /// Change the members during the run.
    pub members: bool,
    /// Give the hosts of every seed several disks, instead of every seventh.
    pub hosts: bool,
    /// Run only the safety phase, and only until the first violation.
    pub stop_at_violation: bool,
}

impl RunOptions {
    /// The kind of run that notices a planted fault.
    #[must_use]
    pub fn with_fault(fault: Planted) -> Self {
        Self {
            planted: Some(fault),
            rounds: Planted::OF_ROUNDS.contains(&fault),
            versions: Planted::OF_VERSIONS.contains(&fault),
            erasure: Planted::OF_ERASURE.contains(&fault),
            members: Planted::OF_MEMBERS.contains(&fault),
            ..Self::default()
        }
    }

    pub(crate) fn plan(self, seed: u64) -> SeedPlan {
        let plan = SeedPlan::draw(seed);
        if self.erasure {
            return plan.with_erasure(self.hosts, self.members);
        }
        let plan = if self.hosts || seed % 7 == 6 {
            plan.with_hosts()
        } else {
            plan
        };
        let mut plan = if self.members { plan.with_changes() } else { plan };
        if let Some(changes) = plan.changes.as_mut().filter(|_| self.versions) {
            // Operators cannot lower a lock bucket below three copies (rule V8).
            changes.copies_min = changes.copies_min.map(|n| n.max(3));
        }
        plan
    }

    /// The situations that many such runs must meet.
    pub const fn situations(self) -> &'static [Situation] {
        if self.erasure {
            &Situation::OF_ERASURE
        } else if self.members {
            &Situation::OF_MEMBERS
        } else if self.versions {
            &Situation::OF_VERSIONS
        } else if self.rounds {
            &Situation::OF_ROUNDS
        } else {
            &Situation::ALL
        }
    }
}

/// The result of a seed.
#[derive(Clone, Debug)]
pub struct SeedReport {
    pub seed: u64,
    pub simulated_us: u64,
    pub events: u64,
    /// Equal hashes mean equal runs.
    pub hash: u64,
    pub violations: Vec<Violation>,
    pub coverage: Coverage,
}
