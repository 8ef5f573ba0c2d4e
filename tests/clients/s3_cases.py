"""Runs tables of S3 cases through a node and through a gateway, which it starts when imported."""

import atexit
import itertools
import os
import subprocess
import time
import traceback
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

import nodes
from harness import CA_FILE, S3_ENDPOINTS, WORK, check
from s3_wire import CUSTOMER_KEY, Client

# Each of these asks for a feature that Holdfast lacks, as headers or as fields of a form.
MISSING_FEATURES = [
    {"x-amz-server-side-encryption": "aws:kms:dsse"},
    {"x-amz-object-lock-event-hold": "ON"},
    {"x-amz-storage-class": "GLACIER"},
]
# What a write asks for, what a read must send, and a header by which the answer shows the effect.
KEPT_FEATURES = [
    ({"x-amz-server-side-encryption": "AES256"}, {}, ("x-amz-server-side-encryption", "AES256")),
    ({"x-amz-server-side-encryption": "aws:kms"}, {}, ("x-amz-server-side-encryption", "aws:kms")),
    (CUSTOMER_KEY, CUSTOMER_KEY, ("x-amz-server-side-encryption-customer-algorithm", "AES256")),
    ({"x-amz-tagging": "a=b"}, {}, ("x-amz-tagging-count", "1")),
]


def start_gateway() -> Client:
    node = urlsplit(S3_ENDPOINTS[0])
    assert node.port
    # Each node takes ten ports. The ports after them are free.
    port = node.port + 10 * len(S3_ENDPOINTS)
    command = [nodes.BINARY, "gateway", f"--via=127.0.0.1:{node.port + 2}"]
    command += [f"--token-file={nodes.DATA}/node-0/data/gateway-token"]
    command += [f"--s3-bind=127.0.0.1:{port}", f"--rest-bind=127.0.0.1:{port + 1}"]
    if CA_FILE:
        command += [f"--tls-cert={Path(CA_FILE).parent}/node.pem", f"--tls-key={Path(CA_FILE).parent}/node.key"]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("HOLDFAST_")}
    log = WORK / "gateway.log"
    with log.open("wb") as output:
        process = subprocess.Popen(command, env=environment, stdout=output, stderr=output)
    atexit.register(process.kill)
    deadline = time.monotonic() + 40
    while process.poll() is None and time.monotonic() < deadline:
        client = Client(f"{node.scheme}://{node.hostname}:{port}", "gateway")
        with suppress(ConnectionError):
            if client.ask("PUT", key="").status == 200:
                return client
        time.sleep(0.05)
    raise AssertionError(f"the gateway does not serve: {log.read_text()}")


_node = Client(S3_ENDPOINTS[0], "node")
_node.ask("PUT", key="").expect("200")
_clients = [_node, start_gateway()]
_numbers = itertools.count()


def cases(what: str, rows: Iterable[object] = ((),)) -> Callable[[Callable[..., None]], None]:
    """Runs the decorated function for each row, with a client whose key is new, as one check.

    A row that is a tuple is spread over the function's arguments.
    """

    def run(case: Callable[..., None]) -> None:
        table, failures = list(rows), []
        with check(f"{what} [{len(table)}]"):
            for row, client in itertools.product(table, _clients):
                client.key = f"case-{next(_numbers):05}"
                try:
                    case(client, *(row if isinstance(row, tuple) else (row,)))
                except Exception as error:  # One run reports all rows that fail.
                    line = traceback.extract_tb(error.__traceback__)[1].lineno
                    failures.append(f"\n       {client.bucket}, {row!r:.160}, line {line}: {error!r:.400}")
                    client.connection.close()
            assert table and not failures, "".join(failures)

    return run
