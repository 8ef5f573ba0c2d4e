//! Mends the store of a stopped node, in place or into a new directory (rule R4).

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;

use holdfast_core::node::{Reconciled, reconcile};
use holdfast_store::salvage::{MendOptions, MendProgress, mend};
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::wording::grouped;

use super::mend_report::MendReport;
use super::progress::Progress;
use crate::server::data_dir::{self, DataDir};

/// The progress line is rewritten after this many rows.
const ROWS_PER_UPDATE: u64 = 1_000;

pub(super) fn run(data: &Path, to: Option<&Path>, is_last_copy: bool, json: bool) -> Result<(), Failure> {
    if data_dir::is_in_use(data) {
        let what = format!("a server is running on {}", data.display());
        return Err(Failure::new(what, "stop it, and run this command again"));
    }
    let elsewhere = format!(
        "run `holdfast salvage {} --to NEW`, with a new directory on a sound disk",
        data.display()
    );
    let _lock = match to {
        Some(new) => open_new(new)?,
        None => DataDir::open(data).map_err(|failure| failure.with_advice(&elsewhere))?,
    };
    let (mut shown, mut reconciled) = (Progress::begin("checking the files", json), Reconciled::default());
    let (source, target) = (data.join("store"), to.map(|new| new.join("store")));
    let mended = mend(MendOptions {
        source: &source,
        target: target.as_deref(),
        is_forced: is_last_copy,
        reconcile: &mut |storage| reconcile(storage).map(|found| reconciled = found),
        progress: &mut |progress| show(&mut shown, progress),
    });
    drop(shown);
    if to.is_none() {
        give_to_owner(data, data)?;
    }
    let mended = mended.map_err(|error| {
        let advice = match error {
            holdfast_store::OpenError::NotADirectory { .. } => "mount the disk that has the store".to_owned(),
            holdfast_store::OpenError::NewerFormat { .. } | holdfast_store::OpenError::Metadata { .. } => {
                error.advice()
            }
            _ if to.is_some() => "empty the new directory, make room there or choose another, and try again".to_owned(),
            _ => elsewhere,
        };
        Failure::new(error.to_string(), advice).changes(Changes::Unknown)
    })?;
    if let Some(new) = to {
        // Copies the node's keys and certificate last, so that no server can start on an unfinished copy.
        let copied = copy_identity(data, new);
        copied.map_err(|error| Failure::io(format!("the identity cannot be copied to {}", new.display()), &error))?;
        give_to_owner(new, data)?;
    }
    MendReport::new(to.unwrap_or(data), &mended, &reconciled, is_last_copy).print(json)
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

fn open_new(new: &Path) -> Result<DataDir, Failure> {
    if new.join("identity").exists() || new.join("store").exists() {
        let what = format!("{} holds a node's data already", new.display());
        return Err(Failure::usage(what, "give --to an empty or new directory"));
    }
    DataDir::open(new)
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
