//! Shared buffers: memory in which a process lends payloads to other processes of its machine (decision 56).
//!
//! A memory file holds a page of reference counts and then the buffers. The lender keeps its large bodies in these
//! buffers. To lend a part of one, it raises the buffer's count and notifies one borrower, which reads the payload in
//! place and then lowers the count.
//!
//! **Invariant**: only the holder of a reference drops it, so a payload never changes while it is read. No timeout and
//! no lost connection frees a buffer.
//!
//! **Weak**: a buffer stays in use if its borrower dies, or never gets the notification. The lender then needs a new
//! file.

use std::io;
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use holdfast_core::types::content::CHUNK_BYTES;
use memmap2::MmapRaw;
use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, ftruncate, memfd_create};

const PAGE_BYTES: usize = 4096;
/// Room in each buffer for rounding a range to whole checksum blocks and to pages.
pub(crate) const SLACK_BYTES: usize = 80 << 10;
/// The size of every shared buffer. The memory file is sparse, so a buffer costs only the pages that have been written.
const BUFFER_BYTES: usize = CHUNK_BYTES as usize + SLACK_BYTES;
const BUFFER_COUNT: usize = 64;
/// The capacity and the buffer numbers of each size class. A small body touches only the first pages of its buffer, so the
/// classes bound the resident memory.
const SIZE_CLASSES: [(usize, Range<usize>); 3] = [
    ((256 << 10) + SLACK_BYTES, 0..32),
    ((1 << 20) + SLACK_BYTES, 32..56),
    (BUFFER_BYTES, 56..BUFFER_COUNT),
];
const FILE_BYTES: usize = PAGE_BYTES + BUFFER_COUNT * BUFFER_BYTES;

/// The shared buffers of one lending process, as mapped by that process or by a borrower.
#[derive(Debug)]
pub struct SharedBuffers {
    file: OwnedFd,
    memory: MmapRaw,
}

impl SharedBuffers {
    /// Creates and maps a memory file of free shared buffers.
    pub fn create() -> io::Result<Self> {
        let file = memfd_create("holdfast-slots", MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING)?;
        ftruncate(&file, FILE_BYTES as u64)?;
        fcntl_add_seals(&file, SealFlags::SHRINK)?;
        Self::map(file)
    }

    /// Maps the memory file with a lender's shared buffers into this process.
    pub fn map(file: OwnedFd) -> io::Result<Self> {
        let memory = MmapRaw::map_raw(&file)?;
        if memory.len() != FILE_BYTES {
            return Err(io::Error::other("the shared memory has an unknown size"));
        }
        Ok(Self { file, memory })
    }

    /// The descriptor of the memory file, which a borrower passes to [`Self::map`].
    #[must_use]
    pub fn file(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }

    /// The reference count of the buffer that contains this range of the file. `None` if the range is out of bounds
    /// or spans two buffers.
    fn references(&self, start: usize, bytes: usize) -> Option<&AtomicU32> {
        let offset = start.checked_sub(PAGE_BYTES)?;
        let index = offset / BUFFER_BYTES;
        let is_inside = index < BUFFER_COUNT && bytes <= BUFFER_BYTES - offset % BUFFER_BYTES;
        // SAFETY: the count lies aligned in the first page of the mapping, and all processes access it only as this atomic.
        is_inside.then(|| unsafe { AtomicU32::from_ptr(self.memory.as_mut_ptr().add(index * size_of::<u32>()).cast()) })
    }

    /// Allocates a buffer of at least `bytes_min` bytes, without zeroing it. `None` if its size class has no free buffer.
    pub(crate) fn take(self: &Arc<Self>, bytes_min: usize) -> Option<OwnBuffer> {
        let (bytes, indexes) = SIZE_CLASSES.into_iter().find(|(bytes, _)| bytes_min <= *bytes)?;
        let claim = |count: &AtomicU32| {
            count
                .compare_exchange(0, 1, Ordering::Acquire, Ordering::Relaxed)
                .is_ok()
        };
        let mut starts = indexes.map(|index| PAGE_BYTES + index * BUFFER_BYTES);
        let start = starts.find(|start| self.references(*start, bytes).is_some_and(claim))?;
        let buffers = Arc::clone(self);
        Some(OwnBuffer(Reference { buffers, start, bytes }))
    }

    /// Lends a payload to another process, and returns its offset in the memory file. A payload outside the shared
    /// buffers is first copied into one, at `page_offset` within a page. Returns `None` if it is too long, or no buffer
    /// is free.
    #[must_use]
    pub fn lend(self: &Arc<Self>, payload: &Bytes, page_offset: usize) -> Option<u32> {
        self.lend_in_place(payload).or_else(|| {
            let from = page_offset % PAGE_BYTES;
            let mut buffer = self.take(from + payload.len())?;
            let copy = &mut buffer.bytes_mut()[from..from + payload.len()];
            copy.copy_from_slice(payload);
            self.lend_in_place(copy)
        })
    }

