"""Deleted objects kept their space while one member was away (rule X1), and for an hour on a full disk (rule X2).

No test here shortens the hour of grace. Space is what the segment files take, because a node that has lost track of a chunk reports none.
"""

import json
import os
import random
import time

import pytest
from botocore.exceptions import ClientError
from fixtures.cluster import running, until
from fixtures.contents import MIB, PART_BYTES_MIN, put, put_parts, set_versioning
from fixtures.pieces import allocated_bytes, pieces_in
from fixtures.rack import Rack, Shape
from fixtures.site import Site
from fixtures.small_disk import small_disk

BUCKET = "nightly"
# The message lives of the nodes of `holdfast dev` here, and of every `Machine`.
NODE_LIFE_S, MACHINE_LIFE_S = 1, 2
COMMIT_SPAN_LIVES, COMPARISON_S = 8, 3
# A pass that has just begun comes first, so it can take two gates of five lives. The rest is for a busy machine.
FREED_WITHIN_S = 45
LEFT_SHARE_MAX = 0.1
# It is large enough for fragments, and takes a fiftieth of the space.
KEPT = random.Random(0).randbytes(300_000)

three_nodes = pytest.mark.cluster(settings=[f"message_life_ms={1000 * NODE_LIFE_S}"])


def outlast_commit_span(life_s):
    """Bodies that are written this close to a member's departure wait for it. No status shows the end of that time."""
    time.sleep(COMMIT_SPAN_LIVES * life_s * 17 / 16 + COMPARISON_S)


def create_bucket(s3):
    s3.create_bucket(Bucket=BUCKET)
    s3.put_object(Bucket=BUCKET, Key="kept", Body=KEPT)


def write(s3, prefix):
    """Each way of writing takes half of the space, so neither can stay unnoticed."""
    put(s3, BUCKET, f"{prefix}/plain", 6 * MIB)
    put_parts(s3, BUCKET, f"{prefix}/parts", {1: PART_BYTES_MIN, 2: MIB})
    return [{"Key": f"{prefix}/{name}"} for name in ("plain", "parts")]


def used(disks):
    return sum(map(allocated_bytes, disks))


def await_space(disks, before, remark=""):
    deadline = time.monotonic() + FREED_WITHIN_S
    until(lambda: used(disks) < LEFT_SHARE_MAX * before or time.monotonic() > deadline)
    left = used(disks)
    assert left < LEFT_SHARE_MAX * before, f"{left >> 10} of {before >> 10} KiB stay. {remark}"


def assert_deletion_frees_space(site, disks, objects):
    s3, before = site.s3(), used(disks)
    assert before > 12 * MIB
    for one in objects:
        s3.delete_object(Bucket=BUCKET, **one)
    asked = site.holdfast("cluster", "free-space", check=False)
    await_space(disks, before, f"`free-space` has said: {asked.stdout}{asked.stderr}")
    assert asked.returncode == 0, asked.stderr


def assert_only_kept_is_left(s3, deleted, kept=("kept",)):
    listing = s3.list_object_versions(Bucket=BUCKET)
    assert [version["Key"] for version in listing["Versions"]] == list(kept) and "DeleteMarkers" not in listing
    for key in kept:
        is_intact = s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == KEPT
        assert is_intact, key
    for one in deleted:
        with pytest.raises(ClientError, match="NoSuchKey|NoSuchVersion"):
            s3.get_object(Bucket=BUCKET, **one)


def disks_of(site, nodes):
    return [site.cluster.data / f"node-{node}" for node in nodes]


def lose_last_node(site):
    outlast_commit_span(NODE_LIFE_S)
    site.kill(2)
    for node in site.living():

        def holds_it_down(node=node):
            with site.request("GET", "/v1/cluster", node=node) as answer:
                return json.load(answer)["down"]

        until(holds_it_down)


def assert_return_is_clean(site, deleted, kept=("kept",)):
    """The node removes what it has missed without a further command."""
    returning = disks_of(site, site.dead)
    before = used(returning)
    site.restart_nodes()
    await_space(returning, before)
    site.holdfast("repair")
    for endpoint in site.cluster.s3_endpoints:
        assert_only_kept_is_left(site.s3(endpoint), deleted, kept)
    assert used(returning) < LEFT_SHARE_MAX * before


@three_nodes
def test_space_returns_while_a_node_is_dead(site):
    create_bucket(site.s3())
    objects = write(site.s3(), "before")
    lose_last_node(site)
    assert_deletion_frees_space(site, disks_of(site, site.living()), objects)
    assert_only_kept_is_left(site.s3(), objects)


