"""The command line in versioned buckets: settings, history, undelete, rewind, `--at`, locks, and removal for good."""

import json
import os
import pty
import random
import subprocess
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import pytest

MIB = 1 << 20


class Commands:
    """Runs `holdfast` against a cluster."""

    def __init__(self, binary, environment, work):
        self.binary, self.environment, self.work = binary, environment, work

    def __call__(self, *words, status=0, stdin=b""):
        """Returns what the command printed: its results, or its complaint if it is meant to fail."""
        done = subprocess.run([self.binary, *words], input=stdin, capture_output=True, cwd=self.work, env=self.environment, timeout=300)
        assert done.returncode == status, (words, done.stdout[-1000:], done.stderr)
        return (done.stderr if status else done.stdout).decode()

    def json(self, *words):
        return [json.loads(line) for line in self("--json", *words).splitlines()]

    def answering(self, answer, *words):
        """Runs a command on a terminal, types an answer, and returns its exit code."""
        ours, theirs = pty.openpty()
        try:
            os.write(ours, f"{answer}\n".encode())
            streams = dict.fromkeys(("stdin", "stdout", "stderr"), theirs)
            return subprocess.run([self.binary, *words], **streams, env=self.environment, timeout=60).returncode
        finally:
            os.close(ours)
            os.close(theirs)

    def put(self, uri, text):
        self("cp", "-", uri, stdin=text.encode())

    def contents(self, bucket):
        return {one["key"]: self("cat", f"{bucket}/{one['key']}") for one in self.json("ls", "-r", bucket)}

    def last_change(self, bucket):
        """The nodes' own date of the newest version. The next write takes a process start, so its date is later."""
        return max(one["modified"] for one in self.json("ls", "--versions", "-r", bucket))

    def with_key(self, *scope):
        [key] = self.json("key", "create", "limited", *scope)
        own = {"AWS_ACCESS_KEY_ID": key["access_key_id"], "AWS_SECRET_ACCESS_KEY": key["secret_access_key"], "HOLDFAST_ADMIN_TOKEN": ""}
        return Commands(self.binary, self.environment | own, self.work)


@pytest.fixture
def holdfast(binary, cluster, work):
    commands = Commands(binary, cluster.environment | {"HOME": str(work)}, work)
    commands("mb", "hf://photos")
    return commands


def test_a_rewind_undoes_a_mistake_and_destroys_nothing(holdfast, work):
    holdfast.put("hf://photos/2026/old", "from before versioning")
    assert "has no versioning" in holdfast("rewind", "hf://photos", "--to", "1h", status=1)
    holdfast("bucket", "set", "photos", "--versioning")
    for key in ("2026/a b+%ü", "2026/deep/gone", "2026/same", "2026-drafts"):
        holdfast.put(f"hf://photos/{key}", f"first {key}")
    before, then = holdfast.contents("photos"), holdfast.last_change("photos")
    for key in ("2026/old", "2026/a b+%ü", "2026/later/new", "2026-drafts"):
        holdfast.put(f"hf://photos/{key}", "garbage")
    holdfast("rm", "-r", "hf://photos/2026/deep")
    damaged, after = holdfast.contents("photos"), holdfast.last_change("photos")
    versions = holdfast.json("ls", "--versions", "-r", "photos")

    listed = [one.get("key") or one["prefix"] for one in holdfast.json("ls", "--at", then, "hf://photos/2026/")]
    assert listed == ["2026/a b+%ü", "2026/deep/", "2026/old", "2026/same"]
    holdfast("cp", "-r", "--at", then, "hf://photos", "past")
    assert {str(file.relative_to(work / "past")): file.read_text() for file in (work / "past").rglob("*") if file.is_file()} == before
    assert holdfast("cp", "--at", then, "hf://photos/2026/old", "-") == before["2026/old"]
    assert "did not exist at" in holdfast("cp", "--at", then, "hf://photos/2026/later/new", "-", status=3)

    rewind = ("rewind", "hf://photos/2026", "--to", then)
    plan = {one["key"]: one["action"] for one in holdfast.json(*rewind, "--dry-run")[:-1]}
    assert plan == {"2026/a b+%ü": "restore", "2026/deep/gone": "undelete", "2026/later/new": "delete", "2026/old": "restore"}
    assert holdfast.json(*rewind, "--dry-run", "--keep-new")[-1]["summary"]["deleted"] == 0
    assert "--yes" in holdfast(*rewind, status=2)
    assert holdfast.answering("no", *rewind) == 1
    assert holdfast.json("ls", "--versions", "-r", "photos") == versions

    assert holdfast.answering("yes", *rewind) == 0
    assert holdfast.contents("photos") == before | {"2026-drafts": "garbage"}
    rewound = holdfast.json("ls", "--versions", "-r", "photos")
    ids = [{(one["key"], one["version_id"]) for one in listing} for listing in (versions, rewound)]
    assert ids[0] < ids[1] and len(ids[1] - ids[0]) == len(plan)
    assert "is as it was" in holdfast(*rewind)
    holdfast("rewind", "hf://photos", "--to", after, "--yes")
    assert holdfast.contents("photos") == damaged


