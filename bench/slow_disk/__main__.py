"""Mounts a slow disk, and serves it until the standard input ends.

Each line of input is a command, and gets a line of JSON as its answer. `delay SECONDS` sets the time of a read, which may be `inf`.
`reads` counts the reads of each file since the last such command, and `cpu` gives the CPU seconds of this process.
"""

import argparse
import json
import math
import os
import select
import sys
import time
from collections import Counter, deque

from slow_disk import READ_AHEAD_BYTES
from slow_disk.fuse import Channel, Opcode, Request, mount
from slow_disk.passthrough import Passthrough


class Server:
    """One thread serves all requests. A delayed read is only an entry in a queue, so their number has no limit."""

    def __init__(self, channel: Channel, files: Passthrough) -> None:
        self.channel, self.files = channel, files
        self.delay_s = 0.0
        # Reads with their times of arrival, oldest first.
        self.waiting: deque[tuple[float, Request]] = deque()
        self.reads: Counter[str] = Counter()

    def run(self) -> None:
        commands, unfinished = sys.stdin.fileno(), b""
        while True:
            ready, _, _ = select.select([self.channel.device, commands], [], [], self.answer_due_reads())
            if self.channel.device in ready and (request := self.channel.receive()):
                self.accept(request)
            if commands in ready:
                if not (text := os.read(commands, 4096)):
                    return
                *lines, unfinished = (unfinished + text).split(b"\n")
                for line in lines:
                    print(json.dumps(self.obey(line.decode())), flush=True)

    def accept(self, request: Request) -> None:
        if request.opcode == Opcode.READ:
            self.reads[self.files.path(request.inode)] += 1
            self.waiting.append((time.monotonic(), request))
        else:
            self.channel.answer(request, self.files.handle)

    def answer_due_reads(self) -> float | None:
        """Returns the seconds until the next read is due, or None if only a request or a command can change that."""
        while self.waiting:
            left_s = self.waiting[0][0] + self.delay_s - time.monotonic()
            if left_s > 0:
                return left_s if math.isfinite(left_s) else None
            self.channel.answer(self.waiting.popleft()[1], self.files.handle)
        return None

    def obey(self, command: str) -> object:
        match command.split():
            case ["delay", seconds]:
                self.delay_s = float(seconds)
                return "ok"
            case ["reads"]:
                reads, self.reads = self.reads, Counter()
                return reads
            case ["cpu"]:
                return time.process_time()
        return "the commands are `delay SECONDS`, `reads` and `cpu`"


def main() -> None:
    parser = argparse.ArgumentParser(prog="python3 -m slow_disk", description=__doc__)
    parser.add_argument("source", help="the directory that holds the files")
    parser.add_argument("mount_point")
    parser.add_argument("--read-ahead-bytes", type=int, default=READ_AHEAD_BYTES)
    options = parser.parse_args()
    # The kernel has applied the caller's umask to each mode.
    os.umask(0)
    with mount(options.mount_point, options.read_ahead_bytes) as channel:
        Server(channel, Passthrough(options.source)).run()


if __name__ == "__main__":
    main()
