"""How a site gets what it has missed: the bytes that cross, the share of the link, and what clients feel meanwhile.

No request can show what a site holds, because a read would repair it. So each body has a random tag, which is looked for in the
site's files. That works for every store that keeps bodies as they are, and so not for erasure codes.
"""

import os
import re
import shutil
import statistics
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from scale.commands import cpu_s
from scale.figures import Figure, Skipped
from scale.servers import until
from scale.sites.network import Network
from scale.sites.scenarios import FAST_MBIT, MIB, Figures, Trial, comes_to_rest, failures, wire_s
from scale.sites.stores import Answer, Holdfast, Store, running

KIB = 1024
RETURNING = 2
# A tag is the mark and ten random bytes. LZ4 would replace a mark of four bytes by a reference to an earlier one.
MARK, TAG_AT = b"\xd7\x3a", 100
TAGS = re.compile(re.escape(MARK) + b"(?=(.{10}))", re.DOTALL)
POLL_S = 0.5
REFILL_KEYS, REFILL_MIB, REFILL_S_MAX = 100_000, 1024, 1200
# A refill outwaits the messages that were under way. By default that takes three minutes, which would hide its work.
SHORT_WAIT = "--message-life-ms=2000"


class Arrivals:
    """Makes bodies, and finds them in the files of the returning site."""

    def __init__(self, store: Store, count: int, size: int) -> None:
        self.directories = [store.data / node.name for node in store.nodes if node.site == RETURNING]
        self.objects = {f"/object-{number}": os.urandom(TAG_AT) + MARK + os.urandom(size - TAG_AT - len(MARK)) for number in range(count)}
        self.awaited = {body[TAG_AT + len(MARK) :][:10] for body in self.objects.values()}
        self.searched: set[tuple[Path, float]] = set()

    def count(self) -> int:
        for path in (Path(parent, name) for top in self.directories for parent, _, names in os.walk(top) for name in names):
            # The store removes files meanwhile, and a socket cannot be read.
            with suppress(OSError):
                if (path, changed := path.stat().st_mtime) not in self.searched:
                    # The time of a file is coarse, so one that has just changed may change again unnoticed.
                    if changed < time.time() - 0.1:
                        self.searched.add((path, changed))
                    self.awaited.difference_update(tag for extent in extents(path) for tag in TAGS.findall(extent))
        return len(self.objects) - len(self.awaited)


def extents(path: Path) -> Iterator[bytes]:
    """The contents of a file without its holes, which are most of a journal."""
    with path.open("rb", buffering=0) as file, suppress(OSError):
        end = 0
        while True:
            start = os.lseek(file.fileno(), end, os.SEEK_DATA)
            end = os.lseek(file.fileno(), start, os.SEEK_HOLE)
            yield os.pread(file.fileno(), end - start, start)


@contextmanager
def small_puts(store: Store, is_wanted: bool) -> Iterator[list[Answer]]:
    """Puts 100 bytes in the two other sites in turn, until the block ends."""
    answers: list[Answer] = []
    has_ended = threading.Event()

    def put() -> None:
        while is_wanted and not has_ended.wait(0.25):
            answers.append(store.request(len(answers) % 2, "PUT", f"/small-{len(answers)}", b"x" * 100, within_s=20))

    with ThreadPoolExecutor(1) as client:
        client.submit(put)
        try:
            yield answers
        finally:
            has_ended.set()


