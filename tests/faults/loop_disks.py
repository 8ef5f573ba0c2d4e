"""The disks of one machine: file systems on loop devices, which can be filled and swapped. ext4 can also be pulled and frozen.

A pulled disk is a file system that was shut down without a flush of its journal. Reads, writes and syncs then fail with EIO, and
what was not synced is lost. A frozen one blocks every writer, and not even SIGKILL ends that process. Both work on kernels
without the device mapper.

Invariant: a fault only ever hits a loop device of this test. Each clean-up also runs if pytest is killed.
"""

import errno
import fcntl
import os
import re
import shutil
import struct
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from fixtures.cluster import until
from undo import undone_by_process

DISK_BYTES = 2 << 30
# For each file system, the command that makes it for sectors of up to 4 KiB, and its options for `mount`.
FILE_SYSTEMS = {
    "ext4": ("mkfs.ext4 -q -b 4096 -E lazy_itable_init=1,lazy_journal_init=1 -m 0", "noinit_itable"),
    "xfs": ("mkfs.xfs -q -s size=4096", "defaults"),
    "btrfs": ("mkfs.btrfs -q", "defaults"),
}
# EXT4_IOC_SHUTDOWN and EXT4_GOING_FLAGS_NOLOGFLUSH of the kernel's ext4.h.
SHUTDOWN, WITHOUT_FLUSH = 0x8004587D, struct.pack("I", 2)
# On the root file system, because that is where a disk's path leads while the disk is not mounted.
MOUNT_POINTS_PARENT = Path("/var/tmp")


def sh(*words, check=True):
    return subprocess.run(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, check=check)


def why_no_devices():
    if os.geteuid() != 0:
        return "loop devices need root, and this is not root"
    if sh("losetup", "--find", check=False).returncode != 0:
        return "this machine has no free loop device"
    return None


def why_unavailable():
    if MOUNT_POINTS_PARENT.stat().st_dev != Path("/").stat().st_dev:
        return f"{MOUNT_POINTS_PARENT} is not on the root file system"
    return why_no_devices()


@contextmanager
def mount_points(count):
    """Empty directories. Whatever is mounted on them is unmounted after the block, which also frees its loop device."""
    parent = Path(tempfile.mkdtemp(prefix="holdfast-disks-", dir=MOUNT_POINTS_PARENT))
    paths = [parent / f"d{number}" for number in range(1, count + 1)]
    for path in paths:
        path.mkdir()
    undo = f'for path in d*; do umount --lazy --quiet "$path"; done; rm -rf --one-file-system "{parent}"'
    with undone_by_process("true", undo, parent):
        yield paths


class Mount(NamedTuple):
    """What the kernel says is mounted. The device of `stat` would not do, because that of a btrfs is no block device."""

    file_system: str
    source: str

    @classmethod
    def of(cls, path):
        """Follows the mount's id from an open directory to its line (proc_pid_fdinfo(5), proc_pid_mountinfo(5))."""
        descriptor = os.open(path, os.O_PATH)
        try:
            (mount_id,) = re.findall(r"^mnt_id:\s*(\d+)$", Path(f"/proc/self/fdinfo/{descriptor}").read_text(), re.MULTILINE)
        finally:
            os.close(descriptor)
        return cls(*re.search(rf"^{mount_id} .* - (\S+) (\S+)", Path("/proc/self/mountinfo").read_text(), re.MULTILINE).groups())

    def attribute(self, name):
        return Path("/sys/block", Path(self.source).name, name).read_text().strip()


class LoopDisk:
    """A new, empty disk."""

    def __init__(self, image, file_system="ext4", sector_bytes=512, size_bytes=DISK_BYTES):
        self.image, self.sector_bytes, self.path = image, sector_bytes, None
        make, self.options = FILE_SYSTEMS[file_system]
        with image.open("xb") as file:
            file.truncate(size_bytes)
        sh(*make.split(), image)

    def mount(self, path):
        assert list(path.iterdir()) == [], f"something was written to {path} while no disk was mounted there"
        # As `mount -o loop` does, this takes the device that the image has already, so that no two file systems share an image.
        device = sh("losetup", "--find", "--show", "--nooverlap", f"--sector-size={self.sector_bytes}", self.image).stdout.strip()
        try:
            sh("mount", "-o", self.options, device, path)
        finally:
            # The kernel frees the device once it is not mounted.
            sh("losetup", "--detach", device)
        self.path = path
        return self

    def unmount(self):
        """Waits until no process uses the disk. After a lazy unmount, the next mount would get the old, failed file system."""

        def is_unmounted():
            return subprocess.run(["umount", self.path], capture_output=True).returncode == 0

        until(is_unmounted)
        self.path = None

    def detach(self):
        """Frees the path although a process still uses the disk."""
        sh("umount", "--lazy", self.path)
        self.path = None

    @contextmanager
    def opened(self):
        descriptor = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            mount = Mount.of(f"/proc/self/fd/{descriptor}")
            assert mount.source.startswith("/dev/loop"), f"{self.path} is not on a loop device"
            backing_file = mount.attribute("loop/backing_file")
            assert self.image.samefile(backing_file), f"{self.path} is another disk than {self.image}"
            yield descriptor
        finally:
            os.close(descriptor)

    def pull(self):
        with self.opened() as descriptor:
            fcntl.ioctl(descriptor, SHUTDOWN, WITHOUT_FLUSH)

    def fail_to_read_only(self):
        """Reports an error to ext4, which then refuses all writes, also to files that are open."""
        with self.opened():
            device = Path(Mount.of(self.path).source).name
        sh("mount", "-o", "remount,errors=remount-ro", self.path)
        Path("/sys/fs/ext4", device, "trigger_fs_error").write_text("a test")

    @contextmanager
    def frozen(self):
        with self.opened(), undone_by_process("fsfreeze --freeze .", "fsfreeze --unfreeze .", self.path):
            yield

    @contextmanager
    def nearly_full(self, free_bytes):
        with self.opened(), tempfile.TemporaryFile(dir=self.path) as ballast:
            os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(self.path).free - free_bytes)
            yield

    @contextmanager
    def full(self):
        """Takes every free block. The file has no name, so the directory holds only what the server has written."""
        with self.opened(), tempfile.TemporaryFile(dir=self.path) as ballast:
            step = DISK_BYTES
            while step >= 4096:
                try:
                    os.posix_fallocate(ballast.fileno(), os.fstat(ballast.fileno()).st_size, step)
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                    step //= 2
            yield
