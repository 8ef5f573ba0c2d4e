//! The ballast: a file that only takes up space, and is removed when the disk is completely full.
//!
//! The reserve of free space binds only this store. Another program can fill the disk to its last block, and then not
//! even a deletion could be written to the journal.
//!
//! **Weak**: a program that goes on writing takes the freed space, too. File systems that cannot allocate ahead get no
//! ballast.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;

use rustix::fs::{FallocateFlags, fallocate};
use tracing::{debug, warn};

/// Largest size of the ballast file: enough room to flush the two largest memtables.
const BALLAST_BYTES_MAX: u64 = 32 << 20;

/// The path of the ballast file, which is never read or synced.
pub(crate) struct Ballast(pub(crate) PathBuf);

impl Ballast {
    /// Removes the ballast file if the disk is full, and creates it if space is plentiful. Returns the bytes freed.
    pub(crate) fn adjust(&self, free_bytes: u64, reserve_bytes: u64) -> u64 {
        // The ballast is at most a quarter of the reserve. So less than half of the reserve is free after its removal,
        // and only deletions get the space.
        let bytes = BALLAST_BYTES_MAX.min(reserve_bytes / 4);
        let held = fs::metadata(&self.0).map_or(0, |file| file.len());
        if free_bytes < bytes && held > 0 && fs::remove_file(&self.0).is_ok() {
            warn!("the disk is completely full: the file BALLAST was removed to make room for deletions");
            return held;
        }
        if free_bytes > reserve_bytes.saturating_add(bytes)
            && held != bytes
            && let Err(error) = self.allocate(bytes)
        {
            debug!(%error, "no space could be set aside for deletions");
        }
        0
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        Ok(fallocate(File::create(&self.0)?, FallocateFlags::empty(), 0, bytes)?)
    }
}
