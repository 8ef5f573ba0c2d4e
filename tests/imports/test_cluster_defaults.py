"""With all its defaults turned on, a cluster answers as MinIO does. Each test that takes `store` runs against both."""

import json
import sys
from dataclasses import replace
from pathlib import Path
from urllib.parse import unquote_plus

import pytest
import requests
from fixtures import stores
from fixtures.cluster import until
from fixtures.comparison import read, refusal

sys.path.append(str(Path(__file__).parents[1] / "clients"))

from receiver import Receiver

pytestmark = pytest.mark.soak

FLAGS = ("ignore_acl_headers", "drop_leading_slashes", "unsigned_writes_follow_policy", "ignore_read_events")
ALL_ON = {"cors_origins": ["*"], **dict.fromkeys(FLAGS, True)}
ORIGIN = "https://app.example.org"
HTTP = requests.Session()
HTTP.trust_env = False
# MinIO may close the connection after it has refused a write, and the next request would fail on it.
HTTP.headers["Connection"] = "close"


def turn_on(site):
    site.holdfast("cluster", "defaults", "--yes", "--cors-origin", "*", *(f"--{flag.replace('_', '-')}=on" for flag in FLAGS))


def defaults_of(site):
    shown = site.result("cluster", "defaults")
    return {name: shown[name] for name in ALL_ON}


@pytest.fixture
def receiver():
    started = Receiver()
    yield started
    started.stop()


@pytest.fixture(params=["minio", "gateway"])
def store(request, work, receiver):
    """A store with the bucket `box` and the webhook `hook`. Holdfast is reached through a gateway, which holds no registry."""
    if request.param == "minio":
        variables = {"MINIO_NOTIFY_WEBHOOK_ENABLE_hook": "on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_hook": receiver.url}
        with stores.minio(work.parent / "minio", variables=variables) as minio:
            # MinIO serves its root user before it has loaded its other users, and fails its health checks until then.
            minio.mc("ready", "old")
            minio.s3().create_bucket(Bucket="box")
            yield minio
        return
    site = request.getfixturevalue("site")
    site.s3().create_bucket(Bucket="box")
    site.rest("PUT", "/v1/webhooks/hook", {"url": receiver.url})
    with site.gateway() as url:
        turn_on(site)
        key = site.store()
        yield stores.Minio(url, key.access_key, key.secret_key, stores.installed(*stores.MINIO_PACKAGES), work)


def unsigned(store, method, path, **arguments):
    return HTTP.request(method, store.url + path, timeout=30, **arguments)


def post_form(store, key, **fields):
    form = store.s3().generate_presigned_post("box", key, Fields=dict(fields), Conditions=[{name: fields[name]} for name in fields])
    return HTTP.post(form["url"], data=form["fields"], files={"file": b"form"}, timeout=30)


def keys_of(s3, **arguments):
    return [one["Key"] for one in s3.list_objects_v2(Bucket="box", **arguments).get("Contents", [])]


