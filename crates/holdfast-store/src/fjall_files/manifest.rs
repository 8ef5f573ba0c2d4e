//! The files that make up a keyspace. lsm-tree lists them in a *version file*, `v<n>`. The file `current` has the
//! number and the checksum of the version in force.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use tracing::info;
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::archive::{contents, section};
use crate::disk::{Disk, WhichSync};
use crate::fields::Fields;
use crate::open_error::{OpenError, read_twice};

/// The name of the file that points to a keyspace's current version. fjall creates it last, so it marks a complete
/// keyspace.
pub(super) const CURRENT_FILE: &str = "current";
/// Bytes that the check at a start reads from the end of each file. They cover the table of contents and the trailer of
/// any table.
const TAIL_BYTES: u64 = 4096;
const VERIFY_STEP_BYTES: usize = 1 << 20;

pub(crate) struct Manifest {
    pub version: u64,
    pub tables: Vec<ListedFile>,
    pub blobs: Vec<ListedFile>,
}

pub(crate) struct ListedFile {
    pub path: PathBuf,
    /// The xxh3 checksum of the whole file.
    pub checksum: u128,
}

impl Manifest {
    /// Reads the list of a keyspace's files from its current version file. Returns `None` if the keyspace has no file
    /// `current`.
    pub(crate) fn read(keyspace: &Path) -> Result<Option<Self>, OpenError> {
        let pointer = keyspace.join(CURRENT_FILE);
        if !read_twice(&pointer, || pointer.try_exists())? {
            return Ok(None);
        }
        let current = read_twice(&pointer, || fs::read(&pointer))?;
        let mut fields = Fields(&current);
        let Some((version, checksum)) = fields.u64().zip(fields.u128()) else {
            return Err(OpenError::damaged(&pointer, "it is too short"));
        };
        let path = version_file(keyspace, version);
        let bytes = read_twice(&path, || fs::read(&path))?;
        let manifest = Self::decode(keyspace, version, &bytes).filter(|_| xxh3_128(&bytes) == checksum);
        let mismatch = || OpenError::damaged(&path, "it does not match its checksum in the file `current`");
        manifest.map(Some).ok_or_else(mismatch)
    }

    /// Reads a keyspace's list of files like [`Self::read`], but first points `current` at a complete later version
    /// file, if one exists.
    ///
    /// A crash can leave such a version, and so can an outdated file `current`. fjall would remove the tables of that
    /// version, although in the second case the journal may no longer have their rows.
    pub(super) fn read_newest(disk: &Disk, keyspace: &Path) -> Result<Option<Self>, OpenError> {
        let Some(manifest) = Self::read(keyspace)? else {
            return Ok(None);
        };
        let newest = read_twice(keyspace, || manifest.later_version(keyspace))?;
        let Some(version) = newest else {
            return Ok(Some(manifest));
        };
        let (path, pointer) = (version_file(keyspace, version), keyspace.join(CURRENT_FILE));
        if version > manifest.version + 1 {
            return Err(OpenError::damaged(&pointer, "it names an outdated version"));
        }
        let bytes = read_twice(&path, || fs::read(&path))?;
        let Some(next) = Self::decode(keyspace, version, &bytes).filter(|next| next.check_ends().is_ok()) else {
            return Ok(Some(manifest));
        };
        info!(path = %path.display(), "an interrupted flush or merge is completed");
        let current = [&version.to_le_bytes()[..], &xxh3_128(&bytes).to_le_bytes()].concat();
        let put_in_force = || {
            disk.sync_data(WhichSync::FormatData, &path, &File::open(&path)?)?;
            disk.sync_dir(WhichSync::Root, keyspace)?;
            // Overwrites `current` in place, which needs no room on a full disk, and is atomic because it is one
            // sector.
            let file = File::options().write(true).open(&pointer)?;
            file.write_all_at(&current, 0)?;
            disk.sync_data(WhichSync::FormatData, &pointer, &file)
        };
        put_in_force().map_err(|error| OpenError::from_io(&pointer, error))?;
        Ok(Some(next))
    }

