"""The model of a hard disk, on which the figures of `bench/scale` rest, charges what it says. No test here measures time."""

import mmap
import os
from pathlib import Path

import pytest
import slow_disk
from slow_disk.arm import Arm, Costs, Usage, total

MIB = 1 << 20
COSTS = Costs(seek_s=10, sync_s=15, bytes_per_s=MIB)


def test_one_arm_serves_in_order_and_seeks_only_between_places() -> None:
    arm: Arm[str] = Arm(COSTS)
    arm.access(0, "first", "a", 0, MIB)
    arm.access(0, "adjacent", "a", MIB, MIB)
    arm.access(1, "another file", "b", 2 * MIB, MIB)
    arm.access(2, "backwards", "b", 2 * MIB, MIB)
    assert [done for done, _ in arm.queue] == [11, 12, 23, 34]
    assert list(arm.take_done(22)) == ["first", "adjacent"]
    assert total(arm.usage.values()) == Usage(seeks=3, busy_s=34)


def test_a_sync_pays_for_buffered_writes_once_and_moves_the_arm() -> None:
    arm: Arm[str] = Arm(COSTS)
    arm.dirty_bytes["a"] = 2 * MIB
    arm.access(0, "read", "a", 0, MIB)
    arm.sync(0, "dirty", "a")
    arm.sync(100, "clean, after a pause", "a")
    arm.access(100, "adjacent", "a", MIB, MIB)
    assert [done for done, _ in arm.queue] == [11, 28, 115, 126]


def test_only_the_first_access_pays_for_the_spin_up() -> None:
    arm: Arm[str] = Arm(COSTS)
    arm.spin_up_s = 100
    arm.sync(0, "first", "a")
    arm.sync(1, "behind it", "a")
    arm.sync(200, "later", "a")
    assert [done for done, _ in arm.queue] == [115, 130, 215]


def test_the_rest_of_a_split_call_keeps_its_turn() -> None:
    arm: Arm[str] = Arm(COSTS)
    arm.access(0, "first part", "a", 0, MIB)
    arm.access(0, "other", "b", 0, MIB)
    assert list(arm.take_done(11)) == ["first part"]
    arm.extend(11, "second part", "a", MIB, MIB)
    assert list(arm.queue) == [(12, "second part"), (23, "other")]


def test_a_mounted_disk_counts_calls_and_caches_no_segment(tmp_path: Path) -> None:
    if reason := slow_disk.why_unavailable():
        pytest.skip(reason)
    body = os.urandom(3 * MIB)
    with slow_disk.mounted_hard_disk(tmp_path / "files", tmp_path / "disk") as disk:
        with open(disk.path / "1.seg", "w+b", buffering=0) as file:
            file.write(body)
            os.fdatasync(file.fileno())
            assert total(disk.take_usage().values()) == Usage(syncs=1, written_bytes=len(body))
            for _ in range(2):
                assert os.pread(file.fileno(), len(body), 0) == body
            assert total(disk.take_usage().values()) == Usage(seeks=2, read_bytes=2 * len(body))
        with open(os.open(disk.path / "1.seg", os.O_WRONLY | os.O_DIRECT), "wb", buffering=0) as file, mmap.mmap(-1, MIB) as aligned:
            file.write(aligned)
        assert total(disk.take_usage().values()) == Usage(seeks=1, written_bytes=MIB)
