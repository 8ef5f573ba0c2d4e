"""What an operator can do to a bucket with versions or object lock, and what not even the root key can (rules V8, V11, V12)."""

import json
import os
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest
import requests
from botocore.exceptions import ClientError
from fixtures.cluster import until

pytestmark = pytest.mark.soak

ENABLED, SUSPENDED = ({"VersioningConfiguration": {"Status": status}} for status in ("Enabled", "Suspended"))
ONE_DAY = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}


class Operator:
    def __init__(self, binary, cluster):
        self.binary, self.cluster, self.s3 = binary, cluster, cluster.s3()

    def run(self, *words, fails=False):
        environment = os.environ | self.cluster.environment
        done = subprocess.run([self.binary, *words], env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        assert (done.returncode != 0) == fails, done
        return done.stdout + done.stderr

    def rest(self, method, path, url=None, **arguments):
        headers = {"Authorization": f"Bearer {self.cluster.environment['HOLDFAST_ADMIN_TOKEN']}"}
        return requests.request(method, f"{url or self.cluster.rest_endpoints[0]}/v1/{path}", headers=headers, timeout=60, **arguments)

    def insist(self, node, method, path, **arguments):
        """Repeats a request while nodes start and find each other."""

        def is_served():
            with suppress(requests.ConnectionError):
                answer = self.rest(method, path, self.cluster.rest_endpoints[node], **arguments)
                assert answer.ok or answer.status_code == 503, answer.text
                return answer.ok

        until(is_served)

    def signal(self, number, *nodes):
        for node in nodes:
            os.kill(json.loads((self.cluster.data / f"node-{node}/process.json").read_text())["pid"], number)

    def kill(self, *nodes):
        self.signal(signal.SIGKILL, *nodes)
        until(lambda: sum(not member["up"] for member in self.rest("GET", "cluster").json()["members"]) >= len(nodes))

    def start(self, node):
        self.run("dev", "start-node", str(node), "--data", self.cluster.data)

    def store_format(self, node):
        return (self.cluster.data / f"node-{node}/data/store/FORMAT").read_text().split()[1]

    def create_lock_bucket(self, name):
        self.s3.create_bucket(Bucket=name, ObjectLockEnabledForBucket=True)
        self.s3.put_object_lock_configuration(Bucket=name, ObjectLockConfiguration=ONE_DAY)

    @contextmanager
    def gateway(self):
        port = self.cluster.port_base + 100
        command = [self.binary, "gateway", "--via", f"127.0.0.1:{self.cluster.port_base + 2}"]
        command += ["--token-file", self.cluster.data / "node-0/data/gateway-token"]
        command += ["--admin-token", self.cluster.environment["HOLDFAST_ADMIN_TOKEN"]]
        command += ["--s3-bind", f"127.0.0.1:{port}", "--rest-bind", f"127.0.0.1:{port + 1}"]

        def is_ready():
            with suppress(requests.ConnectionError):
                return requests.get(f"http://127.0.0.1:{port + 1}/health/ready", timeout=10).ok

        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
            try:
                until(is_ready)
                yield self.cluster.s3(f"http://127.0.0.1:{port}"), f"http://127.0.0.1:{port + 1}"
            finally:
                process.kill()

    def history(self, bucket, key):
        """The bodies of a key from old to new, with `None` for a marker."""
        versions = self.rest("GET", f"buckets/{bucket}/versions", params={"key": key}).json()["versions"]
        return [
            None if one["delete_marker"] else self.s3.get_object(Bucket=bucket, Key=key, VersionId=one["version_id"])["Body"].read()
            for one in reversed(versions)
        ]

    def orphan(self, bucket, writes):
        """Node 2 misses the deletion of the bucket, and takes these writes while it is cut off. Returns the bucket's id."""
        bucket_id = self.rest("GET", f"buckets/{bucket}").json()["id"]
        self.kill(2)
        self.insist(0, "DELETE", f"buckets/{bucket}")
        with ThreadPoolExecutor() as pool:
            self.signal(signal.SIGSTOP, 0, 1)
            try:
                started = pool.submit(self.start, 2)
                for key, body in writes:
                    self.insist(2, "PUT" if body else "DELETE", f"buckets/{bucket}/objects/{key}?w=1", data=body)
            finally:
                self.signal(signal.SIGCONT, 0, 1)
            started.result()
        self.insist(0, "GET", f"orphans/{bucket_id}/versions")
        return bucket_id

    def orphans(self, bucket_id):
        return [json.loads(line) for line in self.run("bucket", "orphans", bucket_id, "--json").splitlines()]


@pytest.fixture
def operator(binary, cluster):
    return Operator(binary, cluster)


def refusal(call, **arguments):
    with pytest.raises(ClientError) as caught:
        call(**arguments)
    return "{Code}: {Message}".format(**caught.value.response["Error"])


def test_settings_that_contradict_versions_are_refused(operator):
    s3 = operator.s3
    operator.rest("PUT", "buckets/carts", json={"conflict": "siblings"}).raise_for_status()
    assert "keeps siblings" in refusal(s3.put_bucket_versioning, Bucket="carts", **ENABLED)
    assert "exists without object lock" in refusal(s3.create_bucket, Bucket="carts", ObjectLockEnabledForBucket=True)

    operator.rest("PUT", "buckets/thin", json={"n": 2}).raise_for_status()
    s3.put_bucket_versioning(Bucket="thin", **ENABLED)
    assert "at least 3 copies" in refusal(s3.put_object_lock_configuration, Bucket="thin", ObjectLockConfiguration=ONE_DAY)
    assert [operator.store_format(node) for node in range(3)] == ["2"] * 3

    s3.create_bucket(Bucket="vault")
    s3.put_bucket_versioning(Bucket="vault", **SUSPENDED)
    assert "InvalidBucketState" in refusal(s3.put_object_lock_configuration, Bucket="vault", ObjectLockConfiguration=ONE_DAY)
    s3.put_bucket_versioning(Bucket="vault", **ENABLED)
    s3.put_object_lock_configuration(Bucket="vault", ObjectLockConfiguration=ONE_DAY)
    s3.put_bucket_versioning(Bucket="vault", **ENABLED)
    assert "InvalidBucketState" in refusal(s3.put_bucket_versioning, Bucket="vault", **SUSPENDED)
    assert s3.get_object_lock_configuration(Bucket="vault")["ObjectLockConfiguration"] == ONE_DAY
    assert "keeps at least 3 copies" in operator.run("cluster", "copies", "vault", "2", "--yes", fails=True)
    assert "only 2 copies in vault" in operator.run("cluster", "drain", "node-2", "--dry-run")

    # A node that joins must say that it knows versions.
    operator.run("dev", "add-node", "--data", operator.cluster.data)
    until(lambda: len(operator.rest("GET", "cluster").json()["members"]) == 4)


def test_a_lock_bucket_is_made_while_a_member_is_down_and_last_resorts_name_it(operator):
    operator.kill(2)
    operator.s3.create_bucket(Bucket="plain")
    operator.create_lock_bucket("vault")
    assert [operator.store_format(node) for node in range(3)] == ["2", "2", "1"]
    assert "Locked versions may be lost in vault." in operator.run("cluster", "remove", "node-2", "--give-up", "--dry-run")
    operator.start(2)
    until(lambda: operator.store_format(2) == "2")
    operator.kill(1, 2)
    assert "Locked versions may be lost in vault." in operator.run("cluster", "remove", "node-1", "node-2", "--force", "--dry-run")


@pytest.mark.cluster(nodes=5)
def test_a_null_version_is_locked_only_within_the_budget_and_outlasts_a_second_failure(site):
    body, null = os.urandom(300_000), {"Bucket": "vault", "Key": "k", "VersionId": "null"}
    hold = {**null, "LegalHold": {"Status": "ON"}}

    def down_for(node):
        with site.request("GET", "/v1/cluster", node=node) as answer:
            return {member["name"] for member in json.load(answer)["members"] if not member["up"]}

    def start(node):
        site.holdfast("dev", "start-node", str(node), "--data", site.cluster.data)
        site.dead.remove(node)
        until(lambda: all(down_for(living) == {f"node-{dead}" for dead in site.dead} for living in site.living()))

    site.s3().create_bucket(Bucket="vault")
    site.s3().put_object(Bucket="vault", Key="k", Body=body)
    order = site.rest("GET", "/v1/locate?bucket=vault&key=k")["preference_list"]
    first, second, absent, stand_in = (int(member["name"].removeprefix("node-")) for member in order[:4])
    s3 = site.cluster.s3(site.cluster.s3_endpoints[second])
    site.kill(absent, stand_in)
    site.wait_until_deaths_are_noticed()
    s3.put_bucket_versioning(Bucket="vault", **ENABLED)
    s3.put_object_lock_configuration(Bucket="vault", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})

    # Two homes can decide a round. But the two dead nodes may hold an acknowledged put, which the lock would discard.
    s3.put_object_tagging(**null, Tagging={"TagSet": [{"Key": "round", "Value": "works"}]})
    assert refusal(s3.put_object_legal_hold, **hold).startswith("ServiceUnavailable")
    start(stand_in)
    s3.put_object_legal_hold(**hold)

    # The home that knows neither the bucket's lock nor the version's takes the place of one that has both.
    site.kill(first)
    start(absent)
    for node in [absent, *site.living()]:
        s3 = site.cluster.s3(site.cluster.s3_endpoints[node])
        assert refusal(s3.delete_object, **null, BypassGovernanceRetention=True).startswith("AccessDenied")
        s3.put_object(Bucket="vault", Key="k", Body=b"later")
        assert s3.get_object(**null)["Body"].read() == body


