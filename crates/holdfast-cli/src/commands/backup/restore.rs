//! `restore`: chooses a backup, tries it against the cluster without changing anything, and then restores it.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use holdfast_backup::archive::ArchivePurpose;
use holdfast_backup::format::BackupSummary;
use holdfast_backup::nodes::ClusterNodes;
use holdfast_backup::progress::WorkProgress;
use holdfast_backup::restore::{self, BackupChoice, BackupRestore, RestoreTarget, UnrestoredVersions};
use holdfast_client::types::backups::RestoredBucket;
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::input::arguments::bucket_name;
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::input::moment::{self, Moment};
use holdfast_terminal::print::{Printer, print_warnings};
use holdfast_terminal::wording::amount;
use serde_json::json;

use super::ends::{ArchiveArgs, DeletedFilesArgs, cluster_nodes};
use super::output::{backup_json, contents, note_line, warn_of_unreadable, with_progress};

const RESTORED_EARLIER: &str = "restored earlier";

/// Restore a backup into this or a new cluster of any size
///
/// It fills only new buckets, and changes no key or role that the cluster knows. A bucket refuses clients until it is
/// whole, and after a kill the same command continues. Lifecycle rules, events and replication stay off until --activate.
#[derive(Args, Debug)]
pub struct RestoreArgs {
    /// A directory, or https://HOST/BUCKET/PREFIX with HOLDFAST_ARCHIVE_ACCESS_KEY_ID and HOLDFAST_ARCHIVE_SECRET_ACCESS_KEY
    #[arg(required_unless_present = "abandon", requires = "key_file")]
    archive: Option<String>,
    /// File with the backup key
    #[arg(long, env = "HOLDFAST_BACKUP_KEY_FILE", value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// The last backup that had ended by then: "2 hours ago", yesterday, "2026-03-01 14:30" (UTC)
    #[arg(long, value_name = "TIME", value_parser = moment::lenient_past)]
    at: Option<Moment>,
    /// This backup, from `holdfast backup list`. Default: the last one of all buckets, or the last with each --bucket
    #[arg(long, value_name = "ID", conflicts_with = "at")]
    backup: Option<String>,
    /// Only this bucket, without keys and roles; may be repeated
    #[arg(long = "bucket", value_name = "BUCKET", value_parser = bucket_name)]
    buckets: Vec<String>,
    /// Restore the bucket under this name
    #[arg(long = "as", value_name = "NEW", value_parser = bucket_name, requires = "buckets")]
    new_name: Option<String>,
    /// Also turn on these configurations of the backup, separated by commas
    #[arg(long, value_name = "KINDS", value_delimiter = ',', ignore_case = true)]
    activate: Vec<SelfActing>,
    /// Open buckets although versions are missing. Without ARCHIVE, end the restore of --bucket as it stands
    #[arg(long)]
    abandon: bool,
    #[command(flatten)]
    deleted: DeletedFilesArgs,
    /// Only show what would be restored
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Do not ask
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    rest: RestArgs,
}

/// The configurations that delete objects or send them elsewhere (rule M9).
#[derive(ValueEnum, Clone, Copy, Debug)]
enum SelfActing {
    Lifecycle,
    #[value(alias = "notification")]
    Events,
    Replication,
}

impl SelfActing {
    fn kind(self) -> String {
        match self {
            Self::Lifecycle => "lifecycle",
            Self::Events => "notification",
            Self::Replication => "replication",
        }
        .to_owned()
    }
}

impl RestoreArgs {
    /// The configurations of `--activate`, by the names that the server uses.
    fn kinds(&self) -> Vec<String> {
        self.activate.iter().map(|kind| kind.kind()).collect()
    }
}

