"""The machines and disks of one run, and what hands can do to them.

A member is named as the cluster first names it: `b` for a machine with one disk, and `a-d3` for one of several disks.
"""

import os
import shutil
import signal
import time
from contextlib import contextmanager, suppress
from http.client import HTTPException
from itertools import count

from damage import files
from fixtures.machine import PORTS_PER_MACHINE, Machine
from fixtures.site import HTTP, PROGRESS_S_MAX

from explorer.fork import Start

WITNESS = "w"
# The names of the machines that join later. With the founders they fit into one range of reserved ports.
NEW_HOSTS = "defgh"
# Faster polling would take CPU from the servers.
POLL_PAUSE_S = 0.4
# A started member waits 5 s for silent ones (rule S1). One that is not ready after this time waits for the operator.
READY_S_MAX = 9
FLAGS = ("--json", "--allow-shared-disk", "--unsafe-disk-timeout-s=60", "--compare-every-s=3")


def waited(condition, within_s):
    """Polls a condition, and returns its last result."""
    deadline = time.monotonic() + within_s
    while not (result := condition()) and time.monotonic() < deadline:
        time.sleep(POLL_PAUSE_S)
    return result


def host_of(member):
    return member.partition("-")[0]


class World:
    # Whether a run may start from a copy of `home`. A subclass whose state lies elsewhere founds its cluster for each run.
    can_be_copied = True

    def __init__(self, shape, binary, home, port_base, log):
        self.shape, self.binary, self.home, self.port_base, self.log = shape, binary, home, port_base, log
        self.work = home / "disks"
        self.work.mkdir(parents=True)
        self.machines, self.paths, self.joining_flags, self.numbers = {}, {}, {}, count(1)
        for host in shape.hosts:
            self.add_machine(host, [member for member in shape.members() if host_of(member) == host])
        # The members that an operator can bring back, and those that have left for good.
        self.stopped, self.gone = set(), set()
        # All starts in order, how many of them preceded each member's snapshot, and the members whose first disk has left.
        self.starts, self.snapshot_at, self.ever_shelved = [], {}, set()
        # Whether a disk returns while its machine runs, or by a reboot.
        self.plugs_in_running = False
        # The latest snapshot of each member, the disks of lost machines, and what the operator was told to erase.
        self.snapshots, self.shelf, self.erased = {}, [], []
        # Further steps of a story by their verbs, as `function(run, step)`, and of an operator by their kinds, as in `hands.py`.
        self.own_faults, self.own_hands = {}, {}

    def new_machine(self, host):
        return Machine(self.binary, self.work, host, self.port_base + PORTS_PER_MACHINE * len(self.machines))

    def add_machine(self, host, members):
        self.machines[host] = self.new_machine(host)
        for member in members:
            self.paths[member] = self.work / member
            self.paths[member].mkdir()

    def found(self):
        (self.work / "secret").touch(0o600)
        (self.work / "secret").write_text(os.urandom(32).hex())
        self.start_all()

    def start_all(self):
        for host in self.shape.hosts:
            self.launch(host)
        for machine in self.machines.values():
            machine.wait_for_members(len(self.paths))

    def close(self):
        for machine in self.machines.values():
            machine.power_off()

    def flags(self, host):
        if host in self.joining_flags:
            return [*FLAGS, *self.joining_flags[host]]
        flags = [*FLAGS, *["--witness"] * (host == WITNESS)]
        if len(self.shape.hosts) > 1:
            seeds = ",".join(self.machines[founder].node_address for founder in self.shape.hosts)
            flags += [f"--cluster-of={len(self.shape.members())}", "--cluster-secret-file", self.work / "secret", "--join", seeds]
        return flags

    def members_of(self, host):
        return [member for member in self.paths if host_of(member) == host]

    def is_disk(self, member):
        """Whether the member is one of several disks, so that its machine runs on without it."""
        return member != host_of(member)

    def runs(self, host):
        launcher = self.machines[host].launcher
        return launcher is not None and launcher.poll() is None

    def running(self):
        return [host for host in self.machines if self.runs(host)]

    def ended(self):
        """The machines that should run, but whose server has ended."""
        return [host for host in self.machines if not self.runs(host) and host not in self.stopped | self.gone]

    def note_start(self, members):
        running = {member for member in self.present() if self.runs(host_of(member))}
        self.starts.append(Start(members, running - self.stopped - members))

    def launch(self, host, *flags):
        self.stopped.discard(host)
        self.note_start(set(self.members_of(host)) - self.stopped - self.gone)
        self.machines[host].launch([self.paths[member] for member in self.members_of(host)], *self.flags(host), *flags)

    def shut_down(self, host):
        if self.runs(host):
            self.machines[host].launcher.terminate()
            self.machines[host].launcher.wait(PROGRESS_S_MAX)

    def is_ready(self, host):
        with suppress(OSError, HTTPException), HTTP.open(f"{self.machines[host].cluster.rest_endpoints[0]}/health/ready", timeout=5):
            return True
        return False

    def wait_until_ready(self):
        waited(lambda: all(map(self.is_ready, self.running())), READY_S_MAX)

    def status(self):
        """The first machine that knows a cluster, and its status. One that is ready comes before the others."""
        for host in sorted(self.running(), key=lambda host: not self.is_ready(host)):
            with suppress(OSError, HTTPException):
                return self.machines[host], self.machines[host].status()
        return None, None

    def front(self):
        """The machine to which clients and commands turn."""
        ready = next(filter(self.is_ready, self.running()), None)
        return self.machines[ready] if ready else self.status()[0] or next(iter(self.machines.values()))

    def place(self, member):
        """Where the member's directory lies now."""
        return self.work / f"unplugged-{member}" if member in self.stopped and self.is_disk(member) else self.paths[member]

    def present(self):
        return [member for member in self.paths if member not in self.gone]

    def take_out(self, member, target):
        """Cuts the member's power, and moves its directory unless that is the target."""
        machine, path = self.machines[host_of(member)], self.place(member)
        if not self.is_disk(member):
            machine.power_off()
        elif self.runs(machine.host) and (worker := machine.workers().get(path)):
            os.kill(worker, signal.SIGKILL)
        if path != target:
            path.rename(target)
        if self.is_disk(member) and path == self.paths[member]:
            # A missing directory would be created, and take the disk's place at once.
            path.touch()

    def stop(self, member):
        self.take_out(member, self.work / f"unplugged-{member}" if self.is_disk(member) else self.paths[member])
        self.stopped.add(member)

    def bring_back(self, members):
        disks = set(filter(self.is_disk, members))
        with self.switched_off([] if self.plugs_in_running else disks):
            for disk in disks:
                self.paths[disk].unlink()
                self.place(disk).rename(self.paths[disk])
                self.stopped.remove(disk)
            for host in filter(self.runs, set(map(host_of, disks))):
                # Without the signal, the launcher would try the paths again only after a minute.
                self.machines[host].launcher.send_signal(signal.SIGHUP)
                self.note_start(disks)
        # A server that has refused to start without these disks is started again.
        for member in sorted((set(members) - disks) | set(self.ended()).intersection(map(host_of, disks))):
            self.launch(member)
        self.wait_until_ready()

    def shelve(self, member):
        """The member never runs again, but its disk can be read."""
        self.shelf.append(self.new_path(f"old-{member}"))
        self.take_out(member, self.shelf[-1])
        self.stopped.discard(member)
        self.gone.add(member)
        self.ever_shelved.add(member)

    def mount_empty_disks(self, members):
        """A machine with one disk leaves with it, and the status then asks for a new one."""
        with self.switched_off(list(filter(self.is_disk, members))):
            for member in members:
                if member not in self.gone:
                    self.shelve(member)
                if self.is_disk(member):
                    self.paths[member].unlink()
                    self.paths[member].mkdir()
                    self.gone.remove(member)
        self.wait_until_ready()

    def new_path(self, name):
        return self.work / f"{name}.{next(self.numbers)}"

    @contextmanager
    def switched_off(self, members):
        """Stops the machines of these members in order, and starts them again after the block."""
        hosts = [host for host in self.running() if host in map(host_of, members)]
        for host in hosts:
            self.machines[host].launcher.terminate()
        for host in hosts:
            self.machines[host].launcher.wait(PROGRESS_S_MAX)
        yield
        for host in hosts:
            self.launch(host)

    def join(self, host, token, is_witness=False):
        """Starts a new machine, and waits until the cluster knows it."""
        token_file = self.work / f"token-{host}"
        token_file.touch(0o600)
        token_file.write_text(token)
        seeds = ",".join(machine.node_address for machine in self.machines.values())
        self.joining_flags[host] = ["--join", seeds, "--token-file", token_file, *["--witness"] * is_witness]
        self.add_machine(host, [host])
        self.launch(host)
        waited(lambda: self.is_ready(host) or not self.runs(host), 3 * READY_S_MAX)

    def old_disks(self):
        """What an operator can offer as OLD_DISK: the disks of lost machines, and snapshots."""
        return [path for path in (*self.shelf, *self.snapshots.values()) if (path / "store").is_dir()]

    def erase(self, path):
        """Removes a data directory or a part of one, and keeps a copy of the whole for the oracle."""
        if not path.exists():
            return
        assert path.is_relative_to(self.work), f"{path} is no directory of this run"
        data = self.work / path.relative_to(self.work).parts[0]
        self.erased.append(self.new_path(f"erased-{data.name}"))
        self.log(f"erases {path}")
        # A running store may remove a file while it is copied.
        with suppress(shutil.Error):
            files.copy_tree(data, self.erased[-1])
        shutil.rmtree(path)
