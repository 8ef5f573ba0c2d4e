"""Writes the tables and the chart of bench/README.md.

The cells of the last run of each benchmark are kept in bench/figures.json, so that a run replaces only its own. In the page, only the
text between `<!-- generated: NAME -->` and `<!-- end -->` is rewritten.

Invariant: all cells of a table are from one machine. A run drops the runs on other machines with which it would share a table.
"""

import json
import os
import platform
import re
import statistics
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
    runs = json.loads((directory / STORE).read_text())["runs"]
    for name, run in list(runs.items()):
        if run["machine"] != machine and tables_of(run) & {cell.table for cell in cells}:
            print(f"the figures of {name} from {run['machine']} are dropped, because this machine is {machine}")
            del runs[name]
    cells = [cell._replace(value=significant(cell.value)) for cell in cells]
    runs[benchmark] = {"machine": machine, "day": date.today().isoformat(), "cells": cells}
    text = json.dumps({"runs": {name: runs[name] for name in order if name in runs}}, indent=1, ensure_ascii=False)
    # With a line for each cell, a diff shows which figures have changed.
    (directory / STORE).write_text(re.sub(r"\n {5}|\n {4}(?=])", " ", text) + "\n")
    render(directory)


def tables_of(run: dict[str, Any]) -> set[Table]:
    return {Table(cell[0]) for cell in run["cells"]}


def significant(value: float) -> float:
    return value if isinstance(value, int) else float(f"{value:.6g}")


def render(directory: Path = DIRECTORY) -> None:
    stored = json.loads((directory / STORE).read_text())
    cells = [Cell(Table(table), *rest) for run in stored["runs"].values() for table, *rest in run["cells"]]
    parts = {table.value: markdown([cell for cell in cells if cell.table == table]) for table in Table}
    parts["machine"], notes = machine_lines(list(stored["runs"].values()))
    for table, note in notes.items():
        parts[table] += f"\n\n{note}"
    if peers := [cell for cell in cells if cell.table == Table.PEERS and cell.column != INSTALLED]:
        (directory / CHART).write_text(bar_chart(CHART_TITLE, CHART_NOTE, peers))
        parts[Table.PEERS] = f"![{CHART_TITLE}. The table below has the same figures.]({CHART})\n\n{parts[Table.PEERS]}"
    else:
        (directory / CHART).unlink(missing_ok=True)
    page = (directory / PAGE).read_text()
    if (marked := sorted(found[2] for found in GENERATED.finditer(page))) != sorted(parts):
        raise RuntimeError(f"{PAGE} must mark a place for each of {sorted(parts)}, but has {marked}")
    (directory / PAGE).write_text(GENERATED.sub(lambda found: f"{found[1]}\n{parts[found[2]]}\n\n{found[3]}", page))


def machine_lines(runs: list[dict[str, Any]]) -> tuple[str, dict[Table, str]]:
    """The sentence about the machine of most runs, and one for each table that is from another."""
    if not runs:
        return NOT_MEASURED, {}
    usual = statistics.mode(run["machine"] for run in runs)

    def describe(machine: str) -> str:
        days = sorted(date.fromisoformat(run["day"]) for run in runs if run["machine"] == machine)
        return f"{machine}; {' to '.join(dict.fromkeys(f'{day:%B %Y}' for day in (days[0], days[-1])))}."

    others = {table: run["machine"] for run in runs if run["machine"] != usual for table in tables_of(run)}
    opening = "Unless a table names another, all" if others else "All"
    notes = {table: f"This table is from another machine: {describe(machine)}" for table, machine in others.items()}
    return f"{opening} figures are from one machine: {describe(usual)}", notes


def markdown(cells: list[Cell]) -> str:
    """Rows and columns stand in the order in which they first occur."""
    if not cells:
        return NOT_MEASURED
    rows, columns = dict.fromkeys(cell.row for cell in cells), dict.fromkeys(cell.column for cell in cells)
    texts = {(cell.row, cell.column): cell.text() for cell in cells}
    lines = [["", *columns], ["---", *("---:" for _ in columns)]]
    lines += [[row, *(texts.get((row, column), "") for column in columns)] for row in rows]
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)
