"""One run of the gauntlet. `cargo xtask gauntlet` starts it as `PYTHONPATH=../bench python -m gauntlet` in the directory `tests`.

Three machines of two disks found a cluster with the last release, and are upgraded. Rounds of faults follow (`nemesis.py`). All the
while clients use every feature (`clients.py`), and the oracle judges each answer (`oracle.py`). `ending.py` has the final checks.
`conditions.py` can give the machines other file systems, another user and little memory. `slow_links.py` can spread them over sites.
`absence.py` can keep one member away throughout the faults.

Exit status: 0 if all promises held, 1 if not, and 2 if this machine cannot make network namespaces or a condition.
"""

import argparse
import operator
import os
import random
import shutil
import signal
import sys
import threading
from contextlib import contextmanager, suppress
from functools import partial
from itertools import compress
from pathlib import Path

from faults import hosts
from faults.loop_disks import MOUNT_POINTS_PARENT
from fixtures.machine import ACCESS_KEY, SECRET_KEY
from fixtures.programs import TARGET

from gauntlet import conditions, ending, slow_links
from gauntlet.absence import AbsenceNemesis
from gauntlet.clients import BUCKETS, EXPIRING_TAG, LIMITED_BUCKET, QUOTA_BYTES, WEIGHTS, WITH_LIFECYCLE, Client
from gauntlet.nemesis import AT_ONCE, CHANGES, CODES, OUTAGES, Nemesis
from gauntlet.oracle import Oracle, Violation
from gauntlet.s3 import NAMED_KEY, Unknown
from gauntlet.sites import DISKS, FOUNDERS, OFFSITE, REAL_DAY_S, SHORT_DAY_S, Deployment, Server, patiently
from gauntlet.tally import Tally

# Clients pause between operations, so that repairs and other runs on the same machine get enough CPU.
CLIENTS, CLIENT_PAUSE_S = 4, 0.5
BACKUP_PAUSE_S = 40
ARCHIVE = ("archive", "--key-file", "backup-key")
# A run of this length must cover every kind of operation and fault. It is extended until it has, by at most this factor.
FULL_MINUTES, OVERTIME_FACTOR = 5, 4
KINDS = (*WEIGHTS, *CHANGES, *OUTAGES, "import", "backup")
# The final checks have this overall timeout, in addition to the timeout of each wait.
ENDING_S_MAX = 900 + ending.QUEUE_WAIT_S
LIFECYCLE = f"""<LifecycleConfiguration><Rule><ID>tagged</ID><Status>Enabled</Status>
<Filter><Tag><Key>t</Key><Value>{EXPIRING_TAG}</Value></Tag></Filter><Expiration><Days>1</Days></Expiration>
<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>"""


