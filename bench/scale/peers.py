"""Starts Garage and SeaweedFS on loopback, as close to Holdfast's durability as their settings allow.

Neither codes objects as they arrive, so each keeps three copies on three servers, and survives two lost disks of data as 4+2 does.
bench/README.md says what remains unequal.
"""

import json
import secrets
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from scale.servers import Options, Servers, free_ports, until

COPIES = 3
READY_S_MAX = 120
# For 15 s after its election, SeaweedFS's master delays new volumes, and concurrent puts fail meanwhile.
MASTER_WARM_UP_S = 17


class Processes(ExitStack):
    """Servers that share a directory and a log, and are killed at the end of the block."""

    def __init__(self, data: Path) -> None:
        super().__init__()
        self.data = data
        self.started: list[subprocess.Popen[bytes]] = []

    def start(self, command: list[str], **variables: str) -> None:
        with (self.data / "log").open("ab") as log:
            environment = {"HOME": str(self.data), **variables}
            self.started.append(self.enter_context(subprocess.Popen(command, cwd=self.data, env=environment, stdout=log, stderr=log)))
        self.callback(self.started[-1].kill)

    def run(self, command: list[str], typed: str = "") -> str:
        where = {"HOME": str(self.data)}
        ended = subprocess.run(command, cwd=self.data, env=where, input=typed, text=True, capture_output=True, timeout=READY_S_MAX)
        ended.check_returncode()
        return ended.stdout

    def retry(self, action: Callable[[], object]) -> None:
        """Repeats an action that fails until the servers are ready."""
        failures: list[Exception] = []

        def has_succeeded() -> bool:
            if any(process.poll() is not None for process in self.started):
                raise RuntimeError("a server has ended")
            try:
                action()
            except (RuntimeError, subprocess.CalledProcessError) as failure:
                failures.append(failure)
                return False
            return True

        try:
            until(has_succeeded, READY_S_MAX, every_s=0.3)
        except RuntimeError as error:
            raise RuntimeError("\n".join(map(str, [error, *failures[-1:], (self.data / "log").read_text()[-2000:]]))) from error

    def servers(self, options: Options, s3_ports: list[int], access_key: str, secret_key: str) -> Servers:
        """Waits until each endpoint stores an object."""
        access = [f"--endpoint=http://127.0.0.1:{port}" for port in s3_ports]
        access += [f"--pids={','.join(str(process.pid) for process in self.started)}"]
        servers = Servers(options, [*access, f"--access-key={access_key}", f"--secret-key={secret_key}"])
        self.retry(lambda: servers.run("put-new", clients=len(s3_ports), operations=len(s3_ports)))
        return servers


def garage_settings(directory: Path, address: str, port: int, rpc_secret: str, block_size: str) -> str:
    return f"""
        metadata_dir = "{directory}/meta"
        data_dir = "{directory}/data"
        replication_factor = {COPIES}
        metadata_fsync = true
        data_fsync = true
        db_engine = "lmdb"
        block_size = "{block_size}"
        compression_level = "none"
        rpc_bind_addr = "{address}:{port + 1}"
        rpc_public_addr = "{address}:{port + 1}"
        rpc_secret = "{rpc_secret}"
        [s3_api]
        s3_region = "us-east-1"
        api_bind_addr = "{address}:{port}"
    """


def form_garage(processes: Processes, nodes: list[list[str]], zones: list[int], access_key: str, secret_key: str) -> None:
    """Makes one cluster of servers that have been started. Each of `nodes` is the start of a command line that reaches one."""
    processes.retry(lambda: [processes.run([*node, "status"]) for node in nodes])
    first, addresses = nodes[0], [processes.run([*node, "node", "id", "--quiet"]).strip() for node in nodes]
    for address in addresses[1:]:
        processes.run([*first, "node", "connect", address])
    for zone, address in zip(zones, addresses, strict=True):
        processes.run([*first, "layout", "assign", f"--zone=z{zone}", "--capacity=100G", address.partition("@")[0]])
    processes.run([*first, "layout", "apply", "--version=1"])
    processes.retry(lambda: processes.run([*first, "key", "import", "--yes", access_key, secret_key]))
    processes.run([*first, "key", "allow", "--create-bucket", access_key])


@contextmanager
def garage(options: Options, data: Path) -> Iterator[Servers]:
    """Garage's manual recommends LMDB, and blocks of 10 MiB for large objects. Compression is off, because the bodies are random."""
    assert options.garage
    ports, rpc_secret = free_ports(COPIES), secrets.token_hex(32)
    access_key, secret_key = f"GK{secrets.token_hex(12)}", secrets.token_hex(32)
    nodes = [[options.garage, f"--config={port}.toml"] for port in ports]
    with Processes(data) as processes:
        for node, port in zip(nodes, ports, strict=True):
            (data / f"{port}.toml").write_text(garage_settings(data / str(port), "127.0.0.1", port, rpc_secret, block_size="10MiB"))
            processes.start([*node, "server"], RUST_LOG="warn")
        form_garage(processes, nodes, list(range(COPIES)), access_key, secret_key)
        yield processes.servers(options, ports, access_key, secret_key)


@contextmanager
def seaweedfs(options: Options, data: Path) -> Iterator[Servers]:
    """One process has the master, the filer, the S3 gateway and a volume server. Two more volume servers have the other copies."""
    assert options.seaweedfs
    parts = ("s3", "master", "filer", "volume")
    # Each part has a port for HTTP, and the next one for gRPC.
    ports = free_ports(len(parts) + COPIES - 1)
    s3_port, master_port, _, *volume_ports = ports
    master = f"127.0.0.1:{master_port}.{master_port + 1}"
    credentials = {"accessKey": "bench", "secretKey": secrets.token_hex(16)}
    (data / "s3.json").write_text(json.dumps({"identities": [{"name": "bench", "credentials": [credentials], "actions": ["Admin"]}]}))
    loopback = ["-ip=127.0.0.1", "-ip.bind=127.0.0.1"]
    for port in volume_ports:
        (data / str(port)).mkdir()
    server = [options.seaweedfs, "server", *loopback, f"-dir={volume_ports[0]}", "-master.telemetry=false", "-master.peers=none"]
    server += [f"-master.defaultReplication=00{COPIES - 1}", "-filer.localSocket=filer.sock"]
    server += ["-s3", "-s3.config=s3.json", "-s3.ip.bind=127.0.0.1", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock"]
    for part, port in zip(parts, ports, strict=False):
        server += [f"-{part}.port={port}", f"-{part}.port.grpc={port + 1}"]
    with Processes(data) as processes:
        for part, port in zip(parts, ports, strict=False):
            # A killed server leaves these sockets behind.
            processes.callback(Path(f"/tmp/seaweedfs-{part}-grpc-{port + 1}.sock").unlink, missing_ok=True)
        processes.start(server)
        for port in volume_ports[1:]:
            own = [f"-dir={port}", f"-port={port}", f"-port.grpc={port + 1}"]
            processes.start([options.seaweedfs, "volume", *loopback, f"-master={master}", *own])
        time.sleep(MASTER_WARM_UP_S)
        servers = processes.servers(options, [s3_port], credentials["accessKey"], credentials["secretKey"])
        # This is the setting for syncs, although the S3 gateway of release 4.18 ignores it.
        processes.run([options.seaweedfs, "shell", f"-master={master}"], "fs.configure -locationPrefix=/buckets/ -fsync -apply\n")
        yield servers
