"""The status is calm while nothing is wrong, and its advice works when it is followed. `holdfast-status` has the tables of all states."""

import json
import os
import re
import shlex
import shutil
import signal
from collections.abc import Callable
from pathlib import Path

import pytest
from fixtures.cluster import until
from fixtures.machine import Machine

pytestmark = pytest.mark.soak

USAGE, UNAVAILABLE, DENIED = 2, 4, 5
BODY = bytes(range(256)) * 1024
NewMachine = Callable[..., Machine]


def status_with(machine: Machine, part: str) -> str:
    return machine.wait_for(lambda: machine.holdfast("cluster", "status", check=False).stdout, lambda text: part in text)


def start_disks(machine: Machine, count: int, *flags: str) -> list[Path]:
    paths = [machine.work / f"d{number + 1}" for number in range(count)]
    for path in paths:
        path.mkdir()
    machine.start(paths, "--allow-shared-disk", *flags)
    store_object(machine)
    return paths


def store_object(machine: Machine) -> None:
    machine.s3().create_bucket(Bucket="photos")
    machine.s3().put_object(Bucket="photos", Key="cat", Body=BODY)


def break_disk(machine: Machine, path: Path) -> None:
    """Leaves a symlink loop at the path, on which every operation fails."""
    worker = machine.workers()[path]
    path.rename(f"{path}-lost")
    path.symlink_to(path.name)
    os.kill(worker, signal.SIGKILL)


def back_up(machine: Machine) -> str:
    key = machine.work / "backup.key"
    machine.holdfast("backup", "key", key)
    return machine.holdfast("backup", "create", machine.work / "archive", "--key-file", key, check=False).stdout


def test_a_single_node_is_green_and_a_backup_ends_its_tip(new_machine: NewMachine) -> None:
    """It showed a problem on every page of the console, even beside the backup that it had advised."""
    machine = new_machine()
    start_disks(machine, 1)
    text, status = machine.holdfast("cluster", "status").stdout, machine.status()
    assert "Problem" not in text and "Tip: All objects are on one disk" in text
    assert (status["level"], status["diagnosis"], [one["kind"] for one in status["findings"]]) == ("good", None, ["single_copy"])
    back_up(machine)
    text = status_with(machine, "Last whole backup")
    assert "Tip" not in text and "--details" not in text and machine.status()["findings"] == []


def test_recover_knows_a_backup_that_the_cluster_could_not_record(new_machine: NewMachine) -> None:
    """Without a majority the report of a backup was not stored, and the status said "No backup is known"."""
    machine = new_machine()
    for path in start_disks(machine, 3)[1:]:
        break_disk(machine, path)
    status_with(machine, "--give-up")
    back_up(machine)
    assert "archive, was not whole" in machine.status()["backup"]["message"]


def test_a_mark_on_a_running_node_shows_and_expires(new_machine: NewMachine) -> None:
    """A forgotten mark showed nowhere, and silenced the alerts for ever."""
    machine = new_machine()
    # An hour of this day has eight seconds.
    start_disks(machine, 1, "--unsafe-usage-day-s=192")
    machine.holdfast("cluster", "maintenance", "a")
    assert "`holdfast cluster maintenance a --off`" in machine.holdfast("cluster", "status").stdout
    machine.wait_for(machine.status, lambda status: not status["members"][0]["maintenance"])


def test_a_fault_is_no_maintenance_and_a_new_disk_is_filled_unasked(new_machine: NewMachine) -> None:
    """A disk that died under a forgotten mark was "down for maintenance", with exit code 0 and without its metric."""
    machine = new_machine()
    # Marks are checked every two seconds of this day, and expire after two minutes.
    dead = start_disks(machine, 3, "--unsafe-usage-day-s=2880")[1]
    name = machine.wait_for(machine.members, lambda members: dead in members)[dead]["name"]
    machine.holdfast("cluster", "maintenance", "host:a")
    # Marks spread by gossip, and the disk that is about to die may be the only one that has them yet.
    until(lambda: machine.logged().count("maintenance mark changed") >= 3 * 3)
    break_disk(machine, dead)
    assert "for maintenance" not in status_with(machine, "has failed")
    assert machine.holdfast("cluster", "status", check=False).returncode == UNAVAILABLE
    assert any(series.startswith("holdfast_disk_idle{") for series in machine.metrics())
    machine.wait_for(machine.status, lambda status: [one["name"] == name for one in status["members"] if one["maintenance"]] == [False] * 2)
    dead.unlink()
    dead.mkdir()
    machine.wait_for(machine.status, lambda status: name not in [one["name"] for one in status["members"]])