def test_pages_of_every_origin_can_upload_and_read_the_etag(store, request):
    asked = {"Origin": ORIGIN, "Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "content-type"}
    preflight = unsigned(store, "OPTIONS", "/box/a", headers=asked)
    assert preflight.ok and "PUT" in preflight.headers["Access-Control-Allow-Methods"]
    assert preflight.headers["Access-Control-Allow-Headers"] == "content-type"
    url = store.s3().generate_presigned_url("put_object", {"Bucket": "box", "Key": "a"})
    put = HTTP.put(url, b"1", headers={"Origin": ORIGIN}, timeout=30)
    assert put.ok and "etag" in put.headers["Access-Control-Expose-Headers"].lower().split(", ")
    for answer in (preflight, put):
        assert answer.headers["Access-Control-Allow-Origin"] in (ORIGIN, "*")
        # This is meant to differ: browsers send the console's cookie to Holdfast's S3 port, too.
        assert ("Access-Control-Allow-Credentials" in answer.headers) == (request.node.callspec.params["store"] == "minio")


def test_any_region_and_reduced_redundancy_are_accepted(store):
    s3 = replace(store, region="eu-west-1").s3()
    s3.create_bucket(Bucket="far", CreateBucketConfiguration={"LocationConstraint": "eu-west-1"})
    assert s3.get_bucket_location(Bucket="far")["LocationConstraint"] is None
    s3.put_object(Bucket="far", Key="a", Body=b"1", StorageClass="REDUCED_REDUNDANCY")
    assert read(store.s3(), "far", "a") == b"1"


def test_acl_headers_are_accepted_and_make_nothing_public(store):
    s3 = store.s3()
    s3.create_bucket(Bucket="asked", ACL="public-read-write")
    assert [unsigned(store, *call).status_code for call in (("GET", "/asked"), ("PUT", "/asked/a"))] == [403, 403]
    for acl in ("public-read", "public-read-write", "authenticated-read", "aws-exec-read"):
        s3.put_object(Bucket="box", Key=acl, ACL=acl)
    s3.put_object(Bucket="box", Key="grant", GrantRead='uri="http://acs.amazonaws.com/groups/global/AllUsers"')
    s3.copy_object(Bucket="box", Key="copy", CopySource="box/grant", ACL="public-read")
    upload = {"Bucket": "box", "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload, ACL="public-read")["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"1")["ETag"]}
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    assert post_form(store, "form", acl="public-read").ok
    for set_acl, target in ((s3.put_object_acl, {"Key": "copy"}), (s3.put_bucket_acl, {})):
        set_acl(Bucket="box", ACL="private", **target)
        assert refusal(set_acl, Bucket="box", ACL="public-read", **target)[0] in (400, 501)
    assert [unsigned(store, "GET", f"/box/{key}").status_code for key in keys_of(s3)] == [403] * 8


def test_leading_slashes_are_dropped_from_keys_and_not_from_prefixes(store):
    s3 = store.s3()
    for key in ("/u/a", "//u/b"):
        s3.put_object(Bucket="box", Key=key, Body=key.encode())
    assert {read(s3, "box", key) for key in ("u/a", "/u/a", "///u/a")} == {b"/u/a"}
    assert HTTP.get(s3.generate_presigned_url("get_object", {"Bucket": "box", "Key": "/u/b"}), timeout=30).content == b"//u/b"
    s3.copy_object(Bucket="box", Key="/u/c", CopySource="box//u/a")
    assert post_form(store, "/u/d").ok
    assert s3.create_multipart_upload(Bucket="box", Key="/u/e")["Key"] == "u/e"
    assert (keys_of(s3, Prefix="u/"), keys_of(s3, Prefix="/u/")) == (["u/a", "u/b", "u/c", "u/d"], [])
    deleted = s3.delete_objects(Bucket="box", Delete={"Objects": [{"Key": "/u/a"}, {"Key": "//u/c"}]})["Deleted"]
    assert sorted(one["Key"] for one in deleted) == ["u/a", "u/c"]
    s3.delete_object(Bucket="box", Key="/u/d")
    assert keys_of(s3) == ["u/b"]
    assert refusal(s3.put_object, Bucket="box", Key="/")[0] == 400


def test_a_policy_judges_the_key_without_its_slashes(store):
    s3 = store.s3()
    statements = [
        {"Effect": effect, "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::box/{path}"}
        for effect, path in (("Allow", "*"), ("Deny", "secret/*"))
    ]
    for key in ("open", "secret/k"):
        s3.put_object(Bucket="box", Key=key)
    s3.put_bucket_policy(Bucket="box", Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))
    assert [unsigned(store, "GET", f"/box//{key}").status_code for key in ("open", "secret/k")] == [200, 403]


def test_mc_opens_and_closes_a_bucket(store):
    store.s3().put_object(Bucket="box", Key="kept")
    calls = [("GET", "/box/kept"), ("GET", "/box"), ("PUT", "/box/new"), ("DELETE", "/box/new")]
    for mode, statuses in [
        ("public", [200, 200, 200, 204]),
        ("download", [200, 200, 403, 403]),
        ("upload", [403, 403, 200, 204]),
        ("none", [403, 403, 403, 403]),
    ]:
        store.mc("anonymous", "set", mode, "old/box")
        assert [unsigned(store, *call).status_code for call in calls] == statuses, mode


