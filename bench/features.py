"""Measures the CPU that encryption, a quota and events add. Buckets with and without take turns on three fresh nodes."""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests/clients"))

from compare import FIGURES, holdfast, print_row
from conditional import NODES
from receiver import Receiver

# The flags of each bucket, and the steps that they can slow down.
BUCKETS = {
    "plain": ([], ["get-4k", "put-4k", "put-64m", "get-64m"]),
    "encrypted": (["--encrypt"], ["get-4k", "put-4k", "put-64m", "get-64m"]),
    "quota": (["--quota=1PB"], ["put-4k"]),
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default="target/release/holdfast")
    parser.add_argument("--bench", default="target/release/holdfast-bench")
    for name, default in {"rounds": 6, "port-base": 17400}.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    ports = [options.port_base + 10 * node for node in range(NODES)]
    with tempfile.TemporaryDirectory(prefix="holdfast-bench-") as data, holdfast(options.binary, Path(data), ports) as access:

        def command(*words: str) -> str:
            return subprocess.check_output(["sh", "-c", '. "$0/env" && "$@"', data, options.binary, *words], text=True)

        def measure(bucket: str, steps: list[str], *flags: str) -> dict[str, float]:
            report = Path(data) / "report.json"
            flags += (f"--bucket={bucket}", "--keys=1000", "--idle-after=0", "--large-mib-max=256", f"--json={report}")
            subprocess.run([options.bench, *access, *flags, *(f"--step={step}" for step in steps)], check=True, stdout=subprocess.DEVNULL)
            done = json.loads(report.read_text())["steps"]
            assert not any(step["errors"] for step in done), done
            return {step["name"]: step["server"][FIGURES[step["name"]]] for step in done if step["name"] in FIGURES}

        rounds: dict[str, list[dict[str, float]]] = {bucket: [] for bucket in BUCKETS}
        for bucket, (flags, _) in BUCKETS.items():
            measure(bucket, ["load"])
            command("bucket", "set", bucket, *flags)
            measure(bucket, ["load"])
        for number in range(options.rounds):
            for bucket in reversed(BUCKETS) if number % 2 else BUCKETS:
                rounds[bucket].append(measure(bucket, BUCKETS[bucket][1], "--seconds=3"))
        print(f"| server CPU: ms for 4 KiB, s/GiB for 64 MiB | {' | '.join(rounds['plain'][0])} |")
        for bucket, figures in rounds.items():
            print_row(bucket, figures)
            if bucket != "plain":
                print_row("÷ plain", [{step: own[step] / plain[step] for step in own} for own, plain in zip(figures, rounds["plain"])])

        # Deliveries go on after the puts, so this counts the nodes' CPU until the receiver has all.
        pids, receiver = access[access.index("--pids") + 1].split(","), Receiver()
        command("webhook", "set", "bench", receiver.url)
        for bucket, flags in (("silent", []), ("notifying", ["--notify=bench"])):
            command("mb", f"hf://{bucket}")
            command("bucket", "set", bucket, *flags)
            before = cpu_s(pids)
            for _ in range(5):
                measure(bucket, ["load"])
            while flags and json.loads(command("webhook", "list", "--json"))["waiting"]:
                time.sleep(1)
            print(f"| {bucket}, 5,000 puts | {(cpu_s(pids) - before) / 5:.3f} ms | {len(receiver.records)} deliveries |")


def cpu_s(pids: list[str]) -> float:
    """User and system time of these processes. Linux counts it in hundredths of a second."""
    return sum(int(field) for pid in pids for field in Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[11:13]) / 100


if __name__ == "__main__":
    main()
