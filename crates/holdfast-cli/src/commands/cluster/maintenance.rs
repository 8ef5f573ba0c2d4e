//! `cluster maintenance`: marks members as down on purpose, and asks first if the cluster cannot do without them.

use clap::Args;
use holdfast_terminal::confirm::{can_ask, confirm};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::{Printer, escape_control, print_warnings};

/// Put a disk, node or host in maintenance, so that nobody is alerted while it is down
#[derive(Args, Debug)]
pub struct MaintenanceArgs {
    /// Name or id of the disk or node, or host:NAME for all disks of a host
    node: String,
    /// End the maintenance
    #[arg(long)]
    off: bool,
    /// Do not ask, although requests would fail during the stop. Without a terminal the command only warns
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    rest: RestArgs,
}

pub async fn run(args: MaintenanceArgs, json: bool) -> Result<(), Failure> {
    let (rest, node) = (args.rest.client()?, &args.node);
    let mut confirmed = None;
    if !args.off && !args.yes && !json && can_ask() {
        // Errors are ignored: an earlier release has no preview, and the next request reports any other failure.
        confirmed = (rest.preview_maintenance(node).await.ok()).and_then(|preview| preview.warning.clone());
    }
    if let Some(warning) = &confirmed {
        confirm(
            &escape_control(warning),
            "`holdfast cluster status` says what the cluster can lose",
        )?;
    }
    let answer = if args.off {
        rest.end_maintenance(node).await?
    } else {
        rest.begin_maintenance(node).await?
    };
    let mut out = Printer::new(json);
    let subject = match answer.members.len() {
        0 | 1 => format!("{node} is"),
        count => format!("All {count} disks of {node} are"),
    };
    let sentence = if args.off {
        format!("{subject} no longer in maintenance.")
    } else {
        format!(
            "{subject} in maintenance. The mark lasts while it is down, and ends after an hour of running, or with --off."
        )
    };
    if !json && answer.warning != confirmed {
        print_warnings(answer.warning.as_slice());
    }
    out.line(sentence, || answer.into_json())?;
    out.finish()
}
