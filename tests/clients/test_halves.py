"""Half of a machine's disks serve reads and take over on command, and two halves that have both done so stay apart (rules T5, T6)."""

import itertools
import json
import os
import random
import signal
from collections.abc import Callable
from pathlib import Path

import pytest
import requests
from botocore.exceptions import ClientError
from fixtures.machine import ACCESS_KEY, SECRET_KEY, Machine, contents
from fixtures.operations import READS, WRITES, Operations
from fixtures.rack import Rack, Shape
from fixtures.site import PROGRESS_S_MAX

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900)]

# A dead worker is restarted after a twelfth of this timeout.
FLAGS = ("--allow-shared-disk", "--unsafe-disk-timeout-s=36")
BUCKET = "kept"
SIZES = {"small": 100, "medium": 100_000, "large": 5 << 20}
TAKE_OVER = b'{"force": true}'


def found(machine, work, count):
    paths = [work / f"d{number + 1}" for number in range(count)]
    machine.start(paths, *FLAGS)
    machine.s3().create_bucket(Bucket=BUCKET)
    return paths


def unplug(path, shelf):
    """Leaves a path that gives errors. A missing one would be created, and pass for an empty disk."""
    path.rename(shelf)
    path.symlink_to(path.name)


def wait_for_half(machine, up):
    machine.wait_for_members(up)
    for member in machine.status()["members"]:
        if member["up"]:
            machine.wait_for(lambda url=f"{member['rest']}/health/ready": requests.get(url, timeout=20).ok, bool)


def swap(lost):
    for path in lost:
        path.unlink()
        path.mkdir()


def take_over(machine, lost, count):
    for path in lost:
        machine.wait_for_idle_disk(path, "waiting")
    epoch = machine.status()["epoch"]
    assert machine.holdfast("cluster", "replace", check=False).returncode != 0, "nobody has agreed"
    assert machine.status()["epoch"] == epoch
    machine.holdfast("cluster", "replace", "--yes")
    machine.wait_for_members(count)
    machine.wait_until_settled([member["id"] for member in machine.status()["members"] if member["up"]])


def put_versions(s3, seed):
    """Returns the bodies by key and version."""
    bodies = {}
    for name, size in SIZES.items():
        for key, more in ((name, {}), (f"sealed-{name}", {"ServerSideEncryption": "AES256"})):
            body = random.Random(f"{seed} {key}").randbytes(size)
            bodies[key, s3.put_object(Bucket=BUCKET, Key=key, Body=body, **more)["VersionId"]] = body
    return bodies


def keys_in(machine):
    return {entry["Key"] for entry in machine.s3().list_objects_v2(Bucket=BUCKET)["Contents"]}


def assert_is_read_only(machine, bodies, upload):
    s3, current = machine.s3(), {key: body for (key, _), body in bodies.items()}
    for write in (
        lambda: s3.put_object(Bucket=BUCKET, Key="small", Body=b"refused"),
        lambda: s3.put_object(Bucket=BUCKET, Key="large", Body=bytes(300_000)),
        lambda: s3.put_object(Bucket=BUCKET, Key="new", Body=b"refused", IfNoneMatch="*"),
        lambda: s3.delete_object(Bucket=BUCKET, Key="small"),
        lambda: s3.abort_multipart_upload(**upload),
        lambda: s3.create_bucket(Bucket="refused"),
    ):
        with pytest.raises(ClientError, match=r"ServiceUnavailable.*read-only"):
            write()
    assert [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]] == [BUCKET]
    assert keys_in(machine) == set(current)
    assert {(entry["Key"], entry["VersionId"]) for entry in s3.list_object_versions(Bucket=BUCKET)["Versions"]} == set(bodies)
    assert all(s3.get_object(Bucket=BUCKET, Key=key, VersionId=version)["Body"].read() == body for (key, version), body in bodies.items())
    assert all(s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == body for key, body in current.items())
    assert len(s3.list_multipart_uploads(Bucket=BUCKET)["Uploads"]) == len(s3.list_parts(**upload)["Parts"]) == 1


