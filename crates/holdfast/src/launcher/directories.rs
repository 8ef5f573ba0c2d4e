//! Decides which directories get a worker (rule K1): [`inspect`] reads one, and [`judge`] compares
//! all of them.
//!
//! **Invariants:** an inspection writes nothing. A running worker is never refused, and a bad
//! directory takes no good one along. Only a new directory must have a disk of its own, so that a
//! node on the root file system can add disks.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_client::types::drive::Drive;
use holdfast_node::identity::{NodeIdentity, is_removed};
use holdfast_node::runtime::{ClusterSpec, stored_host};
use holdfast_status::host_disks::IdleCause;
use holdfast_terminal::failure::Failure;
use rustix::fs::{Access, access};
use serde::{Deserialize, Serialize};

use crate::advice::{identity_advice, one_step, steps_of};
use crate::config::BootstrapMode;
use crate::config::volume::holds_node;
use crate::launcher::fault::DiskFault;
use crate::launcher::forks::{DiskLineage, describe_fork};
use crate::launcher::origin::ExpectedOrigin;
use crate::launcher::refusal::{DiskRefusal, refused_start};
use crate::server::drive::{devices_of, drive_of};
use crate::server::file_system::FileSystem;
use crate::server::{data_dir, unfinished_copy};

/// What a data directory holds: nothing, an unfinished founding, a member, or something unusable.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum DiskContent {
    /// The directory does not exist. Its worker would create it.
    Missing,
    Empty,
    /// A founding or joining that is not complete.
    Founding,
    Member {
        cluster: String,
        node: u64,
        /// The name with which the member joined, and its present host.
        name: Option<String>,
        host: Option<String>,
        is_removed: bool,
        history: Box<DiskLineage>,
    },
    /// The directory cannot be read, or holds files that no worker may touch.
    Unusable(DiskRefusal),
}

/// A snapshot of a data directory and its disk. For a missing directory, it describes the nearest existing parent.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Inspection {
    pub content: DiskContent,
    /// The directory's file system. `None` only if the directory is unreadable.
    pub file_system: Option<FileSystem>,
    pub drive: Option<Drive>,
    /// The names of all drives beneath the directory.
    pub devices: Vec<String>,
    absolute_path: PathBuf,
    /// The directory's path with all symbolic links resolved.
    real_path: PathBuf,
    unwritable: Option<DiskRefusal>,
}

/// Inspects a data directory and its disk without writing. May hang on a dead disk.
pub fn inspect(path: &Path) -> Inspection {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    try_inspect(&absolute).unwrap_or_else(|error| Inspection {
        content: DiskContent::Unusable(DiskRefusal::of_io(&error)),
        file_system: None,
        drive: None,
        devices: Vec::new(),
        real_path: absolute.clone(),
        absolute_path: absolute,
        unwritable: None,
    })
}

fn try_inspect(path: &Path) -> std::io::Result<Inspection> {
    let mut existing = path;
    while !existing.try_exists()? {
        existing = existing.parent().ok_or(ErrorKind::NotFound)?;
    }
    let missing = path.strip_prefix(existing).unwrap_or(Path::new(""));
    let writable = access(existing, Access::WRITE_OK | Access::EXEC_OK);
    Ok(Inspection {
        content: if existing == path {
            read_content(path)?
        } else {
            DiskContent::Missing
        },
        file_system: Some(FileSystem::of(existing)?),
        drive: drive_of(existing),
        devices: devices_of(existing),
        absolute_path: path.to_owned(),
        real_path: existing.canonicalize()?.join(missing),
        unwritable: writable.err().map(|error| DiskRefusal::of_io(&error.into())),
    })
}

