"""Versions and locks together with policies, ACLs, events, quotas, encryption, strict buckets and a gateway.

The tests share one cluster, and each has a bucket of its own.
"""

import json
import os
import random
import socket
import subprocess
import uuid
from datetime import UTC, datetime, timedelta
from urllib.parse import urlsplit

import boto3
import pytest
import requests
from botocore.config import Config
from botocore.exceptions import ClientError
from fixtures.cluster import running, until
from receiver import Receiver

pytestmark = pytest.mark.soak

MIB = 1 << 20
DENIED = "AccessDenied"
TAGS = {"TagSet": [{"Key": "colour", "Value": "red"}]}
CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}


class Site:
    """The cluster, with a gateway before it."""

    def __init__(self, cluster, binary, directory, gateway):
        self.cluster, self.binary, self.directory = cluster, binary, directory
        self.root, self.other, self.gateway = cluster.s3(), cluster.s3(cluster.s3_endpoints[1]), cluster.s3(gateway)

    def holdfast(self, *words, fails=False):
        environment = {"PATH": os.environ["PATH"], "HOME": self.directory, **self.cluster.environment}
        done = subprocess.run([self.binary, *words], env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        assert (done.returncode != 0) == fails, done.stdout + done.stderr
        return done.stderr if fails else done.stdout

    def rest(self, method, path, body=None, headers=None):
        headers = {"Authorization": f"Bearer {self.cluster.environment['HOLDFAST_ADMIN_TOKEN']}", **(headers or {})}
        return requests.request(method, f"{self.cluster.rest_endpoints[0]}/v1/buckets/{path}", data=body, headers=headers, timeout=60)

    def bucket(self, versioning="Enabled", *flags):
        name = f"b{uuid.uuid4().hex}"
        self.holdfast("mb", f"hf://{name}", *flags)
        if versioning:
            set_versioning(self.root, name, "Enabled" if versioning == "Locked" else versioning)
        if versioning == "Locked":
            self.root.put_object_lock_configuration(Bucket=name, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
        return name

    def key(self, *flags):
        key = json.loads(self.holdfast("--json", "key", "create", *flags))
        config = Config(retries={"total_max_attempts": 1}, s3={"addressing_style": "path"}, proxies={})
        session = boto3.Session(key["access_key_id"], key["secret_access_key"], region_name="us-east-1")
        return session.client("s3", endpoint_url=self.cluster.s3_endpoints[2], config=config)

    def allowed(self, bucket, *statements):
        file = self.directory / f"{uuid.uuid4().hex}.json"
        file.write_text(policy(bucket, *statements))
        return self.key(file.stem, "--policy", file)


@pytest.fixture(scope="module")
def site(binary, tmp_path_factory):
    directory = tmp_path_factory.mktemp("versions")
    with running(binary, directory) as cluster, (directory / "gateway.log").open("wb") as log:
        port = cluster.port_base + 100
        token = cluster.data / "node-0/data/gateway-token"
        command = [binary, "gateway", f"--via=127.0.0.1:{cluster.port_base + 2}", "--token-file", token]
        gateway = subprocess.Popen([*command, f"--s3-bind=127.0.0.1:{port}", f"--rest-bind=127.0.0.1:{port + 1}"], stdout=log, stderr=log)

        def gateway_is_ready():
            try:
                return requests.get(f"http://127.0.0.1:{port + 1}/health/ready", timeout=5).ok
            except requests.ConnectionError:
                return False

        try:
            until(gateway_is_ready)
            yield Site(cluster, binary, directory, f"http://127.0.0.1:{port}")
        finally:
            gateway.kill()
            gateway.wait()


def statement(effect, *actions, **more):
    return {"Effect": effect, "Action": [f"s3:{action}" for action in actions], **more}


def policy(bucket, *statements):
    resources = [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"]
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Resource": resources, **one} for one in statements]})


def set_versioning(s3, bucket, status):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})


def refusal(call, **arguments):
    with pytest.raises(ClientError) as refused:
        call(**arguments)
    return refused.value.response["Error"]["Code"]


def put(s3, bucket, body=b"one", key="k", **more):
    """Returns the arguments that name the new version."""
    return {"Bucket": bucket, "Key": key, "VersionId": s3.put_object(Bucket=bucket, Key=key, Body=body, **more).get("VersionId", "null")}


def read(s3, **arguments):
    return s3.get_object(**arguments)["Body"].read()


def ids(s3, bucket):
    return [version["VersionId"] for version in s3.list_object_versions(Bucket=bucket).get("Versions", [])]


def in_days(days):
    return datetime.now(UTC).replace(microsecond=0) + timedelta(days=days)


def retained(mode="GOVERNANCE", days=1):
    return {"ObjectLockMode": mode, "ObjectLockRetainUntilDate": in_days(days)}


def upload(s3, bucket, bodies, **more):
    """Returns the arguments of the completion."""
    named = {"Bucket": bucket, "Key": "k", "UploadId": s3.create_multipart_upload(Bucket=bucket, Key="k", **more)["UploadId"]}
    sent = [s3.upload_part(**named, PartNumber=n, Body=body) for n, body in enumerate(bodies, 1)]
    kept = ["ETag", "ChecksumCRC32"] if "ChecksumAlgorithm" in more else ["ETag"]
    parts = [{"PartNumber": n, **{name: part[name] for name in kept}} for n, part in enumerate(sent, 1)]
    return {**named, "MultipartUpload": {"Parts": parts}}


def test_a_version_needs_the_actions_for_versions(site):
    bucket = site.bucket()
    old = put(site.root, bucket)
    plain = site.allowed(bucket, statement("Allow", "GetObject", "PutObject", "DeleteObject", "ListBucket", "*ObjectTagging"))
    assert read(plain, Bucket=bucket, Key="k") == b"one"
    for call in (plain.get_object, plain.delete_object, plain.get_object_tagging):
        assert refusal(call, **old) == DENIED
    assert refusal(plain.put_object_tagging, **old, Tagging=TAGS) == DENIED
    assert refusal(plain.list_object_versions, Bucket=bucket) == DENIED
    assert refusal(plain.copy_object, Bucket=bucket, Key="copy", CopySource=old) == DENIED
    batch = plain.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "k"}, {"Key": "k", "VersionId": old["VersionId"]}]})
    assert [one["DeleteMarker"] for one in batch["Deleted"]] == [True]
    assert "s3:DeleteObjectVersion" in batch["Errors"][0]["Message"]

    historian = site.allowed(bucket, statement("Allow", "GetObjectVersion", "DeleteObjectVersion", "ListBucketVersions"))
    assert read(historian, **old) == b"one" and ids(historian, bucket) == [old["VersionId"]]
    assert refusal(historian.get_object, Bucket=bucket, Key="k") == refusal(historian.delete_object, Bucket=bucket, Key="k") == DENIED
    historian.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "k", "VersionId": old["VersionId"]}]})
    assert ids(site.root, bucket) == []


