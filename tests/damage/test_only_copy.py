"""A change that leaves one copy reads it first, and damage that nobody can mend holds up nothing else (rule U2)."""

import signal

import files
import pytest
from fixtures.cluster import until
from fixtures.pieces import pieces_in
from fixtures.traffic import BUCKET, body_of
from fixtures.witness import SHARED, disks, founded, send

pytestmark = pytest.mark.soak

# A small body lies in a blob file, and a tiny one in a block of a table, together with its neighbours.
SMALL = [f"small-{number}-5000" for number in range(10)]
TINY = [f"tiny-{number}-200" for number in range(10)]
LARGE = [f"large-{number}-300000" for number in range(3)]
KEYS = SMALL + TINY + LARGE


class Nodes:
    """Machines with one disk each. All but the first join it, and start again with the same command."""

    def __init__(self, new_machine, work):
        self.new_machine, self.work, self.flags = new_machine, work, {"a": []}
        self.first = new_machine("a")
        self.launch(self.first)
        self.first.wait_for_members(1)
        self.first.s3().create_bucket(Bucket=BUCKET)

    def launch(self, machine):
        machine.launch(disks(self.work, machine, 1), *self.flags[machine.host])

    def join(self, hosts):
        token = self.work / "join-token"
        token.touch(0o600)
        token.write_text(self.first.holdfast("cluster", "token").stdout)
        machines = list(map(self.new_machine, hosts))
        for count, machine in enumerate(machines, 2):
            self.flags[machine.host] = ["--join", self.first.node_address, "--token-file", token]
            self.launch(machine)
            machine.wait_for_members(count)
        self.first.wait_for_members(1 + len(machines))
        return machines

    def grow(self, hosts):
        machines = self.join(hosts)
        self.first.holdfast("cluster", "add", *hosts, "--yes")
        return [self.first, *machines]


@pytest.fixture
def nodes(new_machine, work):
    return Nodes(new_machine, work)


def put_all(machine):
    assert {send(machine, "PUT", key, body_of(key)).status for key in KEYS} == {200}
    # A write is answered before its third copy exists.
    machine.holdfast("repair")


def unreadable(machine):
    """Only a failed request counts as unreadable. Wrong bytes, or a key that seems absent, fail the test."""
    answers = {key: send(machine, "GET", key) for key in KEYS}
    failed = [key for key, answer in answers.items() if answer.status == 0 or answer.status >= 500]
    assert [key for key in KEYS if key not in failed and answers[key].body != body_of(key)] == []
    return failed


def rot(machine, launch, members_up, keys, record_of=None):
    """Flips a bit in each key's body on a machine's disk, which no start and no comparison reads, and perhaps in a block of records."""
    (disk,) = disks(machine.work, machine, 1)
    machine.power_off()
    files.rotate_journal(disk)
    launch(machine)
    machine.wait_for_members(members_up)
    until(lambda: not files.KINDS["sealed-journal"](disk))
    machine.stop()
    for key in keys:
        if key in LARGE:
            (piece,) = [piece for piece in pieces_in(disk) if piece.key == key]
            piece.flip_a_bit()
        else:
            (path,) = [path for path in files.KINDS["blob" if key in SMALL else "table"](disk) if body_of(key) in path.read_bytes()]
            files.flip_bit(path, path.read_bytes().index(body_of(key)) + 100)
    if record_of:
        tables = [path for path in files.KINDS["table"](disk) if files.holds_objects(path) and body_of(TINY[0]) not in path.read_bytes()]
        (path,) = [path for path in tables if record_of.encode() in path.read_bytes()]
        files.flip_bit(path, path.read_bytes().index(record_of.encode()))
    launch(machine)
    machine.wait_for_members(members_up)


@pytest.mark.parametrize("rotten", [SMALL[:5] + LARGE[:1], TINY[:1]], ids=["blob", "table"])
def test_a_drain_to_one_node_mends_its_rot(nodes, rotten):
    """The drain said that all data had moved, and dropped the two intact copies of five small objects."""
    a, _, _ = nodes.grow("bc")
    put_all(a)
    rot(a, nodes.launch, 3, rotten)
    assert "All data have moved" in a.holdfast("cluster", "drain", "b", "c", "--yes").stdout
    assert unreadable(a) == []
    a.wait_for(a.status, lambda status: status["verdict"] == "ok")


def test_a_drain_to_one_node_waits_until_it_has_refilled_a_damaged_table(nodes):
    """Writing the records again leaves the damaged block, and a node without peers cannot refill."""
    a, _, _ = nodes.grow("bc")
    put_all(a)
    rot(a, nodes.launch, 3, [], record_of=SMALL[0])
    a.holdfast("cluster", "drain", "b", "c", "--yes")
    assert unreadable(a) == [] and a.s3().list_objects_v2(Bucket=BUCKET)["KeyCount"] == len(KEYS)
    a.wait_for(a.status, lambda status: status["verdict"] == "ok")


def test_one_copy_instead_of_two_is_read_first(nodes):
    a, _ = nodes.grow("b")
    put_all(a)
    rot(a, nodes.launch, 2, SMALL)
    a.holdfast("cluster", "copies", BUCKET, "1", "--yes")
    assert unreadable(a) == []


def test_a_drained_witness_mends_the_rot_of_the_last_server(new_machine, work):
    a, b, _ = machines = list(map(new_machine, "abw"))
    with founded(machines, work, 1) as launch:
        put_all(a)
        rot(a, launch, 3, SMALL[:5])
        b.power_off()
        a.wait_for(a.status, lambda status: any(member["state"] == "down" for member in status["members"]))
        a.holdfast("cluster", "remove", "b", "--drain", "w", "--yes")
        assert unreadable(a) == []


