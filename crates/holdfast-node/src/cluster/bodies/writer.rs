//! Cuts an upload into chunks while it arrives, with a few chunks in flight. Memory does not grow
//! with the size of the object.
//!
//! A chunk fills up in reserved memory, or else on disk ([`super::spill`]): if the upload got no memory within a
//! second, or if its client is slow while the pool is crowded. A spilled upload holds no reservation, and takes one
//! only to send a complete chunk. So no upload holds memory while it waits for more, which could deadlock.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_core::config::MESSAGE_LIFE_MS;
use holdfast_core::trusted_time::TrustedTime;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::content::{CHUNK_BYTES, INLINE_BYTES_MAX, Manifest, ManifestPart, StoredBody};
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{ChunkId, ObjectKey, PartId};
use holdfast_core::types::reserved::TIME_SETTING;
use holdfast_core::wire::request::{Answer, Request, StateChange, WriteChunk, WriteError, WriteFault};
use holdfast_store::buffers::BodyBuffer;
use tokio::time::Instant;

use crate::clock::unix_ms;
use crate::cluster::ClusterClient;
use crate::cluster::bodies::spill::{SpillArea, SpilledChunk};
use crate::cluster::bodies::window::StreamWindow;
use crate::cluster::fair_pool::{PoolShare, Tenant, WAIT_MAX};
use crate::cluster::requests::NO_REQUEST_ID;
use crate::random::unique_id;

/// Chunks of one body in flight, until its window changes. Two keep the client and near disks busy at the same time.
const CHUNKS_IN_FLIGHT: usize = 2;
/// An imported or restored object may take this many times as long as one body, which makes eight days (rule D10).
const COPIED_PART_COMMIT_FACTOR: u64 = 8;
/// Uploads that take longer than this also check their deadline against the cluster's time. A faster upload is
/// committed before garbage collection could free its chunks, whatever the clocks say (rule G1).
const SLOW_BODY: Duration = Duration::from_millis(2 * MESSAGE_LIFE_MS);

/// Memory that an upload needs in addition to the chunk that fills up: pieces that are being hashed,
/// and what the connection has read ahead.
const OVERHEAD_BYTES: u64 = 2 << 20;

/// How long a new upload waits for memory before it spills. Spilling costs CPU, and fast uploads free memory soon.
const SPILL_AFTER: Duration = Duration::from_secs(1);
/// A client counts as slow once a chunk has been filling for `SLOW_AFTER`, at less than `SLOW_BYTES_PER_MS`.
const SLOW_AFTER: Duration = Duration::from_millis(500);
const SLOW_BYTES_PER_MS: u128 = 1_000;
/// How long a complete chunk on disk waits for memory. A crowd that began together completes its chunks together, so
/// the wait is long, but it is below the 60 s after which SDKs give up.
const SPILLED_WAIT_MAX: Duration = Duration::from_secs(45);

/// A chunk on its way to its homes.
type ChunkUpload = Pin<Box<dyn Future<Output = Result<(), WriteError>> + Send>>;

