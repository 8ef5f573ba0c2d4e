"""`repair`, `repair --lost`, `salvage` and the status agree on what is lost, and a salvage mends it (rule U1)."""

import json
import os
import random
import shutil

import files
import pytest
from botocore.exceptions import ClientError
from fixtures import contents
from fixtures.cluster import until
from fixtures.comparison import inventory, read
from fixtures.contents import MIB
from fixtures.pieces import pieces_in
from fixtures.rack import Shape
from fixtures.small_disk import small_disk
from fixtures.witness import disks, founded
from test_salvage_old_disks import rack_of, remove_by_force, salvage

CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
THREE_NODES = Shape(3, 1, "Can lose 1 ")
# The keyspaces of a store, by fjall's numbers.
RECORDS, BODIES = 2, 3


def repair(site):
    """Returns the exit code and the summary."""
    done = site.holdfast("repair", "--json", check=False)
    return done.returncode, json.loads(done.stdout.splitlines()[-1])


def lost(site):
    lines = map(json.loads, site.holdfast("repair", "--lost", "--json").stdout.splitlines())
    return {f"{line['bucket']}/{line['key']}" for line in lines}


def steps(summary, kind):
    return [step for way in summary["next"]["ways"] for step in way["steps"] if step["kind"] == kind]


def flush(rack):
    """Moves the first machine's rows from its journal into tables, in which damage does not stop a start."""
    machine, [disk] = rack.first, rack.paths[rack.first]
    machine.power_off()
    files.rotate_journal(disk)
    rack.launch(machine)
    until(lambda: not files.KINDS["sealed-journal"](disk))
    rack.wait_until_ready()


def rot(disk, keyspace, sample):
    """Flips a bit in the table or blob that has these bytes."""
    paths = [path for kind in files.tables_and_blobs(disk / f"store/rows/keyspaces/{keyspace}") for path in kind]
    [path] = [path for path in paths if sample in path.read_bytes()]
    files.flip_bit(path, path.read_bytes().index(sample))


def keep_only_the_first(rack, damage):
    """Stops all machines, damages the first one's disk, and gives the others up. Returns their disks."""
    (machine, [disk]), *others = rack.paths.items()
    for other, _ in others:
        other.power_off()
        del rack.paths[other]
    machine.stop()
    damage(disk)
    rack.launch(machine)
    remove_by_force(machine, 1)
    machine.wait_for_members(1)
    return [path for _, [path] in others]


@pytest.mark.soak
@pytest.mark.heavy
@pytest.mark.parametrize("is_known", [True, False], ids=["after-a-repair", "unnoticed"])
def test_a_salvage_mends_small_bodies_and_clears_the_status(new_machine, work, is_known):
    """Five small objects and a large one had rotted on the last member. The salvage brought back only the large one, and
    said that none was lost, for which the manual allowed erasing the old disks. The status then stayed red."""
    rack = rack_of(THREE_NODES, new_machine, work)
    machine, s3 = rack.first, rack.first.s3()
    bodies = {f"plain/small-{number}": random.randbytes(5_000) for number in range(4)}
    bodies |= {"versioned/small": random.randbytes(5_000), "plain/large": random.randbytes(MIB)}
    for bucket in ("plain", "versioned"):
        s3.create_bucket(Bucket=bucket)
    contents.set_versioning(s3, "versioned", "Enabled")
    contents.put_many(s3, "plain", [f"intact-{number}" for number in range(5)])
    for path, body in bodies.items():
        s3.put_object(Bucket=path.split("/")[0], Key=path.split("/")[1], Body=body)
    machine.holdfast("repair")
    flush(rack)

    def damage(disk):
        for path, body in bodies.items():
            if "small" in path:
                rot(disk, BODIES, body[2_000:2_032])
        next(piece for piece in pieces_in(disk.parent) if piece.key == "large").flip_a_bit()

    old_disks = keep_only_the_first(rack, damage)
    if is_known:
        code, summary = repair(machine)
        assert (code, summary["lost"]["count"], lost(machine)) == (1, len(bodies), bodies.keys()), summary
        assert steps(summary, "salvage") and not steps(summary, "erase")
        # A disk that has none of the data mends nothing, and the last check says so.
        hollow = shutil.copytree(old_disks[0], work / "hollow", ignore=shutil.ignore_patterns("*.jnl", "*.seg", "BALLAST"))
        code, summary, findings = salvage(machine, hollow, "--yes")
        assert (code, findings) == (1, {"lost": bodies.keys()}) and not steps(summary, "erase"), summary

    code, summary, findings = salvage(machine, *old_disks)
    assert (code, findings) == (0, {}), summary
    assert {path: read(machine.s3(), *path.split("/")) for path in bodies} == bodies
    assert lost(machine) == set()
    machine.wait_for(lambda: machine.holdfast("cluster", "status", check=False).returncode, lambda code: code == 0)
    [erase] = steps(salvage(machine, *old_disks)[1], "erase")
    assert erase["paths"] == list(map(str, old_disks))
    # A link to itself keeps an old copy from being listed, or from being opened. Its disk was called erasable all the same.
    for name in ("rows", "rows/keyspaces"):
        loop = old_disks[0] / "store/old-copy-9" / name
        loop.parent.mkdir(parents=True)
        loop.symlink_to(loop)
        code, summary, _ = salvage(machine, *old_disks)
        assert code == 0 and not steps(summary, "erase") and "read only in part" in str(summary["next"]), name
        shutil.rmtree(old_disks[0] / "store/old-copy-9")
    assert repair(machine)[1]["next"]["ways"] == []
    machine.holdfast("rb", "--all-versions", "hf://versioned", "--yes")
    assert not steps(salvage(machine, *old_disks)[1], "erase"), "only the old disks have that bucket now"


