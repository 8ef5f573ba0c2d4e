//! `cp`: copies objects and trees into, out of and within the cluster and its remotes.
//!
//! A recursive copy keeps the paths below the source: `cp -r photos hf://b/2026` stores
//! `photos/a/kelp.jpg` as `2026/a/kelp.jpg`. Of several sources, each keeps its name. `--parallel` limits the requests
//! at a time, and so the memory, for all files together.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use futures_util::{FutureExt, TryFutureExt};
use holdfast_client::HfUri;
use holdfast_client::transfer::{ExpectedObject, ObjectMetadata, TransferStats};
use holdfast_client::uri::check_key;
use holdfast_terminal::connection::S3Args;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::input::arguments::PathOrUri;
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::input::moment::{self, Moment};
use holdfast_terminal::print::{Printer, note};
use holdfast_terminal::progress::{ProgressBars, TransferBar};
use serde_json::json;

use crate::commands::objects::conditions::ConditionArgs;
use crate::commands::objects::copy_encryption::EncryptionArgs;
use crate::commands::objects::ends::{Ends, Stores};
use crate::commands::objects::file_tree::{NO_FILE, as_folder, file_size, join_key, key_of, path_below, walk};
use crate::commands::objects::no_match::{likely_cause, note_no_match};
use crate::commands::objects::object_walk::object_at;
use crate::commands::objects::several_sources::give_own_targets;
use crate::commands::objects::single_copy::{Copied, copy_object_to, download_file, upload_file};
use crate::commands::objects::transfers::{
    self, DirectArgs, SkippedObjects, copy_failed, listed_copy_failed, stats_json, to_stdout,
};
use crate::commands::versions::past::Viewpoint;
use crate::commands::versions::selection::version_id;

/// Copy files to, from and within the cluster, or other S3 stores
#[derive(Args, Debug)]
pub struct CpArgs {
    /// Source: a path, hf://BUCKET/KEY, REMOTE:BUCKET/KEY, or - for standard input. Several sources keep their
    /// names in the target, which must be a folder
    #[arg(required = true)]
    pub from: Vec<PathOrUri>,
    /// Target: a path, hf://BUCKET/KEY, REMOTE:BUCKET/KEY, or - for standard output. With a / at the
    /// end, the copy keeps its name
    pub to: PathOrUri,
    /// Copy everything below a directory or prefix
    #[arg(short, long)]
    pub recursive: bool,
    /// Copy this version of the source; `holdfast history` lists them
    #[arg(long, value_name = "ID", value_parser = version_id, conflicts_with_all = ["recursive", "at"])]
    pub version_id: Option<String>,
    /// Copy the source as it was at this time, such as "2 hours ago" or "2026-03-01 14:30" (UTC)
    #[arg(long, value_name = "TIME", value_parser = moment::lenient_past)]
    pub at: Option<Moment>,
    /// Requests at a time. Each needs 4 to 8 MiB of memory, and up to 64 MiB between two stores
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub parallel: u32,
    /// Content-Type to store. Without it, guessed from the name. A copy within the cluster keeps its source's type
    #[arg(long, value_name = "TYPE")]
    pub content_type: Option<String>,
    /// Print neither progress nor copied files
    #[arg(short, long)]
    pub quiet: bool,
    #[command(flatten)]
    pub encryption: EncryptionArgs,
    #[command(flatten)]
    pub conditions: ConditionArgs,
    #[command(flatten)]
    pub direct: DirectArgs,
    #[command(flatten)]
    pub s3: S3Args,
}

struct Copier {
    stores: Stores,
    viewpoint: Viewpoint,
    quiet: bool,
    out: Printer,
    skipped: SkippedObjects,
    /// The number of files copied from all sources so far.
    files: u64,
    sum: TransferStats,
}

pub async fn run(cp: CpArgs, json: bool) -> Result<(), Failure> {
    let is_single = !cp.recursive && cp.from.len() == 1;
    match copy(&cp, json).await {
        Err(failure) if is_single && failure.exit == Exit::Partly => Err(failure.exit(Exit::Failed)),
        outcome => outcome,
    }
}

