"""Decides when each FUSE request is answered: after a fixed delay, or when the arm of a hard disk has done it."""

import json
import math
import os
import select
import struct
import sys
import time
from collections import Counter, deque
from dataclasses import asdict

from slow_disk.arm import FREE, Arm, Costs
from slow_disk.fuse import FOPEN_DIRECT_IO, FOPEN_KEEP_CACHE, OPEN_OUT, WRITE_BYTES_MAX, Channel, Opcode, Request
from slow_disk.passthrough import Passthrough

# Offset, size and the flags of the open file, in `fuse_read_in` and `fuse_write_in`.
ACCESS_IN = struct.Struct("=8xQI12xI")
# The kernel splits a call after a number of pages, of which the first may be partial.
SPLIT_BYTES_MIN = WRITE_BYTES_MAX - 4095
# A call that ends with a whole part looks like one that goes on. After this time, its thread has begun another.
NEXT_PART_WITHIN_S = 0.025
# A full disk holds far more bodies than memory does, so these files bypass the page cache.
UNCACHED_SUFFIX = ".seg"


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
            ready, _, _ = select.select([self.channel.device, commands], [], [], self.answer_due())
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

    def answer_due(self) -> float | None:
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


class HardDiskServer(Server):
    """Passes reads, direct writes and syncs through the queue of an arm."""

    def __init__(self, channel: Channel, files: Passthrough) -> None:
        super().__init__(channel, files)
        self.arm: Arm[Request] = Arm(FREE)
        # FUSE splits a long call, and sends each part after the answer to the one before. A real disk gets them together.
        # This has a deadline for the thread, opcode, inode and offset of each part that may follow.
        self.next_parts: dict[tuple[int, int, int, int], float] = {}

    def accept(self, request: Request) -> None:
        match request.opcode:
            case Opcode.READ | Opcode.WRITE:
                self.accept_access(request)
            case Opcode.FSYNC | Opcode.FSYNCDIR:
                self.arm.sync(time.monotonic(), request, self.files.path(request.inode))
            case Opcode.OPEN:
                flags = FOPEN_DIRECT_IO if self.files.path(request.inode).endswith(UNCACHED_SUFFIX) else FOPEN_KEEP_CACHE
                self.channel.answer(request, lambda _: OPEN_OUT.pack(flags))
            case _:
                self.channel.answer(request, self.files.handle)

    def accept_access(self, request: Request) -> None:
        file, (offset, size, flags) = self.files.path(request.inode), ACCESS_IN.unpack_from(request.body)
        if request.opcode == Opcode.READ:
            self.arm.usage[file].read_bytes += size
        else:
            self.arm.usage[file].written_bytes += size
        if request.opcode == Opcode.WRITE and not flags & os.O_DIRECT:
            self.arm.dirty_bytes[file] += size
            self.channel.answer(request, self.files.handle)
        elif self.next_parts.pop((request.thread, request.opcode, request.inode, offset), 0) > time.monotonic():
            self.arm.extend(time.monotonic(), request, file, offset, size)
        else:
            self.arm.access(time.monotonic(), request, file, offset, size)

    def answer_due(self) -> float | None:
        for request in self.arm.take_done(time.monotonic()):
            if request.opcode in (Opcode.FSYNC, Opcode.FSYNCDIR):
                self.channel.answer(request, lambda _: b"")
                continue
            offset, size, _ = ACCESS_IN.unpack_from(request.body)
            if size >= SPLIT_BYTES_MIN:
                self.next_parts[request.thread, request.opcode, request.inode, offset + size] = time.monotonic() + NEXT_PART_WITHIN_S
            self.channel.answer(request, self.files.handle)
        return max(self.arm.queue[0][0] - time.monotonic(), 0) if self.arm.queue else None

    def obey(self, command: str) -> object:
        match command.split():
            case ["costs", *numbers]:
                self.arm.costs = Costs(*map(float, numbers))
                return "ok"
            case ["spin-down", seconds]:
                self.arm.spin_up_s = float(seconds)
                return "ok"
            case ["usage"]:
                usage = {file: asdict(used) for file, used in self.arm.usage.items()}
                self.arm.usage.clear()
                return usage
            case ["queue"]:
                return len(self.arm.queue)
            case ["cpu"]:
                return time.process_time()
        return "the commands are `costs [SEEK_S SYNC_S BYTES_PER_S]`, `spin-down SPIN_UP_S`, `usage`, `queue` and `cpu`"
