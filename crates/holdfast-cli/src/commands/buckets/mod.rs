//! The commands `mb`, `rb` and `bucket …`.

mod configuration;
mod cors;
pub mod defaults;
pub mod expiring;
mod orphans;
pub mod ownership;
mod policy;
pub mod rule_flags;
pub mod rule_templates;
mod rules;
mod set;
pub mod versioning;
pub mod webhook;
mod website;

use clap::{Args, Subcommand, ValueEnum};
use holdfast_client::rest::KeySelection;
use holdfast_client::s3::S3Client;
use holdfast_client::{ErrorKind, HfUri, field};
use holdfast_terminal::connection::{RestArgs, RestUrlArgs, S3Args};
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{Printer, escape_control, note};
use serde_json::json;

use crate::commands::buckets::cors::BucketCorsArgs;
use crate::commands::buckets::expiring::ExpiringArgs;
use crate::commands::buckets::orphans::OrphansArgs;
use crate::commands::buckets::ownership::BucketOwnerArgs;
use crate::commands::buckets::policy::BucketPolicyArgs;
use crate::commands::buckets::set::BucketSetArgs;
use crate::commands::buckets::website::BucketWebsiteArgs;
use crate::commands::objects::remove::remove_all;
use crate::commands::versions::markers::ListedMarkers;
use crate::commands::versions::purge::Purge;
use crate::commands::versions::selection::counted;

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum ModeArg {
    /// Plain writes go on while most replicas of a key are down
    Available,
    /// Every read and write is linearizable, and needs most replicas of its key
    Strict,
}

/// Create a bucket
#[derive(Args, Debug)]
pub struct MbArgs {
    /// The bucket, as hf://BUCKET
    pub uri: HfUri,
    /// What the bucket promises. It cannot be changed later. Default for a new bucket: available
    #[arg(long, value_enum)]
    pub mode: Option<ModeArg>,
    /// Make a replica: another cluster fills it, and clients only read it
    #[arg(long, conflicts_with = "mode")]
    pub replica: bool,
    #[command(flatten)]
    pub s3: S3Args,
    #[command(flatten)]
    pub rest: RestUrlArgs,
}

/// Delete a bucket
#[derive(Args, Debug)]
pub struct RbArgs {
    /// The bucket, as hf://BUCKET
    pub uri: HfUri,
    /// Delete all its objects first
    #[arg(short, long)]
    pub force: bool,
    /// Destroy all its objects with all their versions first. It asks
    #[arg(long)]
    pub all_versions: bool,
    /// Also destroy versions with a retention in the mode governance
    #[arg(long, requires = "all_versions")]
    pub bypass_governance: bool,
    /// With --all-versions: do not ask
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub s3: S3Args,
    #[command(flatten)]
    pub rest: RestUrlArgs,
}

/// Show or change a bucket: what it keeps, its policy, website and CORS rules
#[derive(Subcommand, Debug)]
pub enum BucketCommand {
    /// Show the objects and open uploads, their size, and the settings of a bucket
    Info {
        /// The bucket, as hf://BUCKET
        uri: HfUri,
        #[command(flatten)]
        rest: RestArgs,
    },
    Set(BucketSetArgs),
    Expiring(ExpiringArgs),
    Policy(BucketPolicyArgs),
    Owner(BucketOwnerArgs),
    Website(BucketWebsiteArgs),
    Cors(BucketCorsArgs),
    Orphans(OrphansArgs),
}

/// Runs `holdfast mb`, which creates a bucket.
pub async fn make(mb: MbArgs, json: bool) -> Result<(), Failure> {
    let name = mb.uri.whole_bucket()?;
    let s3 = mb.s3.client()?;
    // Checks first whether the bucket exists, because S3 answers the creation of an existing bucket like that of a new
    // one. Any other failure of the HEAD recurs in the next request, whose response has a body that explains it.
    let existed = s3.head_bucket(name).await.is_ok();
    match mb.mode {
        _ if mb.replica => drop(mb.rest.operator_client(&mb.s3)?.create_replica(name).await?),
        None => s3.create_bucket(name).await?,
        Some(ModeArg::Available) => make_available(&s3, name).await?,
        Some(ModeArg::Strict) => s3.create_strict_bucket(name, existed).await?,
    }
    let mut out = Printer::new(json);
    let text = if existed {
        format!("hf://{name} exists already")
    } else {
        format!("created {}hf://{name}", if mb.replica { "the replica " } else { "" })
    };
    out.line(text, || json!({ "made": name, "existed": existed }))?;
    out.finish()
}

/// Creates a bucket, and reads its mode back, because S3 also answers with success if it exists and is strict.
async fn make_available(s3: &S3Client, name: &str) -> Result<(), Failure> {
    s3.create_bucket(name).await?;
    match s3.is_strict_bucket(name).await {
        Ok(false) => Ok(()),
        Ok(true) => Err(Failure::new(
            format!("bucket {name} exists and is strict, and its mode cannot change"),
            format!("choose another name, or delete it first with `holdfast rb hf://{name}`"),
        )),
        // A key may have the right to create a bucket, but not to look at it.
        Err(error) if error.kind == ErrorKind::Denied => {
            note(format_args!(
                "warning: this key may not read the mode of hf://{name}, which stays if the bucket existed"
            ));
            Ok(())
        }
        Err(error) => Err(Failure::from(error).changes(Changes::Unknown)),
    }
}

