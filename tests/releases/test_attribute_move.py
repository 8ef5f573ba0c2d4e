"""The tags and ACLs that release 0.2.0 changed leave the hidden bucket `_beside`, and read the same at every step.

The bucket `shared` of that release's archive has changed tags, deleted tags, a granted ACL and a revoked one.
"""

import json
import os
import re
import subprocess
import urllib.error
import urllib.request
from contextlib import contextmanager
from pathlib import Path

import pytest
from fixtures.cluster import Cluster, until

# The archive has fixed ports.
pytestmark = [pytest.mark.soak, pytest.mark.alone]

PORT_BASE = 8200
BUCKET = "shared"
TAGS = {"as-written": {"made": "first", "kind": "a b"}, "closed-later": {"made": "later", "more": "\u00e9"}, "opened-later": {}}
UNSIGNED_STATUS = {"as-written": 200, "closed-later": 403, "opened-later": 200}
MOVED = "the bucket keeps all tags and ACLs with its objects"


@pytest.fixture
def archive(work):
    subprocess.run(["tar", "-C", work, "-xJf", Path(__file__).with_name("0.2.0.tar.xz")], check=True)
    return work


@contextmanager
def started(binary, archive, is_fast):
    """With the real length of a day and of a message's life, the move cannot get beyond its first step."""
    state = json.loads((archive / "c/dev.json").read_text())
    state["settings"] = ["message_life_ms = 2000", "unsafe_lifecycle_day_s = 10"] if is_fast else []
    (archive / "c/dev.json").write_text(json.dumps(state))
    start = [binary, "dev", f"--port-base={PORT_BASE}", "--detach", "--data", archive / "c", "--env-file", archive / "new-env"]
    try:
        subprocess.run(start, check=True, capture_output=True)
        yield Cluster(archive / "c", PORT_BASE, archive / "new-env")
    finally:
        subprocess.run([binary, "dev", "stop", "--data", archive / "c"], check=True, capture_output=True)


def unsigned_status(url):
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url) as answer:
            return answer.status
    except urllib.error.HTTPError as error:
        return error.code


def tags_of(s3, key, **version):
    return {tag["Key"]: tag["Value"] for tag in s3.get_object_tagging(Bucket=BUCKET, Key=key, **version)["TagSet"]}


def assert_attributes(cluster, tags, statuses, **version):
    query = "?versionId=null" if version else ""
    for url in cluster.s3_endpoints:
        s3 = cluster.s3(url)
        assert {key: tags_of(s3, key, **version) for key in tags} == tags
        assert {key: unsigned_status(f"{url}/{BUCKET}/{key}{query}") for key in statuses} == statuses


def log_lines(cluster, text):
    lines = [line for log in cluster.data.glob("*/log") for line in log.read_text().splitlines()]
    return [line for line in lines if text in line and re.search(rf"bucket\W+{BUCKET}\b", line)]


def await_move(cluster, tags, statuses, **version):
    def has_moved():
        assert_attributes(cluster, tags, statuses, **version)
        return log_lines(cluster, MOVED)

    until(has_moved, within_s=120)
    assert log_lines(cluster, "Moved"), "the bucket had no lines to move"
    assert_attributes(cluster, tags, statuses, **version)


def enable_versioning(cluster, bucket):
    cluster.s3().put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})


def test_a_bucket_moves_when_it_gets_versioning(binary, archive):
    with started(binary, archive, is_fast=False) as cluster:
        s3 = cluster.s3()
        assert_attributes(cluster, TAGS, UNSIGNED_STATUS)
        enable_versioning(cluster, BUCKET)
        assert_attributes(cluster, TAGS, UNSIGNED_STATUS)
        # A change during the move wins over its line, and the job must not undo it.
        s3.put_object_acl(Bucket=BUCKET, Key="opened-later", ACL="private")
        # The job must also find a null version that a marker hides.
        s3.delete_object(Bucket=BUCKET, Key="closed-later")
        statuses = UNSIGNED_STATUS | {"opened-later": 403}
        assert_attributes(cluster, TAGS, statuses, VersionId="null")
        assert not log_lines(cluster, "Moved")
    with started(binary, archive, is_fast=True) as cluster:
        await_move(cluster, TAGS, statuses, VersionId="null")
    with started(binary, archive, is_fast=False) as cluster:
        assert_attributes(cluster, TAGS, statuses, VersionId="null")


def test_a_backup_reads_side_records(binary, archive):
    with started(binary, archive, is_fast=False) as cluster:
        # With this many keys, the export lists the side records instead of reading each.
        for number in range(8):
            cluster.s3().put_object(Bucket=BUCKET, Key=str(number))
        environment = os.environ | cluster.environment
        place = [archive / "backups", "--key-file", archive / "backup-key"]
        restore = ["restore", *place, "--bucket", BUCKET, "--as", "copy"]
        for command in (["backup", "key", place[2]], ["backup", "create", *place, "--new-archive"], restore):
            subprocess.run([binary, *command], env=environment, check=True, capture_output=True)
        assert not log_lines(cluster, "Moved")
        restored = {key: cluster.s3().get_object_tagging(Bucket="copy", Key=key)["TagSet"] for key in TAGS}
        assert {key: {tag["Key"]: tag["Value"] for tag in tags} for key, tags in restored.items()} == TAGS
        grants = {key: len(cluster.s3().get_object_acl(Bucket="copy", Key=key)["Grants"]) for key in UNSIGNED_STATUS}
        assert grants == {key: 2 if status == 200 else 1 for key, status in UNSIGNED_STATUS.items()}


def test_other_buckets_move_by_themselves(binary, archive):
    with started(binary, archive, is_fast=True) as cluster:
        await_move(cluster, TAGS, UNSIGNED_STATUS)
        s3 = cluster.s3()
        assert "Status" not in s3.get_bucket_versioning(Bucket=BUCKET)
        s3.delete_object_tagging(Bucket=BUCKET, Key="closed-later")
        assert_attributes(cluster, TAGS | {"closed-later": {}}, UNSIGNED_STATUS)
