//! `secret`: lists and replaces the secrets of the cluster.

mod client_files;
pub mod encryption_key;
pub mod master_key;

use clap::Subcommand;
use holdfast_client::field;
use holdfast_client::rest::RestClient;
use holdfast_client::shell_quote::quote;
use holdfast_client::types::secrets::NewSecret;
use holdfast_s3::admin::secret_names::{
    ADMIN_TOKEN, CERTIFICATES, CLUSTER_SECRET, GATEWAY_TOKEN, JOIN_SECRET, ROOT_KEY,
};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::input::duration;
use holdfast_terminal::input::secret_file;
use holdfast_terminal::print::{Printer, note, short_date, table};
use holdfast_terminal::random_text::random_text;
use serde_json::{Value, json};

use crate::commands::access::key_name::KeyName;
use crate::commands::secrets::master_key::MASTER_KEY;

/// The length of a root secret or admin token that the command generates: 160 bits, in hex.
const DRAWN_SECRET_DIGITS: usize = 40;

const GATEWAY_ADVICE: &str = "Write it into the --token-file of each gateway, which takes it up within seconds.";

#[derive(Subcommand, Debug)]
pub enum SecretCommand {
    /// List the secrets, and when each was last replaced
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Replace a secret, and print the new value. The old one stops working
    Replace {
        /// A name from `holdfast secret list`, or the name or id of an access key
        name: String,
        /// File with the new value [default: a random one]
        #[arg(long = "from-file", value_name = "FILE", value_parser = secret_file::read_argument)]
        value: Option<String>,
        /// For a planned change of gateway-token: the old one works this much longer, for example 1h
        #[arg(long = "keep-old", value_name = "DURATION", value_parser = duration::seconds)]
        keep_old_s: Option<u64>,
        /// For master-key: leave out the nodes that are down. Give them the new key before they start
        #[arg(long)]
        skip_down: bool,
        /// For master-key: take the new key from --master-key-file, although the nodes have --master-key-vault
        #[arg(long)]
        to_file: bool,
        /// For certificates: do not ask before a second replacement
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Give up a lost master key, so that encryption works again. Its objects can never be read
    ///
    /// First put the same new key on the first line of --master-key-file on every node and gateway, and
    /// keep the other lines. The command refuses while a node can still decrypt: `holdfast secret replace master-key`
    /// then loses nothing. With Vault, create the transit key again instead of a file. Vault must then reject the lost
    /// key, so an outage, a bad token and a retired version are refused.
    GiveUp {
        /// The secret that is lost
        #[arg(value_parser = [MASTER_KEY])]
        name: String,
        /// Leave out the nodes that are down, although they may have the lost key
        #[arg(long)]
        skip_down: bool,
        /// Do not ask
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        rest: RestArgs,
    },
}

pub async fn run(command: SecretCommand, json: bool) -> Result<(), Failure> {
    let mut out = Printer::new(json);
    match command {
        SecretCommand::List { rest } => {
            let answer = rest.client()?.secrets().await?;
            let mut rows = table(&["secret", "replaced", "what it is for"]);
            for secret in field!(answer.secrets).items() {
                let replaced = (secret.replaced.as_deref()).map_or_else(|| "never".to_owned(), short_date);
                let replaced = secret.progress.clone().unwrap_or(replaced);
                rows.add([secret.name.clone(), replaced, secret.about.clone()]);
                if json {
                    out.line("", || secret.json().clone())?;
                }
            }
            // Only the table has this row, because a program may replace every secret that the JSON lists.
            let about =
                "the one in --cluster-secret-file, if the nodes have that; admits nodes, and is replaced in that file";
            rows.add([JOIN_SECRET, "unknown", about].map(str::to_owned));
            if !json {
                out.lines(rows, || Value::Null)?;
            }
        }
        SecretCommand::Replace {
            name,
            value,
            keep_old_s,
            skip_down,
            to_file,
            yes,
            rest,
        } => {
            // Sends `skip_down` only if it is true, because release 0.2.0 refuses the field.
            let new = NewSecret {
                value,
                keep_old_s,
                give_up: None,
                skip_down: skip_down.then_some(true),
            };
            if to_file && name != MASTER_KEY {
                return Err(Failure::usage(
                    "only master-key can move to a file",
                    "leave --to-file out",
                ));
            }
            if name == CERTIFICATES && !yes {
                client_files::confirm_lock_out(&rest, &rest.client()?).await?;
            }
            if name == MASTER_KEY {
                master_key::replace(&rest.client()?, &new, to_file, &mut out).await?;
            } else {
                let name = secret_or_key_id(name, &rest.client()?).await?;
                replace(&rest, &name, new, &mut out).await?;
            }
        }
        SecretCommand::GiveUp {
            skip_down, yes, rest, ..
        } => {
            master_key::give_up(&rest.client()?, skip_down, yes, &mut out).await?;
        }
    }
    out.finish()
}

/// Turns the name of an access key into its id. A secret of the cluster goes before a key of the same name.
async fn secret_or_key_id(name: String, rest: &RestClient) -> Result<String, Failure> {
    let is_secret = [
        ADMIN_TOKEN,
        CERTIFICATES,
        CLUSTER_SECRET,
        GATEWAY_TOKEN,
        JOIN_SECRET,
        ROOT_KEY,
    ]
    .contains(&name.as_str());
    match name.parse::<KeyName>() {
        Ok(key) if !is_secret => key.id(rest).await,
        _ => Ok(name),
    }
}

async fn replace(args: &RestArgs, name: &str, mut new: NewSecret, out: &mut Printer) -> Result<(), Failure> {
    let (rest, key_file) = (&args.client()?, client_files::own_root_key_file(args).await);
    // The client generates a new root key or admin token itself, so that a lost response cannot lock the
    // operator out.
    let is_chosen = new.value.is_some();
    let is_drawn = !is_chosen && [ROOT_KEY, ADMIN_TOKEN].contains(&name);
    if is_drawn {
        new.value = Some(random_text(DRAWN_SECRET_DIGITS, b"0123456789abcdef")?);
    }
    let has_steps = [CLUSTER_SECRET, CERTIFICATES].contains(&name);
    let answer = tokio::select! {
        answer = rest.replace_secret(name, &new) => answer,
        never = show_progress(rest, name), if has_steps && !out.is_json() => match never {},
    };
    match answer.map_err(Failure::from) {
        Ok(answer) => {
            let (mut json, mut value) = (answer.json().clone(), answer.value.as_deref());
            if let (Some(path), Some(id), Some(secret)) = (key_file, &answer.access_key_id, value) {
                client_files::renew_root_key(path, id, secret);
            }
            // Prints no secret that came from a file, because it must not end up in the log of a script.
            if let Some(secret) = value.take_if(|_| is_chosen) {
                let fields = json.as_object_mut().into_iter().flat_map(|fields| fields.values_mut());
                fields
                    .filter(|field| **field == secret)
                    .for_each(|field| *field = Value::Null);
            }
            print(&answer.name, answer.access_key_id.as_deref(), value, json, out)?;
            if !out.is_json() {
                note(format!("Replaced {name}."));
                if name == GATEWAY_TOKEN {
                    note(GATEWAY_ADVICE);
                } else if name == CERTIFICATES {
                    note(client_files::certificates_advice(args, rest).await);
                }
                if let Some(warning) = answer.json()["warning"].as_str() {
                    note(format_args!("warning: {warning}"));
                }
            }
            Ok(())
        }
        Err(failure) if is_drawn && failure.changes == Changes::Unknown => {
            let json = json!({ "status": "unknown", "name": name, "value": new.value });
            print(name, None, new.value.as_deref(), json, out)?;
            let advice = format!(
                "keep both the old value and the printed one, for either may hold; {}",
                failure.advice
            );
            Err(failure.with_advice(advice))
        }
        Err(failure) => Err(failure),
    }
}

/// Polls the progress of a secret's replacement forever, and prints each new step.
async fn show_progress(rest: &RestClient, name: &str) -> std::convert::Infallible {
    let mut shown = String::new();
    loop {
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        let Ok(answer) = rest.secrets().await else { continue };
        let secret = answer.secrets.iter().find(|secret| secret.name == name);
        if let Some(step) = secret
            .and_then(|secret| secret.progress.as_deref())
            .filter(|step| *step != shown)
        {
            note(step);
            step.clone_into(&mut shown);
        }
    }
}

/// Prints a new secret: as `export` lines for a shell if clients read it from their environment, or else bare.
fn print(name: &str, key_id: Option<&str>, value: Option<&str>, json: Value, out: &mut Printer) -> Result<(), Failure> {
    let export = |variable: &str, value: &str| format!("export {variable}={}", quote(value));
    let lines = match (name, key_id, value) {
        (_, Some(id), Some(value)) => {
            [export("AWS_ACCESS_KEY_ID", id), export("AWS_SECRET_ACCESS_KEY", value)].join("\n")
        }
        (ADMIN_TOKEN, _, Some(value)) => export("HOLDFAST_ADMIN_TOKEN", value),
        (.., value) => value.unwrap_or_default().to_owned(),
    };
    if out.is_json() || !lines.is_empty() {
        out.lines(lines, || json)?;
    }
    out.flush()
}