/// Runs `holdfast rb`, which deletes a bucket, and with `--force` or `--all-versions` empties it first.
pub async fn remove(rb: RbArgs, json: bool) -> Result<(), Failure> {
    let name = rb.uri.whole_bucket()?;
    let s3 = rb.s3.client()?;
    let mut objects = 0;
    // The deletion is tried first, so that a client that may not delete the bucket does not empty it.
    match s3.delete_bucket(name).await {
        Ok(()) => {}
        Err(failure) if rb.all_versions && failure.has_code("BucketNotEmpty") => {
            let what = format!("everything in hf://{name}");
            let mut purge = Purge::begin(rb.rest.client(&rb.s3)?, &what, rb.yes, rb.bypass_governance)?;
            purge.remove(name, KeySelection::Prefix(""), |_| Ok(())).await?;
            objects = purge.finish(name)?;
            s3.abort_uploads(name).await?;
            s3.delete_bucket(name).await?;
        }
        // Refuses a versioned bucket even with `--force`, because deleting its objects would only add delete markers.
        Err(failure) if failure.has_code("BucketNotEmpty") && s3.has_versions(name).await.unwrap_or(false) => {
            return Err(Failure::new(
                format!("bucket {name} has objects, old versions or delete markers"),
                format!("destroy them with the bucket by `holdfast rb --all-versions hf://{name}`"),
            ));
        }
        // `--force` skips a bucket that is being imported (InvalidRequest), which would refuse again once emptied.
        Err(failure) if rb.force && failure.kind != ErrorKind::Denied && !failure.has_code("InvalidRequest") => {
            objects = remove_all(&s3, &rb.uri, |_| Ok(())).await?;
            s3.abort_uploads(name).await?;
            s3.delete_bucket(name).await?;
        }
        Err(failure) => return Err(failure.into()),
    }
    let mut out = Printer::new(json);
    let with = if rb.all_versions {
        format!(" and {}", counted(objects, "version"))
    } else if rb.force {
        format!(" and {objects} objects")
    } else {
        String::new()
    };
    out.line(
        format!("removed hf://{name}{with}"),
        || json!({ "removed": name, "objects": objects }),
    )?;
    out.finish()
}

pub async fn run(command: BucketCommand, json: bool) -> Result<(), Failure> {
    match command {
        BucketCommand::Info { uri, rest } => info(&uri, &rest, json).await,
        BucketCommand::Set(args) => set::run(args, json).await,
        BucketCommand::Expiring(args) => expiring::run(args, json).await,
        BucketCommand::Policy(args) => policy::run(args, json).await,
        BucketCommand::Owner(args) => ownership::bucket_owner(args, json).await,
        BucketCommand::Website(args) => website::run(args, json).await,
        BucketCommand::Cors(args) => cors::run(args, json).await,
        BucketCommand::Orphans(args) => orphans::run(args, json).await,
    }
}

async fn info(uri: &HfUri, rest: &RestArgs, json: bool) -> Result<(), Failure> {
    let name = uri.whole_bucket()?;
    let rest = rest.client()?;
    let info = rest.bucket(name).await?;
    let markers = ListedMarkers::of(&rest, vec![&info.bucket]).await;
    let bucket = info.as_field().flattened(|info| &info.bucket);
    let owners = bucket.flattened(|bucket| &bucket.ownership);
    let mut lines = vec![
        format!("bucket   {name}"),
        format!("objects  {}", info.objects),
        format!("bytes    {} ({})", info.bytes, show_bytes(info.bytes)),
    ];
    lines.extend(markers.iter().map(|markers| format!("markers  {markers}")));
    // Omits the line on open uploads if the server is of an earlier release, which does not count them.
    if let Some(uploads) = field!(info.open_uploads).if_sent() {
        let bytes = show_bytes(info.open_upload_bytes.unwrap_or_default());
        lines.push(match uploads {
            Some(count) => format!("uploads  {count} open, with {bytes} in parts"),
            None => "uploads  cannot be counted now".to_owned(),
        });
    }
    lines.push(format!(
        "copies   {} (a write waits for {}, a read asks {})",
        bucket.n, bucket.w, bucket.r
    ));
    lines.extend(bucket.erasure.as_deref().map(rules::erasure));
    for (label, value) in [
        ("owner", Some(bucket.owner.as_str())),
        ("user", owners.user.as_deref()),
        ("created", Some(bucket.created.as_str())),
        ("conflict", Some(&*bucket.conflict)),
        ("mode", field!(bucket.mode).if_sent().map(|mode| &**mode)),
    ] {
        lines.extend(value.map(|value| format!("{label:8} {value}")));
    }
    lines.extend(versioning::in_words(bucket.versions));
    lines.push(format!("acls     {}", ownership::acls_in_words(&owners)));
    lines.extend(
        field!(owners.unsigned_writes)
            .if_sent()
            .copied()
            .map(rules::unsigned_writes),
    );
    lines.extend(bucket.public.then(|| "public   yes".to_owned()));
    let states = [
        (bucket.importing, "importing; see `holdfast import status`"),
        (
            bucket.restoring,
            "restoring; it refuses clients until `holdfast restore` ends",
        ),
        (bucket.replica, "replica; clients only read it"),
    ];
    let state = states.into_iter().find(|(is_in, _)| *is_in);
    lines.extend(state.map(|(_, state)| format!("state    {state}")));
    let lines: Vec<_> = lines.iter().map(|line| escape_control(line)).collect();
    let mut out = Printer::new(json);
    out.lines(lines.join("\n"), || {
        ListedMarkers::add_to(markers.as_ref(), info.into_json())
    })?;
    out.finish()
}
