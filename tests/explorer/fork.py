"""A restore while every other member is away. The cluster may never learn of it (docs/internals/protocol/limits.md, rule U5)."""

from collections import Counter
from typing import NamedTuple


class Start(NamedTuple):
    members: set
    # The other members that were running, and so have heard of it.
    listeners: set


def can_expose(restored, before, after, shelved=frozenset()):
    """Whether another member has started while it still knew of more starts of a restored one than that had made again (rule S1).

    `before` has the starts between the snapshot and the restore, and `after` those since. A member in `shelved` has got an empty disk.
    """
    counts = Counter()
    for start in after:
        counts.update(start.members)
        for other in start.members - restored - shelved:
            heard = Counter(member for earlier in before if other in earlier.listeners for member in earlier.members)
            if any(counts[member] <= heard[member] > 0 for member in restored):
                return True
    return False


class Fork:
    # What a member logs when the others have exposed it.
    EXPOSED = b"is an old copy: another member knows"

    def __init__(self, world, restored, writes):
        """`writes` has the last write of each subject whose record only the other members hold."""
        self.world, self.restored, self.writes = world, restored, writes
        self.away = set(world.stopped) - restored
        self.snapshot_at, self.restore_at = max(world.snapshot_at[member] for member in restored), len(world.starts)
        self.exposures = self.count_exposures()
        # For each other member that was emptied after the restore, how many starts there had been by then.
        self.emptied_at = {}

    def note_step(self, step):
        for member in set(step.words) - self.restored:
            if step.verb in ("wipe", "swap"):
                self.emptied_at.setdefault(member, len(self.world.starts))
            elif step.verb == "restore":
                self.emptied_at.pop(member, None)

    def starts_since_restore(self):
        """An emptied member has neither the later history nor the memory that exposes a snapshot, so its starts do not count."""
        for number, start in enumerate(self.world.starts[self.restore_at :], self.restore_at):
            yield start._replace(members=start.members - {member for member, at in self.emptied_at.items() if at <= number})

    def count_exposures(self):
        return sum(machine.log.read_bytes().count(self.EXPOSED) for machine in self.world.machines.values())

    def undone(self, ledger, seen):
        """The subjects that the limit excuses. Once the others have returned, the histories merge, so nothing may be missing."""
        before, after = self.world.starts[self.snapshot_at : self.restore_at], list(self.starts_since_restore())
        if self.count_exposures() > self.exposures or can_expose(self.restored, before, after, self.world.ever_shelved):
            return set()
        is_merged = any(start.members & self.away for start in after) and not self.away & self.world.ever_shelved
        kept_out = {subject for subject, write in self.writes.items() if ledger.last(subject) is write}
        return {subject for subject in kept_out if not is_merged or seen[subject] is not None}
