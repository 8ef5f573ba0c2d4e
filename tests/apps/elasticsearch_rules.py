"""What Elasticsearch demands of a snapshot repository, as a script. This is not Elasticsearch itself.

The rules are those of its repository analysis (`_snapshot/NAME/_analyze`) and of
`docs/internal/object-store-requirements.md` in its sources. The two kinds of register follow
"Linearizable register implementation" in its manual, and its class `S3BlobContainer`.
"""

import http.client
import io
import random
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

import harness
import nodes
from boto3.s3.transfer import TransferConfig
from botocore.exceptions import ClientError
from concurrent_writers import at_once
from harness import KIB, MIB, check, random_bytes
from page import Settings

INCREMENTS = 15
# Elasticsearch sends these with every write.
DEFAULTS = {"ACL": "private", "StorageClass": "STANDARD"}
IN_PARTS = TransferConfig(multipart_threshold=5 * MIB, multipart_chunksize=5 * MIB)


class Blob:
    """One key, as one node of Elasticsearch sees it."""

    def __init__(self, s3: Any, bucket: str, key: str) -> None:
        self.s3, self.bucket, self.key = s3, bucket, key
        self.name = {"Bucket": bucket, "Key": key}

    def write(self, body: bytes) -> None:
        self.s3.upload_fileobj(io.BytesIO(body), **self.name, ExtraArgs=dict(DEFAULTS), Config=IN_PARTS)

    def read(self, **more: str) -> bytes | None:
        with suppress(self.s3.exceptions.NoSuchKey):
            return bytes(self.s3.get_object(**self.name, **more)["Body"].read())
        return None

    def register(self) -> tuple[int, dict[str, str]]:
        """The value, and the condition that it is unchanged. An absent register holds 0."""
        with suppress(self.s3.exceptions.NoSuchKey):
            found = self.s3.get_object(**self.name)
            return int.from_bytes(found["Body"].read()), {"IfMatch": found["ETag"]}
        return 0, {"IfNoneMatch": "*"}

    def uploads(self) -> list[str]:
        listed = self.s3.list_multipart_uploads(Bucket=self.bucket, Prefix=self.key)
        return sorted(upload["UploadId"] for upload in listed.get("Uploads", []))

    def abort(self, upload: str) -> None:
        with suppress(self.s3.exceptions.NoSuchUpload):
            self.s3.abort_multipart_upload(**self.name, UploadId=upload)


def increment_by_put(blob: Blob, expected: int) -> bool:
    value, condition = blob.register()
    if value == expected:
        blob.s3.put_object(**blob.name, Body=(value + 1).to_bytes(8), **condition, **DEFAULTS)
    return value == expected


def increment_by_upload(blob: Blob, expected: int, is_conditional: bool = True) -> bool:
    """Announces the change by an upload, aborts all other uploads, compares, and completes."""
    if blob.uploads():
        return False
    own = blob.s3.create_multipart_upload(**blob.name, **DEFAULTS)["UploadId"]
    try:
        part = blob.s3.upload_part(**blob.name, UploadId=own, PartNumber=1, Body=(expected + 1).to_bytes(8))
        uploads = blob.uploads()
        if own not in uploads:
            return False
        # Elasticsearch waits a second for each upload before its own. Less makes closer races.
        time.sleep(uploads.index(own) * random.uniform(0, 0.05))
        for other in set(uploads) - {own}:
            blob.abort(other)
        assert set(blob.uploads()) & set(uploads) <= {own}, "an aborted upload is still listed"
        value, condition = blob.register()
        if value == expected:
            parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
            condition = condition if is_conditional else {}
            blob.s3.complete_multipart_upload(**blob.name, UploadId=own, MultipartUpload=parts, **condition)
        return value == expected
    finally:
        blob.abort(own)


def check_register(blobs: list[Blob], increment: Callable[[Blob, int], bool]) -> None:
    deadline, won = time.monotonic() + 240, list[int]()

    def contend(index: int) -> None:
        while len(won) < INCREMENTS * len(blobs):
            assert time.monotonic() < deadline, f"only {len(won)} increments succeeded"
            acknowledged = max(won, default=0)
            value, _ = blobs[index].register()
            assert value >= acknowledged, f"read {value} after {acknowledged} was acknowledged"
            try:
                if increment(blobs[index], value):
                    won.append(value + 1)
            except ClientError as error:
                # Elasticsearch takes these for contention: the register is unchanged.
                assert error.response["ResponseMetadata"]["HTTPStatusCode"] in (404, 409, 412), error

    at_once(contend, len(blobs))
    assert sorted(won) == list(range(1, len(won) + 1)), f"{len(won)} increments raised it to {max(won)}"
    for value, blob in enumerate(blobs, len(won)):
        assert not increment(blob, value - 1) and increment(blob, value), "wrong without contention"
    assert blobs[0].uploads() == []


