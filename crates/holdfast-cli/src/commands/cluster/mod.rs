//! The commands `cluster …`, and those that ask all nodes or find some: `repair`, `top` and `locate`.

mod disk_table;
mod free_space;
mod join_token;
pub mod layout;
pub mod locate;
mod maintenance;
pub mod member_endpoints;
mod rename_host;
pub mod repair;
mod space;
mod status;
pub mod top;

use clap::Subcommand;
use holdfast_client::field;
use holdfast_client::rest::RestAnswer;
use holdfast_client::types::cluster::{ClusterJson, NodeJson};
use holdfast_client::types::events::EventJson;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{Printer, escape_control, table};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::commands::buckets::defaults::{self, ClusterDefaultsArgs};
use crate::commands::cluster::disk_table::member_state;
use crate::commands::cluster::layout::LayoutCommand;

/// Show the state of the cluster, and change its members
#[derive(Subcommand, Debug)]
pub enum ClusterCommand {
    /// List all members with state, version, zone, disk usage, addresses, and the writes that
    /// others keep for them
    Members {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Say what broke, what is at risk, and what to do. Exit code 4 if a node, disk, clock or certificate has
    /// failed or requests are refused, 1 if data may be lost
    Status {
        /// Also list every finding and disk
        #[arg(long)]
        details: bool,
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Say how much is stored, how much more fits, and for how long
    Space {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Print a token with which new nodes join. It is valid for a day
    Token {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Print events as they happen: members that go down or return, repairs, conflicts, deleted
    /// data
    Events {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Free the space of deleted and overwritten objects in about 5 minutes instead of 70. Running
    /// downloads of those objects may break
    FreeSpace {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Declare that the clock is right after a jump or a long shutdown. Objects then expire, and
    /// locks end, by the present time
    AcceptClock {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Declare that the lifecycle rules and locks are right after a salvage. Objects then expire
    /// again
    ResumeExpiry {
        #[command(flatten)]
        rest: RestArgs,
    },
    #[command(flatten)]
    Layout(LayoutCommand),
    Defaults(ClusterDefaultsArgs),
    RenameHost(rename_host::RenameHostArgs),
    Maintenance(maintenance::MaintenanceArgs),
}

pub async fn run(command: ClusterCommand, json: bool) -> Result<(), Failure> {
    match command {
        ClusterCommand::Members { rest } => members(&rest, json).await,
        ClusterCommand::Status { details, rest } => status::run(&rest, details, json).await,
        ClusterCommand::Space { rest } => space::run(&rest, json).await,
        ClusterCommand::Token { rest } => join_token::run(&rest, json).await,
        ClusterCommand::Events { rest } => events(&rest, json).await,
        ClusterCommand::FreeSpace { rest } => free_space::run(&rest, json).await,
        ClusterCommand::AcceptClock { rest } => accept_clock(&rest, json).await,
        ClusterCommand::ResumeExpiry { rest } => resume_expiry(&rest, json).await,
        ClusterCommand::Layout(command) => layout::run(command, json).await,
        ClusterCommand::RenameHost(args) => rename_host::run(&args, json).await,
        ClusterCommand::Defaults(args) => defaults::run(args, json).await,
        ClusterCommand::Maintenance(args) => maintenance::run(args, json).await,
    }
}

async fn accept_clock(rest: &RestArgs, json: bool) -> Result<(), Failure> {
    let answer = rest.client()?.accept_clock().await?;
    let mut out = Printer::for_changes(json);
    let text = format!("The cluster accepts that it is {}. Expiry resumes.", answer.time);
    out.line(text, || answer.into_json())?;
    out.finish()
}

async fn resume_expiry(rest: &RestArgs, json: bool) -> Result<(), Failure> {
    let answer = rest.client()?.resume_expiry().await?;
    let mut out = Printer::for_changes(json);
    let text = if answer.was_paused {
        "Expiry resumes."
    } else {
        "No salvage has paused expiry."
    };
    out.line(text, || answer.into_json())?;
    out.finish()
}

/// Prints events until the node ends the stream or the reader of the output goes away.
async fn events(rest: &RestArgs, json: bool) -> Result<(), Failure> {
    let mut events = rest.client()?.events().await?;
    while let Some(event) = events.next().await? {
        let mut out = Printer::new(json);
        out.line(sentence_of(&event), || event.into_json())?;
        out.finish()?;
    }
    Ok(())
}

/// An event as one line: time, name and fields. It shows whatever the JSON has, so that it also
/// shows the events of a later release.
pub fn sentence_of(event: &RestAnswer<EventJson>) -> String {
    let more = event.json().as_object().into_iter().flatten();
    let more = more.filter(|(name, _)| !matches!(name.as_str(), "at" | "event"));
    let more: Vec<String> = more
        .map(|(name, value)| format!("{name}={}", display_value(value)))
        .collect();
    let (at, what) = (
        event.at.as_deref().unwrap_or("-"),
        event.json()["event"].as_str().unwrap_or("?"),
    );
    escape_control(&format!("{at} {what:17} {}", more.join(" "))).into_owned()
}

/// Formats a field of an event. A node is shown by its name.
fn display_value(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(values) => values.iter().map(display_value).collect::<Vec<_>>().join(","),
        value => NodeJson::deserialize(value).map_or_else(|_| value.to_string(), |node| node.name),
    }
}

/// Prints the table of `cluster members`, with one row for each member.
pub async fn members(rest: &RestArgs, json: bool) -> Result<(), Failure> {
    let cluster = rest.client()?.cluster().await?;
    let mut out = Printer::new(json);
    let mut head = vec![
        "node", "name", "zone", "state", "since", "hints", "boot", "disk", "capacity", "address", "s3", "rest",
        "version",
    ];
    if cluster.members_are_disks {
        head.extend(["host", "path"]);
    }
    let mut rows = table(&head);
    for member in field!(cluster.members).items() {
        if json {
            let mut with_source = member.json().clone();
            with_source["seen_from"] = json!(cluster.node.name);
            out.line("", || with_source)?;
            continue;
        }
        let facts = member.facts.as_ref();
        let disk = facts.and_then(|facts| {
            facts
                .disk_used_bytes
                .saturating_mul(100)
                .checked_div(facts.disk_total_bytes)
        });
        let cells = [
            member.id.clone(),
            member.name.clone(),
            member.zone.clone(),
            member_state(&cluster, &member),
            member.since.as_deref().unwrap_or("-").to_owned(),
            member.hints_owed.to_string(),
            facts.map_or(0, |facts| facts.boot).to_string(),
            disk.map_or_else(|| "-".to_owned(), |percent| format!("{percent} %")),
            show_bytes(member.capacity_bytes),
            member.address.clone(),
            member.s3.clone(),
            member.rest.clone(),
            member.version.as_deref().unwrap_or("-").to_owned(),
            member.host.clone(),
            member.path.as_deref().unwrap_or("-").to_owned(),
        ];
        rows.add(cells.into_iter().take(head.len()));
    }
    if !json {
        out.lines(rows, || Value::Null)?;
        out.line(source_line(&cluster), || Value::Null)?;
    }
    out.finish()
}

/// The line that says which node gave the answer, and with which founder it registered, which only it knows.
fn source_line(cluster: &ClusterJson) -> String {
    let seen_from = &cluster.node.name;
    let own = cluster.members.iter().find(|member| member.is_self);
    match own.and_then(|own| own.registered_with.as_ref()) {
        None => format!("As seen from {seen_from}."),
        Some(with) if with.node.name == *seen_from => format!("As seen from {seen_from}, which founded the cluster."),
        Some(with) => format!(
            "As seen from {seen_from}, which registered with {} at {}.",
            with.node.name, with.address
        ),
    }
}
