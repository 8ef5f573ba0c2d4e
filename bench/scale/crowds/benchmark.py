"""The figures of `crowds`, each from a fresh server. By default each store has one directory and 1 GiB of memory.

A crowd's bar is what MinIO serves, up to the default size. The clients share the server's cores, so a median time far above the
nominal one shows that the machine could not keep the rate.
"""

import resource
import statistics
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import NamedTuple

import memory_limit

from scale.crowds import slow_clients
from scale.crowds.slow_clients import Outcome
from scale.crowds.stores import MEMORY_MIB, OURS, THEIRS, Store, fresh_store
from scale.crowds.strangers import cleanup, first_and_last_parts_ms
from scale.figures import Cell, Figure, Skipped, Table, rounded
from scale.many_disks import require_minio
from scale.servers import Options

RATIO_BAR, LISTING_S_BAR = 1.5, 1.0
QUICK_CLIENTS, QUICK_S = 100, 4
# A cleanup can take under a second, and single ones then differ by half.
CLEANUP_ROUNDS = 5


class Crowd(NamedTuple):
    what: str
    run: Callable[[Store, int, int], Outcome]
    clients: int
    seconds: int
    goal: int


# An upload outlasts its first chunk of 4 MiB, which Holdfast must store while the crowd goes on.
UPLOADS = Crowd("uploads at 100 kB/s that are taken at once", slow_clients.uploads, 1_000, 44, 5_000)
DOWNLOADS = Crowd("downloads at 32 kB/s that are served at once", slow_clients.downloads, 2_000, 16, 10_000)


def crowds(options: Options) -> Iterator[Figure]:
    require_minio(options)
    if reason := memory_limit.why_unavailable():
        raise Skipped(reason)
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    # The page describes the default sizes, so other sizes are only printed.
    is_default = not any(value is not None for name, value in vars(options).items() if name.startswith("crowd_"))
    for figure in figures(options):
        yield figure if is_default else replace(figure, cells=())


def figures(options: Options) -> Iterator[Figure]:
    for crowd, clients in ((UPLOADS, options.crowd_uploads), (DOWNLOADS, options.crowd_downloads)):
        if clients != 0:
            yield at_once(options, crowd, clients or (QUICK_CLIENTS if options.quick else crowd.clients))
    # The other figures have fixed sizes, so a run for a chosen crowd leaves them out.
    if options.crowd_uploads is None and options.crowd_downloads is None:
        yield from beside_a_visitor(options)
        yield many_parts(options)


def cells(row: str, values: dict[str, float], unit: str = "") -> tuple[Cell, ...]:
    return tuple(Cell(Table.CROWDS, row, name, value, unit) for name, value in values.items())


def at_once(options: Options, crowd: Crowd, clients: int) -> Figure:
    outcomes, seconds = {}, QUICK_S if options.quick else crowd.seconds
    for name in (OURS, THEIRS):
        with fresh_store(options, name) as store:
            outcomes[name] = crowd.run(store, clients, seconds)
    what, mib = f"{crowd.what}, of {clients:,}", options.crowd_memory_mib or MEMORY_MIB
    measured = "; ".join([f"{seconds} s each, in {mib} MiB", *(f"{name}: {describe(outcome)}" for name, outcome in outcomes.items())])
    shown = cells(what, {name: outcome.served for name, outcome in outcomes.items()})
    shown += cells(f"peak memory with these {crowd.what.split()[0]}", {name: end.peak_mib for name, end in outcomes.items()}, " MiB")
    bar, goal = min(outcomes[THEIRS].served, crowd.clients), crowd.goal if clients >= crowd.goal and mib <= MEMORY_MIB else None
    return Figure(what, outcomes[OURS].served, measured, bar=bar, goal=goal, more_is_better=True, cells=shown)


def describe(outcome: Outcome) -> str:
    words = [f"{outcome.served:,} in a median of {outcome.median_s:.0f} s"]
    words += [f"{count:,} {failure}" for failure, count in outcome.failures.most_common()]
    return ", ".join([*words, f"peak of {outcome.peak_mib:.0f} MiB", *["**killed for lack of memory**"] * outcome.was_killed])


def beside_a_visitor(options: Options) -> Iterator[Figure]:
    batch_keys = 100 if options.quick else 1_000
    ratios, listings_s, measured = {}, {}, []
    for name in (OURS, THEIRS):
        with fresh_store(options, name) as store:
            rounds = [
                [cleanup(store, f"{kind}-{number}", batch_keys, has_visitor=kind == "visited") for kind in ("alone", "visited")]
                for number in range(1 if options.quick else CLEANUP_ROUNDS)
            ]
        alone_s, visited_s = (statistics.median(one.seconds for one in same) for same in zip(*rounds, strict=True))
        ratios[name], listings_s[name] = visited_s / alone_s, max(visited.slowest_listing_s for _, visited in rounds)
        measured.append(f"{name}: {rounded(visited_s)} and {rounded(alone_s)} s")
    what = f"ten `DeleteObjects` of {batch_keys:,} keys beside a light visitor ÷ without one"
    yield Figure(what, ratios[OURS], "; ".join(measured), bar=RATIO_BAR, cells=cells(what, ratios))
    what, theirs = "the same key's slowest listing meanwhile", f"{THEIRS}: {rounded(listings_s[THEIRS])} s"
    yield Figure(what, listings_s[OURS], theirs, " s", bar=LISTING_S_BAR, cells=cells(what, listings_s, " s"))


def many_parts(options: Options) -> Figure:
    count, ratios, measured = 1_600 if options.quick else 8_000, {}, []
    for name in (OURS, THEIRS):
        with fresh_store(options, name) as store:
            first_ms, last_ms = first_and_last_parts_ms(store, count)
        ratios[name] = last_ms / first_ms
        measured.append(f"{name}: {rounded(last_ms)} and {rounded(first_ms)} ms")
    what = f"CPU of the {count:,}th part of an unsigned upload ÷ the first"
    return Figure(what, ratios[OURS], "; ".join(measured), bar=RATIO_BAR, cells=cells(what, ratios))
