"""One story on real processes: its steps with writes between them, the operator, and the oracle."""

import copy
import shutil
import time
from collections import Counter
from contextlib import contextmanager

from damage import files

from explorer import clients, evidence, hands, oracle
from explorer.faults import FAULTS
from explorer.follower import EFFECT_S, GREEN, RESTORE, Follower
from explorer.fork import Fork
from explorer.ledger import Ledger, Subject, Unreadable, Write
from explorer.shapes import SHAPES
from explorer.shell import Shell
from explorer.world import host_of, waited

AGREEING = {"give_up", "salvage_as_last_copy", "give_up_master_key"}
# A read may fail until a copy is repaired, or a member has caught up.
READ_ATTEMPTS, READ_PAUSE_S = 3, 1.5
# Each time that clients find damage, the status may have further advice.
FOLLOWINGS_MAX = 3


class Stage:
    """A place for one run at a time. A directory remembers its path and its ports, so each stage founds its own clusters."""

    def __init__(self, binary, home, port_base):
        self.binary, self.home, self.port_base = binary, home, port_base
        self.live, self.ledgers = home / "live", {}

    def new_world(self, shape, log):
        shutil.rmtree(self.live, ignore_errors=True)
        return shape.world(shape, self.binary, self.live, self.port_base, log)

    def found(self, world):
        """Leaves the cluster stopped. The first round of writes lies in tables and blob files, where it can rot unnoticed."""
        ledger, disks = Ledger(), list(world.paths.values())
        world.found()
        waited(lambda: not world.status()[1]["diagnosis"], EFFECT_S)
        writes = clients.Round(ledger, world.front(), 0).run()
        assert all(write.is_acknowledged for _, write in writes), "a sound cluster has failed a write"
        world.front().holdfast("repair")
        for machine in world.machines.values():
            machine.power_off()
        for disk in disks:
            files.rotate_journal(disk)
        world.start_all()
        assert waited(lambda: not any(map(files.KINDS["sealed-journal"], disks)), 4 * EFFECT_S), "the rows are not flushed"
        for host in world.machines:
            world.shut_down(host)
        return ledger

    def start(self, name, world):
        """Starts the cluster of a shape, and returns its ledger."""
        if name in self.ledgers and world.can_be_copied:
            files.copy_tree(self.home / name, world.work)
        else:
            self.ledgers[name] = self.found(world)
            files.copy_tree(world.work, self.home / name) if world.can_be_copied else None
        world.start_all()
        return copy.deepcopy(self.ledgers[name])


