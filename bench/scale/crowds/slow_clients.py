"""A crowd of slow clients, each on its own connection. They begin within 5 s, and none retries, as in a browser.

A client counts only if the store admits it within 10 s, which is while all others are still running, and if all its bytes are right.
Connections have Ethernet's segment size and small buffers, or the kernel would buffer megabytes for each and hide the store's work.
"""

import asyncio
import hashlib
import os
import socket
import statistics
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import NamedTuple

from scale import s3
from scale.crowds.stores import BUCKET, Store

UPLOAD_BYTES_PER_S, DOWNLOAD_BYTES_PER_S = 100_000, 32_000
BEGIN_WITHIN_S, ADMITTED_WITHIN_S = 5, 10
# SDKs wait this long for a connection that makes no progress.
PATIENCE_S = 60
STEPS_PER_S = 2
SEGMENT_BYTES, BUFFER_BYTES = 1448, 32 << 10
VIDEO_BYTES = 48 << 20
# A download has stalled if it takes this many times as long as its rate demands.
STALLED_FACTOR = 1.25
SERVED = "served"


class Outcome(NamedTuple):
    served: int
    # How many of the other clients failed in which way.
    failures: Counter[str]
    median_s: float
    peak_mib: float
    was_killed: bool


class Failure(Exception):
    """The way in which a store has failed one client."""


class Connection:
    def __init__(self, stream: socket.socket) -> None:
        self.stream, self.loop = stream, asyncio.get_running_loop()
        self.unread = b""

    async def send(self, data: bytes | memoryview) -> None:
        async with asyncio.timeout(PATIENCE_S):
            await self.loop.sock_sendall(self.stream, data)

    async def receive(self, count_max: int) -> bytes:
        if not self.unread:
            self.unread = await self.loop.sock_recv(self.stream, count_max)
        if not self.unread:
            raise ConnectionResetError
        taken, self.unread = self.unread[:count_max], self.unread[count_max:]
        return taken

    async def expect(self, status: int, within_s: float) -> bytes:
        """Reads the head of an answer, which must have this status."""
        text = b""
        async with asyncio.timeout(within_s):
            while b"\r\n\r\n" not in text:
                text += await self.receive(4096)
        head, _, rest = text.partition(b"\r\n\r\n")
        self.unread = rest + self.unread
        if (got := int(head.split()[1])) != status:
            raise Failure(f"status {got}")
        return head


async def steps(first: int, bytes_per_s: int, seconds: int) -> AsyncIterator[slice]:
    """Yields consecutive ranges of bytes, each when it is due. A client that was delayed catches up."""
    began, length = time.monotonic(), bytes_per_s // STEPS_PER_S
    for step in range(seconds * STEPS_PER_S):
        await asyncio.sleep(began + (step + 1) / STEPS_PER_S - time.monotonic())
        yield slice(first + step * length, first + (step + 1) * length)


def uploads(store: Store, count: int, seconds: int) -> Outcome:
    body = memoryview(os.urandom(UPLOAD_BYTES_PER_S * seconds))
    etag = hashlib.md5(body).hexdigest().encode()

    async def upload(connection: Connection, number: int) -> None:
        head = s3.request_head(s3.root_key(store.servers), "PUT", f"/{BUCKET}/{number}", len(body), {"expect": "100-continue"})
        await connection.send(head)
        await connection.expect(100, ADMITTED_WITHIN_S)
        async for piece in steps(0, UPLOAD_BYTES_PER_S, seconds):
            await connection.send(body[piece])
        if etag not in await connection.expect(200, PATIENCE_S):
            raise RuntimeError(f"upload {number} has a wrong ETag")

    return asyncio.run(crowd(store, count, upload))


def downloads(store: Store, count: int, seconds: int) -> Outcome:
    """All clients watch one video, each from another position in its first half."""
    video = os.urandom(VIDEO_BYTES)
    s3.require(store.servers, "PUT", f"/{BUCKET}/video", video)

    async def download(connection: Connection, number: int) -> None:
        first = number * (VIDEO_BYTES // 2) // count
        await connection.send(s3.request_head(s3.root_key(store.servers), "GET", f"/{BUCKET}/video", 0, {"range": f"bytes={first}-"}))
        await connection.expect(206, ADMITTED_WITHIN_S)
        async with asyncio.timeout(STALLED_FACTOR * seconds):
            async for piece in steps(first, DOWNLOAD_BYTES_PER_S, seconds):
                at = piece.start
                while at < piece.stop:
                    taken = await connection.receive(piece.stop - at)
                    if not video.startswith(taken, at):
                        raise RuntimeError(f"download {number} has wrong bytes at {at}")
                    at += len(taken)

    return asyncio.run(crowd(store, count, download))


async def crowd(store: Store, count: int, transfer: Callable[[Connection, int], Awaitable[None]]) -> Outcome:
    address, times_s = ("127.0.0.1", store.servers.s3_port()), []

    async def client(number: int) -> str:
        await asyncio.sleep(BEGIN_WITHIN_S * number / count)
        began = time.monotonic()
        with socket.socket() as stream:
            stream.setblocking(False)
            stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, SEGMENT_BYTES)
            for buffer in (socket.SO_RCVBUF, socket.SO_SNDBUF):
                stream.setsockopt(socket.SOL_SOCKET, buffer, BUFFER_BYTES)
            try:
                await asyncio.wait_for(asyncio.get_running_loop().sock_connect(stream, address), ADMITTED_WITHIN_S)
                await transfer(Connection(stream), number)
            except Failure as failure:
                return str(failure)
            except TimeoutError:
                return "timed out"
            except ConnectionError:
                return "cut off"
        times_s.append(time.monotonic() - began)
        return SERVED

    clients, peak_mib = asyncio.gather(*map(client, range(count))), 0.0
    while not clients.done():
        peak_mib = max(peak_mib, store.memory_mib())
        await asyncio.wait([clients], timeout=0.25)
    ends = Counter(clients.result())
    served, was_killed = ends.pop(SERVED, 0), store.group.kills() > 0
    # A store that the crowd has killed counts as having served nobody, although early clients may have finished.
    return Outcome(0 if was_killed else served, ends, statistics.median(times_s or [0]), peak_mib, was_killed)
