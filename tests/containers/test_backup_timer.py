"""The Debian package is installed under a real systemd, and its timer makes backups as docs/operate/backup.md sets it up.

`cargo xtask containers` builds the package, and then runs this file. The node and the timer share one container.
"""

import os
from pathlib import Path

import pytest
from fixtures.cluster import until
from fixtures.manual import Shell, blocks_by_heading
from fixtures.programs import TARGET
from sandbox import docker, needs_systemd, under_systemd, unit_property

pytestmark = [pytest.mark.soak, pytest.mark.needs("nsenter"), needs_systemd]
pytestmark += [pytest.mark.skipif(os.geteuid() != 0, reason="entering a container needs root")]

SERVICE, TIMER = "holdfast-backup.service", "holdfast-backup.timer"
DISK = "/var/lib/private/holdfast-backup"
FILES = {
    "etc/passwd": "root:x:0:0::/root:/bin/sh\n",
    "etc/group": "root:x:0:\n",
    "etc/machine-id": "",
    "etc/os-release": Path("/etc/os-release").read_text(),
    # Only what the units need is started, and none of this machine's services.
    "etc/systemd/system/sysinit.target": "[Unit]\nDefaultDependencies=no\n",
    "etc/systemd/system/test.target": "[Unit]\nWants=systemd-journald.service\nAfter=systemd-journald.service\n",
    # The service asks for the day of the week, and the test must pass on any.
    "opt/calendar/date": '#!/bin/sh\n[ "$*" = +%u ] && cat /opt/calendar/weekday\n',
    "opt/calendar/weekday": "1\n",
    f"etc/systemd/system/{SERVICE}.d/calendar.conf": "[Service]\nEnvironment=PATH=/opt/calendar:/usr/bin\n",
}
PREPARE = [
    "mkdir /changes && mount -t tmpfs changes /changes && mkdir /changes/usr /changes/work",
    "mount -t overlay -o lowerdir=/usr,upperdir=/changes/usr,workdir=/changes/work usr /usr",
    "rm -rf /usr/lib/systemd/system/*.target.wants",
    "chmod +x /opt/calendar/date",
    f"mkdir -m 700 /var/lib/private && mkdir {DISK} && mount -t tmpfs -o mode=755 disk {DISK}",
]
# What the earlier pages leave behind, for a cluster of one node.
EARLIER_PAGES = """\
dpkg --install /opt/holdfast.deb 2>&1 | grep -v 'files list file'
echo 'tls_auto = true' >> /etc/holdfast.toml
systemctl enable --now holdfast
holdfast identity node.identity --config /etc/holdfast.toml --data /var/lib/holdfast
holdfast setup node.identity
. /etc/holdfast/operator.env
holdfast mb hf://photos
echo "Hold fast." | holdfast cp - hf://photos/hello.txt
"""
SHORT_DAYS = f"""\
systemctl stop {TIMER}
install -D -m 644 /dev/stdin /etc/systemd/system/{TIMER}.d/soon.conf <<END
[Timer]
OnCalendar=
OnActiveSec=1
AccuracySec=1
RandomizedDelaySec=0
END
systemctl daemon-reload
"""


@pytest.fixture
def machine(work):
    """A function that runs a command on the machine, and a root shell there."""
    home = work / "home"
    home.mkdir()
    [package] = (TARGET / "deb-test").glob("holdfast_*.deb")
    # dpkg checks the package's dependencies against what this machine has.
    files = FILES | {"var/lib/dpkg/status": Path("/var/lib/dpkg/status").read_text()}
    volumes = [f"--volume={home}:/root", f"--volume={package}:/opt/holdfast.deb:ro"]
    with under_systemd(work / "root", files, PREPARE, "test.target", *volumes) as run:
        until(lambda: unit_property(run, "test.target", "ActiveState") == "active")
        process = docker("inspect", "--format={{.State.Pid}}", run.name).stdout.strip()
        enter = ["nsenter", "--all", f"--target={process}", "env", "--chdir=/root"]
        try:
            yield run, Shell(home, {"PATH": "/usr/sbin:/usr/bin", "HOME": "/root", "SYSTEMD_PAGER": ""}, enter)
        finally:
            print(run("journalctl", "--no-pager", "--lines=150", check=False).stdout)


def test_the_timer_makes_backups_that_restore_and_a_bad_night_is_a_failed_unit(machine):
    run, shell = machine
    page = blocks_by_heading("operate/backup.md")

    def backups():
        return run("ls", f"{DISK}/archive/backups").stdout.split()

    def night():
        """Lets the timer start the service. Returns the service's state afterwards."""
        before = unit_property(run, SERVICE, "ExecMainStartTimestampMonotonic")
        run("systemctl", "restart", TIMER)
        until(lambda: unit_property(run, SERVICE, "ExecMainStartTimestampMonotonic") != before)
        until(lambda: unit_property(run, SERVICE, "ActiveState") != "activating", within_s=180)
        return unit_property(run, SERVICE, "ActiveState")

    shell.run(EARLIER_PAGES)
    for block in page["Every night"]:
        shell.run(block)
    assert "02:30:00" in unit_property(run, TIMER, "TimersCalendar") and unit_property(run, TIMER, "SubState") == "waiting"
    shell.run(SHORT_DAYS)
    shell.run("echo 'Written at dusk.' | holdfast cp - hf://photos/hello.txt")
    assert night() == "inactive"
    assert "Written at dusk." in shell.run(page["Rehearse a restore"][0])

    # Root has used the archive meanwhile, and the service must still be able to.
    run("sh", "-c", "echo 7 > /opt/calendar/weekday")
    assert night() == "inactive"

    kept = backups()
    run("systemctl", "stop", "holdfast")
    assert night() == "failed" and backups() == kept
    run("systemctl", "start", "holdfast")
    assert night() == "inactive"

    # Only Sunday's check reads the bodies. Nothing may be forgotten after it has found damage.
    kept = backups()
    shell.run(f'for pack in {DISK}/archive/packs/*/*; do printf damage | dd of="$pack" bs=1 seek=8 conv=notrunc status=none; done')
    assert night() == "failed" and set(backups()) > set(kept)
    assert SERVICE in run("systemctl", "--failed").stdout
