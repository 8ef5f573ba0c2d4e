"""What a benchmark reports, and the section of bench/README.md that shows it."""

import re
from dataclasses import dataclass
from pathlib import Path

PAGE = Path(__file__).resolve().parents[1] / "README.md"
HEADING, NEXT_HEADING = "## At scale\n", "## Notes\n"
TABLE_HEAD = ["| benchmark | what | figure | bar | goal | measured |", "| --- | --- | ---: | --- | --- | --- |"]


class Skipped(Exception):
    """The machine or the command line lacks something that a benchmark needs."""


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

    def row(self, benchmark: str) -> str:
        value = f"{self.value:,.0f}" if self.value >= 100 or isinstance(self.value, int) else f"{self.value:#.3g}"
        bar, goal = self.verdict(self.bar, "**missed**"), self.verdict(self.goal, "missed")
        return f"| `{benchmark}` | {self.what} | {value}{self.unit} | {bar} | {goal} | {self.measured} |"

    def verdict(self, limit: float | None, missed: str) -> str:
        if limit is None:
            return ""
        sign, is_met = ("≥", self.value >= limit) if self.more_is_better else ("≤", self.value <= limit)
        return f"{sign} {limit:g}{self.unit}: {'met' if is_met else missed}"


def spread(ratios: list[float]) -> str:
    return f"; rounds from {min(ratios):#.3g} to {max(ratios):#.3g}" if len(ratios) > 1 else ""


def publish(rows: dict[str, list[str]], machine: str) -> None:
    """Rewrites the section. A benchmark without new rows keeps its old ones, if those are from the same machine."""
    above, _, notes = PAGE.read_text().partition(NEXT_HEADING)
    above, _, old = above.partition(HEADING)
    introduction = f"Machine: {machine}. The [notes](#how-the-figures-at-scale-are-measured) explain each benchmark."
    kept = old if introduction in old else ""
    table = [row for name, new in rows.items() for row in new or re.findall(rf"^\| `{name}` .*", kept, re.MULTILINE)]
    PAGE.write_text(above + "\n".join([HEADING, introduction, "", *TABLE_HEAD, *table, "", NEXT_HEADING]) + notes)
