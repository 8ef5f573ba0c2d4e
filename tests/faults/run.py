"""Five real nodes on five hosts under faults and under load, and then the question whether every promise was kept.

Started by `cargo xtask faults`. The last line of standard output is `acked=A lost=L corrupt=C failed_requests=F`. The exit
status is 0 when all promises were kept, 1 when one was broken, 2 when this machine cannot have hosts of their own.
"""

import argparse
import json
import random
import shutil
import signal
import sys
import threading
import time
from collections import Counter
from pathlib import Path

import client
import hosts
import load
import races
import repair
import scenarios
import schedule
import settle
import siblings
import verify
from disks import Disk
from events import Listener
from faults import FullDisk, Kill, Partition, Pause
from nodes import Cluster, faketime_library
from world import World

WRITERS = 10
START_S_MAX = 60
LIVE_COUNTS_AFTER_S = 6  # on the small side of a partition a node that was started is never "ready", and serves
# Nobody tells when the comparison after a return has ended.
COMPARED_S = 5
SHOWN_MAX = 20
# A fault of --smoke proves nothing with fewer acknowledged writes. With --light each has about 30 or more.
ACKED_PER_FAULT_MIN = 5


class Run:
    def __init__(self, options, dir):
        self.options, self.dir = options, dir
        self.began = time.monotonic()
        self.world = World()
        self.flips = 0
        self.broken = []
        self.actions = []  # (when, what), sorted
        self.starting = {}  # node -> since when
        self.hosts = hosts.Hosts()

    def say(self, text):
        print(f"{time.monotonic() - self.began:7.1f}  {text}", flush=True)

    @staticmethod
    def show(title, lines):
        for line in lines[:SHOWN_MAX]:
            print(f"         {title}: {line}", flush=True)
        if len(lines) > SHOWN_MAX:
            print(f"         {title}: and {len(lines) - SHOWN_MAX} more", flush=True)

    def node(self, number):
        return self.cluster.nodes[number]

    def later(self, seconds, what):
        self.actions.append((time.monotonic() + seconds, what))

    def await_ready(self, node):
        self.starting[node] = time.monotonic()

    def start(self, clock_nodes):
        self.clock_nodes = clock_nodes
        self.hosts.up()
        self.disks = [Disk(self.hosts, self.dir, node) for node in range(hosts.NODES)]
        settings = [f"--dead-wait-s={self.options.dead_wait_s}"]
        self.cluster = Cluster(self.options.binary, self.hosts, self.disks, self.dir, settings, clock_nodes)
        self.addresses = [node.address for node in self.cluster.nodes]
        self.cluster.found()
        self.s3 = client.S3(self.cluster.access_key, self.cluster.secret_key)
        self.rest = client.Rest(self.cluster.admin_token)
        took, missing = settle.wait(self.rest, self.addresses, START_S_MAX)
        if missing:
            raise RuntimeError(f"the cluster did not come up in {took:.0f} s: {'; '.join(missing)}; logs in {self.dir}")
        self.rest.send(self.addresses[0], "PUT", f"/v1/buckets/{load.BUCKET}")
        self.rest.send(self.addresses[0], "PUT", f"/v1/buckets/{siblings.BUCKET}", query="conflict=siblings")
        self.listeners = [
            Listener(number, address, self.cluster.admin_token, self.dir / f"events-{number}.jsonl")
            for number, address in enumerate(self.addresses)
        ]
        for listener in self.listeners:
            listener.start()
        self.say(f"five nodes are up at {', '.join(self.addresses)}")

    def plan(self, entries):
        """Turns the schedule into actions at moments of our clock."""
        now = time.monotonic()
        for entry in entries:
            self.actions.append((now + entry.begins, lambda fault=entry.fault: self.begin(fault)))
            self.actions.append((now + entry.lifts, lambda fault=entry.fault: self.lift(fault)))
            if isinstance(entry.fault, Partition) and len(entry.fault.sides[0]) > 1:
                sides = entry.fault.sides
                self.actions.append((now + entry.begins + 1, lambda sides=sides: self.siblings.write_both(sides)))

    def begin(self, fault):
        self.say(f"begins: {fault}")
        self.world.fault(str(fault), True)
        fault.begin(self)

    def lift(self, fault):
        fault.lift(self)
        self.world.fault(str(fault), False)
        self.say(f"lifted: {fault}")

    def run_actions(self):
        """Until nothing is left to do and every node that was started serves."""
        while self.actions or self.starting:
            self.actions.sort(key=lambda action: action[0])
            if self.actions and self.actions[0][0] <= time.monotonic():
                self.actions.pop(0)[1]()
                continue
            self.look()
            time.sleep(0.05)

    def look(self):
        for node in self.cluster.nodes:
            if not node.check_alive():
                self.world.mark(node.number, "killed")
                self.broken.append(node.died[-1])
                self.say(node.died[-1])
                node.start()
                self.await_ready(node.number)
        for node, since in list(self.starting.items()):
            waited = time.monotonic() - since
            if client.is_ready(self.addresses[node]) or waited > LIVE_COUNTS_AFTER_S:
                del self.starting[node]
                self.world.clear(node, "killed")
                self.say(f"node {node} serves {waited:.1f} s after it was started")

    def load(self, entries):
        self.log = load.Log(self.dir / "writes.jsonl")
        self.siblings = siblings.SiblingWrites(self.rest, self.world, self.addresses)
        stop = threading.Event()
        self.writers = [
            load.Writer(
                number, self.s3 if number < WRITERS // 2 else self.rest, self.world, self.addresses, self.log, stop,
                self.options.seed, self.options.pace_s, not self.options.unfenced, load.LIGHT if self.options.light else load.FULL,
            )
            for number in range(WRITERS)
        ]
        for writer in self.writers:
            writer.start()
        self.plan(entries)
        self.run_actions()
        time.sleep(2)
        stop.set()
        for thread in [*self.writers, *self.siblings.threads]:
            thread.join()
        self.broken += [writer.broken for writer in self.writers if writer.broken]
        if sum(2 * writer.reads_failed - writer.reads for writer in self.writers) > 0:
            self.broken.append("more than half of the reads beside the load failed")

    def settle(self):
        self.say("all faults are lifted, and the load has ended")
        took, missing = settle.wait(self.rest, self.addresses)
        self.say(f"settled after {took:.1f} s" if not missing else f"NOT settled after {took:.0f} s: {'; '.join(missing)}")
        self.broken += [f"after {took:.0f} s {what}" for what in missing]
        time.sleep(COMPARED_S)

    def kill_all(self):
        """All five at once, and a start: what was acknowledged must be in files, not in anybody's memory."""
        for node in self.cluster.nodes:
            node.kill()
        for node in self.cluster.nodes:
            node.start()
        took, missing = settle.wait(self.rest, self.addresses)
        self.say(f"all five were killed and started; settled after {took:.1f} s")
        self.broken += [f"{took:.0f} s after all five were started {what}" for what in missing]

    def verify(self):
        writes = self.log.writes
        keys = sorted({write["key"] for write in writes})
        # What a home refused because its disk was full, nobody owes it: the next comparison brings it, within some minutes. This
        # asks earlier, so it is told and not counted; after the repair below nothing may differ.
        first, still = verify.replicas(self.rest, self.addresses, load.BUCKET, keys)
        self.say(f"of {len(keys)} keys, the homes of {len(first)} differed when first asked, of {len(still)} still do")
        (self.dir / "homes-differed.json").write_text(json.dumps(dict(first), indent=1))
        last = {write["key"]: write for write in writes}
        refused = [key for key, _ in first if any(fault.startswith("full") for fault in last[key]["faults"])]
        if refused:
            self.say(f"of those, {len(refused)} were last written beside a full disk: not counted, the next comparison brings them")
        behind = [f"{key}, last written beside {last[key]['faults']}: {clocks}" for key, clocks in first if key not in refused]
        self.broken += [f"the homes had not caught up by themselves with {what}" for what in behind]
        self.broken += [f"the homes of {key} differ for good: {clocks}" for key, clocks in still]
        found, unequal = repair.twice(self.rest, self.addresses)
        self.say(f"all disks were read, compared and repaired: {found['damaged']} damaged, {found['differences']} differences")
        self.broken += unequal
        if not self.options.smoke:
            self.kill_all()
        seen = verify.read_all(self.s3, self.addresses, load.BUCKET, keys)
        verdict = verify.judge(writes, seen)
        self.say(f"read {len(keys)} keys through every node")
        self.broken += verdict.broken
        self.broken += verify.listings(self.s3, self.addresses, load.BUCKET, seen)
        self.broken += verify.siblings(self.rest, self.addresses, siblings.BUCKET, self.siblings.pairs)
        self.broken += [f"a node panicked: {line}" for line in self.panics()]
        verdict.corrupt += [what for writer in self.writers for what in writer.corrupt]
        return verdict

    def panics(self):
        for node in self.cluster.nodes:
            for line in node.log.read_text(errors="replace").splitlines():
                if "panicked" in line:
                    yield f"{node.log}: {line[:300]}"

    def report(self, verdict):
        """Prints what happened; returns whether all promises were kept."""
        writes = self.log.writes
        acked = [write for write in writes if write["acked"]]
        refused = [write for write in writes if not write["acked"]]
        held_against = [write for write in refused if write["pair"] and not self.may_be_refused(write)]
        slow = sorted(write["s"] for write in acked)
        self.say(
            f"{len(writes)} writes, {len(acked)} acknowledged, {len(refused)} not, of those {len(held_against)} although two"
            f" nodes were to be had; {sum(writer.first_attempts_failed for writer in self.writers)} first attempts failed;"
            f" half took {slow[len(slow) // 2]:.2f} s, the slowest {slow[-1]:.1f} s"
        )
        self.say(
            f"{sum(writer.reads for writer in self.writers)} reads beside the load, {sum(writer.reads_failed for writer in self.writers)}"
            f" without an answer; {len(self.siblings.pairs)} keys written on both sides ({self.siblings.left_out} left out);"
            f" {self.flips} flipped bits; events: {dict(sum((Counter(listener.counts) for listener in self.listeners), Counter()))}"
        )
        self.say(f"acknowledged beside each fault: {dict(Counter(fault for write in acked for fault in write['faults']))}")
        self.show("refused", [described(write) for write in held_against])
        self.show("LOST", verdict.lost)
        self.show("CORRUPT", verdict.corrupt)
        self.show("BROKEN", self.broken)
        counts = f"acked={len(acked)} lost={len(verdict.lost)} corrupt={len(verdict.corrupt)} failed_requests={len(held_against)}"
        return counts, not (verdict.lost or verdict.corrupt or held_against or self.broken)

    @staticmethod
    def may_be_refused(write):
        """Uploads need homes (docs/internals/protocol/limits.md), so only those count that met no fault."""
        return write["kind"] == "multipart" and write["faults"]

    def end(self):
        self.hosts.down()


