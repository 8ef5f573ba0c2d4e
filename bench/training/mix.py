"""The S3 requests that applications send and the load generator does not. Each round works below a prefix of its own."""

import itertools
import os
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from urllib.parse import quote

from training.client import Access, Client, Headers, Payload, checksum, sha256

CLIENTS = 4
BUCKETS = ("plain", "versioned", "encrypted")
# The sizes lie on both sides of the limits for bodies in records (32 KiB) and for erasure coding (256 KiB).
BODIES = [os.urandom(size) for size in (0, 200, 3_000, 20_000, 100_000, 700_000)]
PART = os.urandom(5 << 20)
DESCRIPTION = {"content-type": "image/jpeg", "cache-control": "max-age=60", "x-amz-meta-mtime": "1700000000", "x-amz-tagging": "a=b"}
CUSTOMER_KEY = {
    "x-amz-server-side-encryption-customer-algorithm": "AES256",
    "x-amz-server-side-encryption-customer-key": checksum("sha256", b"key"),
    "x-amz-server-side-encryption-customer-key-md5": checksum("md5", bytes.fromhex(sha256(b"key"))),
}


def send_mix(access: Access, seconds: float) -> None:
    """Each client goes through all buckets at least once, so a slow machine trains the same code."""
    deadline = time.monotonic() + seconds

    def visit(number: int) -> None:
        for count in itertools.count():
            if count >= len(BUCKETS) and time.monotonic() > deadline:
                return
            with closing(Client(access, BUCKETS[(number + count) % len(BUCKETS)])) as client:
                prefix = f"{uuid.uuid4()}/"
                for size, body in enumerate(BODIES):
                    one_object(client, f"{prefix}{size % 2}/café {size}.jpg", body)
                conditions(client, f"{prefix}lock")
                # Large bodies would otherwise take most of the time.
                if number == 0:
                    in_parts(client, f"{prefix}large")
                list_and_delete(client, prefix)

    with ThreadPoolExecutor(CLIENTS) as clients:
        list(clients.map(visit, range(CLIENTS)))


def one_object(client: Client, key: str, body: bytes) -> None:
    client.send("HEAD", key, status=404)
    client.send("GET", key, status=404)
    client.send("PUT", key, body, CUSTOMER_KEY)
    client.send("GET", key, headers=CUSTOMER_KEY)
    for algorithm in ("crc32", "sha256"):
        client.send("PUT", key, body, {f"x-amz-checksum-{algorithm}": checksum(algorithm, body)})
    client.send("PUT", key, body, {"content-md5": checksum("md5", body)}, Payload.UNSIGNED)
    for how in Payload:
        etag = client.send("PUT", key, body, DESCRIPTION, how).headers["etag"]
        client.send("HEAD", key)
        if client.send("GET", key, headers={"x-amz-checksum-mode": "ENABLED"}).body != body:
            raise RuntimeError(f"{key} has other bytes than were put ({how})")
    modified = client.send("GET", key, how=Payload.PRESIGNED).headers["last-modified"]
    client.send("GET", key, headers={"if-none-match": etag}, status=304)
    client.send("GET", key, headers={"if-modified-since": modified}, status=304)
    for span in ("0-99", f"{len(body) // 2}-", "-100") if body else ():
        client.send("GET", key, headers={"range": f"bytes={span}", "if-match": etag}, status=206)
    client.send("PUT", f"{key}?tagging", b"<Tagging><TagSet><Tag><Key>state</Key><Value>seen</Value></Tag></TagSet></Tagging>")
    client.send("GET", f"{key}?tagging")
    client.send("PUT", f"{key}.copy", headers=copy_of(client, key))
    client.send("DELETE", f"{key}.copy", status=204)


def copy_of(client: Client, key: str) -> Headers:
    return {"x-amz-copy-source": quote(f"/{client.bucket}/{key}")}


def conditions(client: Client, key: str) -> None:
    etag = client.send("PUT", key, b"first", {"if-none-match": "*"}).headers["etag"]
    client.send("PUT", key, b"", {"if-none-match": "*"}, status=412)
    for turn in range(3):
        etag = client.send("PUT", key, b"turn %d" % turn, {"if-match": etag}).headers["etag"]
        client.send("GET", key)


def in_parts(client: Client, key: str) -> None:
    def begin(key: str) -> str:
        return f"{key}?uploadId={client.send('POST', f'{key}?uploads', headers=DESCRIPTION).texts('UploadId')[0]}"

    upload, parts = begin(key), ""
    for number, (body, how) in enumerate([(PART, Payload.SIGNED_CHUNKS), (PART, Payload.UNSIGNED), (BODIES[-1], Payload.SIGNED)], 1):
        etag = client.send("PUT", f"{upload}&partNumber={number}", body, how=how).headers["etag"]
        parts += f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
    client.send("GET", upload)
    client.send("POST", upload, f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode())
    client.send("GET", key)
    client.send("GET", f"{key}?partNumber=2", status=206)
    for start in range(12_345, 2 * len(PART), 1 << 20):
        client.send("GET", key, headers={"range": f"bytes={start}-{start + 300_000}"}, status=206)
    client.send("PUT", f"{key}.whole", PART, how=Payload.TRAILER)
    abandoned = begin(f"{key}.copy")
    client.send("PUT", f"{abandoned}&partNumber=1", headers=copy_of(client, key) | {"x-amz-copy-source-range": "bytes=0-999999"})
    client.send("GET", "?uploads")
    client.send("DELETE", abandoned, status=204)


def list_and_delete(client: Client, prefix: str) -> None:
    client.send("HEAD", "")
    for query in ("location", "delimiter=/&max-keys=100", "list-type=2&delimiter=/", f"list-type=2&delimiter=/&prefix={prefix}"):
        client.send("GET", f"?{query}")
    (token,) = client.send("GET", f"?list-type=2&encoding-type=url&max-keys=3&prefix={prefix}").texts("NextContinuationToken")
    client.send("GET", f"?list-type=2&encoding-type=url&prefix={prefix}&continuation-token={quote(token)}")
    versions = client.send("GET", f"?versions&prefix={prefix}")
    named = list(zip(versions.texts("Key"), versions.texts("VersionId"), strict=True))
    client.send("GET", "{}?versionId={}".format(*named[0]))
    # Every other entry stays, for the repair and the listings of later rounds.
    objects = [f"<Key>{key}</Key>" + f"<VersionId>{version}</VersionId>" * (version != "null") for key, version in named[::2]]
    document = f"<Delete>{''.join(f'<Object>{entry}</Object>' for entry in objects)}</Delete>".encode()
    if errors := client.send("POST", "?delete", document, {"content-md5": checksum("md5", document)}).texts("Error"):
        raise RuntimeError(f"a batch of deletions failed: {errors[0]}")
