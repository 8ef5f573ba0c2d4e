"""The client's CPU for a `holdfast sync` that finds nothing to copy, divided by that of `mc mirror`.

Both take turns against the same single node, and each figure is the median ratio of five rounds. mc compares only lengths and times.
Without its cache, as in a new container, `sync` also reads every file. Objects of 64 KiB have chunks, which the cluster checks.
"""

import os
import shutil
import statistics
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from scale import commands
from scale.figures import Figure, Skipped, spread
from scale.servers import Cluster, Options, scratch

ROUNDS = 5
# The number of files, and the KiB of each.
TREES, QUICK_TREES = ((2000, 4), (20_000, 4), (2000, 64)), ((500, 4),)
FILES_PER_DIRECTORY = 100
# `sync` caches only files that have been unchanged for some seconds.
SETTLE_S = 3


def unchanged_sync(options: Options) -> Iterator[Figure]:
    with scratch() as home:
        require_mc(home)
    for files, kib in QUICK_TREES if options.quick else TREES:
        with scratch() as home, commands.fresh_cluster(options, nodes=1) as node:
            tree, copy = str(home / "tree"), str(home / "copy")
            write_tree(home / "tree", files, kib)
            commands.run(node, [options.binary, "mb", "hf://files"])
            commands.run(node, [options.binary, "cp", "-r", "-q", tree, "hf://files"], HOME=str(home))
            # mc takes a file that is older than its object for outdated, so it downloads to a younger copy.
            shutil.copytree(tree, copy, copy_function=shutil.copyfile)
            time.sleep(SETTLE_S)
            for what, ours, theirs, has_cache in (
                ("up", [tree, "hf://files"], [tree, "node/files"], True),
                ("down", ["hf://files", tree], ["node/files", copy], True),
                ("up without the cache", [tree, "hf://files"], [tree, "node/files"], False),
            ):
                rounds = []
                for _ in range(1 + (1 if options.quick else ROUNDS)):
                    if not has_cache:
                        shutil.rmtree(home / ".local/state/holdfast/sync")
                    rounds.append((sync_cpu_s(options, node, home, ours, files), mirror_cpu_s(node, home, theirs)))
                # The first round fills the cache.
                yield figure(f"{files:,} files of {kib} KiB, {what}", rounds[1:], bar=1 if has_cache else None)


def require_mc(home: Path) -> None:
    """Midnight Commander is called mc, too."""
    mc, variables = shutil.which("mc"), {"HOME": str(home), "MC_UPDATE": "off"}
    if not mc or b"MinIO" not in subprocess.run([mc, "--version"], env=variables, capture_output=True).stdout:
        raise Skipped("MinIO's mc is not installed")


def write_tree(tree: Path, files: int, kib: int) -> None:
    for number in range(files):
        directory = tree / f"folder-{number // FILES_PER_DIRECTORY:03}"
        directory.mkdir(parents=True, exist_ok=True)
        (directory / f"file-{number:05}.bin").write_bytes(os.urandom(kib << 10))


def sync_cpu_s(options: Options, node: Cluster, home: Path, ends: list[str], files: int) -> float:
    output, cpu_s = run_timed(node, [options.binary, "sync", *ends], HOME=str(home))
    if f"; {files} were the same" not in output:
        raise RuntimeError(f"sync has found changes: {output[-500:]}")
    return cpu_s


def mirror_cpu_s(node: Cluster, home: Path, ends: list[str]) -> float:
    alias = node.flag("endpoint").replace("://", f"://{':'.join(commands.key_of(node))}@")
    output, cpu_s = run_timed(node, ["mc", "mirror", "--json", *ends], HOME=str(home), MC_HOST_node=alias, MC_UPDATE="off")
    if '"source"' in output or '"error"' in output:
        raise RuntimeError(f"mc has found changes, or has failed: {output[:500]}")
    return cpu_s


def run_timed(node: Cluster, command: list[str], **variables: str) -> tuple[str, float]:
    before_s = commands.children_cpu_s()
    return commands.run(node, command, **variables), commands.children_cpu_s() - before_s


def figure(what: str, rounds: list[tuple[float, float]], bar: float | None) -> Figure:
    ratios = [own / other for own, other in rounds]
    own_ms, other_ms = (1000 * statistics.median(costs) for costs in zip(*rounds, strict=True))
    measured = f"{own_ms:.0f} and {other_ms:.0f} ms{spread(ratios)}"
    return Figure(f"client CPU of an unchanged sync ÷ mc mirror, {what}", statistics.median(ratios), measured, bar=bar, goal=1)
