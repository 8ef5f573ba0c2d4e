"""Plants losses into what a site holds after a recipe, to prove that the recipes' model sees them."""

from pathlib import Path

from fixtures import manual

from gauntlet.oracle import EXPIRING_TAG, MARKER, Version
from gauntlet.recipes.model import History, Rules, failed_back

OLD = Version("1", "etag-1", "old/3", "first write", tag="keep")
NEW = Version("2", "etag-2", "new/3", "second write")
THIRD = Version("3", "etag-3", "odd/3", "third write")
DUE = OLD._replace(tag=EXPIRING_TAG)
HIDDEN = MARKER._replace(id="4")
COPY = OLD._replace(id="5", etag="etag-5")
RULES = Rules(expires_tagged=True, removes_noncurrent=True)


def written(*versions, after=None):
    history = after or History()
    for version in versions:
        history = history.becoming(version).keeping(version)
    return history


def assert_judges(history, right, wrong):
    assert [state for state in right if history.problems(state)] == []
    assert [state for state in wrong if not history.problems(state)] == []


def test_every_section_of_the_page_has_a_story():
    source = (Path(__file__).parent / "recipes/disasters.py").read_text()
    assert [heading for heading in manual.blocks_by_heading("operate/disasters.md") if f'BLOCKS["{heading}"]' not in source] == []


def test_lost_altered_and_unwritten_versions_are_seen():
    wrong = [(), (OLD,), (NEW,), (NEW, OLD), (OLD, NEW, HIDDEN), (THIRD, OLD, NEW), (OLD._replace(digest="torn"), NEW)]
    assert_judges(written(OLD, NEW), [(OLD, NEW)], [*wrong, (OLD, NEW._replace(tag="other"))])


def test_a_rule_may_take_only_what_it_selects():
    assert_judges(written(OLD, NEW).aged(RULES), [(OLD, NEW), (NEW,)], [(), (OLD,), (NEW, HIDDEN)])
    assert_judges(written(DUE).aged(RULES), [(DUE,), (DUE, HIDDEN), ()], [])
    assert_judges(written(DUE).aged(Rules(expires_tagged=True)), [(DUE, HIDDEN)], [(HIDDEN,)])
    assert_judges(written(DUE).aged(Rules()), [(DUE,)], [(DUE, HIDDEN)])


def test_a_sync_must_replace_other_bytes_of_equal_length():
    assert_judges(written(OLD, NEW).synced_from([OLD]), [(OLD, NEW, COPY)], [(OLD, NEW), (OLD, COPY)])


def test_a_rewind_destroys_nothing_and_hides_only_what_is_new():
    assert_judges(written(OLD, NEW).rewound_to(written(OLD), keeps_new=False), [(OLD, NEW, COPY)], [(OLD,), (OLD, NEW, HIDDEN)])
    assert_judges(written(NEW).rewound_to(History(), keeps_new=False), [(NEW, HIDDEN)], [(NEW,), ()])
    assert_judges(written(NEW).rewound_to(History(), keeps_new=True), [(NEW,)], [(NEW, HIDDEN)])


def test_a_failback_keeps_the_work_of_both_sites():
    base = written(DUE)
    assert_judges(failed_back(base, base, base.becoming(OLD)).aged(RULES), [(OLD,)], [(), (OLD, HIDDEN), (DUE,)])
    assert_judges(failed_back(base, written(NEW, after=base), base), [(DUE, NEW)], [(DUE,)])
    assert_judges(failed_back(base, base, base.becoming(None)), [(DUE, HIDDEN)], [(DUE,)])
    assert_judges(failed_back(base, base, base.becoming(None), has_whole_queue=False), [(DUE, HIDDEN), (DUE,)], [()])
    assert_judges(failed_back(base, base, base.becoming(OLD), has_whole_queue=False), [(OLD,)], [(DUE,), (OLD, HIDDEN)])
    both = failed_back(base, written(NEW, after=base), written(THIRD, after=base))
    assert_judges(both, [(DUE, NEW, THIRD)], [(DUE, THIRD), (DUE, THIRD, NEW)])
