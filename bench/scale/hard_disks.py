"""Machines on modelled hard disks: under many clients, in a scrub, a rebuild and a restart, with a metadata device, and in three zones.

Most figures are counts of the model. Where clients' rates are compared, the disks are slowed down, so that the CPU is no limit.
"""

import os
import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

import slow_disk
from slow_disk.arm import FREE, Costs, Usage, total

from scale import s3
from scale.figures import Figure, Skipped, Table
from scale.servers import Machines, Options, data_directory, launchers, scratch, until
from scale.slow_reads import IDLE_S

MIB = 1 << 20
# An object of one whole chunk has the fragments that large objects have.
CHUNK_BYTES = 4 * MIB
TYPICAL = Costs()
LONG_SEEKS = Costs(seek_s=0.040)
QUARTER_SPEED = Costs(4 * TYPICAL.seek_s, 4 * TYPICAL.sync_s, TYPICAL.bytes_per_s / 4)
FEW_CLIENTS, MANY_CLIENTS = 4, 32
# Enough to keep a queue at each disk.
CLIENTS_BESIDE = 16
# Background work may take a fifth of a disk's time. The bar leaves room for the spread of short runs.
SHARE_BESIDE_BAR, SHARE_BESIDE_GOAL = 0.7, 0.8


class Shelf:
    """The disks of all machines, in the order of their workers."""

    def __init__(self, data: Path, disks: list[slow_disk.HardDisk]) -> None:
        self.data, self.disks = data, disks

    def set_costs(self, costs: Costs) -> None:
        for disk in self.disks:
            disk.set_costs(costs)

    def take_usage(self, suffix: str = "") -> list[Usage]:
        """Of each disk since the last call."""
        return [total(used for file, used in disk.take_usage().items() if file.endswith(suffix)) for disk in self.disks]

    def is_idle(self) -> bool:
        return all(disk.is_idle() for disk in self.disks)

    def segment_bytes(self, disk: int) -> int:
        directory = self.disks[disk].source / data_directory(self.data, 0, disk).name
        return sum(path.stat().st_size for path in directory.glob("store/segments/*.seg"))


@contextmanager
def shelf_of(disks: int, machines: int = 1) -> Iterator[Shelf]:
    """Mounts disks where `launchers` looks for them. They take no time at first, so objects load quickly."""
    if reason := slow_disk.why_unavailable():
        raise Skipped(reason)
    with scratch() as data, ExitStack() as mounts:
        paths = [data_directory(data, machine, disk).parent for machine in range(machines) for disk in range(disks)]
        yield Shelf(data, [mounts.enter_context(slow_disk.mounted_hard_disk(path.with_suffix(".files"), path)) for path in paths])


def shown(figure: Figure, row: str) -> Figure:
    return figure.shown(Table.HARD_DISKS, row, "on the model")


def load(servers: Machines, keys: int, size: int) -> dict[str, int]:
    """Returns the generator's flags for these objects."""
    objects = {"keys": keys, "small_bytes": size}
    servers.run("load", clients=2, **objects)
    return objects


def busy_disks(options: Options) -> Iterator[Figure]:
    """Eight disks with 6+2. No object is read twice in a turn, so no two gets can share a read."""
    with shelf_of(8) as shelf, launchers(options, shelf.data, 8) as servers:
        objects = load(servers, 96 if options.quick else 320, MIB)
        shelf.set_costs(LONG_SEEKS)
        seeks, reads, rates, errors = [], [], [], 0
        for clients, seconds in ((FEW_CLIENTS, 6), (MANY_CLIENTS, 15)):
            shelf.take_usage()
            done = servers.run_counting_errors("get-once", clients=clients, seconds=seconds, **objects)
            # Reads that lost against their hedges still cost their seeks.
            until(shelf.is_idle)
            used, gets = total(shelf.take_usage()), max(done["operations"], 1)
            seeks.append(used.seeks / gets)
            reads.append(used.read_bytes / MIB / gets)
            rates.append(done["per_second"])
            errors += done["errors"]
        shelf.set_costs(FREE)
    compared = f"{MANY_CLIENTS} clients ÷ {FEW_CLIENTS}"
    measured = f"{seeks[1]:.1f} and {seeks[0]:.1f} seeks; each byte is read {reads[1]:.2f} and {reads[0]:.2f} times"
    yield Figure(f"seeks for a get of 1 MiB, 8 disks with seeks of 40 ms: {compared}", seeks[1] / seeks[0], measured, bar=1.25)
    growth = Figure(f"gets a second: {compared}", rates[1] / rates[0], f"{rates[1]:.1f} and {rates[0]:.1f}", bar=1, more_is_better=True)
    yield shown(growth, f"gets a second on busy disks: {compared}")
    yield Figure("gets that failed", errors, bar=0)


class Gets(NamedTuple):
    per_second: float
    # The mean share of the disks' time. If it is low, the CPU has limited the rate.
    busy: float


