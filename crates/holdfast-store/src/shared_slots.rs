//! Memory in which a process lends payloads to other processes of its machine (decision 56).
//!
//! A memory file holds a page of flags and then the slots. The lender sets a slot's flag, copies a payload into the
//! slot, and tells one borrower. That borrower reads the payload in place, and clears the flag when it is done.
//!
//! **Invariant**: only the borrower clears a flag, so a payload never changes while it is read. No timeout and no
//! lost connection frees a slot.
//!
//! **Weak**: a slot stays taken if its borrower dies, or never hears of it. The lender then needs a new file.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use memmap2::MmapRaw;
use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, ftruncate, memfd_create};

const PAGE_BYTES: usize = 4096;
/// A range of a download, or a fragment of a full chunk with four data fragments.
const PAYLOAD_BYTES_MAX: usize = 1 << 20;
/// A payload may begin anywhere in the first page of its slot.
const SLOT_BYTES: usize = PAGE_BYTES + PAYLOAD_BYTES_MAX;
/// The first free slot is taken, so the later ones cost memory only when they have been needed.
const SLOT_COUNT: u8 = 16;
const FILE_BYTES: usize = PAGE_BYTES + SLOT_COUNT as usize * SLOT_BYTES;

/// The slots of one lender, mapped by it or by a borrower.
#[derive(Debug)]
pub struct SharedSlots {
    file: OwnedFd,
    memory: MmapRaw,
}

impl SharedSlots {
    /// Makes a file of free slots.
    pub fn create() -> io::Result<Self> {
        let file = memfd_create("holdfast-slots", MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING)?;
        ftruncate(&file, FILE_BYTES as u64)?;
        fcntl_add_seals(&file, SealFlags::SHRINK)?;
        Self::map(file)
    }

    /// Maps the file of a lender.
    pub fn map(file: OwnedFd) -> io::Result<Self> {
        let memory = MmapRaw::map_raw(&file)?;
        if memory.len() != FILE_BYTES {
            return Err(io::Error::other("the shared memory has an unknown size"));
        }
        Ok(Self { file, memory })
    }

    /// What a borrower needs for [`Self::map`].
    #[must_use]
    pub fn file(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }

    fn is_taken(&self, slot: u8) -> &AtomicBool {
        // SAFETY: the byte lies in the first page of the mapping, and all processes access it only as this atomic.
        unsafe { AtomicBool::from_ptr(self.memory.as_mut_ptr().add(slot.into()).cast()) }
    }

    /// The offset of a payload in the shared memory file. `None`: there is no such slot, or the payload is too large.
    fn start(slot: u8, page_offset: usize, bytes: usize) -> Option<usize> {
        let start = PAGE_BYTES + usize::from(slot) * SLOT_BYTES + page_offset % PAGE_BYTES;
        (slot < SLOT_COUNT && bytes <= PAYLOAD_BYTES_MAX).then_some(start)
    }

    /// Copies a payload into a slot, at this offset within a page. `None`: it is too long, or no slot is free.
    #[must_use]
    pub fn lend(&self, payload: &[u8], page_offset: usize) -> Option<u8> {
        let (slot, start) = (0..SLOT_COUNT)
            .filter_map(|slot| Some((slot, Self::start(slot, page_offset, payload.len())?)))
            .find(|(slot, _)| !self.is_taken(*slot).swap(true, Ordering::Acquire))?;
        // SAFETY: the range lies within the slot, which nobody else uses until the caller has told a borrower.
        unsafe { std::ptr::copy_nonoverlapping(payload.as_ptr(), self.memory.as_mut_ptr().add(start), payload.len()) };
        Some(slot)
    }

    /// The payload that the lender has told of. Call this once for each loan: the slot is free again when the last
    /// reference to the bytes is dropped. `None`: there is no such loan.
    #[must_use]
    pub fn borrow(self: &Arc<Self>, slot: u8, page_offset: usize, bytes: usize) -> Option<Bytes> {
        let start = Self::start(slot, page_offset, bytes).filter(|_| self.is_taken(slot).load(Ordering::Acquire))?;
        Some(Bytes::from_owner(Loan {
            slots: Arc::clone(self),
            slot,
            start,
            bytes,
        }))
    }
}

struct Loan {
    slots: Arc<SharedSlots>,
    slot: u8,
    start: usize,
    bytes: usize,
}

impl AsRef<[u8]> for Loan {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: the range lies within a slot of a file that cannot shrink. The lender writes only to free slots,
        // and this one is taken until the loan is dropped.
        unsafe { std::slice::from_raw_parts(self.slots.memory.as_ptr().add(self.start), self.bytes) }
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.slots.is_taken(self.slot).store(false, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lender_and_borrower() -> (SharedSlots, Arc<SharedSlots>) {
        let lender = SharedSlots::create().expect("memory");
        let file = lender.file().try_clone_to_owned().expect("a descriptor");
        (lender, Arc::new(SharedSlots::map(file).expect("mapped")))
    }

    #[test]
    fn a_payload_stays_until_its_last_reference_is_dropped() {
        let (lender, borrower) = lender_and_borrower();
        let mut loans = Vec::from_iter((0..SLOT_COUNT).map(|number| {
            let slot = lender
                .lend(&vec![number; PAYLOAD_BYTES_MAX], 4095)
                .expect("a free slot");
            borrower.borrow(slot, 4095, PAYLOAD_BYTES_MAX).expect("a loan")
        }));
        let tail = loans.remove(3).slice(PAYLOAD_BYTES_MAX - 1..);
        assert_eq!((lender.lend(b"more", 0), &tail[..]), (None, &[3][..]));
        drop(tail);
        assert_eq!(lender.lend(&vec![0xff; PAYLOAD_BYTES_MAX], 0), Some(3));
        drop(lender);
        for (loan, number) in loans.iter().zip((0..SLOT_COUNT).filter(|number| *number != 3)) {
            assert!(loan.iter().all(|byte| *byte == number));
            assert_eq!(loan.as_ptr().addr() % PAGE_BYTES, 4095);
        }
    }

    #[test]
    fn what_lies_outside_a_taken_slot_is_refused() {
        let (lender, borrower) = lender_and_borrower();
        assert_eq!(lender.lend(&vec![0; PAYLOAD_BYTES_MAX + 1], 0), None);
        assert_eq!(lender.lend(b"first", 0), Some(0));
        assert_eq!(borrower.borrow(0, 0, PAYLOAD_BYTES_MAX + 1), None);
        assert_eq!(borrower.borrow(1, 0, 5), None);
        assert_eq!(borrower.borrow(SLOT_COUNT, 0, 5), None);
    }
}
