//! `policy`: sets, shows and deletes named policies, and attaches them to users and groups.

use std::path::PathBuf;

use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser, TypedValueParser};
use clap::{ArgGroup, Args, Subcommand};
use holdfast_client::ErrorKind;
use holdfast_client::field;
use holdfast_client::rest::{RestAnswer, RestClient};
use holdfast_client::types::identity::{GroupChange, NewPolicy, PolicyJson, PolicyList, UserChange};
use holdfast_s3::policy::dialect::{AdminRights, Dialect, translate};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::arguments::{bucket_name, group_name, policy_name, user_name};
use holdfast_terminal::input::policy_file;
use holdfast_terminal::print::{Printer, note, print_warnings, table};
use holdfast_terminal::wording::some_of;
use serde_json::{Value, json};

use crate::commands::access::grants::{confirm_operator_policy, confirm_operators, or_none, policy_names};
use crate::commands::access::key_rights::{RightArg, scoped_rights};
use crate::commands::access::release::or_too_old;
use crate::commands::access::{group, user};

#[derive(Subcommand, Debug)]
pub enum PolicyCommand {
    Set(Box<PolicySetArgs>),
    /// List all named policies, and who has them
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Print the text of a policy, so that it can be saved, edited and set again
    Show(PolicyNameArgs),
    /// Give policies to a user or group
    Attach {
        #[command(flatten)]
        attachment: AttachmentArgs,
        /// Do not ask before users become operators
        #[arg(short, long)]
        yes: bool,
    },
    /// Take policies from a user or group
    Detach(AttachmentArgs),
    /// Delete a policy that no user, group or role has
    Delete(PolicyNameArgs),
}

#[derive(Args, Debug)]
pub struct PolicyNameArgs {
    /// Name of the policy
    #[arg(value_parser = policy_name)]
    name: String,
    #[command(flatten)]
    rest: RestArgs,
}

/// Create a named policy, or replace it for all who have it
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("allows").args(["rights", "file"]).required(true)))]
pub struct PolicySetArgs {
    /// Name of the policy
    #[arg(value_parser = policy_name)]
    name: String,
    /// What it allows, separated by commas
    #[arg(long, value_enum, value_delimiter = ',')]
    rights: Vec<RightArg>,
    /// Only in this bucket. Can be repeated. Without it, in all buckets
    #[arg(long, conflicts_with = "file", value_delimiter = ',', value_parser = bucket_name)]
    bucket: Vec<String>,
    /// Only objects whose keys begin with this text, for example reports/
    // Rejects an empty prefix, because an unset shell variable must not open the whole bucket.
    #[arg(long, conflicts_with = "file", requires = "bucket", value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    /// A file with the policy in JSON, instead of the flags above; - for standard input
    #[arg(long)]
    file: Option<PathBuf>,
    /// Whose rules the file follows. Default: those of the policy that it replaces, or aws
    #[arg(long, conflicts_with = "rights", value_parser = dialects())]
    dialect: Option<Dialect>,
    /// What the policy is for. Default: the present description
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Do not ask before those who have the policy become operators
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    rest: RestArgs,
}

fn dialects() -> impl TypedValueParser<Value = Dialect> {
    PossibleValuesParser::new(["aws", "minio"]).map(|name| Dialect::from_name(&name).unwrap_or_default())
}

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("holder").args(["user", "group"]).required(true)))]
pub struct AttachmentArgs {
    /// Names of the policies
    #[arg(value_name = "POLICY", required = true, value_delimiter = ',', value_parser = policy_name)]
    policies: Vec<String>,
    /// Name of the user
    #[arg(long, value_parser = user_name)]
    user: Option<String>,
    /// Name of the group
    #[arg(long, value_parser = group_name)]
    group: Option<String>,
    #[command(flatten)]
    rest: RestArgs,
}

