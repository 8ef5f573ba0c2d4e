//! Tells a member that has failed from one that is as busy as all others (rule Q2).
//!
//! A fixed timeout cannot do that. Once every disk has a long queue, every request is late, and the requests that
//! replace them make the queues longer. So a request that has passed its timeout is compared with the *usual time*:
//! the median of the members' recent response times.
//!
//! **Invariant**: this decides only when another member is asked, and never what an answer counts for.
//!
//! **Weak**: a node knows only its own requests, so after a pause its first ones go by the fixed timeouts.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::types::ids::NodeId;

/// A member's response time is forgotten after this many microseconds without a measurement, or after twice that
/// response time if that is longer.
const FORGOTTEN_AFTER_US: u64 = 5_000_000;

/// A request is an outlier once it takes this multiple of the usual time, or [`OUTLIER_EXCESS_US`] more than usual.
pub(crate) const OUTLIER_FACTOR: u64 = 4;
const OUTLIER_EXCESS_US: u64 = 4_000_000;

/// A member has stalled, even if it answers other requests, once one takes this multiple of the usual time or
/// [`STALLED_EXCESS_US`] more. Under full load, the busiest disk's queue is often four times as long as the median one.
const STALLED_FACTOR: u64 = 16;
const STALLED_EXCESS_US: u64 = 10_000_000;

/// New reads avoid a stalled member for this long, in microseconds, so that its queue can drain.
const AVOIDED_FOR_US: u64 = 1_000_000;

/// The number of answers that earn one hedged read, which limits hedging to 5 % of the reads.
const ANSWERS_PER_HEDGE: u32 = 20;
/// The most hedged reads in one burst. This is the highest k of an erasure code.
const HEDGE_BURST: u32 = 12;

/// Disks are congested once their usual time has been this long, in microseconds, for [`CONGESTED_ANSWERS`] answers.
/// The few late answers after a partition or a pause do not suffice.
const CONGESTED_US: u64 = 150_000;
const CONGESTED_ANSWERS: u32 = 32;
/// How many slow chunk writes show congestion. Few, as a hard disk does only a few a second and retries are costly.
const CONGESTED_CHUNK_WRITES: u32 = 4;

/// The interval at which an overdue request is compared with the usual response time again, in milliseconds.
pub(crate) const JUDGE_AGAIN_MS: u64 = 200;

/// A kind of disk request. Response times are compared only within one kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DiskWork {
    ChunkRead,
    BackgroundRead,
    ChunkWrite,
    RecordRead,
    RecordWrite,
    Listing,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Delay {
    Usual,
    Outlier,
    Stalled,
}

/// One member's response times for one kind of request. Points in time are monotonic microseconds.
#[derive(Debug, Default)]
struct MemberTimes {
    /// The moving average of the member's response times. Its median would show only its cache hits.
    average_us: u64,
    forgotten_us: u64,
    answered_us: u64,
    /// Whether the member has answered nothing since a request that took far longer than other members need.
    is_silent: bool,
    avoided_until_us: u64,
}

/// The members' response times for one kind of disk request.
#[derive(Debug, Default)]
pub(crate) struct WorkTimes {
    members: BTreeMap<NodeId, MemberTimes>,
    /// How many more answers must arrive to pay for past hedged reads.
    hedge_debt: u32,
    /// Evidence of congested disks: rises with each answer of a member that is slow on average, and falls with others.
    congested_answers: u32,
    forgotten_us: u64,
}

#[derive(Debug, Default)]
pub(crate) struct ResponseTimes([WorkTimes; DiskWork::Listing as usize + 1]);

impl ResponseTimes {
    pub(crate) const fn of(&self, work: DiskWork) -> &WorkTimes {
        &self.0[work as usize]
    }

    pub(crate) const fn of_mut(&mut self, work: DiskWork) -> &mut WorkTimes {
        &mut self.0[work as usize]
    }
}

impl WorkTimes {
    /// Records that a member's disk has completed a request, even one for which nobody waits any more.
    pub(crate) fn note_progress(&mut self, node: NodeId, now_us: u64) {
        self.members.entry(node).or_default().note_progress(now_us);
    }

    /// Records the response time of a successful request. A refusal says nothing about the queue of a disk.
    pub(crate) fn measure(&mut self, node: NodeId, asked_us: u64, now_us: u64) {
        let (member, took_us) = (self.members.entry(node).or_default(), now_us.saturating_sub(asked_us));
        member.note_progress(now_us);
        member.average_us = if now_us < member.forgotten_us {
            (3 * member.average_us + took_us) / 4
        } else {
            took_us
        };
        self.congested_answers = if now_us >= self.forgotten_us {
            0
        } else if member.average_us >= CONGESTED_US {
            (self.congested_answers + 1).min(2 * CONGESTED_ANSWERS)
        } else {
            self.congested_answers.saturating_sub(1)
        };
        member.forgotten_us = now_us + FORGOTTEN_AFTER_US.max(2 * member.average_us);
        self.forgotten_us = self.forgotten_us.max(member.forgotten_us);
        self.hedge_debt = self.hedge_debt.saturating_sub(1);
    }

