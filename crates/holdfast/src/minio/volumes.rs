//! Reads what the volumes of MinIO's command line hold, and refuses to found a cluster where other data lie.

use std::fs::read_dir;
use std::io;
use std::path::{Path, PathBuf};

use holdfast_node::identity::NodeIdentity;
use holdfast_node::runtime::{ClusterSpec, stored_host};
use holdfast_s3::model::names::check_bucket_name;
use holdfast_terminal::failure::Failure;

use crate::config::data_list::data_directories;
use crate::config::probe;
use crate::config::volume::{NESTED_DIRECTORY, holds_node, locate};
use crate::server::data_dir::{belongs_to_volume, is_in_use};
use crate::server::file_system::FileSystem;
use crate::server::provisioning::bucket_directories::holds_no_data;

pub const MINIO_DIRECTORY: &str = ".minio.sys";
/// The directory in [`MINIO_DIRECTORY`] with the settings of buckets.
pub const MINIO_BUCKETS: &str = "buckets";

/// What a volume held when it was read at the start.
#[derive(Default)]
pub struct VolumeContent {
    /// A node has its files directly in the volume, as with `--data`.
    pub is_direct: bool,
    pub is_nested: bool,
    /// Whether MinIO has run on the volume.
    pub has_minio: bool,
    /// The member on the volume. `None` also if its identity cannot be read, which the node reports later.
    pub member: Option<StoredMember>,
    /// The volume's subdirectories from which buckets of the same names are created.
    pub bucket_names: Vec<String>,
    /// The name of a plain file in the volume's root. MinIO serves only directories, so no client misses such a file.
    pub stray_file: Option<String>,
    /// Why the volume is unfit for a new cluster, such as foreign files, as the end of a sentence about the volume.
    pub foreign: Option<String>,
    /// What to do about a volume that is unfit for a new cluster. `None` selects the advice about unknown files.
    pub advice: Option<&'static str>,
    pub file_system: Option<FileSystem>,
}

pub struct StoredMember {
    pub name: String,
    pub host: Option<String>,
    pub root_id: String,
    /// The address of the member's node port when it joined.
    pub node_address: String,
}

impl VolumeContent {
    /// Inspects a volume without writing to it. May hang on a dead disk.
    fn read(volume: &Path) -> Self {
        let nested = volume.join(NESTED_DIRECTORY);
        let absolute = std::path::absolute(volume).unwrap_or_else(|_| volume.to_owned());
        let existing = absolute.ancestors().find(|path| path.exists());
        let mut content = Self {
            is_direct: holds_node(volume),
            is_nested: holds_node(&nested),
            has_minio: has_minio_run(&volume.join(MINIO_DIRECTORY)),
            member: stored_member(&locate(&nested)),
            file_system: existing.and_then(|path| FileSystem::of(path).ok()),
            ..Self::default()
        };
        if !content.is_direct
            && !content.has_minio
            && let Err(error) = content.list(volume)
            && error.kind() != io::ErrorKind::NotFound
        {
            content.foreign = Some(format!("cannot be read: {error}"));
            content.advice = Some("name a directory that this user may read, or one that does not exist yet");
        }
        content
    }

    fn list(&mut self, volume: &Path) -> io::Result<()> {
        for entry in read_dir(volume)? {
            let entry = entry?;
            let (name, kind) = (entry.file_name().to_string_lossy().into_owned(), entry.file_type()?);
            // A file `lock` does not make the volume unfit, because a failed start with `--data` leaves it behind.
            if belongs_to_volume(&name) || name == MINIO_DIRECTORY || (name == "lock" && kind.is_file()) {
                continue;
            }
            if kind.is_file() {
                self.stray_file = Some(name);
            } else if !kind.is_dir() || !holds_no_data(&entry.path()) {
                self.foreign = Some(format!("holds files that are not Holdfast's: {name}"));
            } else if check_bucket_name(&name).is_err() {
                self.foreign = Some(format!("holds a directory whose name no bucket can have: {name}"));
            } else {
                self.bucket_names.push(name);
            }
        }
        Ok(())
    }
}

/// Whether MinIO has run here. A lone `buckets` directory does not count: entry points seed policies there beforehand.
fn has_minio_run(system: &Path) -> bool {
    let names = read_dir(system)
        .into_iter()
        .flatten()
        .map(|entry| entry.map(|entry| entry.file_name()));
    let is_only_seeded = matches!(&Vec::from_iter(names)[..], [Ok(name)] if name == MINIO_BUCKETS);
    system.symlink_metadata().is_ok() && !is_only_seeded
}

