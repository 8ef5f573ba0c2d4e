"""Whether garbage collection frees bodies as fast as clients overwrite and delete them.

The gate (rule G1) is shortened from five minutes to seconds. That would hide a limit on the bodies that pass one gate, so their
number is reported too. One node takes the most writes on a small machine, and so reaches such a limit first.
"""

import statistics
import time
from collections.abc import Iterator

from scale.figures import Figure
from scale.servers import Options, holdfast, scratch

# Bodies above 32 KiB are stored as chunks, which only garbage collection removes.
BODY_BYTES = 33 * 1024
GATE_LIVES = 5
PUTS = 'holdfast_requests_total{front_end="s3",operation="PutObject",status="200"}'
SAMPLE_EVERY_S = 0.5
# Bodies are freed in bursts, one for each pass of about three gates. The slope needs several passes, and still scatters by a tenth.
MEASURED_S = 70
FREED_SHARE_MIN = 0.9


def garbage(options: Options) -> Iterator[Figure]:
    for nodes, gate_s in ((3, 2),) if options.quick else ((3, 4), (1, 10)):
        # The first passes are short and find little, so the backlog takes some gates to reach its steady size.
        made, freed = rates(options, nodes, gate_s, warm_up_s=3 * gate_s, measured_s=6 * gate_s if options.quick else MEASURED_S)
        what = f"bodies freed ÷ overwritten and deleted, {nodes} node{'s' * (nodes > 1)}"
        measured = f"{freed:,.0f} and {made:,.0f} a second; {freed * gate_s:,.0f} freed for each gate of {gate_s} s"
        yield Figure(what, freed / made, measured, bar=FREED_SHARE_MIN, more_is_better=True)


def rates(options: Options, nodes: int, gate_s: int, warm_up_s: int, measured_s: int) -> tuple[float, float]:
    """Bodies made and freed in a second."""
    times, made, freed = [], [], []
    settings = {"message_life_ms": 1000 * gate_s // GATE_LIVES, "dead_wait_s": 1}
    with scratch() as data, holdfast(options, data, nodes, **settings) as cluster:
        with cluster.under_load("churn", clients=64, small_bytes=BODY_BYTES):
            time.sleep(warm_up_s)
            end = time.monotonic() + measured_s
            while time.monotonic() < end:
                metrics = cluster.metrics()
                times.append(time.monotonic())
                # Each body is overwritten or deleted right after its put. Every node is a home of every key, and counts the same
                # backlog. It is taken in bytes, because the number of dead bodies includes tombstones.
                made.append(metrics[PUTS])
                freed.append(metrics[PUTS] - metrics["holdfast_dead_bytes"] / BODY_BYTES / nodes)
                time.sleep(SAMPLE_EVERY_S)
    return statistics.linear_regression(times, made).slope, statistics.linear_regression(times, freed).slope
