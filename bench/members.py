"""Measures what a change of members costs: a fourth node is added, one of four replaced, one of four drained.

In each case three quarters of the data must move. One client puts and gets 4 KiB meanwhile, and for ten seconds before.
Needs boto3.
"""

import argparse
import contextlib
import json
import os
import re
import subprocess
import time
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from statistics import quantiles
from typing import Any

from healing import KIB, MIB, Cluster

BUCKET = "members"
SMALL_KEYS = 200


def p99_ms(s3: Any, is_over: Callable[[], bool]) -> list[float]:
    """Of puts, and of gets. A failed request ends the measurement."""
    puts: list[float] = []
    gets: list[float] = []
    while not is_over():
        key, body = f"small-{len(puts) % SMALL_KEYS}", os.urandom(4 * KIB)
        began = time.perf_counter()
        s3.put_object(Bucket=BUCKET, Key=key, Body=body)
        between = time.perf_counter()
        assert s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == body
        gets.append(time.perf_counter() - between)
        puts.append(between - began)
    return [1000 * quantiles(times, n=100, method="inclusive")[98] for times in (puts, gets)]


def moved_bytes(cluster: Cluster) -> dict[str, float]:
    """By the endpoint of each node that runs."""
    moved, headers = {}, {"Authorization": f"Bearer {cluster.environment['HOLDFAST_ADMIN_TOKEN']}"}
    for rest in cluster.rest:
        with contextlib.suppress(OSError):
            metrics = urllib.request.urlopen(urllib.request.Request(f"{rest}/metrics", headers=headers), timeout=10).read().decode()
            [moved[rest]] = map(float, re.findall(r"^holdfast_moved_bytes_total (\S+)", metrics, re.MULTILINE))
    return moved


def change(cluster: Cluster, words: str) -> tuple[float, float]:
    """Seconds until the data have moved, and their bytes. A drained node takes its counter along, so it is read often."""
    before, began = moved_bytes(cluster), time.monotonic()
    command = [cluster.binary, "cluster", *words.split(), "--yes", "--rest-endpoint", cluster.rest[0]]
    changing, after = subprocess.Popen(command, env=cluster.environment, stdout=subprocess.DEVNULL), dict(before)
    while changing.poll() is None:
        time.sleep(0.5)
        after |= moved_bytes(cluster)
    assert changing.returncode == 0
    return time.monotonic() - began, sum(after.values()) - sum(before.values())


def measure(cluster: Cluster, words: str, least_bytes: float) -> None:
    s3, until = cluster.client(0), time.monotonic() + 10
    before = p99_ms(s3, lambda: time.monotonic() > until)
    with ThreadPoolExecutor() as pool:
        changing = pool.submit(change, cluster, words)
        during = p99_ms(s3, changing.done)
    took_s, moved = changing.result()
    tails = " | ".join(f"{old:.1f} → {new:.1f} ({new / old:.1f} ×)" for old, new in zip(before, during))
    print(f"| `{words}` | {tails} | {moved / MIB:.0f} ({moved / least_bytes:.2f} ×) | {took_s:.0f} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default="target/release/holdfast")
    parser.add_argument("--mib", type=int, default=2048, help="objects of 1 MiB to store")
    parser.add_argument("--port-base", type=int, default=17500)
    options = parser.parse_args()
    # A drained node answers for this long after its last byte.
    cluster = Cluster(options.binary, options.port_base, 3, ["--set", "shutdown_delay_s=1"])
    try:
        s3 = cluster.client(0)
        s3.create_bucket(Bucket=BUCKET)
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda number: s3.put_object(Bucket=BUCKET, Key=f"large-{number}", Body=os.urandom(MIB)), range(options.mib)))
        for _ in range(2):
            node = json.loads(cluster.run("dev", "add-node", "--data", cluster.data, "--json"))["node"]
            cluster.rest.append(f"http://127.0.0.1:{options.port_base + 10 * node + 1}")
        print(f"| change | put p99 ms | get p99 ms | MiB moved (÷ the least) | seconds |\n| --- |{' ---: |' * 4}")
        for words in ("add node-3", "replace node-1 node-4", "drain node-2"):
            measure(cluster, words, (options.mib * MIB + SMALL_KEYS * 4 * KIB) * 3 / 4)
    finally:
        cluster.end()


if __name__ == "__main__":
    main()
