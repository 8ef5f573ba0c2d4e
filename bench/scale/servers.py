"""Starts the servers of a benchmark on free loopback ports, and runs the load generator against them."""

import json
import random
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import compare

# With four drives MinIO stores two data and two parity shards, and so survives the loss of two, as three copies do.
MINIO_DRIVES = 4
# Above the ports of the tests, and below those that the kernel hands out for outgoing connections.
PORT_BASES = range(30_000, 32_700, 100)
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))

# One step of the load generator's JSON report.
Step = dict[str, Any]


@dataclass(frozen=True)
class Options:
    binary: str
    bench: str
    minio: str | None
    baseline: str | None
    objects: tuple[int, ...]
    quick: bool
    import_keys: int | None = None
    import_mib: int | None = None
    backup_keys: int | None = None
    backup_mib: int | None = None


class Servers:
    """S3 servers that are running."""

    def __init__(self, options: Options, access: list[str]) -> None:
        self.generator = [options.bench, *access, "--idle-after=0"]

    def flag(self, name: str) -> str:
        """The first value that the generator gets as `--name=value`."""
        return next(word.partition("=")[2] for word in self.generator if word.startswith(f"--{name}="))

    def use_first_endpoint(self) -> None:
        others = [word for word in self.generator if word.startswith("--endpoint=")][1:]
        self.generator = [word for word in self.generator if word not in others]

    def run(self, step: str, **flags: object) -> Step:
        """Runs a step of the load generator, which must have no errors. `small_bytes=1` stands for `--small-bytes=1`."""
        with tempfile.NamedTemporaryFile() as report:
            subprocess.run(self.command(step, json=report.name, **flags), check=True, capture_output=True)
            done: Step = json.load(report)["steps"][0]
        if done["errors"]:
            raise RuntimeError(f"{done['errors']} operations of {step} failed, the first with: {done['first_error']}")
        return done

    @contextmanager
    def under_load(self, step: str, **flags: object) -> Iterator[None]:
        """Runs a step in the background until the block ends."""
        with subprocess.Popen(self.command(step, seconds=3600, **flags), stdout=subprocess.DEVNULL) as load:
            try:
                yield
                if load.poll() is not None:
                    raise RuntimeError(f"the step {step} ended early, with status {load.returncode}")
            finally:
                load.kill()

    def command(self, step: str, **flags: object) -> list[str]:
        return [*self.generator, f"--step={step}", *(f"--{name.replace('_', '-')}={value}" for name, value in flags.items())]


class Cluster(Servers):
    """Nodes of `holdfast dev`."""

    def __init__(self, options: Options, access: list[str], data: Path) -> None:
        super().__init__(options, access)
        environment = dict(line.removeprefix("export ").split("=", 1) for line in (data / "env").read_text().splitlines())
        self.environment = environment
        self.rest_endpoints = environment["HOLDFAST_REST_ENDPOINTS"].split(",")
        self.pids = [int(pid) for pid in environment["HOLDFAST_PIDS"].split(",")]
        self.token = environment["HOLDFAST_ADMIN_TOKEN"]

    def metrics(self) -> dict[str, float]:
        """Each series, summed over the nodes. The scrape has no token, because with one the nodes would count all buckets."""
        sums: dict[str, float] = {}
        for endpoint in self.rest_endpoints:
            with HTTP.open(f"{endpoint}/metrics", timeout=60) as page:
                for line in page.read().decode().splitlines():
                    if line and not line.startswith("#"):
                        series, value = line.rsplit(" ", 1)
                        sums[series] = sums.get(series, 0) + float(value)
        return sums

    def can_compare(self) -> bool:
        """Whether every node has read its rows since its start, and so knows the fingerprints that comparisons need."""
        return all(self.get("/v1/cluster", node)["checked"]["read_through"] for node in range(len(self.rest_endpoints)))

    def get(self, path: str, node: int = 0) -> Any:
        request = urllib.request.Request(self.rest_endpoints[node] + path, headers={"Authorization": f"Bearer {self.token}"})
        with HTTP.open(request, timeout=60) as answer:
            return json.load(answer)


@contextmanager
def holdfast(options: Options, data: Path, nodes: int, **settings: object) -> Iterator[Cluster]:
    """Starts a cluster, or the one that is in `data` again. That one keeps its ports and settings."""
    ports_file = data / "ports.json"
    is_new = not ports_file.exists()
    if is_new:
        ports_file.write_text(json.dumps(free_ports(nodes)))
    flags = [f"--set={name}={json.dumps(value)}" for name, value in settings.items() if is_new]
    with compare.holdfast(options.binary, data, json.loads(ports_file.read_text()), *flags) as access:
        yield Cluster(options, access, data)


@contextmanager
def minio(options: Options, data: Path, drives: int = MINIO_DRIVES) -> Iterator[Servers]:
    """Starts MinIO on the drives in `data`."""
    assert options.minio
    # `compare.minio` names the drives after the ports.
    ports = sorted(int(drive.name) for drive in data.glob("[0-9]*")) or free_ports(drives)
    with compare.minio(options.minio, data, ports) as access:
        yield Servers(options, access)


@contextmanager
def scratch() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="holdfast-scale-") as directory:
        yield Path(directory)


def free_ports(nodes: int) -> list[int]:
    """The S3 port of each node. The two ports after it are free as well."""
    for base in random.sample(PORT_BASES, len(PORT_BASES)):
        ports = [base + 10 * node for node in range(nodes)]
        try:
            for port in (port + offset for port in ports for offset in range(3)):
                socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            continue
        return ports
    raise RuntimeError("no range of ports is free")


def until(condition: Callable[[], bool], within_s: float = 600, every_s: float = 0.1) -> None:
    deadline = time.monotonic() + within_s
    while not condition():
        if time.monotonic() > deadline:
            raise RuntimeError(f"{condition.__name__} did not hold within {within_s} s")
        time.sleep(every_s)


def cpu_ms(step: Step) -> float:
    """The servers' CPU time for one operation."""
    return float(step["server"]["cpu_ms_per_operation"])
