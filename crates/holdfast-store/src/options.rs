//! Options of the engine.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use holdfast_core::types::storage::Space;

use crate::disk::Disk;
use crate::disk_queue::DiskQueue;
use crate::watchdog::Watchdog;

/// A predicate on a row's space, key and value.
pub(crate) type RowTest = fn(Space, &[u8], &[u8]) -> bool;

/// The device on which a store should keep its rows (rule K7).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MetadataPlace {
    /// The rows lie on the data disk, with the segments.
    WithData,
    /// The rows lie on a metadata device, below this directory. It must exist, and its path must be absolute and one
    /// line of UTF-8.
    Device(PathBuf),
}

/// The operator's consent to open a store whose metadata are missing, or of another age than its segments.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MetadataRepair {
    /// If the segments are older than the rows, a member with peers sets its rows aside and refills them (rule T7).
    Refill,
    /// The member keeps the rows on its metadata device, even if the segments on its data disk are older.
    KeepRows,
}

#[derive(Clone, Default, Debug)]
pub struct MetadataOptions {
    /// Where the rows should lie; opening the store moves them there. With `None`, a store whose rows are on a metadata
    /// device is refused.
    pub place: Option<MetadataPlace>,
    /// The member's name, which is the prefix of its directory on the metadata device.
    pub member: String,
    /// How many other stores share the metadata device.
    pub neighbour_count: u64,
    pub repair: Option<MetadataRepair>,
}

/// The settings of the storage engine. The defaults suit a node with some GiB of memory.
#[derive(Clone, Debug)]
pub struct Options {
    /// Bytes of the disk that new data must leave free, because deletes, compaction and repair need
    /// room before they free any. `None`: [`default_reserve_bytes`](holdfast_core::types::storage::default_reserve_bytes),
    /// which a metadata device always has.
    pub reserve_bytes: Option<u64>,
    /// Whether to keep a ballast file of up to 32 MiB, whose removal makes room for deletions when the disk is full.
    pub ballast: bool,
    /// Size at which a segment is sealed. 256 MiB mean few files on a full disk, and a short scan
    /// after a crash, which reads at most one of them.
    pub segment_bytes_max: u64,
    /// Whether the file system can punch holes. If not, the store frees space by rewriting segments.
    pub has_holes: bool,
    /// Whether the disk of the segments may spin down (rule K8). It needs a metadata device and an `operation_time_max`.
    pub may_sleep: bool,
    /// Memory for caches: half for rows that are read often, half for fjall's blocks. The page cache is behind both.
    pub cache_bytes: u64,
    /// Most files of rows and small bodies that stay open; at least 10. A read of any other file must open it first,
    /// which may wait for the disk.
    pub table_files_max: usize,
    /// Size at which the largest keyspaces (rows and bodies) flush their newest writes from memory
    /// to disk.
    pub memtable_bytes_max: u64,
    /// Bytes of chunk writes that may wait for the disk, in each class. Further ones fail with `Overloaded`. The
    /// bodies are in memory already, so this only matters when writes pile up.
    pub chunk_queue_bytes_max: usize,
    /// Reads that may wait for a thread of a read pool. Further ones fail with `Overloaded`.
    pub read_queue_count_max: usize,
    /// The most threads of a read pool, and so the most reads that it has under way. Threads start
    /// on demand, so only a slow disk needs them all.
    pub read_threads: usize,
    /// Time without writes, and without clients that wait for the disk, after which memtables are flushed and their memory is released.
    pub idle_flush_after: Duration,
    /// Called on the engine's own threads when the engine becomes idle, for allocators that keep
    /// memory for each thread.
    pub on_idle: fn(),
    /// Whether releases without versions would misread a row. The store raises its format before the first such row.
    pub needs_versions_format: RowTest,
    /// Reports writes as synced without syncing the journal and the segments. A power cut then
    /// loses acknowledged writes; a killed process still loses none. Only for comparisons with
    /// stores that do the same.
    pub unsafe_no_sync: bool,
    /// The store fails when a disk operation has taken this long, and it probes an idle disk (rule K3). `None`: it waits
    /// for its disk for ever.
    pub operation_time_max: Option<Duration>,
    /// Whether the store keeps running when reads keep failing. If false, such reads stop a store that has an
    /// `operation_time_max`.
    pub tolerates_failed_reads: bool,
    /// Whether every unclean stop counts as a power cut (rule K3). A disk that was remounted has lost its unsynced
    /// writes, although the kernel is the same.
    pub distrusts_page_cache: bool,
    /// Whether other members replicate this store's data. If so, an open that finds damage gives up what it cannot
    /// trust, for them to refill (rule R3). Without peers it refuses, or serves what it can (rule R4).
    pub has_peers: bool,
    pub metadata: MetadataOptions,
    /// Omits one sync, to show that the power-cut test notices it.
    #[cfg(feature = "planted")]
    pub skip_sync: Option<crate::disk::WhichSync>,
    /// A test's observer, which is notified of every new file and every sync.
    #[cfg(feature = "planted")]
    pub observer: Option<crate::disk::SharedObserver>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            reserve_bytes: None,
            ballast: false,
            segment_bytes_max: 256 << 20,
            has_holes: true,
            may_sleep: false,
            cache_bytes: 8 << 20,
            table_files_max: 300,
            memtable_bytes_max: 16 << 20,
            chunk_queue_bytes_max: 256 << 20,
            read_queue_count_max: 4096,
            read_threads: 128,
            idle_flush_after: Duration::from_secs(5),
            on_idle: || {},
            needs_versions_format: |_, _, _| false,
            unsafe_no_sync: false,
            operation_time_max: None,
            tolerates_failed_reads: false,
            distrusts_page_cache: false,
            has_peers: false,
            metadata: MetadataOptions::default(),
            #[cfg(feature = "planted")]
            skip_sync: None,
            #[cfg(feature = "planted")]
            observer: None,
        }
    }
}

impl Options {
    /// Creates the handle for file access, with the syncs and I/O queues that these options ask for.
    pub(crate) fn disk(&self) -> Disk {
        // A disk gets half of its timeout to spin up, which is 30 s under rule K3.
        let spin_up_time = self.operation_time_max.filter(|_| self.may_sleep).map(|time| time / 2);
        let queue = DiskQueue::new(spin_up_time);
        Disk {
            row_queue: match self.metadata.place {
                Some(MetadataPlace::Device(_)) => DiskQueue::new(None),
                _ => queue.clone(),
            },
            queue,
            unsafe_no_sync: self.unsafe_no_sync,
            watchdog: Watchdog::default(),
            probe: Arc::default(),
            metadata_probe: Arc::default(),
            have_segments_changed: Arc::default(),
            #[cfg(feature = "planted")]
            skip_sync: self.skip_sync,
            #[cfg(feature = "planted")]
            observer: self.observer.clone(),
        }
    }
}
