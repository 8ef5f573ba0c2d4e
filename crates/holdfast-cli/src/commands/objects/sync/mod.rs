//! `sync`: makes a directory and a prefix, or two prefixes, equal by copying what differs.
//!
//! Both sides are listed completely, then compared, then what differs is copied. With `--delete`,
//! files that only the target has are deleted last, and only if everything before succeeded. If the
//! source is empty, nothing is deleted, because its name is probably wrong. A prefix may be that of a remote.
//!
//! Only the content proves that two sides are equal (rule J5). Copying whatever cannot be proved equal would add
//! versions in every run. The source's ETag in the copy's metadata would prove nothing, because programs that rewrite
//! an object often keep its metadata.

mod compare;
mod deletions;
mod direction;
mod equal_pairs;
mod listing;
pub mod path_filter;
mod unchanged;

use std::collections::BTreeSet;
use std::sync::Arc;

use clap::Args;
use holdfast_client::HfUri;
use holdfast_client::s3::ListingCheck;
use holdfast_client::transfer::TransferStats;
use holdfast_terminal::connection::S3Args;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::input::arguments::PathOrUri;
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{Printer, note};
use holdfast_terminal::progress::ProgressBars;
use holdfast_text::escape::escape_control;
use serde_json::json;

use crate::commands::objects::copy_encryption::EncryptionArgs;
use crate::commands::objects::ends::{Ends, Stores};
use crate::commands::objects::file_tree::{NO_FILE, as_folder};
use crate::commands::objects::no_match::{likely_cause, note_no_match};
use crate::commands::objects::sync::compare::CompareBy;
use crate::commands::objects::sync::direction::{Direction, ListedPath, SyncEnds};
use crate::commands::objects::sync::equal_pairs::EqualPairs;
use crate::commands::objects::sync::listing::{DirectoryListing, FileInfo, FileMap, is_within};
use crate::commands::objects::sync::path_filter::PathFilter;
use crate::commands::objects::transfers::{self, DirectArgs, SkippedObjects, stats_json};
use crate::commands::versions::selection::counted;

/// Copy new and changed files between a folder and a bucket, or between two buckets
#[derive(Args, Debug)]
pub struct SyncArgs {
    /// Source: a directory, hf://BUCKET/PREFIX, or REMOTE:BUCKET/PREFIX
    pub from: PathOrUri,
    /// Target: a directory, hf://BUCKET/PREFIX, or REMOTE:BUCKET/PREFIX
    pub to: PathOrUri,
    /// Delete what only the target has, after everything was copied
    #[arg(long)]
    pub delete: bool,
    /// Only print what would be done
    #[arg(short = 'n', long)]
    pub dry_run: bool,
    /// Ignore times of last change and the results of earlier runs, and compare all contents again
    #[arg(long)]
    pub checksum: bool,
    /// No other program writes to the target prefix: write without conditions and delete in batches, which is
    /// cheaper. What another program does write meanwhile can be lost
    #[arg(long)]
    pub sole_writer: bool,
    /// Skip paths that match as a whole, both for copying and for deleting. * and ? also match slashes. Write a
    /// folder as NAME/; may be repeated
    #[arg(long, value_name = "PATTERN")]
    pub exclude: Vec<String>,
    /// Do not skip these paths, even if --exclude matches; may be repeated
    #[arg(long, value_name = "PATTERN")]
    pub include: Vec<String>,
    /// Requests at a time. Each needs 4 to 8 MiB of memory, and up to 64 MiB between two stores
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub parallel: u32,
    /// Print neither progress nor copied files
    #[arg(short, long)]
    pub quiet: bool,
    #[command(flatten)]
    pub encryption: EncryptionArgs,
    #[command(flatten)]
    pub direct: DirectArgs,
    #[command(flatten)]
    pub s3: S3Args,
}

#[derive(Debug, Default)]
struct SyncPlan {
    copy: Vec<ListedPath>,
    delete: FileMap,
    unchanged: u64,
}

struct Syncer {
    ends: Arc<SyncEnds>,
    patterns: PathFilter,
    by: CompareBy,
    quiet: bool,
    out: Printer,
}

