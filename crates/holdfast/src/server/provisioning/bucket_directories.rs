//! Makes a bucket of each empty directory next to a nested data directory, and removes the directory when its bucket is
//! deleted.
//!
//! **Invariants:** only `rmdir` is used, which cannot remove a file. A directory that has stood for a bucket is
//! recorded until it is gone, and creates no bucket meanwhile. So a deleted bucket does not return by its directory,
//! even if that could not be removed or its disk was away. Of several disks only the first creates buckets, because the
//! worker of another one might see its directory only after the bucket was deleted again.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fs::{DirEntry, read_dir};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_node::cluster::CreateBucket;
use holdfast_node::runtime::RunningNode;
use holdfast_objects::error::BackendResult;
use holdfast_s3::model::names::check_bucket_name;
use holdfast_terminal::input::secret_file::write_secret;
use tokio::sync::oneshot;
use tracing::{info, warn};

use crate::config::volume::volume_around;
use crate::config::{BucketDirectories, ServerConfig};
use crate::server::provisioning::directory_watch::DirectoryWatch;

/// The file that lists the directories which mirror buckets. Older releases refuse unknown names outside `identity/`.
const RECORD_FILE: &str = "identity/bucket-directories";
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Bounds the recursion into a directory that holds only directories.
const DEPTH_MAX: usize = 16;

pub struct DirectoryBuckets {
    node: RunningNode,
    volume: PathBuf,
    mode: BucketDirectories,
    creates_buckets: bool,
    record_file: PathBuf,
    /// The volume's subdirectories that mirror a bucket, or once did.
    adopted: BTreeSet<String>,
    saved: BTreeSet<String>,
}

impl DirectoryBuckets {
    /// Loads the list of a volume's bucket directories. `None` unless the settings make directories mirror buckets.
    pub fn open(config: &ServerConfig, node: &RunningNode) -> Option<Self> {
        let mode = config.provisioning.bucket_directories?;
        let record_file = config.data.join(RECORD_FILE);
        let (record, mode) = match std::fs::read_to_string(&record_file) {
            Ok(record) => (record, mode),
            Err(error) if error.kind() == io::ErrorKind::NotFound => (String::new(), mode),
            // If the list is unreadable, keeps all directories, as any may be left over from a deleted bucket.
            Err(_) => (String::new(), BucketDirectories::Kept),
        };
        let adopted: BTreeSet<String> = record.lines().map(str::to_owned).collect();
        Some(Self {
            node: node.clone(),
            volume: volume_around(&config.data)?.to_owned(),
            mode,
            creates_buckets: config.worker.as_ref().is_none_or(|position| position.index == 0),
            record_file,
            saved: adopted.clone(),
            adopted,
        })
    }

    /// Keeps directories and buckets in step forever. Drops `first_pass` once it has tried the present directories.
    pub async fn follow(mut self, first_pass: oneshot::Sender<()>) -> Infallible {
        let (entries, mut registry) = (DirectoryWatch::new(&self.volume), self.node.registry_changes());
        let mut first_pass = Some(first_pass);
        loop {
            let outcome = self.reconcile().await;
            let saved = self.save();
            drop(first_pass.take());
            if let Err(why) = outcome.and(saved) {
                warn!("the directories of the volume cannot be matched with its buckets, trying again: {why}");
                tokio::time::sleep(RETRY_INTERVAL).await;
                continue;
            }
            tokio::select! {
                () = entries.changed() => {}
                Ok(()) = registry.changed() => {}
            }
        }
    }

    async fn reconcile(&mut self) -> Result<(), String> {
        let names = bucket_names(&self.volume).map_err(|error| error.to_string())?;
        self.adopted.retain(|name| names.contains(name));
        for name in names {
            let is_adopted = self.follow_directory(&name).await;
            if is_adopted.map_err(|error| error.to_string())? {
                self.adopted.insert(name);
            } else {
                self.adopted.remove(&name);
            }
        }
        Ok(())
    }

    /// Creates a new directory's bucket, or removes a deleted bucket's directory. Returns whether to keep tracking it.
    async fn follow_directory(&self, name: &str) -> BackendResult<bool> {
        let (client, path) = (self.node.client(), self.volume.join(name));
        if client.registry().bucket(name).is_some() {
            return Ok(true);
        }
        if self.adopted.contains(name) {
            // Confirms the bucket's deletion with the cluster, because this node's copy of the registry may lag behind.
            let is_left_over = self.mode == BucketDirectories::Removed && client.read_bucket(name).await?.is_none();
            return Ok(!is_left_over || std::fs::remove_dir(&path).is_err());
        }
        if !self.creates_buckets || !holds_no_data(&path) {
            return Ok(false);
        }
        if self.mode == BucketDirectories::Kept {
            client.create_bucket_once(name).await?;
        } else {
            let new = CreateBucket {
                owner: self.node.cluster().root.id.clone(),
                ..CreateBucket::default()
            };
            client.create_bucket(name, new).await?;
            info!(bucket = name, "an empty directory has become a bucket");
        }
        Ok(true)
    }

    fn save(&mut self) -> Result<(), String> {
        if self.adopted != self.saved {
            let lines = Vec::from_iter(self.adopted.iter().map(String::as_str));
            write_secret(&self.record_file, &lines.join("\n")).map_err(|failure| failure.what)?;
            self.saved.clone_from(&self.adopted);
        }
        Ok(())
    }
}

/// The subdirectories whose names a bucket may have. Links are not followed.
fn bucket_names(volume: &Path) -> io::Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for entry in read_dir(volume)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if check_bucket_name(&name).is_ok() && entry.file_type()?.is_dir() {
            names.insert(name);
        }
    }
    Ok(names)
}

/// Whether a directory holds nothing but placeholders such as `.gitkeep`, and directories of which the same is true. A
/// hidden directory counts as data, because stores keep their own files in one.
pub fn holds_no_data(directory: &Path) -> bool {
    is_blank(directory, DEPTH_MAX)
}

fn is_blank(directory: &Path, depth_left: usize) -> bool {
    let is_placeholder = |entry: DirEntry| {
        let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => !is_hidden && is_blank(&entry.path(), depth_left - 1),
            Ok(kind) => is_hidden && kind.is_file(),
            Err(_) => false,
        }
    };
    depth_left > 0 && read_dir(directory).is_ok_and(|mut entries| entries.all(|entry| entry.is_ok_and(is_placeholder)))
}
