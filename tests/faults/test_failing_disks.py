"""A disk that fails, hangs, fills up or is not mounted takes nothing else along, and an empty disk at its path replaces it.

One `holdfast server` runs on five loop devices, while clients put and get through its one S3 port (rules K1 to K4).
"""

from contextlib import ExitStack
from itertools import count
from pathlib import Path

import loop_disks
import pytest
from fixtures.cluster import until
from fixtures.machine import contents, is_running, state_of
from fixtures.traffic import new_traffic

# On a machine without spare CPU, requests of healthy workers reach their deadlines too.
pytestmark = [pytest.mark.soak, pytest.mark.alone, pytest.mark.needs("losetup", "mkfs.ext4", "fsfreeze")]

DISKS = 5
# Replaces the 60 s of rule K3, and the minute between two tries of an idle directory.
FLAGS = ["--unsafe-disk-timeout-s=10"]
IO_ERROR = "Input/output error"


class Rig:
    """A running machine, its disks, and the clients' record."""

    def __init__(self, machine, paths, work):
        self.machine, self.paths, self.spare_path = machine, paths[:DISKS], paths[DISKS]
        self.images = (work / f"disk-{number}.img" for number in count(1))
        self.disks = [self.mount_empty_disk(path) for path in self.paths]
        self.start()
        self.ids = [member["id"] for member in map(machine.wait_for_paths(self.paths).get, self.paths)]
        self.traffic = new_traffic(machine)

    def mount_empty_disk(self, path):
        return loop_disks.LoopDisk(next(self.images)).mount(path)

    def start(self, members_up=DISKS):
        self.machine.start(self.paths, *FLAGS, members_up=members_up)

    def worker(self, disk):
        return self.machine.workers()[self.paths[disk]]

    def under_load(self):
        return self.traffic.running(map(self.machine.workers().get, self.machine.members()))

    def assert_is_reported(self, disk, cause, error):
        """The status, the command line and the metrics name the host, the path and the error."""
        machine, path = self.machine, str(self.paths[disk])

        def is_named(text):
            return path in text and error in text

        def names_it(status):
            idle = [entry for entry in status["idle_disks"] if entry["cause"] == cause and error in entry["error"]]
            findings = [finding["message"] for finding in status["findings"] if finding["kind"] == "disk_failed"]
            is_listed = [(entry["host"], entry["path"]) for entry in idle] == [(machine.host, path)]
            return is_listed and status["verdict"] == "degraded" and any(is_named(text) and machine.host in text for text in findings)

        machine.wait_for(machine.status, names_it)
        machine.wait_for(
            lambda: machine.holdfast("cluster", "status", check=False),
            lambda done: done.returncode == 4 and is_named(" ".join(done.stdout.split())),
        )
        machine.wait_for(
            lambda: [series for series, value in machine.metrics().items() if series.startswith("holdfast_disk_idle{") and value == 1],
            lambda found: found and all(is_named(series) and f'host="{machine.host}"' in series for series in found),
        )

    def assert_is_replaced(self, disk):
        """Without any command, a new member at the disk's path serves in place of the old one."""
        machine, path, old = self.machine, self.paths[disk], self.ids[disk]
        members = machine.wait_for(machine.members, lambda members: path in members and members[path]["id"] != old)
        self.ids[disk] = members[path]["id"]
        layout = machine.wait_until_settled(self.ids)
        assert all(member["share"] > 0 for member in layout["members"] if member["id"] in self.ids)
        self.assert_is_healthy()

    def assert_is_healthy(self):
        def is_healthy(status):
            members = {member["id"] for member in status["members"] if member["up"]}
            return members == set(self.ids) and (status["verdict"], status["idle_disks"], status["down"]) == ("ok", [], [])

        self.machine.wait_for(self.machine.status, is_healthy)

    def narrow_the_code(self):
        """Five disks are founded with 3+2 and five copies of records. The autopilot removes a disk only if neither needs them all."""
        self.machine.holdfast("cluster", "erasure", "2+2", "--yes")
        self.machine.wait_until_settled(self.ids)
        self.machine.holdfast("cluster", "copies", "--default", "3", "--yes")
        self.machine.wait_until_settled(self.ids)

    def let_autopilot_remove(self, disk):
        self.machine.holdfast("cluster", "tune", "--autopilot", "5s", "--yes")
        self.machine.wait_until_settled(set(self.ids) - {self.ids[disk]})
        self.machine.holdfast("cluster", "tune", "--autopilot", "1h", "--yes")

    def finish(self):
        """Every acknowledged object is there, and the root file system has got nothing."""
        self.traffic.assert_all_is_read_back()
        self.machine.stop()
        for disk in self.disks:
            if disk.path:
                disk.unmount()
        assert [entry for path in [*self.paths, self.machine.home] for entry in path.iterdir()] == []


