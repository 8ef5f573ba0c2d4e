//! Finds the device, model and serial number of the drive beneath a directory.
//!
//! It reads udev's database first, as `lsblk` does, because sysfs cuts the model of a SATA drive short. Containers
//! have only sysfs. Neither needs privileges.
//!
//! **Weak:** ZFS and network file systems have no block device. Of a btrfs on several drives, only one is found.
//! Loop devices, virtual disks and NVMe namespaces count as drives, whatever lies beneath them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use holdfast_client::types::drive::Drive;

use crate::server::file_system::{FileSystem, mounted_device};

/// The longest name, model or serial of a drive, so that a report fits a datagram. ATA and NVMe models have 40 bytes.
const NAME_BYTES_MAX: usize = 48;

/// Identifies the drive beneath a path. May hang on a dead drive, because some drivers query the drive itself.
pub fn drive_of(path: &Path) -> Option<Drive> {
    let (number, source) = mounted_device(path)?;
    find_drive(Path::new("/"), &number, &source)
}

/// Names all drives beneath a directory, or else its file system. Directories with a common name fail together (rule R5).
pub fn devices_of(path: &Path) -> Vec<String> {
    let drives = mounted_device(path).and_then(|(number, source)| find_devices(Path::new("/"), &number, &source));
    let file_system = || FileSystem::of(&std::path::absolute(path).ok()?).ok();
    drives.unwrap_or_else(|| Vec::from_iter(file_system().map(|found| found.device)))
}

fn find_devices(root: &Path, number: &str, source: &str) -> Option<Vec<String>> {
    let drives = drives_beneath(&find_mounted(root, number, source)?);
    Some(drives.iter().map(|drive| device_path(drive)).collect())
}

/// Finds a mount's block device in sysfs by its `number`, `MAJOR:MINOR`, or else by its `source`, as btrfs needs.
fn find_mounted(root: &Path, number: &str, source: &str) -> Option<PathBuf> {
    let by_source = || children(&root.join("sys/dev/block")).find(|device| device_path(device) == source);
    let by_number = root.join("sys/dev/block").join(number).canonicalize().ok();
    by_number.or_else(by_source)
}

fn find_drive(root: &Path, number: &str, source: &str) -> Option<Drive> {
    let mounted = find_mounted(root, number, source)?;
    let drives = drives_beneath(&mounted);
    let drive = drives.first().filter(|_| drives.len() == 1).unwrap_or(&mounted);
    let udev = attribute(drive, "dev").and_then(|number| fs::read(root.join(format!("run/udev/data/b{number}"))).ok());
    let udev = String::from_utf8_lossy(udev.as_deref().unwrap_or_default());
    let property = |name: &str| {
        let mut properties = udev.lines().filter_map(|line| line.strip_prefix("E:")?.split_once('='));
        let (_, value) = properties.find(|(key, _)| *key == name)?;
        printable(value.replace("\\x20", " ").replace("\\x2f", "/").as_bytes())
    };
    let model = property("ID_MODEL_ENC").or_else(|| attribute(drive, "device/model"));
    // Prefers `ID_SCSI_SERIAL`, because a SAS drive's `ID_SERIAL_SHORT` is not the number on its label.
    let serial = (["ID_SCSI_SERIAL", "ID_SERIAL_SHORT"].into_iter().find_map(property))
        .or_else(|| attribute(drive, "device/serial"))
        .or_else(|| attribute(drive, "serial"))
        .or_else(|| unit_serial_number(drive));
    Some(Drive::new(printable(device_path(drive).as_bytes())?, model, serial))
}

/// Follows a partition to its parent, and a mapped or RAID device to the devices of which it is made.
fn drives_beneath(device: &Path) -> BTreeSet<PathBuf> {
    let parent = device.parent().filter(|_| device.join("partition").exists());
    let whole = parent.unwrap_or(device);
    let mut drives = BTreeSet::from_iter(children(&whole.join("slaves")).flat_map(|lower| drives_beneath(&lower)));
    if drives.is_empty() {
        drives.insert(whole.to_owned());
    }
    drives
}

/// The resolved targets of the symbolic links in a sysfs directory.
fn children(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.path().canonicalize().ok())
}

fn device_path(device: &Path) -> String {
    match attribute(device, "dm/name") {
        Some(name) => format!("/dev/mapper/{name}"),
        None => format!("/dev/{}", device.file_name().unwrap_or_default().display()),
    }
}

fn attribute(device: &Path, name: &str) -> Option<String> {
    printable(&fs::read(device.join(name)).ok()?)
}

/// Reads a serial number from SCSI's page 0x80, which SATA drives have too. Its 4-byte header ends with the length.
fn unit_serial_number(drive: &Path) -> Option<String> {
    let page = fs::read(drive.join("device/vpd_pg80")).ok()?;
    let ([_, _, high, low], rest) = page.split_first_chunk::<4>()?;
    printable(rest.get(..u16::from_be_bytes([*high, *low]).into())?)
}