pub async fn run(sync: SyncArgs, json: bool) -> Result<(), Failure> {
    let ends = Ends::find(sync.from, sync.to, &sync.s3, &sync.direct).await?;
    let direction = match (ends.from.clone(), ends.to.clone()) {
        (PathOrUri::Path(from), PathOrUri::Uri(to)) => Direction::Up { from, to },
        (PathOrUri::Uri(from), PathOrUri::Path(to)) => Direction::Down { from, to },
        (PathOrUri::Uri(from), PathOrUri::Uri(to)) => Direction::Within { from, to },
        _ => {
            return Err(Failure::usage(
                "sync needs the cluster on one side, and a directory or the cluster on the other",
                "write at least one side as hf://BUCKET/PREFIX",
            ));
        }
    };
    let stores = ends.stores(&sync.s3, &sync.direct, sync.parallel, &sync.encryption)?;
    if let Direction::Within { from, to } = &direction {
        refuse_overlap(&stores, from, to)?;
    }
    let patterns = PathFilter::new(sync.exclude, sync.include);
    let pairs = load_pairs(&direction, &patterns, &stores);
    let mut syncer = Syncer {
        ends: Arc::new(SyncEnds {
            stores,
            direction,
            pairs,
            is_sole_writer: sync.sole_writer,
        }),
        patterns,
        by: if sync.checksum {
            CompareBy::Content
        } else {
            CompareBy::TimeAndContent
        },
        quiet: sync.quiet,
        out: Printer::for_changes(json),
    };
    let (source, target) = syncer.list().await?;
    if source.entries.is_empty() && sync.delete && !target.is_empty() {
        return Err(Failure::usage(
            format!(
                "the source is empty, so --delete would delete all {} files of the target",
                target.len()
            ),
            "check the name of the source; to delete a prefix, use `holdfast rm -r`",
        ));
    }
    syncer.print_left_out(&source, &target)?;
    if source.entries.is_empty() {
        syncer.note_empty_source().await;
    }
    let plan = syncer.compare(source, target).await;
    if plan.is_err() {
        syncer.ends.pairs.keep_earlier();
    }
    syncer.ends.pairs.save();
    let mut plan = plan?;
    if !sync.delete {
        plan.delete.clear();
    }
    if sync.dry_run {
        deletions::confirm(&syncer.ends, &mut plan.delete).await?;
        syncer.print_plan(&plan)?;
        return syncer.out.finish();
    }
    let sum = syncer.copy(&mut plan).await?;
    let confirmed = deletions::confirm(&syncer.ends, &mut plan.delete).await;
    let copied = format!("{} files were copied, and none was deleted", plan.copy.len());
    confirmed.map_err(|failure| failure.changes(Changes::Partial(copied)))?;
    let deleted = deletions::delete(&syncer.ends, &plan.delete, &mut syncer.out).await?;
    syncer.print_summary(&plan, deleted, &sum)?;
    syncer.out.finish()?;
    match plan.delete.len() as u64 - deleted {
        0 => Ok(()),
        kept => Err(Failure::new(
            format!("{kept} of the files were not deleted, because they changed during the sync"),
            "run the command again if they are still to be deleted",
        )
        .exit(Exit::Partly)
        .changes(Changes::Partial("everything else was copied and deleted".into()))),
    }
}

fn load_pairs(direction: &Direction, patterns: &PathFilter, stores: &Stores) -> EqualPairs {
    let (prefix, directory) = match direction {
        Direction::Up { to: prefix, .. } | Direction::Down { from: prefix, .. } => {
            (prefix, std::env::current_dir().ok())
        }
        Direction::Within { to, .. } => (to, None),
    };
    let remotes = [stores.source().remote(), stores.target().remote()];
    let name = format!("{direction:?} {patterns:?} {remotes:?} {directory:?}");
    EqualPairs::load(&stores.target().name_of(prefix), &name)
}

