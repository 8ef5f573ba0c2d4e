//! `holdfast recover`: shows the step that the node proposes, asks, and follows it to its end.

use std::time::{Duration, Instant};

use clap::Args;
use holdfast_client::rest::RestClient;
use holdfast_client::types::advice::Advice;
use holdfast_client::types::cluster::MemberJson;
use holdfast_client::types::layout::{ChangePhase, LayoutStatus};
use holdfast_client::types::recovery::{Recovery, RecoveryProposal};
use holdfast_terminal::confirm::{can_ask, confirm};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::print::{Printer, escape_control};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{PREVIEWS_MAX, read_status, wait};
use crate::commands::cluster::status;

/// The layout phases in which `recover` stops waiting. An interrupted erasure-code conversion may need weeks more.
const ENDS: [ChangePhase; 2] = [ChangePhase::Idle, ChangePhase::Converting];
/// How often a recovery polls. Members learn of a death or a new disk within about this time of each other.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// How long to wait while members compare their records after a rebuild, which may take long in a large cluster.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(30);
/// How long to wait for an admitted node to join. It retries within three seconds, and then starts.
const JOIN_WITHIN: Duration = Duration::from_secs(60);
const ADMIT_STEP: &str = "admit";
const END_REFILL_STEP: &str = "end_refill";
const SINGLE_COPIES_STEP: &str = "accept_single_copies";
/// Accepting single copies moves no data, and must not wait for an earlier change that needs the absent server.
const ALL_PHASES: [ChangePhase; 5] = [
    ChangePhase::Idle,
    ChangePhase::Filling,
    ChangePhase::Moving,
    ChangePhase::Finishing,
    ChangePhase::Converting,
];

/// Recover from lost disks or hosts: propose the safest step, say what it risks, and ask
#[derive(Args, Debug)]
pub struct RecoverArgs {
    /// Do not ask. This alone never gives up data, and admits no node
    #[arg(short, long)]
    pub yes: bool,
    /// Only show the proposal
    #[arg(short = 'n', long)]
    pub dry_run: bool,
    /// Return before the data are rebuilt
    #[arg(long)]
    pub no_wait: bool,
    /// Allow a step that may lose acknowledged writes, if there is no other. Make a backup first
    #[arg(long)]
    pub give_up: bool,
    /// With --give-up: go on although no member has the buckets and access keys, which are then gone
    #[arg(long, requires = "give_up")]
    pub accept_empty_registry: bool,
    /// With --yes: admit a node that you have given a new disk. It gets all keys of the cluster
    #[arg(long)]
    pub admit: bool,
    #[command(flatten)]
    pub rest: RestArgs,
}

pub async fn run(args: RecoverArgs, json: bool) -> Result<(), Failure> {
    let mut done = None;
    let ended = take_steps(args, json, &mut done).await;
    ended.map_err(|failure| match done {
        Some(done) if failure.changes == Changes::None && !failure.what.is_empty() => {
            failure.changes(Changes::Partial(done.to_owned()))
        }
        _ => failure,
    })
}

/// Keeps in `done` what the cluster has accepted, because a later refusal or error knows only of its own request.
async fn take_steps(mut args: RecoverArgs, json: bool, done: &mut Option<&'static str>) -> Result<(), Failure> {
    let (rest, mut out) = (args.rest.client()?, Printer::for_changes(json));
    note_mount_delay(&rest, json).await;
    let mut proposals = 0;
    let (before, applied, step, afterwards) = loop {
        proposals += 1;
        let is_retried = |error: &holdfast_client::Error| {
            (error.has_code("proposal_outdated") || error.has_code("layout_outdated")) && proposals < PREVIEWS_MAX
        };
        let recovery = match rest.recovery().await {
            Err(error) if is_retried(&error) => continue,
            Err(error) if error.has_code("no_such_resource") => {
                let advice = "do what `holdfast cluster status` says, or ask a node that is upgraded";
                return Err(Failure::new(
                    "the node runs a release that proposes no recovery",
                    advice,
                ));
            }
            answer => answer?,
        };
        let before = read_status(&rest).await?;
        let Some(proposal) = &recovery.proposal else {
            // Stays silent about a broken cluster here, because the status that follows says what to do or to wait for.
            let action = recovery.diagnosis.as_ref().map(|found| found.action.clone());
            if json || action.is_none() {
                out.line("The cluster has no step to propose.", || recovery.into_json())?;
            }
            out.finish()?;
            return without_proposal(&args, &before, action, json).await;
        };
        out.lines(proposal_text(&recovery, proposal), || recovery.json().clone())?;
        out.flush()?;
        if args.dry_run {
            return Ok(());
        }
        require_consent(&recovery, proposal, &args)?;
        let admits = proposal.step == ADMIT_STEP;
        let answer = if admits {
            rest.admit_returning_nodes(&proposal.id).await
        } else if proposal.empties_registry {
            rest.give_up_registry(&proposal.id).await
        } else {
            rest.recover(&proposal.id, args.give_up).await
        };
        match answer {
            // After admitting a node with a new disk, loops again: replacing its old member needs its own prompt.
            Ok(_) if admits => {
                // Clears `--admit`, which must not also admit a node that asks later.
                args.admit = false;
                *done = Some("the node was admitted, and has the keys of the cluster; it has not taken its place yet");
                await_admitted(&rest, &proposal.id, json).await?;
            }
            Ok(applied) => break (before, applied, proposal.step.clone(), proposal.afterwards.clone()),
            // No retry with --yes if the next proposal might give up more or admit another node, as nobody reads it.
            Err(error) if is_retried(&error) && !((args.give_up || admits) && args.yes) => {
                wait::note_unless_json("The cluster has changed meanwhile. Checking it again.", json);
                sleep(POLL_INTERVAL).await;
            }
            Err(error) => return Err(error.into()),
        }
    };
    *done = Some("the recovery has begun");
    let text = if args.no_wait {
        "The recovery has begun. Follow it with `holdfast cluster status`.".to_owned()
    } else if step == SINGLE_COPIES_STEP {
        wait::until(&ALL_PHASES, &args.rest, &before, applied.epoch, json).await?;
        let status = status::status_text(&rest.cluster().await?, false, None);
        format!("Large writes are accepted with a single copy. What remains:\n{status}")
    } else {
        if step == END_REFILL_STEP {
            await_refills(&rest, json).await?;
        } else {
            await_change(&args.rest, &before, applied.epoch, json).await?;
        }
        if json { String::new() } else { final_state(&rest).await? }
    };
    print_ending(out, text, applied.into_json(), &afterwards)
}

