"""A read that hangs on the disk delays only the requests that need it.

Nodes once read rows under the core's lock, and chunks on two threads. One slow read then stopped every request and gossip, and the
other members held the node down. The reads here hang until the test releases them, so the speed of the machine does not matter.
"""

import random
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
import slow_disk
from botocore.exceptions import ClientError
from fixtures.cluster import running, until

BUCKET = "hanging"
NODES = 3
SMALL_BYTES, LARGE_BYTES = 16 * 1024, 300 * 1024
# Cold objects of each kind. A row may share its block with a cached one, so only one request of each kind must wait.
COLD = 6
SIZES = {"cached/small": SMALL_BYTES, "cached/large": LARGE_BYTES, "probe": SMALL_BYTES}
SIZES |= {f"{kind}/{number}": SMALL_BYTES for kind in ("small", "listed", "overwritten") for number in range(COLD)}
SIZES |= {f"large/{number}": LARGE_BYTES for number in range(COLD)}
# Long rows, so that few of them share a block.
METADATA = {"padding": "x" * 1900}
# Gossip holds a member down that has been silent for 6 s.
HANG_S = 8
# A cached get that takes this long is waiting for the disk.
CACHED_GET_S_MAX = 30
# A node gives a read up after this time, and answers 503.
DEADLINE_S = 20
STALLED = 'holdfast_health_finding{kind="disk_stalled"}'


def body(key, version=0):
    return random.Random(f"{key} {version}").randbytes(SIZES[key])


@pytest.fixture
def disk(work):
    if reason := slow_disk.why_unavailable():
        pytest.skip(reason)
    # Read-ahead would bring the cold objects into the page cache with the cached ones.
    with slow_disk.mounted(work / "disk", work / "slow", read_ahead_bytes=0) as mounted:
        yield mounted


@pytest.fixture
def cluster(binary, disk):
    with running(binary, disk.path, nodes=NODES) as started:
        yield started


@pytest.fixture
def nodes(cluster):
    """A client for each node."""
    return [cluster.s3(endpoint) for endpoint in cluster.s3_endpoints]


def metrics(cluster):
    """The value of each series of the first node."""
    with urllib.request.urlopen(cluster.rest_endpoints[0] + "/metrics", timeout=CACHED_GET_S_MAX) as answer:
        lines = [line.rpartition(" ") for line in answer.read().decode().splitlines() if line and not line.startswith("#")]
    return {series: float(value) for series, _, value in lines}


def nodes_that_read(disk):
    """The nodes that have begun to read a file since the last call."""
    files = disk.take_reads()
    return {node for node in range(NODES) if any(f"/node-{node}/data/" in file for file in files)}


def make_all_objects_cold(disk, nodes):
    """Only an idle node flushes its memtables, and a probe interrupts the idleness. So each attempt waits twice as long."""
    for idle_s in (7, 14, 28, 56):
        time.sleep(idle_s)
        disk.drop_page_cache()
        disk.take_reads()
        for s3 in nodes:
            s3.head_object(Bucket=BUCKET, Key="probe")
        if len(nodes_that_read(disk)) == NODES:
            return
    pytest.fail("the nodes keep their rows in memory")


def get(s3, key, version=0):
    assert s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == body(key, version)


def get_cached_objects(nodes):
    for s3 in nodes:
        get(s3, "cached/small")
        get(s3, "cached/large")


def list_objects(s3, _key):
    listed = s3.list_objects_v2(Bucket=BUCKET, Prefix="listed/")["Contents"]
    assert [entry["Key"] for entry in listed] == [f"listed/{number}" for number in range(COLD)]


def overwrite(s3, key):
    s3.put_object(Bucket=BUCKET, Key=key, Body=body(key, version=1))


def patiently(request, s3, key):
    """On a very slow machine a request may reach its deadline before the reads are released. Only then may it be retried."""
    began = time.monotonic()
    try:
        request(s3, key)
    except ClientError as error:
        if error.response["ResponseMetadata"]["HTTPStatusCode"] != 503 or time.monotonic() - began < DEADLINE_S:
            raise
        request(s3, key)


def test_cached_gets_and_gossip_go_on_while_reads_hang(disk, cluster, nodes):
    nodes[0].create_bucket(Bucket=BUCKET)
    for key in SIZES:
        nodes[0].put_object(Bucket=BUCKET, Key=key, Body=body(key), Metadata=METADATA)
    make_all_objects_cold(disk, nodes)
    get_cached_objects(nodes)

    requests = {"small": get, "large": get, "listed": list_objects, "overwritten": overwrite}
    with ThreadPoolExecutor(len(requests) * COLD + 1) as pool, disk.hanging():
        disk.take_reads()
        waiting = {
            kind: [pool.submit(patiently, request, nodes[number % NODES], f"{kind}/{number}") for number in range(COLD)]
            for kind, request in requests.items()
        }
        reading = set()

        def every_node_waits_for_its_disk():
            reading.update(nodes_that_read(disk))
            return len(reading) == NODES

        until(every_node_waits_for_its_disk)
        end, is_last = time.monotonic() + HANG_S, False
        while not is_last:
            is_last = time.monotonic() > end
            try:
                pool.submit(get_cached_objects, nodes).result(CACHED_GET_S_MAX)
            except TimeoutError:
                pytest.fail("a get of a cached object waits for the reads of other requests")
            time.sleep(0.2)
        until(lambda: metrics(cluster)[STALLED] == 1)
        hanging = metrics(cluster)
        assert hanging["holdfast_store_loads_from_disk_total"] >= hanging["holdfast_store_loads_waiting"] > 0
        assert hanging["holdfast_store_longest_load_wait_seconds"] > 0
        for kind, futures in waiting.items():
            assert not all(future.done() and not future.exception() for future in futures), f"no request for {kind}/ needed the disk"

    for future in (future for futures in waiting.values() for future in futures):
        future.result()
    until(lambda: metrics(cluster)[STALLED] == 0)
    for number in range(COLD):
        get(nodes[number % NODES], f"overwritten/{number}", version=1)
    for node in range(NODES):
        assert "a member is down" not in (disk.source / f"data/node-{node}/log").read_text()


def test_a_disk_that_hangs_only_for_large_objects_is_a_finding(disk, cluster, nodes):
    nodes[0].create_bucket(Bucket=BUCKET)
    nodes[0].put_object(Bucket=BUCKET, Key="large/0", Body=body("large/0"))
    # This brings the rows into the nodes' own caches, so only the body needs the disk.
    get(nodes[0], "large/0")
    disk.drop_page_cache()
    with ThreadPoolExecutor(1) as pool, disk.hanging():
        waiting = pool.submit(patiently, get, nodes[0], "large/0")
        until(lambda: metrics(cluster)["holdfast_store_longest_chunk_wait_seconds"] > 5)
        until(lambda: metrics(cluster)[STALLED] == 1)
    waiting.result()
    until(lambda: metrics(cluster)[STALLED] == 0)
    until(lambda: "disk reads hang" in (disk.source / "data/node-0/log").read_text())
