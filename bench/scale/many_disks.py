"""One machine with many disks: its CPU and its idle cost beside MinIO on as many directories, and how it uses more cores.

The directories lie on one file system, and each store has the erasure code with which it is founded. CPU is that of the launcher and all
workers, as the median of three rounds on fresh servers. For the use of cores, the servers are confined to 1, 2, 4 and more of them, and the
generator runs on the others if there are any.
"""

import os
import re
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import compare

from scale.cpu import LARGE_STEPS, SMALL_STEPS, Rounds, ratio
from scale.figures import Cell, Figure, Skipped, Table
from scale.servers import Options, Servers, await_steady_state, cpu_ms, launchers, minio, scratch

DISK_COUNTS = (4, 12)
ROUNDS, STEP_SECONDS = 3, 3
# A node gives memory back after 12 s without input.
SETTLE_S, IDLE_S = 25, 20

Start = Callable[[Options, Path, int], AbstractContextManager[Servers]]


class IdleCost(NamedTuple):
    mib: float
    percent_of_a_core: float

    def cells(self, row: str) -> tuple[Cell, ...]:
        memory = Cell(Table.AT_REST, row, "memory", self.mib, " MiB")
        return memory, Cell(Table.AT_REST, row, "CPU of one core", self.percent_of_a_core, " %")


def against_minio(options: Options) -> Iterator[Figure]:
    require_minio(options)
    for disks in DISK_COUNTS:
        ours: Rounds = []
        theirs: Rounds = []
        turns: list[tuple[Start, Rounds]] = [(launchers, ours), (minio, theirs)]
        for number in range(1 if options.quick else ROUNDS):
            # The order alternates, so that a drift of the machine's speed favours neither.
            for start, rounds in reversed(turns) if number % 2 else turns:
                with scratch() as data, start(options, data, disks) as servers:
                    await_steady_state(options)
                    rounds.append(compare.measure_running(servers.generator, SMALL_STEPS + LARGE_STEPS, STEP_SECONDS))
                # The next turn shall not pay for the removal of these files.
                os.sync()
        for size, steps, unit, bar in (("4 KiB", SMALL_STEPS, " ms", 1.0), ("64 MiB", LARGE_STEPS, " s/GiB", None)):
            for verb, step in zip(("put", "get"), steps, strict=True):
                cells = tuple(
                    Cell(Table.MANY_DISKS, f"{verb} of {size}", f"{store}, {disks} disks", statistics.median(f[step] for f in rounds), unit)
                    for store, rounds in (("Holdfast", ours), ("MinIO", theirs))
                )
                yield replace(ratio(f"CPU of a {verb} of {size} ÷ MinIO, {disks} disks", step, ours, theirs, bar, goal=None), cells=cells)


def against_cores(options: Options) -> Iterator[Figure]:
    cores, disks = sorted(os.sched_getaffinity(0)), DISK_COUNTS[-1]
    for count in sorted({min(2**power, len(cores)) for power in range(len(cores).bit_length() + 1)}):
        with scratch() as data, ExitStack() as running:
            with confined_to(cores[:count]):
                servers = running.enter_context(launchers(options, data, disks))
            with confined_to(cores[count:] or cores):
                servers.run("load", keys=1000)
                step = servers.run("put-4k", keys=1000, seconds=2 if options.quick else 8)
        shared = "; the generator shares these cores" if count == len(cores) else ""
        what = f"puts of 4 KiB a second, {disks} disks on {count} {'core' if count == 1 else 'cores'}"
        yield Figure(what, step["per_second"], f"{cpu_ms(step):#.3g} ms of CPU each{shared}")


@contextmanager
def confined_to(cores: list[int]) -> Iterator[None]:
    """Processes that start in the block inherit these cores, and size their thread pools by them."""
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, cores)
    try:
        yield
    finally:
        os.sched_setaffinity(0, before)


def idle(options: Options) -> Iterator[Figure]:
    require_minio(options)
    for disks in DISK_COUNTS:
        # Two setups of one program would share its pages, so only those of different programs run together.
        with scratch() as data, scratch() as drives, launchers(options, data, disks) as ours, minio(options, drives, disks) as theirs:
            own, other = idle_costs(options, ours, theirs)
        cells = own.cells(f"one machine with {disks} disks") + other.cells(f"MinIO with {disks} disks")
        yield Figure(f"idle memory ÷ MinIO, {disks} disks", own.mib / other.mib, f"{own.mib:.0f} and {other.mib:.0f} MiB", cells=cells)
        yield Figure(f"idle CPU, {disks} disks", own.percent_of_a_core, f"of one core; MinIO: {other.percent_of_a_core:.2f} %", unit=" %")


def idle_costs(options: Options, *setups: Servers) -> list[IdleCost]:
    """What each setup costs at rest, after it has stored 1,000 small objects."""
    for servers in setups:
        servers.run("load", keys=1000, clients=32)
    settle_s, idle_s = (1, 2) if options.quick else (SETTLE_S, IDLE_S)
    processes = [[Path("/proc", pid) for pid in servers.flag("pids").split(",")] for servers in setups]
    time.sleep(settle_s)
    before = [sum(map(cpu_s, own)) for own in processes]
    time.sleep(idle_s)
    spent = [sum(map(cpu_s, own)) - earlier for own, earlier in zip(processes, before, strict=True)]
    return [IdleCost(sum(map(pss_mib, own)), 100 * seconds / idle_s) for own, seconds in zip(processes, spent, strict=True)]


def cpu_s(process: Path) -> float:
    # User and system time are the fields 14 and 15, and the name in brackets is field 2.
    user, system = (process / "stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def pss_mib(process: Path) -> float:
    """The proportional set size, in whose sum over processes a shared page counts once."""
    return int(re.findall(r"^Pss: +(\d+) kB", (process / "smaps_rollup").read_text(), re.MULTILINE)[0]) / 1024


def require_minio(options: Options) -> None:
    if not options.minio:
        raise Skipped("MinIO is not installed")