    /// Increments the reference count of the buffer that holds `payload`, and returns the payload's offset in the file.
    /// The caller must not write to the payload afterwards, because another process reads it.
    fn lend_in_place(&self, payload: &[u8]) -> Option<u32> {
        // Empty payloads are refused, because an empty `Bytes` may point into a buffer that has been freed.
        let address = std::ptr::from_ref(payload.first()?).addr();
        let start = u32::try_from(address.checked_sub(self.memory.as_ptr().addr())?).ok()?;
        self.references(start as usize, payload.len())?
            .fetch_add(1, Ordering::Release);
        Some(start)
    }

    /// Borrows the payload at an offset that the lender has sent, or returns `None` if no such loan exists. Call this
    /// once for each loan, which ends when the last reference to the bytes is dropped.
    #[must_use]
    pub fn borrow(self: &Arc<Self>, start: u32, bytes: usize) -> Option<Bytes> {
        let (buffers, start) = (Arc::clone(self), start as usize);
        let is_taken = self.references(start, bytes)?.load(Ordering::Acquire) > 0;
        is_taken.then(|| Bytes::from_owner(Reference { buffers, start, bytes }))
    }
}

/// A byte range within a buffer. Dropping it decrements the buffer's reference count.
struct Reference {
    buffers: Arc<SharedBuffers>,
    start: usize,
    bytes: usize,
}

impl AsRef<[u8]> for Reference {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: the range lies within a buffer of a file that cannot shrink. The lender writes to a buffer only before
        // it lends it, and cannot take it again until this reference is dropped.
        unsafe { std::slice::from_raw_parts(self.buffers.memory.as_ptr().add(self.start), self.bytes) }
    }
}

impl Drop for Reference {
    fn drop(&mut self) {
        if let Some(count) = self.buffers.references(self.start, self.bytes) {
            count.fetch_sub(1, Ordering::Release);
        }
    }
}

/// A shared buffer that this process has allocated, and may write to.
pub(crate) struct OwnBuffer(Reference);

impl OwnBuffer {
    pub(crate) fn bytes(&self) -> &[u8] {
        self.0.as_ref()
    }

    pub(crate) fn bytes_mut(&mut self) -> &mut [u8] {
        let Reference { buffers, start, bytes } = &self.0;
        // SAFETY: this is the only reference to the buffer. Lending requires moving `self` into a `Bytes`, after which
        // this method cannot be called.
        unsafe { std::slice::from_raw_parts_mut(buffers.memory.as_mut_ptr().add(*start), *bytes) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHUNK: usize = CHUNK_BYTES as usize;

    fn lender_and_borrower() -> (Arc<SharedBuffers>, Arc<SharedBuffers>) {
        let lender = SharedBuffers::create().expect("memory");
        let file = lender.file().try_clone_to_owned().expect("a descriptor");
        (Arc::new(lender), Arc::new(SharedBuffers::map(file).expect("mapped")))
    }

    #[test]
    fn a_payload_stays_until_its_last_reference_is_dropped() {
        let (lender, borrower) = lender_and_borrower();
        let lend = |byte| lender.lend(&vec![byte; CHUNK].into(), 4095);
        let mut loans =
            Vec::from_iter((0..).map_while(|number| Some((borrower.borrow(lend(number)?, CHUNK)?, number))));
        let tail = loans.remove(3).0.slice(CHUNK - 1..);
        assert_eq!((lend(0xff), &tail[..]), (None, &[3][..]));
        drop(tail);
        assert!(lend(0xff).is_some());
        drop(lender);
        for (loan, number) in loans {
            assert!(loan == vec![number; CHUNK]);
            assert_eq!(loan.as_ptr().addr() % PAGE_BYTES, 4095);
        }
    }

    #[test]
    fn parts_of_a_body_in_a_buffer_are_lent_without_a_copy_and_outlive_it() {
        let (lender, borrower) = lender_and_borrower();
        let is_first_buffer_free = || lender.take(8).expect("a buffer").0.start == PAGE_BYTES;
        let mut buffer = lender.take(8).expect("a buffer");
        buffer.bytes_mut()[..8].copy_from_slice(b"holdfast");
        let body = Bytes::from_owner(buffer.0);
        let starts = [0..4, 4..8].map(|part| lender.lend(&body.slice(part), 0).expect("lent"));
        assert_eq!(starts, [4096, 4100]);
        drop(body);
        for (start, expected) in starts.into_iter().zip(["hold", "fast"]) {
            assert!(!is_first_buffer_free());
            assert_eq!(borrower.borrow(start, 4).expect("a loan"), expected);
        }
        assert!(is_first_buffer_free());
    }

    #[test]
    fn what_lies_outside_a_taken_buffer_is_refused() {
        let (lender, borrower) = lender_and_borrower();
        assert_eq!(lender.lend(&vec![0; BUFFER_BYTES + 1].into(), 0), None);
        let start = lender.lend(&"first".into(), 0).expect("lent");
        assert_eq!(borrower.borrow(start, BUFFER_BYTES + 1), None);
        for outside in [0, start + BUFFER_BYTES as u32, FILE_BYTES as u32] {
            assert_eq!(borrower.borrow(outside, 5), None);
        }
    }
}
