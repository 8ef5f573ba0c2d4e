"""The CPU of a replicated put, the lag under load, and whether the memory of the first pass grows with the number of keys.

Three nodes send to a replica of one node on the same cores. Puts into a plain and a replicated bucket take turns, with 32 clients. The lag
is the one that the status reports while the clients put as fast as they can. Memory is measured as in `backups.py`.
"""

import statistics
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from scale import commands
from scale.backups import BUCKET, CACHE_BYTES, key_counts
from scale.commands import NODES, TRANSFERS, cpu_s, fresh_cluster, load_command, peaks, require_objects, run
from scale.figures import Figure, spread
from scale.many_objects import anonymous_mib
from scale.servers import Cluster, Options, until

ROUNDS = 3
PUTS, QUICK_PUTS = 4000, 200
LOAD_S, QUICK_LOAD_S = 15, 3
# Each sample makes a node read the queue, which must not become a load of its own.
SAMPLE_EVERY_S = 0.5


def replication(options: Options) -> Iterator[Figure]:
    with fresh_cluster(options, NODES) as origin, replica_of(options, origin) as replica:
        run(origin, [options.binary, "mb", f"hf://{BUCKET}"])
        start(options, origin)
        wait_until_sent(origin)
        yield from cpu(options, origin, replica)
        for clients in (1, TRANSFERS):
            yield from lag(options, origin, clients)
        # The puts that the end of the load has cut off are queued late, because their outcome was unknown.
        until(lambda: object_count(replica) == object_count(origin), every_s=SAMPLE_EVERY_S)
    yield from memory(options)


@contextmanager
def replica_of(options: Options, origin: Cluster) -> Iterator[Cluster]:
    """A single node, because the second site would have cores of its own."""
    with fresh_cluster(options, nodes=1) as replica:
        run(replica, [options.binary, "mb", "--replica", f"hf://{BUCKET}"])
        commands.set_remote(options, origin, "offsite", replica)
        yield replica


def start(options: Options, origin: Cluster) -> None:
    run(origin, [options.binary, "bucket", "set", BUCKET, "--replicate-to", f"offsite/{BUCKET}"])


def object_count(cluster: Cluster) -> int:
    return int(cluster.get(f"/v1/buckets/{BUCKET}")["objects"])


def status(origin: Cluster) -> Any:
    return origin.get("/v1/replication")["buckets"][0]


def is_sent(origin: Cluster) -> bool:
    now = status(origin)
    return bool(now["last_pass"]) and not now["writes_waiting"]


def wait_until_sent(origin: Cluster) -> None:
    until(lambda: is_sent(origin), every_s=SAMPLE_EVERY_S)


def cpu(options: Options, origin: Cluster, replica: Cluster) -> Iterator[Figure]:
    """The CPU of a replicated put includes all that the nodes do until the replica has confirmed it."""
    puts = QUICK_PUTS if options.quick else PUTS
    plain_ms, origin_ms, replica_ms = [], [], []
    for _ in range(1 if options.quick else ROUNDS):
        before_s = cpu_s(origin.pids)
        run(origin, load_command(origin, "plain", puts))
        between_s, replica_s = cpu_s(origin.pids), cpu_s(replica.pids)
        run(origin, load_command(origin, BUCKET, puts))
        wait_until_sent(origin)
        plain_ms.append(1000 * (between_s - before_s) / puts)
        origin_ms.append(1000 * (cpu_s(origin.pids) - between_s) / puts)
        replica_ms.append(1000 * (cpu_s(replica.pids) - replica_s) / puts)
    ratios = [replicated / plain for replicated, plain in zip(origin_ms, plain_ms, strict=True)]
    own, plain, there = map(statistics.median, (origin_ms, plain_ms, replica_ms))
    measured = f"{own:#.3g} and {plain:#.3g} ms{spread(ratios)}; the replica's node takes {there:#.3g} ms"
    yield Figure(f"CPU of a put of 4 KiB: replicated ÷ plain, {NODES} nodes", statistics.median(ratios), measured)


def lag(options: Options, origin: Cluster, clients: int) -> Iterator[Figure]:
    lags_s = []
    with origin.under_load("put-4k", bucket=BUCKET, clients=clients):
        began, before = time.monotonic(), successful_requests(origin)
        while time.monotonic() - began < (QUICK_LOAD_S if options.quick else LOAD_S):
            time.sleep(SAMPLE_EVERY_S)
            lags_s.append(status(origin)["lag_ms"] / 1000)
        rate = (successful_requests(origin) - before) / (time.monotonic() - began)
    ended = time.monotonic()
    wait_until_sent(origin)
    measured = f"worst {max(lags_s):.1f} s; {rate:,.0f} puts a second; all sent {time.monotonic() - ended:.1f} s after the last"
    yield Figure(f"median lag under puts of 4 KiB, {clients} client{'s' * (clients > 1)}", statistics.median(lags_s), measured, " s")


def successful_requests(origin: Cluster) -> float:
    wanted = ("holdfast_requests_total{", 'front_end="s3"', 'status="200"')
    return sum(value for series, value in origin.metrics().items() if all(part in series for part in wanted))


def memory(options: Options) -> Iterator[Figure]:
    counts = key_counts(options)
    puts, senders, receivers = [], [], []
    for keys in counts:
        with fresh_cluster(options, nodes=1, cache_memory=CACHE_BYTES) as origin, replica_of(options, origin) as replica:
            puts.append(peaks(origin, load_command(origin, BUCKET, keys)).node_mib)
            start(options, origin)
            began, (sender_mib, receiver_mib) = time.monotonic(), peaks_of_first_pass(origin, replica)
            wall_s = time.monotonic() - began
            require_objects(options, replica, BUCKET, keys)
        senders.append(sender_mib)
        receivers.append(receiver_mib)
    yield Figure("objects of 4 KiB that the first pass sends in a second, 1 node", keys / wall_s, f"{keys:,} in {wall_s:.1f} s")
    yield commands.memory_growth("the sender in the first pass", counts, senders, puts)
    yield commands.memory_growth("the replica in the first pass", counts, receivers, puts)


def peaks_of_first_pass(origin: Cluster, replica: Cluster) -> tuple[float, float]:
    samples = []

    def has_ended() -> bool:
        samples.append((anonymous_mib(origin.pids[0]), anonymous_mib(replica.pids[0])))
        return is_sent(origin)

    until(has_ended, within_s=24 * 3600)
    return max(sender for sender, _ in samples), max(receiver for _, receiver in samples)
