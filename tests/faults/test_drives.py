"""The status names the drive of a disk that has vanished, and notices its successor soon, also without a majority."""

import subprocess

import loop_disks
import pytest

pytestmark = [pytest.mark.soak, pytest.mark.needs("losetup", "mkfs.ext4", "findmnt")]

# Without a change of the mounts, an idle directory is then tried later than a test waits.
FLAGS = ["--unsafe-disk-timeout-s=150"]


def test_vanished_drives_are_named_after_a_restart_and_a_swap_is_noticed(new_machine, work):
    if reason := loop_disks.why_unavailable():
        pytest.skip(reason)
    machine = new_machine()
    with loop_disks.mount_points(3) as paths:
        try:
            disks = [loop_disks.LoopDisk(work / f"{path.name}.img").mount(path) for path in paths]
            machine.start(paths, *FLAGS)
            members = machine.wait_for_paths(paths)
            source = ["findmnt", "--noheadings", "--output=SOURCE"]
            devices = {members[path]["id"]: subprocess.check_output([*source, path], text=True).strip() for path in paths}

            def wait_for_drives(vanished):
                expected = {member: (device, member in vanished) for member, device in devices.items()}
                machine.wait_for(
                    lambda: {member: (drive["device"], drive["is_remembered"]) for member, drive in machine.status()["drives"].items()},
                    lambda seen: seen == expected,
                )

            wait_for_drives(vanished=[])
            machine.stop()
            for disk in disks[1:]:
                disk.unmount()
            machine.launch(paths, *FLAGS)
            machine.wait_for_idle_disk(paths[1], "not_mounted")
            wait_for_drives(vanished=[members[path]["id"] for path in paths[1:]])

            # The first swap may still be found by the attempt that follows a start.
            for path in paths[1:]:
                loop_disks.LoopDisk(work / f"{path.name}-new.img").mount(path)
                assert machine.wait_for_idle_disk(path, "waiting")["member"]["id"] == members[path]["id"]
        finally:
            machine.power_off()
