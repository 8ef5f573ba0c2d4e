"""REST's routes for many objects: zips that Python's zipfile reads, moves that lose nothing, and batches of deletions."""

import io
import json
import random
import subprocess
import zipfile
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from fixtures import contents
from fixtures.cluster import until

pytestmark = pytest.mark.cluster(nodes=1)

MIB = 1 << 20
LEFT_OUT = "NOT-IN-THIS-ZIP.txt"


class Rest:
    """Signs with the root key, or with the key that `limited` has made."""

    def __init__(self, cluster, key=None):
        self.cluster = cluster
        self.key = key or (cluster.environment["AWS_ACCESS_KEY_ID"], cluster.environment["AWS_SECRET_ACCESS_KEY"])

    def __call__(self, method, path, stream=False, **arguments):
        request = requests.Request(method, f"{self.cluster.rest_endpoints[0]}/v1/{path}", **arguments).prepare()
        signed = AWSRequest(method, request.url, data=request.body or b"")
        S3SigV4Auth(Credentials(*self.key), "s3", "us-east-1").add_auth(signed)
        request.headers.update(signed.headers.items())
        return requests.Session().send(request, stream=stream, timeout=120)

    def limited(self, *statements):
        lines = [{"Effect": effect, "Action": [f"s3:{one}" for one in actions.split()], "Resource": f"arn:aws:s3:::{resource}"}
                 for effect, actions, resource in statements]
        policy = json.dumps({"Version": "2012-10-17", "Statement": lines})
        made = self("POST", "keys", json={"name": "limited", "policy": policy}).json()
        return Rest(self.cluster, (made["access_key_id"], made["secret_access_key"]))

    def zip(self, **query):
        answer = self("GET", "buckets/files/zip", params=query)
        assert answer.ok, answer.text
        archive = zipfile.ZipFile(io.BytesIO(answer.content))
        assert len(set(archive.namelist())) == len(archive.namelist())
        return archive

    def move(self, pairs, **options):
        objects = [{"key": key, "to_key": to_key} for key, to_key in pairs.items()]
        answer = self("POST", "buckets/files/move", json={"objects": objects, **options})
        assert answer.ok, answer.text
        return {failure["key"]: failure["problem"]["error"] for failure in answer.json()["failures"]}


@pytest.fixture
def rest(cluster):
    return Rest(cluster)


@pytest.fixture
def s3(cluster):
    client = cluster.s3()
    client.create_bucket(Bucket="files")
    return client


def streamed_by_java(archive, directory):
    """Java reads a zip from front to back, and checks each entry's sizes and checksum."""
    (directory / "Unzip.java").write_text("""
        class Unzip { public static void main(String[] none) throws Exception {
            var zip = new java.util.zip.ZipInputStream(System.in);
            for (var entry = zip.getNextEntry(); entry != null; entry = zip.getNextEntry())
                System.out.println(entry.getName() + " " + zip.readAllBytes().length);
        } }""")
    return subprocess.run(["java", directory / "Unzip.java"], input=archive, capture_output=True, check=False, timeout=120)


def put(s3, bodies, **arguments):
    for key, body in bodies.items():
        s3.put_object(Bucket="files", Key=key, Body=body, **arguments)


