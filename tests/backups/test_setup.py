"""`holdfast setup` in a root directory of its own, with a stand-in for systemctl: an operator's shell and the nightly backup."""

import json
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from fixtures.cluster import reserved_ports
from fixtures.manual import Shell
from fixtures.site import Site
from fixtures.stores import serving

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]


class OperatorMachine:
    def __init__(self, binary: Path, work: Path) -> None:
        self.work, self.root = work, work / "root"
        self.environment = {"PATH": f"{work}/bin:{os.environ['PATH']}", "HOME": str(work)}
        (work / "bin").mkdir()
        (work / "bin/holdfast").symlink_to(binary)
        stand_in = work / "bin/systemctl"
        stand_in.write_text('#!/bin/sh\necho "$*" >> "$HOME/systemctl.log"\n')
        stand_in.chmod(0o755)

    def bash(self, line: str, status: int = 0) -> str:
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        done = subprocess.run(["bash", "-ec", line], cwd=self.work, env=self.environment, text=True, **streams)
        assert done.returncode == status, f"{line}\n{done.stdout}"
        return done.stdout

    def setup(self, arguments: str, status: int = 0) -> str:
        return self.bash(f"umask 077; holdfast setup --root root {arguments}", status)

    def in_shell(self, line: str, status: int = 0) -> str:
        return self.bash(f". root/etc/holdfast/operator.env; {line}", status)

    def night(self) -> None:
        """Runs the installed unit's command with the settings, the credentials and the state directory that it names."""
        unit = (self.root / "etc/systemd/system/holdfast-backup.service").read_text().replace("\\\n", " ")
        [line], [settings] = (re.findall(rf"^{name}=/(.*)$", unit, re.MULTILINE) for name in ("ExecStart", "EnvironmentFile"))
        variables = dict(re.findall(r"^(\w+)=(.*)$", (self.root / settings).read_text(), re.MULTILINE))
        (self.root / "var/lib/private/holdfast-backup").mkdir(parents=True, exist_ok=True)
        credentials = self.work / "credentials"
        credentials.mkdir(exist_ok=True)
        for name, path in re.findall(r"^LoadCredential=(.*):/(.*)$", unit, re.MULTILINE):
            shutil.copy(self.root / path, credentials / name)
        command = shlex.split("/" + line.replace("$$", "$").replace("%%", "%"))
        subprocess.run(command, env=self.environment | variables | {"CREDENTIALS_DIRECTORY": str(credentials)}, check=True)


def data_of(site: Site, node: int = 0) -> Path:
    return site.cluster.data / f"node-{node}/data"


def copy_identity(site: Site, file: str, node: int = 0) -> None:
    site.holdfast("identity", file, "--data", data_of(site, node))


def test_shell_and_backup_outlast_a_new_admin_token_and_root_key(site: Site) -> None:
    """Each had a copy of the admin token, so its replacement broke both."""
    machine = OperatorMachine(site.binary, site.work)
    copy_identity(site, "a.identity")
    assert "new backup key" in machine.setup("a.identity")
    assert (site.work / "systemctl.log").read_text() == f"--root={machine.root} enable holdfast-backup.timer\n"
    [identity] = machine.root.glob("etc/holdfast-backup/identities/*/*/identity")
    assert (identity / "node.key").read_bytes() == (data_of(site) / "identity/node.key").read_bytes()
    files = [path for path in [site.work / "a.identity", *machine.root.rglob("*")] if path.is_file()]
    assert {path.name for path in files if path.stat().st_mode & 0o077} == {"holdfast-backup.service", "holdfast-backup.timer"}

    machine.in_shell("holdfast mb hf://photos; echo 'Hold fast.' | holdfast cp - hf://photos/hello.txt")
    for secret in ("admin-token", "root-key"):
        machine.in_shell(f"holdfast secret replace {secret}")
        machine.night()
        restore = f'holdfast restore "$ARCHIVE" --bucket photos --as after-{secret}'
        assert "Hold fast." in machine.in_shell(f"holdfast key list; {restore}; holdfast cat hf://after-{secret}/hello.txt")
    # This file has the replaced root key.
    assert "run `holdfast identity` again" in machine.setup("a.identity", status=5)
    machine.night()


