//! Pools of buffers for large bodies in transit.
//!
//! Each MiB of a put or get passes through one buffer on each node that handles it. If these buffers
//! were freed and allocated anew, they would move about in the allocator's memory, and the kernel would
//! reclaim their pages and clear them again: 6 % of a large put's CPU. A pool hands out the buffer that
//! was freed last. Its pages are still mapped and in the processor's cache, and its bytes are
//! initialised, so a read or a cipher can fill it without zeroing it first.
//!
//! A worker takes its buffers from [`SharedBuffers`] first, so that other workers can read them without a copy.
//!
//! **Invariants:** a body shows only bytes that were filled since its buffer left the pool. Each pool
//! keeps a bounded number of buffers, and releases them when the node becomes idle.

use std::ops::{Deref, Range};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use holdfast_core::types::content::CHUNK_BYTES;
use parking_lot::Mutex;

use crate::shared_buffers::{OwnBuffer, SLACK_BYTES, SharedBuffers};

/// The alignment that direct I/O requires of addresses, offsets and lengths.
pub const ALIGNMENT_BYTES: usize = 4096;
/// Smallest buffer that is pooled. The allocator handles shorter ones well.
const POOLED_BYTES_MIN: usize = 128 << 10;

/// The buffer pools for pieces from the page cache, for ranges, and for whole chunks. With a single size, a small piece
/// would occupy the memory of a chunk. The counts are the most buffers that a node used at once under the measured
/// loads.
static POOLS: [Pool; 3] = [
    Pool::new(256 << 10, 16),
    Pool::new(1 << 20, 16),
    Pool::new(CHUNK_BYTES as usize, 8),
];

static SHARED: Mutex<Weak<SharedBuffers>> = Mutex::new(Weak::new());

/// Makes this process prefer the shared buffers in `buffers` to its own pools, for as long as they exist.
pub fn prefer_shared_buffers(buffers: &Arc<SharedBuffers>) {
    *SHARED.lock() = Arc::downgrade(buffers);
}

/// A buffer that collects the bytes of a body. Like a vector, it grows beyond its initial capacity if needed.
#[derive(Default)]
pub struct BodyBuffer {
    /// The buffer's memory, whose length counts the initialised bytes. Bytes outside `filled` are left from earlier
    /// bodies.
    memory: Vec<u8>,
    /// A buffer in shared memory. If present, it holds the bytes in place of `memory`.
    shared: Option<OwnBuffer>,
    filled: Range<usize>,
    pool: Option<&'static Pool>,
}

impl BodyBuffer {
    /// An empty buffer with a capacity of `bytes`. A large body begins at `page_offset` within a page of memory, so
    /// that the store need not copy it ([`crate::body_offset`]).
    #[must_use]
    pub fn new(bytes: usize, page_offset: usize) -> Self {
        let fits = |pool: &&Pool| (POOLED_BYTES_MIN..=pool.buffer_bytes - ALIGNMENT_BYTES).contains(&bytes);
        let Some(pool) = POOLS.iter().find(fits) else {
            return Self::unpooled(bytes);
        };
        let buffers = SHARED.lock().upgrade();
        let shared = buffers.and_then(|buffers| buffers.take(pool.buffer_bytes));
        shared.map_or_else(|| pool.take(), Self::in_shared).aligned(page_offset)
    }

    fn in_shared(shared: OwnBuffer) -> Self {
        let mut buffer = Self::default();
        buffer.shared = Some(shared);
        buffer
    }

    fn initialised(&self) -> &[u8] {
        self.shared.as_ref().map_or(&self.memory, OwnBuffer::bytes)
    }

    /// An empty buffer from the allocator instead of a pool, for a long-lived body.
    #[must_use]
    pub fn unpooled(bytes: usize) -> Self {
        Self {
            memory: Vec::with_capacity(bytes),
            shared: None,
            filled: 0..0,
            pool: None,
        }
    }

    /// An empty buffer of any size that begins at a page boundary, for a direct read.
    pub(crate) fn page_aligned(bytes: usize) -> Self {
        Self::new(bytes + ALIGNMENT_BYTES, 0).aligned(0)
    }

    fn aligned(mut self, page_offset: usize) -> Self {
        let start = page_offset.wrapping_sub(self.initialised().as_ptr().addr()) % ALIGNMENT_BYTES;
        self.filled = start..start;
        self.spare(0);
        self
    }

    /// How many more bytes fit without moving the buffer.
    #[must_use]
    pub fn room(&self) -> usize {
        self.memory.capacity().max(self.initialised().len()) - self.filled.end
    }

    pub fn extend_from_slice(&mut self, bytes: &[u8]) {
        self.leave_shared_unless_fits(bytes.len());
        let (over_old, rest) = bytes.split_at(bytes.len().min(self.initialised().len() - self.filled.end));
        self.spare(over_old.len()).copy_from_slice(over_old);
        self.memory.extend_from_slice(rest);
        self.filled.end += bytes.len();
    }

    fn leave_shared_unless_fits(&mut self, bytes: usize) {
        if let Some(shared) = self
            .shared
            .take_if(|shared| self.filled.end + bytes > shared.bytes().len())
        {
            self.memory = shared.bytes()[..self.filled.end].to_vec();
        }
    }

    /// The next `bytes` unfilled bytes of the buffer, with arbitrary contents. Fill them, and then call
    /// [`Self::advance`].
    pub fn spare(&mut self, bytes: usize) -> &mut [u8] {
        self.leave_shared_unless_fits(bytes);
        let end = self.filled.end + bytes;
        if let Some(shared) = &mut self.shared {
            return &mut shared.bytes_mut()[self.filled.end..end];
        }
        if self.memory.len() < end {
            self.memory.resize(end, 0);
        }
        &mut self.memory[self.filled.end..end]
    }

