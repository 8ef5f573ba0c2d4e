"""The three clusters of the matrix, and the copies of their directories from which each cell starts.

A directory remembers its addresses and its path. So each process of pytest prepares its own copies, and runs all its cells on the same
ports and in the same place.
"""

import copy
import os
import shutil
import signal
import time
from contextlib import suppress

import advice
import files
from fixtures.cluster import until
from fixtures.machine import PORTS_PER_MACHINE, Machine
from fixtures.site import HTTP, PROGRESS_S_MAX
from ledger import Ledger

# The hosts of each cluster, and the disks of each host.
CLUSTERS = {"one-node": ("a", 1), "three-nodes": ("abc", 1), "six-disks": ("a", 6)}
MOMENTS = ("stopped", "killed", "running")
POLL_PAUSE_S = 0.2
COMPARE_EVERY_S = 3
# fjall begins a new journal file at the first flush after so many bytes, and keeps the old one for the keyspaces that it has not flushed.
JOURNAL_BYTES = 64_000_000
# About 1 MB of journal.
FILLER_BATCH = 32


def is_ready(rest):
    with suppress(OSError), HTTP.open(f"{rest}/health/ready", timeout=20):
        return True
    return False


def is_up(machine):
    return machine.launcher is not None and machine.launcher.poll() is None


