"""Jobs for servers that keep their users' files in a bucket."""

import hashlib
import json
from urllib.request import Request, urlopen

from django.conf import settings as django_settings
from django.core.files.base import ContentFile
from django.core.files.storage import default_storage
from harness import MIB, WORK, random_bytes, run, write_file
from page import Settings
from processes import answers, running

MANIFEST = "application/vnd.oci.image.manifest.v1+json"


def send(method: str, url: str, body: bytes = b"", kind: str = "application/octet-stream") -> str:
    """Returns the answer's `Location`."""
    with urlopen(Request(url, body, {"Content-Type": kind}, method=method), timeout=120) as answer:
        return str(answer.headers["Location"])


def fetch(url: str) -> bytes:
    with urlopen(Request(url, headers={"Accept": MANIFEST}), timeout=120) as answer:
        assert answer.url == url, f"redirected to {answer.url}"
        return bytes(answer.read())


def push_blob(image: str, blob: bytes, kind: str) -> dict[str, object]:
    digest = f"sha256:{hashlib.sha256(blob).hexdigest()}"
    upload = send("PATCH", send("POST", f"{image}/blobs/uploads/"), blob)
    send("PUT", f"{upload}&digest={digest}")
    return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": digest, "size": len(blob)}


def docker_registry(settings: Settings) -> None:
    address = f"127.0.0.1:{settings.port + 5}"
    config = f"version: 0.1\nhttp:\n  addr: {address}\n{settings.text}\n"
    write_file(WORK / "registry.yml", config.encode())
    # The registry copies a layer of more than 32 MiB to its final key in parts.
    api, layer = f"http://{address}/v2/", random_bytes(33 * MIB)
    image = f"{api}app"
    with running("registry", "docker-registry serve registry.yml", lambda: answers(api)):
        manifest = {
            "schemaVersion": 2,
            "config": push_blob(image, b"{}", "config.v1+json"),
            "layers": [push_blob(image, layer, "layer.v1.tar")],
        }
        pushed = send("PUT", f"{image}/manifests/v1", json.dumps(manifest).encode(), MANIFEST)
        settings.assert_multipart("/blobs/")
        [pulled] = json.loads(fetch(f"{image}/manifests/v1"))["layers"]
        assert fetch(f"{image}/blobs/{pulled['digest']}") == layer
        send("DELETE", pushed)
    run("docker-registry", "garbage-collect", "registry.yml")
    assert not any("/blobs/" in key for key in settings.objects())


def django(settings: Settings) -> None:
    django_settings.configure(STORAGES=settings.variable("STORAGES"))
    name = default_storage.save("uploads/grüße 1.txt", ContentFile(b"hello"))
    assert fetch(default_storage.url(name)) == b"hello"
    with default_storage.open("uploads/video", "wb") as file:
        for _ in range(9):
            file.write(random_bytes(MIB))
    settings.assert_multipart("video")
    with default_storage.open("uploads/video") as file:
        assert file.read() == 9 * random_bytes(MIB)
    default_storage.delete(name)
    assert default_storage.listdir("uploads") == ([], ["video"])
