//! `replication sync` and `replication prune`: order a pass, and wait for it.
//!
//! **Invariant**: a prune deletes at most as many versions as it has shown to the user.

use std::io::{IsTerminal, stderr};
use std::time::{Duration, Instant};

use holdfast_client::ErrorKind;
use holdfast_client::rest::RestClient;
use holdfast_client::types::replication::{OrderPass, ReplicatedBucket, ReplicationPass};
use holdfast_s3::admin::replication_status::PROMOTED;
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{Printer, escape_control, note};
use holdfast_terminal::progress::StatusBoard;
use holdfast_terminal::wording::{amount, grouped};
use serde_json::json;
use tokio::time::sleep;

use crate::commands::replication::status::{
    details, headline, not_replicated, problem_lines, target_of, unsent_key_count,
};

pub const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often progress is printed when standard error is not a terminal.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// How long the command waits for a cluster or a target that fails. A node can restart within this time.
pub const FAILURE_MAX: Duration = Duration::from_secs(60);
/// The status names a differing key only once the replication queue is this far past the time when it was found.
const DIFFERENCE_DELAY: Duration = Duration::from_secs(1);
/// The most lines of replication progress on the terminal. A board higher than the terminal cannot be redrawn.
const BOARD_LINES_MAX: usize = 20;

pub async fn sync(rest: &RestClient, name: &str, json: bool) -> Result<(), Failure> {
    let (bucket, pass) = run_pass(rest, name, 0, json).await?;
    let text = format!(
        "{name} to {}: compared {}, and sent {} ({})",
        target_of(&bucket),
        amount(pass.compared, "version"),
        grouped(pass.sent),
        show_bytes(pass.sent_bytes)
    );
    finish(&bucket, &pass, text, true, json)
}

pub async fn prune(rest: &RestClient, name: &str, dry_run: bool, yes: bool, json: bool) -> Result<(), Failure> {
    let (bucket, counted) = run_pass(rest, name, 0, json).await?;
    let target = target_of(&bucket);
    let found = format!(
        "{target} has {} that hf://{name} lacks",
        amount(counted.surplus, "version")
    );
    if dry_run || counted.surplus == 0 {
        // A dry run has succeeded if it has found what to prune.
        return finish(&bucket, &counted, found, counted.surplus == 0, json);
    }
    if !yes {
        confirm(
            &format!("{found}, and pruning destroys those for good"),
            "if this cluster has lost them, copy them back from the target",
        )?;
    }
    let (bucket, pass) = run_pass(rest, name, counted.surplus, json).await?;
    let text = format!("deleted {} at {target}", amount(pass.pruned, "version"));
    finish(&bucket, &pass, text, true, json)
}

/// Prints the outcome of a replication pass, and fails if keys are unsent or differ, or the pass had gaps.
fn finish(
    bucket: &ReplicatedBucket,
    pass: &ReplicationPass,
    text: String,
    must_be_equal: bool,
    json: bool,
) -> Result<(), Failure> {
    let mut out = Printer::for_changes(json);
    out.line(text, || json!(bucket))?;
    for line in problem_lines(bucket).filter(|_| !json) {
        out.line(format_args!("  {line}"), || json!(null))?;
    }
    out.finish()?;
    let unsent = unsent_key_count(bucket);
    let failure = if unsent > 0 {
        let count = amount(unsent, "key");
        Failure::new(
            format!("{count} could not be sent or pruned"),
            format!("`holdfast replication status {}` has the reasons", bucket.bucket),
        )
    } else if must_be_equal && !bucket.problems.is_empty() {
        Failure::new(
            format!(
                "the target differs in at least {}",
                amount(bucket.problems.len() as u64, "key")
            ),
            format!("`holdfast replication status {}` has the remedies", bucket.bucket),
        )
    } else if pass.has_gaps {
        Failure::new(
            "the pass may have missed writes, because too many nodes were down",
            "see `holdfast cluster status`, and repeat the command when they are back",
        )
    } else {
        return Ok(());
    };
    let changes = Changes::Partial("the other keys are done".to_owned());
    Err(failure.exit(Exit::Partly).changes(changes))
}

/// Orders a replication pass, and waits until it has ended and the writes queued by then are sent or have failed.
async fn run_pass(
    rest: &RestClient,
    name: &str,
    prune_max: u64,
    json: bool,
) -> Result<(ReplicatedBucket, ReplicationPass), Failure> {
    let order = rest.order_pass(name, &OrderPass { prune_max }).await?.order;
    let board = StatusBoard::new("replication", json);
    let outcome = await_pass(rest, name, order, &board, json).await;
    board.finish();
    outcome.map_err(|failure| failure.changes(Changes::Partial("the pass stays ordered".to_owned())))
}

async fn await_pass(
    rest: &RestClient,
    name: &str,
    order: u64,
    board: &StatusBoard,
    json: bool,
) -> Result<(ReplicatedBucket, ReplicationPass), Failure> {
    let began = Instant::now();
    let (mut worked_at, mut reported_at, mut ended_at) = (began, began, None);
    loop {
        sleep(POLL_INTERVAL).await;
        let asked_at = Instant::now();
        let buckets = match rest.replication().await {
            Ok(list) => list.into_typed().buckets,
            Err(error) if error.kind == ErrorKind::Denied || worked_at.elapsed() >= FAILURE_MAX => {
                return Err(error.into());
            }
            Err(_) => continue,
        };
        let bucket = buckets.into_iter().find(|it| it.bucket == name && !it.is_paused);
        let bucket = bucket.ok_or_else(|| not_replicated(name))?;
        let ended = bucket.last_pass.clone().filter(|pass| pass.order >= order);
        let is_settled = ended.as_ref().is_some_and(|pass| {
            let waited = (asked_at - *ended_at.get_or_insert(asked_at)).saturating_sub(DIFFERENCE_DELAY);
            Duration::from_millis(bucket.lag_ms) <= waited || pass.has_gaps || !bucket.problems.is_empty()
        });
        match (&bucket.failure, ended) {
            (None, Some(pass)) if is_settled => return Ok((bucket, pass)),
            (None, _) => worked_at = Instant::now(),
            (Some(why), _) if why == PROMOTED => {
                let what = format!("{} has been promoted, and takes nothing more", target_of(&bucket));
                let advice = "move the clients to it, or run `holdfast replication failback`";
                return Err(Failure::new(what, advice).exit(Exit::Unavailable));
            }
            (Some(why), _) if worked_at.elapsed() >= FAILURE_MAX => {
                let what = format!("{} has got nothing for a minute: {why}", target_of(&bucket));
                let advice = "remove the cause; the replication then continues by itself";
                return Err(Failure::new(what, advice).exit(Exit::Unavailable));
            }
            (Some(_), _) => {}
        }
        let mut lines = [vec![headline(&bucket)], details(&bucket)].concat();
        lines.truncate(BOARD_LINES_MAX);
        let ordered = bucket.pass.as_ref().filter(|pass| pass.order >= order);
        let percent = ordered.map_or(0.0, |pass| 100.0 * pass.compared as f64 / pass.expected.max(1) as f64);
        board.show(percent, &lines);
        if !json && !stderr().is_terminal() && reported_at.elapsed() >= REPORT_INTERVAL {
            lines.iter().for_each(|line| note(escape_control(line)));
            reported_at = Instant::now();
        }
    }
}
