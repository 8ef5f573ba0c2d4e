"""What the machines of a run may be given besides the defaults: a file system of their own, no root, and a limit of memory.

**Invariant**: a condition that was asked for is checked on the running servers, by what the kernel says.
"""

import errno
import os
import re
from contextlib import ExitStack
from pathlib import Path

import memory_limit
from faults import loop_disks
from faults.hosts import Impossible, sh
from faults.loop_disks import LoopDisk, Mount

from gauntlet.oracle import Violation

# ramfs refuses O_DIRECT, and has no holes.
FILE_SYSTEMS = (*loop_disks.FILE_SYSTEMS, "ramfs")
NOBODY = 65534
IN_MEMORY, WITHOUT_HOLES = "lies in memory", "does not support holes"


def add_options(parser):
    parser.add_argument("--file-system", choices=FILE_SYSTEMS, help="give each machine a new file system of this type")
    parser.add_argument("--sector-bytes", type=int, default=512, help="the size of the sectors below that file system")
    parser.add_argument("--without-root", action="store_true", help="run the servers as the user nobody")
    parser.add_argument("--memory-mib", type=int, help="limit the memory of each machine")


def require(condition, problem):
    if not condition:
        raise Violation(problem)


def takes_direct_io(directory):
    probe = directory / "probe"
    try:
        os.close(os.open(probe, os.O_CREAT | os.O_WRONLY | os.O_DIRECT))
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        return False
    finally:
        probe.unlink(missing_ok=True)
    return True


class Conditions:
    def __init__(self, options, disk_bytes=loop_disks.DISK_BYTES):
        self.file_system, self.sector_bytes, self.disk_bytes = options.file_system, options.sector_bytes, disk_bytes
        self.is_without_root, self.memory_mib = options.without_root, options.memory_mib
        self.is_on_loop_devices = self.file_system in loop_disks.FILE_SYSTEMS
        self.has_holes = self.file_system != "ramfs"
        self.limits, self.cleanup = {}, ExitStack()
        if reason := (self.is_on_loop_devices and loop_disks.why_no_devices()) or (self.memory_mib and memory_limit.why_unavailable()):
            raise Impossible(reason)

    def equip(self, server):
        """Prepares a new machine. All its disks are directories of one file system."""
        server.root.mkdir()
        if self.file_system:
            server.hosts.mounted(server.root)
        if self.is_on_loop_devices:
            image = server.root.with_suffix(".img")
            server.device = LoopDisk(image, self.file_system, self.sector_bytes, self.disk_bytes).mount(server.root)
        elif self.file_system:
            sh("mount", "-t", self.file_system, server.host, server.root)
        if self.memory_mib:
            self.limits[server] = self.cleanup.enter_context(memory_limit.memory_limit(server.host, self.memory_mib))
            server.wrapper += self.limits[server].wrapper
        if self.is_without_root:
            server.wrapper += ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]

    def hand_over(self, *paths):
        """Gives the servers' user what the operator has made."""
        for path in paths if self.is_without_root else ():
            os.chown(path, NOBODY, NOBODY)

    def check(self, server):
        """Checks a running machine, and what it has said at its start."""
        pids, said = {server.launcher.pid, *server.children()}, server.logged()
        if self.file_system:
            mount = Mount.of(server.root)
            require(mount.file_system == self.file_system, f"{server.host} lies on {mount}")
            require(takes_direct_io(server.root) == self.is_on_loop_devices, f"{mount} treats O_DIRECT otherwise than this run assumes")
            for warning in (IN_MEMORY, WITHOUT_HOLES):
                require((warning in said) != self.is_on_loop_devices, f"on {mount}, the log of {server.host} is wrong about `{warning}`")
        if self.is_on_loop_devices:
            sector_bytes = int(mount.attribute("queue/logical_block_size"))
            require(sector_bytes == self.sector_bytes, f"{server.host} has sectors of {sector_bytes} bytes")
        for pid in pids if self.is_without_root else ():
            status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
            require(set(status["Uid"].split()) == {str(NOBODY)} and not int(status["CapEff"], 16), f"{server.host} is privileged: {status}")
        if self.memory_mib:
            require(pids <= self.limits[server].pids(), f"{server.host} runs outside its control group")
            assumed = set(map(int, re.findall(r"what clients may take.*\bmemory_mib=(\d+)", said)))
            require(assumed == {self.memory_mib}, f"{server.host} sizes its caches and limits for {assumed} MiB")

    def kills(self):
        """The launcher restarts a killed worker, so no other check would notice these."""
        counts = {server.host: limit.kills() for server, limit in self.limits.items()}
        return [f"{host}: the kernel has killed {count} processes for lack of memory" for host, count in counts.items() if count]
