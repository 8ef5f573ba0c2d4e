//! `audit`: turns the audit log on and off, and shows its state. `search.rs` searches it.

mod search;

use clap::{Args, Subcommand};
use holdfast_client::types::audit::{AuditOptions, AuditStatus};
use holdfast_s3::admin::slips::prefix_warning;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::arguments::{bucket_name, webhook_name};
use holdfast_terminal::input::duration;
use holdfast_terminal::print::{Printer, print_warnings, short_date};
use holdfast_terminal::wording::amount;
use search::AuditSearchArgs;

const EXAMPLES: &str = "\
Examples:
  holdfast audit enable                       begin to record
  holdfast audit hf://photos/cat.jpg          who did what to this object
  holdfast audit hf://photos/2026/ --operation DeleteObject
  holdfast audit --refused --since 2h         who was turned away";

/// Search the audit log for who did what to which key, or turn that log on and off
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true, after_help = EXAMPLES)]
pub struct AuditArgs {
    #[command(subcommand)]
    command: Option<AuditCommand>,
    #[command(flatten)]
    search: AuditSearchArgs,
}

#[derive(Subcommand, Debug)]
enum AuditCommand {
    /// Record on all nodes and gateways. Run again, it replaces all options except --keep
    Enable {
        /// Also send the records to this private bucket, as JSON lines
        #[arg(long, value_parser = bucket_name)]
        bucket: Option<String>,
        /// The beginning of the keys in that bucket
        #[arg(long, requires = "bucket")]
        prefix: Option<String>,
        /// Also send the records to this webhook of `holdfast webhook set`
        #[arg(long, value_name = "NAME", conflicts_with = "bucket", value_parser = webhook_name)]
        webhook: Option<String>,
        /// How long the cluster keeps records for searches [default: as before, and 30d at first]
        #[arg(long, value_name = "DAYS", value_parser = days)]
        keep: Option<u32>,
        /// Leave out reads and listings, unless they are refused
        #[arg(long)]
        no_reads: bool,
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Stop recording. Stored records stay until they expire
    Disable {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Show whether the log is on, where it goes, and what is wrong with it
    Status {
        #[command(flatten)]
        rest: RestArgs,
    },
}

/// Parses the days of `audit enable --keep`. A huge number saturates, so that the server's error names the limit.
fn days(text: &str) -> Result<u32, String> {
    let days = text.parse().or_else(|_| duration::days(text))?;
    Ok(u32::try_from(days).unwrap_or(u32::MAX))
}

pub async fn run(args: AuditArgs, json: bool) -> Result<(), Failure> {
    let answer = match args.command {
        None => return search::run(args.search, json).await,
        Some(AuditCommand::Enable {
            bucket,
            prefix,
            webhook,
            keep,
            no_reads,
            rest,
        }) => {
            print_warnings(prefix.as_deref().and_then(prefix_warning).as_slice());
            let options = AuditOptions {
                bucket,
                prefix,
                webhook,
                reads: Some(!no_reads),
                keep_days: keep,
            };
            rest.client()?.enable_audit(&options).await?
        }
        Some(AuditCommand::Disable { rest }) => rest.client()?.disable_audit().await?,
        Some(AuditCommand::Status { rest }) => rest.client()?.audit_status().await?,
    };
    let mut out = Printer::new(json);
    if json {
        out.line("", || answer.json().clone())?;
    } else {
        for line in status_lines(&answer) {
            out.line(line, Default::default)?;
        }
    }
    out.finish()
}

fn status_lines(status: &AuditStatus) -> Vec<String> {
    let options = &status.options;
    let Some(since) = status.since.as_deref().map(short_date) else {
        let off = "The audit log is off. `holdfast audit enable` turns it on.".to_owned();
        return [off].into_iter().chain(status.problems.clone()).collect();
    };
    let kept = amount(options.keep_days.unwrap_or(0).into(), "day");
    let mut lines = vec![match (status.enabled, options.reads) {
        (false, _) => format!("The audit log is off since {since} UTC."),
        (true, Some(false)) => format!("The audit log is on since {since} UTC. It records changes and refusals."),
        (true, _) => format!("The audit log is on since {since} UTC. It records changes, reads and refusals."),
    }];
    lines.push(format!(
        "The cluster keeps records for {kept}. `holdfast audit` searches them."
    ));
    let prefix = options.prefix.as_deref().unwrap_or_default();
    let bucket = options.bucket.as_ref().map(|bucket| format!("hf://{bucket}/{prefix}"));
    if let Some(target) = bucket.or_else(|| options.webhook.as_ref().map(|name| format!("the webhook {name}"))) {
        lines.push(match &status.waiting_since {
            Some(oldest) => format!(
                "They also go to {target}. Those since {} UTC are waiting.",
                short_date(oldest)
            ),
            None => format!("They also go to {target}. None are waiting."),
        });
    }
    lines.extend(status.problems.iter().cloned());
    lines
}
