"""Writes the tables of commands, routes and metrics in docs/reference from what a built program says about itself.

    python3 xtask/reference.py target/debug/holdfast

Only the text between `<!-- generated: NAME -->` and `<!-- end -->` is rewritten. tests/manual/test_reference.py fails while a page
is stale.

Invariant: the pages depend on the program alone, and not on the machine, the environment or the terminal.

**Weak**: /metrics omits a family without samples, so metrics.md lists by hand those that a healthy node lacks.
"""

import argparse
import json
import re
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
sys.path.append(str(ROOT / "bench"))

from dev_cluster import dev_cluster, read_environment, reserved_ports  # noqa: E402

Json = dict[str, Any]

PAGES = {name: ROOT / f"docs/reference/{name}.md" for name in ("cli", "rest", "metrics")}
GENERATED = re.compile(r"(<!-- generated: (\S+) -->\n).*?(<!-- end -->)", re.DOTALL)
METRIC = re.compile(r"^\| `(\w+)", re.MULTILINE)
# settings.md describes each flag of these commands.
SETTINGS = {"server": "nodes", "gateway": "gateways", "dev": "test-clusters"}
CONNECTION = "Connection"
# Some families appear only once a job has started or a report has arrived.
METRICS_WITHIN_S = 30


def table(head: list[str], rows: Iterable[list[str]]) -> str:
    lines = ["| " + " | ".join(" ".join(cell.split()).replace("|", "\\|") for cell in row) + " |" for row in [head, *rows]]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]])


def code(words: Iterable[str]) -> str:
    return " ".join(f"`{word}`" for word in words)


def holdfast(binary: Path, *arguments: str, environment: dict[str, str] | None = None) -> str:
    """The help shows the values of variables and fits itself to a terminal, so the program gets neither of ours."""
    done = subprocess.run([binary, *arguments], env=environment or {}, stdin=subprocess.DEVNULL, capture_output=True, encoding="utf-8")
    if done.returncode != 0:
        raise RuntimeError(f"`holdfast {' '.join(arguments)}` ended with status {done.returncode}:\n{done.stderr}")
    return done.stdout


def help_sections(text: str) -> dict[str, dict[str, str]]:
    """The entries below each heading of a help text, with their descriptions on one line."""
    sections = {}
    for heading, body in re.findall(r"^([A-Z][\w ,]*):\n((?: .*\n|\n)+)", text, re.MULTILINE):
        # Descriptions continue at a deeper indentation than that of any entry.
        entries = [re.split(r"\s{2,}", entry.strip()) for entry in re.split(r"^(?= {2,6}\S)", body, flags=re.MULTILINE) if entry]
        sections[heading] = {re.sub(r"^-\w, ", "", name): " ".join(words) for name, *words in entries}
    return sections


def command_rows(binary: Path, command: list[str], summary: str, connection: dict[str, str]) -> Iterator[list[str]]:
    """The rows of a command and its subcommands. The flags that choose a cluster go into `connection` instead."""
    text = holdfast(binary, *command, "--help")
    sections = help_sections(text)
    for flag, meaning in sections.pop(CONNECTION, {}).items():
        # Some commands add a remark of their own.
        connection[flag] = min(meaning, connection.get(flag, meaning), key=len)
    subcommands, name = sections.pop("Commands", {}), " ".join(command)
    if not re.search(r"^Usage: .* <COMMAND>$", text, re.MULTILINE):
        usage = " ".join([name, *sections.get("Arguments", {})]).replace("<", "").replace(">", "")
        flags = [entry.split()[0] for entries in sections.values() for entry in entries if entry.startswith("--")]
        listed = code(flag for flag in flags if flag not in ("--help", "--json"))
        yield [f"`{usage}`", summary, f"[settings](settings.md#{SETTINGS[name]})" if name in SETTINGS else listed]
    for subcommand, its_summary in subcommands.items():
        if subcommand != "help":
            yield from command_rows(binary, [*command, subcommand], its_summary, connection)


def connection_row(flag: str, meaning: str) -> list[str]:
    variables = re.findall(r"\[env: (\w+)", meaning)
    return [code([flag.replace("<", "").replace(">", "")]), code(variables), re.sub(r"\[env: .*?\]", "", meaning)]


def command_tables(binary: Path) -> dict[str, str]:
    groups, connection = [], dict[str, str]()
    for heading, entries in help_sections(holdfast(binary, "--help")).items():
        # The other sections have options and examples.
        if all(re.fullmatch(r"\w[\w-]*", name) for name in entries):
            rows = [row for name, summary in entries.items() for row in command_rows(binary, [name], summary, connection)]
            groups.append(f"### {heading}\n\n{table(['command', 'does', 'flags'], rows)}")
    flags = table(["flag", "variable", "meaning"], (connection_row(*entry) for entry in sorted(connection.items())))
    return {"commands": "\n\n".join(groups), "connection": flags}


