//! `user`: creates, lists, shows, disables and deletes users.

use clap::{Args, Subcommand};
use holdfast_client::field;
use holdfast_client::rest::{RestAnswer, RestClient};
use holdfast_client::types::identity::{
    DISABLED, ENABLED, NewUser, SHARED, TENANT, UserChange, UserDetails, UserDetailsList,
};
use holdfast_s3::policy::built_in::FULL_ACCESS;
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::arguments::{group_name, policy_name, user_name};
use holdfast_terminal::input::policy_file;
use holdfast_terminal::print::{Printer, escape_control, note, print_warnings, table};
use holdfast_terminal::wording::{amount, some_of};
use serde_json::{Value, json};

use crate::commands::access::grants::{confirm_operators, inline_texts, or_none, policy_names};
use crate::commands::access::release::or_too_old;
use crate::commands::access::user_quota::{self, UserSetArgs, usage};
use crate::commands::versions::markers::ListedMarkers;

#[derive(Subcommand, Debug)]
pub enum UserCommand {
    Create(UserCreateArgs),
    /// List all users, with what they store and may store, their groups and their policies
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Show a user with its groups, policies and keys
    Show(UserArgs),
    Set(UserSetArgs),
    /// Disable a user. All requests of its keys are then refused
    Disable(UserArgs),
    /// Enable a disabled user
    Enable(UserArgs),
    /// Delete a user that owns no bucket, and all its keys
    Delete {
        #[command(flatten)]
        user: UserArgs,
        /// Do not ask
        #[arg(short, long)]
        yes: bool,
    },
}

#[derive(Args, Debug)]
pub struct UserArgs {
    /// Name of the user
    #[arg(value_parser = name_in_url)]
    name: String,
    #[command(flatten)]
    rest: RestArgs,
}

/// Create a user. `holdfast key create --user NAME` then gives it a key
///
/// The user works in the buckets that have no owner, and may do only what its policies and those of
/// its groups allow.
#[derive(Args, Debug)]
pub struct UserCreateArgs {
    /// Name of the user
    #[arg(value_parser = name_in_url)]
    name: String,
    /// The user owns the buckets that it creates, and sees no others. Without --policy and --group, it gets full-access
    #[arg(long)]
    tenant: bool,
    /// The name of a policy to attach. Can be repeated
    #[arg(long, value_delimiter = ',', value_parser = policy_name)]
    policy: Vec<String>,
    /// A group to join. Can be repeated
    #[arg(long, value_delimiter = ',', value_parser = group_name)]
    group: Vec<String>,
    /// Do not ask before the user becomes an operator
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    rest: RestArgs,
}

/// Parses a user name. Rejects `.` and `..`, because the name goes into a URL, from which the client removes them.
fn name_in_url(text: &str) -> Result<String, String> {
    let name = user_name(text)?;
    if matches!(name.as_str(), "." | "..") {
        return Err("This command cannot take . or .. as the name of a user".to_owned());
    }
    Ok(name)
}

pub async fn run(command: UserCommand, json: bool) -> Result<(), Failure> {
    let mut out = Printer::new(json);
    match command {
        UserCommand::Create(args) => create(&args, &mut out).await?,
        UserCommand::List { rest } => print_table(&rest.client()?.users_in_detail().await?, None, &mut out)?,
        UserCommand::Show(args) => show(&args, &mut out).await?,
        UserCommand::Set(args) => {
            let answer = RestAnswer::<UserDetailsList>::from_json(user_quota::set(&args).await?.into_json())?;
            if args.sets_quota() && answer.users.iter().any(UserDetails::is_shared) {
                note(
                    "warning: a shared user owns no buckets, so its quota limits nothing; use `holdfast bucket set --quota`",
                );
            }
            print_table(&answer, user_quota::markers_of(&args).await, &mut out)?;
        }
        UserCommand::Disable(args) => set_state(&args, DISABLED, &mut out).await?,
        UserCommand::Enable(args) => set_state(&args, ENABLED, &mut out).await?,
        UserCommand::Delete { user, yes } => delete(&user, yes, &mut out).await?,
    }
    out.finish()
}

async fn create(args: &UserCreateArgs, out: &mut Printer) -> Result<(), Failure> {
    let (rest, name, mut user) = (args.rest.client()?, &args.name, NewUser::default());
    if !args.yes {
        confirm_operators(&rest, &args.policy, &args.group, name).await?;
    }
    let kind = if args.tenant { TENANT } else { SHARED };
    let names_no_rights = args.policy.is_empty() && args.group.is_empty();
    user.kind = Some(kind.to_owned());
    user.groups.clone_from(&args.group);
    user.policies.clone_from(&args.policy);
    if args.tenant && names_no_rights {
        user.policies.push(FULL_ACCESS.to_owned());
    }
    let answer = rest.create_user(name, &user).await.map_err(or_too_old)?;
    let mut text = format!("created the {kind} user {name}");
    if !args.tenant && names_no_rights {
        text += &format!("\nGive it rights with: holdfast policy attach POLICY --user {name}");
    }
    text += &format!("\nGive it a key with: holdfast key create --user {name}");
    print(&answer, &text, out)
}

