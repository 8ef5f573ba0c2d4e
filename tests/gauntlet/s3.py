"""Single S3 requests, and their answers in the oracle's terms. An SDK would retry by itself, and hide unknown outcomes."""

import base64
import hashlib
import http.client
import json
import re
import time
import uuid
import zlib
from datetime import datetime
from typing import NamedTuple
from urllib.parse import quote, urlencode
from xml.etree import ElementTree

from fixtures.machine import ADMIN_TOKEN
from fixtures.plain_s3 import ROOT_KEY, exchange, signed

from gauntlet.oracle import MARKER, Version, Violation

TIMEOUT_S = 15
# These errors are retryable, although their status is below 500.
TRANSIENT = (b"ConditionalRequestConflict", b"OperationAborted", b"RequestTimeout")
NAMED_KEY, CUSTOMER_KEY = "gauntlet", bytes(range(32))
SSE = "x-amz-server-side-encryption"
CHECKSUM_ALGORITHM, CRC32 = "x-amz-checksum-algorithm", "x-amz-checksum-crc32"


def md5(content):
    return base64.b64encode(hashlib.md5(content).digest()).decode()


def crc32(content):
    return base64.b64encode(zlib.crc32(content).to_bytes(4)).decode()


ENCRYPTIONS = {
    None: {},
    "AES256": {SSE: "AES256"},
    "aws:kms": {SSE: "aws:kms", f"{SSE}-aws-kms-key-id": NAMED_KEY},
    "customer": {
        f"{SSE}-customer-algorithm": "AES256",
        f"{SSE}-customer-key": base64.b64encode(CUSTOMER_KEY).decode(),
        f"{SSE}-customer-key-md5": md5(CUSTOMER_KEY),
    },
}
# All versions of a key with this suffix use SSE-C, so a reader knows when to send the encryption key.
CUSTOMER_SUFFIX = ".customer"


class Unknown(Exception):
    """A request has failed in a way that a fault explains. A write may have happened, or may still happen."""


class Unavailable(Unknown):
    """A server has answered 503, which asks for a retry."""


class InternalError(Violation):
    """A server has answered 500."""


class UnexpectedStatus(Violation):
    """A server has answered with a status that the caller has not allowed."""


class Reply(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def xml(self):
        return ElementTree.fromstring(re.sub(rb' xmlns="[^"]*"', b"", self.body.strip()))

    def version_id(self):
        return self.headers.get("x-amz-version-id", "null")


def digest(body):
    return f"{hashlib.sha256(body).hexdigest()[:16]}/{len(body)}"


def timestamp(unix_s):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(unix_s))


def rest_path(key, collection="objects"):
    return f"v1/buckets/{key.bucket}/{collection}/{key.name}"


def customer_headers(key):
    return ENCRYPTIONS["customer"] if str(key).endswith(CUSTOMER_SUFFIX) else {}


def headers_of(version):
    """The headers with which a put, a copy or an upload creates this version."""
    headers = {"x-amz-meta-write": version.metadata, **ENCRYPTIONS[version.encryption]}
    if version.tag:
        headers["x-amz-tagging"] = f"t={version.tag}"
    if version.is_held:
        headers["x-amz-object-lock-legal-hold"] = "ON"
    if version.retention:
        mode, until_s = version.retention
        headers |= {"x-amz-object-lock-mode": mode, "x-amz-object-lock-retain-until-date": timestamp(until_s)}
    return headers


