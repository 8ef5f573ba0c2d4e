"""The CPU time of small puts and gets with the audit log, divided by that without it. One cluster does both in turns.

Every request is recorded, reads too, and no record goes to a bucket or a webhook. The CPU of a turn includes the seconds after it in which
the records are stored. The run fails unless every operation has left a record.
"""

import statistics
import time
from collections.abc import Iterator

from scale.commands import NODES, cpu_s, run
from scale.figures import Figure, Table, spread
from scale.servers import Cluster, Options, holdfast, scratch
from scale.versions import GET, PUT

ROUNDS, SECONDS, KEYS = 5, 4, 1000
# A node stores its records within 2 s, and that work belongs to the turn.
SETTLE_S = 3
RECORDS = "holdfast_audit_records_total"


def audit(options: Options) -> Iterator[Figure]:
    with scratch() as data, holdfast(options, data, NODES) as cluster:
        cluster.run("load", keys=KEYS)
        for step, request in (("get-4k", GET), ("put-4k", PUT)):
            cpu_ms: dict[bool, list[float]] = {False: [], True: []}
            for number in range(1 if options.quick else ROUNDS):
                # The order alternates, so that a drift of the machine's speed favours neither.
                for is_on in (False, True) if number % 2 else (True, False):
                    cpu_ms[is_on].append(turn(options, cluster, step, is_on))
            ratios = [on / off for on, off in zip(cpu_ms[True], cpu_ms[False], strict=True)]
            measured = f"{statistics.median(cpu_ms[True]):#.3g} and {statistics.median(cpu_ms[False]):#.3g} ms{spread(ratios)}"
            figure = Figure(f"CPU of a {request} with the audit log ÷ without, {NODES} nodes", statistics.median(ratios), measured)
            yield figure.shown(Table.FEATURES, "the audit log", request)


def turn(options: Options, cluster: Cluster, step: str, is_on: bool) -> float:
    """The nodes' CPU time for one operation, in milliseconds."""
    run(cluster, [options.binary, "audit", "enable" if is_on else "disable"])
    stored, before_s = cluster.metrics()[RECORDS], cpu_s(cluster.pids)
    operations: int = cluster.run(step, keys=KEYS, seconds=SECONDS)["operations"]
    time.sleep(SETTLE_S)
    spent_s = cpu_s(cluster.pids) - before_s
    records = cluster.metrics()[RECORDS] - stored
    if (records >= operations) != is_on:
        raise RuntimeError(f"{operations} operations left {records:.0f} records, with the log {'on' if is_on else 'off'}")
    return 1000 * spent_s / operations