async fn copy(cp: &CpArgs, json: bool) -> Result<(), Failure> {
    let mut all_ends = Vec::new();
    for from in &cp.from {
        all_ends.push(Ends::find(from.clone(), cp.to.clone(), &cp.s3, &cp.direct).await?);
    }
    if all_ends.len() > 1 {
        if cp.version_id.is_some() || !cp.conditions.headers().is_empty() {
            return Err(Failure::usage(
                "--version-id, --if-match and --if-none-match are about one object, but there are several sources",
                "copy each source by itself",
            ));
        }
        give_own_targets(&mut all_ends)?;
    }
    let Some(first) = all_ends.first() else { return Ok(()) };
    let mut copier = Copier {
        stores: stores_of(cp, first)?,
        viewpoint: Viewpoint::new(cp.at, &cp.direct.rest, &cp.s3)?,
        quiet: cp.quiet,
        out: Printer::for_changes(json),
        skipped: SkippedObjects::default(),
        files: 0,
        sum: TransferStats::default(),
    };
    let (has_summary, has_several) = (cp.recursive && !first.uses_stdio(), all_ends.len() > 1);
    for ends in all_ends {
        match copier.copy(cp, ends).await {
            Err(failure) if has_several && failure.exit == Exit::Partly => copier.skipped.report(&failure),
            Err(failure) if copier.files > 0 && failure.changes == Changes::None => {
                return Err(failure.changes(Changes::Partial(format!("{} files were copied", copier.files))));
            }
            outcome => outcome?,
        }
    }
    copier.skipped.require_none()?;
    if has_summary {
        copier.print_summary()?;
    }
    copier.out.finish()
}

fn stores_of(cp: &CpArgs, ends: &Ends) -> Result<Stores, Failure> {
    let mut stores = ends.stores(&cp.s3, &cp.direct, cp.parallel, &cp.encryption)?;
    stores.transfer.content_type = cp.content_type.as_deref().map(Arc::from);
    if cp.content_type.is_some() && ends.is_within_cluster() {
        note(format_args!(
            "note: a copy within the cluster keeps its source's type; for --content-type, download the object and upload it again"
        ));
    }
    let conditions = cp.conditions.headers();
    if !conditions.is_empty() {
        if !matches!(ends.to, PathOrUri::Uri(_)) || ends.to_remote.is_some() {
            return Err(Failure::usage(
                "a condition needs a target in the cluster",
                "omit --if-match and --if-none-match",
            ));
        }
        stores.transfer.s3 = Arc::new(stores.transfer.s3.with_conditions(conditions));
    }
    Ok(stores)
}

impl Copier {
    /// Copies one source argument of `cp` to its target.
    async fn copy(&mut self, cp: &CpArgs, ends: Ends) -> Result<(), Failure> {
        let is_in_cluster = ends.from_remote.is_none();
        let from = match ends.from {
            PathOrUri::Uri(from) if is_in_cluster && cp.recursive && ends.to != PathOrUri::Stdio => {
                PathOrUri::Uri(from)
            }
            PathOrUri::Uri(from) if is_in_cluster => {
                PathOrUri::Uri(self.viewpoint.find(from.with_version(cp.version_id.clone())).await?)
            }
            _ if cp.at.is_some() || cp.version_id.is_some() => {
                return Err(Failure::usage(
                    "only a source in the cluster has versions",
                    "omit --at and --version-id",
                ));
            }
            PathOrUri::Uri(from) if from.key.is_empty() && !cp.recursive => {
                return Err(Failure::usage(
                    format!("{} names a bucket, not an object", self.stores.source().name_of(&from)),
                    "add a key, or -r to copy all objects",
                ));
            }
            other => other,
        };
        match (from, ends.to, cp.recursive) {
            (PathOrUri::Path(from), PathOrUri::Uri(to), true) if !from.is_file() => self.put_tree(&from, &to).await,
            (PathOrUri::Path(from), PathOrUri::Uri(to), _) => self.put_file(&from, &to).await,
            (PathOrUri::Stdio, PathOrUri::Uri(to), _) => self.put_stdin(&to).await,
            (PathOrUri::Uri(from), PathOrUri::Path(to), false) => self.get_file(&from, &to).await,
            (PathOrUri::Uri(from), PathOrUri::Path(to), true) => self.get_tree(&from, &to).await,
            (PathOrUri::Uri(from), PathOrUri::Stdio, _) => to_stdout(&self.stores.transfer.s3, &from).await,
            (PathOrUri::Uri(from), PathOrUri::Uri(to), false) => self.copy_object(&from, &to).await,
            (PathOrUri::Uri(from), PathOrUri::Uri(to), true) => self.copy_tree(&from, &to).await,
            (PathOrUri::Path(_) | PathOrUri::Stdio, PathOrUri::Path(_) | PathOrUri::Stdio, _) => Err(Failure::usage(
                "neither end of the copy is in the cluster",
                "write the source or the target as hf://BUCKET/KEY",
            )),
        }
    }

