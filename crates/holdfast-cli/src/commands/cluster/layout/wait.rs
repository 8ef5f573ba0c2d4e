//! Shows the progress of a change until the last chunk has moved. The node that was asked may be the
//! one that leaves, so the other members are asked when it stops answering.

use std::io::{IsTerminal, stderr};
use std::time::{Duration, Instant};

use holdfast_client::connection::{Url, leaves_tls};
use holdfast_client::rest::RestAnswer;
use holdfast_client::types::layout::{ChangePhase, LayoutStatus};
use holdfast_client::types::recovery::Diagnosis;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::print::note;
use holdfast_terminal::progress::StatusBoard;
use tokio::time::{sleep, timeout};

use super::output::progress_lines;
use super::read_status;
use crate::commands::cluster::member_endpoints::ANSWER_WITHIN;
use crate::commands::cluster::status::guidance_of;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often a progress line is printed when standard error is not a terminal.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The kinds of diagnosis that mean damage. Where a member is down or full, that is the diagnosis instead.
const DAMAGE_KINDS: [&str; 3] = ["data_loss", "chunk_short", "copies_missing"];

/// Polls until the layout, from `epoch` on, is in one of the phases `ends`. `known` supplies the members' endpoints.
pub async fn until(
    ends: &[ChangePhase],
    args: &RestArgs,
    known: &LayoutStatus,
    epoch: u64,
    json: bool,
) -> Result<RestAnswer<LayoutStatus>, Failure> {
    let endpoints = endpoints(args, known)?;
    let board = StatusBoard::new("layout", json);
    let outcome = tokio::select! {
        outcome = poll(ends, args, endpoints, epoch, &board, json) => outcome,
        _ = tokio::signal::ctrl_c() => Err(Failure::new("interrupted", "").exit(Exit::Interrupted)),
    };
    board.finish();
    outcome.map_err(|failure| {
        failure
            .with_advice("follow it with `holdfast cluster layout --wait`, at a member that stays")
            .changes(Changes::Partial("the change goes on".to_owned()))
    })
}

/// The endpoints of the command line, followed by those of the members.
fn endpoints(args: &RestArgs, known: &LayoutStatus) -> Result<Vec<Url>, Failure> {
    let given = args.endpoints()?;
    let advertised = known.members.iter().filter_map(|member| Url::parse(&member.rest).ok());
    let usable = advertised.filter(|endpoint| !leaves_tls(&given, endpoint.as_str()));
    Ok(given.iter().cloned().chain(usable).collect())
}

/// The status's diagnosis after a change, if it is about damage. A change ends without what nobody can mend (rule U2).
/// The change has succeeded in any case, so a status that cannot be read is no failure.
pub(super) async fn remaining_damage(args: &RestArgs, ended: &LayoutStatus) -> Option<Diagnosis> {
    for endpoint in endpoints(args, ended).ok()? {
        let rest = args.client_at(vec![endpoint]).ok()?;
        if let Ok(Ok(cluster)) = timeout(ANSWER_WITHIN, rest.cluster()).await {
            let diagnosis = guidance_of(&cluster)?.diagnosis;
            return diagnosis.filter(|found| DAMAGE_KINDS.contains(&&*found.kind));
        }
    }
    None
}

async fn poll(
    ends: &[ChangePhase],
    args: &RestArgs,
    mut endpoints: Vec<Url>,
    epoch: u64,
    board: &StatusBoard,
    json: bool,
) -> Result<RestAnswer<LayoutStatus>, Failure> {
    let mut rest = args.client_at(endpoints.clone())?;
    let (mut heard_at, mut reported_at, mut phase) = (Instant::now(), Instant::now(), ChangePhase::Idle);
    loop {
        let silent = |_| Err(Failure::new("no member answers", "").exit(Exit::Unavailable));
        match timeout(ANSWER_WITHIN, read_status(&rest)).await.unwrap_or_else(silent) {
            Ok(status) if status.epoch < epoch => {}
            Ok(status) if ends.contains(&status.progress.phase) => return Ok(status),
            Ok(status) => {
                let (progress, lines) = (&status.progress, progress_lines(&status.progress));
                heard_at = Instant::now();
                board.show(bar_percent(&status), &lines);
                if !stderr().is_terminal() && (progress.phase != phase || reported_at.elapsed() >= REPORT_INTERVAL) {
                    note_unless_json(&lines.join(" "), json);
                    (reported_at, phase) = (heard_at, progress.phase);
                }
            }
            Err(failure) if heard_at.elapsed() >= SILENCE_MAX => return Err(failure),
            Err(_) => {
                endpoints.rotate_left(1);
                rest = args.client_at(endpoints.clone())?;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// A layout change's progress bar, in percent. Filling new homes takes the first tenth, unless it also moves chunks.
fn bar_percent(status: &LayoutStatus) -> f64 {
    let percent = status.progress.percent.unwrap_or_default() as f64;
    let moves_chunks = status.members.iter().any(|member| member.bytes_left > Some(0));
    match status.progress.phase {
        ChangePhase::Converting => percent,
        ChangePhase::Filling if !moves_chunks => percent / 10.0,
        _ => 10.0 + percent * 0.9,
    }
}

pub fn note_unless_json(line: &str, json: bool) {
    if !json {
        note(line);
    }
}
