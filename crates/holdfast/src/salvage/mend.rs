//! Mends the store of a stopped node, in place or into a new directory (rules R4, U6).
//!
//! **Invariants**: a store that needs no mend is only read, and not even locked. Until a node has started on a mended
//! store, the same command prints the same report.

use std::cell::RefCell;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_core::node::{Reconciled, is_unstarted, reconcile};
use holdfast_core::registry::Registry;
use holdfast_node::clock::unix_ms;
use holdfast_objects::features::expiry::pause::has_expiry;
use holdfast_store::OpenError;
use holdfast_store::salvage::{MendOptions, MendProgress, OldStore, examine, mend};
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::wording::grouped;

use super::mend_output;
use super::mend_report::MendReport;
use super::progress::Progress;
use crate::advice::{full_path, open_advice, salvage_step, step_at};
use crate::server::data_dir::{self, DataDir};
use crate::server::unfinished_copy::UnfinishedCopy;

/// The progress line is rewritten after this many rows.
const ROWS_PER_UPDATE: u64 = 1_000;

pub(super) struct MendTask<'a> {
    pub data: &'a Path,
    /// A new directory for the mended node. `None`: it is mended in place.
    pub to: Option<&'a Path>,
    pub has_peers: bool,
    pub is_last_copy: bool,
}

/// Mends all directories, and prints their reports. One that fails does not hold up the others.
pub(super) fn run(tasks: &[MendTask<'_>], json: bool) -> Result<(), Failure> {
    if let Some(task) = tasks.iter().find(|task| data_dir::is_in_use(task.data)) {
        let stop = step_at(StepKind::Stop, "stop it", task.data);
        let what = format!("a server is running on {}", task.data.display());
        return Err(Failure::advising(what, Advice::first([stop, repetition(tasks)])));
    }
    let (mut reports, mut first_failure) = (Vec::new(), None);
    for task in tasks {
        let report = match task.to {
            Some(new) => task.copy_to(new, json),
            None => task.in_place(json),
        };
        match report {
            Ok(report) => reports.push(report),
            Err(failure) => first_failure = first_failure.or(Some(failure)),
        }
    }
    mend_output::print(&reports, first_failure.is_none(), json)?;
    match first_failure {
        Some(failure) if reports.is_empty() => Err(failure),
        Some(failure) => Err(failure.changes(Changes::Unknown)),
        None if reports.iter().any(MendReport::has_losses) => Err(Failure::already_reported(Exit::Partly)),
        None => Ok(()),
    }
}

/// The step of running the same command again. The tasks of one command have the same flags.
fn repetition(tasks: &[MendTask<'_>]) -> AdviceStep {
    let new = tasks.iter().find_map(|task| task.to).map(full_path);
    let last_copy = tasks.iter().any(|task| task.is_last_copy).then_some("--as-last-copy");
    let flags = Vec::from_iter(new.iter().flat_map(|new| ["--to", new]).chain(last_copy));
    salvage_step(&Vec::from_iter(tasks.iter().map(|task| task.data)), &flags)
}

impl MendTask<'_> {
    /// The step of writing the mended node to another disk.
    fn elsewhere(&self) -> AdviceStep {
        let flags = Vec::from_iter(
            ["--to", "NEW"]
                .into_iter()
                .chain(self.has_peers.then_some("--as-last-copy")),
        );
        salvage_step(&[self.data], &flags).followed_by(", with a new directory on a sound disk")
    }

    fn in_place(&self, json: bool) -> Result<MendReport, Failure> {
        let mut shown = Progress::begin("checking the files", json);
        if let Some((found, rows)) = examine(&self.data.join("store"), self.is_last_copy) {
            return Ok(MendReport::of_unchanged(self, &found, &rows));
        }
        let elsewhere = Advice::first([self.elsewhere()]);
        let _lock = DataDir::open(self.data).map_err(|failure| failure.with_steps(elsewhere))?;
        let report = self.mend(&mut shown);
        give_to_owner(self.data, self.data)?;
        report
    }

    fn copy_to(&self, new: &Path, json: bool) -> Result<MendReport, Failure> {
        let source = Some(full_path(self.data));
        let is_free = match UnfinishedCopy::at(new) {
            // The unfinished copy of another directory may be all that is left of that one.
            Some(unfinished) => unfinished.source.is_none() || unfinished.source == source,
            None => !new.join("identity").exists() && !new.join("store").exists(),
        };
        if !is_free {
            let what = format!("{} holds a node's data already", new.display());
            let refusal = || Failure::advising(what, Advice::first([self.elsewhere()])).exit(Exit::Usage);
            return self.finished_copy(new).ok_or_else(refusal);
        }
        let _lock = DataDir::open_as_target(new)?;
        let failed = |error| {
            let failure = Failure::io(format!("{} cannot be written", new.display()), &error);
            let next = self.after_failed_copy(new, failure.is_disk_full);
            failure.with_steps(next).changes(Changes::Unknown)
        };
        let is_last_copy = self.is_last_copy;
        UnfinishedCopy { source, is_last_copy }.begin(new).map_err(failed)?;
        let report = self.mend(&mut Progress::begin("checking the files", json))?;
        copy_identity(self.data, new).map_err(failed)?;
        give_to_owner(new, self.data)?;
        UnfinishedCopy::finish(new).map_err(failed)?;
        Ok(report)
    }

    /// The report of an earlier run that has finished this very copy, unless a node has started on it since.
    fn finished_copy(&self, new: &Path) -> Option<MendReport> {
        let report = MendReport::stored(new).filter(|report| report.source == full_path(self.data))?;
        let rows = OldStore::open(&new.join("store")).ok()?;
        (is_unstarted(&rows) && rows.damage().is_empty()).then_some(report)
    }

    fn after_failed_copy(&self, new: &Path, is_disk_full: bool) -> Advice {
        let remedy = if is_disk_full {
            step_at(StepKind::MakeRoom, format!("make room in {}", new.display()), new)
        } else {
            step_at(StepKind::CheckDisk, format!("check the disk of {}", new.display()), new)
        };
        Advice::first([remedy, repetition(std::slice::from_ref(self))]).otherwise([self.elsewhere()])
    }

    fn mend(&self, shown: &mut Progress) -> Result<MendReport, Failure> {
        let (source, target) = (self.data.join("store"), self.to.map(|new| new.join("store")));
        let (reconciled, mut report) = (RefCell::new(Reconciled::default()), MendReport::default());
        let mended = mend(MendOptions {
            source: &source,
            target: target.as_deref(),
            is_last_copy: self.is_last_copy,
            reconcile: &mut |storage, may_have_lost_rows| {
                let pause_ms = |registry: &Registry| (may_have_lost_rows && has_expiry(registry)).then(unix_ms);
                reconcile(storage, &pause_ms).map(|found| *reconciled.borrow_mut() = found)
            },
            report: &mut |mended, rows| {
                report = MendReport::new(self, mended, rows, &reconciled.borrow());
                report.to_file_text()
            },
            progress: &mut |progress| show(shown, progress),
        });
        let error = match mended {
            Ok(_) => return Ok(report.kept()),
            Err(error) => error,
        };
        let is_disk_full = matches!(error, OpenError::DiskFull { .. });
        let next = match (&error, self.to) {
            (OpenError::NotADirectory { .. }, _) => Advice::first([step_at(
                StepKind::MountDisk,
                "mount the disk that has the store",
                self.data,
            )]),
            (OpenError::NewerFormat { .. } | OpenError::Metadata { .. }, _) => open_advice(&error, self.data),
            (_, Some(new)) => self.after_failed_copy(new, is_disk_full),
            (_, None) => Advice::first([self.elsewhere()]),
        };
        Err(Failure::advising(error.to_string(), next).changes(Changes::Unknown))
    }
}

fn show(shown: &mut Progress, progress: MendProgress) {
    match progress {
        MendProgress::Rows { copied } if copied % ROWS_PER_UPDATE == 1 => {
            shown.show(&format!("saving rows: {}", grouped(copied)));
        }
        MendProgress::Rows { .. } => {}
        MendProgress::Reconciling => shown.show("comparing records with their bodies"),
        MendProgress::Segments {
            done_bytes,
            total_bytes,
        } => {
            let (done, total) = (grouped(done_bytes >> 20), grouped(total_bytes >> 20));
            shown.show(&format!("copying large objects: {done} of {total} MiB"));
        }
    }
}

/// Gives what root has created to the user who owns the node's identity, or the server could not start on it.
fn give_to_owner(directory: &Path, data: &Path) -> Result<(), Failure> {
    fn give(path: &Path, owner: &fs::Metadata) -> io::Result<()> {
        let found = fs::symlink_metadata(path)?;
        if found.is_dir() {
            fs::read_dir(path)?.try_for_each(|entry| give(&entry?.path(), owner))?;
        }
        if found.uid() == 0 {
            lchown(path, Some(owner.uid()), Some(owner.gid()))?;
        }
        Ok(())
    }
    let give_all = || {
        let owner = fs::metadata(data.join("identity"))?;
        if owner.uid() == 0 || !rustix::process::geteuid().is_root() {
            return Ok(());
        }
        let directory = directory.canonicalize()?;
        if fs::metadata(&directory)?.uid() == 0 {
            lchown(&directory, Some(owner.uid()), Some(owner.gid()))?;
        }
        let mut paths = Vec::from_iter(
            holdfast_store::rows_home(&directory.join("store"))
                .ok()
                .filter(|it| it.exists()),
        );
        for entry in fs::read_dir(&directory)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            paths.extend(
                (data_dir::is_known_name(&name) && !data_dir::belongs_to_volume(&name)).then(|| directory.join(name)),
            );
        }
        paths.iter().try_for_each(|path| give(path, &owner))
    };
    give_all().map_err(|error| {
        Failure::io(
            format!(
                "the files in {} cannot be given to the server's user",
                directory.display()
            ),
            &error,
        )
        .changes(Changes::Unknown)
    })
}