class Run:
    def __init__(self, options, directory, conditions):
        self.options, self.conditions, self.work = options, conditions, directory / "files"
        self.work.mkdir(parents=True)
        if options.without_root:
            options.binary = Path(shutil.copy(options.binary, directory / "holdfast"))
            options.old = options.old and Path(shutil.copy(options.old, directory / "holdfast-old"))
        self.tally, self.oracle = Tally(directory), Oracle()
        self.hosts = slow_links.SiteHosts(options.sites) if options.sites else hosts.Hosts()
        disks, self.offsite = (slow_links.FOUNDERS_DISKS, slow_links.OFFSITE) if options.sites else ([DISKS] * FOUNDERS, OFFSITE)
        self.servers, self.figures = [], {}
        founders = [self.new_server(slot, binary=options.old, disk_count=count) for slot, count in enumerate(disks)]
        self.cluster = Deployment(self.tally, founders)
        self.cluster.store.is_upgraded = not options.old
        # The second site is also the source of the import.
        self.replica = Deployment(self.tally, [self.new_server(self.offsite, "replica")])
        self.buckets = [bucket for bucket in BUCKETS if bucket != "imported"]
        self.clients = [self.new_client(f"client{number}", self.replica, ["imported"]) for number in range(CLIENTS)]

    def new_server(self, slot, name=None, binary=None, **options):
        name = name or f"host{len(self.servers)}"
        options["zone"] = self.options.sites and f"site{slow_links.site_of(slot)}"
        self.servers.append(Server(binary or self.options.binary, self.work, self.hosts, self.conditions, slot, name, **options))
        return self.servers[-1]

    def new_client(self, name, site, buckets):
        return Client(name, self.options.seed, site.store, self.oracle, buckets)

    def set_up(self):
        self.hosts.up()
        self.cluster.found()
        self.replica.found()
        for site in (self.replica, self.cluster):
            site.settle()
            site.command("encryption-key", "create", NAMED_KEY)
        ending.in_parallel(operator.call, [self.fill_source, self.make_buckets])
        self.cluster.settle()

    def check_conditions(self):
        for server in self.cluster.servers:
            self.conditions.check(server)

    def make_buckets(self):
        command = self.cluster.command
        command("cluster", "erasure", CODES[0], *AT_ONCE)
        for bucket in (*self.buckets, LIMITED_BUCKET):
            command("mb", f"hf://{bucket}", *["--mode=strict"] * (bucket == "strict"))
        command("bucket", "set", "plain", "--erasure=off", *AT_ONCE)
        command("bucket", "set", "versioned", "--versioning", "--quota=100GB", "--yes")
        command("bucket", "set", "locked", "--lock=on", "--yes")
        command("bucket", "set", LIMITED_BUCKET, f"--quota={QUOTA_BYTES}")
        secret = self.work / "remote-secret"
        secret.touch(0o600)
        secret.write_text(SECRET_KEY)
        offsite = self.replica.servers[0].cluster.s3_endpoints[0]
        command("remote", "set", "offsite", offsite, "--access-key", ACCESS_KEY, "--secret-key-file", secret)
        self.replicate("plain", "strict")
        command("backup", "key", "backup-key")
        # No client changes this multipart object, so the final checks read parts that the last release has stored.
        early = self.new_client("early", self.cluster, self.buckets)
        patiently("an upload", partial(early.upload, is_large=True))

    def fill_source(self):
        """Each client first writes to the source of the import, so that it later overwrites imported keys in the cluster."""
        self.replica.command("mb", "hf://imported")
        self.replica.command("bucket", "set", "imported", "--versioning", "--yes")
        for client in self.clients:
            # An import cannot read SSE-C objects. With enough existing keys, the client creates none with SSE-C.
            for _ in range(8):
                client.new_key("imported")
            for write in [client.put] * 8 + [client.upload, client.delete, client.set_tag]:
                patiently("a write to the source", write)
            client.store, client.buckets = self.cluster.store, self.buckets

    def replicate(self, *buckets):
        for bucket in buckets:
            self.replica.command("mb", "--replica", f"hf://{bucket}-replica")
            self.cluster.command("bucket", "set", bucket, f"--replicate-to=offsite/{bucket}-replica", "--replicate-removals", "--yes")

    def use_remaining_features(self):
        """These start under load, so that they meet objects that exist already."""
        self.replicate("versioned", "locked")
        for bucket in WITH_LIFECYCLE:
            patiently("a lifecycle rule", partial(self.cluster.store.send, "PUT", bucket, LIFECYCLE, lifecycle=""))
        self.cluster.command("import", "offsite", "--bucket=imported", "--yes")
        for key in list(self.oracle.keys.values()):
            if key.bucket == "imported":
                key.imported_ids = [version.id for version in key.state if isinstance(version.id, str)]
        self.buckets.append("imported")

    def finish_import(self):
        self.cluster.command("import", "finish", "--yes")
        self.tally.count(self.tally.acknowledged, "import")
        self.tally.say("the import is finished")
        self.replicate("imported")

    def back_up(self):
        """Backups are incremental, so the final restore also verifies the bodies that were backed up during faults."""
        try:
            self.cluster.attempt("backup", "create", *ARCHIVE, ok=(0, 6))
            self.tally.count(self.tally.acknowledged, "backup")
        except Unknown:
            self.tally.count(self.tally.unknown, "backup")

    @contextmanager
    def under_load(self):
        is_over = threading.Event()

        def repeat(action, pause_s):
            with self.tally.catching():
                while not is_over.wait(pause_s):
                    action()

        work = [(client.step, CLIENT_PAUSE_S) for client in self.clients] + [(self.back_up, BACKUP_PAUSE_S)]
        threads = [threading.Thread(target=repeat, args=arguments, daemon=True) for arguments in work]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            is_over.set()
        for thread in threads:
            thread.join()

    def play_faults(self):
        tally, minutes = self.tally, self.options.minutes
        kinds = (*KINDS, *slow_links.SITE_OUTAGES) if self.options.sites else KINDS
        changes = () if self.options.absent else CHANGES
        kinds = [kind for kind in kinds if kind in changes or kind not in CHANGES]
        required = (*kinds, *["upgrade"] * bool(self.options.old)) if minutes >= FULL_MINUTES else ()
        new_nemesis = partial(slow_links.SiteNemesis, self.oracle) if self.options.sites else Nemesis
        new_nemesis = AbsenceNemesis if self.options.absent else new_nemesis
        nemesis = new_nemesis(self.options.seed, self.cluster, self.replica, self.new_server)

        def play_rounds(share, lacks_kinds):
            while not tally.violations and tally.seconds() < 60 * minutes * share * (OVERTIME_FACTOR if required and lacks_kinds() else 1):
                nemesis.play_round()

        with self.under_load():
            self.use_remaining_features()
            if self.options.old:
                nemesis.upgrade(self.options.binary)
            if self.options.sites:
                nemesis.wait_for_second_zone()
            if self.options.absent:
                # An import can be finished only while all members are up.
                self.finish_import()
                nemesis.leave()
            else:
                nemesis.play_round()
                self.finish_import()
            play_rounds(1 / 2, lambda: len(tally.missing(changes)) > len(changes) / 2)
            if not tally.violations:
                # In the second half no daily pass runs, so writes reach the replica only through the queue.
                self.cluster.restart(REAL_DAY_S)
                nemesis.play_round()
            play_rounds(1, lambda: tally.missing(required))
            if self.options.absent and not tally.violations:
                nemesis.come_back()
                self.figures["freed_while_absent_kib"] = nemesis.freed_bytes >> 10
        if required and not tally.violations:
            for problem in tally.shortfalls(required, minutes):
                tally.violation(problem)

    def check_queues(self):
        self.tally.say("the faults have ended")
        if self.options.sites:
            self.figures["crossed_mib"] = self.hosts.network.crossed() >> 20
        ending.await_queues(self.cluster)
        ending.compare("the replica before a pass", self.replica, self.oracle, "-replica")

    def compare_sites(self):
        self.cluster.restart(SHORT_DAY_S)
        # A write with an unknown outcome may lie on one home. The repair spreads it, so that all later reads agree.
        self.cluster.attempt("repair")
        ending.await_expiry(self.cluster.store, self.oracle)
        found = ending.compare("the cluster", self.cluster, self.oracle)
        self.figures["versions"] = sum(map(len, found.values()))
        ending.doubt_unlogged_expiries(self.cluster, self.oracle)
        surpluses = ending.in_parallel(partial(ending.sync, self.cluster, self.oracle), BUCKETS)
        ending.compare("the replica after a pass", self.replica, self.oracle, "-replica")
        # A deletion with an unknown outcome may never have been queued, and only a prune repeats it (rule M12).
        for bucket in compress(BUCKETS, surpluses):
            self.cluster.command("replication", "prune", bucket, "--yes")
        self.oracle.resolve(found)
        ending.compare("the replica with all outcomes resolved", self.replica, self.oracle, "-replica")
        self.cluster.settle(tolerated=())

    def check_backup(self):
        restored = Deployment(self.tally, [self.new_server(self.offsite, "restored", port=9100)])
        restored.found()
        self.cluster.attempt("backup", "create", *ARCHIVE)
        restored.settle()
        restored.attempt("restore", *ARCHIVE, "--yes")
        ending.compare("the restored backup", restored, self.oracle)
        restored.servers[0].power_off()

    def free_space(self):
        self.figures["used_kib"] = ending.used_bytes(self.cluster) >> 10
        ending.in_parallel(lambda bucket: self.cluster.command("bucket", "set", bucket, "--replicate-to=off", "--yes"), BUCKETS)
        ending.delete_everything(self.cluster.store)
        self.tally.say("all is deleted")
        ending.await_space(self.cluster, self.conditions.has_holes)
        self.figures["left_kib"] = ending.used_bytes(self.cluster) >> 10
        self.cluster.settle(tolerated=())
        self.cluster.attempt("cluster", "status")
        self.tally.say("the space has returned, and the status is green")

    def check_absence(self):
        """It comes last, so that such a run still makes all other checks."""
        if self.options.absent and not self.figures["freed_while_absent_kib"]:
            raise Violation("no garbage was collected while the member was absent")

    def play(self):
        checks = (self.check_conditions, self.check_queues, self.compare_sites, self.check_backup, self.free_space, self.check_absence)
        try:
            for phase in (self.set_up, self.play_faults, *checks):
                if not self.tally.violations:
                    with self.tally.catching():
                        phase()
        finally:
            signal.alarm(0)
            for server in self.servers:
                server.power_off()
            self.hosts.down()
        for kill in self.conditions.kills():
            self.tally.violation(kill)
        for server in self.servers:
            with suppress(FileNotFoundError):
                for panic in server.panics():
                    self.tally.violation(f"{server.host}: {panic}")


