"""Plants violations into the answers of fake nodes, to prove that the run for availability sees them."""

import json
from argparse import Namespace
from contextlib import nullcontext
from itertools import combinations
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from faults.world import World, linked

from gauntlet import ending, nemesis, partitions, plain_writers
from gauntlet.oracle import Key, Oracle, Unreadable, Version
from gauntlet.s3 import InternalError, Reply, Unavailable, Unknown, digest
from gauntlet.tally import Tally

BODIES = [bytes([number]) * 10_000 for number in range(3)]
OLD, ACKNOWLEDGED, DOUBTFUL = map(digest, BODIES)


@pytest.fixture
def tally(tmp_path):
    return Tally(tmp_path)


def written(*writes):
    """Each write is a digest, or None for a deletion, and whether it was acknowledged."""
    key = Key("bucket", "key", False)
    for body_digest, is_acknowledged in writes:
        state = key.after_put(Version(digest=body_digest)) if body_digest else key.after_delete()
        (key.acknowledge if is_acknowledged else key.doubt)(state)
    return key


def usual_key():
    return written((OLD, True), (ACKNOWLEDGED, True), (DOUBTFUL, False))


def kinds(key, *digests):
    return set(key.judge_reads(dict(enumerate(digests))))


def test_the_last_acknowledged_write_or_a_later_one_passes():
    assert not kinds(usual_key(), ACKNOWLEDGED, ACKNOWLEDGED) and not kinds(usual_key(), DOUBTFUL, DOUBTFUL)
    assert not kinds(written((OLD, True), (None, True)), None) and not kinds(written((OLD, False)), None)
    assert not kinds(written((OLD, True), (None, False)), OLD) and not kinds(written((OLD, True), (None, False)), None)


def test_a_missing_older_unreadable_or_unread_object_is_lost():
    for seen in ([None], [OLD], [Unreadable("503")], []):
        assert kinds(usual_key(), *seen) == {"lost"}, seen
    assert kinds(written((OLD, True), (None, True)), OLD) == {"lost"}
    assert kinds(written((DOUBTFUL, False), (ACKNOWLEDGED, True)), DOUBTFUL) == {"lost"}


def test_one_node_that_differs_is_enough():
    assert kinds(usual_key(), ACKNOWLEDGED, OLD, ACKNOWLEDGED) == {"lost", "broken"}
    assert kinds(usual_key(), ACKNOWLEDGED, DOUBTFUL) == {"broken"}


def test_a_flipped_mixed_shortened_or_foreign_body_is_corrupt():
    body = BODIES[1]
    for wrong in (body[:-1] + b"\3", body[:4096] + BODIES[2][4096:], body[:-1], b"", b"of another key"):
        assert kinds(usual_key(), digest(wrong)) == {"corrupt"}


def test_a_final_read_retries_nothing_but_a_503():
    for error, has_failed in [(Unavailable(), False), (InternalError(), True), (Unknown("a broken connection"), True)]:
        assert isinstance(ending.final_read(Mock(read=Mock(side_effect=[error, OLD])), usual_key()), Unreadable) == has_failed


@pytest.mark.parametrize(("names", "violations"), [({"key"}, 0), (set(), 1), ({"key", "other"}, 1)])
def test_a_listing_must_equal_the_reads(tally, names, violations):
    ending.compare_nodes(tally, [Mock(read=lambda _: ACKNOWLEDGED, names=lambda _: names)], [usual_key()])
    assert len(tally.violations) == violations


@pytest.mark.parametrize(
    ("answers", "is_excused", "violations"),
    [([[1, 1, 1]], False, 0), ([[1, 2, 1]], False, 2), ([[1, 1]], False, 2), ([[1, 2, 1]], True, 1)],
)
def test_homes_must_agree(tally, monkeypatch, answers, is_excused, violations):
    monkeypatch.setattr(ending, "READ_REPAIR_S_MAX", -1)
    replies = [Reply(200, {}, json.dumps({"clocks": [{"clock": clock} for clock in clocks]})) for clocks in answers]
    key = usual_key()
    ending.compare_homes(tally, [Mock(send=Mock(side_effect=replies))], [key], [key] * is_excused)
    assert len(tally.violations) == violations


