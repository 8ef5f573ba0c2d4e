"""Imports the directories of stopped MinIOs, and compares with what those have served. The first test is a guard of `cargo xtask ci`."""

import hashlib
import json
import os
import shutil
import subprocess
from dataclasses import replace

import pytest
from fixtures import contents, stores
from fixtures.comparison import assert_holds, describe, inventory, read, refusal
from fixtures.contents import MIB, put, tag_set

pytestmark = pytest.mark.cluster(nodes=1)
soak = pytest.mark.soak
MINIO_2023 = ["minio-server=2023.08.23.10.07.06", *stores.MINIO_PACKAGES[1:]]
SECRET = "a-secret-of-minio"


@pytest.fixture
def home(work):
    """MinIO's working directory. Its volume is `drive`."""
    return work.parent / "minio"


def fingerprint(volume):
    """A write of any kind changes the ctime of a file or of its directory."""
    return {path: path.stat().st_ctime_ns for path in [volume, *volume.rglob("*")]}


def flip(path, at):
    data = bytearray(path.read_bytes())
    data[at] ^= 1
    path.write_bytes(data)


def assert_ended(imports):
    assert {status["stage"] for status in imports.rest("GET", "/v1/imports")["imports"]} == {"finished"}
    assert imports.rest("GET", "/v1/remotes")["remotes"] == []


def fill(minio):
    """Returns the inventory of each bucket."""
    source = minio.s3()
    buckets = contents.every_kind(source)
    for algorithm in ("CRC32", "SHA1", "SHA256"):
        put(source, "plain", f"checksums/{algorithm}", ChecksumAlgorithm=algorithm)
    put(source, "locked", "folder/", size=0)
    # These copies leave a wrong flag for an inline body: the first in MinIO 2023, the second in MinIO 2025.
    put(source, "plain", "copied", size=60_000)
    source.copy_object(Bucket="plain", Key="copied", CopySource="plain/copied", MetadataDirective="REPLACE", Metadata={"a": "b"})
    source.copy_object(Bucket="versioned", Key="copied", CopySource="plain/copied")
    return {bucket: inventory(source, bucket) for bucket in buckets}


@pytest.mark.parametrize("packages", [pytest.param(stores.MINIO_PACKAGES, id="2025"), pytest.param(MINIO_2023, id="2023", marks=soak)])
def test_a_volume_arrives_as_minio_served_it_and_stays_unchanged(packages, home, imports, holdfast):
    with stores.minio(home, packages=packages) as minio:
        expected = fill(minio)
        lock = minio.s3().get_object_lock_configuration(Bucket="locked")["ObjectLockConfiguration"]
    before = fingerprint(home / "drive")
    done = holdfast("import", home / "drive", "--yes")
    assert all(f"started the import of hf://{bucket}" in done.stdout for bucket in expected)
    s3 = imports.s3()
    assert_holds(s3, expected)
    assert s3.get_object_lock_configuration(Bucket="locked")["ObjectLockConfiguration"] == lock
    assert s3.get_bucket_versioning(Bucket="suspended")["Status"] == "Suspended"
    assert_ended(imports)
    assert fingerprint(home / "drive") == before


def add_settings_and_users(minio):
    source = minio.s3()
    source.create_bucket(Bucket="set-up")
    contents.checksums(source, "set-up")
    contents.put_many(source, "set-up", ["a"])
    put(source, "set-up", "a/hidden")
    source.put_bucket_tagging(Bucket="set-up", Tagging=tag_set(team="kelp"))
    minio.mc("ilm", "rule", "add", "old/set-up", "--prefix", "logs/", "--expire-days", "9")
    minio.mc("anonymous", "set", "download", "old/set-up/public")
    minio.mc("quota", "set", "old/set-up", "--size", "1GiB")
    minio.mc("admin", "user", "add", "old", "writer", SECRET)
    minio.mc("admin", "group", "add", "old", "team", "writer")
    minio.mc("admin", "policy", "attach", "old", "readwrite", "--group", "team")
    reading = {"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::set-up/*"]}
    (minio.directory / "reading.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": [reading]}))
    for parent, key, flags in [("writer", "reader", ["--policy", "reading.json"]), ("admin", "of-root", [])]:
        minio.mc("admin", "user", "svcacct", "add", "old", parent, "--access-key", key, "--secret-key", SECRET, *flags)