def check_atomic_write(blobs: list[Blob], old: bytes | None, new: bytes) -> None:
    """Readers see all of the old or of the new blob during a write, and the new one after it."""
    is_over = False

    def work(index: int) -> None:
        nonlocal is_over
        if index == 0:
            try:
                blobs[0].write(new)
            finally:
                is_over = True
        while not is_over:
            assert blobs[index].read() in (old, new), "a partial or mixed blob"
        assert blobs[index].read() == new, "a stale blob"
        first, last = sorted(random.choices(range(len(new)), k=2))
        assert blobs[index].read(Range=f"bytes={first}-{last}") == new[first : last + 1]

    at_once(work, len(blobs))


def break_off_write(blob: Blob, size: int) -> None:
    url = urlsplit(blob.s3.generate_presigned_url("put_object", blob.name))
    connection = http.client.HTTPConnection(url.netloc, timeout=60)
    connection.request("PUT", f"{url.path}?{url.query}", bytes(size - 1), {"Content-Length": str(size)})
    connection.close()


def analyse(clients: list[Any], bucket: str, is_strict: bool) -> None:
    def blobs(key: str) -> list[Blob]:
        return [Blob(s3, bucket, key) for s3 in random.sample(clients, len(clients))]

    def listed(s3: Any) -> set[str]:
        pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket, Prefix="blob/", MaxKeys=3)
        return {item["Key"] for page in pages for item in page.get("Contents", [])}

    with check(f"{bucket}: writes, overwrites and copies are atomic, and read and listed at once"):
        keys: set[str] = set()
        for size in (1, 4 * KIB, 33 * KIB, MIB, 6 * MIB):
            key, old, new = f"blob/{size}", random_bytes(size, 1), random_bytes(size, 2)
            break_off_write(Blob(clients[0], bucket, f"{key}-aborted"), size)
            check_atomic_write(blobs(key), None, old)
            check_atomic_write(blobs(key), old, new)
            assert harness.error_of(clients[1].put_object, Bucket=bucket, Key=key, IfNoneMatch="*")[1] == 412
            clients[2].copy({"Bucket": bucket, "Key": key}, bucket, f"{key}-copy", Config=IN_PARTS)
            assert blobs(f"{key}-copy")[0].read() == new
            keys |= {key, f"{key}-copy"}
            assert all(listed(s3) == keys for s3 in clients)
        deletion = {"Objects": [{"Key": key} for key in [*keys, "blob/absent"]]}
        assert "Errors" not in clients[0].delete_objects(Bucket=bucket, Delete=deletion)
        assert not any(listed(s3) for s3 in clients)
    with check(f"{bucket}: a register by conditional puts is linearizable"):
        check_register(blobs("by-put"), increment_by_put)
    with check(f"{bucket}: a register by uploads with a conditional completion is linearizable"):
        check_register(blobs("by-upload"), increment_by_upload)
    if not is_strict:
        return  # Only a strict bucket orders aborts and completions.
    with check(f"{bucket}: a register by uploads without conditions is linearizable"):
        check_register(blobs("by-plain-upload"), lambda blob, value: increment_by_upload(blob, value, False))


def job(settings: Settings) -> None:
    clients = [harness.s3_client(url) for url in [f"http://127.0.0.1:{settings.port}", *harness.S3_ENDPOINTS]]
    analyse(clients, settings.bucket, is_strict=False)
    command = settings.text.replace(settings.bucket, f"{settings.bucket}-strict").split()[1:]
    endpoints = {
        "HOLDFAST_ENDPOINT": f"http://127.0.0.1:{settings.port}",
        "HOLDFAST_REST_ENDPOINTS": f"http://127.0.0.1:{settings.port + 1}",
    }
    harness.run(nodes.BINARY, *command, **endpoints)
    analyse(clients, f"{settings.bucket}-strict", is_strict=True)
