//! Stores the trusted time once an hour, and reports a clock that has jumped away from it (rule J2).

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_core::gossip::CLOCK_OFF_MS;
use holdfast_core::registry::Registry;
use holdfast_core::trusted_time::{TimeVerdict, TrustedTime};
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::reserved::TIME_SETTING;
use holdfast_node::clock::{steady_since_ms, unix_ms};
use holdfast_s3::encoding::time::iso_date;
use tracing::{info, warn};

use crate::backend::Backend;
use crate::backend::trusted_time::stored_ms;
use crate::error::BackendResult;
use crate::features::audit::setting::AUDIT_SETTING;
use crate::features::{audit, expiry};
use crate::jobs::{await_registry, is_mine};
use crate::server::conditions::CLOCK_JUMPED;

/// How often the timekeeper checks the stored time. A poll reads only memory while that time is fresh.
const POLL_EVERY: Duration = Duration::from_secs(10);
/// The shorter poll interval while the stored time is missing or far off, because nothing expires meanwhile.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How long a jump of the clock counts as recent. Within this time, gossip compares it with other hosts' clocks.
const COMPARED_WITHIN: Duration = Duration::from_secs(5);

/// Detects a jump of the wall clock by the monotonic clock. Right after a jump, other hosts still seem to agree.
struct JumpDetector {
    /// The last reading of the wall clock, in Unix milliseconds, and of the monotonic clock.
    last: (u64, Instant),
    jumped_at: Option<Instant>,
}

impl JumpDetector {
    const fn new(wall_ms: u64, now: Instant) -> Self {
        Self {
            last: (wall_ms, now),
            jumped_at: None,
        }
    }

    fn has_just_jumped(&mut self, wall_ms: u64, now: Instant) -> bool {
        let (last_ms, last) = std::mem::replace(&mut self.last, (wall_ms, now));
        if wall_ms.abs_diff(last_ms + (now - last).as_millis() as u64) > CLOCK_OFF_MS {
            self.jumped_at = Some(now);
        }
        self.jumped_at.is_some_and(|at| now - at < COMPARED_WITHIN)
    }
}

pub(crate) async fn keep_time(backend: Arc<Backend>) {
    let mut jumps = JumpDetector::new(unix_ms(), Instant::now());
    // Wait for a bucket or a stored time. Garbage collection needs the time even after the last bucket is deleted.
    await_registry(&backend, |registry| {
        registry.buckets().next().is_some() || registry.setting(TIME_SETTING).is_some()
    })
    .await;
    let mut was_due = false;
    loop {
        // Notices if the clock has been set back, for the dates of the objects that were written before.
        steady_since_ms();
        let stored = stored_ms(backend.client.registry().setting(TIME_SETTING));
        let verdict = TimeVerdict::of(stored, unix_ms());
        let is_due = verdict != TimeVerdict::Fresh;
        // Stores no time if other hosts contradict our clock, which has its own finding.
        if !is_due || !backend.is_clock_agreed() {
            report(&backend, None);
        } else if (was_due || is_mine(&backend, TIME_SETTING))
            && let Ok(jumped_from_ms) = advance(&backend, &mut jumps).await
        {
            report(&backend, jumped_from_ms);
        }
        was_due = is_due;
        tokio::time::sleep(if verdict.is_trusted() { POLL_EVERY } else { RETRY_AFTER }).await;
    }
}

/// Stores the present time as the trusted time. If the clock has jumped, returns the stored time instead.
async fn advance(backend: &Backend, jumps: &mut JumpDetector) -> BackendResult<Option<u64>> {
    let client = &backend.client;
    let before = client.setting(TIME_SETTING).await?;
    let time = TrustedTime::parse(before.as_ref());
    let stored = time.map(|time| time.stored_ms);
    let now_ms = unix_ms();
    let is_unconfirmed = jumps.has_just_jumped(now_ms, Instant::now()) && backend.server.view().members.len() > 1;
    match TimeVerdict::of(stored, now_ms) {
        TimeVerdict::Fresh => return Ok(None),
        TimeVerdict::Behind => return Ok(stored),
        TimeVerdict::Ahead
            if !backend.trusts_clock
                && (depends_on_time(&client.registry()) || is_time_needed_by_majority(backend).await?) =>
        {
            return Ok(stored);
        }
        _ if is_unconfirmed => return Ok(None),
        TimeVerdict::Unknown | TimeVerdict::Stale | TimeVerdict::Ahead => {}
    }
    let next = match time {
        Some(_) if backend.trusts_clock => TrustedTime::at(now_ms),
        Some(time) => time.advanced_to(now_ms),
        // With no stored time, uses the previous run's last write, so that the next poll can judge the clock by it.
        None => TrustedTime::at(backend.time_before_start().unwrap_or(now_ms)),
    };
    let next_unless_changed = |found: Option<&Arc<str>>| match found {
        Some(other) if found != before.as_ref() => Some(Arc::clone(other)),
        _ => Some(next.to_string().into()),
    };
    client.change_setting(TIME_SETTING, next_unless_changed).await?;
    if backend.trusts_clock && TimeVerdict::of(stored, now_ms) == TimeVerdict::Ahead {
        let stored = stored.map(iso_date);
        info!(
            stored,
            "the clock is far ahead of the last stored time, and --trust-clock accepts it"
        );
    }
    Ok(None)
}

/// Whether locks, lifecycle rules or audit expiry need the time. If not, a clock far ahead needs no operator.
fn depends_on_time(registry: &Registry) -> bool {
    audit::jobs::setting_in(registry).keep_days > 0
        || registry.buckets().any(|bucket| {
            bucket.settings.versioning == Versioning::Locked
                || registry.setting(&expiry::job::setting_of(bucket)).is_some()
        })
}

/// Like [`depends_on_time`], but asks a majority, because this node may have missed the first rule or lock.
async fn is_time_needed_by_majority(backend: &Backend) -> BackendResult<bool> {
    let client = &backend.client;
    for bucket in client.buckets().await? {
        let rules = client.confirmed_setting(&expiry::job::setting_of(&bucket)).await?;
        if rules.is_some() || bucket.settings.versioning == Versioning::Locked {
            return Ok(true);
        }
    }
    Ok(client.confirmed_setting(AUDIT_SETTING).await?.is_some())
}

fn report(backend: &Backend, jumped_from_ms: Option<u64>) {
    let Some(stored_ms) = jumped_from_ms else {
        if backend.conditions.clear(CLOCK_JUMPED) {
            info!("this node no longer reports a jump of the clock");
        }
        return;
    };
    let now_ms = unix_ms();
    let side = if now_ms < stored_ms { "behind" } else { "ahead of" };
    if backend.conditions.raise(CLOCK_JUMPED, now_ms.abs_diff(stored_ms), side) {
        warn!(
            stored = iso_date(stored_ms),
            "the clock is far from the last stored time, so nothing expires; set the clock, or run `holdfast cluster \
             accept-clock` if it is right"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One node stored its clock just after a jump of two years, and nothing expired any more.
    #[test]
    fn a_clock_that_has_jumped_waits_for_gossip() {
        let start = Instant::now();
        let mut jumps = JumpDetector::new(0, start);
        for (wall_s, passed_s, expected) in [
            (60, 60, false),
            (900, 61, true),
            (904, 65, true),
            (905, 66, false),
            (67, 67, true),
        ] {
            let now = start + Duration::from_secs(passed_s);
            assert_eq!(jumps.has_just_jumped(wall_s * 1_000, now), expected, "{passed_s}");
        }
    }
}
