"""`holdfast du`, `find` and `mv` against a real cluster, judged through boto3."""

import json
import random
from concurrent.futures import ThreadPoolExecutor

import pytest
from fixtures.cluster import until

pytestmark = pytest.mark.cluster(nodes=1)
MIB = 1 << 20


def fill(s3, bucket, bodies):
    s3.create_bucket(Bucket=bucket)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda key: s3.put_object(Bucket=bucket, Key=key, Body=bodies[key]), bodies))


def keys(s3, bucket):
    return [entry["Key"] for page in s3.get_paginator("list_objects_v2").paginate(Bucket=bucket) for entry in page.get("Contents", [])]


def contents(s3, bucket):
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys(s3, bucket)}


def lines(site, *arguments, **options):
    return [json.loads(line) for line in site.holdfast(*arguments, "--json", **options).stdout.splitlines()]


def test_du_find_and_mv_agree_on_what_a_folder_is(site):
    s3 = site.s3()
    fill(s3, "photos", {"2026": b"1", "2026-drafts/a": b"22", "2026/Über/Beach\n.JPG": b"4444", "2026/notes.txt": b"88888888"})
    fill(s3, "empty", {})

    def sizes(*arguments):
        return [(line["place"], line["objects"], line["bytes"]) for line in lines(site, "du", *arguments)]

    def found(*arguments):
        return [line["key"] for line in lines(site, "find", *arguments)]

    assert sizes() == [("hf://empty", 0, 0), ("hf://photos", 4, 15), (None, 4, 15)]
    assert sizes("hf://photos/2026") == [("hf://photos/2026/Über/", 1, 4), ("hf://photos/2026", 3, 13)]
    assert found("--contains", "über/beach") == found("--name", "*.jpg", "--name", "*.png") == ["2026/Über/Beach\n.JPG"]
    assert found("hf://photos/2026", "--larger", "1", "--smaller", "8", "--newer", "1h") == ["2026/Über/Beach\n.JPG"]
    assert found("--older", "1h") == []
    assert found("--contains", "u\u0308ber") == ["2026/Über/Beach\n.JPG"]
    assert found("hf://photos", "--limit", "2") == ["2026", "2026-drafts/a"]
    assert site.holdfast("find", "-c", "beach").stdout == "hf://photos/2026/Über/Beach\\x0a.JPG\n"
    for command in (["du"], ["find"], ["mv", "-r"]):
        assert site.holdfast(*command, "hf://photos/20", *["hf://empty"] * (command[0] == "mv"), check=False).returncode == 3

    before = contents(s3, "photos")
    assert site.result("mv", "-rn", "hf://photos/2026", "hf://photos/old")["summary"]["moved"] == 3
    assert contents(s3, "photos") == before
    assert site.result("mv", "-r", "hf://photos/2026", "hf://photos/old")["summary"]["bytes"] == 13
    assert contents(s3, "photos") == {key if "drafts" in key else key.replace("2026", "old"): body for key, body in before.items()}


def test_mv_replaces_nothing_unasked(site):
    s3 = site.s3()
    fill(s3, "files", {"a/": b"", "a/free": b"1", "a/taken": b"new", "a/twin": b"same", "b/taken": b"old", "b/twin": b"same"})
    s3.put_object(Bucket="files", Key="a/tagged", Body=b"same", Tagging="keep=me")
    s3.put_object(Bucket="files", Key="b/tagged", Body=b"same")
    done = site.holdfast("mv", "-r", "hf://files/a", "hf://files/b", check=False)
    assert done.returncode == 6
    assert "hf://files/b/taken exists" in done.stderr
    assert keys(s3, "files") == ["a/tagged", "a/taken", "b/", "b/free", "b/tagged", "b/taken", "b/twin"]
    assert contents(s3, "files")["b/taken"] == b"old"
    site.holdfast("mv", "--overwrite", "hf://files/a/taken", "hf://files/b/")
    assert contents(s3, "files")["b/taken"] == b"new"

    before = contents(s3, "files")
    for arguments in (["hf://files/b/free", "hf://files/b/"], ["-r", "hf://files/b", "hf://files/b/c"], ["b/free", "hf://files/c"]):
        assert site.holdfast("mv", "--overwrite", *arguments, check=False).returncode == 2
    assert "mv -r" in site.holdfast("mv", "hf://files/b", "hf://files/c", check=False).stderr
    assert contents(s3, "files") == before