@soak
def test_settings_users_and_hidden_keys_arrive(home, imports, holdfast):
    with stores.minio(home) as minio:
        add_settings_and_users(minio)
        expected = {key: describe(minio.s3(), "set-up", key) for key in ("a", "a/hidden", "checksums/parts")}
        rules = minio.s3().get_bucket_lifecycle_configuration(Bucket="set-up")["Rules"]
        refused = holdfast("import", home / "drive", "--yes", check=False)
        assert refused.returncode == 1 and "MinIO is still running" in refused.stderr
    s3 = imports.s3()
    preview = holdfast("import", home / "drive", "--dry-run").stdout
    assert all(words in preview for words in ("quota", "policy", "3 access keys", "has room for"))
    assert s3.list_buckets()["Buckets"] == [] and imports.rest("GET", "/v1/remotes")["remotes"] == []
    holdfast("import", home / "drive", "--yes", "--listen", "127.0.0.2", MINIO_ROOT_USER="admin")
    assert {key: describe(s3, "set-up", key) for key in expected} == expected
    assert s3.get_bucket_tagging(Bucket="set-up")["TagSet"] == tag_set(team="kelp")["TagSet"]
    assert s3.get_bucket_lifecycle_configuration(Bucket="set-up")["Rules"] == rules
    assert "set-up/public" in s3.get_bucket_policy(Bucket="set-up")["Policy"]
    writer, reader, of_root = (replace(imports.store(), access_key=key, secret_key=SECRET).s3() for key in ("writer", "reader", "of-root"))
    put(writer, "set-up", "new")
    assert read(reader, "set-up", "new") == read(of_root, "set-up", "new")
    assert refusal(reader.put_object, Bucket="set-up", Key="new") == (403, "AccessDenied")


@soak
def test_damaged_files_are_named_and_stop_no_other_object(home, imports, holdfast):
    with stores.minio(home) as minio:
        expected = fill(minio)
    volume = home / "drive"
    [flipped], [cut] = volume.glob("plain/parts/uneven/*/part.2"), volume.glob("plain/chunks/*/part.1")
    inline, metadata, versions = (volume / key / "xl.meta" for key in ("plain/tree0", "plain/tree-1", "versioned/null-below"))
    newest, older = expected["versioned"].pop("null-below")
    flip(flipped, 3 * MIB)
    os.truncate(cut, 1000)
    flip(inline, -1)
    flip(metadata, 50)
    flip(versions, versions.read_bytes().index(newest["id"].encode()) + 100)
    preview = holdfast("import", volume, "--dry-run").stdout
    assert all(str(path.relative_to(volume)) in preview for path in (cut, metadata))

    done = holdfast("import", volume, "--yes", check=False)
    error = done.stderr[done.stderr.index("error:") :]
    assert done.returncode == 1 and all(str(path.relative_to(volume)) in error for path in (flipped, cut, inline, metadata, versions))
    s3 = imports.s3()
    marker, kept = inventory(s3, "versioned")["null-below"]
    assert marker["is_marker"] and kept == older
    expected["versioned"]["null-below"] = [marker, older]
    for key in ("parts/uneven", "chunks", "tree0", "tree-1"):
        del expected["plain"][key]
    assert_holds(s3, expected)
    assert_ended(imports)


@soak
def test_the_same_command_continues_after_a_kill(home, imports, holdfast):
    with stores.minio(home) as minio:
        expected = fill(minio)
    command = [imports.binary, "import", home / "drive", "--yes"]
    with subprocess.Popen(command, env=imports.environment(), stdout=subprocess.PIPE, text=True) as first:
        assert any(line.startswith("started the import of hf://plain") for line in first.stdout)
        first.kill()
    assert imports.status("plain")["stage"] != "finished"
    assert "its import has begun" in holdfast("import", home / "drive", "--yes").stdout
    assert "its import is finished" in holdfast("import", home / "drive", "--yes").stdout
    assert_holds(imports.s3(), expected)
    assert_ended(imports)


