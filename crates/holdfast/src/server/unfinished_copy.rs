//! The mark on a directory into which `holdfast salvage --to` is writing a node (rule U6). A server that started there
//! would found a new cluster, or serve a part of the objects as if it were all.
//!
//! **Invariant**: the mark is synced before the first byte of the copy is written, and removed after the last is synced.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use holdfast_client::types::advice::{Advice, AdviceStep};
use holdfast_terminal::failure::Failure;
use serde::{Deserialize, Serialize};

use crate::advice::{full_path, salvage_step};

const MARK_FILE: &str = "store.unfinished";

/// The content of the mark, from which the command can be named again.
#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub struct UnfinishedCopy {
    /// The absolute path of the directory that is copied. It is unknown if the disk had no room for the mark's content.
    pub source: Option<String>,
    pub is_last_copy: bool,
}

impl UnfinishedCopy {
    /// The unfinished copy in a directory, if any. Release 0.5.0 wrote no mark, so its first files count as one.
    pub fn at(directory: &Path) -> Option<Self> {
        let mark = directory.join(MARK_FILE);
        let is_unmarked = || {
            holdfast_store::salvage::is_unfinished_copy(&directory.join("store"))
                && !directory.join("identity").exists()
        };
        (mark.exists() || is_unmarked())
            .then(|| serde_json::from_slice(&fs::read(&mark).unwrap_or_default()).unwrap_or_default())
    }

    /// Marks a directory, and removes what an earlier attempt has left in it.
    pub fn begin(&self, directory: &Path) -> io::Result<()> {
        // The old files go first, because they may fill the disk. The empty mark covers them meanwhile.
        let mut mark = File::create(directory.join(MARK_FILE))?;
        File::open(directory)?.sync_all()?;
        for path in ["identity", "identity.copy", "store"].map(|name| directory.join(name)) {
            if path.try_exists()? {
                fs::remove_dir_all(path)?;
            }
        }
        mark.write_all(&serde_json::to_vec(self)?)?;
        mark.sync_all()
    }

    pub fn finish(directory: &Path) -> io::Result<()> {
        fs::remove_file(directory.join(MARK_FILE))?;
        File::open(directory)?.sync_all()
    }

    /// The step that writes the copy into `directory` again.
    pub fn repetition(&self, directory: &Path) -> AdviceStep {
        let new = full_path(directory);
        let flags = Vec::from_iter(
            ["--to", &new]
                .into_iter()
                .chain(self.is_last_copy.then_some("--as-last-copy")),
        );
        match &self.source {
            Some(source) => salvage_step(&[source], &flags),
            None => AdviceStep::salvage_of("OLD_DISK", &flags),
        }
    }
}

/// Fails if the directory holds an unfinished copy.
pub fn refuse(directory: &Path) -> Result<(), Failure> {
    let Some(copy) = UnfinishedCopy::at(directory) else {
        return Ok(());
    };
    let again = copy.repetition(directory).followed_by(", which begins the copy again");
    Err(Failure::advising(
        format!(
            "{} holds a copy that `holdfast salvage` has not finished",
            directory.display()
        ),
        Advice::first([again]).caution("Keep the source until that has succeeded."),
    ))
}
