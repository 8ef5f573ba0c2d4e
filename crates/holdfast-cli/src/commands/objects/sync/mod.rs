//! `sync`: makes a directory and a prefix, or two prefixes, equal by copying what differs.
//!
//! Both sides are listed completely, then compared, then what differs is copied. With `--delete`,
//! files that only the target has are deleted last, and only if everything before succeeded. If the
//! source is empty, nothing is deleted, because its name is probably wrong. A prefix may be that of a remote.

mod compare;
mod direction;
mod listing;
pub mod path_filter;

use clap::Args;
use holdfast_client::HfUri;
use holdfast_client::transfer::TransferStats;
use holdfast_terminal::connection::S3Args;
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::input::arguments::PathOrUri;
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::Printer;
use holdfast_terminal::progress::ProgressBars;
use serde_json::json;

use crate::commands::objects::ends::{Ends, Stores};
use crate::commands::objects::file_tree::{NO_FILE, as_folder, join_key};
use crate::commands::objects::sync::compare::{CompareBy, SyncSide, are_same, is_copy};
use crate::commands::objects::sync::direction::{Direction, object_at};
use crate::commands::objects::sync::listing::{DirectoryListing, FileInfo, FileMap};
use crate::commands::objects::sync::path_filter::PathFilter;
use crate::commands::objects::transfers::{self, DirectArgs, SkippedObjects, stats_json};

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
    /// Compare files of equal length by content, not by the time of their last change
    #[arg(long)]
    pub checksum: bool,
    /// Skip paths that match, both for copying and for deleting. * and ? also match slashes; may be
    /// repeated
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
    pub direct: DirectArgs,
    #[command(flatten)]
    pub s3: S3Args,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct SyncPlan {
    copy: Vec<(String, FileInfo)>,
    delete: Vec<String>,
    unchanged: u64,
}

struct Syncer {
    stores: Stores,
    direction: Direction,
    by: CompareBy,
    quiet: bool,
    out: Printer,
}

/// Runs `sync`.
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
    let stores = ends.stores(&sync.s3, &sync.direct, sync.parallel)?;
    if let Direction::Within { from, to } = &direction {
        refuse_overlap(&stores, from, to)?;
    }
    let patterns = PathFilter {
        exclude: sync.exclude,
        include: sync.include,
    };
    let mut syncer = Syncer {
        stores,
        direction,
        by: if sync.checksum {
            CompareBy::Content
        } else {
            CompareBy::Time
        },
        quiet: sync.quiet,
        out: Printer::for_changes(json),
    };
    let (source, target, left_out) = syncer.list(&patterns).await?;
    if source.is_empty() && sync.delete && !target.is_empty() {
        return Err(Failure::usage(
            format!(
                "the source is empty, so --delete would delete all {} files of the target",
                target.len()
            ),
            "check the name of the source; to delete a prefix, use `holdfast rm -r`",
        ));
    }
    let mut plan = syncer.compare(source, &target).await?;
    syncer.keep_left_out(&left_out, &mut plan)?;
    if !sync.delete {
        plan.delete.clear();
    }
    if sync.dry_run {
        syncer.confirm_absence(&plan.delete).await?;
        syncer.print_plan(&plan)?;
        return syncer.out.finish();
    }
    let sum = syncer.copy(&plan).await?;
    let confirmed = syncer.confirm_absence(&plan.delete).await;
    let copied = format!("{} files were copied, and none was deleted", plan.copy.len());
    confirmed.map_err(|failure| failure.changes(Changes::Partial(copied)))?;
    let deleted = syncer.delete(&plan.delete).await?;
    syncer.print_summary(&plan, deleted, &sum)?;
    syncer.out.finish()
}

