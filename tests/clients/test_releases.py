"""What earlier releases stored opens, whole: every archive in tests/releases is started with today's program and read back.

The archives say which ports their nodes had, from 8200 on, so they are opened one after another. Each backup is restored into a new node
on the same ports.
"""

import hashlib
import json
import os
import re
import signal
import subprocess
import sys
import urllib.error
import urllib.request
from contextlib import contextmanager, suppress
from pathlib import Path

import harness
import nodes
from botocore.exceptions import ClientError
from harness import check
from members import change, members_up, until
from receiver import Receiver
from recorded_calls import RecordedCalls, contains

ARCHIVES = sorted((Path(__file__).parents[1] / "releases").glob("*.tar.xz"))
KEPT = "written-by-this-release"
WEBHOOK_PORT = 8299
IS_SHORT = "--short" in sys.argv
# Programs between two releases wrote these, so no user has such data.
UNRELEASED = ("format-2.tar.xz", "format-3.tar.xz", "five-copies.tar.xz")
if IS_SHORT:
    ARCHIVES = [archive for archive in ARCHIVES if archive.name not in UNRELEASED]


def read_environment(file):
    return dict(re.findall(r"export (\w+)=(\S+)", file.read_text()))


class Release:
    """The data of an archive, and the program that opens it."""

    def __init__(self, archive):
        self.directory = harness.WORK / archive.name.removesuffix(".tar.xz")
        self.directory.mkdir()
        subprocess.run(["tar", "-C", self.directory, "-xJf", archive], check=True)
        self.data = self.directory / "c"
        for config in self.data.glob("*/config.toml"):
            config.write_text(config.read_text().replace("@DIR@", str(self.data)))
        self.environment = read_environment(self.directory / "env")
        self.expected = json.loads((self.directory / "expected.json").read_text())

    def start(self, *flags):
        places = ("--port-base", "8200", "--data", self.data, "--env-file", self.directory / "new-env")
        harness.run(nodes.BINARY, "dev", "--detach", *places, *flags)

    def accept_clock(self) -> None:
        """An archive that is older than three days looks like a jump of the clock."""
        command = [nodes.BINARY, "cluster", "accept-clock"]
        until(lambda: subprocess.run(command, env=os.environ | self.environment, capture_output=True, check=False).returncode == 0)

    def stop(self):
        harness.run(nodes.BINARY, "dev", "stop", "--data", self.data)

    @contextmanager
    def without_node(self, node):
        pid = json.loads((self.data / f"node-{node}/process.json").read_text())["pid"]
        os.kill(pid, signal.SIGTERM)
        with suppress(FileNotFoundError, ProcessLookupError):
            until(lambda: nodes.state_of(f"/proc/{pid}") == "Z")
        yield
        harness.run(nodes.BINARY, "dev", "start-node", node, "--data", self.data)

    def clients(self):
        harness.ACCESS_KEY = self.environment["AWS_ACCESS_KEY_ID"]
        harness.SECRET_KEY = self.environment["AWS_SECRET_ACCESS_KEY"]
        return [harness.s3_client(endpoint) for endpoint in self.environment["HOLDFAST_S3_ENDPOINTS"].split(",")]

    def repeat_recorded_calls(self, steps="steps"):
        root, admin = {"id": harness.ACCESS_KEY, "secret": harness.SECRET_KEY}, {"token": self.environment["HOLDFAST_ADMIN_TOKEN"]}
        identities = {"root": root, "admin": admin, "nobody": {}, **self.expected["clients"]}
        urls = [self.environment[name].split(",") for name in ("HOLDFAST_S3_ENDPOINTS", "HOLDFAST_REST_ENDPOINTS")]
        through = [RecordedCalls(identities, *of_node) for of_node in zip(*urls)]
        for number, step in enumerate(self.expected[steps]):
            # A step that is the same for all nodes needs only one of them. Later steps count on each turn of the others.
            is_once = IS_SHORT and "@NODE@" not in json.dumps(step)
            for turn, node in enumerate(through):
                if step.get("only", number % len(through) if is_once else turn) == turn:
                    node.assert_same_answer(step, turn)

    def restore_into_new_node(self):
        """From then on, calls go to that node, and `stop` ends it."""
        self.data = self.directory / "restored"
        self.start("--nodes", "1")
        self.environment = read_environment(self.directory / "new-env")
        backup = (self.directory / "backup", "--key-file", self.directory / "backup-key")
        harness.run(nodes.BINARY, "restore", *backup, "--yes", **self.environment)
        self.clients()

    def has_delivered_all_writes(self) -> bool:
        headers, owed = {"Authorization": "Bearer " + self.environment["HOLDFAST_ADMIN_TOKEN"]}, []
        for endpoint in self.environment["HOLDFAST_REST_ENDPOINTS"].split(","):
            with urllib.request.urlopen(urllib.request.Request(endpoint + "/metrics", headers=headers)) as answer:
                owed += re.findall(r"^holdfast_(?:hints_owed|strays)(?:\{.*\})? (\S+)$", answer.read().decode(), re.MULTILINE)
        return not any(map(float, owed))

    def sibling_etags(self, path):
        bucket, key = path.split("/", 1)
        url = self.environment["HOLDFAST_REST_ENDPOINTS"].split(",")[0] + f"/v1/buckets/{bucket}/objects/{key}"
        request = urllib.request.Request(url, headers={"Authorization": "Bearer " + self.environment["HOLDFAST_ADMIN_TOKEN"]})
        try:
            urllib.request.urlopen(request).close()
        except urllib.error.HTTPError as error:
            assert error.code == 300, error
            return sorted(version["etag"] for version in json.load(error)["versions"])
        raise AssertionError(f"{path} has only one value")


