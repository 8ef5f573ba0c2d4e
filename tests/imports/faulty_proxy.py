"""A proxy before a store, which a test tells how to misbehave.

A fault is a function that takes a `Request`, and returns an `Answer`, or None to close the connection.
"""

import http.client
import threading
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, quote, unquote, urlencode, urlsplit
from xml.etree import ElementTree

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/"
POSITIONS = ("key-marker", "continuation-token", "start-after")


@dataclass
class Answer:
    status: int
    headers: list
    body: bytes
    # The connection is closed after this many bytes of the body.
    cut_at: int | None = None


def answer_of(status, body, content_type="application/xml"):
    return Answer(status, [("Content-Type", content_type), ("Content-Length", str(len(body)))], body)


def error(status, code):
    return answer_of(status, f"<Error><Code>{code}</Code><Message>The proxy says so.</Message></Error>".encode())


class Request:
    def __init__(self, store, method, target, headers):
        self.store, self.method, self.target, self.headers = store, method, target, headers
        address = urlsplit(target)
        self.bucket, _, self.key = unquote(address.path[1:]).partition("/")
        # Without the signature, a retry equals its first attempt.
        self.query = {name: value for name, value in parse_qsl(address.query, keep_blank_values=True) if not name.startswith("X-Amz-")}
        self.identity = (method, address.path, tuple(sorted(self.query.items())), headers.get("Range"))
        self.is_listing = not self.key and bool({"versions", "list-type"} & self.query.keys())
        self.is_download = method == "GET" and bool(self.key) and self.query.keys() <= {"versionId", "partNumber", "x-id"}
        self.position = next((self.query[name] for name in POSITIONS if self.query.get(name)), "")

    def forward(self):
        return self.send(self.target, self.headers)

    def send(self, target, headers):
        with closing(http.client.HTTPConnection(urlsplit(self.store.url).netloc, timeout=60)) as connection:
            connection.request(self.method, target, headers=dict(headers))
            answer = connection.getresponse()
            body = answer.read()
        headers = [(name, value) for name, value in answer.getheaders() if name.lower() not in ("transfer-encoding", "connection")]
        return Answer(answer.status, headers + [("Content-Length", str(len(body)))] * answer.chunked, body)

    def page(self, size, from_start=False):
        """Asks for a smaller page of this listing. That needs a new signature."""
        query = self.query | {"max-keys": min(size, int(self.query.get("max-keys", size)))}
        if query.pop("continuation-token", None):
            query["start-after"] = self.position
        if from_start:
            query = {name: value for name, value in query.items() if name not in (*POSITIONS, "version-id-marker")}
        target = f"/{self.bucket}?{urlencode(query, quote_via=quote)}"
        signed = AWSRequest("GET", self.store.url + target)
        S3SigV4Auth(Credentials(self.store.access_key, self.store.secret_key), "s3", self.store.region).add_auth(signed)
        return Page(self.send(target, signed.headers).body)


class Page:
    """A page of ListObjectVersions or ListObjectsV2, whose keys need no encoding. Its continuation token is a key."""

    def __init__(self, xml):
        self.root = ElementTree.fromstring(xml)
        self.entries = [entry for entry in self.root if entry.find("{*}Key") is not None]
        for entry in self.entries:
            self.root.remove(entry)
        if self.root.findtext("{*}NextContinuationToken"):
            self.continue_after(key_of(self.entries[-1]))

    def continue_after(self, key):
        for name in ("IsTruncated", "NextKeyMarker", "NextVersionIdMarker", "NextContinuationToken"):
            for old in self.root.findall(f"{{*}}{name}"):
                self.root.remove(old)
        marker = "NextKeyMarker" if self.root.tag.endswith("ListVersionsResult") else "NextContinuationToken"
        for name, text in (("IsTruncated", "true"), (marker, key)):
            ElementTree.SubElement(self.root, f"{{{NAMESPACE}}}{name}").text = text

    def answer(self):
        self.root.extend(self.entries)
        return answer_of(200, ElementTree.tostring(self.root, default_namespace=NAMESPACE))


def key_of(entry):
    return unquote(entry.findtext("{*}Key"))


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        # The client may be a node that is killed.
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self):
        proxy = self.server.proxy
        request = Request(proxy.store, self.command, self.path, self.headers)
        proxy.requests.append(request)
        answer = None if proxy.is_away else proxy.fault(request)
        self.close_connection |= answer is None or answer.cut_at is not None
        if answer:
            self.send_response_only(answer.status)
            for name, value in answer.headers:
                self.send_header(name, value)
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(answer.body[: answer.cut_at])

    do_HEAD = do_GET

    def do_PUT(self):
        self.server.proxy.writes.append(self.requestline)
        self.send_error(405)

    do_POST = do_DELETE = do_PUT

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 256


class Proxy:
    def __init__(self, store, port):
        self.store, self.port = store, port
        self.url = f"http://127.0.0.1:{port}"
        self.requests, self.writes = [], []
        self.is_away = True
        self.recover()

    def recover(self):
        self.fault = Request.forward
        if self.is_away:
            self.server = Server(("127.0.0.1", self.port), Handler)
            self.server.proxy, self.is_away = self, False
            threading.Thread(target=self.server.serve_forever, args=[0.05], daemon=True).start()

    def go_away(self):
        """Refuses new connections, and closes the open ones at their next request."""
        if not self.is_away:
            self.is_away = True
            self.server.shutdown()
            self.server.server_close()

    @contextmanager
    def stalling(self, condition):
        """Requests of this kind get no answer before the block ends. Yields an event that is set by the first of them."""
        has_stalled, may_go_on, earlier = threading.Event(), threading.Event(), self.fault

        def stall(request):
            if condition(request):
                has_stalled.set()
                may_go_on.wait()
            return earlier(request)

        self.fault = stall
        try:
            yield has_stalled
        finally:
            self.fault = earlier
            may_go_on.set()
