"""Shrinks a failing story, until leaving out any step, member or interruption makes it pass or fail in another way."""


def simpler(story):
    """The stories that lack one thing, the largest first."""
    steps = story.steps
    if story.interruption:
        yield story._replace(interruption=None)
    for at in reversed(range(len(steps))):
        yield story._replace(steps=steps[:at] + steps[at + 1 :])
    for at, step in enumerate(steps):
        for word in step.words if len(step.words) > 1 else ():
            fewer = step._replace(words=tuple(other for other in step.words if other != word))
            yield story._replace(steps=(*steps[:at], fewer, *steps[at + 1 :]))


def shrunk(story, still_fails):
    """Each story is tried once, because a run takes half a minute."""
    passing = set()
    while True:
        for candidate in simpler(story):
            if candidate.steps and candidate not in passing and still_fails(candidate):
                story = candidate
                break
            passing.add(candidate)
        else:
            return story
