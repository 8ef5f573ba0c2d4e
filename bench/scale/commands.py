"""Runs commands against a cluster, and measures their time, CPU and memory."""

import json
import os
import resource
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from scale.figures import Figure, Skipped, spread
from scale.many_objects import GROWTH_MAX, anonymous_mib
from scale.servers import Cluster, Options, Servers, holdfast, scratch

NODES = 3
TRANSFERS = 32
SMALL_BYTES = 4096
# The generator's large objects have eight parts of 8 MiB.
LARGE_MIB = 64
QUICK_KEYS, QUICK_MIB = 1000, 128
SAMPLE_EVERY_S = 0.05


class Cost(NamedTuple):
    wall_s: float
    # Of the servers, and of the programs that were started.
    cpu_s: float


class Peaks(NamedTuple):
    node_mib: float
    command_mib: float


@contextmanager
def fresh_cluster(options: Options, nodes: int, **settings: object) -> Iterator[Cluster]:
    # An access log would cost rclone, which sends a request for each object, more than it costs our commands.
    with scratch() as data, holdfast(options, data, nodes, log="warn", **settings) as cluster:
        yield cluster
    # The next turn shall not pay for the removal of these files.
    os.sync()


def run(cluster: Cluster, command: list[str], **more: str) -> str:
    return subprocess.run(command, env=environment(cluster) | more, check=True, capture_output=True, text=True).stdout


def result(cluster: Cluster, command: list[str]) -> Any:
    """The last line that a command of Holdfast prints with `--json`."""
    return json.loads(run(cluster, [*command, "--json"]).splitlines()[-1])


def environment(cluster: Cluster) -> dict[str, str]:
    return {"PATH": os.environ["PATH"], **cluster.environment}


def key_of(servers: Servers) -> tuple[str, str]:
    return servers.flag("access-key"), servers.flag("secret-key")


def set_remote(options: Options, cluster: Cluster, name: str, remote: Servers) -> None:
    access_key, secret_key = key_of(remote)
    with scratch() as directory:
        (directory / "secret").write_text(secret_key)
        key = ["--access-key", access_key, "--secret-key-file", str(directory / "secret")]
        run(cluster, [options.binary, "remote", "set", name, remote.flag("endpoint"), *key])


def load_command(servers: Servers, bucket: str, keys: int) -> list[str]:
    return servers.command("load", bucket=bucket, keys=keys, small_bytes=SMALL_BYTES, clients=TRANSFERS)


def require_objects(options: Options, cluster: Cluster, bucket: str, objects: int) -> None:
    """Counts what the cluster stores. During an import, a listing would also show what only the source has."""
    stored = result(cluster, [options.binary, "bucket", "info", f"hf://{bucket}"])["objects"]
    if stored != objects:
        raise RuntimeError(f"{stored:,} of {objects:,} objects have arrived")


def rclone_copy(source: str, target: str) -> list[str]:
    if not shutil.which("rclone"):
        raise Skipped("rclone is not installed")
    return ["rclone", "copy", f"--config={os.devnull}", f"--transfers={TRANSFERS}", source, target]


def rclone_remote(name: str, servers: Servers) -> dict[str, str]:
    """The variables that define a remote of rclone."""
    access_key, secret_key = key_of(servers)
    settings = {"TYPE": "s3", "PROVIDER": "Other" if isinstance(servers, Cluster) else "Minio", "ENDPOINT": servers.flag("endpoint")}
    settings |= {"ACCESS_KEY_ID": access_key, "SECRET_ACCESS_KEY": secret_key}
    return {f"RCLONE_CONFIG_{name.upper()}_{setting}": value for setting, value in settings.items()}


def cost_of(action: Callable[..., object], pids: list[int], *arguments: object, **more: object) -> Cost:
    began, before_s = time.monotonic(), cpu_s(pids) + children_cpu_s()
    action(*arguments, **more)
    return Cost(time.monotonic() - began, cpu_s(pids) + children_cpu_s() - before_s)


def beside_rclone(who: str, what: str, ours: list[Cost], theirs: list[Cost]) -> Iterator[Figure]:
    """Both lists have one cost for each round."""
    for field, name, bar in (("wall_s", "time", 1.0), ("cpu_s", "CPU", None)):
        own, other = ([getattr(cost, field) for cost in rounds] for rounds in (ours, theirs))
        ratios = [one / another for one, another in zip(own, other, strict=True)]
        measured = f"{statistics.median(own):.1f} and {statistics.median(other):.1f} s{spread(ratios)}"
        yield Figure(f"{name} of {who} ÷ rclone, {what}", statistics.median(ratios), measured, bar=bar)


def cpu_s(pids: list[int]) -> float:
    ticks = sum(int(field) for pid in pids for field in Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13])
    return ticks / os.sysconf("SC_CLK_TCK")


def children_cpu_s() -> float:
    """The CPU time of our children that have ended."""
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return children.ru_utime + children.ru_stime


def peaks(node: Cluster, command: list[str]) -> Peaks:
    """The most anonymous memory of a single node and of a command while that runs. The kernel keeps no such peak, so it is sampled."""
    node_mib = command_mib = 0.0
    with tempfile.TemporaryFile() as errors:
        with subprocess.Popen(command, env=environment(node), stdout=subprocess.DEVNULL, stderr=errors) as running:
            while running.poll() is None:
                node_mib = max(node_mib, anonymous_mib(node.pids[0]))
                command_mib = max(command_mib, anonymous_mib(running.pid))
                time.sleep(SAMPLE_EVERY_S)
        if running.returncode != 0:
            errors.seek(0)
            raise subprocess.CalledProcessError(running.returncode, command, stderr=errors.read())
    return Peaks(node_mib, command_mib)


def memory_growth(what: str, keys: tuple[int, int], peaks_mib: list[float], puts_mib: list[float] | None = None) -> Figure:
    """A node's write buffers and caches fill with any writes, so its peak is first divided by the peak under a client's puts."""
    few, many = (peak / puts for peak, puts in zip(peaks_mib, puts_mib or [1, 1], strict=True))
    measured = f"{peaks_mib[1]:.0f} and {peaks_mib[0]:.0f} MiB"
    if puts_mib:
        what, measured = f"{what}, relative to puts", f"{measured}; under puts {puts_mib[1]:.0f} and {puts_mib[0]:.0f} MiB"
    return Figure(f"peak memory of {what}: {keys[1]:,} objects ÷ {keys[0]:,}", many / few, measured, bar=GROWTH_MAX)