@dataclass(frozen=True)
class CatchUp:
    """The third site misses some puts, and returns. If it has not caught up in time, the figures are those of what has arrived."""

    count: int
    kib: int
    up_mbit: float = 50
    down_mbit: float = 50
    round_trip_ms: float = 20
    overwrites: bool = False
    disks: int = 1
    # The bar and the goal for the share of one uplink. Only a row that has them makes small puts, which would count as bytes.
    share: tuple[float, float] | None = None
    # The limit on background work, in bytes a second. The row then measures only that.
    uplink: int | None = None
    within_s: float = 60

    def __call__(self, trial: Trial) -> Figures:
        if self.uplink and trial.kind is not Holdfast:
            raise Skipped("it has no limit for an uplink")
        with replace(trial, mbit=()).store(FAST_MBIT, self.round_trip_ms, disks=self.disks) as store:
            network, arrivals = store.network, self.miss(store)
            rates = [(mbit, mbit) for mbit in trial.mbit * 3] or [(self.up_mbit, self.down_mbit)] * 3
            for site in network.sites:
                network.set_rate(site, *rates[site])
            started, before = time.monotonic(), [network.crossed(site) for site in network.sites]
            store.start(RETURNING)
            until(lambda: store.is_listening(RETURNING), within_s=30)
            began = time.monotonic()
            with small_puts(store, self.share is not None) as puts, store.hurried(RETURNING):
                while (arrived := arrivals.count()) < self.count and time.monotonic() - began < self.within_s:
                    time.sleep(POLL_S)
                seconds = time.monotonic() - began
            # What crosses after the last object counts, too.
            is_done = arrived == self.count and comes_to_rest(network, 0, began + self.within_s + 15)
            sent = [network.crossed(site) - before[site] for site in network.sites]
            sending_s = time.monotonic() - started
        took = f"{arrived} of {self.count} objects in {seconds:.1f} s, {sum(sent) / 1e6:.1f} MB{'' if is_done else '; unfinished'}"
        if self.uplink:
            ratio = max(sent) / (self.uplink * sending_s)
            return {
                "uplink": Figure("bytes that leave a zone, to `--uplink`", ratio, took, " ×", bar=1.2),
                "arrived": Figure("objects that arrive under the limit", arrived, bar=1, more_is_better=True),
            }
        size = arrived * self.kib * KIB
        figures = {
            "bytes": Figure(f"bytes for each missed byte, {self.name()}", sum(sent) / size if size else float("inf"), took, bar=self.bar()),
            "unfinished": Figure(f"sites that did not catch up, {self.name()}", int(not is_done), bar=0),
        }
        return figures | self.link_figures(rates[0][0], size, seconds, puts)

    def miss(self, store: Store) -> Arrivals:
        """Puts the objects while the third site is down."""
        if self.uplink and isinstance(store, Holdfast):
            store.command(0, "cluster", "tune", f"--uplink={self.uplink}B", "--yes")
        arrivals = Arrivals(store, self.count, self.kib * KIB)
        if self.overwrites:
            store.put_all(list(arrivals.objects), lambda _: os.urandom(self.kib * KIB))
            comes_to_rest(store.network, 0, time.monotonic() + 15)
        store.kill(RETURNING)
        store.put_all(list(arrivals.objects), arrivals.objects.__getitem__)
        comes_to_rest(store.network, 0, time.monotonic() + 15)
        return arrivals

    def name(self) -> str:
        words = [f"{self.kib} KiB", "overwritten" if self.overwrites else "new"]
        words += [f"{self.disks} disks"] * (self.disks > 1) + [f"{self.round_trip_ms:g} ms"] * (self.share is not None)
        return ", ".join(words)

    def bar(self) -> float:
        return round(1.3 + 600 / (self.kib * KIB), 3)

    def link_figures(self, mbit: float, size: int, seconds: float, puts: list[Answer]) -> Figures:
        if not self.share:
            return {}
        (bar, goal), waits = self.share, [answer.seconds for answer in puts]
        what, rate = f"share of {mbit:g} Mbit/s that a catch-up uses, {self.kib} KiB", f"{size * 8e-6 / seconds:.2f} Mbit/s of bodies"
        median = f"of {len(puts)}; median {statistics.median(waits):.2f} s"
        return {
            "share": Figure(what, wire_s(size, mbit) / seconds, rate, bar=bar, goal=goal, more_is_better=True),
            "put_s": Figure("the slowest small put meanwhile", max(waits), median, " s", bar=1),
            "failed": failures("small puts meanwhile", puts),
        }


def refill(trial: Trial, keys: int) -> Figures:
    """One of three nodes on loopback loses its disk. The time runs from its start until its status is green."""
    small, large = [f"/small-{number}" for number in range(keys)], [f"/large-{at}" for at in range(REFILL_MIB * keys // REFILL_KEYS // 8)]
    with Network(1) as network, running(Holdfast, trial.program, network, trial.logs.resolve(), 3, flags=[SHORT_WAIT]) as store:
        assert isinstance(store, Holdfast)
        lost = store.nodes[-1]

        def is_green() -> bool:
            with suppress(OSError):
                return bool(store.get(lost, "/v1/cluster")["verdict"] == "ok")
            return False

        def used_s() -> float:
            return cpu_s([process.pid for node in store.nodes for process in node.processes.started])

        store.put_all(small, lambda _: os.urandom(4 * KIB))
        store.put_all(large, lambda _: os.urandom(8 * MIB))
        until(is_green, REFILL_S_MAX, every_s=1)
        lost.kill()
        shutil.rmtree(store.data / lost.name / "store")
        began, before_s = time.monotonic(), used_s()
        store.launch(lost, "--disk-lost=fill")
        until(is_green, REFILL_S_MAX, every_s=POLL_S)
        seconds, used = time.monotonic() - began, used_s() - before_s
    what = f"to refill {keys:,} objects of 4 KiB and {8 * len(large)} MiB of large ones"
    return {"time": Figure(f"time {what}", seconds, unit=" s"), "CPU": Figure(f"CPU of all nodes {what}", used, unit=" s")}


CATCH_UPS: dict[str, Callable[[Trial], Figures]] = {
    **{
        f"{'overwritten' if overwrites else 'missed'}-{kib}k{suffix}": CatchUp(count, kib, mbit, mbit, overwrites=overwrites, disks=disks)
        for suffix, disks, mbit in (("", 1, 50), ("-disks", 3, 20))
        for overwrites in (False, True)
        for count, kib in ((2000, 1), (300, 30), (200, 100))
    },
    # A home line. Both other sites have such an uplink, so a share above 1 is possible.
    "missed-thin-link": CatchUp(750, 30, up_mbit=5, round_trip_ms=40, share=(0.7, 0.9)),
    "missed-long-link": CatchUp(1200, 100, round_trip_ms=200, share=(0.4, 0.8)),
    "missed-uplink": CatchUp(600, 30, uplink=128_000, within_s=30),
}
