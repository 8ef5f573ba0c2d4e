"""`holdfast replication copy-settings` between two real sites, and what the copied settings do until after a failback."""

import json
from collections.abc import Callable
from typing import Any

import boto3
import pytest
from botocore.config import Config
from fixtures.comparison import read, refusal
from fixtures.contents import put, put_many
from fixtures.site import Site, wait_for_status
from test_replication import assert_equal, is_sent, keys_of, replicate, versioned_bucket, wait_for

PHOTOS = {"Bucket": "photos"}
one_node = pytest.mark.cluster(nodes=1)


def address(site: Site, flag: str = "--to") -> list[str]:
    token = site.work / "second-token"
    token.touch(mode=0o600)
    token.write_text(site.cluster.environment["HOLDFAST_ADMIN_TOKEN"])
    return [flag, site.cluster.rest_endpoints[0], f"{flag}-token-file", str(token)]


def copy(first: Site, second: Site, *flags: str, bucket: str = "photos") -> list[str]:
    lines = first.holdfast("replication", "copy-settings", bucket, *address(second), *flags, "--yes", "--json").stdout.splitlines()
    return [json.loads(line)["change"] for line in lines[:-1]]


def create_key(site: Site, name: str, **fields: object) -> None:
    site.rest("POST", "/v1/keys", {"access_key_id": name, "secret_access_key": f"secret of {name}", **fields})


def client(site: Site, name: str) -> Any:
    key = {"aws_access_key_id": name, "aws_secret_access_key": f"secret of {name}"}
    config = Config(retries={"total_max_attempts": 1}, proxies={})
    return boto3.client("s3", endpoint_url=site.cluster.s3_endpoints[0], region_name="us-east-1", config=config, **key)


def policy(**statement: object) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statement})


@one_node
def test_copied_keys_work_only_in_their_replicas_and_replace_no_other_key(site: Site, new_site: Callable[..., Site]) -> None:
    second = new_site()
    for at, bucket in ((site, "photos"), (site, "videos"), (second, "private")):
        at.s3().create_bucket(Bucket=bucket)
        put_many(at.s3(), bucket, ["cat", "dog"])
    for name in ("app", "taken", "unnamed"):
        create_key(site, name)
    create_key(site, "bounded", boundary=policy(Effect="Allow", Action="s3:GetObject", Resource="arn:aws:s3:::*/cat"))
    create_key(site, "filler", rights=["replicate"])
    create_key(second, "taken")
    replicate(site, second, "photos", "videos")
    wait_for(site, is_sent)
    app, bounded, both = client(second, "app"), client(second, "bounded"), ["--key=app", "--key=bounded"]
    for name, why in (("taken", "collides"), ("filler", "may replicate"), ("typo", "no access key"), ("app", "--yes")):
        refused = site.holdfast("replication", "copy-settings", "photos", *address(second), *both, "--key", name, check=False)
        assert refused.returncode and why in refused.stderr
    assert copy(site, second, *both, "--dry-run") == copy(site, second, *both) == ["add key app", "add key bounded"]
    assert copy(site, second, *both) == []
    site.rest("POST", "/v1/keys", {"name": "by its name", "access_key_id": "named"})
    assert copy(site, second, *both, "--key", "by its name", "--dry-run") == ["add key named"]
    assert read(app, "photos", "cat") == read(bounded, "photos", "cat")
    assert [one["Name"] for one in app.list_buckets()["Buckets"]] == ["photos"]
    for s3, bucket, key in ((app, "private", "cat"), (app, "videos", "cat"), (bounded, "private", "cat"), (bounded, "photos", "dog")):
        assert refusal(s3.get_object, Bucket=bucket, Key=key) == (403, "AccessDenied")
    assert refusal(app.create_bucket, Bucket="another")[0] == refusal(client(second, "unnamed").list_buckets)[0] == 403
    assert copy(site, second, "--key=app", bucket="videos") == ["replace key app"]
    assert read(app, "videos", "cat") and read(app, "photos", "cat")

    command = ["replication", "copy-settings", "photos", *address(second), "--yes"]
    assert "was copied earlier" in site.holdfast(*command, "--key=app", check=False).stderr
    second.rest("PUT", "/v1/keys/app/policy", {"rights": ["read"]})
    second.holdfast("bucket", "set", "photos", "--quota", "1GB")
    refused = site.holdfast(*command, *both, check=False)
    assert refused.returncode == 2 and "loses its own quota" in refused.stderr and "app loses the policy" in refused.stderr
    assert copy(site, second, *both, "--overwrite") == ["remove quota", "replace key app"]

    second.rest("POST", "/v1/keys/app/disable")
    for name in ("bounded", "taken"):
        site.rest("DELETE", f"/v1/keys/{name}")
    assert copy(site, second, "--key=app") == ["remove key bounded"]
    assert [refusal(s3.get_object, **PHOTOS, Key="cat")[0] for s3 in (app, bounded)] == [403, 403]
    assert read(client(second, "taken"), "private", "cat")