fn stored_member(data: &Path) -> Option<StoredMember> {
    let identity = NodeIdentity::load(data).ok()??;
    let cluster = ClusterSpec::decode(&identity.layout).ok()?;
    let own = cluster.addresses.iter().find(|at| at.node == identity.node);
    Some(StoredMember {
        host: stored_host(data, &cluster.layout, identity.node),
        node_address: own.map(|at| at.peer.clone()).unwrap_or_default(),
        root_id: cluster.root.id.clone(),
        name: identity.name.clone(),
    })
}

/// The volumes in the order of the command line, of which there is at least one.
pub struct VolumeSet {
    pub paths: Vec<PathBuf>,
    pub contents: Vec<VolumeContent>,
}

impl VolumeSet {
    pub fn read(patterns: &[PathBuf]) -> Result<Self, Failure> {
        let paths = data_directories(Some(patterns))?;
        let silent = || VolumeContent {
            foreign: Some("does not answer".to_owned()),
            ..VolumeContent::default()
        };
        let answers = probe::each_within(&paths, probe::TIMEOUT, VolumeContent::read);
        let contents = answers
            .into_iter()
            .map(|answer| answer.unwrap_or_else(silent))
            .collect();
        Ok(Self { paths, contents })
    }

    pub fn has_node(&self) -> bool {
        self.contents
            .iter()
            .any(|content| content.is_direct || content.is_nested)
    }

    /// Whether nodes keep their files in `.holdfast` on each volume. False for a cluster founded with `--data`.
    pub fn is_nested(&self) -> bool {
        !self.contents.iter().any(|content| content.is_direct)
    }

    pub fn members(&self) -> impl Iterator<Item = &StoredMember> {
        self.contents.iter().filter_map(|content| content.member.as_ref())
    }

    /// Whether the cluster on these volumes was founded with this secret of the root key.
    pub fn has_root_secret(&self, secret: &str) -> bool {
        let answered = self
            .paths
            .iter()
            .zip(&self.contents)
            .filter(|(_, it)| it.member.is_some());
        let identities =
            answered.filter_map(|(path, _)| NodeIdentity::load(&locate(&path.join(NESTED_DIRECTORY))).ok()?);
        let mut clusters = identities.filter_map(|identity| ClusterSpec::decode(&identity.layout).ok());
        clusters.any(|cluster| cluster.root.secret == secret)
    }

    /// The host of the members on more than half of the volumes. Fewer may have come from another machine (rule K1).
    pub fn majority_host(&self) -> Option<&str> {
        let hosts = Vec::from_iter(self.members().filter_map(|member| member.host.as_deref()));
        let has_majority = |host: &&str| hosts.iter().filter(|other| *other == host).count() * 2 > self.contents.len();
        hosts.iter().copied().find(has_majority)
    }

    pub fn data_directories(&self) -> Vec<PathBuf> {
        if self.is_nested() {
            self.paths.iter().map(|path| path.join(NESTED_DIRECTORY)).collect()
        } else {
            self.paths.clone()
        }
    }

    /// Whether the volumes are evidently directories of one disk. If they lie on several, one that shares its disk has lost
    /// its mount (rule K1). So may all that lie on the root file system, which MinIO accepts only in a CI job, too.
    pub fn share_one_disk(&self, is_ci_job: bool) -> bool {
        let Some(first) = &self.contents[0].file_system else {
            return false;
        };
        let is_on_first = |content: &VolumeContent| {
            content
                .file_system
                .as_ref()
                .is_some_and(|its| its.device == first.device)
        };
        self.contents.iter().all(is_on_first) && (is_ci_job || first.mount_point != Path::new("/"))
    }

    /// Checks the volumes. Foreign files stop only a founding, because they must not keep a store with data down.
    pub fn check(&self, warnings: &mut Vec<String>) -> Result<(), Failure> {
        for (path, content) in self.paths.iter().zip(&self.contents) {
            let path = path.display();
            if content.is_direct && content.is_nested {
                return Err(Failure::usage(
                    format!("{path} holds two nodes of Holdfast, one of them in {NESTED_DIRECTORY}"),
                    format!("start the one that you mean with --data {path} or --data {path}/{NESTED_DIRECTORY}"),
                ));
            }
            if let Some(name) = &content.stray_file {
                warnings.push(format!(
                    "{path} holds files that are not Holdfast's: {name}. That is not served"
                ));
            }
            let Some(foreign) = &content.foreign else { continue };
            if !self.has_node() {
                return Err(Failure::usage(
                    format!("{path} {foreign}. No cluster is founded there"),
                    content.advice.unwrap_or(
                        "name an empty directory, or move that away. Holdfast serves no plain files: upload them with \
                         `holdfast cp -r`. `holdfast import DIR` copies a volume of MinIO",
                    ),
                ));
            }
            warnings.push(format!("{path} {foreign}. That is not served"));
        }
        Ok(())
    }
}

