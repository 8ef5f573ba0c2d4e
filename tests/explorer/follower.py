"""An operator who does what the advice says, in its order, and nothing else.

Of each advice the operator takes the first way that is possible and not yet taken. A command's advice comes before the status's.
Following ends when the status is green, or when only a restore from a backup is left.
"""

import re
import time
from collections import Counter
from pathlib import Path

from explorer import advice as reading
from explorer.hands import HANDS, hosts_in
from explorer.oracle import CIRCLE, REFUSED, Violation
from explorer.shell import UNCHANGED, failure_in
from explorer.world import waited

GREEN, RESTORE, RESTORE_CLUSTER = "green", "restore objects", "restore the cluster"
RESTORING = {"restore_objects", "delete_objects", "restore_cluster"}
# These steps change nothing for good, so they are worth repeating after any other.
REPEATABLE = {"salvage", "repair", "list_lost", "wait", "check_disk", "bring_back", "create_bucket", "enable_versioning"}
WITHOUT_QUESTION = {"repair", "list_lost", "resume_expiry"}
PLACEHOLDER = re.compile(r"[A-Z_]{3,}(\.\.\.)?")
# How long the advice must stay before the operator acts on it, because members that have just started still change their minds.
STEADY_S = 2
# How long the status may take to show the effect of a step, and how long the operator waits if there is nothing else to do.
EFFECT_S, PATIENCE_S = 15, 90
# Advice that keeps changing could go on for ever without repeating itself.
WAYS_MAX, ATTEMPTS_MAX = 40, 2
REMOVED_EXIT_CODE = 5
# A line with one of these fields is a verdict. A command that fails without one has refused.
VERDICT_FIELDS = {"damage", "unhealed", "members"}
SILENCE = reading.Advice("no machine answers", ((reading.AdviceStep("bring_back"),),))


def is_repeatable(way):
    return all(step.kind in REPEATABLE for step in way)


