"""A date that a client sees comes from the clock, whatever orders the write (rule D1).

A server had once started with its clock a year ahead. Every later write of the keys of that boot kept their future date,
so `aws s3 sync` skipped changed files, and a conditional get answered 304 for changed bytes. A clock that is
behind must not move a write into the past of `--at`, `rewind` or a key.
"""

import subprocess
import sys
import time
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime, parsedate_to_datetime
from pathlib import Path

import pytest
from archives import Archive
from botocore.exceptions import ClientError
from fixtures.clocks import clock
from fixtures.cluster import running, until
from fixtures.contents import put_parts, set_versioning
from fixtures.site import Site
from identity.rest_calls import client_of
from past import BUCKET, SHORT_DAYS, key_at, moment, versioned_bucket
from test_past_keys import body as body_of
from test_past_keys import names as names_of
from test_past_keys import over_grpc
from test_replication import is_sent, replicate, wait_for

soak = pytest.mark.soak
AHEAD_DAYS = 365
# Each test has keys of its own, which were all written while the clock was wrong.
KEYS = {
    "plain": ["put", "deleted", "conditional", "copied", "parts", "rest", "untouched", "cached", "sync/count.txt"],
    "versioned": ["marker", "conditional", "past", "rewind/old", "rewind/new"],
    "suspended": ["put"],
    "locked": ["put"],
    "aging": ["put"],
    "sent": ["put", "marker"],
}


def restart(site, **environment):
    site.stop()
    site.holdfast("dev", "--data", site.cluster.data, "--detach", **environment)


def rest_put(site, bucket, key, body):
    """REST takes the admin token, so it also works while the server's clock would fail every signature."""
    with site.request("PUT", f"/v1/buckets/{bucket}/objects/{key}", body) as answer:
        return answer.status < 300


@pytest.fixture(scope="module", params=[1, pytest.param(3, marks=soak)])
def site(request, binary, tmp_path_factory):
    directory = tmp_path_factory.mktemp("dates")
    with running(binary, directory, request.param, settings=SHORT_DAYS) as cluster:
        site = Site(binary, cluster, tmp_path_factory.mktemp("work"))
        s3 = site.s3()
        for bucket in KEYS:
            s3.create_bucket(Bucket=bucket)
        for bucket, status in {"versioned": "Enabled", "locked": "Enabled", "sent": "Enabled", "suspended": "Suspended"}.items():
            set_versioning(s3, bucket, status)
        ahead = clock(f"+{AHEAD_DAYS}d")
        restart(site, **ahead)
        for bucket, keys in KEYS.items():
            for key in keys:
                until(lambda: rest_put(site, bucket, key, b"1"))  # noqa: B023
        site.holdfast("mb", "hf://early", **ahead)
        site.holdfast("bucket", "set", "early", "--versioning", **ahead)
        with site.request("GET", "/v1/buckets/plain/objects/cached") as answer:
            site.wrong_date = parsedate_to_datetime(answer.headers["Last-Modified"])
        assert site.wrong_date > now() + timedelta(days=AHEAD_DAYS - 1)
        restart(site)
        until(lambda: site.holdfast("cluster", "accept-clock", check=False).returncode == 0)
        until(lambda: site.holdfast("cluster", "status", check=False).returncode == 0)
        # Dates have whole seconds, so what a test writes differs from the time of the start.
        time.sleep(1.1)
        yield site


def now():
    return datetime.now(UTC)


def assert_dated(dates, since):
    assert dates and all(since.replace(microsecond=0) <= date <= now() for date in dates), (since, dates)


def dates_of(site, bucket, key):
    """The date of an object in each answer that has it."""
    s3, names = site.s3(), {"Bucket": bucket, "Key": key}
    answers = [s3.head_object(**names), s3.get_object(**names), s3.get_object_attributes(**names, ObjectAttributes=["ETag"])]
    answers += s3.list_objects_v2(Bucket=bucket, Prefix=key)["Contents"]
    answers += s3.list_object_versions(Bucket=bucket, Prefix=key)["Versions"][:1]
    with site.request("GET", f"/v1/buckets/{bucket}/objects/{key}") as got:
        dates = [parsedate_to_datetime(got.headers["Last-Modified"])]
    listed = site.rest("GET", f"/v1/buckets/{bucket}/objects?prefix={key}")["objects"]
    return dates + [one["LastModified"] for one in answers] + [datetime.fromisoformat(one["modified"]) for one in listed]


