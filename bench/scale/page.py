"""Writes the tables and the chart of bench/README.md.

The cells of the last run of each benchmark are kept in bench/figures.json, so that a run replaces only its own. In the page, only the
text between `<!-- generated: NAME -->` and `<!-- end -->` is rewritten.

Invariant: all cells are from one machine. A run on another machine drops the earlier ones.
"""

import json
import os
import platform
import re
from collections.abc import Iterable
from datetime import date
from pathlib import Path
from typing import Any

from scale.chart import bar_chart
from scale.figures import INSTALLED, Cell, Table

DIRECTORY = Path(__file__).resolve().parents[1]
PAGE, STORE, CHART = "README.md", "figures.json", "peers.svg"
CHART_TITLE = "Server CPU for one operation: less is better"
CHART_NOTE = "Each panel has its own scale. Only MinIO is like for like: six directories with 4+2, synced before the answer."
GENERATED = re.compile(r"(<!-- generated: (\S+) -->\n).*?(<!-- end -->)", re.DOTALL)
NOT_MEASURED = "Not measured yet."


def this_machine() -> str:
    """What a reader needs to judge the figures."""
    models = re.findall(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / (1 << 30)
    # The suffix of a kernel's release may name somebody's machine.
    kernel = platform.release().partition("-")[0]
    return f"{(models or [platform.machine()])[0]}, {len(os.sched_getaffinity(0))} cores, {memory_gib:.0f} GiB of memory, Linux {kernel}"


def publish(benchmark: str, cells: list[Cell], machine: str, order: Iterable[str], directory: Path = DIRECTORY) -> None:
    """Replaces the cells of one benchmark. `order` names all benchmarks, in the order in which their rows appear."""
    stored = json.loads((directory / STORE).read_text())
    runs = stored["runs"] if stored["machine"] == machine else {}
    if stored["runs"] and not runs:
        print(f"the figures from {stored['machine']} are dropped, because this machine is {machine}")
    runs[benchmark] = {"day": date.today().isoformat(), "cells": [cell._replace(value=significant(cell.value)) for cell in cells]}
    text = json.dumps({"machine": machine, "runs": {name: runs[name] for name in order if name in runs}}, indent=1, ensure_ascii=False)
    # With a line for each cell, a diff shows which figures have changed.
    (directory / STORE).write_text(re.sub(r"\n {5}|\n {4}(?=])", " ", text) + "\n")
    render(directory)


def significant(value: float) -> float:
    return value if isinstance(value, int) else float(f"{value:.6g}")


def render(directory: Path = DIRECTORY) -> None:
    stored = json.loads((directory / STORE).read_text())
    cells = [Cell(Table(table), *rest) for run in stored["runs"].values() for table, *rest in run["cells"]]
    parts = {table.value: markdown([cell for cell in cells if cell.table == table]) for table in Table}
    parts["machine"] = machine_line(stored)
    if peers := [cell for cell in cells if cell.table == Table.PEERS and cell.column != INSTALLED]:
        (directory / CHART).write_text(bar_chart(CHART_TITLE, CHART_NOTE, peers))
        parts[Table.PEERS] = f"![{CHART_TITLE}. The table below has the same figures.]({CHART})\n\n{parts[Table.PEERS]}"
    else:
        (directory / CHART).unlink(missing_ok=True)
    page = (directory / PAGE).read_text()
    if (marked := sorted(found[2] for found in GENERATED.finditer(page))) != sorted(parts):
        raise RuntimeError(f"{PAGE} must mark a place for each of {sorted(parts)}, but has {marked}")
    (directory / PAGE).write_text(GENERATED.sub(lambda found: f"{found[1]}\n{parts[found[2]]}\n\n{found[3]}", page))


def machine_line(stored: dict[str, Any]) -> str:
    if not (days := sorted(date.fromisoformat(run["day"]) for run in stored["runs"].values())):
        return NOT_MEASURED
    months = dict.fromkeys(f"{day:%B %Y}" for day in (days[0], days[-1]))
    return f"All figures are from one machine: {stored['machine']}; {' to '.join(months)}."


def markdown(cells: list[Cell]) -> str:
    """Rows and columns stand in the order in which they first occur."""
    if not cells:
        return NOT_MEASURED
    rows, columns = dict.fromkeys(cell.row for cell in cells), dict.fromkeys(cell.column for cell in cells)
    texts = {(cell.row, cell.column): cell.text() for cell in cells}
    lines = [["", *columns], ["---", *("---:" for _ in columns)]]
    lines += [[row, *(texts.get((row, column), "") for column in columns)] for row in rows]
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)
