"""Counts what a run has done, prints its progress, and keeps the history that explains a failure."""

import threading
import time
import traceback
from collections import Counter
from contextlib import contextmanager
from datetime import UTC, datetime

from gauntlet.oracle import Violation

# This minimum is far below the throughput of an idle machine, so that a busy one passes too.
ACKNOWLEDGED_PER_MINUTE_MIN = 100
# Clients also ask nodes that are paused or cut off, so some outcomes are always unknown.
UNKNOWN_SHARE_MAX = 1 / 3


class Tally:
    def __init__(self, directory):
        self.history, self.began, self.lock = directory / "history.log", time.monotonic(), threading.Lock()
        self.acknowledged, self.unknown, self.faults = Counter(), Counter(), Counter()
        self.violations, self.violation_kinds = [], Counter()

    def seconds(self):
        return time.monotonic() - self.began

    def count(self, counter, kind):
        with self.lock:
            counter[kind] += 1

    def record(self, line):
        """The time is UTC, as in the logs of the nodes."""
        with self.lock, self.history.open("a") as history:
            history.write(f"{datetime.now(UTC):%T.%f} {line}\n")

    def say(self, line):
        self.record(f"== {line}")
        print(f"{self.seconds():5.0f} s {self.acknowledged.total():6} acknowledged  {line}", flush=True)

    def fault(self, kind, target):
        self.count(self.faults, kind)
        self.say(f"{kind}: {target}")

    def violation(self, problem, kind="broken"):
        self.violations.append(problem)
        self.count(self.violation_kinds, kind)
        self.say(f"VIOLATION {problem}")

    def report(self, problems):
        for problem in problems:
            self.violation(problem)

    @contextmanager
    def catching(self):
        """An error of the harness fails the run too, or a thread could end unnoticed."""
        try:
            yield
        except Violation as violation:
            self.violation(str(violation))
        except Exception:
            self.violation(traceback.format_exc())

    def missing(self, kinds):
        return [kind for kind in kinds if not self.acknowledged[kind] + self.faults[kind]]

    def shortfalls(self, kinds, minutes):
        problems = [f"the run has no {kind}" for kind in self.missing(kinds)]
        acknowledged, unknown = self.acknowledged.total(), self.unknown.total()
        if acknowledged < ACKNOWLEDGED_PER_MINUTE_MIN * minutes or unknown > UNKNOWN_SHARE_MAX * (acknowledged + unknown):
            problems.append(f"only {acknowledged} operations were acknowledged, and {unknown} were not")
        return problems

    def print_counts(self):
        for title, counter in (("acknowledged", self.acknowledged), ("unknown", self.unknown), ("faults", self.faults)):
            print(f"{title}: " + " ".join(f"{kind}={count}" for kind, count in sorted(counter.items())))
