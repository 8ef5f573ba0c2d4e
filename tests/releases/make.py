"""Stores one of everything with a Holdfast program, stops it, and packs its data: see README.md beside this file.

    make.py BINARY ARCHIVE.tar.xz        takes ports 8200 to 8229 of loopback
"""

import hashlib
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from datetime import UTC, datetime
from pathlib import Path

import boto3
from botocore.config import Config

PORTS = ["--nodes", "3", "--disks", "2", "--port-base", "8200"]
MIB = 1024 * 1024


def rest(environment, method, path, body=None, **headers):
    url = environment["HOLDFAST_REST_ENDPOINTS"].split(",")[0] + path
    headers = {"Authorization": "Bearer " + environment["HOLDFAST_ADMIN_TOKEN"], **headers}
    return urllib.request.urlopen(urllib.request.Request(url, data=body, method=method, headers=headers))


def s3_client(environment):
    return boto3.client("s3", endpoint_url=environment["HOLDFAST_S3_ENDPOINTS"].split(",")[0], region_name="us-east-1",
                        aws_access_key_id=environment["AWS_ACCESS_KEY_ID"], aws_secret_access_key=environment["AWS_SECRET_ACCESS_KEY"],
                        config=Config(signature_version="s3v4"))


def store_versions(s3, environment):
    """Writes versions, markers, locks and amended attributes. Returns the buckets, and the calls that must show them."""
    steps = []

    def step(what, call, want, by="root", **send):
        steps.append({"what": what, "call": call, "by": by, "send": send, "want": want})

    def put(bucket, key, body, **more):
        version = s3.put_object(Bucket=bucket, Key=key, Body=body, **more).get("VersionId", "null")
        return {"Bucket": bucket, "Key": key, "VersionId": version}

    def put_kept(bucket, key, body, **more):
        version = put(bucket, key, body, **more)
        step("a version", "s3 get_object", {"Body": hashlib.sha256(body).hexdigest()}, **version)
        return version

    def set_versioning(bucket, status):
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})

    s3.create_bucket(Bucket="versioned", ObjectOwnership="ObjectWriter")
    null = put_kept("versioned", "text", b"before versioning", Tagging="made=first")
    s3.put_object_tagging(Bucket="versioned", Key="text", Tagging={"TagSet": [{"Key": "made", "Value": "beside"}]})
    step("tags that changed before versioning", "s3 get_object_tagging", {"TagSet": [{"Key": "made", "Value": "beside"}]}, **null)
    set_versioning("versioned", "Enabled")
    amended = put_kept("versioned", "text", b"holdfast" * 5000, Tagging="made=first", ACL="public-read")
    s3.put_object_tagging(**amended, Tagging={"TagSet": [{"Key": "made", "Value": "later"}]})
    s3.put_object_acl(**amended, ACL="private")
    step("amended tags", "s3 get_object_tagging", {"TagSet": [{"Key": "made", "Value": "later"}]}, **amended)
    step("a revoked ACL", "s3 get_object", {"Status": 403}, by="nobody", **amended)
    removed = put("versioned", "text", b"removed")
    s3.delete_object(**removed)
    step("a removed version", "s3 get_object", {"Status": 404}, **removed)
    step("the current version", "s3 head_object", {"VersionId": amended["VersionId"]}, Bucket="versioned", Key="text")
    put_kept("versioned", "deleted", b"behind a marker")
    s3.delete_object(Bucket="versioned", Key="deleted")

    s3.create_bucket(Bucket="suspended")
    set_versioning("suspended", "Enabled")
    put_kept("suspended", "deleted", b"behind a null marker")
    set_versioning("suspended", "Suspended")
    s3.delete_object(Bucket="suspended", Key="deleted")

    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    rest(environment, "PUT", "/v1/encryption-keys/pinned")
    held = put_kept("locked", "held", b"held", ServerSideEncryption="aws:kms", SSEKMSKeyId="pinned")
    s3.put_object_legal_hold(**held, LegalHold={"Status": "ON"})
    step("the key of a locked version", "rest DELETE /v1/encryption-keys/pinned", {"Status": 409}, by="admin")
    until = datetime.now(UTC).replace(year=2120, day=1)
    retained = put_kept("locked", "retained", b"retained", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=until)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Years": 99}}}
    s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=lock)
    step("a default retention", "s3 get_object_lock_configuration", {"ObjectLockConfiguration": lock}, Bucket="locked")
    for version in (held, retained, put_kept("locked", "by-default", b"by default")):
        step("a lock", "s3 delete_object", {"Status": 403}, **version)

    buckets = ["versioned", "suspended", "locked"]
    for bucket in buckets:
        listed = s3.list_object_versions(Bucket=bucket)
        kinds = (kind for kind in ("Versions", "DeleteMarkers") if kind in listed)
        want = {kind: [{name: one[name] for name in ("Key", "VersionId", "IsLatest")} for one in listed[kind]] for kind in kinds}
        step("versions and markers", "s3 list_object_versions", want, Bucket=bucket)
    return {"buckets": ["plain", "empty", "siblings", *buckets], "clients": {}, "steps": steps}


