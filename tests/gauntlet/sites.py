"""The machines of a run, each in a network namespace, and what their operator does: run commands, and wait for a green status."""

import http.client
import os
import random
import subprocess
import time
from contextlib import suppress
from itertools import count

from faults.hosts import NODES
from fixtures.clocks import MovableClock
from fixtures.machine import Machine
from fixtures.plain_s3 import exchange

from gauntlet.oracle import Violation
from gauntlet.s3 import Store, Unknown

FOUNDERS, DISKS = 3, 2
# The replica and the cluster for the restore share the last network namespace.
OFFSITE = NODES - 1
# Delays of hours are shortened to seconds, so that garbage collection and anti-entropy run during the faults.
SETTINGS = ["--dead-wait-s=1", "--commit-within-s=20", "--compare-every-s=3"]
# A short day lets objects expire. It also runs replication's daily pass, which would hide the writes that the queue has dropped.
SHORT_DAY_S, REAL_DAY_S = 15, 86_400
# The timeout of each wait is generous, so that several runs can share a machine.
PATIENCE_S = 240
POLL_S = 1
# This share of the requests may go to an impaired machine, as behind a load balancer with slow health checks.
CARELESS_SHARE = 0.2
# The findings that an absent member causes (docs/operate/maintain.md). They must all disappear after its return.
# `garbage_backlog` is not among them, because the status reports garbage that waits for the member as `space_held`, which is green.
ABSENCE_FINDINGS = ("node_down", "disk_failed", "copies_missing", "fragments_missing", "writes_waiting")


def patiently(what, attempt, timeout_s=PATIENCE_S, poll_s=POLL_S):
    """Retries after unknown outcomes and connection errors, and returns the first result. A timeout is a violation."""
    deadline = time.monotonic() + timeout_s
    while True:
        try:
            return attempt()
        except (Unknown, OSError, http.client.HTTPException) as error:
            if time.monotonic() > deadline:
                raise Violation(f"waited {timeout_s} s for {what}: {error}") from None
        time.sleep(poll_s)


def wait_for(what, obstacles, **timing):
    def attempt():
        if found := obstacles():
            raise Unknown(found)

    patiently(what, attempt, **timing)


def state_of(member):
    """Returns "down", the soundness that the member has reported, or "unreported"."""
    return (member["facts"] or {}).get("soundness", "unreported") if member["up"] else "down"


