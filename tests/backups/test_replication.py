"""Replication between real clusters, and to a real MinIO (rules M12, M13). What arrives is judged by what boto3 reads."""

import json
import random
import re
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest
from botocore.exceptions import ClientError
from fixtures import contents
from fixtures import manual
from fixtures.cluster import until
from fixtures.comparison import assert_holds, inventory, read, refusal
from fixtures.contents import MIB, PART_BYTES_MIN, days_from_now, put, put_many, put_parts, tag_set
from fixtures.faulty_proxy import Request, error, proxying
from fixtures.site import wait_for_status

soak, one_node = pytest.mark.soak, pytest.mark.cluster(nodes=1)
CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
PARTLY = 6


def replicate(origin, replica, *buckets, url=None, flags=()):
    """Creates a replica of each bucket, and starts to fill it."""
    origin.holdfast("remote", "set", "offsite", *replica.store().remote_arguments(url))

    def start(bucket):
        replica.holdfast("mb", "--replica", f"hf://{bucket}")
        origin.holdfast("bucket", "set", bucket, "--replicate-to", f"offsite/{bucket}", *flags)

    with ThreadPoolExecutor() as pool:
        list(pool.map(start, buckets))


def wait_for(site, condition):
    """Waits until the condition holds of every replicated bucket, and returns the status of the first."""
    return wait_for_status(lambda: site.rest("GET", "/v1/replication")["buckets"], lambda buckets: all(map(condition, buckets)))[0]


def is_sent(status):
    return status["last_pass"] and not (status["pass"] or status["lag_ms"] or status["writes_waiting"] or status["failure"])


def assert_equal(origin, replica, *buckets):
    status = wait_for(origin, is_sent)
    assert_holds(replica.s3(), {bucket: inventory(origin.s3(), bucket) for bucket in buckets})
    return status


def keys_of(s3, bucket):
    return [one["Key"] for one in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


def versioned_bucket(site, name="photos"):
    s3 = site.s3()
    s3.create_bucket(Bucket=name)
    contents.set_versioning(s3, name, "Enabled")
    return s3


def test_a_replica_gets_every_write_despite_an_outage_and_a_dead_node_until_it_is_promoted(site, new_site):
    replica, s3 = new_site(), site.s3()
    s3.create_bucket(Bucket="photos", ObjectLockEnabledForBucket=True)
    put(s3, "photos", "old", Tagging="a=b", ServerSideEncryption="AES256", **contents.HEADERS)
    put(s3, "photos", "old", size=MIB, ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=days_from_now(1), ChecksumAlgorithm="CRC32")
    with proxying(replica.store()) as proxy:
        replicate(site, replica, "photos", url=proxy.url)
        first_pass = assert_equal(site, replica, "photos")["last_pass"]
        assert refusal(replica.s3().put_object, Bucket="photos", Key="new")[0] == 409

        proxy.go_away()
        put_many(s3, "photos", [f"new/{number}" for number in range(10)])
        s3.put_object_tagging(Bucket="photos", Key="old", Tagging=tag_set(c="d"))
        s3.put_object_legal_hold(Bucket="photos", Key="old", LegalHold={"Status": "ON"})
        s3.delete_object(Bucket="photos", Key="new/0")
        assert wait_for(site, lambda status: status["failure"])["writes_waiting"] == 13
        site.kill(*(node for node in site.living() if site.metrics(node)["holdfast_replications_running"]))
        assert len(site.dead) == 1
        proxy.recover()
        assert assert_equal(site, replica, "photos")["last_pass"] == first_pass, "a pass has done the work of the queue"

        assert replica.result("replication", "promote", "photos", "--yes")["is_promoted"]
        put(replica.s3(), "photos", "after")
        put(site.s3(), "photos", "too-late")
        wait_for(site, lambda status: "promoted" in (status["failure"] or ""))
        refused = site.holdfast("replication", "sync", "photos", check=False)
        assert refused.returncode != 0 and "/photos has been promoted" in refused.stderr, refused.stderr
        assert "too-late" not in keys_of(replica.s3(), "photos")


@soak
@pytest.mark.parametrize("is_filled_first", [True, False], ids=["by the first pass", "by the queue"])
def test_every_kind_of_bucket_arrives(site, new_site, is_filled_first):
    replica, s3, buckets = new_site(), site.s3(), ["plain", "versioned", "suspended", "locked"]
    for one in (site, replica):
        one.holdfast("encryption-key", "create", "named")
    if not is_filled_first:
        for bucket in buckets:
            s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=bucket == "locked")
        replicate(site, replica, *buckets, flags=["--replicate-removals"])
        wait_for(site, is_sent)
    contents.every_kind(s3)
    contents.checksums(s3, "plain")
    put(s3, "locked", "by-default", ChecksumAlgorithm="CRC32")
    put(s3, "plain", "named", ServerSideEncryption="aws:kms", SSEKMSKeyId="named", ChecksumAlgorithm="SHA256")
    put_parts(s3, "plain", "sealed", {1: PART_BYTES_MIN, 2: 5}, ServerSideEncryption="AES256")
    if is_filled_first:
        replicate(site, replica, *buckets)
    assert_equal(site, replica, *buckets)

    s3.delete_object_tagging(Bucket="plain", Key="headers")
    s3.delete_object_tagging(Bucket="versioned", Key="often")
    s3.put_object_tagging(Bucket="plain", Key="empty", Tagging=tag_set(a="b"))
    s3.put_object_retention(Bucket="locked", Key="by-default", Retention={"Mode": "GOVERNANCE", "RetainUntilDate": days_from_now(3)})
    s3.delete_object(Bucket="plain", Key="chunks")
    put(s3, "suspended", "null-between")
    assert_equal(site, replica, *buckets)
    for bucket in buckets:
        last = site.result("replication", "sync", bucket)["last_pass"]
        assert (last["sent"], last["surplus"]) == (0, 0) and last["compared"], bucket