    /// The single object that `cp -r` copies if `from` is a key and no folder.
    async fn lone_object(&self, from: &HfUri) -> Option<HfUri> {
        match &self.viewpoint {
            Viewpoint::Now => object_at(self.stores.source(), from).await.ok()?.map(|_| from.clone()),
            past => past.find(from.clone()).await.ok(),
        }
    }

    fn bar(&self, what: &str, bytes: Option<u64>) -> TransferBar {
        TransferBar::new(what, bytes, self.quiet || self.out.is_json())
    }

    fn bars(&self, what: &str, bytes: u64) -> ProgressBars {
        ProgressBars::new(what, bytes, self.quiet || self.out.is_json())
    }

    fn no_such_prefix(&self, uri: &HfUri) -> Failure {
        let source = self.stores.source();
        let mut failure = self.viewpoint.no_such_prefix(uri);
        if source.remote().is_some() {
            failure.what = format!("no key begins with {}", source.name_of(uri));
            failure = failure.with_advice("check the prefix in that store");
        }
        failure
    }

    fn count_copied(&mut self, copied: &Copied) -> Result<(), Failure> {
        self.files += 1;
        self.sum.add(&copied.moved);
        if self.quiet {
            return Ok(());
        }
        let Copied { from, to, moved } = copied;
        let resumed_note = if moved.resumed > 0 {
            format!(", {} of it in an earlier attempt", show_bytes(moved.resumed))
        } else {
            String::new()
        };
        let text = format!("{from} -> {to}  {}{resumed_note}", show_bytes(moved.bytes));
        self.out.line(text, || {
            let mut fields = stats_json(moved);
            let via = if moved.nodes.is_empty() { "one node" } else { "nodes" };
            for (name, value) in [
                ("from", from.as_str()),
                ("to", to),
                ("checked", moved.checked),
                ("via", via),
            ] {
                fields[name] = value.into();
            }
            fields
        })
    }

    fn print_summary(&mut self) -> Result<(), Failure> {
        let (files, sum) = (self.files, &self.sum);
        if self.quiet {
            return Ok(());
        }
        let text = format!("{files} files, {}", show_bytes(sum.bytes));
        self.out.line(text, || {
            let mut fields = stats_json(sum);
            fields["files"] = files.into();
            json!({ "summary": fields })
        })
    }

    async fn put_file(&mut self, from: &Path, to: &HfUri) -> Result<(), Failure> {
        let to = with_source_name(
            to,
            from.file_name()
                .map(|name| name.to_string_lossy().into_owned())
                .as_deref(),
        )?;
        let size = file_size(from)?;
        let bar = self.bar(&to.key, Some(size));
        let result = upload_file(self.stores.transfer.clone(), from.to_owned(), to, bar.clone()).await;
        bar.finish();
        self.count_copied(&result.map_err(copy_failed)?)
    }

    async fn put_stdin(&mut self, to: &HfUri) -> Result<(), Failure> {
        to.object()?;
        let bar = self.bar(&to.key, None);
        let mut source = tokio::io::stdin();
        let about = ObjectMetadata {
            content_type: self.stores.transfer.content_type.as_deref(),
            mtime: None,
        };
        let uploader = self.stores.transfer.uploader(&bar.progress());
        let result = uploader.upload(&mut source, None, to, &about).await;
        bar.finish();
        self.count_copied(&Copied {
            from: "-".to_owned(),
            to: self.stores.target().name_of(to),
            moved: TransferStats::through_one(result?.bytes, self.stores.target().upload_checksum()),
        })
    }

