"""How the costs of one node grow with the number of its objects, and how long its restarts take."""

import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path

from scale.figures import Figure
from scale.servers import Cluster, Options, cpu_ms, holdfast, scratch, until

OBJECT_BYTES = 16
GROWTH_MAX = 1.3
STEPS = {"get-4k": "CPU of a get", "list-1000": "CPU of a page of 1,000 keys", "put-4k": "CPU of a put"}
# A node gives memory back when it has been idle for 12 s. The rest is for the last compactions.
IDLE_S = 30
MIB = 1 << 20

# The value and the unit of each thing that is measured.
Costs = dict[str, tuple[float, str]]


def many_objects(options: Options) -> Iterator[Figure]:
    loaded, first = 0, None
    with scratch() as data:
        for keys in options.objects:
            # An access log would be larger than the objects.
            with holdfast(options, data, nodes=1, log="warn") as node:
                load = node.run("load", keys=keys, skip_keys=loaded, small_bytes=OBJECT_BYTES)
                print(f"{keys:,} objects are loaded, after {load['seconds']:.0f} s", flush=True)
                loaded, costs = keys, measure(options, node, keys)
            first = first or costs
            for what, (value, unit) in costs.items() if costs is not first else ():
                measured = f"{value:#.3g} and {first[what][0]:#.3g} {unit}".replace(". ", " ")
                yield Figure(f"{what}: {keys:,} objects ÷ {options.objects[0]:,}", value / first[what][0], measured, bar=GROWTH_MAX)
            yield from restart(options, data, keys)


def measure(options: Options, node: Cluster, keys: int) -> Costs:
    time.sleep(IDLE_S // 2 if options.quick else IDLE_S)
    idle_mib = node.metrics()["process_resident_memory_bytes"] / MIB
    steps = {what: node.run(step, keys=keys, small_bytes=OBJECT_BYTES, seconds=1 if options.quick else 10) for step, what in STEPS.items()}
    peak_mib = max(step["server"]["peak_mib"] for step in steps.values())
    memory = {"memory under load": (peak_mib, "MiB"), "idle memory": (idle_mib, "MiB")}
    return {what: (cpu_ms(step), "ms") for what, step in steps.items()} | memory


def restart(options: Options, data: Path, keys: int) -> Iterator[Figure]:
    """Starts the stopped node, kills it during puts, and starts it again. Its files stay in the page cache."""
    for ending in ("a clean stop", "kill -9"):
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
