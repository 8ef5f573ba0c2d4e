"""Starts the servers of a benchmark on free loopback ports, and runs the load generator against them."""

import json
import os
import random
import secrets
import signal
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import compare
from dev_cluster import dev_cluster, read_environment

# With four drives MinIO stores two data and two parity shards, and so survives the loss of two, as three copies do.
MINIO_DRIVES = 4
# Above the ports of the tests, and below those that the kernel hands out for outgoing connections.
PORT_BASES = range(30_000, 32_700, 100)
PORTS_PER_NODE = 10
WARNINGS_SHOWN = 100
# A member counts as just returned for this long after its start (rule Q3).
JUST_RETURNED_S = 15
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))

# One step of the load generator's JSON report.
Step = dict[str, Any]


@dataclass(frozen=True)
class Options:
    """The command line of the benchmarks."""

    binary: str
    bench: str = "target/release/holdfast-bench"
    installed: str | None = None
    minio: str | None = None
    garage: str | None = None
    seaweedfs: str | None = None
    objects: tuple[int, ...] = ()
    quick: bool = False
    import_keys: int | None = None
    import_mib: int | None = None
    backup_keys: int | None = None
    backup_mib: int | None = None
    crowd_uploads: int | None = None
    crowd_downloads: int | None = None
    crowd_memory_mib: int | None = None
    crowd_disks: int | None = None
    crowd_requests_max: int | None = None
    sites_row: list[str] | None = None
    sites_mbit: tuple[float, ...] = ()
    sites_round_trip_ms: tuple[float, ...] = ()
    sites_logs: str | None = None
    sites_baseline: str | None = None
    sites_refill_keys: int | None = None


class Servers:
    """S3 servers that are running."""

    def __init__(self, options: Options, access: list[str]) -> None:
        self.generator = [options.bench, *access, "--idle-after=0"]

    def flag(self, name: str) -> str:
        """The first value that the generator gets as `--name=value`."""
        return next(word.partition("=")[2] for word in self.generator if word.startswith(f"--{name}="))

    def s3_port(self) -> int:
        """The port of the first endpoint."""
        return int(self.flag("endpoint").rpartition(":")[2])

    def use_first_endpoint(self) -> None:
        others = [word for word in self.generator if word.startswith("--endpoint=")][1:]
        self.generator = [word for word in self.generator if word not in others]

    def run(self, step: str, **flags: object) -> Step:
        """Runs a step of the load generator, which must have no errors. `small_bytes=1` stands for `--small-bytes=1`."""
        done = self.run_counting_errors(step, **flags)
        if done["errors"]:
            raise RuntimeError(f"{done['errors']} operations of {step} failed, the first with: {done['first_error']}")
        return done

    def run_counting_errors(self, step: str, **flags: object) -> Step:
        with tempfile.NamedTemporaryFile() as report:
            ended = subprocess.run(self.command(step, json=report.name, **flags), capture_output=True)
            # With many errors the generator fails, but still writes its report.
            if not (text := report.read()):
                ended.check_returncode()
        return dict(json.loads(text)["steps"][0])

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

    def __init__(self, options: Options, environment: dict[str, str]) -> None:
        endpoints = [f"--endpoint={url}" for url in environment["HOLDFAST_S3_ENDPOINTS"].split(",")]
        keys = [f"--access-key={environment['AWS_ACCESS_KEY_ID']}", f"--secret-key={environment['AWS_SECRET_ACCESS_KEY']}"]
        super().__init__(options, [*endpoints, f"--pids={environment['HOLDFAST_PIDS']}", *keys])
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
    with dev_cluster(options.binary, data / "cluster", data / "env", nodes, json.loads(ports_file.read_text())[0], flags):
        yield Cluster(options, read_environment(data / "env"))


class Machines(Servers):
    """Launchers with a worker for each disk."""

    def __init__(self, options: Options, access: list[str], launcher_pids: list[int], worker_ports: list[int]) -> None:
        super().__init__(options, access)
        self.launcher_pids, self.worker_ports = launcher_pids, worker_ports
        self.has_killed = False

    def get(self, path: str, worker: int = 0) -> Any:
        url, headers = f"http://127.0.0.1:{self.worker_ports[worker]}{path}", {"Authorization": f"Bearer {self.flag('secret-key')}"}
        with HTTP.open(urllib.request.Request(url, headers=headers), timeout=60) as answer:
            return json.load(answer)

    def kill_worker(self, directory: Path) -> None:
        workers = [pid for launcher in self.launcher_pids for pid in children(launcher)]
        (pid,) = (pid for pid in workers if Path(f"/proc/{pid}/cmdline").read_text().endswith(f"{directory}\0"))
        os.kill(pid, signal.SIGKILL)
        self.has_killed = True


def data_directory(data: Path, machine: int, disk: int) -> Path:
    """Each has a parent of its own, on which a benchmark can mount a disk."""
    return data / f"m{machine}" / f"disk{disk + 1}" / f"d{disk + 1}"


