//! `repair`: makes every node check and repair all its data now, and shows the progress.
//!
//! Each node repairs and reports for itself, so the client asks every node, at the address that it
//! advertises or at one of the given endpoints. Nodes that cannot be reached are named and skipped,
//! and the exit code says so. The nodes go on if the client stops.

mod lost;
mod output;

use std::time::{Duration, Instant};

use clap::Args;
use futures_util::future::join_all;
use holdfast_client::rest::{AnswerField, RestAnswer, RestClient};
use holdfast_client::types::cluster::MemberJson;
use holdfast_client::types::repair::{Repair, RepairStatus, UnhealedKey};
use holdfast_client::{ErrorKind, field};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::print::Printer;
use holdfast_terminal::progress::StatusBoard;
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

use crate::commands::cluster::member_endpoints::{ANSWER_WITHIN, MemberEndpoints};
use crate::commands::cluster::repair::output::{
    RepairContext, RepairSummary, SkipReason, degraded_keys, node_line, summarize,
};
use crate::commands::secrets::master_key::require_after_repair;

/// Check all data now: every node reads its disk and compares it with the others
///
/// Then one node checks that every object has its data and its key, and names those that are lost.
/// Ctrl-C ends only the watching. Run the command again to see the progress.
#[derive(Args, Debug)]
pub struct RepairArgs {
    /// Only repair this node, given by name or id
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// Return when the repair has started
    #[arg(long)]
    pub detach: bool,
    /// Start no repair, but list all objects whose data are known to be lost
    #[arg(long, conflicts_with_all = ["node", "detach"])]
    pub lost: bool,
    #[command(flatten)]
    pub rest: RestArgs,
}

/// The interval of a repair's first polls. It is short, so that the command ends soon after a short repair.
const POLL_SOON: Duration = Duration::from_millis(100);
const POLL: Duration = Duration::from_millis(500);
const POLLS_SOON: u32 = 10;
/// How long `holdfast repair` waits for a node that has stopped answering.
const SILENT_MAX: Duration = Duration::from_secs(30);

pub struct RepairingNode {
    pub name: String,
    id: String,
    rest: Option<RestClient>,
    /// Whether this is the node that checks the objects of the whole cluster.
    checks_objects: bool,
    pub state: RepairState,
    /// The node's last answer that had a report.
    status: Option<RestAnswer<RepairStatus>>,
    answered_at: Instant,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RepairState {
    Running,
    Over,
    /// The node does not take part in the repair, or its result is not known.
    Skipped(SkipReason),
}

pub async fn run(args: RepairArgs, json: bool) -> Result<(), Failure> {
    if args.lost {
        return lost::list_all(&args.rest, json).await;
    }
    let mut members = find(&args).await?;
    // Installs the handler before the start, so that a Ctrl-C at any later moment says that the repair goes on.
    let mut interrupts =
        signal(SignalKind::interrupt()).map_err(|error| Failure::io("signals cannot be received", &error))?;
    start_all(&mut members).await?;
    if args.detach {
        return print_started(&members, json);
    }
    let board = StatusBoard::new("repair", json);
    tokio::select! {
        () = poll_all(&mut members, &board) => board.finish(),
        _ = interrupts.recv() => {
            board.finish();
            return Err(interrupted(&args));
        }
    }
    // Ignores a failure to fetch the cluster's status, because the repair's result must be printed anyway.
    let context = args
        .rest
        .client()?
        .cluster()
        .await
        .map(|cluster| RepairContext::of(&cluster));
    let context = RepairContext {
        key_failure: require_after_repair(&args.rest.client()?).await.err(),
        ..context.unwrap_or_default()
    };
    print_result(&members, &context, json)
}

/// The nodes to repair, each with its own REST endpoint.
async fn find(args: &RepairArgs) -> Result<Vec<RepairingNode>, Failure> {
    let cluster = args.rest.client()?.cluster().await?;
    let is_wanted = |member: &&MemberJson| {
        args.node
            .as_ref()
            .is_none_or(|wanted| [&member.name, &member.id].contains(&wanted))
    };
    let members: Vec<&MemberJson> = cluster.members.iter().filter(is_wanted).collect();
    if members.is_empty() {
        let node = args.node.as_deref().unwrap_or("?");
        return Err(Failure::new(
            format!("the cluster has no node {node}"),
            "`holdfast cluster members` lists the names",
        )
        .exit(Exit::NotFound));
    }
    let endpoints = MemberEndpoints::find(&args.rest, &cluster).await?;
    let mut needs_checker = true;
    let watched = members.into_iter().map(|member| {
        let rest = endpoints.client_of(member)?;
        Ok(RepairingNode {
            checks_objects: member.up && rest.is_some() && std::mem::take(&mut needs_checker),
            name: member.name.clone(),
            id: member.id.clone(),
            rest,
            state: RepairState::Running,
            status: None,
            answered_at: Instant::now(),
        })
    });
    watched.collect()
}

/// Starts the repair on all members. A denied token fails the whole command, because every node would refuse it.
async fn start_all(members: &mut [RepairingNode]) -> Result<(), Failure> {
    let asked = members.iter().map(|member| async move {
        let Some(rest) = &member.rest else {
            return Err(None);
        };
        match timeout(ANSWER_WITHIN, rest.start_repair(member.checks_objects)).await {
            Ok(answer) => answer.map_err(Some),
            Err(_) => Err(None),
        }
    });
    let answers = join_all(asked).await;
    for (member, answer) in members.iter_mut().zip(answers) {
        match answer {
            Ok(answer) if !is_from(member, &answer) => member.state = RepairState::Skipped(SkipReason::Elsewhere),
            Ok(answer) => member.update(answer),
            Err(Some(denied)) if denied.kind == ErrorKind::Denied => return Err(denied.into()),
            Err(Some(refused)) if refused.kind != ErrorKind::Unavailable => {
                member.state = RepairState::Skipped(SkipReason::Refused(refused.message));
            }
            Err(_) => member.state = RepairState::Skipped(SkipReason::Down),
        }
    }
    Ok(())
}

/// Whether an answer comes from `member`, whose address may belong to another node by now.
fn is_from(member: &RepairingNode, answer: &RepairStatus) -> bool {
    answer.node.id == member.id
}

impl RepairingNode {
    #[cfg(test)]
    pub fn with(name: &str, state: RepairState, report: Value) -> Self {
        Self {
            name: name.to_owned(),
            id: String::new(),
            rest: None,
            checks_objects: false,
            state,
            status: Some(RestAnswer::from_json(json!({ "repair": report })).expect("readable")),
            answered_at: Instant::now(),
        }
    }

