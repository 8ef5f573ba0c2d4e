"""The disk space that one copy of an object takes, by the size of the object. docs/operate/sizing.md is based on it.

One node is loaded with objects of one size, and then rests. The figure is the allocated space of its tables, blobs and segments.
"""

import time
from collections.abc import Iterator
from pathlib import Path

from scale.figures import Figure
from scale.many_objects import IDLE_S, MIB
from scale.servers import Options, holdfast, scratch

# The name and bytes of each size, and its number of objects. The store keeps objects of up to 32 KiB with their metadata.
SIZES = [("16 B", 16, 200_000), ("4 KiB", 4096, 100_000), ("100 KiB", 100 << 10, 5_000), ("4 MiB", 4 * MIB, 250)]
QUICK_DIVISOR = 50


def disk_use(options: Options) -> Iterator[Figure]:
    for name, size, objects in SIZES:
        count = objects // QUICK_DIVISOR if options.quick else objects
        with scratch() as data, holdfast(options, data, nodes=1, log="warn") as node:
            node.run("load", keys=count, small_bytes=size, clients=32)
            # An idle node writes the rows that it has only in memory and in its journal.
            time.sleep(IDLE_S)
            each = allocated_bytes(data) / count
        yield Figure(f"bytes on disk beyond the body, for an object of {name}", each - size, f"{each / size:.3f} times the body", " B")


def allocated_bytes(data: Path) -> int:
    """Leaves out the journals and the ballast, which do not grow with the objects."""
    files = (path for kind in ("tables", "blobs", "segments") for path in data.glob(f"**/{kind}/*"))
    return sum(path.stat().st_blocks * 512 for path in files)
