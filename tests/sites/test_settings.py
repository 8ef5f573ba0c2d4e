"""What an operator of several sites sets and reads: the rule for a second zone, the limit on an uplink, and the status."""

import json
import os
import subprocess
import time
import urllib.request
from contextlib import ExitStack

import pytest
from scale.figures import Skipped
from scale.servers import HTTP, until
from scale.sites import network, scenarios
from scale.sites.stores import BUCKET

pytestmark = [pytest.mark.soak, pytest.mark.alone]
MIB = 2**20
WITH_ZONE = "Can lose 1 node or 1 zone."
COMMAND = "`holdfast cluster tune --second-zone wait`"


@pytest.fixture
def new_store(binary, work):
    try:
        network.require()
    except Skipped as reason:
        pytest.skip(str(reason))
    with ExitStack() as stack:
        trial = scenarios.Trial(str(binary), work.parent)
        yield lambda nodes_per_site: stack.enter_context(trial.store(scenarios.FAST_MBIT, 20, nodes_per_site=nodes_per_site))


def tune(store, *arguments):
    return store.command(0, "cluster", "tune", *arguments, "--yes")


def status_when(store, holds, node=0):
    seen = {}

    def status_is_as_expected():
        seen.update(store.get(store.nodes[node], "/v1/cluster"))
        return holds(seen)

    try:
        until(status_is_as_expected, within_s=90, every_s=0.5)
    except RuntimeError:
        pytest.fail(f"the status stays at: {seen['sentence']} {seen['tolerance']} {seen['tips']}")
    return seen


def rest(store, method, path, body=None):
    """Asks the first node."""
    node = store.nodes[0]
    headers = {"Authorization": f"Bearer {store.key.secret}", "Content-Type": "application/json"}
    request = urllib.request.Request(f"http://{node.address}:{node.port + 1}{path}", body, headers, method=method)
    with store.network.inside(node.site), HTTP.open(request, timeout=30) as answer:
        return answer.read().decode()


def rest_put(store, key):
    return json.loads(rest(store, "PUT", f"/v1/buckets/{BUCKET}/objects/{key}", b"x"))


def up_count(status):
    return sum(member["up"] for member in status["members"])


def test_the_sentence_and_the_tip_follow_the_rule(new_store):
    store = new_store(2)

    def settings():
        layout = store.get(store.nodes[0], "/v1/layout/status")
        return layout["second_zone"], layout["uplink_bytes_per_s"]

    assert settings() == ("wait", 0)
    status = status_when(store, lambda status: status["protection"]["sentence"] == WITH_ZONE)
    assert status["protection"]["zones"] == 1 and COMMAND not in str(status["tips"])
    assert 'holdfast_zone_round_trip_seconds{from="a",to="c"} 0.' in rest(store, "GET", "/metrics")
    assert [link["zone"] for link in store.get(store.nodes[0], "/v1/stats")["average"]["zones"]] == ["b", "c"]

    assert COMMAND in tune(store, "--second-zone", "off")
    status = status_when(store, lambda status: COMMAND in str(status["tips"]) and status["verdict"] == "ok")
    assert status["protection"]["sentence"] == "Can lose 1 node." and status["protection"]["zones"] == 0
    assert COMMAND in store.command(0, "cluster", "status")

    assert WITH_ZONE in tune(store, "--second-zone", "wait", "--uplink", "5MB")
    tune(store, "--throttle", "10MiB", "--autopilot", "off")
    assert settings() == ("wait", 5_000_000)
    with pytest.raises(subprocess.CalledProcessError) as refused:
        tune(store, "--uplink", "63KiB")
    assert "at least 64 KiB/s" in refused.value.stderr

    declared = store.data / "declared.toml"
    declared.write_text('[cluster]\nsecond_zone = "require"\nuplink = false\n')
    store.command(0, "apply", str(declared), "--yes")
    assert settings() == ("require", 0)


def test_a_site_that_is_cut_off_says_so_or_refuses(new_store):
    store = new_store(2)
    assert "in_one_zone" not in rest_put(store, "before")
    store.network.cut(0)
    status_when(store, lambda status: up_count(status) == 2)
    assert rest_put(store, "alone")["in_one_zone"] is True
    status = status_when(store, lambda status: "may exist in only one zone" in status["sentence"])
    assert status["protection"]["zones"] == 0
    store.network.heal(0)
    status_when(store, lambda status: status["protection"]["sentence"] == WITH_ZONE)
    assert store.require(1, "GET", "/alone").body == b"x"

    tune(store, "--second-zone", "require")
    until(lambda: all(store.get(node, "/v1/layout/status")["second_zone"] == "require" for node in store.nodes), within_s=30)
    store.network.cut(0)
    status = status_when(store, lambda status: up_count(status) == 2)
    assert "Writes fail" in status["diagnosis"]["risk"]
    assert store.request(0, "PUT", "/refused", b"x").status == 503
    store.wait_until_serving(1)


def test_a_catch_up_keeps_to_the_limit(new_store):
    store, size, limit = new_store(1), 32 * MIB, MIB
    tune(store, "--uplink", "1MiB")
    store.kill(2)
    began = time.monotonic()
    for key, body in scenarios.random_objects(32, MIB).items():
        store.require(0, "PUT", key, body)
    assert time.monotonic() - began < size / limit, "clients are not limited"

    before = [store.network.crossed(site, 2) for site in (0, 1)]
    began = time.monotonic()
    store.start(2)

    def has_caught_up():
        sent = [store.network.crossed(site, 2) - before[site] for site in (0, 1)]
        # The first chunk leaves at once, and headers add some percent.
        assert max(sent) <= 1.1 * limit * (time.monotonic() - began) + 2 * MIB
        return sum(sent) >= size

    until(has_caught_up, within_s=120, every_s=0.5)


def test_replication_keeps_to_the_limit(new_store):
    """The replica is a bucket of the same cluster, which is asked in the second site."""
    store, body = new_store(1), os.urandom(8 * MIB)
    store.require(0, "PUT", "/large", body)
    tune(store, "--uplink", "512KiB")
    secret = store.data / "remote-secret"
    secret.touch(0o600)
    secret.write_text(store.key.secret)
    far = store.nodes[1]
    rest(store, "PUT", "/v1/replicas/copy", b"{}")
    remote = ("far", f"http://{far.address}:{far.port}", "--access-key", store.key.id, "--secret-key-file", str(secret))
    store.command(0, "remote", "set", *remote)
    began = time.monotonic()
    store.command(0, "bucket", "set", BUCKET, "--replicate-to", "far/copy")
    store.command(0, "replication", "sync", BUCKET)
    # The transfer outlasts the announcement of the job, which must not begin it again.
    assert 15 < time.monotonic() - began < 45


def test_a_node_behind_nat_names_its_port(new_store):
    store = new_store(1)
    store.kill(2)
    store.network.block_inbound(2)
    store.start(2)
    until(lambda: store.is_listening(2), within_s=30)
    node = store.nodes[2]
    until(lambda: f"{node.address}:{node.port + 2}" in store.command(2, "cluster", "status", check=False), within_s=60, every_s=1)
    diagnosis = store.get(node, "/v1/cluster")["diagnosis"]
    print(store.command(2, "cluster", "status", check=False))
    assert diagnosis["kind"] == "node_unreachable" and not diagnosis["has_proposal"]
    assert "All requests work" not in diagnosis["risk"]
