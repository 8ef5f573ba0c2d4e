"""An imported version answers to the id that it had at MinIO, in every front end, and to no other (rule M5)."""

import json
import sys
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
import requests
from botocore.exceptions import ClientError
from fixtures.cluster import until
from fixtures.programs import ROOT

sys.path += [str(ROOT / "examples/python"), str(ROOT / "tests/clients")]
from holdfast_grpc import Holdfast
from receiver import Receiver

pytestmark = pytest.mark.soak

BUCKET, KEY = "photos", "cat"
AT = {"Bucket": BUCKET, "Key": KEY}
LARGE = bytes(range(256)) * 80_000


@pytest.fixture
def rest(cluster):
    def ask(method, path, status=200, **options):
        headers = {"Authorization": f"Bearer {cluster.environment['HOLDFAST_ADMIN_TOKEN']}"}
        answer = requests.request(method, f"{cluster.rest_endpoints[0]}/v1/{path}", headers=headers, timeout=60, **options)
        assert answer.status_code == status, answer.text
        return answer

    return ask


@pytest.fixture
def ids(minio, rest):
    """Imports two versions of a key and a marker above them."""
    old = minio.s3()
    old.create_bucket(Bucket=BUCKET, ObjectLockEnabledForBucket=True)
    first, second = (old.put_object(**AT, Body=body)["VersionId"] for body in (b"first", LARGE))
    marker = old.delete_object(**AT)["VersionId"]
    rest("PUT", "remotes/old", json={"url": minio.url, "access_key_id": minio.access_key, "secret_access_key": minio.secret_key})
    rest("PUT", f"imports/{BUCKET}", json={"remote": "old"})
    until(lambda: rest("GET", "imports").json()["imports"][0]["stage"] == "following")
    return SimpleNamespace(first=first, second=second, marker=marker)


def refusal(call, **arguments):
    with pytest.raises(ClientError) as raised:
        call(**arguments)
    return raised.value.response


def test_s3_shows_and_takes_the_ids(cluster, minio, ids, holdfast):
    s3, first = cluster.s3(), {**AT, "VersionId": ids.first}
    receiver = Receiver()
    arn = holdfast("webhook", "set", "mail", receiver.url).stdout.strip()
    rule = {"QueueArn": arn, "Events": ["s3:ObjectRemoved:*", "s3:ObjectTagging:*"]}
    s3.put_bucket_notification_configuration(Bucket=BUCKET, NotificationConfiguration={"QueueConfigurations": [rule]})

    listed = s3.list_object_versions(Bucket=BUCKET)
    assert [one["VersionId"] for one in listed["DeleteMarkers"] + listed["Versions"]] == [ids.marker, ids.second, ids.first]
    older = s3.list_object_versions(Bucket=BUCKET, KeyMarker=KEY, VersionIdMarker=ids.second)
    assert [one["VersionId"] for one in older["Versions"]] == [ids.first]
    head = s3.head_object(**first)
    assert head["LastModified"] == minio.s3().head_object(**first)["LastModified"]
    assert not [name for name in head["ResponseMetadata"]["HTTPHeaders"] if name in ("holdfast-id", "holdfast-date")]
    for answer in (
        head,
        s3.get_object(**first),
        s3.get_object_attributes(**first, ObjectAttributes=["ETag"]),
        s3.put_object_tagging(**first, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]}),
        s3.get_object_tagging(**first),
    ):
        assert answer["VersionId"] == ids.first
    assert s3.get_object_acl(**first)["Grants"]
    assert refusal(s3.get_object, **AT, VersionId=ids.marker)["ResponseMetadata"]["HTTPHeaders"]["x-amz-version-id"] == ids.marker
    assert refusal(s3.get_object, **AT)["ResponseMetadata"]["HTTPHeaders"]["x-amz-version-id"] == ids.marker

    copy = s3.copy_object(Bucket=BUCKET, Key="copy", CopySource=first)
    assert copy["CopySourceVersionId"] == ids.first
    assert s3.head_object(Bucket=BUCKET, Key="copy")["VersionId"] == copy["VersionId"] != ids.first

    (gone,) = s3.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": KEY, "VersionId": ids.marker}]})["Deleted"]
    assert gone["VersionId"] == gone["DeleteMarkerVersionId"] == ids.marker
    assert s3.head_object(**AT)["VersionId"] == ids.second
    assert s3.delete_object(**first)["VersionId"] == ids.first
    assert refusal(s3.get_object, **first)["Error"]["VersionId"] == ids.first
    until(lambda: len(receiver.records) >= 3)
    receiver.stop()
    assert {record["s3"]["object"]["versionId"] for record in receiver.records} == {ids.first, ids.marker}