def described(write):
    tries = "; ".join(f"node {tried['node']} after {tried['s']} s: {tried['error']}" for tried in write["attempts"])
    return f"{write['kind']} of {write['key']} number {write['seq']} for {write['s']} s beside {write['faults']}, with nodes {write['pair']} at hand: {tries}"


def options_of(arguments):
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--can-it-run", action="store_true", help="only say whether this machine can have hosts")
    parser.add_argument("--binary", type=lambda path: Path(path).resolve())
    parser.add_argument("--dir", type=lambda path: Path(path).resolve(), help="data, logs and the list of writes; emptied first")
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--seed", type=int, default=None)
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--light", action="store_true", help="fewer and smaller writes, for the budget of `cargo xtask ci`")
    parser.add_argument("--scenario", choices=[*scenarios.SCENARIOS, "races"], help="one story instead of drawn faults")
    parser.add_argument("--pace-s", type=float, help="mean pause of a writer between requests: 0.2, or 0.6 with --light")
    parser.add_argument("--dead-wait-s", type=int, default=20, help="as in `holdfast server`: bodies are forgotten while the faults go on")
    parser.add_argument("--unfenced", action="store_true", help="also overwrite what an unanswered request may still write")
    return parser.parse_args(arguments)


def faults_without_load(entries, writes):
    acked = Counter(fault for write in writes if write["acked"] for fault in write["faults"])
    names = [str(entry.fault) for entry in entries if isinstance(entry.fault, (Partition, Kill, Pause, FullDisk))]
    return [f"only {acked[name]} writes were acknowledged during {name}" for name in names if acked[name] < ACKED_PER_FAULT_MIN]


