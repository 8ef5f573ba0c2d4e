//! Copies and removes the files of a closed row store, including old rows that were set aside (rule T7).

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use crate::data_dir::NEXT_ROWS;
use crate::disk::{Disk, WhichSync};
use crate::gauge::BLOCK_BYTES;
use crate::old_copy::OLD_COPY_PREFIX;
use crate::rows_link::OWNER_FILE;
use crate::space::DiskBytes;

/// Bytes that a move of the rows copies at once: enough that a hard disk spends its time reading, not seeking.
const STEP_BYTES: usize = 1 << 20;

fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect()
}

fn row_directories(home: &Path) -> io::Result<Vec<PathBuf>> {
    let holds_rows = |name: &str| name == "rows" || name == NEXT_ROWS || name.starts_with(OLD_COPY_PREFIX);
    let mut found = entries(home)?;
    found.retain(|path| holds_rows(&path.file_name().unwrap_or_default().to_string_lossy()));
    Ok(found)
}

/// Durably copies all directories of rows from `from` to `to`. Fails with `StorageFull` rather than use the target's
/// reserve.
pub(super) fn copy_rows(disk: &Disk, from: &Path, to: &Path) -> io::Result<()> {
    let sources = row_directories(from)?;
    require_room(to, stored_bytes(&sources)?)?;
    copy_into(disk, &sources, to)
}

fn stored_bytes(paths: &[PathBuf]) -> io::Result<u64> {
    let bytes = |path: &PathBuf| match fs::metadata(path)? {
        found if found.is_dir() => stored_bytes(&entries(path)?),
        found => Ok(found.blocks() * BLOCK_BYTES),
    };
    paths.iter().map(bytes).sum()
}

fn require_room(path: &Path, bytes: u64) -> io::Result<()> {
    match DiskBytes::of(path) {
        Some(device) if device.usable() < bytes => Err(io::ErrorKind::StorageFull.into()),
        _ => Ok(()),
    }
}

fn copy_into(disk: &Disk, sources: &[PathBuf], directory: &Path) -> io::Result<()> {
    for source in sources {
        let target = directory.join(source.file_name().unwrap_or_default());
        if source.is_dir() {
            disk.watchdog
                .watch("moving the metadata", || disk.create_dir(&target))?;
            copy_into(disk, &entries(source)?, &target)?;
        } else {
            copy_file(disk, source, &target)?;
        }
    }
    disk.sync_dir(WhichSync::Root, directory)
}

fn copy_file(disk: &Disk, from: &Path, to: &Path) -> io::Result<()> {
    static ZEROS: [u8; 4096] = [0; 4096];
    let mut source = File::open(from)?;
    let target = disk.watchdog.watch("moving the metadata", || disk.create_new(to))?;
    let (mut buffer, mut offset) = (vec![0; STEP_BYTES], 0);
    loop {
        let _call = disk.watchdog.begin("moving the metadata");
        let length = source.read(&mut buffer)?;
        if length == 0 {
            target.set_len(offset)?;
            return disk.sync_data(WhichSync::FormatData, to, &target);
        }
        // Skips runs of zeros, because a journal is a large sparse file.
        if !buffer[..length].chunks(ZEROS.len()).all(|page| ZEROS.starts_with(page)) {
            // Checks the free space before every write, because the machine's other workers copy to the same device
            // concurrently.
            require_room(to, length as u64)?;
            target.write_all_at(&buffer[..length], offset)?;
        }
        offset += length as u64;
    }
}

/// Durably removes the rows in the directory `home`. On a metadata device the directory is removed too, unless it holds
/// foreign files.
pub(super) fn remove_rows(disk: &Disk, root: &Path, home: &Path) -> io::Result<()> {
    if !disk.watchdog.watch("moving the metadata", || home.try_exists())? {
        return Ok(());
    }
    if home != root {
        for name in [OWNER_FILE, "OWNER.new", "BALLAST", "PROBE"] {
            disk.remove_if_present(&home.join(name))?;
        }
    }
    for path in row_directories(home)? {
        // The mark of unsalvaged rows is a file with the same prefix as their directory.
        if path.is_file() {
            fs::remove_file(path)?;
        } else {
            fs::remove_dir_all(path)?;
        }
    }
    disk.sync_dir(WhichSync::Root, home)?;
    if home != root {
        let _ = fs::remove_dir(home);
    }
    Ok(())
}
