"""What a benchmark reports: figures for the terminal, with their bars and goals, and cells for the tables of bench/README.md."""

from dataclasses import dataclass, replace
from enum import StrEnum
from typing import NamedTuple

TABLE_HEAD = ["| benchmark | what | figure | bar | goal | measured |", "| --- | --- | ---: | --- | --- | --- |"]
# The column of the build that `cargo install` makes. All other figures are those of the shipped program.
INSTALLED = "Holdfast by `cargo install`"


class Skipped(Exception):
    """The machine or the command line lacks something that a benchmark needs."""


class Table(StrEnum):
    PEERS = "peers"
    THREE_NODES = "three-nodes"
    MANY_DISKS = "many-disks"
    CROWDS = "crowds"
    AT_REST = "at-rest"
    FEATURES = "features"
    HARD_DISKS = "hard-disks"


class Cell(NamedTuple):
    table: Table
    row: str
    column: str
    value: float
    unit: str = ""

    def text(self) -> str:
        return rounded(self.value) + self.unit


@dataclass(frozen=True)
class Figure:
    what: str
    value: float
    # The measurements from which the value was computed.
    measured: str = ""
    unit: str = ""
    bar: float | None = None
    goal: float | None = None
    more_is_better: bool = False
    cells: tuple[Cell, ...] = ()

    def shown(self, table: Table, row: str, column: str) -> "Figure":
        """The same figure, with its value also on the page."""
        return replace(self, cells=(*self.cells, Cell(table, row, column, self.value, self.unit)))

    def row(self, benchmark: str) -> str:
        bar, goal = self.verdict(self.bar, "**missed**"), self.verdict(self.goal, "missed")
        return f"| `{benchmark}` | {self.what} | {rounded(self.value)}{self.unit} | {bar} | {goal} | {self.measured} |"

    def verdict(self, limit: float | None, missed: str) -> str:
        if limit is None:
            return ""
        sign, is_met = ("≥", self.value >= limit) if self.more_is_better else ("≤", self.value <= limit)
        return f"{sign} {limit:g}{self.unit}: {'met' if is_met else missed}"


def rounded(value: float) -> str:
    """Three significant digits, or a whole number."""
    return f"{value:,.0f}" if value >= 99.95 or value == 0 or isinstance(value, int) else f"{value:#.3g}"


def spread(ratios: list[float]) -> str:
    return f"; rounds from {min(ratios):#.3g} to {max(ratios):#.3g}" if len(ratios) > 1 else ""