pub async fn run(args: RestoreArgs, json: bool) -> Result<(), Failure> {
    if args.new_name.is_some() && args.buckets.len() > 1 {
        return Err(Failure::usage(
            "--as names one bucket, but there are several",
            "restore them one by one",
        ));
    }
    let (nodes, mut out) = (cluster_nodes(&args.rest)?, Printer::for_changes(json));
    let (Some(archive), Some(key_file)) = (args.archive.clone(), args.key_file.clone()) else {
        return abandon(&args, &nodes, out).await;
    };
    let purpose = args.deleted.purpose_or(ArchivePurpose::Read);
    let archive = ArchiveArgs { archive, key_file }.open(purpose).await?;
    print_warnings(&archive.storage_warnings().await);
    let catalog = archive.catalog().await?;
    warn_of_unreadable(&catalog);
    let choice = BackupChoice {
        id: args.backup.clone(),
        at_ms: args.at.map(Moment::unix_ms),
        buckets: args.buckets.clone(),
    };
    let (backup, progress) = (choice.among(&catalog)?, WorkProgress::default());
    out.line(format!("backup {}: {}", backup.id, contents(backup)), || {
        backup_json(backup)
    })?;
    out.flush()?;
    print_warnings(&choice.passed_over(&catalog, backup));
    let gaps = gaps_of(backup, &args.buckets);
    gaps.iter().for_each(|gap| note_line("gap", gap));
    if !gaps.is_empty() && args.backup.is_none() && !args.yes && !args.dry_run {
        let earlier = catalog.backups.iter().take_while(|other| other.id != backup.id);
        let whole = (earlier.filter(|other| other.is_whole() && other.is_partial == backup.is_partial)).last();
        let other = whole.map_or("no earlier one is whole".to_owned(), |whole| {
            format!("the last whole one is --backup {}", whole.id)
        });
        confirm(
            &format!("this backup has gaps; {other}"),
            "choose a backup with --backup",
        )?;
    }
    let mut command = RestoreCommand {
        restore: BackupRestore {
            archive: &archive,
            nodes: &nodes,
            backup,
            progress: &progress,
        },
        args: &args,
        out,
        warnings: Vec::new(),
    };
    command.run().await?;
    command.out.finish()?;
    if gaps.is_empty() || args.dry_run {
        return Ok(());
    }
    let advice = "look at its gaps above; `holdfast backup list` shows the whole backups, and --backup chooses one";
    let failure = Failure::new(format!("the backup {} was not whole", backup.id), advice).exit(Exit::Partly);
    Err(failure.changes(Changes::Partial("all that it has is restored".into())))
}

/// The backup's gaps in `buckets`, or all gaps if none is named. A gap's text begins with its bucket's name. One that
/// begins with several words concerns the whole cluster.
fn gaps_of<'a>(backup: &'a BackupSummary, buckets: &[String]) -> Vec<&'a String> {
    let concerns = |gap: &&String| {
        let subject = gap.split([':', '/']).next().unwrap_or_default();
        buckets.is_empty() || subject.contains(' ') || buckets.iter().any(|bucket| bucket == subject)
    };
    backup.gaps.iter().filter(concerns).collect()
}

async fn abandon(args: &RestoreArgs, nodes: &ClusterNodes, mut out: Printer) -> Result<(), Failure> {
    if args.buckets.is_empty() || args.dry_run || args.new_name.is_some() {
        let advice = "write `holdfast restore --abandon --bucket BUCKET`, with the name that it has in the cluster";
        return Err(Failure::usage(
            "without an archive, --abandon takes only --bucket",
            advice,
        ));
    }
    if !args.yes {
        let names = args.buckets.join(", ");
        confirm(
            &format!("this opens {names} as it stands, and its restore cannot be continued"),
            "repeat the restore",
        )?;
    }
    for bucket in &args.buckets {
        let ended = restore::abandon(nodes, bucket).await?;
        print_warnings(&ended.warnings);
        let state = if ended.is_finished { "restored" } else { "abandoned" };
        out.line(
            format!("{bucket}: {state}"),
            || json!({ "bucket": bucket, "state": state }),
        )?;
    }
    out.finish()
}

struct RestoreCommand<'a> {
    restore: BackupRestore<'a>,
    args: &'a RestoreArgs,
    out: Printer,
    warnings: Vec<BucketWarning>,
}

struct BucketWarning {
    text: String,
    /// The warning's text without its bucket's name, by which equal warnings are merged.
    about: String,
    other_buckets: Vec<String>,
}

