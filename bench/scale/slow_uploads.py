"""Whether a machine with twelve disks takes as many large uploads at once as thirteen `aws s3 cp` commands send.

All uploads begin at once, each on its own connection, and none is retried. The figure depends on the machine's memory.
"""

import os
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from scale import s3
from scale.figures import Figure
from scale.servers import Options, launchers, scratch

DISKS, UPLOADS = 12, 128
# An upload waits 5 s for memory, so none gets the memory of another in time.
UPLOAD_S = 8
PIECES, PIECE_BYTES = 32, 256 << 10


def slow_uploads(options: Options) -> Iterator[Figure]:
    piece = os.urandom(PIECE_BYTES)

    def body() -> Iterator[bytes]:
        for _ in range(PIECES):
            time.sleep(UPLOAD_S / PIECES)
            yield piece

    def upload(number: int) -> str:
        try:
            return f"status {s3.send(servers, 'PUT', f'/bucket/{number}', body(), PIECES * PIECE_BYTES)}"
        except ConnectionError:
            # A server that refuses an upload need not read the rest of it.
            return "a closed connection"

    with scratch() as data, launchers(options, data, DISKS) as servers, ThreadPoolExecutor(UPLOADS) as clients:
        s3.require(servers, "PUT", "/bucket")
        outcomes = Counter(clients.map(upload, range(UPLOADS)))
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / (1 << 30)
    measured = ", ".join(f"{count} got {outcome}" for outcome, count in outcomes.most_common())
    what = f"refused of {UPLOADS} uploads of {PIECES * PIECE_BYTES >> 20} MiB that last {UPLOAD_S} s, {DISKS} disks"
    yield Figure(what, UPLOADS - outcomes["status 200"], f"{measured}; {memory_gib:.0f} GiB of memory", bar=0)
