//! Measures how fast a witness's store grows (rule W3). Other programs' files reduce its room, but do not count in the
//! rate, because one download beside it would distort the forecast.
//!
//! **Weak**: a timer samples only while a member is down. For a server that is full, the rate is the average since
//! some earlier report.

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_core::types::event::ClusterEvent;
use holdfast_objects::server::{ClusterView, EventNotice};

use super::WatchState;
use super::reports::SIZE_VALID_FOR;

/// The rate is the average over one to two such spans, so that it follows the load, but not each single upload.
const SPAN: Duration = Duration::from_secs(300);
/// The shortest time over which a rate is reported.
const MEASURED_FOR_MIN: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct FillMeter {
    /// How many members were down at the samples. The rate from before a server left says nothing about the present.
    down_count: usize,
    /// The used bytes at the beginning of the previous span and of the present one.
    samples: Option<[(Instant, u64); 2]>,
}

impl FillMeter {
    /// By how many bytes a second the disk has filled lately. `None` if it was not measured for long enough.
    fn read(&mut self, used_bytes: u64, down_count: usize, now: Instant) -> Option<u64> {
        if std::mem::replace(&mut self.down_count, down_count) != down_count {
            self.samples = None;
        }
        let [previous, present] = self.samples.get_or_insert([(now, used_bytes); 2]);
        if now - present.0 >= SPAN {
            *previous = std::mem::replace(present, (now, used_bytes));
        }
        let (elapsed, growth) = (now - previous.0, used_bytes.saturating_sub(previous.1));
        (elapsed >= MEASURED_FOR_MIN).then(|| (growth as f64 / elapsed.as_secs_f64()) as u64)
    }
}

pub(super) fn is_witness(view: &ClusterView) -> bool {
    view.members.iter().any(|one| one.id == view.node && one.is_witness)
}

fn down_count(view: &ClusterView) -> usize {
    view.members.iter().filter(|member| !member.up).count()
}

/// Whether an event may begin or end the time in which the witness stands in.
pub(super) const fn changes_who_is_up(notice: &EventNotice) -> bool {
    use ClusterEvent::{MemberDown, MemberStopped, MemberUp};
    matches!(
        notice,
        EventNotice::Happened {
            event: MemberDown(_) | MemberStopped(_) | MemberUp { .. },
            ..
        }
    )
}

/// Samples a witness's disk while a member is down, so that an operator's first question already gets a rate.
pub(super) async fn run(state: Arc<WatchState>) {
    loop {
        let view = state.backend.server.view();
        if is_witness(&view) {
            state.measure_store().await;
            state.witness_bytes_per_s(&view);
        }
        if is_witness(&view) && down_count(&view) > 0 {
            // A timeout is the usual end of this wait.
            let _ = tokio::time::timeout(SPAN, state.members_changed.notified()).await;
        } else {
            state.members_changed.notified().await;
        }
    }
}

impl WatchState {
    /// Samples the size of this member's store, and returns its growth. `None` unless this member is a witness.
    pub(super) fn witness_bytes_per_s(&self, view: &ClusterView) -> Option<u64> {
        let (at, bytes) = self.store_size.latest()?;
        let used_bytes = bytes.filter(|_| is_witness(view) && at.elapsed() < SIZE_VALID_FOR)?;
        (self.reports().witness_fill).read(used_bytes, down_count(view), at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_begins_with_an_absence_and_follows_the_load() {
        let (mut meter, start) = (FillMeter::default(), Instant::now());
        for (at_s, used_bytes, down_count, rate) in [
            (0, 0, 0, None),
            (200, 0, 0, Some(0)),
            (250, 1_000, 1, None),
            (260, 2_000, 1, Some(100)),
            (550, 31_000, 1, Some(100)),
            (850, 34_000, 1, Some(10)),
            (1_150, 500, 1, Some(0)),
        ] {
            let read = meter.read(used_bytes, down_count, start + Duration::from_secs(at_s));
            assert_eq!(read, rate, "{at_s}");
        }
    }
}
