//! Copies the segments of a failing disk. Unlike `cp`, it goes on after a page that cannot be read.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::disk::{Disk, WhichSync};
use crate::old_store::{Damage, RowLoss, read_or_zero};

const STEP_BYTES: usize = 1 << 20;

/// Copies all segments durably, and returns the damage that was found. `progress` receives the number of bytes that are
/// done, and the total.
pub(super) fn copy_segments(
    disk: &Disk,
    sources: &[PathBuf],
    to: &Path,
    progress: &mut dyn FnMut(u64, u64),
) -> io::Result<Vec<Damage>> {
    static ZEROS: [u8; STEP_BYTES] = [0; STEP_BYTES];
    let length_of = |path: &Path| path.metadata().map_or(0, |found| found.len());
    let (mut done, total) = (0, sources.iter().map(|path| length_of(path)).sum());
    let (mut damage, mut buffer) = (Vec::new(), vec![0; STEP_BYTES]);
    for path in sources {
        let copy = to.join(path.file_name().unwrap_or_default());
        let (source, length, target) = (File::open(path), length_of(path), File::create(&copy)?);
        let mut is_whole = true;
        for offset in (0..length).step_by(STEP_BYTES) {
            let step = &mut buffer[..STEP_BYTES.min((length - offset) as usize)];
            step.fill(0);
            is_whole &= source.as_ref().is_ok_and(|source| read_or_zero(source, step, offset));
            // Skips runs of zeros, because deleted pieces are holes, and should take no space in the copy either.
            if !ZEROS.starts_with(step) {
                target.write_all_at(step, offset)?;
            }
            done += step.len() as u64;
            progress(done, total);
        }
        target.set_len(length)?;
        disk.sync_data(WhichSync::SegmentData, &copy, &target)?;
        if !is_whole {
            let what = "parts of it cannot be read, so the large objects in them are damaged";
            damage.push(Damage::new(path, what, RowLoss::Rows));
        }
    }
    disk.sync_dir(WhichSync::SegmentDirectory, to).map(|()| damage)
}