@pytest.mark.soak
@three_nodes
def test_a_node_that_has_missed_writes_and_their_removal_returns(site):
    create_bucket(site.s3())
    before = write(site.s3(), "before")
    lose_last_node(site)
    disks = disks_of(site, site.living())
    assert_deletion_frees_space(site, disks, before)
    outlast_commit_span(NODE_LIFE_S)
    during = write(site.s3(), "during")
    site.s3().put_object(Bucket=BUCKET, Key="missed", Body=KEPT)
    assert_deletion_frees_space(site, disks, during)
    assert_return_is_clean(site, before + during, kept=("kept", "missed"))


@pytest.mark.soak
@three_nodes
def test_versions_that_are_removed_by_id_free_their_space(site):
    s3 = site.s3()
    s3.create_bucket(Bucket=BUCKET)
    set_versioning(s3, BUCKET, "Enabled")
    # One removed version lies below the one that stays, and one above it.
    put(s3, BUCKET, "kept", 6 * MIB)
    kept = s3.put_object(Bucket=BUCKET, Key="kept", Body=KEPT)["VersionId"]
    put_parts(s3, BUCKET, "kept", {1: PART_BYTES_MIN, 2: MIB})
    ids = [version["VersionId"] for version in s3.list_object_versions(Bucket=BUCKET)["Versions"]]
    versions = [{"Key": "kept", "VersionId": one} for one in ids if one != kept]
    lose_last_node(site)
    assert_deletion_frees_space(site, disks_of(site, site.living()), versions)
    assert_return_is_clean(site, versions)


@pytest.mark.soak
def test_fragments_are_freed_before_a_dead_disk_is_removed(new_machine, work):
    rack = Rack(new_machine, work, Shape(1, 6, "Can lose 2 disks"))
    rack.wait_until_ready()
    machine = rack.first
    create_bucket(machine.s3())
    before = write(machine.s3(), "before")
    outlast_commit_span(MACHINE_LIFE_S)
    assert (4, 2) in {piece.code for piece in pieces_in(work)}
    rack.lose((0,))
    machine.wait_for(machine.status, lambda status: status["down"])
    disks = [path for path in rack.paths[machine] if path.is_dir()]
    assert_deletion_frees_space(machine, disks, before)
    outlast_commit_span(MACHINE_LIFE_S)
    during = write(machine.s3(), "during")
    assert_deletion_frees_space(machine, disks, during)
    assert_only_kept_is_left(machine.s3(), before + during)
    assert [member["role"] for member in machine.get("/v1/layout/status")["members"]] == ["serving"] * 6


@pytest.mark.soak
def test_earlier_objects_are_freed_while_a_zone_is_down(new_machine, work):
    """The zone might be taking writes alone, so what is written during its absence waits for it."""
    machines = [new_machine(f"{zone}{number}") for zone in "abc" for number in (1, 2)]
    (work / "secret").touch(0o600)
    (work / "secret").write_text(os.urandom(32).hex())
    founding = ["--cluster-of=6", "--cluster-secret-file", work / "secret", "--join", ",".join(one.node_address for one in machines)]
    for machine in machines:
        machine.launch([work / machine.host], f"--zone={machine.host[0]}", *founding)
    for machine in machines:
        machine.wait_for_members(6)
    first, present = machines[0], machines[:4]
    create_bucket(first.s3())
    objects = write(first.s3(), "before")
    outlast_commit_span(MACHINE_LIFE_S)
    for machine in machines[4:]:
        machine.power_off()
    for machine in present:
        machine.wait_for(machine.status, lambda status: len(status["down"]) == 2)
    assert_deletion_frees_space(first, [work / machine.host for machine in present], objects)
    assert_only_kept_is_left(first.s3(), objects)


@pytest.mark.soak
def test_a_full_store_takes_writes_again_without_a_command(binary, work):
    # The gate of 30 s is longer than it takes to fill the disk.
    with small_disk(work / "disk", 200 * MIB) as disk, running(binary, disk, nodes=1, settings=["message_life_ms=6000"]) as cluster:
        site, s3, body = Site(binary, cluster, work), cluster.s3(), random.randbytes(12 * MIB)
        create_bucket(s3)

        def is_taken(content):
            try:
                s3.put_object(Bucket=BUCKET, Key="dump", Body=content)
            except ClientError as error:
                assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 503, error
                return False
            return True

        def takes_writes_again():
            time.sleep(1)
            return is_taken(b"1") and is_taken(body)

        assert is_taken(body)
        assert not all(is_taken(body) for _ in range(40)), "the disk never became full"
        s3.delete_object(Bucket=BUCKET, Key="dump")
        until(takes_writes_again, 90)
        for key, content in (("dump", body), ("kept", KEPT)):
            is_intact = s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == content
            assert is_intact, key
        until(lambda: "disk_full" not in site.findings())
