//! `encryption-key`: creates, lists and deletes the named keys of SSE-KMS.

use clap::Subcommand;
use serde_json::json;

use crate::client::confirm::confirm;
use crate::client::connection::RestArgs;
use crate::client::print::Printer;
use crate::client::rest::{RestClient, list};
use crate::failure::Failure;

#[derive(Subcommand, Debug)]
pub enum EncryptionKeyCommand {
    /// Create a key. One that exists stays as it is
    Create {
        /// Name of the key, which S3 clients send as its id
        name: String,
        #[command(flatten)]
        rest: RestArgs,
    },
    /// List the names of all keys
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Delete a key. Its objects can never be read again
    Delete {
        /// Name of the key
        name: String,
        /// Do not ask
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        rest: RestArgs,
    },
}

/// Runs `encryption-key …`.
pub async fn run(command: EncryptionKeyCommand, json: bool) -> Result<(), Failure> {
    let mut out = Printer::new(json);
    match command {
        EncryptionKeyCommand::Create { name, rest } => {
            let client = RestClient::from_args(&rest)?;
            client.put_json(&["encryption-keys", &name], &json!({})).await?;
            out.line(&name, || json!({ "name": name }))?;
        }
        EncryptionKeyCommand::List { rest } => {
            let answer = RestClient::from_args(&rest)?.get(&["encryption-keys"], &[]).await?;
            for name in list(&answer, "names").iter().filter_map(|name| name.as_str()) {
                out.line(name, || json!({ "name": name }))?;
            }
        }
        EncryptionKeyCommand::Delete { name, yes, rest } => {
            if !yes {
                let warning = format!("no object that {name} has encrypted can ever be read again");
                confirm(&warning, "first copy such objects onto themselves with another key")?;
            }
            RestClient::from_args(&rest)?
                .delete(&["encryption-keys", &name])
                .await?;
            out.line(
                format!("deleted {name}"),
                || json!({ "name": name, "state": "deleted" }),
            )?;
        }
    }
    out.finish()
}
