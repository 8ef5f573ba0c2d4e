"""The clients of the run for availability. Each stands beside one node, and puts, deletes, gets and lists keys of its own.

A write gets three attempts under one request id (rule D7), on the client's side of all cut links. If they all fail although the
same two nodes were available throughout, P2 is broken. A read may fail or be outdated, but must return a body that was written.

Two cases are *fenced* off, because docs/internals/protocol does not promise them. A key is not written while an earlier request
may still reach a frozen or cut-off node, nor until all clocks have passed a write that a shifted clock has dated.
"""

import random
import re
import time
import uuid
from collections import Counter
from typing import NamedTuple

from gauntlet.clients import PART_BYTES_MIN
from gauntlet.oracle import Version, digest_of
from gauntlet.s3 import InternalError, UnexpectedStatus, Unknown, digest, rest_path

BUCKET, WRITERS = "faults", 10
WEIGHTS = {"put": 50, "delete": 8, "get": 40, "list": 2}
ATTEMPT_S_MAX = 10
# The pause before each attempt of a write.
RETRY_PAUSES_S = (0, 2, 6)
# A request lives for 30 s, and clocks may differ by a minute.
LATE_FENCE_S, CLOCK_FENCE_S = 33, 60
# During these outages a request can wait in a queue, and arrive late.
DELAYING = {"partition", "cut_node", "cut_link", "cut_pair", "lose_packets", "pause_node", "kill_node"}
# A shorter random body could equal another one.
BODY_BYTES_MIN = 256


class Load(NamedTuple):
    """How much each writer writes. Keys are fenced after a fault, so a writer with fewer keys must be slower."""

    # The keys of all writers must fit one page of a listing.
    keys: int
    pace_s: float
    multipart_every: int
    last_part_bytes_max: int
    large_bytes: tuple[int, int]
    # Gives each writer over REST a body of several chunks, if `large_bytes` allows none.
    first_rest_key_bytes: int | None = None


FULL = Load(60, 0.2, 20, 3 << 20, (1 << 20, 6 << 20))
LIGHT = Load(24, 0.6, 24, 64 << 10, (300 << 10, 1 << 20), (4 << 20) + 4096)


