"""Which bucket causes the load, and how much more fits: the metrics by bucket, `holdfast top`, and the overview with its history."""

import json
import os
import pty
import select
import shutil
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
import requests
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from fixtures.cluster import until

MIB = 1 << 20
ESCAPING = "hot\x1b[2J\n<b>"


def requests_of(metrics, bucket, kind, outcome):
    return metrics.get(f'holdfast_bucket_requests_total{{bucket="{bucket}",kind="{kind}",outcome="{outcome}"}}', 0)


def day_sum(overview, figure="requests"):
    return sum(overview["last_day"][figure])


def overview_of(site, node):
    with site.request("GET", "/v1/overview", node=node) as answer:
        return json.load(answer)


def signed_scrape(rest_url, key, secret):
    request = AWSRequest("GET", f"{rest_url}/metrics")
    S3SigV4Auth(Credentials(key, secret), "s3", "us-east-1").add_auth(request)
    answer = requests.get(request.url, headers=dict(request.headers))
    answer.raise_for_status()
    return answer.text


@contextmanager
def repeating(*calls):
    """Makes each call again and again, in a thread of its own."""
    stop = threading.Event()

    def repeat(call):
        while not stop.wait(0.02):
            call()

    with ThreadPoolExecutor(len(calls)) as pool:
        running = [pool.submit(repeat, call) for call in calls]
        try:
            yield
        finally:
            stop.set()
        for one in running:
            one.result()


@pytest.mark.cluster(nodes=1)
@pytest.mark.soak
def test_metrics_count_by_bucket_and_strangers_neither_read_nor_use_up_the_labels(site):
    s3, (s3_url, rest_url) = site.s3(), (site.cluster.s3_endpoints[0], site.cluster.rest_endpoints[0])
    with requests.Session() as stranger:
        for number in range(520):
            assert stranger.get(f"{s3_url}/invented-{number}/a").status_code >= 400
        s3.create_bucket(Bucket="photos")
        assert stranger.get(f"{s3_url}/photos/a").status_code == 403
        assert stranger.delete(f"{rest_url}/v1/buckets/photos/objects/a").status_code == 401
    size = 3 * MIB + 5
    s3.put_object(Bucket="photos", Key="a", Body=bytes(size))
    assert len(s3.get_object(Bucket="photos", Key="a")["Body"].read()) == size
    assert len(site.request("GET", "/v1/buckets/photos/objects/a").read()) == size
    s3.list_objects_v2(Bucket="photos")
    s3.delete_object(Bucket="photos", Key="a")

    # A request is counted after its answer has left.
    until(lambda: requests_of(site.metrics(), "photos", "delete", "ok") == 1)
    metrics = site.metrics()
    expected = {("read", "ok"): 2, ("read", "refused"): 1, ("write", "ok"): 1, ("list", "ok"): 1}
    expected |= {("delete", "refused"): 1, ("other", "ok"): 1}
    assert {labels: requests_of(metrics, "photos", *labels) for labels in expected} == expected
    assert requests_of(metrics, "(other)", "read", "refused") == 520 and not any("invented" in series for series in metrics)
    assert size <= metrics['holdfast_bucket_received_bytes_total{bucket="photos"}'] < size + 4096
    assert 2 * size <= metrics['holdfast_bucket_sent_bytes_total{bucket="photos"}'] < 2 * size + 4096

    public = requests.get(f"{rest_url}/metrics").text
    assert "photos" not in public and "holdfast_room_bytes" in public
    light = site.request("GET", "/metrics?sizes=false").read().decode()
    assert 'holdfast_bucket_bytes{bucket="photos"}' in metrics and "holdfast_bucket_bytes" not in light and "photos" in light

    key = site.result("key", "create", "guest", "--user", "guest")
    guest = {"AWS_ACCESS_KEY_ID": key["access_key_id"], "AWS_SECRET_ACCESS_KEY": key["secret_access_key"]}
    environment = {name: value for name, value in site.environment(**guest).items() if name != "HOLDFAST_ADMIN_TOKEN"}
    for command in (["top"], ["cluster", "space"]):
        refused = subprocess.run([site.binary, *command], env=environment, capture_output=True, text=True)
        assert refused.returncode == 5 and "photos" not in refused.stdout, refused
    root = [site.cluster.environment[name] for name in guest]
    assert "photos" in signed_scrape(rest_url, *root) and "photos" not in signed_scrape(rest_url, *guest.values())


