"""What the status says that a cluster can lose is true on real processes (rules T1 to T6).

Each shape of cluster suffers its losses one after the other. After each loss it must serve what the manual promises, also after a restart.
It then gets new hardware, and recovers by the commands that its status names. So the next loss also tests that recovery.
"""

import os
import re
import shlex
import signal
from dataclasses import dataclass
from itertools import count

import pytest
from fixtures import stores
from fixtures.operations import PLAIN_WRITES, READS, WRITES, Operations

pytestmark = [pytest.mark.soak, pytest.mark.heavy, pytest.mark.timeout(1800)]

ALL = READS | WRITES


@dataclass
class Loss:
    """`disks` has the number of the host for each lost disk."""

    disks: tuple
    served: frozenset = ALL
    is_beyond_budget: bool = False
    gets_new_disks: bool = True


@dataclass
class Shape:
    hosts: int
    disks: int
    sentence: str
    losses: list
    commands: tuple = ()


ONE_DISK = Loss((0,))
AUTO = ("cluster erasure auto",)
SHAPES = {
    "1x2": Shape(1, 2, "Can lose 1 disk", [Loss((0,), READS)]),
    "1x3": Shape(1, 3, "Can lose 1 disk", [ONE_DISK, Loss((0, 0), frozenset(), is_beyond_budget=True)]),
    "1x4": Shape(1, 4, "Can lose 2 disks", [ONE_DISK, Loss((0, 0), READS)]),
    "1x6": Shape(1, 6, "Can lose 2 disks", [ONE_DISK, Loss((0, 0))]),
    "1x12": Shape(1, 12, "Can lose 2 disks", [ONE_DISK, Loss((0, 0), gets_new_disks=False)]),
    "3x1": Shape(3, 1, "Can lose 1 ", [ONE_DISK, Loss((0, 1), frozenset(), is_beyond_budget=True)]),
    "5x1": Shape(5, 1, "Can lose 1 ", [ONE_DISK, Loss((0, 1), PLAIN_WRITES, is_beyond_budget=True)]),
    "3x4": Shape(3, 4, "Can lose 1 disk or 1 host", [ONE_DISK, Loss((2, 2)), Loss((1,) * 4)]),
    "3x4-coded": Shape(3, 4, "Can lose 2 disks or 1 host", [ONE_DISK, Loss((0, 2)), Loss((1,) * 4)], AUTO),
    "5x3-coded": Shape(5, 3, "Can lose 2 disks or 1 host", [ONE_DISK, Loss((0, 2)), Loss((1,) * 3)], AUTO),
    "5x1-coded": Shape(5, 1, "Can lose 2 ", [ONE_DISK, Loss((0, 1))], ("cluster erasure 3+2", "cluster copies --default 5")),
}