@soak
def test_busy_buckets_converge_through_gateways_while_a_node_dies_at_each_site(site, new_site):
    replica, buckets, written, has_ended = new_site(nodes=3), ["plain", "versioned"], [], threading.Event()
    site.s3().create_bucket(Bucket="plain")
    versioned_bucket(site, "versioned")

    def write(s3):
        while not has_ended.is_set():
            name = {"Bucket": random.choice(buckets), "Key": f"key-{random.randrange(30)}"}
            # A request that meets a dying node may fail, and may still have taken effect.
            with suppress(ClientError):
                if random.random() < 0.25:
                    s3.delete_object(**name)
                else:
                    version = put(s3, *name.values(), size=random.choice([0, 100, 5000, 300_000]))
                    if version and random.random() < 0.2:
                        s3.delete_object(**name, VersionId=version)
                written.append(name)

    def await_writes():
        count = len(written) + 300
        until(lambda: len(written) >= count, 120)

    with site.gateway() as ours, replica.gateway() as theirs, ThreadPoolExecutor() as pool:
        replicate(site, replica, *buckets, url=theirs, flags=["--replicate-removals"])
        wait_for(site, is_sent)
        writers = [pool.submit(write, site.s3(ours)) for _ in range(4)]
        try:
            await_writes()
            site.kill(max(site.living(), key=lambda node: site.metrics(node)["holdfast_replications_running"]))
            replica.kill(0)
            await_writes()
        finally:
            has_ended.set()
        for writer in writers:
            writer.result()
        site.restart_nodes()
        assert_equal(site, replica, *buckets)


@soak
@one_node
def test_an_object_under_a_customers_key_stays_readable(site, new_site):
    replica, s3 = new_site(), versioned_bucket(site)
    replicate(site, replica, "photos")
    put(s3, "photos", "secret", size=MIB, **CUSTOMER_KEY)
    site.holdfast("replication", "sync", "photos")
    assert read(replica.s3(), "photos", "secret", **CUSTOMER_KEY) == read(s3, "photos", "secret", **CUSTOMER_KEY)
    assert refusal(replica.s3().get_object, Bucket="photos", Key="secret")[0] == 400


