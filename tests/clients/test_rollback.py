"""The disks of one machine return from snapshots of different ages (rule T7).

The older stores once moved aside with their fragments, and every large object became unreadable.
"""

import os
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from threading import Event

import pytest
from fixtures import contents
from fixtures.cluster import until
from fixtures.comparison import assert_holds, inventory
from fixtures.machine import state_of
from fixtures.rack import Rack, Shape

pytestmark = [pytest.mark.soak, pytest.mark.heavy, pytest.mark.timeout(900)]


def snapshot_under_writes(machine, paths):
    """Each worker stands still while its directory is copied, so the copy is of one moment."""
    s3, has_written, is_done = machine.s3(), Event(), Event()

    def write():
        for number in count():
            contents.put(s3, "busy", str(number))
            has_written.set()
            if is_done.is_set():
                return

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            until(has_written.is_set)
            for path in paths:
                worker = machine.workers()[path]
                os.kill(worker, signal.SIGSTOP)
                until(lambda worker=worker: state_of(worker) == "T")
                subprocess.run(["cp", "-a", path, f"{path}.snapshot"], check=True)
                os.kill(worker, signal.SIGCONT)
        finally:
            is_done.set()
        writer.result()


def soundness(machine):
    return sorted(member["facts"]["soundness"] for member in machine.status()["members"] if member["up"] and member["facts"])


# With five old disks, a sixth of the keys has no sound home.
@pytest.mark.parametrize("old_count", [3, 5])
def test_objects_that_are_older_than_all_snapshots_survive(new_machine, work, old_count):
    rack = Rack(new_machine, work, Shape(1, 6, "Can lose 2 disks"))
    machine = rack.first
    s3, paths = machine.s3(), rack.paths[machine]
    for bucket in ("kept", "busy", "removed"):
        s3.create_bucket(Bucket=bucket)
    for number in range(20):
        contents.put(s3, "kept", f"large-{number}", 2**20, IfNoneMatch="*")
    contents.versioned(s3)
    contents.locked(s3)
    expected = {bucket: inventory(s3, bucket) for bucket in ("kept", "versioned", "locked")}
    contents.put(s3, "busy", "deleted")
    machine.holdfast("repair")

    snapshot_under_writes(machine, paths[:old_count])
    # By these starts, the later snapshots know that the earlier ones are old.
    rack.restart()
    rack.wait_until_ready()
    s3 = machine.s3()
    s3.delete_bucket(Bucket="removed")
    s3.delete_object(Bucket="busy", Key="deleted")
    machine.holdfast("repair")
    snapshot_under_writes(machine, paths[old_count:])
    machine.power_off()
    for path in paths:
        shutil.rmtree(path)
        os.rename(f"{path}.snapshot", path)

    rack.launch(machine)
    machine.wait_for(lambda: soundness(machine), lambda seen: seen.count("filling") == old_count)
    rack.restart()
    diagnosis = machine.wait_for(lambda: machine.status()["diagnosis"], lambda found: found and found["recoverable"])
    assert "earlier state" in diagnosis["problem"] and "holdfast recover --give-up" in diagnosis["action"], diagnosis
    rack.follow_the_status(may_give_up=True)
    # While a disk refills, the advice begins with a wait.
    machine.wait_for(machine.findings, lambda findings: "refilling" not in findings)
    # One command salvages the old rows of all disks of a machine (rule U3).
    diagnosis = machine.wait_for(lambda: machine.status()["diagnosis"], lambda found: found and found["kind"] == "unsalvaged")
    [[salvage]] = (way["steps"] for way in diagnosis["next"]["ways"])
    assert sorted(salvage["paths"]) == [str(path / "store/old-copy-1") for path in paths[:old_count]]
    machine.holdfast(*salvage["command"][1:], "--yes", "--free-left-out")
    machine.wait_for(machine.findings, lambda findings: "unsalvaged" not in findings)

    s3 = machine.s3()
    assert_holds(s3, expected)
    assert [(path / "store/old-copy-1").exists() for path in paths] == [True] * old_count + [False] * (6 - old_count)
    assert "removed" not in [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]]
    if old_count == 3:
        assert s3.list_objects_v2(Bucket="busy", Prefix="deleted")["KeyCount"] == 0
    # The acceptor states have stayed aside, and conditions must work without them.
    for key, [facts] in expected["kept"].items():
        s3.put_object(Bucket="kept", Key=key, Body=b"new", IfMatch=facts["ETag"])
        assert s3.get_object(Bucket="kept", Key=key)["Body"].read() == b"new"
    machine.holdfast("repair")
