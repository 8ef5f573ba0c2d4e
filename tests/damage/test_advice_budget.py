"""Known damage beside dead disks binds the autopilot and `recover`, and the advice of the status saves what can be saved (rule R5).

One of six disks had damage, and two others dropped out. Empty disks were mounted, as advised. The status said "All requests work",
and within 15 s both old disks were removed without a question. They had the last fragments.
"""

import os
import shutil
import signal
import time
from contextlib import suppress
from dataclasses import dataclass

import advice
import pytest
from botocore.exceptions import BotoCoreError, ClientError
from fixtures.pieces import misplaced, pieces_in

pytestmark = [pytest.mark.soak, pytest.mark.timeout(1500)]

FLAGS = ("--allow-shared-disk", "--unsafe-disk-timeout-s=36")
# A swapped disk that is free to act takes its place within a few seconds.
WATCHED_S = 20
DAMAGED = {"damaged-1", "damaged-2"}


@dataclass(frozen=True)
class Shape:
    disks: int
    code: tuple[int, int] | None
    # The first disks get damage, and so many after them drop out.
    damaged: int
    lost: int
    sentence: str


SHAPES = {"fragments": Shape(6, (4, 2), 1, 2, "Can lose 2 disks"), "copies": Shape(3, None, 2, 1, "Can lose 1 disk")}


class Outage:
    """A machine whose missing disks have the last intact pieces of the objects in `DAMAGED`. Empty disks are mounted in their place."""

    def __init__(self, machine, work, shape):
        self.machine, self.work, self.shape = machine, work, shape
        self.paths = [work / "disks" / f"d{number + 1}" for number in range(shape.disks)]
        for path in self.paths:
            path.mkdir(parents=True)
        machine.start(self.paths, *FLAGS)
        self.bodies = {key: os.urandom(600_000) for key in (*DAMAGED, "intact")} | {"small": b"a record"}
        s3 = machine.s3()
        s3.create_bucket(Bucket="photos")
        for key, body in self.bodies.items():
            s3.put_object(Bucket="photos", Key=key, Body=body)
        machine.wait_for(lambda: misplaced(work / "disks", shape.code, {*DAMAGED, "intact"}), lambda found: not found)
        self.wait_until_protected()

        members, workers = machine.wait_for_paths(self.paths), machine.workers()
        self.lost = self.paths[shape.damaged : shape.damaged + shape.lost]
        self.lost_ids = {members[path]["id"] for path in self.lost}
        self.old_disks = [work / f"old-{path.name}" for path in self.lost]
        for path, old in zip(self.lost, self.old_disks, strict=True):
            os.kill(workers[path], signal.SIGKILL)
            path.rename(old)
            # A missing directory would be created, and take the disk's place at once.
            path.touch()
        for path in self.paths[: shape.damaged]:
            for piece in pieces_in(path):
                if piece.key in DAMAGED:
                    piece.flip_a_bit()
        machine.wait_for(self.readable, lambda keys: keys == self.bodies.keys() - DAMAGED)
        for path in self.lost:
            path.unlink()
            path.mkdir()
        machine.wait_for(machine.status, lambda status: sum(member["up"] for member in status["members"]) == shape.disks)

    def launch(self, *flags):
        self.machine.launch(self.paths, *FLAGS, *flags)

    def readable(self):
        s3, found = self.machine.s3(), set()
        for key, body in self.bodies.items():
            with suppress(BotoCoreError, ClientError):
                assert s3.get_object(Bucket="photos", Key=key)["Body"].read() == body, key
                found.add(key)
        return found

    def assert_that_nothing_is_removed(self):
        time.sleep(WATCHED_S)
        members = self.machine.wait_for(self.machine.status, bool)["members"]
        assert self.lost_ids <= {member["id"] for member in members if member["role"] == "serving"}, members

    def wait_until_protected(self):
        self.machine.wait_for(self.machine.status, lambda status: status["protection"]["sentence"].startswith(self.shape.sentence))

    def bring_back(self):
        if not self.old_disks[0].exists():
            return
        self.machine.stop()
        for path, old in zip(self.lost, self.old_disks, strict=True):
            shutil.rmtree(path)
            old.rename(path)
        self.launch()

    def follow(self, by_hand=None):
        return advice.follow(self.machine, self.launch, self.readable, by_hand, words={"OLD_DISK": self.old_disks[0]})


@pytest.fixture(params=SHAPES)
def outage(request, new_machine, work):
    return Outage(new_machine(), work, SHAPES[request.param])


def test_nothing_is_removed_unasked_and_the_old_disks_heal_the_damage(outage):
    machine = outage.machine
    outage.assert_that_nothing_is_removed()
    diagnosis = machine.status()["diagnosis"]
    assert "All requests work" not in diagnosis["risk"] and "`holdfast repair` lists" in diagnosis["risk"], diagnosis
    listed = machine.holdfast("repair", check=False).stdout
    assert all(key in listed for key in DAMAGED) and "photos/intact" not in listed, listed
    refused = machine.holdfast("recover", "--yes", check=False)
    assert refused.returncode != 0 and "--give-up" in refused.stderr, refused
    assert "holdfast salvage" in refused.stdout and "never be read" not in refused.stdout, refused

    # A restart forgets which pieces are damaged, but not that there is damage.
    machine.stop()
    outage.launch()
    machine.wait_for(machine.status, lambda status: sum(member["up"] for member in status["members"]) == outage.shape.disks)
    outage.assert_that_nothing_is_removed()

    ending = outage.follow({"bring back": outage.bring_back})
    assert ending.steps[0] == "bring back" and not any("give-up" in step for step in ending.steps), ending
    outage.wait_until_protected()
    assert outage.readable() == outage.bodies.keys()


def test_the_old_disks_are_only_good_for_salvage(outage):
    outage.assert_that_nothing_is_removed()
    ending = outage.follow()
    assert ending.is_healthy and ending.steps[0].startswith("holdfast salvage"), ending
    outage.wait_until_protected()
    assert outage.readable() == outage.bodies.keys()


def test_without_the_old_disks_the_advice_gives_up_and_ends_at_a_backup(outage):
    outage.assert_that_nothing_is_removed()
    for old in outage.old_disks:
        shutil.rmtree(old)
    ending = outage.follow()
    assert "holdfast recover --give-up" in ending.steps, ending
    *_, salvage, restore, delete = ending.advice.action.split("Otherwise")
    assert "holdfast salvage" in salvage and "from a backup" in restore and "delete them" in delete, ending
    listed = outage.machine.holdfast("repair", "--lost", check=False).stdout
    assert all(key in listed for key in DAMAGED), listed
    assert outage.readable() == outage.bodies.keys() - DAMAGED


def test_a_single_node_reports_damage_that_it_cannot_repair_also_after_a_restart(new_machine, work):
    machine, path = new_machine(), work / "data"
    machine.start([path])
    s3 = machine.s3()
    s3.create_bucket(Bucket="photos")
    s3.put_object(Bucket="photos", Key="damaged-1", Body=os.urandom(600_000))
    for piece in pieces_in(path):
        piece.flip_a_bit()
    with pytest.raises((BotoCoreError, ClientError)):
        s3.get_object(Bucket="photos", Key="damaged-1")["Body"].read()
    machine.stop()
    machine.start([path])
    machine.wait_for(machine.findings, lambda found: "data_loss" in found)
    ending = advice.follow(machine, lambda *flags: machine.launch([path], *flags), set)
    assert "restore the lost objects from a backup" in ending.advice.action and not ending.steps, ending
    assert "damaged-1" in machine.holdfast("repair", check=False).stdout
