"""A target serves what its origin serves, or the status names the key (rules M12, M13)."""

import json

import pytest
from fixtures import contents, stores
from fixtures.clocks import MovableClock
from fixtures.cluster import until
from fixtures.comparison import inventory, read, refusal
from fixtures.contents import MIB, days_from_now, put
from fixtures.faulty_proxy import error, proxying
from fixtures.site import wait_for_status
from test_replication import PARTLY, assert_equal, is_sent, keys_of, one_node, replicate, versioned_bucket, wait_for

pytestmark = pytest.mark.soak
CRC = {"ChecksumAlgorithm": "CRC32"}


def locked_bucket(site):
    s3 = site.s3()
    s3.create_bucket(Bucket="photos", ObjectLockEnabledForBucket=True)
    return s3


def delete(s3, key, version=None):
    return s3.delete_object(Bucket="photos", Key=key, **({"VersionId": version} if version else {})).get("VersionId")


def named(status):
    return [problem["key"] for problem in status["problems"]]


def sync(site):
    """Returns the keys that differ."""
    done = site.holdfast("replication", "sync", "photos", "--json", check=False)
    keys = named(json.loads(done.stdout.splitlines()[0]))
    assert done.returncode == (PARTLY if keys else 0), done.stderr
    assert ("up to date" in site.holdfast("replication", "status").stdout) == (not keys)
    return keys


def send_successor(request, later_ms):
    """Repeats a request that has one version with its body, and adds a newer one that the origin lacks. Returns its id."""
    frames, rest = [], request.body
    while rest:
        end = 5 + int.from_bytes(rest[1:5], "big")
        frames.append(rest[:end])
        rest = rest[end:]
    origin, version, *body, last = frames
    successor = json.loads(version[5:])
    successor["id"] = successor["id"][:-1] + ("1" if successor["id"].endswith("0") else "0")
    successor["date_ms"] += later_ms
    payload = json.dumps(successor).encode()
    request.body = b"".join([origin, version, b"v", len(payload).to_bytes(4, "big"), payload, *body, last])
    assert request.forward().status == 200
    return successor["id"]


def replicate_to_store(site, store, **options):
    there = store.s3()
    there.create_bucket(Bucket="copy", **options)
    site.holdfast("remote", "set", "offsite", *store.remote_arguments())
    site.holdfast("bucket", "set", "photos", "--replicate-to", "offsite/copy")
    return there


@one_node
@pytest.mark.parametrize("versioning", ["Enabled", "Suspended"])
def test_an_undelete_reaches_the_replica(site, new_site, versioning):
    replica, s3 = new_site(), versioned_bucket(site)
    put(s3, "photos", "cat")
    contents.set_versioning(s3, "photos", versioning)
    for _ in range(2):
        delete(s3, "cat")
    replicate(site, replica, "photos")
    assert not sync(site)
    site.holdfast("undelete", "hf://photos/cat")
    assert not named(assert_equal(site, replica, "photos"))


@one_node
@pytest.mark.parametrize(("removed", "last"), [("markers", "put"), ("objects", "put"), ("objects", "marker")])
def test_removed_versions_hide_no_later_one_with_the_same_date(site, new_site, work, removed, last):
    """After the origin's clock stepped back, a write got the same date as versions that only the replica still had.

    It ranked below them there, so the replica answered 404 or served a removed object.
    """
    clock = MovableClock(work / "clock")
    site.stop()
    site.holdfast("dev", "start-node", "0", "--data", site.cluster.data, **clock.environment)
    replica, s3 = new_site(), versioned_bucket(site)
    there = replica.s3()
    replicate(site, replica, "photos")
    wait_for(site, is_sent)

    def write(is_marker, body=b"removed"):
        return delete(s3, "cat") if is_marker else s3.put_object(Bucket="photos", Key="cat", Body=body)["VersionId"]

    def versions(client):
        listing = client.list_object_versions(Bucket="photos")
        return {one["VersionId"]: one for one in listing.get("Versions", []) + listing.get("DeleteMarkers", [])}

    first = put(s3, "photos", "cat")
    clock.set("-25")
    ids = [write(removed == "markers") for _ in range(3)]
    wait_for_status(lambda: versions(there), lambda found: len(found) == 4)
    for version in ids[1:]:
        delete(s3, "cat", version)
    wait_for(site, is_sent)
    # New rules restart the job, which then knows nothing of the removed versions.
    site.holdfast("bucket", "set", "photos", "--replicate-to", "offsite/photos", "--prefix", "c")
    wait_for(site, is_sent)
    newest = write(last == "marker", b"last")
    # Its date gives the write no rank above the first version's, just like those that the replica has kept.
    assert versions(s3)[newest]["LastModified"] <= versions(there)[first]["LastModified"]
    until(lambda: versions(there).get(newest, {}).get("IsLatest"))
    assert not named(wait_for(site, is_sent))
    assert removed == "markers" or versions(there).keys() >= set(ids)


