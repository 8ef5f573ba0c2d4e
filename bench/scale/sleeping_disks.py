"""Whether `--let-disks-sleep` leaves idle disks alone, and whether clients and the status wait for disks that spin up (rule K8)."""

import os
import subprocess
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from slow_disk.arm import Usage, total

from scale import s3
from scale.figures import Figure
from scale.hard_disks import MIB, TYPICAL, Shelf, shelf_of, shown
from scale.servers import HTTP, Machines, Options, launchers

DISKS = 4
SPIN_UP_S = 15
# A drive's timer is longer than this. The store expects a spin-up only after a pause of 30 s.
QUIET_S = 35
# `holdfast cp` sends a file of this size in parts, directly to its homes.
FILE_BYTES = 40 * MIB
# What the open console and a scrape with the token ask for.
WATCHED_PATHS = ("/v1/cluster", "/v1/overview", "/v1/layout/status", "/v1/buckets", "/v1/stats", "/health/ready", "/metrics")


def sleep(options: Options) -> Iterator[Figure]:
    with shelf_of(DISKS) as shelf:
        (device := shelf.data / "metadata").mkdir()
        flags = [f"--metadata={device}", "--let-disks-sleep"]
        with launchers(options, shelf.data, DISKS, flags=flags) as servers, watching(servers) as findings:
            s3.require(servers, "PUT", "/bucket")
            (file := shelf.data / "file").write_bytes(body := os.urandom(FILE_BYTES))
            s3.require(servers, "PUT", "/bucket/old", body)
            shelf.set_costs(TYPICAL)
            await_quiet(shelf)
            idle_s = 60 if options.quick else 3600
            time.sleep(idle_s)
            used = total(shelf.take_usage())
            what = f"accesses to {DISKS} idle disks with `--let-disks-sleep` in {idle_s // 60} minutes, with the console open"
            measured = f"{used.syncs} syncs, {used.read_bytes:,} bytes read and {used.written_bytes:,} written"
            yield shown(Figure(what, used.seeks + used.syncs + (used.read_bytes + used.written_bytes > 0), measured, bar=0), what)

            # Each of these raises an error if its first try fails.
            requests: dict[str, Callable[[], None]] = {
                "put of 1 MiB": lambda: s3.require(servers, "PUT", "/bucket/small", body[:MIB]),
                "put of 40 MiB": lambda: s3.require(servers, "PUT", "/bucket/large", body),
                "get of 40 MiB": lambda: s3.require(servers, "GET", "/bucket/old"),
                "`holdfast cp` to the cluster": lambda: copy(options, servers, file, "hf://bucket/copied"),
                "`holdfast cp` from the cluster": lambda: copy(options, servers, "hf://bucket/old", shelf.data / "back"),
            }
            for name, request in requests.items():
                await_quiet(shelf)
                for disk in shelf.disks:
                    disk.spin_down(SPIN_UP_S)
                began = time.monotonic()
                request()
                yield Figure(f"time of the first {name}, on disks that take {SPIN_UP_S} s to spin up", time.monotonic() - began, unit=" s")
            if (shelf.data / "back").read_bytes() != body:
                raise RuntimeError("the copy differs from its object")
            await_quiet(shelf)
        yield Figure("findings meanwhile that are not green", len(findings), "; ".join(sorted(findings)), bar=0)


def await_quiet(shelf: Shelf) -> None:
    for _ in range(20):
        shelf.take_usage()
        time.sleep(QUIET_S)
        if total(shelf.take_usage()) == Usage() and shelf.is_idle():
            return
    raise RuntimeError(f"the disks are never left alone for {QUIET_S} s")


def copy(options: Options, servers: Machines, source: Path | str, target: Path | str) -> None:
    environment = {
        "HOLDFAST_S3_ENDPOINTS": servers.flag("endpoint"),
        "HOLDFAST_REST_ENDPOINTS": f"http://127.0.0.1:{servers.s3_port() + 1}",
        "AWS_ACCESS_KEY_ID": servers.flag("access-key"),
        "AWS_SECRET_ACCESS_KEY": servers.flag("secret-key"),
    }
    subprocess.run([options.binary, "cp", source, target], env=environment, check=True, capture_output=True)


@contextmanager
def watching(servers: Machines) -> Iterator[set[str]]:
    """Polls the workers in turn, and follows the console's stream. Collects the kinds of the findings that are not green."""
    findings: set[str] = set()
    has_ended = threading.Event()

    def request(worker: int, path: str) -> urllib.request.Request:
        headers = {"Authorization": f"Bearer {servers.flag('secret-key')}"}
        return urllib.request.Request(f"http://127.0.0.1:{servers.worker_ports[worker]}{path}", headers=headers)

    def poll() -> None:
        worker = 0
        while not has_ended.wait(1):
            worker = (worker + 1) % DISKS
            findings.update(one["kind"] for one in servers.get("/v1/cluster", worker)["findings"] if one["level"] != "good")
            for path in WATCHED_PATHS:
                with HTTP.open(request(worker, path), timeout=60) as answer:
                    answer.read()

    def follow() -> None:
        while not has_ended.is_set():
            with HTTP.open(request(0, "/v1/cluster/stream"), timeout=60) as stream:
                while stream.readline() and not has_ended.is_set():
                    pass

    with ThreadPoolExecutor() as pool:
        watchers = [pool.submit(poll), pool.submit(follow)]
        try:
            yield findings
        finally:
            has_ended.set()
        for watcher in watchers:
            watcher.result()