@pytest.mark.soak
def test_mv_keeps_what_is_stored_with_an_object_and_completes_an_interrupted_move(site):
    s3, body = site.s3(), random.Random(1).randbytes(20 * MIB)
    fill(s3, "files", {})
    about = {"ContentType": "text/html", "CacheControl": "no-store", "Metadata": {"camera": "x"}, "ServerSideEncryption": "AES256"}
    about["WebsiteRedirectLocation"] = "/elsewhere"
    s3.put_object(Bucket="files", Key="page", Body=b"<p>", Tagging="a=b", **about)
    site.holdfast("mv", "hf://files/page", "hf://files/moved")
    head = s3.head_object(Bucket="files", Key="moved")
    assert {name: head[name] for name in about} == about
    assert s3.get_object_tagging(Bucket="files", Key="moved")["TagSet"] == [{"Key": "a", "Value": "b"}]

    (site.work / "parts").write_bytes(body)
    site.holdfast("cp", "parts", "hf://files/parts")
    site.holdfast("cp", "hf://files/parts", "hf://files/copied")
    site.holdfast("mv", "hf://files/parts", "hf://files/copied")
    assert contents(s3, "files") == {"copied": body, "moved": b"<p>"}


@pytest.mark.soak
@pytest.mark.parametrize("flags", [[], ["--overwrite"]])
def test_two_opposite_moves_lose_nothing(site, flags):
    """Each move took the other's source for its own finished copy, and deleted its source. So both objects were gone."""
    s3, names = site.s3(), {str(number) for number in range(60)}
    fill(s3, "files", {f"{folder}/{name}": b"same" for name in names for folder in "ab"})
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(lambda pair: site.holdfast("mv", "-r", *flags, *(f"hf://files/{one}" for one in pair), check=False), ["ab", "ba"]))
    assert {key[2:] for key in keys(s3, "files")} == names


@pytest.mark.soak
def test_mv_merges_no_two_objects(site):
    """`p` and `p/p` both became `p`, and an encrypted object was deleted because its target had the same bytes in plain."""
    s3, before = site.s3(), {"p": b"outer", "p/p": b"inner", "plain": b"same"}
    fill(s3, "files", before)
    fill(s3, "other", {})
    done = site.holdfast("mv", "-r", "--overwrite", "hf://files/p", "hf://other", check=False)
    assert done.returncode == 2 and "would become hf://other/p" in done.stderr
    s3.put_object(Bucket="files", Key="secret", Body=b"same", ServerSideEncryption="AES256")
    assert "exists, and differs" in site.holdfast("mv", "hf://files/secret", "hf://files/plain", check=False).stderr
    assert contents(s3, "files") == before | {"secret": b"same"}
    site.holdfast("mv", "hf://files/plain", "hf://files/secret")
    assert s3.head_object(Bucket="files", Key="secret")["ServerSideEncryption"] == "AES256"


@pytest.mark.soak
def test_a_limited_key_goes_on_after_a_refusal(site):
    s3 = site.s3()
    fill(s3, "closed", {"x": b"x"})
    fill(s3, "files", dict.fromkeys(["a/kept", "a/secret", "a/z", *(f"kept/{number}" for number in range(200))], b"x"))
    rules = [("Allow", "ListAllMyBuckets", "*"), ("Allow", "*", "files*")]
    rules += [("Deny", "GetObject", "*/secret"), ("Deny", "DeleteObject", "*/kept*")]
    statements = [{"Effect": effect, "Action": f"s3:{action}", "Resource": f"arn:aws:s3:::{place}"} for effect, action, place in rules]
    key = site.rest("POST", "/v1/keys", {"policy": json.dumps({"Statement": statements})})
    limited = {"AWS_ACCESS_KEY_ID": key["access_key_id"], "AWS_SECRET_ACCESS_KEY": key["secret_access_key"], "check": False}
    found = site.holdfast("find", "--name", "z", **limited)
    assert found.stdout == "hf://files/a/z\n" and "left out: hf://closed" in found.stderr

    done = site.holdfast("mv", "-r", "--parallel", "1", "hf://files/a", "hf://files/b", **limited)
    assert done.returncode == 6 and "hf://files/a/kept was copied to hf://files/b/kept, but not deleted" in done.stderr
    assert keys(s3, "files")[:4] == ["a/kept", "a/secret", "b/kept", "b/z"]
    done = site.holdfast("mv", "-r", "--parallel", "1", "hf://files/kept", "hf://files/c", **limited)
    assert done.returncode == 5 and "100 objects may have a copy" in done.stderr


