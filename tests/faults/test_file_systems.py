"""Each file system gives deleted space back and survives being full, and a start names the places that cannot keep the promises.

`cargo xtask soak --only file-systems` runs the gauntlet on these file systems.
"""

import os
import random
import shutil
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import loop_disks
import memory_limit
import pytest
import slow_disk
from fixtures.cluster import until
from fixtures.contents import MIB
from fixtures.pieces import pieces_in
from hosts import sh

pytestmark = [pytest.mark.soak, pytest.mark.needs("losetup", "mkfs.ext4")]

IN_MEMORY, ON_OVERLAY, WITHOUT_HOLES, LITTLE_MEMORY = WARNINGS = ("lies in memory", "lies on an overlay", "support holes", "may use only")
# mkfs.xfs refuses less than 300 MB.
DISK_BYTES = 400 * MIB
# Bodies that are written past the page cache, through it, and into the rows.
SIZES = (3 * MIB, 100_000, 20_000)
NOISE = random.Random(0).randbytes(max(SIZES))
FLOOD_CLIENTS, FLOOD_BODY_BYTES = 96, 12 * MIB


def skip_if(reason):
    if reason:
        pytest.skip(reason)


@pytest.fixture
def place():
    """An empty directory on which a test may mount something."""
    skip_if(loop_disks.why_unavailable())
    with loop_disks.mount_points(1) as (path,):
        yield path


def body_of(key):
    """It does not compress, and its first bytes tell the key."""
    return (key.encode() + NOISE)[: int(key.rpartition("-")[2])]


def put(machine, key, body=None):
    """Returns whether the object was stored. A refusal must be one that tells the client to wait."""
    try:
        with machine.request("PUT", f"/v1/buckets/things/objects/{key}", body or body_of(key)) as answer:
            assert answer.status in (200, 201, 503, 507), answer.read()
            return answer.status < 300
    except OSError:
        # A server that refuses a large body closes the connection while we send.
        return False


def assert_intact(machine, keys):
    for key in keys:
        with machine.request("GET", f"/v1/buckets/things/objects/{key}") as answer:
            assert answer.status == 200 and answer.read() == body_of(key), key


def warnings_in(machine):
    return {warning for warning in WARNINGS if warning in machine.logged()}


def assert_warns_and_serves(machine, directories, expected, has_size=True):
    machine.launch(directories, "--allow-shared-disk", "--check")
    assert machine.launcher.wait() == 0 and warnings_in(machine) == expected - {WITHOUT_HOLES}, machine.logged()
    machine.start(directories, "--allow-shared-disk")
    assert warnings_in(machine) == expected
    machine.s3().create_bucket(Bucket="things")
    assert put(machine, "one-300000")
    assert_intact(machine, ["one-300000"])
    assert ("disk_size_unknown" not in [finding["kind"] for finding in machine.status()["findings"]]) == has_size
    machine.stop()


@contextmanager
def mounted(kind, place, work):
    with ExitStack() as cleanup:
        if kind == "ext4":
            loop_disks.LoopDisk(work / "disk.img").mount(place)
        elif kind == "fuse":
            skip_if(slow_disk.why_unavailable())
            cleanup.enter_context(slow_disk.mounted(work / "source", place))
        elif kind == "overlay":
            layers = {name: work / name for name in ("lowerdir", "upperdir", "workdir")}
            for layer in layers.values():
                layer.mkdir()
            sh("mount", "-t", kind, "-o", ",".join(f"{name}={layer}" for name, layer in layers.items()), kind, place)
        else:
            sh("mount", "-t", kind, kind, place)
        yield


EXPECTED = {"ext4": set(), "tmpfs": {IN_MEMORY}, "ramfs": {IN_MEMORY, WITHOUT_HOLES}, "overlay": {ON_OVERLAY}, "fuse": {WITHOUT_HOLES}}


@pytest.mark.parametrize(("kind", "disks"), [*((kind, 1) for kind in EXPECTED), ("ramfs", 2)])
def test_a_start_says_what_its_file_system_cannot_keep(place, new_machine, work, kind, disks):
    with mounted(kind, place, work):
        assert_warns_and_serves(new_machine(), [place / f"d{number}" for number in range(disks)], EXPECTED[kind], has_size=kind != "ramfs")


@contextmanager
def limited_machine(new_machine, mib):
    skip_if(memory_limit.why_unavailable())
    with memory_limit.memory_limit("machine", mib) as limit:
        machine = new_machine()
        machine.wrapper = limit.wrapper
        try:
            yield machine, limit
        finally:
            machine.power_off()


