"""Everything that a bucket can do works in a coded one (rules E1 to E10). `test_conversion.py` changes codes under faults."""

import base64
import json
import random
import shutil

import pytest
from fixtures import contents
from fixtures.cluster import until
from fixtures.comparison import assert_holds, inventory, read, refusal
from fixtures.contents import MIB, days_from_now, put, put_parts, set_versioning
from fixtures.pieces import BLOCK_BYTES, allocated_bytes, misplaced, pieces_in
from fixtures.site import wait_for_status

SHARED = "--allow-shared-disk"
soak = pytest.mark.soak
# Its runs differ in length, and none is as long as the ranges of a download.
CODE = (3, 2)
five_nodes = pytest.mark.cluster(nodes=5, settings=["message_life_ms=2000"])


def coded(site, code="3+2"):
    site.holdfast("cluster", "erasure", code, "--yes")
    return site


def assert_coded(directory, *keys, code=CODE):
    """A write is answered before its last fragment has arrived."""
    wait_for_status(lambda: misplaced(directory, code, keys), lambda found: not found)


def total(site, metric):
    return sum(site.metrics(node)[metric] for node in site.living())


def assert_ranges(s3, bucket, key, body, **arguments):
    """The ranges end and begin at blocks, fragments and chunks."""
    edges = [BLOCK_BYTES, 22 * BLOCK_BYTES, 43 * BLOCK_BYTES, 4 * MIB]
    ranges = [(edge + before, edge + after) for edge in edges for before, after in ((-1, 0), (0, 1), (-70_000, 3))]
    for start, end in [*ranges, (7, 4 * MIB + 7), (len(body) - 1, len(body)), (0, len(body))]:
        first = max(start, 0)
        assert read(s3, bucket, key, Range=f"bytes={first}-{end - 1}", **arguments) == body[first:end], (first, end)


@five_nodes
def test_a_coded_bucket_does_what_any_bucket_does(site, work):
    s3, data, body = coded(site).s3(), site.cluster.data, random.randbytes(9 * MIB + 17)
    s3.create_bucket(Bucket="coded", ObjectLockEnabledForBucket=True)
    first = s3.put_object(Bucket="coded", Key="plain", Body=body)["VersionId"]
    assert_coded(data, "plain")
    assert 5 / 3 <= allocated_bytes(data) / len(body) < 1.75
    assert_ranges(s3, "coded", "plain", body)

    s3.copy_object(Bucket="coded", Key="copy", CopySource="coded/plain")
    s3.put_object(Bucket="coded", Key="sealed", Body=body, ServerSideEncryption="AES256")
    assert read(s3, "coded", "copy") == body
    assert_ranges(s3, "coded", "sealed", body)

    put(s3, "coded", "plain", size=3 * BLOCK_BYTES)
    retention = {"Mode": "COMPLIANCE", "RetainUntilDate": days_from_now(1)}
    s3.put_object_retention(Bucket="coded", Key="plain", VersionId=first, Retention=retention)
    assert refusal(s3.delete_object, Bucket="coded", Key="plain", VersionId=first) == (403, "AccessDenied")
    assert read(s3, "coded", "plain", VersionId=first) == body

    large = random.randbytes(17 * MIB)
    (work / "up").write_bytes(large)
    assert site.result("cp", "up", "hf://coded/parts")["via"] == "nodes"
    assert site.result("cp", "hf://coded/parts", "down")["via"] == "nodes" and (work / "down").read_bytes() == large
    plan = site.rest("GET", "/v1/buckets/coded/transfers/parts")
    asked = [plan["nodes"][home]["name"] for home in plan["parts"][0]["homes"][0]]
    assert asked == [home["name"] for home in site.rest("GET", "/v1/buckets/coded/chunks/parts")["chunks"][0]["fragments"][:3]]

    with site.gateway() as endpoint:
        gateway = site.s3(endpoint)
        gateway.put_object(Bucket="coded", Key="gateway", Body=body[: MIB + 1])
        assert_ranges(gateway, "coded", "copy", body)
    assert read(s3, "coded", "gateway") == body[: MIB + 1]
    assert_coded(data, "plain", "copy", "sealed", "parts", "gateway")
    assert total(site, "holdfast_coding_mismatches_total") == 0