def read_all(release, s3, unread=()):
    objects = release.expected["objects"]
    buckets = {path.split("/", 1)[0] for path in [*objects, *release.expected["siblings"]]} | {"empty"}
    assert {bucket["Name"] for bucket in s3.list_buckets()["Buckets"]} == set(release.expected.get("buckets", buckets))
    listed = set()
    for bucket in {path.split("/", 1)[0] for path in objects}:
        pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket)
        found = (entry for page in pages for entry in page.get("Contents", []) if entry["Key"] not in (KEPT, "still-open"))
        listed |= {(f"{bucket}/{entry['Key']}", entry["Size"]) for entry in found}
    stored = {(path, size) for path, (size, _) in objects.items()}
    assert listed == stored, sorted(listed ^ stored)[:5]
    read_objects(release, s3, unread=unread)


def read_objects(release, s3, prefix="", unread=()):
    for path, (size, digest) in release.expected["objects"].items():
        if not path.startswith(prefix) or path.startswith(unread):
            continue
        bucket, key = path.split("/", 1)
        body = s3.get_object(Bucket=bucket, Key=key)["Body"].read()
        assert (len(body), hashlib.sha256(body).hexdigest()) == (size, digest), path


RELEASES = {archive: Release(archive) for archive in ARCHIVES}
for archive, release in RELEASES.items():
    release.start()
    try:
        clients = release.clients()
        s3 = clients[0]
        for number, client in enumerate(clients[:1] if IS_SHORT else clients):
            with check(f"{archive.name}: every object reads as it was written, through node {number}"):
                read_all(release, client)
        with check(f"{archive.name}: metadata is kept"):
            head = s3.head_object(Bucket="plain", Key="chunked")
            assert (head["Metadata"], head["CacheControl"], head["ContentType"]) == ({"made": "first"}, "max-age=5", "text/x-test"), head
            assert s3.head_object(Bucket="plain", Key="parts")["ETag"] == release.expected["multipart_etag"]
        with check(f"{archive.name}: what was deleted stays deleted"):
            for number in (n for n in (10, 20, 200) if f"plain/many/{n:04}" not in release.expected["objects"]):
                try:
                    s3.head_object(Bucket="plain", Key=f"many/{number:04}")
                except ClientError as error:
                    assert error.response["Error"]["Code"] == "404", error
                else:
                    raise AssertionError(f"many/{number:04} is back")
        with check(f"{archive.name}: concurrent values are both kept"):
            for path, values in release.expected["siblings"].items():
                assert release.sibling_etags(path) == sorted(hashlib.md5(value.encode()).hexdigest() for value in values), path
        with check(f"{archive.name}: an upload that was open can be completed"):
            upload = release.expected["open_upload"]
            part = {"PartNumber": 1, "ETag": upload["part_etag"]}
            assert contains(s3.list_parts(Bucket="plain", Key=upload["key"], UploadId=upload["id"])["Parts"], [part])
            # An upload expires a week after its last part, and the archive is older.
            s3.upload_part(Bucket="plain", Key=upload["key"], UploadId=upload["id"], PartNumber=2, Body=b"not used")
            s3.complete_multipart_upload(Bucket="plain", Key=upload["key"], UploadId=upload["id"], MultipartUpload={"Parts": [part]})
            assert s3.get_object(Bucket="plain", Key=upload["key"])["Body"].read() == b"open part"
        with check(f"{archive.name}: after a write and another start all of it is there"):
            s3.put_object(Bucket="plain", Key=KEPT, Body=b"new")
            release.stop()
            release.start()
            read_all(release, s3, unread="plain/many/" if IS_SHORT else ())
            assert s3.get_object(Bucket="plain", Key=KEPT)["Body"].read() == b"new"
        if "coded_bucket" in release.expected:
            with check(f"{archive.name}: the stored parity gives back what a stopped node holds"):
                for stopped in range(1 if IS_SHORT else len(clients)):
                    with release.without_node(stopped):
                        read_objects(release, clients[stopped - 1], release.expected["coded_bucket"] + "/")
        has_many_disks = json.loads((release.data / "dev.json").read_text()).get("disks", 1) > 1
        if has_many_disks:
            # In the archive of 0.5.0, node 1 has missed writes. It must get them before the only other server stops.
            with check(f"{archive.name}: no member is still owed a write"):
                until(release.has_delivered_all_writes)
            with check(f"{archive.name}: the other hosts give back what the disks of a stopped host hold"), release.without_node(0):
                read_objects(release, clients[1])
        if "steps" in release.expected:
            receiver = Receiver(WEBHOOK_PORT) if "events" in release.expected else None
            with check(f"{archive.name}: keys, settings, versions and encrypted objects answer as they did"):
                release.repeat_recorded_calls()
        if "events" in release.expected:
            with check(f"{archive.name}: the events that were queued arrive"):
                events = release.expected["events"]
                [authorization] = {event.pop("Authorization") for event in events}
                until(lambda: all(any(contains(got, event) for got in list(receiver.records)) for event in events))
                assert receiver.authorizations == {authorization}
            receiver.stop()
            # One of its buckets has four copies, so this cluster cannot shrink to one node.
            continue
        # With many disks, the code needs more of them than one node has.
        if IS_SHORT or has_many_disks:
            continue
        with check(f"{archive.name}: a new node takes the place of all three, and has all of it"):
            rest, token = "http://127.0.0.1:8231", release.environment["HOLDFAST_ADMIN_TOKEN"]
            release.accept_clock()
            harness.run(nodes.BINARY, "dev", "add-node", "--data", release.data)
            change(rest, "replace", "node-0", "node-3", HOLDFAST_ADMIN_TOKEN=token)
            if "coded_bucket" in release.expected:
                words = ("bucket", "set", release.expected["coded_bucket"], "--erasure", "off", "--yes", "--rest-endpoint", rest)
                harness.run(nodes.BINARY, *words, timeout=300, HOLDFAST_ADMIN_TOKEN=token)
            change(rest, "drain", "node-1", "node-2", HOLDFAST_ADMIN_TOKEN=token)
            assert members_up(rest, HOLDFAST_ADMIN_TOKEN=token) == {"node-3": True}
            read_all(release, harness.s3_client("http://127.0.0.1:8230"))
            if "steps" in release.expected:
                release.environment.update(HOLDFAST_S3_ENDPOINTS="http://127.0.0.1:8230", HOLDFAST_REST_ENDPOINTS=rest)
                release.repeat_recorded_calls()
    finally:
        release.stop()

for archive, release in RELEASES.items():
    if "restored" in release.expected:
        try:
            with check(f"{archive.name}: its backup restores versions, locks and keys"):
                release.restore_into_new_node()
                release.repeat_recorded_calls("restored")
        finally:
            release.stop()

with check("there is an archive to open"):
    assert ARCHIVES
harness.finish()
