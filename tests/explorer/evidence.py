"""What is intact on the disks, judged from their bytes and never from what the program says.

As in `damage/intact.py`, a file consists of units that each have a checksum. A unit that a step has hit counts as destroyed, in
every copy of its file.

**Weak**: the bytes of a removed row stay in its file, and count as intact.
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


def row_files(directory, *patterns):
    """The files of a store, and of the rows that it has set aside."""
    homes = ("store/rows", "store/old-copy-*/rows")
    return sorted(path for home in homes for pattern in patterns for path in directory.glob(f"{home}/{pattern}"))


def content(path):
    with suppress(FileNotFoundError):
        return files.content(path)
    return b""


def journals(directories):
    return b"".join(content(path) for directory in directories for path in row_files(directory, "*.jnl"))


def new_traces(name, before, after):
    """The traces of a write that has no bytes of its own choice, such as a deletion, from the journals before and after it."""
    mark = name[-MARK_LENGTH:].encode()
    return {trace for found in re.finditer(mark, after) if (trace := after[found.start() : found.end() + TRACE_BYTES]) not in before}


def piece_bytes(piece):
    with piece.segment.open("rb") as segment:
        segment.seek(piece.body_at)
        return segment.read(piece.body_bytes)


class Evidence:
    def __init__(self):
        self.rotten_units, self.rotten_pieces = [], set()

    def note_damage(self, path, original, span):
        starts = [0, *(found.start() for found in UNIT_STARTS.finditer(original)), len(original)]
        first, end = max(at for at in starts if at <= span.start), min(at for at in starts if at >= span.stop)
        self.rotten_units.append(content(path)[first:end])

    def rows(self, directories):
        paths = [path for directory in directories for path in row_files(directory, "*.jnl", "keyspaces/*/tables/*", "keyspaces/*/blobs/*")]
        data = b"".join(map(content, paths))
        for unit in filter(None, self.rotten_units):
            data = data.replace(unit, b"")
        return data

    def with_record(self, ledger, directories):
        """The subjects whose last write has an intact record in one of the directories."""
        rows = self.rows(directories)
        return {subject for subject in ledger if any(trace in rows for trace in ledger.last(subject).traces)}

    def whole(self, ledger, directories):
        """Those of them whose body is intact, too. No key has more than one body in pieces, or more than one chunk."""
        rows, indexes, keys = self.rows(directories), defaultdict(set), set()
        for piece in (piece for directory in directories for piece in pieces_in(directory)):
            if piece_bytes(piece) not in self.rotten_pieces:
                indexes[piece.key].add(piece.index)
                keys |= {piece.key} if len(indexes[piece.key]) >= piece.code[0] else set()
        writes = {subject: ledger.last(subject) for subject in self.with_record(ledger, directories)}
        return {subject for subject, write in writes.items() if (subject.name in keys if write.has_pieces else write.body_trace in rows)}