def test_the_tip_on_a_grown_disk_works(new_machine: NewMachine) -> None:
    machine = new_machine()
    paths = start_disks(machine, 1, "--capacity=370MiB")
    assert "--capacity" not in machine.holdfast("cluster", "status").stdout
    machine.stop()
    machine.start(paths)
    (command,) = re.findall(r"`holdfast (cluster set [^`]*)`", status_with(machine, "--capacity"))
    machine.holdfast(*shlex.split(command), "--yes")
    assert "--capacity" not in status_with(machine, "The one node is up")


def test_a_founding_outlasts_the_refusal_of_a_former_cluster(new_machine: NewMachine, work: Path) -> None:
    """A new founder ended with exit code 5, because a node that was yet to be wiped still ran with the same secret."""
    new, former, other = machines = [new_machine(name) for name in "abc"]
    (work / "secret").touch(0o600)
    (work / "secret").write_text(os.urandom(32).hex())

    def launch(machine: Machine, *nodes: Machine) -> None:
        seeds = ",".join(node.node_address for node in nodes)
        machine.launch([work / machine.host], f"--cluster-of={len(nodes)}", "--join", seeds, "--cluster-secret-file", work / "secret")

    for machine in (former, other):
        launch(machine, former, other)
    former.wait_for_members(2)
    launch(new, *machines)
    until(lambda: new.launcher.poll() is not None or "its founding goes on" in new.logged())
    assert new.launcher.poll() is None, new.logged()
    for machine in (former, other):
        machine.power_off()
        shutil.rmtree(work / machine.host)
    for machine in (former, other):
        launch(machine, *machines)
    new.wait_for_members(3)


@pytest.mark.parametrize("wiped", ["a", "b"], ids=["founder", "other"])
def test_recover_admits_a_node_with_a_new_disk_and_no_stranger(new_machine: NewMachine, work: Path, wiped: str) -> None:
    """The status said "Start Holdfast there" while the node ran. The cure was a token and four edits of the settings."""
    machines = {name: new_machine(name) for name in "abc"}
    seeds = ",".join(machine.node_address for machine in machines.values())
    for name in ("secret", "wrong"):
        (work / name).touch(0o600)
        (work / name).write_text(os.urandom(32).hex())

    def launch(machine: Machine, secret: str = "secret") -> None:
        machine.launch([work / machine.host], "--cluster-of=3", "--join", seeds, "--cluster-secret-file", work / secret)

    for machine in machines.values():
        launch(machine)
    returning, asked = machines[wiped], machines["c"]
    asked.wait_for_members(3)
    store_object(asked)
    stranger = new_machine("d")
    launch(stranger)
    assert stranger.launcher.wait(60) == DENIED and "holdfast cluster token" in stranger.logged()

    returning.power_off()
    shutil.rmtree(work / wiped)
    launch(returning, "wrong")
    until(lambda: "cluster secret is not that node's" in asked.logged())
    assert "empty disk" not in status_with(asked, "let a new machine join")

    returning.power_off()
    asked.holdfast("cluster", "maintenance", wiped)
    launch(returning)
    assert f"Problem: {wiped} runs with an empty disk." in status_with(asked, "Otherwise run `holdfast recover --admit`.")
    assert asked.holdfast("cluster", "status", check=False).returncode == UNAVAILABLE
    # A script that was written for an earlier release admits nobody, whichever client it uses.
    unattended = asked.holdfast("recover", "--yes", check=False)
    assert unattended.returncode == USAGE and "--admit" in unattended.stderr
    request = json.dumps({"id": asked.get("/v1/cluster/recovery")["proposal"]["id"], "give_up": True}).encode()
    with asked.request("POST", "/v1/cluster/recovery", request, **{"Content-Type": "application/json"}) as answer:
        assert json.load(answer)["error"] == "would_admit_node"
    assert "Admit" in asked.holdfast("recover", "--dry-run").stdout
    assert len(asked.status()["members"]) == 3 and not (work / wiped / "identity").exists()
    asked.holdfast("recover", "--admit", "--yes")
    members = asked.status()["members"]
    assert {one["name"] for one in members} == {*"abc", f"{wiped}-2"} - {wiped} and all(one["up"] for one in members)
    returning.stop()
    launch(returning)
    returning.wait_for_members(3)
    assert returning.s3().get_object(Bucket="photos", Key="cat")["Body"].read() == BODY
