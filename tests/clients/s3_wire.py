"""An S3 client that sends requests exactly as they are written, which no SDK does.

It signs as "Authenticating Requests (AWS Signature Version 4)" in the S3 API reference says.
"""

import base64
import hashlib
import hmac
import http.client
import select
import ssl
import time
import zlib
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from urllib.parse import parse_qsl, quote, urlsplit
from xml.etree import ElementTree

from awscrt import checksums as crt
from harness import ACCESS_KEY, CA_FILE, REGION, SECRET_KEY

# A list is sent as several header lines of one name.
Headers = Mapping[str, str | list[str]]

DIGESTS: dict[str, Callable[[bytes], bytes]] = {
    "CRC32": lambda data: zlib.crc32(data).to_bytes(4),
    "CRC32C": lambda data: crt.crc32c(data).to_bytes(4),
    "CRC64NVME": lambda data: crt.crc64nvme(data).to_bytes(8),
    "SHA1": lambda data: hashlib.sha1(data).digest(),
    "SHA256": lambda data: hashlib.sha256(data).digest(),
    "SHA512": lambda data: hashlib.sha512(data).digest(),
    "MD5": lambda data: hashlib.md5(data).digest(),
    "XXHASH64": crt.XXHash.compute_xxhash64,
    "XXHASH3": crt.XXHash.compute_xxhash3_64,
    "XXHASH128": crt.XXHash.compute_xxhash3_128,
}


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def checksum(algorithm: str, data: bytes) -> str:
    return b64(DIGESTS[algorithm](data))


def checksum_header(algorithm: str) -> str:
    return f"x-amz-checksum-{algorithm.lower()}"


CUSTOMER_KEY = {
    "x-amz-server-side-encryption-customer-algorithm": "AES256",
    "x-amz-server-side-encryption-customer-key": b64(bytes(32)),
    "x-amz-server-side-encryption-customer-key-md5": checksum("MD5", bytes(32)),
}


def sha256(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def etag(data: bytes) -> str:
    return f'"{hashlib.md5(data).hexdigest()}"'


def header_lines(value: str | list[str]) -> list[str]:
    return [value] if isinstance(value, str) else value


class Signer:
    """The SigV4 signatures of one request. Each signature of a chunk covers the one before."""

    def __init__(self, secret: str = SECRET_KEY, age_s: int = 0, key_id: str = ACCESS_KEY, token: str | None = None) -> None:
        self.key_id = key_id
        self.session = {"x-amz-security-token": token} if token else {}
        self.date = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(time.time() - age_s))
        self.scope = f"{self.date[:8]}/{REGION}/s3/aws4_request"
        self.key = f"AWS4{secret}".encode()
        for word in self.scope.split("/"):
            self.key = hmac.digest(self.key, word.encode(), "sha256")
        self.canonical_request = self.string_to_sign = self.signature = ""

    def sign(self, text: str) -> str:
        self.string_to_sign, self.signature = text, hmac.digest(self.key, text.encode(), "sha256").hex()
        return self.signature

    def sign_next(self, kind: str, *hashes: str) -> str:
        return self.sign("\n".join([f"AWS4-HMAC-SHA256-{kind}", self.date, self.scope, self.signature, *hashes]))

    def authorize(self, method: str, target: str, headers: Headers) -> Headers:
        """The headers with a date and a signature. Their names must be in lower case."""
        headers = dict(sorted({**headers, **self.session, "x-amz-date": self.date}.items()))
        path, _, query = target.partition("?")
        pairs = sorted((quote(name, ""), quote(value, "")) for name, value in parse_qsl(query, keep_blank_values=True))
        lines = [f"{name}:{' '.join(','.join(header_lines(value)).split())}" for name, value in headers.items()]
        names, payload = ";".join(headers), str(headers["x-amz-content-sha256"])
        self.canonical_request = "\n".join([method, path, "&".join(map("=".join, pairs)), *lines, "", names, payload])
        self.sign("\n".join(["AWS4-HMAC-SHA256", self.date, self.scope, sha256(self.canonical_request.encode())]))
        proof = f"Credential={self.key_id}/{self.scope}, SignedHeaders={names}, Signature={self.signature}"
        return {**headers, "authorization": f"AWS4-HMAC-SHA256 {proof}"}