def test_a_bucket_without_versioning_judges_by_the_plain_actions(site):
    bucket = site.bucket(None)
    null = put(site.root, bucket)
    plain = site.allowed(bucket, statement("Allow", "GetObject", "DeleteObject", "ListBucket"))
    assert read(plain, **null) == b"one" and ids(plain, bucket) == ["null"]
    assert "VersionId" not in plain.delete_object(**null) and ids(plain, bucket) == []


def test_a_deny_of_the_plain_action_covers_versions(site):
    bucket = site.bucket()
    old = put(site.root, bucket)
    key = site.allowed(bucket, statement("Allow", "*"), statement("Deny", "GetObject", "DeleteObject", "ListBucket"))
    assert refusal(key.get_object, **old) == refusal(key.delete_object, **old) == refusal(key.list_object_versions, Bucket=bucket) == DENIED
    put(key, bucket)


def test_conditions_see_the_id_and_the_tags_of_the_version(site):
    bucket = site.bucket()
    first, second, third = (put(site.root, bucket, body) for body in (b"1", b"2", b"3"))
    site.root.put_object_tagging(**second, Tagging=TAGS)
    by_id = statement("Allow", "GetObjectVersion", Condition={"StringEquals": {"s3:VersionId": first["VersionId"]}})
    by_tag = statement("Allow", "GetObjectVersion", Condition={"StringEquals": {"s3:ExistingObjectTag/colour": "red"}})
    key = site.allowed(bucket, by_id, by_tag)
    assert (read(key, **first), read(key, **second), refusal(key.get_object, **third)) == (b"1", b"2", DENIED)
    site.root.delete_object_tagging(**second)
    assert refusal(key.get_object, **second) == DENIED