def measure_gets(options: Options, shelf: Shelf, servers: Machines, objects: dict[str, int]) -> Gets:
    shelf.take_usage()
    began = time.monotonic()
    done = servers.run("get-4k", clients=CLIENTS_BESIDE, seconds=3 if options.quick else 12, **objects)
    return Gets(done["per_second"], total(shelf.take_usage()).busy_s / len(shelf.disks) / (time.monotonic() - began))


def share_beside(work: str, beside: Gets, alone: Gets, more: str = "") -> Figure:
    what = f"gets of {CLIENTS_BESIDE} clients beside a {work} ÷ without it"
    measured = f"{beside.per_second:.1f} and {alone.per_second:.1f} a second; without it the disks were {100 * alone.busy:.0f} % busy{more}"
    share = Figure(what, beside.per_second / alone.per_second, measured, bar=SHARE_BESIDE_BAR, goal=SHARE_BESIDE_GOAL, more_is_better=True)
    return shown(share, f"gets a second beside a {work} ÷ without it")


def scrub(options: Options) -> Iterator[Figure]:
    """With 2+2, objects of 1 MiB make fragments of 512 KiB. After the restart, one routine scrub follows the other.

    Seeks are counted without clients, over as many bytes as are stored.
    """
    disks = 4
    with shelf_of(disks) as shelf:
        with launchers(options, shelf.data, disks) as servers:
            objects = load(servers, 64 if options.quick else 256, MIB)
            shelf.set_costs(QUARTER_SPEED)
            alone = measure_gets(options, shelf, servers, objects)
            shelf.set_costs(FREE)
        with launchers(options, shelf.data, disks, flags=["--scrub-every-s=1"]) as servers:

            def has_read_chunks() -> bool:
                return bool(servers.get("/v1/cluster")["checked"]["scrub"]["bytes"])

            shelf.set_costs(TYPICAL)
            until(has_read_chunks, every_s=0.5)
            shelf.take_usage()
            used, began, stored_bytes = Usage(), time.monotonic(), sum(map(shelf.segment_bytes, range(disks)))

            def has_read_all() -> bool:
                nonlocal used
                used = total([used, *shelf.take_usage()])
                return used.read_bytes >= stored_bytes

            until(has_read_all, every_s=0.5)
            mib, seconds = used.read_bytes / MIB, time.monotonic() - began
            measured = f"{used.seeks} seeks and {used.syncs} syncs for {mib:.0f} MiB"
            yield Figure("seeks and syncs of a scrub for 8 MiB", (used.seeks + used.syncs) * 8 / mib, measured, bar=1)
            measured = f"it read {mib / disks / seconds:.1f} MiB/s of each disk, including the pause between two scrubs"
            what = "share of a disk's time that a scrub needs for 20 MiB/s"
            yield shown(Figure(what, 100 * used.busy_s * 20 / mib, measured, " %"), what)
            shelf.set_costs(QUARTER_SPEED)
            yield share_beside("scrub", measure_gets(options, shelf, servers, objects), alone)
            shelf.set_costs(FREE)


@contextmanager
def swapping(shelf: Shelf, servers: Machines, disk: int) -> Iterator[None]:
    """The disk is dead within the block. Afterwards an empty one has taken its place, and has received its first fragment."""

    def is_noticed() -> bool:
        return not all(member["up"] for member in servers.get("/v1/cluster")["members"])

    def is_filling() -> bool:
        return shelf.segment_bytes(disk) > MIB // 2

    directory = data_directory(shelf.data, 0, disk)
    servers.kill_worker(directory)
    directory.rename(directory.with_name("dead"))
    # The launcher would create a missing directory.
    directory.touch()
    until(is_noticed, every_s=0.5)
    yield
    directory.unlink()
    directory.mkdir()
    # This signal makes the launcher look at its directories at once.
    os.kill(servers.launcher_pids[0], signal.SIGHUP)
    until(is_filling, within_s=180, every_s=0.05)


def rebuild(options: Options) -> Iterator[Figure]:
    """Swaps one of twelve disks of an idle machine, and then another one beside clients.

    The first is timed from its first fragment to 90 %, which needs idle cores. For the second, the gets are compared while the disk is
    dead and after its swap.
    """
    disks, first, second = 12, 11, 10
    with shelf_of(disks) as shelf, launchers(options, shelf.data, disks) as servers:
        objects = load(servers, 96 if options.quick else 384, CHUNK_BYTES)
        lost_bytes = shelf.segment_bytes(first)

        def is_nearly_full() -> bool:
            # The last pieces may wait for a retry, which means nothing for a disk that takes days.
            return shelf.segment_bytes(first) >= 0.9 * lost_bytes

        def is_settled() -> bool:
            return [member["role"] for member in servers.get("/v1/cluster")["members"]] == ["serving"] * disks

        with swapping(shelf, servers, first):
            shelf.set_costs(TYPICAL)
        shelf.take_usage()
        began, bytes_before = time.monotonic(), shelf.segment_bytes(first)
        until(is_nearly_full, every_s=0.05)
        seconds, mib, used = time.monotonic() - began, (shelf.segment_bytes(first) - bytes_before) / MIB, shelf.take_usage()
        what = "MiB/s at which a swapped disk fills, 12 idle disks with 6+2"
        yield shown(Figure(what, mib / seconds, f"{mib:.0f} MiB in {seconds:.1f} s", bar=40, more_is_better=True), what)
        yield rate_by_busy_time(mib, used.pop(first), used)
        shelf.set_costs(FREE)
        until(is_settled, every_s=1)
        with swapping(shelf, servers, second):
            shelf.set_costs(QUARTER_SPEED)
            alone = measure_gets(options, shelf, servers, objects)
        bytes_before = shelf.segment_bytes(second)
        beside = measure_gets(options, shelf, servers, objects)
        yield share_beside("rebuild", beside, alone, f"; it restored {(shelf.segment_bytes(second) - bytes_before) / MIB:.0f} MiB")
        shelf.set_costs(FREE)


