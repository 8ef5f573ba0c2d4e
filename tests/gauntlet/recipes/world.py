"""The two sites of a run, on loopback, with their archive and the model of the bucket. The stories act on them."""

import io
import os
import random
import re
import shutil
import time
from argparse import Namespace
from contextlib import redirect_stdout
from datetime import UTC, datetime
from itertools import count

from fixtures import manual
from fixtures.machine import ADMIN_TOKEN, PORTS_PER_MACHINE

from gauntlet import ending
from gauntlet.clients import EXPIRING_TAG
from gauntlet.conditions import Conditions
from gauntlet.oracle import MARKER, Violation
from gauntlet.recipes.model import Model, Rules
from gauntlet.recipes.writers import BUCKET, Writer
from gauntlet.s3 import NAMED_KEY, Unknown
from gauntlet.sites import PATIENCE_S, REAL_DAY_S, Deployment, Server, patiently, wait_for

SHORT_DAY_S = 3
SECOND_NODES_MAX = 3
REPEATED_FOR_S = 20
REPLICATION = manual.blocks_by_heading("operate/replication.md")
LIFECYCLE = f"""<LifecycleConfiguration><Rule><ID>tagged</ID><Status>Enabled</Status>
<Filter><Tag><Key>t</Key><Value>{EXPIRING_TAG}</Value></Tag></Filter><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>"""
NO_CONDITIONS = Namespace(file_system=None, sector_bytes=None, without_root=False, memory_mib=None)


class Loopback:
    """Stands in for the network namespaces of `faults/hosts.py`, because no recipe needs a partition or root."""

    def address(self, _):
        return "127.0.0.1"

    def inside(self, _):
        return []

    def started(self, _):
        pass


class Site(Deployment):
    def __init__(self, tally, servers):
        super().__init__(tally, servers)
        # No fault delays a request here. A client that gave up on a busy machine could overwrite a later write.
        self.store.timeout_s = PATIENCE_S
        self.all_servers, self.day_s, self.has_failed = list(servers), REAL_DAY_S, False

    def found_anew(self):
        """Whatever was at these addresses is lost."""
        self.power_off()
        self.servers[:], self.day_s = self.all_servers, REAL_DAY_S
        for server in self.servers:
            self.wipe(server)
            server.day_s = REAL_DAY_S
        self.replace_master_key()
        self.found()
        self.await_members()
        self.settle()

    def wipe(self, server):
        shutil.rmtree(server.disks.pop())
        server.mount_disk()

    def replace_master_key(self):
        file = self.servers[0].root / "master-key"
        write_secret(file, os.urandom(32).hex())
        for server in self.servers:
            server.variables["HOLDFAST_MASTER_KEY_FILE"] = file

    def power_off(self):
        for server in self.servers:
            server.power_off()

    def power_on(self, day_s):
        self.tally.say(f"{self.servers[0].host} starts, and a day lasts {day_s} s")
        self.day_s = day_s
        for server in self.servers:
            server.day_s = day_s
            server.power_on()

    def await_members(self):
        for server in self.servers:
            server.wait_for_members(len(self.servers))

    def command(self, *arguments, **options):
        """A command that is refused would otherwise be repeated for minutes."""
        return patiently("a command", lambda: self.attempt(*arguments, **options), REPEATED_FOR_S)

    def run(self, block, **variables):
        """Runs a block of the manual at a terminal. Returns what it has shown. A status that the page makes conditional may come or not."""
        block, shown = re.sub(r"# ends with (\d) if .*", r"|| [ $? = \1 ]", block), io.StringIO()
        try:
            with redirect_stdout(shown):
                manual.run(self.servers[0], block, **variables)
        except AssertionError as error:
            # The story goes on, to judge what the recipe has left.
            self.has_failed = True
            self.tally.violation(f"a recipe fails: {error}")
        finally:
            self.tally.record(f"{self.servers[0].host} {variables} $ {shown.getvalue()}")
        return shown.getvalue()

    def inventory(self, bucket):
        """The versions of each key with the hashes of their bodies. Rules may act meanwhile, so a key is read until it stands still."""

        def read(name, versions):
            key = f"{bucket}/{name}"
            while True:
                state = [self.store.get(key, version_id) if etag else MARKER._replace(id=version_id) for version_id, etag in versions]
                state = [one and one._replace(tag=self.store.tag(key, one.id)) if one and one.digest else one for one in state]
                served = self.store.send("HEAD", key, ok=(200, 404))
                earlier, versions = versions, self.store.versions(bucket, name).get(name, [])
                if versions == earlier:
                    break
            current_etag = versions[-1][1] if versions else None
            if [one and (one.id, one.etag) for one in state] != versions or served.headers["etag"] != current_etag:
                raise Violation(f"{key} is listed as {versions}, but gets show {state}, and the current ETag {served.headers['etag']}")
            return tuple(state)

        def attempt():
            listed = self.store.versions(bucket)
            return dict(zip(listed, ending.in_parallel(lambda entry: read(*entry), listed.items()), strict=True))

        return patiently(f"a read of {bucket}", attempt)


def write_secret(file, text):
    file.touch(0o600)
    file.write_text(text)


def end_second():
    """Ends the present second, and returns it as commands take a time. Such a time includes its whole second."""
    second = int(time.time())
    time.sleep(max(0, second + 1.001 - time.time()))
    return datetime.fromtimestamp(second, UTC).strftime("%Y-%m-%d %H:%M:%S")


