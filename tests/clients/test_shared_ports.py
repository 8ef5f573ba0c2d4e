"""Two requests to one address of a machine with many disks may reach two processes (rule K4). Clients must not notice."""

import json
import urllib.request
from collections import Counter
from contextlib import ExitStack, closing

import pytest
from fixtures.machine import ADMIN_TOKEN
from fixtures.site import HTTP
from fixtures.traffic import Connection

pytestmark = pytest.mark.soak

NAMES = ["a-d1", "a-d2", "a-d3"]


@pytest.fixture
def machine(new_machine, work):
    machine = new_machine()
    machine.start([work / f"d{number}" for number in range(len(NAMES))], "--allow-shared-disk")
    return machine


def own_ports(machine):
    return [member["rest"] for member in machine.status()["members"]]


def test_every_worker_gets_connections(machine):
    with ExitStack() as connections:
        counts = Counter(connections.enter_context(closing(Connection(machine))).worker for _ in range(90))
    assert set(counts) == set(machine.workers().values())


def test_every_worker_renews_a_console_session(machine):
    def session(rest, body=None, cookie=""):
        # Cookies are named after the port, so every request names the shared one.
        headers = {"Holdfast-Console": "1", "Content-Type": "application/json", "Cookie": cookie, "Host": f"127.0.0.1:{machine.port + 1}"}
        with HTTP.open(urllib.request.Request(f"{rest}/console/session", body, headers), timeout=20) as answer:
            return answer.headers["Set-Cookie"].partition(";")[0]

    cookie = session(machine.cluster.rest_endpoints[0], json.dumps({"admin_token": ADMIN_TOKEN}).encode())
    for rest in own_ports(machine):
        machine.wait_for(lambda rest=rest: session(rest, cookie=cookie), cookie.__ne__)


def test_commands_for_every_node_reach_each_worker_through_the_shared_port(machine):
    repaired = [json.loads(line) for line in machine.holdfast("repair", "--json").stdout.splitlines()]
    assert sorted((line["node"], line["state"]) for line in repaired if "node" in line) == [(name, "over") for name in NAMES]
    freed = machine.holdfast("cluster", "free-space").stdout
    assert all(f"{name} frees" in freed for name in NAMES)


def test_gathered_metrics_name_buckets_only_to_operators(machine):
    def page(rest):
        with HTTP.open(f"{rest}/metrics", timeout=20) as answer:
            return answer.read().decode()

    machine.s3().create_bucket(Bucket="confidential")
    for rest in own_ports(machine):
        machine.get("/v1/buckets/confidential/objects", rest)
        assert "worker=" not in page(rest)
    anonymous = page(machine.cluster.rest_endpoints[0])
    assert all(f'worker="{name}"' in anonymous for name in NAMES) and "confidential" not in anonymous
    series = machine.metrics()
    assert all(f'holdfast_bucket_sent_bytes_total{{worker="{name}",bucket="confidential"}}' in series for name in NAMES)
    assert 'holdfast_bucket_objects{bucket="confidential"}' in series
