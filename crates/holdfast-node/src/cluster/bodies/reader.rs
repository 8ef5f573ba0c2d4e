//! Streams a body. One get returns the body's manifest, from which all ranges are planned.
//!
//! Ranges on this node's disk are read without the core. Every other range is a request to the
//! core, which picks a node that has it. So is a range that this disk fails to give in time: the core
//! then finds the same damage, takes another copy, and repairs this one.
//!
//! **Invariants:** every byte has passed its checksum. At most [`AHEAD_COUNT_MAX`] ranges are read ahead,
//! each in memory that was reserved for it.
//!
//! **Weak**: a few clients that stop reading can hold all of their tenant's memory for far read-ahead. Its
//! other downloads then read only one range ahead.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::content::{BodyForm, Manifest, ManifestPart};
use holdfast_core::types::ids::ChunkId;
use holdfast_core::wire::format::rows::decode_manifest;
use holdfast_core::wire::request::{Answer, ReadChunk, ReadFault, Request};
use holdfast_store::{CachedRead, RANGE_BYTES};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::cluster::ClusterClient;
use crate::cluster::fair_pool::{PoolShare, Tenant};
use crate::cluster::requests::NO_REQUEST_ID;

/// How long to try to read a range of a chunk, in milliseconds.
const RANGE_DEADLINE_MS: u32 = 20_000;
/// Ranges that are read from a disk or another node while the client takes an earlier one. Four cover a
/// chunk, so the next chunk's node or disk is at work before this one's is done.
const AHEAD_COUNT_MAX: usize = 4;
/// Bytes taken from the page cache at a time. They stay in the processor's cache from the read over
/// the checksum to the socket.
const CACHED_BYTES: u32 = 256 * 1024;
/// How long this disk may take for a range. The core waits as long before it asks another node.
const DISK_WAIT: Duration = Duration::from_millis(400);

/// The chunks on a node's own disk.
pub trait LocalChunks: Sync {
    /// Reads a range at once, if the page cache has it. An empty range only tests for its first byte.
    fn read_cached(&self, read: &ReadChunk) -> CachedRead;

    /// Begins to read a range from the disk. The channel closes if the read fails.
    fn read(&self, read: &ReadChunk) -> oneshot::Receiver<Bytes>;
}

/// A range of one chunk.
#[derive(Clone, Copy, Debug)]
struct Piece {
    id: ChunkId,
    from: u32,
    length: u32,
}

/// A read in progress.
enum Reading {
    Cached(Bytes),
    Disk(oneshot::Receiver<Bytes>),
    Core(JoinHandle<Option<Answer>>),
}

/// A piece after the one that the client takes.
struct Ahead {
    read: ReadChunk,
    /// `None`: the page cache has the piece, so it is best read just before it is sent.
    reading: Option<Reading>,
    memory: [Option<PoolShare>; 2],
}

impl Ahead {
    const fn cached(read: ReadChunk) -> Self {
        Self {
            read,
            reading: None,
            memory: [None, None],
        }
    }
}

/// A request to the core cannot be cancelled, so its memory stays reserved until it has ended.
impl Drop for Ahead {
    fn drop(&mut self) {
        if let (Some(Reading::Core(request)), Ok(runtime)) = (self.reading.take(), Handle::try_current()) {
            let memory = std::mem::take(&mut self.memory);
            runtime.spawn(async move { drop((request.await, memory)) });
        }
    }
}

/// Reads a range of a body, piece by piece.
pub struct BodyReader {
    client: ClusterClient,
    tenant: Tenant,
    settings: BucketSettings,
    pieces: VecDeque<Piece>,
    /// An inline body, which needs no disk, or an error.
    ready: Option<Result<Bytes, ReadFault>>,
    /// The pieces before those in `pieces`.
    ahead: VecDeque<Ahead>,
    /// This disk was slow, so the rest of the body does not wait for it.
    avoids_disk: bool,
    /// Memory for the range that is read. Reserved with the first one.
    memory: Option<PoolShare>,
    on_loss: Option<Box<dyn FnOnce(ReadChunk) + Send + Sync>>,
}

impl BodyReader {
    /// A reader of `range` of a body. `form` is that of the sibling, `row` the sibling's
    /// body row.
    #[must_use]
    pub fn new(
        client: &ClusterClient,
        settings: BucketSettings,
        form: BodyForm,
        row: &Bytes,
        range: Range<u64>,
    ) -> Self {
        let mut reader = Self::of(client, settings, VecDeque::new());
        match form {
            BodyForm::Empty => {}
            BodyForm::Inline { .. } => {
                let within = |at: u64| usize::try_from(at).unwrap_or(usize::MAX).min(row.len());
                let (from, to) = (within(range.start), within(range.end));
                reader.ready = Some(Ok(row.slice(from.min(to)..to))).filter(|_| from < to);
            }
            BodyForm::Manifest { .. } => match decode_manifest(row) {
                Ok(manifest) => reader.pieces = pieces(&manifest, range).collect(),
                Err(_) => reader.ready = Some(Err(ReadFault::Damaged)),
            },
        }
        reader
    }