pub async fn run(command: PolicyCommand, json: bool) -> Result<(), Failure> {
    let mut out = Printer::new(json);
    match command {
        PolicyCommand::Set(args) => set(&args, &mut out).await?,
        PolicyCommand::List { rest } => {
            let answer = rest.client()?.policies().await.map_err(or_too_old)?;
            let mut rows = table(&["policy", "dialect", "attached to", "notes"]);
            for policy in field!(answer.policies).items() {
                if json {
                    out.line("", || policy.json().clone())?;
                }
                let (holders, notes) = (some_of(&holders(&policy)), remarks(&policy).join("; "));
                rows.add([policy.name.clone(), policy.dialect.clone(), holders, notes]);
            }
            if !json {
                out.lines(rows, || Value::Null)?;
            }
        }
        PolicyCommand::Show(args) => show(&args, &mut out).await?,
        PolicyCommand::Attach { attachment, yes } => {
            if !yes {
                let members = attachment.group.as_ref().map(|name| format!("the members of {name}"));
                let who = attachment.user.clone().or(members).unwrap_or_default();
                confirm_operators(&attachment.rest.client()?, &attachment.policies, &[], &who).await?;
            }
            change_holder(&attachment, attachment.policies.clone(), Vec::new(), &mut out).await?;
        }
        PolicyCommand::Detach(args) => {
            change_holder(&args, Vec::new(), args.policies.clone(), &mut out).await?;
            warn_of_staying_rights(&args.rest.client()?, &args).await;
        }
        PolicyCommand::Delete(PolicyNameArgs { name, rest }) => {
            print_warnings(&rest.client()?.delete_policy(&name).await.map_err(or_too_old)?.warnings);
            out.line(
                format!("deleted {name}"),
                || json!({ "name": name, "state": "deleted" }),
            )?;
        }
    }
    out.finish()
}

/// Fetches the named policy. If none has this name, returns an empty one without holders.
async fn present_policy(rest: &RestClient, name: &str) -> Result<PolicyJson, Failure> {
    match rest.policy(name).await {
        Err(error) if error.has_code("no_such_policy") => Ok(PolicyJson::default()),
        answer => Ok(answer
            .map_err(or_too_old)?
            .into_typed()
            .policies
            .pop()
            .unwrap_or_default()),
    }
}

async fn set(args: &PolicySetArgs, out: &mut Printer) -> Result<(), Failure> {
    let (rest, name, mut new) = (args.rest.client()?, &args.name, NewPolicy::default());
    let old = present_policy(&rest, name).await?;
    let holders = holders(&old);
    new.description.clone_from(&args.description);
    if let Some(file) = &args.file {
        let dialect = args.dialect.or(Dialect::from_name(&old.dialect)).unwrap_or_default();
        let text = policy_file::read_named(file, dialect)?;
        let makes_operator = translate(&text, dialect).is_ok_and(|policy| policy.admin == AdminRights::All);
        let reaches_users = !(old.users.is_empty() && old.groups.is_empty());
        if makes_operator && !old.makes_operator && reaches_users && !args.yes {
            confirm_operator_policy(name, &some_of(&holders))?;
        }
        new.allows.policy = Some(text);
        new.dialect = Some(dialect.name().to_owned());
    } else {
        new.allows = scoped_rights(&args.rights, &args.bucket, args.prefix.clone());
    }
    let answer = rest.set_policy(name, &new).await?;
    if args.rights.iter().any(|right| matches!(right, RightArg::Replicate)) {
        note("warning: a named policy lets only roles replicate; a key needs --rights replicate of its own");
    }
    let text = match &holders[..] {
        [] => format!("{name} is set. Attach it with: holdfast policy attach {name} --user USER, or --group GROUP"),
        holders => format!("{name} is replaced for {}", some_of(holders)),
    };
    print(&answer, &text, out)
}

/// Prints a named policy. Only its text goes to standard output, so that it can be saved as it is.
async fn show(args: &PolicyNameArgs, out: &mut Printer) -> Result<(), Failure> {
    let answer = args.rest.client()?.policy(&args.name).await.map_err(or_too_old)?;
    let policy = answer.policies.first().cloned().unwrap_or_default();
    if !out.is_json() {
        let about = [vec![format!("dialect {}", policy.dialect)], remarks(&policy)].concat();
        note(format_args!("{}: {}", policy.name, about.join("; ")));
        note(format_args!("attached to: {}", or_none(&holders(&policy))));
    }
    print(&answer, &policy_file::indented(&policy.policy), out)
}

