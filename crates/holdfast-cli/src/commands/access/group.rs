//! `group`: creates, shows and deletes groups of users, and changes their members.

use clap::{Args, Subcommand};
use holdfast_client::ErrorKind;
use holdfast_client::field;
use holdfast_client::rest::RestAnswer;
use holdfast_client::types::identity::{DISABLED, ENABLED, GroupChange, GroupJson, GroupList, NewGroup, UserChange};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::input::arguments::{group_name, policy_name, user_name};
use holdfast_terminal::print::{Printer, escape_control, print_warnings, table};
use holdfast_terminal::wording::some_of;
use serde_json::{Value, json};

use crate::commands::access::grants::{confirm_operators, inline_texts, or_none, policy_names};
use crate::commands::access::release::or_too_old;

#[derive(Subcommand, Debug)]
pub enum GroupCommand {
    /// Create a group. Its members get its policies
    Create(GroupCreateArgs),
    /// List all groups, with their policies and members
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Show a group with its policies and all its members
    Show(GroupArgs),
    /// Add users to a group
    Add {
        #[command(flatten)]
        members: MemberArgs,
        /// Do not ask before the users become operators
        #[arg(short, long)]
        yes: bool,
    },
    /// Remove users from a group
    Remove(MemberArgs),
    /// Disable a group. All requests of its members are then refused, whatever other policies they have
    Disable(GroupArgs),
    /// Enable a disabled group
    Enable(GroupArgs),
    /// Delete a group that has no members
    Delete(GroupArgs),
}

#[derive(Args, Debug)]
pub struct GroupArgs {
    /// Name of the group
    #[arg(value_parser = group_name)]
    name: String,
    #[command(flatten)]
    rest: RestArgs,
}

#[derive(Args, Debug)]
pub struct GroupCreateArgs {
    #[command(flatten)]
    group: GroupArgs,
    /// The name of a policy to attach. Can be repeated
    #[arg(long, value_delimiter = ',', value_parser = policy_name)]
    policy: Vec<String>,
    /// Do not ask if a policy makes the members operators
    #[arg(short, long)]
    yes: bool,
}

#[derive(Args, Debug)]
pub struct MemberArgs {
    /// Name of the group
    #[arg(value_parser = group_name)]
    group: String,
    /// Names of the users
    #[arg(value_name = "USER", required = true, value_parser = user_name)]
    users: Vec<String>,
    #[command(flatten)]
    rest: RestArgs,
}

pub async fn run(command: GroupCommand, json: bool) -> Result<(), Failure> {
    let mut out = Printer::for_changes(json);
    match command {
        GroupCommand::Create(args) => create(&args, &mut out).await?,
        GroupCommand::List { rest } => {
            let answer = rest.client()?.groups().await.map_err(or_too_old)?;
            print_warnings(&answer.warnings);
            let mut rows = table(&["group", "state", "policies", "members"]);
            for group in field!(answer.groups).items() {
                if json {
                    out.line("", || group.json().clone())?;
                }
                let policies = some_of(&policy_names(&group.policies, &group.inline_policies));
                rows.add([
                    group.name.clone(),
                    group.state.clone(),
                    policies,
                    some_of(&group.members),
                ]);
            }
            if !json {
                out.lines(rows, || Value::Null)?;
            }
        }
        GroupCommand::Show(args) => {
            let answer = args.rest.client()?.group(&args.name).await.map_err(or_too_old)?;
            print(
                &answer,
                &answer.groups.first().map(in_words).unwrap_or_default(),
                &mut out,
            )?;
        }
        GroupCommand::Add { members, yes } => {
            let groups = vec![members.group.clone()];
            if !yes {
                confirm_operators(&members.rest.client()?, &[], &groups, &some_of(&members.users)).await?;
            }
            let mut change = UserChange::default();
            change.join = groups;
            change_members(&members, &change, &mut out).await?;
        }
        GroupCommand::Remove(members) => {
            warn_of_missing_group(&members).await?;
            let mut change = UserChange::default();
            change.leave = vec![members.group.clone()];
            change_members(&members, &change, &mut out).await?;
        }
        GroupCommand::Disable(args) => set_state(&args, DISABLED, &mut out).await?,
        GroupCommand::Enable(args) => set_state(&args, ENABLED, &mut out).await?,
        GroupCommand::Delete(GroupArgs { name, rest }) => {
            print_warnings(&rest.client()?.delete_group(&name).await.map_err(or_too_old)?.warnings);
            out.line(
                format!("deleted {name}"),
                || json!({ "name": name, "state": "deleted" }),
            )?;
        }
    }
    out.finish()
}

