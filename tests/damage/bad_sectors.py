"""Makes reads of chosen blocks of a file fail with EIO, in the processes that a test starts under a wrapper.

    with BadSectors() as sectors:
        machine.wrapper = sectors.wrapper
        sectors.add(path, 8192)

A library in LD_PRELOAD would miss the reads of segments, which do not go through the C library. So the wrapper, which is this file,
installs a seccomp filter and becomes the command. The kernel then asks a thread of the test about each read (seccomp_unotify(2)). That
needs Linux 5.8, and no root. A bad sector follows its file through renames, and heals when its block is rewritten, as a drive remaps it.

Weak: a read that touches the sector fails as a whole, as with O_DIRECT, where the page cache would return the bytes before it.
"""

import ctypes
import errno
import fcntl
import os
import platform
import select
import socket
import struct
import sys
import tempfile
import threading
from contextlib import suppress

BLOCK_BYTES = 4096
SYSCALL_NAMES = ("seccomp", "read", "readv", "pread", "preadv", "preadv2", "sendfile", "copy_file_range")
SYSCALL_NUMBERS = {"x86_64": (317, 0, 19, 17, 295, 327, 40, 326), "aarch64": (277, 63, 65, 67, 69, 286, 71, 285)}
SYSCALLS = dict(zip(SYSCALL_NUMBERS[platform.machine()], SYSCALL_NAMES, strict=True))
# From linux/seccomp.h, linux/filter.h and linux/prctl.h.
RECEIVE, SEND, CONTINUE = 0xC0502100, 0xC0182101, 1
NOTIFICATION, RESPONSE = struct.Struct("=QIIiIQ6Q"), struct.Struct("=QqiI")
LOAD_WORD, JUMP_IF_EQUAL, RETURN, ALLOW, NOTIFY = 0x20, 0x15, 0x06, 0x7FFF0000, 0x7FC00000
SET_NO_NEW_PRIVS, SET_MODE_FILTER, NEW_LISTENER = 38, 1, 8


class Sector:
    def __init__(self, path, start):
        # The open file keeps its inode's number from being reused.
        self.descriptor, self.start = os.open(path, os.O_RDONLY), start
        self.status, self.block = os.fstat(self.descriptor), os.pread(self.descriptor, BLOCK_BYTES, start)

    def is_rewritten(self):
        is_touched = self.status.st_size <= BLOCK_BYTES and os.fstat(self.descriptor).st_mtime_ns != self.status.st_mtime_ns
        return is_touched or os.pread(self.descriptor, BLOCK_BYTES, self.start) != self.block


def requested(thread, call, descriptor, arguments):
    """The offset and the length that a system call wants to read."""

    def words(address, count):
        with open(f"/proc/{thread}/mem", "rb", buffering=0) as memory:
            return struct.unpack(f"={count}Q", os.pread(memory.fileno(), 8 * count, address))

    with open(f"/proc/{thread}/fdinfo/{descriptor}") as info:
        position = int(info.readline().split()[1])
    if call in ("sendfile", "copy_file_range"):
        pointer, length = (arguments[2], arguments[3]) if call == "sendfile" else (arguments[1], arguments[4])
        return words(pointer, 1)[0] if pointer else position, length
    length = sum(words(arguments[1], 2 * arguments[2])[1::2]) if "v" in call else arguments[2]
    return arguments[3] if call.startswith("p") and arguments[3] < 1 << 63 else position, length


class BadSectors:
    def __init__(self):
        self.sectors, self.failed_reads, self.is_open = [], 0, True
        self.directory = tempfile.TemporaryDirectory()
        address = os.path.join(self.directory.name, "socket")
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(address)
        self.wrapper = (sys.executable, "-I", "-S", __file__, address)
        self.thread = threading.Thread(target=self.serve, daemon=True)

    def add(self, path, offset):
        self.sectors.append(Sector(path, offset - offset % BLOCK_BYTES))

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        """End the wrapped processes first, because all their reads fail once nobody answers for them."""
        self.is_open = False
        self.thread.join()
        self.socket.close()
        self.directory.cleanup()
        for sector in self.sectors:
            os.close(sector.descriptor)

    def serve(self):
        poller, listeners = select.poll(), set()
        poller.register(self.socket, select.POLLIN)
        while self.is_open:
            for ready, events in poller.poll(100):
                if ready == self.socket.fileno():
                    (listener,) = socket.recv_fds(self.socket, 1, 1)[1]
                    poller.register(listener, select.POLLIN)
                    listeners.add(listener)
                elif events & select.POLLIN:
                    # The reader may have been killed meanwhile.
                    with suppress(FileNotFoundError, InterruptedError):
                        self.answer(ready)
                elif events & select.POLLHUP:
                    poller.unregister(ready)
        for listener in listeners:
            os.close(listener)

    def answer(self, listener):
        notification = bytearray(NOTIFICATION.size)
        fcntl.ioctl(listener, RECEIVE, notification)
        cookie, thread, _, number, _, _, *arguments = NOTIFICATION.unpack(notification)
        fails = False
        with suppress(OSError, struct.error):
            fails = bool(self.sectors) and self.is_bad(thread, SYSCALLS[number], arguments)
        self.failed_reads += fails
        fcntl.ioctl(listener, SEND, RESPONSE.pack(cookie, 0, -errno.EIO, 0) if fails else RESPONSE.pack(cookie, 0, 0, CONTINUE))

    def is_bad(self, thread, call, arguments):
        descriptor = arguments[1 if call == "sendfile" else 0] & 0xFFFFFFFF
        status = os.stat(f"/proc/{thread}/fd/{descriptor}")
        for sector in self.sectors:
            if os.path.samestat(status, sector.status) and not sector.is_rewritten():
                offset, length = requested(thread, call, descriptor, arguments)
                if offset < sector.start + len(sector.block) and sector.start < offset + length:
                    return True
        return False


def become(address, command):
    """Installs the filter, hands its listener to the test, and executes the command."""
    seccomp, *reads = SYSCALLS
    jumps = [(JUMP_IF_EQUAL, len(reads) - place, 0, number) for place, number in enumerate(reads)]
    program = [(LOAD_WORD, 0, 0, 0), *jumps, (RETURN, 0, 0, ALLOW), (RETURN, 0, 0, NOTIFY)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("=HBBI", *instruction) for instruction in program))
    libc = ctypes.CDLL(None, use_errno=True)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as test:
        test.connect(address)
        # A read would wait for ever before the test has the listener, so the module that sending imports is loaded first.
        __import__("array")
        libc.prctl(SET_NO_NEW_PRIVS, 1, 0, 0, 0)
        listener = libc.syscall(seccomp, SET_MODE_FILTER, NEW_LISTENER, struct.pack("HP", len(program), ctypes.addressof(code)))
        if listener < 0:
            sys.exit(f"seccomp refuses the filter for read errors: {os.strerror(ctypes.get_errno())}")
        socket.send_fds(test, [b"."], [listener])
    os.execvp(command[0], command)


if __name__ == "__main__":
    become(sys.argv[1], sys.argv[2:])