    /// A reader of `range` of one part. No sibling need refer to the part.
    #[must_use]
    pub fn part(client: &ClusterClient, settings: BucketSettings, part: ManifestPart, range: Range<u64>) -> Self {
        let manifest = Manifest { parts: vec![part] };
        Self::of(client, settings, pieces(&manifest, range).collect())
    }

    /// Takes the body's memory from this tenant's share.
    #[must_use]
    pub const fn charged_to(mut self, tenant: Tenant) -> Self {
        self.tenant = tenant;
        self
    }

    fn of(client: &ClusterClient, settings: BucketSettings, pieces: VecDeque<Piece>) -> Self {
        Self {
            client: client.clone(),
            tenant: Tenant::default(),
            settings,
            pieces,
            ready: None,
            ahead: VecDeque::new(),
            avoids_disk: false,
            memory: None,
            on_loss: None,
        }
    }

    /// Calls `report` with the first range that no member has (rule D11).
    pub fn on_loss(&mut self, report: impl FnOnce(ReadChunk) + Send + Sync + 'static) {
        self.on_loss = Some(Box::new(report));
    }

    /// The next bytes. `None`: the end. Nothing follows after an error.
    pub async fn next(&mut self) -> Option<Result<Bytes, ReadFault>> {
        if let Some(ready) = self.ready.take() {
            return Some(ready);
        }
        if let Err(fault) = self.reservememory().await {
            self.pieces.clear();
            return Some(Err(fault));
        }
        let (read, reading) = match self.ahead.pop_front() {
            Some(mut ahead) => match ahead.reading.take() {
                Some(reading) => (ahead.read.clone(), reading),
                None => self.begin(ahead.read.clone()),
            },
            None => {
                let piece = self.pieces.pop_front()?;
                self.begin(self.request(piece))
            }
        };
        while self.ahead.len() < AHEAD_COUNT_MAX
            && let Some(ahead) = self.read_ahead()
        {
            self.pieces.pop_front();
            self.ahead.push_back(ahead);
        }
        let result = match self.finish(&read, reading).await {
            Ok(bytes) if bytes.len() == read.length as usize => Ok(bytes),
            Ok(_) => Err(ReadFault::Damaged),
            Err(fault) => Err(fault),
        };
        if result.is_err() {
            self.pieces.clear();
            self.ahead.clear();
        }
        if let Some(report) = self.on_loss.take_if(|_| matches!(result, Err(ReadFault::Lost))) {
            report(read);
        }
        Some(result)
    }

    /// Reserves memory before the first range. As long as nothing was sent, the download can still
    /// be refused with a reason.
    async fn reservememory(&mut self) -> Result<(), ReadFault> {
        let Some(first) = self.pieces.front().filter(|_| self.memory.is_none()) else {
            return Ok(());
        };
        let next = self.pieces.get(1).map_or(0, |next| next.length);
        let outgoing = &self.client.inner.bodies.outgoing;
        let memory = outgoing.reserve(self.tenant, (first.length + next / 2) as usize).await;
        self.memory = Some(memory.ok_or(ReadFault::Overloaded)?);
        Ok(())
    }

    const fn request(&self, Piece { id, from, length }: Piece) -> ReadChunk {
        ReadChunk {
            settings: self.settings,
            id,
            from,
            length,
        }
    }

    fn local_chunks(&self) -> Option<&dyn LocalChunks> {
        self.client.inner.handler.local_chunks().filter(|_| !self.avoids_disk)
    }

    /// Begins to read the piece that is due, or takes its first bytes from the page cache.
    fn begin(&mut self, read: ReadChunk) -> (ReadChunk, Reading) {
        let Some(local) = self.local_chunks() else {
            return (read.clone(), Reading::Core(self.ask_core(read)));
        };
        // The first bytes end at a block boundary, so that no block is read twice.
        let taken = read.length.min(CACHED_BYTES - read.from % CACHED_BYTES);
        let first = ReadChunk { length: taken, ..read };
        match local.read_cached(&first) {
            CachedRead::Hit(bytes) => {
                if taken < read.length {
                    let (from, length) = (read.from + taken, read.length - taken);
                    self.ahead.push_front(Ahead::cached(ReadChunk { from, length, ..read }));
                }
                (first, Reading::Cached(bytes))
            }
            CachedRead::Miss => (read.clone(), Reading::Disk(local.read(&read))),
            CachedRead::Unavailable => (read.clone(), Reading::Core(self.ask_core(read))),
        }
    }

