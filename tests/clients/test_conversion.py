"""A bucket converts to 4+2 and back under load, while bits flip and two disks are lost (rule E9).

The faults stay within what is promised. A new write survives one loss, so one node is away at a time, and bits flip only in old
objects, on one further disk.
"""

import random
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count, cycle

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from fixtures.cluster import until
from fixtures.comparison import read
from fixtures.contents import MIB
from fixtures.pieces import misplaced, pieces_in
from fixtures.site import PROGRESS_S_MAX, wait_for_status
from urllib3.exceptions import HTTPError

BUCKET, NODES = "photos", 6
# A body in its row, one too short for 4+2, one with uneven fragments, and one of two chunks.
SIZES = [4096, 100_000, 300_000, 4096, MIB, 300_000] * 3 + [5 * MIB]
CLIENTS, PAUSE_S, LONG_PAUSE_S = 2, 0.6, 0.15
pytestmark = pytest.mark.cluster(nodes=NODES, settings=["message_life_ms=1000"])


def size_of(key):
    return int(key.rpartition("-")[2])


def body_of(key):
    return random.Random(key).randbytes(size_of(key))


class Load:
    """Clients that turn to the next node if a connection fails. Any answer but success is a failed request."""

    def __init__(self, site):
        self.nodes = [site.cluster.s3(endpoint) for endpoint in site.cluster.s3_endpoints]
        self.keys, self.retried, self.failures = [], set(), []
        self.numbers, self.sizes, self.requests = count(), cycle(SIZES), 0

    def send(self, key, request):
        for s3 in random.sample(self.nodes, NODES):
            try:
                request(s3)
            except (ClientError, AssertionError) as error:
                self.failures.append(f"{key} at {s3.meta.endpoint_url}: {error}")
                return False
            except (BotoCoreError, HTTPError) as error:
                # A body that ends early is also how a living node reports a failed read.
                if self.is_up(s3) and "Connection" not in type(error).__name__:
                    self.failures.append(f"{key} at {s3.meta.endpoint_url}: {error!r}")
                self.retried.add(key)
            else:
                self.requests += 1
                return True
        self.failures.append(f"{key}: no node answers")
        return False

    @staticmethod
    def is_up(s3):
        try:
            return bool(s3.head_bucket(Bucket=BUCKET))
        except (BotoCoreError, ClientError):
            return False

    def put(self, size=None):
        key = f"{next(self.numbers)}-{size or next(self.sizes)}"
        if self.send(key, lambda s3: s3.put_object(Bucket=BUCKET, Key=key, Body=body_of(key))):
            self.keys.append(key)
        return key

    def get(self, key, first=0):
        def compare(s3):
            is_equal = read(s3, BUCKET, key, Range=f"bytes={first}-") == body_of(key)[first:]
            assert is_equal, "wrong bytes"

        self.send(key, compare)

    @contextmanager
    def running(self, pause_s):
        is_over = threading.Event()

        def run_client():
            while not is_over.wait(pause_s):
                self.put()
                key = random.choice(self.keys)
                self.get(key, random.choice([0, random.randrange(size_of(key))]))

        with ThreadPoolExecutor(CLIENTS) as pool:
            clients = [pool.submit(run_client) for _ in range(CLIENTS)]
            try:
                yield
            finally:
                is_over.set()
        for client in clients:
            client.result()

    def wait_for_requests(self):
        wanted = self.requests + 12
        until(lambda: self.requests >= wanted or self.failures, PROGRESS_S_MAX)
        assert self.failures == []


class Proof:
    def __init__(self, site, old_count):
        self.site, self.data, self.load = site, site.cluster.data, Load(site)
        # The record of a damaged piece stays in its segment when the piece is written again.
        self.flipped = set()
        site.s3().create_bucket(Bucket=BUCKET)
        self.old = {self.load.put(size) for size in [5 * MIB] + [MIB] * old_count}
        self.assert_stored_as(None, 3)

    def conversion(self):
        return self.site.rest("GET", "/v1/layout/status")["progress"].get("conversion")

    def assert_stored_as(self, code, factor):
        # A put that was retried may have left chunks that no version names.
        keys = {key for key in self.load.keys if size_of(key) > 32 << 10} - self.load.retried | self.old
        wait_for_status(lambda: misplaced(self.data, code, keys, self.flipped), lambda found: not found)
        stored = sum(piece.body_bytes for piece in set(pieces_in(self.data)) - self.flipped if piece.key in self.old)
        assert stored == factor * sum(map(size_of, self.old))

    def lose_disk(self, node):
        site = self.site
        site.kill(node)
        self.load.wait_for_requests()
        shutil.rmtree(self.data / f"node-{node}/data/store")
        self.flipped = {piece for piece in self.flipped if piece.segment.exists()}
        site.holdfast("dev", "start-node", str(node), "--data", self.data, "--disk-lost=fill")
        site.dead.remove(node)
        self.load.wait_for_requests()

    def wait_until_all_are_sound(self):
        def soundness():
            return [(member["up"], (member["facts"] or {}).get("soundness")) for member in self.site.rest("GET", "/v1/cluster")["members"]]

        wait_for_status(soundness, lambda members: members == [(True, "sound")] * NODES)

    def convert(self, code, factor):
        site, (rotting, lost) = self.site, random.sample(range(NODES), 2)
        print(f"to {code}: bits flip on node-{rotting}, and node-{lost} loses its disk")
        # The throttle keeps the conversion from ending before the faults.
        site.holdfast("cluster", "tune", "--throttle", "64KiB", "--yes")
        site.holdfast("bucket", "set", BUCKET, "--erasure", "{}+{}".format(*code) if code else "off", "--yes", "--no-wait")
        until(lambda: any(piece.key in self.old and piece.code == (code or (0, 0)) for piece in pieces_in(self.data)))
        flipped = [piece for piece in pieces_in(self.data / f"node-{rotting}") if piece.key in self.old]
        for piece in flipped:
            piece.flip_a_bit()
        self.flipped.update(flipped)
        assert flipped and self.conversion()
        self.lose_disk(lost)
        site.holdfast("cluster", "tune", "--throttle", "100MiB", "--yes")
        self.wait_until_all_are_sound()
        wait_for_status(self.conversion, lambda conversion: not conversion)
        site.holdfast("repair")
        self.assert_stored_as(code, factor)

    def run(self, pause_s):
        with self.load.running(pause_s):
            self.convert((4, 2), 1.5)
            self.convert(None, 3)
        for key in self.load.keys:
            self.load.get(key)
        print(f"{self.load.requests} requests, {len(self.load.keys)} objects, {len(self.load.retried)} keys with a retried connection")
        assert self.load.failures == []


@pytest.mark.soak
def test_a_bucket_converts_both_ways_under_faults(site, pytestconfig):
    Proof(site, old_count=24).run(LONG_PAUSE_S if pytestconfig.getoption("long") else PAUSE_S)
