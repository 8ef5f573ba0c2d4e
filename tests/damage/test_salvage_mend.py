"""`holdfast salvage` on a node's own store (rule R4), beyond the single faults of the matrix."""

import json
import shutil
import subprocess

import files
import pytest
from bad_sectors import BadSectors
from fixtures.cluster import until
from fixtures.machine import contents
from ledger import PLAIN, body_of, marked

pytestmark = pytest.mark.soak


def salvage(rig, *arguments):
    """The exit code and the last report."""
    done = rig.first.holdfast("salvage", *arguments, "--json", check=False)
    return done.returncode, json.loads((done.stdout or done.stderr).splitlines()[-1])


def place_of_body(rig, journal, name):
    (generation,) = rig.ledger.objects[marked(name)]
    return files.content(journal).index(body_of(marked(name), generation)) + 100


def assert_everything_is_served(rig, host="a"):
    verdict = rig.ledger.check(rig.machines[host].cluster.s3_endpoints[0])
    assert not verdict.lies and not verdict.failures, verdict


def test_a_sound_store_stays_as_it_is_and_a_running_one_is_refused(new_rig):
    rig = new_rig("one-node")
    rig.load("stopped")
    (disk,) = rig.disks()
    code, report = salvage(rig, disk / "store")
    assert (code, report["damage"], report["aside"]) == (0, [], None) and report["saved_objects"] > 0
    rig.start()
    assert_everything_is_served(rig)
    code, refusal = salvage(rig, disk)
    assert code == 1 and "running" in refusal["error"]
    assert salvage(rig, rig.first.home)[0] == 3


def test_a_failing_disk_is_saved_to_another_without_a_write_to_it(new_rig):
    rig = new_rig("one-node")
    rig.load("killed")
    (disk,) = rig.disks()
    (journal,) = files.KINDS["journal"](disk)
    files.flip_bit(journal, place_of_body(rig, journal, "small-last"))
    source = disk.rename(disk.with_name("failing"))
    before = contents(source)
    code, report = salvage(rig, source, "--to", disk)
    assert code == 0 and "was corrected" in report["damage"][0]["what"], report
    assert contents(source) == before
    copied = contents(disk)
    assert salvage(rig, source, "--to", disk) == (code, report) and contents(disk) == copied
    rig.start()
    assert_everything_is_served(rig)
    rig.end("stopped")
    assert salvage(rig, source, "--to", disk)[0] == 2


def test_an_unreadable_identity_file_is_saved_by_its_copy(new_rig):
    rig = new_rig("one-node")
    rig.load("stopped")
    (disk,) = rig.disks()
    source = disk.rename(disk.with_name("failing"))
    with BadSectors() as sectors:
        sectors.add(min(source.glob("identity/*.copy")).with_suffix(""), 0)
        done = subprocess.run([*sectors.wrapper, rig.first.binary, "salvage", source, "--to", disk], capture_output=True, text=True)
        assert done.returncode == 0 and sectors.failed_reads and "checking the files" in done.stderr, done
    rig.start()
    assert_everything_is_served(rig)


def test_recover_names_the_salvage_while_a_single_node_cannot_start(new_rig):
    rig = new_rig("one-node")
    rig.load("stopped")
    files.damage(*rig.disks(), "journal", "emptied")
    rig.launch()
    assert not rig.has_started()
    for command in (["recover"], ["cluster", "status"]):
        done = rig.first.holdfast(*command, check=False)
        assert "holdfast salvage" in done.stdout + done.stderr, done


def test_a_missing_segment_shows_in_the_status_of_a_single_node_and_can_be_put_back(new_rig):
    rig = new_rig("one-node")
    rig.load("stopped")
    (segment, *_) = files.KINDS["sealed-segment"](*rig.disks())
    found = segment.rename(rig.work / "lost+found")
    code, report = salvage(rig, *rig.disks())
    assert code == 6 and report["unreadable"] and not report["may_be_outdated"], report
    rig.start()
    until(lambda: "damage" in rig.first.holdfast("cluster", "status", check=False).stdout.split("Risk")[0].lower())
    rig.end("stopped")
    found.rename(segment)
    rig.start()
    assert_everything_is_served(rig)


