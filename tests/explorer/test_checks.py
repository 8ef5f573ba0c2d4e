"""Plants each way in which a run can fail, to prove that the explorer sees it."""

import struct
from collections import Counter
from contextlib import contextmanager
from types import SimpleNamespace

import pytest
from damage import files

from explorer import evidence, follower, oracle
from explorer.advice import Advice, AdviceStep
from explorer.draw import story_of
from explorer.fork import Start, can_expose
from explorer.ledger import Ledger, Subject, Unreadable, Write
from explorer.oracle import CIRCLE, ERASED, FALSE_VERDICT, REFUSED, UNNAMED, Told, Violation
from explorer.shell import UNCHANGED, Outcome
from explorer.shrink import shrunk
from explorer.story import parse

KEPT, DELETED, BUCKET = Subject("object", "kept-1", "b"), Subject("object", "deleted-2", "b"), Subject("bucket", "b-3")
RIGHT, BROKEN = {KEPT: "new", DELETED: None, BUCKET: "exists"}, Unreadable(500)
AGREED = Told(has_agreed=True)


@pytest.fixture
def ledger():
    written = Ledger()
    for second, (subject, state) in enumerate([(BUCKET, "exists"), (KEPT, "old"), (DELETED, "old"), (KEPT, "new"), (DELETED, None)]):
        written.note(subject, Write(state, began=10 * second, ended=10 * second + 1))
    return written


@contextmanager
def fails_as(kind):
    with pytest.raises(Violation) as raised:
        yield
    assert raised.value.kind == kind


def told_by(*lines):
    told = Told()
    told.hear(lines)
    return told


def outcome(*lines, arguments=("salvage",), failure=None):
    return Outcome(list(arguments), 1 if failure else 0, list(lines), failure or {})


@pytest.mark.parametrize("wrong", [{KEPT: None}, {KEPT: "old"}, {KEPT: BROKEN}, {DELETED: "old"}, {BUCKET: None}], ids=str)
def test_a_loss_or_a_return_needs_a_verdict_that_names_it(ledger, wrong):
    [subject] = wrong
    assert not oracle.check_losses(ledger, RIGHT, Told())
    assert not oracle.check_losses(ledger, RIGHT | wrong, told_by({"finding": "withheld", "key": subject.name}))
    for told in (Told(), told_by({"finding": "lost", "key": "other"}), told_by({"finding": "previewed", "key": subject.name})):
        with fails_as(UNNAMED):
            oracle.check_losses(ledger, RIGHT | wrong, told)


def test_a_saved_object_is_not_named_as_lost_and_nothing_excuses_invented_bytes(ledger):
    for state, finding in ((None, "saved"), ("torn", "lost")):
        with fails_as(UNNAMED):
            oracle.check_losses(ledger, RIGHT | {KEPT: state}, told_by({"finding": finding, "key": KEPT.name}))


def test_a_span_of_time_names_only_its_own_writes(ledger):
    told = told_by({"lost_periods": [{"from": "1970-01-01T00:00:28.000Z", "to": "1970-01-01T00:00:33.000Z"}]})
    assert not oracle.check_losses(ledger, RIGHT | {KEPT: "old"}, told)
    for wrong in ({DELETED: "old"}, {KEPT: BROKEN}):
        with fails_as(UNNAMED):
            oracle.check_losses(ledger, RIGHT | wrong, told)


def test_a_write_without_an_answer_excuses_only_its_own_state(ledger):
    ledger.note(KEPT, Write("late", is_acknowledged=False))
    assert not ledger.wrong(RIGHT) and not ledger.wrong({KEPT: "late"})
    assert ledger.wrong({KEPT: "old"})


def test_the_limits_excuse_only_what_a_step_has_destroyed(ledger):
    outdated = RIGHT | {KEPT: "old"}
    with fails_as(UNNAMED):
        oracle.check_losses(ledger, outdated, AGREED)
    ledger.last(KEPT).is_destroyed = True
    assert oracle.check_losses(ledger, outdated, AGREED) == {oracle.DESTROYED}
    assert oracle.check_losses(ledger, outdated, Told(), restored={KEPT}) == {oracle.UNRECOGNISED}
    assert oracle.check_losses(ledger, RIGHT | {BUCKET: None}, AGREED) == {oracle.REGISTRY}
    for seen, told in ((outdated, Told()), (RIGHT | {KEPT: BROKEN}, AGREED), (RIGHT | {BUCKET: None}, AGREED)):
        with fails_as(UNNAMED):
            oracle.check_losses(ledger, seen, told, spared={BUCKET})


def test_only_a_restart_or_a_lasting_absence_hides_a_restored_majority():
    a, b, c = (Start({name}, set("abc") - {name}) for name in "abc")
    restored = {"a", "b"}
    assert can_expose(restored, [a, b], [a, b, c])
    assert can_expose(restored, [a, b], [a, b, a, c])
    assert can_expose(restored, [a, b, a, b], [a, b, a, b, c])
    assert not can_expose(restored, [a, b], [a, b])
    assert not can_expose(restored, [a, b], [a, b, a, b, c])


