"""A machine with four disks, as docs/operate/disks.md sets it up: in the image, and under systemd with the shipped unit.

Each disk is a tmpfs. `cargo xtask containers` builds the image `holdfast:test`, and then runs this file.
"""

import json
import os
import secrets
import shutil
import subprocess
import tarfile
from contextlib import contextmanager

import pytest
from fixtures.cluster import until
from fixtures.programs import ROOT
from pods import docker

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")
USER = 65532
SETTINGS = ["HOLDFAST_DATA=/mnt/d{1..4}", "HOLDFAST_UNSAFE_DISK_TIMEOUT_S=10"]


@contextmanager
def container(*arguments):
    """Yields a function that runs a command in the container, which has no network."""
    name = f"holdfast-disks-{secrets.token_hex(4)}"
    host = ["--hostname=a", "--add-host=a:127.0.0.1", "--network=none"]
    docker("run", "--detach", f"--name={name}", *host, "--no-healthcheck", *arguments)
    try:
        yield lambda *command, check=True: docker("exec", name, *command, check=check)
    finally:
        log = docker("logs", name, check=False)
        print((log.stdout + log.stderr)[-6000:])
        docker("rm", "--force", "--volumes", name)


def mount_command(path):
    return ["mount", "-t", "tmpfs", "-o", f"size=1g,uid={USER},mode=700", "disk", path]


def states(holdfast):
    lines = holdfast("cluster", "members", "--json", check=False).stdout.splitlines()
    return [member["state"] for member in map(json.loads, lines)]


def replace_a_disk_while_it_runs(holdfast, unmount, mount):
    """The mounts change outside the server's mount namespace."""
    until(lambda: states(holdfast) == ["up"] * 4)
    holdfast("mb", "hf://photos")
    holdfast("cp", "/licences/LICENSE", "hf://photos/text")
    unmount("d3")
    until(lambda: "/mnt/d3" in holdfast("cluster", "status", check=False).stdout and "down" in states(holdfast), within_s=120)
    mount("d3")
    until(lambda: states(holdfast) == ["up"] * 4, within_s=180)
    assert "Apache License" in holdfast("cat", "hf://photos/text").stdout


def test_in_the_image(work):
    def mount(name):
        (work / name).mkdir(exist_ok=True)
        subprocess.run(mount_command(work / name), check=True)

    def unmount(name):
        subprocess.run(["umount", "--lazy", work / name], check=True)

    # systemd makes all mounts of a machine shared. Not every machine that runs tests has it.
    subprocess.run(["mount", "--bind", "--make-shared", work, work], check=True)
    try:
        for disk in range(1, 5):
            mount(f"d{disk}")
        with container(f"--volume={work}:/mnt:rslave", *(f"--env={setting}" for setting in SETTINGS), "holdfast:test") as run:
            replace_a_disk_while_it_runs(lambda *words, **how: run("/holdfast", *words, **how), unmount, mount)
            run("/holdfast", "health")
    finally:
        subprocess.run(["umount", "--recursive", "--lazy", work], check=True)


@pytest.fixture
def machine_image(work, binary):
    """An image with the unit and its drop-in, and none of systemd's own units. It borrows /usr from this machine."""
    root = work / "root"
    files = {
        "units/holdfast.service": (ROOT / "deploy/holdfast.service").read_text().replace("/usr/local/bin/", "/opt/"),
        "units/holdfast.service.d/disks.conf": (ROOT / "deploy/disks.conf").read_text().replace("{1..12}", "{1..4}"),
        "units/holdfast.service.d/test.conf": f"[Service]\nEnvironment={SETTINGS[1]}\nStandardOutput=append:/log\n",
        "units/sysinit.target": "[Unit]\nDefaultDependencies=no\n",
        "etc/holdfast.toml": (ROOT / "deploy/debian/holdfast.toml").read_text(),
        "etc/passwd": f"root:x:0:0::/:/bin/sh\nholdfast:x:{USER}:{USER}::/:/bin/false\n",
        "etc/group": f"root:x:0:\nholdfast:x:{USER}:\n",
        "licences/LICENSE": (ROOT / "LICENSE").read_text(),
    }
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    for name in ("opt", "tmp", "var/tmp", "var/lib", *(f"mnt/d{disk}" for disk in range(1, 5))):
        (root / name).mkdir(parents=True)
    for name in ("bin", "sbin", "lib", "lib64"):
        (root / name).symlink_to(f"usr/{name}")
    shutil.copy(binary, root / "opt/holdfast")
    with tarfile.open(work / "root.tar", "w") as archive:
        archive.add(root, ".")
    image = docker("import", work / "root.tar").stdout.strip()
    yield image
    docker("rmi", image)


@pytest.mark.skipif(not os.path.exists("/usr/lib/systemd/systemd"), reason="systemd is missing")
def test_under_systemd(machine_image):
    # systemd needs a writable cgroup tree, and the right to mount for the unit's sandbox.
    boot = [
        "mount --make-rshared /",
        "mount -o remount,rw /sys/fs/cgroup",
        "(mount -o remount,bind,rw /sys/fs/cgroup/systemd || true)",
        *(" ".join(mount_command(f"/mnt/d{disk}")) for disk in range(1, 5)),
        "exec /usr/lib/systemd/systemd --system --unit=holdfast.service --log-target=console",
    ]
    rights = ["--cap-add=SYS_ADMIN", "--cgroupns=private", "--tmpfs=/run", "--volume=/usr:/usr:ro", "--tty"]
    variables = ["--env=container=docker", "--env=SYSTEMD_UNIT_PATH=/units", "--env=SYSTEMD_GENERATOR_PATH=/none"]
    with container(*rights, *variables, machine_image, "/bin/sh", "-ec", "\n".join(boot)) as run:

        def holdfast(*words, **how):
            return run("env", SETTINGS[0], "/opt/holdfast", *words, **how)

        def unit(field):
            return run("systemctl", "show", "--value", f"--property={field}", "holdfast", check=False).stdout.strip()

        try:
            until(lambda: unit("ActiveState") == "active")
            replace_a_disk_while_it_runs(
                holdfast, lambda name: run("umount", "--lazy", f"/mnt/{name}"), lambda name: run(*mount_command(f"/mnt/{name}"))
            )
            run("systemctl", "stop", "holdfast")
            assert (unit("Result"), unit("NRestarts")) == ("success", "0")
        finally:
            print(run("cat", "/log", check=False).stdout[-6000:])
