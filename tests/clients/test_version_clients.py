"""Real clients use versions and object lock on five nodes, one of which is down.

Each client writes through one node and reads through another, and uses enough keys that some have a home on the dead node.
"""

import io
import json
import os
import random
import signal
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from botocore.exceptions import ClientError
from fixtures.cluster import until
from fixtures.programs import from_conda_forge
from minio import Minio
from minio.commonconfig import COMPLIANCE, ENABLED, GOVERNANCE, CopySource
from minio.deleteobjects import DeleteObject
from minio.error import S3Error
from minio.objectlockconfig import DAYS, ObjectLockConfig
from minio.retention import Retention
from minio.versioningconfig import VersioningConfig
from urllib3 import PoolManager

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=5)]

MIB = 1 << 20
DOWN = 2
WRITER, READER = 0, 4
# The dead node is a home of three keys in five, so these keys all but certainly include some of its own.
NAMES = sorted([f"file-{number}" for number in range(9)] + ["with space", "plus+and%20", "deep/ümlaut"])


class Programs:
    """Runs clients with an environment of their own, so that they find neither the user's settings nor accounts."""

    def __init__(self, cluster, binary, work):
        self.cluster, self.binary, self.work = cluster, binary, work
        self.root = cluster.environment["AWS_ACCESS_KEY_ID"], cluster.environment["AWS_SECRET_ACCESS_KEY"]

    def run(self, *command, key=None, fails=False, **variables):
        """Returns the output, or the complaint of a command that must fail."""
        key_id, secret = key or self.root
        environment = {"PATH": os.environ["PATH"], "HOME": self.work, "TZ": "UTC", "LANG": "C.UTF-8", "AWS_EC2_METADATA_DISABLED": "true"}
        environment |= {"AWS_ACCESS_KEY_ID": key_id, "AWS_SECRET_ACCESS_KEY": secret, "AWS_DEFAULT_REGION": "us-east-1", **variables}
        done = subprocess.run(command, env=environment, cwd=self.work, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        assert (done.returncode != 0) == fails, f"{command} ended with {done.returncode}: {done.stdout[-1500:]} {done.stderr[-1500:]}"
        # restic has no option that turns its retries off.
        assert fails or "retrying" not in done.stderr, f"{command} said: {done.stderr[-1500:]}"
        return done.stdout + done.stderr if fails else done.stdout

    def holdfast(self, *words):
        return self.run(self.binary, *words, **self.cluster.environment)

    def aws(self, *words, node=WRITER, **options):
        program = Path(sys.executable).with_name("aws")
        return self.run(program, "--endpoint-url", self.cluster.s3_endpoints[node], *words, AWS_MAX_ATTEMPTS="1", **options)

    def rclone(self, *words, node=WRITER, **options):
        key_id, secret = options.get("key", self.root)
        remote = {"TYPE": "s3", "PROVIDER": "Other", "ENDPOINT": self.cluster.s3_endpoints[node], "REGION": "us-east-1"}
        remote |= {"ACCESS_KEY_ID": key_id, "SECRET_ACCESS_KEY": secret}
        variables = {f"RCLONE_CONFIG_HOLD_{name}": value for name, value in remote.items()}
        return self.run("rclone", "--config=/dev/null", "--retries=1", "--low-level-retries=1", *words, **variables, **options)

    def restic(self, repository, *words, **options):
        return self.run("restic", "--no-cache", "--repo", repository, *words, RESTIC_PASSWORD="hold fast", **options)

    def s3(self, node):
        return self.cluster.s3(self.cluster.s3_endpoints[node])


@pytest.fixture
def programs(cluster, binary, work):
    os.kill(int(cluster.environment["HOLDFAST_PIDS"].split(",")[DOWN]), signal.SIGKILL)
    return Programs(cluster, binary, work)


def write_tree(root, seed, names=NAMES):
    chooser = random.Random(seed)
    for name in names:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        # Bodies of both kinds: stored with their record, and in chunks.
        (root / name).write_bytes(chooser.randbytes(6 * MIB if name == "file-0" else chooser.randint(1, 80_000)))
    return read_tree(root)


def read_tree(root):
    return {str(path.relative_to(root)): path.read_bytes() for path in root.rglob("*") if path.is_file()}


def versions_of(s3, bucket, kind="Versions"):
    pages = s3.get_paginator("list_object_versions").paginate(Bucket=bucket, PaginationConfig={"PageSize": 5})
    return [version for page in pages for version in page.get(kind, [])]


def moment_after_writes(s3, bucket):
    """A time after all writes so far, and before all later ones, also for a client that counts whole seconds."""
    newest = max(one["LastModified"] for kind in ("Versions", "DeleteMarkers") for one in versions_of(s3, bucket, kind))
    moment = newest.astimezone(UTC).replace(microsecond=0) + timedelta(seconds=1)
    until(lambda: datetime.now(UTC) > moment + timedelta(seconds=1))
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ")


def in_days(days):
    return datetime.now(UTC).replace(microsecond=0) + timedelta(days=days)


def refusal(call, *arguments, **named):
    with pytest.raises((ClientError, S3Error)) as raised:
        call(*arguments, **named)
    return raised.value.code if isinstance(raised.value, S3Error) else raised.value.response["Error"]["Code"]


def test_boto3_reads_restores_and_removes_versions(programs):
    writer, reader = programs.s3(WRITER), programs.s3(READER)
    writer.create_bucket(Bucket="boto")
    writer.put_object(Bucket="boto", Key=NAMES[0], Body=b"before versioning")
    writer.put_bucket_versioning(Bucket="boto", VersioningConfiguration={"Status": "Enabled"})
    expected = []
    for key in NAMES:
        place = {"Bucket": "boto", "Key": key}
        first, second = (writer.put_object(**place, Body=body)["VersionId"] for body in (b"first", b"second"))
        marker = writer.delete_object(**place)["VersionId"]
        assert refusal(reader.get_object, **place) == "NoSuchKey"
        assert reader.get_object(**place, VersionId=first)["Body"].read() == b"first"
        assert reader.delete_object(**place, VersionId=marker)["DeleteMarker"]
        assert writer.get_object(**place)["Body"].read() == b"second"
        third = writer.copy_object(**place, CopySource={**place, "VersionId": first})["VersionId"]
        writer.delete_object(**place, VersionId=first)
        assert refusal(reader.get_object, **place, VersionId=first) == "NoSuchVersion"
        assert reader.get_object(**place)["Body"].read() == b"first"
        expected += [(key, third, True), (key, second, False)] + [(key, "null", False)] * (key == NAMES[0])
    assert [(one["Key"], one["VersionId"], one["IsLatest"]) for one in versions_of(reader, "boto")] == expected
    assert refusal(writer.delete_bucket, Bucket="boto") == "BucketNotEmpty"
    removed = writer.delete_objects(Bucket="boto", Delete={"Objects": [{"Key": key, "VersionId": version} for key, version, _ in expected]})
    assert len(removed["Deleted"]) == len(expected), removed
    assert versions_of(reader, "boto") == versions_of(reader, "boto", "DeleteMarkers") == []


def test_boto3_is_held_to_retention_and_legal_holds(programs):
    writer, reader = programs.s3(WRITER), programs.s3(READER)
    writer.create_bucket(Bucket="boto", ObjectLockEnabledForBucket=True)
    for key in NAMES:
        put = writer.put_object(Bucket="boto", Key=key, Body=b"kept", ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=in_days(1))
        version = {"Bucket": "boto", "Key": key, "VersionId": put["VersionId"]}
        assert refusal(reader.delete_object, **version) == "AccessDenied"
        writer.put_object_legal_hold(**version, LegalHold={"Status": "ON"})
        assert refusal(reader.delete_object, **version, BypassGovernanceRetention=True) == "AccessDenied"
        writer.put_object_legal_hold(**version, LegalHold={"Status": "OFF"})
        reader.delete_object(**version, BypassGovernanceRetention=True)
    assert versions_of(writer, "boto") == []


def test_the_aws_command_line_undoes_a_recursive_removal(programs, work):
    def api(*words, **options):
        return json.loads(programs.aws("s3api", *words, "--bucket=cli", **options) or "{}")

    api("create-bucket", "--object-lock-enabled-for-bucket")
    assert api("get-bucket-versioning", node=READER)["Status"] == "Enabled"
    tree = write_tree(work / "tree", "aws")
    programs.aws("s3", "sync", "tree", "s3://cli")
    programs.aws("s3", "rm", "--recursive", "s3://cli")
    assert programs.aws("s3", "ls", "--recursive", "s3://cli", node=READER) == ""
    listed = api("list-object-versions", "--page-size=5", node=READER)
    assert [one["Key"] for one in listed["DeleteMarkers"]] == [one["Key"] for one in listed["Versions"]] == NAMES
    markers = [{"Key": one["Key"], "VersionId": one["VersionId"]} for one in listed["DeleteMarkers"]]
    assert "Errors" not in api("delete-objects", "--delete", json.dumps({"Objects": markers}))
    programs.aws("s3", "sync", "s3://cli", "back", node=READER)
    assert read_tree(work / "back") == tree

    version = ["--key", NAMES[0], "--version-id", listed["Versions"][0]["VersionId"]]
    api("put-object-retention", *version, "--retention", f"Mode=COMPLIANCE,RetainUntilDate={in_days(1).isoformat()}")
    assert api("get-object-retention", *version, node=READER)["Retention"]["Mode"] == "COMPLIANCE"
    assert "AccessDenied" in programs.aws("s3api", "delete-object", "--bucket=cli", *version, "--bypass-governance-retention", fails=True)


def test_minio_py_uses_versions_and_locks(programs):
    endpoints = programs.cluster.s3_endpoints
    options = {"secure": False, "http_client": PoolManager(retries=False)}
    writer, reader = (Minio(endpoints[node].removeprefix("http://"), *programs.root, **options) for node in (WRITER, READER))
    writer.make_bucket("minio")
    writer.set_bucket_versioning("minio", VersioningConfig(ENABLED))
    writer.set_object_lock_config("minio", ObjectLockConfig(GOVERNANCE, 2, DAYS))
    configuration = reader.get_object_lock_config("minio")
    assert (configuration.mode, configuration.duration) == (GOVERNANCE, 2)
    oldest = {}
    for key in NAMES:
        oldest[key] = writer.put_object("minio", key, io.BytesIO(b"old"), 3, retention=Retention(COMPLIANCE, in_days(2))).version_id
        writer.put_object("minio", key, io.BytesIO(b"new"), 3)
        assert reader.get_object_retention("minio", key).mode == GOVERNANCE
        retention = Retention(COMPLIANCE, in_days(3))
        writer.set_object_retention("minio", key, retention, oldest[key])
        assert reader.get_object_retention("minio", key, oldest[key]).retain_until_date == retention.retain_until_date
        assert refusal(writer.set_object_retention, "minio", key, Retention(COMPLIANCE, in_days(1)), oldest[key]) == "AccessDenied"
        assert not reader.is_object_legal_hold_enabled("minio", key)
        writer.enable_object_legal_hold("minio", key)
        assert reader.is_object_legal_hold_enabled("minio", key) and not reader.is_object_legal_hold_enabled("minio", key, oldest[key])
        writer.remove_object("minio", key)
        writer.copy_object("minio", key, CopySource("minio", key, version_id=oldest[key]))
        assert reader.get_object("minio", key).read() == b"old"
    errors = writer.remove_objects("minio", [DeleteObject(*version) for version in oldest.items()], bypass_governance_mode=True)
    assert sorted((error.name, error.code) for error in errors) == [(key, "AccessDenied") for key in NAMES]
    listed = list(reader.list_objects("minio", recursive=True, include_version=True))
    assert sorted(one.object_name for one in listed if one.is_delete_marker) == NAMES and len(listed) == 4 * len(NAMES)


def test_mc_rewinds_undoes_and_locks(programs, work):
    program = from_conda_forge("minio-client=2025.08.13.08.35.41") / "mc"
    credentials = ":".join(programs.root)
    nodes = {"writer": WRITER, "reader": READER}
    aliases = {f"MC_HOST_{alias}": programs.cluster.s3_endpoints[node].replace("//", f"//{credentials}@") for alias, node in nodes.items()}

    def mc(*words, fails=False):
        output = programs.run(program, "--json", *words, fails=fails, **aliases)
        return output if fails else [json.loads(line) for line in output.splitlines() if line]

    mc("mb", "writer/plain")
    mc("version", "enable", "writer/plain")
    assert mc("version", "info", "reader/plain")[0]["versioning"]["status"] == "Enabled"
    old = write_tree(work / "tree", "old")
    mc("cp", "--recursive", "tree/", "writer/plain")
    moment = moment_after_writes(programs.s3(READER), "plain")
    new = write_tree(work / "tree", "new")
    mc("cp", "--recursive", "tree/", "writer/plain")
    mc("rm", "--recursive", "--force", "writer/plain")
    assert len(mc("ls", "--recursive", "--versions", "reader/plain")) == 3 * len(NAMES)
    mc("cp", "--recursive", "--rewind", moment, "reader/plain/", "rewound/")
    assert read_tree(work / "rewound") == old
    mc("undo", "--recursive", "--force", "writer/plain")
    mc("cp", "--recursive", "reader/plain/", "undone/")
    assert read_tree(work / "undone") == new
    mc("rm", "--recursive", "--force", "--versions", "writer/plain")
    assert mc("ls", "--recursive", "--versions", "reader/plain") == []

    mc("mb", "--with-lock", "writer/locked")
    mc("retention", "set", "--default", "governance", "1d", "writer/locked")
    mc("cp", "tree/file-0", "writer/locked/file")
    assert mc("retention", "info", "reader/locked/file")[0]["mode"] == "GOVERNANCE"
    version = ["--version-id", mc("stat", "reader/locked/file")[0]["versionID"], "writer/locked/file"]
    assert "protected by object lock" in mc("rm", *version, fails=True)
    mc("legalhold", "set", *version)
    assert mc("legalhold", "info", "reader/locked/file")[0]["legalhold"] == "ON"
    assert "protected by object lock" in mc("rm", "--bypass", *version, fails=True)
    mc("legalhold", "clear", *version)
    mc("rm", "--bypass", *version)
    assert mc("ls", "--versions", "reader/locked") == []


@pytest.mark.needs("rclone")
def test_rclone_reads_a_bucket_as_it_was(programs, work):
    programs.rclone("mkdir", "hold:rclone")
    programs.rclone("backend", "versioning", "hold:rclone", "Enabled")
    trees = {}
    # Each state overwrites some files, deletes one, and adds or brings back another.
    for number, names in enumerate((NAMES[1:], NAMES[:-1], NAMES[2:])):
        tree = write_tree(work / f"tree-{number}", number, names)
        programs.rclone("sync", "--s3-chunk-size=5M", "--s3-upload-cutoff=5M", f"tree-{number}", "hold:rclone")
        trees[moment_after_writes(programs.s3(READER), "rclone")] = tree
    for number, (moment, tree) in enumerate(trees.items()):
        programs.rclone("copy", "--s3-version-at", moment, "--s3-list-chunk=5", "hold:rclone", f"back-{number}", node=READER)
        assert read_tree(work / f"back-{number}") == tree
    programs.rclone("backend", "cleanup-hidden", "hold:rclone")
    assert [one["Key"] for one in versions_of(programs.s3(READER), "rclone")] == NAMES[2:]


@pytest.mark.needs("rclone", "restic")
def test_restic_restores_after_a_thief_has_deleted_its_repository(programs, work):
    s3 = programs.s3(READER)
    programs.holdfast("mb", "hf://backups")
    programs.holdfast("bucket", "set", "backups", "--versioning", "--lock", "compliance:1d", "--yes")
    created = json.loads(programs.holdfast("key", "create", "backup", "--json"))
    # The key has all rights, so only the lock protects the repository.
    stolen = created["access_key_id"], created["secret_access_key"]
    repository, same_repository = (f"s3:{programs.cluster.s3_endpoints[node]}/backups" for node in (WRITER, READER))
    programs.restic(repository, "init", key=stolen)
    for seed in ("monday", "tuesday"):
        tree = write_tree(work / "tree", seed)
        programs.restic(repository, "backup", "tree", key=stolen)
    moment = moment_after_writes(s3, "backups")

    def thief(*words, **options):
        return programs.aws("s3api", *words, "--bucket=backups", key=stolen, **options)

    (work / "ransom").write_text("Pay.")
    thief("put-object", "--key=config", "--body=ransom")
    programs.aws("s3", "rm", "--recursive", "s3://backups", "--exclude=config", key=stolen)
    versions = [{"Key": one["Key"], "VersionId": one["VersionId"]} for one in versions_of(s3, "backups")]
    thief("put-object-lock-configuration", "--object-lock-configuration=ObjectLockEnabled=Enabled")
    refused = json.loads(thief("delete-objects", "--bypass-governance-retention", "--delete", json.dumps({"Objects": versions})))
    assert "Deleted" not in refused and [error["Code"] for error in refused["Errors"]] == ["AccessDenied"] * len(versions)
    pack = next(one for one in versions if one["Key"].startswith("data/"))
    named = ["--key", pack["Key"], "--version-id", pack["VersionId"], "--bypass-governance-retention"]
    weaker = f"Mode=GOVERNANCE,RetainUntilDate={in_days(2).isoformat()}"
    assert "AccessDenied" in thief("delete-object", *named, fails=True)
    assert "AccessDenied" in thief("put-object-retention", *named, "--retention", weaker, fails=True)
    assert "InvalidBucketState" in thief("put-bucket-versioning", "--versioning-configuration=Status=Suspended", fails=True)
    assert "BucketNotEmpty" in thief("delete-bucket", fails=True)
    assert [one["Key"] for one in s3.list_objects_v2(Bucket="backups")["Contents"]] == ["config"]
    programs.restic(same_repository, "snapshots", fails=True)

    # The first way back changes nothing in the bucket.
    programs.rclone("copy", "--s3-version-at", moment, "hold:backups", "copy", node=READER)
    programs.restic("copy", "restore", "latest", "--target=from-copy")
    assert read_tree(work / "from-copy/tree") == tree

    programs.holdfast("rewind", "hf://backups", "--to", moment, "--yes")
    programs.restic(same_repository, "check", "--read-data")
    assert len(json.loads(programs.restic(same_repository, "snapshots", "--json"))) == 2
    programs.restic(same_repository, "restore", "latest", "--target=from-bucket")
    assert read_tree(work / "from-bucket/tree") == tree
