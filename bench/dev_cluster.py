"""Starts and stops the nodes of `holdfast dev`, for the benchmarks and for the fixtures of the tests."""

import re
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

# A slow machine that is also compiling needs a while.
READY_S_MAX = 120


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