    /// Extends the body by `bytes` bytes of [`Self::spare`], which the caller has filled.
    pub fn advance(&mut self, bytes: usize) {
        self.filled.end += bytes;
        assert!(
            self.filled.end <= self.initialised().len(),
            "only spare bytes can be added"
        );
    }

    pub const fn clear(&mut self) {
        self.filled.end = self.filled.start;
    }

    /// Turns the body into shared bytes. Its memory is reused once the last reference is dropped.
    #[must_use]
    pub fn into_bytes(mut self) -> Bytes {
        if self.pool.is_none() && self.shared.is_none() {
            self.memory.truncate(self.filled.end);
            let mut bytes = Bytes::from(std::mem::take(&mut self.memory));
            bytes::Buf::advance(&mut bytes, self.filled.start);
            bytes
        } else if self.len() < POOLED_BYTES_MIN {
            // Copies a short body, so that a few bytes do not keep a large buffer out of its pool.
            Bytes::copy_from_slice(&self)
        } else {
            Bytes::from_owner(self)
        }
    }
}

impl Deref for BodyBuffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.initialised()[self.filled.clone()]
    }
}

impl AsRef<[u8]> for BodyBuffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Drop for BodyBuffer {
    fn drop(&mut self) {
        if let Some(pool) = self.pool.filter(|pool| pool.buffer_bytes == self.memory.capacity()) {
            let mut kept = pool.kept.lock();
            if kept.len() < pool.kept_count_max {
                kept.push(std::mem::take(&mut self.memory));
            }
        }
    }
}

/// Frees the unused buffers of all pools.
pub fn release() {
    for pool in &POOLS {
        let released = std::mem::take(&mut *pool.kept.lock());
        drop(released);
    }
}

struct Pool {
    buffer_bytes: usize,
    kept_count_max: usize,
    kept: Mutex<Vec<Vec<u8>>>,
}

impl Pool {
    const fn new(body_bytes: usize, kept_count_max: usize) -> Self {
        Self {
            buffer_bytes: body_bytes + SLACK_BYTES,
            kept_count_max,
            kept: Mutex::new(Vec::new()),
        }
    }

    fn take(&'static self) -> BodyBuffer {
        let warm = self.kept.lock().pop();
        BodyBuffer {
            memory: warm.unwrap_or_else(|| Vec::with_capacity(self.buffer_bytes)),
            shared: None,
            filled: 0..0,
            pool: Some(self),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_returns_with_its_last_slice_and_shows_nothing_of_its_earlier_body() {
        static POOL: Pool = Pool::new(POOLED_BYTES_MIN, 2);
        let mut buffer = POOL.take();
        buffer.spare(POOLED_BYTES_MIN).fill(7);
        buffer.advance(POOLED_BYTES_MIN);
        let memory = buffer.as_ptr();
        let slice = buffer.into_bytes().slice(1..3);
        assert_eq!((slice.as_ref(), POOL.kept.lock().len()), (&[7, 7][..], 0));
        drop(slice);
        let mut again = POOL.take();
        assert_eq!((again.as_ptr(), again.len()), (memory, 0));
        again.extend_from_slice(b"few");
        let few = again.into_bytes();
        assert_eq!((few.as_ref(), POOL.kept.lock().len()), (&b"few"[..], 1));

        let mut longer = POOL.take();
        let body = vec![8; POOLED_BYTES_MIN + 5];
        longer.extend_from_slice(&body);
        assert!(longer.into_bytes() == body);
        drop([POOL.take(), POOL.take(), POOL.take()]);
        assert_eq!(POOL.kept.lock().len(), 2);
    }

    #[test]
    fn a_body_that_outgrows_its_shared_buffer_keeps_its_bytes() {
        let buffers = Arc::new(SharedBuffers::create().expect("memory"));
        let mut buffer = BodyBuffer::in_shared(buffers.take(1).expect("a buffer")).aligned(611);
        let body = Vec::from_iter((0..=buffer.room()).map(|at| (at % 251) as u8));
        buffer.extend_from_slice(&body[..body.len() - 1]);
        assert!(buffer.shared.is_some() && buffer.as_ptr().addr() % 4096 == 611);
        buffer.extend_from_slice(&body[body.len() - 1..]);
        assert!(buffer.into_bytes() == body);
    }

    #[test]
    fn a_large_body_begins_at_its_offset_in_a_page() {
        let body = vec![7; CHUNK_BYTES as usize];
        for offset in [0, 611, 4095] {
            let mut buffer = BodyBuffer::new(body.len(), offset);
            buffer.extend_from_slice(&body);
            let bytes = buffer.into_bytes();
            assert!(bytes == body && bytes.as_ptr().addr() % 4096 == offset, "{offset}");
        }
        for bytes in [4096, 1 << 20, 8 << 20] {
            assert_eq!(BodyBuffer::page_aligned(bytes).spare(bytes).as_ptr().addr() % 4096, 0);
        }
    }

    #[test]
    fn a_buffer_comes_from_the_smallest_pool_that_fits_or_from_the_allocator() {
        for bytes in [256 << 10, 1 << 20, 4 << 20] {
            assert_eq!(BodyBuffer::new(bytes, 0).memory.capacity(), bytes + SLACK_BYTES);
        }
        for bytes in [0, POOLED_BYTES_MIN - 1, 5 << 20] {
            assert_eq!(BodyBuffer::new(bytes, 0).room(), bytes);
        }
    }
}
