"""Two servers and a witness, as `holdfast dev --nodes 3 --witness` starts them (rules W1 to W5)."""

import fcntl
import json
import random
import shutil
import subprocess

import pytest
from botocore.exceptions import ClientError
from dev_cluster import reserved_ports
from fixtures.cluster import until
from fixtures.pieces import allocated_bytes, pieces_in
from fixtures.site import wait_for_status

MIB = 1 << 20
BUCKET = "shape"
WITNESS = 2


def directory(site, node):
    return site.cluster.data / f"node-{node}"


def put(site, stored, key, size):
    stored[key] = random.randbytes(size)
    site.s3().put_object(Bucket=BUCKET, Key=key, Body=stored[key])


def assert_all_operations_work(site, stored, prefix):
    """Writes through both living machines, and reads everything through both. `stored` has the body of each key."""
    first, second = (site.s3(site.cluster.s3_endpoints[node]) for node in site.living())
    put(site, stored, f"{prefix}/small", 100)
    put(site, stored, f"{prefix}/chunked", 200_000)

    upload = {"Bucket": BUCKET, "Key": f"{prefix}/parts"}
    stored[upload["Key"]] = body = random.randbytes(200_000)
    upload["UploadId"] = first.create_multipart_upload(**upload)["UploadId"]
    part = {"PartNumber": 1, "ETag": first.upload_part(**upload, PartNumber=1, Body=body)["ETag"]}
    second.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})

    lock = {"Bucket": BUCKET, "Key": f"{prefix}/lock"}
    etag = first.put_object(**lock, Body=b"first", IfNoneMatch="*")["ETag"]
    with pytest.raises(ClientError, match="PreconditionFailed"):
        second.put_object(**lock, Body=b"late", IfNoneMatch="*")
    second.put_object(**lock, Body=b"second", IfMatch=etag)
    stored[lock["Key"]] = b"second"

    for s3 in (first, second):
        assert [listed["Key"] for listed in s3.list_objects_v2(Bucket=BUCKET)["Contents"]] == sorted(stored)
        assert [key for key, body in stored.items() if s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() != body] == []


def restart_together(site, first, second):
    """Neither node is ready before the other runs, so the first command stays in the background."""
    site.kill(first, second)
    process = directory(site, first) / "process.json"
    killed = process.read_text()
    with site.in_background("dev", "start-node", str(first), "--data", site.cluster.data) as starting:
        until(lambda: process.read_text() != killed)
        # The first command releases this lock before it waits, and the second one would not wait for the lock.
        with (site.cluster.data / "lock").open() as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
        site.holdfast("dev", "start-node", str(second), "--data", site.cluster.data)
        assert starting.wait(120) == 0
    site.dead -= {first, second}


def wait_until_only_this_machine_is_down(site, node):
    for living in site.living():

        def members(living=living):
            with site.request("GET", "/v1/cluster", node=living) as answer:
                return json.load(answer)["members"]

        wait_for_status(members, lambda found: all(one["up"] != (one["host"] == f"node-{node}") for one in found))


def assert_at_rest(site, stored, promise, witness=WITNESS):
    """Each server has one copy of every chunked object, the witness has none, and the status is green."""
    chunked = {key: len(body) for key, body in stored.items() if len(body) > 32 << 10}

    def holdings():
        held = {node: {} for node in (0, 1, witness)}
        for node, sizes in held.items():
            for piece in pieces_in(directory(site, node)):
                sizes[piece.key] = sizes.get(piece.key, 0) + piece.body_bytes
        return held

    wait_for_status(holdings, lambda held: held == {0: chunked, 1: chunked, witness: {}})
    wait_for_status(lambda: site.rest("GET", "/v1/cluster"), lambda status: status["level"] == "good" and promise in status["tolerance"])
    assert promise in site.holdfast("cluster", "status").stdout


def lose_each_machine(site, promise):
    stored = {}
    site.s3().create_bucket(Bucket=BUCKET)
    put(site, stored, "large", 5 * MIB)
    assert_at_rest(site, stored, promise)
    located = site.holdfast("locate", f"hf://{BUCKET}/large").stdout.splitlines()
    assert [line.split()[1].startswith(f"node-{WITNESS}") for line in located if "no home of chunks" in line] == [True]
    assert 2 <= allocated_bytes(site.cluster.data) / len(stored["large"]) <= 2.1

    for node in range(3):
        site.kill(node)
        wait_until_only_this_machine_is_down(site, node)
        assert_all_operations_work(site, stored, f"without-{node}")
        # The second copy of a new chunk lies on the witness only while a server is away.
        assert bool(list(pieces_in(directory(site, WITNESS)))) == (node != WITNESS)
        restart_together(site, *site.living())
        wait_until_only_this_machine_is_down(site, node)
        assert_all_operations_work(site, stored, f"restarted-without-{node}")
        site.restart_nodes()
        assert_at_rest(site, stored, promise)


@pytest.mark.cluster(flags=["--witness"])
def test_each_machine_can_be_lost(site):
    lose_each_machine(site, "Can lose 1 host.")


@pytest.mark.soak
@pytest.mark.cluster(flags=["--witness", "--disks=3"])
def test_each_machine_can_be_lost_with_several_disks_in_three_zones(site):
    for node in range(3):
        site.holdfast("cluster", "set", f"host:node-{node}", "--zone", f"zone-{node}", "--yes")
    lose_each_machine(site, "1 zone")


@pytest.mark.soak
@pytest.mark.cluster(flags=["--witness"])
def test_a_spare_witness_replaces_a_destroyed_one(site):
    stored, data = {}, site.cluster.data
    site.s3().create_bucket(Bucket=BUCKET)
    put(site, stored, "large", MIB)
    site.kill(WITNESS)
    shutil.rmtree(directory(site, WITNESS) / "data")
    site.holdfast("dev", "add-node", "--witness", "--data", data)
    until(lambda: "holdfast cluster replace node-2 node-3" in (directory(site, 3) / "log").read_text())
    site.wait_until_deaths_are_noticed()
    site.holdfast("cluster", "replace", "node-2", "node-3", "--yes")
    assert_at_rest(site, stored, "Can lose 1 host.", witness=3)


def test_a_witness_founds_no_cluster_by_itself(binary, work):
    for arguments, words in [
        (["--data", "one"], "cannot be a cluster by itself"),
        (["--data", "one", "--found", "2"], "needs two other members"),
        (["--data", "one", "two"], "one data directory"),
    ]:
        command = [binary, "server", "--witness", "--check", *arguments]
        with reserved_ports() as port:
            command += [f"--{name}-bind=127.0.0.1:{port + at}" for at, name in enumerate(("s3", "rest", "node"))]
            done = subprocess.run(command, cwd=work, env={}, capture_output=True, text=True, timeout=60)
        assert done.returncode == 2 and words in done.stderr, done
