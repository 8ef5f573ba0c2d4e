//! `backup`: makes a backup key, and creates, lists and checks backups. `holdfast-backup` does the work.

mod ends;
mod forget;
mod output;
pub mod restore;
mod signals;

use std::fs::OpenOptions;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use ends::{ArchiveArgs, DeletedFilesArgs, cluster_nodes};
use forget::ForgetArgs;
use holdfast_backup::archive::ArchivePurpose;
use holdfast_backup::check::{self, DamagedFile};
use holdfast_backup::create::{self, BackupOptions, CreatedBackup};
use holdfast_backup::progress::WorkProgress;
use holdfast_backup::seal::BackupKey;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::input::arguments::{OrOff, bucket_name, or_off};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::input::duration;
use holdfast_terminal::print::{Printer, escape_control, print_warnings};
use holdfast_terminal::wording::amount;
use output::{backup_json, backup_table, contents, note_line, warn_of_unreadable, with_progress};
use serde_json::{Value, json};
use signals::until_signal;

#[derive(Subcommand, Debug)]
pub enum BackupCommand {
    /// Make the key that seals an archive
    Key {
        /// The new file
        file: PathBuf,
    },
    Create(Box<CreateBackupArgs>),
    /// List the backups of an archive, oldest first
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        archive: ArchiveArgs,
        #[command(flatten)]
        deleted: DeletedFilesArgs,
    },
    /// Read the whole archive, and name what is damaged. It needs no cluster, and ends with 1 after damage
    Check {
        #[command(flatten)]
        archive: ArchiveArgs,
        /// Do not read the bodies: find only files that are missing or cut short
        #[arg(long)]
        quick: bool,
        #[command(flatten)]
        deleted: DeletedFilesArgs,
    },
    Forget(ForgetArgs),
}

/// Add a backup of objects, versions, buckets, keys and roles to an archive
///
/// Clients may write meanwhile. Only new bodies are read, and after a kill the same command continues. It ends with 6
/// if the backup is not whole, and names the gaps.
#[derive(Args, Debug)]
pub struct CreateBackupArgs {
    #[command(flatten)]
    archive: ArchiveArgs,
    /// Only this bucket; may be repeated. The status of the cluster does not count such a backup
    #[arg(long = "bucket", value_name = "BUCKET", value_parser = bucket_name)]
    buckets: Vec<String>,
    /// Continue an archive whose last backup is of another cluster, such as after a restore
    #[arg(long)]
    new_cluster: bool,
    /// Begin an archive where an earlier one is gone, such as on a new disk at the same path
    #[arg(long)]
    new_archive: bool,
    /// From now on, status warns when the last whole backup is older than this: 36h, 8d or off. At first it is 2d
    #[arg(long, value_name = "TIME", value_parser = warning_age_s, conflicts_with = "buckets")]
    warn_after: Option<OrOff<u64>>,
    #[command(flatten)]
    rest: RestArgs,
}

fn warning_age_s(text: &str) -> Result<OrOff<u64>, String> {
    or_off(text, duration::seconds)
}

pub async fn run(command: BackupCommand, json: bool) -> Result<(), Failure> {
    match command {
        BackupCommand::Key { file } => make_key(&file, json),
        BackupCommand::Create(args) => create(*args, json).await,
        BackupCommand::List { archive, deleted } => list(&archive, deleted, json).await,
        BackupCommand::Check {
            archive,
            quick,
            deleted,
        } => check(&archive, deleted, quick, json).await,
        BackupCommand::Forget(args) => forget::run(args, json).await,
    }
}

fn make_key(path: &Path, json: bool) -> Result<(), Failure> {
    if path.as_os_str() == "-" {
        return Err(Failure::usage(
            "a backup key is never printed",
            "name a new file for it",
        ));
    }
    let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let written = created.and_then(|mut file| {
        let written = writeln!(file, "{}", BackupKey::generate().text()).and_then(|()| file.sync_all());
        written.inspect_err(|_| drop(std::fs::remove_file(path)))
    });
    let name = path.display();
    written.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => Failure::new(
            format!("{name} exists, and may be the only key to an archive"),
            "use that key, or choose another name",
        ),
        _ => Failure::io(format!("{name} cannot be written"), &error),
    })?;
    let mut out = Printer::for_changes(json);
    let text =
        format!("{name} has a new backup key. Keep a copy somewhere else: without it, nobody can read the backups.");
    out.line(text, || json!({ "file": name.to_string() }))?;
    out.finish()
}

