"""The part of the kernel's FUSE protocol that the slow disk needs. Names and layouts follow `linux/fuse.h`.

The FUSE libraries of Python need a C library and a thread for each waiting read, and Rust's would add ten crates to every build.
"""

import errno
import os
import socket
import struct
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from enum import IntEnum
from typing import NamedTuple

VERSION = (7, 31)
ROOT_INODE = 1
WRITE_BYTES_MAX = 1 << 20
# Reads that fill the page cache count against this limit, which is 12 by default.
BACKGROUND_REQUESTS_MAX = 1024
ASYNC_READ, BIG_WRITES, ASYNC_DIO, PARALLEL_DIROPS, MAX_PAGES = (1 << bit for bit in (0, 5, 15, 18, 22))
FOPEN_DIRECT_IO, FOPEN_KEEP_CACHE = 1 << 0, 1 << 1
# All changes pass through the kernel, so it may cache names and attributes for as long as it likes.
VALID_S = 86_400

IN_HEADER = struct.Struct("=IIQQ8xI4x")
OUT_HEADER = struct.Struct("=IiQ")
INIT_IN = struct.Struct("=8xII")
INIT_OUT = struct.Struct("=4IHHIIH34x")
ATTR = struct.Struct("=6Q10I")
ATTR_OUT = struct.Struct("=Q8x")
ENTRY_OUT = struct.Struct("=Q8xQQ8x")
OPEN_OUT = struct.Struct("=8xI4x")
DIRENT = struct.Struct("=QQII")


class Opcode(IntEnum):
    LOOKUP = 1
    FORGET = 2
    GETATTR = 3
    SETATTR = 4
    MKNOD = 8
    MKDIR = 9
    UNLINK = 10
    RMDIR = 11
    RENAME = 12
    OPEN = 14
    READ = 15
    WRITE = 16
    STATFS = 17
    FSYNC = 20
    INIT = 26
    OPENDIR = 27
    READDIR = 28
    RELEASEDIR = 29
    FSYNCDIR = 30
    BATCH_FORGET = 42
    FALLOCATE = 43


class Request(NamedTuple):
    opcode: int
    unique: int
    inode: int
    thread: int
    body: bytes


class Channel:
    """The connection to the kernel."""

    def __init__(self, device: int) -> None:
        self.device = device
        # The kernel demands room for the largest write and its headers.
        self.buffer = memoryview(bytearray(WRITE_BYTES_MAX + 4096))

    def receive(self) -> Request | None:
        """None if the kernel has withdrawn its request."""
        try:
            os.readv(self.device, [self.buffer])
        except BlockingIOError:
            return None
        length, opcode, unique, inode, thread = IN_HEADER.unpack_from(self.buffer)
        return Request(opcode, unique, inode, thread, bytes(self.buffer[IN_HEADER.size : length]))

    def answer(self, request: Request, handle: Callable[[Request], bytes | None]) -> None:
        """Sends what `handle` returns or raises. It returns None for the requests that have no reply."""
        try:
            status, body = 0, handle(request)
        except OSError as error:
            status, body = -(error.errno or errno.EIO), b""
        if body is not None:
            # The caller may have been killed meanwhile.
            with suppress(FileNotFoundError):
                os.writev(self.device, [OUT_HEADER.pack(OUT_HEADER.size + len(body), status, request.unique), body])


@contextmanager
def mount(path: str, read_ahead_bytes: int) -> Iterator[Channel]:
    def negotiate(request: Request) -> bytes:
        offered_read_ahead, offered_flags = INIT_IN.unpack_from(request.body)
        flags = offered_flags & (ASYNC_READ | BIG_WRITES | ASYNC_DIO | PARALLEL_DIROPS | MAX_PAGES)
        limits = (BACKGROUND_REQUESTS_MAX, BACKGROUND_REQUESTS_MAX, WRITE_BYTES_MAX)
        return INIT_OUT.pack(*VERSION, min(read_ahead_bytes, offered_read_ahead), flags, *limits, 1, WRITE_BYTES_MAX // 4096)

    # fusermount3 lets users other than root mount. It passes the open device back over a socket.
    ours, theirs = socket.socketpair()
    with ours, theirs:
        command = ["fusermount3", "-o", "fsname=slow-disk,noatime", "--", path]
        subprocess.run(command, env={**os.environ, "_FUSE_COMMFD": str(theirs.fileno())}, pass_fds=[theirs.fileno()], check=True)
        channel = Channel(socket.recv_fds(ours, 1, 1)[1][0])
    try:
        first = channel.receive()
        assert first and first.opcode == Opcode.INIT
        channel.answer(first, negotiate)
        os.set_blocking(channel.device, False)
        yield channel
    finally:
        # This fails all waiting requests, so that no process hangs on the disk.
        os.close(channel.device)
        subprocess.run(["fusermount3", "-u", "-z", "--", path], check=True)


def attributes(status: os.stat_result) -> bytes:
    seconds, nanoseconds = zip(*(divmod(ns, 10**9) for ns in (status.st_atime_ns, status.st_mtime_ns, status.st_ctime_ns)), strict=True)
    rest = (status.st_mode, status.st_nlink, status.st_uid, status.st_gid, 0, status.st_blksize, 0)
    return ATTR.pack(status.st_ino, status.st_size, status.st_blocks, *seconds, *nanoseconds, *rest)


def attr_out(status: os.stat_result) -> bytes:
    return ATTR_OUT.pack(VALID_S) + attributes(status)


def entry_out(inode: int, status: os.stat_result) -> bytes:
    return ENTRY_OUT.pack(inode, VALID_S, VALID_S) + attributes(status)


def dirent(entry: os.DirEntry[str], next_offset: int) -> bytes:
    name = os.fsencode(entry.name)
    directory, regular_file = 4, 8
    return DIRENT.pack(entry.inode(), next_offset, len(name), directory if entry.is_dir() else regular_file) + name + bytes(-len(name) % 8)
