"""`holdfast sync` and `cp` compare contents, and undo nothing that another client writes meanwhile."""

import itertools
import os
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from fixtures.cluster import until
from fixtures.faulty_proxy import Answer, answer_of, error, proxying

pytestmark = pytest.mark.cluster(nodes=1)
PARTLY = 6
MIB = 1 << 20
SAME_TAGS = "x-holdfast-if-same-tags"
UNDER_KEY = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "invoices"}


@pytest.fixture
def proxy(site):
    with proxying(site.store()) as started:
        yield started


def fill(s3, bucket, bodies):
    s3.create_bucket(Bucket=bucket)
    for key, body in bodies.items():
        s3.put_object(Bucket=bucket, Key=key, Body=body)


def contents(s3, bucket):
    keys = [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


def write_files(directory, bodies):
    for name, body in bodies.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(body)


def files(directory):
    return {file.name: file.read_bytes() for file in directory.iterdir()}


def put_in_parts(s3, bucket, key, body):
    upload = {"Bucket": bucket, "Key": key}
    upload["UploadId"] = s3.create_multipart_upload(**upload, ChecksumAlgorithm="CRC32")["UploadId"]
    part = s3.upload_part(**upload, PartNumber=1, Body=body, ChecksumAlgorithm="CRC32")
    listed = {"PartNumber": 1, "ETag": part["ETag"], "ChecksumCRC32": part["ChecksumCRC32"]}
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [listed]})


def key_of(s3, bucket, key):
    return s3.head_object(Bucket=bucket, Key=key).get("SSEKMSKeyId", "").rpartition("/")[2] or None


def is_write(request):
    return request.method in ("PUT", "POST", "DELETE")


def has_condition(request):
    return is_write(request) and ("If-Match" in request.headers or "If-None-Match" in request.headers)


def interrupted(site, proxy, before, meanwhile, *arguments):
    """Runs a command, and calls `meanwhile` while its first request of the kind `before` is under way."""
    with ThreadPoolExecutor(1) as pool:
        with proxy.stalling(before) as has_stalled:
            done = pool.submit(site.holdfast, *arguments, "--via-one-node", check=False, HOLDFAST_ENDPOINT=proxy.url)
            assert has_stalled.wait(60)
            meanwhile()
        return done.result()


def test_the_recipe_for_overwritten_objects_brings_their_bytes_back(site):
    """Without a CRC-64, `sync` took any younger target of equal length for a copy. The recipe then deleted the good bytes."""
    s3 = site.s3()
    site.holdfast("encryption-key", "create", "invoices")
    s3.create_bucket(Bucket="photos")
    put_in_parts(s3, "photos", "2026/parts", b"good")
    s3.put_object(Bucket="photos", Key="2026/secret", Body=b"good", **UNDER_KEY)
    site.holdfast("backup", "key", "backup-key")
    site.holdfast("backup", "create", "archive", "--key-file", "backup-key", "--new-archive")
    fill(s3, "photos", {"2026/parts": b"evil", "2026/secret": b"evil"})

    site.holdfast("restore", "archive", "--key-file", "backup-key", "--bucket", "photos", "--as", "photos-restored")
    assert site.result("sync", "hf://photos-restored/2026", "hf://photos/2026", "--dry-run")["summary"]["would_copy"] == 2
    site.holdfast("sync", "hf://photos-restored/2026", "hf://photos/2026", "--encryption", "source")
    assert contents(s3, "photos") == {"2026/parts": b"good", "2026/secret": b"good"}
    assert key_of(s3, "photos", "2026/secret") == "invoices"