impl Syncer {
    /// Lists both sides of the sync, and checks that their paths and keys can be mapped to each other.
    async fn list(&self) -> Result<(DirectoryListing, FileMap), Failure> {
        let (stores, patterns) = (&self.ends.stores, &self.patterns);
        let whole = |entries| DirectoryListing {
            entries,
            left_out: Vec::new(),
        };
        match &self.ends.direction {
            Direction::Up { from, to } => {
                let source = listing::of_directory(from, patterns)?;
                listing::check_keys(&source.entries, to)?;
                let compared = Some((&source.entries, ListingCheck::Data));
                let target = listing::of_prefix(stores.target(), to, patterns, compared).await?;
                listing::check_paths(&target, to)?;
                Ok((source, target))
            }
            Direction::Down { from, to } => {
                let mut target = match std::fs::symlink_metadata(to) {
                    Err(error) if error.kind() == std::io::ErrorKind::NotFound => FileMap::new(),
                    _ => listing::of_directory(to, patterns)?.entries,
                };
                let compared = Some((&target, ListingCheck::Head));
                let source = listing::of_prefix(stores.source(), from, patterns, compared).await?;
                listing::check_paths(&source, from)?;
                // Adds target files behind links to directories, which a download follows but the listing does not.
                for path in source.keys() {
                    if !target.contains_key(path) {
                        target.extend(FileInfo::of_file(&to.join(path)).map(|file| (path.clone(), file)));
                    }
                }
                Ok((whole(source), target))
            }
            Direction::Within { from, to } => {
                let source = listing::of_prefix(stores.source(), from, patterns, None).await?;
                listing::check_keys(&source, to)?;
                let target = listing::of_prefix(stores.target(), to, patterns, None).await?;
                Ok((whole(source), target))
            }
        }
    }

    async fn note_empty_source(&self) {
        let s3 = self.ends.stores.source();
        let without_files = if self.patterns.exclude.is_empty() {
            "it has no files"
        } else {
            "it has no files that are not excluded; a pattern must match the whole path"
        };
        let (name, cause) = match &self.ends.direction {
            Direction::Up { from, .. } => (from.display().to_string(), without_files.to_owned()),
            Direction::Down { from, .. } | Direction::Within { from, .. } => {
                (s3.name_of(from), likely_cause(s3, from, without_files).await)
            }
        };
        note_no_match(&format!("no file matches {name}, so nothing was copied"), &cause);
    }

    /// Prints the source entries that `sync` skips, such as links, unless the patterns exclude them and their contents.
    fn print_left_out(&mut self, source: &DirectoryListing, target: &FileMap) -> Result<(), Failure> {
        let Direction::Up { from, .. } = &self.ends.direction else {
            return Ok(());
        };
        for path in source.left_out.iter().filter(|_| !self.quiet) {
            let may_hold_included = !self.patterns.include.is_empty() && from.join(path).is_dir();
            let has_copies = || target.keys().any(|copy| is_within(copy, path));
            if self.patterns.includes(path) || may_hold_included || has_copies() {
                self.out.line(
                    format!("left out {path}: {NO_FILE}"),
                    || json!({ "action": "left out", "path": path }),
                )?;
            }
        }
        Ok(())
    }

    /// Decides what to copy and to delete. Files of equal length are compared by content, concurrently.
    async fn compare(&self, mut source: DirectoryListing, mut target: FileMap) -> Result<SyncPlan, Failure> {
        let (mut plan, mut alike) = (SyncPlan::default(), Vec::new());
        for (path, source) in std::mem::take(&mut source.entries) {
            match target.remove(&path) {
                Some(target) if target.size == source.size => alike.push((path, source, target)),
                target => plan.copy.push(ListedPath { path, source, target }),
            }
        }
        // A link to a disk that is not mounted must not delete the copies of that disk's files.
        target.retain(|path, _| !source.hides(path));
        plan.delete = target;
        plan.unchanged = unchanged::remove(&self.ends, &mut alike, self.by);
        let compare = |(path, source, target): (String, FileInfo, FileInfo)| {
            let (ends, by) = (Arc::clone(&self.ends), self.by);
            async move {
                let is_same = ends.is_same(&path, &source, &target, by).await?;
                let target = Some(target);
                Ok((!is_same).then_some(ListedPath { path, source, target }))
            }
        };
        let on_done = |different: Option<ListedPath>| {
            plan.unchanged += u64::from(different.is_none());
            plan.copy.extend(different);
            Ok(())
        };
        transfers::run_all(alike, self.ends.stores.transfer.parallel, compare, on_done)
            .await
            .map_err(|failure| failure.changes(Changes::None))?;
        plan.copy.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(plan)
    }