def status_of(call, **arguments):
    try:
        return call(**arguments)["ResponseMetadata"]["HTTPStatusCode"]
    except ClientError as error:
        return error.response["ResponseMetadata"]["HTTPStatusCode"]


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def test_every_kind_of_write_is_dated_by_the_clock(site):
    s3, began = site.s3(), now()
    s3.delete_object(Bucket="plain", Key="deleted")
    written = [("plain", "put"), ("plain", "deleted"), ("suspended", "put")]
    for bucket, key in written:
        s3.put_object(Bucket=bucket, Key=key, Body=b"2")
    for bucket in ("plain", "versioned"):
        s3.put_object(Bucket=bucket, Key="conditional", Body=b"2", IfMatch=s3.head_object(Bucket=bucket, Key="conditional")["ETag"])
        written.append((bucket, "conditional"))
    put_parts(s3, "plain", "parts", {1: 100})
    copied = s3.copy_object(Bucket="plain", Key="copied", CopySource="plain/put")["CopyObjectResult"]
    answered = site.rest("PUT", "/v1/buckets/plain/objects/rest", "2")
    s3.delete_object(Bucket="versioned", Key="marker")
    (marker,) = s3.list_object_versions(Bucket="versioned", Prefix="marker")["DeleteMarkers"]
    assert_dated([copied["LastModified"], datetime.fromisoformat(answered["modified"]), marker["LastModified"]], began)
    for bucket, key in [*written, ("plain", "parts"), ("plain", "copied"), ("plain", "rest")]:
        assert_dated(dates_of(site, bucket, key), began)
        assert "holdfast-date" not in s3.head_object(Bucket=bucket, Key=key)["ResponseMetadata"]["HTTPHeaders"]

    date = s3.head_object(Bucket="plain", Key="put")["LastModified"]
    root = {"access_key_id": site.environment()["AWS_ACCESS_KEY_ID"], "secret_access_key": site.environment()["AWS_SECRET_ACCESS_KEY"]}
    for method in ("Objects/Get", "Objects/List"):
        assert varint(int(date.timestamp())) in over_grpc(site, root, method, "plain", "put")
    # Changed tags leave the date, and a deletion's condition compares with it.
    s3.put_object_tagging(Bucket="plain", Key="put", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    assert status_of(s3.delete_object, Bucket="plain", Key="put", IfMatchLastModifiedTime=date) == 204
    assert status_of(s3.head_object, Bucket="plain", Key="put") == 404


def test_what_the_wrong_clock_has_dated_shows_a_steady_date_in_the_past(site):
    s3, before = site.s3(), now() - timedelta(seconds=1)
    dates = dates_of(site, "plain", "untouched") + [one["CreationDate"] for one in s3.list_buckets()["Buckets"]]
    assert max(dates) < before
    assert status_of(s3.get_object, Bucket="plain", Key="untouched", IfModifiedSince=dates[1]) == 304
    assert status_of(s3.get_object, Bucket="plain", Key="untouched", IfUnmodifiedSince=dates[1]) == 200


def test_a_client_that_has_cached_the_wrong_date_gets_the_changed_bytes(site):
    s3, names = site.s3(), {"Bucket": "plain", "Key": "cached"}
    shown = s3.head_object(**names)["LastModified"]
    s3.put_object(**names, Body=b"2")
    copy = {"Bucket": "plain", "Key": "a-copy", "CopySource": "plain/cached"}
    for cached in (site.wrong_date, shown):
        assert s3.get_object(**names, IfModifiedSince=cached)["Body"].read() == b"2"
        assert status_of(s3.copy_object, **copy, CopySourceIfModifiedSince=cached) == 200
        header = {"If-Modified-Since": format_datetime(cached.astimezone(UTC), usegmt=True)}
        assert site.request("GET", "/v1/buckets/plain/objects/cached", **header).status == 200
    assert status_of(s3.get_object, **names, IfUnmodifiedSince=shown) == 412
    assert status_of(s3.get_object, **names, IfModifiedSince=s3.head_object(**names)["LastModified"]) == 304


@soak
def test_aws_s3_sync_uploads_each_change_of_a_file_of_the_same_size(site, work):
    command = [Path(sys.executable).parent / "aws", "--endpoint-url", site.cluster.s3_endpoints[0], "s3", "sync", work, "s3://plain/sync"]
    for body in (b"2", b"3"):
        time.sleep(1.1)
        (work / "count.txt").write_bytes(body)
        subprocess.run(command, env=site.environment(), check=True)
        assert site.s3().get_object(Bucket="plain", Key="sync/count.txt")["Body"].read() == body


def test_the_past_follows_the_dates_that_clients_see(site):
    s3, times = site.s3(), []
    for body in (b"2", b"3"):
        times.append(moment())
        for key in ("past", "rewind/new"):
            s3.put_object(Bucket="versioned", Key=key, Body=body)
    for at, body in zip(times, "12", strict=True):
        site.holdfast("cp", "hf://versioned/past", f"then-{body}", "--at", at)
        assert (site.work / f"then-{body}").read_text() == body
    key = site.result("key", "create", "drill", "--bucket", "versioned", "--at", times[1])
    past = {"AWS_ACCESS_KEY_ID": key["access_key_id"], "AWS_SECRET_ACCESS_KEY": key["secret_access_key"], "HOLDFAST_ADMIN_TOKEN": ""}
    assert site.holdfast("cat", "hf://versioned/past", **past).stdout == "2"
    site.holdfast("key", "create", "drill", "--bucket", "early", "--at", times[1])
    site.holdfast("rewind", "hf://versioned/rewind/", "--to", times[1], "--yes")
    assert [s3.get_object(Bucket="versioned", Key=key)["Body"].read() for key in ("rewind/old", "rewind/new")] == [b"1", b"2"]


def test_expiry_and_default_retention_count_from_the_clock(site):
    s3 = site.s3()
    rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
    s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})
    s3.put_object(Bucket="locked", Key="put", Body=b"2")
    head = s3.head_object(Bucket="locked", Key="put")
    assert abs(head["ObjectLockRetainUntilDate"] - head["LastModified"] - timedelta(days=1)) < timedelta(minutes=1)

    s3.put_object(Bucket="aging", Key="put", Body=b"2")
    site.holdfast("bucket", "set", "aging", "--expire", "1d", "--yes")
    until(lambda: status_of(s3.head_object, Bucket="aging", Key="put") == 404)


