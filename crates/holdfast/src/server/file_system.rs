//! Finds out on which file system a directory lies, and whether that is the system's own (rule K1).
//!
//! The device of `stat` is not enough: each btrfs subvolume has its own. So the device comes from
//! `/proc/self/mountinfo`, which shows one for all subvolumes and bind mounts of a file system. That
//! also sees through systemd's sandbox, which consists of bind mounts. Datasets of one ZFS pool count
//! as one file system.
//!
//! In a container, `/` is an overlay, and a disk that is not mounted appears as a bind mount of the
//! host's root file system. Docker and Kubernetes mount `/etc/hosts` from the host as well, so that
//! file's file system also counts as the system's.
//!
//! **Weak:** partitions and logical volumes on one drive are different file systems; `drive` finds what they share. The
//! host's root file system is not recognised if the container runtime keeps its files elsewhere,
//! and each directory is mounted by itself; a second directory on it is still refused as shared.

use std::fs::{File, read_to_string};
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use rustix::fs::{major, minor, stat};
use serde::{Deserialize, Serialize};

/// Paths whose file systems hold the system, or the host of a container.
const SYSTEM_PATHS: [&str; 3] = ["/", "/etc/hosts", "/etc/hostname"];

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct FileSystem {
    /// The file system's device as `MAJOR:MINOR`, or the name of its ZFS pool.
    pub device: String,
    pub is_system: bool,
    /// The highest parent of the path that still lies on this file system, or the path itself.
    pub mount_point: PathBuf,
}

impl FileSystem {
    /// Identifies the file system on which `path` lies. The path must be absolute.
    pub fn of(path: &Path) -> io::Result<Self> {
        let mounts = mounts();
        let device = device_of(path, &mounts)?;
        let is_same = |other: &&Path| device_of(other, &mounts).is_ok_and(|other| other == device);
        Ok(Self {
            is_system: SYSTEM_PATHS.map(Path::new).iter().any(is_same),
            mount_point: path.ancestors().take_while(is_same).last().unwrap_or(path).to_owned(),
            device,
        })
    }
}

/// The table of mounts. Reading it touches no mounted file system.
pub fn mounts() -> String {
    // Mount points need not be UTF-8.
    String::from_utf8_lossy(&std::fs::read("/proc/self/mountinfo").unwrap_or_default()).into_owned()
}

/// `MAJOR:MINOR` and the source of the mount on which a path lies.
pub fn mounted_device(path: &Path) -> Option<(String, String)> {
    let mounts = mounts();
    let (mount, source) = mount_line(&mounts, &mount_id(path)?)?;
    Some((
        mount.split(' ').nth(2)?.to_owned(),
        source.split(' ').nth(1)?.to_owned(),
    ))
}

/// The type of the file system on which a path lies, such as `ext4`.
pub fn type_of(path: &Path) -> Option<String> {
    let mounts = mounts();
    let (_, source) = mount_line(&mounts, &mount_id(path)?)?;
    source.split(' ').next().map(str::to_owned)
}

fn device_of(path: &Path, mounts: &str) -> io::Result<String> {
    match mount_id(path).and_then(|id| device_of_mount(mounts, &id)) {
        Some(device) => Ok(device),
        None => {
            let device = stat(path)?.st_dev;
            Ok(format!("{}:{}", major(device), minor(device)))
        }
    }
}

/// Asks the kernel for the id of a path's mount. That is exact even where links or stacked mounts mislead a search.
fn mount_id(path: &Path) -> Option<String> {
    let file = File::open(path).ok()?;
    let info = read_to_string(format!("/proc/self/fdinfo/{}", file.as_raw_fd())).ok()?;
    let id = info.lines().find_map(|line| line.strip_prefix("mnt_id:"))?;
    Some(id.trim().to_owned())
}

/// Splits a mount's line, `ID PARENT MAJOR:MINOR ROOT POINT OPTIONS… - TYPE SOURCE OPTIONS` (`proc_pid_mountinfo(5)`).
fn mount_line<'a>(mounts: &'a str, id: &str) -> Option<(&'a str, &'a str)> {
    let line = mounts.lines().find(|line| line.split(' ').next() == Some(id))?;
    line.split_once(" - ")
}

fn device_of_mount(mounts: &str, id: &str) -> Option<String> {
    let (mount, source) = mount_line(mounts, id)?;
    match source.strip_prefix("zfs ") {
        Some(dataset) => Some(format!("ZFS pool {}", dataset.split(['/', ' ']).next()?)),
        None => mount.split(' ').nth(2).map(str::to_owned),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subvolumes_bind_mounts_and_datasets_share_their_device() {
        let mounts = "1 0 0:30 /@ / rw shared:1 - btrfs /dev/sda2 rw,subvol=/@\n\
                      12 1 0:30 /@data /mnt/d1 rw - btrfs /dev/sda2 rw,subvol=/@data\n\
                      13 1 8:16 / /mnt/my\\040-\\040disk rw - xfs /dev/sdb rw\n\
                      14 1 0:41 / /tank rw - zfs tank rw\n\
                      15 14 0:42 / /tank/a rw - zfs tank/a rw\n";
        let devices = ["1", "12", "13", "14", "15", "2"].map(|id| device_of_mount(mounts, id).unwrap_or_default());
        assert_eq!(devices, ["0:30", "0:30", "8:16", "ZFS pool tank", "ZFS pool tank", ""]);
    }

    #[test]
    fn the_root_is_the_systems_and_another_mount_is_not() {
        assert!(FileSystem::of(Path::new("/")).expect("exists").is_system);
        let other = FileSystem::of(Path::new("/proc/self/fd")).expect("exists");
        assert_eq!((other.is_system, other.mount_point.to_str()), (false, Some("/proc")));
    }
}