@pytest.fixture
def rig(new_machine, work):
    if reason := loop_disks.why_unavailable():
        pytest.skip(reason)
    machine = new_machine("rack7")
    with loop_disks.mount_points(DISKS + 1) as paths:
        try:
            yield Rig(machine, paths, work)
        finally:
            machine.power_off()


# The first disk's worker has founded the cluster.
@pytest.mark.parametrize("disk", [0, 2])
def test_a_pulled_disk_is_replaced_under_load(rig, disk):
    before = rig.machine.workers()
    victim = before.pop(rig.paths[disk])
    with rig.under_load() as traffic:
        rig.disks[disk].pull()
        rig.assert_is_reported(disk, "failed", IO_ERROR)
        # Rule K2: after a goodbye it would be `stopped`, and the autopilot would leave it alone.
        rig.machine.wait_for(
            lambda: {member["id"]: member["state"] for member in rig.machine.status()["members"]},
            lambda states: states[rig.ids[disk]] == "down",
        )
        traffic.wait_for_writes()
        rig.disks[disk].unmount()
        rig.machine.wait_for_idle_disk(rig.paths[disk], "not_mounted")
        rig.disks[disk] = rig.mount_empty_disk(rig.paths[disk])
        rig.assert_is_replaced(disk)
        traffic.wait_for_writes()
    traffic.assert_failures_only_at(victim)
    assert before.items() <= rig.machine.workers().items(), "a healthy worker was restarted"
    rig.finish()


def test_a_hung_disk_is_replaced_while_its_worker_cannot_end(rig):
    before = rig.machine.workers()
    victim = before.pop(rig.paths[1])
    with rig.under_load() as traffic, rig.disks[1].frozen():
        rig.machine.wait_for_idle_disk(rig.paths[1], "hung")
        traffic.wait_for_writes()
        # The launcher has tried the directory again by now, and met the lock of the old worker. That must not hide the cause.
        rig.assert_is_reported(1, "hung", "for 10")
        rig.disks[1].detach()
        rig.disks[1] = rig.mount_empty_disk(rig.paths[1])
        rig.assert_is_replaced(1)
        traffic.wait_for_writes()
        assert victim in rig.machine.children(), "the old worker has ended, so this did not test that its successor gets the ports"
    traffic.assert_failures_only_at(victim)
    assert before.items() <= rig.machine.workers().items(), "a healthy worker was restarted"
    rig.finish()


def test_the_server_restarts_while_a_worker_cannot_end(rig):
    machine, victim = rig.machine, rig.worker(1)
    with rig.disks[1].frozen():
        machine.wait_for_idle_disk(rig.paths[1], "hung")
        machine.stop()
        rig.start(members_up=DISKS - 1)
        assert "UDP node port" in machine.wait_for_idle_disk(rig.paths[1], "refused")["error"]
        assert Path(f"/proc/{victim}").exists(), "the old worker has ended, so it has held no port"
    rig.assert_is_healthy()
    machine.stop()


def test_a_full_disk_serves_again_once_it_has_room(rig):
    path = rig.paths[3]
    before = rig.machine.workers()
    del before[path]

    def names_full_disk(status):
        return any(finding["kind"] in ("disk_full", "disk_failed") and str(path) in finding["message"] for finding in status["findings"])

    with rig.under_load() as traffic:
        with rig.disks[3].full():
            rig.machine.wait_for(rig.machine.status, names_full_disk)
            traffic.wait_for_writes(100)
        rig.assert_is_healthy()
        traffic.wait_for_writes()
    # The worker of a full disk may restart several times.
    traffic.assert_failures_only_at(*(set(traffic.connections) - {None, *before.values()}))
    assert before.items() <= rig.machine.workers().items(), "a healthy worker was restarted"
    rig.finish()


def test_a_disk_that_is_not_mounted_at_the_start_joins_when_it_is(rig):
    with rig.under_load():
        pass
    rig.machine.stop()
    rig.disks[0].unmount()
    rig.start(members_up=DISKS - 1)
    rig.machine.wait_for_paths(rig.paths[1:])
    rig.assert_is_reported(0, "not_mounted", "root file system")
    with rig.under_load() as traffic:
        rig.disks[0].mount(rig.paths[0])
        rig.assert_is_healthy()
        traffic.wait_for_writes()
    traffic.assert_failures_only_at()
    rig.finish()