@pytest.mark.soak
def test_versions_are_read_undeleted_and_removed_by_id(holdfast, cluster, work):
    holdfast("bucket", "set", "photos", "--versioning")
    uri, large = "hf://photos/film", random.Random(1).randbytes(20 * MIB)
    (work / "large").write_bytes(large)
    holdfast("cp", "large", uri)
    holdfast.put(uri, "second")
    holdfast.put(f"{uri}-other", "a longer key")
    holdfast("rm", uri)
    # `rm` adds no marker above another, but S3's clients do.
    cluster.s3().delete_object(Bucket="photos", Key="film")
    history = holdfast.json("history", uri)
    assert [(one["latest"], one["delete_marker"]) for one in history] == [(True, True), (False, True), (False, False), (False, False)]
    marker, _, second, first = (one["version_id"] for one in history)

    assert "holdfast undelete" in holdfast("cat", uri, status=3)
    assert holdfast("cat", uri, "--version-id", second) == "second"
    assert holdfast.json("stat", uri, "--version-id", first)[0]["x-amz-version-id"] == first
    for missing in (marker, "1" * 32):
        assert "no such version" in holdfast("cat", uri, "--version-id", missing, status=3)
    assert "32 hex digits" in holdfast("cat", uri, "--version-id", "7", status=2)
    assert holdfast.json("cp", "--version-id", first, uri, "copy")[0]["via"] == "nodes"
    assert (work / "copy").read_bytes() == large
    link = holdfast("share", uri, "--version-id", second).strip()
    assert urllib.request.build_opener(urllib.request.ProxyHandler({})).open(link).read() == b"second"

    assert holdfast.json("undelete", uri)[0]["markers_removed"] == 2
    assert holdfast("cat", uri) == "second" and "is not deleted" in holdfast("undelete", uri)
    holdfast("undelete", "hf://photos/fil", status=3)
    rewind = ("rewind", uri, "--to", history[-1]["modified"], "--yes")
    assert "rewound 1 object" in holdfast(*rewind) and "is as it was" in holdfast(*rewind)
    assert holdfast.json("cp", uri, "again")[0]["via"] == "nodes" and (work / "again").read_bytes() == large
    holdfast("cp", "--version-id", second, uri, uri)
    holdfast("rm", uri, "--version-id", second)
    assert holdfast("cat", uri) == "second" and second not in holdfast("history", uri)
    assert "no such version" in holdfast("rm", uri, "--version-id", second, status=3)
    assert "--lock on" in holdfast("lock", uri, status=1)
    assert "no key began" in holdfast("cp", "-r", "--at", "2001-01-01", "hf://photos", "hf://photos", status=3)

    assert "--all-versions" in holdfast("rb", "--force", "hf://photos", status=1)
    assert len(holdfast.json("ls", "photos")) == 2
    assert "--yes" in holdfast("rm", "--all-versions", uri, status=2)
    holdfast("rm", "--all-versions", "--yes", uri)
    assert [one["key"] for one in holdfast.json("ls", "--versions", "photos")] == ["film-other"]


def test_an_odd_key_is_not_taken_for_another(holdfast):
    plain, odd = "hf://photos/ab", "hf://photos/a\t\r\nb"
    for uri in (plain, odd):
        holdfast.put(uri, uri)
    holdfast("bucket", "set", "photos", "--versioning")
    holdfast("rm", odd)
    holdfast("undelete", odd)
    assert holdfast("cat", odd) == odd
    holdfast("rm", "--version-id", "null", odd)
    assert holdfast.contents("photos") == {"ab": plain}
    holdfast.put("hf://photos/a $(b)", "hidden")
    holdfast("rm", "hf://photos/a $(b)")
    assert "`holdfast undelete 'hf://photos/a $(b)'`" in holdfast("cat", "hf://photos/a $(b)", status=3)


