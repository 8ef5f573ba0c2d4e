"""Cleanups and drop boxes beside other requests."""

import base64
import hashlib
import json
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import pytest
from fixtures.cluster import until
from fixtures.plain_s3 import ANSWER_S_MAX, Answer, ask, exchange

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]

# The connections of another tenant, which together send enough requests to pace the first all the time.
NEIGHBOURS = 4


def root(cluster, method, target, body=b"", headers=None):
    key = (cluster.environment["AWS_ACCESS_KEY_ID"], cluster.environment["AWS_SECRET_ACCESS_KEY"])
    return ask(cluster.s3_endpoints[0], method, target, body, headers, key)


def unsigned(cluster, method, target, body=b""):
    return Answer(*exchange(urlsplit(cluster.s3_endpoints[0]).netloc, method, target, body, {}, ANSWER_S_MAX))


def test_a_listing_does_not_wait_for_batches_of_deletions(cluster):
    """Batches once filled their tenant's only queue, so its listing was answered only after one of them had ended."""
    count = 4 * len(os.sched_getaffinity(0)) + 2
    assert root(cluster, "PUT", "/cleanup").status == 200
    # Each deletion leaves a marker, so a listing shows how far the batches have come.
    versioning = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    assert root(cluster, "PUT", "/cleanup?versioning=", versioning).status == 200

    def delete(batch):
        keys = "".join(f"<Object><Key>{number:03}/{batch}</Key></Object>" for number in range(1000))
        body = f"<Delete>{keys}</Delete>".encode()
        return root(cluster, "POST", "/cleanup?delete=", body, {"content-md5": base64.b64encode(hashlib.md5(body).digest()).decode()})

    def markers(prefix):
        listing = root(cluster, "GET", f"/cleanup?versions=&prefix={prefix}")
        assert listing.status == 200
        return len(listing.elements("DeleteMarker"))

    def neighbour():
        """Paces the batches, which then take many seconds. On a busy machine, an unpaced one can end before a listing does."""
        while not has_listed.is_set():
            unsigned(cluster, "GET", "/cleanup/none")

    has_listed = threading.Event()
    with ThreadPoolExecutor(count + NEIGHBOURS) as pool:
        for _ in range(NEIGHBOURS):
            pool.submit(neighbour)
        batches = pool.map(delete, range(count))
        try:
            until(lambda: markers("000") >= min(count - 2, 8))
            assert markers("999") == 0, "the listing has waited for the end of a batch"
        finally:
            has_listed.set()
        for batch, answer in enumerate(batches):
            assert [entry["Key"] for entry in answer.elements("Deleted")] == [f"{number:03}/{batch}" for number in range(1000)]


def test_a_remembered_initiator_opens_only_its_own_upload(cluster, site):
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::box/*"}
    assert root(cluster, "PUT", "/box").status == 200
    site.holdfast("bucket", "set", "box", "--unsigned-writes", "on", "--yes")
    assert root(cluster, "PUT", "/box?policy=", json.dumps({"Statement": [statement]}).encode()).status in (200, 204)
    begun = [send(cluster, "POST", "/box/k?uploads=") for send in (unsigned, root)]
    own, foreign = (answer.body.partition(b"<UploadId>")[2].partition(b"<")[0].decode() for answer in begun)

    def part(key, upload):
        return unsigned(cluster, "PUT", f"/box/{key}?partNumber=1&uploadId={upload}", b"x").status

    for _ in range(2):
        assert [part("k", own), part("k", foreign), part("other", own)] == [200, 403, 404]
    assert root(cluster, "DELETE", f"/box/k?uploadId={own}").status == 204
    assert part("k", own) == 404