    /// The node's last report on its repair.
    pub fn report(&self) -> Option<AnswerField<'_, Repair>> {
        let status = self.status.as_ref()?;
        field!(status.repair).some()
    }

    /// The keys that still lack a copy or fragment, by this node's report. Empty from a release before 0.4.0.
    fn degraded_keys(&self) -> Vec<UnhealedKey> {
        let keys = self
            .status
            .as_ref()
            .map(|status| status.json()["degraded_keys"].clone());
        keys.and_then(|keys| serde_json::from_value(keys).ok())
            .unwrap_or_default()
    }

    fn update(&mut self, answer: RestAnswer<RepairStatus>) {
        self.answered_at = Instant::now();
        let Some(report) = &answer.repair else {
            self.state = RepairState::Skipped(SkipReason::Restarted);
            return;
        };
        self.state = if report.running {
            RepairState::Running
        } else {
            RepairState::Over
        };
        self.status = Some(answer);
    }
}

/// Polls until no node is repairing any more.
async fn poll_all(members: &mut [RepairingNode], board: &StatusBoard) {
    let mut polls = 0;
    loop {
        show_progress(members, board);
        if members.iter().all(|member| member.state != RepairState::Running) {
            return;
        }
        sleep(if polls < POLLS_SOON { POLL_SOON } else { POLL }).await;
        polls += 1;
        let running = members.iter_mut().filter(|member| member.state == RepairState::Running);
        join_all(running.map(poll)).await;
    }
}

async fn poll(member: &mut RepairingNode) {
    let Some(rest) = &member.rest else { return };
    match timeout(ANSWER_WITHIN, rest.repair_status()).await {
        Ok(Ok(answer)) if is_from(member, &answer) => member.update(answer),
        _ if member.answered_at.elapsed() > SILENT_MAX => member.state = RepairState::Skipped(SkipReason::Lost),
        _ => {}
    }
}

/// Shows each node's progress, and their mean as the total, so that the bar never goes back.
fn show_progress(members: &[RepairingNode], board: &StatusBoard) {
    let percents: Vec<f64> = members
        .iter()
        .filter_map(|member| Some(member.report()?.percent))
        .collect();
    let lines: Vec<String> = members.iter().map(node_line).collect();
    board.show(percents.iter().sum::<f64>() / percents.len().max(1) as f64, &lines);
}

fn print_started(members: &[RepairingNode], json: bool) -> Result<(), Failure> {
    let mut out = Printer::new(json);
    let mut skipped = Vec::new();
    for member in members {
        let sentence = match &member.state {
            RepairState::Skipped(why) => {
                skipped.push(member.name.as_str());
                format!("{}  {why}", member.name)
            }
            _ => format!("{}  has started", member.name),
        };
        out.line(sentence, || value_of(member))?;
    }
    out.finish()?;
    match skipped.as_slice() {
        [] => Ok(()),
        skipped => Err(Failure::new(
            format!("the repair did not start on {}", skipped.join(", ")),
            "do what `holdfast cluster status` says, and run `holdfast repair` again",
        )
        .changes(Changes::Partial("the repair is running on the others".to_owned()))
        .exit(Exit::Partly)),
    }
}

fn print_result(members: &[RepairingNode], context: &RepairContext, json: bool) -> Result<(), Failure> {
    let mut out = Printer::new(json);
    for member in members {
        out.line(node_line(member), || value_of(member))?;
    }
    // With `--json`, the degraded keys get no lines of their own, because the summary lists them.
    for key in degraded_keys(members).iter().filter(|_| !json) {
        out.line(format!("degraded  hf://{key}"), Value::default)?;
    }
    if let Some(check) = lost::object_check(members).filter(|_| !json) {
        for key in check.lost_keys.iter().map(lost::path_of) {
            out.line(format!("lost  hf://{key}"), Value::default)?;
        }
    }
    let RepairSummary {
        sentence,
        total,
        failure,
    } = summarize(members, context);
    out.line(&sentence, || total)?;
    out.finish()?;
    failure.map_or(Ok(()), Err)
}

fn value_of(member: &RepairingNode) -> Value {
    let state = match &member.state {
        RepairState::Running => "running",
        RepairState::Over => "over",
        RepairState::Skipped(why) => why.word(),
    };
    json!({ "node": member.name, "state": state, "repair": member.report().map(|report| report.json()) })
}

fn interrupted(args: &RepairArgs) -> Failure {
    let node = args.node.as_ref().map(|node| format!(" --node {node}"));
    Failure::new(
        "interrupted: the repair goes on without being watched",
        format!("watch it again with `holdfast repair{}`", node.unwrap_or_default()),
    )
    .changes(Changes::Partial(
        "the repair goes on; each server logs its end".to_owned(),
    ))
    .exit(Exit::Interrupted)
}