def parse_options():
    def path(text):
        return Path(text).resolve()

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=path, required=True, help="the program to test")
    parser.add_argument("--from", type=path, dest="old", help="the program of the last release; without it there is no upgrade")
    parser.add_argument("--minutes", type=float, default=FULL_MINUTES, help="no round of faults begins after this time")
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    shape = parser.add_mutually_exclusive_group()
    shape.add_argument("--absent", action="store_true", help="one disk is dead throughout the faults, and garbage must go without it")
    shape.add_argument("--sites", type=slow_links.links, metavar="MBIT:MS,...", help="run in three zones, with a link for each")
    conditions.add_options(parser)
    return parser.parse_args()


def time_out(*_):
    raise Violation("the run has exceeded its time limit")


def main():
    options = parse_options()
    name = f"{options.seed}-{os.getpid()}"
    # Another user may not enter the home in which the repository lies.
    directory = MOUNT_POINTS_PARENT / f"holdfast-gauntlet-{name}" if options.without_root else TARGET / "gauntlet" / name
    try:
        hosts.require()
        if options.sites:
            slow_links.require_relay()
        hosts.sweep_leftovers(directory)
        given = conditions.Conditions(options)
    except hosts.Impossible as reason:
        print(f"the gauntlet cannot run here: {reason}", file=sys.stderr)
        return 2
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    signal.signal(signal.SIGALRM, time_out)
    signal.alarm(int(60 * options.minutes * OVERTIME_FACTOR) + ENDING_S_MAX)
    print(f"seed {options.seed}; a failed run leaves its disks, logs and history.log in {directory}", flush=True)
    if not options.old:
        print("LEFT OUT: the upgrade, because no program of the last release was given with --from", flush=True)
    with given.cleanup:
        run = Run(options, directory, given)
        run.play()
    tally = run.tally
    tally.print_counts()
    if not tally.violations:
        shutil.rmtree(directory)
    figures = {"seed": options.seed, "seconds": round(tally.seconds()), "acknowledged": tally.acknowledged.total()}
    figures |= {"unknown": tally.unknown.total(), "faults": tally.faults.total(), **run.figures, "violations": len(tally.violations)}
    print(*(f"{name}={figure}" for name, figure in figures.items()))
    return 1 if tally.violations else 0


if __name__ == "__main__":
    sys.exit(main())