impl Syncer {
    /// Lists the source, the target, and the paths in the source that are not regular files.
    async fn list(&self, patterns: &PathFilter) -> Result<(FileMap, FileMap, Vec<String>), Failure> {
        match &self.direction {
            Direction::Up { from, to } => {
                let DirectoryListing { entries, left_out } = listing::of_directory(from, patterns)?;
                listing::check_keys(&entries, to)?;
                let target = listing::of_prefix(self.stores.target(), to, patterns).await?;
                listing::check_paths(&target, to)?;
                Ok((entries, target, left_out))
            }
            Direction::Down { from, to } => {
                let source = listing::of_prefix(self.stores.source(), from, patterns).await?;
                listing::check_paths(&source, from)?;
                let target = match std::fs::symlink_metadata(to) {
                    Err(error) if error.kind() == std::io::ErrorKind::NotFound => FileMap::new(),
                    _ => listing::of_directory(to, patterns)?.entries,
                };
                Ok((source, target, Vec::new()))
            }
            Direction::Within { from, to } => {
                let source = listing::of_prefix(self.stores.source(), from, patterns).await?;
                listing::check_keys(&source, to)?;
                let target = listing::of_prefix(self.stores.target(), to, patterns).await?;
                Ok((source, target, Vec::new()))
            }
        }
    }

    /// Has the source confirm that it lacks these paths. Its listing alone is no proof (rules M7, J1).
    async fn confirm_absence(&self, paths: &[String]) -> Result<(), Failure> {
        match &self.direction {
            Direction::Down { from, .. } | Direction::Within { from, .. } => {
                listing::confirm_absence(&self.stores, from, paths).await
            }
            Direction::Up { .. } => Ok(()),
        }
    }

