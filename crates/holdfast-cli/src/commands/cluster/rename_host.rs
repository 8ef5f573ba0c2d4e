//! `holdfast cluster rename-host`: records in the cluster that a machine has another name.

use clap::Args;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::{Printer, escape_control};

/// Give a host another name. Its disks keep their names, and no data move
#[derive(Args, Debug)]
pub struct RenameHostArgs {
    /// The name that `holdfast cluster members` shows
    old: String,
    /// The machine's present host name, or its --host
    new: String,
    #[command(flatten)]
    rest: RestArgs,
}

pub async fn run(args: &RenameHostArgs, json: bool) -> Result<(), Failure> {
    // Accepts the prefix `host:`, because other commands name a host with it.
    let [old, new] = [&args.old, &args.new].map(|name| name.strip_prefix("host:").unwrap_or(name));
    let answer = args.rest.client()?.rename_host(old, new).await?;
    let mut out = Printer::for_changes(json);
    let text = escape_control(&format!("Host {old} is now called {new}.")).into_owned();
    out.line(text, || answer.into_json())?;
    out.finish()
}
