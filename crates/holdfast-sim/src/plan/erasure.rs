//! The plan of a seed with erasure coding: more members, small blocks, and the codes that operators choose from.

use std::collections::BTreeSet;

use holdfast_core::registry::N_DEFAULT;
use holdfast_core::types::erasure::Code;

use super::{BucketPlan, ContextStyle, FaultKind, JOINERS_MAX, SeedPlan};
use crate::rng::{Rng, Stream};

/// Founders and joiners together.
const MACHINES_MAX: usize = 8;

/// Few keys are overwritten often, which leaves garbage to collect.
const KEYS_MAX: usize = 24;

#[derive(Clone, Debug)]
pub struct ErasurePlan {
    pub block_bytes: u32,
    /// The default code of the founding layout.
    pub founding_code: Option<Code>,
    /// The codes that operators set. Some may not fit a bucket, and are refused.
    pub codes: Vec<Code>,
    /// Longest time between two changes of a code.
    pub pause_us_max: u64,
    /// Whether operators change the members, too.
    pub changes_members: bool,
}

impl SeedPlan {
    /// The same plan with codes. Without `has_hosts` or `changes_members`, some seeds draw these.
    #[must_use]
    pub fn with_erasure(mut self, has_hosts: bool, changes_members: bool) -> Self {
        let mut rng = Rng::new(self.seed, Stream::ErasurePlan);
        let changes_members = rng.per_mille(500) || changes_members;
        self.simplify_buckets();
        let founders_min = self.buckets.iter().map(|bucket| bucket.n.into()).fold(3, usize::max);
        let founders = (3 + rng.weighted(&[10, 25, 22, 25, 10, 8])).max(founders_min);
        let founders = founders.min(MACHINES_MAX - usize::from(changes_members));
        if rng.per_mille(300) || has_hosts {
            let count = (1 + rng.weighted(&[10, 5, 60, 25])).min(founders - 1) as u64;
            self.hosts = (0..founders as u64 + JOINERS_MAX).map(|disk| disk % count).collect();
        }
        self.add_faults(&mut rng);
        self.members = founders;
        self = self.with_changes();
        self.members = founders;
        if let Some(changes) = &mut self.changes {
            changes.serving_min = changes.serving_min.max(3);
            changes.copies_min = changes.copies_min.map(|n| n.max(3));
            changes.joiners = changes.joiners.min(MACHINES_MAX - founders);
            if !changes_members {
                (changes.joiners, changes.has_death, changes.has_autopilot) = (0, false, false);
            }
        }
        // Every conversion touches all chunks, so a hundred of them keep a seed short.
        (self.clients, self.think_us_max) = (self.clients.min(4), self.think_us_max.clamp(2_500_000, 3_500_000));
        self.erasure = Some(ErasurePlan {
            block_bytes: *rng.pick(&[16, 24, 64]),
            founding_code: None,
            codes: Vec::new(),
            pause_us_max: rng.between(8_000_000, 40_000_000),
            changes_members,
        });
        self.draw_codes(&mut rng);
        self
    }

    /// Every bucket gets three copies at least, and the first one takes any code with one or two parity fragments.
    fn simplify_buckets(&mut self) {
        for (index, bucket) in self.buckets.iter_mut().enumerate() {
            if index == 0 || bucket.n < N_DEFAULT {
                (bucket.n, bucket.r, bucket.w) = (N_DEFAULT, 2, 2);
            }
            if bucket.style == ContextStyle::Storm {
                bucket.style = ContextStyle::Blind;
            }
            bucket.keys.truncate(KEYS_MAX);
        }
    }

    /// Faults that strike pieces are more frequent than in other runs.
    fn add_faults(&mut self, rng: &mut Rng) {
        let has_hosts = !self.hosts.is_empty();
        let has_other_host = self.hosts.iter().any(|host| *host > 0);
        for (kind, chance, is_possible) in [
            (FaultKind::WrongCodec, 300, true),
            (FaultKind::WrongParity, 300, true),
            (FaultKind::Partition, 200, true),
            (FaultKind::DiskFull, 150, true),
            (FaultKind::DiskLost, 200, self.forgets()),
            (FaultKind::HostPowerCut, 500, has_hosts),
            (FaultKind::HostCutOff, 500, has_other_host),
        ] {
            if rng.per_mille(chance) && is_possible && !self.has(kind) {
                self.faults.push(kind);
            }
        }
    }

    /// Draws only codes that survive all losses of the run together.
    fn draw_codes(&mut self, rng: &mut Rng) {
        let has_death = self.changes.is_some_and(|changes| changes.has_death);
        let losses = [FaultKind::Rot, FaultKind::DiskLost, FaultKind::OldCopy];
        let loses_disk = has_death || losses.into_iter().any(|kind| self.has(kind));
        if loses_disk && self.members < 4 {
            self.faults.retain(|kind| *kind != FaultKind::WrongParity);
        }
        let m_min = 1 + u8::from(loses_disk && self.has(FaultKind::WrongParity));
        let mut all: Vec<Code> = (2..=6)
            .flat_map(|k| (m_min..=3).filter_map(move |m| Code::new(k, m)))
            .filter(|code| usize::from(code.width()) <= self.members)
            .filter(|code| self.buckets.iter().any(|bucket| bucket.takes(*code)))
            .collect();
        let layout = self.layout();
        let survives_host = |code: &Code| layout.survival_of(*code).hosts > 0;
        if self.may_lose_host() && all.iter().any(survives_host) && rng.per_mille(700) {
            all.retain(survives_host);
            self.faults.push(FaultKind::HostLost);
        }
        let codes: BTreeSet<Code> = (0..3).map(|_| *rng.pick(&all)).collect();
        let fits_default = |code: &Code| {
            let mut following = self.buckets.iter().filter(|bucket| bucket.n == N_DEFAULT);
            following.all(|bucket| bucket.takes(*code))
        };
        let founding_code = Some(*rng.pick(&all)).filter(|code| fits_default(code) && rng.per_mille(600));
        if let Some(erasure) = &mut self.erasure {
            (erasure.codes, erasure.founding_code) = (codes.into_iter().collect(), founding_code);
        }
    }

    /// Wrong parity would be a second loss, and a calm run has none.
    fn may_lose_host(&self) -> bool {
        self.forgets() && !self.is_calm() && !self.has(FaultKind::WrongParity) && self.survives_host_of(self.victim())
    }
}

impl BucketPlan {
    /// Rule E1.
    const fn takes(&self, code: Code) -> bool {
        self.w <= code.m() + 1 && code.m() < self.n
    }
}
