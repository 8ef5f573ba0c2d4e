"""A clean-up that is a process and waits for the end of a pipe, so that it also runs if the test is killed."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def undone_by_process(do: str, undo: str, directory: Path) -> Iterator[None]:
    """Runs one shell command in a directory before the block, and another after it."""
    command = ["sh", "-c", f"{do} && echo done && read -r _; {undo}"]
    with subprocess.Popen(command, cwd=directory, start_new_session=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as shell:
        assert shell.stdout and shell.stdout.readline() == b"done\n", f"`{do}` has failed in {directory}"
        yield