/// A data directory of the server in MinIO mode that this container runs, for commands such as `holdfast health`.
/// Their environment does not name the volume, but the command line of the first process does, even that of a shell.
pub fn directory_of_container() -> Option<PathBuf> {
    let mut words = String::from_utf8_lossy(&std::fs::read("/proc/1/cmdline").unwrap_or_default()).into_owned();
    words.push(' ');
    words.push_str(&std::env::var("MINIO_VOLUMES").unwrap_or_default());
    let words = words
        .split(['\0', ' ', '\n', ';', '"', '\''])
        .filter(|word| !word.is_empty());
    let volumes = words.flat_map(|word| data_directories(Some(&[PathBuf::from(word)])).unwrap_or_default());
    volumes
        .map(|volume| locate(&volume.join(NESTED_DIRECTORY)))
        .find(|data| is_in_use(data))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_directories_without_data_allow_a_founding() {
        let volume = std::env::temp_dir().join(format!("holdfast-volumes-{}", std::process::id()));
        for (entries, expected) in [
            ("", Ok("")),
            ("lost+found/file .root_user store/", Ok("store")),
            ("photos/.gitkeep photos/2026/", Ok("photos")),
            (".minio.sys/buckets/photos/policy.json photos/", Ok("photos")),
            (".minio.sys/buckets/ photos/cat/xl.meta", Err("not Holdfast's: photos")),
            ("README.md photos/", Ok("photos")),
            ("photos/cat.jpg", Err("not Holdfast's: photos")),
            ("disk1/.holdfast/lock", Err("not Holdfast's: disk1")),
            ("Photos/", Err("no bucket can have: Photos")),
            ("identity/node.key .holdfast/identity/node.key", Err("two nodes")),
            ("thesis.tex .holdfast/identity/node.key", Ok("")),
        ] {
            for entry in entries.split_whitespace() {
                let (directory, file) = entry.rsplit_once('/').unwrap_or(("", entry));
                std::fs::create_dir_all(volume.join(directory)).expect("makes");
                if !file.is_empty() {
                    std::fs::write(volume.join(entry), "").expect("writes");
                }
            }
            let volumes = VolumeSet::read(std::slice::from_ref(&volume)).expect("one directory");
            match (volumes.check(&mut Vec::new()), expected) {
                (Ok(()), Ok(buckets)) => assert_eq!(volumes.contents[0].bucket_names.join(" "), buckets),
                (Err(failure), Err(cause)) => assert!(failure.what.contains(cause), "{failure}"),
                (checked, _) => panic!("{entries}: {checked:?}"),
            }
            let _ = std::fs::remove_dir_all(&volume);
        }
    }

    /// The first disk gave the host, so a disk from another machine passed for this machine's own.
    #[test]
    fn only_most_of_the_volumes_name_the_host() {
        let content = |host: &str| VolumeContent {
            member: (host != "-").then(|| StoredMember {
                name: String::new(),
                host: Some(host.to_owned()),
                root_id: String::new(),
                node_address: String::new(),
            }),
            ..VolumeContent::default()
        };
        for (hosts, expected) in [("a", Some("a")), ("b a a", Some("a")), ("b -", None), ("b a a -", None)] {
            let (paths, contents) = (Vec::new(), hosts.split(' ').map(content).collect());
            assert_eq!(VolumeSet { paths, contents }.majority_host(), expected, "{hosts}");
        }
    }

    #[test]
    fn volumes_share_a_disk_only_if_no_mount_can_be_missing() {
        let share = |disks: [&str; 2], is_ci_job| {
            let content = |disk: &str| VolumeContent {
                file_system: Some(FileSystem {
                    device: disk.to_owned(),
                    is_system: true,
                    mount_point: disk.into(),
                }),
                ..VolumeContent::default()
            };
            let (paths, contents) = (Vec::new(), disks.map(content).into());
            VolumeSet { paths, contents }.share_one_disk(is_ci_job)
        };
        assert!(share(["/data", "/data"], false) && share(["/", "/"], true));
        assert!(!share(["/", "/"], false) && !share(["/data", "/"], true));
    }
}
