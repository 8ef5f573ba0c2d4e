"""Measures the CPU of several programs in turn: builds of Holdfast, and MinIO.

Each turn starts fresh servers on loopback, runs `holdfast-bench` against them, and removes
their data. The result is the median of the rounds, and of each round's ratio to the first program.
bench/README.md says what each setup stores.
"""

import argparse
import json
import os
import secrets
import statistics
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

SMALL, LARGE = "cpu_ms_per_operation", "cpu_s_per_gib"
FIGURES = {"put-4k": SMALL, "get-4k": SMALL, "put-1m": LARGE, "get-1m": LARGE, "put-64m": LARGE, "get-64m": LARGE}


@contextmanager
def holdfast(program: str, data: Path, ports: list[int], *flags: str) -> Iterator[list[str]]:
    """Runs a cluster, and yields the generator's arguments for it."""
    where = ["--data", str(data / "cluster")]
    shape = ["--nodes", str(len(ports)), "--port-base", str(ports[0]), "--env-file", str(data / "env")]
    subprocess.run([program, "dev", "--detach", *where, *shape, *flags], check=True, capture_output=True)
    try:
        env = dict(line.removeprefix("export ").split("=", 1) for line in (data / "env").read_text().splitlines())
        keys = [f"--access-key={env['AWS_ACCESS_KEY_ID']}", f"--secret-key={env['AWS_SECRET_ACCESS_KEY']}"]
        yield [*(f"--endpoint=http://127.0.0.1:{port}" for port in ports), "--pids", env["HOLDFAST_PIDS"], *keys]
    finally:
        subprocess.run([program, "dev", "stop", *where], check=True, capture_output=True)


@contextmanager
def minio(program: str, data: Path, ports: list[int], **settings: str) -> Iterator[list[str]]:
    """The same for MinIO: one process with a drive for each node of Holdfast.

    In a container, MinIO refuses to form a cluster of several processes on loopback.
    """
    secret = secrets.token_hex(16)
    # MINIO_CI_CD is MinIO's setting for tests, whose drives are directories of one disk.
    env = {"MINIO_ROOT_USER": "bench", "MINIO_ROOT_PASSWORD": secret, "MINIO_CI_CD": "1", "HOME": str(data)}
    env |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", **settings}
    command = [program, "server", "--quiet", "--address", f"127.0.0.1:{ports[0]}", *(f"{data}/{port}" for port in ports)]
    with subprocess.Popen(command, env=env, stdout=subprocess.DEVNULL) as server:
        try:
            deadline = time.monotonic() + 60
            while not is_healthy(ports[0]):
                assert server.poll() is None and time.monotonic() < deadline, "MinIO did not start"
                time.sleep(0.2)
            yield [f"--endpoint=http://127.0.0.1:{ports[0]}", f"--pids={server.pid}", "--access-key=bench", f"--secret-key={secret}"]
        finally:
            server.kill()


def is_healthy(port: int) -> bool:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with direct.open(f"http://127.0.0.1:{port}/minio/health/cluster", timeout=5):
            return True
    except OSError:
        return False


def measure(program: str, options: argparse.Namespace) -> dict[str, float]:
    ports = [options.port_base + 10 * node for node in range(options.nodes)]
    start = minio if program == options.minio else holdfast
    with tempfile.TemporaryDirectory(prefix="holdfast-compare-") as data, start(program, Path(data), ports) as access:
        figures = measure_running([options.bench, *access, "--idle-after=0"], options.step, options.seconds)
    # The next program shall not pay for the removal of these files.
    os.sync()
    return figures


def measure_running(generator: list[str], steps: Sequence[str], seconds: int, keys: int = 1000) -> dict[str, float]:
    """The figure of each step, on servers that are running."""
    with tempfile.NamedTemporaryFile() as report:
        command = [*generator, f"--keys={keys}", "--large-mib-max=1024", f"--seconds={seconds}", *(f"--step={step}" for step in ["load", *steps])]
        subprocess.run([*command, "--json", report.name], check=True, stdout=subprocess.DEVNULL)
        measured = {step["name"]: step["server"] for step in json.load(report)["steps"]}
    return {step: measured[step][FIGURES[step]] for step in steps}


def print_row(name: str, rounds: list[dict[str, float]]) -> None:
    columns = [[figures[step] for figures in rounds] for step in rounds[0]]
    cells = [f"{statistics.median(column):.3f} ({min(column):.3f} to {max(column):.3f})" for column in columns]
    print(f"| {name} | {' | '.join(cells)} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("holdfast", nargs="*", help="builds of Holdfast")
    parser.add_argument("--minio", help="path of MinIO's server")
    parser.add_argument("--bench", default="target/release/holdfast-bench")
    for name, default in {"nodes": 3, "rounds": 3, "seconds": 4, "port-base": 23400}.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    parser.add_argument("--step", action="append", choices=FIGURES, help="only this step; may be repeated")
    options = parser.parse_args()
    options.step = options.step or list(FIGURES)
    results: dict[str, list[dict[str, float]]] = {program: [] for program in [*options.holdfast, options.minio] if program}
    for number in range(options.rounds):
        # The order alternates, so that no program always follows the same one.
        for program in reversed(results) if number % 2 else results:
            results[program].append(measure(program, options))
    heads = [f"{step}, {'ms' if FIGURES[step] == SMALL else 's/GiB'}" for step in options.step]
    print(f"| nodes or drives: {options.nodes} | {' | '.join(heads)} |\n| --- |{' ---: |' * len(heads)}")
    for program, rounds in results.items():
        print_row(Path(program).name, rounds)
    first, *others = results
    for program in others:
        ratios = [{step: own[step] / base[step] for step in own} for own, base in zip(results[program], results[first])]
        print_row(f"{Path(program).name} / {Path(first).name}", ratios)


if __name__ == "__main__":
    main()
