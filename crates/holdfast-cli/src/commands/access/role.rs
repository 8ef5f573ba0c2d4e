//! `role`: sets, lists and deletes the roles that temporary keys get their rights from.

use std::convert::Infallible;

use clap::{ArgGroup, Subcommand};
use holdfast_client::field;
use holdfast_client::types::identity::RoleDefinition;
use holdfast_s3::model::addresses::name_in_arn;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::arguments::policy_name;
use holdfast_terminal::input::duration;
use holdfast_terminal::print::{Printer, print_warnings, short_date, table};
use serde_json::{Value, json};

use crate::commands::access::key_name::KeyName;
use crate::commands::access::key_rights::KeyLimitArgs;
use crate::commands::access::release;

#[derive(Subcommand, Debug)]
pub enum RoleCommand {
    /// Create a role or replace all of it, and print its ARN
    #[command(group(ArgGroup::new("allows").args(["rights", "policy", "attach"]).required(true).multiple(true)))]
    Set {
        /// Name of the role
        #[arg(value_parser = role_name)]
        name: String,
        /// Who may have it: key:KEY, user:NAME, group:PROVIDER:GROUP or subject:PROVIDER:SUBJECT. Can be repeated
        #[arg(long, value_name = "WHO", required = true)]
        trust: Vec<String>,
        #[command(flatten)]
        limits: KeyLimitArgs,
        /// The name of a policy that it has, too. Can be repeated
        #[arg(long, value_name = "POLICY", value_delimiter = ',', value_parser = policy_name)]
        attach: Vec<String>,
        /// How long its temporary keys and console sessions last at most, up to 7d. Default: 12h
        #[arg(long, value_name = "TIME", value_parser = duration::seconds)]
        max_duration: Option<u64>,
        #[command(flatten)]
        rest: RestArgs,
    },
    /// List all roles. --json adds their own policies
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Delete a role, and take it from all temporary keys
    Delete {
        /// Name of the role
        #[arg(value_parser = role_name)]
        name: String,
        #[command(flatten)]
        rest: RestArgs,
    },
}

/// Reads the name of a role, or the ARN that `role set` prints. The server validates the name.
fn role_name(text: &str) -> Result<String, Infallible> {
    Ok(name_in_arn("role", text).unwrap_or(text).to_owned())
}

/// A client that a role trusts, as `--trust` and a declared file name it.
pub enum TrustedClient {
    Key(KeyName),
    /// Any other client, in the form that the server takes.
    Other(String),
}

impl TrustedClient {
    pub fn parse(who: &str) -> Self {
        if let Some(Ok(key)) = who.strip_prefix("key:").map(str::parse) {
            return Self::Key(key);
        }
        let user = name_in_arn("user", who.strip_prefix("user:").unwrap_or(who));
        Self::Other(user.map_or_else(|| who.to_owned(), |name| format!("user:{name}")))
    }
}

pub async fn run(command: RoleCommand, json: bool) -> Result<(), Failure> {
    let mut out = Printer::new(json);
    match command {
        RoleCommand::Set {
            name,
            trust,
            limits,
            attach,
            max_duration,
            rest,
        } => {
            let mut role = RoleDefinition::default();
            role.allows = limits.rights()?.unwrap_or_default();
            let rest = rest.client()?;
            if !attach.is_empty() {
                release::require_for("--attach", &rest).await?;
            }
            role.policies = Some(attach);
            for who in trust {
                role.trusts.push(match TrustedClient::parse(&who) {
                    TrustedClient::Key(key) => format!("key:{}", key.id(&rest).await?),
                    TrustedClient::Other(who) => who,
                });
            }
            role.duration_s_max = max_duration;
            let answer = rest.define_role(&name, &role).await?;
            for role in field!(answer.roles).items() {
                print_warnings(&role.warnings);
                out.line(&role.arn, || role.json().clone())?;
            }
        }
        RoleCommand::List { rest } => {
            let answer = rest.client()?.roles_in_detail().await?;
            let mut rows = table(&["role", "trusts", "ends", "named policies"]);
            for role in field!(answer.roles).items() {
                if json {
                    out.line("", || role.json().clone())?;
                }
                let ends = role.until.as_deref().map_or_else(|| "never".to_owned(), short_date);
                rows.add([
                    role.name.clone(),
                    role.trusts.join(", "),
                    ends,
                    role.policies.join(", "),
                ]);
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