    /// The *usual time*: the median response time of the members other than `except`, or the lower of two medians.
    fn usual_us(&self, except: NodeId, now_us: u64) -> Option<u64> {
        let known = (self.members.iter()).filter(|(node, member)| **node != except && now_us < member.forgotten_us);
        let mut averages = Vec::from_iter(known.map(|(_, member)| member.average_us));
        let middle = averages.len().checked_sub(1)? / 2;
        Some(*averages.select_nth_unstable(middle).1)
    }

    /// Classifies an overdue request as usual, an outlier or stalled, and marks a stalled member to be avoided.
    fn judge(&mut self, node: NodeId, asked_us: u64, now_us: u64) -> Delay {
        let (usual_us, waited_us) = (self.usual_us(node, now_us), now_us.saturating_sub(asked_us));
        let exceeds = |factor: u64, excess_us: u64| usual_us.map(|us| waited_us >= (us * factor).min(us + excess_us));
        let is_outlier = exceeds(OUTLIER_FACTOR, OUTLIER_EXCESS_US).unwrap_or(true);
        let member = self.members.entry(node).or_default();
        // An answer in the first quarter of the wait is no sign of life: the disk may have hung just after it.
        member.is_silent |= is_outlier && member.answered_us <= asked_us + waited_us / 4;
        if member.is_silent || exceeds(STALLED_FACTOR, STALLED_EXCESS_US).unwrap_or(waited_us >= STALLED_EXCESS_US) {
            member.avoided_until_us = now_us + AVOIDED_FOR_US;
            Delay::Stalled
        } else if is_outlier {
            Delay::Outlier
        } else {
            Delay::Usual
        }
    }

    /// Whether an overdue read may be hedged with `reads` other reads. They count against the hedging limit if the
    /// member is only slow, and are free if it has stalled.
    pub(crate) fn try_hedge(&mut self, node: NodeId, asked_us: u64, now_us: u64, reads: u8) -> bool {
        let debt = self.hedge_debt + u32::from(reads) * ANSWERS_PER_HEDGE;
        match self.judge(node, asked_us, now_us) {
            Delay::Outlier if debt <= HEDGE_BURST * ANSWERS_PER_HEDGE => {
                self.hedge_debt = debt;
                true
            }
            delay => delay == Delay::Stalled,
        }
    }

    /// Whether a request that has passed its timeout only waits in a queue, as it would on any other member.
    pub(crate) fn is_queued(&mut self, work: DiskWork, node: NodeId, asked_us: u64, now_us: u64) -> bool {
        let answers_min = if work == DiskWork::ChunkWrite {
            CONGESTED_CHUNK_WRITES
        } else {
            CONGESTED_ANSWERS
        };
        self.congested_answers >= answers_min
            && self.usual_us(node, now_us) >= Some(CONGESTED_US)
            && self.judge(node, asked_us, now_us) != Delay::Stalled
    }

    pub(crate) fn is_avoided(&self, node: NodeId, now_us: u64) -> bool {
        (self.members.get(&node)).is_some_and(|member| now_us < member.avoided_until_us)
    }

    pub(crate) fn is_silent(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|member| member.is_silent)
    }
}

impl MemberTimes {
    const fn note_progress(&mut self, now_us: u64) {
        self.answered_us = now_us;
        if self.is_silent {
            (self.is_silent, self.avoided_until_us) = (false, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(0);
    const USUAL_US: u64 = 500_000;
    const NOW_US: u64 = 100 * USUAL_US;

    fn after_answers(count: u64) -> WorkTimes {
        let mut times = WorkTimes::default();
        (0..count).for_each(|at| times.measure(NodeId(at % 4), NOW_US - USUAL_US, NOW_US));
        times
    }

    #[test]
    fn only_outliers_are_hedged_and_a_rebuild_counts_k_times() {
        let (mut times, mut hedges) = (after_answers(4), 0);
        assert!(!times.try_hedge(NODE, NOW_US - 3 * USUAL_US, NOW_US, 1));
        for _ in 0..1_200 {
            times.measure(NODE, NOW_US - USUAL_US, NOW_US);
            hedges += u32::from(times.try_hedge(NODE, NOW_US - 4 * USUAL_US, NOW_US, 6));
        }
        assert_eq!(hedges, 11);
        assert!(times.try_hedge(NODE, NOW_US - 16 * USUAL_US, NOW_US, 6));
    }

    #[test]
    fn a_silent_member_is_waited_for_only_once() {
        let (mut times, later_us) = (after_answers(40), NOW_US + 4 * USUAL_US);
        assert!(times.is_queued(DiskWork::RecordWrite, NODE, NOW_US, later_us - 1));
        assert!(!times.is_queued(DiskWork::RecordWrite, NODE, NOW_US, later_us));
        assert!(!times.is_queued(DiskWork::RecordWrite, NODE, later_us, later_us) && times.is_avoided(NODE, later_us));
        times.note_progress(NODE, later_us);
        assert!(times.is_queued(DiskWork::RecordWrite, NODE, later_us, later_us) && !times.is_avoided(NODE, later_us));
    }

    #[test]
    fn few_or_old_answers_show_no_congestion() {
        assert!(!after_answers(20).is_queued(DiskWork::RecordWrite, NODE, NOW_US, NOW_US));
        let later_us = NOW_US + FORGOTTEN_AFTER_US;
        assert!(!after_answers(40).is_queued(DiskWork::RecordWrite, NODE, later_us, later_us));
    }
}