fn read_content(path: &Path) -> std::io::Result<DiskContent> {
    let refuse = |cause, error: String, advice| DiskContent::Unusable(DiskRefusal::new(cause, error, advice));
    if let Err(failure) = unfinished_copy::refuse(path) {
        let error = "it holds a copy that `holdfast salvage` has not finished";
        return Ok(refuse(IdleCause::Refused, error.to_owned(), steps_of(&failure)));
    }
    let (mut is_founding, mut has_store) = (false, false);
    for entry in std::fs::read_dir(path)? {
        let name = entry?.file_name();
        let name = name.to_string_lossy();
        // Foreign files are a reason to refuse a directory only until a node has used it (rule R7).
        if !data_dir::is_known_name(&name) && !holds_node(path) {
            let kind = if path.join(&*name).is_dir() {
                "a directory"
            } else {
                "a file"
            };
            let error = format!("it holds {kind} that is not Holdfast's: {name}");
            let advice = match &*name {
                ".minio.sys" => {
                    "MinIO uses this drive: name another directory, and copy its data with `holdfast import`"
                }
                _ => "move that away, or name a new directory on that disk",
            };
            return Ok(refuse(
                IdleCause::Refused,
                error,
                one_step(StepKind::CorrectSettings, advice),
            ));
        }
        is_founding |= name.starts_with("identity.");
        has_store |= name == "store";
    }
    Ok(match NodeIdentity::load(path) {
        Ok(Some(identity)) => {
            let joined = ClusterSpec::decode(&identity.layout).ok();
            let member = joined.as_ref().and_then(|joined| joined.layout.member(identity.node));
            DiskContent::Member {
                cluster: identity.cluster.to_string(),
                node: identity.node.0,
                name: member.map(|member| member.name.clone()),
                host: (joined.as_ref()).and_then(|joined| stored_host(path, &joined.layout, identity.node)),
                is_removed: is_removed(path),
                history: (joined.as_ref())
                    .map_or_else(Box::default, |joined| DiskLineage::read(path, &joined.layout).into()),
            }
        }
        Ok(None) if has_store => refuse(
            IdleCause::Refused,
            "it holds a store, but no identity".to_owned(),
            one_step(
                StepKind::RestoreIdentity,
                "restore its directory `identity` from a backup",
            )
            .otherwise([keep_and_swap()]),
        ),
        Ok(None) if is_founding => DiskContent::Founding,
        Ok(None) => DiskContent::Empty,
        Err(error) => refuse(IdleCause::Failed, error.to_string(), identity_advice(&error)),
    })
}

fn keep_and_swap() -> AdviceStep {
    AdviceStep::new(StepKind::MountEmptyDisk, "keep this disk, and mount an empty one there")
}

/// What is known of one directory of `--data`.
#[derive(Debug, Clone, Copy)]
pub struct Directory<'a> {
    pub path: &'a Path,
    /// The directory's inspection, or `None` if that has not returned.
    pub inspection: Option<&'a Inspection>,
    pub is_running: bool,
}

impl<'a> Directory<'a> {
    /// The cluster and the id of a member that has not been removed.
    fn member(&self) -> Option<(&'a str, u64)> {
        match &self.inspection?.content {
            DiskContent::Member {
                cluster,
                node,
                is_removed: false,
                ..
            } => Some((cluster, *node)),
            _ => None,
        }
    }

