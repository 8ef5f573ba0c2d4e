"""What earlier releases stored opens, whole: every archive in tests/releases is started with today's program and read back.

The archives say which ports their nodes had, from 8200 on, so they are opened one after another. The cluster that each script
gets is not used.
"""

import hashlib
import json
import re
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

import harness
import nodes
from botocore.exceptions import ClientError
from harness import check
from members import change, members_up

ARCHIVES = sorted((Path(__file__).parents[1] / "releases").glob("*.tar.xz"))
KEPT = "written-by-this-release"


class Release:
    """The data of an archive, and the program that opens it."""

    def __init__(self, archive):
        self.directory = harness.WORK / archive.name.split(".")[0]
        self.directory.mkdir()
        subprocess.run(["tar", "-C", self.directory, "-xJf", archive], check=True)
        self.data = self.directory / "c"
        for config in self.data.glob("*/config.toml"):
            config.write_text(config.read_text().replace("@DIR@", str(self.data)))
        self.environment = dict(re.findall(r"export (\w+)=(\S+)", (self.directory / "env").read_text()))
        self.expected = json.loads((self.directory / "expected.json").read_text())

    def start(self):
        harness.run(nodes.BINARY, "dev", "--nodes", "3", "--port-base", "8200", "--detach", "--data", self.data, "--env-file", self.directory / "new-env")

    def stop(self):
        harness.run(nodes.BINARY, "dev", "stop", "--data", self.data)

    def clients(self):
        harness.ACCESS_KEY = self.environment["AWS_ACCESS_KEY_ID"]
        harness.SECRET_KEY = self.environment["AWS_SECRET_ACCESS_KEY"]
        return [harness.s3_client(endpoint) for endpoint in self.environment["HOLDFAST_S3_ENDPOINTS"].split(",")]

    def status_of(self, path):
        bucket, key = path.split("/", 1)
        url = self.environment["HOLDFAST_REST_ENDPOINTS"].split(",")[0] + f"/v1/buckets/{bucket}/objects/{key}"
        request = urllib.request.Request(url, headers={"Authorization": "Bearer " + self.environment["HOLDFAST_ADMIN_TOKEN"]})
        try:
            with urllib.request.urlopen(request) as answer:
                return answer.status
        except urllib.error.HTTPError as error:
            return error.code


def read_all(release, s3):
    objects = release.expected["objects"]
    buckets = {path.split("/", 1)[0] for path in [*objects, *release.expected["siblings"]]} | {"empty"}
    assert {bucket["Name"] for bucket in s3.list_buckets()["Buckets"]} == buckets
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket="plain")
    listed = {"plain/" + found["Key"] for page in pages for found in page.get("Contents", [])} - {"plain/" + KEPT, "plain/still-open"}
    assert listed == set(objects), sorted(listed ^ set(objects))[:5]
    for path, (size, digest) in objects.items():
        bucket, key = path.split("/", 1)
        body = s3.get_object(Bucket=bucket, Key=key)["Body"].read()
        assert (len(body), hashlib.sha256(body).hexdigest()) == (size, digest), path


for archive in ARCHIVES:
    release = Release(archive)
    release.start()
    try:
        clients = release.clients()
        s3 = clients[0]
        for number, client in enumerate(clients):
            with check(f"{archive.name}: every object reads as it was written, through node {number}"):
                read_all(release, client)
        with check(f"{archive.name}: metadata is kept"):
            head = s3.head_object(Bucket="plain", Key="chunked")
            assert (head["Metadata"], head["CacheControl"], head["ContentType"]) == ({"made": "first"}, "max-age=5", "text/x-test"), head
            assert s3.head_object(Bucket="plain", Key="parts")["ETag"] == release.expected["multipart_etag"]
        with check(f"{archive.name}: what was deleted stays deleted"):
            for number in (10, 20, 200):
                try:
                    s3.head_object(Bucket="plain", Key=f"many/{number:04}")
                except ClientError as error:
                    assert error.response["Error"]["Code"] == "404", error
                else:
                    raise AssertionError(f"many/{number:04} is back")
        with check(f"{archive.name}: concurrent values are both kept"):
            for path, values in release.expected["siblings"].items():
                status = release.status_of(path)
                assert status == 300 and len(values) > 1, status
        with check(f"{archive.name}: an upload that was open can be completed"):
            upload = release.expected["open_upload"]
            part = {"PartNumber": 1, "ETag": upload["part_etag"]}
            s3.complete_multipart_upload(Bucket="plain", Key=upload["key"], UploadId=upload["id"], MultipartUpload={"Parts": [part]})
            assert s3.get_object(Bucket="plain", Key=upload["key"])["Body"].read() == b"open part"
        with check(f"{archive.name}: after a write and another start all of it is there"):
            s3.put_object(Bucket="plain", Key=KEPT, Body=b"new")
            release.stop()
            release.start()
            read_all(release, s3)
            assert s3.get_object(Bucket="plain", Key=KEPT)["Body"].read() == b"new"
        with check(f"{archive.name}: a new node takes the place of all three, and has all of it"):
            rest, token = "http://127.0.0.1:8231", release.environment["HOLDFAST_ADMIN_TOKEN"]
            harness.run(nodes.BINARY, "dev", "add-node", "--data", release.data)
            change(rest, "replace", "node-0", "node-3", HOLDFAST_ADMIN_TOKEN=token)
            change(rest, "drain", "node-1", "node-2", HOLDFAST_ADMIN_TOKEN=token)
            assert members_up(rest, HOLDFAST_ADMIN_TOKEN=token) == {"node-3": True}
            read_all(release, harness.s3_client("http://127.0.0.1:8230"))
    finally:
        release.stop()

with check("there is an archive to open"):
    assert ARCHIVES
harness.finish()
