"""An upgrade from release 0.3.0 changes no quorums, and after `cluster erasure auto` all that it wrote survives two lost disks (rule T2).

The cluster is upgraded stopped. Clients then write through a gateway while the default rises.
"""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import cycle

import pytest
from botocore.exceptions import ClientError
from fixtures.cluster import until
from fixtures.operations import PLAIN, READS, WRITES, Operations, body_of
from fixtures.rack import Rack, Shape
from fixtures.site import PROGRESS_S_MAX

pytestmark = [pytest.mark.soak, pytest.mark.heavy, pytest.mark.timeout(1800)]

ALL = READS | WRITES
SHAPES = {
    "1x6": Shape(1, 6, "Can lose 2 disks"),
    "3x2": Shape(3, 2, "Can lose 2 disks or 1 host"),
    "3x2-coded": Shape(3, 2, "Can lose 2 disks or 1 host", commands=("cluster erasure 4+2",)),
}


class Writer:
    """Puts bodies that lie in a row, in copies of a chunk, and in fragments."""

    def __init__(self, s3):
        self.s3, self.sizes, self.refusals, self.is_over = s3, {}, [], threading.Event()
        s3.create_bucket(Bucket="load")

    @contextmanager
    def running(self):
        with ThreadPoolExecutor(1) as pool:
            thread = pool.submit(self.run)
            try:
                yield self
            finally:
                self.is_over.set()
                thread.result()

    def run(self):
        for number, size in enumerate(cycle([1000, 100_000, 400_000])):
            if self.is_over.wait(0.2):
                return
            try:
                self.s3.put_object(Bucket="load", Key=str(number), Body=body_of(str(number), size))
                self.sizes[str(number)] = size
            except ClientError as error:
                self.refusals.append(error)

    def wait_for_writes(self):
        wanted = len(self.sizes) + 6
        until(lambda: len(self.sizes) >= wanted, PROGRESS_S_MAX)

    def assert_all_is_read(self, s3):
        for key, size in self.sizes.items():
            is_intact = s3.get_object(Bucket="load", Key=key)["Body"].read() == body_of(key, size)
            assert is_intact, key


def quorums(machine, bucket):
    shown = machine.get(f"/v1/buckets/{bucket}")
    return [shown[name] for name in "nrw"]


@pytest.mark.parametrize("shape", SHAPES.values(), ids=SHAPES)
def test_an_upgraded_cluster_survives_two_lost_disks_after_auto(new_machine, work, binary, binary_0_3, shape):
    def old_machine(host):
        machine = new_machine(host)
        machine.binary = binary_0_3
        return machine

    rack = Rack(old_machine, work, shape)
    rack.wait_until_ready()
    first, operations = rack.first, Operations(rack.first.s3())
    assert operations.served(first.s3()) == ALL
    for machine in rack.paths:
        machine.stop()
        machine.binary = binary
    rack.start(rack.paths)
    rack.wait_until_ready()
    with first.gateway(rack.paths[first][0]) as gateway:
        with Writer(first.s3(gateway)).running() as writer:
            writer.wait_for_writes()
            assert quorums(first, PLAIN) == [3, 2, 2]
            first.wait_for(first.status, lambda status: status["tolerance"].startswith("Can lose 1 disk"))

            first.holdfast("cluster", "erasure", "auto", "--yes")
            first.wait_for(first.status, lambda status: status["tolerance"].startswith(shape.sentence))
            first.s3(gateway).create_bucket(Bucket="by-gateway")
            assert quorums(first, PLAIN) == quorums(first, "by-gateway") == [5, 3, 3]
            writer.wait_for_writes()
        assert writer.refusals == []

        rack.lose((0, shape.hosts - 1))
        rack.wait_until_ready()
        for s3 in (first.s3(), first.s3(gateway)):
            assert operations.served(s3) == ALL
            writer.assert_all_is_read(s3)
    rack.bring_new_hardware()
    rack.follow_the_status()
    writer.assert_all_is_read(first.s3())
