"""Crowds of slow downloads. Each reserved 1.5 MiB, so a node refused viewers of one video while it had little to do."""

import http.client
import random
import socket
from contextlib import ExitStack, closing
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from fixtures.cluster import until
from fixtures.contents import MIB

BLOCK_READS = "holdfast_download_block_reads_total"
# A machine of 256 MiB has this much memory for bodies, which is room for 14 downloads of whole ranges.
LITTLE_MEMORY = ["body_memory='64MiB'", "connections_max=819"]
CROWD = 600
# With the 1.5 MiB of a fast download, the crowd would take 900 MiB.
GROWTH_MIB_MAX = 200
BODY = random.Random(1).randbytes(9 * MIB + 17)


def stored(s3, key, **arguments):
    """Stores the body, and returns a link to it."""
    s3.put_object(Bucket="videos", Key=key, Body=BODY, **arguments)
    return urlsplit(s3.generate_presigned_url("get_object", Params={"Bucket": "videos", "Key": key}))


def requested(stack, link, first=0):
    """A connection that has asked for the body from byte `first` on. Its kernel takes little of the answer."""
    connection = stack.enter_context(closing(http.client.HTTPConnection(link.netloc)))
    connection.sock = socket.socket()
    connection.sock.settimeout(60)
    connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32 << 10)
    connection.sock.connect((link.hostname, link.port))
    connection.request("GET", f"{link.path}?{link.query}", headers={"range": f"bytes={first}-"})
    return connection


def resident_mib(cluster):
    pid = cluster.environment["HOLDFAST_PIDS"].split(",")[0]
    return int(Path(f"/proc/{pid}/status").read_text().split("VmRSS:")[1].split()[0]) / 1024


def assert_serves_crowd(site, links):
    before_mib = resident_mib(site.cluster)
    with ExitStack() as stack:
        starts = [number * 7_001 for number in range(CROWD)]
        connections = [requested(stack, links[first % len(links)], first) for first in starts]
        answers = [connection.getresponse() for connection in connections]
        assert [answer.status for answer in answers] == [206] * CROWD
        for first, answer in zip(starts, answers, strict=True):
            assert answer.read(100_000) == BODY[first : first + 100_000]
        assert resident_mib(site.cluster) - before_mib < GROWTH_MIB_MAX
        assert site.metrics(0)[BLOCK_READS] > 0
        # The first downloads began with whole ranges, and the last ones with blocks. Each may change on its way.
        for number in [*range(6), *range(-4, 0)]:
            assert answers[number].read() == BODY[starts[number] + 100_000 :]


@pytest.mark.cluster(nodes=1, settings=LITTLE_MEMORY)
def test_a_crowd_is_served_in_little_memory(site):
    s3 = site.s3()
    s3.create_bucket(Bucket="videos")
    assert_serves_crowd(site, [stored(s3, "plain"), stored(s3, "sealed", ServerSideEncryption="AES256")])


@pytest.mark.soak
@pytest.mark.cluster(nodes=5, settings=LITTLE_MEMORY)
def test_a_crowd_is_served_from_fragments_with_a_node_down(site):
    site.holdfast("cluster", "erasure", "3+2", "--yes")
    s3 = site.cluster.s3()
    s3.create_bucket(Bucket="videos")
    links = [stored(s3, "plain"), stored(s3, "sealed", ServerSideEncryption="AES256")]
    site.kill(4)
    assert_serves_crowd(site, links)


@pytest.mark.soak
@pytest.mark.cluster(nodes=1, settings=["send_timeout_s=2"])
def test_a_stalled_reader_is_cut_off_after_the_send_timeout(site):
    s3 = site.s3()
    s3.create_bucket(Bucket="videos")
    with ExitStack() as stack:
        answer = requested(stack, stored(s3, "plain")).getresponse()
        until(lambda: site.metrics(0).get("holdfast_connections_timed_out_total") == 1, 30)
        with pytest.raises((ConnectionResetError, http.client.IncompleteRead)):
            answer.read()