def test_twelve_disks_in_512_mib_start_with_a_warning(place, new_machine, work):
    with mounted("ext4", place, work), limited_machine(new_machine, 512) as (machine, _):
        assert_warns_and_serves(machine, [place / f"d{number}" for number in range(12)], {LITTLE_MEMORY})
        assert "only 512 MiB of memory" in machine.logged() and "at least 3.00 GiB" in machine.logged()


@pytest.mark.heavy
@pytest.mark.parametrize(("disks", "mib"), [(1, 256), (2, 512), (6, 1536)])
def test_a_flood_kills_no_server_that_has_not_warned_of_its_memory(new_machine, work, disks, mib):
    large = os.urandom(FLOOD_BODY_BYTES)

    def client(number):
        for small in range(30):
            until(lambda small=small: put(machine, f"{number}/{small}", large[small : small + 30_000]))
        until(lambda: put(machine, f"{number}/large", large), 600)
        until(lambda: is_read_back(number), 600)

    def is_read_back(number):
        with machine.request("GET", f"/v1/buckets/things/objects/{number}/large") as answer:
            assert answer.status == 503 or answer.read() == large
            return answer.status == 200

    with limited_machine(new_machine, mib) as (machine, limit):
        machine.start([work / f"d{number}" for number in range(disks)], "--allow-shared-disk")
        assert LITTLE_MEMORY not in machine.logged() and machine.launcher.pid in limit.pids()
        machine.s3().create_bucket(Bucket="things")
        with ThreadPoolExecutor(FLOOD_CLIENTS) as pool:
            clients = [pool.submit(client, number) for number in range(FLOOD_CLIENTS)]
            until(lambda: limit.kills() or all(one.done() for one in clients), 800)
            assert limit.kills() == 0
        for one in clients:
            one.result()


def fill(machine, name):
    """Writes until the disk has stayed full for longer than the store needs to free its old journals."""
    keys, stored_at = [], time.monotonic()
    while time.monotonic() < stored_at + 8:
        key = f"{name}{len(keys)}-{SIZES[len(keys) % len(SIZES)]}"
        if put(machine, key):
            keys.append(key)
            stored_at = time.monotonic()
        else:
            time.sleep(0.5)
    return keys


def delete(machine, keys):
    """A node that has met a full disk restarts, and answers no request meanwhile."""

    def status_of_deletion(key):
        with machine.request("DELETE", f"/v1/buckets/things/objects/{key}") as answer:
            return answer.status

    for key in keys:
        machine.wait_for(lambda key=key: status_of_deletion(key), lambda status: status == 200)


@pytest.mark.parametrize("kind", [pytest.param(kind, marks=pytest.mark.needs(f"mkfs.{kind}")) for kind in loop_disks.FILE_SYSTEMS])
def test_a_full_file_system_loses_nothing_and_gets_its_space_back(place, new_machine, work, kind):
    disk, machine = loop_disks.LoopDisk(work / "disk.img", kind, 4096, DISK_BYTES).mount(place), new_machine()
    flags = ["--dead-wait-s=1", "--commit-within-s=20"]
    machine.start([place], *flags)
    machine.s3().create_bucket(Bucket="things")
    keys = fill(machine, "first")
    assert "disk_full" in machine.findings()
    large = keys[:: len(SIZES)]
    assert len(large) * SIZES[0] > DISK_BYTES / 3
    deleted = large[::2]

    # Another program takes the reserve, too. A server that ran meanwhile would hand it the ballast as well.
    machine.launcher.send_signal(signal.SIGSTOP)
    with disk.full():
        machine.launcher.send_signal(signal.SIGCONT)
        assert not put(machine, "refused-300000")
        machine.power_off()
        # It is not ready before it has room.
        machine.launch([place], *flags)
        delete(machine, deleted)
        machine.wait_for(lambda: shutil.disk_usage(place).free, lambda free: free > 0.9 * len(deleted) * SIZES[0])
        # The collection may still be removing the last tenth.
        machine.wait_for(lambda: set(deleted) & {piece.key for piece in pieces_in(place)}, lambda left: not left)
    machine.wait_for_members(1)
    again = fill(machine, "again")
    print(f"{kind}: {len(large)} large objects fit, and after the deletion of {len(deleted)} another {len(again[:: len(SIZES)])}")
    assert len(again[:: len(SIZES)]) > 0.8 * len(deleted)
    assert_intact(machine, {*keys, *again} - {*deleted})
    assert WITHOUT_HOLES not in machine.log.read_text()
    machine.stop()
