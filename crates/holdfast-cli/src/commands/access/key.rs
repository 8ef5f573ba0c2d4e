//! `key`: creates, lists, disables and deletes access keys. The root key cannot be disabled.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use holdfast_client::field;
use holdfast_client::rest::{RestAnswer, RestClient};
use holdfast_client::shell_quote::quote;
use holdfast_client::types::access::{Key, KeyCreated, KeyRights, KeyUser, NewKey};
use holdfast_client::types::identity::UserDetails;
use holdfast_s3::policy::built_in::FULL_ACCESS;
use holdfast_s3::policy::past_view::PastView;
use holdfast_s3::policy::ready_made::scope_of;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::input::arguments::user_name;
use holdfast_terminal::input::moment::{self, Moment};
use holdfast_terminal::input::secret_file;
use holdfast_terminal::print::{Printer, escape_control, note, print_warnings, short_date, table};
use jiff::Timestamp;
use serde_json::{Value, json};

use crate::commands::access::key_name::KeyName;
use crate::commands::access::key_rights::{self, KeyLimitArgs, KeyRightsArgs};

/// Manage access keys
#[derive(Subcommand, Debug)]
pub enum KeyCommand {
    /// Create a key and print it. The secret is not shown again
    ///
    /// Without --user, --rights or --policy, the key has all rights in all buckets. A key that a
    /// user creates always belongs to that user.
    Create {
        /// Name of the key, for people. Default: that of its user, or its id
        #[arg(required_unless_present_any = ["user", "id"])]
        name: Option<String>,
        /// The key gets this id, so that clients of another store can keep theirs
        #[arg(long)]
        id: Option<String>,
        /// The id may be that of a deleted key. Policies of buckets that name it then apply to the new key
        #[arg(long, requires = "id")]
        reuse_id: bool,
        /// The key gets the secret in this file, which is not printed
        #[arg(long = "secret-file", value_name = "FILE")]
        secret_file: Option<PathBuf>,
        /// The key belongs to this user, and has its rights. A new name becomes a tenant, who owns the buckets that it creates and sees no others
        #[arg(long, value_parser = user_name)]
        user: Option<String>,
        #[command(flatten)]
        limits: KeyLimitArgs,
        /// The key only reads, and sees its --bucket as it was at this time, such as "yesterday 14:00" (UTC)
        #[arg(long, value_name = "TIME", value_parser = moment::past)]
        #[arg(group = "granted", requires = "bucket", conflicts_with = "policy")]
        at: Option<Moment>,
        #[command(flatten)]
        rest: RestArgs,
    },
    Rights(KeyRightsArgs),
    User(KeyUserArgs),
    /// List all keys with their rights, but without their secrets
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Disable a key
    Disable {
        /// Name or id of the access key
        key: KeyName,
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Enable a disabled key
    Enable {
        /// Name or id of the access key
        key: KeyName,
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Delete a key
    Delete {
        /// Name or id of the access key
        key: KeyName,
        #[command(flatten)]
        rest: RestArgs,
    },
}

/// Give a key to a user. Buckets keep their owners
#[derive(Args, Debug)]
pub struct KeyUserArgs {
    /// Name or id of the access key
    key: KeyName,
    /// Name of the user
    #[arg(value_parser = user_name, required_unless_present = "none")]
    user: Option<String>,
    /// Take the key from its user, so that its rights hold in the buckets of all users
    #[arg(long, conflicts_with = "user")]
    none: bool,
    #[command(flatten)]
    rest: RestArgs,
}

pub async fn run(command: KeyCommand, json: bool) -> Result<(), Failure> {
    let mut out = Printer::new(json);
    match command {
        KeyCommand::Create {
            name,
            id,
            reuse_id,
            secret_file,
            user,
            limits,
            at,
            rest,
        } => {
            let (reading, view) = at.map(|at| limits.past(at)).transpose()?.unzip();
            let new = NewKey {
                boundary: view.as_ref().map(|view| view.document().to_string()),
                name: name.or_else(|| user.clone()).or_else(|| id.clone()).unwrap_or_default(),
                user,
                access_key_id: id,
                secret_access_key: secret_file.as_deref().map(secret_file::read).transpose()?,
                ..NewKey::default()
            };
            let (rest, limits) = (rest.client_or_key()?, reading.or(limits.rights()?));
            let new_tenant = unknown_user(&rest, new.user.as_deref()).await;
            let created = create(&rest, new, limits, reuse_id).await?;
            if let Some(name) = new_tenant {
                note(format_args!(
                    "note: {name} is a new tenant, which owns the buckets that it creates and sees no others"
                ));
            }
            if let Some(view) = view {
                let end = (created.key.expires.as_deref()).map(|time| format!(", and expires at {time}"));
                note(format_args!("note: the key reads {view}{}", end.unwrap_or_default()));
            }
            if !json && created.key.policy.is_none() && created.key.user.is_none() {
                note(format_args!(
                    "note: the key has all rights in all buckets; limit it with `holdfast key rights {} --rights read,write --bucket BUCKET`",
                    quote(&created.key.access_key_id)
                ));
            }
            print_warnings(&created.key.warnings);
            let mut lines = format!(
                "export AWS_ACCESS_KEY_ID={}",
                escape_control(&created.key.access_key_id)
            );
            if secret_file.is_none() {
                lines += "\nexport AWS_SECRET_ACCESS_KEY=";
                lines += &escape_control(&created.secret_access_key);
            }
            out.lines(lines, || {
                let mut answer = created.into_json();
                if let Some(fields) = answer.as_object_mut().filter(|_| secret_file.is_some()) {
                    fields.remove("secret_access_key");
                }
                answer
            })?;
        }
        KeyCommand::Rights(args) => key_rights::run(&args, &mut out).await?,
        KeyCommand::User(args) => set_user(&args, &mut out).await?,
        KeyCommand::List { rest } => list(&rest.client_or_key()?, &mut out).await?,
        KeyCommand::Disable { key, rest } => {
            let rest = rest.client()?;
            let id = key.id(&rest).await?;
            print_warnings(&rest.disable_key(&id).await?.key.warnings);
            print_state(&id, "disabled", &mut out)?;
        }
        KeyCommand::Enable { key, rest } => {
            let rest = rest.client()?;
            let id = key.id(&rest).await?;
            rest.enable_key(&id).await?;
            print_state(&id, "enabled", &mut out)?;
        }
        KeyCommand::Delete { key, rest } => {
            let rest = rest.client_or_key()?;
            let id = key.id(&rest).await?;
            print_warnings(&rest.delete_key(&id).await?.key.warnings);
            print_state(&id, "deleted", &mut out)?;
        }
    }
    out.finish()
}

/// Returns `name` if no such user exists, so that a key for it creates a tenant, perhaps by a typo. Errors give `None`.
async fn unknown_user(rest: &RestClient, name: Option<&str>) -> Option<String> {
    let error = rest.user_in_detail(name?).await.err()?;
    name.filter(|_| error.has_code("no_such_user")).map(str::to_owned)
}

async fn create(
    rest: &RestClient,
    new: NewKey,
    limits: Option<KeyRights>,
    reuses_id: bool,
) -> Result<RestAnswer<KeyCreated>, Failure> {
    let is_limited = limits.is_some();
    let KeyRights {
        policy,
        rights,
        buckets,
        prefix,
        until,
    } = limits.unwrap_or_default();
    let new = NewKey {
        policy,
        rights,
        buckets,
        prefix,
        until,
        ..new
    };
    let created = if reuses_id {
        rest.create_key_reusing_id(&new).await?
    } else {
        rest.create_key(&new).await?
    };
    let differs = |chosen: &Option<String>, stored: &String| chosen.as_ref().is_some_and(|chosen| chosen != stored);
    let ignores_choice = differs(&new.access_key_id, &created.key.access_key_id)
        || differs(&new.secret_access_key, &created.secret_access_key);
    // Checks the new key's user only if the request named one: a user that creates its own key need not name itself.
    let ignores_user = new.user.is_some() && created.key.user != new.user;
    // Deletes the key again if an older server has ignored the limits, so that its secret is never handed out.
    if (is_limited && created.key.policy.is_none()) || ignores_user || ignores_choice {
        let id = &created.key.access_key_id;
        let changes = match rest.delete_key(id).await {
            Ok(_) => Changes::None,
            Err(_) => Changes::Partial(format!("the key {id} was created with all rights; delete it")),
        };
        return Err(Failure::new(
            if ignores_choice {
                "the server runs a release that takes no chosen id or secret"
            } else {
                "the server runs a release that cannot limit keys"
            },
            "upgrade all nodes and gateways, and try again",
        )
        .changes(changes));
    }
    Ok(created)
}

async fn list(rest: &RestClient, out: &mut Printer) -> Result<(), Failure> {
    let answer = rest.keys().await?;
    if out.is_json() {
        return field!(answer.keys)
            .items()
            .try_for_each(|key| out.line("", || key.json().clone()));
    }
    let tenants = unrestricted_tenants(rest, &answer.keys).await;
    let mut rows = table(&["access key", "name", "state", "created", "rights", "user"]);
    let mut keys = Vec::from_iter(&answer.keys);
    keys.sort_by_cached_key(|key| key.name.to_lowercase());
    for key in keys {
        let of_key = |warning| format!("{}: {warning}", key.access_key_id);
        print_warnings(&key.warnings.iter().map(of_key).collect::<Vec<_>>());
        // Only the root key has no creation date: it is as old as the cluster, whose founding date is not kept.
        let created = key
            .created
            .as_deref()
            .map_or_else(|| "at founding".to_owned(), short_date);
        rows.add([
            key.access_key_id.clone(),
            key.name.clone(),
            state_of(key),
            created,
            rights_of(key, &tenants),
            key.user.clone().unwrap_or_default(),
        ]);
    }
    out.lines(rows, || Value::Null)
}

/// What a key may do, in a few words.
fn rights_of(key: &Key, unrestricted_tenants: &BTreeSet<String>) -> String {
    if let Some(view) = key.boundary.as_deref().and_then(PastView::stored) {
        return format!("reads {view}");
    }
    let rights = match (&key.policy, &key.user) {
        (Some(policy), _) => {
            let scope = serde_json::from_str(policy).ok().and_then(|it: Value| scope_of(&it));
            scope.map_or_else(|| "by its own policy".to_owned(), |scope| scope.to_string())
        }
        (None, Some(user)) if unrestricted_tenants.contains(user) => "own buckets".to_owned(),
        (None, Some(_)) => "as its user".to_owned(),
        (None, None) => "all".to_owned(),
    };
    rights + key.boundary.as_ref().map_or("", |_| ", within a boundary")
}

/// The tenants among these keys' users that have full access to their own buckets. A failed lookup gives none.
async fn unrestricted_tenants(rest: &RestClient, keys: &[Key]) -> BTreeSet<String> {
    let names: BTreeSet<&str> = keys.iter().filter_map(|key| key.user.as_deref()).collect();
    let answer = match names.first() {
        None => return BTreeSet::new(),
        // Fetches a single user by name, because a user who sees only its own keys may not list all users.
        Some(only) if names.len() == 1 => rest.user_in_detail(only).await,
        Some(_) => rest.users_in_detail().await,
    };
    let is_unrestricted = |user: &UserDetails| {
        let has_other_rules = !user.groups.is_empty() || !user.inline_policies.is_empty() || user.boundary.is_some();
        // A user without a kind comes from an older server, which restricts no user.
        user.kind.is_empty()
            || (!user.is_shared() && user.is_enabled() && user.policies == [FULL_ACCESS] && !has_other_rules)
    };
    let users = answer.map(|answer| answer.into_typed().users).unwrap_or_default();
    users
        .into_iter()
        .filter(is_unrestricted)
        .map(|user| user.name)
        .collect()
}

/// The state of a key, with its expiry.
fn state_of(key: &Key) -> String {
    let has_passed = |time: &str| time.parse::<Timestamp>().is_ok_and(|time| time <= Timestamp::now());
    match key.expires.as_deref() {
        None => key.state.to_string(),
        Some(time) if has_passed(time) => format!("expired {}", short_date(time)),
        Some(time) => format!("{}, expires {}", key.state, short_date(time)),
    }
}

async fn set_user(args: &KeyUserArgs, out: &mut Printer) -> Result<(), Failure> {
    let rest = args.rest.client()?;
    let id = args.key.id(&rest).await?;
    let changed = match args.user.clone() {
        Some(user) if !args.none => rest.set_key_user(&id, &KeyUser { user }).await?,
        _ => rest.delete_key_user(&id).await?,
    };
    print_warnings(&changed.key.warnings);
    let user = changed.key.user.as_deref().unwrap_or("no user");
    out.line(format!("{id} belongs to {user}"), || changed.into_json())
}

fn print_state(id: &str, state: &str, out: &mut Printer) -> Result<(), Failure> {
    out.line(
        format!("{state} {id}"),
        || json!({ "access_key_id": id, "state": state }),
    )
}
