//! What a seed draws before its run. Each feature, fault and kind of request is left out of some runs, because one can hide
//! the effects of another (swarm testing: Groce et al., 2012).

use holdfast_core::types::bucket::Versioning;
use holdfast_sim::rng::Rng;

use crate::site::{DAY_MS, REAL_DAY_MS};

/// The bucket has this name at both ends.
pub(super) const BUCKET: &str = "photos";
pub(super) const KEYS: [&str; 8] = ["a", "a/b", "c", "d", "e", "f", "g", "h"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RequestKind {
    Put,
    Delete,
    /// Removes a delete marker above the newest object.
    Undelete,
    /// Removes an object by its version id.
    Remove,
    Tag,
    Retain,
    Hold,
    LiftHold,
}

impl RequestKind {
    fn is_possible(self, versioning: Versioning) -> bool {
        match self {
            Self::Undelete | Self::Remove => versioning.has_versions(),
            Self::Retain | Self::Hold | Self::LiftHold => versioning == Versioning::Locked,
            Self::Put | Self::Delete | Self::Tag => true,
        }
    }
}

/// Some bugs need five or more settings to coincide, which independent draws rarely achieve. So most seeds
/// fix one such combination. Their requests, their faults and the timing are still random.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReplicationFocus {
    /// Objects without versions are put and soon deleted, while the link reorders requests.
    LateRequests,
    /// Objects without versions are put and soon deleted, while cut links let two nodes run the job. Their
    /// clocks differ by seconds, and their requests are often slow.
    TwoJobs,
    /// The origin reads with R = 1, while cut links make its homes miss writes.
    StaleHomes,
    /// Concurrent clients write, lock and remove versions.
    Locks,
    /// Versions and delete markers become due while the link is down.
    Expiry,
    /// Writes and their queue entries fail with an unknown outcome, and clients disconnect. The origin's nodes have no
    /// faults, so nothing excuses a write that is never queued.
    UnknownOutcomes,
    /// The link is down for days, so that a pass replaces the old queue entries of puts.
    LongOutage,
}

#[derive(Debug)]
pub(super) struct ReplicationPlan {
    pub(super) focus: Option<ReplicationFocus>,
    pub(super) has_replica: bool,
    pub(super) first_versioning: Versioning,
    pub(super) later_versioning: Versioning,
    pub(super) has_default_retention: bool,
    pub(super) sends_removals: bool,
    /// Old versions expire after a day, as with `--keep-versions 1d`.
    pub(super) expires: bool,
    /// The length of a day for the jobs. At 24 hours, no daily pass masks a write that the queue has missed.
    pub(super) day_ms: u64,
    /// The operator also prunes while clients write.
    pub(super) prunes_early: bool,
    pub(super) has_origin_faults: bool,
    pub(super) has_target_faults: bool,
    pub(super) has_link_faults: bool,
    /// The longest outage of the link, or 0 for none.
    pub(super) outage_ms_max: u64,
    pub(super) rules_at_ms: u64,
    /// Faults start only after the first pass, which would mask errors, and before which the status claims nothing.
    pub(super) awaits_first_pass: bool,
    /// With R = 1, ordinary reads of the origin are often stale.
    pub(super) read_quorum: u8,
    /// How long faults and clients run, from the start of the faults.
    pub(super) duration_ms: u64,
    /// Clients start requests only in the first third of each period, so that the queue can drain in between.
    pub(super) period_ms: u64,
    pub(super) writers_max: u64,
    /// Clients pick uniformly from this list, so repeating a kind raises its weight.
    pub(super) requests: Vec<RequestKind>,
}

impl ReplicationPlan {
    pub(super) fn draw(seed: u64, rng: &mut Rng) -> Self {
        use ReplicationFocus::{Expiry, LateRequests, Locks, LongOutage, StaleHomes, TwoJobs, UnknownOutcomes};
        let plan = Self::draw_independently(rng);
        match seed % 8 {
            1 => plan.focused_on(LateRequests),
            2 if seed % 16 == 10 => Self {
                sends_removals: plan.sends_removals,
                duration_ms: 15_000,
                ..plan.focused_on(UnknownOutcomes)
            },
            3 => plan.focused_on(StaleHomes),
            5 => Self {
                has_default_retention: rng.per_mille(500),
                writers_max: 4,
                duration_ms: 15_000,
                ..plan.focused_on(Locks)
            },
            6 if seed % 16 == 6 => plan.focused_on(TwoJobs),
            6 => Self {
                sends_removals: rng.per_mille(700),
                duration_ms: 15_000,
                ..plan.focused_on(LongOutage)
            },
            7 => plan.focused_on(Expiry),
            _ => plan,
        }
    }