def test_a_record_that_a_former_home_has_dropped_is_no_copy(tmp_path):
    """After `copies 1` the dropped bytes passed for an intact record, so wiping the only home seemed to destroy nothing."""
    written, journal, judge = Ledger(), tmp_path / "store/rows/0.jnl", evidence.Evidence()
    written.note(KEPT, Write("new", traces={b"trace"}))
    journal.parent.mkdir(parents=True)
    judge.trusts_removals = True

    def removal(keyspace):
        return struct.pack("<BBBQHII", 2, 1, 0, keyspace, 20, 0, 0) + b"p" * 12 + b"kept-1\0\0"

    for items, kept in [(b"trace" + removal(2), set()), (b"trace" + removal(3), {KEPT}), (removal(2) + b"trace", {KEPT})]:
        journal.write_bytes(items + files.BATCH_TRAILER)
        assert judge.with_record(written, [tmp_path]) == kept
        assert evidence.Evidence().with_record(written, [tmp_path]) == {KEPT}


def test_only_the_dropped_version_is_no_copy(tmp_path):
    written, journal, judge = Ledger(), tmp_path / "store/rows/0.jnl", evidence.Evidence()
    earlier, later = (KEPT._replace(version=digit * 32) for digit in "ab")
    written.note(earlier, Write("old", traces={b"first"}))
    written.note(later, current := Write("new", traces={b"second"}))
    written.note(KEPT, current)
    journal.parent.mkdir(parents=True)
    judge.trusts_removals = True
    for dropped, kept in ((earlier, {later, KEPT}), (later, {earlier})):
        removal = struct.pack("<BBBQHII", 2, 1, 0, 2, 37, 0, 0) + b"p" * 12 + b"\xfekept-1\0\0" + bytes.fromhex(dropped.version)
        journal.write_bytes(b"first second" + removal + files.BATCH_TRAILER)
        assert judge.with_record(written, [tmp_path]) == kept


def test_a_false_status_is_seen(ledger):
    for is_green, seen in ((True, RIGHT), (False, RIGHT | {KEPT: BROKEN})):
        oracle.check_status(is_green, ledger, seen)
        with fails_as(FALSE_VERDICT):
            oracle.check_status(not is_green, ledger, seen)


def test_a_verdict_that_omits_or_invents_a_loss_is_seen():
    summary, lost = {"objects": {"checked": 1}}, {"finding": "lost", "key": KEPT.name}
    for done, seen, other in ((outcome(summary), RIGHT, {KEPT: BROKEN}), (outcome(lost, summary), {KEPT: BROKEN}, RIGHT)):
        oracle.check_verdict(done, seen)
        with fails_as(FALSE_VERDICT):
            oracle.check_verdict(done, other)


def test_a_change_that_drops_the_last_intact_copy_is_seen(ledger):
    oracle.check_kept(outcome(), ledger, set(), {KEPT: BROKEN})
    with fails_as(FALSE_VERDICT):
        oracle.check_kept(outcome(), ledger, {KEPT}, {KEPT: BROKEN})


def test_an_object_that_returns_from_an_erased_directory_is_seen(ledger):
    damaged = RIGHT | {KEPT: BROKEN}
    oracle.check_erased(ledger, damaged, damaged | {DELETED: "old"})
    with fails_as(ERASED):
        oracle.check_erased(ledger, damaged, RIGHT)


def follow(monkeypatch, command_at, answer):
    """Follows a status that names `command_at(number of commands so far)`, or is green if that is None."""
    for name in ("STEADY_S", "EFFECT_S", "PATIENCE_S"):
        monkeypatch.setattr(follower, name, 0)
    commands = []

    def status():
        command = command_at(len(commands))
        step = {"kind": "recover", "text": "", "command": ["holdfast", command], "members": [], "paths": []}
        return None, {"diagnosis": command and {"kind": "node_down", "action": "", "next": {"ways": [{"steps": [step]}]}, "others": []}}

    world = SimpleNamespace(ended=list, present=list, status=status, own_hands={})
    shell = SimpleNamespace(outcomes=[], run=lambda words: commands.append(words) or answer)
    return follower.Follower(SimpleNamespace(world=world, shell=shell, log=print, hear=print, counts=Counter())).follow()


def test_advice_that_stays_alternates_or_never_ends_is_a_circle(monkeypatch):
    assert follow(monkeypatch, ["one", "two", None].__getitem__, outcome()) == follower.GREEN
    for command_at in (lambda _: "same", lambda number: f"turn-{number % 2}", lambda number: f"new-{number}"):
        with fails_as(CIRCLE):
            follow(monkeypatch, command_at, outcome())


def test_advice_that_names_a_refused_command_is_seen(monkeypatch):
    with fails_as(REFUSED):
        follow(monkeypatch, lambda _: "recover", outcome(failure={"error": "no", "advice": "", "state": UNCHANGED}))


def test_a_story_shrinks_to_what_makes_it_fail():
    def fails(story):
        steps = dict(story.steps)
        return "a" in steps.get("rot-body", ()) and steps.get("drain") == ("b", "c")

    long = parse("three-nodes 5: snapshot a; rot-body a b; stop c; drain b c; interrupt 1 20")
    assert str(shrunk(long, fails)) == "three-nodes 5: rot-body a; drain b c"


def test_a_seed_repeats_its_story_and_its_line_replays_it():
    for seed in range(300):
        story = story_of(seed)
        assert story == story_of(seed) == parse(str(story)) and 2 <= len(story.steps) <= 5


def test_an_operator_who_cannot_copy_out_frees_what_is_left_out():
    """Drawn stories rarely leave objects out. Without this way, the status would name the salvage for ever."""
    free = AdviceStep("free_left_out", ("holdfast", "salvage", "/old-copy-1", "--free-left-out"))
    operator = follower.Follower(SimpleNamespace(world=SimpleNamespace(own_hands={}), log=print))
    assert operator.open_ways(Advice("salvage", ((AdviceStep("copy_out"),), (free,)))) == [(free,)]
    assert not follower.is_repeatable((free,))
