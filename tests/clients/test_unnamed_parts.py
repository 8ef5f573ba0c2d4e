"""Only a sweep finds a part that was replaced, or whose notes of garbage were lost. Sweeps once spared all parts for eight days."""

import http.client
import random
import time
from urllib.parse import urlsplit

import pytest
from fixtures.cluster import until
from fixtures.pieces import pieces_in

COMMIT_S = 4
pytestmark = [pytest.mark.soak, pytest.mark.cluster(settings=["message_life_ms=1000", "dead_wait_s=1", f"commit_within_s={COMMIT_S}"])]


def begin_upload(s3):
    s3.create_bucket(Bucket="parts")
    name = {"Bucket": "parts", "Key": "key"}
    return name | {"UploadId": s3.create_multipart_upload(**name)["UploadId"]}


def test_a_sweep_frees_a_replaced_part_and_keeps_those_of_the_open_upload(cluster):
    s3, body = cluster.s3(), random.randbytes(100_000)
    upload = begin_upload(s3)
    # This part is the oldest, so the sweep that frees the replaced one has asked about it too.
    etag = s3.upload_part(**upload, PartNumber=1, Body=body)["ETag"]
    for size in (200_000, 300_000):
        s3.upload_part(**upload, PartNumber=2, Body=bytes(size))
    until(lambda: {piece.chunk_bytes for piece in pieces_in(cluster.data)} == {100_000, 300_000}, 120)
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
    assert s3.get_object(Bucket="parts", Key="key")["Body"].read() == body


def test_a_part_that_outlasts_its_deadline_is_refused(cluster):
    def slow_body():
        yield bytes(5 << 20)
        until(lambda: any(pieces_in(cluster.data)))
        time.sleep(COMMIT_S)
        yield b"!"

    s3 = cluster.s3()
    upload = begin_upload(s3)
    url = urlsplit(s3.generate_presigned_url("upload_part", upload | {"PartNumber": 1}))
    connection = http.client.HTTPConnection(url.netloc, timeout=60)
    connection.request("PUT", f"{url.path}?{url.query}", slow_body(), {"Content-Length": (5 << 20) + 1})
    assert b"RequestTimeout" in connection.getresponse().read()
    assert "Parts" not in s3.list_parts(**upload)
