"""An S3 client that costs a tenth of boto3's CPU, and never retries. It signs by AWS Signature Version 4."""

import hashlib
import hmac
import http.client
import time
from typing import NamedTuple
from urllib.parse import parse_qsl, quote, urlsplit
from xml.etree import ElementTree

from fixtures.machine import ACCESS_KEY, SECRET_KEY

# A node answers 503 after 20 s at the latest.
ANSWER_S_MAX = 60


class Answer(NamedTuple):
    # 0 if the connection broke. The body then has what had arrived.
    status: int
    headers: dict
    body: bytes

    def elements(self, name):
        """The children of each XML element of this name."""
        found = ElementTree.fromstring(self.body).iterfind(f".//{{*}}{name}")
        return [{child.tag.rpartition("}")[2]: child.text for child in element} for element in found]

    @property
    def code(self):
        return self.body.partition(b"<Code>")[2].partition(b"<")[0].decode() if self.status >= 400 else ""

    def __str__(self):
        return f"{self.status} {self.code}" if self.status else f"a broken connection ({self.headers['error']})"


def signed(method, host, target, key, headers):
    date = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    scope = f"{date[:8]}/us-east-1/s3/aws4_request"
    headers = dict(sorted({**headers, "host": host, "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": date}.items()))
    path, _, query = target.partition("?")
    pairs = "&".join(sorted(f"{quote(name, '')}={quote(value, '')}" for name, value in parse_qsl(query, keep_blank_values=True)))
    request = "\n".join([method, path, pairs, *map(":".join, headers.items()), "", ";".join(headers), "UNSIGNED-PAYLOAD"])
    signature = f"AWS4{key[1]}".encode()
    for text in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{date}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"]:
        signature = hmac.digest(signature, text.encode(), "sha256")
    proof = f"Credential={key[0]}/{scope}, SignedHeaders={';'.join(headers)}, Signature={signature.hex()}"
    return headers | {"authorization": f"AWS4-HMAC-SHA256 {proof}"}


def ask(endpoint, method, target, body=b"", headers=None, key=(ACCESS_KEY, SECRET_KEY)):
    """Each request has a connection of its own, so that the requests to a shared port reach all workers."""
    host = urlsplit(endpoint).netloc
    connection = http.client.HTTPConnection(host, timeout=ANSWER_S_MAX)
    try:
        connection.request(method, target, body, signed(method, host, target, key, headers or {}))
        response = connection.getresponse()
        return Answer(response.status, {name.lower(): value for name, value in response.getheaders()}, response.read())
    except (OSError, http.client.HTTPException) as error:
        return Answer(0, {"error": type(error).__name__}, getattr(error, "partial", b""))
    finally:
        connection.close()
