"""`holdfast backup create` and `holdfast restore` beside `rclone copy`, the cost of a second backup, and the memory of both commands.

In one round, three nodes are backed up to a directory on the same disk, and then rclone downloads the same bucket. Each result goes back
into three fresh nodes. CPU is that of the nodes and the command. Unlike rclone, a backup encrypts and syncs its files. Memory is the peak
anonymous memory of the command and of a single node.
"""

import os
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from scale import commands
from scale.commands import LARGE_MIB, NODES, QUICK_KEYS, QUICK_MIB, Cost, fresh_cluster, load_command, peaks, require_objects, run
from scale.figures import Figure
from scale.servers import Cluster, Options, scratch

KEYS, MIB = 200_000, 1024
# Reads fill the cache of rows, whose default grows with the machine. Both numbers of keys fill this one.
CACHE_BYTES = 32 << 20
BUCKET = "photos"
CHANGED_PERCENT = 1


class Archive(NamedTuple):
    create: list[str]
    restore: list[str]
    # Where rclone keeps its copy.
    files: Path


def key_counts(options: Options) -> tuple[int, int]:
    """The two numbers of keys at which memory is compared."""
    keys = options.backup_keys or (QUICK_KEYS if options.quick else KEYS)
    return max(keys // 10, 1), keys


def backups(options: Options) -> Iterator[Figure]:
    counts = key_counts(options)
    yield from memory(options, counts)
    # rclone needs minutes for all the keys.
    keys = max(counts[1] // 8, 100)
    large = max((options.backup_mib or (QUICK_MIB if options.quick else MIB)) // LARGE_MIB, 1)

    def load_small(cluster: Cluster) -> object:
        return run(cluster, load_command(cluster, BUCKET, keys))

    def load_large(cluster: Cluster) -> object:
        return cluster.run("put-64m", bucket=BUCKET, large_mib_max=large * LARGE_MIB, seconds=3600)

    yield from beside_rclone(options, load_small, keys, f"{keys:,} objects of 4 KiB", changed=keys * CHANGED_PERCENT // 100)
    yield from beside_rclone(options, load_large, large, f"{large} objects of {LARGE_MIB} MiB")


@contextmanager
def empty_archive(options: Options) -> Iterator[Archive]:
    with scratch() as directory:
        subprocess.run([options.binary, "backup", "key", directory / "key"], check=True, capture_output=True)
        place = [str(directory / "archive"), "--key-file", str(directory / "key")]
        yield Archive([options.binary, "backup", "create", *place], [options.binary, "restore", *place, "--yes"], directory / "files")


def cost(cluster: Cluster, command: list[str]) -> Cost:
    # A command shall not pay for the dirty pages of the one before it.
    os.sync()
    return commands.cost_of(run, cluster.pids, cluster, command, **commands.rclone_remote("cluster", cluster))


def beside_rclone(options: Options, load: Callable[[Cluster], object], objects: int, what: str, changed: int = 0) -> Iterator[Figure]:
    with empty_archive(options) as archive:
        download = commands.rclone_copy(f"cluster:{BUCKET}", str(archive.files))
        with fresh_cluster(options, NODES) as cluster:
            load(cluster)
            # Holdfast goes first, so any cache that the first reader warms helps rclone.
            first = cost(cluster, archive.create)
            yield from commands.beside_rclone("a backup", what, [first], [cost(cluster, download)])
            if changed:
                yield from second_backup(cluster, archive, changed, first)
        costs = []
        for command in (archive.restore, commands.rclone_copy(str(archive.files), f"cluster:{BUCKET}")):
            with fresh_cluster(options, NODES) as cluster:
                costs.append([cost(cluster, command)])
                require_objects(options, cluster, BUCKET, objects)
        yield from commands.beside_rclone("a restore", what, *costs)


def second_backup(cluster: Cluster, archive: Archive, changed: int, first: Cost) -> Iterator[Figure]:
    # The generator overwrites the first keys that it has loaded. They are scattered over the listing.
    run(cluster, load_command(cluster, BUCKET, changed))
    began = time.monotonic()
    backup = commands.result(cluster, archive.create)
    wall_s, what = time.monotonic() - began, f"a backup after {CHANGED_PERCENT} % has changed"
    measured = f"{backup['bytes_read']:,} of {backup['bytes']:,} bytes; {backup['bytes_written']:,} written"
    yield Figure(f"bodies that {what} reads", 100 * backup["bytes_read"] / backup["bytes"], measured, " %", bar=1.5 * CHANGED_PERCENT)
    yield Figure(f"time of {what} ÷ the first", wall_s / first.wall_s, f"{wall_s:.1f} and {first.wall_s:.1f} s")


def memory(options: Options, counts: tuple[int, int]) -> Iterator[Figure]:
    puts, saved, restored = [], [], []
    for keys in counts:
        with empty_archive(options) as archive:
            with fresh_cluster(options, nodes=1, cache_memory=CACHE_BYTES) as node:
                puts.append(peaks(node, load_command(node, BUCKET, keys)).node_mib)
                saved.append(peaks(node, archive.create))
            with fresh_cluster(options, nodes=1, cache_memory=CACHE_BYTES) as node:
                restored.append(peaks(node, archive.restore))
                require_objects(options, node, BUCKET, keys)
    for name, seen in (("backup create", saved), ("restore", restored)):
        yield commands.memory_growth(f"`{name}`", counts, [peak.command_mib for peak in seen])
        yield commands.memory_growth(f"the node during `{name}`", counts, [peak.node_mib for peak in seen], puts)