@soak
@one_node
def test_versioning_and_locks_that_the_origin_gets_later_reach_the_replica(site, new_site):
    replica, s3 = new_site(), site.s3()
    s3.create_bucket(Bucket="photos")
    replicate(site, replica, "photos")
    for flags in ([], ["--versioning"], ["--lock", "governance:1d"]):
        site.holdfast("bucket", "set", "photos", *flags)
        put(s3, "photos", "cat", ChecksumAlgorithm="CRC32")
        assert_equal(site, replica, "photos")
    assert replica.s3().head_object(Bucket="photos", Key="cat")["ObjectLockMode"] == "GOVERNANCE"


@soak
@one_node
def test_concurrent_values_arrive_once(site, new_site):
    """A shown value that came with its body was stored before a hidden one that came without. That one never got in.

    And a third value made the hidden ones at the replica give way, until the next pass.
    """
    replica = new_site()
    site.rest("POST", "/v1/buckets", {"name": "photos", "conflict": "siblings"})
    replicate(site, replica, "photos")
    with site.request("GET", "/v1/buckets/photos/objects/cat") as absent:
        context = {"Holdfast-Context": absent.headers["Holdfast-Context"]}
    for body in (bytes(MIB), b"second", b"third"):
        with site.request("PUT", "/v1/buckets/photos/objects/cat", body, **context) as answer:
            assert answer.status < 300
        assert_equal(site, replica, "photos")
    last = site.result("replication", "sync", "photos")["last_pass"]
    assert (last["compared"], last["sent"]) == (3, 0)


@soak
@one_node
def test_boto3_sets_rules_and_reads_the_status_of_an_object(site, new_site):
    replica, s3 = new_site(), versioned_bucket(site)
    replica.holdfast("mb", "--replica", "hf://copy")
    site.holdfast("remote", "set", "offsite", *replica.store().remote_arguments())
    rule = {"ID": "raw", "Status": "Enabled", "Priority": 1, "Filter": {"Prefix": "raw/"}, "Destination": {"Bucket": "arn:aws:s3:::copy"}}
    rules = {"Role": "arn:aws:iam::1:role/offsite", "Rules": [rule | {"DeleteMarkerReplication": {"Status": "Disabled"}}]}
    s3.put_bucket_replication(Bucket="photos", ReplicationConfiguration=rules)
    assert s3.get_bucket_replication(Bucket="photos")["ReplicationConfiguration"] == rules
    assert "to offsite/copy, under raw/ (rule raw)" in site.holdfast("bucket", "set", "photos").stdout

    put_many(s3, "photos", ["raw/kept", "raw/deleted", "private"])
    s3.delete_object(Bucket="photos", Key="raw/deleted")
    wait_for_status(lambda: s3.head_object(Bucket="photos", Key="raw/kept")["ReplicationStatus"], lambda status: status == "COMPLETED")
    assert "ReplicationStatus" not in s3.head_object(Bucket="photos", Key="private")
    assert keys_of(replica.s3(), "copy") == ["raw/deleted", "raw/kept"]
    assert replica.s3().head_object(Bucket="copy", Key="raw/kept")["ReplicationStatus"] == "REPLICA"

    site.holdfast("bucket", "set", "photos", "--replicate-to", "offsite/copy", "--prefix", "priv")
    site.holdfast("replication", "sync", "photos")
    assert "private" in keys_of(replica.s3(), "copy")
    site.holdfast("bucket", "set", "photos", "--replicate-to", "off")
    assert refusal(s3.get_bucket_replication, Bucket="photos") == (404, "ReplicationConfigurationNotFoundError")
    assert site.holdfast("replication", "status", "photos", check=False).returncode == 3