/// Waits until the layout change ends, or until it is stuck in a way that only the operator can unblock.
async fn await_change(rest: &RestArgs, before: &LayoutStatus, epoch: u64, json: bool) -> Result<(), Failure> {
    let client = rest.client()?;
    tokio::select! {
        ended = wait::until(&ENDS, rest, before, epoch, json) => ended.map(drop),
        stuck = failure_once_stuck(&client) => Err(stuck),
    }
}

/// Polls the status until the change is stuck, and returns that as the command's failure.
async fn failure_once_stuck(rest: &RestClient) -> Failure {
    const INTERVAL: Duration = Duration::from_secs(5);
    /// Moving data may free a full disk, so a change that waits for one is stuck only after this long without progress.
    const IDLE_MIN: Duration = Duration::from_secs(60);
    let (mut bytes_left, mut moved_at) = (None, Instant::now());
    loop {
        sleep(INTERVAL).await;
        let left: Option<u64> = (rest.layout_status().await.ok())
            .map(|layout| layout.members.iter().filter_map(|member| member.bytes_left).sum());
        if left != bytes_left {
            (bytes_left, moved_at) = (left, Instant::now());
        }
        let diagnosis = (rest.cluster().await.ok()).and_then(|cluster| status::guidance_of(&cluster)?.diagnosis);
        let problem = diagnosis.and_then(|found| match &*found.kind {
            "change_stuck" => Some(found.problem),
            "disk_full" if moved_at.elapsed() >= IDLE_MIN => {
                (found.others.into_iter()).find_map(|other| (other.kind == "change_stuck").then_some(other.message))
            }
            _ => None,
        });
        if let Some(problem) = problem {
            let failure = Failure::new(problem, "do what `holdfast cluster status` says, and erase nothing");
            let state = Changes::Partial("the change of the members goes on once that is resolved".to_owned());
            return failure.changes(state).exit(Exit::Partly);
        }
    }
}

/// Prints the result. After giving up, its last line names the salvage (rule U4).
fn print_ending(mut out: Printer, mut text: String, mut value: Value, afterwards: &Advice) -> Result<(), Failure> {
    if !afterwards.ways.is_empty() {
        text = format!("{}\nNext: {}.", text.trim_end(), escape_control(&afterwards.text()));
        value["next"] = json!(afterwards);
    }
    out.lines(text, || value)?;
    out.finish()
}

/// Notes that a new mount takes seconds to show: a launcher polls mounts once per tick, and must then inform the node.
async fn note_mount_delay(rest: &RestClient, json: bool) {
    if !json
        && let Ok(cluster) = rest.cluster().await
        && cluster.idle_disks.iter().any(|disk| disk.cause == "not_mounted")
    {
        let note = "A new mount takes some seconds to show. If you have just mounted a disk, run this again in 15 s.";
        wait::note_unless_json(note, json);
    }
}

