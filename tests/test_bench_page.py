"""The benchmarks rewrite only their own figures in bench/README.md, and never mix machines in a table."""

import shutil
from xml.etree import ElementTree

import pytest
from scale import page
from scale.figures import INSTALLED, Cell, Table

ORDER = ["first", "second"]
WORDS_MAX = 3000


@pytest.fixture
def copy(tmp_path):
    for name in (page.PAGE, page.STORE):
        shutil.copy(page.DIRECTORY / name, tmp_path)
    return tmp_path


def publish(directory, benchmark, value, machine="a machine", table=Table.FEATURES):
    page.publish(benchmark, [Cell(table, benchmark, "A & B", value, " ms")], machine, ORDER, directory)
    return (directory / page.PAGE).read_text()


def test_the_page_is_short_and_shows_the_stored_figures(copy):
    page.render(copy)
    for written in copy.iterdir():
        assert written.read_text() == (page.DIRECTORY / written.name).read_text(), f"{written.name} was edited by hand"
    assert len((copy / page.PAGE).read_text().split()) < WORDS_MAX


def test_a_run_replaces_only_its_own_figures(copy):
    prose = page.GENERATED.sub("", (copy / page.PAGE).read_text())
    publish(copy, "second", 1.5)
    publish(copy, "first", 2)
    text = publish(copy, "second", 1234.5678)
    assert "| first | 2 ms |\n| second | 1,235 ms |\n\n" in text
    assert page.GENERATED.sub("", text) == prose


def test_a_run_on_another_machine_drops_only_the_earlier_figures_of_its_table(copy):
    assert page.CHART in publish(copy, "first", 1.5, table=Table.PEERS)
    assert "A & B" in ElementTree.parse(copy / page.CHART).getroot().itertext()
    text = publish(copy, "second", 2.5, machine="another")
    assert "| first | 1.50 ms |" in text and "one machine: a machine;" in text
    assert "| second | 2.50 ms |\n\nThis table is from another machine: another;" in text
    text = publish(copy, "second", 2.5, machine="another", table=Table.PEERS)
    assert "| first |" not in text and "All figures are from one machine: another;" in text


def test_the_table_has_both_builds_and_the_chart_only_the_shipped_one(copy):
    page.publish("first", [Cell(Table.PEERS, "get", build, 1, " ms") for build in ("Holdfast", INSTALLED)], "a machine", ORDER, copy)
    assert f"| Holdfast | {INSTALLED} |" in (copy / page.PAGE).read_text()
    assert INSTALLED not in (copy / page.CHART).read_text()
