"""The CPU of six directories with the code 4+2, beside that of MinIO with the same. Garage and SeaweedFS take part if they are installed.

With `--installed`, the build of `cargo install` takes turns beside the shipped one.

The stores take turns on fresh servers. Each rests for 15 s, is loaded with its keys, and runs every step for 3 s with unsigned payloads.
A step with large bodies writes at most 1 GiB. The page gets the median of each store's rounds, and the terminal the median of each
round's ratio.

**Weak**: the generator repeats a few bodies, which Garage stores only once.
"""

import os
import statistics
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

import compare

from scale.cpu import Rounds, ratio
from scale.erasure import CODE, start
from scale.figures import INSTALLED, Cell, Figure, Table
from scale.many_disks import require_minio
from scale.peers import garage, seaweedfs
from scale.servers import Options, Servers, await_steady_state, scratch

STEP_SECONDS = 3
OURS = "Holdfast"
# The turns of the last two take longest.
ROUNDS = {OURS: 5, INSTALLED: 5, "MinIO": 5, "Garage": 2, "SeaweedFS": 2}
# Garage syncs many times for each put, so a larger load would take most of its turn.
KEYS = {OURS: 1000, INSTALLED: 1000, "MinIO": 1000, "Garage": 200, "SeaweedFS": 1000}
INSTALLED_BARS = {"get-4k": 0.35}


class Operation(NamedTuple):
    name: str
    # Converts the step's figure, which is in s/GiB for large bodies, to ms.
    to_ms: float
    # Both are ratios to MinIO.
    bar: float
    goal: float


# The chart has two panels across, so each put stands beside its get.
STEPS = {
    "put-4k": Operation("put of 4 KiB", 1, 0.33, 0.1),
    "get-4k": Operation("get of 4 KiB", 1, 0.23, 0.15),
    "put-1m": Operation("put of 1 MiB", 1000 / 1024, 0.8, 0.5),
    "get-1m": Operation("get of 1 MiB", 1000 / 1024, 0.85, 0.6),
    "put-64m": Operation("put of 64 MiB", 64 * 1000 / 1024, 1.0, 0.7),
    "get-64m": Operation("get of 64 MiB", 64 * 1000 / 1024, 1.0, 0.8),
}

Start = Callable[[Options, Path], AbstractContextManager[Servers]]


def like_for_like(options: Options) -> Iterator[Figure]:
    require_minio(options)
    stores: dict[str, Start] = {OURS: partial(start, name=CODE)}
    if installed := options.installed:
        stores[INSTALLED] = lambda _, data: start(replace(options, binary=installed), data, CODE)
    stores["MinIO"] = partial(start, name="MinIO")
    for name, program, starter in (("Garage", options.garage, garage), ("SeaweedFS", options.seaweedfs, seaweedfs)):
        if program:
            stores[name] = starter
        else:
            print(f"{name} is not installed, and is left out")
    rounds = take_turns(options, stores)
    for step, operation in STEPS.items():
        medians = {name: statistics.median(figures[step] for figures in own) for name, own in rounds.items()}
        cells = tuple(Cell(Table.PEERS, operation.name, name, cpu * operation.to_ms, " ms") for name, cpu in medians.items())
        what = f"CPU of a {operation.name} ÷"
        yield replace(ratio(f"{what} MinIO, {CODE}", step, rounds[OURS], rounds["MinIO"], operation.bar, operation.goal), cells=cells)
        if installed:
            yield ratio(f"{what} MinIO, {INSTALLED}", step, rounds[INSTALLED], rounds["MinIO"], INSTALLED_BARS.get(step), goal=None)
        for name in (name for name in ("Garage", "SeaweedFS") if name in stores):
            yield ratio(f"{what} {name} with three copies", step, rounds[OURS][: ROUNDS[name]], rounds[name], bar=None, goal=None)


def take_turns(options: Options, stores: dict[str, Start]) -> dict[str, Rounds]:
    rounds: dict[str, Rounds] = {name: [] for name in stores}
    for number in range(1 if options.quick else ROUNDS[OURS]):
        # The order alternates, so that a drift of the machine's speed favours none.
        for name in reversed(stores) if number % 2 else stores:
            if number >= ROUNDS[name]:
                continue
            with scratch() as data, stores[name](options, data) as servers:
                await_steady_state(options)
                generator = [*servers.generator, "--unsigned-payload"]
                rounds[name].append(compare.measure_running(generator, list(STEPS), 1 if options.quick else STEP_SECONDS, KEYS[name]))
            os.sync()
    return rounds
