"""What the scripts share that change the layout of a cluster."""

import json
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import nodes
from harness import REST_ENDPOINTS, S3_ENDPOINTS, run

PORT_BASE = int(S3_ENDPOINTS[0].rsplit(":", 1)[1])


def until(condition: Callable[[], object], within_s: float = 60) -> None:
    deadline = time.monotonic() + within_s
    while not condition():
        assert time.monotonic() < deadline, "it did not happen in time"
        time.sleep(0.1)


def change(rest: str, *words: str, **environment: str) -> None:
    """Changes the members, and waits until the data have moved."""
    run(nodes.BINARY, "cluster", *words, "--yes", "--rest-endpoint", rest, timeout=300, **environment)


def members_up(rest: str, **environment: str) -> dict[str, bool]:
    """The members by name, as one node sees them."""
    lines = run(nodes.BINARY, "cluster", "members", "--json", "--rest-endpoint", rest, **environment).splitlines()
    told = [json.loads(line) for line in lines]
    return {member["name"]: member["up"] for member in told[0].get("members", told)}


def directory(node: int) -> Path:
    return Path(nodes.DATA) / f"node-{node}"


def log(node: int) -> str:
    return (directory(node) / "log").read_text()


def grow(*new: int) -> None:
    for node in new:
        nodes.PIDS.append(json.loads(run(nodes.BINARY, "dev", "add-node", "--data", nodes.DATA, "--json"))["pid"])
        S3_ENDPOINTS.append(f"http://127.0.0.1:{PORT_BASE + 10 * node}")
        REST_ENDPOINTS.append(f"http://127.0.0.1:{PORT_BASE + 10 * node + 1}")
        until(lambda: f"holdfast cluster add node-{node}" in log(node))
    change(REST_ENDPOINTS[0], "add", *(f"node-{node}" for node in new))


def all_see(asked: range, names: list[str]) -> None:
    def sees(node: int) -> bool:
        return {member["name"]: member["up"] for member in nodes.view(node)["members"]} == dict.fromkeys(names, True)

    until(lambda: all(map(sees, asked)))


def cluster(words: str, code: int = 0, at: int = 0) -> str:
    command = [nodes.BINARY, "cluster", *words.split(), "--rest-endpoint", REST_ENDPOINTS[at]]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)
    assert done.returncode == code, (words, done.returncode, done.stdout, done.stderr)
    return done.stdout + done.stderr


def says(words: str, code: int, *parts: str, at: int = 0) -> None:
    said = cluster(words, code, at)
    assert all(part in said for part in parts), said


def health_with(part: str) -> dict[str, Any]:
    deadline = time.monotonic() + 60
    while part not in (said := nodes.status(0)):
        assert time.monotonic() < deadline, said
        time.sleep(0.3)
    return json.loads(said)
