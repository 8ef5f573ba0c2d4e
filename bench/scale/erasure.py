"""The code 4+2 beside three copies and beside MinIO with the same code: space, CPU, degraded reads and the rebuild of a disk.

On six directories of one file system, the three setups take turns on fresh servers. Space is what the files have allocated after 512 MiB.

Then six nodes store objects of 64 MiB through REST. Each is read once, from the disk and through four of the nodes: one half while all are
up, and the other while two are down. One of those returns with an empty disk. Its rebuild is not throttled, and is timed from its first
fragment to its last.
"""

import json
import os
import shutil
import signal
import subprocess
import time
import urllib.request
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

import compare

from scale.cpu import LARGE_STEPS, Rounds, ratio
from scale.figures import Figure
from scale.many_disks import cpu_s, require_minio
from scale.servers import HTTP, Cluster, Options, Servers, holdfast, launchers, minio, scratch, until

DISKS, CODE = 6, "4+2"
ROUNDS, STEP_SECONDS = 5, 3
OBJECT_BYTES, GIB = 64 << 20, 1 << 30


def set_default_code(options: Options, code: str, rest: str, token: str) -> None:
    command = [options.binary, "cluster", "erasure", code, "--yes", f"--rest-endpoint={rest}"]
    subprocess.run(command, env={"HOLDFAST_ADMIN_TOKEN": token}, check=True, capture_output=True)


@contextmanager
def machine(options: Options, data: Path, code: str) -> Iterator[Servers]:
    with launchers(options, data, DISKS) as servers:
        set_default_code(options, code, f"http://127.0.0.1:{servers.s3_port() + 1}", servers.flag("secret-key"))
        yield servers


def start(options: Options, data: Path, name: str) -> AbstractContextManager[Servers]:
    if name == "MinIO":
        return minio(options, data, DISKS, MINIO_STORAGE_CLASS_STANDARD="EC:2")
    return machine(options, data, name)


def allocated_bytes(data: Path, pattern: str) -> int:
    return sum(512 * path.stat().st_blocks for path in data.glob(pattern))


def space(options: Options, name: str, files: str) -> float:
    """The bytes on all disks for each byte of large objects."""
    count = 2 if options.quick else 8
    with scratch() as data, start(options, data, name) as servers:
        done = servers.run("put-64m", operations=count)
        # The last fragments may follow the answer.
        time.sleep(1)
        return allocated_bytes(data, files) / (int(done["operations"]) * OBJECT_BYTES)


def beside_minio(options: Options) -> Iterator[Figure]:
    ours, theirs = space(options, CODE, "**/*.seg"), space(options, "MinIO", "**/part.*")
    if not 1.5 <= theirs < 1.6:
        raise RuntimeError(f"MinIO stores {theirs:.2f} bytes for each, so it does not use {CODE}")
    yield Figure(f"bytes on disk for each byte, {CODE}", ours, f"{ours:.4f}; MinIO: {theirs:.4f}", bar=1.52)
    rounds: dict[str, Rounds] = {CODE: [], "off": [], "MinIO": []}
    for number in range(1 if options.quick else ROUNDS):
        # The order alternates, so that a drift of the machine's speed favours none.
        for name in reversed(rounds) if number % 2 else rounds:
            with scratch() as data, start(options, data, name) as servers:
                rounds[name].append(compare.measure_running(servers.generator, LARGE_STEPS, STEP_SECONDS))
            os.sync()
    put, get = LARGE_STEPS
    yield ratio(f"CPU of a put of 64 MiB, {CODE} ÷ three copies", put, rounds[CODE], rounds["off"], bar=1.0, goal=None)
    yield ratio(f"CPU of a put of 64 MiB ÷ MinIO, {CODE}", put, rounds[CODE], rounds["MinIO"], bar=None, goal=None)
    yield ratio(f"CPU of a get of 64 MiB, {CODE} ÷ three copies", get, rounds[CODE], rounds["off"], bar=None, goal=None)
    yield ratio(f"CPU of a get of 64 MiB ÷ MinIO, {CODE}", get, rounds[CODE], rounds["MinIO"], bar=1.5, goal=1.0)