class Server(Machine):
    def __init__(self, binary, work, hosts, conditions, slot, name, disk_count=1, port=9000, zone=None, is_witness=False):
        super().__init__(binary, work, name, port, hosts.address(slot), hosts.inside(slot))
        self.hosts, self.slot, self.zone, self.disk_numbers = hosts, slot, zone, count(1)
        self.disks, self.flags, self.is_away, self.killed_workers = [], [], False, 0
        self.day_s, self.conditions, self.root = SHORT_DAY_S, conditions, work.parent / name
        self.is_witness = is_witness
        self.timing += SETTINGS
        # The loop device below the disks and the movable wall clock, if the machine has them.
        self.device, self.clock = None, None
        conditions.equip(self)
        for _ in range(disk_count):
            self.mount_disk()

    def mount_disk(self):
        self.disks.append(self.root / f"d{next(self.disk_numbers)}")
        self.disks[-1].mkdir()

    def power_on(self, *flags):
        self.conditions.hand_over(self.home, *self.disks)
        flags += (f"--zone={self.zone}",) if self.zone else ()
        flags += ("--witness",) * self.is_witness
        self.launch(self.disks, "--allow-shared-disk", f"--unsafe-lifecycle-day-s={self.day_s}", *self.flags, *flags)
        self.hosts.started(self.launcher.pid)
        self.killed_workers = 0

    def fake_clock(self):
        """Makes the wall clock movable from the next start on. The monotonic clock stays right, as it does when NTP steps the time."""
        self.clock = MovableClock(self.work / f"{self.host}-clock", is_cached=True)
        self.variables |= self.clock.environment | {"DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}

    def is_ready(self):
        with suppress(OSError, http.client.HTTPException):
            return exchange(f"{self.address}:{self.port + 1}", "GET", "/health/ready", b"", {}, timeout_s=1)[0] == 200
        return False

    def owed(self):
        """Counts the hints and the strays that the members of this machine have yet to deliver."""
        metrics = self.metrics().items()
        return {
            kind: round(sum(count for series, count in metrics if series.partition("{")[0] == name))
            for kind, name in (("hints", "holdfast_hints_owed"), ("strays", "holdfast_strays"))
        }


class Deployment:
    """One cluster."""

    def __init__(self, tally, servers):
        self.tally, self.servers = tally, servers
        # The name of the member that `--absent` keeps away.
        self.absent = None
        self.store = Store(tally, lambda: self.shuffled(is_careless=random.random() < CARELESS_SHARE))

    def shuffled(self, is_careless=False):
        return sorted(self.servers, key=lambda server: (server.is_away and not is_careless, random.random()))

    def found(self):
        founder = self.servers[0]
        secret = founder.work / f"{founder.host}-secret"
        secret.touch(0o600)
        secret.write_text(os.urandom(32).hex())
        founder.conditions.hand_over(secret)
        seeds = ",".join(server.node_address for server in self.servers)
        for server in self.servers:
            server.flags = [f"--cluster-of={self.disk_count()}", f"--join={seeds}", f"--cluster-secret-file={secret}"]
            server.power_on()

    def found_by_token(self):
        """The first machine founds the cluster, and the others join with the token that it writes."""
        founder, *others = self.servers
        founder.power_on(f"--found={len(self.servers)}")
        file = founder.disks[0] / "join-token"
        wait_for("the founder's join token", lambda: not file.read_text().strip(), timeout_s=60, poll_s=0.05)
        for server in others:
            server.power_on(f"--join={founder.node_address}", f"--token={file.read_text().strip()}")

    def restart(self, day_s):
        """Cuts the power of all machines at once, and starts them with another length of the day."""
        self.tally.fault("power_cut", f"all machines; a day now lasts {day_s} s")
        for server in self.servers:
            server.power_off()
        for server in self.servers:
            server.day_s = day_s
            server.power_on()
        self.settle()

    def disk_count(self):
        return sum(len(server.disks) for server in self.servers)

    def attempt(self, *arguments, ok=(0,)):
        """Runs a command once, with the program of the machine that it asks."""
        server, line = self.shuffled()[0], f"holdfast {' '.join(map(str, arguments))}"
        streams = {"stdin": subprocess.DEVNULL, "capture_output": True, "text": True}
        try:
            done = subprocess.run([server.binary, *arguments], cwd=server.work, env=server.environment(), timeout=PATIENCE_S, **streams)
        except subprocess.TimeoutExpired as error:
            raise Unknown(f"`{line}` does not end: {error.stdout} {error.stderr}") from None
        self.tally.record(f"{server.host} $ {line} -> {done.returncode}\n{done.stdout}{done.stderr}")
        if "panicked" in done.stderr or done.returncode < 0:
            raise Violation(f"`{line}` ends with {done.returncode}: {done.stderr}")
        if done.returncode not in ok:
            raise Unknown(f"`{line}` ends with {done.returncode}: {done.stdout}{done.stderr}")
        return done

    def command(self, *arguments, **options):
        """Repeats a command that a fault may interrupt. One whose exit code is a verdict must use `attempt`."""
        return patiently("a command", lambda: self.attempt(*arguments, **options))

    def member(self, server, disk):
        """The status of the running member on a disk."""

        def attempt():
            for member in server.status()["members"]:
                if member["host"] == server.host and member["up"] and (member["path"] == str(disk) or len(server.disks) == 1):
                    return member
            raise Unknown("the status does not list it")

        return patiently(f"the member on {disk}", attempt)

    def obstacles(self, tolerated):
        for server in self.servers:
            if server.launcher.poll() is not None:
                raise Violation(f"{server.host} has ended by itself with {server.launcher.returncode}:\n{server.logged()[-1500:]}")
        for server in self.servers:
            status = server.status()
            found = [str(finding) for finding in status["findings"] if finding["level"] != "good" and finding["kind"] not in tolerated]
            states = [state_of(member) for member in status["members"]]
            wanted = ["down" if member["name"] == self.absent else "sound" for member in status["members"]]
            if states != wanted or len(wanted) != self.disk_count():
                found.append(f"the members are {states}")
            if not found:
                layout = server.get("/v1/layout/status")
                found += [f"{member['name']} is {member['role']}" for member in layout["members"] if member["role"] != "serving"]
                if layout["progress"]["phase"] != "idle":
                    found.append(f"data are moving: {layout['progress']}")
            if found:
                self.tally.record(f"{server.host} is not settled: {found}")
                return found
        return []

    def await_handoff(self, timeout_s):
        """Waits until each machine sees all members up, and has no hint or stray. Unlike `settle`, it does not wait for repairs."""

        def obstacles():
            found = []
            for server in self.servers:
                up = [member["name"] for member in server.status()["members"] if member["up"] and member["state"] == "up"]
                if len(up) != self.disk_count():
                    found.append(f"{server.host} sees only {up} up")
                found += [f"{server.host} owes {count} {kind}" for kind, count in server.owed().items() if count]
            return found

        wait_for("all members to be up, and all hints and strays to be delivered", obstacles, timeout_s=timeout_s, poll_s=0.3)

    def settle(self, tolerated=("replication_behind",)):
        """Waits until every machine reports full redundancy. Only then does the cluster promise to survive a further lost disk."""
        if not self.store.is_upgraded:
            tolerated = (*tolerated, "versions_differ")
        if self.servers[0].conditions.file_system == "ramfs":
            tolerated = (*tolerated, "disk_size_unknown")
        if self.absent:
            tolerated = (*tolerated, *ABSENCE_FINDINGS)
        wait_for("a green status", lambda: self.obstacles(tolerated))
