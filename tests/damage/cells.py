"""One cell of the matrix: a fault in one file of one disk, and what must hold afterwards in each cluster.

No cluster may ever lie. Where there are peers, no fault may need an operator.
"""

import json
import random
import re
import time
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

import advice
import files
import intact
from fixtures.site import HTTP, PROGRESS_S_MAX
from ledger import PLAIN, VERSIONED, marked
from rigs import POLL_PAUSE_S, is_up

SERVES, REFUSES, FAILS_READS, HEALS, LIES = "serves everything", "refuses to start", "some reads fail", "heals", "lies"
# A start reads no body and no whole table (rule R2), so only a read or the scrub finds these faults.
LATENT_KINDS, LATENT_FAULTS = {"table", "blob", "sealed-segment", "open-segment"}, {"flipped-bit", "zeroed-block", "read-error"}
SCRUB_EVERY_S = 30
# After this time a started member no longer waits for silent ones (5 s), and the first comparisons of a refill count (three message lives).
REFILL_MAY_END_S = 10
# How long the status may take to report what a read has found.
STATUS_LAG_S = 10
# The pause before a client sends an interrupted request again.
BACKOFF_S = 2
# With peers, the status may ask only for these steps.
HARMLESS_STEPS = {"bring back", "wait", *advice.OPTIONAL}
NOTICED = re.compile(r"(WARN|ERROR).*(damaged|missing|old copy|checksum|cannot be read)")


@dataclass(frozen=True)
class Cell:
    cluster: str
    kind: str
    fault: str
    moment: str
    seed: int = 0

    def __str__(self):
        return f"{self.cluster}.{self.kind}.{self.fault}.{self.moment}"


