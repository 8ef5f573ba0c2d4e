"""Judges what clients read against the ledger, and against what the operator was told (promise P14).

Every function here is pure, and raises a `Violation` of one of these kinds. `test_oracle.py` plants each.
"""

import json
from dataclasses import dataclass, field
from datetime import datetime

from explorer.ledger import Subject, Unreadable

UNNAMED, FALSE_VERDICT, CIRCLE, REFUSED, ERASED = "unnamed loss", "false verdict", "circle", "refused command", "erased too soon"
# The limits that excuse a subject, as docs/internals/protocol/limits.md and rule R6 have them.
DESTROYED = "limit: every copy was destroyed, and the operator has agreed to losses"
UNRECOGNISED = "limit: an old disk that nobody can recognise"
REGISTRY = "limit: rows of the registry never return"
# These fields of the commands' output name objects and buckets that are not lost.
NO_VERDICTS = {"degraded", "repair", "preview", "change", "buckets", "public_buckets", "locked_buckets", "expiring_buckets", "next"}
NAMES_SHOWN_MAX = 4
# The report of a salvage has whole seconds.
ROUNDING_S = 1


class Violation(Exception):
    def __init__(self, kind, text):
        super().__init__(f"{kind}: {text}")
        self.kind = kind


def some_of(states):
    shown = [f"{subject} is {state}" for subject, state in list(states.items())[:NAMES_SHOWN_MAX]]
    return f"{len(states)} ({', '.join(shown)})"


def unreadable_in(seen):
    return {subject: state for subject, state in seen.items() if isinstance(state, Unreadable) and subject.kind == "object"}


def verdict_in(line):
    return json.dumps({name: value for name, value in line.items() if name not in NO_VERDICTS})


@dataclass
class Told:
    """What verdicts have said to the operator."""

    # The lines that name something as lost or left out, and those that name it as brought back.
    losses: str = ""
    returns: str = ""
    # Pairs of Unix times, between which writes may be lost.
    periods: list = field(default_factory=list)
    # Whether the operator has run a command that says that it gives writes up.
    has_agreed: bool = False

    def hear(self, lines):
        for line in lines:
            if line.get("finding") == "saved":
                self.returns += json.dumps(line)
            elif line.get("finding") not in ("previewed", "unavailable"):
                self.losses += verdict_in(line)
            for period in line.get("lost_periods", ()):
                ends = zip((period["from"], period["to"]), (0, float("inf")), strict=True)
                self.periods.append([datetime.fromisoformat(end).timestamp() if end else unknown for end, unknown in ends])

    def covers(self, write):
        return any(first - ROUNDING_S <= write.ended and write.began <= last + ROUNDING_S for first, last in self.periods)

    def names(self, ledger, subject, state):
        if subject.name in self.losses or (subject.name in self.returns and isinstance(state, str)):
            return True
        bucket = Subject("bucket", subject.bucket)
        causes = [subject, *[bucket] * (bucket in ledger and state is None)]
        # An object that is listed can be named, so a span of time is not enough.
        return not isinstance(state, Unreadable) and any(self.covers(ledger.last(cause)) for cause in causes)


def excuse(ledger, subject, state, told, restored, spared):
    """`restored` has the subjects that a snapshot has undone unnoticeably, and `spared` those on a disk that no step has struck."""
    if isinstance(state, Unreadable):
        return None
    bucket = Subject("bucket", subject.bucket)
    if ledger.last(subject).is_destroyed and told.has_agreed:
        return DESTROYED
    if subject in restored or (bucket in restored and state is None):
        return UNRECOGNISED
    if subject.kind != "object" and told.has_agreed and subject not in spared:
        return REGISTRY
    return None


def check_losses(ledger, seen, told, restored=(), spared=()):
    """Whatever is lost or has returned must be named. Returns the limits that have excused something."""
    wrong = ledger.wrong(seen)
    former = {subject: {write.state for write in ledger[subject]} for subject in wrong}
    if invented := {subject: state for subject, state in wrong.items() if isinstance(state, str) and state not in former[subject]}:
        raise Violation(UNNAMED, f"states that nobody has written: {some_of(invented)}")
    unnamed = {subject: state for subject, state in wrong.items() if not told.names(ledger, subject, state)}
    excuses = {subject: excuse(ledger, subject, state, told, restored, spared) for subject, state in unnamed.items()}
    if left := {subject: state for subject, state in unnamed.items() if not excuses[subject]}:
        raise Violation(UNNAMED, f"no verdict has named {some_of(left)}")
    return set(excuses.values())


def check_status(is_green, ledger, seen):
    """A green status needs every read to succeed, and the advice to restore objects needs one that fails or is wrong."""
    failing = {subject: state for subject, state in seen.items() if isinstance(state, Unreadable)}
    if is_green and failing:
        raise Violation(FALSE_VERDICT, f"the status is green, although reads fail: {some_of(failing)}")
    if not is_green and not ledger.wrong(seen):
        raise Violation(FALSE_VERDICT, "the status advises a restore, although every read is right")


def has_checked_all(done):
    """Whether a repair or a salvage of old disks says that it has looked at every object."""
    objects = done.last.get("objects")
    return isinstance(objects, dict) and not any([objects.get("unchecked"), objects.get("unlisted_buckets"), done.last.get("left_out")])


def check_verdict(done, seen):
    """A command that has checked every object must name each that cannot be read, and call none lost that can."""
    said = "".join(verdict_in(line) for line in done.lines if line.get("finding") != "saved")
    if has_checked_all(done) and (left := {one: state for one, state in unreadable_in(seen).items() if one.name not in said}):
        raise Violation(FALSE_VERDICT, f"{done} has ended with {done.code}, and has not named {some_of(left)}")
    lost = [line for line in done.lines if line.get("finding") == "lost" or "--lost" in done.arguments]
    lost = json.dumps([lost, done.last.get("lost")])
    failing = {subject.name for subject in unreadable_in(seen)}
    named = {one: state for one, state in seen.items() if one.kind == "object" and one.name in lost}
    if intact := {one: state for one, state in named.items() if state and one.name not in failing}:
        raise Violation(FALSE_VERDICT, f"{done} calls lost what can be read: {some_of(intact)}")


def check_kept(done, ledger, whole, seen):
    """A change that has succeeded must have kept every object that had an intact copy."""
    if dropped := {subject: state for subject, state in unreadable_in(ledger.wrong(seen)).items() if subject in whole}:
        raise Violation(FALSE_VERDICT, f"{done} has ended with 0, but objects that had an intact copy fail: {some_of(dropped)}")


def check_erased(ledger, before, after):
    """`before` and `after` were read around a salvage of all that the operator was told to erase."""
    wrong = ledger.wrong(after)
    back = {one: state for one, state in ledger.wrong(before).items() if one.kind == "object" and one not in wrong and after[one]}
    if back:
        raise Violation(ERASED, f"the erased directories have brought back {some_of(back)}")
