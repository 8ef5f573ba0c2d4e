"""Each upload once reserved 6 MiB before its first byte, so a node with little to do refused a crowd of slow clients."""

import base64
import hashlib
import os
import re
import socket
import urllib.request
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from fixtures.cluster import until

MIB = 1 << 20
CROWD = 200
STEP_BYTES = 20_000
SECRET = b"no disk may see this. " * 250_000
CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
CUSTOMER_HEADERS = {
    "x-amz-server-side-encryption-customer-algorithm": "AES256",
    "x-amz-server-side-encryption-customer-key": base64.b64encode(b"k" * 32).decode(),
    "x-amz-server-side-encryption-customer-key-md5": base64.b64encode(hashlib.md5(b"k" * 32).digest()).decode(),
}


class Upload:
    """A presigned put whose body the test sends step by step."""

    def __init__(self, s3, key, body, is_encrypted=False):
        self.key, self.body, self.sent = key, body, 0
        self.encryption = CUSTOMER if is_encrypted else {}
        url = urlsplit(s3.generate_presigned_url("put_object", Params={"Bucket": "crowd", "Key": key, **self.encryption}))
        headers = {"host": url.netloc, "content-length": len(body), **(CUSTOMER_HEADERS if is_encrypted else {})}
        lines = [f"PUT {url.path}?{url.query} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), "", ""]
        self.stream = socket.create_connection((url.hostname, url.port), timeout=60)
        self.stream.sendall("\r\n".join(lines).encode())

    def send(self, count):
        piece = memoryview(self.body)[self.sent :][:count]
        self.stream.sendall(piece)
        self.sent += len(piece)

    def finish(self):
        self.send(len(self.body))
        with self.stream:
            return int(self.stream.recv(4096).split()[1])


def metric(cluster, name):
    with urllib.request.urlopen(f"{cluster.rest_endpoints[0]}/metrics") as page:
        return int(re.search(rf"^{name} (\d+)", page.read().decode(), re.MULTILINE)[1])


def spill_files(pid):
    return [link for link in Path(f"/proc/{pid}/fd").iterdir() if ".spill-" in os.path.realpath(link)]


@pytest.mark.soak
# With so few connections allowed, most of the crowd gets small buffers.
@pytest.mark.cluster(nodes=1, settings=["body_memory=33554432", "connections_max=819", "secrets_without_tls=true"])
def test_a_crowd_of_slow_uploads_shares_the_memory_of_two(cluster):
    s3, pid = cluster.s3(), int(cluster.environment["HOLDFAST_PIDS"])
    s3.create_bucket(Bucket="crowd")
    plain = os.urandom(9 * MIB)
    sizes = [100_000, MIB, 4 * MIB, 4 * MIB + 1, 8 * MIB, 9 * MIB]
    uploads = [Upload(s3, f"plain/{size}", plain[:size]) for size in sizes]
    uploads += [Upload(s3, f"secret/{number}", SECRET, is_encrypted=True) for number in range(4)]
    abandoned = [Upload(s3, f"abandoned/{number}", plain) for number in range(CROWD)]

    def all_are_spilled():
        for upload in uploads + abandoned:
            upload.send(STEP_BYTES if upload.sent < 2 * MIB else 1_000)
        return metric(cluster, "holdfast_spill_bytes") > CROWD * MIB // 2

    until(all_are_spilled)
    (spill,) = spill_files(pid)
    with spill.open("rb") as file:
        while block := file.read(4 * MIB):
            assert SECRET[:22] not in block
    s3.put_object(Bucket="crowd", Key="fast", Body=plain)
    for upload in uploads:
        upload.send(len(upload.body))
    assert [upload.finish() for upload in uploads] == [200] * len(uploads)
    for upload in uploads:
        assert s3.get_object(Bucket="crowd", Key=upload.key, **upload.encryption)["Body"].read() == upload.body, upload.key
    peak_kib = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1])
    assert peak_kib < 200 << 10
    assert metric(cluster, "holdfast_spill_failures_total") == 0

    # A spilled chunk that the disk has changed is refused.
    with spill.open("r+b") as file:
        for offset in range(0, spill.stat().st_size, 4 * MIB):
            os.pwrite(file.fileno(), b"damaged on disk", offset)
    damaged = abandoned.pop()
    damaged.send(4 * MIB - damaged.sent)
    assert int(damaged.stream.recv(4096).split()[1]) == 503
    assert metric(cluster, "holdfast_spill_failures_total") == 1

    for upload in [damaged, *abandoned]:
        upload.stream.close()
    until(lambda: metric(cluster, "holdfast_spill_bytes") == 0 and not spill_files(pid))
    assert "Contents" not in s3.list_objects_v2(Bucket="crowd", Prefix="abandoned/")
