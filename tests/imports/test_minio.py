"""Imports from a real MinIO, compared by boto3. The first test is the guard of `cargo xtask ci`."""

import json
import sys
from pathlib import Path

import moving
import pytest
from botocore.handlers import disable_signing
from fixtures import contents
from fixtures.cluster import until
from fixtures.comparison import assert_holds, describe, differences, hash_of, inventory, read, refusal
from fixtures.contents import PART_BYTES_MIN, put, put_many, put_parts
from fixtures.faulty_proxy import error
from fixtures.stores import KMS_KEY

sys.path.append(str(Path(__file__).parents[1] / "clients"))
from receiver import Receiver  # noqa: E402

soak = pytest.mark.soak
EXPIRY = {"Rules": [{"ID": "old logs", "Status": "Enabled", "Filter": {"Prefix": "logs/"}, "Expiration": {"Days": 1}}]}


def inventories(s3, *buckets):
    return {bucket: inventory(s3, bucket) for bucket in buckets}


def test_everything_arrives_while_clients_move_and_a_node_dies(minio, proxy, imports, gateway):
    source = minio.s3()
    buckets = contents.every_kind(source)
    moving.prepare(source)
    with proxy.stalling(lambda request: request.is_download and request.key == "parts/uneven") as has_stalled:
        imports.start(minio, proxy.url)
        until(has_stalled.is_set)
        imports.kill_node_of("plain")
    clients = moving.Clients(source, buckets, imports.s3(), imports.s3(gateway))
    clients.write()
    clients.read_ranges()
    imports.wait_for_a_pass(*buckets)
    clients.change_source()
    clients.list(page_sizes=[7])
    imports.restart_nodes()
    imports.finish()
    proxy.go_away()
    assert_holds(imports.s3(), clients.expected())


@soak
def test_clients_are_served_before_anything_is_copied(minio, imports, gateway, holdfast):
    source = minio.s3()
    buckets = contents.every_kind(source)
    moving.prepare(source)
    imports.connect(minio)
    imports.start_paused(*buckets)
    clients = moving.Clients(source, buckets, imports.s3(gateway), imports.s3())
    clients.list(page_sizes=[2, 1000])
    clients.read_ranges()
    clients.write()
    clients.change_source()
    clients.list(page_sizes=[1, 2, 3, 1000])
    assert_holds(imports.s3(gateway), clients.expected())
    assert {(status["stage"], status["passes"]) for status in map(imports.status, buckets)} == {("paused", 0)}
    holdfast("import", "resume")
    imports.finish()
    assert_holds(imports.s3(), clients.expected())


@soak
def test_many_keys_and_many_versions_of_one_key_cross_pages(minio, imports, holdfast):
    source = minio.s3()
    contents.versioned(source)
    put_many(source, "versioned", [f"many/{number:04}" for number in range(1100)])
    for number in range(1100):
        if number % 100 == 50:
            source.delete_object(Bucket="versioned", Key="many/0500")
        else:
            put(source, "versioned", "many/0500")
    imports.start(minio, None, "--wait")
    expected = inventories(source, "versioned")
    assert imports.status("versioned")["versions_total"] == sum(map(len, expected["versioned"].values()))
    imports.finish()
    assert_holds(imports.s3(), expected)
    holdfast("import", "check", "old", "--bodies")
    put(source, "versioned", "written-too-late")
    checked = holdfast("import", "check", "old", check=False)
    assert checked.returncode != 0 and "written-too-late" in checked.stdout + checked.stderr


@soak
def test_checksums_and_gaps_in_part_numbers_arrive(minio, imports):
    source = minio.s3()
    source.create_bucket(Bucket="parts")
    contents.checksums(source, "parts")
    expected = inventory(source, "parts")
    put_parts(source, "parts", "gaps", {2: PART_BYTES_MIN, 5: PART_BYTES_MIN + 1, 9: 3})
    imports.start(minio)
    imports.finish()
    assert not list(differences(expected, inventory(imports.s3(), "parts", Prefix="checksums/")))
    # MinIO does not tell the sizes of all these parts.
    ours, theirs = (s3.get_object(Bucket="parts", Key="gaps") for s3 in (imports.s3(), source))
    assert (ours["ETag"], ours["LastModified"]) == (theirs["ETag"], theirs["LastModified"])
    assert hash_of(ours) == hash_of(theirs)


