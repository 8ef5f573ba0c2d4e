"""Which subjects a fault may have destroyed, judged from the bytes of the file and never from what the program says.

A file consists of *units* that each have a checksum: the batches of a journal, the blocks of a table, and the records of a blob file or a
segment. The store compresses no key, so a unit shows whose rows it holds. A subject that no damaged unit names is intact, and must be
served in the end. The other files only say where these lie, so their loss destroys nothing.
"""

import re
from itertools import pairwise

import files
from ledger import FILLER, MARK_LENGTH

UNIT_STARTS = {"table": b"LSM\x03", "blob": b"BLOB|LSM\x03|META"}


def units(damage):
    data = damage.original
    if damage.path.suffix == ".seg":
        return [range(header.start, body.stop) for _, header, body in files.segment_records(data)]
    if damage.path.suffix == ".jnl":
        bounds = [0, *(found.end() for found in re.finditer(re.escape(files.BATCH_TRAILER), data))]
    elif damage.kind in UNIT_STARTS and files.holds_objects(damage.path):
        bounds = [*(found.start() for found in re.finditer(UNIT_STARTS[damage.kind], data)), len(data)]
    else:
        bounds = []
    return [range(*pair) for pair in pairwise(bounds)]


def at_risk(damage, ledger):
    """Returns the subjects that the damage may have destroyed. Call this before anything else changes the file."""
    left = files.content(damage.path) if damage.path.exists() else b""
    hit = bytearray()
    for unit in units(damage):
        is_unreadable = damage.fault == "read-error" and unit.start < damage.span.stop and damage.span.start < unit.stop
        if is_unreadable or left[unit.start : unit.stop] != damage.original[unit.start : unit.stop]:
            data = damage.original[unit.start : unit.stop]
            # Searching 64 MB of filler for each subject would take seconds.
            hit += data.replace(FILLER, b"")
    return {subject for subject in ledger.subjects() if subject[-MARK_LENGTH:].encode() in hit}
