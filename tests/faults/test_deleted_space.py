"""Deleted objects of up to 32 KiB kept their space, so a disk stayed full although its store was empty."""

import random
import shutil
import time
from contextlib import contextmanager

import pytest
from fixtures.cluster import running, until
from fixtures.contents import MIB
from fixtures.site import Site
from fixtures.small_disk import small_disk

pytestmark = pytest.mark.soak
SIZE = 30 << 10
# The journal that is being written, the ballast, and the records of the deleted keys.
FIXED_BYTES = 120 * MIB


@contextmanager
def node_on_disk(binary, work, size):
    with small_disk(work / "disk", size) as disk, running(binary, disk, nodes=1) as cluster:
        site = Site(binary, cluster, work)
        site.s3().create_bucket(Bucket="small")
        yield site, lambda: shutil.disk_usage(disk).used


def body(number):
    return random.Random(number).randbytes(SIZE)


def put(site, number):
    with site.request("PUT", f"/v1/buckets/small/objects/{number}", body(number)) as answer:
        assert answer.status < 300 or b"disk_full" in answer.read()
        return answer.status < 300


def fill(site, first):
    """Writes until the disk has stayed full for longer than the store needs to free its old journals."""
    number, stored_at = first, time.monotonic()
    while time.monotonic() < stored_at + 8:
        if put(site, number):
            number, stored_at = number + 1, time.monotonic()
        else:
            time.sleep(0.5)
    return range(first, number)


def delete(site, numbers):
    s3, objects = site.s3(), [{"Key": str(number)} for number in numbers]
    for first in range(0, len(objects), 500):
        assert "Errors" not in s3.delete_objects(Bucket="small", Delete={"Objects": objects[first : first + 500]})


def assert_intact(site, numbers):
    for number in numbers:
        with site.request("GET", f"/v1/buckets/small/objects/{number}") as answer:
            assert answer.read() == body(number), number


@pytest.mark.parametrize("disk_mib", [100, pytest.param(600, marks=pytest.mark.heavy)])
def test_a_full_disk_gets_its_space_back_without_new_writes(binary, work, disk_mib):
    with node_on_disk(binary, work, disk_mib * MIB) as (site, used):
        numbers = fill(site, 0)
        for deleted, kept in ((numbers[::2], numbers[1::2]), (numbers[1::2], [])):
            before = used()
            delete(site, deleted)
            if not kept:
                site.holdfast("cluster", "free-space")
            wanted = before - 0.8 * SIZE * len(deleted)
            until(lambda wanted=wanted: used() < wanted, 90)
            assert_intact(site, kept)
            print(f"{len(kept)} of {len(numbers)} objects: {before // MIB} MiB became {used() // MIB}")
        assert "disk_full" not in site.findings() and site.rest("GET", "/v1/overview")["room"]["bytes"] > 0
        again = fill(site, numbers.stop)
        print(f"{len(again)} objects fit again")
        assert len(again) > len(numbers) / 2


@pytest.mark.heavy
def test_dead_bytes_are_shown_and_reclaimed_on_a_disk_with_room(binary, work):
    with node_on_disk(binary, work, 2_000 * MIB) as (site, used):
        numbers = range(20_000)
        assert all(put(site, number) for number in numbers)
        before = used()
        delete(site, numbers[1::10])
        until(lambda: site.metrics()["holdfast_store_dead_bytes"] == pytest.approx(2_000 * SIZE, rel=0.15))
        until(lambda: "Deleted small objects still take" in site.holdfast("cluster", "space").stdout)
        delete(site, [number for number in numbers if number % 10 > 1])
        site.holdfast("cluster", "free-space")
        began = time.monotonic()
        until(lambda: used() < 1.5 * 2_000 * SIZE + FIXED_BYTES and site.metrics()["holdfast_store_dead_bytes"] < 200 * SIZE, 90)
        print(f"{before // MIB} MiB became {used() // MIB} in {time.monotonic() - began:.0f} s")
        assert_intact(site, numbers[::10])
