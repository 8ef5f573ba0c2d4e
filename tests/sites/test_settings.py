"""What an operator of several sites sets and reads: the rule for a second zone, the limit on an uplink, and the status."""

import json
import os
import shutil
import subprocess
import time
import urllib.request
from contextlib import ExitStack

import pytest
from scale.figures import Skipped
from scale.servers import HTTP, until
from scale.sites import network, scenarios
from scale.sites.catching_up import Arrivals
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
        yield lambda count, *flags: stack.enter_context(trial.store(scenarios.FAST_MBIT, 20, nodes_per_site=count, flags=flags))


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


def test_cp_uses_the_nodes_of_its_own_site(new_store):
    """A direct transfer spread its requests over all homes, so a part of each download crossed the links, and of each upload thrice."""
    store, body = new_store(1), os.urandom(48 * MIB)
    sent, received = store.data / "sent", store.data / "received"
    sent.write_bytes(body)
    store.command(0, "cp", str(sent), f"hf://{BUCKET}/large")
    assert scenarios.comes_to_rest(store.network, 2 * len(body), time.monotonic() + 60)
    assert store.network.crossed(sender=1) + store.network.crossed(sender=2) < len(body) / 10
    before = store.network.crossed()
    store.command(0, "cp", f"hf://{BUCKET}/large", str(received))
    assert received.read_bytes() == body
    assert store.network.crossed() - before < MIB / 2


def test_a_deleted_bucket_is_gone_behind_a_cut_link(new_store):
    """The deletion did not wait for the lease of a node that it could not reach, which went on saying that the bucket exists."""
    store, suffixes = new_store(1), [f"-{number}" for number in range(4)]
    for suffix in suffixes:
        store.require(0, "PUT", suffix)
    store.network.cut(0, 1)
    for node in (0, 1):
        status_when(store, lambda status: up_count(status) == 2, node)
    for suffix in suffixes:
        store.require(1, "HEAD", suffix)
        assert store.request(0, "DELETE", suffix).status == 204
        assert store.request(1, "HEAD", suffix).status == 404


def assert_progress_follows(arrivals, percent_now, share):
    """`percent_now` has no figure before and after the work. The records make up this share of it."""
    samples = []

    def most_have_arrived():
        arrived, percent = 100 * arrivals.count() / len(arrivals.objects), percent_now()
        if percent is not None:
            samples.append((round(arrived), percent))
        return arrived > 90

    until(most_have_arrived, within_s=120, every_s=1)
    print(samples)
    midway = [(arrived, percent) for arrived, percent in samples if 20 <= arrived <= 90]
    assert midway and all(share * arrived - 15 <= percent <= arrived + 15 for arrived, percent in midway), samples


def test_the_progress_of_a_refill_follows_the_records(new_store):
    """The figure was the size of the store, in which a few large objects outweigh all small ones."""
    store = new_store(1)
    arrivals, lost = Arrivals(store, 1500, 1024), store.nodes[2]
    store.put_all(list(arrivals.objects), arrivals.objects.__getitem__)
    store.require(0, "PUT", "/large", os.urandom(64 * MIB))
    lost.kill()
    shutil.rmtree(store.data / lost.name / "store")
    store.network.set_rate(2, 5)
    store.launch(lost, "--disk-lost=fill")

    def percent_now():
        (member,) = (member for member in store.get(store.nodes[0], "/v1/cluster")["members"] if member["name"] == lost.name)
        return member["refill"] and member["refill"]["percent"]

    assert_progress_follows(arrivals, percent_now, share=1)


def test_the_progress_of_a_replacement_follows_the_records(new_store):
    """The first step said "0 % done" when 506 of 600 objects had arrived on a thin link."""
    store = new_store(1, "--admit-by-secret")
    store.kill(2)
    spare = store.add_node(2)
    arrivals = Arrivals(store, 300, 30 * 1024)
    store.put_all(list(arrivals.objects), arrivals.objects.__getitem__)
    store.network.set_rate(2, 10)
    store.launch(spare)
    status_when(store, lambda status: up_count(status) == 3 and len(status["members"]) == 4)
    store.command(0, "cluster", "replace", "c1", spare.name, "--yes", "--no-wait")

    def percent_now():
        progress = store.get(store.nodes[0], "/v1/layout/status")["progress"]
        return progress["percent"] if progress["phase"] == "filling" else None

    assert_progress_follows(arrivals, percent_now, share=0.8)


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
