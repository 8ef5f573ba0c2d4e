"""Single S3 requests that the load generator cannot make."""

import hashlib
import hmac
import http.client
import socket
import time
from collections.abc import Iterable
from typing import NamedTuple

from scale.servers import Servers

# On a busy machine, many uploads at once take minutes.
TIMEOUT_S = 600


class Key(NamedTuple):
    id: str
    secret: str


def root_key(servers: Servers) -> Key:
    return Key(servers.flag("access-key"), servers.flag("secret-key"))


def request_head(key: Key, method: str, target: str, length: int, headers: dict[str, str] | None = None) -> bytes:
    """Signs with SigV4. `target` needs no escaping, and its parameters are sorted, each with its `=`."""
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    scope = f"{now[:8]}/us-east-1/s3/aws4_request"
    signed = {"host": "127.0.0.1", "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": now}
    path, _, query = target.partition("?")
    lines = "".join(f"{name}:{value}\n" for name, value in signed.items())
    canonical = "\n".join([method, path, query, lines, ";".join(signed), "UNSIGNED-PAYLOAD"])
    text = "\n".join(["AWS4-HMAC-SHA256", now, scope, hashlib.sha256(canonical.encode()).hexdigest()])
    digest = f"AWS4{key.secret}".encode()
    for part in [*scope.split("/"), text]:
        digest = hmac.digest(digest, part.encode(), "sha256")
    authorization = f"AWS4-HMAC-SHA256 Credential={key.id}/{scope},SignedHeaders={';'.join(signed)},Signature={digest.hex()}"
    fields = signed | (headers or {}) | {"authorization": authorization, "content-length": str(length)}
    return (f"{method} {target} HTTP/1.1\r\n" + "".join(f"{name}: {value}\r\n" for name, value in fields.items()) + "\r\n").encode()


def connect(port: int) -> socket.socket:
    return socket.create_connection(("127.0.0.1", port), timeout=60)


def send(servers: Servers, method: str, target: str, body: Iterable[bytes], length: int) -> int:
    """Sends each piece of the body as it comes, and returns the status."""
    with connect(servers.s3_port()) as connection:
        connection.settimeout(TIMEOUT_S)
        connection.sendall(request_head(root_key(servers), method, target, length))
        for piece in body:
            connection.sendall(piece)
        with http.client.HTTPResponse(connection, method=method) as answer:
            answer.begin()
            answer.read()
            return answer.status


def require(servers: Servers, method: str, target: str, body: bytes = b"") -> None:
    if (status := send(servers, method, target, [body], len(body))) not in (200, 204):
        raise RuntimeError(f"{method} {target} was answered with {status}")