def test_each_version_has_its_acl_and_no_acl_allows_a_removal(site):
    alice, bob, bucket = site.key("--user", "alice"), site.key("--user", "bob"), f"b{uuid.uuid4().hex}"
    alice.create_bucket(Bucket=bucket, ObjectOwnership="ObjectWriter", GrantFullControl="id=bob")
    set_versioning(alice, bucket, "Enabled")
    shared, private = put(alice, bucket, GrantRead="id=bob"), put(alice, bucket, b"two")
    assert (read(bob, **shared), refusal(bob.get_object, **private)) == (b"one", DENIED)
    alice.put_object_acl(**shared, ACL="private")
    alice.put_object_acl(**private, GrantRead="id=bob")
    assert (refusal(bob.get_object, **shared), read(bob, **private)) == (DENIED, b"two")
    own = put(bob, bucket, key="own")
    assert bob.delete_object(Bucket=bucket, Key="own")["DeleteMarker"]
    assert refusal(bob.delete_object, **own) == DENIED and own["VersionId"] in ids(bob, bucket)
    set_versioning(alice, bucket, "Suspended")
    null = put(alice, bucket, key="hidden")
    set_versioning(alice, bucket, "Enabled")
    alice.delete_object(Bucket=bucket, Key="hidden")
    set_versioning(alice, bucket, "Suspended")
    assert refusal(bob.put_object, Bucket=bucket, Key="hidden") == DENIED and read(alice, **null) == b"one"


def test_a_stranger_never_removes_a_version(site):
    bucket = site.bucket()
    old = put(site.root, bucket)
    public = statement("Allow", "GetObjectVersion", "DeleteObject*", Principal="*")
    site.root.put_bucket_policy(Bucket=bucket, Policy=policy(bucket, public))
    site.holdfast("bucket", "set", bucket, "--unsigned-writes", "on", "--yes")
    url, version = f"{site.cluster.s3_endpoints[0]}/{bucket}/k", {"versionId": old["VersionId"]}
    assert requests.delete(url, timeout=30).status_code == 204
    assert requests.delete(url, params=version, timeout=30).status_code == 403
    assert requests.get(url, params=version, timeout=30).content == b"one"


def test_locks_need_their_own_actions(site):
    bucket = site.bucket("Locked")
    writer = site.allowed(bucket, statement("Allow", "PutObject", "GetObjectVersion", "DeleteObjectVersion"))
    for lock in (retained(), {"ObjectLockLegalHoldStatus": "ON"}):
        assert refusal(writer.put_object, Bucket=bucket, Key="k", **lock) == DENIED
        assert refusal(writer.create_multipart_upload, Bucket=bucket, Key="k", **lock) == DENIED
    locked = put(site.root, bucket, **retained(), ObjectLockLegalHoldStatus="OFF")
    assert not [name for name in writer.head_object(**locked) if name.startswith("ObjectLock")]
    assert site.root.head_object(**locked)["ObjectLockMode"] == "GOVERNANCE"
    assert refusal(writer.delete_object, **locked, BypassGovernanceRetention=True) == DENIED
    writer.delete_object(**put(writer, bucket), BypassGovernanceRetention=True)

    keeper = site.allowed(bucket, statement("Allow", "PutObjectRetention"))
    keeper.put_object_retention(**locked, Retention={"Mode": "GOVERNANCE", "RetainUntilDate": in_days(3)})
    shorter = {"Retention": {"Mode": "GOVERNANCE", "RetainUntilDate": in_days(2)}, "BypassGovernanceRetention": True}
    assert refusal(keeper.put_object_retention, **locked, **shorter) == DENIED
    governor = site.allowed(bucket, statement("Allow", "PutObjectRetention", "DeleteObjectVersion", "BypassGovernanceRetention"))
    governor.put_object_retention(**locked, **shorter)
    assert refusal(governor.delete_object, **locked) == DENIED
    governor.delete_object(**locked, BypassGovernanceRetention=True)
    assert ids(site.root, bucket) == []


