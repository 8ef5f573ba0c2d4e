"""The run with all features.

Three machines of two disks found a cluster with the last release, and are upgraded. Rounds of faults follow (`nemesis.py`). All the
while clients use every feature (`clients.py`), and the oracle judges each answer (`oracle.py`). `ending.py` has the final checks.
`slow_links.py` can spread the machines over sites. `absence.py` can keep one member away throughout the faults.
`witness.py` has the faults of two servers and a witness.
"""

import operator
from functools import partial
from itertools import compress, repeat

from fixtures.machine import ACCESS_KEY, SECRET_KEY

from gauntlet import ending, slow_links, witness
from gauntlet.absence import AbsenceNemesis
from gauntlet.clients import BUCKETS, EXPIRING_TAG, LIMITED_BUCKET, QUOTA_BYTES, WEIGHTS, WITH_LIFECYCLE, Client
from gauntlet.nemesis import AT_ONCE, CHANGES, CODES, OUTAGES, Nemesis
from gauntlet.oracle import Violation
from gauntlet.run import Run
from gauntlet.s3 import NAMED_KEY, Unknown
from gauntlet.sites import DISKS, FOUNDERS, OFFSITE, REAL_DAY_S, SHORT_DAY_S, Deployment, patiently

# Clients pause between operations, so that repairs and other runs on the same machine get enough CPU.
CLIENTS, CLIENT_PAUSE_S = 4, 0.5
BACKUP_PAUSE_S = 40
ARCHIVE = ("archive", "--key-file", "backup-key")
# A run of this length must cover every kind of operation and fault. It is extended until it has, by at most this factor.
FULL_MINUTES, OVERTIME_FACTOR = 5, 4
KINDS = (*WEIGHTS, *CHANGES, *OUTAGES, "import", "backup")
LIFECYCLE = f"""<LifecycleConfiguration><Rule><ID>tagged</ID><Status>Enabled</Status>
<Filter><Tag><Key>t</Key><Value>{EXPIRING_TAG}</Value></Tag></Filter><Expiration><Days>1</Days></Expiration>
<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>"""


class FeatureRun(Run):
    def __init__(self, options, directory, conditions):
        super().__init__(options, directory, conditions)
        if not options.old and not options.witness:
            print("LEFT OUT: the upgrade, because no program of the last release was given with --from", flush=True)
        disks, self.offsite = (slow_links.FOUNDERS_DISKS, slow_links.OFFSITE) if options.sites else ([DISKS] * FOUNDERS, OFFSITE)
        disks = witness.FOUNDERS_DISKS if options.witness else disks
        founders = [self.new_server(slot, binary=options.old, disk_count=count) for slot, count in enumerate(disks)]
        founders[-1].is_witness = options.witness
        self.cluster = Deployment(self.tally, founders)
        self.cluster.store.is_upgraded = not options.old
        # The second site is also the source of the import.
        self.replica = Deployment(self.tally, [self.new_server(self.offsite, "replica")])
        self.buckets = [bucket for bucket in BUCKETS if bucket != "imported"]
        self.clients = [self.new_client(f"client{number}", self.replica, ["imported"]) for number in range(CLIENTS)]

    def new_client(self, name, site, buckets):
        return Client(name, self.options.seed, site.store, self.oracle, buckets)

    def set_up(self):
        self.cluster.found()
        self.replica.found()
        for site in (self.replica, self.cluster):
            site.settle()
            site.command("encryption-key", "create", NAMED_KEY)
        ending.in_parallel(operator.call, [self.fill_source, self.make_buckets])
        self.cluster.settle()

    def make_buckets(self):
        command = self.cluster.command
        if not self.options.witness:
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

    def play_faults(self):
        tally, minutes = self.tally, self.options.minutes
        kinds = (*KINDS, *slow_links.SITE_OUTAGES) if self.options.sites else KINDS
        kinds = {*kinds} - {*OUTAGES} | {*witness.FAULTS} if self.options.witness else kinds
        changes = () if self.options.absent or self.options.witness else CHANGES
        kinds = [kind for kind in kinds if kind in changes or kind not in CHANGES]
        required = (*kinds, *["upgrade"] * bool(self.options.old)) if minutes >= FULL_MINUTES else ()
        new_nemesis = partial(slow_links.SiteNemesis, self.oracle) if self.options.sites else Nemesis
        new_nemesis = AbsenceNemesis if self.options.absent else new_nemesis
        new_nemesis = partial(witness.WitnessNemesis, self.oracle) if self.options.witness else new_nemesis
        nemesis = new_nemesis(self.options.seed, self.cluster, self.replica, self.new_server)

        def play_rounds(share, lacks_kinds):
            while not tally.violations and tally.seconds() < 60 * minutes * share * (OVERTIME_FACTOR if required and lacks_kinds() else 1):
                nemesis.play_round()

        load = [(client.step, repeat(CLIENT_PAUSE_S)) for client in self.clients]
        with self.under_load([*load, (self.back_up, repeat(BACKUP_PAUSE_S))]):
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
            if self.options.witness:
                nemesis.finish_turns()
            if self.options.absent and not tally.violations:
                nemesis.come_back()
                self.figures["freed_while_absent_kib"] = nemesis.freed_bytes >> 10
        if required and not tally.violations:
            tally.report(tally.shortfalls(required, minutes))

    def check_queues(self):
        self.tally.say("the faults have ended")
        if self.options.sites:
            self.figures["crossed_mib"] = self.hosts.network.crossed() >> 20
        if self.options.witness:
            witness.await_rest(self.cluster)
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

    def phases(self):
        checks = (self.check_conditions, self.check_queues, self.compare_sites, self.check_backup, self.free_space, self.check_absence)
        return self.set_up, self.play_faults, *checks

    def summary(self):
        tally = self.tally
        figures = {"seed": self.options.seed, "seconds": round(tally.seconds()), "acknowledged": tally.acknowledged.total()}
        figures |= {"unknown": tally.unknown.total(), "faults": tally.faults.total(), **self.figures}
        return figures | {"violations": len(tally.violations)}