@pytest.mark.soak
@one_node
def test_copied_limits_bind_clients_but_never_the_origin(site: Site, new_site: Callable[..., Site]) -> None:
    second, a = new_site(), site.s3()
    b = second.s3()
    a.create_bucket(**PHOTOS, ObjectLockEnabledForBucket=True)
    create_key(site, "app")
    replicate(site, second, "photos")
    removed = put(a, "photos", "large", 90_000)
    put(a, "photos", "large")
    wait_for(site, is_sent)
    a.delete_object(**PHOTOS, Key="large", VersionId=removed)
    site.holdfast("bucket", "set", "photos", "--quota", "50KB")
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}}
    a.put_object_lock_configuration(**PHOTOS, ObjectLockConfiguration=lock)
    others = {"StringNotEquals": {"aws:userid": "app"}}
    only_app = policy(Effect="Deny", Principal="*", Action="s3:*", Resource="arn:aws:s3:::photos/*", Condition=others)
    a.put_bucket_policy(**PHOTOS, Policy=only_app)
    assert copy(site, second, "--key=app") == ["add policy", "add default retention", "add quota", "add key app"]
    assert b.get_object_lock_configuration(**PHOTOS)["ObjectLockConfiguration"] == lock
    assert refusal(b.get_object, **PHOTOS, Key="large")[0] == 403
    here, there = client(site, "app"), client(second, "app")

    def assert_arrives(key: str) -> None:
        put(here, "photos", key)
        site.holdfast("replication", "sync", "photos")
        assert read(there, "photos", key) == read(here, "photos", key)

    assert_arrives("before the promotion")
    second.holdfast("replication", "promote", "photos", "--yes")
    assert refusal(there.put_object, **PHOTOS, Key="refused", Body=b"x")[1] == "QuotaExceeded"
    there.delete_object(**PHOTOS, Key="large")
    failback = ["replication", "failback", "photos", *address(second, "--from"), "--yes"]
    denied = site.holdfast(*failback, check=False)
    assert "ReplicateObject" in denied.stderr and "offsite/photos takes writes" in denied.stderr
    a.delete_bucket_policy(**PHOTOS)
    site.holdfast(*failback)
    assert keys_of(here, "photos") == ["before the promotion"]
    assert_arrives("after the failback")

    second.holdfast("bucket", "set", "photos", "--quota", "60KB")
    put(here, "photos", "beyond the replica's own quota")
    wait_for(site, lambda status: "quota" in str([status["failure"], [one["why"] for one in status["problems"]]]))


@pytest.mark.soak
@pytest.mark.cluster(nodes=1, settings=["unsafe_lifecycle_day_s=2"])
def test_copied_expiry_waits_for_the_promotion(site: Site, new_site: Callable[..., Site], request: pytest.FixtureRequest) -> None:
    second, a = new_site(**request.node.get_closest_marker("cluster").kwargs), versioned_bucket(site)
    b = versioned_bucket(second, "witness")

    def versions(s3: Any, bucket: str) -> int:
        return len(s3.list_object_versions(Bucket=bucket)["Versions"])

    replicate(site, second, "photos")
    wait_for(site, is_sent)
    for at, bucket in ((site, "photos"), (second, "witness")):
        at.holdfast("bucket", "set", bucket, "--keep-versions", "1d", "--yes")
    assert copy(site, second) == ["add lifecycle"]
    for s3, bucket in ((a, "photos"), (b, "witness")):
        put_many(s3, bucket, ["cat", "cat"])
        wait_for_status(lambda s3=s3, bucket=bucket: versions(s3, bucket), lambda count: count == 1)
    assert versions(b, "photos") == 2
    second.holdfast("replication", "promote", "photos", "--yes")
    put(b, "photos", "cat")
    wait_for_status(lambda: versions(b, "photos"), lambda count: count == 1)
    site.holdfast("replication", "failback", "photos", *address(second, "--from"), "--yes", "--delete-missing")
    assert_equal(site, second, "photos")