def test_a_named_key_stays_while_a_bucket_with_its_locked_versions_exists(operator):
    s3 = operator.s3
    s3.create_bucket(Bucket="vault", ObjectLockEnabledForBucket=True)
    for name in ("at-put", "later", "never"):
        operator.run("encryption-key", "create", name)

    def put(client, name, **lock):
        return client.put_object(Bucket="vault", Key=name, Body=b"secret", ServerSideEncryption="aws:kms", SSEKMSKeyId=name, **lock)

    with operator.gateway() as (through_gateway, gateway_url):
        versions = {"at-put": put(through_gateway, "at-put", ObjectLockLegalHoldStatus="ON")}
        versions |= {name: put(s3, name) for name in ("later", "never")}
        s3.put_object_legal_hold(Bucket="vault", Key="later", LegalHold={"Status": "ON"})
        for name in ("at-put", "later"):
            for url in (*operator.cluster.rest_endpoints, gateway_url):
                answer = operator.rest("DELETE", f"encryption-keys/{name}", url)
                assert answer.status_code == 409 and "vault" in answer.text, answer.text
            operator.run("encryption-key", "create", name)
            assert s3.get_object(Bucket="vault", Key=name)["Body"].read() == b"secret"
        operator.run("encryption-key", "delete", "never", "--yes")

        for name, version in versions.items():
            s3.put_object_legal_hold(Bucket="vault", Key=name, LegalHold={"Status": "OFF"})
            s3.delete_object(Bucket="vault", Key=name, VersionId=version["VersionId"])
        s3.delete_bucket(Bucket="vault")
        # A new bucket of that name inherits nothing.
        s3.create_bucket(Bucket="vault", ObjectLockEnabledForBucket=True)
        operator.run("encryption-key", "delete", "at-put", "--yes")
        assert operator.rest("DELETE", "encryption-keys/later", gateway_url).json()["names"] == []


