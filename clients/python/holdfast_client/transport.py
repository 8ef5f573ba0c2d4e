"""Sends the requests of the generated methods, and fails over to another node where that is safe.

A write goes to a second node only if the first has certainly not carried it out: the same request twice could create two
access keys. Each request has its own connection, because on a reused one a write that was never received looks like
one whose answer was lost. That costs a handshake for each call.
"""

import io
import json
import re
import ssl
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import IO, Any, Generic, TypeVar, cast
from urllib.parse import SplitResult, quote, urlsplit

from .errors import HoldfastError, Unavailable, UsageError, from_answer
from .response import PIECE_BYTES, Response
from .signature import AccessKey, AdminToken

Body = bytes | IO[bytes] | Iterable[bytes]
T = TypeVar("T")

CONNECT_TIMEOUT_S = 3.0
# A node answers a request that it cannot finish after 30 s, so a longer silence means that it is down.
TIMEOUT_S = 45.0
_CHECK_NODES = "check the endpoints, and with `holdfast cluster status` that the nodes are up"
_CHECK_PORT = "use the REST port of a node (9001, not the S3 port)"


@dataclass
class Request(Generic[T]):
    """A request whose JSON answer is a `T`. Values that are None are left out."""

    method: str
    template: str
    segments: Sequence[str] = ()
    query: Mapping[str, object] = field(default_factory=dict)
    headers: Mapping[str, object] = field(default_factory=dict)
    json: object = None
    body: Body = b""

    @property
    def is_write(self) -> bool:
        return self.method not in ("GET", "HEAD")


class Transport:
    def __init__(
        self,
        endpoints: str | Sequence[str],
        credentials: AccessKey | AdminToken,
        *,
        ca_file: str | None = None,
        timeout_s: float | None = TIMEOUT_S,
    ) -> None:
        """`endpoints` are URLs of REST ports. `timeout_s` limits each silence of a node, not the whole call."""
        texts = endpoints.split(",") if isinstance(endpoints, str) else endpoints
        self._endpoints = [_parse_endpoint(text.strip()) for text in texts if text.strip()]
        if not self._endpoints:
            raise UsageError("no REST endpoint is set", "set HOLDFAST_REST_ENDPOINT, for example to http://127.0.0.1:9001")
        if not isinstance(credentials, (AccessKey, AdminToken)):
            raise UsageError(f"credentials cannot be a {type(credentials).__name__}", "pass AdminToken(token) or AccessKey(key_id, secret)")
        self._tls = _tls_context(ca_file) if any(url.scheme == "https" for url in self._endpoints) else None
        self._credentials, self._timeout_s = credentials, timeout_s
        self._preferred = 0

    def _json(self, request: Request[T]) -> T:
        return cast(T, self._send(request, is_json=True))

    def _stream(self, request: Request[None]) -> Response:
        return cast(Response, self._send(request, is_json=False))

    def _send(self, request: Request[Any], is_json: bool) -> object:
        """Tries each endpoint at most once, beginning with the one that answered last."""
        failures = []
        first, count = self._preferred, len(self._endpoints)
        for index in range(first, first + count):
            endpoint = self._endpoints[index % count]
            self._preferred = index % count
            try:
                connection = self._connect(endpoint)
            except Unavailable as failure:
                failures.append(failure)
                continue
            try:
                return _decode(self._exchange(connection, endpoint, request), request, is_json)
            except Unavailable as failure:
                if request.is_write and failure.status is None:
                    failure.state_changed, failure.what_to_do = None, "check whether the change was made before you repeat it"
                if failure.state_changed is not False or not isinstance(request.body, bytes):
                    self._preferred = (index + 1) % count
                    raise
                failures.append(failure)
        # The answer of a node explains more than a refused connection.
        answered = next((failure for failure in failures if failure.status), None)
        raise answered or Unavailable("; ".join(failure.message for failure in failures), failures[0].what_to_do)

    def _connect(self, url: SplitResult) -> HTTPConnection:
        timeout_s = min(CONNECT_TIMEOUT_S, self._timeout_s or CONNECT_TIMEOUT_S)
        if url.scheme == "https":
            connection: HTTPConnection = HTTPSConnection(url.netloc, timeout=timeout_s, context=self._tls)
        else:
            connection = HTTPConnection(url.netloc, timeout=timeout_s)
        try:
            connection.connect()
        except OSError as error:
            connection.close()
            advice = _CHECK_NODES
            if isinstance(error, ssl.SSLCertVerificationError):
                advice = "check the host name, and set AWS_CA_BUNDLE or `ca_file` to the certificate of the cluster's authority"
            elif isinstance(error, ssl.SSLError):
                advice = "use http:// if the node runs without TLS"
            raise Unavailable(f"cannot connect to {url.netloc}: {error}", advice) from error
        connection.sock.settimeout(self._timeout_s)
        return connection

    def _exchange(self, connection: HTTPConnection, url: SplitResult, request: Request[Any]) -> Response:
        try:
            body = request.body if request.json is None else json.dumps(request.json, ensure_ascii=False).encode()
            is_chunked = self._send_head(connection, url, request, body)
            for piece in _pieces(body, is_chunked):
                try:
                    connection.send(piece)
                except TimeoutError as error:
                    raise Unavailable(f"{url.netloc} does not read the request", _CHECK_NODES) from error
                except OSError:
                    # A node that refuses a request does not read its body, and its answer says why.
                    break
            try:
                return Response(connection.getresponse())
            except (OSError, HTTPException) as error:
                advice = _CHECK_NODES + (". A node with TLS needs https://" if url.scheme == "http" else "")
                raise Unavailable(f"{url.netloc} did not answer: {error!r}", advice) from error
        finally:
            # The response keeps its own reference to the socket. `connection.close()` would close the response, too.
            if connection.sock:
                connection.sock.close()

    def _send_head(self, connection: HTTPConnection, url: SplitResult, request: Request[Any], body: Body) -> bool:
        """Returns whether the body is to be chunked."""
        if "" in request.segments:
            raise UsageError(f"a name in the path of {request.method} {request.template} is empty", "pass a name")
        if isinstance(body, (str, bytearray, memoryview, io.TextIOBase)) or not (isinstance(body, Iterable) or hasattr(body, "read")):
            raise UsageError(f"a body cannot be a {type(body).__name__}", "pass bytes, or a file that was opened with 'rb'")
        # Slashes are encoded, too, so that no proxy resolves `a/../b`.
        path = url.path.rstrip("/") + request.template.format(*(quote(segment, safe="") for segment in request.segments))
        pairs = sorted((name, quote(text, safe="")) for name, value in request.query.items() for text in _texts(value))
        query = "&".join(f"{name}={text}" for name, text in pairs)
        headers = {name.lower(): text for name, value in request.headers.items() for text in _texts(value)} | {"host": url.netloc}
        if request.json is not None:
            headers["content-type"] = "application/json"
        self._credentials.authorize(request.method, path, query, headers, body if isinstance(body, bytes) else None)
        length = _length(body)
        if length is not None:
            headers["content-length"] = str(length)
        elif "content-length" not in headers:
            headers["transfer-encoding"] = "chunked"
        connection.putrequest(request.method, f"{path}?{query}" if query else path, skip_host=True, skip_accept_encoding=True)
        for name, text in headers.items():
            if not re.fullmatch(r"[\w.-]+", name, re.ASCII) or re.search(r"[\0-\x08\n-\x1f\x7f]", text):
                raise UsageError(f"the header {name!r} has a character that HTTP forbids", "remove line breaks and control characters")
            connection.putheader(name, text.encode())
        # If the connection has broken, reading the answer reports it.
        with suppress(OSError):
            connection.endheaders()
        return "transfer-encoding" in headers


