//! Finds the directories of this machine that lie on one drive, for the log and for `--check` (rule R5).
//!
//! They start all the same, as in earlier releases. The status counts them as one disk.

use std::collections::BTreeMap;

use crate::launcher::directories::{Directory, DiskVerdict};

/// One warning for each drive on which several workers would run.
pub fn warnings(directories: &[Directory], verdicts: &[DiskVerdict]) -> Vec<String> {
    let mut by_drive: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (directory, verdict) in directories.iter().zip(verdicts) {
        let used = directory
            .inspection
            .filter(|_| !matches!(verdict, DiskVerdict::Idle(_)));
        for drive in used.iter().flat_map(|inspection| &inspection.devices) {
            let path = directory.path.display().to_string();
            by_drive.entry(drive).or_default().push(path);
        }
    }
    let shared = by_drive.into_iter().filter(|(_, paths)| paths.len() > 1);
    let describe = |(drive, paths): (&str, Vec<String>)| {
        format!(
            "{} lie on one drive ({drive}), so they fail together and count as one disk. Give each directory a drive of \
             its own, or add --allow-shared-disk if they are meant to share one",
            paths.join(", ")
        )
    };
    shared.map(describe).collect()
}
