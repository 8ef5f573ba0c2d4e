//! `webhook`: sets, lists, tests and deletes the receivers of the events of buckets.

use std::path::PathBuf;

use clap::Subcommand;
use serde_json::{Value, json};

use crate::client::confirm::confirm;
use crate::client::connection::RestArgs;
use crate::client::list::short_date;
use crate::client::policy_file;
use crate::client::print::{Printer, table};
use crate::client::rest::{RestClient, list, number, text};
use crate::failure::Failure;
use crate::secret_file::read_argument;

#[derive(Subcommand, Debug)]
pub enum WebhookCommand {
    /// Add a webhook or replace all its settings, and print its ARN
    Set {
        /// Name of the webhook, for `holdfast bucket set --notify`
        name: String,
        /// The URL that gets one POST for each event
        url: String,
        /// A file with a token to send as `Authorization: Bearer`
        #[arg(long = "bearer-file", value_name = "FILE", value_parser = read_argument)]
        bearer: Option<String>,
        /// The authority of the receiver's certificate, in PEM. Without it, those of each node's system
        #[arg(long, value_name = "FILE")]
        receiver_ca: Option<PathBuf>,
        #[command(flatten)]
        rest: RestArgs,
    },
    /// List all webhooks, and how many events wait for each
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Let a node send a test event, and say why it fails
    Test {
        /// Name of the webhook
        name: String,
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Delete a webhook, and drop the events that wait for it
    Delete {
        /// Name of the webhook
        name: String,
        /// Do not ask, even if events wait
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        rest: RestArgs,
    },
}

/// Runs `webhook …`.
pub async fn run(command: WebhookCommand, json: bool) -> Result<(), Failure> {
    let mut out = Printer::new(json);
    match command {
        WebhookCommand::Set {
            name,
            url,
            bearer,
            receiver_ca,
            rest,
        } => {
            let ca = receiver_ca.as_deref().map(policy_file::text).transpose()?;
            let webhook = json!({ "url": url.trim(), "token": bearer, "ca": ca });
            let answer = RestClient::from_args(&rest)?
                .put_json(&["webhooks", &name], &webhook)
                .await?;
            let webhook = &answer["webhooks"][0];
            out.line(text(webhook, "arn").unwrap_or_default(), || webhook.clone())?;
        }
        WebhookCommand::List { rest } => {
            let answer = RestClient::from_args(&rest)?.get(&["webhooks"], &[]).await?;
            let mut rows = table(&["webhook", "receiver", "events that wait"]);
            for webhook in list(&answer, "webhooks") {
                if json {
                    out.line("", || webhook.clone())?;
                }
                let [name, origin] = ["name", "origin"].map(|field| text(webhook, field).unwrap_or_default());
                rows.add([name.to_owned(), origin.to_owned(), waiting(webhook)]);
            }
            if !json {
                out.lines(rows, || Value::Null)?;
            }
        }
        WebhookCommand::Test { name, rest } => {
            let client = RestClient::from_args(&rest)?;
            let answer = client.post(&["webhooks", &name, "test"], json!({})).await?;
            out.line(format!("{name} has confirmed a test event"), || {
                answer["webhooks"][0].clone()
            })?;
        }
        WebhookCommand::Delete { name, yes, rest } => {
            let client = RestClient::from_args(&rest)?;
            let all = client.get(&["webhooks"], &[]).await?;
            let has_events = |webhook: &&Value| webhook["name"] == name && number(webhook, "waiting") > 0;
            if let Some(webhook) = list(&all, "webhooks").iter().find(has_events).filter(|_| !yes) {
                let warning = format!("the events that wait for {name} will be lost: {}", waiting(webhook));
                confirm(&warning, "`holdfast webhook set` sends them to another address")?;
            }
            client.delete(&["webhooks", &name]).await?;
            out.line(
                format!("deleted {name}"),
                || json!({ "name": name, "state": "deleted" }),
            )?;
        }
    }
    out.finish()
}

fn waiting(webhook: &Value) -> String {
    let more = if webhook["more_waiting"] == true {
        " or more"
    } else {
        ""
    };
    match text(webhook, "waiting_since") {
        Some(since) => format!("{}{more}, since {} UTC", number(webhook, "waiting"), short_date(since)),
        None => "none".to_owned(),
    }
}
