//! The memory that all bodies in transit may take together.
//!
//! Each connection may carry a body, and each body needs some MiB: a chunk that fills up, one on
//! its way to the disks with its parity, ranges that are read ahead or rebuilt. Thousands of idle connections are
//! cheap. Thousands of bodies at once are not, and neither are thousands of clients that stop in the
//! middle of one.
//!
//! So a body reserves memory from its tenant's share before its first byte is read. If none is free,
//! it waits for its turn for some seconds, and is then refused as overloaded; nothing was read of it.
//! A body that holds a reservation is never refused memory. It continues with what it has, only without reading ahead.
//! Two kinds of body hold none, and so can be refused in transit: an upload that spills its chunks to disk, which
//! reserves memory only to send a complete one, and a download that reads single blocks.
//!
//! A download can do without a reservation. It then reads one block at a time, and holds memory only during each read.
//! The block waits for the client in the connection's buffer, so the number of requests bounds such downloads.
//!
//! Uploads and downloads have separate pools, so that slow readers do not stop writes. Small
//! bodies, which are stored in rows, need no reservation: the number of requests bounds them.

use std::sync::{Arc, OnceLock};

use crate::cluster::bodies::backoff::ChunkBackoff;
use crate::cluster::bodies::spill::SpillArea;
use crate::cluster::bodies::window::DiskPace;
use crate::cluster::fair_pool::FairPool;

/// The smallest memory pool for uploads or for downloads. A smaller one could not hold a large body's buffers.
const BYTES_MIN: u64 = 16 << 20;
/// Lets one tenant take three quarters of a memory pool, because many clusters have only one tenant.
const SHARE_FACTOR: usize = 3;
/// The most that all downloads together read ahead beyond their next range. It stays below a member's queue
/// of large messages (64 MiB), which drops what does not fit.
const FAR_AHEAD_BYTES_MAX: usize = 48 << 20;

/// Reads of single blocks get the memory for downloads divided by this number.
const BLOCKS_SHARE: usize = 8;

/// The most that one body reserves before it begins: a chunk, as much parity, and the buffers of its connection.
const LARGE_BODY_BYTES: usize = 10 << 20;

/// Memory for bodies in transit.
pub(in crate::cluster) struct BodyMemory {
    /// The memory pool for uploads.
    pub(in crate::cluster) incoming: FairPool,
    /// The disk space that uploads use while that pool is short. Only a node has it.
    pub(in crate::cluster) spill_area: OnceLock<Arc<SpillArea>>,
    /// The memory pool for downloads.
    pub(in crate::cluster) outgoing: FairPool,
    /// Limits how much of the downloads' memory pool is used to read more than one range ahead.
    pub(in crate::cluster) far_ahead: FairPool,
    /// The memory pool for reads of single blocks. Its holders wait only for disks, so slow clients cannot exhaust it.
    /// It is `None` if `outgoing` has the minimum size and can spare nothing.
    pub(super) blocks: Option<FairPool>,
    /// The disks' recent latency for reads. With `write_pace`, it decides how much memory a body tries to reserve.
    pub(super) read_pace: DiskPace,
    pub(super) write_pace: DiskPace,
    /// Limits the chunks in flight while a disk refuses some as overloaded.
    pub(super) backoff: ChunkBackoff,
}

impl BodyMemory {
    pub(in crate::cluster) fn is_short(&self) -> bool {
        self.incoming.is_short_of(LARGE_BODY_BYTES) || self.outgoing.is_short_of(LARGE_BODY_BYTES)
    }

    pub(in crate::cluster) fn backoff_count(&self) -> u64 {
        self.backoff.refusal_count()
    }

    /// Whether slow downloads should return their reservations, so that faster ones find memory.
    pub(super) fn should_reclaim_outgoing(&self) -> bool {
        self.blocks.is_some() && self.outgoing.is_short_of(LARGE_BODY_BYTES)
    }

    /// Splits `bytes_max` evenly between uploads and downloads.
    pub(in crate::cluster) fn new(bytes_max: u64) -> Self {
        let half = usize::try_from((bytes_max / 2).max(BYTES_MIN)).unwrap_or(usize::MAX);
        let blocks_bytes = Some(half / BLOCKS_SHARE).filter(|bytes| (half - bytes) as u64 >= BYTES_MIN);
        Self {
            incoming: FairPool::new(half, SHARE_FACTOR),
            spill_area: OnceLock::new(),
            outgoing: FairPool::new(half - blocks_bytes.unwrap_or(0), SHARE_FACTOR),
            blocks: blocks_bytes.map(|bytes| FairPool::new(bytes, SHARE_FACTOR)),
            read_pace: DiskPace::default(),
            write_pace: DiskPace::default(),
            backoff: ChunkBackoff::new(),
            far_ahead: FairPool::new((half / 4).min(FAR_AHEAD_BYTES_MAX), SHARE_FACTOR),
        }
    }
}
