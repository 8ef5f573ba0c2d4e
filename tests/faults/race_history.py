"""Judges what racing writers were told. Every value is written by one request only.

The writes that won must form one chain, each replacing the value that it expected. A race for a new
key is a chain of one write, and a counter is a long one.
"""

from dataclasses import dataclass, field
from typing import Literal

Outcome = Literal["won", "refused", "unknown"]


@dataclass(frozen=True)
class Write:
    """One request, from its first attempt to its last answer."""

    expected: str | None  # None stands for `If-None-Match: *`.
    value: str
    outcome: Outcome
    began: float
    ended: float


@dataclass(frozen=True)
class Read:
    value: str | None
    began: float
    ended: float
    # A read of an available bucket may be stale during a fault.
    must_be_current: bool = True


@dataclass
class History:
    """All that was done to one key."""

    writes: list[Write] = field(default_factory=list)
    reads: list[Read] = field(default_factory=list)

    def winners(self) -> list[Write]:
        return [write for write in self.writes if write.outcome == "won"]


def violations(history: History) -> list[str]:
    found = [f"never settled: {write}" for write in history.writes if write.outcome == "unknown"]
    successor: dict[str | None, Write] = {}
    for write in history.winners():
        if successor.setdefault(write.expected, write) != write:
            found.append(f"two winners: {successor[write.expected]} and {write}")
    if None not in successor:
        return [*found, "no winner: nobody created the key"]
    places: dict[str | None, int] = {None: 0}
    value = None
    while value in successor:
        value = successor[value].value
        places[value] = len(places)
    for write in history.writes:
        rival = successor.get(write.expected)
        if write.outcome == "won" and write.expected not in places:
            found.append(f"won over a value that had not won: {write}")
        if write.outcome == "refused" and (rival is None or rival.began > write.ended):
            found.append(f"refused although its condition held: {write}")
    found += [f"read a value that had not won: {read}" for read in history.reads if read.value not in places]
    return found + out_of_order(history, places)


def out_of_order(history: History, places: dict[str | None, int]) -> list[str]:
    """Finds requests that saw less of the chain than one that had ended before they began."""
    # A refusal shows that the expected value had been replaced, just as a success does.
    shown: list[tuple[Read | Write, int]] = [
        (write, places[write.expected] + 1)
        for write in history.writes
        if write.outcome != "unknown" and write.expected in places
    ]
    shown += [(read, places[read.value]) for read in history.reads if read.must_be_current and read.value in places]
    by_end = sorted(shown, key=lambda pair: -pair[0].ended)
    found, reached = [], 0
    for request, place in sorted(shown, key=lambda pair: pair[0].began):
        while by_end and by_end[-1][0].ended < request.began:
            reached = max(reached, by_end.pop()[1])
        if isinstance(request, Read) and place < reached:
            found.append(f"stale: {request} after value number {reached}")
        if isinstance(request, Write) and request.outcome == "won" and place <= reached:
            found.append(f"seen before it began: {request}")
    return found