def test_conditions_limit_the_lock(site):
    bucket = site.bucket("Locked")
    too_long = statement("Deny", "PutObjectRetention", Condition={"NumericGreaterThan": {"s3:object-lock-remaining-retention-days": "10"}})
    unlocked = statement("Deny", "PutObject", Condition={"StringNotEquals": {"s3:object-lock-mode": "GOVERNANCE"}})
    key = site.allowed(bucket, statement("Allow", "*"), too_long, unlocked)
    for lock in ({}, retained("COMPLIANCE"), retained(days=20)):
        assert refusal(key.put_object, Bucket=bucket, Key="k", **lock) == DENIED
    version = put(key, bucket, **retained(days=5))
    assert refusal(key.put_object_retention, **version, Retention={"Mode": "GOVERNANCE", "RetainUntilDate": in_days(20)}) == DENIED
    key.complete_multipart_upload(**upload(key, bucket, [b"part"], **retained()))
    assert refusal(key.complete_multipart_upload, **upload(site.root, bucket, [b"part"])) == DENIED


def test_the_stored_form_of_a_lock_stays_inside(site):
    bucket = site.bucket("Locked")
    locked = put(site.root, bucket, **retained())
    headers = site.root.head_object(**locked)["ResponseMetadata"]["HTTPHeaders"]
    assert "holdfast-lock" not in headers and "holdfast-date" not in headers
    copy = site.root.copy_object(Bucket=bucket, Key="copy", CopySource=locked)
    site.root.delete_object(Bucket=bucket, Key="copy", VersionId=copy["VersionId"])
    url = site.root.generate_presigned_url("put_object", {"Bucket": bucket, "Key": "raw"})
    requests.put(url, data=b"x", headers={"holdfast-date": "1000"}, timeout=30).raise_for_status()
    assert site.root.head_object(Bucket=bucket, Key="raw")["LastModified"] >= site.root.head_object(**locked)["LastModified"]


def test_a_null_version_can_be_locked(site):
    bucket = site.bucket(None)
    null = put(site.root, bucket)
    set_versioning(site.root, bucket, "Enabled")
    site.root.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
    site.root.put_object_legal_hold(**null, LegalHold={"Status": "ON"})
    assert refusal(site.root.delete_object, **null) == DENIED
    site.root.put_object_legal_hold(**null, LegalHold={"Status": "OFF"})
    site.root.delete_object(**null)
    assert "Versions" not in site.root.list_object_versions(Bucket=bucket)


def test_events_name_their_versions(site):
    bucket, receiver = site.bucket("Locked"), Receiver()
    try:
        arn = site.holdfast("webhook", "set", bucket, receiver.url).strip()
        rule = {"QueueArn": arn, "Events": ["s3:ObjectCreated:*", "s3:ObjectRemoved:*", "s3:ObjectTagging:*"]}
        site.root.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={"QueueConfigurations": [rule]})
        first = put(site.root, bucket)
        completed = site.root.complete_multipart_upload(**upload(site.root, bucket, [b"part"]))["VersionId"]
        site.root.put_object_tagging(**first, Tagging=TAGS)
        marker = site.root.delete_object(Bucket=bucket, Key="k")["VersionId"]
        site.root.delete_object(**first)
        expected = {(name, first["VersionId"]) for name in ("ObjectCreated:Put", "ObjectTagging:Put", "ObjectRemoved:Delete")}
        expected |= {("ObjectCreated:CompleteMultipartUpload", completed), ("ObjectRemoved:DeleteMarkerCreated", marker)}

        def received():
            return {(record["eventName"], record["s3"]["object"].get("versionId")) for record in list(receiver.records)}

        until(lambda: len(received()) >= len(expected))
        assert received() == expected
    finally:
        receiver.stop()


