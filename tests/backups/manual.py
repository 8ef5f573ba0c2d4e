"""Runs the `sh` blocks of docs/operate/disasters.md in bash, at a terminal whose user types yes to every question."""

import os
import pty
import re
import subprocess
from contextlib import suppress

from fixtures.programs import ROOT

PAGE = ROOT / "docs/operate/disasters.md"
QUESTION = b"Type yes to go on: "
BLOCK_S_MAX = 180
# The status of `timeout`.
TIMED_OUT = 124
# A line that the page expects to fail says so in its comment.
EXPECTED_STATUS = re.compile(r"# ends with (\d)")


def blocks_by_heading():
    parts = re.split(r"^##+ (.+)$", PAGE.read_text(), flags=re.MULTILINE)[1:]
    sections = zip(parts[::2], parts[1::2], strict=True)
    return {heading: re.findall(r"^```sh\n(.*?)^```$", text, re.MULTILINE | re.DOTALL) for heading, text in sections}


def run(site, block, **variables):
    """Returns what the terminal has shown. Every line must end with the status that the page gives it."""
    failures = site.work / "failures"
    failures.write_text("")
    script = f"set -u -o pipefail; trap 'echo $((LINENO - 1)) $? >> {failures}' ERR\n{block}"
    environment = site.environment(PATH=site.path_with_holdfast(), NO_COLOR="1", **{name: str(value) for name, value in variables.items()})
    user, terminal = pty.openpty()
    shown, answers = b"", 0
    command = ["timeout", str(BLOCK_S_MAX), "bash", "-c", script]
    with subprocess.Popen(command, cwd=site.work, env=environment, stdin=terminal, stdout=terminal, stderr=terminal) as shell:
        os.close(terminal)
        # Linux fails the read when the last program has closed the terminal.
        with open(user, "r+b", buffering=0) as screen, suppress(OSError):
            while more := screen.read(4096):
                shown += more
                if shown.count(QUESTION) > answers:
                    answers += 1
                    screen.write(b"yes\n")
    print(block, shown.decode())
    assert shell.returncode != TIMED_OUT, f"the commands did not end within {BLOCK_S_MAX} s"
    lines = enumerate(block.splitlines(), 1)
    expected = [f"{number} {status[1]}" for number, line in lines if (status := EXPECTED_STATUS.search(line))]
    assert failures.read_text().splitlines() == expected, f"the numbers and statuses of the lines that failed:\n{block}{shown.decode()}"
    return shown.decode()