impl<'a> RestoreCommand<'a> {
    async fn run(&mut self) -> Result<(), Failure> {
        let previews = self.preview().await?;
        let targets = Vec::from_iter(previews.iter().map(|(target, _)| *target));
        let namesakes = self.restore.namesakes(&previews, &self.args.kinds()).await?;
        print_warnings(&namesakes.encryption_keys);
        print_warnings(&namesakes.receivers);
        if self.args.dry_run {
            self.add_access(&targets).await?;
            for (target, preview) in &previews {
                self.add_warnings(target.name, &preview.warnings);
                let state = if preview.is_finished {
                    RESTORED_EARLIER
                } else {
                    "would be restored"
                };
                self.print_bucket(*target, state, &preview.inactive)?;
            }
            self.print_bucket_warnings();
            return Ok(());
        }
        if !namesakes.receivers.is_empty() && !self.args.yes {
            confirm(
                "the namesakes above would get access to restored objects, or to their events",
                "delete or correct them first, or restore into another cluster",
            )?;
        }
        let unfinished = previews.iter().filter(|(_, preview)| !preview.is_finished);
        self.restore
            .expect(&Vec::from_iter(unfinished.map(|(target, _)| *target)));
        let is_locked = |target: &RestoreTarget<'_>| target.saved.definition["versioning"] == "locked";
        let locked = previews
            .iter()
            .filter(|(target, preview)| is_locked(target) && !preview.is_continued);
        let locked = Vec::from_iter(locked.map(|(target, _)| target.name)).join(", ");
        if !locked.is_empty() && !self.args.yes {
            let warning =
                format!("versions in {locked} keep their locks, and nobody can delete those under compliance");
            confirm(
                &warning,
                "rehearse in a temporary cluster, or choose other buckets with --bucket",
            )?;
        }
        let restored = self.restore_all(&targets).await;
        self.print_bucket_warnings();
        restored.map_err(|failure| match failure.exit {
            Exit::Partly => failure.changes(Changes::Partial("all else is restored".into())),
            _ => failure.changes(Changes::Partial(
                "what is restored stays; the same command continues".into(),
            )),
        })
    }

    /// Collects a bucket's warnings. Merges those that differ from another bucket's only in the leading name.
    fn add_warnings(&mut self, bucket: &str, warnings: &[String]) {
        for warning in warnings {
            let about = warning.strip_prefix(bucket).unwrap_or(warning);
            match self.warnings.iter_mut().find(|known| known.about == about) {
                Some(known) => known.other_buckets.push(bucket.to_owned()),
                None => self.warnings.push(BucketWarning {
                    text: warning.clone(),
                    about: about.to_owned(),
                    other_buckets: Vec::new(),
                }),
            }
        }
    }

    fn print_bucket_warnings(&self) {
        for BucketWarning {
            text, other_buckets, ..
        } in &self.warnings
        {
            match other_buckets.len() {
                0 => note_line("warning", text),
                _ => note_line("warning", &format!("{text} (likewise {})", other_buckets.join(", "))),
            }
        }
    }

    /// Dry-runs the restore of each chosen bucket, so that a name in use fails before anything is changed.
    async fn preview(&self) -> Result<Vec<(RestoreTarget<'a>, RestoredBucket)>, Failure> {
        let (args, mut previews) = (self.args, Vec::new());
        for saved in &self.restore.backup.buckets {
            if !args.buckets.is_empty() && !args.buckets.contains(&saved.name) {
                continue;
            }
            let name = args.new_name.as_deref().unwrap_or(&saved.name);
            let target = RestoreTarget { saved, name };
            match self.restore.start(target, &[], true).await {
                Err(error) if error.has_code("restore_abandoned") && args.buckets.is_empty() => {
                    note_line(
                        "warning",
                        &format!("{name} is left out, because its restore was abandoned"),
                    );
                }
                preview => previews.push((target, preview?)),
            }
        }
        Ok(previews)
    }

