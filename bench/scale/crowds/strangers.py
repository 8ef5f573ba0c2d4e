"""Unsigned clients: a light visitor beside a cleanup, and an upload of many parts to a drop box."""

import http.client
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from threading import Event
from typing import NamedTuple

from scale import s3
from scale.commands import cpu_s
from scale.crowds.stores import BUCKET, Store
from scale.deleted_keys import delete, exchange, put

BATCHES = 10
VISITS_PER_S, LISTINGS_PER_S = 25, 4
PART_CLIENTS, PART_BYTES = 8, 1024
# The first and the last parts are each this fraction of all, because CPU time is counted in steps of 10 ms.
PARTS_MEASURED = 1 / 16


class Cleanup(NamedTuple):
    seconds: float
    slowest_listing_s: float


def connect(store: Store) -> closing[http.client.HTTPConnection]:
    return closing(http.client.HTTPConnection("127.0.0.1", store.servers.s3_port(), timeout=s3.TIMEOUT_S))


def unsigned(connection: http.client.HTTPConnection, method: str, target: str, body: bytes | None = None) -> bytes:
    connection.request(method, target, body)
    with connection.getresponse() as answer:
        text = answer.read()
    if answer.status != 200:
        raise RuntimeError(f"the unsigned {method} {target} was answered with {answer.status}: {text[:500]!r}")
    return text


@contextmanager
def repeated(request: Callable[[], object], per_s: int) -> Iterator[list[float]]:
    """Repeats a request in the background until the block ends, and collects how many seconds each took."""
    times_s: list[float] = []
    ended = Event()

    def repeat() -> None:
        while not ended.wait(max(0, 1 / per_s - times_s[-1]) if times_s else 0):
            began = time.monotonic()
            request()
            times_s.append(time.monotonic() - began)

    with ThreadPoolExecutor(1) as background:
        repeating = background.submit(repeat)
        try:
            yield times_s
        finally:
            ended.set()
    repeating.result()


def cleanup(store: Store, bucket: str, batch_keys: int, has_visitor: bool) -> Cleanup:
    """Fills a new bucket, and deletes its keys with ten requests at once. Meanwhile the same access key lists an empty bucket."""
    servers, batches = store.servers, [[f"{batch}/{number}" for number in range(batch_keys)] for batch in range(BATCHES)]
    for target in (f"/{bucket}", f"/{bucket}-empty", f"/{BUCKET}/page"):
        s3.require(servers, "PUT", target)
    put(servers, bucket, [key for batch in batches for key in batch])
    with ExitStack() as others, ThreadPoolExecutor(BATCHES) as clients:
        if has_visitor:
            others.enter_context(repeated(partial(unsigned, others.enter_context(connect(store)), "GET", f"/{BUCKET}/page"), VISITS_PER_S))
        listings_s = others.enter_context(repeated(partial(exchange, servers, "GET", [f"/{bucket}-empty?list-type=2"]), LISTINGS_PER_S))
        began = time.monotonic()
        list(clients.map(partial(delete, servers, bucket), batches))
        seconds = time.monotonic() - began
    return Cleanup(seconds, max(listings_s, default=0))


def first_and_last_parts_ms(store: Store, count: int) -> tuple[float, float]:
    """The server's CPU time for one of the first parts of an unsigned upload, and for one of its last."""

    def begin(key: str) -> str:
        with connect(store) as connection:
            answer = unsigned(connection, "POST", f"/{BUCKET}/{key}?uploads").decode()
        return f"/{BUCKET}/{key}?uploadId={answer.partition('<UploadId>')[2].partition('<')[0]}"

    def send(upload: str, numbers: range) -> None:
        with connect(store) as connection:
            for number in numbers:
                unsigned(connection, "PUT", f"{upload}&partNumber={number + 1}", bytes(PART_BYTES))

    def cpu_ms(upload: str, numbers: range) -> float:
        before_s = cpu_s(list(store.group.pids()))
        with ThreadPoolExecutor(PART_CLIENTS) as clients:
            list(clients.map(partial(send, upload), [numbers[client::PART_CLIENTS] for client in range(PART_CLIENTS)]))
        return 1000 * (cpu_s(list(store.group.pids())) - before_s) / len(numbers)

    measured = int(count * PARTS_MEASURED)
    # Another upload goes first, so that the first parts do not pay for a cold server.
    cpu_ms(begin("warm-up"), range(measured))
    upload = begin("parts")
    first, _, last = (cpu_ms(upload, part) for part in (range(measured), range(measured, count - measured), range(count - measured, count)))
    return first, last
