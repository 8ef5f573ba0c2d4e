"""`holdfast salvage` saves from removed, copied, read-only and damaged disks what the cluster has lost (rule R6).

Once three of six disks were given up, every coded object stayed lost, although all six were back in the machine.
"""

import json
import random
import subprocess
from contextlib import contextmanager
from urllib.error import HTTPError
from urllib.request import Request

import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError, ResponseStreamingError
from fixtures import contents
from fixtures.comparison import assert_holds, inventory, read, refusal
from fixtures.contents import MIB
from fixtures.machine import contents as files_in
from fixtures.rack import Rack, Shape
from fixtures.site import HTTP

SIX_DISKS = Shape(1, 6, "Can lose 2 disks")
INLINE, COPIED, CODED = 300, 100_000, MIB


def rack_of(shape, new_machine, work):
    """Starts a rack whose tombstones are collected within seconds."""

    def machine(host):
        made = new_machine(host)
        made.variables["HOLDFAST_DEAD_WAIT_S"] = "1"
        return made

    rack = Rack(machine, work, shape)
    rack.wait_until_ready()
    return rack


def fill(machine):
    """Writes the objects, and returns each bucket's inventory. Of 80 chunks with three copies, about four lie only on three given disks."""
    s3 = machine.s3()
    s3.create_bucket(Bucket="kept")
    for size, count in ((INLINE, 5), (COPIED, 80), (CODED, 8)):
        for number in range(count):
            contents.put(s3, "kept", f"{size}-{number}", size)
    contents.put(s3, "kept", "encrypted", CODED, ServerSideEncryption="AES256")
    contents.put_parts(s3, "kept", "parts", {1: 5 * MIB + 7, 2: COPIED})
    s3.create_bucket(Bucket="versioned")
    contents.set_versioning(s3, "versioned", "Enabled")
    for _ in range(3):
        contents.put(s3, "versioned", "often", CODED)
    s3.delete_object(Bucket="versioned", Key="often")
    machine.holdfast("repair")
    return {bucket: inventory(s3, bucket) for bucket in ("kept", "versioned")}


def salvage(machine, *arguments):
    """Returns the exit code, the summary, and the keys of each finding."""
    done = machine.holdfast("salvage", "--json", *map(str, arguments), check=False)
    *objects, summary = map(json.loads, done.stdout.splitlines())
    findings = {}
    for found in objects:
        findings.setdefault(found["finding"], set()).add(f"{found['bucket']}/{found['key']}")
    return done.returncode, summary, findings


def wait_until_settled(machine, member_count):
    def is_settled(layout):
        return [member["role"] for member in layout["members"]] == ["serving"] * member_count and layout["progress"]["phase"] == "idle"

    machine.wait_for(lambda: machine.get("/v1/layout/status"), is_settled)


def give_up_as_advised(rack):
    machine = rack.first
    rack.bring_new_hardware()
    diagnosis = machine.wait_for(lambda: machine.status()["diagnosis"], lambda found: found and found["recoverable"])
    assert "`holdfast recover --give-up`" in diagnosis["action"], diagnosis
    machine.wait_for(lambda: machine.holdfast("recover", "--give-up", "--yes", check=False).returncode, lambda code: code == 0)


def remove_by_force(machine, remaining):
    def dead():
        return [member["name"] for member in machine.status()["members"] if not member["up"]]

    def remove():
        return machine.holdfast("cluster", "remove", *dead(), "--force", "--ignore-space", "--yes", check=False).returncode

    machine.wait_for(remove, lambda code: code == 0)
    wait_until_settled(machine, remaining)


def wait_until_tombstones_are_collected(machine):
    def notes():
        return [machine.status(member["rest"])["forgetting"]["bodies"] for member in machine.status()["members"]]

    assert any(notes()), "the deletions have left no tombstone"
    machine.wait_for(notes, lambda counts: not any(counts))


def assert_healthy(machine, sentence):
    status = machine.wait_for(machine.status, lambda status: status["verdict"] == "ok")
    assert status["tolerance"].startswith(sentence)
    assert machine.holdfast("repair", "--lost").stdout == ""


@contextmanager
def read_only(directory):
    """Makes a directory read-only. Root ignores file modes, so a read-only bind mount is tried before chmod."""
    if subprocess.run(["mount", "--bind", "-o", "ro", directory, directory], capture_output=True).returncode == 0:
        undo = ["umount", "--lazy", directory]
    else:
        subprocess.run(["chmod", "-R", "a-w", directory], check=True)
        undo = ["chmod", "-R", "u+w", directory]
    try:
        with pytest.raises(OSError, match="Read-only|Permission"):
            (directory / "probe").touch()
        yield
    finally:
        subprocess.run(undo, check=True)