def test_old_versions_count_against_a_quota(site):
    bucket = site.bucket()
    site.holdfast("bucket", "set", bucket, "--quota", "100KiB")
    large = {"Bucket": bucket, "Key": "k", "Body": bytes(60 * 1024)}
    first = put(site.root, bucket, large["Body"])
    assert refusal(site.root.put_object, **large) == "QuotaExceeded"
    assert site.root.delete_object(Bucket=bucket, Key="k")["DeleteMarker"]
    assert refusal(site.root.put_object, **large) == "QuotaExceeded"
    set_versioning(site.root, bucket, "Suspended")
    assert refusal(site.root.put_object, **large) == "QuotaExceeded"
    site.root.delete_object(**first)

    def fits():
        try:
            return site.root.put_object(**large)
        except ClientError:
            return False

    until(fits)
    # A null version replaces the one before it.
    site.root.put_object(**large)


def test_each_version_has_its_encryption_and_a_retry_makes_one_version(site):
    bucket, retrying = site.bucket(), site.cluster.s3()
    site.holdfast("encryption-key", "create", bucket)

    def same_call(request, **_):
        request.headers["amz-sdk-invocation-id"] = "one-call"

    retrying.meta.events.register("before-send.s3.PutObject", same_call)
    other_customer = {**CUSTOMER, "SSECustomerKey": "o" * 32}
    kinds = [{}, {"ServerSideEncryption": "AES256"}, {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": bucket}, CUSTOMER, other_customer]
    versions = [put(retrying, bucket, **kind) for kind in kinds]
    assert [put(retrying, bucket, **kind) for kind in kinds] == versions and len(ids(site.root, bucket)) == len(kinds)
    for version, kind in zip(versions, kinds, strict=True):
        got = site.other.get_object(**version, **(kind if "SSECustomerKey" in kind else {}), ChecksumMode="ENABLED")
        assert (got["Body"].read(), got.get("ServerSideEncryption")) == (b"one", kind.get("ServerSideEncryption"))


@pytest.mark.parametrize("how", ["put", "hold", "upload"])
def test_the_key_of_a_locked_version_cannot_be_deleted(site, how):
    bucket = site.bucket("Locked")
    site.holdfast("encryption-key", "create", bucket)
    named = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": bucket}
    if how == "put":
        put(site.root, bucket, **named, **retained())
    elif how == "hold":
        site.root.put_object_legal_hold(**put(site.root, bucket, **named), LegalHold={"Status": "ON"})
    else:
        site.root.complete_multipart_upload(**upload(site.root, bucket, [b"one"], **named, **retained()))
    assert "lock" in site.holdfast("encryption-key", "delete", bucket, "--yes", fails=True)
    assert read(site.other, Bucket=bucket, Key="k") == b"one"


@pytest.mark.parametrize("flags", [(), ("--mode=strict",)], ids=["plain", "strict"])
@pytest.mark.parametrize("door", ["root", "gateway"])
def test_the_life_of_versions(site, door, flags):
    s3, bucket = getattr(site, door), site.bucket("Locked", *flags)
    current = {"Bucket": bucket, "Key": "k"}
    first = put(s3, bucket, IfNoneMatch="*")
    assert refusal(s3.put_object, **current, IfNoneMatch="*") == "PreconditionFailed"
    second = put(s3, bucket, bytes(MIB), IfMatch=s3.head_object(**first)["ETag"], **retained("COMPLIANCE"))
    completion = upload(s3, bucket, [b"part"])
    third = s3.complete_multipart_upload(**completion)["VersionId"]
    marker = {**current, "VersionId": s3.delete_object(**current)["VersionId"]}
    assert s3.complete_multipart_upload(**completion)["VersionId"] == third
    assert (refusal(s3.get_object, **current), refusal(s3.get_object, **marker)) == ("NoSuchKey", "MethodNotAllowed")
    s3.put_object_tagging(**first, Tagging=TAGS)
    assert [site.other.get_object_tagging(**version)["TagSet"] for version in (first, second)] == [TAGS["TagSet"], []]
    pages = s3.get_paginator("list_object_versions").paginate(Bucket=bucket, PaginationConfig={"PageSize": 1})
    listed = [(one["VersionId"], one["IsLatest"]) for page in pages for one in page.get("DeleteMarkers", []) + page.get("Versions", [])]
    assert listed == [(marker["VersionId"], True), (third, False), (second["VersionId"], False), (first["VersionId"], False)]
    rest = s3.list_object_versions(Bucket=bucket, KeyMarker="k", VersionIdMarker=second["VersionId"])
    assert [one["VersionId"] for one in rest["Versions"]] == [first["VersionId"]]
    assert refusal(s3.delete_object, **first, IfMatch='"other"') == "PreconditionFailed"
    named = [{"Key": "k", "VersionId": version} for version in (marker["VersionId"], third, second["VersionId"])]
    batch = s3.delete_objects(Bucket=bucket, Delete={"Objects": named}, BypassGovernanceRetention=True)
    assert [(one["VersionId"], one["Code"]) for one in batch["Errors"]] == [(second["VersionId"], DENIED)]
    assert read(site.other, **current) == bytes(MIB) and refusal(s3.get_object, **current, VersionId=third) == "NoSuchVersion"
    assert ids(s3, bucket) == [second["VersionId"], first["VersionId"]]
    rest = s3.list_object_versions(Bucket=bucket, KeyMarker="k", VersionIdMarker=third)
    assert [one["VersionId"] for one in rest["Versions"]] == [second["VersionId"], first["VersionId"]]


@pytest.mark.parametrize("door", ["root", "gateway"])
def test_a_put_obeys_the_settings_at_its_end(site, door):
    """Rule V4. The server has read the bucket when it asks for the body."""
    bucket = site.bucket(None)
    null = put(site.root, bucket)
    url = urlsplit(getattr(site, door).generate_presigned_url("put_object", {"Bucket": bucket, "Key": "k"}))
    with socket.create_connection((url.hostname, url.port), timeout=30) as connection, connection.makefile("rb") as answer:
        head = f"PUT {url.path}?{url.query} HTTP/1.1\r\nHost: {url.netloc}\r\nContent-Length: 3\r\nExpect: 100-continue\r\n\r\n"
        connection.sendall(head.encode())
        assert b" 100 " in answer.readline() + answer.readline()
        set_versioning(site.other, bucket, "Enabled")
        rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
        site.other.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})
        connection.sendall(b"two")
        assert b" 200 " in answer.readline()
    got = site.root.get_object(Bucket=bucket, Key="k")
    assert (got["Body"].read(), got["ObjectLockMode"], read(site.root, **null)) == (b"two", "GOVERNANCE", b"one")


