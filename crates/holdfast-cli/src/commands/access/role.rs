//! `role`: sets, lists and deletes the roles that temporary keys get their rights from.

use clap::{ArgGroup, Subcommand};
use holdfast_client::field;
use holdfast_client::types::access::NewRole;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::duration;
use holdfast_terminal::print::{Printer, print_warnings, short_date, table};
use serde_json::{Value, json};

use crate::commands::access::key_rights::KeyLimitArgs;
use crate::connection::RestArgs;

#[derive(Subcommand, Debug)]
pub enum RoleCommand {
    /// Create a role or replace all of it, and print its ARN
    #[command(group(ArgGroup::new("allows").args(["rights", "policy"]).required(true)))]
    Set {
        /// Name of the role
        name: String,
        /// Who may have it: key:ID, user:NAME, group:PROVIDER:GROUP or subject:PROVIDER:SUBJECT. Can be repeated
        #[arg(long, value_name = "WHO", required = true)]
        trust: Vec<String>,
        #[command(flatten)]
        limits: KeyLimitArgs,
        /// How long its temporary keys and console sessions last at most, up to 7d. Default: 12h
        #[arg(long, value_name = "TIME", value_parser = duration::seconds)]
        max_duration: Option<u64>,
        #[command(flatten)]
        rest: RestArgs,
    },
    /// List all roles. --json adds their policies
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Delete a role, and take it from all temporary keys
    Delete {
        /// Name of the role
        name: String,
        #[command(flatten)]
        rest: RestArgs,
    },
}

/// Runs `role …`.
pub async fn run(command: RoleCommand, json: bool) -> Result<(), Failure> {
    let mut out = Printer::new(json);
    match command {
        RoleCommand::Set {
            name,
            trust,
            limits,
            max_duration,
            rest,
        } => {
            // The command line requires either --rights or --policy.
            let role = NewRole {
                allows: limits.rights()?.unwrap_or_default(),
                trusts: trust,
                duration_s_max: max_duration,
            };
            let answer = rest.client()?.set_role(&name, &role).await?;
            for role in field!(answer.roles).items() {
                print_warnings(&role.warnings);
                out.line(&role.arn, || role.json().clone())?;
            }
        }
        RoleCommand::List { rest } => {
            let answer = rest.client()?.roles().await?;
            let mut rows = table(&["role", "trusts", "ends"]);
            for role in field!(answer.roles).items() {
                if json {
                    out.line("", || role.json().clone())?;
                }
                let ends = role.until.as_deref().map_or_else(|| "never".to_owned(), short_date);
                rows.add([role.name.clone(), role.trusts.join(", "), ends]);
            }
            if !json {
                out.lines(rows, || Value::Null)?;
            }
        }
        RoleCommand::Delete { name, rest } => {
            rest.client()?.delete_role(&name).await?;
            out.line(
                format!("deleted {name}"),
                || json!({ "name": name, "state": "deleted" }),
            )?;
        }
    }
    out.finish()
}
