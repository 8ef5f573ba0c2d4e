"""`--availability`: five nodes must take plain writes on both sides of a partition (P2), and keep them all (P1, P3).

The nodes have one disk each, and the product's own timeouts, so that anti-entropy cannot hide a lost hint. `partitions.py` plays
the outages, and `plain_writers.py` the load. A *scenario* replaces both by one story that once lost or refused a write.
"""

import os
import random
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

from faults import races
from faults.hosts import NODES
from fixtures import clocks

from gauntlet import ending
from gauntlet.clients import writing
from gauntlet.conditions import require
from gauntlet.oracle import Key, Version
from gauntlet.partitions import PartitionNemesis
from gauntlet.plain_writers import ATTEMPT_S_MAX, BUCKET, WRITERS, PlainWriter
from gauntlet.run import Run
from gauntlet.s3 import Store, UnexpectedStatus, Unknown, digest
from gauntlet.sites import REAL_DAY_S, Deployment

MINUTES = 10
DISK_BYTES = 6 << 30
SIBLINGS_BUCKET = "faults-siblings"
START_S_MAX, HANDOFF_S_MAX = 60, 180
# A node answers within 30 s.
ANSWER_S_MAX = 35
# No status shows when the comparison with a returned member has ended, so the checks wait this long.
COMPARISON_S = 5
# An outage of --smoke proves nothing with fewer acknowledged writes. With --light each has about 30 or more.
ACKNOWLEDGED_PER_OUTAGE_MIN = 5
SCENARIO_KEYS = 100


def add_options(parser):
    parser.add_argument("--smoke", action="store_true", help="play a fixed set of outages within 40 s")
    parser.add_argument("--light", action="store_true", help="fewer and smaller writes, for the budget of `cargo xtask ci`")
    parser.add_argument("--scenario", choices=["late", "full", "behind", "races"], help="one story instead of drawn outages")
    parser.add_argument("--pace-s", type=float, help="the mean pause of a writer between requests: 0.2, or 0.6 with --light")
    parser.add_argument("--dead-wait-s", type=int, default=20, help="as in `holdfast server`, so that garbage is collected during faults")
    parser.add_argument("--unfenced", action="store_true", help="also overwrite keys that an unanswered request may still write")