def test_top_sums_the_nodes_and_the_overview_is_the_same_through_each(site):
    clients = [site.cluster.s3(endpoint) for endpoint in site.cluster.s3_endpoints]
    for bucket in ("hot", "large"):
        clients[0].create_bucket(Bucket=bucket)
    clients[0].put_object(Bucket="hot", Key=ESCAPING, Body=b"kelp")
    clients[0].put_object(Bucket="large", Key="film", Body=bytes(MIB))
    sent = [1] * 4

    def head():
        sent.append(clients[1].head_object(Bucket="hot", Key=ESCAPING))

    def refused():
        sent.append(requests.get(f"{site.cluster.s3_endpoints[2]}/large/film"))

    with repeating(head, refused):
        top, text = site.result("top"), site.holdfast("top", "--by", "object").stdout
    loads = {name: {load["name"]: load for load in top[name]} for name in ("buckets", "keys", "operations", "objects")}
    assert top["silent"] == [] and set(loads["operations"]) >= {"HeadObject", "GetObject"}
    assert loads["objects"][f"hot/{ESCAPING}"]["requests_per_s"] > 0 and loads["buckets"]["hot"]["mean_ms"] > 0
    assert loads["keys"]["(anonymous)"]["refused_per_s"] == loads["buckets"]["large"]["refused_per_s"] > 0
    assert loads["keys"][site.cluster.environment["AWS_ACCESS_KEY_ID"]]["refused_per_s"] == 0
    assert "hot/hot\\x1b[2J\\x0a<b>" in text and "\x1b" not in text and "OPERATION" not in text

    for node in range(3):
        until(lambda node=node: day_sum(overview_of(site, node)) == len(sent))
    overview = overview_of(site, 2)
    assert overview["stored"] == {"bytes": MIB + 4, "objects": 2, "buckets": 2, "buckets_uncounted": 0}
    assert [bucket["name"] for bucket in overview["largest"]] == ["large", "hot"]
    assert sum(bucket["requests"] for bucket in overview["busiest"]) == len(sent)
    assert overview["forecast"]["days_left"] is None and overview["warnings"] == []
    assert [bucket["Name"] for bucket in clients[0].list_buckets()["Buckets"]] == ["hot", "large"]

    # The three nodes share this file system, which other tests fill and empty meanwhile.
    def is_a_third_of_the_free_space():
        room, disk = site.result("cluster", "space")["room"], shutil.disk_usage(site.cluster.data)
        assert room["copies"] == 3 and len(room["limited_by"]) == 3
        reserve = min(max(512 * MIB, disk.total // 100), disk.total // 10)
        return abs(3 * room["bytes"] - (disk.free - reserve)) < 128 * MIB

    until(is_a_third_of_the_free_space)


@pytest.mark.soak
def test_the_history_includes_gateways_and_survives_a_dead_node_and_a_restart(site):
    s3 = site.cluster.s3()
    s3.create_bucket(Bucket="photos")
    until(lambda: day_sum(overview_of(site, 1)) == 1)
    with site.gateway() as endpoint:
        through_gateway, sent = site.cluster.s3(endpoint), []
        rest_url = f"http://127.0.0.1:{int(endpoint.rpartition(':')[2]) + 1}"
        with repeating(lambda: sent.append(through_gateway.head_bucket(Bucket="photos"))):
            admin = {"AWS_ACCESS_KEY_ID": site.cluster.environment["AWS_ACCESS_KEY_ID"], "HOLDFAST_REST_ENDPOINTS": rest_url}
            environment = {name: value for name, value in site.environment(**admin).items() if name != "HOLDFAST_ADMIN_TOKEN"}
            top = json.loads(subprocess.run([site.binary, "top", "--json"], env=environment, capture_output=True, check=True).stdout)
        assert top["gateway"] and [load["name"] for load in top["buckets"]] == ["photos"]
        space = json.loads(subprocess.run([site.binary, "cluster", "space", "--json"], env=environment, capture_output=True).stdout)
        assert space["room"] is None and space["stored"]["buckets"] == 1
    total = 1 + len(sent)
    until(lambda: day_sum(overview_of(site, 1)) == total)

    site.kill(2)
    site.wait_until_deaths_are_noticed()
    s3.head_bucket(Bucket="photos")
    assert "did not answer: node-2." in site.holdfast("top").stdout
    until(lambda: day_sum(overview_of(site, 1)) == total + 1)
    assert [member["hints_owed"] for member in site.rest("GET", "/v1/cluster")["members"]] == [0, 0, 0]
    site.restart_nodes()

    # Nobody asks for the overview between this request and the stop.
    s3.head_bucket(Bucket="photos")
    os.kill(json.loads((site.cluster.data / "node-0/process.json").read_text())["pid"], signal.SIGTERM)
    until(lambda: day_sum(overview_of(site, 1)) == total + 2)
    site.stop()
    site.holdfast("dev", "--detach", "--data", site.cluster.data)
    until(lambda: (overview := overview_of(site, 2))["last_day"] and day_sum(overview) == total + 2)


@pytest.mark.soak
@pytest.mark.cluster(nodes=1, settings=["unsafe_usage_day_s=6"])
def test_a_forecast_follows_the_growth_and_old_load_is_forgotten(site):
    s3, keys = site.s3(), iter(range(1 << 30))
    site.rest("PUT", "/v1/buckets/growing", {"n": 1})
    with repeating(lambda: s3.put_object(Bucket="growing", Key=str(next(keys)), Body=bytes(10_000))):
        until(lambda: site.result("cluster", "space")["forecast"]["days_left"])
    overview = site.rest("GET", "/v1/overview")
    forecast, room = overview["forecast"], overview["room"]
    assert room["copies"] == 1 and 0 < forecast["bytes_per_day"] <= overview["stored"]["bytes"]
    assert forecast["days_left"] == pytest.approx(room["bytes"] / forecast["bytes_per_day"], rel=0.01)
    sizes = [sample["bytes"] for sample in overview["stored_history"]]
    assert len(sizes) > 2 and sizes == sorted(sizes) and "the room lasts" in site.holdfast("cluster", "space").stdout
    assert site.findings() == {}, "the three copies of the history are no reason for a finding"

    until(lambda: (overview := site.rest("GET", "/v1/overview"))["busiest"] == [] and day_sum(overview) == 0)
    idle = site.rest("GET", "/v1/overview")
    assert idle["stored_history"][-1]["bytes"] == idle["stored"]["bytes"], "the last writes are sampled, too"
    until(lambda: site.rest("GET", "/v1/overview")["forecast"]["bytes_per_day"] < 0.8 * idle["forecast"]["bytes_per_day"])
    assert site.rest("GET", "/v1/overview")["stored_history"][-1] == idle["stored_history"][-1], "an idle cluster takes no samples"


@pytest.mark.soak
@pytest.mark.cluster(nodes=1)
def test_top_redraws_a_terminal_and_outlasts_a_restart(site):
    s3, shown = site.s3(), bytearray()
    s3.create_bucket(Bucket="photos")
    reader, terminal = pty.openpty()

    def shows(text):
        while select.select([reader], [], [], 0)[0]:
            shown.extend(os.read(reader, 65536))
        return text in shown

    with subprocess.Popen([site.binary, "top"], env=site.environment(), stdout=terminal) as top:
        try:
            with repeating(lambda: s3.head_bucket(Bucket="photos")):
                until(lambda: shows(b"HeadBucket") and shown.count(b"\x1b[H\x1b[J") >= 2)
            site.kill(0)
            until(lambda: shows(b"No node answers"))
            shown.clear()
            site.restart_nodes()
            until(lambda: shows(b"No request has named a bucket"))
        finally:
            top.kill()
            os.close(reader)
            os.close(terminal)