async fn set_state(args: &UserArgs, state: &str, out: &mut Printer) -> Result<(), Failure> {
    let (rest, mut change) = (args.rest.client()?, UserChange::default());
    change.state = Some(state.to_owned());
    let answer = rest.change_user(&args.name, &change).await.map_err(or_too_old)?;
    print(&answer, &format!("{state} {}", args.name), out)
}

async fn delete(args: &UserArgs, yes: bool, out: &mut Printer) -> Result<(), Failure> {
    let (rest, name) = (args.rest.client()?, &args.name);
    if !yes {
        // Looks the user up first, so that a mistyped name fails before the confirmation prompt.
        rest.user_in_detail(name).await?;
        let keys = amount(key_ids(&rest, name).await?.len() as u64, "key");
        confirm(
            &format!("this deletes {name} with its {keys}, and cannot be undone"),
            &format!("to keep it but refuse its requests, use `holdfast user disable {name}`"),
        )?;
    }
    print_warnings(&rest.delete_user(name).await.map_err(or_too_old)?.warnings);
    out.line(
        format!("deleted {name}"),
        || json!({ "name": name, "state": "deleted" }),
    )
}

async fn key_ids(rest: &RestClient, user: &str) -> Result<Vec<String>, Failure> {
    let all = rest.keys().await?.into_typed().keys.into_iter();
    let own = all.filter(|key| key.user.as_deref() == Some(user));
    Ok(own.map(|key| key.access_key_id).collect())
}

async fn show(args: &UserArgs, out: &mut Printer) -> Result<(), Failure> {
    let rest = args.rest.client_or_key()?;
    let answer = rest.user_in_detail(&args.name).await?;
    let keys = key_ids(&rest, &args.name).await?;
    for user in field!(answer.users).items() {
        print_warnings(&user.warnings);
        out.lines(in_words(&user, &keys), || {
            let mut fields = user.json().clone();
            fields["keys"] = json!(keys);
            fields
        })?;
    }
    Ok(())
}

/// Prints the warnings and `text`, or with `--json` the single user of the server's answer.
pub(super) fn print(answer: &RestAnswer<UserDetailsList>, text: &str, out: &mut Printer) -> Result<(), Failure> {
    print_warnings(&answer.warnings);
    for user in &answer.users {
        print_warnings(&user.warnings);
    }
    out.lines(text, || answer.json()["users"][0].clone())
}

fn print_table(
    answer: &RestAnswer<UserDetailsList>,
    markers: Option<ListedMarkers>,
    out: &mut Printer,
) -> Result<(), Failure> {
    let mut rows = table(&[
        "user", "buckets", "objects", "size", "kind", "state", "groups", "policies",
    ]);
    for user in field!(answer.users).items() {
        if out.is_json() {
            out.line("", || ListedMarkers::add_to(markers.as_ref(), user.json().clone()))?;
        }
        let ([buckets, objects, size], [kind, state]) = (usage(&user), kind_and_state(&user).map(str::to_owned));
        let groups = some_of(&user.groups);
        let policies = some_of(&policy_names(&user.policies, &user.inline_policies));
        rows.add([user.name.clone(), buckets, objects, size, kind, state, groups, policies]);
    }
    if !out.is_json() {
        out.lines(rows, || Value::Null)?;
        if let Some(markers) = markers {
            out.line(format!("delete markers: {markers}"), || Value::Null)?;
        }
    }
    Ok(())
}

fn kind_and_state(user: &UserDetails) -> [&'static str; 2] {
    [
        if user.is_shared() { SHARED } else { TENANT },
        if user.is_enabled() { ENABLED } else { DISABLED },
    ]
}

fn in_words(user: &UserDetails, keys: &[String]) -> String {
    let ([kind, state], [buckets, objects, size]) = (kind_and_state(user), usage(user));
    let mut text = format!(
        "user:     {}\nkind:     {kind}\nstate:    {state}\ngroups:   {}\npolicies: {}\nkeys:     {}",
        escape_control(&user.name),
        or_none(&user.groups),
        or_none(&policy_names(&user.policies, &user.inline_policies)),
        or_none(keys),
    );
    if !user.is_shared() {
        text += &format!("\nbuckets:  {buckets}\nobjects:  {objects}\nsize:     {size}");
    }
    text += &inline_texts(&user.inline_policies);
    if let Some(boundary) = &user.boundary {
        let boundary = policy_file::indented(boundary);
        text += &format!("\n\nIts boundary must allow each request, too:\n{boundary}");
    }
    text
}
