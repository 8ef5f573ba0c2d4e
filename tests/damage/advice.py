"""An operator who does what a refused start or `holdfast cluster status` advises, in its order, and nothing else.

    ending = advice.follow(
        machine,                                                       # launched; it may have refused to start
        launch=lambda *flags: machine.launch(paths, *flags),
        readable=lambda: {key for key in keys if can_read(key)},
        by_hand={"mount an empty disk": swap_dead_disks},              # the manual steps that this test can do, by their names in MANUAL
        words={"OLD": old_disk},                                       # values for the placeholders in commands
    )
    assert ending.is_healthy, ending

Advice consists of alternatives, which go from harmless to final. The operator takes the first one that it can do and has not done, and
waits for the advice to change. An *honest end* is advice that only has alternatives left which the test cannot do, such as a restore.
`follow` fails if advice names no step, if it stays or returns after all its steps were done, or if an object is no longer readable.
"""

import re
import shlex
import subprocess
import time
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path

from fixtures.site import HTTP, PROGRESS_S_MAX

POLL_PAUSE_S = 0.3
COMMAND_S_MAX = 300
# The status lags behind a step by some rounds of gossip, so the next alternative must not follow at once.
EFFECT_S = 20
# Advice with changing numbers could go on for ever without repeating itself.
ALTERNATIVES_MAX = 20
# This finding depends on the machine that runs the test.
HARMLESS = {"disk_low"}
NEXT_ALTERNATIVE = re.compile(r"(?<=[.;]) (?=(?:otherwise|or|else|if|only if|without one|failing that)\b)|, or (?!`)", re.IGNORECASE)
# Steps that need hands. A test provides those that its story allows.
MANUAL = {
    "bring back": r"bring (?:\w+ )?back|start (?:holdfast there|what is down|the nodes that)|put the newer data back",
    "mount the disk": r"mount (?:its|the) (?:\w+ )*?(?:disk|device)",
    "mount an empty disk": r"mount (?:an )?(?:empty|another|new) |swap (?:it|the disk)|replace (?:it|the disk)",
    "copy the disk": r"copy (?:it|them|(?:the|each|its|that|this) (?:\w+ )?(?:disk|director))|`cp -a",
    "fsck": r"fsck|(?:check|repair) (?:its|the|their) file system",
    "restore the identity": r"restore (?:the identity|`?identity)",
    "restore from a backup": r"restore (?!the identity)(?:\w+ )*?from (?:a|the|your) backup",
    "make room": r"enlarge|free (?:some )?space|make room|delete (?:unneeded|other)",
    "make it writable": r"make it writable|belongs to the user",
    "add a machine": r"add (?:a|two) (?:disk|node|machine)|let (?:a )?new machines? join|join with",
    "run another version": r"run that version|with the version of holdfast",
    "check the disk": r"check (?:the|its) (?:disk|machine)",
    "make a backup": r"make a backup",
    "delete the objects": r"delete them",
    "have a copy": r"if you have a copy|on each removed disk",
}
# The steps after these do not depend on them, so a test need not provide them.
OPTIONAL = {"check the disk", "make a backup"}
BUILT_IN = {
    "command": r"(?<!\()`holdfast ([^`]+)`",
    "rename": r"rename (/\S+) to ([\w.]+\w)",
    "stop": r"stop (?:the|this) (?:server|node)",
    "start with": r"start (?:\w+ )*?with `?(--disk-lost=[\w-]+)",
    "restart": r"restart (?:the|this) (?:server|node)|start (?:it|(?:the|this) (?:server|node))(?! once)|start again",
    "wait": r"\bwait\b|keep everything running|stop nothing|^nothing|by (?:itself|themselves)",
}


@dataclass(frozen=True)
class Advice:
    problem: str
    action: str
    is_refusal: bool = False

    def alternatives(self):
        """For each alternative, the names and matches of its steps in their order."""
        found = []
        for text in NEXT_ALTERNATIVE.split(self.action):
            steps = [(name, match) for name, words in (MANUAL | BUILT_IN).items() for match in re.finditer(words, text, re.IGNORECASE)]
            found.append(sorted(steps, key=lambda step: step[1].start()))
        return [steps for steps in found if steps]


@dataclass
class Ending:
    # The advice at an honest end, or None.
    advice: Advice | None = None
    steps: list[str] = field(default_factory=list)
    # The finished process of each command.
    commands: list[subprocess.CompletedProcess] = field(default_factory=list)

    @property
    def is_healthy(self):
        return self.advice is None


def refusal(machine):
    """What the server has advised when it ended."""
    found = re.findall(r"^error: (.*)\n +do: (.*)$", machine.logged(), re.MULTILINE)
    assert found, f"the server has ended with status {machine.launcher.returncode}, and without advice:\n{machine.logged()[-2000:]}"
    return Advice(*found[-1], is_refusal=True)


def of_status(status):
    """The most urgent advice of a status, or None."""
    if not (diagnosis := status["diagnosis"]):
        return None
    found = [(diagnosis["kind"], diagnosis["problem"], diagnosis["action"])]
    found += [(other["kind"], other["message"], other["what_to_do"]) for other in diagnosis["others"]]
    return next((Advice(problem, action) for kind, problem, action in found if kind not in HARMLESS), None)