/// Waits briefly for the members to catch up, and says whether the recovery is complete.
async fn final_state(rest: &RestClient) -> Result<String, Failure> {
    let began_at = Instant::now();
    loop {
        let cluster = rest.cluster().await?;
        let (diagnosis, status) = (&cluster.json()["diagnosis"], status::status_text(&cluster, false, None));
        if diagnosis.is_null() {
            return Ok(format!(
                "The recovery is complete. `holdfast repair` checks every object.\n{status}"
            ));
        }
        if diagnosis["kind"] != "catching_up" || !diagnosis["others"][0].is_null() {
            return Ok(format!(
                "This step has ended. `holdfast repair` checks every object. What remains:\n{status}"
            ));
        }
        if began_at.elapsed() >= CATCH_UP_WITHIN {
            let text = "The recovery is not complete yet: the data have moved, but the copies are still being compared. \
                        Keep everything running until `holdfast cluster status` shows no problem.";
            return Ok(text.to_owned());
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Prints the status if no step is proposed, after waiting for any healing that the cluster has begun by itself.
async fn without_proposal(
    args: &RecoverArgs,
    layout: &LayoutStatus,
    mut action: Option<String>,
    json: bool,
) -> Result<(), Failure> {
    let is_healing = !ENDS.contains(&layout.progress.phase) && layout.progress.stuck.is_none();
    if is_healing && !args.dry_run && !args.no_wait {
        await_change(&args.rest, layout, layout.epoch, json).await?;
        action = None;
    }
    status::print(&args.rest.client()?.cluster().await?, false, action.as_deref(), json)
}

/// Waits until the admitted node has joined, so that the cluster proposes the next step. While it proposes to remove the
/// dead member without a replacement, or to accept single copies, the node has not joined yet.
async fn await_admitted(rest: &RestClient, admission: &str, json: bool) -> Result<(), Failure> {
    wait::note_unless_json("Waiting for the node to join.", json);
    let began_at = Instant::now();
    while began_at.elapsed() < JOIN_WITHIN {
        sleep(POLL_INTERVAL).await;
        let is_next =
            |next: &RecoveryProposal| next.id != admission && !["remove", SINGLE_COPIES_STEP].contains(&&*next.step);
        match rest.recovery().await {
            Ok(recovery) if recovery.diagnosis.is_none() || recovery.proposal.as_ref().is_some_and(is_next) => {
                return Ok(());
            }
            Err(error) if !error.has_code("layout_outdated") => return Err(error.into()),
            _ => {}
        }
    }
    let failure = Failure::new(
        "the admitted node has not taken its place within a minute",
        "read its log, and do what `holdfast cluster status` says",
    );
    let state = Changes::Partial("the node may have joined as a spare".to_owned());
    Err(failure.changes(state).exit(Exit::Partly))
}

fn proposal_text(recovery: &Recovery, proposal: &RecoveryProposal) -> String {
    let problem = recovery
        .diagnosis
        .iter()
        .map(|found| format!("Problem:  {}", found.problem));
    let risks = proposal.risks.iter().map(|risk| format!("- {risk}"));
    let lines = problem.chain([format!("Proposal: {}", proposal.summary)]).chain(risks);
    Vec::from_iter(lines.map(|line| escape_control(&line).into_owned())).join("\n")
}

fn require_consent(recovery: &Recovery, proposal: &RecoveryProposal, args: &RecoverArgs) -> Result<(), Failure> {
    let admits = proposal.step == ADMIT_STEP;
    let warning = if proposal.empties_registry {
        "giving up would leave no bucket and no access key, because no running member has them"
    } else if proposal.gives_up {
        "this step may lose acknowledged writes for good"
    } else if admits {
        "this step gives all keys of the cluster to a node with an empty disk"
    } else if proposal.step == SINGLE_COPIES_STEP {
        "after this step, one failed disk can lose new large objects"
    } else {
        "this changes the cluster as shown"
    };
    let lacks_flag = (proposal.gives_up && !args.give_up)
        || (proposal.empties_registry && !args.accept_empty_registry)
        || (admits && !args.admit && (args.yes || !can_ask()));
    if lacks_flag {
        let failure = Failure::usage(warning, "do what `holdfast cluster status` says");
        return Err(status::with_advice_of(recovery.diagnosis.as_ref(), failure));
    }
    if args.yes {
        return Ok(());
    }
    confirm(warning, "run the command again when you are ready")
}

async fn await_refills(rest: &RestClient, json: bool) -> Result<(), Failure> {
    let is_filling = |member: &&MemberJson| member.facts.as_ref().is_some_and(|facts| facts.soundness == "filling");
    let mut reported_at = Instant::now();
    loop {
        let cluster = rest.cluster().await?;
        let filling = cluster.members.iter().filter(|member| member.up).filter(is_filling);
        let names = Vec::from_iter(filling.map(|member| member.name.as_str())).join(", ");
        if names.is_empty() {
            return Ok(());
        }
        if reported_at.elapsed() >= REPORT_INTERVAL {
            // Fails if the cluster again proposes to end a disk's refill: a lost datagram or a restart drops that
            // request.
            if rest
                .recovery()
                .await?
                .proposal
                .as_ref()
                .is_some_and(|next| next.step == END_REFILL_STEP)
            {
                let failure = Failure::new(format!("{names} did not end the refill"), "run the command again");
                let state = Changes::Partial("the others may have ended theirs".to_owned());
                return Err(failure.changes(state).exit(Exit::Partly));
            }
            wait::note_unless_json(&format!("Waiting for {names} to collect what is left."), json);
            reported_at = Instant::now();
        }
        sleep(POLL_INTERVAL).await;
    }
}
