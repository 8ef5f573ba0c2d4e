"""Shared drives, and disks that are full, read-only, removed, frozen or dead: the status says what is true, and its advice leads to an end.

Each story once ended in a wrong promise, in a request that hung, or in advice that lost data.
"""

import errno
import json
import os
import random
import re
import shutil
import subprocess
import urllib.error
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress

import advice
import pytest
from botocore.exceptions import BotoCoreError, ClientError
from faults import loop_disks
from faults.loop_disks import sh
from fixtures.cluster import until
from fixtures.site import HTTP, PROGRESS_S_MAX

BUCKET = "kept"
# Objects of the second size are erasure-coded.
BODIES = {f"{size}/{number}": random.Random(f"{size} {number}").randbytes(size) for size in (900, 500_000) for number in range(4)}
DISK_MIB = 400
TIMEOUT_FLAG = "--unsafe-disk-timeout-s=30"
FAILED, UNAVAILABLE = 1, 4


def store_objects(machine):
    s3 = machine.s3()
    s3.create_bucket(Bucket=BUCKET)
    for key, body in BODIES.items():
        s3.put_object(Bucket=BUCKET, Key=key, Body=body)


def readable(machine):
    found, s3 = set(), machine.s3()
    for key, body in BODIES.items():
        with suppress(BotoCoreError, ClientError):
            assert s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == body
            found.add(key)
    return found


def follow_until_healthy(machine, paths, by_hand, *flags):
    """Returns the steps that were taken."""
    ending = advice.follow(machine, lambda *more: machine.launch(paths, *flags, *more), lambda: readable(machine), by_hand)
    assert ending.is_healthy, ending
    machine.wait_for(lambda: readable(machine), lambda keys: keys == set(BODIES))
    return ending.steps


def wait_for_diagnosis(machine, part, words):
    return machine.wait_for(lambda: machine.status()["diagnosis"], lambda found: found and words in found[part])


