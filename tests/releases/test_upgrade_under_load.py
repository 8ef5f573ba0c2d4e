"""One server with six disks, and two servers with a witness, are upgraded under load as docs/operate/upgrade.md says."""

import json
import random
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from hashlib import sha256
from itertools import count, product

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from fixtures.cluster import until
from fixtures.contents import MIB, PART_BYTES_MIN, set_versioning
from fixtures.rack import Rack, Shape
from fixtures.site import PROGRESS_S_MAX
from fixtures.witness import founded, wait_for_green

pytestmark = [pytest.mark.soak, pytest.mark.timeout(1800)]

BUCKETS, CLIENTS, WRITES_PER_PHASE = ("plain", "versioned"), 3, 40
# A write without a size is a deletion.
SIZES = (4096, MIB + 1, None)
UNDELIVERED = {"catching_up", "fragments_missing", "writes_waiting", "strays", "strays_stay"}


def digest(body):
    return body and sha256(body).hexdigest()


class Load:
    """Each client has its own keys. No request is retried, and only a machine that the test restarts may fail one."""

    def __init__(self, servers):
        self.s3 = {server: server.s3() for server in servers}
        # A read of a bucket, a key and a version may return any of these digests. None stands for "no such key".
        self.expected = {}
        self.down, self.written, self.is_over = None, Counter(), threading.Event()

    @contextmanager
    def running(self):
        """One multipart upload in each bucket stays open for the whole block."""
        s3, parts = next(iter(self.s3.values())), [random.randbytes(PART_BYTES_MIN), random.randbytes(MIB)]
        for bucket in BUCKETS:
            s3.create_bucket(Bucket=bucket)
        set_versioning(s3, "versioned", "Enabled")
        uploads = [{"Bucket": bucket, "Key": "parts"} for bucket in BUCKETS]
        uploads = [upload | {"UploadId": s3.create_multipart_upload(**upload)["UploadId"]} for upload in uploads]
        first_etags = [s3.upload_part(**upload, PartNumber=1, Body=parts[0])["ETag"] for upload in uploads]
        with ThreadPoolExecutor(CLIENTS) as pool:
            self.clients = [pool.submit(self.run, client) for client in range(CLIENTS)]
            try:
                yield self
            finally:
                self.is_over.set()
                for client in self.clients:
                    client.result()
        for upload, first in zip(uploads, first_etags, strict=True):
            second = s3.upload_part(**upload, PartNumber=2, Body=parts[1])["ETag"]
            listed = [{"PartNumber": 1, "ETag": first}, {"PartNumber": 2, "ETag": second}]
            s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": listed})
            self.expected[upload["Bucket"], "parts", None] = {digest(b"".join(parts))}

    def run(self, client):
        keys, numbers = {bucket: [] for bucket in BUCKETS}, count()
        while not self.is_over.wait(0.2):
            server, bucket, size = (random.choice(choices) for choices in (list(self.s3), BUCKETS, SIZES))
            if not keys[bucket] or random.random() < 0.2:
                keys[bucket].append(f"{client}/{next(numbers)}")
            key, was_down = random.choice(keys[bucket]), self.down is server
            try:
                self.assert_is_read(server, bucket, key)
                # A write without an answer may take effect later, so its key is never written again.
                keys[bucket].remove(key)
                self.write(server, bucket, key, size)
                keys[bucket].append(key)
            except (BotoCoreError, ClientError) as error:
                is_outage = isinstance(error, BotoCoreError) or error.response["ResponseMetadata"]["HTTPStatusCode"] == 503
                assert is_outage and (was_down or self.down is server), f"{server.host}: {error}"

    def write(self, server, bucket, key, size):
        s3, body, written = self.s3[server], size and random.randbytes(size), self.written
        self.expected.setdefault((bucket, key, None), {None}).add(digest(body))
        answer = s3.put_object(Bucket=bucket, Key=key, Body=body) if body else s3.delete_object(Bucket=bucket, Key=key)
        self.expected[bucket, key, None] = {digest(body)}
        if body and bucket == "versioned":
            self.expected[bucket, key, answer["VersionId"]] = {digest(body)}
        written[server, bucket, size] += 1

    def assert_is_read(self, server, bucket, key, version=None):
        s3 = self.s3[server]
        try:
            found = digest(s3.get_object(Bucket=bucket, Key=key, **({"VersionId": version} if version else {}))["Body"].read())
        except s3.exceptions.NoSuchKey:
            found = None
        assert found in self.expected.get((bucket, key, version), {None}), f"{bucket}/{key}, version {version}, through {server.host}"

    def assert_all_is_read(self, *servers):
        for server, name in product(servers, self.expected):
            self.assert_is_read(server, *name)

    def wait_for_writes(self, phase):
        """Each running server must acknowledge each kind of write. A write that began before this call does not count."""
        written = self.written = Counter()
        kinds = set(product(self.s3.keys() - {self.down}, BUCKETS, SIZES))

        def has_enough_writes():
            assert not any(client.done() for client in self.clients), "a client has failed"
            return kinds <= set(written.copy()) and written.copy().total() >= WRITES_PER_PHASE

        until(has_enough_writes, PROGRESS_S_MAX)
        print(f"{phase}: {written.copy().total()} writes were acknowledged")