class AvailabilityRun(Run):
    def __init__(self, options, directory, conditions):
        super().__init__(options, directory, conditions)
        for slot in range(NODES):
            server = self.new_server(slot)
            server.timing, server.day_s = [f"--dead-wait-s={options.dead_wait_s}"], REAL_DAY_S
        if clocks.LIBRARIES:
            for server in random.Random(options.seed).sample(self.servers, 2):
                server.fake_clock()
        else:
            print("LEFT OUT: clock jumps, because libfaketime is not installed (`cargo xtask setup` installs it)", flush=True)
        self.cluster = Deployment(self.tally, self.servers)
        self.nemesis = PartitionNemesis(options.seed, self.cluster)
        # Each store asks one node. The load gives up sooner than the checks do.
        self.stores, self.hasty_stores = (
            [Store(self.tally, lambda server=server: [server], timeout_s=timeout_s) for server in self.servers]
            for timeout_s in (ANSWER_S_MAX, ATTEMPT_S_MAX)
        )
        # For each key that was written during a partition, the digests that its sides have acknowledged.
        self.siblings, self.sibling_writers = {}, []

    def phases(self):
        """Load and checks share a phase, so that a run counts its losses even after another violation."""
        return self.set_up, self.check_conditions, getattr(self, self.options.scenario or "drawn_outages")

    def summary(self):
        if self.options.scenario == "races":
            return self.figures | {"violations": len(self.tally.violations)}
        acknowledged = sum(self.tally.acknowledged[kind] for kind in ("put", "upload", "delete"))
        return {"acked": acknowledged} | {kind: self.tally.violation_kinds[kind] for kind in ("lost", "corrupt", "failed_requests")}

    def set_up(self):
        self.cluster.found_by_token()
        self.cluster.await_handoff(START_S_MAX)
        self.servers[0].rest("PUT", f"/v1/buckets/{BUCKET}")
        self.servers[0].rest("PUT", f"/v1/buckets/{SIBLINGS_BUCKET}?conflict=siblings")
        self.tally.say("five nodes are up")

    def settle(self):
        self.nemesis.check_processes()
        with self.tally.catching():
            self.cluster.await_handoff(HANDOFF_S_MAX)
            self.tally.say("all nodes are up, and no hint or stray is left")

    def written_keys(self):
        return [key for key in self.oracle.keys.values() if key.digests]

    def drawn_outages(self):
        tally, nemesis = self.tally, self.nemesis
        writers = [PlainWriter(number, self.options, self.hasty_stores, nemesis.world, self.oracle) for number in range(WRITERS)]
        nemesis.during_partition, must_meet_load = self.writing_siblings, []
        with self.under_load([(writer.step, writer.pauses_s()) for writer in writers]):
            if self.options.smoke:
                must_meet_load = nemesis.play_smoke()
            else:
                deadline = time.monotonic() + 60 * self.options.minutes
                nemesis.watch(5)
                while time.monotonic() < deadline:
                    nemesis.play_round()
            nemesis.await_recovery()
            nemesis.watch(2)
        for thread in self.sibling_writers:
            thread.join()
        self.check_load(sum((writer.acknowledged_during for writer in writers), Counter()), must_meet_load)
        self.settle()
        time.sleep(COMPARISON_S)
        # Nobody owes a hint for a write that a full home has refused. Anti-entropy brings it, but only within minutes.
        last_outages = {key: names for writer in writers for key, names in writer.last_outages.items()}
        excused = {key for key, names in last_outages.items() if any(name.startswith("fill_disk") for name in names)}
        ending.compare_homes(tally, self.stores, self.written_keys(), excused)
        ending.repair_twice(tally, self.servers)
        if not self.options.smoke:
            # All that was acknowledged must be in files, and not only in some node's memory.
            nemesis.play([(0, 1, "kill_node", server) for server in self.servers])
            self.settle()
        ending.compare_nodes(tally, self.stores, self.written_keys())
        pairs = {key: written for key, written in self.siblings.items() if len(written) == 2}
        for key, written in pairs.items():
            ending.merge_siblings(tally, self.stores, key, written)
        tally.say(f"{len(pairs)} of {len(self.siblings)} partitions had a write on both sides, whose siblings were checked")

    def check_load(self, acknowledged, outages):
        self.tally.say(f"the load has ended; acknowledged during each outage: {dict(acknowledged)}")
        for name in outages:
            if acknowledged[name] < ACKNOWLEDGED_PER_OUTAGE_MIN:
                self.tally.violation(f"only {acknowledged[name]} writes were acknowledged during {name}")
        if self.tally.unknown["read"] > self.tally.acknowledged["read"]:
            self.tally.violation("more than half of the reads during the outages have failed")

    @contextmanager
    def writing_siblings(self, side):
        """Puts one new key on both sides. A put counts only if it ends within the partition, or it might rightly replace the other."""
        key, has_ended = Key(SIBLINGS_BUCKET, f"s{len(self.siblings)}", False), threading.Event()
        self.siblings[key] = []

        def put(servers, size):
            body = os.urandom(size)
            with self.tally.catching(), suppress(Unknown, UnexpectedStatus):
                time.sleep(1)
                working, _, _ = self.nemesis.world.now()
                # Each side makes one attempt, because a second one could create a third sibling.
                if slots := [server.slot for server in servers if server.slot in working]:
                    self.hasty_stores[slots[-1]].put_by_rest(key, body)
                    if not has_ended.is_set():
                        self.siblings[key].append(digest(body))

        for arguments in ((side, 3_000), ([server for server in self.servers if server not in side], 63_000)):
            self.sibling_writers.append(threading.Thread(target=put, args=arguments, daemon=True))
            self.sibling_writers[-1].start()
        yield
        has_ended.set()

    def put_all(self, prefix, nodes, size=2_000, times=1):
        """Puts new keys through these nodes, all at once. Each put must succeed. Returns the duration of the slowest."""

        def put(index):
            key, slowest_s = self.oracle.new_key(BUCKET, f"{prefix}/{index}", False), 0
            for _ in range(times):
                body, began = os.urandom(size), time.monotonic()
                try:
                    with writing(key, key.after_put(Version(digest=digest(body)))):
                        self.stores[nodes[index % len(nodes)]].put_by_rest(key, body)
                    self.tally.count(self.tally.acknowledged, "put")
                except Unknown as error:
                    self.tally.violation(f"{key}: a put fails: {error}", "failed_requests")
                slowest_s = max(slowest_s, time.monotonic() - began)
            return slowest_s

        with ThreadPoolExecutor(SCENARIO_KEYS) as pool:
            slowest_s = max(pool.map(put, range(SCENARIO_KEYS)))
        self.tally.say(f"the slowest of {times * SCENARIO_KEYS} puts of {size} bytes took {slowest_s:.1f} s")
        return slowest_s

    def late(self):
        """During a partition of five seconds, the small side writes each key twice.

        The first write is forwarded to a home on the other side, and after two seconds to another node, which carries it out.
        The first message waits in the kernel, arrives after the partition, and must not replace the second write.
        """
        with ThreadPoolExecutor(1) as pool:
            with self.nemesis.outage("partition", *self.servers[:2]):
                puts = pool.submit(self.put_all, "late", [0, 1], times=2)
                time.sleep(5)
            puts.result()
        self.settle()
        time.sleep(10)
        ending.compare_nodes(self.tally, self.stores, self.written_keys())

    def full(self):
        """Two of the five disks are full. The other nodes take writes, and afterwards all homes must have them."""
        with self.nemesis.outage("fill_disk", self.servers[1]), self.nemesis.outage("fill_disk", self.servers[3]):
            time.sleep(2)
            self.put_all("small", [0, 2, 4])
            self.put_all("large", [0, 2, 4], size=200_000)
        time.sleep(5)
        self.settle()
        time.sleep(10)
        ending.compare_homes(self.tally, self.stores, self.written_keys())
        ending.compare_nodes(self.tally, self.stores, self.written_keys())

    def behind(self):
        """A node's clock is 45 s behind, which is within the minute by which clocks may differ. It must take writes without delay."""
        require(self.nemesis.with_clocks, "this scenario needs libfaketime")
        server = self.nemesis.with_clocks[0]
        server.clock.set("-45")
        time.sleep(2.5)
        if (slowest_s := self.put_all("behind", [server.slot])) > 4:
            self.tally.violation(f"a put through a node whose clock is behind took {slowest_s:.1f} s")
        server.clock.set("+0")
        ending.compare_nodes(self.tally, self.stores, self.written_keys())

    def races(self):
        self.figures = races.play(self)