    fn name(&self) -> Option<&'a str> {
        match &self.inspection?.content {
            DiskContent::Member { name, .. } => name.as_deref(),
            _ => None,
        }
    }

    pub fn host(&self) -> Option<&'a str> {
        match &self.inspection?.content {
            DiskContent::Member { host, .. } => host.as_deref(),
            _ => None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DiskVerdict {
    /// The directory holds a member, whose worker may start.
    Member,
    /// The directory's worker may start, and must first found or join a cluster.
    New,
    Idle(DiskRefusal),
}

fn idle(cause: IdleCause, error: impl Into<String>, advice: Advice) -> DiskVerdict {
    DiskVerdict::Idle(DiskRefusal::new(cause, error, advice))
}

/// Decides for each directory whether it gets a worker. The verdicts have the order of `directories`.
pub fn judge(directories: &[Directory], origin: &ExpectedOrigin, allow_shared_disk: bool) -> Vec<DiskVerdict> {
    let cluster = own_cluster(directories);
    let doubt = cluster.and_then(|cluster| doubt_about(cluster, directories, origin));
    let mut verdicts: Vec<Option<DiskVerdict>> = (0..directories.len())
        .map(|index| match (judge_content(directories, index, cluster), &doubt) {
            (Some(DiskVerdict::Member), Some((error, advice))) => Some(idle(IdleCause::Refused, error, advice.clone())),
            (verdict, _) => verdict,
        })
        .collect();
    // Judges empty directories last, because a directory with content has the older claim to a shared disk.
    for (index, directory) in directories.iter().enumerate() {
        let (None, Some(own)) = (&verdicts[index], directory.inspection) else {
            continue;
        };
        let has_worker = |other: usize| matches!(verdicts[other], Some(DiskVerdict::Member | DiskVerdict::New));
        let others = (0..directories.len()).filter(|other| *other != index);
        let others: Vec<_> = others
            .filter_map(|other| Some((directories[other].inspection?, has_worker(other))))
            .collect();
        verdicts[index] = Some(judge_empty(own, &others, allow_shared_disk));
    }
    verdicts.into_iter().flatten().collect()
}

/// This machine's cluster: that of the running workers, or else that of the most directories. `None` for a tie.
fn own_cluster<'a>(directories: &[Directory<'a>]) -> Option<&'a str> {
    let mut claims: BTreeMap<&str, (bool, usize)> = BTreeMap::new();
    for directory in directories {
        if let Some((cluster, _)) = directory.member() {
            let (is_running, count) = claims.entry(cluster).or_default();
            *is_running |= directory.is_running;
            *count += 1;
        }
    }
    let strongest = claims.values().max()?;
    let mut leaders = claims.iter().filter(|(_, claim)| *claim == strongest);
    let (cluster, _) = leaders.next()?;
    leaders.next().is_none().then_some(*cluster)
}

/// The error and advice if the disks of `cluster` seem to come from another machine, unless they run or are the
/// majority. A foreign disk may be the only member found, on a new machine or before the other disks are mounted.
fn doubt_about(cluster: &str, directories: &[Directory], origin: &ExpectedOrigin) -> Option<(String, Advice)> {
    let is_member = |directory: &&Directory| directory.member().is_some_and(|(its, _)| its == cluster);
    let members = Vec::from_iter(directories.iter().filter(is_member));
    if members.len() * 2 > directories.len() || members.iter().any(|member| member.is_running) {
        return None;
    }
    let mut names = members.iter().filter_map(|member| member.name());
    // Skips the host check if a member has this machine's name: a pod keeps its name and volumes on a new host.
    if names.any(|name| origin.is_own_name(name)) {
        return origin.doubt(cluster, &[]);
    }
    let hosts = Vec::from_iter(members.iter().filter_map(|member| member.host()));
    origin.doubt(cluster, &hosts)
}

/// Judges a directory by its content. `None` if it is missing or empty and has no worker: then its disk decides.
fn judge_content(directories: &[Directory], index: usize, own_cluster: Option<&str>) -> Option<DiskVerdict> {
    let directory = directories[index];
    if directory.is_running {
        return Some(directory.member().map_or(DiskVerdict::New, |_| DiskVerdict::Member));
    }
    let Some(inspection) = directory.inspection else {
        return Some(idle(IdleCause::Hung, "it does not answer", DiskFault::check_disk()));
    };
    Some(match &inspection.content {
        DiskContent::Missing | DiskContent::Empty => return None,
        DiskContent::Unusable(refusal) => DiskVerdict::Idle(refusal.clone()),
        DiskContent::Founding => inspection.if_writable(DiskVerdict::New),
        DiskContent::Member { is_removed: true, .. } => idle(
            IdleCause::Removed,
            "it holds a member that was removed from its cluster",
            DiskFault::keep_disk(),
        ),
        DiskContent::Member { cluster, .. } if own_cluster != Some(cluster) => idle(
            IdleCause::Refused,
            format!("it belongs to cluster {cluster}, and other directories belong to another cluster"),
            one_step(StepKind::UnmountDisk, "unmount the disks that came from elsewhere"),
        ),
        DiskContent::Member { .. } => {
            let mut others = directories.iter().enumerate().filter(|(other, _)| *other != index);
            match others.find(|(_, other)| other.member() == directory.member()) {
                // Two directories with the same member both stay idle, because we cannot tell which is the old copy.
                Some((_, twin)) => idle(
                    IdleCause::Refused,
                    format!("it holds the same member as {}", twin.path.display()),
                    one_step(
                        StepKind::UnmountDisk,
                        "unmount the copy, or the second mount of the same disk",
                    ),
                ),
                None => {
                    judge_history(directories, directory).unwrap_or_else(|| inspection.if_writable(DiskVerdict::Member))
                }
            }
        }
    })
}