def rate_by_busy_time(mib: float, target: Usage, sources: list[Usage]) -> Figure:
    """An upper bound that a busy CPU does not change. The new disk's time gives none: pieces that arrive slowly share no syncs."""
    source_s, read = max(source.busy_s for source in sources), total(sources)
    measured = (
        f"the new disk was busy for {target.busy_s:.1f} s with {target.syncs} syncs, and the busiest other for {source_s:.1f} s; "
        f"a restored MiB took {read.seeks / mib:.1f} seeks and {read.read_bytes / MIB / mib:.1f} MiB of reads"
    )
    return Figure("MiB/s that the busiest source would allow", mib / source_s, measured, bar=40, more_is_better=True)


def restart(options: Options) -> Iterator[Figure]:
    """The parts of a start with an empty page cache, from which docs/operate/sizing.md computes that of a full disk."""
    records = 64
    with shelf_of(4) as shelf:
        with launchers(options, shelf.data, 4) as servers:
            load(servers, records, MIB)
            servers.run("load", bucket="small", keys=2_000, clients=32)
            time.sleep(IDLE_S)
        disk = shelf.disks[0]
        disk.drop_page_cache()
        disk.set_costs(TYPICAL)
        disk.take_usage()
        with launchers(options, shelf.data, 4):
            files = disk.take_usage()
    used, segments = total(files.values()), total(used for file, used in files.items() if file.endswith(".seg"))
    tables = [used for file, used in files.items() if Path(file).parent.name in ("tables", "blobs") and used.read_bytes]
    measured = (
        f"{used.syncs} syncs and {used.seeks} seeks: {segments.seeks} for {records} records in the open segment, "
        f"and {total(tables).seeks} for {len(tables)} tables and blob files"
    )
    what = "disk time of a cold start of a nearly empty disk"
    yield shown(Figure(what, used.busy_s, measured, " s", bar=3.5), what)


def metadata_device(options: Options) -> Iterator[Figure]:
    """One client on four disks. Half of its heads are of a large object. The disks may sleep, or their probes would count."""
    for has_device in (False, True):
        with shelf_of(4) as shelf:
            (device := shelf.data / "metadata").mkdir()
            with launchers(options, shelf.data, 4, flags=[f"--metadata={device}", "--let-disks-sleep"] if has_device else []) as servers:
                used = usage_of_metadata(shelf, servers)
        what = f"ms of the disks' time for 100 each of small puts, heads and listings, {'with' if has_device else 'without'} `--metadata`"
        measured = f"{used.seeks} seeks, {used.syncs} syncs, {used.read_bytes:,} bytes read and {used.written_bytes:,} written"
        yield shown(Figure(what, 1000 * used.busy_s, measured, bar=0 if has_device else None), what)


def usage_of_metadata(shelf: Shelf, servers: Machines) -> Usage:
    s3.require(servers, "PUT", "/bucket")
    s3.require(servers, "PUT", "/bucket/large", bytes(MIB))
    # Up to 10 s after a new piece, the store notes on the data disk how far the metadata have come (rule K7). A probe follows.
    time.sleep(24)
    for disk in shelf.disks:
        disk.drop_page_cache()
    shelf.set_costs(TYPICAL)
    shelf.take_usage()
    for number in range(100):
        s3.require(servers, "PUT", f"/bucket/{number}", os.urandom(4096))
        s3.require(servers, "HEAD", f"/bucket/{number if number % 2 else 'large'}")
        s3.require(servers, "GET", "/bucket?list-type=2")
    return total(shelf.take_usage())


def zones(options: Options) -> Iterator[Figure]:
    """Each zone is a machine with one of three copies. All gets enter the first, so what the others read crosses zones."""
    disks, machines = 4, 3
    with shelf_of(disks, machines) as shelf, launchers(options, shelf.data, disks, machines, ["--zone=z{machine}"]) as servers:
        objects = load(servers, 32 if options.quick else 96, MIB)
        servers.use_first_endpoint()
        shelf.take_usage()
        servers.run("get-once", clients=FEW_CLIENTS, **objects)
        mib = [used.read_bytes / MIB for used in shelf.take_usage(".seg")]
    what = "share of the bytes of gets that other zones read, 3 zones of 4 disks"
    yield Figure(what, 100 * sum(mib[disks:]) / sum(mib), f"{sum(mib[disks:]):.0f} of {sum(mib):.0f} MiB", " %", bar=5)
