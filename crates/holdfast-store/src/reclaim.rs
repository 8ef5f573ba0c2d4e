//! The reclaimer: the thread that decides when the space of deleted rows is reclaimed. fjall itself merges only after
//! new writes, which a full disk refuses.
//!
//! Writes wake the thread, and so does a full disk. Without either, it runs no timer.
//!
//! Writing the live bodies again as new rows would race with deletions, and fill the journal. So we use parts of fjall
//! and lsm-tree that their documentation hides, and `rows/merge/tests.rs` fails if an upgrade changes them.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use tracing::{debug, error, warn};

use crate::rows::{FullMerge, KeyspaceId, KeyspaceUsage, MergeError, RowStore};
use crate::space::{DiskBytes, FreeSpace};

/// The delay before each measurement of dead bytes, because deletions come in bursts, and a measurement walks the
/// memtables.
const DELAY: Duration = Duration::from_secs(3);
/// After a merge, sleep this multiple of its duration, unless the disk is full.
const PAUSE_FACTOR: u32 = 4;
/// Fewest new dead bytes that justify a routine merge on a large disk that has room.
const ROUTINE_BYTES_MIN: u64 = 32 << 20;
/// Fewest dead or unflushed bytes that ever justify a merge or a flush. Fewer dead bytes in a keyspace are not
/// reported.
const BYTES_MIN: u64 = 256 << 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Urgency {
    Routine,
    DiskFull,
    /// An operator has run `cluster free-space`.
    Requested,
}

impl Urgency {
    /// Whether a keyspace has enough dead bytes to merge at this urgency. `left_bytes` are those that the last merge
    /// could not reclaim, which do not count.
    fn calls_for_merge(self, usage: KeyspaceUsage, left_bytes: u64, disk: DiskBytes) -> bool {
        let new_bytes = usage.dead_bytes.saturating_sub(left_bytes);
        match self {
            Self::Routine => {
                new_bytes >= (disk.reserve / 8).clamp(BYTES_MIN, ROUTINE_BYTES_MIN)
                    && usage.dead_bytes > (usage.disk_bytes / 3).min(disk.usable())
            }
            Self::DiskFull => new_bytes >= BYTES_MIN && new_bytes > usage.disk_bytes / 100,
            // At an operator's request any deletion justifies a merge, because the estimate of dead bytes may be far
            // too low.
            Self::Requested => usage.disk_bytes >= BYTES_MIN && (usage.tombstones > 0 || usage.dead_bytes > 0),
        }
    }

    /// The share of dead bytes from which a blob file is rewritten. Reclaiming a byte then costs at most three written
    /// bytes in routine work, and nine in urgent work.
    const fn dead_share_min(self) -> f32 {
        match self {
            Self::Routine => 0.25,
            Self::DiskFull | Self::Requested => 0.1,
        }
    }
}

/// How the last merge of a keyspace has ended.
#[derive(Clone, Copy)]
struct MergeOutcome {
    urgency: Urgency,
    left_bytes: u64,
    free_bytes: u64,
    has_failed: bool,
}

impl MergeOutcome {
    /// The dead bytes that a repeated merge would again fail to reclaim.
    fn futile_bytes(self, urgency: Urgency, free_bytes: u64) -> u64 {
        let is_more_thorough = urgency.dead_share_min() < self.urgency.dead_share_min();
        if self.has_failed {
            // Never retries a failed merge: it leaves its files until the next start, so retries would fill the disk.
            u64::MAX
        } else if is_more_thorough || free_bytes / 3 > self.free_bytes / 2 {
            0
        } else {
            self.left_bytes
        }
    }
}

#[derive(Default)]
pub(crate) struct Reclaimer {
    /// Whether nothing has woken the reclaimer since it last began to measure dead bytes.
    is_idle: AtomicBool,
    is_stopping: Arc<AtomicBool>,
    is_requested: Mutex<bool>,
    signal: Condvar,
    dead_bytes: AtomicU64,
}

impl Reclaimer {
    /// Schedules a measurement of dead bytes. The call is cheap if one is scheduled already.
    pub(crate) fn wake(&self) {
        if self.is_idle.swap(false, Ordering::SeqCst) {
            let _guard = self.is_requested.lock();
            self.signal.notify_one();
        }
    }

    pub(crate) fn request(&self) {
        *self.is_requested.lock() = true;
        self.signal.notify_one();
    }

    pub(crate) fn stop(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        self.request();
    }

