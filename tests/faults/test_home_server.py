"""A server at home: file systems without holes or inodes, a shared disk, and disks that sleep."""

import os
import shutil
import subprocess
import time
from contextlib import ExitStack, contextmanager

import loop_disks
import pytest
from fixtures.cluster import until
from fixtures.contents import MIB
from fixtures.programs import ROOT
from hosts import sh
from test_file_systems import DISK_BYTES, WITHOUT_HOLES, assert_intact, delete, place, put  # noqa: F401
from undo import undone_by_process

pytestmark = [pytest.mark.soak, pytest.mark.needs("losetup", "mkfs.ext4")]

OBJECT_BYTES = 3 * MIB
# A field of `/sys/block/NAME/stat`.
SECTORS_WRITTEN = 6
SOON = ["--dead-wait-s=1", "--commit-within-s=20"]


@contextmanager
def zfs_pool(image, path):
    """zfs-fuse needs no kernel module. A machine has only one such daemon, which Debian's package may have started."""

    def answers():
        return subprocess.run(["zpool", "list"], capture_output=True).returncode == 0

    with ExitStack() as cleanup:
        if not answers():
            daemon = cleanup.enter_context(subprocess.Popen(["zfs-fuse", "--no-daemon", "--no-kstat-mount"]))
            cleanup.callback(daemon.terminate)
            until(answers)
        pool = f"holdfast-test-{os.getpid()}"
        with undone_by_process(f"zpool create -o cachefile=none -m {path} {pool} {image}", f"zpool destroy -f {pool}", image.parent):
            yield


@contextmanager
def volume(kind, path, work):
    with (image := work / "disk.img").open("xb") as file:
        file.truncate(DISK_BYTES)
    if kind == "zfs":
        with zfs_pool(image, path):
            yield
        return
    make, options = {
        "ntfs": ("mkntfs --quiet --fast --force", "-t ntfs-3g -o loop"),
        "exfat": ("mkfs.exfat", "-t exfat-fuse -o loop,umask=077"),
        "btrfs-zstd": ("mkfs.btrfs -q", "-o loop,compress-force=zstd"),
        "few-inodes": ("mkfs.ext4 -q -m 0 -N 400", "-o loop"),
    }[kind]
    sh(*make.split(), image)
    sh("mount", *options.split(), image, path)
    yield


def fill(machine, name):
    keys = []
    while put(machine, key := f"{name}{len(keys)}-{OBJECT_BYTES}"):
        keys.append(key)
    return keys


def used_bytes(path):
    return shutil.disk_usage(path).used


TOOLS = {"ntfs": "mkntfs", "exfat": "mount.exfat-fuse", "btrfs-zstd": "mkfs.btrfs", "zfs": "zfs-fuse"}


@pytest.mark.parametrize("kind", [pytest.param(kind, marks=pytest.mark.needs(tool)) for kind, tool in TOOLS.items()])
def test_a_full_volume_gets_its_space_back(place, new_machine, work, kind):  # noqa: F811
    """Without holes, an empty store kept all its space, and refused the next put."""
    with volume(kind, place, work):
        machine = new_machine()
        try:
            machine.start([place / "data"], *SOON)
            assert (WITHOUT_HOLES in machine.logged()) == (kind != "btrfs-zstd")
            machine.s3().create_bucket(Bucket="things")
            empty, keys = used_bytes(place), fill(machine, "first")
            assert len(keys) * OBJECT_BYTES > DISK_BYTES / 4
            machine.wait_for(machine.findings, lambda found: "disk_full" in found)

            def has_shrunk_to(count):
                return used_bytes(place) - empty < (count + len(keys) / 10) * OBJECT_BYTES

            # Every segment keeps some live pieces, so only a rewrite can free it.
            kept = keys[::4]
            delete(machine, {*keys} - {*kept})
            until(lambda: has_shrunk_to(len(kept)), 300)
            machine.power_off()
            machine.start([place / "data"], *SOON)
            assert_intact(machine, kept)
            delete(machine, kept)
            until(lambda: has_shrunk_to(0), 300)
            machine.wait_for(machine.findings, lambda found: "disk_full" not in found)
            again = fill(machine, "again")
            print(f"{kind}: {len(keys)} objects fit, and {len(again)} after their deletion")
            assert len(again) > 0.8 * len(keys)
            assert_intact(machine, again)
        finally:
            machine.power_off()