/// Copies a node's identity into `new`, with the operator's files from the top of the data directory.
fn copy_identity(data: &Path, new: &Path) -> io::Result<()> {
    let staged = new.join("identity.copy");
    fs::create_dir_all(&staged)?;
    fs::set_permissions(&staged, fs::metadata(data.join("identity"))?.permissions())?;
    for (from, to) in [(data, new), (&data.join("identity"), &staged)] {
        for entry in fs::read_dir(from)? {
            let (path, name) = entry.map(|entry| (entry.path(), entry.file_name()))?;
            if path.is_file() && name != "lock" && (from != data || data_dir::is_known_name(&name.to_string_lossy())) {
                if fs::read(&path).is_err() && has_readable_twin(&path) {
                    continue;
                }
                fs::copy(&path, to.join(&name))?;
                File::open(to.join(&name))?.sync_all()?;
            }
        }
    }
    File::open(&staged)?.sync_all()?;
    fs::rename(&staged, new.join("identity"))?;
    File::open(new)?.sync_all()
}

/// Whether an identity file's twin is readable. A start restores `NAME` from `NAME.copy`, and the other way round.
fn has_readable_twin(path: &Path) -> bool {
    let twin = match path.extension() {
        Some(extension) if extension == "copy" => path.with_extension(""),
        _ => path.with_added_extension("copy"),
    };
    fs::read(twin).is_ok()
}
