"""Measures what one key's flood does to another key's small gets, and to the memory of the node.

Each flood gets three fresh nodes. The victim reads 4 KiB from the first node, a thousand times a
second at most: first alone, then while the flood hits the same node. The flood runs in a process of
the lowest priority and repeats prepared bytes, so that it takes little CPU from the node.
"""

import argparse
import base64
import hashlib
import http.client
import http.server
import itertools
import json
import multiprocessing
import os
import socket
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from multiprocessing.connection import Connection
from pathlib import Path
from typing import NamedTuple

from scale.s3 import Key, connect, request_head
from scale.servers import Options, holdfast, scratch

MIB = 1 << 20
PAUSE_S = 0.001
WARM_UP_S = 1.0
CONNECTIONS = 4


class Reply(NamedTuple):
    status: int
    headers: http.client.HTTPMessage


def request(key: Key, method: str, target: str, body: bytes = b"", headers: dict[str, str] | None = None) -> bytes:
    return request_head(key, method, target, len(body), headers) + body


def read_reply(connection: socket.socket) -> Reply:
    with http.client.HTTPResponse(connection) as response:
        response.begin()
        response.read()
        return Reply(response.status, response.headers)


def send_once(port: int, data: bytes) -> Reply:
    with connect(port) as connection:
        connection.sendall(data)
        return read_reply(connection)


@dataclass
class Cluster:
    binary: str
    data: Path
    s3_port: int
    bucket_count: int

    @property
    def rest_port(self) -> int:
        return self.s3_port + 1

    def run(self, *arguments: str) -> bytes:
        """Runs a command as the operator."""
        return subprocess.check_output(["sh", "-c", '. "$0/env" && "$@"', self.data, self.binary, *arguments], stderr=subprocess.PIPE)

    def create_key(self, bucket: str, denied_resource: str = "none") -> Key:
        """Creates a key with all rights in the buckets whose names begin like this one, and that bucket."""
        statements = [("Allow", f"{bucket}*"), ("Deny", denied_resource)]
        policy = [{"Effect": effect, "Action": "s3:*", "Resource": f"arn:aws:s3:::{name}"} for effect, name in statements]
        path = self.data / "policy.json"
        path.write_text(json.dumps({"Statement": policy}))
        created = json.loads(self.run("key", "create", bucket, "--json", f"--policy={path}"))
        key = Key(created["access_key_id"], created["secret_access_key"])
        assert send_once(self.s3_port, request(key, "PUT", f"/{bucket}")).status == 200
        return key


# A worker runs in a thread of its own, and yields how each of its requests has ended.
Worker = Iterator[str]


def repeat(port: int, requests: Iterator[bytes]) -> Worker:
    while True:
        with suppress(OSError, http.client.HTTPException), connect(port) as connection:
            for data in requests:
                connection.sendall(data)
                yield str(read_reply(connection).status)
        yield "closed"


def never_finish(port: int, head: bytes, piece: bytes, count: int) -> Worker:
    """Sends less than was announced, and waits for an answer."""
    while True:
        with connect(port) as connection:
            with suppress(OSError):
                for data in itertools.chain([head], itertools.repeat(piece, count)):
                    connection.sendall(data)
            try:
                yield str(read_reply(connection).status)
            except (OSError, http.client.HTTPException):
                yield "closed"


def delete_objects(key: Key, names: list[str]) -> bytes:
    body = ("<Delete><Quiet>true</Quiet>" + "".join(f"<Object><Key>{name}</Key></Object>" for name in names) + "</Delete>").encode()
    return request(key, "POST", "/flood?delete=", body, {"content-md5": base64.b64encode(hashlib.md5(body).digest()).decode()})


def endless_forms(cluster: Cluster) -> list[Worker]:
    key, form = cluster.create_key("flood"), {"content-type": "multipart/form-data; boundary=B"}
    heads = [request_head(key, "POST", f"/v1/buckets/{bucket}/objects", 1024 * MIB, form) for bucket in ("victim", "flood")]
    return [never_finish(cluster.rest_port, head, b"x" * MIB, 300) for head in heads]


def stalled_documents(cluster: Cluster) -> list[Worker]:
    head, piece = request_head(cluster.create_key("flood"), "PUT", "/flood?cors=", 4 * MIB), b" " * MIB
    return [never_finish(cluster.s3_port, head, piece, count) for count in [0, 3] * 32]


def costly_deletions(cluster: Cluster) -> list[Worker]:
    key = cluster.create_key("flood", denied_resource="flood/*" + "a?" * 40 + "b")
    data = delete_objects(key, [f"{'a' * 1000}{number}" for number in range(1000)])
    return [repeat(cluster.s3_port, itertools.repeat(data)) for _ in range(CONNECTIONS)]


