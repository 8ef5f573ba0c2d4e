"""Imports from a MinIO behind a proxy that throttles, damages, pages oddly, hides keys, or goes away."""

import itertools
import re
import time

import pytest
from fixtures import contents
from fixtures.cluster import until
from fixtures.comparison import assert_holds, inventory, read, refusal
from fixtures.contents import PART_BYTES_MIN, put, put_many, put_parts
from fixtures.faulty_proxy import answer_of, error, key_of

pytestmark = pytest.mark.soak

KEYS = [f"key-{number:02}" for number in range(24)]
PAGE_SIZE = 5
# Two damaged reads of one body must differ, as they would in life. Two equal ones are accepted (rule M8).
FLIPS = itertools.count()


def fill(source, *buckets):
    """Returns the inventories. A bucket whose name begins with `versioned` has two versions of each key."""
    for bucket in buckets:
        source.create_bucket(Bucket=bucket)
        if bucket.startswith("versioned"):
            contents.set_versioning(source, bucket, "Enabled")
            put_many(source, bucket, KEYS)
        put_many(source, bucket, KEYS)
    return {bucket: inventory(source, bucket) for bucket in buckets}


def slow(request):
    time.sleep(1)
    return request.forward()


def cut(request):
    answer = request.forward()
    answer.cut_at = len(answer.body) // 2
    return answer


def flipped(request):
    answer = request.forward()
    if request.is_download and answer.status < 300:
        answer.body = bytearray(answer.body)
        answer.body[next(FLIPS) % len(answer.body)] ^= 1
    return answer


PASSING = {
    "SlowDown": lambda _: error(503, "SlowDown"),
    "429": lambda _: answer_of(429, b"Too Many Requests", "text/plain"),
    "closed": lambda _: None,
    "slow": slow,
    "cut": cut,
    "flipped": flipped,
}


@pytest.mark.parametrize("fault", PASSING)
def test_a_fault_in_the_first_attempt_of_each_request_changes_nothing(fault, minio, proxy, imports):
    source = minio.s3()
    fill(source, "versioned")
    put(source, "versioned", "chunks", size=300_000)
    put_parts(source, "versioned", "parts", {1: PART_BYTES_MIN, 2: 1000})
    attempted = {}

    def at_first(request):
        is_first = attempted.setdefault(request.identity, request) is request
        return PASSING[fault](request) if is_first else request.forward()

    imports.connect(minio, proxy.url)
    proxy.fault = at_first
    imports.holdfast("import", "old", "--yes")
    imports.finish()
    proxy.go_away()
    assert sum(request.is_download for request in attempted.values()) > 2 * len(KEYS)
    assert_holds(imports.s3(), {"versioned": inventory(source, "versioned")})


# Each fault, and what the status must say of it.
LASTING = {
    "SlowDown": (PASSING["SlowDown"], "SlowDown|throttl"),
    "429": (PASSING["429"], "429|throttl"),
    "403": (lambda _: error(403, "AccessDenied"), "AccessDenied"),
    "NoSuchBucket": (lambda _: error(404, "NoSuchBucket"), "NoSuchBucket"),
    "another-servers-404": (lambda _: answer_of(404, b"<html>Not Found</html>", "text/html"), "404"),
    "away": (None, "refused|connect"),
}


@pytest.mark.parametrize("name", LASTING)
def test_a_lasting_fault_is_named_gives_clients_503_and_deletes_nothing(name, minio, proxy, imports, gateway, cluster, holdfast):
    source, (fault, cause) = minio.s3(), LASTING[name]
    expected = fill(source, "abandoned", "continued")
    imports.start(minio, proxy.url, "--wait")
    if fault:
        proxy.fault = fault
    else:
        proxy.go_away()
    put(source, "continued", "not-copied")
    for bucket in expected:
        imports.verify(bucket)
    for bucket in expected:
        assert re.search(cause, imports.wait(bucket, lambda status: status["failure"])["failure"])
    assert re.search(cause, holdfast("import", "status", check=False).stdout)

    for s3 in (cluster.s3(), cluster.s3(gateway)):
        assert refusal(s3.get_object, Bucket="continued", Key="not-copied")[0] == 503
        assert refusal(s3.head_object, Bucket="continued", Key="not-copied")[0] == 503
        assert refusal(s3.put_object, Bucket="continued", Key="not-copied", IfNoneMatch="*")[0] == 503
        assert refusal(s3.list_objects_v2, Bucket="continued")[0] == 503
        s3.put_object(Bucket="continued", Key="written", Body=b"here")
        assert read(s3, "continued", "written") == b"here"

    # Without its source, a bucket shows what it really stores.
    imports.finish("--bucket", "abandoned", "--abandon")
    assert_holds(imports.s3(), {"abandoned": expected["abandoned"]})
    proxy.recover()
    imports.wait("continued", lambda status: not status["failure"])
    imports.finish()
    assert_holds(imports.s3(), {"continued": inventory(source, "continued") | inventory(imports.s3(), "continued", Prefix="written")})


