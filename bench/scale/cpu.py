"""The CPU time of large puts and gets on separate nodes, divided by that of MinIO on four drives.

The figure is the median ratio of five rounds of `compare.py`, each on fresh servers. Two runs can differ by 0.1. The work is not equal:
Holdfast stores three copies and sends two of them under TLS, while MinIO's one process stores 2+2 and sends nothing.
"""

import argparse
import functools
import statistics
from collections.abc import Iterator
from typing import NamedTuple

import compare

from scale.figures import Figure, Skipped, spread
from scale.servers import MINIO_DRIVES, Options, free_ports

# Single rounds of one build against itself differ by up to a fifth.
ROUNDS = 5
# The first get of a large body reads the disk and later ones the page cache, so its figure depends on this time.
LARGE_SECONDS = 4
# The generator finds what it reads only if the same run has put it.
LARGE_STEPS, SMALL_STEPS = ("put-64m", "get-64m"), ("put-4k", "get-4k")


class Setup(NamedTuple):
    program: str
    nodes: int


# For each round, the figure of each step.
Rounds = list[dict[str, float]]


@functools.cache
def take_turns(options: Options, setups: tuple[Setup, ...], steps: tuple[str, ...], seconds: int) -> list[Rounds]:
    """Measures each setup on fresh servers. It is cached, because large gets and large puts come from the same turns."""
    results: list[tuple[Setup, Rounds]] = [(setup, []) for setup in setups]
    for number in range(1 if options.quick else ROUNDS):
        # The order alternates, so that a drift of the machine's speed favours no setup.
        for setup, rounds in reversed(results) if number % 2 else results:
            where = {"nodes": setup.nodes, "port_base": free_ports(setup.nodes)[0]}
            turn = argparse.Namespace(bench=options.bench, minio=options.minio, step=steps, seconds=seconds, **where)
            rounds.append(compare.measure(setup.program, turn))
    return [rounds for _, rounds in results]


def ratio(what: str, step: str, ours: Rounds, theirs: Rounds, bar: float | None, goal: float | None) -> Figure:
    ratios = [own[step] / other[step] for own, other in zip(ours, theirs, strict=True)]
    own, other = (statistics.median(figures[step] for figures in rounds) for rounds in (ours, theirs))
    measured = f"{own:#.3g} and {other:#.3g} {'ms' if step in SMALL_STEPS else 's/GiB'}"
    return Figure(what, statistics.median(ratios), measured + spread(ratios), bar=bar, goal=goal)


def large_bodies(options: Options) -> list[Rounds]:
    if not options.minio:
        raise Skipped("MinIO is not installed")
    setups = (Setup(options.binary, 3), Setup(options.minio, MINIO_DRIVES), Setup(options.binary, 6))
    return take_turns(options, setups, LARGE_STEPS, LARGE_SECONDS)


def large_gets(options: Options) -> Iterator[Figure]:
    three, minio, six = large_bodies(options)
    yield ratio("CPU of a get of 64 MiB ÷ MinIO, 3 nodes", "get-64m", three, minio, bar=1.0, goal=0.7)
    yield ratio("CPU of a get of 64 MiB ÷ MinIO, 6 nodes", "get-64m", six, minio, bar=1.6, goal=1.0)


def large_puts(options: Options) -> Iterator[Figure]:
    three, minio, _ = large_bodies(options)
    yield ratio("CPU of a put of 64 MiB ÷ MinIO, 3 nodes", "put-64m", three, minio, bar=None, goal=1.0)
