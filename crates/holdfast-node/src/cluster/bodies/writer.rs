//! Cuts an upload into chunks while it arrives, with a few chunks in flight. Memory does not grow
//! with the size of the object.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_core::config::MESSAGE_LIFE_MS;
use holdfast_core::trusted_time::{TIME_SETTING, TrustedTime};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::content::{CHUNK_BYTES, INLINE_BYTES_MAX, Manifest, ManifestPart, StoredBody};
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{ChunkId, ObjectKey, PartId};
use holdfast_core::wire::request::{Answer, Request, StateChange, WriteChunk, WriteError, WriteFault};
use holdfast_store::buffers::BodyBuffer;
use tokio::time::Instant;

use crate::clock::unix_ms;
use crate::cluster::ClusterClient;
use crate::cluster::bodies::window::StreamWindow;
use crate::cluster::fair_pool::{PoolShare, Tenant};
use crate::cluster::requests::NO_REQUEST_ID;
use crate::random::unique_id;

/// Chunks of one body in flight, until its window changes. Two keep the client and near disks busy at the same time.
const CHUNKS_IN_FLIGHT: usize = 2;
/// How long a chunk may take to be synced on a quorum, in milliseconds.
const CHUNK_DEADLINE_MS: u32 = 60_000;
/// An imported or restored object may take this many times as long as one body, which makes eight days (rule D10).
const COPIED_PART_COMMIT_FACTOR: u64 = 8;
/// Uploads that take longer than this also check their deadline against the cluster's time. A faster upload is
/// committed before garbage collection could free its chunks, whatever the clocks say (rule G1).
const SLOW_BODY: Duration = Duration::from_millis(2 * MESSAGE_LIFE_MS);

/// Memory that an upload needs in addition to the chunk that fills up: pieces that are being hashed,
/// and what the connection has read ahead.
const OVERHEAD_BYTES: u64 = 2 << 20;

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
    /// The body while it consists of a single received buffer, which then need not be copied.
    whole: Option<Bytes>,
    size: u64,
    next_index: u32,
    uploads: VecDeque<ChunkUpload>,
    window: StreamWindow,
    /// Memory for the chunk that fills up. Kept until the last chunk that was sent from it has
    /// arrived.
    memory: Option<Arc<PoolShare>>,
    tenant: Tenant,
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
        Self {
            client: client.clone(),
            settings,
            owner,
            part: PartId(unique_id()),
            commit_deadline_ms: unix_ms() + commit_ms,
            begun: Instant::now(),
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
        }
    }

    /// Charges the body's memory to this tenant's share.
    #[must_use]
    pub const fn charged_to(mut self, tenant: Tenant) -> Self {
        self.tenant = tenant;
        self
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
    /// was free for some seconds; nothing was begun then.
    pub async fn begin(&mut self, length: Option<u64>) -> Result<(), WriteError> {
        let length = length.unwrap_or(u64::MAX);
        if self.memory.is_some() || self.may_inline && length <= INLINE_BYTES_MAX as u64 {
            return Ok(());
        }
        self.length = length;
        let bytes = self.with_parity(length.min(u64::from(CHUNK_BYTES)) as u32) + length.min(OVERHEAD_BYTES) as usize;
        let incoming = &self.client.inner.bodies.incoming;
        let memory = incoming.reserve(self.tenant, bytes).await;
        self.memory = Some(Arc::new(memory.ok_or(unchanged(WriteFault::Overloaded))?));
        Ok(())
    }

    /// A function that reports whether another body waits for memory, of this tenant or of one that holds no more than
    /// it.
    pub fn is_memory_wanted(&self) -> impl Fn() -> bool + Send + use<> {
        let (incoming, tenant) = (self.client.inner.bodies.incoming.clone(), self.tenant);
        move || incoming.is_wanted_from(tenant)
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
        if self.size == bytes.len() as u64 && bytes.len() <= CHUNK_BYTES as usize {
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
                self.send_chunk(chunk).await?;
            }
        }
        Ok(())
    }

    /// Waits until all chunks are synced on a quorum of their homes, and returns the stored body. Fails as
    /// [`ChunkedWriter::write`] does.
    pub async fn finish(mut self) -> Result<StoredBody, WriteError> {
        let rest = match self.whole.take() {
            Some(whole) => whole,
            None => std::mem::take(&mut self.chunk).into_bytes(),
        };
        if self.next_index == 0 && self.may_inline && rest.len() <= INLINE_BYTES_MAX {
            return Ok(StoredBody::Inline(rest));
        }
        if !rest.is_empty() {
            self.send_chunk(rest).await?;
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

    /// The memory that a chunk and its parity take on the way to their homes.
    fn with_parity(&self, chunk_length: u32) -> usize {
        let parity_bytes = |code: Code| chunk_length.div_ceil(code.k().into()) * u32::from(code.m());
        let code = self.client.inner.handler.target_code(self.settings.copies());
        (chunk_length + code.map_or(0, parity_bytes)) as usize
    }

    fn next_buffer(&self) -> BodyBuffer {
        let full = u64::from(CHUNK_BYTES);
        let expected = self.length.saturating_sub(u64::from(self.next_index) * full).min(full);
        BodyBuffer::new(
            expected as usize,
            holdfast_store::body_offset(&self.owner, expected as usize),
        )
    }

    /// Waits for all chunks in flight.
    async fn wait_for_chunks(&mut self) -> Result<(), WriteError> {
        while let Some(upload) = self.uploads.pop_front() {
            upload.await?;
        }
        Ok(())
    }

    async fn send_chunk(&mut self, body: Bytes) -> Result<(), WriteError> {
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
        let mut more = incoming.try_reserve(self.tenant, bytes);
        // If memory is short, the upload waits for one chunk in flight at a time, and not for all of them.
        while more.is_none()
            && self.uploads.len() >= CHUNKS_IN_FLIGHT
            && let Some(oldest) = self.uploads.pop_front()
        {
            oldest.await?;
            more = incoming.try_reserve(self.tenant, bytes);
        }
        let is_alone = more.is_none();
        let client = self.client.clone();
        // The chunk is written in a spawned task, which runs while the client's next bytes are awaited.
        let task = tokio::spawn(async move {
            // The chunk may be sent even if the client goes away, so its memory stays reserved.
            let _memory = (own, more);
            let answer = client.handle(NO_REQUEST_ID, CHUNK_DEADLINE_MS, Request::WriteChunk(write));
            match client.inner.bodies.write_pace.measure(answer).await {
                Some(Answer::ChunkWritten) => Ok(()),
                Some(Answer::WriteFailed(error)) => Err(error),
                _ => Err(unchanged(WriteFault::Overloaded)),
            }
        });
        // On a slow link, an abandoned upload is aborted, or the client's retry would queue behind it (rule Z1).
        let abort = (!round_trip.is_zero()).then(|| AbortOnDrop(task.abort_handle()));
        self.uploads.push_back(Box::pin(async move {
            let _abort = abort;
            task.await.unwrap_or(Err(unchanged(WriteFault::Damaged)))
        }));
        if is_alone {
            self.wait_for_chunks().await?;
        }
        Ok(())
    }
}

const fn unchanged(fault: WriteFault) -> WriteError {
    WriteError {
        state: StateChange::Unchanged,
        fault,
    }
}
