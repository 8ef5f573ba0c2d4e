"""Draws a table as SVG: a panel for each row, with a bar for each column.

Rows differ by orders of magnitude, so each panel has a linear scale of its own, from zero. The picture paints its own background,
because it cannot know that of the page. It follows the reader's choice of a light or dark scheme.
"""

from collections.abc import Iterator
from html import escape

from scale.figures import Cell

PANELS_ACROSS = 2
# In pixels. A line of a panel is a name, a bar and the bar's value.
MARGIN, TITLE_HEIGHT, LINE_HEIGHT, BAR_HEIGHT, GAP = 20, 36, 22, 15, 8
NAME_WIDTH, BAR_WIDTH_MAX, VALUE_WIDTH = 84, 210, 86
PANEL_WIDTH = NAME_WIDTH + BAR_WIDTH_MAX + VALUE_WIDTH
STYLE = """<style>
text { font: 13px system-ui, sans-serif; fill: #1f2328 }
.title { font-size: 16px; font-weight: 600 }
.heading { font-weight: 600 }
.background { fill: #fff; stroke: #d0d7de }
.first { fill: #0969da }
.other { fill: #8c959f }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 }
  .background { fill: #161b22; stroke: #3d444d }
  .first { fill: #4493f8 }
  .other { fill: #6e7681 }
}
</style>"""


def bar_chart(title: str, note: str, cells: list[Cell]) -> str:
    """The bars of the first column are coloured."""
    panels = [[cell for cell in cells if cell.row == row] for row in dict.fromkeys(cell.row for cell in cells)]
    panel_height = (1 + max(map(len, panels))) * LINE_HEIGHT + 2 * GAP
    width = 2 * MARGIN + PANELS_ACROSS * PANEL_WIDTH
    height = MARGIN + TITLE_HEIGHT + -(-len(panels) // PANELS_ACROSS) * panel_height + LINE_HEIGHT
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" role="img">',
        f"<title>{escape(title)}</title>",
        STYLE,
        f'<rect class="background" x="0.5" y="0.5" width="{width - 1}" height="{height - 1}" rx="6"/>',
        f'<text class="title" x="{MARGIN}" y="{MARGIN + BAR_HEIGHT}">{escape(title)}</text>',
        f'<text x="{MARGIN}" y="{height - MARGIN}">{escape(note)}</text>',
    ]
    for number, bars in enumerate(panels):
        down, across = divmod(number, PANELS_ACROSS)
        lines += panel(bars, MARGIN + across * PANEL_WIDTH, MARGIN + TITLE_HEIGHT + down * panel_height)
    return "\n".join([*lines, "</svg>", ""])


def panel(bars: list[Cell], left: int, top: int) -> Iterator[str]:
    # The baseline of a text that is centred beside a bar.
    baseline = BAR_HEIGHT - 3
    largest = max(bar.value for bar in bars) or 1
    yield f'<text class="heading" x="{left}" y="{top + baseline}">{escape(bars[0].row)}</text>'
    for number, bar in enumerate(bars):
        x, y, length = left + NAME_WIDTH, top + (number + 1) * LINE_HEIGHT, BAR_WIDTH_MAX * bar.value / largest
        yield f'<text x="{left}" y="{y + baseline}">{escape(bar.column)}</text>'
        yield f'<rect class="{"other" if number else "first"}" x="{x}" y="{y}" width="{length:.1f}" height="{BAR_HEIGHT}"/>'
        yield f'<text x="{x + length + GAP:.1f}" y="{y + baseline}">{escape(bar.text())}</text>'