async fn create(args: CreateBackupArgs, json: bool) -> Result<(), Failure> {
    let (nodes, archive) = (
        cluster_nodes(&args.rest)?,
        args.archive.open(ArchivePurpose::Create).await?,
    );
    let options = BackupOptions {
        buckets: args.buckets,
        is_new_cluster: args.new_cluster,
        is_new_archive: args.new_archive,
        age_s_max: args.warn_after.map(|OrOff(age_s)| age_s.unwrap_or(0)),
    };
    let progress = WorkProgress::default();
    let work = until_signal(
        &archive,
        Box::pin(create::create(&archive, &nodes, &options, &progress)),
    );
    let CreatedBackup { summary, warnings } = with_progress("backup", &progress, json, work).await?;
    if archive.is_new() && !json {
        note_line("note", &format!("{} is a new archive", args.archive.archive));
    }
    print_warnings(&warnings);
    let (counts, mut out) = (progress.counts(), Printer::for_changes(json));
    let (read, written) = (show_bytes(counts.bytes_read), show_bytes(counts.bytes_written));
    let text = format!(
        "backup {}: {}; {read} read, {written} written",
        summary.id,
        contents(&summary)
    );
    out.line(text, || {
        let mut value = backup_json(&summary);
        value["bodies_read"] = counts.bodies_read.into();
        value["bytes_read"] = counts.bytes_read.into();
        value["bytes_written"] = counts.bytes_written.into();
        value
    })?;
    out.finish()?;
    if summary.is_whole() {
        return Ok(());
    }
    (summary.gaps.iter().filter(|_| !json)).for_each(|gap| note_line("gap", gap));
    let advice =
        "`holdfast cluster status` says what to mend; then make another backup, which reads only what is missing";
    let failure = Failure::new(format!("the backup {} is not whole", summary.id), advice).exit(Exit::Partly);
    Err(failure.changes(Changes::Partial("it was added, and can be restored".into())))
}

async fn list(args: &ArchiveArgs, deleted: DeletedFilesArgs, json: bool) -> Result<(), Failure> {
    let archive = args.open(deleted.purpose_or(ArchivePurpose::Read)).await?;
    let (catalog, mut out) = (archive.catalog().await?, Printer::new(json));
    warn_of_unreadable(&catalog);
    if json {
        (catalog.backups.iter()).try_for_each(|backup| out.line("", || backup_json(backup)))?;
    } else {
        out.lines(backup_table(&catalog.backups), || Value::Null)?;
    }
    out.finish()
}

async fn check(args: &ArchiveArgs, deleted: DeletedFilesArgs, is_quick: bool, json: bool) -> Result<(), Failure> {
    let archive = args.open(deleted.purpose_or(ArchivePurpose::Maintain)).await?;
    print_warnings(&archive.storage_warnings().await);
    let progress = WorkProgress::default();
    let found = with_progress("check", &progress, json, check::check(&archive, is_quick, &progress)).await?;
    print_warnings(&found.warnings);
    if found.backups == 0 {
        let advice = "check the path; if its first backup was interrupted, `holdfast backup create` continues";
        return Err(Failure::new(format!("{} has no backup", args.archive), advice).exit(Exit::NotFound));
    }
    let mut out = Printer::for_changes(json);
    for file in &found.damage {
        out.lines(damage_lines(file), || {
            json!({
                "file": file.file, "problem": file.problem, "backups": file.backups, "objects": file.objects,
                "has_more_objects": file.has_more_objects,
            })
        })?;
    }
    let verdict = match (found.damage.len(), is_quick) {
        (0, true) => "no file is missing or cut short".to_owned(),
        (0, false) => "every byte is intact".to_owned(),
        (count, _) => amount(count as u64, "damaged file"),
    };
    let (backups, packs) = (amount(found.backups, "backup"), amount(found.packs, "pack"));
    out.line(format!("{backups}, {packs}, {}: {verdict}", show_bytes(found.bytes)), || {
        json!({ "backups": found.backups, "packs": found.packs, "bytes": found.bytes, "damaged": found.damage.len() })
    })?;
    out.finish()?;
    if found.damage.is_empty() {
        return Ok(());
    }
    let mut advice = "make a new backup, which writes what is damaged anew".to_owned();
    if found.damage.iter().any(|file| !file.backups.is_empty()) {
        advice.push_str("; then forget the backups that are named above by their ids");
    }
    if args.archive.contains("://") && !archive.includes_deleted() {
        advice.push_str(". If the bucket has versions, --include-deleted reads what was deleted or overwritten");
    }
    Err(Failure::new("the archive is damaged", advice))
}

fn damage_lines(file: &DamagedFile) -> String {
    let mut lines = vec![file.problem.clone()];
    lines.extend(file.backups.iter().map(|id| format!("  backup {id}")));
    lines.extend(file.objects.iter().map(|name| format!("  object {name}")));
    lines.extend(file.has_more_objects.then(|| "  and more objects".to_owned()));
    Vec::from_iter(lines.iter().map(|line| escape_control(line))).join("\n")
}