def assert_lost(s3, bucket, key):
    """A whole get answers 500 or breaks off. A range within a lost fragment answers 500, and each quarter is one data fragment."""
    with pytest.raises((ClientError, ResponseStreamingError)):
        read(s3, bucket, key)
    with pytest.raises(ClientError, match="holdfast salvage"):
        for offset in range(CODED // 8, CODED, CODED // 4):
            read(s3, bucket, key, Range=f"bytes={offset}-{offset}")


@pytest.mark.soak
@pytest.mark.heavy
def test_three_of_six_disks_return_after_they_were_given_up(new_machine, work):
    rack = rack_of(SIX_DISKS, new_machine, work)
    machine, old_disks = rack.first, [work / f"lost-{number}" for number in range(3)]
    s3 = machine.s3()
    s3.create_bucket(Bucket="changed")
    deleted = [f"deleted-{number}" for number in range(24)]
    for number, key in enumerate([*deleted, "overwritten"]):
        contents.put(s3, "changed", key, CODED if number % 8 == 0 else INLINE)
    expected = fill(machine)

    rack.lose((0, 0, 0))
    give_up_as_advised(rack)
    wait_until_settled(machine, 6)
    diagnosis = machine.wait_for(lambda: machine.status()["diagnosis"], lambda found: found and found["kind"] == "data_loss")
    assert "holdfast salvage" in diagnosis["action"], diagnosis
    s3 = machine.s3()
    assert_lost(s3, "kept", f"{CODED}-0")
    assert "holdfast salvage" in machine.holdfast("repair", "--lost").stderr
    for key in deleted:
        s3.delete_object(Bucket="changed", Key=key)
    contents.put(s3, "changed", "overwritten")
    wait_until_tombstones_are_collected(machine)
    expected["changed"] = inventory(s3, "changed")

    before = [files_in(disk) for disk in old_disks]
    code, summary, findings = salvage(machine, *old_disks, "--yes")
    assert (code, findings) == (0, {"withheld": {f"changed/{key}" for key in deleted}}), summary
    assert summary["pieces"]["saved"] > 0
    assert [files_in(disk) for disk in old_disks] == before
    assert_holds(s3, expected)
    assert_healthy(machine, "Can lose 2 disks")
    assert salvage(machine, *old_disks, "--yes")[1]["pieces"] == {"saved": 0, "bytes": 0, "damaged": 0}

    # Two of the three disks that had survived go, so the objects now depend on what was saved.
    rack.lose((0, 0))
    rack.wait_until_ready()
    assert_holds(machine.s3(), expected)


@pytest.mark.soak
@pytest.mark.heavy
def test_disks_are_salvaged_one_at_a_time_into_a_cluster_without_new_ones(new_machine, work):
    rack = rack_of(SIX_DISKS, new_machine, work)
    machine = rack.first
    expected = fill(machine)
    rack.lose((0, 0, 0))
    remove_by_force(machine, 3)
    # The removed disks are back in the machine, which tries them and tells them of their removal.
    old_disks = rack.paths[machine][:3]
    for number, disk in enumerate(old_disks):
        disk.unlink()
        (work / f"lost-{number}").rename(disk)
    machine.power_off()
    rack.launch(machine)
    machine.wait_for(machine.status, lambda status: len(status["idle_disks"]) == 3 and all(member["up"] for member in status["members"]))
    machine.wait_for_members(3)

    codes = [salvage(machine, disk / "store")[0] for disk in old_disks]
    assert codes[-1] == 0 and set(codes) <= {0, 1}, codes
    assert_holds(machine.s3(), expected)

    machine.power_off()
    for number, disk in enumerate(old_disks):
        disk.rename(work / f"lost-{number}")
        disk.mkdir()
    rack.launch(machine)
    rack.follow_the_status()
    assert_healthy(machine, "Can lose 2 disks")
    rack.lose((0, 0))
    rack.wait_until_ready()
    assert_holds(machine.s3(), expected)


@pytest.mark.soak
@pytest.mark.heavy
def test_a_copy_a_read_only_and_a_damaged_disk_are_salvaged_before_they_are_given_up(new_machine, work):
    rack = rack_of(SIX_DISKS, new_machine, work)
    machine = rack.first
    expected = fill(machine)
    rack.lose((0, 0, 0))
    copy, unwritable, damaged = work / "mount/holdfast", work / "lost-1", work / "lost-2"
    copy.parent.mkdir()
    subprocess.run(["cp", "-a", work / "lost-0", copy], check=True)
    # The journal holds the whole index, so the segments must tell what the disk has.
    for journal in damaged.glob("store/rows/*.jnl"):
        journal.write_bytes(b"")
    before = files_in(damaged)

    code, summary, findings = salvage(machine, damaged)
    assert files_in(damaged) == before
    assert summary["damage"] and summary["pieces"]["saved"] > 0 and "lost" not in findings, summary
    assert read(machine.s3(), "kept", f"{CODED}-0")
    with read_only(unwritable):
        code, summary, findings = salvage(machine, copy.parent, unwritable)
    assert (code, findings) == (0, {}), summary

    give_up_as_advised(rack)
    rack.follow_the_status(may_give_up=True)
    assert_holds(machine.s3(), expected)
    assert_healthy(machine, "Can lose 2 disks")


@pytest.mark.soak
@pytest.mark.heavy
def test_records_return_after_a_question_and_deleted_objects_do_not(new_machine, work):
    rack = rack_of(Shape(3, 1, "Can lose 1 "), new_machine, work)
    (a, [disk_a]), (b, [disk_b]), (survivor, _) = rack.paths.items()
    s3 = a.s3()
    a.rest("PUT", "/v1/buckets/single", {"n": 1, "r": 1, "w": 1})
    for bucket in ("three", "versioned", "removed"):
        s3.create_bucket(Bucket=bucket)
    contents.set_versioning(s3, "versioned", "Enabled")
    contents.put_many(s3, "three", ["updated", "deleted-before", "deleted-after", "overwritten-after"])
    # The first use of encryption makes the cluster's key. That lies in the registry, which never returns.
    contents.put(s3, "versioned", "key", ServerSideEncryption="AES256")
    a.holdfast("repair")

    # The survivor misses these writes. In `single`, the others hold a third of them as hints for it.
    survivor.power_off()
    a.wait_for(a.status, lambda status: sum(member["up"] for member in status["members"]) == 2)
    for key in ("updated", "new", "overwritten-after"):
        contents.put(s3, "three", key)
    contents.put(s3, "three", "encrypted", CODED, ServerSideEncryption="AES256")
    s3.delete_object(Bucket="three", Key="deleted-before")
    contents.put(s3, "versioned", "key", COPIED)
    contents.put(s3, "removed", "key")
    singles = {str(number): random.randbytes(COPIED) for number in range(24)}
    for key, body in singles.items():
        s3.put_object(Bucket="single", Key=key, Body=body)
    expected = {bucket: inventory(s3, bucket) for bucket in ("three", "versioned")}
    for machine in (a, b):
        machine.power_off()
        del rack.paths[machine]
    rack.launch(survivor)
    remove_by_force(survivor, 1)
    survivor.wait_for_members(1)

    s3 = survivor.s3()
    s3.delete_bucket(Bucket="removed")
    s3.delete_object(Bucket="three", Key="deleted-after")
    contents.put(s3, "three", "overwritten-after")
    wait_until_tombstones_are_collected(survivor)
    unsalvaged = inventory(s3, "three")
    del expected["three"]["deleted-after"]
    expected["three"] |= {key: unsalvaged[key] for key in ("overwritten-after", "deleted-before")}

    code, _, findings = salvage(survivor, disk_a, disk_b)
    missed = {"three/updated", "three/new", "three/encrypted", "versioned/key"}
    missed |= {f"single/{key}" for key in singles}
    assert (code, findings) == (6, {"previewed": missed, "withheld": {"three/deleted-after", "three/deleted-before"}})
    code, shown = survivor.at_terminal("no", "salvage", str(disk_a), str(disk_b))
    assert code == 6 and "would bring back hf://three/new" in shown and "Type yes" in shown, shown
    assert inventory(s3, "three") == unsalvaged

    survivor.at_terminal("yes", "salvage", str(disk_a))
    assert read(s3, "three", "new")
    code, summary, _ = salvage(survivor, disk_b, disk_a, "--yes")
    assert code == 0, summary
    assert_holds(s3, expected)
    assert {key: s3.get_object(Bucket="single", Key=key)["Body"].read() for key in singles} == singles
    assert {entry["Key"] for entry in s3.list_objects_v2(Bucket="single")["Contents"]} == singles.keys()
    assert refusal(s3.head_bucket, Bucket="removed")[0] == 404


@contextmanager
def lost_writes(rack):
    """Only the first two of three nodes get the writes of the block, and are then removed by force."""
    a, b, survivor = rack.paths
    a.holdfast("repair")
    survivor.power_off()
    a.wait_for(a.status, lambda status: sum(member["up"] for member in status["members"]) == 2)
    yield
    for machine in (a, b):
        machine.power_off()
        del rack.paths[machine]
    rack.launch(survivor)
    remove_by_force(survivor, 1)
    survivor.wait_for_members(1)


@pytest.mark.soak
@pytest.mark.heavy
def test_a_lost_overwrite_or_rename_without_its_data_leaves_the_readable_object(new_machine, work):
    rack = rack_of(Shape(3, 1, "Can lose 1 "), new_machine, work)
    (a, [disk_a]), (_, [disk_b]), (survivor, _) = rack.paths.items()
    s3 = a.s3()
    s3.create_bucket(Bucket="three")
    contents.put(s3, "three", "key")
    contents.put(s3, "three", "old-name", CODED)
    older = inventory(s3, "three")
    with lost_writes(rack):
        contents.put(s3, "three", "key", CODED)
        s3.copy_object(Bucket="three", Key="new-name", CopySource="three/old-name")
        s3.delete_object(Bucket="three", Key="old-name")
        newer = inventory(s3, "three")
    for segment in disk_a.glob("store/**/*.seg"):
        segment.unlink()

    code, summary, findings = salvage(survivor, disk_a, "--yes")
    assert (code, findings) == (1, {"damaged": {"three/key", "three/new-name"}, "withheld": {"three/old-name"}}), summary
    assert inventory(survivor.s3(), "three") == older
    code, summary, findings = salvage(survivor, disk_a, disk_b, "--yes")
    assert (code, findings) == (0, {"saved": {"three/key", "three/new-name"}, "withheld": {"three/old-name"}}), summary
    assert inventory(survivor.s3(), "three") == older | newer


@pytest.mark.soak
@pytest.mark.heavy
def test_records_wait_for_the_buckets_and_keys_that_were_lost_with_them(new_machine, work):
    """The salvage replaced an object by one that nobody could decrypt, passed over whole buckets, and said that nothing was lost."""
    rack = rack_of(Shape(3, 1, "Can lose 1 "), new_machine, work)
    (a, [disk_a]), (b, [disk_b]), (survivor, _) = rack.paths.items()
    s3 = a.s3()
    for bucket in ("three", "versioned"):
        s3.create_bucket(Bucket=bucket)
    contents.put(s3, "three", "secret")
    expected = {"three": inventory(s3, "three")}
    with lost_writes(rack):
        # The first use of encryption makes the cluster's key.
        s3.put_object(Bucket="three", Key="secret", Body=b"encrypted", ServerSideEncryption="AES256")
        s3.create_bucket(Bucket="new")
        contents.set_versioning(s3, "versioned", "Enabled")
        for bucket in ("new", "versioned"):
            contents.put(s3, bucket, "key", COPIED)
            expected[bucket] = inventory(s3, bucket)

    code, summary, findings = salvage(survivor, disk_a, disk_b, "--yes")
    assert (code, findings) == (6, {"undecryptable": {"three/secret"}, "without_bucket": {"new/key", "versioned/key"}}), summary
    s3 = survivor.s3()
    s3.create_bucket(Bucket="new")
    contents.set_versioning(s3, "versioned", "Enabled")
    # The survivor makes another key, which has the number of the lost one.
    s3.create_bucket(Bucket="other")
    contents.put(s3, "other", "key", ServerSideEncryption="AES256")
    code, summary, findings = salvage(survivor, disk_a, disk_b, "--yes")
    assert (code, findings) == (1, {"undecryptable": {"three/secret"}, "saved": {"new/key", "versioned/key"}}), summary
    assert_holds(s3, expected)

    # The manual's way to the rest: the old disks run apart from the cluster.
    survivor.power_off()
    rack.paths |= {a: [disk_a], b: [disk_b]}
    for machine in (a, b):
        rack.launch(machine)
    a.wait_for_members(2)
    assert a.s3().get_object(Bucket="three", Key="secret")["Body"].read() == b"encrypted"


@pytest.mark.cluster(nodes=2)
def test_what_is_no_old_disk_of_this_cluster_is_refused(site, new_site, work):
    stranger = new_site(nodes=2)
    stranger.stop()
    for path, cause in (
        (stranger.cluster.data / "node-0/data", "belongs to the cluster"),
        (site.cluster.data / "node-1/data", "running"),
        (work, "no data directory"),
    ):
        done = site.holdfast("salvage", str(path), "--yes", check=False)
        assert done.returncode != 0 and cause in done.stderr and "nothing was changed" in done.stderr, done.stderr

    key = site.result("key", "create", "not-an-operator")
    for path in ("/v1/salvage", "/v1/lost-objects/check"):
        request = AWSRequest("POST", site.cluster.rest_endpoints[0] + path, data=b"\x01 no batch")
        S3SigV4Auth(Credentials(key["access_key_id"], key["secret_access_key"]), "s3", "us-east-1").add_auth(request)
        with pytest.raises(HTTPError, match="403"):
            HTTP.open(Request(request.url, request.data, dict(request.headers)), timeout=60)
    with site.request("POST", "/v1/salvage", b"\x01 no batch") as answer:
        assert answer.status == 400
    with site.request("POST", "/v1/salvage", b"\x01" + bytes(16) + bytes(2)) as answer:
        assert (answer.status, json.load(answer)["error"]) == (409, "other_cluster")