@soak
@pytest.mark.needs("openssl")
@pytest.mark.minio(kms=True, tls=True)
def test_encrypted_objects_stay_encrypted_and_a_customers_key_blocks_the_finish(minio, imports):
    source = minio.s3()
    source.create_bucket(Bucket="sealed")
    for name, how in {"s3": {"ServerSideEncryption": "AES256"}, "kms": {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": KMS_KEY}}.items():
        put(source, "sealed", f"{name}/small", **how)
        put(source, "sealed", f"{name}/chunks", size=200_000, **how)
        put_parts(source, "sealed", f"{name}/parts", {1: PART_BYTES_MIN + 1, 2: 70_000}, **how)
    expected = inventories(source, "sealed")
    put(source, "sealed", "customer", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)
    # The import creates only the keys that bucket configurations name, and takes the default key for others.
    imports.holdfast("encryption-key", "create", KMS_KEY)
    imports.start(minio)
    assert "customer" in imports.refused_finish("sealed", "--yes")
    [problem] = imports.status("sealed")["problems"]
    imports.finish("--leave-out", "sealed/customer")
    assert_holds(imports.s3(), expected)
    assert problem["key"] == "customer" and "SSE-C" in problem["reason"]


@soak
def test_keys_that_minio_hides_arrive_by_name(minio, imports, work):
    source = minio.s3()
    source.create_bucket(Bucket="hiding")
    for key in ("a", "a/b", "a/asked-for", "c"):
        put(source, "hiding", key)
    assert set(inventory(source, "hiding")) == {"a", "c"}, "MinIO no longer hides keys"
    imports.start(minio)
    assert read(imports.s3(), "hiding", "a/asked-for") == read(source, "hiding", "a/asked-for")
    (work / "also.txt").write_bytes(b"\xef\xbb\xbfhiding/a/b\r\n")
    imports.finish("--also", "also.txt")
    keys = ["a", "a/asked-for", "a/b", "c"]
    assert list(inventory(imports.s3(), "hiding")) == keys
    assert [describe(imports.s3(), "hiding", key) for key in keys] == [describe(source, "hiding", key) for key in keys]


@soak
def test_finish_asks_about_buckets_without_an_import_and_about_missing_counts(minio, proxy, imports, holdfast):
    source = minio.s3()
    for bucket in ("taken", "forgotten"):
        source.create_bucket(Bucket=bucket)
        put(source, bucket, "file")
    proxy.fault = lambda request: error(403, "AccessDenied") if request.bucket == "minio" else request.forward()
    preview = imports.start(minio, proxy.url, "--bucket", "taken").stdout
    assert "no quota is imported" in preview and "--also FILE" in preview
    refused = holdfast("import", "finish", check=False)
    assert refused.returncode != 0 and "without an import here: forgotten" in refused.stderr
    said = imports.refused_finish("taken")
    assert "note: old has buckets without an import" in said and "counts cannot be read" in said
    imports.finish()
    assert imports.status("taken")["stage"] == "finished"


@soak
def test_a_clients_write_wins_over_a_later_one_at_the_source_and_finish_asks(minio, imports):
    source, s3 = minio.s3(), imports.s3()
    source.create_bucket(Bucket="both")
    put_many(source, "both", ["contested", "calm"])
    imports.start(minio, None, "--wait")
    s3.put_object(Bucket="both", Key="contested", Body=b"here")
    written = s3.head_object(Bucket="both", Key="contested")["LastModified"]

    def is_later_at_the_source():
        put(source, "both", "contested")
        return source.head_object(Bucket="both", Key="contested")["LastModified"] > written

    until(is_later_at_the_source)
    assert "contested" in imports.refused_finish("both")
    assert imports.status("both")["conflicts"] == ["contested"]
    imports.finish()
    assert read(s3, "both", "contested") == b"here"


@soak
@pytest.mark.minio(kms=True)
def test_configurations_arrive_and_a_preview_changes_nothing(minio, imports, holdfast):
    source, s3 = minio.s3(), imports.s3()
    contents.locked(source)
    contents.suspended(source)
    source.create_bucket(Bucket="configured")
    put_many(source, "configured", ["public/page", "private"])
    encryption = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": KMS_KEY}}
    source.put_bucket_encryption(Bucket="configured", ServerSideEncryptionConfiguration={"Rules": [encryption]})
    source.put_bucket_lifecycle_configuration(Bucket="configured", LifecycleConfiguration=EXPIRY)
    source.put_bucket_tagging(Bucket="configured", Tagging=contents.tag_set(team="kelp"))
    public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::configured/public/*"}
    source.put_bucket_policy(Bucket="configured", Policy=json.dumps({"Version": "2012-10-17", "Statement": [public]}))

    imports.connect(minio)
    preview = holdfast("import", "old", "--dry-run")
    assert all(word in (preview.stdout + preview.stderr).lower() for word in ("configured", "suspended", "locked"))
    assert s3.list_buckets()["Buckets"] == []
    holdfast("import", "old", "--yes")
    imports.finish()

    for bucket, call, field in [
        ("locked", "get_object_lock_configuration", "ObjectLockConfiguration"),
        ("locked", "get_bucket_versioning", "Status"),
        ("suspended", "get_bucket_versioning", "Status"),
        ("configured", "get_bucket_tagging", "TagSet"),
        ("configured", "get_bucket_lifecycle_configuration", "Rules"),
    ]:
        assert getattr(s3, call)(Bucket=bucket)[field] == getattr(source, call)(Bucket=bucket)[field]
    assert "Status" not in s3.get_bucket_versioning(Bucket="configured")
    assert read(s3, "configured", "private") == read(source, "configured", "private")
    put(s3, "configured", "new")
    assert describe(s3, "configured", "new")["kms_key"] == KMS_KEY
    put(s3, "locked", "new")
    assert describe(s3, "locked", "new")["ObjectLockMode"] == "GOVERNANCE"
    unsigned = imports.s3()
    unsigned.meta.events.register("choose-signer.s3.*", disable_signing)
    s3.put_object(Bucket="configured", Key="public/page", Body=b"page", ServerSideEncryption="AES256")
    assert read(unsigned, "configured", "public/page") == b"page"
    assert refusal(unsigned.get_object, Bucket="configured", Key="private") == (403, "AccessDenied")


@soak
def test_imported_versions_cause_no_events(minio, imports, holdfast):
    source = minio.s3()
    contents.versioned(source)
    imports.connect(minio)
    imports.start_paused("versioned")
    receiver = Receiver()
    try:
        holdfast("webhook", "set", "all", receiver.url)
        rule = {"QueueArn": "arn:aws:sqs:::all", "Events": ["s3:ObjectCreated:*", "s3:ObjectRemoved:*", "s3:ObjectTagging:*"]}
        imports.s3().put_bucket_notification_configuration(Bucket="versioned", NotificationConfiguration={"QueueConfigurations": [rule]})
        holdfast("import", "resume")
        imports.wait_for_a_pass("versioned")
        source.delete_object(Bucket="versioned", Key="null-below", VersionId="null")
        source.put_object_tagging(Bucket="versioned", Key="often", Tagging=contents.tag_set(by="source"))
        put(imports.s3(), "versioned", "during")
        imports.finish()
        put(imports.s3(), "versioned", "after")
        until(lambda: len(receiver.events()) >= 2 and json.loads(holdfast("webhook", "list", "--json").stdout)["waiting"] == 0)
        assert receiver.events() == {("ObjectCreated:Put", "during"), ("ObjectCreated:Put", "after")}
    finally:
        receiver.stop()


@soak
@pytest.mark.cluster(settings=["unsafe_lifecycle_day_s=2"])
def test_lifecycle_rules_rest_until_the_finish(minio, imports):
    source, s3 = minio.s3(), imports.s3()
    for store, bucket in ((source, "resting"), (s3, "control")):
        store.create_bucket(Bucket=bucket)
        store.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration=EXPIRY)
    put_many(source, "resting", ["logs/imported", "kept"])
    imports.start(minio, None, "--wait")
    put(s3, "resting", "logs/written")

    def keys(bucket):
        return [one["Key"] for one in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]

    # The second expiry shows that a whole pass has ended since the other bucket's objects were due.
    for _ in range(2):
        put(s3, "control", "logs/control")
        until(lambda: not keys("control"), 120)
    assert keys("resting") == ["kept", "logs/imported", "logs/written"]
    assert "logs/imported" in imports.refused_finish("resting")
    imports.finish()
    until(lambda: keys("resting") == ["kept"], 120)
