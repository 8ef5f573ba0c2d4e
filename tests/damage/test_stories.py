"""The stories by which damaged files once lost objects. The matrix has their kinds, and these tests their exact inputs."""

import files
import pytest
from bad_sectors import BadSectors
from cells import FAILS_READS, HEALS, REFUSES, Cell, Trial
from fixtures.cluster import until
from fixtures.pieces import PAGE_BYTES
from ledger import body_of, marked

pytestmark = pytest.mark.soak


def numbered(name, count):
    return [f"{name}-{number}" for number in range(count)]


def flip_in_journal(rig, name):
    """Flips a bit in the body of a small object, and returns the trial that judges the cluster."""
    (disk,), key = rig.disks(), marked(name)
    (journal,), (generation,) = files.KINDS["journal"](disk), rig.ledger.objects[key]
    original = files.content(journal)
    at = original.index(body_of(key, generation)) + 100
    files.flip_bit(journal, at)
    trial = Trial(rig, Cell(rig.cluster, "journal", "flipped-bit", "stopped"))
    trial.note(files.Damage("journal", "flipped-bit", disk, journal, range(at, at + 1), original))
    assert trial.at_risk == {key}
    return trial


def test_a_flipped_bit_in_the_journal_costs_one_node_only_that_batch(new_rig):
    """The start took the bit for a torn tail. The 200 later objects answered 404, and a deleted object and access key were back."""
    rig = new_rig("one-node")
    rig.load("running")
    rig.start()
    rig.ledger.put("small-hit", *numbered("small-later", 200))
    rig.ledger.delete("small-third")
    rig.ledger.set_access_key("revokedsecond", False)
    rig.end("stopped")
    trial = flip_in_journal(rig, "small-hit")
    trial.one_node()
    assert trial.outcome == REFUSES and not trial.reported


def test_a_flipped_bit_in_the_journal_makes_no_second_winner(new_rig):
    """The damaged node read and voted without its synced rows, and formed a majority with a node that had missed them."""
    rig = new_rig("three-nodes")
    rig.load("running")
    rig.start("ab")
    rig.ledger.put("small-hit", *numbered("small-later", 50))
    rig.ledger.delete("small-third")
    rig.ledger.win("won-later")
    rig.end("stopped")
    trial = flip_in_journal(rig, "small-hit")
    trial.three_nodes()
    assert trial.outcome == FAILS_READS


def without_a_segment(rig, kind, moment):
    """Takes a segment from one of six disks, as fsck does with a damaged inode, and leaves the machine down."""
    rig.load("running")
    rig.start()
    rig.ledger.put(*numbered("large-later", 10))
    rig.end(moment)
    trial = Trial(rig, Cell(rig.cluster, kind, "removed", moment))
    trial.strike()
    return trial


def test_a_removed_segment_is_rebuilt_before_the_status_promises_two_disks(new_rig):
    """Comparisons went by the index, so the status said "Can lose 2 disks". No read may come first here, because it would repair."""
    rig = new_rig("six-disks")
    trial = without_a_segment(rig, "open-segment", "stopped")
    rig.launch()
    trial.heal_and_lose_two()


def test_a_segment_that_fsck_has_dropped_is_logged_and_rebuilt(new_rig):
    """After the advised fsck and a restart there was no log line, and the loss of two more disks made objects unreadable."""
    rig = new_rig("six-disks")
    trial = without_a_segment(rig, "sealed-segment", "killed")
    (trial.disk / "lost+found").mkdir()
    (trial.disk / "lost+found/#12").write_bytes(trial.damage.original)
    rig.launch()
    rig.first.wait_for_paths(rig.disks())
    assert trial.has_noticed(), rig.first.logged()
    ending = trial.follow_advice()
    assert ending.is_healthy and set(ending.steps) <= {"wait", "check the disk"}, ending
    trial.heal_and_lose_two()


@pytest.mark.parametrize("kind", ["journal", "sealed-segment"])
def test_a_disk_heals_with_the_default_time_between_comparisons(new_rig, kind):
    """The matrix shortens that time, so it would not notice if a refill waited for the routine comparisons."""
    rig = new_rig("six-disks")
    rig.load("stopped")
    rig.compares_often = False
    trial = Trial(rig, Cell(rig.cluster, kind, "removed", "stopped"))
    trial.strike()
    trial.six_disks()
    assert trial.outcome == HEALS


def test_a_bad_sector_inside_a_table_heals(new_rig):
    """The matrix has only small tables, whose bad sectors a start finds. One in the middle of a table stayed for ever."""
    rig = new_rig("six-disks")
    rig.load("running")
    rig.start()
    rig.ledger.put(*numbered("small-later", 150))
    rig.end("killed")
    disk = rig.disks()[0]
    files.rotate_journal(disk)
    rig.start()
    until(lambda: not files.KINDS["sealed-journal"](disk))
    rig.end("stopped")
    table = max(files.tables_and_blobs(disk / "store/rows/keyspaces/2")[0], key=lambda path: path.stat().st_size)
    assert table.stat().st_size > 5 * PAGE_BYTES
    with BadSectors() as sectors:
        rig.first.wrapper = sectors.wrapper
        sectors.add(table, PAGE_BYTES)
        trial = Trial(rig, Cell(rig.cluster, "table", "read-error", "stopped"), sectors)
        trial.disk = disk
        try:
            trial.six_disks()
        finally:
            rig.end("killed")
    assert any(disk.glob("store/old-copy-*"))
