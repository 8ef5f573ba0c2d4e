//! `import REMOTE`: previews, asks, and starts the import of each bucket. Then it imports the access keys.

use std::path::PathBuf;

use clap::Args;
use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::rest::RestClient;
use holdfast_client::types::imports::{ImportStage, ImportStatus};
use holdfast_client::types::remotes::RemoteDefinition;
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::input::arguments::bucket_name;
use holdfast_terminal::print::{Printer, note};
use holdfast_terminal::wording::amount;
use indicatif::ProgressBar;
use serde_json::json;

use crate::commands::import::minio_admin::MinioAdmin;
use crate::commands::import::minio_keys::KeyImport;
use crate::commands::import::named_keys::NamedKeys;
use crate::commands::import::plan::{BucketAction, BucketImport, ClusterInventory, Planner};
use crate::commands::import::preview::{MINIO_DIFFERENCES, Preview};
use crate::commands::import::source::StoreReader;
use crate::commands::import::{status, wait};
use crate::commands::remotes::{self, RemoteStore};
use crate::connection::{RestArgs, RestEndpointArgs, S3Args};

/// Each bucket takes nearly 20 requests in a row.
const BUCKETS_READ_AT_ONCE: usize = 8;

/// Any name passes, so that the preview can say which ones Holdfast refuses.
pub(super) fn source_bucket(text: &str) -> Result<String, std::convert::Infallible> {
    Ok(text.trim_end_matches('/').to_owned())
}

/// Checks that `--as` renames a single bucket.
pub(super) fn new_name<'a>(name: Option<&'a str>, buckets: &[String]) -> Result<Option<&'a str>, Failure> {
    if name.is_some() && buckets.len() != 1 {
        return Err(Failure::usage(
            "--as names one bucket",
            "run the command once for each --bucket",
        ));
    }
    Ok(name)
}

#[derive(Args, Debug)]
pub struct BeginArgs {
    /// The store to import from, as named by `holdfast remote set`
    #[arg(required = true)]
    remote: Option<String>,
    /// Only this bucket; may be repeated
    #[arg(long = "bucket", value_name = "BUCKET", value_parser = source_bucket)]
    buckets: Vec<String>,
    /// The name here of the one --bucket, if its own is taken or not valid
    #[arg(long = "as", value_name = "NEW", value_parser = bucket_name, requires = "buckets")]
    new_name: Option<String>,
    /// Also import MinIO's users and service accounts, from the file of `mc admin cluster iam export`
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,
    /// Only show the preview
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Go on without what cannot come along. The preview prints the words; may be repeated
    #[arg(long, value_name = "WORD")]
    leave_out: Vec<String>,
    /// A file with lines of BUCKET/KEY, for keys that the source's listings hide
    #[arg(long, value_name = "FILE")]
    also: Option<PathBuf>,
    /// Do not ask
    #[arg(long)]
    yes: bool,
    /// Show the progress until every bucket has been copied once
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    rest: RestEndpointArgs,
    #[command(flatten)]
    s3: S3Args,
}

