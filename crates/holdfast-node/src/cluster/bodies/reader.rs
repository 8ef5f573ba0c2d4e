//! Streams a body. One get returns the body's manifest, from which all ranges are planned.
//!
//! Ranges on this node's disk, and data fragments of its machine's other workers, are read without the core. Any other
//! range is a request to the core, which picks a node that has it, or rebuilds it. So is one that such a disk fails to
//! give in time: the core then finds the same damage, takes other pieces, and repairs this one. While disks lag,
//! all that is not cached goes to the core, which can compare this disk with the others (rule Q2). A range that
//! the members cannot supply is requested once more, from the read-only disks as well (rule R6).
//!
//! While memory is short, a download that gets no reservation, or whose client is slow, reads single blocks and nothing
//! ahead. It reserves memory for whole ranges again once its client keeps up.
//!
//! **Invariants:** every byte has passed its checksum. Ranges are read ahead within the stream's window,
//! each in memory that was reserved for it.
//!
//! **Weak**: a download returns its memory only when its client asks for more. So clients that stop reading can hold
//! all of their tenant's memory until they are cut off, and its other downloads then read single blocks.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::content::{BodyForm, CHUNK_BYTES, ManifestPart};
use holdfast_core::types::erasure::BLOCK_BYTES;
use holdfast_core::wire::format::rows::decode_manifest;
use holdfast_core::wire::request::{Answer, ReadChunk, ReadFault, Request};
use holdfast_store::{CachedRead, RANGE_BYTES};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::cluster::ClusterClient;
use crate::cluster::bodies::last_resort::read_as_last_resort;
use crate::cluster::bodies::ranges::{ChunkRange, DownloadPlan, StripeState};
use crate::cluster::bodies::window::{ClientPace, DiskPace, KEEPS_UP, StreamWindow};
use crate::cluster::fair_pool::{PoolShare, Tenant};
use crate::cluster::requests::NO_REQUEST_ID;

/// How long to try to read a range of a chunk, in milliseconds.
const RANGE_DEADLINE_MS: u32 = 20_000;
/// A download's initial read-ahead, in bytes. It covers a chunk, so that the next chunk's node or disk starts before
/// the current chunk is done.
const AHEAD_BYTES: usize = CHUNK_BYTES as usize;
/// How many bytes a download reads from the page cache at a time. So few stay in the processor's cache from the read
/// over the checksum to the socket.
const CACHED_BYTES: u32 = 4 * BLOCK_BYTES;
/// How long a download waits for a local disk that completes no reads. The core waits as long for a node.
const DISK_WAIT: Duration = Duration::from_millis(400);
/// How long a download waits for one range from the local disk while that disk completes other reads.
const QUEUE_WAIT: Duration = Duration::from_secs(2);
/// The pauses before a range is asked for again after a refusal for overload. Together they stay far below the 60 s
/// for which botocore waits for the next bytes.
const RETRY_PAUSES_MS: [u64; 5] = [50, 200, 800, 2_000, 4_000];
/// How long a new download waits for memory before it reads single blocks. Those cost more CPU, and fast downloads
/// return their memory within this time.
const MEMORY_WAIT: Duration = Duration::from_millis(250);

/// The chunks on a node's own disk.
pub trait LocalChunks: Sync {
    /// The chunk's stripe and its unreachable fragments, or `None` if the layout stores the chunk as copies.
    fn stripe_state(&self, read: &ReadChunk) -> Option<StripeState>;

    /// Reads a range at once, if the page cache has it. An empty range only tests for its first byte.
    fn read_cached(&self, read: &ReadChunk) -> CachedRead;

    /// Begins to read a range from the disk. The channel closes if the read fails.
    fn read(&self, read: &ReadChunk) -> oneshot::Receiver<Bytes>;

    /// Begins to read a range from the disk of another worker of this machine. The channel closes if the read fails.
    /// Returns `None` if the core must read the range.
    fn read_from_neighbour(&self, _: &ReadChunk) -> Option<oneshot::Receiver<Bytes>> {
        None
    }
}

/// The running read of one range: from the page cache, the local disk, a neighbour until a deadline, or the core.
enum Reading {
    Cached(Bytes),
    Disk(oneshot::Receiver<Bytes>),
    Neighbour(oneshot::Receiver<Bytes>, Instant),
    Core(JoinHandle<Option<Answer>>),
}

/// A range that is read ahead of the one that is being sent to the client.
struct Ahead {
    read: ReadChunk,
    /// The running read, or `None` if the range is in the page cache and is best read just before it is sent.
    reading: Option<Reading>,
    memory: [Option<PoolShare>; 2],
    is_rebuilt: bool,
}

