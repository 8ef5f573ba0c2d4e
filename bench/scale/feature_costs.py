"""The CPU of small requests with encryption, a quota or a condition, divided by that of plain ones.

Each feature has a bucket of 1,000 keys on one cluster of three nodes, and takes turns with a plain bucket. The figure is the median ratio
of five rounds with 16 clients. A conditional put creates a key with `If-None-Match`, and is compared with a plain put of a new key.
`bench/features.py` adds large bodies and events, and `bench/conditional.py` writers that race for one key.
"""

from collections.abc import Iterator

from scale.commands import NODES, run
from scale.figures import Figure, Table
from scale.servers import Options, holdfast, scratch
from scale.versions import FULL, GET, PUT, QUICK, ratio, turn

KEYS, CLIENTS = 1000, 16
# The flags of `bucket set` for each bucket.
BUCKETS = {"plain": [], "encrypted": ["--encrypt"], "quota": ["--quota=1PB"], "conditional": []}
# The row, the column, the feature's bucket and step, and the plain step.
COMPARISONS = [
    ("encryption", PUT, "encrypted", "put-4k", "put-4k"),
    ("encryption", GET, "encrypted", "get-4k", "get-4k"),
    ("a quota", PUT, "quota", "put-4k", "put-4k"),
    ("a condition", PUT, "conditional", "put-if-absent", "put-new"),
]


def feature_costs(options: Options) -> Iterator[Figure]:
    sizes = QUICK if options.quick else FULL
    with scratch() as data, holdfast(options, data, NODES) as cluster:
        for bucket, flags in BUCKETS.items():
            run(cluster, [options.binary, "mb", f"hf://{bucket}"])
            if flags:
                run(cluster, [options.binary, "bucket", "set", bucket, *flags])
            cluster.run("load", bucket=bucket, keys=KEYS)
        for feature, request, bucket, step, plain_step in COMPARISONS:
            operations = sizes.puts if request == PUT else sizes.gets
            own = turn(cluster, step, bucket, operations, keys=KEYS, clients=CLIENTS)
            plain = turn(cluster, plain_step, "plain", operations, keys=KEYS, clients=CLIENTS)
            figure = ratio(f"CPU of a {request} with {feature} ÷ without", sizes, (own, plain), bar=None)
            yield figure.shown(Table.FEATURES, feature, request)
