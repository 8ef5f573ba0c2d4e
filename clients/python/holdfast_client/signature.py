"""Credentials, and AWS Signature Version 4 for the service `s3`. The admin token signs, too, so it stays on this machine."""

import hashlib
import hmac
import time
from dataclasses import dataclass, field
from functools import cached_property

from .errors import UsageError
from .fingerprint import TOKEN_BYTES_MAX, fingerprint

# The REST API accepts any region.
_REGION = "us-east-1"


@dataclass(frozen=True)
class AccessKey:
    key_id: str
    secret: str = field(repr=False)
    session_token: str | None = field(default=None, repr=False)

    def authorize(self, method: str, path: str, query: str, headers: dict[str, str], body: bytes | None) -> None:
        """Signs all `headers`, whose names are in lower case. `query` is canonical already. A streamed body is None."""
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        payload = "UNSIGNED-PAYLOAD" if body is None else hashlib.sha256(body).hexdigest()
        headers |= {"x-amz-date": now, "x-amz-content-sha256": payload}
        if self.session_token:
            headers["x-amz-security-token"] = self.session_token
        names = sorted(headers)
        lines = b"".join(name.encode() + b":" + b" ".join(headers[name].encode().split()) + b"\n" for name in names)
        request = f"{method}\n{path}\n{query}\n".encode() + lines + f"\n{';'.join(names)}\n{payload}".encode()
        scope = f"{now[:8]}/{_REGION}/s3/aws4_request"
        digest = f"AWS4{self.secret}".encode()
        for text in (*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request).hexdigest()}"):
            digest = hmac.digest(digest, text.encode(), "sha256")
        credential = f"Credential={self.key_id}/{scope}"
        headers["authorization"] = f"AWS4-HMAC-SHA256 {credential}, SignedHeaders={';'.join(names)}, Signature={digest.hex()}"


@dataclass(frozen=True)
class AdminToken:
    token: str = field(repr=False)
    bearer: bool = False
    """Sends the token itself, as release 0.2.0 and proxies that change requests need. Use it only over TLS or loopback."""

    @cached_property
    def _key(self) -> AccessKey:
        if not 0 < len(self.token.encode()) <= TOKEN_BYTES_MAX:
            raise UsageError(f"the admin token is empty, or longer than {TOKEN_BYTES_MAX} bytes", "use the one that `holdfast env` prints")
        return AccessKey(f"admin~{fingerprint(self.token.encode())}", self.token)

    def authorize(self, method: str, path: str, query: str, headers: dict[str, str], body: bytes | None) -> None:
        if self.bearer:
            headers["authorization"] = f"Bearer {self.token}"
        else:
            self._key.authorize(method, path, query, headers, body)