async fn create(args: &GroupCreateArgs, out: &mut Printer) -> Result<(), Failure> {
    let (rest, name) = (args.group.rest.client()?, &args.group.name);
    if !args.yes {
        confirm_operators(&rest, &args.policy, &[], &format!("the members of {name}")).await?;
    }
    let mut group = NewGroup::default();
    group.policies.clone_from(&args.policy);
    let answer = rest.create_group(name, &group).await.map_err(or_too_old)?;
    let mut text = format!("created the group {name}");
    if args.policy.is_empty() {
        text += &format!("\nGive it rights with: holdfast policy attach POLICY --group {name}");
    }
    text += &format!("\nAdd users with: holdfast group add {name} USER");
    print(&answer, &text, out)
}

/// The server takes leaving a mistyped group for a success, while the users stay in the real one. That is no failure,
/// because a script may repeat the command after the group's deletion.
async fn warn_of_missing_group(args: &MemberArgs) -> Result<(), Failure> {
    let found = args.rest.client()?.group(&args.group).await;
    if found.is_err_and(|error| matches!(error.kind, ErrorKind::NotFound)) {
        let group = &args.group;
        print_warnings(&[format!(
            "the group {group} does not exist; `holdfast group list` has the names"
        )]);
    }
    Ok(())
}

/// Adds users to a group or removes them, with one request each, because membership is stored with the user.
async fn change_members(args: &MemberArgs, change: &UserChange, out: &mut Printer) -> Result<(), Failure> {
    let (rest, group, is_member) = (args.rest.client()?, &args.group, !change.join.is_empty());
    let relation = if is_member { "is in" } else { "is not in" };
    for (index, user) in args.users.iter().enumerate() {
        let answer = rest
            .change_user(user, change)
            .await
            .map_err(|error| match &args.users[..index] {
                [] => or_too_old(error),
                done => or_too_old(error).changes(Changes::Partial(format!("done for {}", some_of(done)))),
            })?;
        print_warnings(&answer.warnings);
        out.line(
            format!("{user} {relation} {group}"),
            || json!({ "group": group, "user": user, "member": is_member }),
        )?;
        out.flush()?;
    }
    Ok(())
}

async fn set_state(args: &GroupArgs, state: &str, out: &mut Printer) -> Result<(), Failure> {
    let (rest, mut change) = (args.rest.client()?, GroupChange::default());
    change.state = Some(state.to_owned());
    let answer = rest.change_group(&args.name, &change).await.map_err(or_too_old)?;
    print(&answer, &format!("{state} {}", args.name), out)
}

/// Prints the warnings and `text`, or with `--json` the single group of the server's answer.
pub(super) fn print(answer: &RestAnswer<GroupList>, text: &str, out: &mut Printer) -> Result<(), Failure> {
    print_warnings(&answer.warnings);
    out.lines(text, || answer.json()["groups"][0].clone())
}

fn in_words(group: &GroupJson) -> String {
    format!(
        "group:    {}\nstate:    {}\npolicies: {}\nmembers:  {}{}",
        escape_control(&group.name),
        group.state,
        or_none(&policy_names(&group.policies, &group.inline_policies)),
        or_none(&group.members),
        inline_texts(&group.inline_policies),
    )
}
