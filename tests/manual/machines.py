"""Machines for a reader of the manual. Each has its own network, host name and system directories, so that commands can run
as root, as they are printed, and leave this machine as it was.
"""

import os
import re
import shlex
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest
from faults import hosts
from fixtures.cluster import until
from fixtures.manual import Shell

DOMAIN = "example.org"
# The directories into which the pages write.
OWN_DIRECTORIES = ["etc", "usr/local/bin", "usr/share/doc", "var/lib"]
PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@contextmanager
def network():
    """Yields hosts on a switch of their own, and afterwards kills whatever the test has started on them."""
    made = hosts.Hosts()
    # `require` moves its thread into another network for good, so that must not be the thread of pytest.
    with ThreadPoolExecutor(1) as thread:
        try:
            thread.submit(hosts.require).result()
        except hosts.Impossible as reason:
            pytest.skip(str(reason))
        try:
            thread.submit(made.up).result()
            yield made
        finally:
            until(lambda: not kill_processes(made))
            made.down()


def kill_processes(net):
    """Returns the processes that the hosts still had."""
    lists = (hosts.sh("ip", "netns", "pids", net.namespace(number), check=False).stdout for number in range(hosts.NODES))
    pids = [int(pid) for found in lists for pid in found.split()]
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    return pids


class Machine(Shell):
    """A root shell on a machine that has nothing of Holdfast yet."""

    def __init__(self, net, names, name, work):
        self.root = work / name
        for directory in ["home", "etc/systemd/system", *OWN_DIRECTORIES]:
            (self.root / directory).mkdir(parents=True, exist_ok=True)
        addresses = "".join(f"{net.address(number)} {one}.{DOMAIN} {one}\n" for number, one in enumerate(names))
        (self.root / "etc/hosts").write_text(f"127.0.0.1 localhost\n{addresses}")
        (self.root / "etc/passwd").write_text("root:x:0:0::/:/bin/sh\n")
        (self.root / "etc/group").write_text("root:x:0:\n")
        # The paths are relative, because the checkout may lie below a directory that is covered.
        mounts = [f"mount --no-canonicalize --bind ../{directory} /{directory}" for directory in OWN_DIRECTORIES]
        boot = "\n".join([*mounts, f"hostname {name}", 'exec "$@"'])
        enter = [*net.inside(names.index(name)), "unshare", "--mount", "--uts", "sh", "-ec", boot, "boot"]
        super().__init__(self.root / "home", {"PATH": PATH, "HOME": "."}, enter)

    def start(self, log, *command, **environment):
        """Starts a program that runs beside the shell."""
        with (self.root / log).open("wb") as output:
            streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
            return subprocess.Popen([*self.enter, *command], cwd=self.work, env={"PATH": PATH, **environment}, **streams)

    def unit(self, name, directive):
        """The values of a directive in an installed systemd unit."""
        text = (self.root / "etc/systemd/system" / name).read_text().replace("\\\n", " ")
        values = re.findall(rf"^{directive}=(.*)$", text, re.MULTILINE)
        return [value.replace("$$", "$").replace("%%", "%").replace("%S", "/var/lib") for value in values]

    def command_of(self, name):
        [line] = self.unit(name, "ExecStart")
        return shlex.split(line)
