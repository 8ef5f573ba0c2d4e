//! `import REMOTE`: previews, asks, and starts the import of each bucket. Then it imports the access keys.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use clap::Args;
use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::rest::RestClient;
use holdfast_client::s3::S3Client;
use holdfast_client::types::imports::{ImportStage, ImportStatus};
use holdfast_client::types::remotes::RemoteDefinition;
use holdfast_s3::model::addresses::bucket_in;
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::connection::{RestArgs, RestEndpointArgs, S3Args};
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::input::arguments::bucket_name;
use holdfast_terminal::input::flags::path_text_argument;
use holdfast_terminal::print::{Printer, note};
use holdfast_terminal::wording::amount;
use indicatif::ProgressBar;
use serde_json::json;

use crate::commands::import::minio_admin::MinioAdmin;
use crate::commands::import::minio_keys::{IamExport, KeyImport};
use crate::commands::import::named_keys::NamedKeys;
use crate::commands::import::plan::{BucketAction, BucketImport, ClusterInventory, Omission, Planner};
use crate::commands::import::preview::{ACLS_REFUSED, MINIO_DIFFERENCES, Preview};
use crate::commands::import::source::StoreReader;
use crate::commands::import::{status, wait};
use crate::commands::remotes::{self, RemoteStore};

/// How many source buckets the preview reads concurrently. Each takes nearly 20 sequential requests.
const BUCKETS_READ_AT_ONCE: usize = 8;

/// Parses a source bucket's name. Accepts any, so that the preview can say which ones Holdfast refuses.
pub(super) fn source_bucket(text: &str) -> Result<String, std::convert::Infallible> {
    Ok(bucket_in(text).to_owned())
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
    /// The store to import from, as named by `holdfast remote set`; or the directory of a stopped MinIO
    #[arg(required = true, value_parser = path_text_argument)]
    remote: Option<String>,
    /// Only this bucket; may be repeated
    #[arg(long = "bucket", value_name = "BUCKET", value_parser = source_bucket)]
    pub(super) buckets: Vec<String>,
    /// The name here of the one --bucket, if its own is taken or not valid
    #[arg(long = "as", value_name = "NEW", value_parser = bucket_name, requires = "buckets")]
    pub(super) new_name: Option<String>,
    /// Also import MinIO's users, groups, policies and service accounts, from the file of `mc admin cluster iam export`
    #[arg(long, value_name = "FILE")]
    pub(super) keys: Option<PathBuf>,
    /// Only show the preview
    #[arg(short = 'n', long)]
    pub(super) dry_run: bool,
    /// Go on without what cannot come along. The preview prints the words; may be repeated
    #[arg(long, value_name = "WORD")]
    pub(super) leave_out: Vec<String>,
    /// A file with lines of BUCKET/KEY, for keys that the source's listings hide
    #[arg(long, value_name = "FILE")]
    also: Option<PathBuf>,
    /// Do not ask
    #[arg(short, long)]
    pub(super) yes: bool,
    /// Show the progress until every bucket has been copied once
    #[arg(long)]
    wait: bool,
    /// For a directory: the IP address, or IP:PORT, of this machine at which the nodes read it. Default: loopback
    #[arg(long, value_name = "ADDRESS", value_parser = listen_address)]
    pub(super) listen: Option<SocketAddr>,
    /// For a directory: the id of MinIO's root user, whose service accounts are otherwise disabled
    #[arg(long, env = "MINIO_ROOT_USER", value_name = "ID")]
    pub(super) minio_root: Option<String>,
    /// For a directory: go on although the cluster seems too small
    #[arg(long)]
    pub(super) ignore_room: bool,
    /// For a directory: delete here what it has lost since the import began, even if that is half of a bucket or more
    #[arg(long)]
    pub(super) allow_deletions: bool,
    /// For the server that runs this command: a bucket of the directory whose import has ended, and may be deleted
    #[arg(long, hide = true)]
    pub(super) except: Vec<String>,
    /// For the server that runs this command: a failure that leaves imports unfinished does not end it
    #[arg(long, hide = true)]
    pub(super) keep_serving: bool,
    #[command(flatten)]
    rest: RestEndpointArgs,
    #[command(flatten)]
    pub(super) s3: S3Args,
}

