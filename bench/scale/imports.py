"""`holdfast import` beside `rclone copy`, and whether the memory of an import grows with the number of keys.

The source is MinIO on one drive. Both commands take turns, each into three fresh nodes. The time ends with the import's first pass, without
`import finish`. CPU is that of MinIO, the nodes and the command. Memory is the peak anonymous memory of a single node.
"""

from collections.abc import Iterator

from scale import commands
from scale.commands import LARGE_MIB, NODES, QUICK_KEYS, QUICK_MIB, SMALL_BYTES, TRANSFERS, Cost, fresh_cluster, peaks, require_objects
from scale.figures import Figure, Skipped
from scale.many_objects import GROWTH_MAX
from scale.servers import Cluster, Options, Servers, minio, scratch

ROUNDS = 2
KEYS, MIB = 100_000, 4096


def imports(options: Options) -> Iterator[Figure]:
    if not options.minio:
        raise Skipped("MinIO is not installed")
    keys = options.import_keys or (QUICK_KEYS if options.quick else KEYS)
    mib = options.import_mib or (QUICK_MIB if options.quick else MIB)
    few, large = max(keys // 10, 1), max(mib // LARGE_MIB, 1)
    with scratch() as data, minio(options, data, drives=1) as source:
        source.run("load", bucket="few", keys=few, small_bytes=SMALL_BYTES, clients=TRANSFERS)
        source.run("load", bucket="small", keys=keys, small_bytes=SMALL_BYTES, clients=TRANSFERS)
        source.run("put-64m", bucket="large", large_mib_max=large * LARGE_MIB, seconds=3600)
        print("MinIO is loaded", flush=True)
        yield from memory(options, source, {"few": few, "small": keys})
        yield from beside_rclone(options, source, "small", keys, f"{keys:,} objects of 4 KiB")
        yield from beside_rclone(options, source, "large", large, f"{large} objects of {LARGE_MIB} MiB")


def beside_rclone(options: Options, source: Servers, bucket: str, objects: int, what: str) -> Iterator[Figure]:
    rclone = commands.rclone_copy(f"old:{bucket}", f"new:{bucket}")
    ours: list[Cost] = []
    theirs: list[Cost] = []
    for number in range(1 if options.quick else ROUNDS):
        # The order alternates, so that neither program always finds the source's files in the page cache.
        for costs in (theirs, ours) if number % 2 else (ours, theirs):
            with fresh_cluster(options, NODES) as cluster:
                command = import_command(options, source, cluster, bucket) if costs is ours else rclone
                remotes = commands.rclone_remote("old", source) | commands.rclone_remote("new", cluster)
                costs.append(commands.cost_of(commands.run, [int(source.flag("pids")), *cluster.pids], cluster, command, **remotes))
                require_objects(options, cluster, bucket, objects)
    yield from commands.beside_rclone("an import", what, ours, theirs)


def memory(options: Options, source: Servers, buckets: dict[str, int]) -> Iterator[Figure]:
    """A node's write buffers and caches fill with any writes, so the import is compared with a client that puts the same keys."""
    ratios = []
    for bucket, keys in buckets.items():
        with fresh_cluster(options, nodes=1) as node:
            imported = peaks(node, import_command(options, source, node, bucket)).node_mib
            require_objects(options, node, bucket, keys)
        with fresh_cluster(options, nodes=1) as node:
            put = peaks(node, commands.load_command(node, bucket, keys)).node_mib
        ratios.append(imported / put)
        yield Figure(f"peak memory of an import ÷ a client's puts, {keys:,} objects", ratios[-1], f"{imported:.0f} and {put:.0f} MiB")
    few, many = buckets.values()
    yield Figure(f"that ratio: {many:,} objects ÷ {few:,}", ratios[1] / ratios[0], bar=GROWTH_MAX)


def import_command(options: Options, source: Servers, cluster: Cluster, bucket: str) -> list[str]:
    """Sets the remote, and returns the command that ends with the first pass."""
    commands.set_remote(options, cluster, "old", source)
    return [options.binary, "import", "old", "--bucket", bucket, "--yes", "--wait"]