@pytest.mark.soak
def test_settings_and_locks(holdfast):
    def settings(*flags):
        return holdfast.json("bucket", "set", "photos", *flags)[0]["versioning"]

    assert "add --versioning" in holdfast("bucket", "set", "photos", "--keep-versions", "30d", status=2)
    assert settings("--versioning", "--lock", "compliance:1y", "--dry-run")["object_lock"]
    assert settings("--versioning", "off") == {"versioning": "off", "object_lock": False}
    assert "old versions for 30 days" in holdfast("bucket", "set", "photos", "--versioning", "--keep-versions", "30d")
    assert settings("--versioning", "suspend")["versioning"] == "suspended"
    assert "suspended" in holdfast("rewind", "photos", "--to", "1h", status=1)
    assert "not even the root key" in holdfast("bucket", "set", "photos", "--lock", "compliance:90d", status=2)
    assert not settings()["object_lock"]
    holdfast("bucket", "set", "photos", "--lock", "compliance:90d", "--yes")
    assert "compliance for 90 days" in holdfast("bucket", "info", "photos")
    assert "cannot suspend" in holdfast("bucket", "set", "photos", "--versioning", "suspend", status=2)
    holdfast.put("hf://photos/strict", "stays")
    assert settings("--lock", "off") == {"versioning": "enabled", "object_lock": True}
    assert "old versions for ever" in holdfast("bucket", "set", "photos", "--keep-versions", "off")

    for key in ("free", "governed", "held"):
        holdfast.put(f"hf://photos/{key}", key)
    holdfast("lock", "photos/governed", "--retain", "governance:2d")
    assert holdfast.json("lock", "photos/held", "--legal-hold", "on")[0]["legal_hold"]
    assert "legal hold" in holdfast("history", "photos/held") and "compliance until" in holdfast("lock", "photos/strict")
    assert "not even the root key" in holdfast("lock", "photos/free", "--retain", "compliance:1d", status=2)
    assert "protects this version" in holdfast("lock", "photos/governed", "--retain", "governance:1d", status=5)
    assert "add --bypass-governance" in holdfast("lock", "photos/governed", "--retain", "compliance:3d", "--yes", status=5)
    holdfast("lock", "photos/governed", "--retain", "governance:1d", "--bypass-governance")
    holdfast("lock", "photos/strict", "--retain", "off", "--bypass-governance", status=5)

    def left():
        return sorted({one["key"] for one in holdfast.json("ls", "--versions", "photos")})

    holdfast("rm", "-r", "hf://photos")
    assert "locks protect 3 versions" in holdfast("rb", "--all-versions", "--yes", "photos", status=5)
    assert left() == ["governed", "held", "strict"] and holdfast("ls", "photos") == ""
    held = holdfast.json("history", "photos/held")[-1]["version_id"]
    holdfast("lock", "photos/held", "--version-id", held, "--legal-hold", "off")
    holdfast("rm", "-r", "--all-versions", "--yes", "--bypass-governance", "photos", status=5)
    assert left() == ["strict"]


@pytest.mark.soak
def test_a_key_that_reads_and_writes_a_folder_brings_objects_back_and_destroys_none(holdfast):
    holdfast("bucket", "set", "photos", "--versioning")
    holdfast.put("hf://photos/secret", "not for this key")
    limited = holdfast.with_key("--bucket", "photos", "--prefix", "team/", "--rights", "read,write")
    limited.put("hf://photos/team/plan", "first")
    [first] = limited.json("history", "photos/team/plan")
    limited("rm", "-r", "photos/team")
    assert limited.json("undelete", "-r", "photos/team")[0]["copied"]
    limited.put("hf://photos/team/plan", "second")
    limited("rewind", "photos/team", "--to", first["modified"], "--yes")
    assert limited("cat", "photos/team/plan") == "first"
    limited("rm", "photos/team/plan", "--version-id", first["version_id"], status=5)
    limited("rm", "-r", "--all-versions", "--yes", "photos/team", status=5)
    for refused in ("history photos/secret", "ls --at now photos", "rewind photos --to 1h", "undelete photos/secret"):
        limited(*refused.split(), status=5)
    assert len(holdfast.json("history", "photos/team/plan")) == 5


