"""A sequence as data, and as the line that replays it.

    three-nodes 17: rot-body a; drain b c; interrupt 1 250

The seed after the shape draws the bytes that a step hits. The last clause kills the operator's first command after 250 ms.
"""

from typing import NamedTuple


class Step(NamedTuple):
    verb: str
    # The names of the members that it strikes, or a number.
    words: tuple[str, ...] = ()

    def __str__(self):
        return " ".join((self.verb, *self.words))


class Interruption(NamedTuple):
    # Counted from 1.
    command_number: int
    after_ms: int

    def __str__(self):
        return f"interrupt {self.command_number} {self.after_ms}"


class Story(NamedTuple):
    shape: str
    seed: int
    steps: tuple[Step, ...]
    interruption: Interruption | None = None

    def __str__(self):
        return f"{self.shape} {self.seed}: " + "; ".join(map(str, filter(None, (*self.steps, self.interruption))))


def parse(line):
    head, _, clauses = line.partition(":")
    shape, seed = head.split()
    steps = [Step(words[0], tuple(words[1:])) for words in map(str.split, clauses.split(";")) if words]
    interruption = Interruption(*map(int, steps.pop().words)) if steps and steps[-1].verb == "interrupt" else None
    return Story(shape, int(seed), tuple(steps), interruption)
