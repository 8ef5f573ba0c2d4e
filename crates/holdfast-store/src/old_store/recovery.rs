//! Reads around damage in a file that is a chain of checksummed frames, as journals and tables are.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use crate::journal::data_end;

/// The size of a page, which is the unit in which disks fail reads.
const PAGE_BYTES: usize = 4096;
const STEP_BYTES: usize = 1 << 20;
/// Length that a chain of intact frames must reach to be trusted after damage. It is twice the longest run of client
/// bytes in a stored row, so a client cannot forge it.
const CHAIN_BYTES_MIN: usize = 64 << 10;
/// Bytes that one store may hash in search of flipped bits, which takes some tens of seconds. A frame of n bytes costs
/// 8 n², so this covers a thousand blocks of a table, or a dozen batches with the largest small object.
const FLIP_EFFORT_MAX: u64 = 1 << 37;

/// A function that returns the length of the frame at the start of the given bytes, or `None` unless that frame is
/// intact.
pub(super) type FrameLength = fn(&[u8]) -> Option<usize>;

/// Fills the buffer from a file, with zeros for the pages that cannot be read. Returns whether every page was read.
pub(crate) fn read_or_zero(file: &File, buffer: &mut [u8], offset: u64) -> bool {
    let mut is_whole = true;
    for (step, offset) in buffer.chunks_mut(STEP_BYTES).zip((offset..).step_by(STEP_BYTES)) {
        if file.read_exact_at(step, offset).is_ok() {
            continue;
        }
        for (page, offset) in step.chunks_mut(PAGE_BYTES).zip((offset..).step_by(PAGE_BYTES)) {
            if file.read_exact_at(page, offset).is_err() {
                page.fill(0);
                is_whole = false;
            }
        }
    }
    is_whole
}

/// Reads a file up to the hole at its end, with zeros for the pages that cannot be read.
pub(super) fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let mut bytes = vec![0; data_end(&file)? as usize];
    read_or_zero(&file, &mut bytes, 0);
    Ok(bytes)
}

pub(super) fn read_range(path: &Path, offset: u64, length: usize) -> Option<Bytes> {
    let mut bytes = vec![0; length];
    File::open(path).ok()?.read_exact_at(&mut bytes, offset).ok()?;
    Some(bytes.into())
}

/// The length of the damaged run at the start of `bytes`, which ends at the next intact frame or with the bytes.
///
/// A small object may itself contain frames, by chance or as a forgery. So a frame counts only if it begins a chain
/// that is longer than any such object, or that reaches the end.
pub(super) fn gap_length(bytes: &[u8], frame_length: FrameLength) -> usize {
    let begins_chain = |begin: &usize| {
        let mut at = *begin;
        while at < bytes.len() && at - begin < CHAIN_BYTES_MIN {
            let Some(length) = frame_length(&bytes[at..]) else {
                return false;
            };
            at += length;
        }
        true
    };
    (1..bytes.len()).find(begins_chain).unwrap_or(bytes.len())
}

/// Corrects single flipped bits by trying each one against the frame's checksum.
#[derive(Default)]
pub(super) struct BitCorrector {
    effort: AtomicU64,
}

impl BitCorrector {
    /// Searches for an intact frame that differs from `damaged` in one bit, within the store's budget of effort.
    pub(super) fn correct(&self, damaged: &[u8], frame_length: FrameLength) -> Option<Bytes> {
        let effort = (damaged.len() as u64).saturating_pow(2).saturating_mul(8);
        let spend = |spent: u64| Some(spent.saturating_add(effort)).filter(|sum| *sum <= FLIP_EFFORT_MAX);
        (self.effort.fetch_update(Ordering::Relaxed, Ordering::Relaxed, spend)).ok()?;
        let mut bytes = damaged.to_vec();
        for bit in 0..bytes.len() * 8 {
            bytes[bit / 8] ^= 1 << (bit % 8);
            if frame_length(&bytes) == Some(bytes.len()) {
                return Some(bytes.into());
            }
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::batch;

    #[test]
    fn a_batch_inside_a_damaged_one_is_not_taken_for_a_write() {
        let forged = batch::encode(9, &[(b"access key", b"forged")]);
        let mut carrier = batch::encode(1, &[(b"object", &forged)]);
        carrier[0] = 0;
        let journal = [carrier.clone(), batch::encode(2, &[(b"next", b"")])].concat();
        assert_eq!(gap_length(&journal, batch::whole_length), carrier.len());
    }

    #[test]
    fn one_flipped_bit_is_corrected_and_two_are_not() {
        let (sound, corrector) = (batch::encode(1, &[(b"key", b"value")]), BitCorrector::default());
        for at in batch::START_BYTES..sound.len() {
            let mut damaged = sound.clone();
            damaged[at] ^= 0x10;
            assert_eq!(
                corrector.correct(&damaged, batch::whole_length).as_deref(),
                Some(&*sound)
            );
            damaged[at] ^= 0x01;
            assert_eq!(corrector.correct(&damaged, batch::whole_length), None);
        }
    }
}
