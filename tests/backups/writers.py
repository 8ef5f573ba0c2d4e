"""Clients that keep writing during a backup, and the judge of what a restore shows of their writes (rule M11)."""

import hashlib
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import cycle

from fixtures.cluster import until
from fixtures.comparison import inventory, listed_versions
from fixtures.contents import set_versioning

OVERWRITTEN, VERSIONED = "busy", "busy-versions"
KEYS_PER_WRITER = 8
# The longer bodies are chunks, and the shorter ones lie in their rows.
SIZES = [200, 3_000, 40_000]
DELETION_SHARE = 0.2


class Writers:
    """One client for each node. Each has keys of its own, so the order of a key's writes is known."""

    def __init__(self, site, pause_s):
        self.pause_s = pause_s
        self.clients = [site.s3(endpoint) for endpoint in site.cluster.s3_endpoints]
        # For each bucket and key, the id and the SHA-256 of every acknowledged write. A deletion has no hash.
        self.histories = {
            (bucket, f"{number}/{writer}"): []
            for bucket in (OVERWRITTEN, VERSIONED)
            for number in range(KEYS_PER_WRITER)
            for writer in range(len(self.clients))
        }
        for bucket in (OVERWRITTEN, VERSIONED):
            self.clients[0].create_bucket(Bucket=bucket)
        set_versioning(self.clients[0], VERSIONED, "Enabled")

    def write(self, writer, must_stop):
        s3, own = self.clients[writer], [place for place in self.histories if place[1].endswith(f"/{writer}")]
        for bucket, key in cycle(random.sample(own, len(own))):
            if must_stop.wait(self.pause_s):
                return
            if self.histories[bucket, key] and random.random() < DELETION_SHARE:
                answer, sha256 = s3.delete_object(Bucket=bucket, Key=key), None
            else:
                body = random.randbytes(random.choice(SIZES))
                answer, sha256 = s3.put_object(Bucket=bucket, Key=key, Body=body), hashlib.sha256(body).hexdigest()
            self.histories[bucket, key].append((answer.get("VersionId", "null"), sha256))

    @contextmanager
    def writing(self):
        """The block begins when every key has been written. What is acknowledged by then must be in a backup."""
        must_stop = threading.Event()
        with ThreadPoolExecutor(len(self.clients)) as pool:
            running = [pool.submit(self.write, writer, must_stop) for writer in range(len(self.clients))]
            try:
                until(lambda: all(self.histories.values()) or any(writer.done() for writer in running))
                self.counts_before = {place: len(history) for place, history in self.histories.items()}
                yield
            finally:
                must_stop.set()
        for writer in running:
            writer.result()
        assert self.later_writes() > len(self.clients), "nobody has written during the backup"
        self.listed = {facts["id"]: facts for _, facts in listed_versions(self.clients[0], VERSIONED)}

    def later_writes(self):
        return sum(len(history) - self.counts_before[place] for place, history in self.histories.items())

    def assert_restored(self, s3):
        """Each key has what was acknowledged before the backup began, or something newer."""
        found = {bucket: inventory(s3, bucket) for bucket in (OVERWRITTEN, VERSIONED)}
        assert {(bucket, key) for bucket in found for key in found[bucket]} <= self.histories.keys()
        for (bucket, key), history in self.histories.items():
            restored = [(facts["id"], facts.get("sha256")) for facts in reversed(found[bucket].get(key, []))]
            count = self.counts_before[bucket, key]
            if bucket == VERSIONED:
                assert restored[:count] == history[:count], key
                assert restored == [write for write in history if write in restored], key
            else:
                [value] = restored or [("null", None)]
                assert value in history[count - 1 :], key
        assert all(self.listed[facts["id"]].items() <= facts.items() for versions in found[VERSIONED].values() for facts in versions)
