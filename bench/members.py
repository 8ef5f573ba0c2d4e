"""Measures what changes of the members cost a client, and how many bytes they move.

A cluster grows from one node to five, replaces a dead node, restarts, shrinks to three and grows to four. One client puts and
gets 4 KiB all the time. It repeats a request only if the connection failed. At the end every object is read. Needs boto3.
"""

import argparse
import contextlib
import json
import os
import random
import re
import signal
import subprocess
import time
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle
from multiprocessing import get_context
from multiprocessing.connection import Connection
from statistics import quantiles
from typing import Any

from botocore import exceptions
from healing import KIB, MIB, Cluster, until

BUCKET = "members"
SMALL_KEYS = 200
QUIET_S = 10
BROKEN = (exceptions.ConnectionError, exceptions.ConnectionClosedError, exceptions.ResponseStreamingError)
# These two are never removed, so the client can turn to one while the other restarts.
ENTRANCES = (0, 4)


def run_client(cluster: Cluster, control: Connection) -> None:
    """Answers each message with the times of puts and gets since the one before, in ms. A failed request ends the process."""
    clients = cycle([cluster.client(node) for node in ENTRANCES])
    s3 = next(clients)

    def timed(request: Callable[[Any], object]) -> tuple[float, object]:
        nonlocal s3
        began = time.perf_counter()
        for _ in range(10):
            try:
                answer = request(s3)
                return 1000 * (time.perf_counter() - began), answer
            except BROKEN:
                s3 = next(clients)
        raise AssertionError("no node takes a connection")

    while True:
        puts: list[float] = []
        gets: list[float] = []
        while not control.poll():
            key, body = f"small-{len(puts) % SMALL_KEYS}", os.urandom(4 * KIB)
            puts.append(timed(lambda s3: s3.put_object(Bucket=BUCKET, Key=key, Body=body))[0])
            took_ms, found = timed(lambda s3: s3.get_object(Bucket=BUCKET, Key=key)["Body"].read())
            assert found == body, key
            gets.append(took_ms)
        control.recv()
        control.send((puts, gets))