class Trial:
    """Runs a cell on a rig. `outcome` is valid also after a failure."""

    def __init__(self, rig, cell, sectors=None):
        self.rig, self.cell, self.sectors = rig, cell, sectors
        self.draw = random.Random(f"{cell} {cell.seed}")
        self.seen = set()
        self.disk = self.damage = None
        # The subjects that the fault may have destroyed, and those of them that `holdfast salvage` has reported.
        self.at_risk, self.reported = set(), set()

    @property
    def outcome(self):
        return next((outcome for outcome in (LIES, REFUSES, FAILS_READS, HEALS) if outcome in self.seen), SERVES)

    def run(self):
        rig, is_long = self.rig, self.cell.kind == "sealed-journal"
        rig.load(self.cell.moment, is_long)
        if self.sectors:
            rig.first.wrapper = self.sectors.wrapper
        if self.cell.moment == "running":
            rig.write_newest(is_long)
        self.strike()
        if self.cell.moment == "running":
            self.go_on_running()
        {"one-node": self.one_node, "three-nodes": self.three_nodes, "six-disks": self.six_disks}[rig.cluster]()

    def strike(self):
        cell, disks = self.cell, self.rig.disks()
        for disk in self.draw.sample(disks, len(disks)):
            self.disk = disk
            if cell.fault == "none":
                return
            try:
                self.note(files.damage(disk, cell.kind, cell.fault, f"{cell} {cell.seed}", self.rig.earlier(disk), self.sectors))
                return
            except files.NotApplicable:
                continue
        raise AssertionError(f"no disk has a file for {cell}")

    def note(self, damage):
        self.disk, self.damage, self.at_risk = damage.directory, damage, intact.at_risk(damage, self.rig.ledger)
        print(f"{self.disk.name}: {damage}; at risk: {sorted(self.at_risk)}")

    def check(self, host="a", **options):
        """Fails at a lie, and returns the failures by subject."""
        verdict = self.rig.ledger.check(self.rig.machines[host].cluster.s3_endpoints[0], **options)
        if lies := {subject: lie for subject, lie in verdict.lies.items() if subject not in self.reported - verdict.invented}:
            self.seen.add(LIES)
            raise AssertionError(f"after {self.damage}, {host} lies about {len(lies)} subjects: {lies}")
        if verdict.failures:
            print(f"through {host}, {len(verdict.failures)} subjects fail, such as {next(iter(verdict.failures.items()))}")
        return verdict.failures

    def check_until_served(self, host, **options):
        deadline, failures = time.monotonic() + PROGRESS_S_MAX, self.check(host, **options)
        while failures:
            assert time.monotonic() < deadline, f"after {self.damage}, these still fail through {host}: {failures}"
            time.sleep(1)
            failures = self.check(host, only=failures, **options)

    def go_on_running(self):
        """Clients go on writing and reading, and then the process ends in one way or the other."""
        rig, ledger = self.rig, self.rig.ledger
        ledger.failed_writes, logged_bytes = [], rig.first.log.stat().st_size
        writes = dict.fromkeys(["small-late", "large-late", "medium-first-kept"], ledger.put) | {"chunk-first-kept": ledger.delete}
        for name, write in writes.items():
            write(name)
        failures = self.check(retries_broken=True)
        if rig.cluster == "six-disks" and (failures or ledger.failed_writes):
            # A worker whose disk fails ends with its requests. Clients send those again, and no other request may fail.
            print(f"interrupted: {failures} {ledger.failed_writes}")
            time.sleep(BACKOFF_S)
            self.assert_only_own_worker_refused(logged_bytes)
            interrupted, ledger.failed_writes = dict(ledger.failed_writes), []
            for name, write in writes.items():
                if marked(name) in interrupted:
                    write(name)
            failures = self.check(retries_broken=True)
            assert not failures and not ledger.failed_writes, f"after {self.damage}, retries fail: {failures} {ledger.failed_writes}"
        if failures:
            self.seen.add(FAILS_READS)
        rig.end(self.draw.choice(["stopped", "killed"]))

    def assert_only_own_worker_refused(self, logged_bytes):
        log = self.rig.first.log.read_bytes()[logged_bytes:].decode(errors="replace")
        refusals = set(re.findall(r'front_end="s3".* status=(5\d\d) .* disk="(.*)"', log))
        assert refusals <= {("503", str(self.disk))}, f"after {self.damage}, requests fail with these statuses and workers: {refusals}"
        assert f'disk="{self.disk}"' in "".join(re.findall(r".*(?:the store has stopped|this disk is idle).*", log)), (
            f"after {self.damage}, requests fail although no worker has ended"
        )

    def follow_advice(self, by_hand=None):
        """The callers compare what is served before and afterwards with the ledger, so the operator need not read anything."""
        return advice.follow(self.rig.first, lambda *flags: self.rig.launch("a", *flags), set, by_hand, words={"DIR": self.disk})

    def has_noticed(self):
        return any(self.disk.glob("store/old-copy-*")) or NOTICED.search(self.rig.first.log.read_text(errors="replace"))

    def one_node(self):
        """It never lies. After the advice all that is intact is served, and `holdfast salvage` has reported whatever is wrong."""
        rig, ledger = self.rig, self.rig.ledger
        rig.launch()
        if rig.has_started():
            if not (failures := self.check()):
                return
            self.seen.add(FAILS_READS)
            deadline = time.monotonic() + STATUS_LAG_S * bool(failures.keys() - self.at_risk)
            while not advice.current(rig.first) and time.monotonic() < deadline:
                time.sleep(POLL_PAUSE_S)
        else:
            self.seen.add(REFUSES)
            failures = ledger.subjects()
        ending = self.follow_advice()
        assert is_up(rig.first), f"after {self.damage}, the advice leaves the node down: {ending.advice}"
        reports = salvage_reports(ending)
        if any(report["objects_without_bucket"] for report in reports):
            self.create_lost_buckets()
        self.reported = {subject for subject in self.at_risk if any(is_reported(subject, ledger, report) for report in reports)}
        is_salvaged = any("salvage" in done.args for done in ending.commands)
        excused = self.reported if is_salvaged else self.at_risk.intersection(failures)
        wrong = {subject: why for subject, why in self.check().items() if subject not in excused}
        assert not wrong, f"after {self.damage} and {ending.steps}, these fail, and are intact or were not reported: {wrong}"
        ledger.failed_writes = None
        ledger.set_bucket("afterwards", True)

    def create_lost_buckets(self):
        """The report advises this for the objects whose bucket has lost its entry. They are intact, so they must be served afterwards."""
        ledger = self.rig.ledger
        lost = self.at_risk & ledger.check(self.rig.first.cluster.s3_endpoints[0], only={"the buckets"}).lies.keys()
        if PLAIN in lost:
            ledger.set_bucket(PLAIN, True)
        if VERSIONED in lost:
            ledger.create_versioned_bucket()

    def three_nodes(self):
        """While `b` is down, only the damaged node `a` has had the newest writes. All is right once `b` returns."""
        rig = self.rig
        rig.launch("c")
        rig.launch("a")
        while is_up(rig.first) and not self.is_listening("a"):
            time.sleep(POLL_PAUSE_S)
        began, failures = time.monotonic(), self.check_both()
        if failures:
            time.sleep(max(0, began + REFILL_MAY_END_S - time.monotonic()))
            if self.check_both(only=failures):
                self.seen.add(FAILS_READS)
        if not is_up(rig.first):
            self.seen.add(REFUSES)
            raise AssertionError(f"after {self.damage}, a member with peers needs an operator: {advice.refusal(rig.first)}")
        # A node that has just started gives the others some seconds to answer.
        rig.first.wait_for(rig.first.status, advice.of_status)
        ending = self.follow_advice({"bring back": lambda: is_up(rig.machines["b"]) or rig.launch("b")})
        assert ending.is_healthy and set(ending.steps) <= HARMLESS_STEPS, f"after {self.damage}, the advice was {ending}"
        rig.wait_until_healthy()
        for host in rig.hosts:
            self.check_until_served(host)
        if self.has_noticed():
            self.seen.add(HEALS)

    def is_listening(self, host):
        try:
            return sum(member["up"] for member in self.rig.machines[host].status()["members"]) > 1
        except OSError:
            assert time.time() < self.rig.machines[host].log.stat().st_mtime + PROGRESS_S_MAX, f"{host} neither serves nor ends"
            return False

    def check_both(self, **options):
        return self.check("c", **options) | (self.check("a", **options) if is_up(self.rig.first) else {})

    def six_disks(self):
        """No request fails. The cluster heals by itself, and then survives the loss of two other disks."""
        rig, machine, began = self.rig, self.rig.first, time.time()
        is_latent = self.cell.kind in LATENT_KINDS and self.cell.fault in LATENT_FAULTS
        flags = [f"--scrub-every-s={SCRUB_EVERY_S}"] * is_latent
        rig.launch("a", *flags)
        rig.wait_until_ready(machine, but=self.disk)
        failures = self.check(retries_broken=True)
        if failures:
            self.seen.add(FAILS_READS)
        assert not failures, f"after {self.damage}, requests fail: {failures}"
        if is_latent:
            machine.wait_for(self.scrub_ended_s, lambda ended_s: ended_s > began)
        self.heal_and_lose_two()

    def heal_and_lose_two(self):
        """The status of the damaged member itself counts, because gossip takes a moment to reach the others."""
        rig, machine = self.rig, self.rig.first
        rest = machine.wait_for_paths(rig.disks())[self.disk]["rest"]
        machine.wait_for(lambda: machine.status(rest), is_fully_protected)
        if self.has_noticed():
            self.seen.add(HEALS)
        for other in self.draw.sample([disk for disk in rig.disks() if disk != self.disk], 2):
            rig.lose(other)
        self.check_until_served("a")

    def scrub_ended_s(self):
        member = self.rig.first.members().get(self.disk)
        if not member:
            return 0
        with HTTP.open(f"{member['rest']}/metrics", timeout=20) as page:
            pattern = rf'^holdfast_scrub_ended_seconds(?:{{[^}}]*"{member["name"]}"[^}}]*}})? (\S+)$'
            return max(map(float, re.findall(pattern, page.read().decode(), re.MULTILINE)), default=0)


def is_fully_protected(status):
    is_whole = [(member["role"], member["up"]) for member in status["members"]] == [("serving", True)] * 6
    return is_whole and not advice.of_status(status) and status["tolerance"].startswith("Can lose 2 disks")


def salvage_reports(ending):
    """The reports that `holdfast salvage` has named. Its text shows only the first names."""
    outputs = "".join(done.stdout for done in ending.commands if "salvage" in done.args)
    return [json.loads(Path(file).read_text()) for file in re.findall(r"^Report: +(\S+) has this report", outputs, re.MULTILINE)]


def is_reported(subject, ledger, report):
    """Whether a report names a subject or a span of time in which it was written, or warns that it may have returned (rule R4)."""
    if any(subject in name for name in report["unreadable"] + report["outdated"] + report["lost_settings"]):
        return True
    for period in report["lost_periods"]:
        start, end = (period[name] and datetime.fromisoformat(period[name]).timestamp() for name in ("from", "to"))
        # Dates have whole seconds.
        if any((start or 0) <= ended and began <= (end or began) + 1 for began, ended in ledger.written[subject]):
            return True
    return report["may_be_outdated"] and ledger.is_deleted(subject)
