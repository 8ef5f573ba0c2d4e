//! The thread that decides when the space of deleted rows is reclaimed. fjall itself merges only after new writes,
//! which a full disk refuses.
//!
//! Writes wake the thread, and so does a full disk. It runs no timer otherwise.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use tracing::{debug, error, warn};

use crate::rows::{FullMerge, KeyspaceId, KeyspaceUsage, MergeError, RowStore};
use crate::space::{DiskBytes, FreeSpace};

/// Deletions come in bursts, and a measurement walks the memtables, so we wait this long before each one.
const DELAY: Duration = Duration::from_secs(3);
/// After a merge, sleep this multiple of its duration, unless the disk is full.
const PAUSE_FACTOR: u32 = 4;
/// While a large disk has room, fewer dead bytes are not worth a merge.
const ROUTINE_BYTES_MIN: u64 = 32 << 20;
/// Fewer bytes are never worth a merge or a flush, and are not reported.
const BYTES_MIN: u64 = 256 << 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Urgency {
    Routine,
    DiskFull,
    /// An operator has run `cluster free-space`.
    Requested,
}

impl Urgency {
    /// `left_bytes` are the dead bytes that the last merge could not reclaim. They do not justify another one.
    fn calls_for_merge(self, usage: KeyspaceUsage, left_bytes: u64, disk: DiskBytes) -> bool {
        let new_bytes = usage.dead_bytes.saturating_sub(left_bytes);
        match self {
            Self::Routine => {
                new_bytes >= (disk.reserve() / 8).clamp(BYTES_MIN, ROUTINE_BYTES_MIN)
                    && usage.dead_bytes > (usage.disk_bytes / 3).min(disk.usable())
            }
            Self::DiskFull => new_bytes >= BYTES_MIN && new_bytes > usage.disk_bytes / 100,
            // The estimate may be far too low, so any deletion counts.
            Self::Requested => usage.disk_bytes >= BYTES_MIN && (usage.tombstones > 0 || usage.dead_bytes > 0),
        }
    }

    /// Reclaiming a byte then costs at most three written bytes, or nine.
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
    /// The dead bytes that another merge would leave, too.
    fn futile_bytes(self, urgency: Urgency, free_bytes: u64) -> u64 {
        let is_more_thorough = urgency.dead_share_min() < self.urgency.dead_share_min();
        if self.has_failed {
            // A failed merge leaves its files until the next start, so retries would fill the disk.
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
    /// Nothing has happened since the last measurement began.
    is_idle: AtomicBool,
    is_stopping: Arc<AtomicBool>,
    is_requested: Mutex<bool>,
    signal: Condvar,
    dead_bytes: AtomicU64,
}

impl Reclaimer {
    /// Schedules a measurement. It is cheap if one is scheduled already.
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

    /// As last measured.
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
                // The new room may suffice for a merge that did not fit.
                self.wake();
            }
        }
    }

    /// `None`: the store closes.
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

    /// Returns the keyspace with most dead bytes first, because its merge makes room for the others.
    pub(crate) fn measure(&self, rows: &RowStore) -> Vec<(KeyspaceId, KeyspaceUsage)> {
        let mut usages = Vec::from_iter(rows.merged_keyspaces().map(|id| (id, rows.usage(id))));
        usages.sort_by_key(|(_, usage)| std::cmp::Reverse(usage.dead_bytes));
        let dead_bytes = usages.iter().map(|(_, usage)| usage.dead_bytes);
        let dead_bytes = dead_bytes.filter(|bytes| *bytes >= BYTES_MIN).sum();
        self.dead_bytes.store(dead_bytes, Ordering::Relaxed);
        usages
    }

    /// Returns whether it has done anything.
    fn reclaim(
        &self,
        rows: &RowStore,
        space: &FreeSpace,
        urgency: Urgency,
        usages: Vec<(KeyspaceId, KeyspaceUsage)>,
        outcomes: &mut HashMap<KeyspaceId, MergeOutcome>,
    ) -> bool {
        let free_bytes = || {
            // This removes the ballast if the disk is completely full.
            space.ask();
            // All stores on a metadata device may merge at once.
            space.disk_bytes().map_or(u64::MAX, DiskBytes::free) / space.store_count
        };
        let disk = space.disk_bytes().unwrap_or(DiskBytes {
            used: 0,
            total: u64::MAX,
        });
        let merge = FullMerge {
            rows,
            free_bytes: &free_bytes,
            // Even a full disk then has room to rewrite the resulting file.
            batch_bytes: disk.reserve() / 2 / space.store_count,
            dead_share_min: urgency.dead_share_min(),
            is_stopping: Arc::clone(&self.is_stopping),
        };
        let mut has_merged = false;
        for (id, usage) in usages {
            let futile_bytes = outcomes.get_mut(&id).map_or(0, |last| {
                // fjall's own merges may have reclaimed the rest meanwhile.
                last.left_bytes = last.left_bytes.min(usage.dead_bytes);
                last.futile_bytes(urgency, free_bytes())
            });
            if urgency.calls_for_merge(usage, futile_bytes, disk) {
                let merged = merge.merge_keyspace(id);
                self.log(id, &merged);
                let after = rows.usage(id);
                // The bytes of deletions that arrived during the merge are still to be reclaimed.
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
        // Old journals hold deleted rows, too, and unflushed rows count against the free space.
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
            let disk = DiskBytes {
                used: (10_000 - free_mib) << 20,
                total: 10_000 << 20,
            };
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
