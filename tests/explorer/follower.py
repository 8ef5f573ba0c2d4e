"""An operator who does what the advice says, in its order, and nothing else.

Of each advice the operator takes the first way that is possible and not yet taken. A command's advice comes before the status's.
Following ends when the status is green, or when only a restore from a backup is left.
"""

import re
import time
from collections import Counter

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


class Follower:
    def __init__(self, run):
        self.run, self.world, self.log = run, run.world, run.log
        self.attempts, self.way_count, self.taken = Counter(), 0, []
        # The advice of the status or of a refusal when the present way began.
        self.seen = None
        # The commands for which the operator has stopped waiting.
        self.endless = []
        # The steps that wait for a green status, and the machines whose refusal has no way left.
        self.when_green, self.abandoned = [], {}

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
        values = [world.old_disks()] if step.kind == "salvage" else []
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
        ways = [tuple(step._replace(members=step.members or tuple(advice.host)) for step in way) for way in advice.ways]
        return [way for way in ways if self.attempts[advice.source, way] < attempts_max and all(map(self.can_do, way))]

    def run_command(self, advice, step, words):
        """Returns the outcome, or None if the command was refused because the cluster has moved on."""
        for _ in range(ATTEMPTS_MAX + 1):
            done = self.run.shell.run(words)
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

    def wait(self, advice, way, is_last_way):
        """Returns whether the way goes on."""
        if advice is not self.seen:
            waited(lambda: not (now := self.current()) or "wait" not in now.kinds(), PATIENCE_S)
            return True
        return not self.changes(advice, PATIENCE_S if is_last_way and len(way) == 1 else 2 * EFFECT_S)

    def take(self, advice, way, is_last_way):
        self.way_count += 1
        if self.way_count > WAYS_MAX:
            raise Violation(CIRCLE, f"the advice has no end: {'; '.join(self.taken[-8:])}")
        self.log(f"{advice}\n    takes: {', '.join(map(str, way))}")
        self.taken.append(", ".join(step.kind for step in way))
        self.run.counts[f"advice without next: {advice.source}"] |= advice.is_prose
        kinds, outcomes = {step.kind for step in way}, []
        if kinds - REPEATABLE:
            self.attempts = Counter({key: count for key, count in self.attempts.items() if {step.kind for step in key[1]} - REPEATABLE})
        for place, step in enumerate(way):
            if step.kind == "wait" and "erase" in kinds:
                self.when_green += way[place + 1 :]
                break
            if step.kind == "wait":
                if not self.wait(advice, way, is_last_way):
                    return
            elif hand := self.hand(step):
                (hand(self.run, step) or list)()
            else:
                outcomes += [self.run_command(advice, step, words) for words in self.commands(step)]
                if None in outcomes:
                    break
        self.attempts[advice.source, way] += 1
        if advice.host and not self.world.runs(advice.host) and "start" not in kinds:
            # Whoever has mended a server that is down starts it again.
            self.world.launch(advice.host)
            self.world.wait_until_ready()
        for done in filter(None, outcomes):
            self.follow_outcome(done)

    def follow_outcome(self, done):
        advice = reading.of_outcome(done)
        # A recovery that has nothing to propose only prints the status.
        if advice and "members" not in done.last and (ways := self.open_ways(advice)):
            self.seen = self.current()
            self.take(advice, ways[0], is_last_way=False)
        elif not advice and done.code == 0 and "pieces" in done.last and not done.last["records"]["withheld"]:
            # Without `next`, the manual's table of exit codes applies.
            self.when_green.append(reading.AdviceStep("erase", paths=tuple(word for word in done.arguments if "/" in word)))

    def tidy_up(self):
        """The manual lets an operator remove the rows that were set aside once the status is green."""
        for step in self.when_green:
            if (hand := self.hand(step)) and (action := hand(self.run, step)):
                action()
        self.when_green.clear()
        for member in self.world.present():
            for path in sorted(self.world.place(member).glob("store/old-copy-*")):
                self.world.erase(path)

    def follow(self):
        while True:
            advice = self.seen = self.current()
            if not (advice and advice.host) and self.changes(advice, STEADY_S):
                continue
            if advice is None:
                self.tidy_up()
                return GREEN
            if ways := self.open_ways(advice):
                began = time.monotonic()
                self.take(advice, ways[0], is_last_way=len(ways) == 1)
                if not {step.kind for step in ways[0]} <= {"salvage", "repair", "list_lost"} and not advice.host:
                    self.changes(advice, EFFECT_S - (time.monotonic() - began))
            elif advice.host and self.abandoned.get(advice.host, (None,))[0] is not self.world.machines[advice.host].launcher:
                self.abandoned[advice.host] = (self.world.machines[advice.host].launcher, advice)
            elif advice.kinds() & RESTORING:
                if not self.changes(advice, 2 * STEADY_S):
                    self.log(f"{advice}\n    has no backup")
                    if "restore_cluster" in advice.kinds():
                        return RESTORE_CLUSTER
                    # These steps concern the objects that a repair lists.
                    self.run.hear("repair", self.run.shell.run(["repair"]))
                    return RESTORE
            elif not self.changes(advice, 2 * EFFECT_S):
                if not (ways := [way for way in self.open_ways(advice, ATTEMPTS_MAX) if any(step.command for step in way)]):
                    raise Violation(CIRCLE, f"the advice stays, and has no way left: {advice}, after {'; '.join(self.taken[-6:])}")
                self.take(advice, ways[-1], is_last_way=True)