fn listen_address(text: &str) -> Result<SocketAddr, String> {
    let without_port = text.parse::<IpAddr>().ok().map(|ip| SocketAddr::new(ip, 0));
    let address = without_port.or_else(|| text.parse().ok());
    address
        .filter(|address| !address.ip().is_unspecified())
        .ok_or_else(|| "write the IP address at which the nodes reach this machine, such as 10.0.0.5".to_owned())
}

impl BeginArgs {
    /// The source of the import: the name of a remote, or a directory.
    pub(super) fn source(&self) -> &str {
        self.remote.as_deref().unwrap_or_default()
    }

    pub(super) fn connection(&self) -> RestArgs {
        RestArgs {
            to: self.rest.clone(),
            ca_bundle: self.s3.ca_bundle.clone(),
        }
    }

    pub(super) fn leaves_out(&self, word: &str) -> bool {
        self.leave_out.iter().any(|given| given == word)
    }
}

/// The store, the buckets and the IAM export from which an import reads.
pub(super) struct ImportSource {
    pub store: StoreReader,
    pub remote: RemoteDefinition,
    pub buckets: Vec<String>,
    pub keys: Option<IamExport>,
    /// The id of a key that works at the source. If no user has it, it is the root's.
    pub working_key_id: String,
}

/// The plan of a whole import, made before anything is changed.
pub(super) struct PlannedImport {
    pub plans: Vec<BucketImport>,
    /// What cannot be imported and concerns no single bucket.
    pub omissions: Vec<Omission>,
    pub notes: Vec<String>,
    pub is_volume: bool,
    pub keys: Option<KeyImport>,
    remote: String,
    also: NamedKeys,
    s3: Option<S3Client>,
}

pub async fn run(args: BeginArgs, json: bool) -> Result<(), Failure> {
    new_name(args.new_name.as_deref(), &args.buckets)?;
    if args.listen.is_some() || args.ignore_room || args.allow_deletions || !args.except.is_empty() {
        return Err(Failure::usage(
            "--listen, --ignore-room and --allow-deletions are for the import of a directory",
            "leave them out, or write the directory with a slash, such as ./data",
        ));
    }
    let rest = args.connection().client()?;
    let keys = args.keys.as_deref().map(IamExport::read).transpose()?;
    let RemoteStore { s3, remote } = remotes::open(&rest, args.source()).await?;
    let store = StoreReader::new(args.source(), s3);
    let source = ImportSource {
        buckets: store.chosen_buckets(&args.buckets, keys.is_some()).await?,
        working_key_id: remote.access_key_id.clone(),
        store,
        remote,
        keys,
    };
    let planned = PlannedImport::new(&args, &rest, source).await?;
    let mut out = Printer::for_changes(json);
    planned.preview(&args).print(&mut out)?;
    if args.dry_run {
        return out.finish();
    }
    planned.confirm(&args)?;
    let running = planned.start(&args, &rest, &mut out).await?;
    if args.wait && !running.is_empty() {
        wait_for_first_passes(&rest, &running, &mut out).await?;
    }
    if !json && !running.is_empty() {
        note("`holdfast import status` shows the progress. When all clients have moved, run `holdfast import finish`.");
    }
    out.finish()
}

impl PlannedImport {
    pub(super) async fn new(args: &BeginArgs, rest: &RestClient, source: ImportSource) -> Result<Self, Failure> {
        let ImportSource {
            store,
            remote,
            buckets,
            keys,
            working_key_id,
        } = source;
        let new_name = args.new_name.as_deref();
        let s3 = args
            .s3
            .client()
            .ok()
            .filter(|_| !args.leaves_out("public-access-block"));
        let names_here = new_name.map_or_else(|| buckets.clone(), |name| vec![name.to_owned()]);
        let also = NamedKeys::read(args.also.as_deref(), &names_here)?;
        let cluster = ClusterInventory::read(rest, s3.is_some()).await?;
        let keys = match keys {
            Some(keys) => {
                // If the remote's key may not list all buckets, only the chosen ones count as the source's.
                let mut at_source = store.bucket_names().await.unwrap_or_default();
                at_source.extend_from_slice(&buckets);
                let mut closed = cluster.buckets_not_from(&store.name, &at_source);
                // Denies the imported keys a bucket that `--as` renames, because a `Deny` of its old name would not
                // apply.
                closed.extend(new_name.filter(|new| names_here != buckets && !closed.contains(new)));
                Some(KeyImport::plan(keys, rest, &working_key_id, &closed).await?)
            }
            None => None,
        };
        let (plans, mut notes) = plan_all(&store, remote, &cluster, &buckets, new_name).await?;
        if let Some(keys) = &keys {
            notes.push(format!("Keys: {}", keys.summary()));
            notes.extend(keys.notes().iter().map(|note| format!("  note: {note}")));
        }
        Ok(Self {
            plans,
            omissions: Vec::new(),
            notes,
            is_volume: false,
            remote: store.name,
            keys,
            also,
            s3,
        })
    }

