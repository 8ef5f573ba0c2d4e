"""Reads the advice of a status, a command or a refused start from its field `next`.

Advice that has only a sentence is read by the patterns of `damage/advice.py`. Runs count that, because a program cannot follow it.
"""

import re
import shlex
from typing import NamedTuple

from damage.advice import HARMLESS
from damage.advice import Advice as Sentence

# The kind of each step that `damage/advice.py` finds in a sentence, and of each command by the words that it has.
KINDS_OF_PHRASES = {
    "bring back": "bring_back",
    "mount the disk": "mount_disk",
    "mount an empty disk": "mount_empty_disk",
    "copy the disk": "copy_disks",
    "restore from a backup": "restore_objects",
    "add a machine": "add_machine",
    "check the disk": "check_disk",
    "make a backup": "back_up",
    "start with": "start",
    "restart": "start",
    "stop": "stop",
    "wait": "wait",
}
KINDS_OF_WORDS = {
    "--give-up": "give_up",
    "--admit": "admit",
    "recover": "recover",
    "--as-last-copy": "salvage_as_last_copy",
    "--free-left-out": "free_left_out",
    "salvage": "salvage",
    "--lost": "list_lost",
    "repair": "repair",
    "add": "add",
}


class AdviceStep(NamedTuple):
    kind: str
    command: tuple = ()
    members: tuple = ()
    paths: tuple = ()

    def __str__(self):
        return " ".join(self.command or (self.kind, *self.members, *self.paths))


class Advice(NamedTuple):
    """Equal advice is the same advice, whatever the figures in its sentence."""

    # The kind of a finding, a command, or the refusal of a machine.
    source: str
    ways: tuple
    is_prose: bool = False
    # The machine that has refused to start.
    host: str = ""

    def __str__(self):
        return f"{self.source}: " + " | ".join(", ".join(map(str, way)) for way in self.ways)

    def kinds(self):
        return {step.kind for way in self.ways for step in way}


def step_of_phrase(name, match):
    if name == "command":
        words = shlex.split(match[1])
        return AdviceStep(next((kind for word, kind in KINDS_OF_WORDS.items() if word in words), "mention"), ("holdfast", *words))
    return AdviceStep(KINDS_OF_PHRASES.get(name, "other"), match.groups() if name == "start with" else ())


def step_of_json(step):
    # A start has no command, because only the operator knows the server's flags. Its text names the one to add.
    flags = [word.strip("`,.:;") for word in step["text"].split() if step["kind"] == "start" and "--disk-lost=" in word]
    return AdviceStep(step["kind"], tuple(step["command"] or flags[:1]), tuple(step["members"]), tuple(step["paths"]))


def advice_of(source, next_steps, sentence, host=""):
    ways = tuple(tuple(map(step_of_json, way["steps"])) for way in (next_steps or {}).get("ways", ()))
    if (advice := Advice(source, ways, host=host)).kinds() - {"other"}:
        return advice
    ways = [[step_of_phrase(*phrase) for phrase in phrases] for phrases in Sentence("", sentence).alternatives()]
    ways = [tuple(step for step in way if step.kind != "mention") for way in ways]
    return Advice(source, tuple(filter(None, ways)), is_prose=True, host=host)


def of_status(status):
    """The most urgent advice, or None if the status is green."""
    if not (diagnosis := status["diagnosis"]):
        return None
    found = [(diagnosis["kind"], diagnosis.get("next"), diagnosis["action"])]
    found += [(other["kind"], other.get("next"), other["what_to_do"]) for other in diagnosis["others"]]
    return next((advice_of(*one) for one in found if one[0] not in HARMLESS), None)


def of_outcome(done):
    """The advice at the end of a command, or None."""
    next_steps = done.failure.get("next") or done.last.get("next")
    if not (next_steps or done.failure):
        return None
    # In the sentence of a command, these only refer to the status, or to the command itself.
    sentence = re.sub(r"`holdfast (recover|salvage)`", "", done.failure.get("advice", ""))
    return advice_of(" ".join(word for word in done.arguments if "/" not in word), next_steps, sentence)