    /// Copies the planned paths concurrently. Files that have vanished meanwhile are removed from the plan.
    async fn copy(&mut self, plan: &mut SyncPlan) -> Result<TransferStats, Failure> {
        let total = plan.copy.iter().map(|listed| listed.source.size).sum();
        let hidden = self.quiet || self.out.is_json();
        let bars = ProgressBars::new(&format!("{} files", plan.copy.len()), total, hidden);
        let (ends, shown) = (Arc::clone(&self.ends), bars.clone());
        let copy = move |listed: ListedPath| {
            let (ends, bar) = (Arc::clone(&ends), shown.file(&listed.path, listed.source.size));
            async move {
                let moved = ends.copy(&listed, &bar).await;
                bar.finish();
                moved.map(|moved| (listed.path, moved))
            }
        };
        let mut sum = TransferStats::default();
        let (out, quiet) = (&mut self.out, self.quiet);
        let (mut skipped, mut vanished) = (SkippedObjects::default(), BTreeSet::new());
        let on_done = |(path, outcome): (String, Result<Option<TransferStats>, Failure>)| {
            let Ok(moved) = outcome.inspect_err(|failure| bars.suspend(|| skipped.report(failure))) else {
                return Ok(());
            };
            let Some(moved) = moved else {
                bars.suspend(|| note(escape_control(&format!("skipped {path}: it has vanished"))));
                vanished.insert(path);
                return Ok(());
            };
            sum.add(&moved);
            if quiet {
                return Ok(());
            }
            let text = format!("copied   {path}  {}", show_bytes(moved.bytes));
            let value = || {
                let mut value = stats_json(&moved);
                value["action"] = "copied".into();
                value["path"] = path.as_str().into();
                value
            };
            bars.suspend(|| out.line(text, value))
        };
        let done = transfers::run_all(plan.copy.clone(), self.ends.stores.transfer.parallel, copy, on_done).await;
        bars.finish();
        if !plan.copy.is_empty() {
            self.ends.pairs.save();
        }
        done?;
        skipped.require_none()?;
        plan.copy.retain(|listed| !vanished.contains(&listed.path));
        Ok(sum)
    }

    fn print_plan(&mut self, plan: &SyncPlan) -> Result<(), Failure> {
        for ListedPath {
            path, source: entry, ..
        } in &plan.copy
        {
            let text = format!("would copy    {path}  {}", show_bytes(entry.size));
            self.out.line(
                text,
                || json!({ "action": "would copy", "path": path, "bytes": entry.size }),
            )?;
        }
        for path in plan.delete.keys() {
            let text = format!("would delete  {path}");
            self.out
                .line(text, || json!({ "action": "would delete", "path": path }))?;
        }
        let bytes: u64 = plan.copy.iter().map(|listed| listed.source.size).sum();
        let text = format!(
            "would copy {}, {}; would delete {}; {} are the same",
            counted(plan.copy.len() as u64, "file"),
            show_bytes(bytes),
            plan.delete.len(),
            plan.unchanged
        );
        self.out.line(text, || {
            let (copy, delete) = (plan.copy.len(), plan.delete.len());
            json!({ "summary": { "copied": 0, "deleted": 0, "would_copy": copy, "would_delete": delete,
                                 "unchanged": plan.unchanged, "bytes": bytes, "moved": 0 } })
        })
    }

    fn print_summary(&mut self, plan: &SyncPlan, deleted: u64, sum: &TransferStats) -> Result<(), Failure> {
        let copied = plan.copy.len();
        let text = format!(
            "{} copied, {}; {deleted} deleted; {} were the same",
            counted(copied as u64, "file"),
            show_bytes(sum.bytes),
            plan.unchanged
        );
        if self.quiet && !self.out.is_json() {
            return Ok(());
        }
        self.out.line(text, || {
            let mut value = stats_json(sum);
            value["copied"] = copied.into();
            value["deleted"] = deleted.into();
            value["unchanged"] = plan.unchanged.into();
            json!({ "summary": value })
        })
    }
}

/// Refuses nested prefixes: each run would copy the last run's copies, or `--delete` would delete the source.
fn refuse_overlap(stores: &Stores, from: &HfUri, to: &HfUri) -> Result<(), Failure> {
    let (source, target) = (as_folder(&from.key), as_folder(&to.key));
    if stores.is_same_bucket(from, to) && (source.starts_with(&target) || target.starts_with(&source)) {
        return Err(Failure::usage(
            format!(
                "{} and {} overlap",
                stores.source().name_of(from),
                stores.target().name_of(to)
            ),
            "sync to another prefix or bucket",
        ));
    }
    Ok(())
}
