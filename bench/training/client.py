"""An S3 client that can sign a request in each of the ways that SDKs use."""

import base64
import hashlib
import hmac
import http.client
import re
import ssl
import time
import zlib
from enum import StrEnum
from typing import NamedTuple
from urllib.parse import parse_qsl, quote, urlencode, urlsplit

CHUNK_BYTES = 64 << 10
TIMEOUT_S = 120
Headers = dict[str, str]


class Access(NamedTuple):
    endpoint: str
    key_id: str
    secret: str
    ca_file: str | None = None


class Payload(StrEnum):
    """How a body is sent. All values but the first two are those of `x-amz-content-sha256`."""

    SIGNED = "signed"
    PRESIGNED = "presigned"
    UNSIGNED = "UNSIGNED-PAYLOAD"
    TRAILER = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"
    SIGNED_CHUNKS = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"


class Answer(NamedTuple):
    headers: http.client.HTTPMessage
    body: bytes

    def texts(self, element: str) -> list[str]:
        return re.findall(f"<{element}>(.*?)</{element}>", self.body.decode())


def sha256(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def checksum(algorithm: str, data: bytes) -> str:
    return base64.b64encode(zlib.crc32(data).to_bytes(4) if algorithm == "crc32" else hashlib.new(algorithm, data).digest()).decode()


class Signer:
    """The SigV4 signatures of one request."""

    def __init__(self, access: Access) -> None:
        self.date = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        self.scope = f"{self.date[:8]}/us-east-1/s3/aws4_request"
        self.credential = f"{access.key_id}/{self.scope}"
        self.key = f"AWS4{access.secret}".encode()
        for word in self.scope.split("/"):
            self.key = hmac.digest(self.key, word.encode(), "sha256")

    def sign(self, kind: str, *lines: str) -> str:
        return hmac.digest(self.key, "\n".join([kind, self.date, self.scope, *lines]).encode(), "sha256").hex()

    def sign_request(self, method: str, path: str, query: Headers, headers: Headers, payload_hash: str) -> str:
        lines = [f"{name}:{value}" for name, value in sorted(headers.items())]
        canonical = "\n".join([method, path, query_text(query), *lines, "", ";".join(sorted(headers)), payload_hash])
        return self.sign("AWS4-HMAC-SHA256", sha256(canonical.encode()))

    def sign_chunks(self, signature: str, body: bytes) -> bytes:
        framed = []
        for chunk in [*chunks(body), b""]:
            signature = self.sign("AWS4-HMAC-SHA256-PAYLOAD", signature, sha256(b""), sha256(chunk))
            framed.append(b"%x;chunk-signature=%b\r\n%b\r\n" % (len(chunk), signature.encode(), chunk))
        return b"".join(framed)


def query_text(query: Headers) -> str:
    return urlencode(sorted(query.items()), quote_via=quote)


def chunks(body: bytes) -> list[bytes]:
    return [body[start : start + CHUNK_BYTES] for start in range(0, len(body), CHUNK_BYTES)]


def with_trailer(body: bytes) -> bytes:
    framed = b"".join(b"%x\r\n%b\r\n" % (len(chunk), chunk) for chunk in chunks(body))
    return b"%b0\r\nx-amz-checksum-crc32:%b\r\n\r\n" % (framed, checksum("crc32", body).encode())


class Client:
    """One connection to one bucket. After `close`, the next request connects again."""

    def __init__(self, access: Access, bucket: str) -> None:
        self.access, self.bucket, self.host = access, bucket, urlsplit(access.endpoint).netloc
        self.connection = http.client.HTTPConnection(self.host, timeout=TIMEOUT_S)
        if access.ca_file:
            trust = ssl.create_default_context(cafile=access.ca_file)
            self.connection = http.client.HTTPSConnection(self.host, timeout=TIMEOUT_S, context=trust)

    def close(self) -> None:
        self.connection.close()

    def send(
        self, method: str, target: str, body: bytes = b"", headers: Headers | None = None, how: Payload = Payload.SIGNED, status: int = 200
    ) -> Answer:
        """`target` is a key, a query after `?`, or both. Any other status is an error, or the training would cover only refusals."""
        key, _, parameters = target.partition("?")
        path, query = quote(f"/{self.bucket}/{key}".removesuffix("/")), dict(parse_qsl(parameters, keep_blank_values=True))
        signer, headers = Signer(self.access), {"host": self.host, **(headers or {})}
        if how == Payload.PRESIGNED:
            query |= {"X-Amz-Algorithm": "AWS4-HMAC-SHA256", "X-Amz-Credential": signer.credential, "X-Amz-Date": signer.date}
            query |= {"X-Amz-Expires": "600", "X-Amz-SignedHeaders": ";".join(sorted(headers))}
            query["X-Amz-Signature"] = signer.sign_request(method, path, query, headers, Payload.UNSIGNED)
        else:
            headers |= {"x-amz-date": signer.date, "x-amz-content-sha256": sha256(body) if how == Payload.SIGNED else how}
            if how in (Payload.TRAILER, Payload.SIGNED_CHUNKS):
                headers |= {"content-encoding": "aws-chunked", "x-amz-decoded-content-length": str(len(body))}
            if how == Payload.TRAILER:
                headers["x-amz-trailer"], body = "x-amz-checksum-crc32", with_trailer(body)
            signature = signer.sign_request(method, path, query, headers, headers["x-amz-content-sha256"])
            proof = f"Credential={signer.credential}, SignedHeaders={';'.join(sorted(headers))}, Signature={signature}"
            headers["authorization"] = f"AWS4-HMAC-SHA256 {proof}"
            if how == Payload.SIGNED_CHUNKS:
                body = signer.sign_chunks(signature, body)
        self.connection.request(method, f"{path}?{query_text(query)}".removesuffix("?"), body or None, headers)
        response = self.connection.getresponse()
        answer = Answer(response.headers, response.read())
        if response.status != status:
            raise RuntimeError(f"{method} {path}?{parameters} ({how}) got {response.status}, not {status}: {answer.body[:300]!r}")
        return answer
