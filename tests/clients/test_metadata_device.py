"""`--metadata` keeps the rows of all disks in one other directory (rule K7). `faults/test_failing_metadata.py` breaks a real device."""

import os
import random
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from fixtures.machine import Machine, contents
from fixtures.site import PROGRESS_S_MAX

SHARED, FILL = "--allow-shared-disk", "--disk-lost=fill"
SIZES = [100, 30_000, 1 << 20]
NewMachine = Callable[[str], Machine]


class Host:
    """A machine, its data directories, and a directory for their metadata."""

    def __init__(self, machine: Machine, work: Path, disks: int) -> None:
        self.machine, self.flash = machine, work / machine.host / "flash"
        self.paths = [self.flash.with_name(f"d{number}") for number in range(1, disks + 1)]
        self.flash.mkdir(parents=True)
        self.flags = [SHARED, f"--metadata={self.flash}"]

    def start(self, *flags: str, members_up: int | None = None) -> None:
        self.machine.start(self.paths, *self.flags, *flags, members_up=members_up)

    def refusal(self, *flags: str) -> str:
        self.machine.launch(self.paths, *flags)
        assert self.machine.launcher.wait(PROGRESS_S_MAX) == 1, self.machine.logged()
        return self.machine.logged()

    def write(self, bucket: str) -> None:
        s3 = self.machine.s3()
        s3.create_bucket(Bucket=bucket)
        for size in SIZES:
            s3.put_object(Bucket=bucket, Key=str(size), Body=random.Random(size).randbytes(size))

    def assert_holds(self, *buckets: str) -> None:
        s3 = self.machine.s3()
        for bucket in buckets:
            for size in SIZES:
                assert s3.get_object(Bucket=bucket, Key=str(size))["Body"].read() == random.Random(size).randbytes(size)

    def wait_until_healthy(self) -> None:
        self.machine.wait_for(self.machine.status, lambda status: status["verdict"] == "ok")


def snapshot(path: Path) -> Callable[[], None]:
    """Returns a function that puts the snapshot back."""
    subprocess.run(["cp", "-a", path, f"{path}.snapshot"], check=True)

    def restore() -> None:
        shutil.rmtree(path)
        os.rename(f"{path}.snapshot", path)

    return restore


@pytest.mark.parametrize("disks", [1, pytest.param(4, marks=pytest.mark.soak)])
def test_metadata_move_to_a_device_and_back(new_machine: NewMachine, work: Path, disks: int) -> None:
    host = Host(machine := new_machine("a"), work, disks)
    machine.start(host.paths, SHARED)
    host.write("before")
    machine.power_off()

    machine.variables = {"HOLDFAST_METADATA": str(host.flash)}
    machine.start(host.paths, SHARED)
    machine.variables = {}
    assert len(list(host.flash.glob("*/rows"))) == disks and not any((path / "store/rows").exists() for path in host.paths)
    host.write("between")
    protection = machine.status()["protection"]
    assert "That device must be a mirror." in protection["notes"]
    assert ("Cannot lose a metadata device" in protection["sentence"]) == (disks > 1)
    machine.power_off()

    assert "--metadata is not set" in host.refusal()
    away = host.flash.rename(work / "unmounted")
    assert "cannot be used" in host.refusal(*host.flags)
    host.flash.mkdir()
    assert "are missing" in host.refusal(*host.flags)
    away.rename(host.flash)

    (work / "off.toml").write_text("metadata = 'off'")
    machine.start(host.paths, "--config", work / "off.toml")
    assert list(host.flash.iterdir()) == []
    host.assert_holds("before", "between")


@pytest.mark.soak
def test_a_data_disk_that_is_old_or_swapped_is_refilled(new_machine: NewMachine, work: Path) -> None:
    host = Host(machine := new_machine("a"), work, 4)
    host.start()
    host.write("before")
    # Without a start or a clean stop in between, only the periodic rise of the generation tells the snapshot's age.
    restore, link = snapshot(host.paths[0]), host.paths[0] / "store/METADATA"
    taken_at = int(link.read_text().split()[0])
    host.write("after")
    owner = Path(link.read_text().splitlines()[1]) / "OWNER"
    machine.wait_for(lambda: int(owner.read_text().split()[0]), lambda generation: generation >= taken_at + 2)
    machine.power_off()
    restore()
    host.start(members_up=3)
    assert "newer than their data disk" in machine.wait_for_idle_disk(host.paths[0], "refused")["error"]
    machine.stop()
    host.start(FILL)
    host.wait_until_healthy()
    swapped = machine.wait_for_paths(host.paths)[host.paths[1]]["id"]
    machine.stop()

    shutil.rmtree(host.paths[1])
    host.start()
    machine.wait_until_settled({member["id"] for member in machine.wait_for_paths(host.paths).values()})
    host.wait_until_healthy()
    machine.stop()
    machine.launch(host.paths, *host.flags, "--check")
    assert machine.launcher.wait(PROGRESS_S_MAX) == 0
    [unused] = [line for line in machine.logged().splitlines() if "no mounted disk" in line]
    assert f"{host.flash}/{swapped}-" in unused
    # The two refilled disks alone have every object (rule T5).
    machine.start(host.paths[:2], *host.flags)
    host.assert_holds("before", "after")


@pytest.mark.soak
def test_a_single_machine_goes_on_from_a_snapshot_of_its_device(new_machine: NewMachine, work: Path) -> None:
    host = Host(machine := new_machine("a"), work, 4)
    host.start()
    host.write("before")
    machine.stop()
    restore = snapshot(host.flash)
    host.start()
    host.write("lost")
    machine.stop()
    restore()
    assert "older than their data disk" in host.refusal(*host.flags)
    host.start(FILL)
    host.write("after")
    host.assert_holds("before", "after")


@pytest.mark.soak
@pytest.mark.parametrize("is_lost", [True, False], ids=["lost", "old"])
def test_other_machines_refill_a_device(new_machine: NewMachine, work: Path, is_lost: bool) -> None:
    victim, second, third = hosts = [Host(new_machine(name), work, 2) for name in "abc"]
    secret = work / "secret"
    secret.touch(0o600)
    secret.write_text(os.urandom(32).hex())
    for host in hosts:
        host.flags += ["--cluster-of=6", f"--join={victim.machine.node_address}", f"--cluster-secret-file={secret}"]
        host.machine.launch(host.paths, *host.flags)
    for host in hosts:
        host.machine.wait_for_members(6)
    victim.write("before")
    second.machine.wait_for(lambda: second.machine.status()["protection"], lambda shown: shown["sentence"].endswith("or 1 host."))
    victim.machine.stop()
    restore = snapshot(victim.flash)
    # Rule S1 needs a later start than the one that follows the snapshot.
    for bucket in ("between", "after"):
        victim.start(members_up=6)
        victim.write(bucket)
        victim.machine.stop()
    restore()
    for directory in victim.flash.iterdir() if is_lost else []:
        shutil.rmtree(directory)
    pieces = [contents(path / "store/segments") for path in victim.paths]
    assert ("are missing" if is_lost else "older than") in victim.refusal(*victim.flags)
    assert [contents(path / "store/segments") for path in victim.paths] == pieces
    second.assert_holds("before", "between", "after")

    victim.start(FILL, members_up=6)
    victim.wait_until_healthy()
    assert "restored from a segment" in victim.machine.logged()
    assert len(list(victim.flash.glob("*/old-copy-1"))) == (0 if is_lost else 2)
    third.machine.stop()
    victim.assert_holds("before", "between", "after")
