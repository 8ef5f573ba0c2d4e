//! `encryption-key`: creates, lists and deletes the named keys of SSE-KMS.

use clap::Subcommand;
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::Printer;
use serde_json::json;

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
    ///
    /// It is refused while a bucket exists in which a version under this key was locked.
    Delete {
        /// Name of the key
        name: String,
        /// Do not ask
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        rest: RestArgs,
    },
}

pub async fn run(command: EncryptionKeyCommand, json: bool) -> Result<(), Failure> {
    let mut out = Printer::new(json);
    match command {
        EncryptionKeyCommand::Create { name, rest } => {
            rest.client()?.create_encryption_key(&name).await?;
            out.line(&name, || json!({ "name": name }))?;
        }
        EncryptionKeyCommand::List { rest } => {
            let answer = rest.client()?.encryption_keys().await?;
            for name in &answer.names {
                out.line(name, || json!({ "name": name }))?;
            }
        }
        EncryptionKeyCommand::Delete { name, yes, rest } => {
            if !yes {
                let warning = format!("no object that {name} has encrypted can ever be read again");
                confirm(&warning, "first copy such objects onto themselves with another key")?;
            }
            rest.client()?.delete_encryption_key(&name).await?;
            out.line(
                format!("deleted {name}"),
                || json!({ "name": name, "state": "deleted" }),
            )?;
        }
    }
    out.finish()
}