def send(cluster: Cluster, node: int, method: str, path: str, body: bytes | None = None) -> bytes:
    url, headers = f"{cluster.rest_endpoints[node]}/v1/buckets/coded{path}", {"Authorization": f"Bearer {cluster.token}"}
    with HTTP.open(urllib.request.Request(url, body, headers | {"Content-Type": "application/json"}, method=method), timeout=120) as answer:
        return bytes(answer.read())


def cpu_of(pids: list[int]) -> float:
    return sum(cpu_s(Path("/proc", str(pid))) for pid in pids)


def cpu_of_gets(cluster: Cluster, pids: list[int], numbers: range, body: bytes) -> float:
    """Seconds for each GiB."""
    before = cpu_of(pids)
    for number in numbers:
        if send(cluster, number % (DISKS - 2), "GET", f"/objects/{number}") != body:
            raise RuntimeError(f"object {number} has other bytes than were put")
    return (cpu_of(pids) - before) * GIB / (len(numbers) * OBJECT_BYTES)


def without_homes(options: Options) -> Iterator[Figure]:
    count, body = 2 if options.quick else 16, os.urandom(OBJECT_BYTES)
    with scratch() as data, holdfast(options, data, DISKS) as cluster:
        set_default_code(options, CODE, cluster.rest_endpoints[0], cluster.token)
        send(cluster, 0, "PUT", "", b"{}")
        for number in range(2 * count):
            send(cluster, number % DISKS, "PUT", f"/objects/{number}", body)
        healthy = cpu_of_gets(cluster, cluster.pids, range(count), body)
        left = cluster.pids[:-2]
        for pid in cluster.pids[-2:]:
            os.kill(pid, signal.SIGTERM)
        until(lambda: sum(member["up"] for member in cluster.get("/v1/cluster")["members"]) == len(left))
        degraded = cpu_of_gets(cluster, left, range(count, 2 * count), body)
        measured = f"{degraded:#.3g} and {healthy:#.3g} s/GiB, from the disk"
        yield Figure("CPU of a get with two homes down ÷ a healthy one", degraded / healthy, measured, bar=2.0)
        yield from rebuild(options, data, left)


def rebuild(options: Options, data: Path, pids: list[int]) -> Iterator[Figure]:
    """Starts the last two nodes again, one of them with an empty disk."""
    cluster = next(data.glob("**/node-0")).parent
    store = cluster / f"node-{DISKS - 1}/data/store"
    lost_bytes = allocated_bytes(store, "**/*.seg")
    shutil.rmtree(store)
    for node, flags in ((DISKS - 2, []), (DISKS - 1, ["--disk-lost=fill"])):
        subprocess.run([options.binary, "dev", "start-node", str(node), f"--data={cluster}", *flags], check=True, capture_output=True)
        pids = [*pids, json.loads((cluster / f"node-{node}/process.json").read_text())["pid"]]
    until(lambda: allocated_bytes(store, "**/*.seg") > 1 << 20, every_s=0.02)
    began, cpu_before, bytes_before = time.monotonic(), cpu_of(pids), allocated_bytes(store, "**/*.seg")
    until(lambda: allocated_bytes(store, "**/*.seg") >= lost_bytes * 0.999, every_s=0.02)
    seconds, cpu, restored = time.monotonic() - began, cpu_of(pids) - cpu_before, max(lost_bytes - bytes_before, 1)
    measured = f"{restored >> 20} MiB in {seconds:.1f} s; {cpu * GIB / restored:#.3g} s of CPU for each GiB restored"
    yield Figure("hours to rebuild a TB of one disk, without the throttle", seconds / restored * 1e12 / 3600, measured)


def erasure(options: Options) -> Iterator[Figure]:
    require_minio(options)
    yield from beside_minio(options)
    yield from without_homes(options)
