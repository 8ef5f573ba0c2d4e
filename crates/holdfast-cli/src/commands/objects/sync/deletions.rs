//! `sync --delete`: confirms that the source lacks each path, and then deletes it from the target.

use std::sync::Arc;

use holdfast_client::{CHANGED_MEANWHILE, Error, HfUri};
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::print::{Printer, note};
use holdfast_text::escape::escape_control;
use serde_json::json;

use crate::commands::objects::file_tree::join_key;
use crate::commands::objects::sync::direction::{Direction, SyncEnds};
use crate::commands::objects::sync::listing::{self, FileInfo, FileMap};
use crate::commands::objects::transfers::run_all;

/// The most keys in one `DeleteObjects` request, which is S3's limit.
const BATCH_KEYS_MAX: usize = 1_000;

/// Checks again that the source lacks these paths, and drops the files that have reappeared. A listing may be
/// incomplete (rules M7, J1), and the source may have changed during the copies.
pub async fn confirm(ends: &SyncEnds, paths: &mut FileMap) -> Result<(), Failure> {
    match &ends.direction {
        Direction::Down { from, .. } | Direction::Within { from, .. } => {
            listing::confirm_absence(&ends.stores, from, paths).await
        }
        Direction::Up { from, .. } => {
            for (path, seen) in std::mem::take(paths) {
                if listing::has_or_hides(from, &path)? {
                    note(escape_control(&format!(
                        "not deleted: {path} has reappeared in the source"
                    )));
                } else {
                    paths.insert(path, seen);
                }
            }
            Ok(())
        }
    }
}

/// Prints the paths, deletes them, and returns how many were deleted.
pub async fn delete(ends: &Arc<SyncEnds>, paths: &FileMap, out: &mut Printer) -> Result<u64, Failure> {
    for path in paths.keys() {
        out.line(
            format!("deleting {path}"),
            || json!({ "action": "deleting", "path": path }),
        )?;
    }
    out.flush()?;
    let mut deleted = 0;
    let done = match &ends.direction {
        Direction::Up { to, .. } | Direction::Within { to, .. } if ends.is_sole_writer => {
            delete_in_batches(ends, to, paths, &mut deleted).await
        }
        _ => delete_unchanged(ends, paths, &mut deleted).await,
    };
    let state = format!(
        "everything was copied, and {deleted} of {} files were deleted",
        paths.len()
    );
    done.map_err(|failure| failure.changes(Changes::Partial(state)))?;
    Ok(deleted)
}

async fn delete_in_batches(ends: &SyncEnds, prefix: &HfUri, paths: &FileMap, deleted: &mut u64) -> Result<(), Failure> {
    let keys: Vec<String> = paths.keys().map(|path| join_key(&prefix.key, path)).collect();
    for batch in keys.chunks(BATCH_KEYS_MAX) {
        ends.stores.target().delete_objects(&prefix.bucket, batch).await?;
        *deleted += batch.len() as u64;
    }
    Ok(())
}

async fn delete_unchanged(ends: &Arc<SyncEnds>, paths: &FileMap, deleted: &mut u64) -> Result<(), Failure> {
    let delete = |(path, seen): (String, FileInfo)| {
        let ends = Arc::clone(ends);
        async move {
            match ends.delete(&path, &seen).await {
                Err(error) if !error.has_code(CHANGED_MEANWHILE) => Err(error.into()),
                outcome => Ok(outcome),
            }
        }
    };
    let on_done = |outcome: Result<(), Error>| {
        match outcome {
            Ok(()) => *deleted += 1,
            Err(changed) => note(escape_control(&format!("not deleted: {changed}"))),
        }
        Ok(())
    };
    let jobs = paths.clone().into_iter().collect();
    run_all(jobs, ends.stores.transfer.parallel, delete, on_done).await
}