@pytest.mark.soak
def test_mv_leaves_what_it_cannot_move_safely(site):
    s3 = site.s3()
    fill(s3, "files", {"a/a/x": b"inner", "a/dots/../x": b"dots", "a/y": b"y", "a/": b""})
    done = lines(site, "mv", "-r", "hf://files/a", "hf://files", check=False)
    assert [line["not_moved"] for line in done if "not_moved" in line] == ["hf://files/a/a/x", "hf://files/a/dots/../x"]
    assert contents(s3, "files") == {"a/a/x": b"inner", "a/dots/../x": b"dots", "y": b"y"}


@pytest.mark.soak
def test_mv_keeps_a_write_to_the_source_during_the_move(site):
    """The copy of the large source takes long enough for the write. If the write comes too early or too late, it must be kept, too."""
    s3 = site.s3()
    fill(s3, "files", {"from": random.Random(2).randbytes(128 * MIB)})

    def stored_bytes():
        return sum(path.stat().st_blocks * 512 for path in site.cluster.data.glob("node-0/**/segments/*.seg"))

    before = stored_bytes()
    assert before >= 128 * MIB
    with site.in_background("mv", "hf://files/from", "hf://files/to") as moving:
        until(lambda: stored_bytes() > before + 8 * MIB or moving.poll() is not None)
        s3.put_object(Bucket="files", Key="from", Body=b"written meanwhile")
        moving.wait(120)
    assert b"written meanwhile" in contents(s3, "files").values()


@pytest.mark.soak
def test_several_pages_and_versions(site):
    s3 = site.s3()
    fill(s3, "many", {f"in/{number % 3}/{number}": b"12" for number in range(2100)})
    s3.put_bucket_versioning(Bucket="many", VersioningConfiguration={"Status": "Enabled"})
    assert site.result("mv", "-r", "hf://many/in/", "hf://many/out/")["summary"]["moved"] == 2100
    assert [(line["place"], line["objects"]) for line in lines(site, "du", "hf://many")] == [("hf://many/out/", 2100), ("hf://many", 2100)]
    assert [line["bytes"] for line in lines(site, "du", "hf://many", "--versions")] == [4200, 4200, 8400]
    assert len(lines(site, "find", "hf://many", "--contains", "/1/")) == 700


@pytest.mark.soak
@pytest.mark.heavy
def test_an_object_above_the_limit_of_one_copy_moves_in_parts(site):
    s3, size = site.s3(), 5 * 1024 * MIB + 1
    fill(s3, "large", {})
    with (site.work / "large.mov").open("wb") as file:
        file.seek(size - 1)
        file.write(b"!")
    site.holdfast("cp", "large.mov", "hf://large/")
    source = s3.head_object(Bucket="large", Key="large.mov", ChecksumMode="ENABLED")
    site.holdfast("mv", "hf://large/large.mov", "hf://large/moved")
    target = s3.head_object(Bucket="large", Key="moved", ChecksumMode="ENABLED")
    assert keys(s3, "large") == ["moved"]
    for name in ("ContentLength", "ContentType", "Metadata", "ChecksumCRC64NVME"):
        assert target[name] == source[name]


@pytest.mark.soak
def test_delete_markers_are_shown(site):
    s3 = site.s3()
    s3.create_bucket(Bucket="marked")
    s3.put_bucket_versioning(Bucket="marked", VersioningConfiguration={"Status": "Enabled"})
    site.holdfast("key", "create", "--user", "ada")
    site.holdfast("bucket", "owner", "marked", "ada")
    for key in ("in/a", "in/b"):
        s3.delete_object(Bucket="marked", Key=key)
    for command, text in [
        (["du", "hf://marked/in/", "--versions"], "(and 2 delete markers)"),
        (["bucket", "info", "hf://marked"], "markers  2\n"),
        (["user", "set", "ada"], "delete markers: 2\n"),
    ]:
        assert text in site.holdfast(*command).stdout
        assert site.result(*command)["delete_markers"] == 2
