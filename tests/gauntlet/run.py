"""What all runs share: their machines, the threads of the load, and the clean-up with its checks for panics and killed processes."""

import shutil
import signal
import threading
from contextlib import contextmanager, suppress
from pathlib import Path

from faults import hosts

from gauntlet import slow_links
from gauntlet.oracle import Oracle
from gauntlet.sites import Server
from gauntlet.tally import Tally


class Run:
    """A subclass provides `cluster`, the `phases` to play, and the `summary` whose figures form the last line."""

    def __init__(self, options, directory, conditions):
        self.options, self.conditions, self.work = options, conditions, directory / "files"
        self.work.mkdir(parents=True)
        if options.without_root:
            options.binary = Path(shutil.copy(options.binary, directory / "holdfast"))
            options.old = options.old and Path(shutil.copy(options.old, directory / "holdfast-old"))
        self.tally, self.oracle = Tally(directory), Oracle()
        self.hosts = slow_links.SiteHosts(options.sites) if options.sites else hosts.Hosts()
        self.servers, self.figures = [], {}

    def new_server(self, slot, name=None, binary=None, **options):
        name = name or f"host{len(self.servers)}"
        options["zone"] = self.options.sites and f"site{slow_links.site_of(slot)}"
        self.servers.append(Server(binary or self.options.binary, self.work, self.hosts, self.conditions, slot, name, **options))
        return self.servers[-1]

    def check_conditions(self):
        for server in self.cluster.servers:
            self.conditions.check(server)

    @contextmanager
    def under_load(self, load):
        """Each entry of `load` gets a thread. It has an action, and the pauses in seconds that precede its repetitions."""
        is_over = threading.Event()

        def repeat(action, pauses_s):
            with self.tally.catching():
                while not is_over.wait(next(pauses_s)):
                    action()

        threads = [threading.Thread(target=repeat, args=entry, daemon=True) for entry in load]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            is_over.set()
        for thread in threads:
            thread.join()

    def play(self):
        """A violation skips all later phases."""
        try:
            for phase in (self.hosts.up, *self.phases()):
                if not self.tally.violations:
                    with self.tally.catching():
                        phase()
        finally:
            signal.alarm(0)
            for server in self.servers:
                server.power_off()
            self.hosts.down()
        self.tally.report(self.conditions.kills())
        for server in self.servers:
            with suppress(FileNotFoundError):
                self.tally.report(f"{server.host}: {panic}" for panic in server.panics())
