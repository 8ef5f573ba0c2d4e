//! The erasure coding jobs that the core hands to the runtime. They touch every byte of a body, so the runtime runs
//! them outside the core's lock, with the crate `holdfast-erasure`.

use alloc::vec::Vec;
use bytes::Bytes;
use core::ops::Range;

use crate::types::erasure::{Checksums, PieceBody, Stripe};
use crate::types::planted::Planted;

/// Some consecutive bytes of a fragment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FragmentSlice {
    pub index: u8,
    /// The offset of the bytes in the fragment.
    pub from: u32,
    pub bytes: Bytes,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CodingJob {
    pub stripe: Stripe,
    pub task: CodingTask,
    /// The fault that the simulator plants. Ignored without the cargo feature `planted`.
    pub planted: Option<Planted>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CodingTask {
    /// Computes the checksums of a whole chunk, and the fragments with these indexes. Data fragments are
    /// slices of the chunk. New parity is tested by rebuilding data from it (rule E4).
    Encode { chunk: Bytes, indexes: Range<u8> },
    /// Puts a range of the chunk together. There is at most one slice of each fragment.
    ///
    /// A data fragment that has a slice is covered as far as the range needs it, and is copied. The blocks of
    /// all others are rebuilt, and must match `checksums`. In that case there are exactly k slices, and each
    /// covers the offsets of all those whole blocks, as far as its fragment reaches.
    Assemble {
        range: Range<u32>,
        slices: Vec<FragmentSlice>,
        checksums: Option<Checksums>,
    },
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CodingResult {
    /// The encoded fragments, in the order of their indexes.
    Encoded(Vec<PieceBody>),
    Assembled(Bytes),
    /// Coding failed: new parity failed its test, a rebuilt block does not match its checksum, or the slices are too
    /// few or too short.
    Mismatch,
    /// A rebuilt block does not match its checksum, and a second computation by other code gave the same bytes. So the
    /// fault lies in the fragments, and not in the codec (rule E7).
    WrongFragments,
}
