"""Runs every block of docs/use/tutorial.md as printed, in one shell. Its ports are fixed, so it gets a network of its own."""

import os
import sys
from pathlib import Path

import pytest
from fixtures.manual import Shell, blocks_by_heading
from machines import network

# The tutorial shows these commands failing, by the start of their lines.
FAILURES = {"(. ./reader.env;": 5, "echo ben |": 1, "holdfast cluster status": 4}
# What the reader is promised to see, in this order.
PROMISED = ["3 nodes ready", "Hold fast.", "was denied", "does not hold", "Written while node-2 was down.", "4 of 4 nodes stopped"]


def with_status(line):
    statuses = [status for start, status in FAILURES.items() if line.startswith(start)]
    return f"{line} # ends with {statuses[0]}" if statuses else line


@pytest.mark.soak
@pytest.mark.needs("curl")
def test_the_tutorial_works_as_printed(binary, work):
    programs = work.parent / "bin"
    programs.mkdir()
    (programs / "holdfast").symlink_to(binary)
    # The aws command line lies beside this Python.
    path = f"{programs}:{Path(sys.executable).parent}:{os.environ['PATH']}"
    blocks = [block for section in blocks_by_heading("use/tutorial.md").values() for block in section]
    with network() as net:
        shell = Shell(work, {"PATH": path, "HOME": str(work), "AWS_EC2_METADATA_DISABLED": "true"}, net.inside(0))
        shown = "".join(shell.run("\n".join(map(with_status, block.splitlines()))) for block in blocks)
    for promise in PROMISED:
        _, found, shown = shown.partition(promise)
        assert found, f"the reader does not see {promise!r}"
