"""The share of the nodes' CPU time that is spent under the core's lock. A node can use at most 1 ÷ that share of cores.

Samples of `perf` measure it best. The nodes' own counter has the wall time for which the lock was held. That includes the time
for which the holder was preempted, so on busy cores it is only an upper bound.
"""

import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from scale.figures import Figure, Skipped
from scale.servers import Cluster, Options, holdfast, scratch

KEYS = 20_000
LOCK_SECONDS, CPU_SECONDS = "holdfast_core_lock_held_seconds_total", "process_cpu_seconds_total"
# A prime, so that sampling does not keep step with a timer.
SAMPLES_PER_S = 499
# The build has no frame pointers, so perf copies this much of the stack for each sample, and unwinds the copy.
STACK_BYTES = 32_768
# The stack of a request is longer than that copy. It is unwound far enough once it shows code that never runs under the lock.
ABOVE_THE_LOCK = ("__rust_begin_short_backtrace", "tokio::runtime::task::harness", "hyper::", "holdfast_api::", "holdfast_objects::")
# With fewer such stacks, too many samples under the lock could be missed.
UNWOUND_SHARE_MIN = 0.9


def core_lock(options: Options) -> Iterator[Figure]:
    seconds = 1 if options.quick else 3
    with scratch() as data, holdfast(options, data, nodes=3) as cluster:
        cluster.run("load", keys=KEYS)
        for verb in ("put", "get"):
            with cluster.under_load(f"{verb}-4k", keys=KEYS):
                time.sleep(0.5)
                counted = counted_share(cluster, seconds)
                is_recorded = record(cluster, seconds, data / "perf.data")
            stacks = stacks_in(data / "perf.data") if is_recorded else []
            measured = [] if counted is None else [f"wall time by the nodes' counter: {100 * counted:.0f} % of their CPU time"]
            if (share := sampled_share(stacks)) is not None:
                measured.insert(0, f"{len(stacks):,} samples of perf")
            elif (share := counted) is None:
                raise Skipped(f"perf is missing or cannot unwind, and this build has no {LOCK_SECONDS}")
            yield Figure(f"CPU under the core's lock, {verb} of 4 KiB", 100 * share, "; ".join(measured), " %", bar=15, goal=8)


def counted_share(cluster: Cluster, seconds: int) -> float | None:
    before = cluster.metrics()
    if LOCK_SECONDS not in before:
        return None
    time.sleep(seconds)
    after = cluster.metrics()
    return (after[LOCK_SECONDS] - before[LOCK_SECONDS]) / (after[CPU_SECONDS] - before[CPU_SECONDS])


def record(cluster: Cluster, seconds: int, file: Path) -> bool:
    """False if perf is missing, or may not sample the kernel. Without the kernel's share, that of the lock would be too high."""
    command = ["perf", "record", "--no-buildid", "--no-buildid-cache", "--event=cpu-clock:uk", f"--freq={SAMPLES_PER_S}"]
    command += [f"--call-graph=dwarf,{STACK_BYTES}", f"--output={file}", f"--pid={','.join(map(str, cluster.pids))}"]
    return bool(shutil.which("perf")) and subprocess.run([*command, "--", "sleep", str(seconds)], capture_output=True).returncode == 0


def stacks_in(file: Path) -> list[str]:
    """The functions of each sample, one on each line."""
    command = ["perf", "script", f"--input={file}", "--fields=ip,sym", "--no-inline"]
    text = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    return [sample for sample in text.split("\n\n") if sample.strip()]


def sampled_share(stacks: list[str]) -> float | None:
    """None if perf could not unwind the stacks."""
    unwound = sum(any(name in stack for name in ABOVE_THE_LOCK) for stack in stacks)
    if not stacks or unwound < UNWOUND_SHARE_MIN * len(stacks):
        return None
    locked = sum("::take_input" in stack for stack in stacks)
    # Earlier builds have no such function. They hold the lock throughout `feed`, except while they apply effects.
    locked = locked or sum("Inner>::feed" in stack and "::apply_effect" not in stack for stack in stacks)
    return locked / len(stacks) if locked else None
