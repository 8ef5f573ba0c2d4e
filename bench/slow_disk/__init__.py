"""A slow disk for benchmarks and tests: a FUSE view of a directory in which each uncached read takes a set time.

Any number of reads may be under way at once, as on a network volume, and the page cache works as usual. Writes and metadata
are not delayed. **Weak**: syncs do nothing, so it cannot show durability.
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


class SlowDisk:
    """Controls a mounted disk. Its server is another process, which keeps serving while this one waits for a file."""

    def __init__(self, server: subprocess.Popen[str], source: Path, path: Path) -> None:
        self.server, self.source, self.path = server, source, path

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


@contextmanager
def mounted(source: Path, path: Path, read_ahead_bytes: int = READ_AHEAD_BYTES) -> Iterator[SlowDisk]:
    """Shows `source` at `path`, at first without a delay. Nothing else may change `source` meanwhile."""
    for directory in (source, path):
        directory.mkdir(parents=True, exist_ok=True)
    command = [sys.executable, "-B", "-m", __name__, str(source.resolve()), str(path.resolve()), f"--read-ahead-bytes={read_ahead_bytes}"]
    # In a session of its own the server survives Ctrl-C, so the programs on the disk can be stopped in order.
    with subprocess.Popen(
        command, cwd=Path(__file__).parents[1], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True
    ) as server:
        disk = SlowDisk(server, source, path)
        # The answer shows that the disk is mounted.
        disk.set_delay(0)
        yield disk
