"""Lifecycle rules in buckets with versions (rule V9), on nodes whose days last two seconds."""

import json
import os
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

import pytest
from botocore.exceptions import ClientError
from fixtures.cluster import until
from receiver import Receiver

DAY_S = 2
pytestmark = pytest.mark.cluster(settings=[f"unsafe_lifecycle_day_s={DAY_S}"])

NONCURRENT = {"NoncurrentVersionExpiration": {"NoncurrentDays": 1}}
MARKERS = {"Expiration": {"ExpiredObjectDeleteMarker": True}}
CURRENT = {"Expiration": {"Days": 1}}
TAG = {"Key": "scratch", "Value": "yes"}
# It sorts last, so a pass reaches it after all other keys.
CANARY = "~canary"


def rule(prefix, *actions, **more):
    fields = {name: value for action in actions for name, value in action.items()}
    return {"ID": f"under {prefix}", "Status": "Enabled", "Filter": {"Prefix": prefix}, **fields, **more}


class Bucket:
    def __init__(self, cluster, binary, *flags, name="history"):
        self.cluster, self.binary, self.name, self.s3 = cluster, binary, name, cluster.s3()
        self.holdfast("mb", f"hf://{name}", *flags)

    def holdfast(self, *words, status=0):
        done = subprocess.run([self.binary, *words], env=self.cluster.environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        assert done.returncode == status, done
        return done.stdout + done.stderr

    def set_versioning(self, status="Enabled"):
        self.s3.put_bucket_versioning(Bucket=self.name, VersioningConfiguration={"Status": status})

    def set_rules(self, *rules):
        configuration = {"Rules": [*rules, rule(CANARY, CURRENT, NONCURRENT)]}
        self.s3.put_bucket_lifecycle_configuration(Bucket=self.name, LifecycleConfiguration=configuration)

    def put(self, key, body=b"kelp", **more):
        return self.s3.put_object(Bucket=self.name, Key=key, Body=body, **more).get("VersionId", "null")

    def delete(self, key, **more):
        return self.s3.delete_object(Bucket=self.name, Key=key, **more)["VersionId"]

    def listed(self, prefix, kind):
        pages = self.s3.get_paginator("list_object_versions").paginate(Bucket=self.name, Prefix=prefix)
        return [entry for page in pages for entry in page.get(kind, [])]

    def ids(self, prefix):
        """The ids of the versions and those of the markers, each newest first."""
        return tuple([entry["VersionId"] for entry in self.listed(prefix, kind)] for kind in ("Versions", "DeleteMarkers"))

    def await_passes(self):
        """Returns once a whole pass has seen all that exists now at an age of more than a day."""
        self.put(CANARY)
        until(lambda: not self.listed(CANARY, "Versions"))


@pytest.mark.parametrize("mode", ["available", pytest.param("strict", marks=pytest.mark.soak)])
def test_each_action_removes_its_versions_and_no_others(cluster, binary, mode):
    bucket = Bucket(cluster, binary, "--mode", mode)
    bucket.put("old/null")
    bucket.set_versioning()
    above_null = bucket.put("old/null")
    old, newest, untouched = ([bucket.put(key) for _ in range(5)] for key in ("old/key", "newest", "untouched"))
    for key in ("old/deleted", "gone", "hiding"):
        hidden, marker = bucket.put(key), bucket.delete(key)
    lone = bucket.delete("old/lone")
    tagged = [bucket.put("tagged", Tagging=tags) for tags in ("scratch=yes", "scratch=yes", "", "", "scratch=yes")]
    bucket.s3.delete_object_tagging(Bucket=bucket.name, Key="tagged", VersionId=tagged[1])
    bucket.s3.put_object_tagging(Bucket=bucket.name, Key="tagged", VersionId=tagged[2], Tagging={"TagSet": [TAG]})
    expired = bucket.put("expired")
    bucket.put("vanishes")
    bucket.set_rules(
        rule("old/", NONCURRENT),
        rule("newest", NoncurrentVersionExpiration={"NoncurrentDays": 1, "NewerNoncurrentVersions": 2}),
        rule("gone", NONCURRENT, MARKERS),
        rule("hiding", MARKERS),
        rule("tagged", NONCURRENT, Filter={"Tag": TAG}),
        rule("expired", CURRENT),
        rule("vanishes", CURRENT, NONCURRENT),
    )
    until(lambda: bucket.ids("vanishes") == ([], []))
    bucket.await_passes()
    assert bucket.ids("old/key") == ([old[-1]], [])
    assert bucket.ids("old/null") == ([above_null], [])
    assert [len(ids) for ids in bucket.ids("old/deleted")] == [0, 1]
    assert bucket.ids("old/lone") == ([], [lone])
    assert bucket.ids("newest") == (newest[:1:-1], [])
    assert bucket.ids("untouched") == (untouched[::-1], [])
    assert bucket.ids("gone") == ([], [])
    assert bucket.ids("hiding") == ([hidden], [marker])
    assert bucket.ids("tagged") == ([tagged[4], tagged[3], tagged[1]], [])
    [version], [marker] = (bucket.listed("expired", kind) for kind in ("Versions", "DeleteMarkers"))
    assert (version["VersionId"], marker["IsLatest"]) == (expired, True)
    assert (marker["LastModified"] - version["LastModified"]).total_seconds() >= DAY_S, "a marker has the date of the expiry"
    assert bucket.s3.get_object(Bucket=bucket.name, Key="expired", VersionId=expired)["Body"].read() == b"kelp"


@pytest.mark.soak
def test_an_old_version_ages_from_the_write_of_its_successor(cluster, binary):
    bucket = Bucket(cluster, binary)
    bucket.set_versioning()
    bucket.set_rules(rule("key", NoncurrentVersionExpiration={"NoncurrentDays": 2}, Expiration={"Days": 9999}))
    first = bucket.put("key")
    bucket.await_passes()
    replaced_at = time.time()
    second = bucket.put("key")
    until(lambda: first not in bucket.ids("key")[0])
    assert time.time() >= (replaced_at // DAY_S + 3) * DAY_S
    assert "under%20key" in bucket.s3.head_object(Bucket=bucket.name, Key="key")["Expiration"]
    assert "Expiration" not in bucket.s3.head_object(Bucket=bucket.name, Key="key", VersionId=second)


@pytest.mark.soak
@pytest.mark.parametrize("mode", ["available", "strict"])
def test_a_suspended_bucket_replaces_the_null_version_and_removes_a_null_marker(cluster, binary, mode):
    bucket = Bucket(cluster, binary, "--mode", mode)
    bucket.set_versioning()
    bucket.put("deleted")
    older = bucket.put("expired")
    bucket.set_versioning("Suspended")
    assert (bucket.put("expired"), bucket.delete("deleted")) == ("null", "null")
    bucket.set_rules(rule("expired", CURRENT), rule("deleted", NONCURRENT, MARKERS))
    until(lambda: bucket.ids("deleted") == ([], []))
    bucket.await_passes()
    assert bucket.ids("expired") == ([older], ["null"])
    assert bucket.listed("expired", "DeleteMarkers")[0]["IsLatest"]


@pytest.mark.soak
def test_a_locked_version_stays_until_its_lock_ends_and_events_name_what_went(cluster, binary):
    bucket, receiver = Bucket(cluster, binary), Receiver()
    bucket.set_versioning()
    bucket.s3.put_object_lock_configuration(Bucket=bucket.name, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
    bucket.holdfast("webhook", "set", "hook", receiver.url)
    bucket.holdfast("bucket", "set", bucket.name, "--notify", "hook", "--prefix", "key")
    for_long = {"ObjectLockRetainUntilDate": datetime(2099, 1, 1, tzinfo=UTC)}
    compliance, governance = (bucket.put("key", ObjectLockMode=mode, **for_long) for mode in ("COMPLIANCE", "GOVERNANCE"))
    free, held = bucket.put("key"), bucket.put("key")
    bucket.s3.put_object_legal_hold(Bucket=bucket.name, Key="key", VersionId=held, LegalHold={"Status": "ON"})
    brief_until = int(time.time()) + 8 * DAY_S
    brief = bucket.put("key", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=datetime.fromtimestamp(brief_until, UTC))
    bucket.set_rules(rule("key", CURRENT, NONCURRENT))
    until(lambda: brief not in bucket.ids("key")[0])
    assert time.time() >= brief_until
    bucket.await_passes()
    versions, [marker] = bucket.ids("key")
    assert versions == [held, governance, compliance]

    def events():
        return {(one["eventName"], one["s3"]["object"]["versionId"]) for one in list(receiver.records) if "Lifecycle" in one["eventName"]}

    expected = {("LifecycleExpiration:DeleteMarkerCreated", marker), *(("LifecycleExpiration:Delete", one) for one in (free, brief))}
    until(lambda: events() >= expected)
    assert events() == expected
    bucket.s3.put_object_legal_hold(Bucket=bucket.name, Key="key", VersionId=held, LegalHold={"Status": "OFF"})
    until(lambda: bucket.ids("key") == ([governance, compliance], [marker]))
    receiver.stop()


@pytest.mark.soak
def test_a_last_marker_stays_while_a_node_is_down(cluster, binary):
    bucket = Bucket(cluster, binary)
    bucket.set_versioning()
    os.kill(int(cluster.environment["HOLDFAST_PIDS"].split(",")[2]), signal.SIGKILL)
    bucket.put("key")
    marker = bucket.delete("key")
    bucket.set_rules(rule("key", NONCURRENT, MARKERS))
    bucket.await_passes()
    assert bucket.ids("key") == ([], [marker])
    restart = [binary, "dev", "start-node", "2", "--data", cluster.data]
    subprocess.run(restart, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    until(lambda: bucket.ids("key") == ([], []))


@pytest.mark.soak
@pytest.mark.cluster(nodes=1, settings=[f"unsafe_lifecycle_day_s={DAY_S}"])
def test_a_history_of_several_pages_goes_from_old_to_new(cluster, binary):
    bucket = Bucket(cluster, binary)
    bucket.set_versioning()
    neighbours = {key: [bucket.put(key) for _ in range(2)] for key in ("a", "long/er")}
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(bucket.put, ["long"] * 1_200))

    before = bucket.ids("long")[0][:1_200]
    bucket.set_rules(rule("", NONCURRENT))

    def only_the_current_is_left():
        # One node lists one page at one moment, so a gap in it is a removal out of order.
        page = bucket.s3.list_object_versions(Bucket=bucket.name, Prefix="long")["Versions"]
        newest = [entry["VersionId"] for entry in page if entry["Key"] == "long"]
        assert newest == before[: len(newest)]
        return len(newest) == 1

    until(only_the_current_is_left, within_s=600)
    until(lambda: all(bucket.ids(key) == (ids[1:], []) for key, ids in neighbours.items()))


@pytest.mark.soak
def test_the_command_line_shows_old_versions_and_asks_before_they_go_at_once(cluster, binary):
    bucket = Bucket(cluster, binary)
    bucket.set_versioning()
    old, current = bucket.put("key", b"12345"), bucket.put("key")
    bucket.set_rules()
    bucket.await_passes()
    command = ("bucket", "set", bucket.name, "--keep-versions", "1d")
    forecast = json.loads(bucket.holdfast(*command, "--dry-run", "--json").splitlines()[-1])
    assert [(one["key"], one["version_id"], one["size"]) for one in forecast["soonest"]] == [("key", old, 5)]
    assert "at once: 1, with 5 B" in bucket.holdfast(*command, status=2)
    bucket.holdfast(*command, "--yes")
    until(lambda: bucket.ids("key") == ([current], []))
    rules = bucket.s3.get_bucket_lifecycle_configuration(Bucket=bucket.name)["Rules"]
    assert [one["ID"] for one in rules] == [f"under {CANARY}", "keep-versions"]


@pytest.mark.soak
@pytest.mark.cluster(nodes=1)
def test_mistaken_rules_for_old_versions_are_refused(cluster, binary):
    bucket = Bucket(cluster, binary)

    def keeping(count):
        return {"NoncurrentVersionExpiration": {"NoncurrentDays": 1, "NewerNoncurrentVersions": count}}

    for mistaken, code in (
        (rule("", NoncurrentVersionExpiration={}), "MalformedXML"),
        (rule("", NoncurrentVersionExpiration={"NoncurrentDays": 0}), "InvalidArgument"),
        (rule("", Expiration={"Days": 1, "ExpiredObjectDeleteMarker": True}), "MalformedXML"),
    ):
        with pytest.raises(ClientError, match=code):
            bucket.set_rules(mistaken)
    bucket.set_rules(rule("", keeping(100)))