@one_node
@pytest.mark.parametrize("is_written_again", [True, False], ids=["a write with an earlier date", "a pass"])
def test_a_version_that_the_origin_has_lost_does_not_stay_current_in_a_lock_bucket(site, new_site, is_written_again):
    """The replica had got a version that then vanished with the origin's disks, and no removal told the job to look for it.

    It hid a later write with an earlier date, or its predecessor with the same date, and `replication sync` only named the key.
    """
    replica, s3 = new_site(), locked_bucket(site)
    lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": days_from_now(1), **CRC}
    put(s3, "photos", "cat", **lock)
    with proxying(replica.store()) as proxy:
        replicate(site, replica, "photos", url=proxy.url)
        assert not sync(site)
        first = next(request for request in proxy.requests if b'"key":"cat"' in (request.body or b""))
        lost = send_successor(first, later_ms=600_000 if is_written_again else 0)
        assert inventory(replica.s3(), "photos")["cat"][0]["id"] == lost
        if is_written_again:
            put(s3, "photos", "cat", **lock)
            assert not named(wait_for(site, is_sent))
        else:
            assert not sync(site)
        theirs = [one["id"] for one in inventory(replica.s3(), "photos")["cat"]]
        assert theirs[0] == inventory(s3, "photos")["cat"][0]["id"] and lost in theirs


@one_node
def test_removals_that_change_the_current_object_are_named_until_the_sites_agree(site, new_site):
    replica, s3 = new_site(), versioned_bucket(site)
    ids = {key: [put(s3, "photos", key) for _ in range(2)] for key in ("expired", "gone", "rolled-back", "trimmed")}
    ids["expired"].append(delete(s3, "expired"))
    replicate(site, replica, "photos")
    assert not sync(site)
    del ids["rolled-back"][0], ids["trimmed"][1]
    for key, versions in ids.items():
        for version in versions:
            delete(s3, key, version)
    assert named(wait_for(site, is_sent)) == ["gone", "rolled-back"] == sync(site)
    assert "gone differs: it is gone here" in site.holdfast("replication", "prune", "photos", "--dry-run").stdout
    assert "expired" not in keys_of(replica.s3(), "photos")
    wait_for_status(site.findings, lambda findings: "replication_behind" in findings)
    put(s3, "photos", "rolled-back")
    assert named(wait_for(site, is_sent)) == ["gone"]
    site.holdfast("replication", "prune", "photos", "--yes")
    assert not named(assert_equal(site, replica, "photos"))


@one_node
def test_a_null_version_that_arrives_last_stays_below_locked_ones(site, new_site):
    replica, s3 = new_site(), site.s3()
    s3.create_bucket(Bucket="photos")
    put(s3, "photos", "cat")
    site.holdfast("bucket", "set", "photos", "--lock", "governance:30d")
    put(s3, "photos", "cat", size=MIB, **CRC)
    with proxying(replica.store()) as proxy:
        proxy.fault = lambda request: error(500, "InternalError") if "after" in request.query else request.forward()
        replicate(site, replica, "photos", url=proxy.url)
        put(s3, "photos", "cat", **CRC)
        wait_for(site, lambda status: not status["writes_waiting"])
        assert len(inventory(replica.s3(), "photos")["cat"]) == 2
        proxy.recover()
        assert not sync(site)
        assert_equal(site, replica, "photos")


@one_node
@pytest.mark.parametrize("flags", [["--replicate-removals"], []], ids=["removals", "prune"])
def test_a_lifted_hold_arrives_although_its_version_is_gone_and_a_raised_lock_too(site, new_site, flags):
    replica, s3 = new_site(), locked_bucket(site)
    held = [put(s3, "photos", "held", ObjectLockLegalHoldStatus="ON", **CRC) for _ in range(70)]
    put(s3, "photos", "raised", ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=days_from_now(1), **CRC)
    with proxying(replica.store()) as proxy:
        replicate(site, replica, "photos", url=proxy.url, flags=flags)
        assert not sync(site)
        proxy.go_away()
        for version in held[::7]:
            s3.put_object_legal_hold(Bucket="photos", Key="held", VersionId=version, LegalHold={"Status": "OFF"})
            delete(s3, "held", version)
        stronger = {"Mode": "COMPLIANCE", "RetainUntilDate": days_from_now(365)}
        s3.put_object_retention(Bucket="photos", Key="raised", Retention=stronger, BypassGovernanceRetention=True)
        proxy.recover()
        wait_for(site, is_sent)
        assert site.result("replication", "prune", "photos", "--yes")["last_pass"]["pruned"] == (0 if flags else 10)
        assert_equal(site, replica, "photos")