class Rack:
    """The machines of one cluster, with the paths of their disks. A lost disk's path does not exist."""

    def __init__(self, new_machine, work, shape):
        self.new_machine, self.work, self.shape = new_machine, work, shape
        self.names, self.numbers, self.paths = iter("abcdefgh"), count(), {}
        (work / "secret").touch(0o600)
        (work / "secret").write_text(os.urandom(32).hex())
        for _ in range(shape.hosts):
            self.add_machine()
        self.start(list(self.paths))
        for command in shape.commands:
            self.first.holdfast(*command.split(), "--yes")

    @property
    def first(self):
        return next(iter(self.paths))

    def add_machine(self):
        machine = self.new_machine(next(self.names))
        self.paths[machine] = [self.work / machine.host / f"d{number + 1}" for number in range(self.shape.disks)]
        for path in self.paths[machine]:
            path.mkdir(parents=True)
        return machine

    def launch(self, machine):
        flags = ["--allow-shared-disk", "--unsafe-disk-timeout-s=36"]
        if self.shape.hosts > 1:
            flags += [f"--cluster-of={self.shape.hosts * self.shape.disks}", "--cluster-secret-file", self.work / "secret"]
            flags += ["--join", ",".join(other.node_address for other in self.paths)]
        machine.launch(self.paths[machine], *flags)

    def start(self, machines):
        for machine in machines:
            self.launch(machine)
        self.wait_until_noticed()

    def disk_count(self):
        return sum(path.exists() for paths in self.paths.values() for path in paths)

    def wait_until_noticed(self):
        for machine in self.paths:
            machine.wait_for(machine.status, lambda status: sum(member["up"] for member in status["members"]) == self.disk_count())

    def wait_until_ready(self):
        for machine in self.paths:
            machine.wait_for_members(self.disk_count())

    def restart(self):
        for machine in self.paths:
            machine.power_off()
        self.start(self.paths)

    def lose(self, hosts):
        """Takes the disks that have served longest, so that the cluster depends on those that it has refilled."""
        for number, machine in enumerate(list(self.paths)):
            if hosts.count(number) == self.shape.disks:
                machine.power_off()
                del self.paths[machine]
                continue
            workers = machine.workers()
            for _ in range(hosts.count(number)):
                loss_number = next(self.numbers)
                path = self.paths[machine][loss_number % self.shape.disks]
                os.kill(workers[path], signal.SIGKILL)
                path.rename(self.work / f"lost-{loss_number}")
        self.wait_until_noticed()

    def bring_new_hardware(self):
        for paths in self.paths.values():
            for path in paths:
                path.mkdir(exist_ok=True)
        while len(self.paths) < self.shape.hosts:
            self.launch(self.add_machine())

    def follow_the_status(self, may_give_up=False):
        """Runs the recovery command whenever the status names it, until the cluster is healthy and fully protected."""

        def follow():
            status = self.first.status()
            if status["diagnosis"] and status["diagnosis"]["recoverable"]:
                (command,) = set(re.findall(r"`holdfast (recover[^`]*)`", status["diagnosis"]["action"]))
                assert may_give_up or command == "recover", status["diagnosis"]
                self.first.holdfast(*shlex.split(command), "--yes", check=False)
            serving = [member["role"] for member in status["members"]] == ["serving"] * self.disk_count()
            return {"serving": serving, **{name: status[name] for name in ("verdict", "tolerance", "diagnosis")}}

        self.first.wait_for(follow, lambda seen: seen["serving"] and seen["tolerance"].startswith(self.shape.sentence))


@pytest.mark.parametrize("shape", SHAPES.values(), ids=SHAPES)
def test_each_promised_loss_is_survived_and_healed(new_machine, work, shape):
    rack = Rack(new_machine, work, shape)
    rack.wait_until_ready()
    rack.follow_the_status()
    operations = Operations(rack.first.s3())
    assert operations.served(rack.first.s3()) == ALL
    for loss in shape.losses:
        rack.lose(loss.disks)
        for is_restarted in (False, True):
            if is_restarted:
                rack.restart()
            if loss.served:
                rack.wait_until_ready()
            tried = loss.served if loss.is_beyond_budget else ALL
            assert operations.served(rack.first.s3(), tried) == loss.served, f"{loss}, {is_restarted=}"
        said = rack.first.holdfast("cluster", "status", check=False).stdout
        assert all(label in said for label in ("Problem:", "Risk:", "Do:"))
        if loss.gets_new_disks:
            rack.bring_new_hardware()
        rack.follow_the_status(may_give_up=loss.is_beyond_budget)
        rack.wait_until_ready()
        # Every write had reached all its homes before the loss, so giving up loses nothing here.
        assert operations.served(rack.first.s3()) == ALL, f"after {loss}"


@pytest.mark.parametrize(("drives", "lost"), [(2, 1), (4, 1), (4, 2), (6, 1), (6, 2)])
def test_minio_serves_no_more_with_the_same_directories(work, drives, lost):
    (ours,) = (loss.served for loss in SHAPES[f"1x{drives}"].losses if len(loss.disks) == lost)
    with stores.minio(work / "minio", drives=drives) as minio:
        operations = Operations(minio.s3())
        assert operations.served(minio.s3()) == ALL
        for number in range(1, lost + 1):
            # MinIO would create a missing directory again, and takes a file in its place for an empty drive. A loop gives errors.
            (minio.directory / f"drive{number}").rename(work / f"lost-{number}")
            (minio.directory / f"drive{number}").symlink_to(f"drive{number}")
        theirs = operations.served(minio.s3())
    print(f"MinIO without {lost} of {drives} directories serves {sorted(theirs)}")
    assert "get" in theirs and theirs <= ours