@pytest.mark.soak
def test_histories_and_folders_that_are_longer_than_a_page(holdfast, cluster):
    holdfast("bucket", "set", "photos", "--versioning")
    s3, keys = cluster.s3(), [f"{number:04}" for number in range(1_100)]

    def put_all(names, body):
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda key: s3.put_object(Bucket="photos", Key=key, Body=body), names))

    put_all(keys, b"first")
    then = holdfast.last_change("photos")
    holdfast("rm", "-r", "-q", "photos")
    put_all(["0007"] * 1_100, b"later")
    assert len({one["version_id"] for one in holdfast.json("history", "photos/0007")}) == 1_102
    assert [one["key"] for one in holdfast.json("ls", "-r", "--at", then, "photos")] == keys
    said = holdfast("rewind", "photos", "--to", then, "--yes")
    assert "and 1080 more" in said and "rewound 1100 objects" in said
    assert [one["key"] for one in holdfast.json("ls", "photos")] == keys and holdfast("cat", "photos/0007") == "first"
    assert holdfast.json("rb", "--all-versions", "--yes", "photos")[0]["objects"] == 4_400
    assert holdfast("ls") == ""


@pytest.mark.soak
@pytest.mark.cluster(tls=True)
def test_a_rewind_keeps_encryption_and_goes_on_past_an_object_that_it_cannot_read(holdfast, cluster):
    holdfast("bucket", "set", "photos", "--versioning")
    s3 = cluster.s3()
    s3.put_object(Bucket="photos", Key="customer", Body=b"first", SSECustomerAlgorithm="AES256", SSECustomerKey=b"k" * 32)
    s3.put_object(Bucket="photos", Key="sealed", Body=b"first", ServerSideEncryption="AES256", Metadata={"by": "anna"}, Tagging="a=b")
    then = holdfast.last_change("photos")
    holdfast("rm", "-r", "photos")
    complaint = holdfast("rewind", "photos", "--to", then, "--yes", "--parallel", "1", status=1)
    assert "warning: customer:" in complaint and "rewound: 1 object" in complaint
    got = s3.get_object(Bucket="photos", Key="sealed")
    assert (got["Body"].read(), got["ServerSideEncryption"], got["Metadata"], got["TagCount"]) == (b"first", "AES256", {"by": "anna"}, 1)
    assert [one["key"] for one in holdfast.json("rewind", "photos", "--to", then, "--dry-run")[:-1]] == ["customer"]


@pytest.mark.soak
@pytest.mark.cluster(nodes=1)
def test_times_durations_and_sizes_mean_the_same_everywhere(holdfast, site):
    s3 = site.cluster.s3()
    holdfast("bucket", "set", "photos", "--lock", "governance:1 year", "--keep-versions", "1y", "--quota", "1.5GB", "--yes")
    holdfast("audit", "enable", "--keep", "1y")
    holdfast("key", "create", "brief", "--rights", "read", "--for", "30 days")
    [exported] = holdfast.json("export")
    assert exported["buckets"]["photos"].items() >= {"retention": "governance:1y", "keep_versions": "365d", "quota": "1500MB"}.items()
    assert exported["audit"]["keep"] == "365d" and "until" in exported["keys"]["brief"]
    holdfast.put("hf://photos/k", "kept")
    head = s3.head_object(Bucket="photos", Key="k")
    for time in (head["LastModified"].isoformat(), head["ResponseMetadata"]["HTTPHeaders"]["last-modified"]):
        assert "is as it was" in holdfast("rewind", "photos", "--to", time, "--dry-run")
        assert site.rest("GET", f"/v1/buckets/photos/rewind?to={quote(time)}")["changes"] == []
        assert len(site.rest("GET", f"/v1/buckets/photos/objects?at={quote(time)}")["objects"]) == 1
        assert holdfast.json("find", "photos", "--older", time) == []
    for words in ("lock photos/k --retain compliance:6M --yes", "bucket set photos --lock compliance:6M", "bucket set photos --expire 6M"):
        assert "6mo or 6m" in holdfast(*words.split(), status=2)
    assert "needs a unit" in holdfast("bucket", "set", "photos", "--quota", "1.5", status=2)
