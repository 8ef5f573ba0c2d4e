//! Shows backups, and the progress of the commands that work on them.

use std::io::{IsTerminal, stderr};
use std::pin::pin;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use holdfast_backup::archive::BackupCatalog;
use holdfast_backup::format::BackupSummary;
use holdfast_backup::progress::{WorkCounts, WorkProgress};
use holdfast_s3::encoding::time::iso_date;
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{TextTable, escape_control, note, short_date, table};
use holdfast_terminal::progress::StatusBoard;
use holdfast_terminal::wording::{amount, grouped, rough_duration};
use serde_json::{Value, json};

const DRAW_INTERVAL: Duration = Duration::from_millis(250);
/// How often progress is logged when standard error is no terminal, and the least time between two retry notes.
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// When estimating the time left, each version counts as this many bytes.
const BYTES_PER_VERSION: u64 = 32 << 10;

/// Shows the progress on standard error until the work has ended.
pub async fn with_progress<T>(what: &str, progress: &WorkProgress, json: bool, work: impl Future<Output = T>) -> T {
    let (board, began, mut logged) = (StatusBoard::new(what, json), Instant::now(), Instant::now());
    let mut work = pin!(work);
    loop {
        if let Ok(outcome) = tokio::time::timeout(DRAW_INTERVAL, &mut work).await {
            board.finish();
            return outcome;
        }
        let (share, line) = progress_line(&progress.counts(), began.elapsed());
        if !json && !stderr().is_terminal() && logged.elapsed() >= LOG_INTERVAL {
            note(escape_control(&line));
            logged = Instant::now();
        }
        board.show(100.0 * share, &[line]);
    }
}

/// The fraction of a backup, check or restore that is done, and the progress line for it.
fn progress_line(counts: &WorkCounts, elapsed: Duration) -> (f64, String) {
    let done = counts.bytes + counts.versions * BYTES_PER_VERSION;
    let expected = counts.expected_bytes + counts.expected_versions * BYTES_PER_VERSION;
    let share = (done as f64 / expected.max(1) as f64).min(1.0);
    let mut line = format!("{} of {}", show_bytes(counts.bytes), show_bytes(counts.expected_bytes));
    if !counts.bucket.is_empty() {
        let versions = amount(counts.expected_versions, "version");
        line = format!(
            "{}: {} of about {versions}, {line}",
            counts.bucket,
            grouped(counts.versions)
        );
    }
    if share > 0.0 {
        let left_s = elapsed.as_secs_f64() * (1.0 - share) / share;
        line.push_str(&format!(", {} left", rough_duration(left_s as u64)));
    }
    (share, line)
}

/// Summarises a backup's contents, as in `3 buckets, 1,200 versions, 4.2 GiB`.
pub fn contents(backup: &BackupSummary) -> String {
    let buckets = amount(backup.buckets.len() as u64, "bucket");
    format!(
        "{buckets}, {}, {}",
        amount(backup.versions(), "version"),
        show_bytes(backup.bytes())
    )
}

pub fn backup_json(backup: &BackupSummary) -> Value {
    json!({
        "id": backup.id, "cluster_id": backup.cluster_id, "began_ms": backup.began_ms, "ended_ms": backup.ended_ms,
        "is_whole": backup.is_whole(), "is_partial": backup.is_partial, "gaps": backup.gaps,
        "buckets": Vec::from_iter(backup.buckets.iter().map(|bucket| &bucket.name)),
        "versions": backup.versions(), "bytes": backup.bytes(),
    })
}

pub fn backup_table<'a>(backups: impl IntoIterator<Item = &'a BackupSummary>) -> TextTable {
    let mut rows = table(&["backup", "ended (utc)", "buckets", "versions", "size", "whole"]);
    for backup in backups {
        let names = Vec::from_iter(backup.buckets.iter().map(|bucket| bucket.name.as_str()));
        rows.add([
            backup.id.clone(),
            short_date(&iso_date(backup.ended_ms)),
            if backup.is_partial {
                format!("only {}", names.join(", "))
            } else {
                grouped(names.len() as u64)
            },
            grouped(backup.versions()),
            show_bytes(backup.bytes()),
            if backup.is_whole() {
                "yes".to_owned()
            } else {
                format!("no: {}", amount(backup.gaps.len() as u64, "gap"))
            },
        ]);
    }
    rows
}

/// Prints `kind: text` to standard error, with control characters escaped so that it stays one line.
pub fn note_line(kind: &str, text: &str) {
    note(format_args!("{kind}: {}", escape_control(text)));
}

/// Prints why a request is retried, at most once in `LOG_INTERVAL`, because several requests fail at once.
pub fn note_retry(why: &str) {
    static NOTED_AT: Mutex<Option<Instant>> = Mutex::new(None);
    let mut noted_at = NOTED_AT.lock().unwrap_or_else(PoisonError::into_inner);
    if noted_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
        *noted_at = Some(Instant::now());
        note_line("retrying", why);
    }
}

pub fn warn_of_unreadable(catalog: &BackupCatalog) {
    for id in &catalog.damaged_receipts {
        let lost = "has lost its erasure codes and the options of the audit log; run `holdfast backup check`";
        note_line("warning", &format!("the backup {id} {lost}"));
    }
    for id in &catalog.unreadable {
        note_line(
            "warning",
            &format!("the backup {id} is damaged or missing, and is left out; run `holdfast backup check`"),
        );
    }
}