def has_caught_up(machine):
    """This is the manual's second step."""
    done = machine.holdfast("cluster", "status", "--details", "--json", check=False)
    return done.returncode == 0 and not UNDELIVERED & {finding["kind"] for finding in json.loads(done.stdout)["findings"]}


def upgrade(load, machines, launch, binary, promise):
    def wait_for_releases():
        wanted = {(machine.host, machine.holdfast("--version").stdout.split()[1]) for machine in machines}
        for machine in machines:
            machine.wait_for(machine.status, lambda status: {(one["host"], one["version"]) for one in status["members"]} == wanted)
        return sorted(wanted)

    member_count = len(machines[0].status()["members"])
    with load.running():
        load.wait_for_writes(old := wait_for_releases())
        for machine in machines:
            load.down = machine
            machine.stop()
            if len(machines) > 1:
                load.wait_for_writes(f"{machine.host} is down")
            machine.binary = binary
            launch(machine)
            machine.wait_for_members(member_count)
            load.down = None
            machine.wait_for(partial(has_caught_up, machine), bool)
            load.wait_for_writes(new := wait_for_releases())
    assert not set(old) & set(new), "both programs are of the same release"
    wait_for_green(*machines, promise=promise)
    load.assert_all_is_read(*load.s3)
    report = machines[0].result("repair")
    assert (report["damaged"], report["lost"]["count"], report["unhealed"]["count"], report["left_out"]) == (0, 0, 0, []), report


@pytest.fixture
def old_machine(new_machine, old_binary):
    def make(host):
        machine = new_machine(host)
        machine.binary = old_binary
        return machine

    return make


def test_one_server_with_six_disks(old_machine, work, binary):
    rack = Rack(old_machine, work, Shape(1, 6, "Can lose 2 disks"))
    server, load = rack.first, Load([rack.first])
    upgrade(load, [server], rack.launch, binary, rack.shape.sentence)
    assert server.result("locate", "hf://plain/parts")["codes"] == ["4+2"]
    rack.lose((0, 0))
    rack.wait_until_ready()
    load.assert_all_is_read(server)
    assert server.panics() == []


def test_two_servers_and_a_witness(old_machine, work, binary):
    a, b, witness = machines = [old_machine(host) for host in "abw"]
    # `launch` passes only the flags of a server.
    witness.variables["HOLDFAST_WITNESS"] = "true"
    with founded(machines, work, 1) as launch:
        load = Load([a, b])
        upgrade(load, machines, launch, binary, "Can lose 1 host.")
        # Server b must now serve what it missed during its own upgrade.
        a.power_off()
        load.assert_all_is_read(b)
    assert [panic for machine in machines for panic in machine.panics()] == []
