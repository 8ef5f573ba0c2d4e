//! Checks fjall's files before fjall opens them (rule R2).
//!
//! fjall trusts its directory. It verifies no version file, removes every table that the version does not list, and
//! creates anew what is missing. So damage to one small file would silently remove rows.
//!
//! The check reads the journal, the small files, and the last page of each table. It grows with the number of files,
//! and not with that of rows.

mod archive;
mod keyspace_list;
mod manifest;
mod strangers;

pub(crate) use archive::section;
pub(crate) use manifest::{Manifest, keyspace_directories, numbered_files};

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;

use crate::disk::Disk;
use crate::journal::{self, SyncMark};
use crate::loss::LossMarker;
use crate::open_error::{OpenError, read_twice};

/// Refuses a database in which fjall would lose rows, and finishes what a crash has interrupted.
/// `is_new`: the creation of the database may have been interrupted.
pub(crate) fn check(disk: &Disk, directory: &Path, is_new: bool, loss: &LossMarker) -> Result<(), OpenError> {
    let failed = |error| OpenError::from_io(directory, error);
    strangers::move_away(disk, directory).map_err(failed)?;
    let marker = directory.join("version");
    read_twice(&marker, || fs::read(&marker))?;
    let mut versions = BTreeMap::new();
    for (id, keyspace) in keyspace_directories(directory).map_err(failed)? {
        if let Some(manifest) = Manifest::read_newest(disk, &keyspace)? {
            manifest.check_ends()?;
            versions.insert(id, manifest.version);
        }
    }
    keyspace_list::check(directory, is_new)?;
    let mark = SyncMark::read(directory);
    let claims = mark.clone().unwrap_or_default();
    for (id, synced) in &claims.keyspaces {
        if versions.get(id).is_some_and(|version| *version < synced.version) {
            let keyspace = directory.join("keyspaces").join(id.to_string());
            return Err(OpenError::damaged(&keyspace, "it is older than the journal"));
        }
    }
    let journals = journal::numbers(directory).map_err(failed)?;
    if let Some(number) = claims
        .missing_journals(&journals, &versions)
        .first()
        .filter(|_| !is_new)
    {
        let path = journal::file_path(directory, *number);
        return Err(OpenError::damaged(&path, "it is missing"));
    }
    journal::repair(disk, directory, mark.as_ref(), loss)?;
    // Recreates a missing lock file. It is empty, but fjall refuses a database without it.
    match fs::File::create_new(directory.join("lock")) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(failed(error)),
        _ => Ok(()),
    }
}

/// Reads all tables and blob files of a closed database, and fails at the first that differs from its checksum.
pub(crate) fn verify(directory: &Path) -> Result<(), OpenError> {
    for (_, keyspace) in keyspace_directories(directory).map_err(|error| OpenError::from_io(directory, error))? {
        let manifest = Manifest::read(&keyspace)?;
        (manifest.iter().flat_map(Manifest::files)).try_for_each(|file| file.verify())?;
    }
    Ok(())
}

/// Whether the files of a closed database, apart from its journal, will pass [`check`] and fjall's own checks. Reads all
/// tables and blob files, and writes nothing.
pub(crate) fn is_intact(directory: &Path) -> bool {
    /// The content of the file `version` in a database of fjall 3.
    const VERSION_MARKER: &[u8] = b"FJL\x03";
    let version_of = |keyspace: &Path| {
        let manifest = Manifest::read(keyspace).ok()??;
        let newest = manifest.later_version(keyspace).ok()?.unwrap_or(manifest.version);
        (newest <= manifest.version + 1).then_some(newest)
    };
    let keyspaces = keyspace_directories(directory).unwrap_or_default().into_iter();
    let versions: Option<BTreeMap<_, _>> = keyspaces.map(|(id, path)| Some((id, version_of(&path)?))).collect();
    let claims = SyncMark::read(directory).unwrap_or_default().keyspaces;
    let is_complete = |versions: BTreeMap<u64, u64>| {
        versions.contains_key(&0) && (claims.iter()).all(|(id, synced)| versions.get(id) >= Some(&synced.version))
    };
    versions.is_some_and(is_complete)
        && fs::read(directory.join("version")).is_ok_and(|marker| marker.starts_with(VERSION_MARKER))
        && verify(directory).is_ok()
}
