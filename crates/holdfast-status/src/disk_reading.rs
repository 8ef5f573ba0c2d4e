//! Reads a value from the disk for a report or a metric, on a thread that may block.
//!
//! **Invariant**: at most one reading of each value is under way. So a disk that hangs costs one thread, however often
//! clients ask, and the status that must show the fault is still answered.

use std::time::{Duration, Instant};

use tokio::sync::watch;

/// How long a report or a scrape waits for a value from the disk. Prometheus gives a scrape 10 s by default.
pub(crate) const READ_WITHIN: Duration = Duration::from_secs(2);

pub(crate) struct DiskReading<T>(watch::Sender<ReadingState<T>>);

struct ReadingState<T> {
    under_way_since: Option<Instant>,
    /// The latest value from the disk, and when its reading ended.
    latest: Option<(Instant, T)>,
}

impl<T> Default for DiskReading<T> {
    fn default() -> Self {
        Self(watch::Sender::new(ReadingState {
            under_way_since: None,
            latest: None,
        }))
    }
}

impl<T: Clone + Send + Sync + 'static> DiskReading<T> {
    /// The latest value from the disk, and when its reading ended.
    pub(crate) fn latest(&self) -> Option<(Instant, T)> {
        self.0.borrow().latest.clone()
    }

    /// The latest value if it is younger than `age_max`, or else a new one. `None` if the reading takes longer
    /// than `timeout`. That counts from the start of the reading, so later callers do not wait for one that hangs.
    pub(crate) async fn fresh(
        &self,
        age_max: Duration,
        timeout: Duration,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        if let Some((_, value)) = self.latest().filter(|(at, _)| at.elapsed() < age_max) {
            return Some(value);
        }
        let mut since = Instant::now();
        let is_first = self.0.send_if_modified(|state| {
            let is_first = state.under_way_since.is_none();
            since = *state.under_way_since.get_or_insert(since);
            is_first
        });
        if is_first {
            let (state, reading) = (self.0.clone(), tokio::task::spawn_blocking(read));
            // A separate task stores the value, because the caller may be gone when the reading ends.
            tokio::spawn(async move {
                let latest = reading.await.ok().map(|value| (Instant::now(), value));
                state.send_replace(ReadingState {
                    under_way_since: None,
                    latest,
                });
            });
        }
        let mut states = self.0.subscribe();
        let ended = states.wait_for(|state| state.under_way_since != Some(since));
        let left = timeout.saturating_sub(since.elapsed());
        let state = tokio::time::timeout(left, ended).await.ok()?.ok()?;
        state.latest.clone().map(|(_, value)| value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::ZERO;
    const LONG: Duration = Duration::from_secs(3_600);

    /// The runtime of this test has one thread, so a reading on that thread would hang the test.
    #[tokio::test]
    async fn a_reading_that_hangs_is_neither_waited_for_nor_repeated() {
        let reading = DiskReading::default();
        assert_eq!(reading.fresh(NOW, LONG, || 1).await, Some(1));
        assert_eq!(reading.fresh(LONG, LONG, || 2).await, Some(1));

        let (release, hanging) = std::sync::mpsc::channel();
        assert_eq!(reading.fresh(NOW, NOW, move || hanging.recv().unwrap()).await, None);
        assert_eq!(reading.fresh(NOW, NOW, || 4).await, None);
        assert_eq!(reading.latest().unwrap().1, 1);

        release.send(3).unwrap();
        assert_eq!(reading.fresh(NOW, LONG, || 5).await, Some(3));
        assert_eq!(reading.fresh(NOW, LONG, || 6).await, Some(6));
    }
}
