//! The table of the comparisons that this node wants (rule A1), with one entry for each member, kind of data and
//! reason.
//!
//! Records and chunks are compared apart, because chunks can take hours. A comparison is never resumed after a dropped
//! link, because the member may have missed writes in the ranges that were done.
//!
//! **Invariants**: at most one comparison of records and one of chunks runs with each member. A comparison *serves* a
//! reason only if that has held, without an obstacle, ever since the comparison began. A reason that outlasts its
//! comparison is retried with backoff, whatever has gone wrong.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::replica::disk::trust::FILL_EVERY_MS;
use crate::types::backoff::Backoff;
use crate::types::comparison::{ComparedData, ComparisonObstacle, ComparisonReason, ComparisonState, WantedComparison};
use crate::types::ids::NodeId;
use crate::types::time::Now;

/// The pause before the first retry of a comparison, in milliseconds.
const FIRST_PAUSE_MS: u64 = 2_000;

/// The longest pause between two retries, in milliseconds. A full disk can fail comparisons for days.
const LONGEST_PAUSE_MS: u64 = 600_000;

/// The longest pause between two retries for a third member's refill, which no rotation hurries, in milliseconds.
const THIRD_REFILL_PAUSE_MS: u64 = 30_000;

impl WantedComparison {
    /// The comparison that can serve this reason.
    const fn comparison(&self) -> (NodeId, ComparedData) {
        (self.member, self.data)
    }
}

struct Entry {
    backoff: Backoff,
    obstacle: Option<ComparisonObstacle>,
    /// Whether the running comparison serves this reason.
    is_served: bool,
}

impl Entry {
    const fn new(reason: ComparisonReason, obstacle: Option<ComparisonObstacle>) -> Self {
        let backoff = match reason {
            // This node abstains for some or all keys meanwhile, so these pauses do not grow.
            ComparisonReason::OwnRefill | ComparisonReason::IncompleteRegistry | ComparisonReason::DamagedTable => {
                Backoff::new(FILL_EVERY_MS, FILL_EVERY_MS)
            }
            ComparisonReason::ThirdRefill => Backoff::new(FIRST_PAUSE_MS, THIRD_REFILL_PAUSE_MS),
            _ => Backoff::new(FIRST_PAUSE_MS, LONGEST_PAUSE_MS),
        };
        Self {
            backoff,
            obstacle,
            is_served: false,
        }
    }
}

#[derive(Default)]
pub(super) struct Schedule {
    entries: BTreeMap<WantedComparison, Entry>,
    running: BTreeSet<(NodeId, ComparedData)>,
}

impl Schedule {
    /// Replaces the reasons by those that hold now, and keeps the backoff of each that has held without an obstacle.
    /// Routine entries stay while their member is among the sorted `members`.
    pub(super) fn update(&mut self, members: &[NodeId], wanted: Vec<(WantedComparison, Option<ComparisonObstacle>)>) {
        let mut before = core::mem::take(&mut self.entries);
        for (wanted, obstacle) in wanted {
            let kept = before
                .remove(&wanted)
                .filter(|entry| entry.obstacle.or(obstacle).is_none());
            let entry = kept.unwrap_or_else(|| Entry::new(wanted.reason, obstacle));
            self.entries.insert(wanted, entry);
        }
        before.retain(|wanted, _| wanted.reason.is_routine() && members.binary_search(&wanted.member).is_ok());
        self.entries.extend(before);
    }

    pub(super) fn add_routine(&mut self, member: NodeId, data: ComparedData, reason: ComparisonReason) {
        let wanted = WantedComparison { member, data, reason };
        self.entries.entry(wanted).or_insert(Entry::new(reason, None));
    }

    /// Drops a member's entries. Those whose reasons still hold return without a backoff, and need a new comparison.
    pub(super) fn forget(&mut self, member: NodeId) {
        self.entries.retain(|wanted, _| wanted.member != member);
    }

    pub(super) fn wants(&self, member: NodeId, data: ComparedData) -> bool {
        (self.entries.keys()).any(|wanted| wanted.comparison() == (member, data))
    }

    /// Marks the comparisons as running that must begin now, and returns them: all first attempts, and with `may_retry`
    /// the retry that has been due for longest.
    pub(super) fn begin_due(&mut self, now: Now, may_retry: bool) -> BTreeSet<(NodeId, ComparedData)> {
        let is_due = |(wanted, entry): &(&WantedComparison, &Entry)| {
            entry.obstacle.is_none() && entry.backoff.is_due(now) && !self.running.contains(&wanted.comparison())
        };
        // Any member can supply a row of the registry, so even the first attempts for that reason take turns.
        let (first, retries): (Vec<_>, Vec<_>) = self.entries.iter().filter(is_due).partition(|(wanted, entry)| {
            entry.backoff.failures() == 0 && wanted.reason != ComparisonReason::IncompleteRegistry
        });
        let retry = retries.into_iter().min_by_key(|(_, entry)| entry.backoff.due_us());
        let begun = first.into_iter().chain(retry.filter(|_| may_retry));
        let begun = BTreeSet::from_iter(begun.map(|(wanted, _)| wanted.comparison()));
        for (wanted, entry) in &mut self.entries {
            entry.is_served |= entry.obstacle.is_none() && begun.contains(&wanted.comparison());
        }
        self.running.extend(&begun);
        begun
    }