class World:
    def __init__(self, options, seed, tally, work, port_base):
        self.seed, self.tally, self.work, self.numbers = seed, tally, work, count()
        self.random, self.story = random.Random(seed), "the set-up"
        ports, conditions = count(port_base, PORTS_PER_MACHINE), Conditions(NO_CONDITIONS)

        def site(name, nodes):
            names = [f"{name}{number}" for number in range(nodes)]
            return Site(tally, [Server(options.binary, work, Loopback(), conditions, 0, name, port=next(ports)) for name in names])

        self.first, self.second = site("first", options.nodes), site("second", min(options.nodes, SECOND_NODES_MAX))
        self.model, self.archive, self.versions_judged = Model(), self.new_path("archive"), 0
        self.is_strict, self.keeps_versions, self.replicates_removals = (self.random.random() < share for share in (0.3, 0.5, 0.7))

    def new_path(self, kind):
        return self.work / f"{kind}-{next(self.numbers)}"

    def writer(self, site=None, model=None):
        return Writer(f"{self.seed}-{self.random.randrange(1 << 32):x}", (site or self.first).store, model or self.model)

    def set_up(self):
        self.tally.say(f"strict={self.is_strict} keep-versions={self.keeps_versions} replicate-removals={self.replicates_removals}")
        ending.in_parallel(self.found, [self.first, self.second])
        write_secret(self.work / "second-token", ADMIN_TOKEN)
        self.first.command("backup", "key", "backup-key")
        self.first.command("mb", f"hf://{BUCKET}", *["--mode=strict"] * self.is_strict)
        self.set_rules()
        self.writer().write_some(share=2)
        self.replicate()

    def found(self, site):
        site.found_anew()
        site.command("encryption-key", "create", NAMED_KEY)

    def set_rules(self):
        patiently("a lifecycle rule", lambda: self.first.store.send("PUT", BUCKET, LIFECYCLE, lifecycle=""))
        if self.keeps_versions and self.model.has_versions:
            self.first.command("bucket", "set", BUCKET, "--keep-versions=1d", "--yes")
        self.update_rules()

    def update_rules(self):
        is_short = self.first.day_s == SHORT_DAY_S
        self.model.set_rules(Rules(expires_tagged=is_short, removes_noncurrent=is_short and self.keeps_versions))

    def set_day(self, day_s):
        """The stop is orderly, because a node that dies while it expires an object may not tell the replica."""
        if self.first.day_s != day_s:
            ending.in_parallel(Server.stop, self.first.servers)
            self.first.power_on(day_s)
            self.first.await_members()
            self.update_rules()
            if day_s == REAL_DAY_S:
                # The rules rest from here on, so this settles what they have done.
                self.judge()

    def let_days_pass(self):
        """An object in a bucket of its own is the calendar: the days have passed once it has expired."""
        self.first.command("mb", "hf://calendar")
        self.first.command("bucket", "set", "calendar", "--expire=2d", "--yes")
        patiently("a put", lambda: self.first.store.send("PUT", "calendar/leaf"))
        wait_for("days to pass", lambda: self.first.store.versions("calendar"))
        self.first.command("rb", "hf://calendar")

    def replicate(self, meanwhile=lambda: None):
        """Follows docs/operate/replication.md. Its last command only waits, so some operators watch the status instead."""
        create, connect = REPLICATION["To another Holdfast cluster"]
        if BUCKET in patiently("buckets", self.second.store.buckets):
            self.second.command("replication", "promote", BUCKET, "--yes", ok=(0, 1))
            self.second.command("rb", "--all-versions", "--yes", f"hf://{BUCKET}")
        self.second.run(create)
        meanwhile()
        if self.random.random() < 0.8:
            connect = connect.replace(f"holdfast replication sync {BUCKET}\n", "")
        self.connect(connect)

    def connect(self, block):
        block = block.replace("--replicate-to ", "--replicate-removals " * self.replicates_removals + "--replicate-to ")
        self.first.run(block, SECOND_SITE=self.second.servers[0].cluster.s3_endpoints[0])

    def back_up(self):
        """Returns the model of the backup, and a time after it."""
        self.first.command("backup", "create", self.archive, "--key-file", "backup-key")
        return self.model.snapshot(), end_second()

    def expect(self, *arguments, ok=(0,)):
        """Runs a command once, and returns its exit status. The run goes on after a wrong one, to judge what the command has left."""
        done = self.first.attempt(*arguments, ok=range(256))
        if done.returncode not in ok:
            self.tally.violation(f"in {self.story}, `holdfast {arguments[0]}` ends with {done.returncode}: {done.stdout}{done.stderr}")
        return done.returncode

    def compare(self, what, found, model):
        problems = model.differences(found)
        for problem in problems:
            self.tally.record(f"after {self.story}, in {what}: {problem}")
        if problems:
            self.tally.violation(f"after {self.story}, {what} has {len(problems)} differences from the model. The first is {problems[0]}")
        self.versions_judged += sum(map(len, found.values()))
        return problems

    def judge(self):
        """The run goes on from what it finds, so that one violation neither hides nor causes others."""
        found = self.first.inventory(BUCKET)
        self.compare("the bucket", found, self.model)
        self.model.resolve(found)

    def judge_replica(self):
        """The status's word is taken at once, as an operator would before a promotion."""

        def is_up_to_date():
            if "up to date" not in (said := self.first.attempt("replication", "status", ok=(0, 4, 6)).stdout):
                raise Unknown(said)

        patiently("a replica that is up to date", is_up_to_date)
        if self.compare("the replica that is up to date", self.second.inventory(BUCKET), self.model):
            self.first.command("replication", "sync", BUCKET)

    def judge_backup(self, model):
        self.first.attempt("restore", self.archive, "--key-file", "backup-key", "--bucket", BUCKET, "--as", "rehearsal", "--yes")
        self.compare("the restored backup", self.first.inventory("rehearsal"), model)
        self.first.command("rb", "--all-versions", "--yes", "hf://rehearsal")