@soak
@five_nodes
def test_two_homes_may_be_down(site, work):
    s3, body = coded(site).s3(site.cluster.s3_endpoints[0]), random.randbytes(17 * MIB + 5)
    # Two of the three homes of the record may be down, too.
    site.rest("PUT", "/v1/buckets/coded", {"r": 1})
    s3.put_object(Bucket="coded", Key="before", Body=body)
    assert_coded(site.cluster.data, "before")
    site.kill(3, 4)
    site.wait_until_deaths_are_noticed()
    assert_ranges(s3, "coded", "before", body)
    assert site.result("cp", "hf://coded/before", "down")["via"] == "nodes" and (work / "down").read_bytes() == body
    s3.put_object(Bucket="coded", Key="meanwhile", Body=body)
    assert read(s3, "coded", "meanwhile") == body
    assert total(site, "holdfast_degraded_reads_total") > 0 and total(site, "holdfast_fallback_writes_total") == 5
    site.restart_nodes()
    assert_coded(site.cluster.data, "before", "meanwhile")


@soak
@five_nodes
def test_a_repair_heals_two_damaged_fragments_and_lists_an_object_with_three(site):
    s3, data, body = coded(site).s3(), site.cluster.data, random.randbytes(MIB)
    s3.create_bucket(Bucket="coded")
    damaged = {"healed": (0, 4), "lost": (1, 2, 3)}
    for key in damaged:
        s3.put_object(Bucket="coded", Key=key, Body=body)
    assert_coded(data, *damaged)
    # Fragments that are damaged in different blocks repair each other, so every flip is in the first block.
    for piece in pieces_in(data):
        if piece.index in damaged[piece.key]:
            piece.flip_a_bit(share=0)
    said = site.holdfast("repair", check=False)
    assert said.returncode != 0 and "coded/lost" in said.stdout + said.stderr and "coded/healed" not in said.stdout + said.stderr
    # Without the repair, these would be the third and the fourth.
    for piece in pieces_in(data):
        if piece.key == "healed" and piece.index in (1, 2):
            piece.flip_a_bit(share=0)
    assert read(s3, "coded", "healed") == body


@soak
@pytest.mark.cluster(nodes=5, tls=True)
def test_parts_with_a_key_of_the_customer(site):
    site.holdfast("cluster", "erasure", "3+2", "--yes")
    s3, body = site.s3(), random.randbytes(6 * MIB)
    key = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": base64.b64encode(random.randbytes(24)).decode()}
    s3.create_bucket(Bucket="coded")
    s3.put_object(Bucket="coded", Key="source", Body=body)
    upload = {"Bucket": "coded", "Key": "parts", **key}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    copied = s3.upload_part_copy(**upload, PartNumber=1, CopySource="coded/source", CopySourceRange=f"bytes=3-{5 * MIB + 2}")
    tags = [copied["CopyPartResult"]["ETag"], s3.upload_part(**upload, PartNumber=2, Body=body[:MIB])["ETag"]]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": at + 1, "ETag": tag} for at, tag in enumerate(tags)]})
    assert_ranges(s3, "coded", "parts", body[3 : 5 * MIB + 3] + body[:MIB], **key)
    assert_coded(site.cluster.data, "parts")


@soak
@five_nodes
def test_an_import_a_backup_and_a_restore(site, new_site):
    source = new_site()
    contents.plain(source.s3())
    source.s3().create_bucket(Bucket="history")
    set_versioning(source.s3(), "history", "Enabled")
    put(source.s3(), "history", "twice", size=MIB)
    put_parts(source.s3(), "history", "twice", {1: 5 * MIB, 2: 300_000})
    large = ("chunks", "parts/uneven", "twice")
    coded(site).holdfast("remote", "set", "old", *source.store().remote_arguments())
    site.holdfast("import", "old", "--yes")
    site.holdfast("import", "finish", "--yes")
    expected = {bucket: inventory(source.s3(), bucket) for bucket in ("plain", "history")}
    source.stop()
    assert_holds(site.s3(), expected)
    assert_coded(site.cluster.data, *large)

    site.holdfast("backup", "key", "key")
    site.holdfast("backup", "create", "archive", "--key-file", "key")
    site.stop()
    target = coded(new_site(nodes=4), "2+2")
    target.holdfast("restore", "archive", "--key-file", "key", "--yes")
    assert_holds(target.s3(), expected)
    assert_coded(target.cluster.data, *large, code=(2, 2))