@pytest.mark.parametrize(
    ("first", "second", "violations"),
    [
        ({"damaged": 1, "differences": 1}, {}, 0),
        ({"unhealed": {"count": 1}}, {}, 1),
        ({"left_out": ["host1"]}, {}, 1),
        ({}, {"damaged": 1}, 1),
        ({}, {"differences": 1}, 1),
    ],
)
def test_the_first_repair_must_heal_all(tally, first, second, violations):
    report, changes = {}, [first, second]

    def rest(method, _):
        if method == "POST":
            report.update({"running": False, "damaged": 0, "differences": 0, "unhealed": {"count": 0}, "left_out": []} | changes.pop(0))
        return {"repair": dict(report)}

    ending.repair_twice(tally, [Mock(rest=rest)])
    assert len(tally.violations) == violations


@pytest.mark.parametrize(
    ("before", "after", "violations"),
    [(["a", "b"], [], 0), (["a"], [], 1), (["a", "b", "b"], [], 1), (["a", "b"], ["a"], 1)],
)
def test_both_siblings_must_stay_until_a_put_replaces_them(tally, before, after, violations):
    store = Mock(siblings=Mock(side_effect=[(before, "context"), ([*after, digest(b"merged")], "context")]))
    ending.merge_siblings(tally, [store], usual_key(), ["b", "a"])
    assert len(tally.violations) == violations


def writer_with(tally, monkeypatch, world, **requests):
    monkeypatch.setattr(plain_writers, "RETRY_PAUSES_S", (0, 0, 0))
    options = Namespace(seed=1, unfenced=False, light=True, pace_s=None)
    return plain_writers.PlainWriter(0, options, [Mock(tally=tally, **requests)] * 5, world, Oracle())


@pytest.mark.parametrize(("killed", "failed_requests"), [(3, 1), (4, 0)])
def test_a_write_may_fail_only_without_two_nodes(tally, monkeypatch, killed, failed_requests):
    world = World()
    for node in range(killed):
        world.mark(node, "killed")
    writer = writer_with(tally, monkeypatch, world, send=Mock(side_effect=Unavailable()))
    writer.put(writer.keys[3])
    assert tally.violation_kinds["failed_requests"] == len(tally.violations) == failed_requests
    assert len(writer.keys[3].states) == 2


@pytest.mark.parametrize(("message", "violations"), [("500", 1), ("500: the last copy is damaged", 0)])
def test_a_retry_hides_no_internal_error(tally, monkeypatch, message, violations):
    writer = writer_with(tally, monkeypatch, World(), send=Mock(side_effect=[InternalError(message), None]))
    writer.put(writer.keys[3])
    assert len(tally.violations) == violations and tally.acknowledged["put"] == 1


def test_a_body_or_a_key_that_nobody_wrote_is_seen_during_the_load(tally, monkeypatch):
    writer = writer_with(tally, monkeypatch, World(), read=lambda *_: OLD, names=lambda *_: {"w0/k0", "w0/other"})
    writer.get(writer.stores[0])
    writer.list(writer.stores[0])
    assert tally.violation_kinds == {"corrupt": 2}


def ignore(*_):
    return None


class FakeServer:
    hosts = SimpleNamespace(drop=ignore, pass_again=ignore)
    launcher, clock = SimpleNamespace(poll=ignore, pid=None), SimpleNamespace(set=ignore)
    device, root = SimpleNamespace(nearly_full=nullcontext), None
    power_on = power_off = ignore

    def __init__(self, slot):
        self.slot, self.host = slot, f"host{slot}"

    def children(self):
        return []


class InstantNemesis(partitions.PartitionNemesis):
    def __init__(self, seed):
        super().__init__(seed, SimpleNamespace(tally=SimpleNamespace(fault=ignore, record=ignore), servers=list(map(FakeServer, range(5)))))
        self.times = []

    def play(self, plan):
        self.times += [entry[:2] for entry in plan]
        super().play(plan)

    def watch(self, _):
        super().watch(0)

    def has_recovered(self, *_):
        return True


def test_a_seed_gives_one_schedule_which_has_all_kinds_and_leaves_two_nodes(monkeypatch):
    monkeypatch.setattr(nemesis, "signal_all", ignore)
    monkeypatch.setattr(nemesis, "pieces_in", lambda _: [])

    def schedule(seed):
        played = InstantNemesis(seed)
        for _ in range(35):
            played.play_round()
        return [state for _, state in played.world.history], played.times

    assert all(schedule(seed) == schedule(seed) for seed in range(5))
    for seed in range(100):
        history, _ = schedule(seed)
        assert history[-1] == history[0]
        assert {name.split()[0] for _, _, names in history for name in names} >= partitions.CARDS.keys()
        for working, cut, names in history:
            assert any(linked(cut, *pair) for pair in combinations(working, 2)), (seed, names)
            others = [name for name in names if not name.startswith("flip_bits")]
            assert len(others) <= 1 or not any(name.startswith("shift_clock") for name in others), (seed, names)