/// Prints the warnings and `text`, or with `--json` the single policy of the server's answer.
fn print(answer: &RestAnswer<PolicyList>, text: &str, out: &mut Printer) -> Result<(), Failure> {
    print_warnings(&answer.warnings);
    for policy in &answer.policies {
        print_warnings(&policy.warnings);
    }
    out.lines(text, || answer.json()["policies"][0].clone())
}

/// Warns where detaching has taken no rights away: the policy is mistyped, or the user also has it through a group.
/// Neither is a failure, because a script may repeat the command. What the caller may not read gets no warning.
async fn warn_of_staying_rights(rest: &RestClient, args: &AttachmentArgs) {
    let mut groups = Vec::new();
    if let Some(name) = &args.user
        && let Ok(answer) = rest.user_in_detail(name).await
    {
        groups.extend(answer.into_typed().users.into_iter().flat_map(|user| user.groups));
    }
    let user = args.user.as_deref().unwrap_or_default();
    for name in &args.policies {
        match rest.policy(name).await {
            Ok(answer) => {
                let holders = answer.policies.iter().flat_map(|policy| &policy.groups);
                for group in holders.filter(|group| groups.contains(group)) {
                    print_warnings(&[format!(
                        "{user} keeps {name} through the group {group}; run `holdfast group remove {group} {user}`, or \
                         for all its members `holdfast policy detach {name} --group {group}`"
                    )]);
                }
            }
            Err(error) if matches!(error.kind, ErrorKind::NotFound) => print_warnings(&[format!(
                "the policy {name} does not exist; `holdfast policy list` has the names"
            )]),
            Err(_) => {}
        }
    }
}

async fn change_holder(
    args: &AttachmentArgs,
    attach: Vec<String>,
    detach: Vec<String>,
    out: &mut Printer,
) -> Result<(), Failure> {
    let rest = args.rest.client()?;
    let in_words = |name: &str, policies: Option<Vec<String>>| {
        format!("the policies of {name}: {}", or_none(&policies.unwrap_or_default()))
    };
    if let Some(name) = &args.user {
        let mut change = UserChange::default();
        (change.attach, change.detach) = (attach, detach);
        let answer = rest.change_user(name, &change).await.map_err(or_too_old)?;
        let policies = (answer.users.first()).map(|user| policy_names(&user.policies, &user.inline_policies));
        let mut text = in_words(name, policies);
        // Also names the user's groups, because a detached policy still applies if a group has it.
        if let Some(user) = answer.users.first().filter(|user| !user.groups.is_empty()) {
            text += &format!("\nIt also has those of its groups: {}", or_none(&user.groups));
        }
        return user::print(&answer, &text, out);
    }
    // The command line requires either --user or --group.
    let (name, mut change) = (args.group.as_deref().unwrap_or_default(), GroupChange::default());
    (change.attach, change.detach) = (attach, detach);
    let answer = rest.change_group(name, &change).await.map_err(or_too_old)?;
    let policies = (answer.groups.first()).map(|group| policy_names(&group.policies, &group.inline_policies));
    group::print(&answer, &in_words(name, policies), out)
}

/// Lists who has a policy. Groups come first, because a list of thousands of users is cut short.
fn holders(policy: &PolicyJson) -> Vec<String> {
    let mut all = Vec::new();
    for (kind, names) in [
        ("group", &policy.groups),
        ("role", &policy.roles),
        ("user", &policy.users),
    ] {
        all.extend(names.iter().map(|name| format!("{kind} {name}")));
    }
    all
}

fn remarks(policy: &PolicyJson) -> Vec<String> {
    let all = [
        (policy.built_in, "built in"),
        (policy.makes_operator, "makes operators"),
        (!policy.description.is_empty(), policy.description.as_str()),
    ];
    let applying = all.into_iter().filter(|(applies, _)| *applies);
    applying.map(|(_, text)| text.to_owned()).collect()
}
