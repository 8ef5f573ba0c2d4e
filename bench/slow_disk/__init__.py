"""Slow disks for benchmarks and tests, as FUSE views of a directory.

On a `SlowDisk` each uncached read takes a set time. Any number of reads may be under way at once, as on a network volume, and the
page cache works as usual. Writes and metadata are not delayed. A `HardDisk` serves reads, writes and syncs with one arm (`arm.py`),
and never caches the segments that hold bodies.

**Weak**: syncs store nothing, so neither can show durability. Files cannot have holes. FUSE makes a write wait for a running sync
of its file, which a local file system does not.
"""

import json
import math
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from slow_disk.arm import Costs, Usage

# The default of Linux for a disk.
READ_AHEAD_BYTES = 128 * 1024


def why_unavailable() -> str | None:
    if not shutil.which("fusermount3"):
        return "fusermount3 is missing: apt-get install fuse3"
    try:
        os.close(os.open("/dev/fuse", os.O_RDWR))
    except OSError as error:
        return f"FUSE is not available: {error}"
    return None


class MountedDisk:
    """Controls a mounted disk. Its server is another process, which keeps serving while this one waits for a file."""

    def __init__(self, server: subprocess.Popen[str], source: Path, path: Path) -> None:
        self.server, self.source, self.path = server, source, path

    def cpu_s(self) -> float:
        """The CPU time that the server has used."""
        return float(self.ask("cpu"))

    def drop_page_cache(self) -> None:
        """Evicts the contents of all files. As a side effect, the kernel caches their names and attributes."""
        for directory, _, names in os.walk(self.source):
            view = self.path / Path(directory).relative_to(self.source)
            for name in names:
                with suppress(FileNotFoundError), open(view / name, "rb", buffering=0) as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def ask(self, command: str) -> Any:
        assert self.server.stdin and self.server.stdout
        print(command, file=self.server.stdin, flush=True)
        if not (answer := self.server.stdout.readline()):
            raise OSError(f"the slow disk at {self.path} has ended")
        return json.loads(answer)


class SlowDisk(MountedDisk):
    def set_delay(self, seconds: float) -> None:
        """Also applies to the reads that are waiting."""
        self.ask(f"delay {seconds}")

    @contextmanager
    def hanging(self) -> Iterator[None]:
        """No read is answered before the block ends. From then on the disk has no delay."""
        self.set_delay(math.inf)
        try:
            yield
        finally:
            self.set_delay(0)

    def take_reads(self) -> dict[str, int]:
        """The number of reads of each file that have begun since the last call."""
        return dict(self.ask("reads"))


class HardDisk(MountedDisk):
    def set_costs(self, costs: Costs) -> None:
        """Applies to the requests that arrive from now on."""
        self.ask(f"costs {costs.seek_s} {costs.sync_s} {costs.bytes_per_s}")

    def spin_down(self, spin_up_s: float) -> None:
        """The next read, direct write or sync waits for so long, and all others queue behind it."""
        self.ask(f"spin-down {spin_up_s}")

    def take_usage(self) -> dict[str, Usage]:
        """For each file, what the requests cost that have arrived since the last call."""
        return {file: Usage(**used) for file, used in self.ask("usage").items()}

    def is_idle(self) -> bool:
        return not self.ask("queue")


@contextmanager
def mounted(source: Path, path: Path, read_ahead_bytes: int = READ_AHEAD_BYTES) -> Iterator[SlowDisk]:
    """Shows `source` at `path`, at first without a delay. Nothing else may change `source` meanwhile."""
    with served(source, path, f"--read-ahead-bytes={read_ahead_bytes}") as server:
        yield SlowDisk(server, source, path)


@contextmanager
def mounted_hard_disk(source: Path, path: Path) -> Iterator[HardDisk]:
    """Like `mounted`. The disk counts from the start, but takes no time until it is given costs."""
    with served(source, path, "--hard") as server:
        yield HardDisk(server, source, path)


@contextmanager
def served(source: Path, path: Path, flag: str) -> Iterator[subprocess.Popen[str]]:
    for directory in (source, path):
        directory.mkdir(parents=True, exist_ok=True)
    command = [sys.executable, "-B", "-m", __name__, str(source.resolve()), str(path.resolve()), flag]
    # In a session of its own the server survives Ctrl-C, so the programs on the disk can be stopped in order.
    with subprocess.Popen(
        command, cwd=Path(__file__).parents[1], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True
    ) as server:
        # The answer shows that the disk is mounted.
        MountedDisk(server, source, path).cpu_s()
        yield server
