"""Single S3 requests that the load generator cannot make."""

import http.client
from collections.abc import Iterable

from neighbours import Key, connect, request_head

from scale.servers import Servers

# On a busy machine, many uploads at once take minutes.
TIMEOUT_S = 600


def send(servers: Servers, method: str, target: str, body: Iterable[bytes], length: int) -> int:
    """Sends each piece of the body as it comes, and returns the status."""
    with connect(int(servers.flag("endpoint").rpartition(":")[2])) as connection:
        connection.settimeout(TIMEOUT_S)
        connection.sendall(request_head(Key(servers.flag("access-key"), servers.flag("secret-key")), method, target, length))
        for piece in body:
            connection.sendall(piece)
        with http.client.HTTPResponse(connection, method=method) as answer:
            answer.begin()
            answer.read()
            return answer.status


def require(servers: Servers, method: str, target: str, body: bytes = b"") -> None:
    if (status := send(servers, method, target, [body], len(body))) != 200:
        raise RuntimeError(f"{method} {target} was answered with {status}")