@pytest.mark.needs("mkfs.btrfs")
def test_btrfs_compresses_text(place, new_machine, work):  # noqa: F811
    with volume("btrfs-zstd", place, work):
        machine = new_machine()
        machine.start([place / "data"])
        machine.s3().create_bucket(Bucket="things")
        text = b"".join(path.read_bytes() for path in sorted(ROOT.glob("crates/*/src/**/*.rs")))
        os.sync()
        empty = used_bytes(place)
        assert all(put(machine, f"text{number}", text) for number in range(10))
        os.sync()
        share = (used_bytes(place) - empty) / len(text) / 10
        print(f"source code takes {share:.2f} of its size")
        assert share < 0.5
        machine.stop()


def test_a_volume_without_free_inodes_is_full_until_it_has_some(place, new_machine, work):  # noqa: F811
    """Large puts failed while the status was green, and promised room."""
    with volume("few-inodes", place, work):
        machine = new_machine()
        machine.start([place / "data"], *SOON)
        machine.s3().create_bucket(Bucket="things")
        assert put(machine, "before-20000")
        (others := place / "others").mkdir()
        for number in range(os.statvfs(place).f_favail):
            (others / str(number)).touch()
        assert not put(machine, f"refused-{OBJECT_BYTES}")
        finding = machine.wait_for(machine.findings, lambda found: "disk_full" in found)["disk_full"]
        assert "no free inodes" in finding["message"] and "df -i" in str(finding["next"])
        assert_intact(machine, ["before-20000"])
        # A start must not mistake the lack of inodes for damage.
        machine.power_off()
        machine.launch([place / "data"], *SOON)
        time.sleep(5)
        shutil.rmtree(others)
        machine.wait_for_members(1)
        machine.wait_for(machine.findings, lambda found: "disk_full" not in found)
        assert put(machine, f"after-{OBJECT_BYTES}")
        assert_intact(machine, ["before-20000", f"after-{OBJECT_BYTES}"])


def test_the_reserve_is_named_and_can_be_set(place, new_machine, work):  # noqa: F811
    disk, machine = loop_disks.LoopDisk(work / "disk.img").mount(place), new_machine()
    (place / "@Recently-Snapshot").mkdir()
    machine.start([place])
    machine.s3().create_bucket(Bucket="things")
    with disk.nearly_full(150 * MIB):
        message = machine.wait_for(machine.findings, lambda found: "disk_full" in found)["disk_full"]["message"]
        assert "A reserve of " in message and "--reserve" in message and not put(machine, "refused-100")
        machine.stop()
        machine.start([place], "--reserve=64MiB")
        assert put(machine, "taken-100") and "disk_full" not in machine.findings()


def test_idle_disks_are_left_alone_and_a_missing_one_is_noticed(new_machine, work):
    """The short timeout makes the probe run every half second, and the daily one after 72 minutes."""
    if reason := loop_disks.why_unavailable():
        pytest.skip(reason)
    with loop_disks.mount_points(4) as paths:
        disks, machine = [loop_disks.LoopDisk(work / f"{path.name}.img").mount(path) for path in paths], new_machine()
        machine.launch(paths, "--let-disks-sleep")
        assert machine.launcher.wait() != 0 and "add --metadata" in machine.logged()
        (device := work / "metadata").mkdir()
        machine.start(paths, "--let-disks-sleep", f"--metadata={device}", "--allow-shared-disk", "--unsafe-disk-timeout-s=3")
        machine.s3().create_bucket(Bucket="things")
        assert put(machine, f"old-{OBJECT_BYTES}")

        def counters():
            return [loop_disks.Mount.of(path).attribute("stat").split() for path in paths]

        def is_left_alone():
            os.sync()
            before = counters()
            for _ in range(15):
                assert put(machine, "small-100") and not machine.findings()
                time.sleep(1)
            is_quiet = counters() == before
            # A sync reveals what is only dirty so far. Its own flush writes no sectors.
            os.sync()
            return is_quiet and [one[SECTORS_WRITTEN] for one in counters()] == [one[SECTORS_WRITTEN] for one in before]

        until(is_left_alone, 120)
        assert "Disks may sleep, and were last tested" in machine.holdfast("cluster", "status").stdout
        # A disk that has died in its sleep is noticed at its next use.
        disks[0].pull()
        machine.wait_for(lambda: put(machine, f"new-{OBJECT_BYTES}"), bool)
        machine.wait_for_paths(paths[1:])
        # An unmounted one is noticed without any use.
        time.sleep(5)
        disks[1].detach()
        machine.wait_for(lambda: {disk["path"] for disk in machine.status()["idle_disks"]}, lambda idle: str(paths[1]) in idle)
        assert_intact(machine, [f"old-{OBJECT_BYTES}"])
        machine.power_off()