def test_a_single_node_grows_with_a_rotten_object(nodes):
    """The first step stood at 99 %, and the status said to keep everything running."""
    a, lost = nodes.first, SMALL[0]
    put_all(a)
    rot(a, nodes.launch, 1, [lost])
    b, _ = nodes.join("bc")
    assert "damage is left" in a.holdfast("cluster", "add", "b", "c", "--yes").stdout
    assert lost in a.logged()
    repair = a.holdfast("repair", check=False)
    assert repair.returncode != 0 and lost in repair.stdout + repair.stderr

    a.power_off()
    b.wait_for_members(2)
    assert unreadable(b) == [lost]
    assert send(b, "PUT", lost, body_of(lost)).status == 200
    assert unreadable(b) == []


def test_a_damaged_table_of_a_growing_node_is_named_as_the_obstacle(nodes):
    """The status promised a refill from the new members, which had nothing."""
    a = nodes.first
    put_all(a)
    nodes.join("bc")
    rot(a, nodes.launch, 3, [], record_of=SMALL[0])
    a.holdfast("cluster", "add", "b", "c", "--yes", "--no-wait")
    (disk,) = disks(a.work, a, 1)
    a.wait_for(a.status, lambda status: status["diagnosis"] and f"holdfast salvage {disk}" in status["diagnosis"]["action"])
    a.stop()
    a.holdfast("salvage", disk, "--yes", check=False)
    nodes.launch(a)
    a.wait_for_members(3)
    a.holdfast("cluster", "layout", "--wait")
    assert unreadable(a) == []


def test_objects_that_are_rotten_everywhere_hold_up_no_drain(nodes):
    """The leaving members waited for ever for the last one to confirm a chunk that nobody could send."""
    a, _, _ = machines = nodes.grow("bc")
    put_all(a)
    lost = [SMALL[0], LARGE[0]]
    for machine in machines:
        rot(machine, nodes.launch, 3, lost + SMALL[1:2] * (machine is a))
    a.wait_for_members(3)
    ended = a.result("cluster", "drain", "b", "c", "--yes")
    assert [member["name"] for member in ended["members"]] == ["a"] and ended["next"]["ways"]
    assert unreadable(a) == lost
    assert a.status()["verdict"] == "data_loss"


def test_a_drain_that_damaged_blocks_hold_up_can_be_cancelled(nodes):
    """The drain waited for ever, and the status said only to keep everything running."""
    a, _, _ = machines = nodes.grow("bc")
    put_all(a)
    for machine in machines:
        rot(machine, nodes.launch, 3, [], record_of=SMALL[0])
    a.wait_for_members(3)
    a.holdfast("cluster", "drain", "b", "c", "--yes", "--no-wait")
    until(lambda: (a.status()["diagnosis"] or {}).get("kind") == "change_stuck", 120)
    found = a.status()["diagnosis"]
    assert "damaged block" in found["problem"]
    [cancel] = found["next"]["ways"][-1]["steps"]
    a.holdfast(*cancel["command"][1:], "--yes")
    assert {member["role"] for member in a.status()["members"]} == {"serving"}


def test_a_strict_bucket_overwrites_and_deletes_lost_objects(nodes):
    """No round could run without the lost body, although the status advised restoring or deleting the objects."""
    a, lost = nodes.first, SMALL[:2]
    a.s3().delete_bucket(Bucket=BUCKET)
    a.holdfast("mb", f"hf://{BUCKET}", "--mode", "strict")
    put_all(a)
    rot(a, nodes.launch, 1, lost)
    assert unreadable(a) == lost
    assert send(a, "DELETE", lost[0]).status == 204 and send(a, "GET", lost[0]).status == 404
    assert {send(a, "PUT", key, body_of(key)).status for key in lost} == {200}
    assert unreadable(a) == []


def test_a_server_that_fails_again_after_single_copies_risks_no_record(new_machine, work):
    """The status said that some writes might be lost, and `recover` that deleted objects might return in all data."""
    a, b, w = machines = list(map(new_machine, "abw"))

    def epoch():
        return a.get("/v1/layout/status")["epoch"]

    with founded(machines, work, 1) as launch:
        b.power_off()
        a.wait_for(a.status, lambda status: any(member["state"] == "down" for member in status["members"]))
        a.rest("POST", "/v1/layout/apply", a.rest("POST", "/v1/layout/preview", {"accept_single_copies": ["b"]})["change"])
        assert {send(a, "PUT", key, body_of(key)).status for key in KEYS} == {200}
        accepted_in = epoch()
        # Without the witness, the handover that follows the server's return cannot end.
        w.launcher.send_signal(signal.SIGSTOP)
        launch(b)
        a.wait_for(epoch, lambda now: now > accepted_in)
        b.power_off()
        w.launcher.send_signal(signal.SIGCONT)

        token = work / "join-token"
        a.wait_for_members(2)
        token.touch(0o600)
        token.write_text(a.holdfast("cluster", "token").stdout)
        c = new_machine("c")
        c.start(disks(work, c, 1), SHARED, "--join", a.node_address, "--token-file", token, members_up=3)
        a.wait_for_proposal()
        assert "Some writes" not in a.status()["diagnosis"]["risk"]
        said = " ".join(a.holdfast("recover", "--yes").stdout.split())
        assert "No acknowledged write is lost" in said and "may return" not in said and "may be undone" not in said
        assert unreadable(a) == []