class PlainWriter:
    def __init__(self, number, options, stores, world, oracle):
        self.name, self.node, self.is_rest = f"w{number}", number % len(stores), number >= WRITERS // 2
        self.stores, self.world, self.tally = stores, world, stores[0].tally
        self.random, self.is_fenced = random.Random(f"{options.seed}/{number}"), not options.unfenced
        self.load = LIGHT if options.light else FULL
        self.pace_s = self.load.pace_s if options.pace_s is None else options.pace_s
        self.keys = [oracle.new_key(BUCKET, f"{self.name}/k{index}", False) for index in range(self.load.keys)]
        self.fenced_until = dict.fromkeys(self.keys, 0.0)
        # For each outage, the number of writes that were acknowledged during it. For each key, the outages of its last write.
        self.acknowledged_during, self.last_outages = Counter(), {}

    def pauses_s(self):
        while True:
            yield self.random.uniform(0.3, 1.7) * self.pace_s

    def step(self):
        [kind] = self.random.choices(list(WEIGHTS), list(WEIGHTS.values()))
        if kind == "get" or (kind == "list" and not self.is_rest):
            error = self.attempt(getattr(self, kind), self.next_node([]))
            self.tally.count(self.tally.unknown if error else self.tally.acknowledged, "read")
        elif kind != "list" and (free := [key for key in self.keys if self.fenced_until[key] <= time.monotonic()]):
            key = self.random.choice(free)
            self.delete(key) if kind == "delete" and key.digests else self.put(key)

    def get(self, store):
        key = self.random.choice(self.keys)
        if key.is_foreign(found := store.read(key, self.is_rest)):
            self.tally.violation(f"{key}: a get returns {found}, which nobody wrote", "corrupt")

    def list(self, store):
        for name in store.names(BUCKET, f"{self.name}/") - {key.name for key in self.keys}:
            self.tally.violation(f"a listing has the key {name}, which nobody wrote", "corrupt")

    def shape(self, index):
        """Returns the kind and the size of a write. A key keeps its class of size, so that some large bodies always exist."""
        between, load = self.random.randrange, self.load
        if index % load.multipart_every == 0 and not self.is_rest:
            return "upload", PART_BYTES_MIN + between(BODY_BYTES_MIN, load.last_part_bytes_max)
        if index == 0 and load.first_rest_key_bytes:
            return "put", load.first_rest_key_bytes
        if index % 10 == 1:
            return "put", between(*load.large_bytes)
        return "put", between(32 << 10, 300 << 10) if index % 5 == 2 else between(BODY_BYTES_MIN, 32 << 10)

    def new_request_id(self):
        return {"holdfast-request-id" if self.is_rest else "amz-sdk-invocation-id": str(uuid.uuid4())}

    def put(self, key):
        kind, size = self.shape(self.keys.index(key))
        body, headers = self.random.randbytes(size), self.new_request_id()

        def request(store):
            if self.is_rest:
                store.put_by_rest(key, body, headers)
            elif kind == "upload":
                upload, document = store.begin_upload(key, headers, [(1, body[:PART_BYTES_MIN]), (2, body[PART_BYTES_MIN:])])
                store.send("POST", key, document, uploadId=upload)
            else:
                store.send("PUT", key, body, headers)

        self.write(kind, key, key.after_put(Version(digest=digest(body))), request)

    def delete(self, key):
        path, headers = rest_path(key) if self.is_rest else key, self.new_request_id()
        self.write("delete", key, key.after_delete(), lambda store: store.send("DELETE", path, headers=headers, is_rest=self.is_rest))

    def write(self, kind, key, state, request):
        began, tried, errors = time.monotonic(), [], []
        for pause_s in RETRY_PAUSES_S:
            time.sleep(pause_s)
            tried.append(self.next_node(tried))
            if not (error := self.attempt(request, tried[-1])):
                break
            errors.append(error)
        ended = time.monotonic()
        outages = self.last_outages[key] = set().union(*(names for _, _, names in self.world.during(began, ended)))
        self.fence(key, ended, {name.split()[0] for name in outages}, has_failed=bool(errors))
        self.tally.record(f"{self.name}: {kind} of {key} to {digest_of(state)} during {sorted(outages)}: {error or 'acknowledged'}")
        self.tally.count(self.tally.unknown if error else self.tally.acknowledged, kind)
        if not error:
            key.acknowledge(state)
            self.acknowledged_during.update(outages)
            return
        key.doubt(state)
        pair = self.world.pair_for(self.node, began, ended)
        # An upload needs the key's homes, so P2 does not cover it during an outage.
        if pair and not (kind == "upload" and outages):
            problem = f"{key}: a {kind} fails during {sorted(outages)}, although the nodes {pair} were available: {errors}"
            self.tally.violation(problem, "failed_requests")

    def fence(self, key, ended, kinds, has_failed):
        if self.is_fenced and "shift_clock" in kinds:
            self.fenced_until[key] = ended + CLOCK_FENCE_S
        elif self.is_fenced and (has_failed or kinds & DELAYING):
            self.fenced_until[key] = ended + LATE_FENCE_S

    def next_node(self, tried):
        """Prefers the client's own node, and then the next one of its side that takes connections."""
        nodes = self.world.reachable(self.node) or [self.node]
        return next((node for node in nodes if node not in tried), nodes[len(tried) % len(nodes)])

    def attempt(self, request, node):
        """Returns the error of a request, or None."""
        try:
            request(self.stores[node])
        except (Unknown, UnexpectedStatus) as error:
            return f"{type(error).__name__}: {error}"
        except InternalError as error:
            # A successful retry must not hide this. Only a flipped bit in the last reachable copy explains it.
            if not re.search("(is|are) damaged", str(error)):
                self.tally.violation(str(error))
            return str(error)
        return None