@one_node
@pytest.mark.parametrize("flags", [["--replicate-removals"], []], ids=["removals", "default"])
def test_a_deletion_arrives_although_its_marker_is_gone(site, new_site, flags):
    replica, s3 = new_site(), site.s3()
    s3.create_bucket(Bucket="photos")
    put(s3, "photos", "null")
    contents.set_versioning(s3, "photos", "Enabled")
    ids = {"null": "null", "cat": put(s3, "photos", "cat")}
    put(s3, "photos", "undeleted")
    with proxying(replica.store()) as proxy:
        replicate(site, replica, "photos", url=proxy.url, flags=flags)
        assert not sync(site)
        proxy.go_away()
        for key, version in ids.items():
            marker = delete(s3, key)
            delete(s3, key, version)
            delete(s3, key, marker)
        delete(s3, "undeleted", delete(s3, "undeleted"))
        proxy.recover()
        assert not sync(site)
        assert keys_of(replica.s3(), "photos") == ["undeleted"]
        assert ("cat" in inventory(replica.s3(), "photos")) == (not flags)
        put(s3, "photos", "cat")
        assert not sync(site)
        assert read(replica.s3(), "photos", "cat") == read(s3, "photos", "cat")


@one_node
def test_no_policy_keeps_the_operator_from_ending_a_replication(site):
    s3 = versioned_bucket(site)
    replicate_to_store(site, site.store())
    denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::photos"}
    s3.put_bucket_policy(Bucket="photos", Policy=json.dumps({"Version": "2012-10-17", "Statement": [denial]}))
    assert refusal(s3.list_objects_v2, Bucket="photos")[0] == 403
    site.holdfast("bucket", "set", "photos", "--replicate-to", "off")
    assert refusal(s3.get_bucket_replication, Bucket="photos")[0] == 404


@one_node
@pytest.mark.parametrize(
    ("kind", "refused"),
    [("minio", ["/a", "d//e", "p__XLDIR__", "sealed"]), ("garage", ["/a", "sealed"]), ("seaweedfs", ["/a", "d//e", "d\\e"])],
)
def test_another_store_gets_only_what_it_keeps_apart_and_encrypts(site, work, kind, refused):
    s3, plain, odd = site.s3(), ["a", "d/e"], ["/a", "d//e", "d\\e", "p__XLDIR__", "sealed"]
    s3.create_bucket(Bucket="photos")
    with getattr(stores, kind)(work.parent / kind) as store:
        there = replicate_to_store(site, store)

        def assert_has(keys):
            found = {key: read(there, "copy", key) for key in keys_of(there, "copy")}
            assert found == {key: read(s3, "photos", key) for key in keys}

        contents.put_many(s3, "photos", plain)
        wait_for(site, is_sent)
        for key in odd:
            put(s3, "photos", key, **({"ServerSideEncryption": "AES256"} if key == "sealed" else {}))
        wait_for(site, lambda status: named(status) == refused and status["writes_waiting"] == len(refused))
        assert_has({*plain, *odd} - {*refused})
        for key in [*odd, "a/"]:
            delete(s3, key)
        wait_for(site, is_sent)
        assert_has(plain)
        assert not sync(site)


@one_node
def test_a_store_that_keeps_all_keys_apart_gets_them(site):
    keys = ["/a", "a", "d//e", "d/e", "d\\e"]
    contents.put_many(versioned_bucket(site), "photos", keys)
    there = replicate_to_store(site, site.store())
    assert not sync(site)
    assert keys_of(there, "copy") == keys


@one_node
def test_minio_gets_full_metadata_once_and_a_weaker_lock_is_named(site, minio):
    s3, metadata = locked_bucket(site), {"a": "x" * 1989}
    there = replicate_to_store(site, minio, ObjectLockEnabledForBucket=True)
    put(s3, "photos", "cat", Metadata=metadata)
    assert not sync(site)
    assert there.head_object(Bucket="copy", Key="cat")["Metadata"] == metadata
    lock = {"Key": "cat", "Retention": {"Mode": "GOVERNANCE", "RetainUntilDate": days_from_now(1)}}
    s3.put_object_retention(Bucket="photos", **lock)
    assert named(wait_for(site, is_sent)) == ["cat"] == sync(site)
    minio.mc("retention", "set", "governance", "2d", "old/copy/cat")
    assert not sync(site)
    assert len(there.list_object_versions(Bucket="copy")["Versions"]) == 1