/// Refuses all members of a cluster that has forked, except those of a history that runs already (rule T6).
fn judge_history<'a>(directories: &[Directory<'a>], own: Directory<'a>) -> Option<DiskVerdict> {
    let (cluster, _) = own.member()?;
    let history_of = |directory: &Directory<'a>| match &directory.inspection?.content {
        DiskContent::Member { history, .. } if directory.member()?.0 == cluster => Some((directory.path, &**history)),
        _ => None,
    };
    let fork = describe_fork(&Vec::from_iter(directories.iter().filter_map(history_of)))?;
    let (_, own) = history_of(&own)?;
    let running = Vec::from_iter(
        directories
            .iter()
            .filter(|other| other.is_running)
            .filter_map(history_of),
    );
    (running.is_empty() || running.iter().any(|(_, other)| own.rivals(other)))
        .then(|| DiskVerdict::Idle(DiskRefusal::of_fork(fork)))
}

/// Judges an empty or missing directory by its disk. `others` says of each other directory whether it gets a worker.
fn judge_empty(own: &Inspection, others: &[(&Inspection, bool)], allow_shared_disk: bool) -> DiskVerdict {
    let mut workers = others
        .iter()
        .filter(|(_, has_worker)| *has_worker)
        .map(|(other, _)| *other);
    let overlaps = |other: &Path| own.real_path.starts_with(other) || other.starts_with(&own.real_path);
    if let Some(other) = workers.clone().find(|other| overlaps(&other.real_path)) {
        let error = format!("a link makes it overlap with {}", other.absolute_path.display());
        return idle(
            IdleCause::Refused,
            error,
            one_step(StepKind::CorrectSettings, "correct --data, or the link"),
        );
    }
    let Some(disk) = own.file_system.as_ref().filter(|_| !allow_shared_disk) else {
        return own.if_writable(DiskVerdict::New);
    };
    let is_on_disk = |other: &&Inspection| other.file_system.as_ref().is_some_and(|its| its.device == disk.device);
    let is_below_mount = |(other, _): &(&Inspection, bool)| other.absolute_path.starts_with(&disk.mount_point);
    let place = if disk.is_system {
        "the root file system".to_owned()
    } else if let Some(other) = workers.find(is_on_disk) {
        format!("the same file system as {}", other.absolute_path.display())
    } else if others.iter().any(is_below_mount) {
        // An unmounted disk in a container that is given all of /mnt looks like this: it shows the host's root.
        let parent = disk.mount_point.display();
        format!("the file system of {parent}, which is also the parent of other directories")
    } else {
        return own.if_writable(DiskVerdict::New);
    };
    let error = match own.content {
        DiskContent::Missing => format!("it does not exist, and would lie on {place}"),
        _ => format!("it is empty, and lies on {place}"),
    };
    let share = "add --allow-shared-disk if a new directory is meant to share a disk";
    DiskVerdict::Idle(DiskRefusal::not_mounted(error, share))
}

impl Inspection {
    fn if_writable(&self, verdict: DiskVerdict) -> DiskVerdict {
        self.unwritable.clone().map_or(verdict, DiskVerdict::Idle)
    }
}