def test_a_cluster_whose_members_are_all_damaged_gets_its_buckets_and_objects_back(new_rig):
    """All three members set their rows aside, and `recover --give-up` alone would restore no bucket."""
    rig = new_rig("three-nodes")
    rig.load("stopped")
    for disk in rig.all_disks():
        (journal,) = files.KINDS["journal"](disk)
        files.flip_bit(journal, place_of_body(rig, journal, "small-third"))
    for host in rig.hosts:
        rig.launch(host)
    until(lambda: all("the store is damaged" in machine.logged() for machine in rig.machines.values()))
    until(lambda: "--as-last-copy" in rig.first.holdfast("cluster", "status", check=False).stdout)
    rig.end("stopped")
    for disk in rig.all_disks():
        assert salvage(rig, disk, "--as-last-copy")[0] == 2, "it asks first"
        assert salvage(rig, disk, "--as-last-copy", "--yes")[0] == 6
    rig.start()
    # The report's last step, which the cluster refuses until it knows that every refill is stuck.
    until(lambda: "--give-up" in rig.first.holdfast("cluster", "status", check=False).stdout)
    until(lambda: rig.first.holdfast("recover", "--give-up", "--yes", check=False).returncode == 0)
    rig.wait_until_healthy()
    for host in rig.hosts:
        assert_everything_is_served(rig, host)


def test_one_command_mends_all_disks_of_a_machine(new_rig):
    """Six short journals took six commands, and the status then said that the disks were emptied."""
    rig = new_rig("six-disks")
    rig.load("stopped")
    rig.start()
    rig.first.holdfast("bucket", "set", PLAIN, "--expire", "30d", "--yes")
    rig.end("stopped")
    for disk in rig.disks():
        (journal,) = files.KINDS["journal"](disk)
        files.flip_bit(journal, len(files.content(journal)) - 20)
    rig.launch()
    until(lambda: "--as-last-copy" in rig.first.holdfast("cluster", "status", check=False).stdout, 180)
    rig.end("stopped")
    code, refusal = salvage(rig, *rig.disks(), "--as-last-copy")
    (step,) = refusal["next"]["ways"][0]["steps"]
    assert (code, step["paths"]) == (2, list(map(str, rig.disks())))
    code, report = salvage(rig, *step["command"][2:])
    assert code == 6 and report["next"]["ways"][0]["steps"][0]["paths"] == step["paths"]
    assert salvage(rig, *step["command"][2:]) == (code, report)
    rig.launch()

    def status():
        text = rig.first.holdfast("cluster", "status", "--details", check=False).stdout
        assert "emptied" not in text
        return text

    until(lambda: "after the salvage" in status(), 180)
    until(lambda: rig.first.holdfast("recover", "--give-up", "--yes", check=False).returncode == 0)
    until(lambda: "resume-expiry" in status(), 180)
    until(lambda: rig.first.holdfast("cluster", "resume-expiry", check=False).returncode == 0)
    rig.wait_until_healthy()
    assert_everything_is_served(rig)


def test_members_that_gave_up_without_a_registry_get_it_back(new_rig):
    """Two members set their rows aside, and the third lost its disk. After giving up, `--as-last-copy` saved no object."""
    rig = new_rig("three-nodes")
    rig.load("stopped")
    damaged, (emptied,) = rig.disks("a") + rig.disks("b"), rig.disks("c")
    for disk in damaged:
        (journal,) = files.KINDS["journal"](disk)
        files.flip_bit(journal, place_of_body(rig, journal, "small-third"))
    shutil.rmtree(emptied / "store")
    for host in rig.hosts:
        rig.launch(host, *["--disk-lost=fill"] * (host == "c"))
    until(lambda: rig.first.holdfast("recover", "--give-up", "--accept-empty-registry", "--yes", check=False).returncode == 0, 180)
    until(lambda: all(rig.has_started(host) for host in rig.hosts))
    rig.end("stopped")
    before = contents(emptied)
    assert salvage(rig, emptied, "--as-last-copy", "--yes")[0] == 0 and contents(emptied) == before
    for disk in damaged:
        code, report = salvage(rig, disk, "--as-last-copy", "--yes")
        assert code == 6 and report["saved_objects"] > 0, report
    for host in rig.hosts:
        rig.launch(host)
    until(lambda: rig.first.holdfast("recover", "--give-up", "--yes", check=False).returncode == 0, 180)
    until(lambda: all(rig.has_started(host) for host in rig.hosts))
    for host, disk in zip("ab", damaged, strict=True):
        rig.machines[host].holdfast("salvage", disk / "store/old-copy-1", "--yes", check=False)
    rig.wait_until_healthy()
    for host in rig.hosts:
        assert_everything_is_served(rig, host)