@soak
def test_a_replica_and_a_restored_bucket_keep_the_order_and_the_dates(site, new_site, work):
    s3, replica, began = site.s3(), new_site(), now()
    archive = Archive(site, work / "archive", key_file=str(work / "backup-key"))
    site.holdfast("backup", "key", archive.key_file)
    replicate(site, replica, "sent")
    until(lambda: len(replica.s3().list_objects_v2(Bucket="sent").get("Contents", [])) == len(KEYS["sent"]))
    s3.put_object(Bucket="sent", Key="put", Body=b"2")
    s3.delete_object(Bucket="sent", Key="marker")
    archive.create("--bucket", "sent")
    archive.restore(replica, "--bucket", "sent", "--as", "restored")
    (date,) = (one["LastModified"] for one in s3.list_objects_v2(Bucket="sent")["Contents"])
    assert_dated([date], began)
    for bucket in ("restored", "sent"):
        until(lambda: [one["LastModified"] for one in replica.s3().list_objects_v2(Bucket=bucket)["Contents"]] == [date])  # noqa: B023
        assert replica.s3().get_object(Bucket=bucket, Key="put")["Body"].read() == b"2"
        assert max(one["LastModified"] for one in replica.s3().list_object_versions(Bucket=bucket)["Versions"]) == date


def sizes_at(site, at):
    return {one["key"]: one["size"] for one in site.rest("GET", f"/v1/buckets/{BUCKET}/objects?at={at}")["objects"]}