def test_a_copy_in_place_undoes_no_write_and_keeps_named_keys(site, proxy):
    """`cp -r` onto itself sent no condition, so it could undo a put or a deletion. It also moved objects off their named key."""
    s3 = site.s3()
    site.holdfast("encryption-key", "create", "invoices")
    fill(s3, "photos", {"a": b"old", "b": b"old", "c": b"old"})
    s3.put_object(Bucket="photos", Key="secret", Body=b"old", **UNDER_KEY)
    site.holdfast("bucket", "set", "photos", "--encrypt")

    def write():
        until(lambda: sum(map(is_write, proxy.requests)) == 4)
        s3.put_object(Bucket="photos", Key="a", Body=b"new")
        s3.delete_object(Bucket="photos", Key="b")

    done = interrupted(site, proxy, is_write, write, "cp", "-r", "hf://photos", "hf://photos")
    assert all("If-Match" in request.headers for request in proxy.requests if is_write(request))
    assert contents(s3, "photos") == {"a": b"new", "c": b"old", "secret": b"old"}
    assert (done.returncode, done.stderr.count("not copied")) == (PARTLY, 2)
    assert s3.head_object(Bucket="photos", Key="c")["ServerSideEncryption"] == "AES256"
    assert key_of(s3, "photos", "secret") == "invoices" and "stays under the key invoices" in done.stderr
    assert "is not under its source's key" in site.holdfast("cp", "hf://photos/secret", "hf://photos/other").stderr
    site.holdfast("cp", "-r", "--encryption", "bucket", "hf://photos", "hf://photos")
    assert key_of(s3, "photos", "secret") is None


@pytest.mark.soak
def test_a_copy_in_parts_is_conditional_too(site, proxy):
    """The proxy pretends that the object has 6 GiB."""

    def pretend(request):
        if request.method == "HEAD":
            return Answer(200, [("Content-Length", str(6 << 30)), ("ETag", '"read"')], b"")
        if "partNumber" in request.query:
            return answer_of(200, b"<CopyPartResult><ETag>part</ETag></CopyPartResult>")
        return error(412, "PreconditionFailed") if request.method == "POST" and "uploadId" in request.query else request.forward()

    fill(site.s3(), "films", {})
    proxy.fault = pretend
    done = site.holdfast("cp", "hf://films/long", "hf://films/long", check=False, HOLDFAST_ENDPOINT=proxy.url)
    assert done.returncode == 1 and "was changed or deleted after" in done.stderr
    assert [request.headers["x-amz-copy-source-if-match"] for request in proxy.requests if request.method == "PUT"] == ["read"] * 24
    assert [request.headers["If-Match"] for request in proxy.requests if request.method == "POST"] == [None, "read"]
    assert "Uploads" not in site.s3().list_multipart_uploads(Bucket="films")


@pytest.mark.soak
def test_a_filter_does_not_hide_a_linked_folder_from_sync(site):
    """The patterns did not match the name of the link, so its files counted as deleted."""
    write_files(site.work / "home", {"a.jpg": b"a", "2025/b.jpg": b"b"})
    fill(site.s3(), "photos", {})
    command = ("sync", "home", "hf://photos", "--delete", "--exclude", "*", "--include", "*.jpg")
    site.holdfast(*command)
    (site.work / "home/2025").rename(site.work / "disk")
    (site.work / "home/2025").symlink_to(site.work / "disk")
    assert "left out 2025" in site.holdfast(*command).stdout
    assert contents(site.s3(), "photos").keys() == {"a.jpg", "2025/b.jpg"}

    site.s3().put_object(Bucket="photos", Key="2025/b.jpg", Body=b"new")
    assert [site.result("sync", "hf://photos", "home")["summary"]["copied"] for _ in range(2)] == [1, 0]
    assert files(site.work / "disk") == {"b.jpg": b"new"}


@pytest.mark.soak
def test_sync_sees_other_bytes_behind_the_same_length_and_time(site):
    s3, file = site.s3(), site.work / "home/a"
    write_files(file.parent, {"a": b"good"})
    fill(s3, "files", {})
    site.holdfast("sync", "home", "hf://files")
    times = file.stat()
    # Only the comparison of a settled file is remembered.
    until(lambda: time.time() > times.st_ctime + 3)
    assert site.result("sync", "hf://files", "home")["summary"]["unchanged"] == 1
    file.write_bytes(b"evil")
    os.utime(file, ns=(times.st_atime_ns, times.st_mtime_ns))
    site.holdfast("sync", "hf://files", "home")
    assert file.read_bytes() == b"good"

    s3.put_object(Bucket="files", Key="a", Body=b"evil", Metadata=s3.head_object(Bucket="files", Key="a")["Metadata"])
    site.holdfast("sync", "home", "hf://files")
    assert contents(s3, "files") == {"a": b"good"}