def sign_in(machine, key_id, secret):
    """Returns the status of the sign-in to the console, or else of the first request with its session."""
    with requests.Session() as session:
        rest, session.headers["holdfast-console"] = machine.cluster.rest_endpoints[0], "1"
        answer = session.post(f"{rest}/console/session", json={"access_key_id": key_id, "secret_access_key": secret})
        return (session.get(f"{rest}/v1/buckets") if answer.ok else answer).status_code


@pytest.mark.parametrize("half", [1, 2], ids=["1x2", "1x4"])
def test_a_half_serves_reads_and_takes_over_after_the_swap(new_machine, work, half):
    machine = new_machine()
    paths, s3 = found(machine, work, 2 * half), machine.s3()
    s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    bodies = put_versions(s3, 1) | put_versions(s3, 2)
    upload = {"Bucket": BUCKET, "Key": "open", "UploadId": s3.create_multipart_upload(Bucket=BUCKET, Key="open")["UploadId"]}
    s3.upload_part(**upload, PartNumber=1, Body=b"a part")
    key = machine.rest("POST", "/v1/keys", {"name": "reader"})
    machine.holdfast("backup", "key", "backup-key")

    workers = machine.workers()
    for path in paths[:half]:
        os.kill(workers[path], signal.SIGKILL)
        unplug(path, work / f"lost-{path.name}")
    for archive in ("running", "restarted"):
        if archive == "restarted":
            machine.power_off()
            machine.launch(paths, *FLAGS)
        wait_for_half(machine, half)
        assert_is_read_only(machine, bodies, upload)
        assert sign_in(machine, ACCESS_KEY, SECRET_KEY) == sign_in(machine, key["access_key_id"], key["secret_access_key"]) == 200
        assert sign_in(machine, key["access_key_id"], SECRET_KEY) in (401, 403)
        done = machine.holdfast("backup", "create", work / archive, "--key-file", "backup-key", "--json", check=False)
        # A restarted half cannot know whether the other half has later writes. That is the only gap.
        backup = json.loads(done.stdout.splitlines()[-1])
        assert done.returncode == (6 if archive == "restarted" else 0) and all("later writes" in gap for gap in backup["gaps"]), backup
        assert "retrying" not in done.stderr
        assert "Do:" in machine.holdfast("cluster", "status", check=False).stdout
        with machine.request("POST", "/v1/layout/preview", TAKE_OVER) as answer:
            assert answer.status == 409 and b"disk_not_swapped" in answer.read()

    swap(paths[:half])
    # The launcher would notice a mount, but a new directory only after a minute.
    machine.launcher.send_signal(signal.SIGHUP)
    take_over(machine, paths[:half], len(paths))
    bodies |= put_versions(machine.s3(), 3)

    # The new disks alone have everything, so they were filled, and the new writes had their full W.
    machine.stop()
    for path in paths[half:]:
        unplug(path, work / f"lost-{path.name}")
    machine.launch(paths, *FLAGS)
    wait_for_half(machine, half)
    assert_is_read_only(machine, bodies, upload)


