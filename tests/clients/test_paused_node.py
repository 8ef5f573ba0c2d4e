"""A node goes on after a pause, as that of a virtual machine, during which the others have closed their connections."""

import json
import os
import signal

import pytest
from fixtures.cluster import until

pytestmark = pytest.mark.soak


def test_a_node_serves_at_once_after_a_pause_and_blames_no_firewall(site):
    """The pause once counted as time in which the others could not connect back, so the node took all of them for down."""
    s3, logs = site.s3(), [site.cluster.data / f"node-{node}/log" for node in range(3)]
    s3.create_bucket(Bucket="paused")
    s3.put_object(Bucket="paused", Key="k", Body=b"kept")
    pid = json.loads((site.cluster.data / "node-0/process.json").read_text())["pid"]
    for pauses in (1, 2, 3):
        os.kill(pid, signal.SIGSTOP)
        try:
            until(lambda pauses=pauses: all(log.read_text().count("no answer to a ping") >= pauses for log in logs[1:]))
        finally:
            os.kill(pid, signal.SIGCONT)
        with site.request("GET", "/v1/buckets/paused/objects/k", node=0) as answer:
            assert (answer.status, answer.read()) == (200, b"kept")
        until(lambda pauses=pauses: all(log.read_text().count("connected to a member") >= 2 + pauses for log in logs[1:]))
    assert "cannot connect back" not in logs[0].read_text()
