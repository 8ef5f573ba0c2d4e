"""The kinds of file in a data directory, and the faults that a disk or a file system check can do to one.

    found = files.damage(directory, "journal", "flipped-bit", seed=7)    # `directory` holds `store` and `identity`
    print(found)                                                         # journal store/rows/0.jnl: flipped-bit at byte 4711

A fault always changes something that is in use. Journals are preallocated with zeros, segments have padding and holes, and fjall
keeps superseded version files, so a blind draw would mostly hit bytes that nobody reads. docs/internals/format-store.md has the formats.
The faults are those of Ganesan et al., "Redundancy Does Not Imply Fault Tolerance" (FAST 2017), and a lost write.
"""

import errno
import os
import random
import re
import shutil
import struct
from dataclasses import dataclass, field
from pathlib import Path

from fixtures.pieces import PAGE_BYTES, RECORD, fragment_bytes

FAULTS = ("removed", "emptied", "shortened", "flipped-bit", "zeroed-block", "older-version", "read-error")
SEGMENT_HEADER_BYTES = 28
# The end of a batch in the journal is a tag, a checksum and this trailer. The header of the next batch and of its first item follow.
BATCH_TRAILER, BATCH_END_BYTES, BATCH_HEADERS_BYTES = b"FJL\x03", 13, 34
# In a version file: the bytes before the list of levels, and the entries of a table and of a blob file.
VERSION_LEVELS_AT, TABLE_ENTRY_BYTES, BLOB_ENTRY_BYTES = 10, 33, 25


class NotApplicable(Exception):
    """The directory has no file of the kind, or the fault would not change the file."""


@dataclass(frozen=True)
class Damage:
    kind: str
    fault: str
    directory: Path
    path: Path
    # The bytes that the fault has changed, cut off or made unreadable.
    span: range
    original: bytes = field(default=b"", repr=False)

    def __str__(self):
        return f"{self.kind} {self.path.relative_to(self.directory)}: {self.fault} at byte {self.span.start}"


def numbered(directory, pattern="*"):
    return sorted(directory.glob(pattern), key=lambda path: (len(path.name), path.name))


def version_file(keyspace):
    """The version file that `current` names."""
    return keyspace / f"v{int.from_bytes((keyspace / 'current').read_bytes()[:8], 'little')}"


def tables_and_blobs(keyspace):
    """The files that the keyspace's version lists. Others are garbage of a merge."""
    version, tables = version_file(keyspace).read_bytes(), []
    at = VERSION_LEVELS_AT + 1
    for _ in range(version[VERSION_LEVELS_AT]):
        runs, at = version[at], at + 1
        for _ in range(runs):
            ids, at = listed_ids(version, at, TABLE_ENTRY_BYTES)
            tables += [keyspace / f"tables/{number}" for number in ids]
    blobs = [keyspace / f"blobs/{number}" for number in sorted(listed_ids(version, at, BLOB_ENTRY_BYTES)[0])]
    assert all(path.exists() for path in tables + blobs), f"the format of {version_file(keyspace)} has changed"
    return tables, blobs


def listed_ids(version, at, entry_bytes):
    end = at + 4 + entry_bytes * struct.unpack_from("<I", version, at)[0]
    return [struct.unpack_from("<Q", version, entry)[0] for entry in range(at + 4, end, entry_bytes)], end


def keyspaces(directory):
    """The keyspaces that have tables, or else all. Number 0 is left out, because it is fjall's list of the others."""
    found = numbered(directory / "store/rows/keyspaces")[1:]
    return [keyspace for keyspace in found if tables_and_blobs(keyspace)[0]] or found


def holds_objects(path):
    """Whether a file belongs to the keyspace `rows` or `bodies`. The others hold indexes, counts and votes."""
    return bool(re.search(r"/store/rows/keyspaces/[23]/", str(path)))


def named(*names):
    return lambda directory: [directory / name for name in names if (directory / name).exists()]