def test_rest_grpc_and_commands_show_and_take_the_ids(cluster, ids, rest, holdfast, work):
    at, first = f"buckets/{BUCKET}/%s/{KEY}", {"version_id": ids.first}
    listed = rest("GET", f"buckets/{BUCKET}/versions").json()["versions"]
    assert [one["version_id"] for one in listed] == [ids.marker, ids.second, ids.first]
    assert rest("GET", at % "objects", params=first).headers["Holdfast-Version-Id"] == ids.first
    meta = rest("GET", at % "meta", params=first)
    assert meta.json()["version_id"] == ids.first and "holdfast-" not in meta.text
    assert rest("PUT", at % "lock", params=first, json={"legal_hold": False}).json()["version_id"] == ids.first
    assert rest("POST", at % "undelete").json()["version_id"] == ids.second
    assert rest("GET", f"buckets/{BUCKET}/objects").json()["objects"][0]["version_id"] == ids.second

    grpc = Holdfast(cluster.rest_endpoints[0].split("//")[1], cluster.environment["HOLDFAST_ADMIN_TOKEN"])
    assert [one.version_id for one in grpc.Versions.List(bucket=BUCKET).versions] == [ids.second, ids.first]
    for call in (grpc.Objects.Stat, grpc.Versions.GetLock):
        assert call(bucket=BUCKET, key=KEY, **first).version_id == ids.first
    grpc.close()

    uri = f"hf://{BUCKET}/{KEY}"
    assert ids.first in holdfast("history", uri).stdout
    assert holdfast("cat", uri, "--version-id", ids.first).stdout == "first"
    holdfast("cp", "--version-id", ids.second, uri, "large")
    assert (work / "large").read_bytes() == LARGE
    assert requests.get(holdfast("share", uri, "--version-id", ids.first).stdout.split()[0], timeout=60).text == "first"

    before = datetime.now(UTC) - timedelta(milliseconds=1)
    restored = rest("POST", at % "restore", 201, params=first).json()["version_id"]
    newest = rest("GET", f"buckets/{BUCKET}/versions").json()["versions"][0]
    assert newest["version_id"] == restored != ids.first and datetime.fromisoformat(newest["modified"]) >= before
    assert rest("DELETE", at % "objects", params=first).json()["version_id"] == ids.first


def test_a_version_has_one_spelling_and_other_buckets_refuse_foreign_ids(cluster, ids, rest):
    s3 = cluster.s3()
    # The marker of a listing begins with the hex digits under which the version is stored.
    digits = s3.list_object_versions(Bucket=BUCKET, MaxKeys=2)["NextVersionIdMarker"][:32]
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObjectVersion", "Resource": f"arn:aws:s3:::{BUCKET}/*"}
    deny["Condition"] = {"StringEquals": {"s3:VersionId": ids.second}}
    s3.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
    assert s3.get_object(**AT, VersionId=ids.first)["Body"].read() == b"first"
    assert refusal(s3.get_object, **AT, VersionId=ids.second)["Error"]["Code"] == "AccessDenied"
    for spelling in (digits, digits.upper(), ids.second.upper(), ids.second.replace("-", "")):
        assert refusal(s3.get_object, **AT, VersionId=spelling)["Error"]["Code"] == "NoSuchVersion", spelling

    s3.create_bucket(Bucket="plain", ObjectLockEnabledForBucket=True)
    plain = {"Bucket": "plain", "Key": KEY, "VersionId": "3/L4kq+rm.Sp_"}
    for error in (
        refusal(s3.get_object, **plain)["Error"],
        refusal(s3.delete_object, **plain)["Error"],
        refusal(s3.copy_object, **AT, CopySource=plain)["Error"],
    ):
        assert (error["Code"], error["ArgumentValue"]) == ("InvalidArgument", plain["VersionId"])
    (error,) = s3.delete_objects(Bucket="plain", Delete={"Objects": [{"Key": KEY, "VersionId": ids.first}]})["Errors"]
    assert error["Code"] == "NoSuchVersion"
    assert "32 hex digits" in rest("GET", f"buckets/plain/objects/{KEY}", 400, params={"version_id": ids.first}).json()["message"]
