"""What each key may hold after the writes of clients, the commands of an operator, and the work of lifecycle rules.

`gauntlet/oracle.py` lists whole states. That cannot follow a rule which may remove any old version at any time. So this model
keeps three lists for each key, and `age` widens them by all that the rules may do, however late they do it.

**Invariant**: a list is widened only by what the manual allows. It is narrowed to an observation only after that was judged.

**Weak**: delete markers and the order of noncurrent versions are not judged. The gauntlet's rounds of faults do that.
"""

from dataclasses import dataclass, field, replace

from gauntlet.oracle import ANY, EXPIRING_TAG, Version, current


@dataclass(frozen=True)
class Rules:
    """What lifecycle rules may do. While days have their real length, they may do nothing."""

    expires_tagged: bool = False
    expires_all: bool = False
    removes_noncurrent: bool = False


def content(version):
    """Identifies a write, whatever has copied it since."""
    return version and (version.digest, version.metadata)


def copy_of(version):
    return version and version._replace(id=ANY, etag=ANY, encryption=ANY)


def distinct(versions):
    # `ANY` equals everything, so a comparison would drop the wrong ones.
    return tuple({repr(version): version for version in versions}.values())


@dataclass(frozen=True)
class History:
    # What a get may return. `None` stands for no object.
    currents: tuple[Version | None, ...] = (None,)
    # The versions that must exist. A bucket without versioning has none.
    kept: tuple[Version, ...] = ()
    # All that the key has ever been acknowledged to hold, once for each tag. Other bytes must never appear.
    written: tuple[Version, ...] = ()

    def becoming(self, *versions):
        """One of these is current from now on."""
        return replace(self, currents=distinct(versions), written=distinct((*self.written, *filter(None, versions))))

    def or_becoming(self, *versions):
        return self.becoming(*self.currents, *versions)

    def keeping(self, *versions):
        return replace(self, kept=distinct((*self.kept, *versions)))

    def without(self, is_gone):
        return replace(self, kept=tuple(version for version in self.kept if not is_gone(version)))

    def aged(self, rules):
        is_due = any(one and (rules.expires_all or rules.expires_tagged and one.tag == EXPIRING_TAG) for one in self.currents)
        aged = self.or_becoming(None) if is_due else self
        return aged.without(lambda version: rules.removes_noncurrent and not aged.is_surely_current(version))

    def is_surely_current(self, version):
        return all(one and one.id is not ANY and one.id == version.id for one in self.currents)

    def synced_from(self, sources):
        """`sync` copies one of these, or leaves an object that has the same bytes. It leaves a key that the source lacks."""
        digests = [source and source.digest for source in sources]
        unchanged = [one for one in self.currents if None in digests or one and one.digest in digests]
        return self.becoming(*map(copy_of, filter(None, sources)), *unchanged)

    def rewound_to(self, then, keeps_new):
        """A rewind does not undo a change of tags, so the version may come back with any tag that it has had."""
        contents = [content(version) for version in then.currents]
        absent = () if None not in contents else self.currents if keeps_new else (None,)
        return self.becoming(*(copy_of(version) for version in self.written if content(version) in contents), *absent)

    def problems(self, state):
        """Judges the versions that a site has, oldest first."""
        found, allowed = [], "\n  or\n    ".join(map(str, self.currents))
        if current(state) not in self.currents:
            found.append(f"the current version is\n    {current(state)}\n  instead of\n    {allowed}")
        found += [f"this version is lost:\n    {version}" for version in self.kept if version._replace(tag=ANY) not in state]
        contents = [content(version) for version in self.written]
        return found + [f"nobody wrote this version:\n    {one}" for one in state if one.digest and content(one) not in contents]

    def resolved(self, state, has_versions):
        objects = tuple(version for version in state if version.digest)
        return History((current(state),), objects if has_versions else (), distinct((*self.written, *objects)))


def failed_back(base, first, second, has_whole_queue=True):
    """A key after a failback. `base` is what both sites had at the promotion, and the others add what clients did at each since."""
    if second.currents == base.currents and second.written == base.written:
        currents = first.currents if first.written != base.written or first.currents != base.currents else second.currents
    elif first == base or all(one and content(one) not in map(content, base.written) for one in second.currents):
        currents = second.currents
    else:
        # The manual says who wins only if the second site has written a new object.
        currents = (*first.currents, *second.currents)
    if not has_whole_queue and None in second.currents:
        # The first site cannot prove that its object had arrived, so it keeps that (rule M14).
        currents = (*currents, *first.currents)
    unsent = [version for version in first.kept if version not in base.kept]
    return History((), second.kept, distinct((*first.written, *second.written))).becoming(*currents).keeping(*unsent)


@dataclass
class Model:
    """One bucket."""

    has_versions: bool = False
    rules: Rules = Rules()
    keys: dict[str, History] = field(default_factory=dict)

    def __getitem__(self, name):
        return self.keys.get(name, History())

    def __setitem__(self, name, history):
        self.keys[name] = history.aged(self.rules)

    def snapshot(self):
        return replace(self, keys=dict(self.keys))

    def set_rules(self, rules):
        self.rules, self.keys = rules, {name: history.aged(rules) for name, history in self.keys.items()}

    def differences(self, found):
        return [f"{name}: {problem}" for name in sorted({*self.keys, *found}) for problem in self[name].problems(found.get(name, ()))]

    def resolve(self, found):
        for name in {*self.keys, *found}:
            self[name] = self[name].resolved(found.get(name, ()), self.has_versions)
