//! `backup forget`: shows which backups would go, asks, and deletes them.

use clap::{ArgGroup, Args};
use holdfast_backup::archive::{ArchivePurpose, BackupCatalog};
use holdfast_backup::forget::{self, ForgetOrder, KeepPolicy};
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{Printer, note};
use holdfast_terminal::wording::amount;
use serde_json::{Value, json};

use super::ends::ArchiveArgs;
use super::output::{backup_table, note_line};
use super::signals::until_signal;

/// Delete backups, and the files that no other backup needs
///
/// Name the backups, or say how many to keep. Days, weeks and months are those of UTC, and count only if they have a
/// backup. A backup with gaps, or of chosen buckets, never displaces a whole one.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("keep").multiple(true).conflicts_with("ids")))]
pub struct ForgetArgs {
    #[command(flatten)]
    archive: ArchiveArgs,
    /// The backups to delete, from `holdfast backup list`
    #[arg(value_name = "ID")]
    ids: Vec<String>,
    /// Keep the last N backups
    #[arg(long, value_name = "N", group = "keep", value_parser = kept_count)]
    keep_last: Option<usize>,
    /// Keep the last backup of each of N days
    #[arg(long, value_name = "N", group = "keep", value_parser = kept_count)]
    keep_daily: Option<usize>,
    /// Keep the last backup of each of N weeks
    #[arg(long, value_name = "N", group = "keep", value_parser = kept_count)]
    keep_weekly: Option<usize>,
    /// Keep the last backup of each of N months
    #[arg(long, value_name = "N", group = "keep", value_parser = kept_count)]
    keep_monthly: Option<usize>,
    /// Also delete what an interrupted command has left, without waiting for the next backup to confirm it
    #[arg(long)]
    leftovers: bool,
    /// Only show what would be deleted
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Do not ask
    #[arg(short, long)]
    yes: bool,
}

fn kept_count(text: &str) -> Result<usize, &'static str> {
    text.parse()
        .ok()
        .filter(|count| *count > 0)
        .ok_or("write a number from 1")
}

pub async fn run(args: ForgetArgs, json: bool) -> Result<(), Failure> {
    let policy = KeepPolicy {
        last: args.keep_last.unwrap_or(0),
        daily: args.keep_daily.unwrap_or(0),
        weekly: args.keep_weekly.unwrap_or(0),
        monthly: args.keep_monthly.unwrap_or(0),
    };
    if args.ids.is_empty() && policy == KeepPolicy::default() && !args.leftovers {
        let advice = "name backups by their ids, or add --keep-last, --keep-daily, --keep-weekly or --keep-monthly";
        return Err(Failure::usage("nothing says which backups to forget", advice));
    }
    let archive = args.archive.open(ArchivePurpose::Maintain).await?;
    let catalog = archive.catalog().await?;
    let order = choose(&args, policy, &catalog)?;
    let ids = &order.ids;
    let mut out = Printer::for_changes(json);
    if !json && !ids.is_empty() {
        let forgotten = catalog.backups.iter().filter(|backup| ids.contains(&backup.id));
        out.lines(backup_table(forgotten), || Value::Null)?;
        out.flush()?;
    }
    let (forgotten, kept) = (
        amount(ids.len() as u64, "backup"),
        catalog.backups.len() + catalog.unreadable.len() - ids.len(),
    );
    let (verb, outcome) = if args.dry_run {
        ("would forget", forget::preview(&archive, &order).await?)
    } else {
        if !args.yes && !ids.is_empty() {
            confirm(
                &format!("this deletes {forgotten} for good, and keeps {kept}"),
                "keep more, or name other backups",
            )?;
        }
        if !json {
            note("reading which files the other backups need");
        }
        (
            "forgot",
            until_signal(&archive, forget::forget(&archive, &order)).await?,
        )
    };
    if outcome.spared_lists > 0 {
        let stay =
            "some files that no listed backup names stay until after the next backup; --leftovers deletes them now";
        note_line("note", stay);
    }
    let freed_bytes = outcome.freed_bytes;
    let text = format!(
        "{verb} {forgotten} and {} of files; {kept} kept",
        show_bytes(freed_bytes)
    );
    out.line(
        text,
        || json!({ "forgotten": ids, "kept": kept, "bytes": freed_bytes, "dry_run": args.dry_run }),
    )?;
    out.finish()
}

fn choose(args: &ForgetArgs, policy: KeepPolicy, catalog: &BackupCatalog) -> Result<ForgetOrder, Failure> {
    let all = || (catalog.backups.iter().map(|backup| &backup.id)).chain(&catalog.unreadable);
    if let Some(id) = args.ids.iter().find(|id| !all().any(|known| known == *id)) {
        let failure = Failure::new(
            format!("the archive has no backup {id}"),
            "`holdfast backup list` shows its backups",
        );
        return Err(failure.exit(Exit::NotFound));
    }
    let policy = Some(policy).filter(|policy| *policy != KeepPolicy::default());
    Ok(ForgetOrder {
        ids: match policy {
            Some(policy) => policy.surplus(&catalog.backups),
            None => all().filter(|id| args.ids.contains(id)).cloned().collect(),
        },
        policy,
        deletes_leftovers: args.leftovers,
    })
}