/// Runs `import REMOTE`.
pub async fn run(args: BeginArgs, json: bool) -> Result<(), Failure> {
    let name = args.remote.as_deref().unwrap_or_default();
    let new_name = new_name(args.new_name.as_deref(), &args.buckets)?;
    let connection = RestArgs {
        to: args.rest.clone(),
        ca_bundle: args.s3.ca_bundle.clone(),
    };
    let rest = connection.client()?;
    let is_block_left_out = args.leave_out.iter().any(|word| word == "public-access-block");
    let s3 = args.s3.client().ok().filter(|_| !is_block_left_out);
    let keys = args.keys.as_deref().map(KeyImport::read).transpose()?;
    let RemoteStore { s3: source, remote } = remotes::open(&rest, name).await?;
    let source = StoreReader::new(name, source);
    let buckets = source.chosen_buckets(&args.buckets, keys.is_some()).await?;
    let names_here = new_name.map_or_else(|| buckets.clone(), |name| vec![name.to_owned()]);
    let also = NamedKeys::read(args.also.as_deref(), &names_here)?;
    let cluster = ClusterInventory::read(&rest, s3.is_some()).await?;
    let keys = match keys {
        Some(keys) => {
            // A key may lack the right to list all buckets. Then only the chosen ones count as the source's.
            let mut at_source = source.bucket_names().await.unwrap_or_default();
            at_source.extend_from_slice(&buckets);
            let mut closed = cluster.buckets_not_from(name, &at_source);
            // A `Deny` in a key's policy names the old bucket, and would not bind under the new name.
            closed.extend(new_name.filter(|new| names_here != buckets && !closed.contains(new)));
            Some(keys.for_cluster(&remote.access_key_id, &closed))
        }
        None => None,
    };
    let (plans, mut notes) = plan_all(&source, remote, &cluster, &buckets, new_name).await?;
    if let Some(keys) = &keys {
        notes.push(format!("Keys: {}", keys.summary()));
        notes.extend(keys.notes().iter().map(|note| format!("  note: {note}")));
    }

    let mut out = Printer::for_changes(json);
    let preview = Preview {
        plans: &plans,
        left_out: &args.leave_out,
        notes,
    };
    preview.print(&mut out)?;
    if args.dry_run {
        return out.finish();
    }
    if let Some(flags) = preview.missing_flags() {
        return Err(Failure::new(
            format!("{name} has things that cannot come along"),
            format!("remove the causes that the preview names, or go on without them by adding {flags}"),
        ));
    }
    let new: Vec<&BucketImport> = plans.iter().filter(|plan| plan.action == BucketAction::Start).collect();
    if !args.yes && (!new.is_empty() || keys.is_some()) {
        let with_keys = if keys.is_some() { " and the access keys" } else { "" };
        let warning = format!(
            "this imports {}{with_keys} from {name}",
            amount(new.len() as u64, "bucket")
        );
        confirm(&warning, "choose buckets with --bucket")?;
    }

    for plan in new {
        let bucket = &plan.bucket;
        plan.start(name, &rest, s3.as_ref()).await.map_err(|mut failure| {
            failure.what = format!("the import of {bucket} cannot start: {}", failure.what);
            interrupted(failure)
        })?;
        out.line(
            format!("started the import of hf://{bucket}"),
            || json!({ "started": bucket }),
        )?;
        out.flush()?;
    }
    if let Some(keys) = keys {
        let done = keys.apply(&rest).await.map_err(interrupted)?;
        out.line(
            &done,
            || json!({ "keys": { "created": done.created, "taken": done.taken } }),
        )?;
        out.flush()?;
    }
    let is_running = |plan: &&BucketImport| matches!(plan.action, BucketAction::Start | BucketAction::Continue);
    let running: Vec<String> = plans
        .iter()
        .filter(is_running)
        .map(|plan| plan.bucket.clone())
        .collect();
    also.copy(&connection.client_without_timeout()?, &running).await?;
    if args.wait && !running.is_empty() {
        wait_for_first_passes(&rest, &running, &mut out).await?;
    }
    if !json && !running.is_empty() {
        note("`holdfast import status` shows the progress. When all clients have moved, run `holdfast import finish`.");
    }
    out.finish()
}

fn interrupted(failure: Failure) -> Failure {
    let state = "the imports that have started go on, and the same command continues with the rest";
    failure.changes(Changes::Partial(state.to_owned()))
}

/// Returns the plans, and notes about the source as a whole.
async fn plan_all(
    source: &StoreReader,
    remote: RemoteDefinition,
    cluster: &ClusterInventory,
    buckets: &[String],
    new_name: Option<&str>,
) -> Result<(Vec<BucketImport>, Vec<String>), Failure> {
    let key_id = remote.access_key_id.clone();
    let minio = MinioAdmin::new(remote)?;
    let mut notes = Vec::new();
    let (usage, is_minio) = match minio.usage().await {
        Ok(None) => (None, false),
        Ok(usage) => (usage, true),
        Err(error) => {
            notes.push(format!(
                "MinIO's quotas and sizes cannot be read, so no quota is imported: {}.",
                error.reason
            ));
            (None, minio.is_minio().await.unwrap_or(false))
        }
    };
    if is_minio {
        notes.extend(MINIO_DIFFERENCES.map(String::from));
    }
    let planner = Planner {
        source,
        key_id: &key_id,
        is_minio,
        admin: &minio,
        usage: usage.as_ref(),
        cluster,
    };
    let progress = ProgressBar::new(buckets.len() as u64);
    let plans = stream::iter(buckets)
        .map(|bucket| planner.plan(bucket, new_name.unwrap_or(bucket)))
        .buffered(BUCKETS_READ_AT_ONCE);
    let plans = plans.inspect(|_| progress.inc(1)).try_collect().await;
    progress.finish_and_clear();
    Ok((plans?, notes))
}

async fn wait_for_first_passes(rest: &RestClient, buckets: &[String], out: &mut Printer) -> Result<(), Failure> {
    let is_copied = |import: &ImportStatus| import.passes > 0 || import.stage == ImportStage::Finished;
    let is_halted = |import: &ImportStatus| import.stage == ImportStage::Paused || import.deletions_held > 0;
    let imports = wait::until(rest, buckets, out.is_json(), |import| {
        is_copied(import) || is_halted(import)
    })
    .await?;
    status::print(out, &rest.imports().await?, buckets)?;
    match imports.iter().find(|import| !is_copied(import)) {
        Some(import) => Err(interrupted(Failure::new(
            format!(
                "the import of {} has stopped before the end of its first pass",
                import.bucket
            ),
            "see `holdfast import status`; `holdfast import resume` ends a pause",
        ))),
        None => Ok(()),
    }
}