# The files of each kind in an intact data directory.
KINDS = {
    "journal": lambda directory: numbered(directory / "store/rows", "*.jnl")[-1:],
    "sealed-journal": lambda directory: numbered(directory / "store/rows", "*.jnl")[:-1],
    "synced-mark": named("store/rows/SYNCED"),
    "fjall-version": named("store/rows/version"),
    "fjall-lock": named("store/rows/lock"),
    "keyspace-current": lambda directory: [keyspace / "current" for keyspace in keyspaces(directory)],
    "keyspace-version": lambda directory: [version_file(keyspace) for keyspace in keyspaces(directory)],
    "list-current": named("store/rows/keyspaces/0/current"),
    "list-version": lambda directory: [version_file(directory / "store/rows/keyspaces/0")],
    "list-table": lambda directory: tables_and_blobs(directory / "store/rows/keyspaces/0")[0],
    "table": lambda directory: [table for keyspace in keyspaces(directory) for table in tables_and_blobs(keyspace)[0]],
    "blob": lambda directory: [blob for keyspace in keyspaces(directory) for blob in tables_and_blobs(keyspace)[1]],
    "sealed-segment": lambda directory: numbered(directory / "store/segments", "*.seg")[:-1],
    "open-segment": lambda directory: numbered(directory / "store/segments", "*.seg")[-1:],
    "format": named("store/FORMAT"),
    "identity": lambda directory: sorted(path for path in (directory / "identity").iterdir() if path.is_file()),
}


def seal_segment(directory):
    """Makes the next start of a stopped node seal its open segment, which would otherwise take 256 MiB of writes.

    This is the state after a crash between the creation of the next segment and its first write.
    """
    (last,) = KINDS["open-segment"](directory)
    last.with_name(f"{int(last.stem) + 1:08}.seg").touch(0o600)


def rotate_journal(directory):
    """Makes the next start of a killed node flush all rows and drop their journal, which would otherwise take 64 MB of writes.

    This is the state after a crash just after fjall has created its next journal file.
    """
    (last,) = KINDS["journal"](directory)
    last.with_name(f"{int(last.stem) + 1}.jnl").touch(0o600)


def extents(descriptor):
    """The ranges of a file that are no holes."""
    at = 0
    while True:
        try:
            start = os.lseek(descriptor, at, os.SEEK_DATA)
        except OSError as error:
            if error.errno == errno.ENXIO:
                return
            raise
        at = os.lseek(descriptor, start, os.SEEK_HOLE)
        yield range(start, at)


def copy_sparse(source, target):
    """Overwrites the target in place, so that a process that has it open sees the new content."""
    with open(source, "rb", buffering=0) as old, open(target, "wb", buffering=0) as new:
        for extent in extents(old.fileno()):
            os.pwrite(new.fileno(), os.pread(old.fileno(), len(extent), extent.start), extent.start)
        new.truncate(os.fstat(old.fileno()).st_size)
    shutil.copymode(source, target)


def copy_tree(source, target):
    """Copies a directory, and keeps its sparse files sparse. The ballast is never read, so its copy is a hole."""

    def copy(old, new):
        if Path(old).name == "BALLAST":
            with open(new, "wb") as ballast:
                ballast.truncate(os.path.getsize(old))
        else:
            copy_sparse(old, new)

    shutil.copytree(source, target, copy_function=copy, dirs_exist_ok=True)


def content(path):
    """The bytes of a file. Those of a journal end where its preallocated zeros begin."""
    if path.suffix != ".jnl":
        return path.read_bytes()
    with path.open("rb", buffering=0) as file:
        end = max((extent.stop for extent in extents(file.fileno())), default=0)
        return os.pread(file.fileno(), end, 0).rstrip(b"\0")