def store(environment):
    """Writes objects of every form, and returns what must be read later."""
    s3 = s3_client(environment)
    for bucket in ("plain", "empty"):
        s3.create_bucket(Bucket=bucket)
    objects = {}

    def put(key, body, **more):
        s3.put_object(Bucket="plain", Key=key, Body=body, **more)
        objects["plain/" + key] = [len(body), hashlib.sha256(body).hexdigest()]

    fill = lambda size: (b"holdfast" * (size // 8 + 1))[:size]
    put("zero", b"")
    put("dir/", b"")
    put("dir/a b+c%20\u00e9.bin", fill(3000))
    put("inline-max", fill(32 * 1024))  # The largest body that lies in a row, and the smallest that lies in a chunk.
    put("chunked", fill(32 * 1024 + 1), Metadata={"made": "first"}, CacheControl="max-age=5", ContentType="text/x-test")
    put("two-chunks", fill(5 * MIB))
    put("overwritten", b"old")
    put("overwritten", b"new")
    for number in range(1, 201):
        put(f"many/{number:04}", str(number).encode())
    for number in range(10, 201, 10):
        s3.delete_object(Bucket="plain", Key=f"many/{number:04}")
        del objects[f"plain/many/{number:04}"]

    parts = [fill(5 * MIB), b"the end"]
    upload = s3.create_multipart_upload(Bucket="plain", Key="parts")["UploadId"]
    sent = [s3.upload_part(Bucket="plain", Key="parts", UploadId=upload, PartNumber=number, Body=body)["ETag"] for number, body in enumerate(parts, 1)]
    done = s3.complete_multipart_upload(Bucket="plain", Key="parts", UploadId=upload, MultipartUpload={
        "Parts": [{"PartNumber": number, "ETag": etag} for number, etag in enumerate(sent, 1)]})
    whole = b"".join(parts)
    objects["plain/parts"] = [len(whole), hashlib.sha256(whole).hexdigest()]

    upload = s3.create_multipart_upload(Bucket="plain", Key="still-open")["UploadId"]
    part = s3.upload_part(Bucket="plain", Key="still-open", UploadId=upload, PartNumber=1, Body=b"open part")["ETag"]

    rest(environment, "PUT", "/v1/buckets/siblings", b'{"conflict": "siblings"}', **{"Content-Type": "application/json"})
    first = rest(environment, "PUT", "/v1/buckets/siblings/objects/cart", b"milk")
    context = first.headers["Holdfast-Context"] or json.load(first)["context"]
    values = ["milk,eggs", "milk,tea"]
    for value in values:
        rest(environment, "PUT", "/v1/buckets/siblings/objects/cart", value.encode(), **{"Holdfast-Context": context})
    return {"objects": objects, "siblings": {"siblings/cart": values}, "multipart_etag": done["ETag"],
            "open_upload": {"key": "still-open", "id": upload, "part_etag": part}, **store_versions(s3, environment)}


def store_coded(binary, data, environment, expected):
    """Writes fragments by conversion and directly, raises the default to N=5, and leaves the strays of writes without a host."""
    s3, rest_url = s3_client(environment), environment["HOLDFAST_REST_ENDPOINTS"].split(",")[0]

    def put(key, size, bucket="coded"):
        # All blocks differ, so that none can stand for another, and still the archive stays small.
        body = b"".join(f"{key} {number:06}".encode().ljust(1024, b".") for number in range(size // 1024 + 1))[:size]
        s3.put_object(Bucket=bucket, Key=key, Body=body)
        expected["objects"][f"{bucket}/{key}"] = [size, hashlib.sha256(body).hexdigest()]

    s3.create_bucket(Bucket="coded")
    put("converted", 300 * 1024 + 1)
    for command in ("bucket set coded --erasure 2+1", "cluster erasure auto"):
        subprocess.run([binary, *command.split(), "--yes", "--rest-endpoint", rest_url], check=True, env=os.environ | environment)
    for bucket, want in (("plain", {"n": 5, "r": 3, "w": 3, "erasure": "4+2"}), ("coded", {"n": 3, "r": 2, "w": 2, "erasure": "2+1"})):
        expected["steps"].append({"what": "quorums", "call": f"rest GET /v1/buckets/{bucket}", "want": {"Json": want}})
    for key, size in (("too-short", 128 * 1024 - 1), ("two-blocks", 128 * 1024), ("two-chunks", 4 * MIB + 200_000)):
        put(key, size)
    os.kill(json.loads((data / "node-2/process.json").read_text())["pid"], signal.SIGTERM)
    while all(member["up"] for member in json.load(rest(environment, "GET", "/v1/cluster"))["members"]):
        time.sleep(0.1)
    put("fell-back", 200_000)
    for key, size in (("fell-back", 300_000), ("stray-copy", 40_000)):
        put(key, size, "plain")
    expected["buckets"].append("coded")
    expected["coded_bucket"] = "coded"


def main(binary, archive):
    with tempfile.TemporaryDirectory() as directory:
        directory = Path(directory)
        data, env = directory / "c", directory / "env"
        subprocess.run([binary, "dev", *PORTS, "--data", data, "--env-file", env, "--detach"], check=True)
        try:
            environment = dict(re.findall(r"export (\w+)=(\S+)", env.read_text()))
            expected = store(environment)
            store_coded(binary, data, environment, expected)
        finally:
            subprocess.run([binary, "dev", "stop", "--data", data], check=True)
        (directory / "expected.json").write_text(json.dumps(expected, indent=1))
        for config in data.glob("*/config.toml"):
            config.write_text(config.read_text().replace(str(data), "@DIR@"))
        for log in data.glob("*/log"):
            log.unlink()
        subprocess.run(["tar", "-C", directory, "-cJf", Path(archive).resolve(), "c", "env", "expected.json"], check=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