@soak
@one_node
@pytest.mark.minio(kms=True)
def test_minio_gets_the_current_objects_once(site, minio):
    s3, there = site.s3(), minio.s3()
    there.create_bucket(Bucket="copy")
    contents.set_versioning(there, "copy", "Enabled")
    contents.versioned(s3, "photos")
    site.holdfast("remote", "set", "offsite", *minio.remote_arguments())
    site.holdfast("bucket", "set", "photos", "--replicate-to", "offsite/copy")

    def current(client, bucket):
        facts = ("sha256", "ContentType", "CacheControl", "ServerSideEncryption", "tags")
        newest = {key: versions[0] for key, versions in inventory(client, bucket).items() if not versions[0]["is_marker"]}
        return {key: [one["metadata"].get("colour"), *map(one.get, facts)] for key, one in newest.items()}

    assert wait_for(site, is_sent)["keeps_versions"] is False
    assert current(there, "copy") == current(s3, "photos")
    put_many(s3, "photos", [f"odd/{key}" for key in contents.ODD_KEYS])
    put(s3, "photos", "large", size=17 * MIB, Tagging="a=b%20c", **contents.HEADERS)
    put(s3, "photos", "sealed", ServerSideEncryption="AES256")
    s3.put_object_tagging(Bucket="photos", Key="often", Tagging=tag_set(new="tag"))
    s3.delete_object(Bucket="photos", Key="only-null")
    wait_for(site, is_sent)
    assert current(there, "copy") == current(s3, "photos")

    put(there, "copy", "stranger")
    versions = len(there.list_object_versions(Bucket="copy")["Versions"])
    assert site.result("replication", "prune", "photos", "--yes")["last_pass"]["pruned"] == 1
    assert current(there, "copy") == current(s3, "photos")
    assert len(there.list_object_versions(Bucket="copy")["Versions"]) == versions, "a pass has sent an object again"


@soak
@one_node
def test_removed_versions_stay_until_a_prune_that_asks(site, new_site):
    replica, s3 = new_site(), versioned_bucket(site)
    ids = [put(s3, "photos", "cat") for _ in range(3)]
    replicate(site, replica, "photos")
    wait_for(site, is_sent)
    for version in ids[:2]:
        s3.delete_object(Bucket="photos", Key="cat", VersionId=version)
    assert "has 2 versions that hf://photos lacks" in site.holdfast("replication", "prune", "photos", "--dry-run").stdout
    assert "--yes" in site.holdfast("replication", "prune", "photos", check=False).stderr
    assert "only at the target: 2 versions" in site.holdfast("replication", "status").stdout
    assert len(inventory(replica.s3(), "photos")["cat"]) == 3

    order = site.rest("POST", "/v1/replication/photos/passes", {"prune_max": 1})["order"]
    assert wait_for(site, lambda status: status["last_pass"]["order"] == order)["last_pass"]["pruned"] == 1
    assert "deleted 1 version at offsite/photos" in site.holdfast("replication", "prune", "photos", "--yes").stdout
    assert_equal(site, replica, "photos")