def drawn(run, clock_nodes):
    if run.options.smoke:
        plan = schedule.smoke(run.options.seed, clock_nodes)
    else:
        plan = schedule.Schedule(run.options.seed, clock_nodes)
        plan.draw(run.options.minutes * 60)
    run.load(plan.entries)
    if run.options.smoke:
        run.broken += faults_without_load(plan.entries, run.log.writes)
    run.settle()
    return run.report(run.verify())


def main(arguments):
    options = options_of(arguments)
    options.seed = options.seed if options.seed is not None else random.randrange(1, 1_000_000)
    try:
        hosts.require()
        if not options.can_it_run:
            hosts.sweep_leftovers(options.dir)
    except hosts.Impossible as reason:
        print(f"the faults cannot run here: {reason}", file=sys.stderr)
        return 2
    if options.can_it_run:
        return 0
    shutil.rmtree(options.dir, ignore_errors=True)
    options.dir.mkdir(parents=True)
    clock_nodes = random.Random(options.seed).sample(range(hosts.NODES), 2) if faketime_library() else []
    print(f"seed {options.seed}, data and logs in {options.dir}", flush=True)
    if not clock_nodes:
        print("LEFT OUT: clock jumps, because libfaketime is not installed (`cargo xtask setup` installs it)", flush=True)
    run = Run(options, options.dir)
    try:
        run.start(clock_nodes)
        if options.scenario == "races":
            counts, kept = races.play(run)
        else:
            counts, kept = scenarios.play(run, options.scenario) if options.scenario else drawn(run, clock_nodes)
    finally:
        run.end()
    if kept:
        for image in options.dir.glob("disk-*.img"):
            image.unlink()
    else:
        print(f"         seed {options.seed}; the disks, logs and writes are in {options.dir}", flush=True)
    print(counts, flush=True)
    return 0 if kept else 1


def interrupted(number, _frame):
    raise SystemExit(128 + number)


if __name__ == "__main__":
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:  # `nohup` ignores one of them, and means it
            signal.signal(number, interrupted)
    sys.exit(main(sys.argv[1:]))
