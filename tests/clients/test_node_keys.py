"""The cluster secret and the certificates are replaced under load and through crashes, and the old ones end (rule L9)."""

import glob
import json
import os
import shutil
import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from threading import Event
from unittest.mock import patch

import harness
import nodes
from harness import REST_ENDPOINTS, S3_ENDPOINTS, WORK, check, run, s3_client

sys.path.append(str(Path(__file__).parent.parent / "systems"))
from gateway import Gateway
from rest import Rest

DAY_S = 86_400
APIS = [Rest(endpoint) for endpoint in REST_ENDPOINTS]


def identity(node: int) -> Path:
    return Path(nodes.DATA) / f"node-{node}/data/identity"


def step(node: int) -> int:
    keys = identity(node) / "keys"
    return int.from_bytes(keys.read_bytes()[17:21], "little") if keys.exists() else 0


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, "it did not happen in time"
        time.sleep(0.03)


def begin(*words: str) -> subprocess.Popen[str]:
    command = [nodes.BINARY, "secret", "replace", *words, "--rest-endpoint", REST_ENDPOINTS[0]]
    return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def replace(*words: str, succeeds: bool = True) -> str:
    process = begin(*words)
    said = process.communicate(timeout=120)[0]
    assert (process.returncode == 0) == succeeds, said
    return said


def all_up() -> bool:
    return all(member["state"] == "up" for api in APIS for member in api.json("GET", "/v1/cluster")["members"])


@contextmanager
def dial(node: int, backup: Path) -> Iterator[ssl.SSLSocket]:
    """A connection to a node port, with the certificate in the backup of an identity."""
    context = ssl.create_default_context(cadata=run(nodes.BINARY, "authority", "--data", identity(node).parent))
    context.check_hostname = False
    context.load_cert_chain(backup / "node.pem", backup / "node.key")
    port = int(S3_ENDPOINTS[node].rsplit(":", 1)[1]) + 2
    with context.wrap_socket(socket.create_connection(("127.0.0.1", port), 10)) as connection:
        yield connection


def greets(node: int, backup: Path) -> bool:
    with dial(node, backup) as connection:
        try:
            return b"HOLDFAST" in connection.recv(200)
        except (ssl.SSLError, ConnectionError):
            return False


def days_left(node: int) -> int:
    with dial(node, BACKUP) as connection:
        end = (connection.getpeercert() or {})["notAfter"]
        return round((ssl.cert_time_to_seconds(str(end)) - time.time()) / DAY_S)


@contextmanager
def load() -> Iterator[None]:
    """Writes to all three copies and reads, without retries, through each node and the gateway."""
    over = Event()

    def work(number: int, api: Rest) -> int:
        count = 0
        while not over.wait(0.01):
            body = os.urandom(600_000 if count % 4 == 0 else 100)
            api.json("PUT", f"/v1/buckets/load/objects/{number}?w=3", body)
            assert api.bytes("GET", f"/v1/buckets/load/objects/{number}") == body
            count += 1
        return count

    with ThreadPoolExecutor() as pool:
        workers = [pool.submit(work, number, api) for number, api in enumerate([*APIS, gateway.api])]
        try:
            yield
        finally:
            over.set()
        assert all(worker.result() > 4 for worker in workers)


def restore_backup() -> None:
    nodes.kill(2)
    shutil.rmtree(identity(2).parent)
    shutil.copytree(BACKUP, identity(2))


BACKUP = Path(shutil.copytree(identity(2), WORK / "backup"))
CART = "/v1/buckets/carts/objects/cart"
s3_client().create_bucket(Bucket="load")
APIS[0].json("PUT", "/v1/buckets/carts?conflict=siblings")
held = APIS[0].json("PUT", CART, b"seen")["context"]

with check("the cluster secret is not replaced while tokens derive from it"):
    assert "the admin-token was never" in replace("cluster-secret", succeeds=False)
    replace("admin-token", "--from-file", str(harness.write_file(WORK / "token", harness.ADMIN_TOKEN.encode())))
    assert "the gateway-token was never" in replace("cluster-secret", succeeds=False)
    replace("gateway-token", "--keep-old", "1s")