    async fn put_tree(&mut self, from: &Path, to: &HfUri) -> Result<(), Failure> {
        let tree = walk(from)?;
        for path in tree.left_out.iter().filter(|_| !self.quiet) {
            let path = path.display().to_string();
            self.out
                .line(format!("left out {path}: {NO_FILE}"), || json!({ "left_out": path }))?;
        }
        if tree.files.is_empty() {
            note_no_match(
                &format!("nothing was copied from {}", from.display()),
                "it has no files",
            );
        }
        let mut jobs = Vec::new();
        let mut total = 0;
        for file in tree.files {
            let path_below = file.strip_prefix(from).unwrap_or(&file);
            let key = join_key(&to.key, &key_of(path_below)?);
            check_key(&key).map_err(|why| {
                Failure::usage(format!("{} cannot be stored: {why}", file.display()), "rename the file")
            })?;
            let size = file_size(&file)?;
            total += size;
            jobs.push((file, to.with_key(key), size));
        }
        let bars = self.bars(&format!("{} files", jobs.len()), total);
        let (transfer, shown) = (self.stores.transfer.clone(), bars.clone());
        let copy_job = move |(file, to, size): (PathBuf, HfUri, u64)| {
            let bar = shown.file(&to.key, size);
            upload_file(transfer.clone(), file, to, bar).map(SkippedObjects::isolate_upload)
        };
        let result = self.run_all(jobs, copy_job, &bars).await;
        bars.finish();
        result
    }

    async fn get_file(&mut self, from: &HfUri, to: &Path) -> Result<(), Failure> {
        let name = from
            .object()?
            .rsplit('/')
            .find(|part| !part.is_empty())
            .unwrap_or("object")
            .to_owned();
        let into_directory = to.is_dir() || to.as_os_str().to_string_lossy().ends_with('/');
        let to = if into_directory { to.join(name) } else { to.to_owned() };
        let bar = self.bar(&from.key, None);
        let result = download_file(self.stores.transfer.clone(), from.clone(), to, None, bar.clone()).await;
        bar.finish();
        self.count_copied(&result?)
    }

