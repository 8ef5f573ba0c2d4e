"""`holdfast import` beside `rclone copy`, and whether the memory of an import grows with the number of keys."""

import json
import os
import resource
import shutil
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from scale.figures import Figure, Skipped, spread
from scale.many_objects import GROWTH_MAX, anonymous_mib
from scale.servers import Cluster, Options, Servers, holdfast, minio, scratch

NODES = 3
TRANSFERS = 32
ROUNDS = 2
SMALL_BYTES = 4096
# The generator's large objects have eight parts of 8 MiB.
LARGE_MIB = 64
KEYS, MIB = 100_000, 4096
QUICK_KEYS, QUICK_MIB = 1000, 128
SAMPLE_EVERY_S = 0.1


class Cost(NamedTuple):
    wall_s: float
    # Of the source, the nodes, and the program that was started.
    cpu_s: float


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
        if not shutil.which("rclone"):
            raise Skipped("rclone is not installed")
        yield from beside_rclone(options, source, "small", keys, f"{keys:,} objects of 4 KiB")
        yield from beside_rclone(options, source, "large", large, f"{large} objects of {LARGE_MIB} MiB")


def beside_rclone(options: Options, source: Servers, bucket: str, objects: int, what: str) -> Iterator[Figure]:
    costs: dict[Callable[[Options, Servers, Cluster, str], list[str]], list[Cost]] = {import_command: [], rclone_command: []}
    for number in range(1 if options.quick else ROUNDS):
        # The order alternates, so that neither program always finds the source's files in the page cache.
        for command in reversed(costs) if number % 2 else costs:
            with fresh_cluster(options, NODES) as cluster:
                prepared, pids = command(options, source, cluster, bucket), [int(source.flag("pids")), *cluster.pids]
                began, before_s = time.monotonic(), cpu_s(pids)
                run(cluster, prepared, **rclone_remotes(source, cluster))
                costs[command].append(Cost(time.monotonic() - began, cpu_s(pids) - before_s))
                require_objects(options, cluster, bucket, objects)
    for field, name, bar in (("wall_s", "time", 1.0), ("cpu_s", "CPU", None)):
        ours, theirs = ([getattr(cost, field) for cost in rounds] for rounds in costs.values())
        ratios = [own / other for own, other in zip(ours, theirs, strict=True)]
        measured = f"{statistics.median(ours):.1f} and {statistics.median(theirs):.1f} s{spread(ratios)}"
        yield Figure(f"{name} of an import ÷ rclone, {what}", statistics.median(ratios), measured, bar=bar)


def memory(options: Options, source: Servers, buckets: dict[str, int]) -> Iterator[Figure]:
    """A node's write buffers and caches fill with any writes, so the import is compared with a client that puts the same keys."""
    ratios = []
    for bucket, keys in buckets.items():
        with fresh_cluster(options, nodes=1) as node:
            imported = peak_mib(node, import_command(options, source, node, bucket))
            require_objects(options, node, bucket, keys)
        with fresh_cluster(options, nodes=1) as node:
            put = peak_mib(node, node.command("load", keys=keys, small_bytes=SMALL_BYTES, clients=TRANSFERS))
        ratios.append(imported / put)
        yield Figure(f"peak memory of an import ÷ a client's puts, {keys:,} objects", ratios[-1], f"{imported:.0f} and {put:.0f} MiB")
    few, many = buckets.values()
    yield Figure(f"that ratio: {many:,} objects ÷ {few:,}", ratios[1] / ratios[0], bar=GROWTH_MAX)


@contextmanager
def fresh_cluster(options: Options, nodes: int) -> Iterator[Cluster]:
    # Only rclone's requests would be in an access log.
    with scratch() as data, holdfast(options, data, nodes, log="warn") as cluster:
        yield cluster
    # The next turn shall not pay for the removal of these files.
    os.sync()


def import_command(options: Options, source: Servers, cluster: Cluster, bucket: str) -> list[str]:
    """Sets the remote, and returns the command that ends with the first pass."""
    with scratch() as directory:
        (directory / "secret").write_text(source.flag("secret-key"))
        key = ["--access-key", source.flag("access-key"), "--secret-key-file", str(directory / "secret")]
        run(cluster, [options.binary, "remote", "set", "old", source.flag("endpoint"), *key])
    return [options.binary, "import", "old", "--bucket", bucket, "--yes", "--wait"]


def rclone_command(_options: Options, _source: Servers, _cluster: Cluster, bucket: str) -> list[str]:
    return ["rclone", "copy", f"--config={os.devnull}", f"--transfers={TRANSFERS}", f"old:{bucket}", f"new:{bucket}"]


def rclone_remotes(source: Servers, cluster: Cluster) -> dict[str, str]:
    old = {"PROVIDER": "Minio", "ENDPOINT": source.flag("endpoint")}
    old |= {"ACCESS_KEY_ID": source.flag("access-key"), "SECRET_ACCESS_KEY": source.flag("secret-key")}
    new = {"PROVIDER": "Other", "ENDPOINT": cluster.flag("endpoint")}
    new |= {"ACCESS_KEY_ID": cluster.environment["AWS_ACCESS_KEY_ID"], "SECRET_ACCESS_KEY": cluster.environment["AWS_SECRET_ACCESS_KEY"]}
    remotes = {"OLD": old, "NEW": new}
    return {f"RCLONE_CONFIG_{remote}_{name}": value for remote in remotes for name, value in {"TYPE": "s3", **remotes[remote]}.items()}


def run(cluster: Cluster, command: list[str], **more: str) -> str:
    return subprocess.run(command, env=environment(cluster) | more, check=True, capture_output=True, text=True).stdout


def environment(cluster: Cluster) -> dict[str, str]:
    return {"PATH": os.environ["PATH"], **cluster.environment}


def require_objects(options: Options, cluster: Cluster, bucket: str, objects: int) -> None:
    """Counts what the cluster stores. A listing would also show what only the source has."""
    stored = json.loads(run(cluster, [options.binary, "bucket", "info", f"hf://{bucket}", "--json"]))["objects"]
    if stored != objects:
        raise RuntimeError(f"{stored:,} of {objects:,} objects have arrived")


def cpu_s(pids: list[int]) -> float:
    """The CPU time of these processes, and of our children that have ended."""
    ticks = sum(int(field) for pid in pids for field in Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13])
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return ticks / os.sysconf("SC_CLK_TCK") + children.ru_utime + children.ru_stime


def peak_mib(node: Cluster, command: list[str]) -> float:
    """The most anonymous memory that the node has while a command runs. The kernel keeps no such peak, so it is sampled."""
    samples = []
    with subprocess.Popen(command, env=environment(node), stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as running:
        while running.poll() is None:
            samples.append(anonymous_mib(node.pids[0]))
            time.sleep(SAMPLE_EVERY_S)
        _, errors = running.communicate()
    if running.returncode != 0:
        raise subprocess.CalledProcessError(running.returncode, command, stderr=errors)
    return max(samples)
