"""The types that the commands and the console guess from a file's name.

The commands knew 22 extensions, so a website's fonts, icons and subtitles became `binary/octet-stream`.
"""

import json
import urllib.request

import pytest
from fixtures.site import HTTP

# Release 0.5.0 gave these types, and they stay.
KEPT = {
    "text/html": "html htm",
    "text/css": "css",
    "text/csv": "csv",
    "text/plain": "txt md log",
    "text/javascript": "js mjs",
    "application/json": "json",
    "application/pdf": "pdf",
    "image/png": "png",
    "image/jpeg": "jpg jpeg JPG",
    "image/gif": "gif",
    "image/svg+xml": "svg",
    "image/webp": "webp",
    "video/mp4": "mp4",
    "audio/mpeg": "mp3",
    "application/zip": "zip",
    "application/gzip": "gz tgz tar.gz",
    "application/wasm": "wasm",
    "binary/octet-stream": "unheard-of",
}
TYPES = {ending: kind for kind, endings in KEPT.items() for ending in endings.split()} | {
    "xml": "application/xml",
    "woff": "font/woff",
    "woff2": "font/woff2",
    "otf": "font/otf",
    "ico": "image/vnd.microsoft.icon",
    "avif": "image/avif",
    "MOV": "video/quicktime",
    "webm": "video/webm",
    "vtt": "text/vtt",
    "webmanifest": "application/manifest+json",
    "docx": "application/vnd.openxmlformats-officedocument.wordprocessingml.document",
}


@pytest.mark.cluster(nodes=1)
def test_sync_cp_and_the_console_guess_from_one_table(site, work):
    s3 = site.s3()
    s3.create_bucket(Bucket="web")

    def type_of(key):
        return s3.head_object(Bucket="web", Key=key)["ContentType"]

    (work / "pages").mkdir()
    for ending in TYPES:
        (work / f"pages/a.{ending}").write_text("a")
    site.holdfast("sync", "pages", "hf://web")
    assert {ending: type_of(f"a.{ending}") for ending in TYPES} == TYPES
    site.holdfast("cp", "pages/a.woff2", "hf://web/copied/")
    assert type_of("copied/a.woff2") == "font/woff2"

    def send(method, path, body=None, **headers):
        request = urllib.request.Request(site.cluster.rest_endpoints[0] + path, body, headers, method=method)
        # urllib would give a body the type of a form.
        request.has_header = lambda name: name == "Content-type" or name in request.headers
        with HTTP.open(request, timeout=60) as answer:
            return json.load(answer)

    program = {"Authorization": f"Bearer {site.cluster.environment['HOLDFAST_ADMIN_TOKEN']}"}
    console = program | {"Holdfast-Console": "s" * 32}
    for key, headers, expected in [
        ("b.woff2", console, "font/woff2"),
        ("b.unheard-of", console, "application/octet-stream"),
        ("b.vtt", console | {"Content-Type": "text/plain"}, "text/plain"),
        ("b.xml", program, "binary/octet-stream"),
    ]:
        send("PUT", f"/v1/buckets/web/objects/{key}", b"b", **headers)
        assert type_of(key) == expected
    upload = f"/v1/buckets/web/uploads/c.mov?upload={send('POST', '/v1/buckets/web/uploads/c.mov', **console)['upload']}"
    parts = [{"number": 1, "etag": send("PUT", f"{upload}&part=1", b"c", **console)["etag"]}]
    send("POST", upload, json.dumps({"parts": parts}).encode(), **console, **{"Content-Type": "application/json"})
    assert type_of("c.mov") == "video/quicktime"
