//! `top`: the live load of the cluster by bucket, access key, operation and object.

use std::io::{IsTerminal, Write};
use std::time::Duration;

use clap::{Args, ValueEnum};
use holdfast_client::types::usage::{LoadRates, TopLoad};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{Printer, escape_control};
use holdfast_terminal::wording::grouped;
use tokio::time::MissedTickBehavior;

/// How often `top` refreshes: the length of the windows in which the nodes measure their load.
const REFRESH: Duration = Duration::from_secs(2);
/// How many rows each table of `top` has if all four are shown, so that they fit on one screen.
const ROWS_OF_EACH: u8 = 4;
const ROWS_OF_ONE: u8 = 20;
/// Moves the cursor to the top and erases the screen (ECMA-48, CUP and ED).
const CLEAR_SCREEN: &[u8] = b"\x1b[H\x1b[J";

/// Show which buckets, access keys, operations and objects cause the load
///
/// On a terminal, it shows the last two seconds until Ctrl-C. Otherwise it prints once. A node shows the requests of all
/// nodes. Gateways are not included: to see one, name it in --rest-endpoint.
#[derive(Args, Debug)]
pub struct TopArgs {
    /// Show only these tables
    #[arg(long, value_enum, value_delimiter = ',', value_name = "WHAT")]
    by: Vec<TopTable>,
    /// Rows of each table [default: 4, or 20 with one table]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=25))]
    rows: Option<u8>,
    /// Print once and exit, also on a terminal
    #[arg(long)]
    once: bool,
    /// Print every two seconds, also into a pipe or as JSON
    #[arg(long, conflicts_with = "once")]
    watch: bool,
    #[command(flatten)]
    rest: RestArgs,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum TopTable {
    Bucket,
    /// Access keys
    Key,
    Operation,
    Object,
}

impl TopTable {
    /// The title of this table's first column, the name of its field in the JSON answer, and its rows.
    fn of(self, top: &TopLoad) -> (&'static str, &'static str, &[LoadRates]) {
        match self {
            Self::Bucket => ("bucket", "buckets", &top.buckets),
            Self::Key => ("access key", "keys", &top.keys),
            Self::Operation => ("operation", "operations", &top.operations),
            Self::Object => ("object", "objects", &top.objects),
        }
    }
}

pub async fn run(args: TopArgs, json: bool) -> Result<(), Failure> {
    // Also accepts an access key, because a gateway usually has no admin token.
    let rest = args.rest.client_or_key()?;
    let tables = if args.by.is_empty() {
        TopTable::value_variants()
    } else {
        &args.by
    };
    let rows = usize::from(
        args.rows
            .unwrap_or(if tables.len() == 1 { ROWS_OF_ONE } else { ROWS_OF_EACH }),
    );
    let redraws = !json && !args.once && std::io::stdout().is_terminal();
    let mut refresh = tokio::time::interval(REFRESH);
    refresh.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut has_answered = false;
    loop {
        refresh.tick().await;
        let mut out = Printer::new(json);
        let answer = rest.top().await.map_err(Failure::from);
        if redraws && (has_answered || answer.is_ok()) {
            // Ignores a write error here, because printing the table reports it.
            let _ = std::io::stdout().write_all(CLEAR_SCREEN);
        }
        match answer {
            Ok(top) => out.lines(top_text(&top, tables, rows), || {
                let mut value = top.json().clone();
                for shown in TopTable::value_variants() {
                    let Some(fields) = value.as_object_mut() else { break };
                    let (_, field, _) = shown.of(&top);
                    if !tables.contains(shown) {
                        fields.remove(field);
                    } else if let Some(list) = fields.get_mut(field).and_then(|list| list.as_array_mut()) {
                        list.truncate(args.rows.map_or(usize::MAX, usize::from));
                    }
                }
                value
            })?,
            // An operator watches the load while nodes restart, so an outage must not end the command.
            Err(failure) if redraws && has_answered && failure.exit == Exit::Unavailable => {
                out.line("No node answers. Trying again.", || serde_json::Value::Null)?;
            }
            Err(failure) => return Err(failure),
        }
        has_answered = true;
        out.finish()?;
        if !redraws && !args.watch {
            return Ok(());
        }
    }
}

fn top_text(top: &TopLoad, tables: &[TopTable], rows: usize) -> String {
    let [requests, refused, failed, bytes_in, bytes_out, ..] = figures(&top.total);
    let mut lines = vec![
        format!("{requests} requests/s, {refused} refused, {failed} failed; {bytes_in}/s in, {bytes_out}/s out"),
        if top.gateway {
            "Only the requests of this gateway."
        } else {
            "The requests of all nodes, without those of gateways."
        }
        .to_owned(),
    ];
    if !top.silent.is_empty() {
        let names: Vec<_> = top.silent.iter().map(|member| escape_control(&member.name)).collect();
        lines.push(format!("Missing, because they did not answer: {}.", names.join(", ")));
    }
    if top.buckets.is_empty() {
        lines.push("\nNo request has named a bucket in the last two seconds.".to_owned());
        return lines.join("\n");
    }
    // The name comes last, so that the figures of all tables stay in place while names come and go.
    let cells = |[requests, refused, failed, bytes_in, bytes_out, mean, max]: [String; 7]| {
        format!("{requests:>7} {refused:>7} {failed:>6} {bytes_in:>9} {bytes_out:>9} {mean:>7} {max:>7}")
    };
    for shown in tables {
        let (title, _, loads) = shown.of(top);
        let head = ["REQ/S", "REFUSED", "FAILED", "IN/S", "OUT/S", "MEAN MS", "MAX MS"].map(str::to_owned);
        lines.push(format!("\n{}  {}", cells(head), title.to_uppercase()));
        for load in loads.iter().take(rows) {
            let label = load.label.as_ref().map(|label| format!(" ({label})"));
            let name = format!("{}{}", load.name, label.unwrap_or_default());
            lines.push(format!("{}  {}", cells(figures(load)), escape_control(&name)));
        }
    }
    lines.join("\n")
}

fn figures(load: &LoadRates) -> [String; 7] {
    let number = |value: f64| {
        if value > 0.0 && value < 10.0 {
            format!("{value:.1}")
        } else {
            grouped(value.round() as u64)
        }
    };
    let latency = |ms: Option<f64>| ms.map_or_else(|| "-".to_owned(), number);
    [
        number(load.requests_per_s),
        number(load.refused_per_s),
        number(load.failed_per_s),
        show_bytes(load.bytes_in_per_s as u64),
        show_bytes(load.bytes_out_per_s as u64),
        latency(load.mean_ms),
        latency(load.max_ms),
    ]
}