@soak
@one_node
def test_the_origin_cannot_lift_a_retention_at_the_replica(site, new_site):
    replica, s3 = new_site(), site.s3()
    s3.create_bucket(Bucket="photos", ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": days_from_now(2), "ChecksumAlgorithm": "CRC32"}
    removed, _ = (put(s3, "photos", key, **lock) for key in ("removed", "shortened"))
    replicate(site, replica, "photos")
    wait_for(site, is_sent)
    before, bypass = inventory(s3, "photos"), {"Bucket": "photos", "BypassGovernanceRetention": True}
    s3.delete_object(**bypass, Key="removed", VersionId=removed)
    s3.put_object_retention(**bypass, Key="shortened", Retention={"Mode": "GOVERNANCE", "RetainUntilDate": days_from_now(1)})
    assert site.holdfast("replication", "prune", "photos", "--yes", check=False).returncode == PARTLY
    problems = site.result("replication", "status", "photos")["problems"]
    assert [problem["key"] for problem in problems] == ["removed", "shortened"]
    assert_holds(replica.s3(), {"photos": before})


@soak
@pytest.mark.cluster(nodes=1, settings=["unsafe_lifecycle_day_s=4"])
def test_a_long_outage_shows_as_lag_until_the_pass_that_replaces_its_queue_has_ended(site, new_site):
    replica, s3 = new_site(), site.s3()
    s3.create_bucket(Bucket="photos")
    put(s3, "photos", "deleted")
    with proxying(replica.store()) as proxy:
        replicate(site, replica, "photos", url=proxy.url)
        wait_for(site, is_sent)
        proxy.go_away()
        put_many(s3, "photos", "abc")
        s3.delete_object(Bucket="photos", Key="deleted")
        finding = wait_for_status(site.findings, lambda findings: "replication_behind" in findings)["replication_behind"]
        assert "photos: the target does not answer" in json.dumps(finding)
        assert site.metrics()["holdfast_replication_lag_seconds"] >= 15
        wait_for(site, lambda status: status["writes_waiting"] == 1)
        assert re.search(r"photos to offsite/photos: \d+ s behind, 1 write waiting", site.holdfast("replication", "status").stdout)

        proxy.recover()
        proxy.fault = lambda request: error(500, "InternalError") if request.method == "GET" else Request.forward(request)
        assert wait_for(site, lambda status: not status["writes_waiting"])["lag_ms"] >= 15_000
        proxy.recover()
        assert_equal(site, replica, "photos")
        wait_for_status(site.findings, lambda findings: "replication_behind" not in findings)


@soak
@pytest.mark.cluster(nodes=1, settings=["unsafe_lifecycle_day_s=2"])
def test_versions_and_markers_expire_only_after_the_replica_has_them(site, new_site):
    """Lifecycle removed them during an outage. The replica never got the version, and kept showing the deleted object."""
    replica, s3 = new_site(), versioned_bucket(site)

    def ids(client):
        page = client.list_object_versions(Bucket="photos")
        return {one["VersionId"] for one in page.get("Versions", []) + page.get("DeleteMarkers", [])}

    put(s3, "photos", "deleted")
    with proxying(replica.store()) as proxy:
        replicate(site, replica, "photos", url=proxy.url)
        wait_for(site, is_sent)
        proxy.go_away()
        unsent = [s3.delete_object(Bucket="photos", Key="deleted")["VersionId"], put(s3, "photos", "k"), put(s3, "photos", "k")]
        site.holdfast("bucket", "set", "photos", "--keep-versions", "1d", "--yes")
        wait_for(site, lambda status: status["lag_ms"] > 20_000)
        assert ids(s3) >= set(unsent)
        proxy.recover()
        wait_for_status(lambda: ids(s3), lambda left: left == {unsent[-1]})
        assert ids(replica.s3()) >= set(unsent) and keys_of(replica.s3(), "photos") == ["k"]


@soak
@one_node
def test_a_new_address_of_the_remote_gets_everything(site, new_site):
    first, second, s3 = new_site(), new_site(), versioned_bucket(site)
    put(s3, "photos", "cat")
    replicate(site, first, "photos")
    began_ms = wait_for(site, is_sent)["last_pass"]["began_ms"]
    second.holdfast("mb", "--replica", "hf://photos")
    site.holdfast("remote", "set", "offsite", *second.store().remote_arguments())
    wait_for(site, lambda status: status["last_pass"]["began_ms"] > began_ms)
    assert_equal(site, second, "photos")


@soak
@one_node
@pytest.mark.parametrize("flags", [["--replica"], []], ids=["replica", "plain bucket"])
def test_a_pass_keeps_what_the_origin_has_lost(site, new_site, flags):
    """The origin loses writes by returning to an earlier copy of its disk."""
    target, s3, data = new_site(), site.s3(), site.cluster.data / "node-0/data"
    s3.create_bucket(Bucket="photos")
    target.holdfast("mb", "hf://photos", *flags)
    site.holdfast("remote", "set", "offsite", *target.store().remote_arguments())
    site.holdfast("bucket", "set", "photos", "--replicate-to", "offsite/photos")

    def write(body, *keys):
        for key in keys:
            site.s3().put_object(Bucket="photos", Key=key, Body=body)
        wait_for(site, is_sent)

    def while_stopped(*command):
        site.holdfast("dev", "stop", "--data", site.cluster.data)
        subprocess.run(command, check=True)
        site.holdfast("dev", "start-node", "0", "--data", site.cluster.data)

    write(b"old", "cat")
    while_stopped("cp", "-a", data, site.work / "earlier")
    write(b"new", "cat", "dog")
    while_stopped("sh", "-c", 'rm -r "$1" && mv "$0" "$1"', site.work / "earlier", data)
    assert site.holdfast("replication", "sync", "photos", check=False).returncode == PARTLY
    assert "cat is not sent: the target has a newer object" in site.holdfast("replication", "status").stdout
    assert [read(target.s3(), "photos", key) for key in ("cat", "dog")] == [b"new", b"new"]
    write(b"newest", "cat")
    assert "dog differs: it is gone here" in site.holdfast("replication", "sync", "photos", check=False).stdout
    write(b"new", "dog")
    site.holdfast("replication", "sync", "photos")
    assert read(target.s3(), "photos", "cat") == b"newest"


@soak
@one_node
def test_only_a_key_that_names_the_actions_replicates_and_only_one_origin(site, new_site):
    replica, s3 = new_site(), versioned_bucket(site)
    put_many(s3, "photos", ["kept", "deleted"])
    s3.delete_object(Bucket="photos", Key="deleted")
    replica.holdfast("mb", "--replica", "hf://photos")

    def use_key(name, *actions):
        statement = {"Effect": "Allow", "Action": actions, "Resource": ["arn:aws:s3:::photos", "arn:aws:s3:::photos/*"]}
        (site.work / "policy.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
        key, store = replica.result("key", "create", name, "--policy", "policy.json"), replica.store()
        store.access_key, store.secret_key = key["access_key_id"], key["secret_access_key"]
        site.holdfast("remote", "set", "offsite", *store.remote_arguments())

    use_key("everything", "s3:*")
    site.holdfast("bucket", "set", "photos", "--replicate-to", "offsite/photos")
    wait_for(site, lambda status: "does not name that action" in (status["failure"] or ""))
    assert not inventory(replica.s3(), "photos")

    use_key("no-deletions", "s3:ListBucket", "s3:ListBucketVersions", "s3:ReplicateObject")
    assert site.holdfast("replication", "sync", "photos", check=False).returncode == PARTLY
    assert re.search("deleted is not sent: .*ReplicateDelete", site.holdfast("replication", "status").stdout)
    assert keys_of(replica.s3(), "photos") == ["deleted", "kept"]

    use_key("deletions", "s3:ListBucket", "s3:ListBucketVersions", "s3:ReplicateObject", "s3:ReplicateDelete")
    site.holdfast("replication", "sync", "photos")
    assert_equal(site, replica, "photos")

    s3.create_bucket(Bucket="another")
    site.holdfast("bucket", "set", "another", "--replicate-to", "offsite/photos")
    wait_for(site, lambda status: status["bucket"] == "photos" or "belongs to another origin" in (status["failure"] or ""))


@soak
@one_node
@pytest.mark.needs("jq")
def test_the_manual_works_word_for_word(site, new_site):
    replica, s3 = new_site(), versioned_bucket(site)
    put(s3, "photos", "cat")
    page = (Path(__file__).parents[2] / "docs/operate/replication.md").read_text()
    token = site.work / "second-token"
    token.touch(mode=0o600)
    token.write_text(replica.cluster.environment["HOLDFAST_ADMIN_TOKEN"])
    variables = {"SECOND_SITE": replica.store().url, "SECOND_REST": replica.cluster.rest_endpoints[0]}
    variables["KEY_ID"] = site.result("key", "create", "app")["access_key_id"]
    *blocks, failback = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
    for at, block in zip((replica, site, site, replica), blocks, strict=True):
        manual.run(at, block, **variables)
    assert read(replica.s3(), "photos", "cat") == read(s3, "photos", "cat")
    put(replica.s3(), "photos", "dog")
    manual.run(site, failback, **variables)
    assert keys_of(s3, "photos") == ["cat", "dog"]
