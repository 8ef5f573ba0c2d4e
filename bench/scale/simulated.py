"""Collects the counts that simulated stories print. They come from this tree, whatever `--binary` says.

Such a test, or workload of jobs, has `hard_disk_figure` in its name, asserts its target, and prints lines of this form:

    figure: topic | what | value | at most X, or at least X | measured counts
"""

import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

from scale.figures import Figure, Skipped
from scale.servers import Options

NAME = "hard_disk_figure"
CRATES = ("holdfast-sim", "holdfast-store")
NUMBER = r"\d+(?:\.\d+)?"
LINE = re.compile(rf"figure: [^|]+ \| ([^|]+) \| ({NUMBER})([^|]*) \| at (most|least) ({NUMBER})[^|]* \| (.*)")


def simulated_disks(_: Options) -> Iterator[Figure]:
    if not shutil.which("cargo"):
        raise Skipped("cargo is not installed")
    packages = (f"--package={crate}" for crate in CRATES)
    yield from figures_in(cargo("test", "--tests", *packages, NAME, "--", "--include-ignored", "--show-output"))
    yield from figures_in(cargo("run", "--package=holdfast-sim-jobs", "--", "--workload", NAME, "--seed", "0"))


def cargo(verb: str, *arguments: str) -> str:
    command = ["cargo", verb, "--locked", "--profile=checked", *arguments]
    return subprocess.run(command, cwd=Path(__file__).parents[2], check=True, capture_output=True, text=True).stdout


def figures_in(output: str) -> Iterator[Figure]:
    # Tests end in any order, so the lines are sorted by their topics.
    if not (lines := sorted(line for line in output.splitlines() if line.startswith("figure: "))):
        raise RuntimeError("no test has printed a figure")
    for line in lines:
        if not (found := LINE.fullmatch(line)):
            raise RuntimeError(f"a figure has an unknown form: {line}")
        what, value, unit, side, bar, measured = found.groups()
        number = float(value) if "." in value else int(value)
        yield Figure(what, number, measured, unit, float(bar), more_is_better=side == "least")
