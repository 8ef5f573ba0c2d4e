"""A node's metrics, and what Prometheus makes of them with the rules of `deploy/alerts.yaml`."""

import shutil
import sys
import urllib.request
from pathlib import Path

import yaml
from harness import REST_ENDPOINTS, WORK, run

RULES = Path(__file__).resolve().parents[2] / "deploy/alerts.yaml"
# `cargo xtask setup` unpacks it beside the Python environment.
PROMTOOL = shutil.which("promtool") or Path(sys.prefix).parent / "promtool/usr/bin/promtool"


def page(token: str = "") -> str:
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    with urllib.request.urlopen(urllib.request.Request(REST_ENDPOINTS[0] + "/metrics", headers=headers), timeout=30) as answer:
        return str(answer.read().decode())


def scrape(token: str = "") -> dict[str, str]:
    """The value of each series."""
    lines = (line.rpartition(" ") for line in page(token).splitlines() if line and not line.startswith("#"))
    return {series: value for series, _, value in lines}


def course(value: str, minutes: int) -> str:
    """A series in promtool's notation. The value `0+60` grows by 60 a minute, and `1 stale` vanishes after the first scrape."""
    if value.endswith(" stale"):
        return value
    return f"{value}x{minutes}" if "+" in value else f"{value}+0x{minutes}"


def assert_firing(samples: dict[str, str], alerts: set[str], minutes: int = 20) -> None:
    """Exactly these alerts fire if the samples stay as they are."""
    series = [
        {"series": name, "values": course(value, minutes)}
        for name, value in samples.items()
        if not name.startswith("holdfast_request_seconds")
    ]
    expected = {
        "expr": 'group by (alertname) (ALERTS{alertstate="firing"})',
        "eval_time": f"{minutes}m",
        "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in alerts],
    }
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [expected]}
    document = {"rule_files": [str(RULES)], "evaluation_interval": f"{minutes // 20}m", "tests": [test]}
    (WORK / "alerts-test.yaml").write_text(yaml.safe_dump(document))
    run(PROMTOOL, "test", "rules", "alerts-test.yaml")


def roomy(samples: dict[str, str]) -> dict[str, str]:
    """The samples as on a machine with a half empty disk, whatever this one has."""
    return samples | {name: "0.5" for name in samples if name.startswith("holdfast_disk_free_ratio")}
