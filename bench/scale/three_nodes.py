"""Rates, latencies, CPU and memory of three nodes with three copies, and their cost at rest.

The generator loads a million objects of 4 KiB with 256 clients, and then runs each step once, with signed payloads. Half of the small
puts overwrite an object. A step with large bodies writes at most 2 GiB. The nodes then rest for a minute, and are measured over the next.
"""

import json
import subprocess
from collections.abc import Iterator

from scale.figures import Cell, Figure, Table
from scale.servers import Options, Step, holdfast, scratch

NODES, STEP_SECONDS = 3, 15
# The name of each step, and its bar: in ms for a small operation, and in s/GiB for a large one.
STEPS = {
    "put-4k": ("put of 4 KiB", 0.6),
    "get-4k": ("get of 4 KiB", 0.15),
    "list-1000": ("page of 1,000 keys", 3),
    "put-1m": ("put of 1 MiB", 8),
    "get-1m": ("get of 1 MiB", 1.2),
    "put-64m": ("put of 64 MiB", 8),
    "get-64m": ("get of 64 MiB", 0.9),
}


def three_nodes(options: Options) -> Iterator[Figure]:
    with scratch() as data, holdfast(options, data, NODES) as cluster:
        # Without `--step`, the generator runs all usual steps, and without `--idle-after` it measures the idle servers.
        command = [word for word in cluster.generator if not word.startswith("--idle-after=")]
        command += [f"--seconds={STEP_SECONDS}", f"--json={data / 'report.json'}", *["--quick"] * options.quick]
        subprocess.run(command, check=True)
        report = json.loads((data / "report.json").read_text())
    yield from (cpu_of(step) for step in report["steps"] if step["name"] in STEPS)
    yield Figure("operations that failed", sum(step["errors"] for step in report["steps"]), bar=0)
    idle, row = report["idle"], f"one of three nodes, with {report['keys_loaded']:,} objects"
    yield Figure("idle memory of a node", idle["resident_mib"], unit=" MiB", bar=40).shown(Table.AT_REST, row, "memory")
    percent = idle["cpu_percent_of_a_core"] / NODES
    yield Figure("idle CPU of a node", percent, "of one core", " %", bar=0.1).shown(Table.AT_REST, row, "CPU of one core")
    yield Figure("bytes that the idle nodes wrote", idle["written_bytes"], bar=0)


def cpu_of(step: Step) -> Figure:
    (name, bar), server = STEPS[step["name"]], step["server"]
    cpu, unit = (server["cpu_s_per_gib"], " s/GiB") if server["cpu_s_per_gib"] else (server["cpu_ms_per_operation"], " ms")
    columns = {
        "clients": (step["clients"], ""),
        "per second": (step["per_second"], ""),
        "median": (step["p50_ms"], " ms"),
        "p99": (step["p99_ms"], " ms"),
        "server CPU": (cpu, unit),
        "peak memory of a node": (server["peak_mib"], " MiB"),
        "failed": (step["errors"], ""),
    }
    cells = tuple(Cell(Table.THREE_NODES, name, column, *figure) for column, figure in columns.items())
    return Figure(f"CPU of a {name}, {NODES} nodes", cpu, f"{step['per_second']:,.0f} a second", unit, bar, cells=cells)
