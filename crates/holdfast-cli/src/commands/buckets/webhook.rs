//! `webhook`: sets, lists, tests and deletes the receivers of the events of buckets.

use std::num::NonZeroU64;
use std::path::PathBuf;

use clap::Subcommand;
use holdfast_client::field;
use holdfast_client::types::webhooks::{WebhookJson, WebhookSummary};
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::arguments::webhook_name;
use holdfast_terminal::input::policy_file;
use holdfast_terminal::input::secret_file::{read_argument, read_lines_argument};
use holdfast_terminal::print::{Printer, print_warnings, short_date, table};
use serde_json::{Value, json};

#[derive(Subcommand, Debug)]
pub enum WebhookCommand {
    /// Add a webhook or replace all its settings, and print its ARN
    Set {
        /// Name of the webhook, for `holdfast bucket set --notify`
        #[arg(value_parser = webhook_name)]
        name: String,
        /// The URL that gets one POST for each event, or `nats://USER@HOST:PORT/SUBJECT`
        ///
        /// For NATS, `tls://` demands TLS, and commas separate several servers. A stream must take the subject, unless the
        /// URL ends in `?jetstream=off`. NATS then keeps nothing.
        url: String,
        /// A file with a token to send as `Authorization: Bearer`
        #[arg(long = "bearer-file", value_name = "FILE", value_parser = read_argument)]
        bearer: Option<String>,
        /// For NATS, a file with the user's password, a token or an NKey seed, or a credentials file
        #[arg(long = "secret-file", value_name = "FILE", value_parser = read_lines_argument, conflicts_with = "bearer")]
        nats_secret: Option<String>,
        /// The authority of the receiver's certificate, in PEM. Without it, those of each node's system
        #[arg(long, value_name = "FILE")]
        receiver_ca: Option<PathBuf>,
        /// A bucket with this many waiting events refuses writes that would add one [default: 100000]
        #[arg(long, value_name = "EVENTS")]
        backlog_max: Option<NonZeroU64>,
        /// Do not ask, even if `jetstream=off` would lose events that wait
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        rest: RestArgs,
    },
    /// List all webhooks, how many events wait for each, of which buckets, and why
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Let a node send a test event, and say why it fails
    Test {
        /// Name of the webhook
        #[arg(value_parser = webhook_name)]
        name: String,
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Delete a webhook, and drop the events that wait for it
    Delete {
        /// Name of the webhook
        #[arg(value_parser = webhook_name)]
        name: String,
        /// Do not ask, even if events wait
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        rest: RestArgs,
    },
}

pub async fn run(command: WebhookCommand, json: bool) -> Result<(), Failure> {
    let mut out = Printer::new(json);
    match command {
        WebhookCommand::Set {
            name,
            url,
            bearer,
            nats_secret,
            receiver_ca,
            backlog_max,
            yes,
            rest,
        } => {
            let ca = receiver_ca.as_deref().map(policy_file::text).transpose()?;
            let webhook = WebhookJson {
                url: url.trim().to_owned(),
                token: bearer.or(nats_secret),
                ca,
                backlog_max,
            };
            let client = rest.client()?;
            let answer = match client.define_webhook(&name, &webhook).await {
                Err(error) if error.has_code("backlog_at_risk") => {
                    if !yes {
                        let warning = format!(
                            "events or audit records wait for {name}, and with jetstream=off they will be lost unless \
                             a subscriber listens"
                        );
                        confirm(&warning, "let a stream take them first")?;
                    }
                    client.define_webhook_accepting_loss(&name, &webhook).await?
                }
                answer => answer?,
            };
            print_warnings(&answer.warnings);
            for webhook in field!(answer.webhooks).items() {
                out.line(&webhook.arn, || webhook.json().clone())?;
            }
        }
        WebhookCommand::List { rest } => {
            let answer = rest.client()?.webhooks().await?;
            let mut rows = table(&["webhook", "receiver", "events that wait"]);
            for webhook in field!(answer.webhooks).items() {
                if json {
                    out.line("", || webhook.json().clone())?;
                }
                rows.add([webhook.name.clone(), webhook.origin.clone(), waiting(&webhook)]);
            }
            if !json {
                out.lines(rows, || Value::Null)?;
                for line in answer.webhooks.iter().flat_map(backlog_lines) {
                    out.line(line, || Value::Null)?;
                }
            }
        }
        WebhookCommand::Test { name, rest } => {
            let answer = rest.client()?.test_webhook(&name).await?;
            for webhook in field!(answer.webhooks).items() {
                out.line(format!("{name} has confirmed a test event"), || webhook.json().clone())?;
            }
        }
        WebhookCommand::Delete { name, yes, rest } => {
            let client = rest.client()?;
            let all = client.webhooks().await?;
            let has_events = |webhook: &&WebhookSummary| webhook.name == name && webhook.waiting > 0;
            if let Some(webhook) = all.webhooks.iter().find(has_events).filter(|_| !yes) {
                let warning = format!("the events that wait for {name} will be lost: {}", waiting(webhook));
                confirm(&warning, "`holdfast webhook set` sends them to another address")?;
            }
            client.delete_webhook(&name).await?;
            out.line(
                format!("deleted {name}"),
                || json!({ "name": name, "state": "deleted" }),
            )?;
        }
    }
    out.finish()
}

fn waiting(webhook: &WebhookSummary) -> String {
    let Some(since) = &webhook.waiting_since else {
        return "none".to_owned();
    };
    let (listed, late) = (webhook.waiting as u64, webhook.late);
    let count = match webhook.more_waiting {
        true if late > listed => late.to_string(),
        true => format!("{listed} or more"),
        false => listed.to_string(),
    };
    format!("{count}, since {} UTC", short_date(since))
}

/// The lines that say why a webhook fails, and how many events of each bucket are waiting.
fn backlog_lines(webhook: &WebhookSummary) -> Vec<String> {
    let name = &webhook.name;
    let failure = webhook.failure.as_ref().map(|why| format!("{name} fails: {why}"));
    let buckets = webhook.backlog.iter().map(|one| {
        let (bucket, waiting) = (&one.bucket, one.waiting);
        if bucket.is_empty() {
            return format!("{name}: {waiting} of the waiting events cannot be parsed");
        }
        let full = if one.full { "; it refuses writes" } else { "" };
        let limit = webhook.backlog_max;
        format!("{name}: bucket {bucket} has {waiting} of at most {limit} waiting events{full}")
    });
    failure.into_iter().chain(buckets).collect()
}
