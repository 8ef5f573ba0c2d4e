"""Carries out FUSE requests on a real directory. It knows regular files and directories, but no links.

Other requests are answered with ENOSYS. The kernel then opens, closes, locks and syncs files without asking again, which
saves most round trips. So there are no handles of files: each read and write opens its file.
"""

import errno
import itertools
import os
import struct
from collections.abc import Callable
from dataclasses import dataclass

from slow_disk.fuse import ROOT_INODE, Opcode, Request, attr_out, dirent, entry_out

# The head of `fuse_read_in` and `fuse_write_in`: handle, offset and size.
TRANSFER_IN = struct.Struct("=QQI20x")
SETATTR_IN = struct.Struct("=I12xQ44xI")
FATTR_MODE, FATTR_SIZE = 1 << 0, 1 << 3


@dataclass
class Inode:
    """A file or directory that the kernel knows."""

    number: int
    parent: "Inode | None"
    name: str
    # The kernel's references. It returns them with FORGET.
    lookups: int = 0
    # Keeps a removed file reachable, because a program may still have it open.
    descriptor: int | None = None

    def path(self) -> str:
        return f"{self.parent.path()}/{self.name}" if self.parent else self.name


class Passthrough:
    def __init__(self, root: str) -> None:
        self.inodes = {ROOT_INODE: Inode(ROOT_INODE, None, root, lookups=1)}
        self.children: dict[tuple[int, str], Inode] = {}
        self.listings: dict[int, list[bytes]] = {}
        self.numbers = itertools.count(ROOT_INODE + 1)
        self.handlers: dict[int, Callable[[int, bytes], bytes | None]] = {
            opcode: handler for opcode in Opcode if (handler := getattr(self, f"on_{opcode.name.lower()}", None))
        }

    def handle(self, request: Request) -> bytes | None:
        if handler := self.handlers.get(request.opcode):
            return handler(request.inode, request.body)
        raise OSError(errno.ENOSYS, "not implemented")

    def path(self, inode: int) -> str:
        return self.inodes[inode].path()

    def on_lookup(self, parent: int, body: bytes) -> bytes:
        name = names_in(body)[0]
        status = os.stat(f"{self.path(parent)}/{name}")
        if not (inode := self.children.get((parent, name))):
            inode = Inode(next(self.numbers), self.inodes[parent], name)
            self.inodes[inode.number] = self.children[parent, name] = inode
        inode.lookups += 1
        return entry_out(inode.number, status)

    def on_forget(self, number: int, body: bytes) -> None:
        inode = self.inodes[number]
        inode.lookups -= struct.unpack_from("=Q", body)[0]
        if inode.lookups == 0:
            del self.inodes[number]
            if inode.parent:
                del self.children[inode.parent.number, inode.name]
            if inode.descriptor is not None:
                os.close(inode.descriptor)

    def on_batch_forget(self, _: int, body: bytes) -> None:
        for number, count in struct.iter_unpack("=Q8s", body[8:]):
            self.on_forget(number, count)

    def on_getattr(self, inode: int, _: bytes) -> bytes:
        return attr_out(os.stat(self.path(inode)))

    def on_setattr(self, inode: int, body: bytes) -> bytes:
        """Changes of owners and times are ignored."""
        valid, size, mode = SETATTR_IN.unpack_from(body)
        if valid & FATTR_SIZE:
            os.truncate(self.path(inode), size)
        if valid & FATTR_MODE:
            os.chmod(self.path(inode), mode)
        return self.on_getattr(inode, b"")

    def on_mknod(self, parent: int, body: bytes) -> bytes:
        mode, name = struct.unpack_from("=I", body)[0], body[16:]
        os.mknod(f"{self.path(parent)}/{names_in(name)[0]}", mode)
        return self.on_lookup(parent, name)

    def on_mkdir(self, parent: int, body: bytes) -> bytes:
        mode, name = struct.unpack_from("=I", body)[0], body[8:]
        os.mkdir(f"{self.path(parent)}/{names_in(name)[0]}", mode)
        return self.on_lookup(parent, name)

    def on_unlink(self, parent: int, body: bytes) -> bytes:
        self.remove(parent, names_in(body)[0], os.unlink)
        return b""

    def on_rmdir(self, parent: int, body: bytes) -> bytes:
        self.remove(parent, names_in(body)[0], os.rmdir)
        return b""

    def on_rename(self, parent: int, body: bytes) -> bytes:
        new_parent, (name, new_name) = struct.unpack_from("=Q", body)[0], names_in(body[8:])
        self.remove(new_parent, new_name, lambda target: os.rename(f"{self.path(parent)}/{name}", target))
        inode = self.children[new_parent, new_name] = self.children.pop((parent, name))
        inode.parent, inode.name = self.inodes[new_parent], new_name
        return b""

    def remove(self, parent: int, name: str, action: Callable[[str], None]) -> None:
        """Calls `action`, which removes or replaces the path that it is given. The inode stays usable until it is forgotten."""
        path = f"{self.path(parent)}/{name}"
        if not (inode := self.children.get((parent, name))):
            return action(path)
        descriptor = os.open(path, os.O_PATH)
        try:
            action(path)
        except OSError:
            os.close(descriptor)
            raise
        del self.children[parent, name]
        inode.parent, inode.name, inode.descriptor = None, f"/proc/self/fd/{descriptor}", descriptor

    def on_read(self, inode: int, body: bytes) -> bytes:
        _, offset, size = TRANSFER_IN.unpack_from(body)
        with open(self.path(inode), "rb", buffering=0) as file:
            return os.pread(file.fileno(), size, offset)

    def on_write(self, inode: int, body: bytes) -> bytes:
        _, offset, _ = TRANSFER_IN.unpack_from(body)
        with open(self.path(inode), "r+b", buffering=0) as file:
            return struct.pack("=I4x", os.pwrite(file.fileno(), memoryview(body)[TRANSFER_IN.size :], offset))

    def on_fallocate(self, inode: int, body: bytes) -> bytes:
        """Python cannot pass a mode, so holes are refused as on a file system that has none."""
        offset, length, mode = struct.unpack_from("=8xQQI", body)
        if mode:
            raise OSError(errno.EOPNOTSUPP, "only plain allocation is supported")
        with open(self.path(inode), "r+b", buffering=0) as file:
            os.posix_fallocate(file.fileno(), offset, length)
        return b""

    def on_statfs(self, *_: object) -> bytes:
        disk = os.statvfs(self.path(ROOT_INODE))
        counts = (disk.f_blocks, disk.f_bfree, disk.f_bavail, disk.f_files, disk.f_ffree)
        return struct.pack("=5Q3I28x", *counts, disk.f_bsize, disk.f_namemax, disk.f_frsize)

    def on_opendir(self, inode: int, _: bytes) -> bytes:
        """Takes a snapshot, so that offsets stay valid while entries are removed."""
        handle = next(self.numbers)
        with os.scandir(self.path(inode)) as entries:
            self.listings[handle] = [dirent(entry, next_offset) for next_offset, entry in enumerate(entries, 1)]
        return struct.pack("=Q8x", handle)

    def on_readdir(self, _: int, body: bytes) -> bytes:
        handle, offset, size = TRANSFER_IN.unpack_from(body)
        page = b""
        for entry in itertools.islice(self.listings[handle], offset, None):
            if len(page) + len(entry) > size:
                break
            page += entry
        return page

    def on_releasedir(self, _: int, body: bytes) -> bytes:
        del self.listings[struct.unpack_from("=Q", body)[0]]
        return b""


def names_in(body: bytes) -> list[str]:
    return os.fsdecode(body).split("\0")[:-1]