@soak
def test_what_cannot_be_read_is_named_beforehand(home, imports, holdfast):
    with stores.minio(home, kms=True) as minio:
        source = minio.s3()
        source.create_bucket(Bucket="mixed")
        put(source, "mixed", "plain")
        expected = {"mixed": inventory(source, "mixed")}
        put(source, "mixed", "sealed", ServerSideEncryption="AES256")
        minio.mc("admin", "config", "set", "old", "compression", "enable=on", "extensions=.txt")
        put(source, "mixed", "packed.txt", size=100_000)
        minio.mc("admin", "user", "add", "old", "ann", SECRET)
    refused = holdfast("import", home / "drive", "--yes", check=False)
    assert refused.returncode == 1 and imports.s3().list_buckets()["Buckets"] == []
    assert all(words in refused.stdout for words in ("mixed/sealed/xl.meta", "mixed/packed.txt/xl.meta", "A running MinIO"))
    flags = "--leave-out compressed --leave-out encrypted --leave-out users"
    assert flags in refused.stderr
    holdfast("import", home / "drive", "--yes", *flags.split())
    assert_holds(imports.s3(), expected)

    with stores.minio(home.with_name("spread"), drives=4):
        pass
    refused = holdfast("import", home.with_name("spread") / "drive1", "--yes", check=False)
    assert refused.returncode == 1 and "one of 4 drives" in refused.stderr and "holdfast remote set" in refused.stderr


def plain_files(volume, files):
    """Builds a volume in the older format, for which no MinIO can be installed. `files` has each key's body and `fs.json`."""
    (volume / ".minio.sys").mkdir(parents=True)
    (volume / ".minio.sys/format.json").write_text(json.dumps({"version": "1", "format": "fs", "id": "old", "fs": {"version": "2"}}))
    for key, (body, document) in files.items():
        (volume / "old" / key).parent.mkdir(parents=True, exist_ok=True)
        (volume / "old" / key).write_bytes(body)
        os.utime(volume / "old" / key, (0, 1_600_000_000))
        if document:
            (volume / ".minio.sys/buckets/old" / key).mkdir(parents=True)
            (volume / ".minio.sys/buckets/old" / key / "fs.json").write_text(json.dumps({"version": "1.0.2", **document}))


@soak
def test_plain_files_arrive(work, imports, holdfast):
    parts = [b"a" * (5 * MIB), b"end"]
    of_parts = hashlib.md5(b"".join(hashlib.md5(part).digest() for part in parts)).hexdigest() + "-2"
    meta = {"etag": hashlib.md5(b"text").hexdigest(), "content-type": "text/x", "X-Amz-Meta-By": "ann", "X-Amz-Tagging": "a=b"}
    files = {
        "put/whole": (b"text", {"meta": meta}),
        "put/changed": (b"test", {"meta": meta}),
        "upload": (b"".join(parts), {"meta": {"etag": of_parts}, "parts": [{"size": len(part)} for part in parts]}),
        "by-hand.png": (b"picture", None),
        "after-crash": (b"text", {"meta": meta}),
    }
    plain_files(work / "data", files)
    os.truncate(work / "data/.minio.sys/buckets/old/after-crash/fs.json", 0)
    (work / "data/old/folder").mkdir()
    assert "old/put/changed" in holdfast("import", "data", "--yes", "--leave-out", "damaged").stderr
    found = {key: version for key, [version] in inventory(imports.s3(), "old").items()}
    assert list(found) == ["after-crash", "by-hand.png", "folder/", "put/whole", "upload"]
    assert all(read(imports.s3(), "old", key) == files[key][0] for key in found.keys() & files.keys())
    whole = found["put/whole"]
    assert (whole["ContentType"], whole["metadata"], whole["tags"]) == ("text/x", {"by": "ann"}, {"a": "b"})
    assert whole["LastModified"].timestamp() == 1_600_000_000
    assert (found["upload"]["ETag"], found["upload"]["parts"]) == (f'"{of_parts}"', [5 * MIB, 3])
    assert found["by-hand.png"]["ContentType"] == "image/png"


