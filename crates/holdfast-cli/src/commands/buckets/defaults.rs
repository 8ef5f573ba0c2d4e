//! `cluster defaults`: whether new buckets have ACLs, and where all buckets are more lenient than AWS's.
//! It also turns the admin APIs of MinIO and AWS on and off.

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use holdfast_client::types::buckets::{DefaultsChange, DefaultsJson};
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::arguments::OFF;
use holdfast_terminal::print::{Printer, escape_control};

use crate::commands::access::release;
use crate::commands::buckets::ownership::{AclsArg, acl_state};

/// Show or change the defaults: ACLs, CORS, leading slashes, unsigned writes, events and admin APIs
#[derive(Args, Debug)]
pub struct ClusterDefaultsArgs {
    /// Turn ACLs on or off in buckets that are created later
    #[arg(long, value_enum)]
    acls: Option<AclsArg>,
    /// Origin whose web pages may use the buckets that have no CORS rules, may be repeated; * allows all, and off none
    #[arg(long, value_name = "ORIGIN")]
    cors_origin: Vec<String>,
    /// While a bucket has ACLs turned off, let a write that asks for one succeed without it
    #[arg(long, value_name = "STATE", value_parser = on_or_off())]
    ignore_acl_headers: Option<bool>,
    /// Let S3 read the key /a as a, in all buckets that do not say otherwise
    #[arg(long, value_name = "STATE", value_parser = on_or_off())]
    drop_leading_slashes: Option<bool>,
    /// Let an operator's change of a bucket policy also turn the bucket's unsigned writes on or off
    #[arg(long, value_name = "STATE", value_parser = on_or_off())]
    unsigned_writes_follow_policy: Option<bool>,
    /// Let S3 store a notification rule without the events of reads that it names, as `mc event add` needs
    #[arg(long, value_name = "STATE", value_parser = on_or_off())]
    ignore_read_events: Option<bool>,
    /// Let the S3 port serve MinIO's admin API and AWS's IAM API, for `mc admin`, `aws iam` and Terraform
    #[arg(long, value_name = "STATE", value_parser = on_or_off())]
    admin_apis: Option<bool>,
    /// Do not ask before ACLs are turned on, or before unsigned writes follow policies
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    rest: RestArgs,
}

fn on_or_off() -> impl TypedValueParser<Value = bool> {
    PossibleValuesParser::new(["on", OFF]).map(|state| state != OFF)
}

pub async fn run(args: ClusterDefaultsArgs, json: bool) -> Result<(), Failure> {
    let (rest, ownership) = (args.rest.client()?, args.acls.map(AclsArg::ownership));
    let mut change = DefaultsChange::default();
    change.object_ownership = ownership.map(|ownership| ownership.name().to_owned());
    change.cors_origins = match &args.cors_origin[..] {
        [] => None,
        [only] if only == OFF => Some(Vec::new()),
        origins => Some(origins.to_vec()),
    };
    change.ignore_acl_headers = args.ignore_acl_headers;
    change.drop_leading_slashes = args.drop_leading_slashes;
    change.unsigned_writes_follow_policy = args.unsigned_writes_follow_policy;
    change.ignore_read_events = args.ignore_read_events;
    change.admin_apis = args.admin_apis;
    if args.admin_apis.is_some() {
        release::require_for("--admin-apis", &rest).await?;
    }
    if ownership.is_some_and(|ownership| ownership.has_acls()) && !args.yes {
        confirm(
            "clients can then make new buckets and their objects public by an ACL",
            "to turn ACLs on in one bucket, use `holdfast bucket owner BUCKET --acls on`",
        )?;
    }
    if args.unsigned_writes_follow_policy == Some(true) && !args.yes {
        confirm(
            "a bucket policy that an operator sets can then let anybody write without a key",
            "to open one bucket, use `holdfast bucket set BUCKET --unsigned-writes on`",
        )?;
    }
    let answer = if change == DefaultsChange::default() {
        rest.cluster_defaults().await?
    } else {
        rest.change_cluster_defaults(&change).await?
    };
    let mut out = Printer::new(json);
    out.lines(in_words(&answer), || answer.into_json())?;
    out.finish()
}

fn in_words(defaults: &DefaultsJson) -> String {
    let choose = |is_on: bool, on: &str, off: &str| (if is_on { on } else { off }).to_owned();
    let origins = match &defaults.cors_origins[..] {
        [] => "no origin".to_owned(),
        origins if origins.iter().any(|origin| origin == "*") => "every origin".to_owned(),
        origins => escape_control(&origins.join(", ")).into_owned(),
    };
    let lines = [
        format!(
            "in new buckets, ACLs are {}",
            acl_state(&defaults.object_ownership, false)
        ),
        choose(
            defaults.ignore_acl_headers,
            "while ACLs are off, a write that asks for one succeeds without it",
            "while ACLs are off, a write that asks for one is refused",
        ),
        format!("buckets without CORS rules allow {origins}, unless a server has its own --cors-origin"),
        choose(
            defaults.drop_leading_slashes,
            "S3 reads the key /a as a, unless a bucket says otherwise",
            "S3 takes /a and a for two keys, unless a bucket says otherwise",
        ),
        choose(
            defaults.unsigned_writes_follow_policy,
            "unsigned writes follow the policy that an operator gives a bucket",
            "unsigned writes need `holdfast bucket set BUCKET --unsigned-writes on`",
        ),
        choose(
            defaults.ignore_read_events,
            "a notification rule that also names events of reads is stored without those",
            "a notification rule that names events of reads is refused",
        ),
        choose(
            defaults.admin_apis,
            "the S3 port serves MinIO's admin API and AWS's IAM API",
            "MinIO's admin API and AWS's IAM API are off",
        ),
    ];
    lines.join("\n")
}
