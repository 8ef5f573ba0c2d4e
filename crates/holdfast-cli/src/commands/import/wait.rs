//! Polls the status of imports, and shows their progress until a condition holds.

use std::io::{IsTerminal, stderr};
use std::time::{Duration, Instant};

use holdfast_client::ErrorKind;
use holdfast_client::rest::RestClient;
use holdfast_client::types::imports::{ImportList, ImportStage, ImportStatus};
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::print::{escape_control, note};
use holdfast_terminal::progress::StatusBoard;
use tokio::time::sleep;

use crate::commands::import::wording::{failure_line, progress_line};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often progress is printed when standard error is not a terminal.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// How long the command keeps polling a cluster that does not answer. A node can restart within this time.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The most lines of import progress on the terminal. A board that is higher than the terminal cannot be redrawn.
const BOARD_LINES_MAX: usize = 20;

/// The imports of the named buckets. Without names, those that are not finished.
pub fn select(list: &ImportList, buckets: &[String]) -> Result<Vec<ImportStatus>, Failure> {
    if let Some(name) = buckets
        .iter()
        .find(|name| list.imports.iter().all(|import| import.bucket != **name))
    {
        let what = format!("bucket {name} is not being imported");
        return Err(Failure::new(what, "`holdfast import status` lists all imports").exit(Exit::NotFound));
    }
    let is_selected = |import: &&ImportStatus| match buckets {
        [] => import.stage != ImportStage::Finished,
        _ => buckets.contains(&import.bucket),
    };
    Ok(list.imports.iter().filter(is_selected).cloned().collect())
}

pub fn bucket_names(imports: &[ImportStatus]) -> Vec<String> {
    imports.iter().map(|import| import.bucket.clone()).collect()
}

/// Returns the imports of these buckets once `has_ended` holds for all of them.
pub async fn until(
    rest: &RestClient,
    buckets: &[String],
    json: bool,
    has_ended: impl Fn(&ImportStatus) -> bool,
) -> Result<Vec<ImportStatus>, Failure> {
    let board = StatusBoard::new("import", json);
    let outcome = poll(rest, buckets, &board, json, has_ended).await;
    board.finish();
    outcome.map_err(|failure| failure.changes(Changes::Partial("the import goes on".to_owned())))
}

/// Polls the imports until all have ended. It installs no Ctrl-C handler, which would stay and block a later prompt.
async fn poll(
    rest: &RestClient,
    buckets: &[String],
    board: &StatusBoard,
    json: bool,
    has_ended: impl Fn(&ImportStatus) -> bool,
) -> Result<Vec<ImportStatus>, Failure> {
    let (mut heard_at, mut reported_at) = (Instant::now(), Instant::now());
    loop {
        match rest.imports().await {
            Ok(list) => {
                heard_at = Instant::now();
                let imports = select(&list, buckets)?;
                let running: Vec<&ImportStatus> = imports.iter().filter(|import| !has_ended(import)).collect();
                if running.is_empty() {
                    return Ok(imports);
                }
                board.show(percent(&imports, &has_ended), &board_lines(&running));
                if (json || !stderr().is_terminal()) && reported_at.elapsed() >= REPORT_INTERVAL {
                    report(&running, json);
                    reported_at = heard_at;
                }
            }
            Err(error) if error.kind == ErrorKind::Denied || heard_at.elapsed() >= SILENCE_MAX => {
                return Err(error.into());
            }
            Err(_) => {}
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Prints the progress of running imports. With `--json` it prints only failures, lest the command seem to hang.
fn report(running: &[&ImportStatus], json: bool) {
    for import in running.iter().filter(|import| !json || import.failure.is_some()) {
        lines_of(import).for_each(|line| note(escape_control(&line)));
    }
}

fn lines_of(import: &ImportStatus) -> impl Iterator<Item = String> {
    [progress_line(import)]
        .into_iter()
        .chain(failure_line(import).map(|line| format!("  {line}")))
}

fn board_lines(running: &[&ImportStatus]) -> Vec<String> {
    let mut running = running.to_vec();
    running.sort_by_key(|import| import.failure.is_none());
    let mut lines: Vec<String> = running.into_iter().flat_map(lines_of).collect();
    if lines.len() > BOARD_LINES_MAX {
        lines.truncate(BOARD_LINES_MAX);
        lines.push("and more, which `holdfast import status` lists".to_owned());
    }
    lines
}

/// The overall progress of the imports. It is 0 until all buckets are counted, because the bar cannot go back.
fn percent(imports: &[ImportStatus], has_ended: impl Fn(&ImportStatus) -> bool) -> f64 {
    let (mut done, mut total) = (0.0, 0.0);
    for import in imports {
        let Some(versions) = import.versions_total.or(has_ended(import).then_some(0)) else {
            return 0.0;
        };
        total += versions as f64;
        done += if has_ended(import) {
            versions
        } else {
            import.versions_done.min(versions)
        } as f64;
    }
    100.0 * done / f64::max(total, 1.0)
}