@soak
def test_one_parity_fragment_is_too_little_for_a_lock_and_for_three_synced_copies(site):
    s3 = coded(site, "2+1").s3()
    assert refusal(s3.create_bucket, Bucket="locked", ObjectLockEnabledForBucket=True) == (409, "InvalidBucketState")
    with site.request("PUT", "/v1/buckets/careful", b'{"w": 3}', **{"Content-Type": "application/json"}) as answer:
        assert answer.status == 409 and "holdfast cluster erasure" in answer.read().decode()
    s3.create_bucket(Bucket="later")
    set_versioning(s3, "later", "Enabled")
    lock = {"Bucket": "later", "ObjectLockConfiguration": {"ObjectLockEnabled": "Enabled"}}
    assert refusal(s3.put_object_lock_configuration, **lock) == (409, "InvalidBucketState")
    with site.gateway() as endpoint:
        refusal(site.cluster.s3(endpoint).put_object_lock_configuration, **lock)
    site.holdfast("bucket", "set", "later", "--erasure", "off", "--yes")
    s3.put_object_lock_configuration(**lock)


@soak
@pytest.mark.cluster(nodes=6)
def test_a_file_declares_codes_and_an_export_has_them(site):
    def apply(text, *flags):
        (site.work / "declared.toml").write_text(text)
        return site.holdfast("apply", "declared.toml", *flags, check=False)

    def codes():
        exported = json.loads(site.holdfast("export", "--json").stdout)
        return exported["cluster"]["erasure"], [exported["buckets"][name].get("erasure") for name in ("own", "none", "plain")]

    text = '[cluster]\nerasure = "3+2"\n[buckets.own]\nerasure = " 4 + 2"\n[buckets.none]\nerasure = false\n[buckets.plain]\n'
    done = apply(text, "--yes")
    assert done.returncode == 0 and "IRREVERSIBLE" in done.stdout
    wait_for_status(codes, lambda found: found == ("3+2", ["4+2", "off", None]))
    assert apply(site.holdfast("export").stdout, "--check").returncode == apply(text, "--check").returncode == 0
    assert apply('[buckets.own]\nerasure = "default"\n', "--yes").returncode == 0
    wait_for_status(codes, lambda found: found == ("3+2", [None, "off", None]))
    assert 'such as "4+2"' in apply('[buckets.own]\nerasure = "auto"\n', "--yes").stderr


@soak
@pytest.mark.cluster(nodes=6)
def test_the_removal_of_a_dead_member_warns_that_the_code_no_longer_fits(site):
    site.s3().create_bucket(Bucket="wide")
    site.holdfast("bucket", "set", "wide", "--erasure", "4+2", "--yes")
    site.kill(5)
    command = ["cluster", "remove", "node-5", "--dry-run"]
    done = wait_for_status(lambda: site.holdfast(*command, check=False), lambda done: done.returncode == 0)
    assert "The code 4+2 needs 6 nodes, and 5 will be left" in done.stdout + done.stderr


@soak
@pytest.mark.parametrize("is_removed", [False, True], ids=["down", "removed"])
def test_a_machine_of_four_disks_is_coded_and_replaces_one_by_itself(new_machine, work, is_removed):
    machine, paths = new_machine(), [work / f"a/d{number}" for number in range(1, 5)]
    for path in paths:
        path.mkdir(parents=True)
    machine.start(paths, SHARED)
    until(lambda: "erasure code 2+2" in machine.logged())
    old, body = machine.wait_for_paths(paths)[paths[1]], random.randbytes(5 * MIB)
    machine.s3().create_bucket(Bucket="coded")
    machine.s3().put_object(Bucket="coded", Key="before", Body=body)
    assert_coded(work / "a", "before", code=(2, 2))
    machine.stop()
    shutil.rmtree(paths[1])
    # A missing directory would be created, and take the disk's place at once.
    paths[1].touch()
    machine.start(paths, SHARED, members_up=3)
    machine.s3().put_object(Bucket="coded", Key="meanwhile", Body=body)
    if is_removed:
        machine.wait_for(
            lambda: machine.holdfast("cluster", "remove", old["name"], "--yes", "--no-wait", check=False), lambda done: done.returncode == 0
        )
    machine.stop()
    paths[1].unlink()
    paths[1].mkdir()
    machine.launch(paths, SHARED)
    machine.wait_until_settled([member["id"] for member in machine.wait_for_paths(paths).values()])
    assert_coded(work / "a", "before", "meanwhile", code=(2, 2))
    assert [read(machine.s3(), "coded", key) == body for key in ("before", "meanwhile")] == [True, True]
