//! Decides which dead bodies and tombstones this node collects now, and which nodes it asks about them (rule D10).

use alloc::vec::Vec;

use crate::gc::grace::Grace;
use crate::gc::requests::homes_to_ask;
use crate::gc::{GcStep, body_wait_ms};
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::garbage::GarbageBody;
use crate::types::ids::NodeId;
use crate::types::place::Place;

/// Homes collect a key's garbage in preference order: each waits two gate periods for every home before it, but for at
/// most this many homes.
const EARLIER_HOMES_MAX: usize = 2;

/// How many homes the key of this garbage has, and which nodes to ask.
pub(super) fn homes_of_garbage(step: &GcStep<'_>, place: &Place, body: &GarbageBody) -> (u8, Vec<NodeId>) {
    let known = step.buckets().registry().bucket_by_id(place.bucket);
    let n = known.map_or(body.homes, |bucket| bucket.settings.n);
    let asked = homes_to_ask(step, place, body.homes);
    (if body.homes == 0 { u8::MAX } else { n }, asked)
}

/// The times, in Unix milliseconds, that decide which garbage is old enough to be collected.
#[derive(Clone, Copy)]
pub(super) struct DueTimes {
    /// When the collection of this garbage began.
    now_ms: u64,
    /// Shortens the delay before bodies are collected on full disks (rule X2). Tombstones are small, and keep it whole.
    grace: Grace,
    /// When an operator last asked to free space, in Unix milliseconds.
    asked_ms: Option<u64>,
}

impl DueTimes {
    pub(super) fn now(step: &GcStep<'_>) -> Self {
        let now = step.now();
        let ago_ms = |asked_us: u64| now.mono_us.saturating_sub(asked_us) / 1_000;
        Self {
            now_ms: now.wall_ms,
            grace: step.gc.grace,
            asked_ms: step
                .gc
                .free_asked_us
                .map(|asked_us| now.wall_ms.saturating_sub(ago_ms(asked_us))),
        }
    }

    /// The cutoff in Unix milliseconds: garbage that was recorded later is too young to be collected now.
    pub(super) fn latest_ms(self, step: &GcStep<'_>) -> u64 {
        let waited_ms = self.now_ms.saturating_sub(body_wait_ms(step.config(), self.grace));
        waited_ms.max(self.asked_ms.unwrap_or(0))
    }

    /// Whether this garbage is old enough for this node to collect it. Later homes of the key wait longer.
    pub(super) fn is_due(self, step: &GcStep<'_>, body: &GarbageBody, homes: &[NodeId]) -> bool {
        let is_tombstone = body.manifest.parts.is_empty();
        // If an operator has asked to free space, do not leave the garbage to earlier homes: they may not know.
        if Some(body.since_ms) <= self.asked_ms && !is_tombstone {
            return true;
        }
        let mut present = homes.iter().filter(|home| !step.membership().gossip.is_down(**home));
        let behind = present.position(|home| *home == step.me()).unwrap_or(0);
        let grace = if is_tombstone { Grace::WHOLE } else { self.grace };
        let later_ms = 2 * step.config().gate_ms() * behind.min(EARLIER_HOMES_MAX) as u64;
        let wait_ms = body_wait_ms(step.config(), grace).saturating_add(grace.shorten(later_ms));
        body.since_ms <= self.now_ms.saturating_sub(wait_ms)
    }
}
