"""The metadata device of a machine fills up, hangs, fails and is not mounted, and no acknowledged write is lost (rule K7)."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import loop_disks
import pytest
from fixtures.cluster import until
from fixtures.machine import Machine
from fixtures.site import PROGRESS_S_MAX
from fixtures.traffic import BUCKET, new_traffic

pytestmark = [pytest.mark.soak, pytest.mark.alone, pytest.mark.needs("losetup", "mkfs.ext4", "fsfreeze")]

DISKS = 3


class Rig:
    def __init__(self, machine: Machine, paths: list[Path], work: Path) -> None:
        self.machine, self.paths, self.flash = machine, paths[:DISKS], paths[DISKS]
        *self.disks, self.device = (loop_disks.LoopDisk(work / f"{path.name}.img").mount(path) for path in paths)
        self.flags = [f"--metadata={self.flash}", "--unsafe-disk-timeout-s=10"]
        machine.start(self.paths, *self.flags)
        self.traffic = new_traffic(machine)
        self.write()

    def write(self) -> None:
        with self.traffic.running(self.machine.workers().values()):
            pass

    def wait_for_log_of_each_disk(self, text: str) -> None:
        until(lambda: all(any(text in line and str(path) in line for line in self.machine.logged().splitlines()) for path in self.paths))

    def assert_recovers(self) -> None:
        self.machine.wait_for_members(DISKS)
        self.machine.wait_for(self.machine.status, lambda status: status["verdict"] == "ok")
        self.write()
        self.traffic.assert_all_is_read_back()


@pytest.fixture
def rig(new_machine: Callable[[], Machine], work: Path) -> Iterator[Rig]:
    if reason := loop_disks.why_unavailable():
        pytest.skip(reason)
    machine = new_machine()
    with loop_disks.mount_points(DISKS + 1) as paths:
        try:
            yield Rig(machine, paths, work)
        finally:
            machine.power_off()


def test_small_objects_need_no_data_disk(rig: Rig) -> None:
    rig.machine.stop()
    # The default timeout outlasts the freeze.
    rig.machine.start(rig.paths, rig.flags[0])
    s3 = rig.machine.s3()
    with ExitStack() as frozen:
        for disk in rig.disks:
            frozen.enter_context(disk.frozen())
        for number in range(20):
            s3.put_object(Bucket=BUCKET, Key=f"small/{number}", Body=bytes(30_000))
            s3.head_object(Bucket=BUCKET, Key=f"small/{number}")
        assert s3.list_objects_v2(Bucket=BUCKET, Prefix="small/")["KeyCount"] == 20


def test_a_full_device_refuses_new_data_and_is_named(rig: Rig) -> None:
    machine = rig.machine
    with rig.device.full():
        machine.wait_for(machine.status, lambda status: all(member["up"] and member["disk_full"] for member in status["members"]))
        [finding] = [finding["message"] for finding in machine.status()["findings"] if finding["kind"] == "disk_full"]
        assert "metadata device is full" in finding
        assert max(value for series, value in machine.metrics().items() if series.startswith("holdfast_metadata_free_ratio")) < 0.1
        with machine.request("PUT", f"/v1/buckets/{BUCKET}/objects/refused", b"no room") as answer:
            assert answer.status == 507
        rig.traffic.assert_all_is_read_back()
        machine.s3().delete_object(Bucket=BUCKET, Key=rig.traffic.acknowledged.pop())
    rig.assert_recovers()


def test_a_hung_device_retires_no_disk(rig: Rig) -> None:
    with rig.device.frozen():
        rig.wait_for_log_of_each_disk("check the metadata device")
    rig.assert_recovers()


def test_a_pulled_device_returns_and_its_mount_point_stays_empty(rig: Rig) -> None:
    with rig.traffic.running(rig.machine.workers().values()):
        rig.device.pull()
        rig.wait_for_log_of_each_disk("check the metadata device")
    rig.device.unmount()
    rig.wait_for_log_of_each_disk("lies on the root file system")
    rig.device.mount(rig.flash)
    rig.assert_recovers()


def test_a_device_without_room_takes_no_metadata(rig: Rig) -> None:
    machine = rig.machine
    machine.stop()
    machine.start(rig.paths, "--metadata=off")
    machine.stop()
    with rig.device.full():
        machine.launch(rig.paths, *rig.flags)
        assert machine.launcher.wait(PROGRESS_S_MAX) == 1 and "too little free space" in machine.logged()
    assert [entry.name for entry in rig.flash.iterdir()] == ["lost+found"]
    machine.start(rig.paths)
    rig.assert_recovers()


def test_no_disk_moves_its_metadata_to_another_data_disk(rig: Rig, work: Path) -> None:
    machine, hidden, link = rig.machine, rig.paths[0] / ".metadata", work / "link"
    machine.stop()
    hidden.mkdir()
    link.symlink_to(hidden)
    machine.launch(rig.paths, f"--metadata={link}")
    assert machine.launcher.wait(PROGRESS_S_MAX) == 1 and f"lies on the disk of {rig.paths[0]}" in machine.logged()
    assert list(hidden.iterdir()) == []
