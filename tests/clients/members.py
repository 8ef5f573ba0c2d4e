"""What the scripts share that change the members of a cluster."""

import json
import time
from collections.abc import Callable

import nodes
from harness import run


def until(condition: Callable[[], object], within_s: float = 60) -> None:
    deadline = time.monotonic() + within_s
    while not condition():
        assert time.monotonic() < deadline, "it did not happen in time"
        time.sleep(0.1)


def change(rest: str, *words: str, **environment: str) -> None:
    """Changes the members, and waits until the data have moved."""
    run(nodes.BINARY, "cluster", *words, "--yes", "--rest-endpoint", rest, timeout=120, **environment)


def members_up(rest: str, **environment: str) -> dict[str, bool]:
    """The members by name, as one node sees them."""
    lines = run(nodes.BINARY, "cluster", "members", "--json", "--rest-endpoint", rest, **environment).splitlines()
    told = [json.loads(line) for line in lines]
    return {member["name"]: member["up"] for member in told[0].get("members", told)}
