"""Clients get the answers that their old store gave, during an import and after it, or the operator is told."""

import io
import json
import os
import subprocess
import zipfile
from dataclasses import replace

import pytest
import requests
from fixtures.comparison import inventory, read, refusal
from fixtures.contents import days_from_now, put, put_many
from fixtures.faulty_proxy import answer_of, error

pytestmark = pytest.mark.soak


def keys_of(s3, bucket, **arguments):
    return [one["Key"] for one in s3.list_objects_v2(Bucket=bucket, **arguments).get("Contents", [])]


def export_reader(minio, work):
    """Adds the user `reader`, who may read everything but `docs/secret/`, and returns the export."""
    statements = [
        {"Effect": effect, "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{path}"}
        for effect, path in (("Allow", "*"), ("Deny", "docs/secret/*"))
    ]
    (work / "policy.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": statements}))
    minio.mc("admin", "policy", "create", "old", "reading", work / "policy.json")
    minio.mc("admin", "user", "add", "old", "reader", "12345678")
    minio.mc("admin", "policy", "attach", "old", "reading", "--user", "reader")
    minio.mc("admin", "cluster", "iam", "export", "old", cwd=work)
    return work / "old-iam-info.zip"


def reader_at(imports, minio):
    return replace(minio, url=imports.s3().meta.endpoint_url).s3("reader", "12345678")


def test_a_leading_slash_evades_no_deny(minio, imports, work):
    """A get of `/secret/k` was judged by that spelling, and MinIO then served `secret/k`."""
    minio.s3().create_bucket(Bucket="docs")
    put_many(minio.s3(), "docs", ["secret/k", "open"])
    imports.start(minio, None, "--keys", export_reader(minio, work))
    reader = reader_at(imports, minio)
    assert read(reader, "docs", "/open") == read(minio.s3(), "docs", "open")
    assert refusal(reader.get_object, Bucket="docs", Key="/secret/k") == (403, "AccessDenied")
    imports.holdfast("bucket", "set", "docs", "--drop-leading-slashes", "off")
    assert refusal(reader.get_object, Bucket="docs", Key="/secret/k")[0] in (403, 404)
    imports.finish()
    assert keys_of(imports.s3(), "docs") == ["open", "secret/k"]


@pytest.mark.parametrize("name", ["minio", *(pytest.param(name, marks=pytest.mark.heavy) for name in ("seaweedfs", "garage"))])
def test_other_spellings_of_a_key_are_answered_alike_before_and_after_the_finish(name, request, imports, gateway):
    store = request.getfixturevalue(name)
    source, s3 = store.s3(), imports.s3(gateway)
    source.create_bucket(Bucket="app")
    put_many(source, "app", ["/u/a", "/u/b"])
    source.put_object(Bucket="app", Key="v/")
    imports.connect(store)
    imports.start_paused("app")
    for key in ("/u/a", "//u/a", "u//a", "u/a/", "u\\a", "v__XLDIR__"):
        assert refusal(s3.get_object, Bucket="app", Key=key) == (404, "NoSuchKey"), key
    assert keys_of(s3, "app", Prefix="/u/") == keys_of(s3, "app", Prefix="u//") == []
    if name == "garage":
        put(source, "app", "w//real")
        assert read(s3, "app", "w//real") == read(source, "app", "w//real")
    imports.start(store)
    assert read(s3, "app", "/u/a") == read(source, "app", "/u/a")
    imports.finish()
    assert read(s3, "app", "/u/b") == read(source, "app", "/u/b")
    form = s3.generate_presigned_post("app", "/u/form")
    assert requests.post(form["url"], data=form["fields"], files={"file": b"1"}, timeout=60).status_code == 204
    s3.upload_fileobj(io.BytesIO(bytes(9 << 20)), "app", "/u/parts")
    assert set(keys_of(s3, "app")) - {"v/", "w//real"} == {"u/a", "u/b", "u/form", "u/parts"}