@dataclass
class Response:
    status: int
    headers: dict[str, str]
    body: bytes

    def texts(self, path: str) -> list[str]:
        """The texts of the XML elements at a path such as `Deleted/Key`, at any depth."""
        found = ElementTree.fromstring(self.body).iterfind(".//{*}" + path.replace("/", "/{*}"))
        return [element.text or "" for element in found]

    @property
    def outcome(self) -> str:
        """The status and the error code, if there is one: `200`, `404 NoSuchKey`."""
        return f"{self.status} {self.texts('Code')[0]}" if self.status >= 400 and self.body else str(self.status)

    def expect(self, outcome: str) -> "Response":
        """Asserts a status, or a status with its error code."""
        assert outcome in (self.outcome, str(self.status)), f"{self.outcome}, not {outcome}: {self.body[-260:]!r}"
        return self


class Client:
    """One connection to one bucket. Requests go to `self.key` unless they name another key."""

    def __init__(self, url: str, bucket: str) -> None:
        self.url, self.host, self.bucket, self.key = url, urlsplit(url).netloc, bucket, "key"
        self.connection = http.client.HTTPConnection(self.host, timeout=60)
        if CA_FILE:
            trust = ssl.create_default_context(cafile=CA_FILE)
            self.connection = http.client.HTTPSConnection(self.host, timeout=60, context=trust)

    def send(self, method: str, target: str, headers: Headers = {}, body: bytes = b"") -> Response:
        """Sends a request without signing it."""
        link = self.connection
        if link.sock and select.select([link.sock], [], [], 0)[0]:
            link.close()
        if not link.sock:
            link.connect()
        link.putrequest(method, target, skip_host=True, skip_accept_encoding=True)
        for name, value in {"host": self.host, "content-length": str(len(body)), **headers}.items():
            for line in header_lines(value):
                link.putheader(name, line.encode())
        # A server may refuse a request, and close, before it has read the body.
        with suppress(ConnectionError, ssl.SSLEOFError):
            link.endheaders(body)
        got = link.getresponse()
        response = Response(got.status, {name.lower(): got.getheader(name, "") for name in got.headers}, got.read())
        if body and got.status >= 400:
            link.close()
        return response

    def target(self, query: str = "", key: str | None = None) -> str:
        """The path and query of a key. The empty key stands for the bucket."""
        key = self.key if key is None else key
        return f"/{self.bucket}" + (key and f"/{quote(key)}") + (query and f"?{query}")

    def send_signed(
        self, method: str, target: str, headers: Headers = {}, body: bytes = b"", signer: Signer | None = None
    ) -> Response:
        headers = {"host": self.host, "x-amz-content-sha256": sha256(body), **headers}
        return self.send(method, target, (signer or Signer()).authorize(method, target, headers), body)

    def ask(
        self, method: str, query: str = "", headers: Headers = {}, body: bytes = b"", key: str | None = None
    ) -> Response:
        return self.send_signed(method, self.target(query, key), headers, body)

    def put(self, body: bytes, headers: Headers = {}, key: str | None = None) -> Response:
        return self.ask("PUT", "", headers, body, key).expect("200")

    def read(self, key: str | None = None) -> bytes | None:
        """The object's body, or None if there is no such key."""
        response = self.ask("GET", key=key)
        return None if response.outcome == "404 NoSuchKey" else response.expect("200").body

    def head(self) -> dict[str, str]:
        return self.ask("HEAD", "", {"x-amz-checksum-mode": "ENABLED"}).expect("200").headers

    def delete_objects(self, document: str) -> Response:
        body = document.encode()
        return self.ask("POST", "delete", {"content-md5": checksum("MD5", body)}, body, key="")

    def create_upload(self, headers: Headers = {}) -> str:
        """Begins a multipart upload, and returns the query that names it."""
        return "uploadId=" + self.ask("POST", "uploads", headers).expect("200").texts("UploadId")[0]

    def upload_parts(self, upload: str, parts: list[bytes], algorithm: str = "", key: Headers = {}) -> bytes:
        """Uploads parts, and returns the document that completes the upload with them."""
        document = ""
        for number, part in enumerate(parts, 1):
            value = algorithm and checksum(algorithm, part)
            headers = {checksum_header(algorithm): value} if algorithm else {}
            response = self.ask("PUT", f"{upload}&partNumber={number}", {**headers, **key}, part).expect("200")
            assert headers.items() <= response.headers.items(), response.headers
            assert response.headers["etag"] == etag(part) or any("encryption" in name for name in response.headers)
            element = algorithm and f"<Checksum{algorithm}>{value}</Checksum{algorithm}>"
            document += f"<Part><PartNumber>{number}</PartNumber><ETag>{response.headers['etag']}</ETag>{element}</Part>"
        return f"<CompleteMultipartUpload>{document}</CompleteMultipartUpload>".encode()
