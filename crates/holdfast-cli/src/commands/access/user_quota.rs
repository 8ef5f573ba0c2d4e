//! `user set`: changes the limits of a user, and formats the user's usage.

use std::path::PathBuf;

use clap::Args;
use holdfast_client::rest::{RestAnswer, RestClient};
use holdfast_client::types::access::{KeyLimit, UserList, UserQuotaJson};
use holdfast_client::types::identity::{UserChange, UserDetails};
use holdfast_s3::policy::PolicyHolder;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::arguments::{OrOff, count, or_off, size, user_name};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::input::flags::path_argument;
use holdfast_terminal::input::policy_file;

use crate::commands::access::grants::confirm_operators;
use crate::commands::access::release::or_too_old;
use crate::commands::versions::markers::ListedMarkers;

/// Show or change the quota of a user, which covers all its buckets, or set its boundary
#[derive(Args, Debug)]
pub struct UserSetArgs {
    /// Name of the user
    #[arg(value_parser = user_name)]
    name: String,
    /// Refuse writes beyond this size, for example 2TB; or off. Copies are not counted
    #[arg(long, value_name = "SIZE", value_parser = size)]
    quota: Option<OrOff<u64>>,
    /// Refuse writes beyond this number of objects; or off
    #[arg(long, value_name = "COUNT", value_parser = count)]
    quota_objects: Option<OrOff<u64>>,
    /// Refuse new buckets beyond this number; or default, which is 1000
    #[arg(long, value_name = "COUNT", value_parser = count_or_default)]
    max_buckets: Option<OrOff<u64>>,
    /// The user may create its own keys up to this number; or default, which is 20. With 0, only operators manage them
    #[arg(long, value_name = "COUNT", value_parser = count_or_default)]
    max_keys: Option<OrOff<u64>>,
    /// A file with a policy that must allow each request of the user, too; or off
    #[arg(long, value_name = "FILE", value_parser = file_or_off)]
    boundary: Option<OrOff<PathBuf>>,
    /// Do not ask before the user becomes an operator by losing its boundary
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    rest: RestArgs,
}

impl UserSetArgs {
    pub fn sets_quota(&self) -> bool {
        let flags = [self.quota, self.quota_objects, self.max_buckets];
        flags.iter().flatten().any(|limit| limit.0.is_some())
    }
}

/// Parses `--max-buckets` and `--max-keys`. They take `default` instead of `off`, because there is always a limit.
fn count_or_default(text: &str) -> Result<OrOff<u64>, &'static str> {
    if text.trim().eq_ignore_ascii_case("default") {
        return Ok(OrOff(None));
    }
    let count = text.trim().parse().map_err(|_| "write only digits, or default")?;
    Ok(OrOff(Some(count)))
}

fn file_or_off(text: &str) -> Result<OrOff<PathBuf>, String> {
    or_off(text, |path| path_argument(path))
}

/// Counts the delete markers in a user's buckets. Errors give `None`, because the quota is stored by now.
pub async fn markers_of(args: &UserSetArgs) -> Option<ListedMarkers> {
    let rest = args.rest.client().ok()?;
    let all = rest.buckets().await.ok()?;
    let own = all
        .buckets
        .iter()
        .filter(|bucket| bucket.ownership.user.as_ref() == Some(&args.name));
    ListedMarkers::of(&rest, own.collect()).await
}

/// Applies the flags of `user set`. Limits that no flag names stay as they are.
pub async fn set(args: &UserSetArgs) -> Result<RestAnswer<UserList>, Failure> {
    let rest = args.rest.client()?;
    if let Some(OrOff(file)) = &args.boundary {
        let read = |file: &PathBuf| policy_file::read(file, PolicyHolder::AccessKey);
        set_boundary(&rest, args, file.as_ref().map(read).transpose()?).await?;
    }
    let before = match args.max_keys {
        Some(OrOff(keys_max)) => rest.set_user_key_limit(&args.name, &KeyLimit { keys_max }).await?,
        None => rest.user(&args.name).await?,
    };
    if args.quota.or(args.quota_objects).or(args.max_buckets).is_none() {
        return Ok(before);
    }
    let old = before.users.first().map(|user| &user.quota);
    let limit = |flag: Option<OrOff<u64>>, old: Option<u64>| flag.map_or(old, |limit| limit.0);
    let quota = UserQuotaJson {
        bytes: limit(args.quota, old.and_then(|old| old.bytes)),
        objects: limit(args.quota_objects, old.and_then(|old| old.objects)),
        buckets: limit(args.max_buckets, old.and_then(|old| old.buckets)),
    };
    Ok(rest.set_user_quota(&args.name, &quota).await?)
}

async fn set_boundary(rest: &RestClient, args: &UserSetArgs, text: Option<String>) -> Result<(), Failure> {
    if text.is_none() && !args.yes {
        // Asks before removing a boundary, which may be all that keeps a user from being an operator (rule I6).
        let users = rest.user_in_detail(&args.name).await?.into_typed().users;
        if let Some(user) = users.first().filter(|user| user.boundary.is_some()) {
            confirm_operators(rest, &user.policies, &user.groups, &args.name).await?;
        }
    }
    let mut change = UserChange::default();
    change.boundary = Some(text.unwrap_or_default());
    rest.change_user(&args.name, &change).await.map_err(or_too_old)?;
    Ok(())
}

/// Formats a user's number of buckets, number of objects and stored bytes, each with its limit.
pub fn usage(user: &UserDetails) -> [String; 3] {
    let of_limit = |used: Option<u64>, limit: Option<u64>, show: fn(u64) -> String| {
        let used = used.map_or_else(|| "unknown".to_owned(), show);
        match limit {
            Some(limit) => format!("{used} of {}", show(limit)),
            None => used,
        }
    };
    [
        format!("{} of {}", user.buckets, user.buckets_max),
        of_limit(user.objects, user.quota.objects, |objects| objects.to_string()),
        of_limit(user.bytes, user.quota.bytes, show_bytes),
    ]
}
