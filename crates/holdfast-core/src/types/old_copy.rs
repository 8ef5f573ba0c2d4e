//! What a disk keeps when it proves to be an old copy (rule T7). The real and the simulated store share this.
//!
//! Old records could bring back what was deleted, so they are moved aside. Pieces stay, because they cannot
//! revive an object and may be a chunk's last copy.

use alloc::vec::Vec;

use crate::types::planted::Planted;
use crate::types::storage::Space;

/// The key of a [`Space::Meta`] row that exists until a rolled-back disk is refilled. The store creates it empty.
pub const ROLLED_BACK_KEY: &[u8] = b"rolled-back";

/// The key of an empty [`Space::Meta`] row that exists from a mend by `holdfast salvage` until the refill has ended.
pub const LAST_COPY_KEY: &[u8] = b"last-copy";

/// The key of a [`Space::Meta`] row that has, during a refill, the creation time of the rows that were set aside.
pub(crate) const OLD_ROWS_BORN_KEY: &[u8] = b"old-rows-born";

/// The key of an empty [`Space::Meta`] row that exists from the decision that set-aside rows need a salvage until the
/// runtime has marked them, so that a crash between the two loses no mark (rule U3).
pub(crate) const MARK_DUE_KEY: &[u8] = b"old-rows-mark-due";

/// The data that stays in use when a disk proves to be an old copy.
#[derive(Clone, Copy, Debug)]
pub struct KeptData {
    pub has_pieces: bool,
    pub spaces: &'static [Space],
}

impl KeptData {
    /// The data that a rolled-back disk keeps in use. `planted` is `None` except in the simulator.
    #[must_use]
    pub fn of_old_copy(planted: Option<Planted>) -> Self {
        Self {
            has_pieces: !Planted::SegmentsMovedAside.is(planted),
            spaces: if Planted::OldRowsMerged.is(planted) {
                &Space::ALL[1..]
            } else {
                // Keeps the worklists of chunk hints and strays, or those pieces would never reach their homes.
                &[Space::ChunkHints, Space::Strays]
            },
        }
    }
}

/// Where the next page begins in the records that a rolled-back disk has put aside.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct OldRecordsCursor {
    /// Which old copy is read: 0 for the latest, 1 for the one before it.
    pub copy_index: usize,
    pub from: Vec<u8>,
}
