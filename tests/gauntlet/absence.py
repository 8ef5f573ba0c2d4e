"""`--absent`: one disk is dead throughout the faults, while the others collect garbage without it (rule X1).

**Invariant**: the budget (T1) covers all that is away. So one outage comes at a time, and takes one more disk or the dead disk's machine.
No round changes or wipes a member, because the cluster is never green, and such a change may wait for all members.
"""

import os
import re
import signal
import time

from fixtures.site import HTTP

from gauntlet.conditions import require
from gauntlet.nemesis import OUTAGE_S, OUTAGES, Nemesis
from gauntlet.sites import patiently, wait_for

# Also a short run stays so long without the disk: the commit span, a gate and the homes' turns take a minute.
AWAY_S_MIN = 120
# A pass asks the same members at both ends of its gate of 10 s. Some pauses between outages hold two gates, and some hardly one.
CALM_S = (10, 25)
FREED = re.compile(r"^holdfast_dead_bytes_freed_total\S* (\S+)$", re.MULTILINE)


class AbsenceNemesis(Nemesis):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.home = self.random.choice(self.cluster.servers)
        self.disk = self.random.choice(self.home.disks)
        self.shelf = self.disk.with_name("absent")
        self.counters, self.freed_bytes, self.left_at = {}, 0, None

    def leave(self):
        self.cluster.settle()
        name = self.cluster.member(self.home, self.disk)["name"]
        os.kill(self.home.workers()[self.disk], signal.SIGKILL)
        self.disk.rename(self.shelf)
        # A missing directory would be created, and take the disk's place at once.
        self.disk.touch()
        self.cluster.absent, self.left_at = name, time.monotonic()
        self.tally.fault("absent", name)
        self.cluster.settle()
        self.counters = patiently("the metrics", self.read_counters)

    def come_back(self):
        while not self.tally.violations and time.monotonic() < self.left_at + AWAY_S_MIN:
            self.play_round()
        self.home.stop()
        self.disk.unlink()
        self.shelf.rename(self.disk)
        self.tally.say(f"{self.cluster.absent} returns; {self.freed_bytes >> 10} KiB of garbage were collected without it")
        self.cluster.absent = None
        self.home.power_on()
        self.cluster.settle()

    def play_round(self):
        kind, server = self.deal_outage(self.cluster.servers)
        with self.outage(kind, server):
            time.sleep(self.random.uniform(*OUTAGE_S))
        self.cluster.settle()
        time.sleep(self.random.uniform(*CALM_S))
        counters = patiently("the metrics", self.read_counters)
        for name, count in counters.items():
            # A restart resets the counter.
            self.freed_bytes += count - self.counters[name] if count >= self.counters[name] else count
        self.counters = counters

    def deal_outage(self, servers):
        def victims(kind):
            if kind == "kill_replica":
                return self.replica.servers
            # The launcher retires a disk at its third failure.
            return [server for server in servers if server.killed_workers < 2] if kind.endswith("_disk") else [self.home]

        if not any(map(victims, self.outages)):
            self.outages += self.random.sample(OUTAGES, len(OUTAGES))
        kind = next(filter(victims, self.outages))
        self.outages.remove(kind)
        return kind, self.random.choice(victims(kind))

    def worker(self, server):
        disk = self.random.choice([disk for disk in server.disks if disk != self.disk])
        wait_for(f"the worker of {disk}", lambda: disk not in server.workers())
        return server.workers()[disk]

    def read_counters(self):
        def read(member):
            with HTTP.open(f"{member['rest']}/metrics", timeout=20) as page:
                counts = FREED.findall(page.read().decode())
            require(counts, f"{member['name']} has no metric of freed bytes")
            return sum(int(float(count)) for count in counts)

        return {member["name"]: read(member) for member in self.home.status()["members"] if member["name"] != self.cluster.absent}