    async fn add_access(&mut self, targets: &[RestoreTarget<'_>]) -> Result<(), Failure> {
        let only_for = (!self.args.buckets.is_empty()).then_some(targets);
        let access = self.restore.add_access(only_for, self.args.dry_run).await?;
        print_warnings(&access.warnings);
        let verb = if self.args.dry_run { "would add" } else { "added" };
        for (verb, field, names) in [
            (verb, "added", &access.added),
            ("kept the cluster's own", "kept", &access.kept),
        ] {
            if !names.is_empty() {
                self.out
                    .line(format!("{verb} {}", names.join(", ")), || json!({ field: names }))?;
            }
        }
        self.out.flush()
    }

    async fn restore_all(&mut self, targets: &[RestoreTarget<'_>]) -> Result<(), Failure> {
        self.add_access(targets).await?;
        let mut incomplete = Vec::new();
        for &target in targets {
            let started = self.restore.start(target, &[], false).await?;
            let state = if started.is_finished {
                RESTORED_EARLIER
            } else {
                "restored"
            };
            match self.restore_bucket(target, started).await? {
                Ok(restored) => {
                    self.add_warnings(target.name, &restored.warnings);
                    self.print_bucket(target, state, &restored.inactive)?;
                }
                Err(UnrestoredVersions { count, reasons }) => {
                    reasons.iter().for_each(|reason| note_line("missing", reason));
                    if count > reasons.len() {
                        note_line("missing", &format!("{} more of {}", count - reasons.len(), target.name));
                    }
                    if self.args.abandon {
                        restore::abandon(self.restore.nodes, target.name).await?;
                    }
                    let state = if self.args.abandon { "abandoned" } else { "incomplete" };
                    self.print_bucket(target, state, &[])?;
                    incomplete.push(target.name);
                }
            }
        }
        let what = format!("some versions of {} cannot be restored", incomplete.join(", "));
        match (incomplete.is_empty(), self.args.abandon) {
            (true, _) => Ok(()),
            (false, true) => Err(Failure::new(
                what,
                "clients can use the rest; an earlier backup may have what is missing",
            )
            .exit(Exit::Partly)),
            (false, false) => Err(Failure::new(
                what,
                "mend the causes above and repeat the command, or add --abandon to let clients in without these versions",
            )),
        }
    }

    async fn restore_bucket(
        &mut self,
        target: RestoreTarget<'_>,
        mut state: RestoredBucket,
    ) -> Result<Result<RestoredBucket, UnrestoredVersions>, Failure> {
        if !state.is_finished {
            self.add_warnings(target.name, &state.warnings);
            let of_code = self.restore.add_code(target).await;
            self.add_warnings(target.name, &of_code);
            let work = self.restore.fill(target, state.is_continued);
            state = match with_progress("restore", self.restore.progress, self.out.is_json(), work).await? {
                Ok(finished) => finished,
                missing => return Ok(missing),
            };
        }
        let kinds = self.args.kinds();
        if !kinds.is_empty() {
            state = self.restore.start(target, &kinds, false).await?;
        }
        Ok(Ok(state))
    }

    fn print_bucket(&mut self, target: RestoreTarget<'_>, state: &str, inactive: &[String]) -> Result<(), Failure> {
        let RestoreTarget { saved, name } = target;
        let inactive = Vec::from_iter(inactive.iter().map(|kind| kind.replace("notification", "events")));
        let size = format!("{}, {}", amount(saved.versions, "version"), show_bytes(saved.bytes));
        let mut text = match state {
            RESTORED_EARLIER => format!("{name}: {state}, so nothing is copied now; --as NEW makes another copy"),
            "incomplete" | "abandoned" => format!("{name}: {state}; it lacks some of the backup's {size}"),
            _ => format!("{name}: {state}; {size}"),
        };
        if !inactive.is_empty() {
            text.push_str(&format!(
                "; off until you add --backup {} --activate {}",
                self.restore.backup.id,
                inactive.join(",")
            ));
        }
        self.out.line(text, || {
            json!({ "bucket": name, "state": state, "versions": saved.versions, "bytes": saved.bytes, "inactive": inactive })
        })?;
        self.out.flush()
    }
}
