"""Draws the story of a seed.

Faults within the budget heal by themselves, and other tests cover them. So a step mostly strikes several members, and often
exactly those that the step before has spared, because they hold the last copies.
"""

import random

from explorer.faults import FAULTS
from explorer.shapes import SHAPES
from explorer.story import Interruption, Step, Story
from explorer.world import NEW_HOSTS

STEP_COUNTS = (2, 2, 2, 3, 3, 3, 4, 5)
SPARED_SHARE, INTERRUPTED_SHARE = 0.8, 0.3
# An offline salvage ends within the first of these times, and a recovery is waiting by the last.
INTERRUPT_MS_MIN, INTERRUPT_MS_MAX = 20, 2000
# After these steps a member has no data of its own, so they spare at least one.
EMPTYING = {"lose", "wipe", "swap", "drain"}
# A story tends to begin with steps that leave the cluster serving, and to end with one that takes members or copies away.
EARLY = {"snapshot", "stop", "start", "grow", "rot-record", "rot-body", "rot-piece"}
LATE = {"lose", "drain", "copies", "restore", "swap"}
OFF_PHASE_FACTOR, FORK_FACTOR = 0.15, 8


class Sketch:
    """What the steps so far should have done to the members."""

    def __init__(self, shape, draw):
        self.shape, self.draw = shape, draw
        self.members = shape.members()
        self.stopped, self.emptied, self.swapped, self.saved, self.struck = set(), set(), set(), set(), set()

    def candidates(self, verb):
        chosen = {"start": self.stopped, "restore": self.saved, "stop": set(self.members) - self.stopped}.get(verb, self.members)
        return [member for member in self.members if member in chosen and (verb in EMPTYING or member not in self.emptied)]

    def weight(self, verb, is_last):
        factor = OFF_PHASE_FACTOR if verb in (EARLY if is_last else LATE) else 1
        if self.saved:
            # A snapshot harms nothing until it is restored, and most if the other members are away then.
            factor = {"restore": 99 if is_last else 1, "stop": 1 if self.stopped else FORK_FACTOR, "snapshot": 0}.get(verb, factor)
        return 0 if verb == "snapshot" and is_last else factor * self.shape.verbs[verb]

    def victims(self, verb):
        candidates, draw = self.candidates(verb), self.draw
        if verb == "restore" and draw.random() < SPARED_SHARE:
            # These go on without the stopped members, so the history forks.
            return [member for member in candidates if member not in self.stopped]
        spared = [member for member in candidates if member not in self.struck]
        if self.struck and spared and draw.random() < SPARED_SHARE:
            return spared
        majority = len(self.members) // 2 + 1
        minority = max(1, len(self.members) - majority)
        # These steps strike a minority, so that the next one can strike the majority that has the last copies.
        counts = [minority] * 4 + [majority] if verb.startswith(("rot-", "wipe")) else [minority] + [majority] * 4
        return sorted(draw.sample(candidates, min(draw.choice([*counts, len(self.members)]), len(candidates))))

    def step(self, verb):
        """Returns None if the step is impossible now."""
        is_whole = not self.stopped and not self.emptied
        if verb not in FAULTS:
            return Step(verb)
        if verb == "copies":
            return Step(verb, (self.draw.choice("112"),)) if is_whole and len(self.members) > 1 else None
        if verb == "grow":
            added = NEW_HOSTS[: 2 if len(self.members) == 1 else 1]
            if not is_whole or len(self.members) > len(self.shape.members()):
                return None
            self.members += added
            return Step(verb, tuple(added))
        victims = self.victims(verb)
        if not victims or (verb in EMPTYING and self.emptied.union(victims) >= set(self.members)):
            return None
        if verb == "swap" and self.swapped.union(victims) >= set(self.shape.members()):
            # The founders would found a new cluster, because their settings name no member that has joined later (limits.md).
            return None
        if (verb == "drain" and not is_whole) or (verb == "stop" and len(self.members) == 1):
            return None
        self.note(verb, set(victims))
        return Step(verb, tuple(victims))

    def note(self, verb, victims):
        self.struck = victims
        if verb in ("lose", "drain"):
            self.members = [member for member in self.members if member not in victims]
            self.stopped -= victims
        self.emptied |= victims if verb in EMPTYING and verb != "drain" else set()
        self.swapped |= victims if verb == "swap" else set()
        self.saved = {"snapshot": victims, "restore": set()}.get(verb, self.saved)
        self.stopped = {"stop": self.stopped | victims, "start": self.stopped - victims}.get(verb, self.stopped)


def story_of(seed, shape_name=None):
    draw = random.Random(seed)
    [drawn] = draw.choices(list(SHAPES), [shape.weight for shape in SHAPES.values()])
    shape_name = shape_name or drawn
    shape, count, steps = SHAPES[shape_name], draw.choice(STEP_COUNTS), []
    sketch = Sketch(shape, draw)
    while len(steps) < count:
        [verb] = draw.choices(list(shape.verbs), [sketch.weight(verb, len(steps) + 1 == count) for verb in shape.verbs])
        steps += filter(None, [sketch.step(verb)])
    after_ms = round(INTERRUPT_MS_MIN * (INTERRUPT_MS_MAX / INTERRUPT_MS_MIN) ** draw.random())
    interruption = Interruption(draw.choice([1, 1, 2, 3]), after_ms) if draw.random() < INTERRUPTED_SHARE else None
    return Story(shape_name, seed, tuple(steps), interruption)
