"""Eight hosts of twelve disks are founded, serve, lose a host for good, and heal by what their status says.

96 members of an unoptimised build are too many for a few cores, so `cargo xtask soak --only eight-hosts` builds an optimised one.
"""

import shutil
import time
from collections import Counter, defaultdict

import pytest
from fixtures.operations import PLAIN, READS, WRITES, Operations
from fixtures.pieces import misplaced, pieces_in
from fixtures.rack import Rack, Shape

pytestmark = [pytest.mark.soak, pytest.mark.heavy, pytest.mark.alone, pytest.mark.timeout(3000)]

SHAPE = Shape(8, 12, "Can lose 1 disk or 1 host")
CODE = (4, 2)
# That makes 540 pieces, of which an eighth is lost.
OBJECTS_PER_BUCKET = 60
ALL = READS | WRITES
# Each step of a change of the layout is work for all members, and here they share one machine.
PROGRESS_S_MAX = 900
# Each status asks all members.
POLL_PAUSE_S = 3


class LargeRack(Rack):
    def launch(self, machine):
        """A worker that only waits for its share of the CPU must not count as hung, so the timeout of disks keeps its default."""
        founding = [f"--cluster-of={self.disk_count()}", "--cluster-secret-file", self.work / "secret", "--join", self.first.node_address]
        machine.launch(self.paths[machine], "--allow-shared-disk", *founding)

    def change(self, *command):
        self.wait_until_noticed()
        self.first.holdfast(*command, "--yes", "--no-wait")

    def settle(self):
        """Waits until each host sees only members that serve and are up, no change, and full protection."""

        def view(machine):
            status = machine.status()
            members = Counter((member["role"], member["up"]) for member in status["members"])
            phase = machine.get("/v1/layout/status")["progress"]["phase"]
            return members, phase, status["verdict"], status["protection"]["sentence"].removesuffix(".")

        wanted = ({("serving", True): self.disk_count()}, "idle", "ok", self.shape.sentence)
        for machine in self.paths:
            machine.wait_for(lambda machine=machine: view(machine), lambda seen: seen == wanted)

    def assert_fully_stored(self, coded, copied):
        """A read needs only some of the pieces, so this looks at the disks: all are there, and no host has two of one chunk."""
        self.first.wait_for(lambda: misplaced(self.work, CODE, coded) + misplaced(self.work, None, copied), lambda found: not found)
        hosts = defaultdict(Counter)
        for machine in self.paths:
            pieces = [piece for piece in pieces_in(self.work / machine.host) if piece.key in coded | copied]
            assert pieces, f"{machine.host} holds nothing"
            for piece in pieces:
                hosts[piece.key, piece.chunk][machine.host] += 1
        assert {chunk: counts for chunk, counts in hosts.items() if max(counts.values()) > 1} == {}


def test_eight_hosts_of_twelve_disks_heal_the_loss_of_one(new_machine, work, monkeypatch):
    monkeypatch.setattr("fixtures.site.PROGRESS_S_MAX", PROGRESS_S_MAX)
    monkeypatch.setattr("fixtures.machine.POLL_PAUSE_S", POLL_PAUSE_S)
    began = time.monotonic()

    def say(what):
        print(f"{time.monotonic() - began:4.0f} s: {what}", flush=True)

    rack = LargeRack(new_machine, work, SHAPE)
    rack.settle()
    say("founded")

    # The other bucket, which has object lock, keeps copies.
    operations = Operations(rack.first.s3())
    rack.change("bucket", "set", PLAIN, "--erasure=4+2")
    rack.settle()
    say("a bucket has a code")
    coded, copied = ({f"{kind}-{number}" for number in range(OBJECTS_PER_BUCKET)} for kind in ("coded", "copied"))
    for write, keys in ((operations.large, coded), (operations.locked, copied)):
        for key in sorted(keys):
            write(key)
    assert operations.served(rack.first.s3()) == ALL
    rack.assert_fully_stored(coded, copied)
    say("serves")

    # This host has founded the cluster, and has taken every request so far.
    lost = rack.first
    rack.lose((0,) * SHAPE.disks)
    shutil.rmtree(work / lost.host)
    rack.first.wait_for(
        lambda: " ".join(rack.first.holdfast("cluster", "status", check=False).stdout.split()),
        lambda said: "All requests work" in said and "and run `holdfast recover`" in said and "wait a few seconds" not in said,
    )
    assert operations.served(rack.first.s3()) == ALL
    say("serves without a host")

    # No new machine comes, so the runbook's step is to rebuild on the other hosts.
    assert rack.first.result("recover", "--dry-run")["proposal"]["step"] == "remove"
    rack.change("recover")
    rack.settle()
    rack.assert_fully_stored(coded, copied)
    assert operations.served(rack.first.s3()) == ALL
    say("healed")
