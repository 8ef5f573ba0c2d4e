"""Starts and stops the nodes of `holdfast dev`, for the benchmarks, the generators and the fixtures of the tests."""

import random
import re
import socket
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

# A slow machine that is also compiling needs a while.
READY_S_MAX = 120
# Node i listens on base + 10·i, +1 and +2. The rest is for the nodes and gateways that a test adds.
PORTS_PER_CLUSTER = 250
# These lie below the range that the kernel hands out for outgoing connections.
PORT_BASES = range(18_000, 30_000, PORTS_PER_CLUSTER)


@contextmanager
def reserved_ports() -> Iterator[int]:
    """The first of a range of free TCP ports. The UDP port of the same number is the lock that keeps other workers out."""
    for base in random.sample(PORT_BASES, len(PORT_BASES)):
        with socket.socket(type=socket.SOCK_DGRAM) as lock:
            try:
                lock.bind(("127.0.0.1", base))
                for port in range(base, base + PORTS_PER_CLUSTER):
                    socket.create_server(("127.0.0.1", port)).close()
            except OSError:
                continue
            yield base
            return
    raise RuntimeError("no range of ports is free")


@contextmanager
def dev_cluster(binary: str | Path, data: Path, env_file: Path, nodes: int, port_base: int, flags: Sequence[str] = ()) -> Iterator[None]:
    """Founds a cluster, or starts the one in `data` again. The nodes are always stopped, also after a start that failed."""
    start = [binary, "dev", "--detach", f"--nodes={nodes}", f"--port-base={port_base}", "--data", data, "--env-file", env_file, *flags]
    log = env_file.with_name("dev.log")
    try:
        with log.open("wb") as output:
            status = subprocess.run(start, stdout=output, stderr=output, timeout=READY_S_MAX).returncode
        if status != 0:
            raise RuntimeError(f"`holdfast dev` ended with status {status}:\n{log.read_text()}")
        yield
    finally:
        stopped = subprocess.run([binary, "dev", "stop", "--data", data], capture_output=True, text=True)
        if stopped.returncode != 0:
            print(f"the cluster in {data} was not stopped: {stopped.stderr}")


def read_environment(env_file: Path) -> dict[str, str]:
    """The endpoints, keys and process ids that `--env-file` has received."""
    pairs = re.findall(r"^(?:export )?(\w+)=(.*)$", env_file.read_text(), re.MULTILINE)
    return {name: value.strip("\"'") for name, value in pairs}
