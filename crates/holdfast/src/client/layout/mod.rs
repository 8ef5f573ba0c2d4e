//! The commands that change the layout: each shows a preview, asks, applies, and waits.

mod output;
mod wait;

use clap::{Args, Subcommand};
use reqwest::Method;
use serde_json::{Value, json};

use crate::byte_size::ByteSize;
use crate::client::bucket::bucket_name;
use crate::client::confirm::confirm;
use crate::client::connection::RestArgs;
use crate::client::print::Printer;
use crate::client::rest::{Body, RestClient, list, number};
use crate::client::share::duration_s;
use crate::failure::{Changes, Failure};

/// A running change takes steps by itself, and each outdates a preview.
const PREVIEWS_MAX: u32 = 4;

#[derive(Subcommand, Debug)]
pub enum LayoutCommand {
    /// Show the role and share of each member, and how far a change is
    Layout {
        /// Wait until all data have moved
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Give nodes that have joined their share of the data
    Add {
        /// Names or ids of spares
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Move all data off running members, which then leave the cluster and stop
    Drain {
        /// Names or ids of the members
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Let a spare take the place of a member, dead or alive
    Replace {
        /// Name or id of the member that leaves
        old: String,
        /// Name or id of the spare
        new: String,
        #[command(flatten)]
        last_resort: LastResortArgs,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Remove dead members, and restore their copies on the others
    Remove {
        /// Names or ids of the members
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        last_resort: LastResortArgs,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Change the zone or capacity of members
    Set {
        /// Names or ids of the members
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Copies are spread over zones
        #[arg(long, required_unless_present = "capacity")]
        zone: Option<String>,
        /// A member's share is proportional to this, for example 4TB
        #[arg(long, value_name = "SIZE")]
        capacity: Option<ByteSize>,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Change how many copies a bucket keeps of each object
    Copies {
        /// The bucket, as BUCKET or hf://BUCKET
        #[arg(value_parser = bucket_name)]
        bucket: String,
        /// Reads and writes will need the majority of them
        #[arg(value_name = "N", value_parser = clap::value_parser!(u8).range(1..=254))]
        copies: u8,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Undo a change that is still in its first step
    Cancel {
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Set how fast data move, and when the autopilot replaces a dead member
    Tune {
        /// What each host sends, and receives, in a second at most, or `off`. At first 64MiB
        #[arg(long, value_name = "SIZE", value_parser = throttle, required_unless_present = "autopilot")]
        throttle: Option<u64>,
        /// Replace a member that is dead for this long, or `off`. At first 1h
        #[arg(long, value_name = "DURATION", value_parser = autopilot)]
        autopilot: Option<u32>,
        #[command(flatten)]
        how: ChangeArgs,
    },
}

#[derive(Args, Debug)]
pub struct ChangeArgs {
    /// Do not ask
    #[arg(long)]
    yes: bool,
    /// Only show what would happen
    #[arg(long)]
    dry_run: bool,
    /// Return before the data have moved
    #[arg(long)]
    no_wait: bool,
    /// Go on although the data seem not to fit on the disks
    #[arg(long)]
    ignore_space: bool,
    #[command(flatten)]
    rest: RestArgs,
}

#[derive(Args, Debug)]
pub struct LastResortArgs {
    /// Do without the writes that only the dead members hold
    #[arg(long)]
    give_up: bool,
    /// Also do without a majority. The dead machines must never run again
    #[arg(long)]
    force: bool,
}

fn throttle(text: &str) -> Result<u64, &'static str> {
    match text.trim_end_matches("/s").parse::<ByteSize>() {
        _ if text == "off" => Ok(0),
        Ok(ByteSize(bytes)) if bytes > 0 => Ok(bytes),
        _ => Err("write it like 200MiB, or `off` for no limit"),
    }
}

fn autopilot(text: &str) -> Result<u32, &'static str> {
    let seconds = if text == "off" { Some(0) } else { duration_s(text) };
    seconds
        .and_then(|seconds| u32::try_from(seconds).ok())
        .ok_or("write it like 30m, 1h or 2d, or `off`")
}

pub async fn run(command: LayoutCommand, json: bool) -> Result<(), Failure> {
    let (mut request, how) = match command {
        LayoutCommand::Layout { wait, rest } => return show(&rest, wait, json).await,
        LayoutCommand::Add { names, how } => (json!({ "add": names }), how),
        LayoutCommand::Drain { names, how } => (json!({ "drain": names }), how),
        LayoutCommand::Replace {
            old,
            new,
            last_resort: LastResortArgs { give_up, force },
            how,
        } => (
            json!({ "replace": [{ "old": old, "new": new }], "give_up": give_up, "force": force }),
            how,
        ),
        LayoutCommand::Remove {
            names,
            last_resort: LastResortArgs { give_up, force },
            how,
        } => (json!({ "remove": names, "give_up": give_up, "force": force }), how),
        LayoutCommand::Set {
            names,
            zone,
            capacity,
            how,
        } => {
            let bytes = capacity.map(|size| size.0);
            let set = |name: &String| json!({ "member": name, "zone": zone, "capacity_bytes": bytes });
            (json!({ "set": names.iter().map(set).collect::<Vec<_>>() }), how)
        }
        LayoutCommand::Copies { bucket, copies, how } => (json!({ "copies": { bucket: copies } }), how),
        LayoutCommand::Cancel { how } => (json!({ "cancel": true }), how),
        LayoutCommand::Tune {
            throttle,
            autopilot,
            how,
        } => (
            json!({ "move_bytes_per_s": throttle, "replace_after_s": autopilot }),
            how,
        ),
    };
    request["ignore_space"] = json!(how.ignore_space);
    change(&request, &how, json).await
}

async fn read_status(rest: &RestClient) -> Result<Value, Failure> {
    let status = rest
        .get_optional("no_such_resource", &["layout", "status"], &[])
        .await?;
    status.ok_or_else(|| {
        Failure::new(
            "the node runs a release that cannot change members",
            "upgrade all nodes",
        )
    })
}

async fn show(args: &RestArgs, waits: bool, json: bool) -> Result<(), Failure> {
    let mut status = read_status(&RestClient::from_args(args)?).await?;
    if waits {
        status = wait::until_moved(args, &status, number(&status, "epoch"), json).await?;
    }
    let mut out = Printer::new(json);
    out.lines(output::status_text(&status), || status)?;
    out.finish()
}

async fn change(request: &Value, how: &ChangeArgs, json: bool) -> Result<(), Failure> {
    let (rest, mut out) = (RestClient::from_args(&how.rest)?, Printer::for_changes(json));
    let before = read_status(&rest).await?;
    let mut previews = 0;
    let (previewed, applied) = loop {
        previews += 1;
        let previewed = rest
            .post(&["layout", "preview"], request.clone())
            .await
            .map_err(|failure| failure.changes(Changes::None))?;
        out.lines(output::preview_text(&previewed["preview"]), || previewed.clone())?;
        out.flush()?;
        if how.dry_run {
            return Ok(());
        }
        if !how.yes {
            confirm(
                "this changes the cluster as shown",
                "run the command again when you are ready",
            )?;
        }
        match rest
            .try_write(
                Method::POST,
                &["layout", "apply"],
                &[],
                Some(Body::json(&previewed["change"])),
            )
            .await?
        {
            Ok(applied) => break (previewed, applied),
            Err(refused) if refused.code == "layout_outdated" && previews < PREVIEWS_MAX => {
                wait::tell("The layout has changed meanwhile. Here is a new preview.", json);
            }
            Err(refused) => return Err(refused.failure),
        }
    };
    let edited: Vec<&Value> = list(&previewed["preview"], "members")
        .iter()
        .filter(|member| member["edited"] == true)
        .collect();
    let buckets = list(&previewed["preview"], "buckets");
    if edited.is_empty() && buckets.is_empty() {
        out.line("Done.", || applied)?;
    } else if request["cancel"] == true {
        // Surplus copies go only when all homes are up, and a dead home is the usual reason to cancel.
        out.line(
            "Cancelled. What was already copied is dropped once all members are up.",
            || applied,
        )?;
    } else if how.no_wait {
        out.line(
            "The change has begun. Follow it with `holdfast cluster layout --wait`.",
            || applied,
        )?;
    } else {
        let status = wait::until_moved(&how.rest, &before, number(&applied, "epoch"), json).await?;
        if !edited.iter().all(|wanted| is_as_wanted(wanted, &status))
            || !buckets.iter().all(|wanted| has_its_copies(wanted, &status))
        {
            let failure = Failure::new("the change was cancelled or overruled", "see `holdfast cluster layout`");
            return Err(failure.changes(Changes::Partial("a later change holds".to_owned())));
        }
        let is_absent = |member: &Value| member["role"] == "serving" && member["up"] != true;
        let sentence = if list(&status, "members").iter().any(is_absent) {
            "Done on the members that are up. The others catch up when they return."
        } else if edited.is_empty() {
            "Done. The bucket has its new number of copies."
        } else {
            "Done. All data have moved."
        };
        out.line(sentence, || status)?;
    }
    out.finish()
}

fn has_its_copies(wanted: &Value, status: &Value) -> bool {
    list(status, "buckets")
        .iter()
        .any(|bucket| bucket["name"] == wanted["name"] && bucket["copies"] == wanted["copies"])
}

fn is_as_wanted(wanted: &Value, status: &Value) -> bool {
    match list(status, "members")
        .iter()
        .find(|member| member["id"] == wanted["id"])
    {
        Some(member) => ["role", "zone", "capacity_bytes"]
            .into_iter()
            .all(|field| member[field] == wanted[field]),
        None => wanted["role"] != "serving",
    }
}