@soak
def test_a_finished_import_of_another_volume_does_not_count_as_done(work, imports, holdfast):
    """Any finished import of the bucket's name once made the command succeed without a copy."""
    plain_files(work / "first", {"a": (b"one", None)})
    plain_files(work / "second", {"a": (b"one", None), "b": (b"two", None)})
    for _ in range(2):
        holdfast("import", "./first", "--yes")
    refused = holdfast("import", "./second", "--yes", check=False)
    assert refused.returncode == 1 and "1 version that hf://old lacks" in refused.stdout
    holdfast("import", "./second", "--yes", "--leave-out", "bucket:old")
    assert list(inventory(imports.s3(), "old")) == ["a"]


@soak
def test_users_that_stay_behind_need_a_word(work, imports, holdfast):
    """An invalid or taken id was once only a note."""
    plain_files(work / "data", {"a": (b"one", None)})
    for name in ("ann", "taken", "with:colon"):
        identity = work / "data/.minio.sys/config/iam/users" / name / "identity.json"
        identity.parent.mkdir(parents=True)
        identity.write_text(json.dumps({"credentials": {"secretKey": SECRET, "status": "on"}}))
    imports.rest("POST", "/v1/keys", {"access_key_id": "taken", "secret_access_key": "another-secret"})
    for created in (1, 0):
        refused = holdfast("import", "./data", "--yes", check=False)
        assert refused.returncode == 1 and "accounts: with:colon, taken (its id is taken here)\n" in refused.stdout
        assert f"created {created} access key" in holdfast("import", "./data", "--yes", "--leave-out", "some-users").stdout


@soak
def test_users_whose_policies_a_plugin_overruled_stay_behind(work, imports, holdfast):
    """The stored settings were not read, so a user whom the plugin refused got all that its policies allowed."""
    plain_files(work / "data", {"a": (b"one", None)})
    identity, config = (work / "data/.minio.sys/config" / name for name in ("iam/users/ann/identity.json", "config.json"))
    identity.parent.mkdir(parents=True)
    identity.write_text(json.dumps({"credentials": {"secretKey": SECRET, "status": "on"}}))
    config.write_bytes(b"\x01sealed")
    assert "config.json is encrypted" in holdfast("import", "./data", "--dry-run").stdout
    config.write_text(json.dumps({"policy_plugin": {"_": [{"key": "url", "value": "http://plugin"}]}}))
    assert "--leave-out config:policy_plugin" in holdfast("import", "./data", "--yes", check=False).stderr
    holdfast("import", "./data", "--yes", "--leave-out", "config:policy_plugin")
    assert "ann" not in [key["access_key_id"] for key in imports.rest("GET", "/v1/keys")["keys"]]


@soak
def test_an_unfinished_import_leaves_no_open_address_and_can_allow_deletions(work, imports, holdfast):
    """The advice for held deletions once named a flag that the command lacked."""
    changed = {f"changed/{number}": (b"test", {"meta": {"etag": hashlib.md5(b"text").hexdigest()}}) for number in range(21)}
    plain_files(work / "data", {"kept": (b"one", None)} | changed | {f"gone/{number}": (b"two", None) for number in range(12)})
    assert "--leave-out damaged" in holdfast("import", "./data", "--yes", check=False).stderr
    assert [remote["url"] for remote in imports.rest("GET", "/v1/remotes")["remotes"]] == ["http://127.0.0.1:0"]
    shutil.rmtree(work / "data/old/gone")
    command = ["import", "./data", "--yes", "--leave-out", "damaged"]
    assert "--allow-deletions" in holdfast(*command, check=False).stderr
    holdfast(*command, "--allow-deletions")
    assert list(inventory(imports.s3(), "old")) == ["kept"]
    assert_ended(imports)


@soak
def test_a_volume_that_does_not_fit_is_refused(work, imports, holdfast):
    plain_files(work / "data", {"sparse": (b"", None)})
    os.truncate(work / "data/old/sparse", shutil.disk_usage(work).total + MIB)
    refused = holdfast("import", "./data", "--yes", check=False)
    assert refused.returncode == 1 and "must be copied, but only about" in refused.stderr
    assert imports.s3().list_buckets()["Buckets"] == []
