"""What is intact on the disks, judged from their bytes and never from what the program says.

As in `damage/intact.py`, a file consists of units that each have a checksum. A unit that a step has hit counts as destroyed, in
every copy of its file.

**Weak**: the bytes of a removed row stay in its file. They count as intact, unless a journal shows that a former home has dropped the
record of an object or a version.
"""

import re
from collections import defaultdict
from contextlib import suppress

from damage import files
from damage.ledger import MARK_LENGTH
from fixtures.pieces import pieces_in

UNIT_STARTS = re.compile(rb"LSM\x03|BLOB|META|" + re.escape(files.BATCH_TRAILER))
# A row's key is followed by its checksum, so these bytes tell one write of a key from the others.
TRACE_BYTES = 32
# A journal's item that removes a record, up to the name in its key: the tags, the keyspace, three lengths, the partition and the bucket.
RECORD_REMOVAL = rb"\x02\x01\x00\x02\x00{7}..\x00{8}.{12}"
# This byte precedes the name in the key of a version.
VERSION_TAG = b"\xfe"


def stores(directories):
    """The rows of each directory, and those that it has set aside."""
    return [path for directory in directories for path in sorted(directory.glob("store/old-copy-*/rows")) + [directory / "store/rows"]]


def content(path):
    with suppress(FileNotFoundError):
        return files.content(path)
    return b""


def journals(directories):
    return b"".join(content(path) for store in stores(directories) for path in files.numbered(store, "*.jnl"))


def new_traces(name, before, after):
    """The traces of a write that has no bytes of its own choice, such as a deletion, from the journals before and after it."""
    mark = name[-MARK_LENGTH:].encode()
    return {trace for found in re.finditer(mark, after) if (trace := after[found.start() : found.end() + TRACE_BYTES]) not in before}


def after_removal(name, version, journal):
    """The journal behind the last removal of the record of an object or its version, or None if there is no such removal."""
    key = VERSION_TAG * bool(version) + name.encode() + b"\0\0" + bytes.fromhex(version)
    ends = [found.end() for found in re.finditer(RECORD_REMOVAL + re.escape(key), journal, re.DOTALL)]
    return journal[ends[-1] :] if ends else None


def piece_bytes(piece):
    with piece.segment.open("rb") as segment:
        segment.seek(piece.body_at)
        return segment.read(piece.body_bytes)


class Evidence:
    def __init__(self):
        self.rotten_units, self.rotten_pieces = [], set()
        # Only a change of members or copies lets a home drop a record. Any other removal must not excuse a loss.
        self.trusts_removals = False

    def note_damage(self, path, original, span):
        starts = [0, *(found.start() for found in UNIT_STARTS.finditer(original)), len(original)]
        first, end = max(at for at in starts if at <= span.start), min(at for at in starts if at >= span.stop)
        self.rotten_units.append(content(path)[first:end])

    def intact(self, store, patterns=("*.jnl", "keyspaces/*/tables/*", "keyspaces/*/blobs/*")):
        data = b"".join(content(path) for pattern in patterns for path in files.numbered(store, pattern))
        for unit in filter(None, self.rotten_units):
            data = data.replace(unit, b"")
        return data

    def with_record(self, ledger, directories):
        """The subjects whose last write has an intact record in one of the directories."""
        found = set()
        # The current object of a versioned key has the record of the version that its put has made.
        versions = {id(write): subject.version for subject in ledger if subject.version for write in ledger[subject]}
        for store in stores(directories):
            rows, journal = self.intact(store), self.intact(store, ["*.jnl"])
            for subject in ledger:
                write = ledger.last(subject)
                may_be_dropped = self.trusts_removals and subject.kind == "object" and write.state
                later = after_removal(subject.name, versions.get(id(write), ""), journal) if may_be_dropped else None
                if any(trace in (rows if later is None else later) for trace in write.traces):
                    found.add(subject)
        return found

    def whole(self, ledger, directories):
        """Those of them whose body is intact, too. No key has more than one body in pieces, or more than one chunk."""
        rows, indexes, keys = b"".join(map(self.intact, stores(directories))), defaultdict(set), set()
        for piece in (piece for directory in directories for piece in pieces_in(directory)):
            if piece_bytes(piece) not in self.rotten_pieces:
                indexes[piece.key].add(piece.index)
                keys |= {piece.key} if len(indexes[piece.key]) >= piece.code[0] else set()
        writes = {subject: ledger.last(subject) for subject in self.with_record(ledger, directories)}
        return {subject for subject, write in writes.items() if (subject.name in keys if write.has_pieces else write.body_trace in rows)}