    /// The bytes of deleted rows on the disk, as last measured.
    pub(crate) fn dead_bytes(&self) -> u64 {
        self.dead_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn run(&self, rows: &RowStore, space: &FreeSpace, on_idle: fn()) {
        let (mut outcomes, mut paused_until) = (HashMap::new(), Instant::now());
        while let Some(urgency) = self.await_work(space) {
            let (usages, begun) = (self.measure(rows), Instant::now());
            if urgency == Urgency::Routine && begun < paused_until {
                self.wake();
            } else if self.reclaim(rows, space, urgency, usages, &mut outcomes) {
                paused_until = Instant::now() + begun.elapsed() * PAUSE_FACTOR;
                self.measure(rows);
                space.ask();
                on_idle();
                // Reclaims again, because the freed space may suffice for a merge that did not fit before.
                self.wake();
            }
        }
    }

    /// Waits until the reclaimer should measure dead bytes, and returns the urgency. Returns `None` when the store
    /// closes.
    fn await_work(&self, space: &FreeSpace) -> Option<Urgency> {
        let mut guard = self.is_requested.lock();
        let is_asleep = |is_requested: &mut bool| !*is_requested && self.is_idle.load(Ordering::SeqCst);
        self.signal.wait_while(&mut guard, is_asleep);
        self.signal
            .wait_while_for(&mut guard, |is_requested| !*is_requested, DELAY);
        self.is_idle.store(true, Ordering::SeqCst);
        let is_requested = std::mem::take(&mut *guard);
        drop(guard);
        if self.is_stopping.load(Ordering::SeqCst) {
            None
        } else if is_requested {
            Some(Urgency::Requested)
        } else if space.is_full() {
            Some(Urgency::DiskFull)
        } else {
            Some(Urgency::Routine)
        }
    }

    /// Measures the dead bytes of each keyspace. The keyspace with the most comes first, because its merge makes room
    /// for the remaining merges.
    pub(crate) fn measure(&self, rows: &RowStore) -> Vec<(KeyspaceId, KeyspaceUsage)> {
        let mut usages = Vec::from_iter(rows.merged_keyspaces().map(|id| (id, rows.usage(id))));
        usages.sort_by_key(|(_, usage)| std::cmp::Reverse(usage.dead_bytes));
        let dead_bytes = usages.iter().map(|(_, usage)| usage.dead_bytes);
        let dead_bytes = dead_bytes.filter(|bytes| *bytes >= BYTES_MIN).sum();
        self.dead_bytes.store(dead_bytes, Ordering::Relaxed);
        usages
    }

    /// Merges the keyspaces that have enough dead bytes, and flushes memtables if that frees space. Returns whether it
    /// has done either.
    fn reclaim(
        &self,
        rows: &RowStore,
        space: &FreeSpace,
        urgency: Urgency,
        usages: Vec<(KeyspaceId, KeyspaceUsage)>,
        outcomes: &mut HashMap<KeyspaceId, MergeOutcome>,
    ) -> bool {
        let free_bytes = || {
            // Measures the free space anew, which removes the ballast file if the disk is completely full.
            space.ask();
            // Counts only this store's share of the free space, because all stores on a metadata device may merge at
            // once.
            space.disk_bytes().map_or(u64::MAX, DiskBytes::free) / space.store_count
        };
        let disk = space.disk_bytes().unwrap_or(DiskBytes::new(0, u64::MAX));
        let merge = FullMerge {
            rows,
            free_bytes: &free_bytes,
            // Keeps each new blob file within half the reserve, so that even a full disk has room to rewrite it later.
            batch_bytes: disk.reserve / 2 / space.store_count,
            dead_share_min: urgency.dead_share_min(),
            is_stopping: Arc::clone(&self.is_stopping),
        };
        let mut has_merged = false;
        for (id, usage) in usages {
            let futile_bytes = outcomes.get_mut(&id).map_or(0, |last| {
                // Lowers the count of unreclaimable bytes, because fjall's own merges may have reclaimed them
                // meanwhile.
                last.left_bytes = last.left_bytes.min(usage.dead_bytes);
                last.futile_bytes(urgency, free_bytes())
            });
            if urgency.calls_for_merge(usage, futile_bytes, disk) {
                let merged = merge.merge_keyspace(id);
                self.log(id, &merged);
                let after = rows.usage(id);
                // After a successful merge only the exactly counted dead bytes are unreclaimable. Deletions that
                // arrived during the merge are still to be reclaimed.
                let left_bytes = if merged.is_ok() {
                    after.known_dead_bytes
                } else {
                    after.dead_bytes
                };
                let outcome = MergeOutcome {
                    urgency,
                    left_bytes,
                    free_bytes: free_bytes(),
                    has_failed: !matches!(merged, Ok(()) | Err(MergeError::NoRoom { .. })),
                };
                outcomes.insert(id, outcome);
                has_merged = true;
            }
        }
        // Flushes as well, because old journals also hold deleted rows, and unflushed rows count against the free
        // space.
        let is_flush_due = match urgency {
            Urgency::Routine => has_merged && rows.has_old_journals(),
            Urgency::DiskFull | Urgency::Requested => rows.has_old_journals() || rows.unflushed_bytes() >= BYTES_MIN,
        };
        is_flush_due && merge.flush_all().is_ok() || has_merged
    }

    fn log(&self, id: KeyspaceId, merged: &Result<(), MergeError>) {
        let keyspace = id.name();
        match merged {
            Ok(()) => debug!(keyspace, "reclaimed the space of deleted rows"),
            Err(_) if self.is_stopping.load(Ordering::SeqCst) => {}
            Err(MergeError::NoRoom { needed_bytes }) => warn!(
                keyspace,
                needed_bytes, "the disk has no room to reclaim deleted small objects: delete more, or enlarge it"
            ),
            Err(error) => error!(
                keyspace,
                %error, "the space of deleted small objects cannot be reclaimed: check the disk, and restart the node"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_merge_needs_enough_new_dead_bytes() {
        let due = |dead_mib: u64, left_mib: u64, free_mib: u64| {
            let disk = DiskBytes::new((10_000 - free_mib) << 20, 10_000 << 20);
            let usage = KeyspaceUsage {
                disk_bytes: 600 << 20,
                dead_bytes: dead_mib << 20,
                ..KeyspaceUsage::default()
            };
            [Urgency::Routine, Urgency::DiskFull, Urgency::Requested]
                .map(|it| it.calls_for_merge(usage, left_mib << 20, disk))
        };
        assert_eq!(due(201, 0, 9_000), [true; 3]);
        assert_eq!(due(100, 0, 600), [true; 3]);
        assert_eq!(due(200, 0, 9_000), [false, true, true]);
        assert_eq!(due(300, 300, 9_000), [false, false, true]);
        assert_eq!(due(0, 0, 9_000), [false; 3]);
    }
}