def test_an_upload_gets_the_default_retention_of_its_completion(site):
    bucket = site.bucket("Locked")
    completion = upload(site.root, bucket, [b"part"])
    rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}
    site.root.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})
    version = site.root.complete_multipart_upload(**completion)["VersionId"]
    assert site.root.get_object_retention(Bucket=bucket, Key="k", VersionId=version)["Retention"]["Mode"] == "COMPLIANCE"


@pytest.mark.parametrize("encryption", ["AES256", "aws:kms"])
@pytest.mark.parametrize("sizes", [[], [5 * MIB, 9]], ids=["whole", "parts"])
def test_a_restored_version_keeps_metadata_tags_and_encryption(site, sizes, encryption):
    bucket, bodies = site.bucket(), [random.Random(size).randbytes(size) for size in sizes]
    stored = {"Metadata": {"a": "b"}, "ContentType": "text/plain", "ServerSideEncryption": encryption}
    if sizes:
        site.root.complete_multipart_upload(**upload(site.root, bucket, bodies, **stored, ChecksumAlgorithm="CRC32"))
    else:
        put(site.root, bucket, **stored)
    old = site.root.head_object(Bucket=bucket, Key="k", ChecksumMode="ENABLED")
    site.root.put_object_tagging(Bucket=bucket, Key="k", Tagging=TAGS)
    site.root.delete_object(Bucket=bucket, Key="k")
    site.rest("POST", f"{bucket}/restore/k?version_id={old['VersionId']}").raise_for_status()
    new = site.other.get_object(Bucket=bucket, Key="k", ChecksumMode="ENABLED")
    assert {name: new[name] for name in stored} == stored and new["ChecksumCRC32"] == old["ChecksumCRC32"]
    # Under a named key, the ETags of parts depend on their upload.
    assert new["ETag"] == old["ETag"] or (sizes and encryption == "aws:kms")
    assert new["Body"].read() == (b"".join(bodies) or b"one")
    assert site.other.get_object_tagging(Bucket=bucket, Key="k")["TagSet"] == TAGS["TagSet"]
    assert ids(site.root, bucket) == [new["VersionId"], old["VersionId"]]