    async fn get_tree(&mut self, from: &HfUri, to: &Path) -> Result<(), Failure> {
        let base = as_folder(&from.key);
        let uri = from.with_key(base.clone());
        let mut after: Option<String> = None;
        let mut has_objects = false;
        loop {
            let page = self
                .viewpoint
                .list(self.stores.source(), &uri, true, after.as_deref())
                .await?;
            let mut jobs = Vec::new();
            let mut total = 0;
            // Skips keys that end in a slash, with which some tools mark empty folders.
            for entry in page.entries.into_iter().filter(|entry| !entry.key.ends_with('/')) {
                total += entry.size;
                let to = to.join(path_below(&base, &entry.key)?);
                let wanted = ExpectedObject {
                    size: entry.size,
                    etag: entry.etag,
                };
                jobs.push((from.with_key(entry.key).with_version(entry.version), to, wanted));
            }
            let bars = self.bars(&format!("{} objects", jobs.len()), total);
            let (transfer, shown) = (self.stores.transfer.clone(), bars.clone());
            let copy_job = move |(from, to, wanted): (HfUri, PathBuf, ExpectedObject)| {
                let bar = shown.file(&from.key, wanted.size);
                SkippedObjects::isolate(download_file(transfer.clone(), from, to, Some(wanted), bar))
            };
            has_objects |= !jobs.is_empty();
            let result = self.run_all(jobs, copy_job, &bars).await;
            bars.finish();
            result?;
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        if has_objects {
            return Ok(());
        }
        match self.lone_object(from).await {
            Some(object) => self.get_file(&object, to).await,
            None => Err(self.no_such_prefix(&uri)),
        }
    }

    async fn copy_object(&mut self, from: &HfUri, to: &HfUri) -> Result<(), Failure> {
        let to = with_source_name(to, from.object()?.rsplit('/').next())?;
        let bar = TransferBar::new(
            &to.key,
            None,
            self.quiet || self.out.is_json() || !self.stores.is_relayed(),
        );
        let result = copy_object_to(self.stores.clone(), from.clone(), to, bar).await;
        self.count_copied(&result.map_err(copy_failed)?)
    }

    async fn copy_tree(&mut self, from: &HfUri, to: &HfUri) -> Result<(), Failure> {
        let base = as_folder(&from.key);
        // Refuses a target inside the source, which would show up in later pages of the listing. Copying objects onto
        // themselves, to encrypt them, adds no key and is allowed.
        let target = as_folder(&to.key);
        if self.stores.is_same_bucket(from, to) && target.starts_with(&base) && target != base {
            return Err(Failure::usage(
                format!(
                    "{} lies within {}",
                    self.stores.target().name_of(to),
                    self.stores.source().name_of(from)
                ),
                "copy to another prefix or bucket",
            ));
        }
        let uri = from.with_key(base.clone());
        let mut after: Option<String> = None;
        let mut has_objects = false;
        loop {
            let page = self
                .viewpoint
                .list(self.stores.source(), &uri, true, after.as_deref())
                .await?;
            let bars = if self.stores.is_relayed() {
                let total = page.entries.iter().map(|entry| entry.size).sum();
                self.bars(&format!("{} objects", page.entries.len()), total)
            } else {
                ProgressBars::hidden()
            };
            let jobs: Vec<_> = page
                .entries
                .into_iter()
                .map(|entry| {
                    (
                        from.with_key(&entry.key).with_version(entry.version),
                        to.with_key(join_key(&to.key, &entry.key[base.len()..])),
                        entry.size,
                    )
                })
                .collect();
            let (stores, shown) = (self.stores.clone(), bars.clone());
            let copy_job = move |(from, to, size): (HfUri, HfUri, u64)| {
                let bar = shown.file(&to.key, size);
                SkippedObjects::isolate(copy_object_to(stores.clone(), from, to, bar).map_err(listed_copy_failed))
            };
            has_objects |= !jobs.is_empty();
            let result = self.run_all(jobs, copy_job, &bars).await;
            bars.finish();
            result?;
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        if has_objects {
            return Ok(());
        }
        if let Some(object) = self.lone_object(from).await {
            return self.copy_object(&object, to).await;
        }
        if self.stores.is_relayed() || matches!(self.viewpoint, Viewpoint::At(..)) {
            return Err(self.no_such_prefix(&uri));
        }
        let cause = likely_cause(self.stores.source(), from, "it has no objects").await;
        note_no_match(&format!("no key begins with {uri}, so nothing was copied"), &cause);
        Ok(())
    }

    async fn run_all<J, F, W>(&mut self, jobs: Vec<J>, copy_job: F, bars: &ProgressBars) -> Result<(), Failure>
    where
        F: FnMut(J) -> W,
        W: Future<Output = Result<Result<Copied, Failure>, Failure>> + Send + 'static,
    {
        let parallel = self.stores.transfer.parallel;
        let on_done = |outcome: Result<Copied, Failure>| {
            let Ok(copied) = outcome.inspect_err(|failure| bars.suspend(|| self.skipped.report(failure))) else {
                return Ok(());
            };
            bars.suspend(|| self.count_copied(&copied))
        };
        transfers::run_all(jobs, parallel, copy_job, on_done).await
    }
}

/// The target of a single copy. A bucket, or a key that ends in `/`, takes the name of the source.
pub fn with_source_name(to: &HfUri, name: Option<&str>) -> Result<HfUri, Failure> {
    if !to.key.is_empty() && !to.key.ends_with('/') {
        return Ok(to.clone());
    }
    let name = name.filter(|name| !name.is_empty()).ok_or_else(|| {
        Failure::usage(
            format!("the copy needs a name: {to} is not a key, and the source has no name"),
            "write hf://BUCKET/KEY",
        )
    })?;
    Ok(to.with_key(format!("{}{name}", to.key)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remote(key: &str) -> HfUri {
        HfUri::new("b", key)
    }

    #[test]
    fn folders_take_the_sources_name() {
        assert_eq!(
            with_source_name(&remote(""), Some("kelp.jpg")).expect("named").key,
            "kelp.jpg"
        );
        assert_eq!(
            with_source_name(&remote("2026/"), Some("kelp.jpg")).expect("named").key,
            "2026/kelp.jpg"
        );
        assert_eq!(
            with_source_name(&remote("2026"), Some("kelp.jpg")).expect("named").key,
            "2026"
        );
        assert!(with_source_name(&remote(""), None).is_err());
    }
}
