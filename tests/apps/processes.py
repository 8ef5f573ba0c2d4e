"""Runs servers and FUSE programs for the time of a job."""

import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from harness import WORK


def answers(url: str) -> bool:
    try:
        with urllib.request.urlopen(url, timeout=10):
            return True
    except OSError:
        return False


@contextmanager
def running(name: str, script: str, is_ready: Callable[[], bool]) -> Iterator[None]:
    """Runs a script. Its last command must stay in the foreground and end on SIGTERM."""
    *first, last = script.replace("\\\n", "").splitlines()
    command = ["bash", "-euc", "\n".join([*first, f"exec {last}"])]
    log = WORK / f"{name}.log"
    with log.open("ab") as output:
        process = subprocess.Popen(command, cwd=WORK, stdout=output, stderr=output)
    try:
        deadline = time.monotonic() + 60
        while not is_ready():
            is_starting = process.poll() is None and time.monotonic() < deadline
            assert is_starting, f"{name} did not start: {log.read_text()[-1500:]}"
            time.sleep(0.1)
        yield
    finally:
        process.terminate()
        process.wait(60)