@pytest.mark.parametrize("phase", ["filling", "moving"])
@pytest.mark.parametrize("disks", [2, 4], ids=["new-disk-of-mirror", "second-of-four"])
def test_a_disk_that_dies_during_a_rebuild_loses_nothing(new_machine: Callable[..., Machine], work: Path, disks: int, phase: str) -> None:
    rack = Rack(new_machine, work, Shape(1, disks, f"Can lose {disks // 2} disk"))
    machine, is_mirror = rack.first, disks == 2
    rack.wait_until_ready()
    operations = Operations(machine.s3())
    assert operations.served(machine.s3()) == READS | WRITES
    # The lower throttle holds up the records, and the higher one only the bodies.
    machine.holdfast("cluster", "tune", "--throttle", "10" if phase == "filling" else "32KiB", "--yes")

    def swap_and_recover(may_give_up: bool) -> None:
        rack.bring_new_hardware()
        machine.launcher.send_signal(signal.SIGHUP)

        def is_replaced() -> bool:
            if proposal := machine.get("/v1/cluster/recovery").get("proposal"):
                assert may_give_up or not proposal["gives_up"], proposal
                request = json.dumps({"id": proposal["id"], "give_up": may_give_up}).encode()
                # The command would wait for the rebuild. A proposal that a new disk has overtaken is refused.
                with machine.request("POST", "/v1/cluster/recovery", request) as answer:
                    print(proposal["summary"], answer.status)
            return [member["up"] for member in machine.status()["members"] if member["role"] == "serving"] == [True] * disks

        machine.wait_for(is_replaced, bool)

    rack.lose((0,))
    swap_and_recover(may_give_up=False)
    machine.wait_for(lambda: machine.get("/v1/layout/status")["progress"]["phase"], lambda seen: seen == phase)
    rack.wait_until_ready()
    assert machine.status()["tolerance"].startswith("Can lose") == (not is_mirror and phase == "moving")
    if is_mirror:
        rack.numbers = itertools.count(disks)
    rack.lose((0,))
    for is_restarted in (False, True):
        if is_restarted:
            rack.restart()
        wait_for_half(machine, disks - 1)
        assert operations.served(machine.s3(), READS) == READS
    # The layout does not record which disk of a mirror is the new one, so the loss of either exceeds the budget.
    swap_and_recover(may_give_up=is_mirror)
    machine.holdfast("cluster", "tune", "--throttle", "64MiB", "--yes")
    rack.follow_the_status()
    assert operations.served(machine.s3()) == READS | WRITES


def test_two_halves_that_have_both_taken_over_are_neither_served_nor_changed(new_machine, work):
    machine = new_machine()
    paths = found(machine, work, 2)
    machine.s3().put_object(Bucket=BUCKET, Key="common", Body=b"before the fork")
    machine.stop()
    histories = {name: [work / f"{name}-{path.name}" for path in paths] for name in ("left", "right")}
    for name, path in zip(histories, paths, strict=True):
        unplug(path, work / name)
    for name, (own, lost) in zip(histories, (paths, paths[::-1]), strict=True):
        own.unlink()
        (work / name).rename(own)
        swap([lost])
        machine.start(paths, *FLAGS, members_up=1)
        take_over(machine, [lost], 2)
        machine.s3().put_object(Bucket=BUCKET, Key=name, Body=b"after the fork")
        machine.stop()
        for path, shelf in zip(paths, histories[name], strict=True):
            unplug(path, shelf)

    left, right = histories.values()
    before = [contents(path) for path in left + right]
    for mounted in ([left[0], right[1]], [left[1], right[0]], left + right):
        machine.launch(mounted, *FLAGS)
        assert machine.launcher.wait(PROGRESS_S_MAX) != 0
        said = machine.logged().rpartition("different histories")[2]
        print(said)
        assert said.count("last write 2") == 2 and "choose one" in said and "erase" not in said
        assert all(str(path) in said for path in mounted) and said.index("right-") < said.index("left-"), "the newer one comes first"

    assert [contents(path) for path in left + right] == before

    # A disk of the other history that is mounted later stays idle, and the running one goes on.
    machine.start([*left, paths[0]], *FLAGS, members_up=2)
    paths[0].unlink()
    right[0].rename(paths[0])
    machine.launcher.send_signal(signal.SIGHUP)
    assert "different histories" in machine.wait_for_idle_disk(paths[0], "refused")["error"]
    assert keys_in(machine) == {"common", "left"}
    machine.stop()
    machine.start([paths[0], right[1]], *FLAGS)
    assert keys_in(machine) == {"common", "right"}