def test_minios_habits_come_along_or_are_named(minio, imports, holdfast):
    source, s3 = minio.s3(), imports.s3()
    source.create_bucket(Bucket="app")
    body = os.urandom(9 << 20)
    source.upload_fileobj(io.BytesIO(body), "app", "parts", {"ChecksumAlgorithm": "CRC32"})
    source.copy_object(Bucket="app", Key="copy", CopySource="app/parts")
    head = source.head_object(Bucket="app", Key="copy", ChecksumMode="ENABLED")
    assert "-" not in head["ETag"] and head["ChecksumCRC32"].endswith("-2")
    minio.mc("cp", "--attr", "city=Köln", __file__, "old/app/city")
    minio.mc("ilm", "rule", "add", "--noncurrent-expire-newer", "3", "old/app")
    preview = imports.start(minio).stdout
    for word in ("REDUCED_REDUNDANCY", "public-read", "RFC 2047", "--abort-uploads", "ROOT_ACCESS_KEY", "twice", "NoncurrentDays 1"):
        assert word in preview
    imports.finish()
    holdfast("import", "check", "old", "--bodies")
    assert read(s3, "app", "copy", ChecksumMode="ENABLED") == body
    asked = {"Origin": "https://app.example.org", "Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "content-type"}
    allowed = requests.options(f"{s3.meta.endpoint_url}/app/new", headers=asked, timeout=60).headers
    assert allowed["Access-Control-Allow-Origin"] == "*" and "ETag" in allowed["Access-Control-Expose-Headers"]
    assert "HOLDFAST_ROOT_ACCESS_KEY" in holdfast("key", "create", "--id", "admin", check=False).stderr


def test_a_source_that_limits_origins_gets_no_rule_for_all(minio, imports):
    minio.s3().create_bucket(Bucket="app")
    minio.mc("admin", "config", "set", "old", "api", "cors_allow_origin=https://app.example.org")
    assert "holdfast bucket cors app" in imports.start(minio).stdout
    assert refusal(imports.s3().get_bucket_cors, Bucket="app")[0] == 404


def test_a_version_that_is_locked_here_stays_visible_when_the_source_removes_it(minio, imports):
    source, s3 = minio.s3(), imports.s3()
    source.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    ids = [source.put_object(Bucket="locked", Key="k", Body=bytes([number]))["VersionId"] for number in range(5)]
    only = source.put_object(Bucket="locked", Key="only", Body=b"only")["VersionId"]
    imports.connect(minio)
    imports.start_paused("locked")
    retention = {"Mode": "COMPLIANCE", "RetainUntilDate": days_from_now(1)}
    for key, version in (("k", ids[1]), ("k", ids[3]), ("only", only)):
        s3.put_object_retention(Bucket="locked", Key=key, VersionId=version, Retention=retention)
        source.delete_object(Bucket="locked", Key=key, VersionId=version)
    source.delete_object(Bucket="locked", Key="k", VersionId=ids[4])

    def assert_visible():
        for size in (1, 2, 1000):
            pages = s3.get_paginator("list_object_versions").paginate(Bucket="locked", PaginationConfig={"PageSize": size})
            assert [one["VersionId"] for page in pages for one in page.get("Versions", [])] == [*ids[3::-1], only]
        assert read(s3, "locked", "k", VersionId=ids[1]) == b"\1"
        assert [read(s3, "locked", key) for key in keys_of(s3, "locked")] == [b"\3", b"only"]

    assert_visible()
    assert "gone at the source, but is locked here" in imports.refused_finish("locked", "--yes")
    imports.finish("--leave-out", "locked/*")
    assert_visible()


def test_a_folder_keeps_its_lock_and_finish_names_a_weaker_one(minio, imports):
    source, s3 = minio.s3(), imports.s3()
    source.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    minio.mc("retention", "set", "--default", "compliance", "1d", "old/locked")
    for key in ("job/", "both"):
        source.put_object(Bucket="locked", Key=key)
    imports.start(minio, None, "--wait")
    source.put_object(Bucket="locked", Key="job/")
    for store, days in ((s3, 2), (source, 3)):
        store.put_object_retention(Bucket="locked", Key="both", Retention={"Mode": "COMPLIANCE", "RetainUntilDate": days_from_now(days)})
    assert "locked/both" in imports.refused_finish("locked")
    imports.finish()
    ours, theirs = (one.head_object(Bucket="locked", Key="job/")["ObjectLockRetainUntilDate"] for one in (s3, source))
    assert ours == theirs
    assert refusal(s3.delete_object, Bucket="locked", Key="job/", VersionId="null")[0] == 403


def test_a_verification_finds_what_listings_do_not_show(minio, proxy, imports):
    source = minio.s3()
    source.create_bucket(Bucket="app")
    put_many(source, "app", ["sealed", "stale"])
    imports.start(minio, proxy.url, "--wait")

    def changed(request):
        answer = request.forward()
        if request.key == "sealed":
            answer.headers.append(("x-amz-server-side-encryption", "AES256"))
        if request.key == "stale":
            answer.headers = [(name, '"other"' if name.lower() == "etag" else value) for name, value in answer.headers]
        return answer

    proxy.fault = changed
    assert "app/stale" in imports.refused_finish("app", "--yes")
    imports.finish("--leave-out", "app/stale")
    assert imports.s3().head_object(Bucket="app", Key="sealed")["ServerSideEncryption"] == "AES256"


def test_an_archived_object_is_named_in_the_preview_and_to_clients(minio, proxy, imports):
    minio.s3().create_bucket(Bucket="app")
    put_many(minio.s3(), "app", ["cold", "warm"])

    def archived(request):
        if request.is_listing:
            return answer_of(200, request.forward().body.replace(b"STANDARD", b"DEEP_ARCHIVE", 1))
        return error(403, "InvalidObjectState") if request.is_download and request.key == "cold" else request.forward()

    proxy.fault = archived
    assert "1 among its first 2 objects, such as cold" in imports.start(minio, proxy.url).stdout
    assert refusal(imports.s3().get_object, Bucket="app", Key="cold") == (403, "InvalidObjectState")
    assert "app/cold" in imports.refused_finish("app", "--yes")


def test_a_bucket_gets_another_name_that_opens_nothing(minio, imports, holdfast, work):
    source = minio.s3()
    source.create_bucket(Bucket="docs")
    put(source, "docs", "secret/k")
    renaming = ["--bucket", "docs", "--as", "papers"]
    imports.start(minio, None, *renaming, "--keys", export_reader(minio, work))
    imports.start(minio, None, *renaming)
    imports.finish()
    assert inventory(imports.s3(), "papers") == inventory(source, "docs")
    assert "1 version equal" in holdfast("import", "check", "old", "--bodies", *renaming).stdout
    assert refusal(reader_at(imports, minio).get_object, Bucket="papers", Key="secret/k") == (403, "AccessDenied")


def test_an_export_is_read_unpacked_and_from_a_pipe(minio, imports, work):
    export = export_reader(minio, work)
    with zipfile.ZipFile(export) as archive:
        archive.extractall(work / "unpacked")
    imports.connect(minio)
    for path in (work / "unpacked", work / "unpacked/iam-assets", "/dev/stdin"):
        command = [imports.binary, "import", "old", "--dry-run", "--keys", path]
        done = subprocess.run(command, env=imports.environment(), input=export.read_bytes(), capture_output=True)
        assert b"Keys: 1 access key" in done.stdout, done.stderr
