"""The disks of one machine: ext4 on loop devices, which can be pulled, frozen, filled and swapped.

A pulled disk is a file system that was shut down without a flush of its journal. Reads, writes and syncs then fail with EIO, and
what was not synced is lost. A frozen one blocks every writer, and not even SIGKILL ends that process. Both work on kernels
without the device mapper.

Invariant: a fault only ever hits a loop device of this test. Each clean-up is a process that waits for the end of a pipe, so it
also runs if pytest is killed.
"""

import errno
import fcntl
import os
import struct
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path

from fixtures.cluster import until
from hosts import sh

DISK_BYTES = 2 << 30
LOOP_MAJOR = 7
# EXT4_IOC_SHUTDOWN and EXT4_GOING_FLAGS_NOLOGFLUSH of the kernel's ext4.h.
SHUTDOWN, WITHOUT_FLUSH = 0x8004587D, struct.pack("I", 2)
# On the root file system, because that is where a disk's path leads while the disk is not mounted.
MOUNT_POINTS_PARENT = Path("/var/tmp")


def why_unavailable():
    if os.geteuid() != 0:
        return "loop devices need root, and this is not root"
    if sh("losetup", "--find", check=False).returncode != 0:
        return "this machine has no free loop device"
    if MOUNT_POINTS_PARENT.stat().st_dev != Path("/").stat().st_dev:
        return f"{MOUNT_POINTS_PARENT} is not on the root file system"
    return None


@contextmanager
def undone_by_process(do, undo, directory):
    """Runs one shell command in a directory before the block, and another after it."""
    script = f"{do} && echo done && read -r _; {undo}"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(["sh", "-c", script], cwd=directory, start_new_session=True, **pipes) as shell:
        assert shell.stdout.readline() == b"done\n", f"`{do}` has failed in {directory}"
        yield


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


class LoopDisk:
    """A new, empty disk."""

    def __init__(self, image):
        self.image, self.path = image, None
        with image.open("xb") as file:
            file.truncate(DISK_BYTES)
        sh("mkfs.ext4", "-q", "-E", "lazy_itable_init=1,lazy_journal_init=1", "-m", "0", image)

    def mount(self, path):
        assert list(path.iterdir()) == [], f"something was written to {path} while no disk was mounted there"
        sh("mount", "-o", "loop,noinit_itable", self.image, path)
        self.path = path
        return self

    def unmount(self):
        """Waits until no process uses the disk. After a lazy unmount, the next mount would get the old, failed file system."""

        def is_unmounted():
            return sh("umount", self.path, check=False).returncode == 0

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
            device = os.fstat(descriptor).st_dev
            assert os.major(device) == LOOP_MAJOR, f"{self.path} is not on a loop device"
            backing_file = Path(f"/sys/dev/block/{LOOP_MAJOR}:{os.minor(device)}/loop/backing_file").read_text().strip()
            assert self.image.samefile(backing_file), f"{self.path} is another disk than {self.image}"
            yield descriptor
        finally:
            os.close(descriptor)

    def pull(self):
        with self.opened() as descriptor:
            fcntl.ioctl(descriptor, SHUTDOWN, WITHOUT_FLUSH)

    @contextmanager
    def frozen(self):
        with self.opened(), undone_by_process("fsfreeze --freeze .", "fsfreeze --unfreeze .", self.path):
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