    /// The number of the keyspace's newest version file, if that is later than this version.
    pub(crate) fn later_version(&self, keyspace: &Path) -> io::Result<Option<u64>> {
        let newest = numbered_files(keyspace, "v")?.pop().map(|(number, _)| number);
        Ok(newest.filter(|number| *number > self.version))
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = &ListedFile> {
        self.tables.iter().chain(&self.blobs)
    }

    /// Checks that every table and blob file of the keyspace exists, and ends in an intact table of contents.
    pub(super) fn check_ends(&self) -> Result<(), OpenError> {
        for ListedFile { path, .. } in self.files() {
            let has_contents = read_twice(path, || {
                let file = File::open(path)?;
                let length = file.metadata()?.len();
                let mut tail = vec![0; length.min(TAIL_BYTES) as usize];
                file.read_exact_at(&mut tail, length.saturating_sub(TAIL_BYTES))?;
                Ok(contents(&tail, length).is_some())
            })?;
            if !has_contents {
                return Err(OpenError::damaged(path, "its end is missing or wrong"));
            }
        }
        Ok(())
    }

    fn decode(keyspace: &Path, version: u64, bytes: &[u8]) -> Option<Self> {
        let listed = |fields: &mut Fields<'_>, folder: &str| {
            let (id, [_kind], checksum) = (fields.u64()?, fields.take()?, fields.u128()?);
            let path = keyspace.join(folder).join(id.to_string());
            // Treats a zero checksum as damage: it occurs only if a power cut has lost a page of this version file.
            (checksum != 0).then_some(ListedFile { path, checksum })
        };
        let (mut tables, mut fields) = (Vec::new(), Fields(&bytes[section(bytes, "tables")?]));
        let [level_count] = fields.take()?;
        for _ in 0..level_count {
            let [run_count] = fields.take()?;
            for _ in 0..run_count {
                for _ in 0..fields.u32()? {
                    tables.push(listed(&mut fields, "tables")?);
                    let _global_seqno = fields.u64()?;
                }
            }
        }
        let mut of_blobs = Fields(&bytes[section(bytes, "blob_files")?]);
        let blobs = (0..of_blobs.u32()?).map(|_| listed(&mut of_blobs, "blobs"));
        let blobs = blobs.collect::<Option<_>>()?;
        (fields.0.is_empty() && of_blobs.0.is_empty()).then_some(Self { version, tables, blobs })
    }
}

impl ListedFile {
    /// Reads the whole file, and compares it with its checksum.
    pub(crate) fn verify(&self) -> Result<(), OpenError> {
        let checksum = read_twice(&self.path, || {
            let (mut file, mut hasher) = (File::open(&self.path)?, Xxh3::new());
            let mut buffer = vec![0; VERIFY_STEP_BYTES];
            loop {
                match file.read(&mut buffer)? {
                    0 => return Ok(hasher.digest128()),
                    length => hasher.update(&buffer[..length]),
                }
            }
        })?;
        if checksum == self.checksum {
            return Ok(());
        }
        Err(OpenError::damaged(&self.path, "it does not match its checksum"))
    }
}

fn version_file(keyspace: &Path, version: u64) -> PathBuf {
    keyspace.join(format!("v{version}"))
}

/// The directories of a database's keyspaces, with their numbers. Keyspace 0 holds fjall's list of all other keyspaces.
pub(crate) fn keyspace_directories(database: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    numbered_files(&database.join("keyspaces"), "")
}

/// The entries of a directory that are named by a prefix and a number, ascending. A missing directory has none.
pub(crate) fn numbered_files(directory: &Path, prefix: &str) -> io::Result<Vec<(u64, PathBuf)>> {
    let numbered = |path: PathBuf| Some((number_in(&path, prefix, "")?, path));
    let mut files: Vec<_> = entries(directory)?.into_iter().filter_map(numbered).collect();
    files.sort_unstable();
    Ok(files)
}

pub(super) fn number_in(path: &Path, prefix: &str, suffix: &str) -> Option<u64> {
    let name = path.file_name()?.to_str()?;
    name.strip_prefix(prefix)?.strip_suffix(suffix)?.parse().ok()
}

pub(super) fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}
