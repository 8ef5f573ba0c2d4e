//! `bucket policy`: shows, sets or removes the policy of a bucket.
//!
//! **Invariant**: a bucket becomes public only after a yes. The node decides what is public.
//!
//! **Weak**: `--public` reads the policy and then writes it. A policy set in between is replaced.

use std::io::{Write, stderr};
use std::path::PathBuf;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use holdfast_client::rest::{RestAnswer, RestClient};
use holdfast_client::types::buckets::{BucketPolicyJson, NewBucketPolicy};
use holdfast_s3::policy::ready_made::public_read;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::arguments::bucket_name;
use holdfast_terminal::input::policy_file::{self, indented};
use holdfast_terminal::print::{Printer, note, print_warnings};
use serde_json::{Map, Value, json};

use crate::commands::buckets::ownership::warn_of_acls;

/// Show or change the policy of a bucket, or make its objects public
#[derive(Args, Debug)]
pub struct BucketPolicyArgs {
    /// The bucket, as BUCKET or hf://BUCKET
    #[arg(value_parser = bucket_name)]
    bucket: String,
    /// Replace the policy by the JSON in this file; - for standard input
    #[arg(long, value_name = "FILE", group = "change")]
    set: Option<PathBuf>,
    /// Let anybody read the objects without a key, but not list them. It adds to the present policy
    #[arg(long, group = "change")]
    public: bool,
    /// With --public: only objects whose keys begin with this text, for example web/
    // Rejects an empty prefix, because an unset shell variable must not open the whole bucket.
    #[arg(long, requires = "public", conflicts_with_all = ["set", "remove"], value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    /// Remove the policy
    #[arg(long, group = "change")]
    remove: bool,
    /// Do not ask before the bucket becomes public
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    rest: RestArgs,
}

pub async fn run(args: BucketPolicyArgs, json: bool) -> Result<(), Failure> {
    let (rest, name) = (args.rest.client()?, args.bucket.as_str());
    let answer = if let Some(file) = &args.set {
        let policy = policy_file::read(file, PolicyHolder::Bucket(name))?;
        let parsed = AccessPolicy::stored(&policy, PolicyHolder::Bucket(name)).ok();
        // A client that may not read the defaults is no operator, so its policy does not turn unsigned writes on.
        let turns_on = parsed.as_ref().is_some_and(AccessPolicy::allows_writes_to_everybody)
            && (rest.cluster_defaults().await).is_ok_and(|defaults| defaults.unsigned_writes_follow_policy);
        let opened = if turns_on {
            "read, write and delete as far as this policy allows it to \"*\""
        } else if parsed.is_some_and(|parsed| parsed.lets_every_key_write()) {
            "read what this policy allows to \"*\", and every access key of any team may write or delete there"
        } else {
            "read what this policy allows to \"*\""
        };
        set(&rest, name, args.yes, &policy, opened, false).await?
    } else if args.public {
        make_public(&rest, name, args.prefix.as_deref().unwrap_or_default(), args.yes).await?
    } else if args.remove {
        let answer = rest.delete_bucket_policy(name).await?;
        warn_of_acls(&rest, name).await;
        answer
    } else {
        rest.bucket_policy(name).await?
    };
    let (policy, is_public) = (answer.policy.as_deref(), answer.public);
    let mut out = Printer::new(json);
    out.lines(
        policy.map_or_else(|| format!("hf://{name} has no policy"), indented),
        || json!({ "bucket": name, "policy": policy, "public": is_public }),
    )?;
    out.finish()?;
    print_warnings(&answer.warnings);
    if is_public && !json {
        let _ = writeln!(
            stderr(),
            "hf://{name} is PUBLIC. `holdfast bucket policy {name} --remove` ends that."
        );
    }
    Ok(())
}

pub async fn make_public(
    rest: &RestClient,
    name: &str,
    prefix: &str,
    yes: bool,
) -> Result<RestAnswer<BucketPolicyJson>, Failure> {
    let public = public_read(name, prefix).map_err(|error| Failure::usage(error.message, "correct --prefix"))?;
    let before = rest.bucket_policy(name).await?.into_typed().policy;
    let parsed = (before.as_ref()).and_then(|text| AccessPolicy::stored(text, PolicyHolder::Bucket(name)).ok());
    if let Some(index) = parsed.and_then(|parsed| parsed.denial_of_public_reads(name, prefix)) {
        return Err(Failure::new(
            format!(
                "hf://{name}/{prefix} cannot become public: statement {} of the bucket's policy denies all reads there \
                 without a key",
                index + 1
            ),
            format!("narrow or remove that Deny with `holdfast bucket policy {name} --set FILE`, and try again"),
        ));
    }
    let policy = match &before {
        Some(before) => with_statement(before, &public).ok_or_else(|| {
            let advice = format!("replace it with `holdfast bucket policy {name} --set FILE`");
            Failure::new(format!("the policy of hf://{name} cannot be read"), advice)
        })?,
        None => public,
    };
    let opened = format!("read all present and future objects that begin with hf://{name}/{prefix}");
    set(rest, name, yes, &policy, &opened, before.is_some()).await
}

/// Adds the statement of the policy `added` to `policy`, unless it is there. All others stay, for one may be a `Deny`.
fn with_statement(policy: &str, added: &str) -> Option<String> {
    let mut policy: Map<String, Value> = serde_json::from_str(policy).ok()?;
    let added: Value = serde_json::from_str(added).ok()?;
    let mut statements = match policy.remove("Statement")? {
        Value::Array(statements) => statements,
        only => vec![only],
    };
    if statements.iter().any(|statement| statement["Effect"] == "Deny") {
        note(
            "note: the policy keeps its Deny, which still refuses what it covers; `holdfast why anonymous` tests that",
        );
    }
    if !statements.contains(&added["Statement"][0]) {
        statements.push(added["Statement"][0].clone());
    }
    policy.insert("Statement".to_owned(), statements.into());
    Some(Value::Object(policy).to_string())
}

/// Sets the policy, and asks first if it is public. `opened` says what anonymous clients could then do.
async fn set(
    rest: &RestClient,
    name: &str,
    yes: bool,
    policy: &str,
    opened: &str,
    keeps_unsigned_writes: bool,
) -> Result<RestAnswer<BucketPolicyJson>, Failure> {
    let mut new = NewBucketPolicy {
        policy: Some(policy.to_owned()),
        public_prefix: None,
        confirm_public: yes,
    };
    // An added statement only lets people read, so the other ones must not turn unsigned writes on or off.
    let send = async |new: &NewBucketPolicy| {
        if keeps_unsigned_writes {
            rest.set_only_bucket_policy(name, Some(new)).await
        } else {
            rest.set_bucket_policy(name, new).await
        }
    };
    let mut outcome = send(&new).await;
    if outcome.as_ref().is_err_and(|error| error.has_code("would_be_public")) {
        confirm_public(&format!(
            "this makes hf://{name} public: anybody who reaches the cluster needs no key to {opened}"
        ))?;
        new.confirm_public = true;
        outcome = send(&new).await;
    }
    Ok(outcome?)
}

pub fn confirm_public(warning: &str) -> Result<(), Failure> {
    confirm(warning, "to show one object for a while, use `holdfast share`")
}