def segment_records(data):
    """The owner's key, the header and the body of each record in a segment's bytes."""
    at = PAGE_BYTES
    while at + RECORD.size <= len(data):
        magic, key_bytes, header_bytes, _, chunk_bytes, k, _, index = RECORD.unpack_from(data, at)
        if magic != b"HFCK":
            at += PAGE_BYTES
            continue
        end = at + header_bytes + (fragment_bytes(chunk_bytes, k, index) if k else chunk_bytes)
        yield data[at + RECORD.size :][:key_bytes].decode(), range(at, at + header_bytes), range(at + header_bytes, end)
        at = -(-end // PAGE_BYTES) * PAGE_BYTES


def byte_in_use(path, data, draw):
    """Draws an offset. Half of the draws in journals and segments hit the framing, which is a tiny part of their bytes."""
    framing, spans = [], [range(len(data))]
    if path.suffix == ".jnl":
        ends = [found.end() for found in re.finditer(re.escape(BATCH_TRAILER), data)]
        framing = [range(max(0, end - BATCH_END_BYTES), min(len(data), end + BATCH_HEADERS_BYTES)) for end in ends]
    elif path.suffix == ".seg":
        records = list(segment_records(data))
        framing = [range(SEGMENT_HEADER_BYTES), *(header for _, header, _ in records)]
        spans = [body for _, _, body in records if body] or framing
    return draw.choice(draw.choice(framing if framing and draw.random() < 0.5 else spans))


def overwrite(path, at, data):
    with path.open("r+b", buffering=0) as file:
        os.pwrite(file.fileno(), data, at)
        os.fsync(file.fileno())


def flip_bit(path, at, bit=0):
    with path.open("rb", buffering=0) as file:
        overwrite(path, at, bytes([os.pread(file.fileno(), 1, at)[0] ^ 1 << bit]))


def older_version(directory, path, earlier):
    """The file in an earlier copy of the directory. A file that never changes has a predecessor instead, which a lost write exposes."""
    if earlier is None:
        raise ValueError("the fault older-version needs `earlier`, an earlier copy of the directory")
    if isinstance(earlier, list):
        return next(filter(None, (older_version(directory, path, copy) for copy in earlier)), None)
    same = earlier / path.relative_to(directory)
    candidates = [same]
    if match := re.fullmatch(r"(v?)(\d+)", path.name):
        siblings = numbered(same.parent, f"{match[1]}[0-9]*")
        candidates += [other for other in reversed(siblings) if int(other.name.removeprefix("v")) < int(match[2])]
    return next((other for other in candidates if other.exists() and content(other) != content(path)), None)


def apply(path, fault, draw, older=None, sectors=None):
    """Does a fault to a file, and returns the bytes that it has hit."""
    data = content(path)
    if fault == "removed":
        path.unlink()
    elif fault == "emptied":
        os.truncate(path, 0)
    elif fault == "older-version":
        copy_sparse(older, path)
    else:
        at = byte_in_use(path, data, draw)
        if fault == "shortened":
            os.truncate(path, max(at, 1))
            return range(max(at, 1), len(data))
        if fault == "flipped-bit":
            flip_bit(path, at, draw.randrange(8))
            return range(at, at + 1)
        while not any(data[(start := at - at % PAGE_BYTES) : start + PAGE_BYTES]):
            at = byte_in_use(path, data, draw)
        block = range(start, min(len(data), start + PAGE_BYTES))
        if fault == "zeroed-block":
            overwrite(path, block.start, bytes(len(block)))
        elif fault == "read-error":
            sectors.add(path, block.start)
        else:
            raise ValueError(f"{fault} is none of {FAULTS}")
        return block
    return range(len(data))


def damage(directory, kind, fault, seed=0, earlier=None, sectors=None, name=None):
    """Does a fault to one file of a kind. The seed draws the file, unless `name` is given, and the place.

    `older-version` needs `earlier`, a copy of the directory from an earlier time, or a list of copies with the newest first.
    `read-error` needs `sectors`, the `bad_sectors.BadSectors` under whose wrapper the node runs.
    """
    draw, paths = random.Random(f"{kind} {fault} {seed}"), [path for path in KINDS[kind](directory) if name in (None, path.name)]
    if fault == "older-version":
        paths = [path for path in paths if older_version(directory, path, earlier)]
    elif fault != "removed":
        paths = [path for path in paths if len(data := content(path)) > 1 and any(data)]
    if not paths:
        raise NotApplicable(f"no {kind} can be {fault}")
    # Half of the draws go to the two keyspaces whose loss a client sees at once.
    path = draw.choice(draw.choice([paths, list(filter(holds_objects, paths)) or paths]))
    older = older_version(directory, path, earlier) if fault == "older-version" else None
    original = content(path)
    return Damage(kind, fault, directory, path, apply(path, fault, draw, older, sectors), original)