/// Keeps only the printable words of a firmware text, which is padded with spaces or zeros and may hold any byte.
fn printable(bytes: &[u8]) -> Option<String> {
    let words = bytes.split(|byte| !byte.is_ascii_graphic());
    let mut text = Vec::from_iter(words.filter(|word| !word.is_empty())).join(&b' ');
    text.truncate(NAME_BYTES_MAX);
    String::from_utf8(text).ok().filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A block device: its number, its directory, its attributes, and the devices of which it is made.
    type MadeUpDevice<'a> = (&'a str, &'a str, &'a [(&'a str, &'a [u8])], &'a [&'a str]);

    const PARTITION: &[(&str, &[u8])] = &[("partition", b"1\n")];
    const SATA: &[(&str, &[u8])] = &[
        ("device/model", b"WDC WD40EFRX-68N\n"),
        ("device/vpd_pg80", b"\0\x80\0\x08    WD-1junk"),
    ];
    const NVME: &[(&str, &[u8])] = &[("device/model", b"Fast  SSD   \n"), ("device/serial", b"S4\x1b\0\0\n")];
    const DEVICES: &[MadeUpDevice] = &[
        ("8:0", "sda", SATA, &[]),
        ("8:1", "sda/sda1", PARTITION, &[]),
        ("8:2", "sda/sda2", PARTITION, &[]),
        ("8:16", "sdb", SATA, &[]),
        ("8:32", "sdc", &[("device/vpd_pg80", b"\0\x80\0\x08cut")], &[]),
        ("259:0", "nvme0n1", NVME, &[]),
        ("259:1", "nvme0n1/nvme0n1p1", PARTITION, &[]),
        ("254:0", "vda", &[("serial", b"volume-7")], &[]),
        ("253:0", "dm-0", &[("dm/name", b"lv\n")], &["sda/sda1", "sda/sda2"]),
        ("253:1", "dm-1", &[("dm/name", b"crypt\n")], &["dm-0"]),
        ("253:2", "dm-2", &[("dm/name", b"wide\n")], &["sdb", "vda"]),
    ];

    fn make_tree(root: &Path) {
        let with_parent = |path: PathBuf| fs::create_dir_all(path.parent().unwrap()).map(|()| path).unwrap();
        let link = |target: PathBuf, path| std::os::unix::fs::symlink(target, with_parent(path)).unwrap();
        let directory = |name: &str| root.join("sys/devices").join(name);
        for (number, name, attributes, slaves) in DEVICES {
            for (file, bytes) in attributes.iter().chain(&[("dev", number.as_bytes())]) {
                fs::write(with_parent(directory(name).join(file)), bytes).unwrap();
            }
            link(directory(name), root.join("sys/dev/block").join(number));
            for slave in slaves.iter().map(|slave| directory(slave)) {
                let entry = directory(name).join("slaves").join(slave.file_name().unwrap());
                link(slave, entry);
            }
        }
        let udev = "S:disk/by-id/x\nE:ID_MODEL_ENC=WDC\\x20WD40EFRX-68N32N0\\x20\nE:ID_SERIAL_SHORT=5000c5\nE:ID_SCSI_SERIAL=Z1\n";
        fs::write(with_parent(root.join("run/udev/data/b8:16")), udev).unwrap();
    }

    #[test]
    fn each_kind_of_device_leads_to_its_drive() {
        let root = std::env::temp_dir().join(format!("holdfast-sysfs-{}", std::process::id()));
        let _ = fs::remove_dir_all(&root);
        make_tree(&root);
        let sata = "/dev/sda, WDC WD40EFRX-68N, serial WD-1";
        for (number, source, expected) in [
            ("8:1", "/dev/root", sata),
            ("253:1", "", sata),
            ("0:30", "/dev/sda2", sata),
            ("0:31", "/dev/mapper/crypt", sata),
            ("8:16", "", "/dev/sdb, WDC WD40EFRX-68N32N0, serial Z1"),
            ("8:32", "", "/dev/sdc"),
            ("259:1", "", "/dev/nvme0n1, Fast SSD, serial S4"),
            ("254:0", "", "/dev/vda, serial volume-7"),
            ("253:2", "", "/dev/mapper/wide"),
            ("0:40", "tmpfs", ""),
        ] {
            let found = find_drive(&root, number, source).map(|drive| drive.to_string());
            assert_eq!(found.unwrap_or_default(), expected, "{number}");
        }
        for (number, expected) in [
            ("8:2", "/dev/sda"),
            ("253:1", "/dev/sda"),
            ("253:2", "/dev/sdb /dev/vda"),
        ] {
            assert_eq!(find_devices(&root, number, "").unwrap().join(" "), expected, "{number}");
        }
        fs::remove_dir_all(root).unwrap();
    }
}
