"""An S3 client for hundreds of requests at a time, which leaves the CPU to the nodes.

It repeats a write under its request id, through one node after the other, until a node tells the
outcome (rule C8). It also hangs up on some first attempts, so that every run has unknown outcomes.
"""

import asyncio
import hashlib
import random
import re
import time
import uuid
from collections import Counter, defaultdict
from dataclasses import dataclass

from faults.race_history import History, Outcome, Read, Write
from fixtures.plain_s3 import ROOT_KEY, signed

S3_PORT = 9000
ATTEMPT_S_MAX = 2.0
SETTLE_S_MAX = 90
HANG_UP_SHARE = 0.05
OUTCOMES: dict[int, Outcome] = {200: "won", 412: "refused"}
NO_ANSWER = 0
RETRIED_CODES = (b"ConditionalRequestConflict", b"RequestTimeout")

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


@dataclass(frozen=True)
class Response:
    status: int
    body: bytes = b""

    def is_retried(self) -> bool:
        return self.status in (NO_ANSWER, 503) or any(code in self.body for code in RETRIED_CODES)


def body_of(value: str) -> bytes:
    """A large value is too long for a row, so it is stored as a chunk."""
    return f"{value}\n".encode() * (40_000 // len(value) if value.endswith("large") else 1)


def value_of(body: bytes) -> str:
    value = body.split(b"\n", 1)[0].decode(errors="replace")
    return value if body == body_of(value) else f"{value}, damaged"


class RaceClient:
    def __init__(self, addresses: list[str]) -> None:
        self.addresses = addresses
        self.idle: dict[str, list[Connection]] = defaultdict(list)
        self.histories: dict[str, History] = defaultdict(History)
        self.statuses: Counter[int] = Counter()
        self.settled_by_retry: Counter[str] = Counter()
        self.unexpected: list[str] = []

    async def send(
        self, node: int, method: str, path: str, headers: dict[str, str], body: bytes, wait_s: float
    ) -> Response:
        address = self.addresses[node % len(self.addresses)]
        headers = {**headers, "content-length": str(len(body))}
        headers["x-amz-content-sha256"] = hashlib.sha256(body).hexdigest()
        headers = signed(method, f"{address}:{S3_PORT}", path, ROOT_KEY, headers)
        lines = [f"{method} {path} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), "", ""]
        writer = None
        try:
            async with asyncio.timeout(wait_s):
                reader, writer = await self.connect(address)
                writer.write("\r\n".join(lines).encode() + body)
                head = await reader.readuntil(b"\r\n\r\n")
                length = re.search(rb"(?i)\ncontent-length: (\d+)", head)
                response = Response(int(head[9:12]), await reader.readexactly(int(length[1]) if length else 0))
                self.idle[address].append((reader, writer))
        except (OSError, EOFError):
            if writer:
                writer.close()
            response = Response(NO_ANSWER)
        self.statuses[response.status] += 1
        return response

    async def connect(self, address: str) -> Connection:
        while self.idle[address]:
            reader, writer = self.idle[address].pop()
            if not reader.at_eof() and not writer.is_closing():
                return reader, writer
            writer.close()
        return await asyncio.open_connection(address, S3_PORT)

    async def write(self, node: int, path: str, expected: str | None, value: str) -> Outcome:
        headers = {"amz-sdk-invocation-id": str(uuid.uuid4())}
        if expected is None:
            headers["if-none-match"] = "*"
        else:
            headers["if-match"] = f'"{hashlib.md5(body_of(expected)).hexdigest()}"'
        began, retries = time.monotonic(), 0
        wait_s = random.uniform(0.001, 0.02) if random.random() < HANG_UP_SHARE else ATTEMPT_S_MAX
        response = await self.send(node, "PUT", path, headers, body_of(value), wait_s)
        while response.is_retried() and time.monotonic() - began < SETTLE_S_MAX:
            retries += 1
            await asyncio.sleep(random.uniform(0, min(0.1 * retries, 2)))
            # Longer each time, so that a slow machine is not buried in retries.
            response = await self.send(node + retries, "PUT", path, headers, body_of(value), ATTEMPT_S_MAX + retries / 2)
        outcome = OUTCOMES.get(response.status, "unknown")
        if outcome == "unknown":
            self.unexpected.append(f"PUT {path} of {value}, after {retries} retries: {response}")
        self.settled_by_retry[outcome] += retries > 0
        self.histories[path].writes.append(Write(expected, value, outcome, began, time.monotonic()))
        return outcome

    async def read(self, node: int, path: str, must_be_current: bool, wait_s: float = ATTEMPT_S_MAX) -> str | None:
        """One attempt. Returns None if there is no answer or no object."""
        began = time.monotonic()
        response = await self.send(node, "GET", path, {}, b"", wait_s)
        value = value_of(response.body) if response.status == 200 else None
        if value is not None or b"<Code>NoSuchKey<" in response.body:
            self.histories[path].reads.append(Read(value, began, time.monotonic(), must_be_current))
        elif not response.is_retried():
            self.unexpected.append(f"GET {path}: {response}")
        return value