def current(machine, within_s=PROGRESS_S_MAX):
    """The advice of the refused start, or the lines `Problem` and `Do` of the status. None if the cluster is healthy."""
    deadline = time.monotonic() + within_s
    while machine.launcher.poll() is None:
        try:
            if advice := of_status(machine.status()):
                return advice
            with HTTP.open(f"{machine.cluster.rest_endpoints[0]}/health/ready", timeout=20):
                return None
        except OSError as error:
            assert time.monotonic() < deadline, f"the server neither serves nor gives advice: {error}\n{machine.logged()[-2000:]}"
            time.sleep(POLL_PAUSE_S)
    return refusal(machine)


class Operator:
    def __init__(self, machine, launch, by_hand, words):
        assert by_hand.keys() <= MANUAL.keys(), f"{by_hand.keys() - MANUAL.keys()} are not in MANUAL"
        self.machine, self.launch, self.by_hand, self.words = machine, launch, by_hand, words
        self.ending = Ending()

    def can_do(self, steps):
        return all(name in BUILT_IN or name in OPTIONAL or name in self.by_hand for name, _ in steps)

    def stop(self):
        if self.machine.launcher.poll() is None:
            self.machine.launcher.terminate()
            self.machine.launcher.wait(PROGRESS_S_MAX)

    def run(self, text):
        arguments = [str(self.words.get(word, word)) for word in shlex.split(text)]
        unknown = [word for word in arguments if re.fullmatch(r"[A-Z_]{3,}(\.\.\.|…)?", word)]
        assert not unknown, f"`holdfast {text}` leaves open what {unknown} is; pass `words` if the operator can know that"
        usage = subprocess.run([self.machine.binary, *arguments, "--help"], capture_output=True, text=True)
        assert usage.returncode == 0, f"the advice names `holdfast {text}`, which is no command: {usage.stderr}"
        consent = ["--yes"] if re.search(r"^ +(-y, )?--yes\b", usage.stdout, re.MULTILINE) and "--yes" not in arguments else []
        # Under the server's wrapper a command meets the same bad sectors.
        machine, streams = self.machine, {"stdin": subprocess.DEVNULL, "capture_output": True, "text": True}
        command = [*machine.wrapper, machine.binary, *arguments, *consent]
        done = subprocess.run(command, cwd=machine.work, env=machine.environment(), timeout=COMMAND_S_MAX, **streams)
        print("$ holdfast", *arguments, *consent, f"\n{done.stdout}{done.stderr}", end="")
        self.ending.commands.append(done)

    def carry_out(self, steps):
        for name, match in steps:
            self.ending.steps.append(f"holdfast {match[1]}" if name == "command" else name)
            if name == "command":
                self.run(match[1])
            elif name == "rename":
                Path(match[1]).rename(Path(match[1]).with_name(match[2]))
            elif name == "stop":
                self.stop()
            elif name in ("start with", "restart"):
                self.stop()
                self.launch(*match.groups())
            elif name in self.by_hand:
                self.by_hand[name]()
        # Whoever has mended a server that is down starts it again.
        if self.machine.launcher.poll() is not None:
            self.launch()

    def next_advice(self, last, within_s):
        """Waits for other advice than `last`. A server that has ended will not change its mind."""
        deadline = time.monotonic() + within_s
        while (advice := current(self.machine)) and key_of(advice) == key_of(last) and not advice.is_refusal:
            if time.monotonic() > deadline:
                break
            time.sleep(POLL_PAUSE_S)
        return advice

    def follow(self, patience_s):
        done, advice = defaultdict(set), current(self.machine)
        for _ in range(ALTERNATIVES_MAX):
            if advice is None:
                return
            print(f"Problem: {advice.problem}\nDo:      {advice.action}")
            alternatives = advice.alternatives()
            assert alternatives, f"this advice names no step: {advice}"
            left = [(place, steps) for place, steps in enumerate(alternatives) if place not in done[key_of(advice)]]
            assert left, f"the advice goes in a circle, or has no effect: {advice}, after {self.ending.steps}"
            possible = [(place, steps) for place, steps in left if self.can_do(steps)]
            if not possible:
                self.ending.advice = advice
                return
            place, steps = possible[0]
            self.carry_out(steps)
            is_waiting = all(name == "wait" or name in OPTIONAL for name, _ in steps) and any(name == "wait" for name, _ in steps)
            last, advice = advice, self.next_advice(advice, patience_s if is_waiting or len(left) == 1 else EFFECT_S)
            # A cluster that heals may pass through the same wait twice.
            if not is_waiting or (advice and key_of(advice) == key_of(last)):
                done[key_of(last)].add(place)
        raise AssertionError(f"the advice has no end: {advice}, after {self.ending.steps}")


def key_of(advice):
    """The text of the advice with its numbers masked, so that changing counts and durations do not make it count as new advice."""
    problem = advice.problem.replace("was lost just now", "has been down for 0 s")
    return re.sub(r"(?<= )[\d.,]+(?= )|^\d+", "N", f"{problem} {advice.action}")


def follow(machine, launch, readable, by_hand=None, words=None, patience_s=PROGRESS_S_MAX):
    """Follows the advice until the cluster is healthy or at an honest end. `readable` returns a set, and is asked if the server runs."""
    operator = Operator(machine, launch, by_hand or {}, words or {})

    def readable_now():
        advice = current(machine)
        return set() if advice and advice.is_refusal else readable()

    before = readable_now()
    operator.follow(patience_s)
    lost = before - readable_now()
    assert not lost, f"{sorted(lost)} could be read before {operator.ending.steps}, and cannot now"
    return operator.ending