def test_no_cluster_is_founded_while_no_disk_is_mounted(rig):
    with rig.under_load():
        pass
    rig.machine.stop()
    for disk in rig.disks:
        disk.unmount()
    rig.machine.launch(rig.paths, *FLAGS)
    until(lambda: "--allow-shared-disk" in rig.machine.logged())
    rig.machine.launcher.terminate()
    rig.machine.launcher.wait()
    for disk, path in zip(rig.disks, rig.paths, strict=True):
        disk.mount(path)
    rig.start()
    rig.assert_is_healthy()
    rig.finish()


def test_an_empty_disk_is_added_after_the_autopilot_has_removed_the_old_member(rig):
    rig.narrow_the_code()
    victim = rig.worker(2)
    with rig.under_load() as traffic:
        rig.disks[2].pull()
        rig.machine.wait_for_idle_disk(rig.paths[2], "failed")
        rig.let_autopilot_remove(2)
        rig.disks[2].unmount()
        rig.disks[2] = rig.mount_empty_disk(rig.paths[2])
        rig.assert_is_replaced(2)
        traffic.wait_for_writes()
    traffic.assert_failures_only_at(victim)
    rig.finish()


@pytest.mark.parametrize("is_removed", [False, True], ids=["down", "removed"])
def test_a_disk_is_swapped_while_the_machine_is_off(rig, is_removed):
    if is_removed:
        rig.narrow_the_code()
    victim = rig.worker(2)
    with rig.under_load() as traffic:
        rig.disks[2].pull()
        rig.machine.wait_for_idle_disk(rig.paths[2], "failed")
        if is_removed:
            rig.let_autopilot_remove(2)
    rig.machine.stop()
    rig.disks[2].unmount()
    rig.disks[2] = rig.mount_empty_disk(rig.paths[2])
    rig.start()
    rig.assert_is_replaced(2)
    traffic.assert_failures_only_at(victim)
    rig.finish()


def test_a_removed_disk_that_returns_stays_untouched(rig):
    rig.narrow_the_code()
    disk, path, victim = rig.disks[2], rig.paths[2], rig.worker(2)
    with rig.under_load() as traffic:
        disk.pull()
        rig.machine.wait_for_idle_disk(path, "failed")
        disk.unmount()
        rig.let_autopilot_remove(2)
    before = contents(disk.mount(rig.spare_path).path)
    disk.unmount()
    disk.mount(path)
    rig.machine.wait_for_idle_disk(path, "removed")
    assert contents(path) == before
    # A new launcher has not seen the removal.
    rig.machine.stop()
    rig.start(members_up=DISKS - 1)
    rig.machine.wait_for_idle_disk(path, "removed")
    assert rig.ids[2] not in [member["id"] for member in rig.machine.status()["members"] if member["up"]]
    assert contents(path) == before
    traffic.assert_failures_only_at(victim)
    rig.finish()


def test_three_failures_retire_a_disk(rig):
    rig.narrow_the_code()
    machine, disk, path = rig.machine, rig.disks[4], rig.paths[4]
    victims = []
    with rig.under_load() as traffic:
        for _ in range(3):
            machine.wait_for_paths(rig.paths)
            machine.wait_for_members(DISKS)
            victims.append(rig.worker(4))
            disk.pull()
            until(lambda: not is_running(victims[-1]))
            disk.unmount()
            disk.mount(path)
        machine.wait_for_idle_disk(path, "retired")
        # The autopilot removes only a member that stays down for more than two tries of its directory.
        machine.holdfast("cluster", "tune", "--autopilot", "25s", "--yes")
        machine.wait_until_settled(rig.ids[:4])
        disk.unmount()
        rig.disks[4] = rig.mount_empty_disk(path)
        rig.assert_is_replaced(4)
    traffic.assert_failures_only_at(*victims)
    rig.finish()


def test_stalls_of_all_disks_retire_none(rig):
    machine = rig.machine
    for _ in range(3):
        stalled = list(machine.workers().values())
        with rig.under_load() as traffic, ExitStack() as controller:
            for disk in rig.disks:
                controller.enter_context(disk.frozen())
            # A thread that waits for a frozen file system outlives its process, so only the main thread can end.
            until(lambda stalled=stalled: all(state_of(pid) in (None, "Z") for pid in stalled))
        machine.wait_for_members(DISKS)
        machine.wait_for_paths(rig.paths)
        rig.assert_is_healthy()
    with rig.under_load():
        traffic.wait_for_writes()
    rig.finish()
