//! Checks the directory of `--metadata` before a store uses it (rule K7). It writes nothing, and survives a device
//! that hangs.

use std::io;
use std::path::{Path, PathBuf};

use holdfast_client::types::advice::{Advice, StepKind};
use holdfast_node::identity::NodeIdentity;
use holdfast_store::{MetadataOptions, MetadataPlace, MetadataRepair, rows_home};
use holdfast_terminal::failure::Failure;
use rustix::fs::{Access, access};

use crate::advice::step_at;
use crate::config::{LostDiskAction, ServerConfig, probe};
use crate::server::data_dir::belongs_to_volume;
use crate::server::file_system::FileSystem;

pub fn directory(config: &ServerConfig) -> Option<&PathBuf> {
    match config.metadata.as_ref()? {
        MetadataPlace::Device(directory) => Some(directory),
        MetadataPlace::WithData => None,
    }
}

pub fn options(config: &ServerConfig, identity: &NodeIdentity) -> MetadataOptions {
    MetadataOptions {
        place: config.metadata.clone(),
        member: identity.node.to_string(),
        neighbour_count: config.worker.as_ref().map_or(0, |worker| worker.count as u64 - 1),
        repair: config.disk_lost.map(|action| match action {
            LostDiskAction::Fill => MetadataRepair::Refill,
            LostDiskAction::GiveUp => MetadataRepair::KeepRows,
        }),
    }
}

fn within_timeout<T: Send + 'static>(path: &Path, read: fn(&Path) -> io::Result<T>) -> io::Result<T> {
    let answer = probe::answers_within(&[path.to_owned()], probe::TIMEOUT, read).next();
    answer.ok_or(io::ErrorKind::TimedOut)?.1
}

fn inspect(directory: &Path) -> io::Result<(FileSystem, Vec<PathBuf>)> {
    let entries = std::fs::read_dir(directory)?.flatten();
    let entries = entries.filter(|entry| !belongs_to_volume(&entry.file_name().to_string_lossy()));
    access(directory, Access::WRITE_OK | Access::EXEC_OK)?;
    Ok((FileSystem::of(directory)?, entries.map(|entry| entry.path()).collect()))
}

/// The directory on a metadata device to which a data directory's store links, if any.
fn linked_home(data: &Path) -> io::Result<Option<PathBuf>> {
    let store = data.join("store");
    rows_home(&store).map(|home| (home != store).then_some(home))
}

/// Refuses a metadata device that is probably not mounted, or that is one of the data disks.
pub fn check(config: &ServerConfig) -> Result<(), Failure> {
    let Some(directory) = directory(config) else {
        return Ok(());
    };
    let refuse = |why: &str, advice| {
        let what = format!("the metadata directory {} {why}", directory.display());
        Failure::advising(what, Advice::first([step_at(StepKind::MountDisk, advice, directory)]))
    };
    let (device, entries) = within_timeout(directory, inspect).map_err(|error| {
        let advice = "check and mount its device; on a new one, create the directory for the user that runs Holdfast";
        refuse(&format!("cannot be used: {error}"), advice)
    })?;
    if config.allow_shared_disk {
        return Ok(());
    }
    let advice = "mount its device; or, if it is meant to share a disk, start once with --allow-shared-disk";
    if device.is_system && entries.is_empty() {
        return Err(refuse("is empty, and lies on the root file system", advice));
    }
    // Compares with the data disks only at first use, so that a worker's start does not depend on the other disks.
    if matches!(within_timeout(directory, holds_rows), Ok(true)) {
        return Ok(());
    }
    for (index, disk) in probe::answers_within(&config.directories, probe::TIMEOUT, disk_of) {
        // Refuses metadata on a data disk, because losing that disk would lose all the others too.
        if disk.is_some_and(|disk| disk.device == device.device) {
            let data = config.directories[index].display();
            return Err(refuse(&format!("lies on the disk of {data}"), advice));
        }
    }
    Ok(())
}

fn holds_rows(directory: &Path) -> io::Result<bool> {
    Ok(std::fs::read_dir(directory)?
        .flatten()
        .any(|entry| entry.path().join("rows").exists()))
}

/// The file system of a data directory, or of its nearest parent if it does not exist yet.
fn disk_of(data: &Path) -> Option<FileSystem> {
    let path = std::path::absolute(data).ok()?;
    FileSystem::of(path.ancestors().find(|path| path.exists())?).ok()
}

/// For `--check`: the disks whose metadata are not found, and the directories on the device that no disk names.
pub fn warnings(config: &ServerConfig) -> Vec<String> {
    let found = directory(config).and_then(|directory| within_timeout(directory, inspect).ok());
    let (mut unused, mut warnings) = (found.map(|(_, entries)| entries).unwrap_or_default(), Vec::new());
    let homes = probe::each_within(&config.directories, probe::TIMEOUT, linked_home);
    for (data, home) in config.directories.iter().zip(homes) {
        let Some(Ok(Some(home))) = home else { continue };
        let is_on_device = unused
            .extract_if(.., |entry| entry.file_name() == home.file_name())
            .count()
            > 0;
        let problem = match config.metadata {
            None => "need --metadata",
            Some(_) if is_on_device || matches!(within_timeout(&home, Path::try_exists), Ok(true)) => continue,
            Some(_) => "are missing",
        };
        warnings.push(format!(
            "{} would not start: its metadata in {} {problem}",
            data.display(),
            home.display()
        ));
    }
    let advice = if warnings.is_empty() {
        "remove it only once `holdfast cluster status` is green and no object is missing"
    } else {
        "keep it, because it may hold the metadata that are not found"
    };
    warnings.extend(
        unused
            .iter()
            .map(|path| format!("no mounted disk of this server uses {}: {advice}", path.display())),
    );
    warnings
}
