"""What each key may hold, derived only from the requests that clients sent and the answers that they got.

A *state* is the tuple of a key's versions, oldest first. A key has one writer, so it has exactly one state while all its writes are
answered. A write with an unknown outcome may take effect at any later time. Its key therefore keeps both states and is *retired*:
clients go on reading it, but write other keys. So doubts never accumulate, and never excuse the loss of an acknowledged write.

**Weak**: `clients.py` overwrites no key after an unknown outcome, except by the retry of a conditional write. `plain_writers.py` does,
once the doubtful request can no longer take effect.
"""

from typing import NamedTuple
from unittest.mock import ANY

EXPIRING_TAG = "expire"


class Violation(Exception):
    """The product has broken a promise."""


class Unreadable(NamedTuple):
    """Stands for the digest that a failed read has not returned."""

    error: str


class Version(NamedTuple):
    # Id and ETag are `ANY` until an answer has named them.
    id: str = ANY
    etag: str | None = ANY
    # The hash of the body. A delete marker has none.
    digest: str | None = None
    metadata: str | None = None
    encryption: str | None = None
    tag: str | None = None
    is_held: bool = False
    # The mode, and the end in Unix seconds.
    retention: tuple[str, int] | None = None


MARKER = Version(etag=None)


def current(state):
    return state[-1] if state and state[-1].digest else None


def digest_of(state):
    return state[-1].digest if state else None


def by_id(state, version_id):
    return next((version for version in state if version.id is not ANY and version.id == version_id), None)


def replaced(state, old, *new):
    # A search by equality could find a marker whose id is `ANY`.
    at = [version is by_id(state, old.id) for version in state].index(True)
    return (*state[:at], *new, *state[at + 1 :])


class Key:
    def __init__(self, bucket, name, has_versions):
        self.bucket, self.name, self.has_versions = bucket, name, has_versions
        self.states = [()]
        self.is_retired = False
        # The digests of all bodies that were ever current, or may have been.
        self.digests = set()
        self.imported_ids = []
        # The version that a lifecycle rule may select, and whether the tag that selects it was acknowledged.
        self.expiring, self.must_expire = None, False

    def __str__(self):
        return f"{self.bucket}/{self.name}"

    @property
    def state(self):
        """The state after the last acknowledged write."""
        return self.states[0]

    def after_put(self, version):
        return (*self.state, version) if self.has_versions else (version._replace(id="null"),)

    def after_delete(self, marker_id=ANY):
        return (*self.state, MARKER._replace(id=marker_id)) if self.has_versions else ()

    def with_lower_rank(self, version):
        """The states in which a plain write has failed before it was lifted above the earlier ones (rule V3).

        Up to 0.4.0, ticks lie up to 20 s ahead after a restart. Imported versions always rank lowest.
        """
        lowest = sum(one.id is not ANY and one.id in self.imported_ids for one in self.state)
        return [(*self.state[:at], version, *self.state[at:]) for at in range(lowest, len(self.state))]

    def acknowledge(self, state):
        self.states = [state]
        self.digests |= {digest_of(state)} - {None}

    def doubt(self, *states):
        self.states, self.is_retired = [*self.states, *states], True
        self.digests |= set(map(digest_of, states)) - {None}

    def expire(self, version):
        """Allows the states of an expiry: a delete marker above the version if it is current, and then the version's removal."""
        self.expiring, self.must_expire = version, not self.is_retired
        if self.has_versions and version == self.states[-1][-1]:
            self.doubt((*self.states[-1], MARKER))
        self.doubt(replaced(self.states[-1], version))

    def check(self, what, seen, view=lambda state: state):
        """`view` says what the request would have shown of a state."""
        allowed = [view(state) for state in self.states]
        if seen not in allowed:
            raise Violation(f"{self}: {what} shows\n    {seen}\n  instead of\n    " + "\n  or\n    ".join(map(str, allowed)))

    def is_foreign(self, digest):
        """Whether a read has returned a body that nobody has written to this key."""
        return isinstance(digest, str) and digest not in self.digests

    def judge_reads(self, seen):
        """Judges the digest that each node has returned. Returns at most one problem of each kind: lost, corrupt and broken."""
        allowed = list(map(digest_of, self.states))
        kinds = {"corrupt" if self.is_foreign(digest) else "lost" for digest in seen.values() if digest not in allowed}
        problems = {kind: f"{self} is {kind}: the nodes return {seen} instead of one of {allowed}" for kind in kinds}
        if not seen:
            problems["lost"] = f"{self} was read through no node"
        if len(set(seen.values())) > 1:
            problems["broken"] = f"{self}: the nodes differ: {seen}"
        return problems


class Oracle:
    def __init__(self):
        self.keys = {}
        # The source and the target of each move whose outcome is unknown.
        self.doubtful_moves = []
        self.deleted_buckets = set()

    def new_key(self, bucket, name, has_versions):
        key = self.keys[bucket, name] = Key(bucket, name, has_versions)
        return key

    def doubted(self, bucket):
        """The names of the keys that may be in more than one state."""
        return {key.name for key in self.keys.values() if key.bucket == bucket and len(key.states) > 1}

    def end_expiry(self):
        """From now on, a version that should have expired is a violation."""
        for key in self.keys.values():
            if key.must_expire:
                key.acknowledge(key.states[-1])

    def resolve(self, found):
        """Settles each unknown outcome by what the cluster holds, so that replica and backup must match that exact state."""
        for place, key in self.keys.items():
            key.acknowledge(found.get(place, ()))

    def differences(self, site, found):
        """Judges all that a site holds, given as the state of each (bucket, name)."""
        problems = [f"{bucket}/{name}: {site} has a key that nobody wrote" for bucket, name in found.keys() - self.keys.keys()]
        for place, key in self.keys.items():
            try:
                key.check(site, found.get(place, ()))
            except Violation as violation:
                problems.append(str(violation))
        for source, target in self.doubtful_moves:
            if not any(current(found.get((key.bucket, key.name), ())) for key in (source, target)):
                problems.append(f"{source}: {site} has lost the object in its move to {target}")
        return problems