@contextmanager
def launchers(options: Options, data: Path, disks: int, machines: int = 1, flags: Sequence[str] = ()) -> Iterator[Machines]:
    """Founds a cluster of machines with many disks, or starts the one in `data` again. In `flags`, `{machine}` stands for its number.

    The generator counts the CPU of the launchers and of all their workers.
    """
    if not (data / "secret").exists():
        # Each disk has a node port and a REST port, after the two that all share (rule K4).
        slots = -(-(2 + 2 * disks) // PORTS_PER_NODE)
        (data / "ports.json").write_text(json.dumps(free_ports(machines * slots, PORTS_PER_NODE)[::slots]))
        (data / "secret").touch(0o600)
        (data / "secret").write_text(secrets.token_hex(24))
    ports, secret = json.loads((data / "ports.json").read_text()), (data / "secret").read_text()
    # A server with one disk has no workers, and answers on the shared REST port.
    worker_ports = [port + (3 + 2 * disk if disks > 1 else 1) for port in ports for disk in range(disks)]
    environment = {"HOLDFAST_ROOT_ACCESS_KEY": "BENCHMARKROOTKEY", "HOLDFAST_ROOT_SECRET_KEY": secret, "HOLDFAST_ADMIN_TOKEN": secret}
    founding = [f"--cluster-of={machines * disks}", f"--join=127.0.0.1:{ports[0] + 2}", f"--cluster-secret-file={data / 'secret'}"]
    with ExitStack() as running, (data / "log").open("wb") as log:
        processes = []
        for number, port in enumerate(ports):
            directories = [data_directory(data, number, disk) for disk in range(disks)]
            for directory in directories:
                directory.mkdir(parents=True, exist_ok=True)
            command = [options.binary, "server", *(f"--data={directory}" for directory in directories), "--allow-shared-disk"]
            command += [f"--{name}-bind=127.0.0.1:{port + offset}" for offset, name in enumerate(("s3", "rest", "node"))]
            command += [f"--name=m{number}", f"--host=m{number}", "--shutdown-delay-s=0", *(founding if machines > 1 else [])]
            command += [flag.replace("{machine}", str(number)) for flag in flags]
            processes.append(running.enter_context(subprocess.Popen(command, env=environment, stdout=log, stderr=log)))
            running.callback(processes[-1].terminate)

        def sees_all_members(port: int) -> bool:
            request = urllib.request.Request(f"http://127.0.0.1:{port}/v1/cluster", headers={"Authorization": f"Bearer {secret}"})
            with suppress(OSError), HTTP.open(request, timeout=10) as answer:
                return bool(sum(member["up"] for member in json.load(answer)["members"]) == machines * disks)
            return False

        def all_workers_serve() -> bool:
            if any(process.poll() is not None for process in processes):
                raise RuntimeError(f"a launcher has ended: {(data / 'log').read_text()[-2000:]}")
            return all(map(sees_all_members, worker_ports))

        def pids() -> list[int]:
            return sorted(pid for process in processes for pid in (process.pid, *children(process.pid)))

        try:
            until(all_workers_serve, within_s=300, every_s=0.5)
            counted = pids()
            keys = [f"--access-key={environment['HOLDFAST_ROOT_ACCESS_KEY']}", f"--secret-key={secret}"]
            access = [*(f"--endpoint=http://127.0.0.1:{port}" for port in ports), f"--pids={','.join(map(str, counted))}", *keys]
            servers = Machines(options, access, [process.pid for process in processes], worker_ports)
            yield servers
        except RuntimeError as error:
            # The log is removed with the data.
            warnings = [line for line in (data / "log").read_text().splitlines() if '"level":"INFO"' not in line]
            raise RuntimeError("\n".join([str(error), *warnings[-WARNINGS_SHOWN:]])) from error
        if pids() != counted and not servers.has_killed:
            raise RuntimeError("a worker has ended during the measurement, so its CPU time is missing")


def children(pid: int) -> list[int]:
    found: list[int] = []
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with suppress(FileNotFoundError):
            found += map(int, (thread / "children").read_text().split())
    return found


@contextmanager
def minio(options: Options, data: Path, drives: int = MINIO_DRIVES, **settings: str) -> Iterator[Servers]:
    """Starts MinIO on the drives in `data`."""
    assert options.minio
    # `compare.minio` names the drives after the ports.
    ports = sorted(int(drive.name) for drive in data.glob("[0-9]*")) or free_ports(drives)
    with compare.minio(options.minio, data, ports, **settings) as access:
        yield Servers(options, access)


@contextmanager
def scratch() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="holdfast-scale-") as directory:
        yield Path(directory)


def free_ports(nodes: int, used: int = 3) -> list[int]:
    """The S3 port of each node. It is the first of so many free ports."""
    for base in random.sample(PORT_BASES, len(PORT_BASES)):
        ports = [base + PORTS_PER_NODE * node for node in range(nodes)]
        try:
            for port in (port + offset for port in ports for offset in range(used)):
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


def await_steady_state(options: Options) -> None:
    """Waits until fresh servers no longer look for writes that they may have missed. Until then a get sends thrice the messages."""
    time.sleep(0 if options.quick else JUST_RETURNED_S)


def cpu_ms(step: Step) -> float:
    """The servers' CPU time for one operation."""
    return float(step["server"]["cpu_ms_per_operation"])