def paging(change):
    """A fault that changes the pages of listings."""
    return lambda request: change(request).answer() if request.is_listing else request.forward()


def with_empty_pages(request):
    """Like AWS among many markers: a page without entries whose position has advanced. Keys have one version."""
    page = request.page(PAGE_SIZE)
    if not request.position.endswith("--"):
        page.entries = []
        page.continue_after(f"{request.position.partition('[')[0]}-")
    return page


def unsorted(request):
    page = request.page(PAGE_SIZE)
    page.entries.sort(key=key_of, reverse=True)
    return page


@pytest.mark.parametrize(("bucket", "change"), [("versioned", lambda request: request.page(PAGE_SIZE)), ("plain", with_empty_pages)])
def test_short_and_empty_pages_do_not_end_a_listing(bucket, change, minio, proxy, imports):
    expected = fill(minio.s3(), bucket)
    proxy.fault = paging(change)
    imports.connect(minio, proxy.url)
    imports.start_paused(bucket)
    pages = imports.s3().get_paginator("list_objects_v2").paginate(Bucket=bucket)
    assert [one["Key"] for page in pages for one in page.get("Contents", [])] == KEYS
    imports.holdfast("import", "resume")
    imports.finish()
    proxy.go_away()
    assert_holds(imports.s3(), expected)


def test_a_listing_that_repeats_itself_is_named_and_deletes_nothing(minio, proxy, imports):
    expected = fill(minio.s3(), "versioned")
    imports.start(minio, proxy.url, "--wait")
    proxy.fault = paging(lambda request: request.page(PAGE_SIZE, from_start=True))
    imports.verify("versioned")
    assert "list" in imports.wait("versioned", lambda status: status["failure"])["failure"]
    imports.finish("--abandon")
    assert_holds(imports.s3(), expected)


def test_unsorted_pages_are_sorted_or_named_and_delete_nothing(minio, proxy, imports):
    expected = fill(minio.s3(), "plain", "versioned")
    imports.start(minio, proxy.url, "--wait")
    proxy.fault = paging(unsorted)
    for bucket in expected:
        imports.verify(bucket)
        status = imports.wait(bucket, lambda status: status["failure"] or status["stage"] == "verified")
        assert status["stage"] == "verified" or re.search("order|sort", status["failure"])
    imports.finish("--abandon")
    assert_holds(imports.s3(), expected)


@pytest.mark.parametrize("hidden", [KEYS[3::7], KEYS], ids=["some", "all"])
def test_keys_that_a_listing_omits_stay(hidden, minio, proxy, imports):
    expected = fill(minio.s3(), "plain", "versioned")
    imports.start(minio, proxy.url, "--wait")

    def omitting(request):
        page = request.page(1000)
        page.entries = [entry for entry in page.entries if key_of(entry) not in hidden]
        return page

    proxy.fault = paging(omitting)
    for bucket, keys in expected.items():
        imports.verify(bucket)
        status = imports.wait(bucket, lambda status: status["stage"] == "verified")
        assert (status["versions_unlisted"], status["deletions_held"]) == (sum(len(keys[key]) for key in hidden), 0)
    imports.finish()
    assert_holds(imports.s3(), expected)


def test_an_emptied_source_deletes_nothing_until_that_is_allowed(minio, imports):
    source = minio.s3()
    expected = fill(source, "versioned-kept", "versioned-emptied", "plain-kept", "plain-emptied")
    imports.start(minio, None, "--wait")
    for bucket, keys in expected.items():
        versions = [{"Key": key, "VersionId": version["id"]} for key in keys for version in keys[key]]
        source.delete_objects(Bucket=bucket, Delete={"Objects": versions})
        assert "--allow-deletions" in imports.refused_finish(bucket, "--yes")
        assert imports.status(bucket)["deletions_held"] == len(versions)
    imports.finish("--bucket", "versioned-kept", "--bucket", "plain-kept", "--abandon")
    imports.finish("--allow-deletions")
    assert_holds(imports.s3(), expected | {"versioned-emptied": {}, "plain-emptied": {}})


def test_a_large_object_continues_at_its_next_part_after_its_node_dies(minio, proxy, imports):
    source, parts, stalled_part = minio.s3(), 24, 20
    source.create_bucket(Bucket="large")
    put_parts(source, "large", "film", {number + 1: PART_BYTES_MIN + number for number in range(parts)})

    def part_of(request):
        return int(request.query.get("partNumber", 0)) if request.is_download else 0

    with proxy.stalling(lambda request: part_of(request) >= stalled_part) as has_stalled:
        imports.start(minio, proxy.url)
        until(has_stalled.is_set)
        imports.kill_node_of("large")
        proxy.requests.clear()
    imports.wait_for_a_pass("large")
    read_again = [part_of(request) for request in proxy.requests if request.is_download]
    # The position is saved after every few parts, and the first part tells whether the object is still the same.
    assert parts in read_again and not set(read_again) & {0, *range(2, 9)}, read_again
    imports.restart_nodes()
    imports.finish()
    assert_holds(imports.s3(), {"large": inventory(source, "large")})
