"""Mounts a slow disk, and serves it until the standard input ends. It needs `/dev/fuse` and `fusermount3`. Keep no data on it.

Each line of input is a command, and gets a line of JSON as its answer. `delay SECONDS` sets the time of a read, which may be `inf`.
`reads` counts the reads of each file since the last such command, and `cpu` gives the CPU seconds of this process.

A hard disk takes no time until it gets `costs [SEEK_S SYNC_S BYTES_PER_S]`. `usage` gives the seeks, syncs, bytes and busy time of
each file since the last such command, and `queue` the number of waiting requests.
"""

import argparse
import os

from slow_disk import READ_AHEAD_BYTES
from slow_disk.fuse import mount
from slow_disk.passthrough import Passthrough
from slow_disk.server import HardDiskServer, Server


def main() -> None:
    parser = argparse.ArgumentParser(prog="python3 -m slow_disk", description=__doc__)
    parser.add_argument("source", help="the directory that holds the files")
    parser.add_argument("mount_point")
    parser.add_argument("--read-ahead-bytes", type=int, default=READ_AHEAD_BYTES)
    parser.add_argument("--hard", action="store_true", help="model a hard disk: one arm, seeks, syncs and a queue")
    options = parser.parse_args()
    # The kernel has applied the caller's umask to each mode.
    os.umask(0)
    with mount(options.mount_point, options.read_ahead_bytes) as channel:
        (HardDiskServer if options.hard else Server)(channel, Passthrough(options.source)).run()


if __name__ == "__main__":
    main()