def test_orphaned_versions_are_recovered_in_order_or_discarded(operator):
    for name in ("gone", "rescued"):
        operator.s3.create_bucket(Bucket=name)
    operator.s3.put_bucket_versioning(Bucket="gone", **ENABLED)
    bucket_id = operator.orphan("gone", [("free", b"one"), ("free", b"two"), ("free", None), ("taken", b"orphan")])
    assert [(one["key"], one["delete_marker"]) for one in operator.orphans(bucket_id)] == [
        ("free", True), ("free", False), ("free", False), ("taken", False)]
    recover = ("bucket", "orphans", bucket_id, "--recover-into", "hf://rescued")
    assert "--versioning" in operator.run(*recover, fails=True)
    operator.s3.put_bucket_versioning(Bucket="rescued", **ENABLED)
    operator.s3.put_object(Bucket="rescued", Key="taken", Body=b"other")
    assert "has another object taken" in operator.run(*recover, fails=True)
    assert (operator.history("rescued", "free"), operator.history("rescued", "taken")) == ([b"one", b"two", None], [b"other"])
    assert [one["key"] for one in operator.orphans(bucket_id)] == ["taken"]
    operator.run("bucket", "orphans", bucket_id, "--discard")
    assert operator.orphans(bucket_id) == []


@pytest.mark.parametrize("is_name_reused", [False, True])
def test_a_locked_orphan_is_copied_with_its_lock_and_never_removed(operator, is_name_reused):
    s3 = operator.s3
    operator.create_lock_bucket("gone")
    s3.create_bucket(Bucket="rescued")
    s3.put_bucket_versioning(Bucket="rescued", **ENABLED)
    bucket_id = operator.orphan("gone", [("backup", b"one"), ("backup", b"two"), ("backup", None)])
    if is_name_reused:
        s3.create_bucket(Bucket="gone")
    marker, *locked = operator.orphans(bucket_id)
    assert [one["retention"]["mode"] for one in locked] == ["compliance"] * 2

    recover = ("bucket", "orphans", bucket_id, "--recover-into", "hf://rescued")
    assert "--lock on" in operator.run(*recover, fails=True)
    s3.put_object_lock_configuration(Bucket="rescued", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
    for _ in range(2):
        assert "2 locked versions stay" in operator.run(*recover)
        assert operator.history("rescued", "backup") == [b"one", b"two", None]
    copies = operator.rest("GET", "buckets/rescued/versions").json()["versions"]
    assert [one["retention"] for one in copies[1:]] == [one["retention"] for one in locked]
    assert "locked" in operator.run("bucket", "orphans", bucket_id, "--discard", fails=True)
    assert operator.orphans(bucket_id) == [marker, *locked]
