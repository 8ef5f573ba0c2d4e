"""Disks that can still be read serve reads and backups, although their members are down (rule R6).

Of six disks with 4+2, one died and two turned read-only, as ext4 does after an error. A quarter of the objects were then
unreadable and the backup had gaps, although five intact fragments of every chunk were in the machine.
"""

import json
import os
import random
import signal
from contextlib import ExitStack, contextmanager

import pytest
from botocore.exceptions import ClientError
from faults import loop_disks
from fixtures.cluster import until
from fixtures.machine import contents, is_running
from fixtures.pieces import pieces_in
from fixtures.rack import Rack, Shape
from undo import undone_by_process

pytestmark = [pytest.mark.soak, pytest.mark.skipif(os.geteuid() != 0, reason="mounts need root")]

# A dead worker is restarted after a twelfth of this timeout.
FLAGS = ("--allow-shared-disk", "--unsafe-disk-timeout-s=36")
BUCKET, NOT_WHOLE = "kept", 6
# Inline, copied, coded, and coded in two chunks.
SIZES = [100] * 30 + [100_000] * 6 + [700_000] * 6 + [5 << 20]


def fill(machine, sizes=SIZES):
    s3 = machine.s3()
    s3.create_bucket(Bucket=BUCKET)
    bodies = {f"key-{number}": random.Random(number).randbytes(size) for number, size in enumerate(sizes)}
    for key, body in {**bodies, "deleted": b"gone"}.items():
        s3.put_object(Bucket=BUCKET, Key=key, Body=body)
    s3.delete_object(Bucket=BUCKET, Key="deleted")
    machine.holdfast("backup", "key", "backup-key")
    # Afterwards every home has every write.
    machine.holdfast("repair")
    return bodies


def assert_serves(s3, bodies):
    assert {entry["Key"] for entry in s3.list_objects_v2(Bucket=BUCKET)["Contents"]} == set(bodies)
    assert [key for key, body in bodies.items() if s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() != body] == []
    key = max(bodies, key=lambda key: len(bodies[key]))
    assert s3.get_object(Bucket=BUCKET, Key=key, Range="bytes=70000-400000")["Body"].read() == bodies[key][70000:400001]
    with pytest.raises(ClientError, match="NoSuchKey"):
        s3.get_object(Bucket=BUCKET, Key="deleted")


def back_up(machine, archive):
    """Returns the exit code and the gaps."""
    done = machine.holdfast("backup", "create", archive, "--key-file", "backup-key", "--json", check=False)
    return done.returncode, json.loads(done.stdout.splitlines()[-1])["gaps"]


def reads_from_idle_disks(machine):
    return sum(value for series, value in machine.metrics().items() if series.startswith("holdfast_read_only_disk_reads_total"))


@contextmanager
def read_only(*paths):
    """Hides each directory behind a read-only mount of itself."""
    with ExitStack() as mounts:
        for path in paths:
            mounts.enter_context(
                undone_by_process(f"mount --bind -o ro {path.name} {path.name}", f"umount --lazy {path.name}", path.parent)
            )
        yield


def unplug(path):
    """Leaves a path that gives errors. A missing one would be created, and pass for an empty disk."""
    path.rename(path.with_name(f"lost-{path.name}"))
    path.touch()


def found(machine, work, count):
    paths = [work / f"d{number + 1}" for number in range(count)]
    machine.start(paths, *FLAGS)
    return paths


@pytest.mark.needs("losetup", "mkfs.ext4")
def test_one_dead_and_two_read_only_disks_of_six_leave_all_readable(new_machine, new_site, work):
    if reason := loop_disks.why_unavailable():
        pytest.skip(reason)
    machine = new_machine()
    with loop_disks.mount_points(6) as paths, ExitStack() as running:
        running.callback(machine.power_off)
        disks = [loop_disks.LoopDisk(work / f"{path.name}.img").mount(path) for path in paths]
        machine.start(paths, *FLAGS)
        bodies = fill(machine)
        assert reads_from_idle_disks(machine) == 0

        disks[0].pull()
        for disk in disks[1:3]:
            disk.fail_to_read_only()
        for stage in ("running", "restarted"):
            if stage == "restarted":
                machine.stop()
                machine.launch(paths, *FLAGS)
            machine.wait_for_members(3)
            until(lambda: machine.logged().count("the running disks have every record of this idle disk") >= 2 * 3)
            assert_serves(machine.s3(), bodies)
            assert reads_from_idle_disks(machine) > 0
            assert back_up(machine, work / stage) == (0, [])
            risk = machine.wait_for(lambda: machine.status()["diagnosis"]["risk"], lambda risk: "are read from failed disks" in risk)
            assert not any(word in risk for word in ("Can lose", "unreadable", "stale", "Some reads")), risk

        # The workers let go of a disk that they no longer read.
        for disk in disks[1:3]:
            disk.unmount()
        with pytest.raises(ClientError, match="ServiceUnavailable"):
            machine.s3().get_object(Bucket=BUCKET, Key=f"key-{len(SIZES) - 1}")["Body"].read()

    target = new_site()
    target.holdfast("restore", work / "restarted", "--key-file", machine.work / "backup-key", "--yes")
    assert_serves(target.s3(), bodies)


