"""How the costs of one node grow with the number of its objects, and how long its restarts take.

For each size, one node is loaded with objects of 16 bytes. Idle memory is its anonymous memory half a minute later. The nodes then take
turns of 1 s. Before a turn, all tables of the node are read into the page cache, or for *cold* evicted from it. After a restart, a node
*can compare* once it has read its rows and knows its fingerprints.
"""

import os
import signal
import statistics
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

from scale.figures import Figure, spread
from scale.servers import Cluster, Options, cpu_ms, holdfast, scratch, until

OBJECT_BYTES = 16
GROWTH_MAX = 1.3
# The generator's step, its figure, and whether each turn begins with an empty page cache.
STEPS = [
    ("get-4k", "CPU of a get", False),
    ("list-1000", "CPU of a page of 1,000 keys", False),
    ("get-4k", "CPU of a get, cold", True),
    ("list-1000", "CPU of a page of 1,000 keys, cold", True),
    ("put-4k", "CPU of a put", False),
]
# A node gives memory back when it has been idle for 12 s. The rest is for the last compactions.
IDLE_S = 30
MIB = 1 << 20
# Many short turns, because the speed of a virtual machine drifts within seconds.
ROUNDS, TURN_S = 12, 1


def many_objects(options: Options) -> Iterator[Figure]:
    with ExitStack() as directories:
        data = {keys: directories.enter_context(scratch()) for keys in options.objects}
        with ExitStack() as running:
            # An access log would be larger than the objects.
            nodes = {keys: running.enter_context(holdfast(options, data[keys], nodes=1, log="warn")) for keys in data}
            for keys, node in nodes.items():
                load = node.run("load", keys=keys, small_bytes=OBJECT_BYTES)
                print(f"{keys:,} objects are loaded, after {load['seconds']:.0f} s", flush=True)
            yield from idle_memory(options, nodes)
            yield from growth(options, nodes, data)
        for keys, directory in data.items():
            yield from restart(options, directory, keys)


def idle_memory(options: Options, nodes: dict[int, Cluster]) -> Iterator[Figure]:
    """Leaves out the pages of the program, because the kernel may evict more of them during a longer load."""
    time.sleep(IDLE_S // 2 if options.quick else IDLE_S)
    yield from ratios("idle memory", "MiB", {keys: [anonymous_mib(node.pids[0])] for keys, node in nodes.items()})


def anonymous_mib(pid: int) -> float:
    """0 for a process that is ending."""
    fields = Path(f"/proc/{pid}/status").read_text().partition("RssAnon:")[2].split()
    return int(fields[0]) / 1024 if fields else 0


def growth(options: Options, nodes: dict[int, Cluster], data: dict[int, Path]) -> Iterator[Figure]:
    """The nodes take turns, so that a drift of the machine's speed favours no size."""
    peak_mib = dict.fromkeys(nodes, 0.0)
    for step, what, is_cold in STEPS:
        costs: dict[int, list[float]] = {keys: [] for keys in nodes}
        for number in range(1 if options.quick else ROUNDS):
            for keys in reversed(nodes) if number % 2 else nodes:
                set_page_cache(data[keys], is_cold)
                # With one seed, later rounds would find all their keys in the node's cache.
                done = nodes[keys].run(step, keys=keys, small_bytes=OBJECT_BYTES, seconds=TURN_S, seed=number + ROUNDS * is_cold)
                costs[keys].append(cpu_ms(done))
                peak_mib[keys] = max(peak_mib[keys], done["server"]["peak_mib"])
        yield from ratios(what, "ms", costs, None if is_cold else GROWTH_MAX)
    yield from ratios("memory under load", "MiB", {keys: [mib] for keys, mib in peak_mib.items()})


def set_page_cache(data: Path, is_cold: bool) -> None:
    """Evicts or reads all tables of a node. Some virtual machines evict idle pages although memory is free, and
    then only the smaller node would stay cached."""
    for path in data.glob("**/tables/*"):
        # A compaction may have removed the file.
        with suppress(FileNotFoundError), path.open("rb", buffering=0) as table:
            if is_cold:
                os.posix_fadvise(table.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            else:
                while table.read(MIB):
                    pass


def ratios(what: str, unit: str, rounds: dict[int, list[float]], bar: float | None = GROWTH_MAX) -> Iterator[Figure]:
    """Each larger size against the smallest."""
    (fewest, first), *others = rounds.items()
    for keys, own in others:
        each = [value / base for value, base in zip(own, first, strict=True)]
        measured = f"{statistics.median(own):#.3g} and {statistics.median(first):#.3g} {unit}".replace(". ", " ")
        yield Figure(f"{what}: {keys:,} objects ÷ {fewest:,}", statistics.median(each), measured + spread(each), bar=bar)


def restart(options: Options, data: Path, keys: int) -> Iterator[Figure]:
    """Starts the stopped node, kills it during puts, and starts it again. Its tables are in the page cache."""
    for ending in ("a clean stop", "kill -9"):
        set_page_cache(data, is_cold=False)
        began = time.monotonic()
        with holdfast(options, data, nodes=1) as node:
            node.run("get-once", keys=keys, small_bytes=OBJECT_BYTES, clients=1, operations=1)
            serves_s = time.monotonic() - began
            until(node.can_compare, within_s=3600)
            compares_s = time.monotonic() - began
            if ending == "a clean stop":
                with node.under_load("put-4k", keys=keys, small_bytes=OBJECT_BYTES):
                    time.sleep(1 if options.quick else 3)
                    os.kill(node.pids[0], signal.SIGKILL)
        what = f"start after {ending} until a get is answered, {keys:,} objects"
        yield Figure(what, serves_s, f"it can compare after {compares_s:.1f} s", " s")