class Store:
    """A site as clients see it. `machines` returns the machines to try, in order."""

    def __init__(self, tally, machines, access_key=ROOT_KEY, timeout_s=TIMEOUT_S):
        self.tally, self.machines, self.access_key, self.timeout_s = tally, machines, access_key, timeout_s
        # While a machine runs the last release, an internal error only counts as an unknown outcome.
        self.is_upgraded = True
        self.early_ticks_until = 0.0

    def has_early_ticks(self):
        """Whether a node of release 0.4.0 may have dated a version in the future, which it does for 20 s after a start."""
        return not self.is_upgraded or time.monotonic() < self.early_ticks_until

    def send(self, method, path, body=b"", headers=None, ok=(200, 204), is_rest=False, **parameters):
        query = urlencode({name: value for name, value in parameters.items() if value is not None}, quote_via=quote)
        path, body = quote(str(path)), body.encode() if isinstance(body, str) else body
        target = f"/{path}?{query}" if query else f"/{path}"
        for machine in self.machines():
            host, began, is_upgraded = f"{machine.address}:{machine.port + is_rest}", time.monotonic(), self.is_upgraded
            request = f"{machine.host} {method} {path}?{query}"
            if is_rest:
                sent = {"authorization": f"Bearer {ADMIN_TOKEN}", "content-type": "application/json", **(headers or {})}
            else:
                sent = signed(method, host, target, self.access_key, (headers or {}) | ({"content-md5": md5(body)} if body else {}))
            try:
                reply = Reply(*exchange(host, method, target, body, sent, self.timeout_s))
            except ConnectionRefusedError:
                continue
            except (OSError, http.client.HTTPException) as error:
                self.tally.record(f"{request} {headers or ''} -> {error!r} after {time.monotonic() - began:.2f} s")
                raise Unknown(f"{request}: {error!r}") from None
            # A copy or a completion can report an error after its status 200.
            has_failed_late = reply.status == 200 and method != "GET" and b"<Error" in reply.body
            error = reply.body if reply.status >= 300 or has_failed_late else b""
            answer = f"{reply.status} {error[:600] or reply.version_id()}"
            self.tally.record(f"{request} {headers or ''} -> {answer} after {time.monotonic() - began:.2f} s")
            # No fault damages data beyond repair, so none explains an internal error.
            if is_upgraded and (reply.status == 500 or b"<Code>InternalError<" in error):
                raise InternalError(f"{request} is answered with {answer}")
            if reply.status >= 500 or has_failed_late or any(code in error for code in TRANSIENT):
                raise (Unavailable if reply.status == 503 else Unknown)(f"{request}: {answer}")
            if reply.status not in ok:
                raise UnexpectedStatus(f"{request} is answered with {answer} instead of {ok}")
            return reply
        raise Unknown("no machine takes a connection")

    def get(self, key, version_id=None):
        """A version without its tag, or None."""
        reply = self.send("GET", key, headers=customer_headers(key), ok=(200, 404), versionId=version_id)
        if reply.status == 404:
            return None
        header = reply.headers.get
        mode, until = header("x-amz-object-lock-mode"), header("x-amz-object-lock-retain-until-date")
        return Version(
            id=reply.version_id(),
            etag=header("etag"),
            digest=digest(reply.body),
            metadata=header("x-amz-meta-write"),
            encryption="customer" if header(f"{SSE}-customer-algorithm") else header(SSE),
            is_held=header("x-amz-object-lock-legal-hold") == "ON",
            retention=mode and (mode, int(datetime.fromisoformat(until).timestamp())),
        )

    def read(self, key, is_rest=False):
        """Returns the digest of the current body, or None if the bucket has no such key."""
        reply = self.send("GET", rest_path(key) if is_rest else key, ok=(200, 404), is_rest=is_rest)
        if reply.status == 404 and (b"no_such_bucket" in reply.body if is_rest else b"<Code>NoSuchKey<" not in reply.body):
            raise UnexpectedStatus(f"a get of {key} is answered with {reply.body}")
        return digest(reply.body) if reply.status == 200 else None

    def siblings(self, key):
        """Returns the digests of all siblings, and the context that covers them."""
        reply = self.send("GET", rest_path(key), ok=(200, 300, 404), is_rest=True)
        bodies = [reply.body] if reply.status == 200 else []
        if reply.status == 300:
            dots = [version["dot"] for version in json.loads(reply.body)["versions"]]
            bodies = [self.send("GET", rest_path(key), is_rest=True, sibling=dot).body for dot in dots]
        return sorted(map(digest, bodies)), reply.headers["holdfast-context"]

    def put_by_rest(self, key, body, headers=None):
        headers = {"holdfast-request-id": str(uuid.uuid4()), "content-type": "application/octet-stream", **(headers or {})}
        self.send("PUT", rest_path(key), body, headers, ok=(200, 201, 204), is_rest=True)

    def names(self, bucket, prefix=""):
        """Returns the keys on the first page of a listing."""
        return {name.text for name in self.send("GET", bucket, prefix=prefix, **{"list-type": 2}).xml().iter("Key")}

    def tag(self, key, version_id):
        return self.send("GET", key, ok=(200, 404), tagging="", versionId=version_id).xml().findtext(".//Value")

    def versions(self, bucket, prefix=""):
        """Id and ETag of the versions of each key, oldest first. A delete marker has no ETag."""
        found, after = {}, {}
        while True:
            page = self.send("GET", bucket, versions="", prefix=prefix, **after).xml()
            for entry in page:
                if entry.tag in ("Version", "DeleteMarker"):
                    found.setdefault(entry.findtext("Key"), []).insert(0, (entry.findtext("VersionId"), entry.findtext("ETag")))
            if page.findtext("IsTruncated") != "true":
                return found
            after = {"key-marker": page.findtext("NextKeyMarker"), "version-id-marker": page.findtext("NextVersionIdMarker")}

    def whole_version(self, key, version_id, etag):
        if not etag:
            return MARKER._replace(id=version_id)
        version = self.get(key, version_id)
        if not version or version.etag != etag:
            raise Violation(f"{key}: version {version_id} is listed with the ETag {etag}, but a get shows {version}")
        return version._replace(tag=self.tag(key, version_id))

    def set_tag(self, key, tag, **options):
        self.send("PUT", key, f"<Tagging><TagSet><Tag><Key>t</Key><Value>{tag}</Value></Tag></TagSet></Tagging>", tagging="", **options)

    def begin_upload(self, key, headers, parts):
        """Sends numbered parts, and returns the upload's id and the document that completes it."""
        upload = self.send("POST", key, headers=headers, uploads="").xml().findtext("UploadId")
        listed = {}
        for number, part in parts:
            checksum = {CRC32: crc32(part)} if CHECKSUM_ALGORITHM in headers else {}
            etag = self.send("PUT", key, part, customer_headers(key) | checksum, partNumber=number, uploadId=upload).headers["etag"]
            element = f"<ChecksumCRC32>{checksum[CRC32]}</ChecksumCRC32>" if checksum else ""
            listed[number] = f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag>{element}</Part>"
        return upload, f"<CompleteMultipartUpload>{''.join(listed.values())}</CompleteMultipartUpload>"

    def buckets(self):
        return {name.text for name in self.send("GET", "").xml().iter("Name")}

    def set_hold(self, key, version_id, is_held, **options):
        document = f"<LegalHold><Status>{'ON' if is_held else 'OFF'}</Status></LegalHold>"
        self.send("PUT", key, document, versionId=version_id, **{"legal-hold": ""}, **options)