@pytest.mark.soak
def test_an_unchanged_sync_reads_an_object_at_most_once(site, proxy):
    s3 = site.s3()
    fill(s3, "source", {})
    fill(s3, "target", {"earlier": b"same"})
    for key in ("earlier", "new"):
        put_in_parts(s3, "source", key, b"same")

    def copies_and_reads(*flags):
        proxy.requests.clear()
        copied = site.result("sync", "hf://source", "hf://target", *flags, HOLDFAST_ENDPOINT=proxy.url)["summary"]["copied"]
        return copied, {request.key for request in proxy.requests if request.is_download}

    assert [copies_and_reads(), copies_and_reads()] == [(1, {"earlier"}), (0, set())]
    assert copies_and_reads("--checksum") == (0, {"earlier", "new"})
    s3.put_object(Bucket="target", Key="new", Body=b"evil")
    assert copies_and_reads()[0] == 1


@pytest.mark.soak
@pytest.mark.parametrize("source", ["home", "hf://source"])
def test_sync_keeps_what_a_client_writes_to_the_target(site, proxy, source):
    s3, wanted = site.s3(), {"created": b"sync", "large": bytes(9 * MIB), "replaced": b"sync", "untouched": b"sync"}
    fill(s3, "source", wanted)
    write_files(site.work / "home", wanted)
    fill(s3, "target", {"replaced": b"old", "surplus": b"old", "unused": b"old"})
    written = dict.fromkeys(("created", "large", "replaced"), b"client")
    done = interrupted(site, proxy, is_write, lambda: fill(s3, "target", written), "sync", source, "hf://target", "--delete")
    assert contents(s3, "target") == written | {"untouched": b"sync", "surplus": b"old", "unused": b"old"}
    assert (done.returncode, done.stderr.count("was changed or deleted after")) == (PARTLY, 3)
    assert "Uploads" not in s3.list_multipart_uploads(Bucket="target")

    done = interrupted(site, proxy, is_write, lambda: fill(s3, "target", {"surplus": b"client"}), "sync", source, "hf://target", "--delete")
    assert contents(s3, "target") == wanted | {"surplus": b"client"}
    assert done.returncode == PARTLY and "not deleted: hf://target/surplus" in done.stderr


@pytest.mark.soak
def test_sync_keeps_local_files_that_change_meanwhile(site, proxy):
    s3, home = site.s3(), site.work / "home"
    fill(s3, "files", {"a": b"sync"})
    write_files(home, {"a": b"old", "surplus": b"old"})
    for name, expected in [("a", {"a": b"edited", "surplus": b"old"}), ("surplus", {"a": b"sync", "surplus": b"edited"})]:

        def edit(name=name):
            write_files(home, {name: b"edited"})

        done = interrupted(site, proxy, lambda request: request.is_download, edit, "sync", "hf://files", "home", "--delete")
        assert (files(home), done.returncode) == (expected, PARTLY)

    (home / "a").unlink()
    done = interrupted(site, proxy, is_write, lambda: write_files(home, {"a": b"sync"}), "sync", "home", "hf://files", "--delete")
    assert "a" in contents(s3, "files") and done.returncode == 0 and "a has reappeared" in done.stderr

    write_files(home, {"a": bytes(9 * MIB)})
    done = interrupted(site, proxy, is_write, lambda: write_files(home, {"a": b"x" * 9 * MIB}), "sync", "home", "hf://files")
    assert contents(s3, "files")["a"] == b"sync" and "changed while it was copied" in done.stderr and done.returncode == 1


@pytest.mark.soak
@pytest.mark.parametrize("refusal", [(501, "NotImplemented"), (503, "ServiceUnavailable"), (412, "PreconditionFailed")], ids=str)
def test_sync_works_where_conditions_are_refused(site, proxy, refusal):
    s3, wanted = site.s3(), {"created": b"sync", "replaced": b"sync"}
    write_files(site.work / "home", wanted)
    proxy.fault = lambda request: error(*refusal) if has_condition(request) else request.forward()
    site.holdfast("remote", "set", "old", *proxy.store.remote_arguments(proxy.url))
    # Commands retry the 503 of a remote for a minute.
    for target in ["hf://here", "old:there"][: 1 if refusal[0] == 503 else 2]:
        bucket = target.split(":")[1].strip("/")
        fill(s3, bucket, {"replaced": b"old", "surplus": b"old"})
        site.holdfast("sync", "home", target, "--delete", HOLDFAST_ENDPOINT=proxy.url)
        assert contents(s3, bucket) == wanted


