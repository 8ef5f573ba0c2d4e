"""`holdfast recover` does only what it has shown, and gives up data only if it is told to. test_second_failure.py has every shape."""

import json
import os
import shutil
import signal
from collections.abc import Callable
from pathlib import Path

import pytest
from fixtures.machine import Machine
from fixtures.site import Site, wait_for_status

pytestmark = pytest.mark.soak

USAGE, UNAVAILABLE = 2, 4
BODY = bytes(range(256)) * 4096


def start_with_an_object(machine: Machine, work: Path, disks: int) -> list[Path]:
    paths = [work / f"d{number + 1}" for number in range(disks)]
    for path in paths:
        path.mkdir()
    machine.start(paths, "--allow-shared-disk")
    machine.s3().create_bucket(Bucket="photos")
    machine.s3().put_object(Bucket="photos", Key="cat", Body=BODY)
    machine.holdfast("repair")
    return paths


def status_with(machine: Machine, part: str) -> str:
    return machine.wait_for(lambda: machine.holdfast("cluster", "status", check=False).stdout, lambda text: part in text)


def refusal(site: Site, **request: object) -> str:
    answer = site.request("POST", "/v1/cluster/recovery", json.dumps(request).encode(), **{"Content-Type": "application/json"})
    assert answer.status == 409
    return json.load(answer)["error"]


@pytest.mark.parametrize("disks", [4, 6])
def test_two_dead_disks_read_in_three_lines_and_one_command_heals(new_machine: Callable[[], Machine], work: Path, disks: int) -> None:
    machine = new_machine()
    dead = start_with_an_object(machine, work, disks)[1:3]
    machine.wait_for(machine.status, lambda status: status["diagnosis"] is None)
    assert "no step to propose" in machine.holdfast("recover").stdout
    machine.holdfast("cluster", "tune", "--autopilot", "off", "--yes")
    for path in dead:
        worker = machine.workers()[path]
        path.rename(f"{path}-lost")
        # On a shared disk, a missing directory would be created again.
        path.touch()
        os.kill(worker, signal.SIGKILL)
    machine.wait_for_members(disks - 2)
    text = status_with(machine, "mount empty disks there, and run `holdfast recover`")
    *lines, hint = text.splitlines()
    assert [line.split()[0] for line in lines] == ["Problem:", "Risk:", "Do:"] and hint == "Add --details for more."
    assert len(text.split()) < 80 and all(str(path) in text for path in dead)
    assert "fragments" in machine.holdfast("cluster", "status", "--details", check=False).stdout
    too_early = machine.holdfast("recover", "--yes", check=False)
    assert too_early.returncode == UNAVAILABLE and too_early.stdout.startswith("Problem:")
    assert "nothing to do until you mount empty disks there." in too_early.stdout and "holdfast recover" not in too_early.stdout

    for path in dead:
        path.unlink()
        path.mkdir()
    status_with(machine, "Run `holdfast recover`.")
    epoch = machine.status()["epoch"]
    assert "No acknowledged write is lost" in machine.holdfast("cluster", "replace", "--dry-run").stdout
    assert machine.holdfast("recover", check=False).returncode == USAGE and machine.status()["epoch"] == epoch
    machine.holdfast("recover", "--yes")
    assert [(member["role"], member["up"]) for member in machine.status()["members"]] == [("serving", True)] * disks
    status_with(machine, "Can lose 2 disks")
    assert machine.s3().get_object(Bucket="photos", Key="cat")["Body"].read() == BODY


@pytest.mark.cluster(nodes=5)
def test_a_second_death_outdates_the_proposal_and_yes_gives_nothing_up(site: Site) -> None:
    def proposal(step: str) -> dict:
        site.wait_for_proposal()
        return wait_for_status(lambda: site.result("recover", "--dry-run")["proposal"], lambda found: found["step"] == step)

    site.s3().create_bucket(Bucket="photos")
    site.kill(4)
    site.wait_until_deaths_are_noticed()
    shown = proposal("remove")
    site.kill(3)
    site.wait_until_deaths_are_noticed()
    assert refusal(site, id=shown["id"], give_up=True) == "proposal_outdated"
    assert refusal(site, id=proposal("give_up")["id"]) == "would_lose_data"
    refused = site.holdfast("recover", "--yes", check=False)
    assert refused.returncode == USAGE and "holdfast backup create" in refused.stdout
    assert [member["role"] for member in site.rest("GET", "/v1/cluster")["members"]] == ["serving"] * 5
    site.holdfast("recover", "--give-up", "--yes")
    assert len(site.rest("GET", "/v1/cluster")["members"]) == 3


def test_two_wiped_disks_that_wait_for_each_other_are_released(new_machine: Callable[[], Machine], work: Path) -> None:
    machine = new_machine()
    paths = start_with_an_object(machine, work, 3)
    machine.stop()
    for path in paths[1:]:
        shutil.rmtree(path / "store")
    machine.launch(paths, "--allow-shared-disk", "--disk-lost=fill")
    status_with(machine, "`holdfast recover --give-up`")
    machine.holdfast("recover", "--give-up", "--yes")
    status_with(machine, "Can lose 1 disk")
    assert machine.s3().get_object(Bucket="photos", Key="cat")["Body"].read() == BODY