    pub(super) fn preview<'a>(&'a self, args: &'a BeginArgs) -> Preview<'a> {
        Preview {
            plans: &self.plans,
            omissions: &self.omissions,
            left_out: &args.leave_out,
            notes: self.notes.clone(),
            is_volume: self.is_volume,
        }
    }

    fn new_buckets(&self) -> impl Iterator<Item = &BucketImport> {
        self.plans.iter().filter(|plan| plan.action == BucketAction::Start)
    }

    /// Fails unless `--leave-out` accepts every omission, and then asks the user to confirm the import.
    pub(super) fn confirm(&self, args: &BeginArgs) -> Result<(), Failure> {
        let name = args.source();
        if let Some(flags) = self.preview(args).missing_flags() {
            return Err(Failure::new(
                format!("{name} has things that cannot come along"),
                format!("remove the causes that the preview names, or go on without them by adding {flags}"),
            ));
        }
        let count = self.new_buckets().count() as u64;
        if args.yes || (count == 0 && self.keys.is_none()) {
            return Ok(());
        }
        let with_keys = if self.keys.is_some() {
            " and the access keys"
        } else {
            ""
        };
        let warning = format!("this imports {}{with_keys} from {name}", amount(count, "bucket"));
        confirm(&warning, "choose buckets with --bucket")
    }

    /// Starts the import of each new bucket, and creates the access keys. Returns the buckets being imported.
    pub(super) async fn start(
        &self,
        args: &BeginArgs,
        rest: &RestClient,
        out: &mut Printer,
    ) -> Result<Vec<String>, Failure> {
        let new: Vec<&BucketImport> = self.new_buckets().collect();
        let source_advice = if self.is_volume && args.listen.is_none() && !args.keep_serving {
            ". A node on another machine or in a container needs --listen ADDRESS"
        } else {
            ""
        };
        for plan in new {
            let bucket = &plan.bucket;
            let started = plan.start(&self.remote, source_advice, rest, self.s3.as_ref()).await;
            started.map_err(|mut failure| {
                failure.what = format!("the import of {bucket} cannot start: {}", failure.what);
                interrupted(failure)
            })?;
            out.line(
                format!("started the import of hf://{bucket}"),
                || json!({ "started": bucket }),
            )?;
            out.flush()?;
        }
        if let Some(keys) = &self.keys {
            let done = keys.apply(rest).await.map_err(interrupted)?;
            out.line(&done, || {
                json!({ "keys": {
                    "created": done.created, "taken": done.taken,
                    "users": done.users, "groups": done.groups, "policies": done.policies,
                } })
            })?;
            out.flush()?;
        }
        let running: Vec<String> = (self.plans.iter())
            .filter(|plan| plan.is_pending())
            .map(|plan| plan.bucket.clone())
            .collect();
        let patient = args.connection().client_without_timeout()?;
        self.also.copy(&patient, &running).await?;
        Ok(running)
    }
}

fn interrupted(failure: Failure) -> Failure {
    let state = "the imports that have started go on, and the same command continues with the rest";
    failure.changes(Changes::Partial(state.to_owned()))
}

/// Plans the import of each bucket. Returns the plans, and notes about the source as a whole.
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
        Ok(Some(usage)) if usage.is_holdfast => (Some(usage), false),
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
        notes.retain(|note| !(cluster.ignores_acl_headers && note == ACLS_REFUSED));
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