    /// Prints what is left out, and keeps the target's copies of it. A link to a disk that is not
    /// mounted must not delete them.
    fn keep_left_out(&mut self, left_out: &[String], plan: &mut SyncPlan) -> Result<(), Failure> {
        let is_of = |path: &str, left: &String| {
            let rest = path.strip_prefix(left.as_str());
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        plan.delete
            .retain(|path| !left_out.iter().any(|left| is_of(path, left)));
        for path in left_out.iter().filter(|_| !self.quiet) {
            self.out.line(
                format!("left out {path}: {NO_FILE}"),
                || json!({ "action": "left out", "path": path }),
            )?;
        }
        Ok(())
    }

    /// Decides what to copy and to delete. Files of equal length are compared one by one, several
    /// at a time.
    async fn compare(&mut self, source: FileMap, target: &FileMap) -> Result<SyncPlan, Failure> {
        let mut plan = SyncPlan {
            delete: target
                .keys()
                .filter(|path| !source.contains_key(*path))
                .cloned()
                .collect(),
            ..SyncPlan::default()
        };
        let mut alike = Vec::new();
        for (path, entry) in &source {
            match target.get(path) {
                Some(other) if other.size == entry.size => alike.push((path.clone(), entry.clone(), other.clone())),
                _ => plan.copy.push((path.clone(), entry.clone())),
            }
        }
        let (direction, by, stores) = (self.direction.clone(), self.by, self.stores.clone());
        let compare = move |(path, source, target): (String, FileInfo, FileInfo)| {
            let (direction, stores) = (direction.clone(), stores.clone());
            async move {
                let same = match &direction {
                    Direction::Up { from, to } => {
                        let (file, object) = (from.join(&path), object_at(to, &path));
                        are_same(stores.target(), &file, &source, &object, &target, SyncSide::Target, by).await?
                    }
                    Direction::Down { from, to } => {
                        let (file, object) = (to.join(&path), object_at(from, &path));
                        are_same(stores.source(), &file, &target, &object, &source, SyncSide::Source, by).await?
                    }
                    Direction::Within { from, to } => {
                        let (from, to) = (object_at(from, &path), object_at(to, &path));
                        is_copy(&stores, &from, &source, &to, &target, by).await?
                    }
                };
                Ok((path, source, same))
            }
        };
        let mut differ = Vec::new();
        let mut unchanged = 0;
        let on_done = |(path, entry, same)| {
            if same {
                unchanged += 1;
            } else {
                differ.push((path, entry));
            }
            Ok(())
        };
        transfers::run_all(alike, self.stores.transfer.parallel, compare, on_done)
            .await
            .map_err(|failure| failure.changes(Changes::None))?;
        plan.unchanged = unchanged;
        plan.copy.extend(differ);
        plan.copy.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(plan)
    }

    async fn copy(&mut self, plan: &SyncPlan) -> Result<TransferStats, Failure> {
        let total = plan.copy.iter().map(|(_, entry)| entry.size).sum();
        let hidden = self.quiet || self.out.is_json();
        let bars = ProgressBars::new(&format!("{} files", plan.copy.len()), total, hidden);
        let (stores, direction, shown) = (self.stores.clone(), self.direction.clone(), bars.clone());
        let copy = move |(path, entry): (String, FileInfo)| {
            let (stores, direction) = (stores.clone(), direction.clone());
            let bar = shown.file(&path, entry.size);
            SkippedObjects::isolate(async move {
                let moved = direction.copy(&stores, &path, &entry, &bar).await;
                bar.finish();
                moved.map(|moved| (path, moved))
            })
        };
        let mut sum = TransferStats::default();
        let (out, quiet) = (&mut self.out, self.quiet);
        let mut skipped = SkippedObjects::default();
        let on_done = |outcome: Result<(String, TransferStats), Failure>| {
            let Ok((path, moved)) = outcome.inspect_err(|failure| bars.suspend(|| skipped.report(failure))) else {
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
        let done = transfers::run_all(plan.copy.clone(), self.stores.transfer.parallel, copy, on_done).await;
        bars.finish();
        done?;
        skipped.require_none()?;
        Ok(sum)
    }

    /// Prints all paths before it deletes the first.
    async fn delete(&mut self, paths: &[String]) -> Result<u64, Failure> {
        for path in paths {
            self.out.line(
                format!("deleting {path}"),
                || json!({ "action": "deleting", "path": path }),
            )?;
        }
        self.out.flush()?;
        let mut deleted = 0;
        let partly = |failure: Failure, deleted: u64| {
            failure.changes(Changes::Partial(format!(
                "everything was copied, and {deleted} of {} files were deleted",
                paths.len()
            )))
        };
        match &self.direction {
            Direction::Up { to, .. } | Direction::Within { to, .. } => {
                // S3's limit for one request.
                for page in paths.chunks(1_000) {
                    let keys: Vec<String> = page.iter().map(|path| join_key(&to.key, path)).collect();
                    let removed = self.stores.target().delete_objects(&to.bucket, &keys).await;
                    removed.map_err(|failure| partly(failure.into(), deleted))?;
                    deleted += page.len() as u64;
                }
            }
            Direction::Down { to, .. } => {
                for path in paths {
                    let file = to.join(path);
                    std::fs::remove_file(&file).map_err(|error| {
                        partly(
                            Failure::io(format!("{} cannot be deleted", file.display()), &error),
                            deleted,
                        )
                    })?;
                    deleted += 1;
                }
            }
        }
        Ok(deleted)
    }

    fn print_plan(&mut self, plan: &SyncPlan) -> Result<(), Failure> {
        for (path, entry) in &plan.copy {
            let text = format!("would copy    {path}  {}", show_bytes(entry.size));
            self.out.line(
                text,
                || json!({ "action": "would copy", "path": path, "bytes": entry.size }),
            )?;
        }
        for path in &plan.delete {
            let text = format!("would delete  {path}");
            self.out
                .line(text, || json!({ "action": "would delete", "path": path }))?;
        }
        let bytes: u64 = plan.copy.iter().map(|(_, entry)| entry.size).sum();
        let text = format!(
            "would copy {} files, {}; would delete {}; {} are the same",
            plan.copy.len(),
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
            "{copied} files copied, {}; {deleted} deleted; {} were the same",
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