def read_text(path: str, what: str) -> str:
    """Reads a file as editors save it: UTF-8 or UTF-16, with or without a byte order mark."""
    try:
        with open(path, "rb") as file:
            data = file.read()
        return data.decode("utf-16" if data[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig").strip()
    except (OSError, UnicodeError) as error:
        raise UsageError(f"the {what} {path} cannot be read: {error}", "check the path, and that the file is text") from error


def _tls_context(ca_file: str | None) -> ssl.SSLContext:
    if ca_file is None:
        return ssl.create_default_context()
    try:
        # Comments may be in any language. Empty text would select the system's authorities.
        return ssl.create_default_context(cadata=read_text(ca_file, "CA file").encode("ascii", "ignore").decode() or "\n")
    except ssl.SSLError as error:
        raise UsageError(f"the CA file {ca_file} has no certificate", "use a PEM file, as `holdfast authority` prints it") from error


def _parse_endpoint(text: str) -> SplitResult:
    with suppress(ValueError):
        url = urlsplit(text)
        if url.scheme in ("http", "https") and url.hostname and url.port != 0 and re.fullmatch(r"[!-?A-~]+", text):
            if url.path.rstrip("/").endswith("/console"):
                raise UsageError(f"{text!r} is the address of the console, not of the REST API", "end the endpoint before /console")
            return url
    raise UsageError(f"{text!r} is not an http or https endpoint", "write for example http://127.0.0.1:9001")


def _texts(value: object) -> list[str]:
    values = value if isinstance(value, (list, tuple)) else [value]
    return [json.dumps(one) if isinstance(one, bool) else str(one) for one in values if one is not None]


def _length(body: Body) -> int | None:
    if isinstance(body, bytes):
        return len(body)
    if isinstance(body, io.IOBase) and body.seekable():
        start, end = body.tell(), body.seek(0, io.SEEK_END)
        body.seek(start)
        return end - start
    return None


def _pieces(body: Body, is_chunked: bool) -> Iterator[bytes]:
    """Small pieces, because the timeout of a socket covers the whole of one `send`."""
    source = io.BytesIO(body) if isinstance(body, bytes) else body
    # Iterating over a file would yield its lines, which may have any length.
    for piece in iter(lambda: source.read(PIECE_BYTES), b"") if hasattr(source, "read") else source:
        # An empty chunk would end the body.
        if piece:
            yield b"%x\r\n%b\r\n" % (len(piece), piece) if is_chunked else piece
    if is_chunked:
        yield b"0\r\n\r\n"


def _decode(response: Response, request: Request[Any], is_json: bool) -> object:
    # An object may have been stored with any headers, but only REST's answers have a context.
    if "x-amz-request-id" in response.headers and response.context is None:
        response.close()
        raise UsageError("the endpoint is the port for S3, not for REST", _CHECK_PORT)
    is_success = response.status < 300 or response.status == 304
    if is_success and not is_json:
        return response
    with response:
        data = response.read()
    try:
        answer = json.loads(data)
    except ValueError:
        answer = None
    if not isinstance(answer, dict):
        if is_success:
            raise HoldfastError("the answer is not a JSON object", _CHECK_PORT, state_changed=None if request.is_write else False)
        answer = {}
    # A key that does not exist has metadata, too, which come with the status 404.
    if is_success or (is_json and response.status == 404 and answer.get("status") == "success"):
        return answer
    raise from_answer(response.status, answer, response.headers["x-request-id"], request.is_write)