    /// Whether each put is soon followed by a deletion, so that their requests to the target race.
    pub(super) const fn races_requests(&self) -> bool {
        matches!(
            self.focus,
            Some(ReplicationFocus::LateRequests | ReplicationFocus::TwoJobs)
        )
    }

    pub(super) fn fails_writes(&self) -> bool {
        self.focus == Some(ReplicationFocus::UnknownOutcomes)
    }

    fn focused_on(self, focus: ReplicationFocus) -> Self {
        use ReplicationFocus::{Expiry, LateRequests, Locks, LongOutage, StaleHomes, TwoJobs, UnknownOutcomes};
        use RequestKind::{Delete, Hold, LiftHold, Put, Remove, Retain, Tag, Undelete};
        let mut any_kind = vec![
            Put, Put, Put, Delete, Delete, Undelete, Undelete, Remove, Remove, Tag, Hold, LiftHold,
        ];
        any_kind.retain(|kind| kind.is_possible(self.first_versioning));
        let (versioning, outage_ms_max, requests) = match focus {
            LateRequests | TwoJobs => (Versioning::Off, 0, vec![Put]),
            StaleHomes => (Versioning::Off, 0, vec![Put, Put, Delete]),
            Locks => (
                Versioning::Locked,
                5_000,
                vec![
                    Put, Put, Put, Delete, Delete, Undelete, Undelete, Undelete, Remove, Retain, Hold, Hold, LiftHold,
                    LiftHold,
                ],
            ),
            Expiry => (Versioning::Enabled, 40_000, vec![Put, Put, Delete, Delete, Undelete]),
            UnknownOutcomes => (self.first_versioning, 0, any_kind),
            LongOutage => (self.first_versioning, 45_000, any_kind),
        };
        Self {
            focus: Some(focus),
            has_replica: self.has_replica || matches!(focus, LateRequests | Locks | Expiry),
            first_versioning: versioning,
            later_versioning: versioning,
            has_default_retention: false,
            sends_removals: false,
            expires: focus == Expiry,
            day_ms: if matches!(focus, Expiry | LongOutage) {
                DAY_MS
            } else {
                REAL_DAY_MS
            },
            prunes_early: false,
            has_origin_faults: matches!(focus, StaleHomes | TwoJobs),
            has_target_faults: false,
            has_link_faults: matches!(focus, LateRequests | TwoJobs),
            outage_ms_max,
            awaits_first_pass: true,
            read_quorum: if focus == StaleHomes { 1 } else { self.read_quorum },
            requests,
            ..self
        }
    }

    fn draw_independently(rng: &mut Rng) -> Self {
        use RequestKind::{Delete, Hold, LiftHold, Put, Remove, Retain, Tag, Undelete};
        use Versioning::{Enabled, Locked, Off, Suspended};
        let (first_versioning, later_versioning) = *rng.pick(&[
            (Off, Off),
            (Off, Enabled),
            (Off, Locked),
            (Enabled, Enabled),
            (Enabled, Enabled),
            (Enabled, Suspended),
            (Enabled, Locked),
            (Locked, Locked),
        ]);
        let (has_versions, has_locks) = (later_versioning.has_versions(), later_versioning == Locked);
        let mut requests = vec![Put, Put, Put, Delete, Delete];
        for kind in [Delete, Undelete, Undelete, Remove, Tag, Retain, Hold, LiftHold] {
            let is_possible = kind.is_possible(later_versioning);
            requests.extend(vec![kind; usize::from(is_possible) * rng.below(3) as usize]);
        }
        let expires = has_versions && rng.per_mille(350);
        Self {
            focus: None,
            has_replica: rng.per_mille(750),
            first_versioning,
            later_versioning,
            has_default_retention: has_locks && rng.per_mille(400),
            sends_removals: rng.per_mille(350),
            expires,
            day_ms: if expires || rng.per_mille(100) {
                DAY_MS
            } else {
                REAL_DAY_MS
            },
            prunes_early: rng.per_mille(200),
            has_origin_faults: rng.per_mille(700),
            has_target_faults: rng.per_mille(400),
            has_link_faults: rng.per_mille(450),
            outage_ms_max: *rng.pick(if expires {
                &[5_000, 40_000, 40_000]
            } else {
                &[0, 0, 10_000]
            }),
            rules_at_ms: *rng.pick(&[0, 0, 1_000, 4_000]),
            awaits_first_pass: rng.per_mille(850),
            read_quorum: *rng.pick(&[1, 2]),
            duration_ms: rng.between(15_000, 35_000),
            period_ms: rng.between(6_000, 12_000),
            writers_max: rng.between(1, 4),
            requests,
        }
    }
}
