"""The references of commands, routes and metrics agree with the program."""

import difflib
import re

import pytest
import reference
from fixtures.programs import ROOT

# These look like the names of metrics: two cookies, and a prefix.
NO_METRICS = {"holdfast_session", "holdfast_sign_in", "holdfast_bucket_"}


@pytest.mark.cluster(nodes=1, tls=True)
def test_the_generated_tables_are_current(binary, cluster):
    pages = reference.generate(reference.Node(binary, cluster.environment))
    changes = "".join(
        line
        for page, text in pages.items()
        for line in difflib.unified_diff(page.read_text(encoding="utf-8").splitlines(True), text.splitlines(True), page.name, n=0)
    )
    if changes:
        pytest.fail(f"{changes}\na page is stale: run `python3 xtask/reference.py {binary}`, and commit the result", pytrace=False)


def test_the_page_of_metrics_has_those_that_a_healthy_node_lacks():
    sources = "".join(file.read_text(encoding="utf-8") for file in ROOT.glob("crates/*/src/**/*.rs"))
    log_targets = {crate.name.replace("-", "_") for crate in ROOT.glob("crates/*")}
    in_code = set(re.findall(r'"((?:holdfast|process)_[a-z0-9_]+)"', sources)) - log_targets - NO_METRICS
    on_page = set(reference.METRIC.findall(reference.PAGES["metrics"].read_text(encoding="utf-8")))
    assert on_page == in_code, "run xtask/reference.py; if that does not help, correct the second table of docs/reference/metrics.md"
