"""Imports, replication, backups, `cp` and `sync` with the habits of cloud stores, which a proxy before MinIO imitates."""

import gzip
import json
import random
import time
from urllib.parse import urlsplit

import boto3
import pytest
from botocore.config import Config
from fixtures.cluster import until
from fixtures.contents import MIB, put, put_many, put_parts, tag_set
from fixtures.faulty_proxy import NAMESPACE, answer_of, error, proxying
from fixtures.site import wait_for_status
from fixtures.stores import KMS_KEY

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]
PARTLY = 6


@pytest.fixture
def here(cluster):
    cluster.s3().create_bucket(Bucket="here")
    return cluster.s3()


@pytest.fixture
def old(minio):
    for bucket in ("photos", "safe"):
        minio.s3().create_bucket(Bucket=bucket)
    return minio.s3()


@pytest.fixture
def cloud(minio, old, imports):
    with proxying(minio) as proxy:
        imports.connect(minio, proxy.url)
        yield proxy


def bodies(s3, bucket):
    keys = [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


def back_up(imports, cloud, check=True, **variables):
    variables = {"ACCESS_KEY_ID": cloud.store.access_key, "SECRET_ACCESS_KEY": cloud.store.secret_key} | variables
    environment = {f"HOLDFAST_ARCHIVE_{name}": value for name, value in variables.items()}
    imports.holdfast("backup", "key", "key")
    for command in ("create", "check"):
        done = imports.holdfast("backup", command, f"{cloud.url}/safe", "--key-file", "key", check=check, **environment)
    return done


def replicate(imports):
    imports.holdfast("bucket", "set", "here", "--replicate-to", "old/photos")


def wait_for_replication(imports, condition):
    wait_for_status(lambda: imports.rest("GET", "/v1/replication")["buckets"][0], condition)


def test_objects_arrive_despite_gzip_latin_1_broken_connections_and_another_namespace(cloud, old, here, imports):
    stored = {"packed": gzip.compress(b"kelp" * 1000), "latin": b"x", "long": random.randbytes(3 * MIB)}
    for key, body in stored.items():
        old.put_object(Bucket="photos", Key=key, Body=body, **({"ContentEncoding": "gzip"} if key == "packed" else {}))

    def habits(request):
        answer = request.forward()
        if request.is_listing:
            return answer_of(200, answer.body.replace(NAMESPACE.encode(), b"http://doc.s3.amazonaws.com/2006-03-01"))
        if request.key == "latin":
            answer.headers.append(("Content-Disposition", "inline; filename=ü"))
        if request.key == "packed" and "tagging" not in request.query and request.headers["Accept-Encoding"] != "gzip":
            answer.headers = [(name, value) for name, value in answer.headers if name not in ("Content-Length", "Content-Encoding")]
            answer.headers.append(("Connection", "close"))
            answer.body = gzip.decompress(answer.body)
        if len(answer.body) > 2 * MIB:
            answer.cut_at = 2 * MIB
        return answer

    cloud.fault = habits
    assert [imports.result("sync", "old:photos", "hf://here")["summary"]["copied"] for _ in range(2)] == [3, 0]
    imports.holdfast("import", "old", "--bucket", "photos", "--yes")
    imports.finish()
    imports.holdfast("import", "check", "old", "--bucket", "photos")
    for bucket in ("here", "photos"):
        assert bodies(here, bucket) == stored
        assert here.head_object(Bucket=bucket, Key="packed")["ContentEncoding"] == "gzip"
        assert here.head_object(Bucket=bucket, Key="latin")["ContentDisposition"].encode("latin-1").decode() == "inline; filename=ü"
    back_up(imports, cloud)


def test_writes_outlast_timeouts_late_errors_and_throttling(cloud, old, here, imports):
    put_parts(here, "here", "parts", {1: 5 * MIB, 2: 6 * MIB, 3: 1})
    seen, throttled_until = set(), time.monotonic() + 5

    def habits(request):
        if time.monotonic() < throttled_until:
            return error(503, "SlowDown")
        if request.body and request.identity not in seen:
            seen.add(request.identity)
            return error(400, "RequestTimeout") if request.method == "PUT" else error(200, "InternalError")
        return request.forward()

    cloud.fault = habits
    assert [imports.result("sync", "hf://here", "old:photos/copy")["summary"]["copied"] for _ in range(2)] == [1, 0]
    assert {one.query["partNumber"]: len(one.body) for one in cloud.requests if one.method == "PUT"} == {"1": 8 * MIB, "2": 3 * MIB + 1}
    replicate(imports)
    until(lambda: bodies(old, "photos") == dict.fromkeys(["parts", "copy/parts"], bodies(here, "here")["parts"]))
    assert sum("uploads" in request.query for request in cloud.requests) == 2
    back_up(imports, cloud)


def test_an_archived_object_does_not_stop_the_others(cloud, old, here, holdfast, work):
    put_many(old, "photos", [f"{number:02}" for number in range(21)])
    put(here, "here", "only-here")
    cloud.fault = lambda request: error(403, "InvalidObjectState") if request.is_download and request.key == "03" else request.forward()
    for command, target in [(["sync", "--delete"], "hf://here"), (["sync"], "a"), (["cp", "-r"], "b"), (["cp", "-r"], "old:safe")]:
        done = holdfast(*command, "old:photos", target, check=False)
        assert done.returncode == PARTLY and "old:photos/03 is archived" in done.stderr
    assert (len(bodies(here, "here")), len(bodies(old, "safe")), len(list(work.glob("[ab]/*")))) == (21, 20, 40)
    assert holdfast("cp", "old:photos/03", "file", check=False).returncode == 1


def test_a_store_without_tags_gets_objects_once_that_is_allowed(cloud, old, here, imports):
    put(here, "here", "tagged", Tagging="a=b")
    refusal = answer_of(400, b"<Error><Code>InvalidArgument</Code><Message>Unsupported header 'x-amz-tagging'</Message></Error>")
    cloud.fault = lambda request: refusal if "x-amz-tagging" in request.headers or "tagging" in request.query else request.forward()
    assert "--no-tags" in imports.holdfast("cp", "hf://here/tagged", "old:safe", check=False).stderr
    replicate(imports)
    wait_for_replication(imports, lambda status: "--no-tags" in json.dumps(status))
    imports.holdfast("remote", "set", "old", *cloud.store.remote_arguments(cloud.url), "--no-tags")
    imports.holdfast("cp", "hf://here/tagged", "old:safe")
    for value in "cd":
        here.put_object_tagging(Bucket="here", Key="tagged", Tagging=tag_set(a=value))
        until(lambda: bodies(old, "photos") == bodies(old, "safe") == bodies(here, "here"))
        wait_for_replication(imports, lambda status: not status["writes_waiting"])
    assert not any("tagging" in request.query for request in cloud.requests)


def test_the_region_of_a_bucket_is_named(cloud, here, imports):
    moved = error(301, "PermanentRedirect")
    moved.headers.append(("x-amz-bucket-region", "eu-west-1"))
    cloud.fault = lambda request: moved if request.bucket in ("photos", "safe") else request.forward()
    for command in [("import", "old", "--dry-run"), ("sync", "old:photos", "hf://here")]:
        assert "--region eu-west-1" in imports.holdfast(*command, check=False).stderr
    assert "eu-west-1" in back_up(imports, cloud, check=False).stderr
    replicate(imports)
    wait_for_replication(imports, lambda status: "--region eu-west-1" in json.dumps(status))


def test_a_temporary_key_works_through_a_proxy(cloud, minio, old, here, imports, gateway, work):
    root = {"aws_access_key_id": minio.access_key, "aws_secret_access_key": minio.secret_key}
    sts = boto3.client("sts", minio.region, endpoint_url=minio.url, config=Config(proxies={}), **root)
    key = sts.assume_role(RoleArn="arn:aws:iam::0:role/any", RoleSessionName="test")["Credentials"]
    variables = {"ACCESS_KEY_ID": key["AccessKeyId"], "SECRET_ACCESS_KEY": key["SecretAccessKey"], "SESSION_TOKEN": key["SessionToken"]}
    # The proxy's port is the store's, too. Only a client that takes it for a proxy sends a whole URL.
    cloud.fault = lambda request: request.forward() if urlsplit(request.target).netloc else error(403, "AccessDenied")
    (work / "remote.toml").write_text(f"""
        [remotes.old]
        url = "{cloud.url}"
        proxy = "{cloud.url}"
        id_env = "ACCESS_KEY_ID"
        secret_env = "SECRET_ACCESS_KEY"
        session_token_env = "SESSION_TOKEN"
        no_tags = true
        virtual_hosts = false
    """)
    for flag in ("--yes", "--check"):
        imports.holdfast("apply", "remote.toml", flag, **variables)
    shown = imports.holdfast("export").stdout + imports.holdfast("remote", "list", "--json").stdout
    assert "no_tags = true" in shown and key["SessionToken"] not in shown
    put(old, "photos", "first")
    imports.holdfast("sync", "old:photos", "hf://here/copy")
    back_up(imports, cloud, PROXY=cloud.url, **variables)
    imports.holdfast("import", "old", "--dry-run")
    imports.start_paused("photos")
    assert bodies(imports.s3(gateway), "photos") == bodies(old, "photos")
    replicate(imports)
    until(lambda: "copy/first" in bodies(old, "photos"))


@pytest.mark.minio(kms=True)
def test_the_copy_of_an_encrypted_object_is_encrypted(cloud, old, here, holdfast):
    kms = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": KMS_KEY}
    put(old, "photos", "named", **kms)
    put_parts(old, "photos", "parts", {1: 8 * MIB, 2: 1}, **kms)
    put(old, "photos", "managed", ServerSideEncryption="AES256")
    put(old, "photos", "plain")
    for source, target, s3, bucket, named in [
        ("old:photos", "hf://", here, "here", "aws:kms"),
        ("hf://here", "old:", old, "safe", "AES256"),
    ]:
        assert "warning" not in holdfast("sync", source, target + bucket).stderr
        assert holdfast("sync", source, target + bucket).stdout.startswith("0 files")
        found = {key: s3.head_object(Bucket=bucket, Key=key).get("ServerSideEncryption") for key in bodies(s3, bucket)}
        assert found == {"named": named, "parts": named, "managed": "AES256", "plain": None}
    holdfast("encryption-key", "create", KMS_KEY)
    holdfast("cp", "old:photos/named", "hf://here")
    assert here.head_object(Bucket="here", Key="named")["SSEKMSKeyId"].endswith(KMS_KEY)


@pytest.mark.parametrize("maker", ["minio", "seaweedfs", "garage"])
def test_no_key_changes_another_and_plain_copies_are_named(request, maker, here, imports):
    store = request.getfixturevalue(maker)
    store.s3().create_bucket(Bucket="photos")
    imports.connect(store)
    put_many(here, "here", ["a", "d/e"])
    imports.holdfast("sync", "hf://here", "old:photos")
    put_many(here, "here", ["/a", "d//e", "d\\e", "z"])
    done = imports.holdfast("sync", "--delete", "hf://here", "old:photos", check=False)
    assert done.returncode == PARTLY and "would take `/a` for another key" in done.stderr
    assert imports.holdfast("cp", "-", "old:photos//a", check=False).returncode == 1
    assert imports.holdfast("sync", "--delete", "hf://here/d", "old:photos//", check=False).returncode != 0
    copies = bodies(store.s3(), "photos")
    assert copies.items() <= bodies(here, "here").items() and copies.keys() >= {"a", "d/e", "z"}

    put(here, "here", "secret", ServerSideEncryption="AES256")
    warned = "its copy old:photos/secret is not" in imports.holdfast("cp", "hf://here/secret", "old:photos").stderr
    assert warned == ("ServerSideEncryption" not in store.s3().head_object(Bucket="photos", Key="secret"))


def test_a_store_that_keeps_keys_apart_gets_them_all(here, imports):
    here.create_bucket(Bucket="photos")
    imports.connect(imports.store())
    put_many(here, "here", ["a", "/a", "d/e", "d//e"])
    put(here, "photos", "/z")
    imports.holdfast("sync", "--delete", "hf://here", "old:photos")
    assert bodies(here, "photos") == bodies(here, "here")