@pytest.mark.soak
@pytest.mark.cluster(nodes=5)
def test_sync_writes_keys_that_have_no_majority(site):
    wanted = {f"k{number}": b"sync" for number in range(20)}
    write_files(site.work / "home", wanted)
    fill(site.s3(), "files", {})
    site.kill(3, 4)
    site.wait_until_deaths_are_noticed()
    assert "conditional write was refused" in site.holdfast("sync", "home", "hf://files").stderr
    assert contents(site.s3(), "files") == wanted


@pytest.mark.soak
@pytest.mark.parametrize("is_versioned", [False, True])
def test_a_copy_in_place_undoes_no_change_of_tags(site, is_versioned):
    """A change of tags keeps the ETag, so the copy restored the tags that it had read. A rule could then expire the object."""
    s3, at = site.s3(), {"Bucket": "photos", "Key": "k"}
    fill(s3, "photos", {})
    if is_versioned:
        s3.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
    s3.put_object(**at, Body=bytes(16 * MIB))
    site.holdfast("bucket", "set", "photos", "--encrypt")
    # The next change would hide that one was undone, so we read the tags before it.
    for _ in range(3):
        with ThreadPoolExecutor(1) as pool:
            done, tags = pool.submit(site.holdfast, "cp", "-r", "hf://photos", "hf://photos", check=False), None
            for number in itertools.count():
                has_ended = done.done()
                assert tags is None or s3.get_object_tagging(**at)["TagSet"] == tags
                if has_ended:
                    break
                tags = [{"Key": "change", "Value": str(number)}]
                s3.put_object_tagging(**at, Tagging={"TagSet": tags})
        assert done.result().returncode in (0, PARTLY)
    site.holdfast("cp", "-r", "hf://photos", "hf://photos")
    assert s3.get_object_tagging(**at)["TagSet"] == tags


