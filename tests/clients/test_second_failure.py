"""What the status says that a cluster can lose is true on real processes (rules T1 to T6).

Each shape of cluster suffers its losses one after the other. After each loss it must serve what the manual promises, also after a restart.
It then gets new hardware, and recovers by the commands that its status names. So the next loss also tests that recovery.
"""

from dataclasses import dataclass

import pytest
from fixtures import stores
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