class Rig:
    """One of CLUSTERS in `home/live`. In a cluster of three, `c` misses the newest writes, which `a` and `b` hold."""

    def __init__(self, cluster, binary, home, port_base):
        self.cluster, self.binary, self.home, self.port_base = cluster, binary, home, port_base
        self.hosts, self.disk_count = CLUSTERS[cluster]
        self.live, self.work = home / "live", home / "live/files"
        self.machines, self.ledger, self.ledgers = {}, None, {}
        self.compares_often = True

    @property
    def first(self):
        return self.machines["a"]

    def disks(self, host="a"):
        return [self.work / f"{host}{number + 1}" for number in range(self.disk_count)]

    def earlier(self, disk):
        """The earlier copies of a disk, newest first."""
        return [self.home / name / disk.name for name in ("flushed", "second", "first", "founded")]

    def launch(self, host="a", *flags):
        if self.cluster != "one-node" and self.compares_often:
            # A refilled member is catching up until it has compared with every other one.
            flags += (f"--compare-every-s={COMPARE_EVERY_S}",)
        if self.disk_count > 1:
            flags += ("--allow-shared-disk", "--unsafe-disk-timeout-s=36")
        if len(self.hosts) > 1:
            seeds = ",".join(machine.node_address for machine in self.machines.values())
            flags += (f"--cluster-of={len(self.hosts)}", "--cluster-secret-file", self.work / "secret", "--join", seeds)
        self.machines[host].launch(self.disks(host), *flags)

    def has_started(self, host="a"):
        """Waits until a node is ready or has ended."""
        machine, deadline = self.machines[host], time.monotonic() + PROGRESS_S_MAX
        while is_up(machine) and not is_ready(machine.cluster.rest_endpoints[0]):
            assert time.monotonic() < deadline, f"{host} neither serves nor ends:\n{machine.logged()[-2000:]}"
            time.sleep(POLL_PAUSE_S)
        return is_up(machine)

    def start(self, hosts=None):
        """Starts intact machines, and waits until they serve."""
        hosts = hosts or self.hosts
        for host in hosts:
            self.launch(host)
        for host in hosts:
            self.machines[host].wait_for_members(len(hosts) * self.disk_count)
            self.wait_until_ready(self.machines[host])

    def wait_until_ready(self, machine, but=None):
        """Waits until the member of each disk is ready, `but` one."""
        wanted = set(self.disks(machine.host)) - {but}

        def ready():
            return {path for path, member in machine.members().items() if is_ready(member["rest"])}

        if self.disk_count > 1:
            machine.wait_for(ready, wanted.issubset)

    def end(self, moment, hosts=None):
        machines = [machine for host, machine in self.machines.items() if is_up(machine) and host in (hosts or self.hosts)]
        for machine in machines if moment == "stopped" else ():
            machine.launcher.terminate()
        for machine in machines:
            machine.launcher.wait(PROGRESS_S_MAX) if moment == "stopped" else machine.power_off()

    def lose(self, disk):
        os.kill(self.first.workers()[disk], signal.SIGKILL)
        disk.rename(disk.with_name(f"lost-{disk.name}"))
        # A missing directory would be created, and take the disk's place at once.
        disk.touch()

    def clear(self):
        self.end("killed")
        self.compares_often = True
        shutil.rmtree(self.live, ignore_errors=True)
        self.work.mkdir(parents=True)
        ports = [self.port_base + PORTS_PER_MACHINE * number for number in range(len(self.hosts))]
        self.machines = {host: Machine(self.binary, self.work, host, port) for host, port in zip(self.hosts, ports, strict=True)}

    def save(self, name):
        shutil.rmtree(self.home / name, ignore_errors=True)
        files.copy_tree(self.work, self.home / name)
        self.ledger.machine = None
        self.ledgers[name] = copy.deepcopy(self.ledger)
        self.ledger.machine = self.first

    def load(self, moment, has_sealed_journal=False):
        """Puts a copy in place, and starts nothing. The copy for `running` lacks the newest writes, which `write_newest` adds."""
        base = "long" if has_sealed_journal else "flushed"
        name = base if moment == "running" else f"{base}-{moment}"
        if "flushed" not in self.ledgers:
            self.prepare_flushed()
        if base not in self.ledgers:
            self.prepare_long()
        if name not in self.ledgers:
            self.restore(base)
            self.write_newest(has_sealed_journal)
            self.end(moment)
            self.save(name)
        self.restore(name)

    def restore(self, name):
        self.clear()
        files.copy_tree(self.home / name, self.work)
        self.ledger = copy.deepcopy(self.ledgers[name])
        self.ledger.machine = self.first

    def all_disks(self):
        return [disk for host in self.hosts for disk in self.disks(host)]

    def wait_until_healthy(self):
        if self.cluster != "one-node":
            self.first.wait_for(self.first.status, lambda status: not advice.of_status(status))

    def prepare_flushed(self):
        """Two rounds of writes lie only in tables and blobs, in which the second shadows the first. A third lies in the journal."""
        self.clear()
        self.ledger = Ledger()
        self.ledger.machine = self.first
        (self.work / "secret").touch(0o600)
        (self.work / "secret").write_text(os.urandom(32).hex())
        for disk in self.all_disks():
            disk.mkdir()
        self.start()
        for disk in self.all_disks():
            (self.home / "founded" / disk.name / "store").mkdir(parents=True, exist_ok=True)
            # A coded cluster is founded in the newest format, so its disks have never had an older FORMAT.
            (self.home / "founded" / disk.name / "store/FORMAT").write_text("holdfast-store 1\n")
        self.ledger.create_buckets()
        for now, before in (("first", None), ("second", "first")):
            self.ledger.write_round(now, before)
            self.wait_until_healthy()
            self.end("killed")
            self.save(now)
            for disk in self.all_disks():
                files.rotate_journal(disk)
                if before:
                    files.seal_segment(disk)
            self.start()
            until(lambda: not any(map(files.KINDS["sealed-journal"], self.all_disks())))
        self.ledger.put("large-third", "medium-third", "small-third")
        self.wait_until_healthy()
        self.end("stopped")
        self.save("flushed")

    def prepare_long(self):
        """The journal is about to be sealed. A sealed one would not last, because a start flushes and drops it."""
        self.restore("flushed")
        self.start(self.hosts[:2])
        self.fill(lambda disk: 512 * files.KINDS["journal"](disk)[0].stat().st_blocks > JOURNAL_BYTES - (2 << 20))
        self.end("stopped")
        self.save("long")

    def fill(self, is_enough):
        for _ in range(2 * JOURNAL_BYTES >> 20):
            if any(map(is_enough, self.disks())):
                return
            self.ledger.write_filler(FILLER_BATCH)
        raise AssertionError("the journal does not grow, or is not sealed")

    def write_newest(self, has_sealed_journal=False):
        """Starts all machines but `c`, and leaves them running."""
        self.start(self.hosts[:2])
        self.ledger.write_round("newest", "second")
        self.ledger.set_access_key("valid", True)
        if has_sealed_journal:
            self.fill(files.KINDS["sealed-journal"])
        self.ledger.put("small-last")
