//! Finds directories that hold different histories of one cluster, because both halves of a machine have taken over
//! (rule T6).
//!
//! **Invariant:** the launcher never chooses a history, and changes neither. Each may hold acknowledged writes.
//!
//! **Weak:** the last write is the time of the store's files, which a start of the server changes too. Opening the
//! store would tell more, but would write to it.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use holdfast_core::layout::{Layout, LayoutStamp, have_forked};
use holdfast_node::runtime::stored_eras;
use holdfast_s3::encoding::time::iso_date;
use serde::{Deserialize, Serialize};

/// The take-overs that a data directory has seen, which show its side if the cluster has forked.
#[derive(Serialize, Deserialize, Default, Debug, Clone, PartialEq, Eq)]
pub struct DiskLineage {
    eras: Vec<u32>,
    /// When the store was last written, in Unix milliseconds. Set only if half of the disks have once taken over.
    last_write_ms: Option<u64>,
}

impl DiskLineage {
    /// Reads the take-overs that a member has seen since its layout `first`. Damage is left for its worker to report.
    pub fn read(data: &Path, first: &Layout) -> Self {
        let eras = stored_eras(data, first).unwrap_or_default();
        let was_forced = eras.last() > Some(&LayoutStamp::FOUNDING.era);
        let last_write = was_forced.then(|| last_write(data)).flatten();
        Self {
            eras,
            last_write_ms: last_write.and_then(|at| at.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()),
        }
    }

    pub fn rivals(&self, other: &Self) -> bool {
        have_forked(&self.eras, &other.eras)
    }
}

/// The time of a store's last write: the newest file directly in `rows`, where the journal of all writes lies.
fn last_write(data: &Path) -> Option<SystemTime> {
    let home = holdfast_store::rows_home(&data.join("store")).ok()?;
    let files = std::fs::read_dir(home.join("rows")).ok()?;
    files
        .filter_map(|file| file.ok()?.metadata().ok()?.modified().ok())
        .max()
}

/// Names the rival histories among these members, each with its directories and its last write. `None`: there is no fork.
pub fn describe_fork(members: &[(&Path, &DiskLineage)]) -> Option<String> {
    let mut sides: BTreeMap<_, (Option<u64>, Vec<String>)> = BTreeMap::new();
    for (path, history) in members {
        if members.iter().any(|(_, other)| history.rivals(other)) {
            let (last_write_ms, paths) = sides.entry(history.eras.last()).or_default();
            *last_write_ms = history.last_write_ms.max(*last_write_ms);
            paths.push(path.display().to_string());
        }
    }
    let mut sides = Vec::from_iter(sides.into_values());
    sides.sort();
    let newest_first = sides.iter().rev().map(|(last_write_ms, paths)| {
        let when = last_write_ms.map_or_else(|| "unknown".to_owned(), iso_date);
        format!("{} (last write {when})", paths.join(", "))
    });
    let sides = Vec::from_iter(newest_first).join("; ");
    (!sides.is_empty())
        .then(|| format!("the disks hold different histories, because each half has taken over: {sides}"))
}
