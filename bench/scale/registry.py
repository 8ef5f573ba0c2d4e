"""What the registry of buckets costs: for gets that use many buckets, and for a change of one bucket."""

import statistics
from collections.abc import Iterator

from scale.figures import Figure, spread
from scale.servers import Options, cpu_ms, holdfast, scratch

BUCKETS = 1_000
NODES = 9
# Four for each node.
CLIENTS = 36


def many_buckets(options: Options) -> Iterator[Figure]:
    """The same keys lie once in one bucket and once in a bucket each. Gets of the two take turns on one cluster."""
    placements = [{"bucket": "one", "buckets": 1}, {"bucket": "many", "buckets": BUCKETS}]
    costs: list[list[float]] = [[], []]
    with scratch() as data, holdfast(options, data, NODES) as cluster:
        for placement in placements:
            for step in ("create-buckets", "load", "get-4k"):
                cluster.run(step, keys=BUCKETS, clients=CLIENTS, seconds=1, **placement)
        for _ in range(1 if options.quick else 3):
            for placement, cost in zip(placements, costs, strict=True):
                # A turn outlasts a lease of 2 s, so that it pays for renewals.
                cost.append(cpu_ms(cluster.run("get-4k", keys=BUCKETS, clients=CLIENTS, seconds=3, **placement)))
    one, many = costs
    ratios = [scattered / single for scattered, single in zip(many, one, strict=True)]
    measured = f"{statistics.median(many):.3f} and {statistics.median(one):.3f} ms{spread(ratios)}"
    yield Figure(f"CPU of a get over {BUCKETS:,} buckets ÷ over one, {NODES} nodes", statistics.median(ratios), measured, bar=1.15, goal=1)


def bucket_changes(options: Options) -> Iterator[Figure]:
    """Every node serves gets of the bucket meanwhile, so each has the old settings in its cache."""
    with scratch() as data, holdfast(options, data, nodes=3) as cluster:
        cluster.run("load", keys=100)
        with cluster.under_load("get-4k", keys=100, clients=3):
            for step, operation in (("put-tags", "PutBucketTagging"), ("put-cors", "PutBucketCors")):
                done = cluster.run(step, clients=1, operations=20, seconds=1 if options.quick else 4)
                measured = f"the slowest of {done['operations']} took {done['p999_ms']:,.0f} ms"
                yield Figure(f"median time of {operation}, 3 nodes", done["p50_ms"], measured, " ms", bar=200)