impl Ahead {
    const fn cached(read: ReadChunk) -> Self {
        Self {
            read,
            reading: None,
            memory: [None, None],
            is_rebuilt: false,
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

/// Bytes that keep a reservation until the connection has sent them, and with them all earlier bytes.
struct ChargedBytes {
    bytes: Bytes,
    _memory: [Option<PoolShare>; 2],
}

impl AsRef<[u8]> for ChargedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Reads a range of a body, in smaller ranges.
pub struct BodyReader {
    client: ClusterClient,
    tenant: Tenant,
    settings: BucketSettings,
    wanted: DownloadPlan,
    /// What `next` returns without reading: an inline body, the remainder of a long range, or an error.
    ready: Option<Result<Bytes, ReadFault>>,
    /// The ranges that are being read ahead. They precede those in `wanted`.
    ahead: VecDeque<Ahead>,
    window: StreamWindow,
    client_pace: ClientPace,
    /// Whether the local disk was slow, so that the remainder of the body is requested from the core.
    avoids_disk: bool,
    /// Bytes have been returned, so a failure can only cut the response off.
    has_begun: bool,
    /// Memory for the current range. Without it, the body is read in single blocks.
    memory: Option<PoolShare>,
    /// Whether the last read was of a single block.
    reads_blocks: bool,
    /// Additional memory while the current range is rebuilt from fragments.
    rebuild_memory: Option<PoolShare>,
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
        let mut reader = Self::of(client, settings, DownloadPlan::default());
        match form {
            BodyForm::Empty => {}
            BodyForm::Inline { .. } => {
                let within = |at: u64| usize::try_from(at).unwrap_or(usize::MAX).min(row.len());
                let (from, to) = (within(range.start), within(range.end));
                reader.ready = Some(Ok(row.slice(from.min(to)..to))).filter(|_| from < to);
            }
            BodyForm::Manifest { .. } => match decode_manifest(row) {
                Ok(manifest) => reader.wanted = DownloadPlan::new(&manifest.parts, range),
                Err(_) => reader.ready = Some(Err(ReadFault::Damaged)),
            },
        }
        reader
    }

    /// A reader of `range` of one part. No sibling need refer to the part.
    #[must_use]
    pub fn part(client: &ClusterClient, settings: BucketSettings, part: ManifestPart, range: Range<u64>) -> Self {
        Self::of(client, settings, DownloadPlan::new(&[part], range))
    }

    /// Charges the body's memory to this tenant's share.
    #[must_use]
    pub const fn charged_to(mut self, tenant: Tenant) -> Self {
        self.tenant = tenant;
        self
    }

    fn of(client: &ClusterClient, settings: BucketSettings, wanted: DownloadPlan) -> Self {
        Self {
            client: client.clone(),
            tenant: Tenant::default(),
            settings,
            wanted,
            ready: None,
            ahead: VecDeque::new(),
            window: StreamWindow::new(AHEAD_BYTES),
            client_pace: ClientPace::default(),
            avoids_disk: false,
            has_begun: false,
            memory: None,
            reads_blocks: false,
            rebuild_memory: None,
            on_loss: None,
        }
    }

    /// Calls `report` with the first range that no member has (rule D11).
    pub fn on_loss(&mut self, report: impl FnOnce(ReadChunk) + Send + Sync + 'static) {
        self.on_loss = Some(Box::new(report));
    }

    /// Whether the last bytes were read as a single block, because memory is short.
    #[must_use]
    pub const fn reads_blocks(&self) -> bool {
        self.reads_blocks
    }

    /// The body's next bytes, at most [`RANGE_BYTES`], or `None` at the end. Nothing follows after an error.
    pub async fn next(&mut self) -> Option<Result<Bytes, ReadFault>> {
        self.client_pace.note_taken();
        let mut result = match self.ready.take() {
            Some(ready) => ready,
            None => self.read_next().await?,
        };
        if let Ok(bytes) = &mut result
            && bytes.len() > RANGE_BYTES as usize
        {
            self.ready = Some(Ok(bytes.split_off(RANGE_BYTES as usize)));
        }
        if let (Ok(bytes), false) = (&result, self.is_read()) {
            self.client_pace.note_given(bytes.len() as u32);
        }
        Some(result)
    }

    /// Whether no range remains to be read.
    fn is_read(&self) -> bool {
        self.wanted.is_empty() && self.ahead.is_empty()
    }

    async fn read_next(&mut self) -> Option<Result<Bytes, ReadFault>> {
        self.rebuild_memory = None;
        let returned = self.adapt_memory().await;
        self.reads_blocks = self.memory.is_none();
        let result = if self.reads_blocks {
            Box::pin(self.read_block()).await?
        } else {
            self.read_range().await?
        };
        let Ok(bytes) = result else {
            self.wanted = DownloadPlan::default();
            self.ahead.clear();
            return Some(result);
        };
        let is_read = self.is_read();
        let memory = [
            returned.or_else(|| self.memory.take_if(|_| is_read)),
            self.rebuild_memory.take_if(|_| is_read),
        ];
        Some(Ok(match memory {
            [None, None] => bytes,
            memory => Bytes::from_owner(ChargedBytes { bytes, _memory: memory }),
        }))
    }

    /// Reads up to the end of the next block, in memory that is reserved only for this read.
    async fn read_block(&mut self) -> Option<Result<Bytes, ReadFault>> {
        let wanted = self.wanted.front()?;
        let cut = wanted.block_cut(self.stripe_state(wanted));
        let read = self.request(wanted, cut.length);
        let Some(_memory) = self.reserve_block(cut.memory_bytes as usize).await else {
            return Some(Err(ReadFault::Overloaded));
        };
        self.wanted.advance(cut.length);
        let (read, reading) = self.begin(read);
        // The block is copied, because it may be a slice of a larger buffer, which a slow client would keep alive.
        let result = self.finish_or_recover(&read, reading).await;
        Some(result.map(|bytes| Bytes::copy_from_slice(&bytes)))
    }

    /// Waits for the memory of one block. A download that has begun waits longer, because it can only be cut off.
    async fn reserve_block(&self, bytes: usize) -> Option<PoolShare> {
        let pool = self.client.inner.bodies.blocks.as_ref()?;
        let retries = if self.has_begun { RETRY_PAUSES_MS.len() } else { 0 };
        for _ in 0..=retries {
            if let Some(share) = pool.reserve(self.tenant, bytes).await {
                return Some(share);
            }
        }
        None
    }

    /// Reads the next range, and starts the reads of those that follow it.
    async fn read_range(&mut self) -> Option<Result<Bytes, ReadFault>> {
        let (read, reading) = match self.ahead.pop_front() {
            Some(mut ahead) => match ahead.reading.take() {
                Some(reading) => {
                    self.rebuild_memory = ahead.memory[0].take().filter(|_| ahead.is_rebuilt);
                    (ahead.read.clone(), reading)
                }
                None => self.begin(ahead.read.clone()),
            },
            None => {
                let read = self.take_due()?;
                self.begin(read)
            }
        };
        while !self.wanted.is_empty()
            && self.may_read_ahead()
            && let Some(ahead) = self.read_ahead()
        {
            self.wanted.advance(ahead.read.length);
            self.ahead.push_back(ahead);
        }
        Some(self.finish_or_recover(&read, reading).await)
    }

    /// Awaits a range, and turns to the read-only disks if the members cannot supply it.
    async fn finish_or_recover(&mut self, read: &ReadChunk, reading: Reading) -> Result<Bytes, ReadFault> {
        let result = self.finish_or_retry(read, reading).await;
        // Reports a lost chunk before trying the read-only disks, because the cluster has lost it even if they have it.
        if let Some(report) = self.on_loss.take_if(|_| matches!(result, Err(ReadFault::Lost))) {
            report(read.clone());
        }
        let result = match result {
            Err(fault @ (ReadFault::Unavailable { .. } | ReadFault::Lost | ReadFault::Damaged)) => {
                Box::pin(read_as_last_resort(&self.client, read)).await.ok_or(fault)
            }
            result => result,
        };
        match result {
            Ok(bytes) if bytes.len() == read.length as usize => Ok(bytes),
            Ok(_) => Err(ReadFault::Damaged),
            Err(fault) => Err(fault),
        }
    }

    /// Reserves memory for whole ranges when the download begins, or later once its client keeps up.
    ///
    /// While memory is short, a slow client loses its reservation, which is then the result. The caller must keep that
    /// until the connection has sent the bytes that it covers.
    async fn adapt_memory(&mut self) -> Option<PoolShare> {
        let pools = &self.client.inner.bodies;
        if self.memory.is_some() {
            if self.client_pace.is_slow() && pools.should_reclaim_outgoing() {
                self.discard_ahead();
                return self.memory.take();
            }
        } else if !self.has_begun {
            let reserving = pools.outgoing.reserve(self.tenant, self.range_memory_bytes()?);
            self.memory = match pools.blocks {
                Some(_) => timeout(MEMORY_WAIT, reserving).await.ok().flatten(),
                None => reserving.await,
            };
            if self.memory.is_none() {
                self.client_pace = ClientPace::UNPROVEN;
            }
        } else if self.client_pace.keeps_up() {
            self.memory = pools.outgoing.try_reserve(self.tenant, self.range_memory_bytes()?);
        }
        None
    }

    /// The memory for reading whole ranges, or `None` at the body's end.
    fn range_memory_bytes(&self) -> Option<usize> {
        let first = self.wanted.front()?;
        let wanted_bytes = self.wanted.next_bytes();
        let due = wanted_bytes.min(RANGE_BYTES as usize);
        let next = (wanted_bytes - due).min(RANGE_BYTES as usize);
        let rebuilt = first.small_cut(self.stripe_state(first)).memory_bytes as usize;
        Some(due.max(rebuilt) + next / 2)
    }

    /// Drops what was read ahead, and puts its ranges back into `wanted`.
    fn discard_ahead(&mut self) {
        while let Some(ahead) = self.ahead.pop_back() {
            let read = &ahead.read;
            self.wanted.put_back(ChunkRange {
                id: read.id,
                chunk_length: read.chunk_length.expect("`request` names the chunk's length"),
                range: read.from..read.from + read.length,
            });
        }
    }

    const fn request(&self, wanted: &ChunkRange, length: u32) -> ReadChunk {
        ReadChunk {
            settings: self.settings,
            id: wanted.id,
            from: wanted.range.start,
            length,
            chunk_length: Some(wanted.chunk_length),
        }
    }

    fn stripe_state(&self, wanted: &ChunkRange) -> Option<StripeState> {
        let local = self.client.inner.handler.local_chunks()?;
        local.stripe_state(&self.request(wanted, 0))
    }

    /// Plans the next read when nothing was read ahead. The read is a small one unless more memory is free.
    fn take_due(&mut self) -> Option<ReadChunk> {
        let wanted = self.wanted.front()?;
        let state = self.stripe_state(wanted);
        let (best, small) = (wanted.best_cut(state), wanted.small_cut(state));
        if best != small {
            let outgoing = &self.client.inner.bodies.outgoing;
            self.rebuild_memory = outgoing.try_reserve(self.tenant, best.memory_bytes as usize);
        }
        let cut = if self.rebuild_memory.is_some() { best } else { small };
        let read = self.request(wanted, cut.length);
        self.wanted.advance(cut.length);
        Some(read)
    }

    fn may_read_ahead(&self) -> bool {
        let bytes: u32 = self.ahead.iter().map(|ahead| ahead.read.length).sum();
        let window_bytes = self
            .window
            .bytes(self.pace(), self.client.inner.handler.farthest_round_trip());
        // Limits the number of ranges read ahead, as each costs a seek. A window that has grown allows twice as many.
        let count_max = window_bytes / RANGE_BYTES as usize * if window_bytes > AHEAD_BYTES { 2 } else { 1 };
        self.ahead.len() < count_max && (bytes as usize) < window_bytes
    }

    fn pace(&self) -> &DiskPace {
        &self.client.inner.bodies.read_pace
    }

    fn local_chunks(&self) -> Option<&dyn LocalChunks> {
        self.client.inner.handler.local_chunks().filter(|_| !self.avoids_disk)
    }

    /// Begins to read the range that is due, or takes its first bytes from the page cache.
    fn begin(&mut self, read: ReadChunk) -> (ReadChunk, Reading) {
        let Some(local) = self.local_chunks() else {
            return (read.clone(), Reading::Core(self.ask_core(read)));
        };
        if self.rebuild_memory.is_some() {
            return (read.clone(), Reading::Core(self.ask_core(read)));
        }
        // A cached read ends at a block boundary, so that no block is read twice.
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
            CachedRead::Miss if !self.pace().has_lagged() => (read.clone(), Reading::Disk(local.read(&read))),
            CachedRead::Miss | CachedRead::Unavailable => (read.clone(), self.ask_others(read)),
        }
    }

    /// Starts reading the next range ahead, unless it is cached. Returns `None` at the end, or if no memory is free.
    fn read_ahead(&self) -> Option<Ahead> {
        let wanted = self.wanted.front()?;
        let cut = wanted.best_cut(self.stripe_state(wanted));
        let (read, is_rebuilt) = (self.request(wanted, cut.length), cut.memory_bytes > cut.length);
        let local = self.local_chunks().filter(|_| !is_rebuilt);
        let probe = ReadChunk { length: 0, ..read };
        let disk = match local.map(|local| (local, local.read_cached(&probe))) {
            Some((_, CachedRead::Hit(_))) => return Some(Ahead::cached(read)),
            Some((local, CachedRead::Miss)) => (!self.pace().has_lagged()).then_some(local),
            Some((_, CachedRead::Unavailable)) | None => None,
        };
        let (memory, bytes) = (&self.client.inner.bodies, cut.memory_bytes as usize);
        let far_ahead = if self.ahead.iter().any(|ahead| ahead.reading.is_some()) {
            Some(memory.far_ahead.try_reserve(self.tenant, bytes)?)
        } else {
            None
        };
        let outgoing = memory.outgoing.try_reserve(self.tenant, bytes)?;
        let reading = match disk {
            Some(disk) => Reading::Disk(disk.read(&read)),
            None => self.ask_others(read.clone()),
        };
        Some(Ahead {
            read,
            reading: Some(reading),
            memory: [Some(outgoing), far_ahead],
            is_rebuilt,
        })
    }

    /// Awaits a range, and retries on overload unless it is the first: later, a client gets no 503 and must start over.
    async fn finish_or_retry(&mut self, read: &ReadChunk, mut reading: Reading) -> Result<Bytes, ReadFault> {
        let has_begun = std::mem::replace(&mut self.has_begun, true);
        let mut pauses_ms = RETRY_PAUSES_MS.into_iter();
        loop {
            match (self.finish(read, reading).await, pauses_ms.next()) {
                (Err(ReadFault::Overloaded), Some(ms)) if has_begun => sleep(Duration::from_millis(ms)).await,
                (result, _) => return result,
            }
            reading = Reading::Core(self.ask_core(read.clone()));
        }
    }

    async fn finish(&mut self, read: &ReadChunk, reading: Reading) -> Result<Bytes, ReadFault> {
        let begun = Instant::now();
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
                if let Some(bytes) = self.await_disk(bytes).await {
                    return Ok(bytes);
                }
                self.ask_core(read.clone())
            }
            Reading::Neighbour(bytes, deadline) => {
                match timeout_at(deadline, bytes).await {
                    Ok(Ok(bytes)) if bytes.len() == read.length as usize => {
                        self.note_wait(begun);
                        return Ok(bytes);
                    }
                    Ok(_) => {}
                    Err(_) => self.pace().note_lag(),
                }
                self.ask_core(read.clone())
            }
            Reading::Core(request) => request,
        };
        let answer = request.await;
        self.note_wait(begun);
        match answer {
            Ok(Some(Answer::ChunkRead(bytes))) => Ok(bytes),
            Ok(Some(Answer::ReadFailed(fault))) => Err(fault),
            Ok(_) => Err(ReadFault::Overloaded),
            Err(_) => Err(ReadFault::Damaged),
        }
    }

    fn note_wait(&mut self, begun: Instant) {
        let inner = &self.client.inner;
        let round_trip = inner.handler.farthest_round_trip();
        self.window
            .note_wait(&inner.bodies.read_pace, begun.elapsed(), round_trip);
    }

    /// Awaits a read of the local disk, or returns `None` if the core must read the range. A disk that is only busy
    /// gets more time, because the core would read it again.
    async fn await_disk(&mut self, mut bytes: oneshot::Receiver<Bytes>) -> Option<Bytes> {
        let begun = Instant::now();
        while !self.avoids_disk {
            if let Ok(result) = timeout(KEEPS_UP, &mut bytes).await {
                // A failed read does not set `avoids_disk`: a damaged or absent chunk says nothing about the next.
                return result.ok().inspect(|_| self.pace().note_own_read());
            }
            self.pace().note_lag();
            let is_working = self.pace().has_own_read_within(DISK_WAIT);
            self.avoids_disk = begun.elapsed() >= if is_working { QUEUE_WAIT } else { DISK_WAIT };
        }
        bytes.try_recv().ok()
    }

    /// Requests a range from the neighbour that has it while the disks keep up, and otherwise from the core.
    fn ask_others(&self, read: ReadChunk) -> Reading {
        let local = self.local_chunks().filter(|_| !self.pace().has_lagged());
        match local.and_then(|local| local.read_from_neighbour(&read)) {
            Some(bytes) => Reading::Neighbour(bytes, Instant::now() + KEEPS_UP),
            None => Reading::Core(self.ask_core(read)),
        }
    }

    /// Requests a range from the core in a spawned task, which runs while the client receives earlier bytes.
    fn ask_core(&self, read: ReadChunk) -> JoinHandle<Option<Answer>> {
        let (client, request) = (self.client.clone(), Request::ReadChunk(read));
        tokio::spawn(async move {
            let answer = client.handle(NO_REQUEST_ID, RANGE_DEADLINE_MS, request);
            client.inner.bodies.read_pace.measure(answer).await
        })
    }
}
