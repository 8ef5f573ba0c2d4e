"""Plants losses into what a site holds, to prove that the oracle sees them."""

import pytest

from gauntlet.oracle import MARKER, Oracle, Version, Violation, current, replaced
from gauntlet.tally import ACKNOWLEDGED_PER_MINUTE_MIN, Tally

OLD = Version("1", "etag-1", "old", "metadata", "AES256", "tag", True, ("GOVERNANCE", 1_000))
NEW = Version("2", "etag-2", "new")
LATE = Version("3", "etag-3", "late")
HIDDEN = MARKER._replace(id="4")


def written(*versions, has_versions=True):
    oracle = Oracle()
    key = oracle.new_key("bucket", "key", has_versions)
    for version in versions:
        key.acknowledge(key.after_put(version))
    return oracle, key


def accepts(oracle, *state):
    return not oracle.differences("the site", {("bucket", "key"): state} if state else {})


def test_lost_surplus_reordered_and_altered_versions_are_seen():
    oracle, _ = written(OLD, NEW)
    assert accepts(oracle, OLD, NEW)
    for state in [(), (OLD,), (NEW,), (NEW, OLD), (OLD, NEW, NEW), (OLD, NEW, HIDDEN)]:
        assert not accepts(oracle, *state), state
    for field in Version._fields:
        assert not accepts(oracle, OLD._replace(**{field: None}), NEW), field


def test_a_deleted_object_that_returns_and_an_unwritten_key_are_seen():
    oracle, key = written(OLD, has_versions=False)
    before = key.state
    key.acknowledge(key.after_delete())
    assert accepts(oracle) and not accepts(oracle, *before)
    assert oracle.differences("the site", {("bucket", "other"): before})


def test_a_failed_put_may_rank_low_but_displaces_nothing():
    oracle, key = written(OLD, NEW, HIDDEN)
    key.imported_ids = [OLD.id]
    key.doubt(*key.with_lower_rank(Version(digest="late")))
    assert accepts(oracle, OLD, LATE, NEW, HIDDEN) and accepts(oracle, OLD, NEW, LATE, HIDDEN)
    for state in [(LATE, OLD, NEW, HIDDEN), (OLD, LATE, HIDDEN), (OLD, LATE, HIDDEN, NEW), (OLD, LATE, NEW, LATE, HIDDEN)]:
        assert not accepts(oracle, *state), state


def test_an_unknown_outcome_excuses_only_its_own_write():
    oracle, key = written(OLD, NEW)
    key.doubt(key.after_put(Version(digest="late")))
    assert key.is_retired and accepts(oracle, OLD, NEW) and accepts(oracle, OLD, NEW, LATE)
    for state in [(OLD, LATE), (OLD, NEW, LATE, LATE), (OLD, NEW, HIDDEN), (OLD, NEW, LATE._replace(digest="torn"))]:
        assert not accepts(oracle, *state), state
    for stale in (OLD, None):
        with pytest.raises(Violation):
            key.check("a get", stale, current)


def test_a_removal_takes_no_marker_whose_id_is_unknown():
    assert replaced((MARKER, OLD, HIDDEN), HIDDEN) == (MARKER, OLD)


def test_an_expiry_must_take_its_version_and_no_other():
    oracle, key = written(OLD, NEW)
    key.expire(NEW)
    assert accepts(oracle, OLD, NEW) and accepts(oracle, OLD, NEW, HIDDEN)
    assert not accepts(oracle, OLD) and not accepts(oracle, HIDDEN)
    oracle.end_expiry()
    assert accepts(oracle, OLD, HIDDEN) and not accepts(oracle, OLD, NEW, HIDDEN)


def test_an_interrupted_move_must_leave_one_object():
    oracle, source = written(NEW)
    target = oracle.new_key("bucket", "target", True)
    source.doubt(source.after_delete())
    target.doubt(target.after_put(NEW))
    oracle.doubtful_moves.append((source, target))
    assert accepts(oracle, NEW) and not accepts(oracle, NEW, HIDDEN)
    assert not oracle.differences("the site", {("bucket", "key"): (NEW, HIDDEN), ("bucket", "target"): (NEW,)})


def test_a_run_that_proves_too_little_is_seen(tmp_path):
    tally = Tally(tmp_path)
    tally.acknowledged["put"], tally.faults["kill"] = ACKNOWLEDGED_PER_MINUTE_MIN, 1
    assert not tally.shortfalls(["put", "kill"], minutes=1)
    assert tally.shortfalls(["put", "copy"], minutes=1) and tally.shortfalls(["put"], minutes=2)
    tally.unknown["put"] = ACKNOWLEDGED_PER_MINUTE_MIN
    assert tally.shortfalls(["put"], minutes=1)
