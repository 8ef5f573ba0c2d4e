"""The CPU time of a repeated listing behind 100,000 deleted keys, divided by that behind none (rule X3).

Two buckets hold the same 300 objects in three folders. In one of them, the middle folder begins with the deleted keys. One listing asks
for the first key of that folder, and another for the bucket's folders. The buckets take turns in five rounds, with one client. The third
cluster has lost a member before the first put, so stand-ins hold hints. Each figure names the garbage that is left after its rounds,
because it means nothing once the tombstones have been collected, five minutes after the deletion.
"""

import base64
import hashlib
import http.client
import os
import signal
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

from scale.commands import cpu_s, key_of
from scale.figures import Figure
from scale.s3 import TIMEOUT_S, Key, connect, request_head, require
from scale.servers import Cluster, Options, Servers, holdfast, scratch, until
from scale.versions import FULL, QUICK, ratio

BAR = 3.0
CLIENTS = 32
KEYS_PER_DELETION = 1_000
LIVE_KEYS = [f"{folder}/live{number:03}" for folder in "amz" for number in range(100)]
# The parameters are sorted and escaped, as the signature needs them. The text must be in the answer.
LISTINGS = (
    ("max-keys=1", "list-type=2&max-keys=1&prefix=m%2F", b"<Key>m/live000</Key>"),
    ("folders", "delimiter=%2F&list-type=2", b"<Prefix>m/</Prefix>"),
)


def deleted_keys(options: Options) -> Iterator[Figure]:
    sizes, deleted_count, listing_count = (QUICK, 5_000, 300) if options.quick else (FULL, 100_000, 2_000)
    deleted = [f"m/gone{number:06}" for number in range(deleted_count)]
    for setup, nodes, is_one_away in (("1 node", 1, False), ("3 nodes", 3, False), ("3 of 4 nodes", 4, True)):
        with scratch() as data, holdfast(options, data, nodes) as cluster:
            for bucket in ("deleted", "plain"):
                require(cluster, "PUT", f"/{bucket}")
            if is_one_away:
                stop_last_node(cluster)
            put(cluster, "plain", LIVE_KEYS)
            put(cluster, "deleted", LIVE_KEYS + deleted)
            delete(cluster, "deleted", deleted)
            for name, query, expected in LISTINGS:
                behind, plain = (partial(cpu_ms, cluster, f"/{bucket}?{query}", expected, listing_count) for bucket in ("deleted", "plain"))
                # The first turn finds the runs, and outlasts the flushes of the deletions.
                behind()
                figure = ratio(
                    f"CPU of a listing, {name}: behind {deleted_count:,} deleted keys ÷ none, {setup}", sizes, (behind, plain), BAR
                )
                yield replace(figure, measured=f"{figure.measured}; {cluster.metrics()['holdfast_dead_bodies']:,.0f} pieces of garbage")


def stop_last_node(cluster: Cluster) -> None:
    os.kill(cluster.pids.pop(), signal.SIGTERM)
    cluster.rest_endpoints.pop()
    until(lambda: sum(member["up"] for member in cluster.get("/v1/cluster")["members"]) == len(cluster.pids))


def exchange(cluster: Servers, method: str, targets: Sequence[str], body: bytes = b"") -> bytes:
    """Sends a request for each target over one connection, and returns the last answer."""
    key, text = Key(*key_of(cluster)), b""
    headers = {"content-md5": base64.b64encode(hashlib.md5(body).digest()).decode()} if body else {}
    with connect(cluster.s3_port()) as connection:
        connection.settimeout(TIMEOUT_S)
        for target in targets:
            connection.sendall(request_head(key, method, target, len(body), headers) + body)
            with http.client.HTTPResponse(connection, method=method) as answer:
                answer.begin()
                text = answer.read()
                if answer.status != 200 or b"<Error>" in text:
                    raise RuntimeError(f"{method} {target} was answered with {answer.status}: {text[:500]!r}")
    return text


def put(cluster: Servers, bucket: str, keys: list[str]) -> None:
    shares = [[f"/{bucket}/{key}" for key in keys[client::CLIENTS]] for client in range(CLIENTS)]
    with ThreadPoolExecutor(CLIENTS) as clients:
        list(clients.map(partial(exchange, cluster, "PUT"), shares))


def delete(cluster: Servers, bucket: str, keys: list[str]) -> None:
    for start in range(0, len(keys), KEYS_PER_DELETION):
        objects = "".join(f"<Object><Key>{key}</Key></Object>" for key in keys[start : start + KEYS_PER_DELETION])
        exchange(cluster, "POST", [f"/{bucket}?delete="], f"<Delete><Quiet>true</Quiet>{objects}</Delete>".encode())


def cpu_ms(cluster: Cluster, target: str, expected: bytes, count: int) -> float:
    """The servers' CPU time for one of so many listings."""
    before_s = cpu_s(cluster.pids)
    if expected not in exchange(cluster, "GET", [target] * count):
        raise RuntimeError(f"{target} does not list {expected!r}")
    return 1_000 * (cpu_s(cluster.pids) - before_s) / count
