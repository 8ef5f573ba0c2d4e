"""What clients were told, as data. `clients.py` writes and reads, and `oracle.py` judges.

A *subject* is something that a client can ask about. Its *state* is a text, or None while it does not exist.
"""

from dataclasses import dataclass, field
from typing import NamedTuple


class Subject(NamedTuple):
    # "object", "bucket" or "access key".
    kind: str
    # Ends in a random mark, by which it is found in a file or in a verdict.
    name: str
    bucket: str = ""
    version: str = ""

    def __str__(self):
        return f"{self.bucket}/{self.name}{'?' * bool(self.version)}{self.version[-6:]}" if self.bucket else f"{self.kind} {self.name}"


class Unreadable(NamedTuple):
    """The state of a subject whose read fails. The status is 0 if the connection broke."""

    status: int

    def __str__(self):
        return f"unreadable ({self.status})"


@dataclass
class Write:
    state: str | None
    # Unix times.
    began: float = 0
    ended: float = 0
    is_acknowledged: bool = True
    # Byte strings, of which a disk with this write's record has at least one.
    traces: set = field(default_factory=set)
    # Bytes from the middle of a small body that is not encrypted.
    body_trace: bytes = b""
    has_pieces: bool = False
    # Whether a step of the story has destroyed the last copy of its record.
    is_destroyed: bool = False


class Ledger(dict):
    """The writes of each subject, oldest first."""

    def note(self, subject, write):
        self.setdefault(subject, [Write(None)]).append(write)

    def last(self, subject):
        return next(write for write in reversed(self[subject]) if write.is_acknowledged)

    def allowed(self, subject):
        """A write without an answer may take effect at any later time."""
        return {self.last(subject).state, *(write.state for write in self[subject] if not write.is_acknowledged)}

    def wrong(self, seen):
        return {subject: state for subject, state in seen.items() if state not in self.allowed(subject)}
