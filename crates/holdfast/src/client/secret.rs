//! `secret`: lists and replaces the secrets of the cluster.

use std::io::Write;

use clap::Subcommand;
use holdfast_node::client::secrets::{ADMIN_TOKEN, CERTIFICATES, CLUSTER_SECRET, GATEWAY_TOKEN, ROOT_KEY};
use holdfast_node::random::random_bytes;
use holdfast_s3::checksum::hex;
use serde_json::{Value, json};

use crate::client::connection::RestArgs;
use crate::client::list::short_date;
use crate::client::print::{Printer, table};
use crate::client::rest::{RestClient, list, text};
use crate::client::share::duration_s;
use crate::dev::quote;
use crate::failure::{Changes, Failure};
use crate::secret_file;

const GATEWAY_ADVICE: &str = "Write it into the --token-file of each gateway, which takes it up within seconds.\n\
                              Gateways of release 0.1.0 cannot use it: upgrade them.";
const CERTIFICATES_ADVICE: &str = "Back up identity/ again. Give gateways the new content of the file gateway-token, and\n\
                                   clients of --tls-auto the output of `holdfast authority`.";

#[derive(Subcommand, Debug)]
pub enum SecretCommand {
    /// List the secrets, and when each was last replaced
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Replace a secret, and print the new value. The old one stops working
    ///
    /// Upgrade all gateways before you first replace gateway-token or root-key: those of release 0.1.0
    /// stop working then.
    Replace {
        /// A name from `holdfast secret list`, or the id of an access key
        name: String,
        /// File with the new value [default: a random one]
        #[arg(long = "from-file", value_name = "FILE", value_parser = secret_file::read_argument)]
        value: Option<String>,
        /// For a planned change of gateway-token: the old one works this much longer, for example 1h
        #[arg(long = "keep-old", value_name = "DURATION", value_parser = |text: &str| duration_s(text).ok_or("write it like 30m, 1h or 2d"))]
        keep_old_s: Option<u64>,
        #[command(flatten)]
        rest: RestArgs,
    },
}

/// Runs `secret …`.
pub async fn run(command: SecretCommand, json: bool) -> Result<(), Failure> {
    let mut out = Printer::new(json);
    match command {
        SecretCommand::List { rest } => {
            let answer = RestClient::from_args(&rest)?.get(&["secrets"], &[]).await?;
            let mut rows = table(&["secret", "replaced", "what it is for"]);
            for secret in list(&answer, "secrets") {
                let shown = |field| text(secret, field).unwrap_or_default().to_owned();
                let replaced = text(secret, "replaced").map_or_else(|| "never".to_owned(), short_date);
                let replaced = text(secret, "progress").map_or(replaced, str::to_owned);
                rows.add([shown("name"), replaced, shown("about")]);
                if json {
                    out.line("", || secret.clone())?;
                }
            }
            if !json {
                out.lines(rows, || Value::Null)?;
            }
        }
        SecretCommand::Replace {
            name,
            value,
            keep_old_s,
            rest,
        } => {
            replace(&RestClient::from_args(&rest)?, &name, value, keep_old_s, &mut out).await?;
        }
    }
    out.finish()
}

async fn replace(
    rest: &RestClient,
    name: &str,
    value: Option<String>,
    keep_old_s: Option<u64>,
    out: &mut Printer,
) -> Result<(), Failure> {
    // The operator's own secrets are drawn here, so that a lost answer cannot lock the operator out.
    let is_drawn = value.is_none() && [ROOT_KEY, ADMIN_TOKEN].contains(&name);
    let is_chosen = value.is_some();
    let value = value.or_else(|| is_drawn.then(|| hex(&random_bytes::<20>())));
    let path = ["secrets", name, "replace"];
    let has_steps = [CLUSTER_SECRET, CERTIFICATES].contains(&name);
    let answer = tokio::select! {
        answer = rest.post(&path, json!({ "value": value, "keep_old_s": keep_old_s })) => answer,
        never = show_progress(rest, name), if has_steps && !out.is_json() => match never {},
    };
    match answer {
        Ok(mut answer) => {
            // A secret from a file must not end up in the log of a script.
            if is_chosen && let Some(value) = answer.get_mut("value") {
                value.take();
            }
            print(&answer, out)?;
            if !out.is_json() {
                let _ = writeln!(std::io::stderr(), "Replaced {name}.");
                if name == GATEWAY_TOKEN {
                    let _ = writeln!(std::io::stderr(), "{GATEWAY_ADVICE}");
                } else if name == CERTIFICATES {
                    let _ = writeln!(std::io::stderr(), "{CERTIFICATES_ADVICE}");
                }
            }
            Ok(())
        }
        Err(failure) if is_drawn && failure.changes == Changes::Unknown => {
            print(&json!({ "status": "unknown", "name": name, "value": value }), out)?;
            let advice = format!(
                "keep both the old value and the printed one, for either may hold; {}",
                failure.advice
            );
            Err(failure.with_advice(advice))
        }
        Err(failure) => Err(failure),
    }
}

/// Prints each step of a replacement that it sees.
async fn show_progress(rest: &RestClient, name: &str) -> std::convert::Infallible {
    let mut shown = String::new();
    loop {
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        let answer = rest.get(&["secrets"], &[]).await.unwrap_or_default();
        let secret = list(&answer, "secrets")
            .iter()
            .find(|secret| text(secret, "name") == Some(name));
        if let Some(step) = secret
            .and_then(|secret| text(secret, "progress"))
            .filter(|step| *step != shown)
        {
            let _ = writeln!(std::io::stderr(), "{step}");
            step.clone_into(&mut shown);
        }
    }
}

/// Prints what clients read from their environment as lines for a shell.
fn print(answer: &Value, out: &mut Printer) -> Result<(), Failure> {
    let export = |variable: &str, value: &str| format!("export {variable}={}", quote(value));
    let lines = match (
        text(answer, "name"),
        text(answer, "access_key_id"),
        text(answer, "value"),
    ) {
        (_, Some(id), Some(value)) => {
            [export("AWS_ACCESS_KEY_ID", id), export("AWS_SECRET_ACCESS_KEY", value)].join("\n")
        }
        (Some(ADMIN_TOKEN), _, Some(value)) => export("HOLDFAST_ADMIN_TOKEN", value),
        (.., value) => value.unwrap_or_default().to_owned(),
    };
    if out.is_json() || !lines.is_empty() {
        out.lines(lines, || answer.clone())?;
    }
    out.flush()
}
