"""The model of a hard disk: one arm, which serves one queue in the order of arrival. It has no clock; the time is an argument.

An access costs a seek, unless it begins where the last one ended, and then the transfer of its bytes. A buffered write costs
nothing until its file is synced.

**Weak**: every seek costs the same, and the queue is never sorted, so a real disk does better with a long queue. Files are never
fragmented, and the file system's own blocks are always cached, so a real disk does worse there.
"""

import math
from collections import Counter, defaultdict, deque
from collections.abc import Iterable, Iterator
from dataclasses import astuple, dataclass
from typing import Generic, NamedTuple, TypeVar

# The head passes over a gap of this size, such as the padding between two records, without a seek.
GAP_BYTES_MAX = 64 << 10

Ticket = TypeVar("Ticket")


class Costs(NamedTuple):
    """The defaults stand for a disk of 7,200 rpm. A seek includes the wait for the sector, and a sync includes its seeks."""

    seek_s: float = 0.010
    sync_s: float = 0.015
    bytes_per_s: float = 180e6


FREE = Costs(0, 0, math.inf)


@dataclass
class Usage:
    """What a disk has been asked to do. The busy time follows from the costs, so the speed of the machine does not change it."""

    seeks: int = 0
    syncs: int = 0
    read_bytes: int = 0
    written_bytes: int = 0
    busy_s: float = 0


def total(usages: Iterable[Usage]) -> Usage:
    return Usage(*map(sum, zip(*map(astuple, usages), strict=True)))


class Arm(Generic[Ticket]):
    def __init__(self, costs: Costs) -> None:
        self.costs = costs
        self.usage: defaultdict[str, Usage] = defaultdict(Usage)
        self.dirty_bytes: Counter[str] = Counter()
        # The file and the offset at which the last queued access ends.
        self.position = ("", 0)
        # Each ticket with the time at which it is done, earliest first.
        self.queue: deque[tuple[float, Ticket]] = deque()
        # What the next access must wait, because the disk has spun down.
        self.spin_up_s = 0.0

    def access(self, now: float, ticket: Ticket, file: str, offset: int, size: int) -> None:
        """Queues a read, or a write that bypasses the page cache."""
        gap = offset - self.position[1]
        if file == self.position[0] and 0 <= gap <= GAP_BYTES_MAX:
            travel_s = gap / self.costs.bytes_per_s
        else:
            travel_s = self.costs.seek_s
            self.usage[file].seeks += 1
        self.position = (file, offset + size)
        self.enqueue(now, ticket, file, travel_s + size / self.costs.bytes_per_s)

    def extend(self, now: float, ticket: Ticket, file: str, offset: int, size: int) -> None:
        """Adds bytes to an access that has just been done. They go before all that waits, as if they had been part of it."""
        seconds = size / self.costs.bytes_per_s
        self.usage[file].busy_s += seconds
        if self.position == (file, offset):
            self.position = (file, offset + size)
        self.queue = deque([(now + seconds, ticket), *((done + seconds, other) for done, other in self.queue)])

    def sync(self, now: float, ticket: Ticket, file: str) -> None:
        self.usage[file].syncs += 1
        # The file system's journal lies elsewhere.
        self.position = ("", 0)
        self.enqueue(now, ticket, file, self.costs.sync_s + self.dirty_bytes.pop(file, 0) / self.costs.bytes_per_s)

    def enqueue(self, now: float, ticket: Ticket, file: str, seconds: float) -> None:
        """The end is fixed on arrival, so a late answer on a busy machine does not delay the following ones."""
        self.usage[file].busy_s += seconds
        begins = max(now, self.queue[-1][0]) if self.queue else now
        self.queue.append((begins + self.spin_up_s + seconds, ticket))
        self.spin_up_s = 0

    def take_done(self, now: float) -> Iterator[Ticket]:
        while self.queue and self.queue[0][0] <= now:
            yield self.queue.popleft()[1]