gateway = Gateway(0)

with check("the cluster secret is replaced without a failed request, and the command shows its steps"):
    with load():
        assert " of 3: " in replace("cluster-secret")
    old = bytes.fromhex((BACKUP / "secret").read_text())
    assert all(step(node) == 4 and old not in (identity(node) / "keys").read_bytes() for node in range(3))

with check("a context from before replaces what its client saw, and nothing else"):
    APIS[1].json("PUT", CART, b"milk", held)
    gateway.api.json("PUT", CART, b"tea", held)
    dots, context = gateway.api.siblings(CART)
    assert {APIS[2].bytes("GET", f"{CART}?sibling={dot}") for dot in dots} == {b"milk", b"tea"}
    assert "-" in context and context == APIS[2].siblings(CART)[1]
    APIS[2].json("PUT", CART, b"both", context)
    assert APIS[0].bytes("GET", CART) == b"both"

with check("a node that is down is named, and a backup from before the new secret comes back by itself"):
    restore_backup()
    said = replace("certificates", succeeds=False)
    assert "node-2" in said and "cannot be reached" in said and step(0) == step(1) == 4, said
    nodes.start(2, disk_lost="fill")
    until(lambda: step(2) == 4 and all_up() and nodes.member(2)["facts"]["soundness"] == "sound")

with check("the certificates are replaced without a failed request, and no node takes an old one"):
    assert greets(0, BACKUP)
    old_token = (identity(0).parent / "gateway-token").read_text()
    with load():
        replace("certificates")
        time.sleep(0.5)
    assert not any(greets(node, BACKUP) for node in range(3))
    assert (identity(0).parent / "gateway-token").read_text() != old_token

with check("a gateway starts with its token from before the new certificates"):
    gateway.kill()
    (identity(0).parent / "gateway-token").write_text(old_token)
    gateway.start()
    assert gateway.api.bytes("GET", CART) == b"both"
    gateway.kill()

with check("a backup from before the new certificates says what to do, and that works"):
    restore_backup()
    command = [nodes.BINARY, "server", "--config", f"{nodes.DATA}/node-2/config.toml", "--disk-lost=fill"]
    with open(WORK / "restored.log", "w") as log, subprocess.Popen(command, stderr=log, env={}) as restored:
        try:
            until(lambda: "copy identity/keys" in (WORK / "restored.log").read_text())
        finally:
            restored.kill()
    shutil.copy(identity(1) / "keys", identity(2))
    nodes.start(2, disk_lost="fill")
    until(all_up)
    assert APIS[2].bytes("GET", CART) == b"both"

with check("certificates last 90 days, and a node whose clock is a year ahead still connects"):
    assert days_left(0) == 90
    nodes.kill(1)
    library = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")[0]
    with patch.dict(os.environ, LD_PRELOAD=library, FAKETIME="+365d", FAKETIME_DONT_FAKE_MONOTONIC="1"):
        nodes.start(1)
    until(lambda: days_left(0) == 455 and all_up())
    until(lambda: APIS[0].ask("PUT", "/v1/buckets/load/objects/clock?w=3", b"x")[0] == 201)
    nodes.kill(1)
    nodes.start(1)
    until(lambda: days_left(0) == 90 and all_up())

with check("the nodes finish a replacement although one of them is killed at each step, the driver first"):
    command = begin("certificates")
    for victim in range(3):
        until(lambda: step(victim) >= 9 + victim)
        nodes.kill(victim)
        nodes.start(victim)
    command.communicate(timeout=60)
    until(lambda: [step(node) for node in range(3)] == [12] * 3 and all_up())
    assert len({(identity(node) / "keys").read_bytes() for node in range(3)}) == 1
    listed = map(json.loads, run(nodes.BINARY, "secret", "list", "--json").splitlines())
    assert any(row["name"] == "certificates" and row["replaced"] and not row["progress"] for row in listed)

harness.finish()