/// Fails the start if no directory is a usable member and one is refused. Without this check, a cluster would be
/// founded without a disk that the operator meant, or in addition to the cluster on a dead disk.
pub fn check_start(directories: &[Directory], verdicts: &[DiskVerdict], mode: &BootstrapMode) -> Result<(), Failure> {
    if verdicts.contains(&DiskVerdict::Member) {
        return Ok(());
    }
    let refused = directories
        .iter()
        .zip(verdicts)
        .filter_map(|(directory, verdict)| match verdict {
            DiskVerdict::Idle(refusal) => Some((directory.path, refusal)),
            DiskVerdict::Member | DiskVerdict::New => None,
        });
    refused_start(&Vec::from_iter(refused), mode).map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOT: u8 = 0;

    fn on(device: u8, content: DiskContent) -> Option<Inspection> {
        Some(Inspection {
            content,
            file_system: Some(FileSystem {
                device: device.to_string(),
                is_system: device == ROOT,
                mount_point: format!("/disk{device}").into(),
            }),
            drive: None,
            devices: Vec::new(),
            absolute_path: PathBuf::new(),
            real_path: PathBuf::new(),
            unwritable: None,
        })
    }

    fn changed(mut found: Option<Inspection>, change: fn(&mut Inspection)) -> Option<Inspection> {
        found.iter_mut().for_each(change);
        found
    }

    fn member(cluster: &str, node: u64) -> DiskContent {
        DiskContent::Member {
            cluster: cluster.to_owned(),
            node,
            name: Some(if cluster == "foreign" { "pod-10-d1" } else { "pod-1-d1" }.to_owned()),
            host: Some(
                if matches!(cluster, "foreign" | "moved") {
                    "there"
                } else {
                    "here"
                }
                .to_owned(),
            ),
            is_removed: node == 0,
            history: Box::default(),
        }
    }

    /// Judges `/mnt/d0`, `/mnt/d1` and so on. Each verdict must contain its `expected` text. Returns
    /// whether a launcher would start.
    #[track_caller]
    fn judged(found: &[Option<Inspection>], running: &[usize], allow_shared_disk: bool, expected: &[&str]) -> bool {
        let mut found = found.to_vec();
        let paths: Vec<PathBuf> = (0..found.len()).map(|index| format!("/mnt/d{index}").into()).collect();
        for (own, path) in found.iter_mut().zip(&paths) {
            let Some(own) = own else { continue };
            own.absolute_path.clone_from(path);
            if own.real_path == Path::new("") {
                own.real_path.clone_from(path);
            }
        }
        let directory = |index: usize| Directory {
            path: &paths[index],
            inspection: found[index].as_ref(),
            is_running: running.contains(&index),
        };
        let directories: Vec<_> = (0..found.len()).map(directory).collect();
        let origin = ExpectedOrigin {
            name: "pod-1".to_owned(),
            host: "here".to_owned(),
            cluster: None,
        };
        let verdicts = judge(&directories, &origin, allow_shared_disk);
        assert_eq!(verdicts.len(), expected.len());
        for (verdict, expected) in verdicts.iter().zip(expected) {
            assert!(format!("{verdict:?}").contains(expected), "{verdict:?}: not {expected}");
        }
        check_start(&directories, &verdicts, &BootstrapMode::Alone).is_ok()
    }

    #[test]
    fn a_first_start_needs_a_disk_for_each_directory() {
        let own_disks = [
            on(1, DiskContent::Empty),
            on(2, DiskContent::Missing),
            on(3, DiskContent::Founding),
        ];
        assert!(judged(&own_disks, &[], false, &["New"; 3]));
        let shared = [
            on(ROOT, DiskContent::Missing),
            on(1, DiskContent::Empty),
            on(1, DiskContent::Empty),
        ];
        assert!(!judged(&shared, &[], false, &["root file", "New", "as /mnt/d1"]));
        assert!(judged(&shared, &[], true, &["New"; 3]));
        assert!(!judged(&[on(1, DiskContent::Empty), None], &[], true, &["New", "Hung"]));
    }

    #[test]
    fn the_file_system_of_the_mount_points_is_no_disk() {
        let unmounted = changed(on(2, DiskContent::Empty), |found| {
            found.file_system.as_mut().expect("known").mount_point = "/mnt".into();
        });
        let found = [on(1, member("a", 1)), unmounted];
        assert!(judged(&found, &[], false, &["Member", "file system of /mnt,"]));
    }

    #[test]
    fn a_member_starts_wherever_it_lies_and_whatever_the_others_are() {
        let found = [
            on(1, DiskContent::Empty),
            on(1, member("a", 4)),
            on(ROOT, member("a", 1)),
            None,
            on(
                3,
                DiskContent::Unusable(DiskRefusal::of_io(&ErrorKind::PermissionDenied.into())),
            ),
            changed(on(4, member("a", 2)), |found| {
                found.unwritable = Some(DiskRefusal::of_io(&ErrorKind::ReadOnlyFilesystem.into()));
            }),
            on(5, member("a", 0)),
        ];
        let expected = [
            "NotMounted",
            "Member",
            "Member",
            "Hung",
            "chown",
            "read-only",
            "Removed",
        ];
        assert!(judged(&found, &[], false, &expected));
    }

    #[test]
    fn the_running_cluster_wins_then_the_larger_one_and_a_tie_starts_nothing() {
        let found = [on(1, member("a", 1)), on(2, member("b", 1)), on(3, member("b", 2))];
        assert!(judged(&found, &[], true, &["cluster a", "Member", "Member"]));
        assert!(judged(&found, &[0], true, &["Member", "cluster b", "cluster b"]));
        assert!(!judged(&found[..2], &[], true, &["cluster a", "cluster b"]));
    }

    #[test]
    fn members_of_another_host_start_only_if_they_are_most_directories_or_their_cluster_runs() {
        let [first, second] = [1, 2].map(|node| on(node, member("foreign", node.into())));
        let found = [first, on(3, DiskContent::Empty), second, None];
        assert!(!judged(&found[..2], &[], false, &["on host there", "New"]));
        assert!(judged(&found[..3], &[], false, &["Member", "New", "Member"]));
        assert!(judged(&found, &[0], false, &["Member", "New", "Member", "Hung"]));
    }

    #[test]
    fn a_pod_that_has_moved_to_another_host_can_add_disks() {
        let found = [on(1, member("moved", 1)), on(3, DiskContent::Empty)];
        assert!(judged(&found, &[], false, &["Member", "New"]));
    }

    #[test]
    fn one_member_or_directory_never_gets_two_workers() {
        let found = [on(1, member("a", 1)), on(2, member("a", 1)), on(3, member("a", 2))];
        assert!(judged(&found, &[], true, &["as /mnt/d1", "as /mnt/d0", "Member"]));
        assert!(judged(&found, &[1], true, &["as /mnt/d1", "Member", "Member"]));
        let link = changed(on(1, DiskContent::Empty), |found| found.real_path = "/mnt/d0".into());
        assert!(!judged(
            &[on(1, DiskContent::Empty), link],
            &[],
            true,
            &["New", "a link"]
        ));
    }

    #[test]
    fn an_inspection_tells_contents_apart_and_writes_nothing() {
        let path = std::env::temp_dir().join(format!("holdfast-inspect-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&path);
        assert_eq!(inspect(&path).content, DiskContent::Missing);
        assert!(!path.exists());
        let with = |name: &str| {
            std::fs::create_dir_all(path.join(name)).expect("makes");
            inspect(&path).content
        };
        for name in ["lost+found", ".snapshot", ".zfs", "@eaDir", "@Recently-Snapshot"] {
            assert_eq!(with(name), DiskContent::Empty, "{name}");
        }
        assert_eq!(with("identity.joining"), DiskContent::Founding);
        for (name, error) in [("store", "no identity"), ("identity", "missing"), ("photos", "photos")] {
            assert!(matches!(with(name), DiskContent::Unusable(why) if why.error.contains(error)));
        }
        std::fs::remove_dir_all(&path).expect("cleans up");
        assert!(matches!(
            inspect(Path::new("/dev/null")).content,
            DiskContent::Unusable(_)
        ));
    }
}