@pytest.mark.soak
def test_a_copy_in_place_whose_answer_is_lost_is_retried(site, proxy):
    """The retry reads another count of amendments than the first attempt, so its condition differs."""

    def lose_first_answer(request):
        answer = request.forward()
        return None if is_write(request) and len(proxy.writes) == 1 else answer

    fill(site.s3(), "photos", {"k": b"x"})
    site.s3().put_object_tagging(Bucket="photos", Key="k", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    site.holdfast("bucket", "set", "photos", "--encrypt")
    proxy.fault = lose_first_answer
    site.holdfast("cp", "hf://photos/k", "hf://photos/k", HOLDFAST_ENDPOINT=proxy.url)
    assert len(proxy.writes) == 2


@pytest.mark.soak
def test_a_copy_in_place_moves_objects_to_the_buckets_named_key(site):
    """The copies kept their old keys, so the last step of a key's rotation erased them."""
    s3 = site.s3()
    fill(s3, "photos", {})
    for name in ("older", "old", "new"):
        site.holdfast("encryption-key", "create", name)
        site.holdfast("bucket", "set", "photos", "--encrypt", name)
        fill(s3, "photos", {f"{name}-1": b"x", f"{name}-2": b"x"})
    notes = site.holdfast("cp", "-r", "hf://photos", "hf://photos").stderr
    assert [notes.count(f"source's key {name};") for name in ("older", "old", "new")] == [1, 1, 0]
    site.holdfast("encryption-key", "delete", "old", "--yes")
    assert [key_of(s3, "photos", key) for key in contents(s3, "photos")] == ["new"] * 6


@pytest.mark.soak
def test_sync_goes_on_after_a_file_that_it_cannot_compare(site, proxy):
    """One file that vanished or shrank after the listing ended the whole sync before its first copy."""
    s3, home = site.s3(), site.work / "home"
    fill(s3, "files", {})

    def sync(meanwhile, new):
        write_files(home, {"a": b"same", "b": b"same"})
        site.holdfast("sync", "home", "hf://files")
        write_files(home, {new: b"new"})
        return interrupted(site, proxy, lambda request: request.is_listing, meanwhile, "sync", "home", "hf://files", "--parallel=1")

    def vanish_and_shrink():
        (home / "a").unlink()
        os.truncate(home / "b", 2)

    def become_unreadable():
        (home / "a").unlink()
        (home / "a").symlink_to("a")

    done = sync(vanish_and_shrink, "c")
    assert done.returncode == 0 and "skipped a" in done.stderr and "2 files copied" in done.stdout
    assert contents(s3, "files") == {"a": b"same", "b": b"sa", "c": b"new"}
    done = sync(become_unreadable, "d")
    assert done.returncode == 1 and "a cannot be read" in done.stderr and "d" in contents(s3, "files")


@pytest.mark.soak
@pytest.mark.parametrize("route", [["--via-one-node"], []], ids=["one node", "direct"])
@pytest.mark.parametrize("command", ["sync", "cp -r"])
def test_a_growing_file_is_stored_with_its_former_length(site, proxy, command, route):
    """A log that grew during each upload was never stored."""
    s3, log, body = site.s3(), site.work / "home/log", os.urandom(9 * MIB)
    fill(s3, "files", {})

    def upload(*change):
        def write(request):
            if "uploads" in request.query:
                with log.open(change[0]) as file:
                    file.write(change[1])
            return request.forward()

        write_files(log.parent, {"log": body, "next": change[0].encode()})
        proxy.fault = write
        return site.holdfast(*command.split(), "home", "hf://files", "--parallel=1", *route, check=False, HOLDFAST_ENDPOINT=proxy.url)

    done = upload("ab", b"more")
    assert done.returncode == 1 and f"its first {len(body)} bytes were stored" in done.stderr
    assert contents(s3, "files") == {"log": body, "next": b"ab"}
    if route:
        done = upload("wb", bytes(10 * MIB))
        assert done.returncode == 1 and "changed while it was copied" in done.stderr
        assert contents(s3, "files") == {"log": body, "next": b"wb"}


@pytest.mark.soak
def test_sync_deletes_the_rest_if_a_file_reappears(site, proxy):
    """A lock file that came back cancelled all deletions, and so did an unrelated entry that could not be read."""
    s3, home = site.s3(), site.work / "home"
    write_files(home, {"a": b"new"})
    fill(s3, "files", dict.fromkeys(("a/below-a-file", "gone", "linked/b", "lock"), b"old"))

    def change():
        write_files(home, {"lock": b""})
        (home / "linked").symlink_to("unmounted")
        (home / "loop").symlink_to("loop")

    done = interrupted(site, proxy, is_write, change, "sync", "home", "hf://files", "--delete")
    assert (done.returncode, done.stderr.count("has reappeared")) == (0, 2)
    assert contents(s3, "files").keys() == {"a", "linked/b", "lock"}


@pytest.mark.soak
def test_each_key_gets_its_condition_after_others_were_unavailable(site, proxy):
    """One 503 turned conditions off for the rest of the run."""
    wanted = {f"k{number:02}": b"sync" for number in range(12)}
    write_files(site.work / "home", wanted)
    fill(site.s3(), "files", {})
    proxy.fault = lambda request: error(503, "ServiceUnavailable") if has_condition(request) and request.key < "k10" else request.forward()
    done = site.holdfast("sync", "home", "hf://files", "--parallel=1", HOLDFAST_ENDPOINT=proxy.url)
    attempts = Counter(request.key for request in proxy.requests if has_condition(request))
    assert [attempts[key] for key in wanted] == [3] * 8 + [1] * 4
    assert contents(site.s3(), "files") == wanted and done.stderr.count("note:") == 1


@pytest.mark.soak
def test_a_sole_writer_and_rm_send_no_conditions(site, proxy):
    """Each conditional write leaves a register for ever, even the deletion of a key that never existed."""
    wanted = {"created": b"sync", "replaced": b"sync"}
    write_files(site.work / "home", wanted)
    fill(site.s3(), "files", dict.fromkeys(("replaced", "surplus", "unused"), b"old"))
    site.holdfast("rm", "hf://files/typo", HOLDFAST_ENDPOINT=proxy.url)
    assert not any(map(has_condition, proxy.requests))
    proxy.requests.clear()
    assert site.result("sync", "home", "hf://files", "--delete", "--sole-writer", HOLDFAST_ENDPOINT=proxy.url)["summary"]["deleted"] == 2
    assert [request.method for request in proxy.requests if is_write(request)] == ["PUT", "PUT", "POST"]
    assert contents(site.s3(), "files") == wanted and not any(map(has_condition, proxy.requests))


@pytest.mark.soak
def test_the_cache_of_sync_does_not_pile_up(site):
    """Each dated snapshot left a file of its own."""
    s3, cache = site.s3(), site.work / ".local/state/holdfast/sync"
    fill(s3, "source", {})
    fill(s3, "target", {})
    write_files(cache, {"unused.json": b"[]"})
    os.utime(cache / "unused.json", (0, 0))
    for day in range(6):
        put_in_parts(s3, "source", f"{day}/a", b"%d" % day)
        site.holdfast("sync", f"hf://source/{day}", "hf://target")
    assert len(files(cache)) == 4 and "unused.json" not in files(cache)


@pytest.mark.soak
def test_a_retried_copy_in_place_is_applied_once(site):
    """The retry read another count of amendments, so it seemed to be another write, and added a second version."""
    s3, where = site.s3(), {"Bucket": "files", "Key": "k"}
    s3.create_bucket(Bucket="files")
    s3.put_bucket_versioning(Bucket="files", VersioningConfiguration={"Status": "Enabled"})
    etag = s3.put_object(**where, Body=b"body")["ETag"]
    s3.put_object_tagging(**where, Tagging={"TagSet": [{"Key": "t", "Value": "keep"}]})
    s3.meta.events.register("needs-retry.s3.CopyObject", lambda attempts, **_: 0 if attempts == 1 else None)
    answer = s3.copy_object(**where, CopySource=where, MetadataDirective="REPLACE", IfMatch=etag)
    assert answer["ResponseMetadata"]["RetryAttempts"] == 1
    assert len(s3.list_object_versions(Bucket="files")["Versions"]) == 2


@pytest.mark.parametrize("is_versioned", [False, pytest.param(True, marks=pytest.mark.soak)])
@pytest.mark.parametrize("encryption", [{}, pytest.param(UNDER_KEY, marks=pytest.mark.soak)], ids=["same ETag", "new ETag"])
def test_a_change_of_tags_follows_a_copy_in_place_that_overtakes_it(site, is_versioned, encryption):
    """The change read the old object, the copy committed, and the change then reached only what the copy had replaced."""
    tagger, copier, tags = site.s3(), site.s3(), [{"Key": "t", "Value": "keep"}]
    tagger.create_bucket(Bucket="photos")
    site.holdfast("encryption-key", "create", "invoices")
    if is_versioned:
        tagger.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
    with ThreadPoolExecutor(1) as pool:
        for number in range(100):
            at = {"Bucket": "photos", "Key": f"k{number}"}
            etag = tagger.put_object(**at, Body=b"x", Tagging="t=expire")["ETag"]
            copy = pool.submit(copier.copy_object, **at, CopySource=at, MetadataDirective="REPLACE", IfMatch=etag, **encryption)
            tagger.put_object_tagging(**at, Tagging={"TagSet": tags})
            assert copy.exception() is None or copy.exception().response["Error"]["Code"] == "PreconditionFailed"
            assert tagger.get_object_tagging(**at)["TagSet"] == tags


@pytest.mark.soak
@pytest.mark.parametrize("is_versioned", [False, True])
def test_a_copy_in_parts_onto_itself_undoes_no_change_of_tags(site, is_versioned):
    """Only the client compared the tags, before it sent the completion."""
    tagger, copier, tags = site.s3(), site.s3(), [{"Key": "t", "Value": "keep"}]
    tagger.create_bucket(Bucket="photos")
    if is_versioned:
        tagger.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
    event = "before-sign.s3.CompleteMultipartUpload"
    copier.meta.events.register(event, lambda request, **_: request.headers.add_header(SAME_TAGS, "true"))

    def begin(key):
        at = {"Bucket": "photos", "Key": key}
        etag = tagger.put_object(**at, Body=b"x", Tagging="t=expire")["ETag"]
        upload = at | {"UploadId": copier.create_multipart_upload(**at, Tagging="t=expire")["UploadId"]}
        part = {"PartNumber": 1, "ETag": copier.upload_part_copy(**upload, PartNumber=1, CopySource=at)["CopyPartResult"]["ETag"]}
        return at, lambda: copier.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]}, IfMatch=etag)

    _, complete = begin("undisturbed")
    assert complete()["ETag"].endswith('-1"')
    with ThreadPoolExecutor(1) as pool:
        for number in range(100):
            at, complete = begin(f"k{number}")
            copy = pool.submit(complete) if number else None
            tagger.put_object_tagging(**at, Tagging={"TagSet": tags})
            copy = copy or pool.submit(complete)
            assert copy.exception() is None or copy.exception().response["Error"]["Code"] == "PreconditionFailed"
            assert tagger.get_object_tagging(**at)["TagSet"] == tags