class Experiment:
    """A cluster with large objects, and its client. The client has a process of its own, so that this one does not delay it."""

    def __init__(self, cluster: Cluster, port_base: int, mib: int) -> None:
        self.cluster, self.port_base, self.mib = cluster, port_base, mib
        # By the endpoint of each node. A drained node takes its counter along, so it is read often.
        self.moved: dict[str, float] = {}
        s3 = cluster.client(0)
        s3.create_bucket(Bucket=BUCKET)
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda number: s3.put_object(Bucket=BUCKET, Key=f"large-{number}", Body=large(number)), range(mib)))
        self.join(4)
        self.control, theirs = get_context("fork").Pipe()
        self.client = get_context("fork").Process(target=run_client, args=(cluster, theirs), daemon=True)
        self.client.start()
        theirs.close()

    def join(self, count: int) -> None:
        for _ in range(count):
            node = json.loads(self.cluster.run("dev", "add-node", "--data", self.cluster.data, "--json"))["node"]
            self.cluster.s3.append(f"http://127.0.0.1:{self.port_base + 10 * node}")
            self.cluster.rest.append(f"http://127.0.0.1:{self.port_base + 10 * node + 1}")

    def read_counters(self) -> None:
        headers = {"Authorization": f"Bearer {self.cluster.environment['HOLDFAST_ADMIN_TOKEN']}"}
        for rest in self.cluster.rest:
            with contextlib.suppress(OSError):
                metrics = urllib.request.urlopen(urllib.request.Request(f"{rest}/metrics", headers=headers), timeout=10).read().decode()
                [self.moved[rest]] = map(float, re.findall(r"^holdfast_moved_bytes_total (\S+)", metrics, re.MULTILINE))

    def p99_during(self, action: Callable[[], None]) -> list[float]:
        """The counters are read in quiet times, too, so that reading them does not count as a cost of the change."""
        self.control.send(None)
        self.control.recv()
        with ThreadPoolExecutor() as pool:
            acting = pool.submit(action)
            while not acting.done():
                time.sleep(0.5)
                self.read_counters()
        acting.result()
        self.control.send(None)
        return [quantiles(times, n=100, method="inclusive")[98] for times in self.control.recv()]

    def quiet_p99(self) -> list[float]:
        return self.p99_during(lambda: time.sleep(QUIET_S))

    def change(self, words: str) -> None:
        command = [self.cluster.binary, "cluster", *words.split(), "--yes", "--rest-endpoint", self.cluster.rest[0]]
        done = subprocess.run(command, env=self.cluster.environment, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr

    def replace_dead(self) -> None:
        self.cluster.kill(1)
        until(lambda: not self.cluster.member(0, 1)["up"], 60)
        self.change("replace node-1 node-5")

    def restart_all(self) -> None:
        for node in (0, 2, 3, 4, 5):
            pid = self.cluster.pid(node)
            os.kill(pid, signal.SIGTERM)
            until(lambda: has_ended(pid), 60)
            self.cluster.start(node)
            time.sleep(2)

    def measure(self, title: str, copies_to_move: float, action: Callable[[], None]) -> None:
        before, moved_before, began = self.quiet_p99(), sum(self.moved.values()), time.monotonic()
        during = self.p99_during(action)
        took_s, moved = time.monotonic() - began, sum(self.moved.values()) - moved_before
        tails = " | ".join(f"{old:.1f} → {new:.1f} ({new / old:.1f} ×)" for old, new in zip(before, during))
        least = copies_to_move * (self.mib * MIB + SMALL_KEYS * 4 * KIB)
        print(f"| {title} | {tails} | {f'{moved / MIB:.0f} ({moved / least:.2f} ×)' if least else ''} | {took_s:.0f} |", flush=True)

    def check_all(self) -> None:
        s3 = self.cluster.client(0)
        for number in range(self.mib):
            assert s3.get_object(Bucket=BUCKET, Key=f"large-{number}")["Body"].read() == large(number), number


def large(number: int) -> bytes:
    return random.Random(number).randbytes(MIB)


def has_ended(pid: int) -> bool:
    """Where no process collects the exit code of an orphan, it stays as a zombie."""
    state = subprocess.run(["ps", "-o", "stat=", "-p", str(pid)], capture_output=True, text=True).stdout
    return state.strip()[:1] in ("", "Z")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default="target/release/holdfast")
    parser.add_argument("--mib", type=int, default=1000, help="objects of 1 MiB to store")
    parser.add_argument("--throttle", default="64MiB", help="for all nodes together, as in `holdfast cluster tune`")
    parser.add_argument("--port-base", type=int, default=17500)
    options = parser.parse_args()
    # A drained node answers for this long after its last byte.
    cluster = Cluster(options.binary, options.port_base, 1, ["--set", "shutdown_delay_s=1"])
    try:
        run = Experiment(cluster, options.port_base, options.mib)
        run.change(f"tune --throttle {options.throttle}")
        print(f"| change | put p99 ms | get p99 ms | MiB moved (÷ the least) | seconds |\n| --- |{' ---: |' * 4}")
        run.measure("1 → 3 nodes", 2, lambda: run.change("add node-1 node-2"))
        run.measure("3 → 5", 2 * 3 / 5, lambda: run.change("add node-3 node-4"))
        run.join(2)
        run.measure("one of 5 is killed and replaced", 3 / 5, run.replace_dead)
        run.measure("all 5 restart in turn", 0, run.restart_all)
        run.measure("5 → 4", 3 / 5, lambda: run.change("drain node-2"))
        run.measure("4 → 3", 3 / 4, lambda: run.change("drain node-3"))
        run.measure("3 → 4", 3 / 4, lambda: run.change("add node-6"))
        run.client.terminate()
        run.check_all()
    finally:
        cluster.end()


if __name__ == "__main__":
    main()