class RefusingReceiver(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        self.send_response_only(400)
        self.end_headers()


def refused_events(cluster: Cluster) -> list[Worker]:
    receiver = http.server.ThreadingHTTPServer(("127.0.0.1", 0), RefusingReceiver)
    threading.Thread(target=receiver.serve_forever, daemon=True).start()
    key = cluster.create_key("flood")
    cluster.run("webhook", "set", "refusing", f"http://127.0.0.1:{receiver.server_port}/")
    cluster.run("bucket", "set", "flood", "--notify", "refusing")
    data = delete_objects(key, [f"missing-{number}" for number in range(320)])
    return [repeat(cluster.s3_port, itertools.repeat(data)) for _ in range(CONNECTIONS)]


def many_buckets(cluster: Cluster) -> list[Worker]:
    key = cluster.create_key("flood")

    def create(number: int) -> None:
        name = f"flood-{number}"
        send_once(cluster.s3_port, request(key, "PUT", f"/{name}"))
        if number % 3 == 0:
            resources = [f"arn:aws:s3:::{name}/{'long/' * 20}{index}" for index in range(130)]
            policy = {"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": resources}}
            send_once(cluster.s3_port, request(key, "PUT", f"/{name}?policy=", json.dumps(policy).encode()))

    # Each change of a policy waits two seconds for the leases.
    with ThreadPoolExecutor(64) as pool:
        list(pool.map(create, range(cluster.bucket_count)))
    return [repeat(cluster.s3_port, itertools.repeat(request(key, "GET", "/"))) for _ in range(CONNECTIONS)]


def open_uploads(cluster: Cluster) -> list[Worker]:
    key = cluster.create_key("flood")
    cluster.run("bucket", "set", "flood", "--quota", "6MiB")
    numbers = itertools.count()

    def beginnings() -> Iterator[bytes]:
        return (request(key, "POST", f"/flood/{number}?uploads=") for number in numbers)

    return [repeat(cluster.s3_port, beginnings()) for _ in range(CONNECTIONS)]


def siblings_over_quota(cluster: Cluster) -> list[Worker]:
    key, path = cluster.create_key("flood"), "/v1/buckets/flood/objects/k"
    cluster.run("bucket", "set", "flood", "--quota", "1MiB")
    context = send_once(cluster.rest_port, request(key, "PUT", path)).headers["holdfast-context"]
    data = request(key, "PUT", path, b"x" * MIB, {"holdfast-context": context})
    return [repeat(cluster.rest_port, itertools.repeat(data)) for _ in range(CONNECTIONS)]


Flood = Callable[[Cluster], list[Worker]]
FLOODS: dict[str, Flood] = {
    flood.__name__: flood
    for flood in (endless_forms, stalled_documents, costly_deletions, refused_events, many_buckets, open_uploads, siblings_over_quota)
}


def run_flood(flood: Flood, cluster: Cluster, parent: Connection) -> None:
    """Prepares the flood, and runs it between two messages of the parent. Sends back its answers."""
    os.nice(19)
    workers = flood(cluster)
    parent.send("prepared")
    parent.recv()
    endings: list[str] = []
    for worker in workers:
        threading.Thread(target=endings.extend, args=[worker], daemon=True).start()
    parent.recv()
    parent.send(Counter(endings.copy()))


def resident_mib(pid: str) -> float:
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / MIB


def read_for(seconds: float, port: int, get: bytes, pid: str) -> tuple[float, int, float]:
    """Returns the p99 of the gets in milliseconds, how many failed, and the node's peak memory meanwhile."""
    latencies: list[float] = []
    failed, peak_mib, end = 0, 0.0, time.monotonic() + seconds
    with connect(port) as connection:
        while (began := time.monotonic()) < end:
            connection.sendall(get)
            failed += read_reply(connection).status != 200
            latencies.append(time.monotonic() - began)
            peak_mib = max(peak_mib, resident_mib(pid))
            time.sleep(PAUSE_S)
    return sorted(latencies)[len(latencies) * 99 // 100] * 1000, failed, peak_mib


def measure(name: str, cluster: Cluster, pid: str, seconds: float) -> str:
    """Returns a row of the table."""
    victim = cluster.create_key("victim")
    assert send_once(cluster.s3_port, request(victim, "PUT", "/victim/k", b"x" * 4096)).status == 200
    ours, theirs = multiprocessing.Pipe()
    flooder = multiprocessing.Process(target=run_flood, args=(FLOODS[name], cluster, theirs), daemon=True)
    flooder.start()
    theirs.close()
    try:
        ours.recv()
        get = request(victim, "GET", "/victim/k")
        read_for(WARM_UP_S, cluster.s3_port, get, pid)
        usual_ms, _, usual_mib = read_for(seconds, cluster.s3_port, get, pid)
        ours.send("begin")
        flooded_ms, failed, peak_mib = read_for(seconds, cluster.s3_port, get, pid)
        ours.send("end")
        answers = ", ".join(f"{ending}: {count}" for ending, count in sorted(ours.recv().items()))
    finally:
        flooder.kill()
    figures = f"{usual_ms:.2f} | {flooded_ms:.2f} | {flooded_ms / usual_ms:.2f} | {failed} | {usual_mib:.0f} | {peak_mib:.0f}"
    return f"| {name} | {figures} | {answers or 'none yet'} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default="target/release/holdfast")
    parser.add_argument("--only", action="append", choices=list(FLOODS))
    for option, default in {"seconds": 10, "buckets": 3000}.items():
        parser.add_argument(f"--{option}", type=int, default=default)
    options = parser.parse_args()
    print("| flood | usual p99, ms | flooded p99, ms | ratio | failed gets | usual MiB | peak MiB | answers to the flood |")
    print("| --- | ---: | ---: | ---: | ---: | ---: | ---: | --- |")
    for name in options.only or FLOODS:
        with scratch() as data, holdfast(Options(options.binary), data, nodes=3) as nodes:
            cluster = Cluster(options.binary, data, nodes.s3_port(), options.buckets)
            print(measure(name, cluster, str(nodes.pids[0]), options.seconds), flush=True)


if __name__ == "__main__":
    main()
