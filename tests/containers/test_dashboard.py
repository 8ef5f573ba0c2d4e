"""Each query of the Grafana dashboard returns data from a real Prometheus that scrapes a real cluster."""

import json
import math
import re
import shutil
import urllib.parse
from contextlib import suppress

import pytest
from botocore.exceptions import ClientError
from fixtures.cluster import reserved_ports
from fixtures.programs import ROOT, TARGET
from fixtures.site import HTTP, wait_for_status
from fixtures.stores import serving

DASHBOARD = json.loads((ROOT / "deploy/grafana/holdfast.json").read_text())
TARGETS = [(panel["title"], target) for panel in DASHBOARD["panels"] for target in panel.get("targets", [])]
# `cargo xtask setup` unpacks Debian's package for its promtool.
PROMETHEUS = shutil.which("prometheus") or shutil.which(TARGET / "clients/promtool/usr/bin/prometheus")


def test_each_query_names_documented_metrics_of_one_cluster():
    reference = (ROOT / "docs/reference/metrics.md").read_text()
    for title, target in TARGETS:
        selectors = re.findall(r'\b((?:holdfast|process)_\w+)(\{job="\$job")?', target["expr"])
        assert selectors, title
        for metric, of_cluster in selectors:
            assert of_cluster and re.search(rf"`{metric.removesuffix('_bucket')}\b", reference), (title, metric)


@pytest.mark.soak
@pytest.mark.skipif(not PROMETHEUS, reason="prometheus is missing: apt-get install prometheus")
def test_each_query_returns_data(site, work):
    s3 = site.cluster.s3()
    s3.create_bucket(Bucket="photos")
    s3.put_object(Bucket="photos", Key="cat", Body=b"kelp")
    site.holdfast("backup", "key", "key")
    site.holdfast("backup", "create", "archive", "--key-file", "key")
    # Findings are shown only while there is one.
    site.kill(2)
    scrape = {
        "job_name": "storage/holdfast",
        "scrape_interval": "2s",
        "authorization": {"credentials": site.cluster.environment["HOLDFAST_ADMIN_TOKEN"]},
        "static_configs": [{"targets": [url.removeprefix("http://") for url in site.cluster.rest_endpoints]}],
    }
    (work / "prometheus.yml").write_text(json.dumps({"scrape_configs": [scrape]}))

    with reserved_ports() as port:

        def query(expression):
            expression = expression.replace("$job", scrape["job_name"]).replace("$__rate_interval", "1m")
            with HTTP.open(f"http://127.0.0.1:{port}/api/v1/query?{urllib.parse.urlencode({'query': expression})}", timeout=30) as answer:
                return [series for series in json.load(answer)["data"]["result"] if math.isfinite(float(series["value"][1]))]

        def has_scraped():
            with suppress(OSError):
                return query("holdfast_build_info")

        def titles_without_data():
            s3.put_object(Bucket="photos", Key="dog", Body=b"kelp")
            with suppress(ClientError):
                s3.get_object(Bucket="photos", Key="cat", IfMatch='"another"')
            return [title for title, target in TARGETS if not query(target["expr"])]

        flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=series", f"--web.listen-address=127.0.0.1:{port}"]
        with serving([PROMETHEUS, *flags], work) as wait_for:
            wait_for(has_scraped)
            wait_for_status(titles_without_data, lambda titles: not titles)
            for title, target in TARGETS:
                legend = set(re.findall(r"\{\{(\w+)\}\}", target.get("legendFormat", "")))
                assert all(legend <= series["metric"].keys() for series in query(target["expr"])), title

            # Every node reports these, and they must not be counted once for each.
            figures = {"Status": "1", "Nodes up": "2", "Nodes down": "1", "Stored": "8"}
            wait_for_status(
                lambda: {title: query(target["expr"])[0]["value"][1] for title, target in TARGETS if title in figures}, figures.__eq__
            )