def test_a_write_with_a_context_is_refused(site):
    bucket = site.bucket()
    context = site.rest("PUT", f"{bucket}/objects/k", b"one").headers["Holdfast-Context"]
    for method in ("PUT", "DELETE"):
        answer = site.rest(method, f"{bucket}/objects/k", headers={"Holdfast-Context": context})
        assert answer.status_code == 400 and "context" in answer.text
    assert read(site.root, Bucket=bucket, Key="k") == b"one"


def test_a_repeated_call_with_another_body_of_the_same_md5_does_not_meet_a_locked_version(site):
    # The collision that Wang and Yu published in 2005: the two bodies differ in six bits.
    first = bytes.fromhex(
        "d131dd02c5e6eec4693d9a0698aff95c2fcab58712467eab4004583eb8fb7f8955ad340609f4b30283e488832571415a085125e8f7cdc99fd91dbdf280373c5b"
        "d8823e3156348f5bae6dacd436c919c6dd53e2b487da03fd02396306d248cda0e99f33420f577ee8ce54b67080a80d1ec69821bcb6a8839396f9652b6ff72a70"
    )
    second = bytes(byte ^ 0x80 * (place % 64 in (19, 45, 59)) for place, byte in enumerate(first))
    bucket, retrying = site.bucket("Locked"), site.cluster.s3()

    def same_call(request, **_):
        request.headers["amz-sdk-invocation-id"] = "one-call"

    retrying.meta.events.register("before-send.s3.PutObject", same_call)
    locked = {"ServerSideEncryption": "AES256", **retained("COMPLIANCE")}
    versions = [put(retrying, bucket, body, **locked) for body in (first, second, first)]
    assert len({site.root.head_object(**version)["ETag"] for version in versions}) == 1
    assert [read(site.other, **version) for version in versions] == [first, second, first]
    assert versions[0] == versions[2] and len(ids(site.root, bucket)) == 2


def test_a_policy_judges_a_restore_by_the_encryption_of_its_version(site):
    bucket = site.bucket()
    plain, encrypted = put(site.root, bucket), put(site.root, bucket, ServerSideEncryption="AES256")
    for operator, allowed, refused in (("StringNotEquals", encrypted, plain), ("StringEquals", plain, encrypted)):
        deny = statement("Deny", "PutObject", Principal="*", Condition={operator: {"s3:x-amz-server-side-encryption": "AES256"}})
        site.root.put_bucket_policy(Bucket=bucket, Policy=policy(bucket, deny))
        answers = [site.rest("POST", f"{bucket}/restore/k?version_id={version['VersionId']}") for version in (allowed, refused)]
        assert [answer.status_code for answer in answers] == [201, 403]


def test_a_retention_may_end_on_the_last_day_of_the_year_9999(site):
    version = put(site.root, site.bucket("Locked"), ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate="9999-12-31T23:59:59Z")
    assert site.root.get_object_retention(**version)["Retention"]["RetainUntilDate"] >= datetime(9999, 12, 30, tzinfo=UTC)
    assert refusal(site.root.delete_object, **version) == DENIED


def test_a_bucket_without_versioning_continues_its_versions_behind_null(site):
    bucket = site.bucket(None)
    for key in "ab":
        put(site.root, bucket, key=key)
    page = site.root.list_object_versions(Bucket=bucket, MaxKeys=1)
    assert (page["NextKeyMarker"], page["NextVersionIdMarker"]) == ("a", "null")
    rest = site.root.list_object_versions(Bucket=bucket, KeyMarker="a", VersionIdMarker="null")
    assert [version["Key"] for version in rest["Versions"]] == ["b"]