class Follower:
    def __init__(self, run):
        self.run, self.world, self.log = run, run.world, run.log
        self.attempts, self.taken = Counter(), []
        # The advice of the status or of a refusal when the present way began.
        self.seen = None
        # The commands for which the operator has stopped waiting.
        self.endless = []
        # The ways that wait until the status has no more to do, and the machines whose refusal has no way left.
        self.deferred, self.abandoned = {}, {}

    def refusal(self):
        for host in self.world.ended():
            machine = self.world.machines[host]
            if machine.launcher.returncode == REMOVED_EXIT_CODE or "drained" in machine.logged()[-1000:]:
                self.world.shelve(host)
            elif self.abandoned.get(host, (None,))[0] is not machine.launcher:
                failure = failure_in(machine.logged())
                return reading.advice_of(f"{host} refuses", failure.get("next"), failure.get("advice", "start it again"), host)
        return None

    def current(self):
        if advice := self.refusal():
            return advice
        if status := self.world.status()[1]:
            self.run.last_status = status
            return reading.of_status(status)
        return next((advice for _, advice in self.abandoned.values()), SILENCE)

    def changes(self, advice, within_s):
        return waited(lambda: self.current() != advice, within_s)

    def commands(self, step):
        """The step's command for each value of its placeholder. Empty if the operator has no such value."""
        world, words = self.world, list(step.command[1:])
        words += ["--yes"] * (step.kind not in WITHOUT_QUESTION and "--yes" not in words)
        if not (open_words := list(filter(PLACEHOLDER.fullmatch, words))):
            return [words]
        values = [[path for path in world.old_disks() if str(path) not in words]] if step.kind == "salvage" else []
        if step.kind == "salvage_as_last_copy":
            hosts = [host for host in hosts_in(world, step) if host not in world.stopped]
            values = [[world.paths[member] for member in world.members_of(host)] for host in hosts]
            values = [[path for path in paths if (path / "store").is_dir()] for paths in values]
            values = values if open_words[0].endswith("...") else [[path] for paths in values for path in paths]
        at = words.index(open_words[0])
        return [[*words[:at], *paths, *words[at + 1 :]] for paths in values if paths and len(open_words) == 1]

    def hand(self, step):
        return (HANDS | self.world.own_hands).get(step.kind)

    def can_do(self, step):
        if hand := self.hand(step):
            return bool(hand(self.run, step))
        return step.kind == "wait" or (step.kind not in RESTORING and bool(step.command and self.commands(step)))

    def open_ways(self, advice, attempts_max=1):
        found = []
        for way in advice.ways:
            way = tuple(step._replace(members=step.members or tuple(advice.host)) for step in way)
            # Of several sources to salvage, the operator offers those that exist.
            if any(step.kind == "salvage" and self.can_do(step) for step in way):
                way = tuple(step for step in way if step.kind != "salvage" or self.can_do(step))
            # A disk that the way replaces is an old disk for its later steps.
            has_old_disk = any(step.kind == "mount_empty_disk" for step in way)
            is_possible = all(self.can_do(step) or (has_old_disk and step.kind == "salvage") for step in way)
            found += [way] * (is_possible and self.attempts[advice.source, way] < attempts_max)
        return found

    def run_command(self, advice, step, words):
        """Returns the outcome, or None if the command was refused because the cluster has moved on."""
        for _ in range(ATTEMPTS_MAX + 1):
            earlier_count = len(self.run.shell.outcomes)
            done = self.run.shell.run(words)
            # An interrupted recovery may have begun after printing its risks, and its repetition then changes nothing.
            for interrupted in self.run.shell.outcomes[earlier_count:-1]:
                if interrupted.last.get("proposal"):
                    self.run.hear(step.kind, interrupted)
            if done.code is None:
                self.endless.append(str(done))
                if len(self.endless) == ATTEMPTS_MAX:
                    raise Violation(CIRCLE, f"these commands do not end: {', '.join(self.endless)}")
            if not done.failure or VERDICT_FIELDS & done.last.keys() or done.failure["state"] != UNCHANGED:
                self.run.hear(step.kind, done)
                return done
            if self.changes(self.seen, 2 * STEADY_S):
                return None
        raise Violation(REFUSED, f"{done} is refused with {done.failure['error']!r}, but this was the advice: {advice}")

    def note_way(self, advice, way):
        self.taken.append(", ".join(step.kind for step in way))
        if len(self.taken) > WAYS_MAX:
            raise Violation(CIRCLE, f"the advice has no end: {'; '.join(self.taken[-8:])}")
        self.log(f"{advice}\n    takes: {', '.join(map(str, way))}")
        self.run.counts[f"advice without next: {advice.source}"] |= advice.is_prose
        if not is_repeatable(way):
            self.attempts = Counter({key: count for key, count in self.attempts.items() if not is_repeatable(key[1])})

    def take(self, advice, way, patience_s=None):
        """`patience_s` is for a wait that the status asks for. A command that asks for one means the status's advice."""
        self.note_way(advice, way)
        outcomes = []
        for place, step in enumerate(way):
            if step.kind == "wait" and patience_s is None:
                self.deferred[way[place + 1 :]] = advice
                break
            if step.kind == "wait" and self.changes(advice, patience_s):
                return
            if hand := self.hand(step):
                (hand(self.run, step) or list)()
            elif step.command:
                outcomes += [self.run_command(advice, step, words) for words in self.commands(step)]
                if None in outcomes:
                    break
        self.attempts[advice.source, way] += 1
        for done in filter(None, outcomes):
            self.follow_outcome(done)

    def follow_outcome(self, done):
        advice = reading.of_outcome(done)
        # A recovery that has nothing to propose only prints the status.
        if advice and "members" not in done.last and (ways := self.open_ways(advice)):
            self.seen = self.current()
            self.take(advice, ways[0])
        elif not advice and done.code == 0 and "pieces" in done.last and not done.last["records"]["withheld"]:
            # Without `next`, the manual's table of exit codes applies.
            erase = reading.AdviceStep("erase", paths=tuple(word for word in done.arguments if "/" in word))
            self.deferred[erase,] = reading.Advice("the manual", ((erase,),))

    def takes_deferred(self, is_green):
        """Takes the oldest way that has waited for the status, and returns whether there was one."""
        while self.deferred:
            advice = self.deferred.pop(way := next(iter(self.deferred)))
            has_sources = all(Path(path).exists() for step in way for path in step.paths)
            if way and has_sources and not self.attempts[advice.source, way] and (is_green or all(step.kind != "erase" for step in way)):
                self.take(advice, way)
                return True
        return False

    def erase_old_copies(self):
        """The manual lets an operator remove the rows that were set aside once the status is green."""
        for member in self.world.present():
            for path in sorted(self.world.place(member).glob("store/old-copy-*")):
                self.world.erase(path)

    def follow_refusal(self, advice):
        launcher = self.world.machines[advice.host].launcher
        if not (ways := self.open_ways(advice)):
            self.abandoned[advice.host] = (launcher, advice)
            return
        self.take(advice, ways[0])
        if self.world.machines[advice.host].launcher is launcher:
            # Whoever has mended a server that is down starts it again.
            self.world.launch(advice.host)
            self.world.wait_until_ready()

    def ending(self, advice):
        """How following ends at advice that has only a restore left, or None if it goes on."""
        if self.takes_deferred(is_green=False) or self.changes(advice, 2 * STEADY_S):
            return None
        self.log(f"{advice}\n    has no backup")
        if "restore_cluster" in advice.kinds():
            return RESTORE_CLUSTER
        # These steps concern the objects that a repair lists.
        self.run.hear("repair", self.run.shell.run(["repair"]))
        return RESTORE

    def follow(self):
        while True:
            advice = self.seen = self.current()
            if advice and advice.host and advice == self.refusal():
                self.follow_refusal(advice)
            elif self.changes(advice, STEADY_S):
                continue
            elif advice is None:
                if not self.takes_deferred(is_green=True):
                    self.erase_old_copies()
                    return GREEN
            elif ways := self.open_ways(advice):
                began, is_all_there_is = time.monotonic(), len(ways) == len(ways[0]) == 1
                self.take(advice, ways[0], PATIENCE_S if is_all_there_is else 2 * EFFECT_S)
                if not {step.kind for step in ways[0]} <= {"salvage", "repair", "list_lost"}:
                    self.changes(advice, EFFECT_S - (time.monotonic() - began))
            elif advice.kinds() & RESTORING:
                if ending := self.ending(advice):
                    return ending
            elif not self.changes(advice, 2 * EFFECT_S):
                if not (ways := [way for way in self.open_ways(advice, ATTEMPTS_MAX) if any(step.command for step in way)]):
                    raise Violation(CIRCLE, f"the advice stays, and has no way left: {advice}, after {'; '.join(self.taken[-6:])}")
                self.take(advice, ways[-1], EFFECT_S)