@pytest.mark.soak
@pytest.mark.heavy
def test_a_salvage_replaces_unreadable_records_with_consent(new_machine, work):
    """The records of a damaged block waited for ever for "members that do not answer"."""
    rack = rack_of(THREE_NODES, new_machine, work)
    machine, s3 = rack.first, rack.first.s3()
    s3.create_bucket(Bucket="plain")
    # These headers fill a block of the table, so that the damage hits no row of the registry.
    notes = {str(number): os.urandom(950).hex() for number in range(60)}
    for key, note in notes.items():
        s3.put_object(Bucket="plain", Key=key, Body=key.encode(), Metadata={"note": note})
    machine.holdfast("repair")
    flush(rack)

    def damage(disk):
        [table], _ = files.tables_and_blobs(disk / f"store/rows/keyspaces/{RECORDS}")
        data = table.read_bytes()
        found = sorted(at for note in notes.values() for start in range(0, 1900, 100) if (at := data.find(note[start:][:16].encode())) >= 0)
        files.flip_bit(table, found[len(found) // 2])

    def unreadable():
        for key in notes:
            try:
                assert read(machine.s3(), "plain", key) == key.encode()
            except ClientError:
                yield f"plain/{key}"

    old_disks = keep_only_the_first(rack, damage)
    damaged = set(unreadable())
    code, summary, findings = salvage(machine, *old_disks)
    assert damaged and (code, findings) == (6, {"previewed": damaged}), summary
    code, summary, findings = salvage(machine, *old_disks, "--yes")
    assert findings == {"saved": damaged} and not set(unreadable()), summary
    assert not steps(summary, "erase"), "the damaged block still stops the listing"


@pytest.mark.soak
@pytest.mark.heavy
def test_an_earlier_object_replaces_a_lost_one_only_with_its_own_consent(new_machine, work):
    """Both servers came back from snapshots, and the witness brought the records of later overwrites, but not their data.
    The earlier bytes were intact on both servers, but the salvage said only "still lost"."""
    machines = [new_machine(host) for host in "abw"]
    *servers, witness = machines
    # The founding waits for a status without warnings, which a crowded file system would prevent.
    with small_disk(work / "disks", 2048 * MIB) as home, founded(machines, home, 1) as launch:
        s3 = witness.s3()
        s3.create_bucket(Bucket="files")
        contents.put(s3, "files", "small")
        contents.put(s3, "files", "large", MIB, **contents.HEADERS)
        contents.put(s3, "files", "encrypted", MIB, ServerSideEncryption="AES256")
        contents.put_parts(s3, "files", "parts", {1: 5 * MIB + 7, 2: 9}, ServerSideEncryption="AES256")
        contents.put(s3, "files", "untouched", MIB)

        def dateless():
            found = inventory(servers[0].s3(), "files", has_versions=False)
            return {key: facts | {"listed_date": None, "LastModified": None} for key, [facts] in found.items()}

        def restart(change):
            for server in servers:
                server.power_off()
            for server in servers:
                change(*disks(home, server, 1), work / f"{server.host}-snapshot")
                launch(server)

        def put_back(disk, snapshot):
            shutil.rmtree(disk)
            files.copy_tree(snapshot, disk)

        earlier, overwritten = dateless(), {f"files/{key}" for key in ("small", "large", "encrypted", "parts")}
        witness.holdfast("repair")
        restart(files.copy_tree)
        for machine in machines:
            machine.wait_for_members(3)
        for path in overwritten:
            contents.put(s3, *path.split("/"), MIB)
        witness.holdfast("repair")
        restart(put_back)
        a = servers[0]
        a.wait_for(lambda: a.status()["diagnosis"], lambda found: found and "--give-up" in found["action"])
        a.wait_for(lambda: a.holdfast("recover", "--give-up", "--yes", check=False).returncode, lambda code: code == 0)
        a.wait_for(a.status, lambda status: all((member["facts"] or {}).get("soundness") == "sound" for member in status["members"]))
        a.wait_for(lambda: repair(a) and lost(a), lambda found: found == overwritten)

        snapshots = [work / f"{server.host}-snapshot" for server in servers]
        code, summary, findings = salvage(a, *snapshots, "--yes")
        assert (code, findings) == (1, {"earlier": overwritten, "lost": overwritten}) and not steps(summary, "erase"), summary
        [accept] = [step["command"] for step in steps(summary, "salvage") if "--accept-earlier" in step["command"]]
        code, summary, findings = salvage(a, *accept[2:])
        assert (code, findings) == (0, {"reverted": overwritten}), summary
        assert dateless() == earlier and lost(a) == set()


@pytest.mark.soak
def test_each_way_out_of_a_rotten_small_object_clears_the_status(new_machine, work):
    rack = rack_of(Shape(1, 1, ""), new_machine, work)
    (machine, [disk]), s3 = *rack.paths.items(), rack.first.s3()
    s3.create_bucket(Bucket="plain")
    s3.put_object(Bucket="plain", Key="reverted", Body=b"earlier")
    machine.stop()
    copies = [work / "copy-1", work / "copy-2"]
    for copy in copies:
        files.copy_tree(disk, copy)
    machine.start([disk])
    bodies = {key: random.randbytes(5_000) for key in ("reverted", "restored", "synced", "deleted")}
    for key, body in bodies.items():
        s3.put_object(Bucket="plain", Key=key, Body=body)
    flush(rack)
    machine.stop()
    for body in bodies.values():
        rot(disk, BODIES, body[2_000:2_032])
    machine.start([disk])
    assert repair(machine)[0] == 1 and lost(machine) == {f"plain/{key}" for key in bodies}

    s3 = machine.s3()
    s3.delete_object(Bucket="plain", Key="deleted")
    (work / "backup").mkdir()
    (work / "backup/synced").write_bytes(bodies["synced"])
    machine.holdfast("sync", "backup", "hf://plain")
    assert read(s3, "plain", "synced") == bodies["synced"], "a lost object must not pass for equal"
    (work / "restored").write_bytes(bodies["restored"])
    machine.holdfast("cp", "restored", "hf://plain/restored")
    code, summary, findings = salvage(machine, *copies, "--accept-earlier")
    assert (code, findings) == (0, {"reverted": {"plain/reverted"}}), summary
    assert (read(s3, "plain", "reverted"), read(s3, "plain", "restored")) == (b"earlier", bodies["restored"])
    machine.wait_for(lambda: machine.holdfast("cluster", "status", check=False).returncode, lambda code: code == 0)
    assert not steps(salvage(machine, *copies)[1], "erase"), "a copy of a present member cannot be told from that member"


@pytest.mark.cluster(nodes=1)
def test_objects_under_a_lost_key_are_lost(site):
    """The row of a named key was gone. Its objects failed to read, while `repair` and the status were green."""
    s3 = site.s3()
    s3.create_bucket(Bucket="files")
    for name in ("gone", "replaced", "kept"):
        site.holdfast("encryption-key", "create", name)
        for size in (0, 300, 100_000):
            contents.put(s3, "files", f"{name}-{size}", size, ServerSideEncryption="aws:kms", SSEKMSKeyId=name)
    contents.put(s3, "files", "customer", **CUSTOMER_KEY)
    for name in ("gone", "replaced"):
        site.holdfast("encryption-key", "delete", name, "--yes")
    site.holdfast("encryption-key", "create", "replaced")

    expected = {f"files/{name}-{size}" for name in ("gone", "replaced") for size in (0, 300, 100_000)}
    code, summary = repair(site)
    assert (code, summary["objects"], lost(site)) == (1, {"checked": 10, "unchecked": 0}, expected), summary
    assert {f"files/{found['key']}" for found in site.rest("POST", "/v1/lost-objects/check")["lost"]} == expected
    until(lambda: site.rest("GET", "/v1/cluster")["verdict"] == "data_loss")


@pytest.mark.soak
def test_a_salvage_names_the_time_that_an_old_journal_has_lost(new_machine, work):
    """The end of an old disk's journal was zeroed. The salvage said that none is lost, and named only a few bad bytes."""
    rack = rack_of(THREE_NODES, new_machine, work)
    machine, s3, body = rack.first, rack.first.s3(), random.randbytes(500)
    s3.create_bucket(Bucket="plain")
    s3.put_object(Bucket="plain", Key="late", Body=body)
    machine.holdfast("repair")
    damaged, intact = keep_only_the_first(rack, lambda disk: None)
    [journal] = damaged.glob("store/rows/*.jnl")
    written = journal.read_bytes()
    journal.write_bytes(written[: written.index(body)].ljust(len(written), b"\0"))
    assert salvage(machine, intact)[1]["unreadable_periods"] == []
    _, summary, _ = salvage(machine, damaged)
    assert [period["to"] for period in summary["unreadable_periods"]] == [None] and not steps(summary, "erase")
    assert "to the node's last stop. If no other member had those" in machine.holdfast("salvage", str(damaged)).stdout
