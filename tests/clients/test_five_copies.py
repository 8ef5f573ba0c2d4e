"""The default of five copies: what it takes of the disks, and which buckets follow it (rules T2 and T3)."""

import json
import random
import re
from contextlib import ExitStack
from itertools import count
from pathlib import Path

import pytest
from fixtures.machine import Machine
from fixtures.pieces import allocated_bytes, misplaced, pieces_in
from fixtures.rack import Rack, Shape
from fixtures.small_disk import small_disk

pytestmark = pytest.mark.soak

MIB = 1 << 20


def started(new_machine, work, disks):
    rack = Rack(new_machine, work, Shape(1, disks, "Can lose 2 disks"))
    rack.wait_until_ready()
    return rack, rack.first


def settings(site, bucket):
    shown = site.rest("GET", f"/v1/buckets/{bucket}")
    return [shown.get(name) for name in ("n", "r", "w", "erasure")]


@pytest.mark.parametrize(("disks", "without_a_disk"), [(6, 4.25), (7, 1.5)])
def test_the_space_of_objects_with_all_disks_and_without_one(new_machine, work, disks, without_a_disk):
    rack, machine = started(new_machine, work, disks)
    machine.s3().create_bucket(Bucket="sized")

    def assert_takes(name, size, factor):
        s3, keys, before = machine.s3(), [f"{name}-{number}" for number in range(20)], allocated_bytes(work / "a")
        for key in keys:
            s3.put_object(Bucket="sized", Key=key, Body=random.randbytes(size))

        def factors():
            pieces = list(pieces_in(work / "a"))
            return sorted(sum(piece.body_bytes for piece in pieces if piece.key == key) / size for key in keys)

        # A write whose disk was late has further copies until all homes are back, so the median counts.
        machine.wait_for(factors, lambda found: found[0] >= factor == found[len(keys) // 2])
        print(f"{name}: {(allocated_bytes(work / 'a') - before) / size / len(keys):.2f} bytes on disk for each byte")
        return keys

    keys = assert_takes("large", MIB, 1.5) + assert_takes("medium", 100_000, 3)
    rack.lose((0,))
    rack.wait_until_ready()
    keys += assert_takes("large-without-a-disk", MIB, without_a_disk) + assert_takes("medium-without-a-disk", 100_000, 3)
    rack.bring_new_hardware()
    machine.wait_for(lambda: misplaced(work / "a", (4, 2), keys), lambda found: not found)


def assert_repair_names_what_is_missing(machine: Machine, full: Path, keys: list[str]) -> None:
    def belongs_there(key: str) -> bool:
        return member in [home["id"] for home in machine.get(f"/v1/buckets/full/chunks/{key}")["chunks"][0]["homes"]]

    member = machine.members()[full]["id"]
    stored = {piece.key for piece in pieces_in(full)}
    done = machine.holdfast("repair", check=False)
    named = set(re.findall("^degraded  hf://full/(.+)$", done.stdout, re.MULTILINE))
    missing = set(filter(belongs_there, keys)) - {piece.key for piece in pieces_in(full)}
    assert done.returncode == 6 and f"No room is left on a:{full}" in done.stdout
    assert missing and missing <= named and stored and not stored & named
    assert done.stdout.count("could not compare") == 1
    assert "data_loss" not in machine.findings()


def test_writes_beside_a_full_disk_survive_the_loss_of_two_others(new_machine, work):
    """They had five fragments of 4+2, which was chosen whatever the sizes of the disks, and all of them were lost."""
    machine, body, numbers = new_machine(), random.randbytes(MIB), count()
    with ExitStack() as mounts:
        paths = [mounts.enter_context(small_disk(work / f"d{number}", size)) for number, size in enumerate(["24M"] + ["200M"] * 5)]
        machine.start(paths)
        s3 = machine.s3()
        s3.create_bucket(Bucket="full")
        assert settings(machine, "full") == [5, 3, 3, "3+2"]
        assert "MiB of 1.0 GiB cannot be used" in machine.holdfast("cluster", "erasure", "4+2", "--yes").stdout

        def fill():
            s3.put_object(Bucket="full", Key=f"ballast-{next(numbers)}", Body=body)
            return machine.findings()

        machine.wait_for(fill, lambda findings: "disk_full" in findings)
        keys = [f"late-{number}" for number in range(20)]
        for key in keys:
            s3.put_object(Bucket="full", Key=key, Body=body)
        copied = [f"copied-{number}" for number in range(60)]
        for key in copied:
            s3.put_object(Bucket="full", Key=key, Body=body[:200_000])
        assert_repair_names_what_is_missing(machine, paths[0], keys + copied)
        machine.power_off()
        machine.start(paths[:4])
        assert [key for key in keys if machine.s3().get_object(Bucket="full", Key=key)["Body"].read() != body] == []


def test_files_and_backups_leave_the_default_to_the_cluster(new_machine, new_site, work):
    _, machine = started(new_machine, work, 5)
    (work / "three.toml").write_text("[buckets.photos]\ncopies = 3\n")
    (work / "five.toml").write_text("[buckets.photos]\ncopies = 5\n")
    machine.holdfast("apply", "three.toml", "--yes")
    assert settings(machine, "photos") == [5, 3, 3, "3+2"]
    for file in ("three.toml", "five.toml"):
        machine.holdfast("apply", file, "--check")
    assert json.loads(machine.holdfast("export", "--json").stdout)["buckets"]["photos"].get("copies", 3) == 3

    machine.holdfast("backup", "key", "key")
    machine.holdfast("backup", "create", "archive", "--key-file", "key")
    plain = new_site()
    for site in (machine, plain):
        site.holdfast("restore", "archive", "--key-file", "key", "--bucket", "photos", "--as", "restored", "--yes")
    assert [settings(site, "restored") for site in (machine, plain)] == [[5, 3, 3, "3+2"], [3, 2, 2, None]]

    machine.holdfast("bucket", "set", "photos", "--erasure", "4+1", "--yes")
    assert settings(machine, "photos") == [3, 2, 2, "4+1"]


@pytest.mark.cluster(nodes=5)
def test_hosts_with_one_disk_get_five_copies_only_on_request(site):
    site.rest("PUT", "/v1/buckets/usual")
    site.rest("PUT", "/v1/buckets/fast", {"r": 1, "w": 1})
    site.holdfast("cluster", "erasure", "auto", "--yes")
    assert settings(site, "usual") == [3, 2, 2, "3+2"]
    assert "3 or 5" in site.holdfast("cluster", "copies", "--default", "4", "--yes", check=False).stderr
    assert "keep their own quorums: fast" in site.holdfast("cluster", "copies", "--default", "5", "--yes").stdout
    assert [settings(site, bucket) for bucket in ("usual", "fast")] == [[5, 3, 3, "3+2"], [3, 1, 1, "3+2"]]
    site.holdfast("cluster", "copies", "--default", "3", "--yes")
    assert settings(site, "usual") == [3, 2, 2, "3+2"]