def fields(schema: Json, schemas: Json) -> Json:
    """The properties of a schema, with those of all its parts and alternatives."""
    if "$ref" in schema:
        return fields(schemas[schema["$ref"].rpartition("/")[2]], schemas)
    parts = [fields(part, schemas) for part in schema.get("allOf", []) + schema.get("oneOf", [])]
    return {name: value for part in [schema.get("properties", {}), *parts] for name, value in part.items()}


def route_tables(document: Json) -> dict[str, str]:
    schemas = document["components"]["schemas"]
    rows: dict[str, list[list[str]]] = {tag["name"]: [] for tag in document["tags"]}
    for path, item in sorted(document["paths"].items()):
        for method, operation in item.items():
            query = [f"?{one['name']}" for one in operation.get("parameters", ()) if one["in"] == "query"]
            body = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema", {})
            row = [f"`{method.upper()} {path}`", operation["summary"], code([*query, *fields(body, schemas)])]
            rows[operation["tags"][0]].append(row)
    groups = [f"### Routes: {tag}\n\n{table(['request', 'does', 'takes'], its_rows)}" for tag, its_rows in rows.items()]
    events = [[code(fields(event, schemas)["event"]["enum"]), event["description"]] for event in schemas["What"]["oneOf"]]
    return {"routes": "\n\n".join(groups), "events": table(["event", "meaning"], events)}


def metric_rows(scrape: str) -> dict[str, list[str]]:
    meanings = dict(re.findall(r"^# HELP (\w+) (.*)", scrape, re.MULTILINE))
    rows = {}
    for name, kind in sorted(re.findall(r"^# TYPE (\w+) (\w+)", scrape, re.MULTILINE)):
        # The count of a histogram has all its labels but `le`.
        sample = re.search(rf"^{name}(?:_count)?\{{(.*)\}}", scrape, re.MULTILINE)
        labels = ",".join(re.findall(r'(\w+)="(?:[^"\\]|\\.)*"', sample[1])) if sample else ""
        rows[name] = [f"`{name}{{{labels}}}`" if labels else f"`{name}`", kind, meanings[name]]
    return rows


class Node:
    """The only node of a new cluster, which serves TLS so that it has the metric of a certificate."""

    def __init__(self, binary: Path, environment: dict[str, str]) -> None:
        self.binary, self.environment = binary, environment

    def get(self, path: str) -> str:
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.environment["AWS_CA_BUNDLE"]))
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        direct.addheaders = [("Authorization", f"Bearer {self.environment['HOLDFAST_ADMIN_TOKEN']}")]
        with direct.open(self.environment["HOLDFAST_REST_ENDPOINTS"] + path, timeout=30) as answer:
            return str(answer.read(), "utf-8")

    def metric_table(self) -> str:
        # Buckets and users have metrics only while there are some.
        for command in ("mb hf://photos", "key create --user alice", "user set alice --quota 1GB --quota-objects 1"):
            holdfast(self.binary, *command.split(), environment=self.environment)
        page = PAGES["metrics"].read_text(encoding="utf-8")
        by_hand = set(METRIC.findall(GENERATED.sub("", page)))
        expected, deadline = set(METRIC.findall(page)) - by_hand, time.monotonic() + METRICS_WITHIN_S
        while not expected <= (rows := metric_rows(self.get("/metrics"))).keys() and time.monotonic() < deadline:
            time.sleep(0.2)
        return table(["metric", "type", "meaning"], (row for name, row in rows.items() if name not in by_hand))


def generate(node: Node) -> dict[Path, str]:
    """The text that each page should have."""
    tables = command_tables(node.binary) | route_tables(json.loads(node.get("/v1/openapi.json"))) | {"metrics": node.metric_table()}
    pages = {
        page: GENERATED.sub(lambda found: f"{found[1]}\n{tables.pop(found[2])}\n\n{found[3]}", page.read_text(encoding="utf-8"))
        for page in PAGES.values()
    }
    if tables:
        raise ValueError(f"no page has a generated section for: {', '.join(tables)}")
    return pages


def main() -> None:
    parser = argparse.ArgumentParser(description="Regenerates the tables of commands, routes and metrics in docs/reference.")
    parser.add_argument("binary", type=Path, help="the program holdfast, as `cargo build` has made it")
    binary = parser.parse_args().binary.resolve()
    if not binary.is_file():
        parser.error(f"{binary} does not exist: run `cargo build`, and pass target/debug/holdfast")
    with reserved_ports() as port_base, tempfile.TemporaryDirectory() as directory:
        env_file = Path(directory, "cluster.env")
        with dev_cluster(binary, Path(directory, "data"), env_file, 1, port_base, ["--tls"]):
            pages = generate(Node(binary, read_environment(env_file)))
    for page, text in pages.items():
        page.write_text(text, encoding="utf-8", newline="\n")
        print(f"wrote {page}")


if __name__ == "__main__":
    main()