def test_a_read_only_disk_with_later_writes_proves_nothing(new_machine, work):
    """The other half has run alone. Its records must be neither overlooked nor served."""
    machine = new_machine()
    paths = found(machine, work, 6)
    fill(machine, [100] * 10)
    machine.stop()
    # Half of the disks cannot take writes after a restart, so the others drop out while they run.
    machine.start(paths, *FLAGS)
    workers = machine.workers()
    for path in paths[3:]:
        os.kill(workers[path], signal.SIGKILL)
        unplug(path)
    machine.wait_for_members(3)
    machine.s3().put_object(Bucket=BUCKET, Key="later", Body=b"only on the first half")
    machine.stop()
    for path in paths[3:]:
        path.unlink()
        path.with_name(f"lost-{path.name}").rename(path)
    unplug(paths[0])

    with read_only(*paths[1:3]):
        machine.start(paths, *FLAGS, members_up=3)
        until(lambda: machine.logged().count("it has a write that they lack") >= 2 * 3)
        with pytest.raises(ClientError, match="ServiceUnavailable"):
            machine.s3().list_objects_v2(Bucket=BUCKET)
        code, gaps = back_up(machine, work / "archive")
        assert code == NOT_WHOLE and all(name in str(gaps) for name in ("a-d1", "a-d2", "a-d3")), gaps
        assert "stale" in machine.status()["diagnosis"]["risk"]


def test_a_disk_that_hangs_delays_no_read_from_another(new_machine, work):
    machine = new_machine()
    paths = found(machine, work, 6)
    bodies = fill(machine, [100] * 5 + [700_000] * 6)
    machine.stop()
    unplug(paths[0])
    # Opening a pipe without a writer blocks for ever.
    for segment in (paths[1] / "store/segments").glob("*.seg"):
        segment.unlink()
        os.mkfifo(segment)
    before = contents(paths[2])

    with read_only(*paths[1:3]):
        machine.start(paths, *FLAGS, members_up=3)
        assert_serves(machine.s3(), bodies)
        machine.stop()
    assert contents(paths[2]) == before


def test_a_read_only_mirror_supplies_a_copy_that_is_damaged_on_the_other(new_machine, work):
    """Read-only disks also serve a cluster that has no erasure code."""
    machine = new_machine()
    paths = found(machine, work, 2)
    bodies = fill(machine, [100, 700_000])
    machine.stop()
    (piece,) = [piece for piece in pieces_in(paths[0]) if piece.key == "key-1"]
    piece.flip_a_bit()

    with read_only(paths[1]):
        machine.start(paths, *FLAGS, members_up=1)
        assert_serves(machine.s3(), bodies)
        assert reads_from_idle_disks(machine) > 0
        assert back_up(machine, work / "archive") == (0, [])


def test_another_host_reads_them_through_a_member_of_their_host(new_machine, work):
    rack = Rack(new_machine, work, Shape(2, 4, "", commands=["cluster erasure 4+2"]))
    near, far = rack.paths
    near.wait_until_settled([member["id"] for member in near.status()["members"]])
    bodies = fill(near, [700_000] * 12)
    # The three disks of one host that hold the fragments of a chunk.
    holders = [path for path in rack.paths[near] if any(piece.key == "key-0" for piece in pieces_in(path))]
    assert len(holders) == 3

    workers = near.workers()
    with read_only(*holders):
        for path in holders:
            if is_running(workers[path]):
                os.kill(workers[path], signal.SIGKILL)
        for machine in rack.paths:
            machine.wait_for_members(5)
        s3 = far.s3()
        assert [key for key, body in bodies.items() if s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() != body] == []
        assert reads_from_idle_disks(near) > 0 and reads_from_idle_disks(far) == 0
