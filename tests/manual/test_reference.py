"""The references of commands, routes, metrics and findings agree with the program."""

import difflib
import json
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


@pytest.mark.cluster(nodes=1, tls=True)
def test_the_runbook_explains_every_kind_of_finding(binary, cluster):
    schemas = json.loads(reference.Node(binary, cluster.environment).get("/v1/openapi.json"))["components"]["schemas"]
    rows = (ROOT / "docs/operate/runbook.md").read_text(encoding="utf-8").split("\n| kind |")[1].split("\n\n")[0].splitlines()[2:]
    kinds = [kind for row in rows for kind in re.findall(r"`(\w+)`", row.split("|")[1])]
    assert sorted(kinds) == sorted(schemas["Finding"]["properties"]["kind"]["enum"]), "correct the table in docs/operate/runbook.md"