    /// Ends a comparison, and returns the reasons that it has served. Each is retried unless a proof ends it.
    pub(super) fn end(&mut self, now: Now, member: NodeId, data: ComparedData) -> Vec<ComparisonReason> {
        self.running.remove(&(member, data));
        let mut served = Vec::new();
        self.entries.retain(|wanted, entry| {
            if wanted.comparison() != (member, data) || !core::mem::take(&mut entry.is_served) {
                return true;
            }
            served.push(wanted.reason);
            entry.backoff.fail(now);
            !wanted.reason.is_routine()
        });
        served
    }

    /// The earliest due time of a waiting entry, in monotonic microseconds. One with an obstacle is always due.
    pub(super) fn next_us(&self) -> Option<u64> {
        let waiting = self.entries.values().filter(|entry| !entry.is_served);
        waiting.map(|entry| entry.backoff.due_us()).min()
    }

    pub(super) fn states(&self, now: Now) -> impl Iterator<Item = (WantedComparison, ComparisonState)> {
        self.entries.iter().map(move |(wanted, entry)| {
            let in_ms = entry.backoff.due_us().saturating_sub(now.mono_us).div_ceil(1_000);
            let state = match entry.obstacle {
                Some(obstacle) => ComparisonState::Blocked(obstacle),
                None if entry.is_served => ComparisonState::Running,
                None => ComparisonState::Due { in_ms },
            };
            (*wanted, state)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ComparedData::Chunks;
    use ComparisonReason::{CatchUp, MemberRefill, Rotation};

    const MEMBERS: [NodeId; 2] = [NodeId(1), NodeId(2)];
    const ONE: NodeId = MEMBERS[0];

    const fn at_s(seconds: u64) -> Now {
        Now {
            wall_ms: 0,
            mono_us: seconds * 1_000_000,
        }
    }

    const fn wanted(member: NodeId, reason: ComparisonReason) -> WantedComparison {
        let data = Chunks;
        WantedComparison { member, data, reason }
    }

    #[test]
    fn a_comparison_serves_only_the_reasons_that_hold_throughout() {
        let (mut schedule, now) = (Schedule::default(), at_s(0));
        let update = |schedule: &mut Schedule, obstacle| {
            let reasons = [(wanted(ONE, CatchUp), None), (wanted(ONE, MemberRefill), obstacle)];
            schedule.update(&MEMBERS, reasons.into());
        };
        update(&mut schedule, None);
        assert_eq!(schedule.begin_due(now, false), [(ONE, Chunks)].into());
        update(&mut schedule, Some(ComparisonObstacle::Handover));
        update(&mut schedule, None);
        schedule.add_routine(ONE, Chunks, Rotation);
        assert!(schedule.begin_due(now, true).is_empty());
        assert_eq!(schedule.end(now, ONE, Chunks), [CatchUp]);

        assert_eq!(schedule.begin_due(now, false).len(), 1);
        schedule.forget(ONE);
        update(&mut schedule, None);
        assert_eq!(schedule.end(now, ONE, Chunks), []);
    }

    #[test]
    fn first_attempts_begin_together_and_retries_one_by_one() {
        let mut schedule = Schedule::default();
        let reasons = MEMBERS.map(|member| (wanted(member, CatchUp), None));
        schedule.update(&MEMBERS, reasons.into());
        schedule.add_routine(ONE, Chunks, Rotation);
        assert_eq!(schedule.begin_due(at_s(0), false).len(), 2);
        assert_eq!(schedule.end(at_s(0), MEMBERS[1], Chunks), [CatchUp]);
        assert_eq!(schedule.end(at_s(1), ONE, Chunks), [CatchUp, Rotation]);
        schedule.update(&MEMBERS, reasons.into());
        assert!(schedule.begin_due(at_s(1), true).is_empty());
        assert!(schedule.begin_due(at_s(3), false).is_empty());
        assert_eq!(schedule.begin_due(at_s(3), true), [(MEMBERS[1], Chunks)].into());
        assert_eq!(schedule.begin_due(at_s(3), true), [(ONE, Chunks)].into());
        assert_eq!(schedule.end(at_s(3), ONE, Chunks), [CatchUp]);
        assert_eq!(schedule.next_us(), Some(at_s(7).mono_us));
    }
}