def backdated(site):
    """Overwrites and deletes objects while the clock is a day behind. Returns an earlier time, when both had one byte."""
    s3 = versioned_bucket(site)
    for key in ("deleted", "put"):
        s3.put_object(Bucket=BUCKET, Key=key, Body=b"1")
    then = moment()
    for key in ("deleted", "put"):
        s3.put_object(Bucket=BUCKET, Key=key, Body=b"22")
    until(lambda: site.holdfast("cluster", "accept-clock", check=False).returncode == 0)
    restart(site, **clock("-1d"))
    for body in (b"333", b"4444"):
        until(lambda: rest_put(site, BUCKET, "put", body))  # noqa: B023
    site.rest("DELETE", f"/v1/buckets/{BUCKET}/objects/deleted")
    latest = site.rest("GET", f"/v1/buckets/{BUCKET}/versions")["versions"][0]
    assert latest["delete_marker"] and datetime.fromisoformat(latest["modified"]) < now() - timedelta(hours=23)
    # The server that answers is the one whose clock is wrong.
    assert sizes_at(site, then) == {"deleted": 1, "put": 1}
    assert sizes_at(site, latest["modified"]) == {}
    restart(site)
    return then


def assert_past_is_intact(site, then):
    assert sizes_at(site, then) == {"deleted": 1, "put": 1}
    assert sizes_at(site, moment()) == {"put": 4}
    past = client_of(site, key_at(site, then))
    assert {key: body_of(past, key) for key in names_of(past)} == {"deleted": b"1", "put": b"1"}
    versions = past.list_object_versions(Bucket=BUCKET)
    assert [one["Size"] for one in versions["Versions"]] == [1, 1] and "DeleteMarkers" not in versions
    latest = site.s3().head_object(Bucket=BUCKET, Key="put")["VersionId"]
    assert status_of(past.get_object, Bucket=BUCKET, Key="put", VersionId=latest) == 404


def test_a_clock_that_is_behind_moves_no_write_before_the_version_that_it_replaces(new_site):
    """Such a write had only the wrong date, so the past showed it, and a rewind left it in place."""
    site = new_site(settings=SHORT_DAYS)
    then = backdated(site)
    assert_past_is_intact(site, then)
    site.holdfast("rewind", f"hf://{BUCKET}", "--to", then, "--yes")
    assert [body_of(site.s3(), key) for key in ("deleted", "put")] == [b"1", b"1"]


def test_a_clock_that_is_behind_makes_no_version_expire_early(new_site):
    """By their dates the writes are 43,200 short days old, and so is the end of the versions below them."""
    site = new_site(settings=SHORT_DAYS)
    backdated(site)
    s3 = site.s3()
    ages = {"Expiration": {"Days": 1000}, "NoncurrentVersionExpiration": {"NoncurrentDays": 1000}}
    rules = [{"Filter": {"Prefix": ""}} | ages, {"Filter": {"Prefix": "put-"}, "Expiration": {"Days": 1}}]
    before = s3.list_object_versions(Bucket=BUCKET)
    s3.put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration={"Rules": [{"Status": "Enabled"} | one for one in rules]})
    # The expiry of this object shows that the rules have run.
    s3.put_object(Bucket=BUCKET, Key="put-short", Body=b"1")
    until(lambda: status_of(s3.head_object, Bucket=BUCKET, Key="put-short") == 404)
    after = s3.list_object_versions(Bucket=BUCKET)
    for kind in ("Versions", "DeleteMarkers"):
        assert [one for one in after[kind] if one["Key"] != "put-short"] == before[kind]


@soak
def test_a_replica_and_a_restored_bucket_keep_backdated_writes_out_of_the_past(new_site, work):
    site, replica, restored = (new_site(settings=SHORT_DAYS) for _ in range(3))
    then = backdated(site)
    archive = Archive(site, work / "archive", key_file=str(work / "backup-key"))
    site.holdfast("backup", "key", archive.key_file)
    archive.create("--bucket", BUCKET)
    archive.restore(restored, "--bucket", BUCKET)
    assert_past_is_intact(restored, then)

    # A replica ranks a null version, and so all above it, by the time of the transfer. Their dates still count.
    s3 = site.s3()
    set_versioning(s3, BUCKET, "Suspended")
    s3.put_object(Bucket=BUCKET, Key="null", Body=b"1")
    set_versioning(s3, BUCKET, "Enabled")
    s3.put_object(Bucket=BUCKET, Key="null", Body=b"22")
    later = moment()
    s3.delete_object(Bucket=BUCKET, Key="null")
    replicate(site, replica, BUCKET)
    wait_for(site, is_sent)
    assert_past_is_intact(replica, then)
    assert sizes_at(replica, later) == {"null": 2, "put": 4}