class Run:
    def __init__(self, stage, story):
        self.stage, self.story, self.began, self.lines = stage, story, time.monotonic(), []
        self.world = stage.new_world(SHAPES[story.shape], self.log)
        self.world.plugs_in_running = story.seed % 2 == 0
        self.shell, self.evidence, self.told = Shell(self.world, story.interruption, self.log), evidence.Evidence(), oracle.Told()
        self.follower, self.ledger, self.last_status = Follower(self), Ledger(), None
        # The subjects whose last copy a snapshot has replaced, and the members whose data a step has harmed.
        self.restored, self.struck, self.has_reduced = set(), set(), False
        self.fork = None
        # The last reads. One that fails as it did then is not tried again.
        self.seen = {}
        # What has happened in this run, for the tally.
        self.counts = Counter()

    def log(self, text):
        self.lines.append(f"{time.monotonic() - self.began:6.1f} {text}".replace(f"{self.stage.live}/disks/", ""))

    def directories(self):
        return [*map(self.world.place, self.world.present()), *self.world.shelf]

    def write_round(self, number):
        world = self.world
        up = [member for member in world.present() if member not in world.stopped and world.runs(host_of(member))]
        world.wait_until_ready() if 2 * len(up) > len(world.shape.members()) or self.has_reduced else None
        if not world.is_ready((machine := world.front()).host):
            return
        before = evidence.journals(self.directories())
        writes = clients.Round(self.ledger, machine, number).run()
        after = evidence.journals(self.directories())
        for subject, write in writes:
            write.traces = write.traces or evidence.new_traces(subject.name, before, after)
        self.log(f"{sum(write.is_acknowledged for _, write in writes)} of {len(writes)} writes through {machine.host} are acknowledged")

    @contextmanager
    def destroying(self, step):
        """Notes the writes whose last record the block destroys."""
        before = self.evidence.with_record(self.ledger, self.directories())
        yield
        destroyed = before - self.evidence.with_record(self.ledger, self.directories())
        for subject in destroyed:
            self.ledger.last(subject).is_destroyed = True
        if step.verb == "restore":
            # The snapshot also replaces the damage of earlier steps, by which their losses could have been noticed.
            hides_all = self.struck <= set(step.words)
            self.restored |= {subject for subject in self.ledger if self.ledger.last(subject).is_destroyed} if hides_all else destroyed
            self.note_fork(set(step.words).intersection(self.world.snapshots, self.world.present()))
        if self.fork:
            self.fork.note_step(step)
        self.struck.update(step.words)
        self.log(f"destroys the last record of {len(destroyed)} subjects")

    def note_fork(self, restored):
        world = self.world
        if restored and set(world.present()) <= restored | world.stopped:
            kept = self.evidence.with_record(self.ledger, list(map(world.place, restored)))
            elsewhere = self.evidence.with_record(self.ledger, self.directories()) - kept
            self.fork = Fork(world, restored, {subject: self.ledger.last(subject) for subject in elsewhere})

    def join(self, host, is_witness=False):
        if token := self.shell.token():
            self.world.join(host, token, is_witness)
        return bool(token)

    def recreate(self, bucket):
        """Creates a bucket as the advice says. It may be one that a client had deleted."""
        if clients.send(self.world.front().cluster.s3_endpoints[0], "PUT", f"/{bucket}").status == 200:
            self.ledger.note(Subject("bucket", bucket), Write(clients.EXISTS, is_acknowledged=False))

    def read(self, subjects=None):
        machine, seen = self.world.front(), {}
        asked = list(self.ledger if subjects is None else subjects)
        for attempt in range(READ_ATTEMPTS):
            time.sleep(READ_PAUSE_S if attempt and asked else 0)
            seen |= clients.read_all(machine, asked)
            asked = [subject for subject in asked if isinstance(seen[subject], Unreadable) and seen[subject] != self.seen.get(subject)]
        self.seen = seen
        self.log(f"reads through {machine.host}; wrong: {', '.join(f'{one} is {state}' for one, state in self.ledger.wrong(seen).items())}")
        return seen

    def check_kept(self, done, whole):
        self.told.hear(done.lines)
        oracle.check_kept(done, self.ledger, whole, self.read(whole))

    def hear(self, kind, done):
        self.told.hear(done.lines)
        self.told.has_agreed |= kind in AGREEING or any(line.get("may_be_outdated") for line in done.lines)
        self.counts[f"step: {kind}"] = 1
        if (oracle.has_checked_all(done) or kind == "list_lost") and self.world.is_ready(self.world.front().host):
            oracle.check_verdict(done, self.read())

    def operate(self):
        """Follows the advice until clients find no more damage, and returns how that has ended, and what they have read."""
        for _ in range(FOLLOWINGS_MAX):
            ending = self.follower.follow()
            if ending not in (GREEN, RESTORE):
                return ending, None
            advice, seen = self.follower.current(), self.read()
            is_failing = any(isinstance(state, Unreadable) for state in seen.values())
            if is_failing != (ending == GREEN) or not self.follower.changes(advice, EFFECT_S):
                break
        else:
            ending = self.follower.follow()
        seen = self.read() if is_failing == (ending == GREEN) else seen
        oracle.check_status(ending == GREEN, self.ledger, seen)
        return ending, seen

    def check_erased(self, seen):
        """Only a subject that is wrong can return, so most runs need no salvage."""
        if self.world.erased and any(subject.kind == "object" for subject in self.ledger.wrong(seen)):
            self.log("the oracle salvages what was erased")
            for _ in range(2):
                done = self.shell.attempt(["salvage", *self.world.erased, "--yes"], 4 * EFFECT_S)
                if not any(line.get("finding") == "without_bucket" for line in done.lines):
                    break
                hands.create_bucket(self, None)()
                hands.enable_versioning(self, None)()
            oracle.check_erased(self.ledger, seen, self.read())

    def play(self):
        """Raises a `Violation` if the run fails."""
        try:
            self.ledger = self.stage.start(self.story.shape, self.world)
            self.write_round(1)
            for number, step in enumerate(self.story.steps, 2):
                self.log(f"STEP {step}")
                (FAULTS | self.world.own_faults)[step.verb](self, step)
                self.write_round(number)
            spared = [self.world.place(member) for member in self.world.present() if member not in self.struck]
            spared = self.evidence.with_record(self.ledger, spared)
            ending, seen = self.operate()
            self.counts.update([f"ending: {ending}", *["interrupted"] * self.shell.has_interrupted])
            if seen is not None:
                self.counts.update(["something is lost"] * bool(self.ledger.wrong(seen)))
                undone = self.restored | (self.fork.undone(self.ledger, seen) if self.fork else set())
                self.counts.update(oracle.check_losses(self.ledger, seen, self.told, undone, spared))
                self.check_erased(seen)
        finally:
            self.world.close()