def check(machine, paths):
    """What `server --check` warns of. It must find no error."""
    ports = [f"--{name}-bind={machine.address}:{machine.port + offset}" for offset, name in enumerate(("s3", "rest", "node"))]
    command = [machine.binary, "server", "--check", "--name=a", "--host=a", *ports, *(f"--data={path}" for path in paths)]
    done = subprocess.run(command, env={}, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stderr


def probe(machine, path, port_offset=1):
    """The status and the text of an answer. Both are None if the node gave none."""
    try:
        with HTTP.open(f"http://{machine.address}:{machine.port + port_offset}{path}", timeout=5) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        with closing(error):
            return error.code, error.read().decode()
    except OSError:
        return None, None


def wait_until_named(machine, path):
    """Waits until the health check and the status both name this disk."""
    machine.wait_for(lambda: probe(machine, "/health/ready"), lambda answer: answer[0] == 503 and str(path) in answer[1])
    status = machine.holdfast("cluster", "status", check=False)
    assert status.returncode == UNAVAILABLE and str(path) in status.stdout + status.stderr
    assert probe(machine, "/health/live")[0] == 200


def mount_empty(path):
    sh("mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "tmpfs", path)


@pytest.fixture
def bays(new_machine):
    """Makes mount points, and machines that are switched off before those are unmounted."""
    if reason := loop_disks.why_unavailable():
        pytest.skip(reason)
    with ExitStack() as cleanup:

        def make(count, hosts="a"):
            paths, machines = cleanup.enter_context(loop_disks.mount_points(count)), [new_machine(host) for host in hosts]
            for machine in machines:
                cleanup.callback(machine.power_off)
            return paths, *machines

        yield make


def copy_to_new_disk(path, work):
    sh("cp", "-a", path, work / "copy")
    sh("umount", path)
    mount_empty(path)
    sh("cp", "-a", f"{work}/copy/.", path)
    shutil.rmtree(work / "copy")


def remount_copy(disk):
    """Mounts a copy of a pulled disk's image. Another mount namespace may keep the failed file system of the old one alive."""
    path, copy = disk.path, loop_disks.LoopDisk(disk.image.with_suffix(".copy"))
    disk.unmount()
    sh("cp", "--sparse=always", disk.image, copy.image)
    copy.mount(path)


def mount_partitions(image, paths):
    """Mounts one partition of a new drive at each path."""
    sectors = DISK_MIB * 2048
    with image.open("xb") as file:
        file.truncate(len(paths) * sectors * 512)
    drive = sh("losetup", "--find", "--show", "--partscan", image).stdout.strip()
    try:
        for number, path in enumerate(paths, 1):
            sh("addpart", drive, str(number), str((number - 1) * sectors), str(sectors))
            sh(*loop_disks.FILE_SYSTEMS["ext4"][0].split(), f"{drive}p{number}")
            sh("mount", f"{drive}p{number}", path)
    finally:
        # The kernel frees the device once nothing is mounted.
        sh("losetup", "--detach", drive)


def test_a_founded_node_ignores_a_foreign_file(new_machine, work):
    machine, path = new_machine(), work / "data"
    machine.start([path])
    store_objects(machine)
    machine.stop()
    (path / "NOTES.txt").write_text("bought in May")
    assert "NOTES.txt, which is not Holdfast's" in check(machine, [path])
    machine.start([path])
    assert "NOTES.txt, which is not Holdfast's" in machine.logged()
    assert follow_until_healthy(machine, [path], {}) == []


@pytest.mark.soak
def test_a_foreign_file_stops_only_the_founding_of_several_disks(new_machine, work):
    machine, paths = new_machine(), [work / f"d{number}" for number in range(3)]
    paths[1].mkdir()
    (paths[1] / "NOTES.txt").touch()
    machine.launch(paths, "--allow-shared-disk")
    assert machine.launcher.wait(PROGRESS_S_MAX) != 0 and advice.refusal(machine).action.startswith("move that away")
    (paths[1] / "NOTES.txt").rename(work / "NOTES.txt")
    machine.start(paths, "--allow-shared-disk")
    store_objects(machine)
    machine.wait_for(machine.status, lambda status: status["tolerance"].startswith("Can lose 1 disk. But several disks share a drive"))
    machine.stop()
    (work / "NOTES.txt").rename(paths[1] / "NOTES.txt")
    assert "NOTES.txt, which is not Holdfast's" in check(machine, paths)
    machine.start(paths, "--allow-shared-disk")
    assert "NOTES.txt" in machine.logged() and machine.status()["idle_disks"] == []
    follow_until_healthy(machine, paths, {}, "--allow-shared-disk")


@pytest.mark.soak
@pytest.mark.needs("losetup", "mkfs.ext4", "addpart")
def test_partitions_of_one_drive_count_as_one_disk(bays, work):
    paths, machine = bays(6)
    mount_partitions(work / "first.img", paths[:3])
    mount_partitions(work / "second.img", paths[3:])
    assert check(machine, paths).count("lie on one drive") == 2
    machine.start(paths)
    store_objects(machine)
    assert "lie on one drive" in machine.logged()
    wait_for_diagnosis(machine, "risk", "Cannot afford to lose a disk.")
    machine.wait_for(machine.metrics, lambda metrics: metrics['holdfast_can_lose{worker="a-d1",unit="disks"}'] == 0)
    further = [*paths[1:3], *paths[4:]]

    def give_each_a_drive():
        while further:
            copy_to_new_disk(further.pop(), work)

    assert "copy the disk" in follow_until_healthy(machine, paths, {"copy the disk": give_each_a_drive})
    machine.wait_for(machine.status, lambda status: status["tolerance"].startswith("Can lose 2 disks. All disks are in one host"))


@pytest.mark.soak
def test_read_only_disks_are_copied_before_anything_is_given_up(bays, work):
    paths, machine = bays(6)
    for path in paths:
        mount_empty(path)
    machine.start(paths)
    store_objects(machine)
    machine.stop()
    vanished, read_only = paths[:1], paths[1:3]
    sh("umount", *vanished)
    for path in read_only:
        sh("mount", "-o", "remount,ro", path)
    machine.launch(paths)
    action = wait_for_diagnosis(machine, "action", "to new disks (`cp -a`)")["action"]
    assert action.index("`cp -a`") < action.index("fsck") < action.index("holdfast salvage") < action.index("--give-up")

    def copy():
        machine.stop()
        while read_only:
            copy_to_new_disk(read_only.pop(), work)
        machine.start(paths, members_up=5)

    def swap():
        while vanished:
            mount_empty(vanished.pop())

    steps = follow_until_healthy(machine, paths, {"copy the disk": copy, "mount an empty disk": swap})
    assert steps[0] == "copy the disk" and not any("--give-up" in step for step in steps)


@pytest.mark.soak
def test_a_single_read_only_directory_is_copied(bays, work):
    paths, machine = bays(1)
    mount_empty(*paths)
    machine.start(paths)
    store_objects(machine)
    machine.stop()
    sh("mount", "-o", "remount,ro", *paths)
    machine.launch(paths)
    action = advice.current(machine).action
    assert "`cp -a`" in action and "another data directory" not in action

    def copy():
        machine.power_off()
        copy_to_new_disk(*paths, work)

    assert follow_until_healthy(machine, paths, {"copy the disk": copy})[0] == "copy the disk"


@pytest.mark.soak
def test_a_full_disk_qualifies_the_sentence(bays):
    paths, machine = bays(6)
    for path in paths:
        mount_empty(path)
    machine.start(paths)
    store_objects(machine)
    disk = os.statvfs(paths[0])
    # Less than the reserve stays free, but enough for the store's own small files.
    sh("fallocate", "--length", str(disk.f_bavail * disk.f_frsize - (2 << 20)), paths[0] / ".filler")

    def diagnosis_after_a_write():
        machine.s3().put_object(Bucket=BUCKET, Key="more", Body=os.urandom(500_000))
        return machine.status()["diagnosis"]

    limit = "Can lose 2 disks. While a disk is full, losing 2 disks can stop multipart uploads and conditional writes."
    machine.wait_for(diagnosis_after_a_write, lambda found: found and limit in found["risk"])
    protection = machine.status()["protection"]
    assert (protection["disks"], protection["writable_disks"], protection["durable_disks"]) == (2, 1, 2)
    enlarge = ["mount", "-o", f"remount,size={3 * DISK_MIB}m", paths[0]]
    assert "make room" in follow_until_healthy(machine, paths, {"make room": lambda: sh(*enlarge)})
    assert machine.status()["protection"]["sentence"] == "Can lose 2 disks."


def leave_room(path, room_mib):
    """Fills a disk with another file, until only so much is free beyond the reserve, which is a tenth of the disk."""
    disk = os.statvfs(path)
    sh("fallocate", "--length", str(disk.f_bavail * disk.f_frsize - ((DISK_MIB // 10 + room_mib) << 20)), path / ".filler")


def fill_cluster(machine, paths, room_mib=12):
    """Starts the machine on disks with little room, and stores objects until they refuse. Returns the keys of those."""
    for path in paths:
        mount_empty(path)
    machine.start(paths)
    store_objects(machine)
    for path in paths:
        leave_room(path, room_mib)
    keys = []
    while takes_write(machine, key := f"filler/{len(keys)}"):
        keys.append(key)
    wait_for_diagnosis(machine, "problem", "full")
    return keys


def takes_write(machine, key):
    try:
        machine.s3().put_object(Bucket=BUCKET, Key=key, Body=os.urandom(2 << 20))
    except ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 503, error
        return False
    return True


@pytest.mark.soak
def test_a_full_cluster_is_told_to_use_its_new_disk(bays):
    """After a seventh disk was added, as `cluster space` advises, the status still said "Enlarge the disk, or delete"."""
    paths, machine = bays(7)
    # A seventh of these data moves, which is far more than the last writes have taken from the reserve.
    fill_cluster(machine, paths[:-1], room_mib=100)
    machine.stop()
    mount_empty(paths[-1])
    machine.start(paths)
    assert "full" in wait_for_diagnosis(machine, "action", "`holdfast recover`")["problem"]
    machine.holdfast("recover", "--yes", check=False)
    assert [member["role"] for member in machine.status()["members"]] == ["serving"] * 7
    machine.wait_for(lambda: takes_write(machine, "more"), bool)


@pytest.mark.soak
def test_recover_ends_if_a_disk_stays_too_full_for_the_change(bays):
    """The diagnosis was the full disk, so `recover` missed that the change was stuck, and waited for ever."""
    paths, machine = bays(7)
    for path in paths:
        mount_empty(path)
    leave_room(paths[0], -10)
    machine.start(paths[:-1])
    store_objects(machine)
    assert all(takes_write(machine, f"missed/{number}") for number in range(20))
    machine.stop()
    machine.start(paths)
    wait_for_diagnosis(machine, "action", "`holdfast recover`")
    ended = machine.holdfast("recover", "--yes", check=False)
    assert ended.returncode == 6
    assert "out of disk space" in ended.stderr
    (paths[0] / ".filler").unlink()
    machine.holdfast("cluster", "layout", "--wait")
    assert readable(machine) == set(BODIES)


@pytest.mark.soak
def test_a_full_cluster_without_a_disk_gets_its_deleted_space_back(bays):
    """The status advised `cluster remove`, which was refused for lack of space, and `free-space` was refused, too."""
    paths, machine = bays(6)
    keys = fill_cluster(machine, paths)
    sh("umount", "--lazy", paths[1])
    action = wait_for_diagnosis(machine, "action", "Space is low")["action"]
    assert set(re.findall(r"`holdfast ([^`]+)`", action)) == {"recover"}
    machine.s3().delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": key} for key in keys]})
    assert "`holdfast recover`" in machine.holdfast("cluster", "free-space").stdout
    # The rebuild may need some of the deleted space itself.
    machine.holdfast("recover", "--yes", "--no-wait")
    # The objects were written just before the disk failed, so some wait for its removal.
    until(lambda: machine.holdfast("cluster", "free-space", check=False).stdout.endswith("may break.\n"))
    machine.wait_for(lambda: takes_write(machine, "more"), bool)
    machine.holdfast("cluster", "layout", "--wait")
    assert readable(machine) == set(BODIES)


@pytest.mark.soak
@pytest.mark.needs("losetup", "mkfs.ext4")
def test_a_removed_disk_is_not_promised_to_return(bays, work):
    paths, machine = bays(7)
    for path in paths[:-1]:
        mount_empty(path)
    disk = loop_disks.LoopDisk(work / "old.img").mount(paths[-1])
    machine.start(paths, TIMEOUT_FLAG)
    store_objects(machine)
    disk.pull()
    machine.wait_for(machine.status, lambda status: status["diagnosis"] and status["diagnosis"]["recoverable"])
    last_words = machine.holdfast("recover", "--yes", check=False).stdout.rpartition("Problem:")[2]
    assert "fsck" not in last_words
    action = wait_for_diagnosis(machine, "action", "not taken back")["action"]
    assert "`holdfast salvage OLD_DISK`" in action and "fsck" not in action and "`cp -a`" not in action

    machine.stop()
    remount_copy(disk)
    machine.launch(paths, TIMEOUT_FLAG)
    assert "`holdfast salvage OLD_DISK`" in machine.wait_for_idle_disk(paths[-1], "removed")["what_to_do"]
    assert machine.status()["sentence"].count("removed from") == 1
    machine.stop()
    machine.start(paths[:-1], TIMEOUT_FLAG)
    follow_until_healthy(machine, paths[:-1], {}, TIMEOUT_FLAG)


@pytest.mark.soak
@pytest.mark.needs("losetup", "mkfs.ext4", "fsfreeze")
def test_a_single_node_names_its_frozen_disk_and_serves_after_the_thaw(bays, work):
    (path,), machine = bays(1)
    disk = loop_disks.LoopDisk(work / "disk.img").mount(path)
    machine.start([path], TIMEOUT_FLAG)
    store_objects(machine)
    with ThreadPoolExecutor() as clients:
        # A snapshot freezes a file system for some seconds, which must fail no S3 request.
        with disk.frozen():
            put = clients.submit(machine.s3().put_object, Bucket=BUCKET, Key="during", Body=b"a snapshot")
            wait_until_named(machine, path)
        put.result()
    machine.wait_for(lambda: probe(machine, "/health/ready")[0], lambda status: status == 200)
    assert machine.logged().count("Holdfast starts") == 1

    with disk.frozen():
        until(lambda: "it has not answered for 30 s" in machine.logged(), PROGRESS_S_MAX)
        machine.wait_for(lambda: probe(machine, f"/{BUCKET}/during", port_offset=0), lambda answer: str(path) in (answer[1] or ""))
        wait_until_named(machine, path)
        assert "serves again once the disk answers" in json.loads(probe(machine, "/v1/cluster")[1])["what_to_do"]
    assert follow_until_healthy(machine, [path], {}) == []
    assert machine.launcher.poll() is None and machine.logged().count("Holdfast starts") == 2
    assert machine.s3().get_object(Bucket=BUCKET, Key="during")["Body"].read() == b"a snapshot"


@pytest.mark.soak
@pytest.mark.needs("losetup", "mkfs.ext4")
@pytest.mark.parametrize("is_idle", [True, False])
def test_a_single_node_names_its_dead_disk_and_ends(bays, work, is_idle):
    (path,), machine = bays(1)
    disk = loop_disks.LoopDisk(work / "disk.img").mount(path)
    machine.start([path], TIMEOUT_FLAG)
    store_objects(machine)
    s3 = machine.s3()
    disk.pull()
    if is_idle:
        wait_until_named(machine, path)
    with pytest.raises(ClientError, match=r"ServiceUnavailable.*disk") as refused:
        s3.put_object(Bucket=BUCKET, Key="late", Body=b"late")
    assert "request rate" not in str(refused.value)
    wait_until_named(machine, path)
    assert machine.launcher.wait(PROGRESS_S_MAX) == FAILED
    assert str(path) in advice.refusal(machine).problem and os.strerror(errno.EIO) in machine.logged()

    def copy():
        remount_copy(disk)

    assert follow_until_healthy(machine, [path], {"copy the disk": copy})[0] == "copy the disk"


@pytest.mark.soak
@pytest.mark.needs("losetup", "mkfs.ext4", "fsfreeze")
def test_peers_name_the_frozen_and_the_dead_disk_of_a_node(bays, work):
    paths, *machines = bays(3, "abc")
    (first, victim, _), path = machines, paths[1]
    disk = loop_disks.LoopDisk(work / "disk.img").mount(path)
    (work / "secret").touch(0o600)
    (work / "secret").write_text(os.urandom(32).hex())
    flags = [TIMEOUT_FLAG, "--cluster-of=3", "--cluster-secret-file", work / "secret"]
    flags += ["--join", ",".join(machine.node_address for machine in machines)]
    for machine, own in zip(machines, paths, strict=True):
        machine.launch([own], *flags)
    for machine in machines:
        machine.wait_for_members(3)
    store_objects(first)

    with disk.frozen():
        first.s3().put_object(Bucket=BUCKET, Key="during", Body=b"the hang")
        until(lambda: "it has not answered for 30 s" in victim.logged(), PROGRESS_S_MAX)
        found = wait_for_diagnosis(first, "problem", f"Disk b:{path}")
        assert "hangs" in found["problem"] and "Holdfast runs there" in found["action"]
        wait_until_named(victim, path)
        assert readable(first) == set(BODIES)
    first.wait_for(first.status, lambda status: status["diagnosis"] is None and not status["down"])

    disk.pull()
    found = wait_for_diagnosis(first, "problem", "has failed")
    assert f"b:{path}" in found["problem"]

    def copy():
        victim.power_off()
        remount_copy(disk)
        victim.launch([path], *flags)
        victim.wait_for_members(3)

    assert follow_until_healthy(first, paths[:1], {"copy the disk": copy}, *flags)[0] == "copy the disk"