struct AbortOnDrop(tokio::task::AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Whether the cluster's time is past a deadline. Garbage collection uses that time; our clock may lag (rule J2).
async fn has_cluster_passed(client: &ClusterClient, deadline_ms: u64) -> bool {
    let setting = client.setting(TIME_SETTING).await.ok().flatten();
    TrustedTime::parse(setting.as_ref()).is_some_and(|time| time.reached_ms() > deadline_ms)
}

/// Cuts a body into chunks and sends them to their homes while the body arrives.
pub struct ChunkedWriter {
    client: ClusterClient,
    settings: BucketSettings,
    owner: ObjectKey,
    part: PartId,
    commit_deadline_ms: u64,
    begun: Instant,
    /// Whether a small body may stay in memory, to be stored in the object's row.
    may_inline: bool,
    /// The body's length as the client announced it, or `u64::MAX` if it is unknown.
    length: u64,
    chunk: BodyBuffer,
    /// The chunk while it consists of a single buffer, which then need not be copied.
    whole: Option<Bytes>,
    size: u64,
    next_index: u32,
    uploads: VecDeque<ChunkUpload>,
    window: StreamWindow,
    /// Memory for the chunk that fills up. Kept until the last chunk that was sent from it has
    /// arrived.
    memory: Option<Arc<PoolShare>>,
    tenant: Tenant,
    /// Where chunks may fill up without memory. `None` if that is not allowed, or has failed for this upload.
    spill_area: Option<Arc<SpillArea>>,
    /// The chunk that fills up on disk. While it exists, `chunk`, `whole` and `memory` are empty.
    spilled: Option<Box<SpilledChunk>>,
    /// When the present chunk began to fill.
    chunk_begun: Instant,
}

impl ChunkedWriter {
    /// A writer for the body of a plain object.
    #[must_use]
    pub fn object(client: &ClusterClient, settings: BucketSettings, owner: ObjectKey) -> Self {
        Self::new(client, settings, owner, true, client.inner.commit_within_ms)
    }

    /// A writer for a part of a multipart upload, which is always stored in chunks. Its deadline need not
    /// cover the upload's life, because an open upload names its parts when a sweep asks (rule D10).
    #[must_use]
    pub fn part(client: &ClusterClient, settings: BucketSettings, owner: ObjectKey) -> Self {
        Self::new(client, settings, owner, false, client.inner.commit_within_ms)
    }

    /// A writer for a part that an import, a restore or replication copies. No multipart upload refers to it, so only
    /// its deadline keeps garbage collection away until the last part has arrived.
    #[must_use]
    pub fn copied_part(client: &ClusterClient, settings: BucketSettings, owner: ObjectKey) -> Self {
        let commit_ms = client.inner.commit_within_ms.saturating_mul(COPIED_PART_COMMIT_FACTOR);
        Self::new(client, settings, owner, false, commit_ms)
    }

    fn new(
        client: &ClusterClient,
        settings: BucketSettings,
        owner: ObjectKey,
        may_inline: bool,
        commit_ms: u64,
    ) -> Self {
        let begun = Instant::now();
        Self {
            client: client.clone(),
            settings,
            owner,
            part: PartId(unique_id()),
            commit_deadline_ms: unix_ms() + commit_ms,
            begun,
            may_inline,
            length: u64::MAX,
            chunk: BodyBuffer::default(),
            whole: None,
            size: 0,
            next_index: 0,
            uploads: VecDeque::new(),
            window: StreamWindow::new(CHUNKS_IN_FLIGHT * CHUNK_BYTES as usize),
            memory: None,
            tenant: Tenant::default(),
            spill_area: None,
            spilled: None,
            chunk_begun: begun,
        }
    }

    /// Charges the body's memory to this tenant's share.
    #[must_use]
    pub const fn charged_to(mut self, tenant: Tenant) -> Self {
        self.tenant = tenant;
        self
    }

    /// Lets the body go on without reserved memory, if this server has a disk. The caller must hold only a few KiB of
    /// the body while [`Self::spill_if_slow`] returns true.
    pub fn allow_spilling(&mut self) {
        self.spill_area = self.client.inner.bodies.spill_area.get().cloned();
    }

    /// Whether the body can give up its memory without being aborted.
    #[must_use]
    pub const fn can_spill(&self) -> bool {
        self.spill_area.is_some()
    }

    /// Chooses the id of the part such that this node is a home of every chunk, if possible. Must
    /// be called before the first write. `length` is that of the whole body.
    pub fn prefer_local_part(&mut self, length: u64) {
        if self.size == 0 {
            let chunks = length.div_ceil(u64::from(CHUNK_BYTES)).try_into().unwrap_or(u32::MAX);
            self.part = self.client.inner.handler.new_part_id(self.settings.copies(), chunks);
        }
    }

    /// The id of the part, or `None` if the writer stores a plain object.
    #[must_use]
    pub fn upload_part(&self) -> Option<PartId> {
        (!self.may_inline).then_some(self.part)
    }

    /// Reserves memory for the body. Must be called before any of it is read. Fails when no memory
    /// was free for some seconds and the body cannot spill; nothing was begun then.
    pub async fn begin(&mut self, length: Option<u64>) -> Result<(), WriteError> {
        let length = length.unwrap_or(u64::MAX);
        if self.memory.is_some() || self.spilled.is_some() || self.may_inline && length <= INLINE_BYTES_MAX as u64 {
            return Ok(());
        }
        self.length = length;
        // While complete chunks queue for memory, the disks are the bottleneck, and more uploads would not help.
        let has_backlog = || self.client.inner.bodies.incoming.has_backlog(self.tenant);
        let area = self.spill_area.clone().filter(|_| !has_backlog());
        let wait_max = if area.is_some() { SPILL_AFTER } else { WAIT_MAX };
        if let Err(error) = self.reserve(self.filling_bytes(), wait_max).await {
            self.spilled = Some(SpilledChunk::new(area.ok_or(error)?));
        }
        self.chunk_begun = Instant::now();
        Ok(())
    }

    /// Moves the incomplete chunk to disk and returns its memory, if the client is slow and the pool is crowded.
    /// Returns whether the body is spilled.
    pub async fn spill_if_slow(&mut self) -> bool {
        if self.memory.is_some()
            && let Some(area) = &self.spill_area
            && self.is_slow(self.whole.as_ref().map_or(self.chunk.len(), Bytes::len))
            && self.client.inner.bodies.incoming.is_crowded()
        {
            let mut spilled = SpilledChunk::new(area.clone());
            let held = self.take_chunk();
            if Box::pin(spilled.append(held.clone())).await.is_ok() {
                (self.spilled, self.memory) = (Some(spilled), None);
            } else {
                (self.whole, self.spill_area) = (Some(held), None);
            }
        }
        self.spilled.is_some()
    }

    /// A function that reports whether another body waits for memory, of this tenant or of one that holds no more than
    /// it. Where bodies spill, waits are short, so those of the last seconds count, too.
    pub fn is_memory_wanted(&self) -> impl Fn() -> bool + Send + use<> {
        let (incoming, tenant) = (self.client.inner.bodies.incoming.clone(), self.tenant);
        let can_spill = self.can_spill();
        move || incoming.is_wanted_from(tenant) || can_spill && incoming.was_wanted_from(tenant)
    }

    /// Appends bytes to the body. Waits when the disks are slower than the client.
    ///
    /// Fails when a chunk could not be stored. The body is lost then, and nothing refers to the chunks that were
    /// stored.
    pub async fn write(&mut self, mut bytes: Bytes) -> Result<(), WriteError> {
        if bytes.is_empty() {
            return Ok(());
        }
        self.size += bytes.len() as u64;
        if self.spilled.is_some() {
            Box::pin(self.write_spilled(&mut bytes)).await?;
        } else if self.size == bytes.len() as u64 && bytes.len() <= CHUNK_BYTES as usize {
            self.whole = Some(bytes);
            return Ok(());
        }
        if let Some(first) = self.whole.take() {
            self.chunk = self.next_buffer();
            self.chunk.extend_from_slice(&first);
        }
        while !bytes.is_empty() {
            if self.chunk.is_empty() {
                self.chunk = self.next_buffer();
            }
            let free = CHUNK_BYTES as usize - self.chunk.len();
            let taken = bytes.split_to(free.min(bytes.len()));
            self.chunk.extend_from_slice(&taken);
            if self.chunk.len() == CHUNK_BYTES as usize {
                let chunk = std::mem::take(&mut self.chunk).into_bytes();
                self.send_chunk(chunk, true).await?;
            }
        }
        Ok(())
    }

    /// Waits until all chunks are synced on a quorum of their homes, and returns the stored body. Fails as
    /// [`ChunkedWriter::write`] does.
    pub async fn finish(mut self) -> Result<StoredBody, WriteError> {
        let spilled_bytes = self.spilled.as_ref().map_or(0, |spilled| spilled.len());
        let is_spilled = spilled_bytes > 0;
        if is_spilled {
            Box::pin(self.read_back(self.with_parity(spilled_bytes as u32), SPILLED_WAIT_MAX)).await?;
        }
        let rest = self.take_chunk();
        if self.next_index == 0 && self.may_inline && rest.len() <= INLINE_BYTES_MAX {
            return Ok(StoredBody::Inline(rest));
        }
        if !rest.is_empty() {
            self.send_chunk(rest, !is_spilled).await?;
        }
        self.wait_for_chunks().await?;
        // A part fails here after its deadline, as garbage collection may have removed its chunks. Homes check the
        // deadline only of whole objects.
        let is_late = !self.may_inline && unix_ms() > self.commit_deadline_ms;
        if is_late
            || self.begun.elapsed() > SLOW_BODY && has_cluster_passed(&self.client, self.commit_deadline_ms).await
        {
            return Err(unchanged(WriteFault::CommitDeadlinePassed));
        }
        let part = ManifestPart {
            id: self.part,
            number: 1,
            size: self.size,
            chunk_bytes: CHUNK_BYTES,
            checksums: Vec::new(),
        };
        let manifest = Manifest { parts: vec![part] };
        Ok(StoredBody::Chunked {
            manifest,
            commit_deadline_ms: self.commit_deadline_ms,
        })
    }

    /// Appends to the chunk on disk, and sends it when it is complete. Leaves the rest in `bytes` if the body returns
    /// to memory, because its client is fast or the disk has failed.
    async fn write_spilled(&mut self, bytes: &mut Bytes) -> Result<(), WriteError> {
        while let Some(spilled) = self.spilled.as_mut().filter(|_| !bytes.is_empty()) {
            let length = bytes.len().min(CHUNK_BYTES as usize - spilled.len());
            if spilled.append(bytes.slice(..length)).await.is_err() {
                self.spill_area = None;
                return self.read_back(self.filling_bytes(), WAIT_MAX).await;
            }
            *bytes = bytes.slice(length..);
            if spilled.len() < CHUNK_BYTES as usize {
                continue;
            }
            let next_area = self.spill_area.clone().filter(|_| self.is_slow(CHUNK_BYTES as usize));
            let needed = match next_area {
                Some(_) => self.with_parity(CHUNK_BYTES),
                None => self.filling_bytes(),
            };
            self.read_back(needed, SPILLED_WAIT_MAX).await?;
            let chunk = self.take_chunk();
            self.send_chunk(chunk, next_area.is_none()).await?;
            if let Some(area) = next_area {
                (self.spilled, self.memory) = (Some(SpilledChunk::new(area)), None);
            }
        }
        Ok(())
    }

    /// Reserves `bytes` of memory, and moves the chunk from the disk into it.
    async fn read_back(&mut self, bytes: usize, wait_max: Duration) -> Result<(), WriteError> {
        self.reserve(bytes, wait_max).await?;
        if let Some(spilled) = self.spilled.take() {
            // The last chunk of a body of unknown length has less memory than a whole buffer takes.
            let buffer = self.buffer_of(self.expected_bytes().min(bytes));
            // The client is asked to retry, because nothing that was stored is damaged.
            let read = spilled.read_into(buffer).await;
            self.chunk = read.map_err(|_| unchanged(WriteFault::Overloaded))?;
        }
        Ok(())
    }

    async fn reserve(&mut self, bytes: usize, wait_max: Duration) -> Result<(), WriteError> {
        let incoming = &self.client.inner.bodies.incoming;
        let memory = incoming.reserve_within(self.tenant, bytes, wait_max).await;
        self.memory = Some(Arc::new(memory.ok_or(unchanged(WriteFault::Overloaded))?));
        Ok(())
    }

    /// Takes the part of the present chunk that is in memory.
    fn take_chunk(&mut self) -> Bytes {
        let whole = self.whole.take();
        whole.unwrap_or_else(|| std::mem::take(&mut self.chunk).into_bytes())
    }

    /// Whether the client is slow, given that the present chunk has so many bytes.
    fn is_slow(&self, chunk_bytes: usize) -> bool {
        let elapsed = self.chunk_begun.elapsed();
        elapsed > SLOW_AFTER && (chunk_bytes as u128) < elapsed.as_millis() * SLOW_BYTES_PER_MS
    }

    /// The memory that the body needs while its chunks fill up in memory.
    fn filling_bytes(&self) -> usize {
        self.with_parity(self.length.min(u64::from(CHUNK_BYTES)) as u32) + self.length.min(OVERHEAD_BYTES) as usize
    }

    /// The memory that a chunk and its parity take on the way to their homes.
    fn with_parity(&self, chunk_length: u32) -> usize {
        let parity_bytes = |code: Code| chunk_length.div_ceil(code.k().into()) * u32::from(code.m());
        let code = self.client.inner.handler.target_code(self.settings.copies());
        (chunk_length + code.map_or(0, parity_bytes)) as usize
    }

    /// The length that the present chunk will have.
    fn expected_bytes(&self) -> usize {
        let full = u64::from(CHUNK_BYTES);
        self.length.saturating_sub(u64::from(self.next_index) * full).min(full) as usize
    }

    fn next_buffer(&self) -> BodyBuffer {
        self.buffer_of(self.expected_bytes())
    }

    fn buffer_of(&self, bytes: usize) -> BodyBuffer {
        BodyBuffer::new(bytes, holdfast_store::body_offset(&self.owner, bytes))
    }

    /// Waits for all chunks in flight.
    async fn wait_for_chunks(&mut self) -> Result<(), WriteError> {
        while let Some(upload) = self.uploads.pop_front() {
            upload.await?;
        }
        Ok(())
    }

    /// Sends a chunk. `keeps_memory` is false if the body's reservation is only for this chunk.
    async fn send_chunk(&mut self, body: Bytes, keeps_memory: bool) -> Result<(), WriteError> {
        let pace = &self.client.inner.bodies.write_pace;
        let round_trip = self.client.inner.handler.farthest_round_trip();
        let (count_max, begun) = (
            self.window.bytes(pace, round_trip) / CHUNK_BYTES as usize,
            Instant::now(),
        );
        while self.uploads.len() >= count_max
            && let Some(oldest) = self.uploads.pop_front()
        {
            oldest.await?;
        }
        self.window.note_wait(pace, begun.elapsed(), round_trip);
        let write = WriteChunk {
            settings: self.settings,
            owner: self.owner.clone(),
            id: ChunkId {
                part: self.part,
                index: self.next_index,
            },
            commit_deadline_ms: self.commit_deadline_ms,
            body,
        };
        self.next_index += 1;
        // If the length was not known before, the memory is reserved now.
        self.begin(None).await?;
        let own = self.memory.clone();
        // With memory for two chunks, the next one fills up while this one is sent.
        let (incoming, bytes) = (
            &self.client.inner.bodies.incoming,
            self.with_parity(write.body.len() as u32),
        );
        let mut more = keeps_memory.then(|| incoming.try_reserve(self.tenant, bytes)).flatten();
        // If memory is short, the upload waits for one chunk in flight at a time, and not for all of them.
        while more.is_none()
            && keeps_memory
            && self.uploads.len() >= CHUNKS_IN_FLIGHT
            && let Some(oldest) = self.uploads.pop_front()
        {
            oldest.await?;
            more = incoming.try_reserve(self.tenant, bytes);
        }
        let is_alone = keeps_memory && more.is_none();
        let (client, awaited) = (self.client.clone(), Arc::new(()));
        let waiter = Arc::downgrade(&awaited);
        // The chunk is written in a spawned task, which runs while the client's next bytes are awaited.
        let task = tokio::spawn(async move {
            // The chunk may be sent even if the client goes away, so its memory stays reserved.
            let _memory = (own, more);
            let attempt = |deadline_ms| client.handle(NO_REQUEST_ID, deadline_ms, Request::WriteChunk(write.clone()));
            let bodies = &client.inner.bodies;
            let answer = bodies.backoff.write(|| waiter.strong_count() == 0, attempt);
            match bodies.write_pace.measure(answer).await {
                Some(Answer::ChunkWritten) => Ok(()),
                Some(Answer::WriteFailed(error)) => Err(error),
                _ => Err(unchanged(WriteFault::Overloaded)),
            }
        });
        // On a slow link, an abandoned upload is aborted, or the client's retry would queue behind it (rule Z1).
        let abort = (!round_trip.is_zero()).then(|| AbortOnDrop(task.abort_handle()));
        self.uploads.push_back(Box::pin(async move {
            let _held = (abort, awaited);
            task.await.unwrap_or(Err(unchanged(WriteFault::Damaged)))
        }));
        if is_alone {
            self.wait_for_chunks().await?;
        }
        self.chunk_begun = Instant::now();
        Ok(())
    }
}

const fn unchanged(fault: WriteFault) -> WriteError {
    WriteError {
        state: StateChange::Unchanged,
        fault,
    }
}