    /// Begins to read the first of `pieces`, unless it is cached. `None`: there is none, or no memory for it.
    fn read_ahead(&self) -> Option<Ahead> {
        let read = self.request(*self.pieces.front()?);
        let probe = ReadChunk { length: 0, ..read };
        let disk = match self.local_chunks().map(|local| (local, local.read_cached(&probe))) {
            Some((_, CachedRead::Hit(_))) => return Some(Ahead::cached(read)),
            Some((local, CachedRead::Miss)) => Some(local),
            Some((_, CachedRead::Unavailable)) | None => None,
        };
        let (memory, bytes) = (&self.client.inner.bodies, read.length as usize);
        let far_ahead = if self.ahead.iter().any(|ahead| ahead.reading.is_some()) {
            Some(memory.far_ahead.try_reserve(self.tenant, bytes)?)
        } else {
            None
        };
        let outgoing = memory.outgoing.try_reserve(self.tenant, bytes)?;
        let reading = match disk {
            Some(disk) => Reading::Disk(disk.read(&read)),
            None => Reading::Core(self.ask_core(read.clone())),
        };
        Some(Ahead {
            read,
            reading: Some(reading),
            memory: [Some(outgoing), far_ahead],
        })
    }

    async fn finish(&mut self, read: &ReadChunk, reading: Reading) -> Result<Bytes, ReadFault> {
        let request = match reading {
            Reading::Cached(bytes) => {
                // A cache hit never awaits, so without a yield a fast client would starve other
                // requests on this thread.
                if (read.from + read.length).is_multiple_of(RANGE_BYTES) {
                    tokio::task::yield_now().await;
                }
                return Ok(bytes);
            }
            Reading::Disk(bytes) => {
                let wait = if self.avoids_disk { Duration::ZERO } else { DISK_WAIT };
                match tokio::time::timeout(wait, bytes).await {
                    Ok(Ok(bytes)) => return Ok(bytes),
                    // The chunk is damaged or absent, which says nothing about the next one.
                    Ok(Err(_)) => {}
                    Err(_) => self.avoids_disk = true,
                }
                self.ask_core(read.clone())
            }
            Reading::Core(request) => request,
        };
        match request.await {
            Ok(Some(Answer::ChunkRead(bytes))) => Ok(bytes),
            Ok(Some(Answer::ReadFailed(fault))) => Err(fault),
            Ok(_) => Err(ReadFault::Overloaded),
            Err(_) => Err(ReadFault::Damaged),
        }
    }

    /// The request is spawned, so that it continues while the client takes earlier bytes.
    fn ask_core(&self, read: ReadChunk) -> JoinHandle<Option<Answer>> {
        let (client, request) = (self.client.clone(), Request::ReadChunk(read));
        tokio::spawn(async move { client.handle(NO_REQUEST_ID, RANGE_DEADLINE_MS, request).await })
    }
}

/// Cuts a range of a body into pieces, each within one chunk.
fn pieces(manifest: &Manifest, range: Range<u64>) -> impl Iterator<Item = Piece> + use<> {
    let mut pieces = Vec::new();
    let mut part_start = 0u64;
    for part in &manifest.parts {
        let part_end = part_start + part.size;
        let mut at = range.start.max(part_start);
        let end = range.end.min(part_end);
        let chunk_bytes = u64::from(part.chunk_bytes.max(1));
        while at < end {
            let within = at - part_start;
            let (index, from) = (within / chunk_bytes, within % chunk_bytes);
            let length = (chunk_bytes - from).min(end - at).min(u64::from(RANGE_BYTES));
            pieces.push(Piece {
                id: ChunkId {
                    part: part.id,
                    index: index as u32,
                },
                from: from as u32,
                length: length as u32,
            });
            at += length;
        }
        part_start = part_end;
    }
    pieces.into_iter()
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::ids::PartId;

    use super::*;

    fn manifest(sizes: &[u64]) -> Manifest {
        let part = |(at, size): (usize, &u64)| ManifestPart {
            id: PartId(at as u128),
            number: at as u16 + 1,
            size: *size,
            chunk_bytes: 10,
            checksums: Vec::new(),
        };
        Manifest {
            parts: sizes.iter().enumerate().map(part).collect(),
        }
    }

    #[test]
    fn pieces_cover_exactly_the_range() {
        let manifest = manifest(&[25, 0, 7]);
        for from in 0..32 {
            for to in from..=32 {
                let total: u64 = pieces(&manifest, from..to).map(|piece| u64::from(piece.length)).sum();
                assert_eq!(total, to - from);
                assert!(pieces(&manifest, from..to).all(|piece| piece.from + piece.length <= 10));
            }
        }
        let last: Vec<Piece> = pieces(&manifest, 24..27).collect();
        assert_eq!(
            (last[0].id.part, last[0].id.index, last[0].from, last[0].length),
            (PartId(0), 2, 4, 1)
        );
        assert_eq!(
            (last[1].id.part, last[1].id.index, last[1].from, last[1].length),
            (PartId(2), 0, 0, 2)
        );
    }
}