def stored(s3, bucket="files"):
    keys = [one["Key"] for one in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


def unpacked(archive):
    return {name: archive.read(name) for name in archive.namelist()}


def test_a_zip_has_every_object_under_a_name_that_stays_in_its_folder(s3, rest, work):
    names = {
        "a.txt": "a.txt", "sub/ü <b>.txt": "sub/ü <b>.txt", "../../up": "__/__/up", "/root": "_/root", "..\\back": ".._back",
        "C:/drive": "C_/drive", "line\nfeed\x1b": "line_feed_ (2)", "line_feed_": "line_feed_", "both": "both (2)", "both/x": "both/x",
        "full/": "full/_",
    }
    large = random.Random(1).randbytes(3 * MIB)
    put(s3, {f"f/{key}": key.encode() for key in names} | {"f/": b"", "f/empty/": b"", "f/large": large, "fine": b"outside"})
    archive = rest.zip(prefix="f/")
    assert unpacked(archive) == {name: key.encode() for key, name in names.items()} | {"empty/": b"", "large": large}
    archive.extractall(work)
    assert (work / "empty").is_dir() and (work / "both (2)").read_bytes() == b"both"
    modified = s3.head_object(Bucket="files", Key="f/a.txt")["LastModified"]
    assert archive.getinfo("a.txt").date_time[:5] == modified.timetuple()[:5]

    chosen = unpacked(rest.zip(prefix="f/", select=["both/x", "a.txt", "both/", "a.txt", "gone"]))
    assert list(chosen) == ["a.txt", "both/x", LEFT_OUT] and b"gone: " in chosen[LEFT_OUT]
    assert rest.zip(prefix="nothing/").namelist() == []
    assert [rest("GET", "buckets/files/zip", params=query).status_code for query in ({"prefix": "f"}, {"select": "gone"})] == [400, 404]


def test_each_object_of_a_zip_a_move_or_a_deletion_needs_its_rights(s3, rest):
    before = {"ours/a": b"a", "ours/secret": b"hidden", "ours/kept": b"kept", "theirs/b": b"b"}
    put(s3, before)
    limited = rest.limited(
        ("Allow", "ListBucket", "files"), ("Allow", "GetObject PutObject DeleteObject", "files/ours/*"),
        ("Deny", "GetObject", "files/ours/secret"), ("Deny", "DeleteObject", "files/ours/kept"))
    got = unpacked(limited.zip(prefix="ours/"))
    assert list(got) == ["a", "kept", LEFT_OUT] and b"secret: " in got[LEFT_OUT] and b"hidden" not in got[LEFT_OUT]
    assert limited("GET", "buckets/files/zip", params={"prefix": "theirs/"}).status_code == 403
    moves = {"ours/secret": "ours/x", "ours/kept": "ours/y", "ours/a": "theirs/b", "theirs/b": "ours/z"}
    assert limited.move(moves) == dict.fromkeys(moves, "denied") and stored(s3) == before

    outcome = limited("POST", "buckets/files/delete", json={"objects": [{"key": key} for key in before]}).json()
    assert (outcome["done"], [one["index"] for one in outcome["failures"]]) == (2, [2, 3])
    assert list(stored(s3)) == ["ours/kept", "theirs/b"]
    stranger = rest.limited(("Allow", "*", "other*"))
    for bucket in ("files", "absent"):
        answers = [stranger("POST", f"buckets/{bucket}/{route}", data=b"no JSON") for route in ("move", "delete")]
        assert [answer.status_code for answer in [*answers, stranger("GET", f"buckets/{bucket}/zip")]] == [403] * 3


def test_a_move_keeps_the_object_and_replaces_nothing_unasked(s3, rest):
    s3.create_bucket(Bucket="other")
    described = {"ContentType": "image/png", "Metadata": {"by": "anna"}, "CacheControl": "max-age=5", "ServerSideEncryption": "AES256"}
    put(s3, {"..": b"dots"}, Tagging="sea=kelp", **described)
    put(s3, {"a": b"a", "b": b"b"})
    assert rest.move({"..": "moved"}, to_bucket="other") == {}
    head = s3.head_object(Bucket="other", Key="moved")
    assert {name: head[name] for name in described} == described and stored(s3, "other") == {"moved": b"dots"}
    assert s3.get_object_tagging(Bucket="other", Key="moved")["TagSet"] == [{"Key": "sea", "Value": "kelp"}]

    assert rest.move({"a": "b", "b": "b", "gone": "c"}) == {"a": "target_exists", "b": "bad_request", "gone": "no_such_object"}
    swap = {"objects": [{"key": "a", "to_key": "b"}, {"key": "b", "to_key": "a"}], "replace": True}
    for refused in (swap, {"objects": []}, {"objects": [{"key": "a", "to_key": str(number)} for number in range(1001)]}):
        assert rest("POST", "buckets/files/move", json=refused).status_code == 400
    assert stored(s3) == {"a": b"a", "b": b"b"}
    assert rest.move({"a": "b"}, replace=True) == {} and stored(s3) == {"b": b"a"}


@pytest.mark.soak
def test_an_object_in_parts_keeps_them_and_concurrent_versions_are_not_moved(s3, rest):
    contents.put_parts(s3, "files", "film", {1: 5 * MIB, 2: 1000})
    etag, body = s3.head_object(Bucket="files", Key="film")["ETag"], stored(s3)["film"]
    assert rest.move({"film": "renamed"}) == {} and stored(s3) == {"renamed": body}
    assert s3.head_object(Bucket="files", Key="renamed")["ETag"] == etag

    rest("PUT", "buckets/carts", params={"conflict": "siblings"})
    context = {"Holdfast-Context": rest("PUT", "buckets/carts/objects/cart", data=b"0").headers["Holdfast-Context"]}
    for body in (b"1", b"2"):
        rest("PUT", "buckets/carts/objects/cart", data=body, headers=context)
    outcome = rest("POST", "buckets/carts/move", json={"objects": [{"key": "cart", "to_key": "new"}]}).json()
    assert "concurrent versions" in outcome["failures"][0]["problem"]["message"]


@pytest.mark.soak
@pytest.mark.cluster(nodes=3)
def test_a_write_during_a_move_is_never_lost(s3, rest):
    """Whichever comes first, the new body must end up under one of the two keys."""
    outcomes = set()
    with ThreadPoolExecutor(1) as pool:
        for number in range(10):
            put(s3, {f"{number}": bytes(8 * MIB)})
            moving = pool.submit(rest.move, {f"{number}": f"{number}-moved"})
            s3.get_object(Bucket="files", Key=f"{number}", Range=f"bytes=0-{number * 100_000}")["Body"].read()
            put(s3, {f"{number}": b"newer"})
            outcomes |= set(moving.result().values())
            sizes = [one["Size"] for one in s3.list_objects_v2(Bucket="files", Prefix=f"{number}")["Contents"]]
            assert len(b"newer") in sizes
    print("failures of the moves:", outcomes)
    assert outcomes <= {"source_changed", "contended"}


@pytest.mark.soak
def test_two_opposite_moves_that_replace_lose_nothing(s3, rest):
    """Within the second in which equal objects were written, neither deletion noticed the copy of the other move."""
    with ThreadPoolExecutor(2) as pool:
        for number in range(5):
            a, b = f"{number}a", f"{number}b"
            put(s3, {a: b"same", b: b"same"})
            list(pool.map(lambda pair: rest.move(pair, replace=True), [{a: b}, {b: a}]))
            assert stored(s3).keys() & {a, b}


@pytest.mark.soak
def test_a_zip_that_is_cut_off_is_no_zip(s3, rest, tmp_path):
    """The key is disabled while the client does not read. Each object is a zip, whose end must not pass for the archive's."""
    inner = io.BytesIO()
    with zipfile.ZipFile(inner, "w") as archive:
        archive.writestr("inner", bytes(2 * MIB))
    put(s3, {f"{number:02}.zip": inner.getvalue() for number in range(40)})
    reader = rest.limited(("Allow", "ListBucket GetObject", "files*"))
    answer, got = reader("GET", "buckets/files/zip", stream=True), io.BytesIO()
    assert answer.ok and rest("POST", f"keys/{reader.key[0]}/disable").ok
    with pytest.raises(requests.exceptions.ChunkedEncodingError):
        for piece in answer.iter_content(4096):
            got.write(piece)
    assert got.tell() > 2 * MIB and not zipfile.is_zipfile(got)
    assert b"ZipException" in streamed_by_java(got.getvalue(), tmp_path).stderr


@pytest.mark.soak
def test_java_reads_a_zip_as_a_stream(s3, rest, tmp_path):
    sizes = {"block": 65_535, "empty": 0, "folder/": 0, "large": 5 * MIB, "small": 4}
    put(s3, {key: random.Random(1).randbytes(size) for key, size in sizes.items()})
    read = streamed_by_java(rest("GET", "buckets/files/zip").content, tmp_path)
    assert read.returncode == 0, read.stderr
    assert read.stdout.decode().splitlines() == [f"{key} {size}" for key, size in sizes.items()]


@pytest.mark.soak
def test_the_audit_log_has_each_key_of_a_zip_a_move_and_a_deletion(s3, rest):
    def recorded():
        records = rest("GET", "audit/records", params={"bucket": "files"}).json()["records"]
        return {(record["operation"], record.get("key"), record["status"]) for record in records}

    put(s3, {"a": b"a"})
    assert rest("PUT", "audit", json={}).ok
    rest.zip()
    rest.move({"a": "b", "gone": "c"})
    rest("POST", "buckets/files/delete", json={"objects": [{"key": "b"}]})
    keys = {("GetObject", "a", 200), ("PutObject", "b", 200), ("DeleteObject", "a", 200), ("DeleteObject", "b", 200)}
    until(lambda: recorded() >= keys | {("MoveObject", "gone", 404)})