def test_a_second_setup_keeps_the_key_and_asks_before_it_changes_the_cluster(site: Site, new_site: Callable[..., Site]) -> None:
    machine, other = OperatorMachine(site.binary, site.work), new_site(2)
    copy_identity(site, "a.identity")
    copy_identity(other, "other.identity")
    assert "different clusters" in machine.setup("a.identity other.identity", status=2)
    copy = json.loads((site.work / "a.identity").read_text())
    (site.work / "wrong.identity").write_text(json.dumps(copy | {"node": "../up"}))
    assert "holds no identity" in machine.setup("wrong.identity", status=2)
    assert not machine.root.exists()

    machine.setup("a.identity")
    machine.night()
    key, settings = (machine.root / "etc/holdfast-backup" / name for name in ("backup-key", "holdfast-backup.env"))
    settings.write_text(settings.read_text().replace("--keep-daily 7", "--keep-daily 9"))
    before = key.read_text(), settings.read_text()
    assert "new backup key" not in machine.setup("a.identity")
    assert "another cluster" in machine.setup("other.identity", status=2)
    assert (key.read_text(), settings.read_text()) == before
    key.rename(site.work / "saved-key")
    assert "has no backup key" in machine.setup("a.identity", status=1)
    (site.work / "saved-key").rename(key)
    assert "no copy of the identity of node-1" in machine.setup("other.identity --yes")
    # The copies of the first cluster's identities are still there, and once let this pass without a question.
    assert "is set up for another cluster" in machine.setup("a.identity", status=2)


def test_setup_asks_before_it_replaces_settings_that_were_written_by_hand(site: Site) -> None:
    """They had no copies of identities beside them, so another cluster's nightly backup ended without a question."""
    machine = OperatorMachine(site.binary, site.work)
    copy_identity(site, "a.identity")
    settings, text = machine.root / "etc/holdfast-backup/holdfast-backup.env", f"ARCHIVE={site.work}/archive\n"
    settings.parent.mkdir(parents=True)
    settings.write_text(text)
    assert "name no cluster" in machine.setup("a.identity", status=2)
    assert settings.read_text() == text
    machine.setup("a.identity --yes")
    machine.setup("a.identity")


def test_help_does_not_offer_a_root_directory(binary: Path, work: Path) -> None:
    """In a mounted image, --root enabled a timer whose settings named the mount point."""
    assert "--root " not in OperatorMachine(binary, work).bash("holdfast setup --help")


@pytest.mark.parametrize("leftover", ["install -m 644 other", "ln -s other"])
def test_a_secret_is_not_written_into_a_leftover_temporary_file(site: Site, leftover: str) -> None:
    """The name has only the process id in it. A file of that name kept its mode, and a link was followed."""
    machine = OperatorMachine(site.binary, site.work)
    machine.bash(f"echo kept > other; {leftover} .a.identity.$$; exec holdfast identity a.identity --data {data_of(site)}")
    assert (site.work / "other").read_text() == "kept\n"
    assert (site.work / "a.identity").lstat().st_mode & 0o777 == 0o600


def test_the_backup_goes_to_another_store(site: Site, new_site: Callable[..., Site]) -> None:
    machine, store = OperatorMachine(site.binary, site.work), new_site().store()
    store.s3().create_bucket(Bucket="safe")
    copy_identity(site, "a.identity")
    key = f"HOLDFAST_ARCHIVE_ACCESS_KEY_ID={store.access_key} HOLDFAST_ARCHIVE_SECRET_ACCESS_KEY={shlex.quote(store.secret_key)}"
    machine.bash(f"{key} holdfast setup --root root --archive {store.url}/safe/nightly a.identity")
    machine.night()
    assert json.loads(machine.in_shell('holdfast backup list "$ARCHIVE" --json'))["is_whole"]


@pytest.fixture
def node_with_own_authority(binary: Path, work: Path) -> Iterator[None]:
    """A node with --tls-auto, whose data directory is `node` in `work`."""
    with reserved_ports() as base:
        ports = [f"--{name}-bind=127.0.0.1:{base + offset}" for offset, name in enumerate(["s3", "rest", "node"])]
        with serving([binary, "server", "--data=node", "--tls-auto", *ports], work) as wait_for:
            wait_for(lambda: "ready to serve" in (work / "server.log").read_text())
            yield


@pytest.mark.usefixtures("node_with_own_authority")
def test_a_second_replacement_of_the_certificates_asks(binary: Path, work: Path) -> None:
    """It locked out every client with the first authority, and the advised command worked only on a node."""
    machine = OperatorMachine(binary, work)
    machine.bash("holdfast identity a.identity --data node")
    machine.setup("a.identity")
    [command] = re.findall(r"`(holdfast authority --output .*)`", machine.in_shell("holdfast secret replace certificates"))
    assert command in machine.in_shell("holdfast secret replace certificates", status=2)
    machine.in_shell(f"umask 077; {command}")
    assert os.stat(machine.root / "etc/holdfast/ca.pem").st_mode & 0o777 == 0o644
    shown = Shell(work, machine.environment).run(". root/etc/holdfast/operator.env\nholdfast secret replace certificates\n")
    assert "locks out" in shown and "Type yes" in shown
    machine.night()
