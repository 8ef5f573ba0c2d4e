"""What the status says that a cluster can lose is true on real processes (rules T1 to T6).

Each shape of cluster suffers its losses one after the other. After each loss it must serve what the manual promises, also after a restart.
It then gets new hardware, and recovers by the commands that its status names. So the next loss also tests that recovery.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest
from fixtures import stores
from fixtures.machine import Machine
from fixtures.operations import PLAIN_WRITES, READS, WRITES, Operations
from fixtures.rack import Rack, Shape

pytestmark = [pytest.mark.soak, pytest.mark.heavy, pytest.mark.timeout(1800)]

ALL = READS | WRITES


@dataclass
class Loss:
    """`disks` has the number of the host for each lost disk."""

    disks: tuple
    served: frozenset = ALL
    is_beyond_budget: bool = False
    gets_new_disks: bool = True


ONE_DISK = Loss((0,))
AUTO = ("cluster erasure auto",)
THIRD_PARITY = ("cluster erasure 3+3", "cluster copies --default 6")
SHAPES = {
    "1x2": Shape(1, 2, "Can lose 1 disk", [Loss((0,), READS)]),
    "1x3": Shape(1, 3, "Can lose 1 disk", [ONE_DISK, Loss((0, 0), frozenset(), is_beyond_budget=True)]),
    "1x4": Shape(1, 4, "Can lose 2 disks", [ONE_DISK, Loss((0, 0), READS)]),
    "1x6": Shape(1, 6, "Can lose 2 disks", [ONE_DISK, Loss((0, 0))]),
    "1x6-3+3": Shape(1, 6, "Can lose 3 disks", [ONE_DISK, Loss((0, 0)), Loss((0, 0, 0), READS)], THIRD_PARITY),
    "1x12": Shape(1, 12, "Can lose 2 disks", [ONE_DISK, Loss((0, 0), gets_new_disks=False)]),
    "3x1": Shape(3, 1, "Can lose 1 ", [ONE_DISK, Loss((0, 1), frozenset(), is_beyond_budget=True)]),
    "5x1": Shape(5, 1, "Can lose 1 ", [ONE_DISK, Loss((0, 1), PLAIN_WRITES, is_beyond_budget=True)]),
    "3x4": Shape(3, 4, "Can lose 1 disk or 1 host", [ONE_DISK, Loss((2, 2)), Loss((1,) * 4)]),
    "3x4-coded": Shape(3, 4, "Can lose 2 disks or 1 host", [ONE_DISK, Loss((0, 2)), Loss((1,) * 4)], AUTO),
    "5x3-coded": Shape(5, 3, "Can lose 2 disks or 1 host", [ONE_DISK, Loss((0, 2)), Loss((1,) * 3)], AUTO),
    "5x1-coded": Shape(5, 1, "Can lose 2 ", [ONE_DISK, Loss((0, 1))], ("cluster erasure 3+2", "cluster copies --default 5")),
}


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


def served_by_minio(work: Path, drives: int, lost: int, parity: int | None) -> list[set[str]]:
    """What MinIO serves after the loss, and then after a restart. Its default parity is half of the drives."""
    with stores.minio(work / "minio", drives=drives, parity=parity) as minio:
        operations = Operations(minio.s3())
        assert operations.served(minio.s3()) == ALL
        assert json.loads(minio.mc("admin", "info", "old", "--json"))["info"]["backend"]["standardSCParity"] == (parity or drives // 2)
        for number in range(1, lost + 1):
            # MinIO would create a missing directory again, and takes a file for an empty drive. A symlink loop gives errors.
            (minio.directory / f"drive{number}").rename(work / f"lost-drive{number}")
            (minio.directory / f"drive{number}").symlink_to(f"drive{number}")
        running = operations.served(minio.s3())
    with stores.minio(work / "minio", drives=drives, parity=parity, secret_key=minio.secret_key) as restarted:
        return [running, operations.served(restarted.s3())]


@pytest.mark.parametrize(("shape", "parity"), [("1x2", None), ("1x4", None), ("1x6", None), ("1x6", 2), ("1x6-3+3", None)])
def test_minio_serves_the_same_with_the_same_directories(work: Path, shape: str, parity: int | None) -> None:
    for loss in SHAPES[shape].losses:
        lost = len(loss.disks)
        assert served_by_minio(work / str(lost), SHAPES[shape].disks, lost, parity) == [loss.served] * 2, loss


def test_beyond_the_parity_only_minio_lists_after_a_restart(new_machine: Callable[..., Machine], work: Path) -> None:
    """Three of six disks take writes, so a restarted half cannot know that its listing is complete (rule T5)."""
    listings = READS - {"get"}
    assert served_by_minio(work, drives=6, lost=3, parity=2) == [listings] * 2
    rack = Rack(new_machine, work, SHAPES["1x6"])
    rack.wait_until_ready()
    operations = Operations(rack.first.s3())
    assert operations.served(rack.first.s3()) == ALL
    rack.lose((0, 0, 0))
    rack.wait_until_ready()
    assert operations.served(rack.first.s3(), listings | PLAIN_WRITES) == listings | PLAIN_WRITES
    rack.restart()
    rack.wait_until_ready()
    assert operations.served(rack.first.s3(), listings | PLAIN_WRITES) == {"list_buckets"} | PLAIN_WRITES