def test_events_have_the_content_type_and_the_metadata(store, receiver):
    s3, described = store.s3(), {"ContentType": "text/plain", "CacheControl": "no-cache", "Metadata": {"home-city": "Rome"}}
    store.mc("event", "add", "old/box", "arn:minio:sqs::hook:webhook", "--event", "put,delete")
    s3.put_object(Bucket="box", Key="/bare", Body=b"1")
    s3.put_object(Bucket="box", Key="a/b c", Body=b"1", **described)
    s3.copy_object(Bucket="box", Key="copy", CopySource="box/a/b c")
    upload = {"Bucket": "box", "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload, **described)["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"1")["ETag"]}
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    s3.delete_object(Bucket="box", Key="copy")
    until(lambda: len(receiver.events()) == 5)
    objects = [(record["eventName"], record["s3"]["object"]) for record in receiver.records]
    found = {(name, unquote_plus(one["key"])): (one.get("contentType"), one.get("userMetadata")) for name, one in objects}
    full = ("text/plain", {"content-type": "text/plain", "cache-control": "no-cache", "X-Amz-Meta-Home-City": "Rome"})
    assert found == {
        ("s3:ObjectCreated:Put", "bare"): ("binary/octet-stream", {"content-type": "binary/octet-stream"}),
        ("s3:ObjectCreated:Put", "a/b c"): full,
        ("s3:ObjectCreated:Copy", "copy"): full,
        ("s3:ObjectCreated:CompleteMultipartUpload", "parts"): full,
        ("s3:ObjectRemoved:Delete", "copy"): (None, None),
    }


def test_mc_adds_a_rule_with_its_default_events(store, receiver):
    store.mc("event", "add", "old/box", "arn:minio:sqs::hook:webhook")
    store.s3().put_object(Bucket="box", Key="a", Body=b"1")
    until(lambda: len(receiver.events()) >= 1)
    assert "s3:ObjectCreated:Put" in [record["eventName"] for record in receiver.records]


def test_health_checks_pass(store):
    for probe in ("live", "ready", "cluster", "cluster/read"):
        assert [unsigned(store, method, f"/minio/health/{probe}").status_code for method in ("GET", "HEAD")] == [200, 200]
    for flags in ([], ["--cluster-read"]):
        assert json.loads(store.mc("ready", "old", "--json", *flags))["healthy"] is True


@pytest.mark.cluster(nodes=1)
def test_an_export_and_a_backup_carry_the_defaults(site, new_site, work):
    applied, restored = new_site(), new_site()
    assert not any(defaults_of(site).values())
    turn_on(site)
    site.s3().create_bucket(Bucket="box")
    (work / "declared.toml").write_text(site.holdfast("export").stdout)
    assert "OPENS ACCESS" in applied.holdfast("apply", "--yes", "declared.toml").stdout
    applied.holdfast("apply", "--check", "declared.toml")
    site.holdfast("backup", "key", "backup-key")
    site.holdfast("backup", "create", "archive", "--key-file", "backup-key")
    restored.holdfast("restore", "archive", "--key-file", "backup-key", "--yes")
    assert defaults_of(applied) == defaults_of(restored) == ALL_ON


@pytest.mark.cluster(nodes=1)
def test_a_declared_policy_does_not_turn_unsigned_writes_on(site, work):
    turn_on(site)
    policy = {"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::box/*"}]}
    (work / "declared.toml").write_text(f"[buckets.box]\npolicy = '{json.dumps(policy)}'\n")
    site.holdfast("apply", "--yes", "declared.toml")
    assert unsigned(site.store(), "PUT", "/box/a").status_code == 403
    (work / "policy.json").write_text(json.dumps(policy))
    site.holdfast("bucket", "policy", "box", "--set", "policy.json", "--yes")
    assert unsigned(site.store(), "PUT", "/box/a").status_code == 200
