"""Measures conditional puts and strict buckets beside plain requests, on three fresh nodes.

Bodies have 4 KiB. Each figure is the mean of three turns. A lone client uses another node in each
turn, because only one node runs the rounds of a key.
"""

import argparse
import json
import subprocess
import tempfile
from collections import defaultdict
from pathlib import Path
from statistics import mean

from compare import holdfast

NODES = 3
# The title; the bucket's mode and the step of `holdfast-bench`; the plain step to compare with.
ROWS = [
    ("put, new keys", "available", "put-new", None),
    ("`If-None-Match`, new keys", "available", "put-if-absent", "put-new"),
    ("put, one key", "available", "put-same", None),
    ("`If-Match` that holds, one key", "available", "put-if-match", "put-same"),
    ("`If-None-Match`, 15 of 16 refused", "available", "put-race", "put-same"),
    ("strict put, one key", "strict", "put-same", "put-same"),
    ("get, one key", "available", "get-same", None),
    ("strict get, one key", "strict", "get-same", "get-same"),
]


def run_step(command: list[str], report: Path) -> list[float]:
    subprocess.run([*command, "--idle-after=0", f"--json={report}"], check=True, stdout=subprocess.DEVNULL)
    [step] = json.loads(report.read_text())["steps"]
    assert step["errors"] == 0, step["first_error"]
    return [step["per_second"], step["p50_ms"], step["p99_ms"], step["server"]["cpu_ms_per_operation"]]


def measure(options: argparse.Namespace, access: list[str], clients: int, report: Path) -> None:
    turns: dict[tuple[str, str], list[list[float]]] = defaultdict(list)
    for turn in range(NODES):
        # The arguments begin with the endpoints.
        command = [options.bench, *access[turn:], *access[:turn], f"--clients={clients}", f"--seconds={options.seconds}"]
        for _, mode, step, _ in ROWS:
            turns[mode, step].append(run_step([*command, f"--bucket={mode}", f"--step={step}"], report))
    means = {row: [mean(column) for column in zip(*figures)] for row, figures in turns.items()}
    for title, mode, step, plain in ROWS:
        rate, p50, p99, cpu = means[mode, step]
        _, plain_p50, _, plain_cpu = means["available", plain or step]
        ratios = f"{p50 / plain_p50:.1f} | {cpu / plain_cpu:.1f}" if plain else " | "
        print(f"| {title} | {clients} | {rate:.0f} | {p50:.2f} | {p99:.2f} | {cpu:.2f} | {ratios} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default="target/release/holdfast")
    parser.add_argument("--bench", default="target/release/holdfast-bench")
    parser.add_argument("--seconds", type=int, default=2)
    parser.add_argument("--port-base", type=int, default=17400)
    options = parser.parse_args()
    ports = [options.port_base + 10 * node for node in range(NODES)]
    with tempfile.TemporaryDirectory(prefix="holdfast-bench-") as data, holdfast(options.binary, Path(data), ports) as access:
        make_bucket = '. "$0/env" && "$1" mb --mode strict hf://strict'
        subprocess.run(["sh", "-c", make_bucket, data, options.binary], check=True, stdout=subprocess.DEVNULL)
        print(f"| request | clients | ops/s | p50 ms | p99 ms | server CPU ms | p50 ÷ plain | CPU ÷ plain |\n| --- |{' ---: |' * 7}")
        for clients in (1, 16):
            measure(options, access, clients, Path(data) / "report.json")


if __name__ == "__main__":
    main()
