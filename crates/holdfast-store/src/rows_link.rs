//! The file `METADATA`, which links a store to the directory of its rows (rule K7). A store that keeps its rows on the
//! data disk has that file only during a move.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::disk::{Disk, WhichSync};

pub(crate) const LINK_FILE: &str = "METADATA";
/// The file in the rows' directory on a metadata device that holds their generation and the directory's name.
pub(crate) const OWNER_FILE: &str = "OWNER";
/// Stands for the store's own directory in the file `METADATA`, because its path may change.
const OWN_DIRECTORY: &str = ".";

#[derive(Clone, Debug)]
pub(crate) struct RowsLink {
    /// The data disk's generation counter, which is always even (module `metadata::generation`).
    pub generation: u64,
    /// The directory that contains `rows`.
    pub home: PathBuf,
    /// A directory whose rows are garbage: the target of an unfinished move, or the source of a finished one.
    pub discard: Option<PathBuf>,
}

impl RowsLink {
    pub(crate) fn read(root: &Path) -> io::Result<Self> {
        match fs::read_to_string(root.join(LINK_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self {
                generation: 0,
                home: root.to_owned(),
                discard: None,
            }),
            text => Self::parse(root, &text?).ok_or_else(|| io::ErrorKind::InvalidData.into()),
        }
    }

    fn parse(root: &Path, text: &str) -> Option<Self> {
        let path = |line: &str| match line {
            OWN_DIRECTORY => Some(root.to_owned()),
            line => line.starts_with('/').then(|| line.into()),
        };
        let (generation, rest) = split_generation(text)?;
        let (home, discard) = rest.split_once('\n')?;
        let (home, discard) = (path(home)?, path(discard));
        (discard.as_ref() != Some(&home)).then_some(Self {
            generation,
            home,
            discard,
        })
    }

    /// Replaces the file `METADATA` atomically and durably. Removes it if the rows lie on the data disk and no move is
    /// pending.
    pub(crate) fn write(&self, disk: &Disk, root: &Path) -> io::Result<()> {
        let line = |path: &Path| {
            if path == root {
                OWN_DIRECTORY.to_owned()
            } else {
                path.display().to_string()
            }
        };
        let (home, discard) = (line(&self.home), self.discard.as_deref().map(line).unwrap_or_default());
        let (file, generation) = (root.join(LINK_FILE), generation_line(self.generation));
        if self.home == root && self.discard.is_none() {
            fs::remove_file(file)?;
        } else {
            disk.replace(&file, &format!("{generation}{home}\n{discard}\n"))?;
        }
        disk.sync_dir(WhichSync::Root, root)
    }
}

/// Formats a generation as a line of fixed length, so that it can be overwritten in place.
pub(crate) fn generation_line(generation: u64) -> String {
    format!("{generation:018}\n")
}

/// Splits the text of `METADATA` or `OWNER` into the generation in its first line, and the remaining lines.
pub(crate) fn split_generation(text: &str) -> Option<(u64, &str)> {
    let (first, rest) = text.strip_suffix('\n')?.split_once('\n')?;
    (first.len() + 1 == generation_line(0).len()).then_some((first.parse().ok()?, rest))
}

/// The generation of a directory on a metadata device, or `None` if its file `OWNER` is missing, damaged or names
/// another directory.
pub(crate) fn generation_of(home: &Path) -> Option<u64> {
    let text = fs::read_to_string(home.join(OWNER_FILE)).ok()?;
    let (generation, name) = split_generation(&text)?;
    (home.file_name()? == name).then_some(generation)
}

/// The directory that contains the `rows` of a store: its own, or one on a metadata device. Does not touch the metadata
/// device.
pub fn rows_home(root: &Path) -> io::Result<PathBuf> {
    RowsLink::read(root).map(|link| link.home)
}

/// Whether the file `METADATA` is damaged, or is missing although the rows are not on the data disk. `is_split` is
/// whether `FORMAT` places them on a metadata device.
pub(crate) fn is_link_lost(root: &Path, is_split: bool) -> bool {
    match RowsLink::read(root) {
        Ok(link) => is_split && link.home == root && !root.join("rows").exists(),
        Err(error) => error.kind() == io::ErrorKind::InvalidData,
    }
}
