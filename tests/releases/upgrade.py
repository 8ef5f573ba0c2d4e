"""Upgrades three nodes and a gateway, as docs/operate/upgrade.md says.

`cargo xtask upgrade` runs it. The old program is a release. Commit a958bf4 is upgraded node by node under load, and must
work at every stage. Commits 4244b1a, 76c31b5, 636796c and a876baf are refused by the new program, and must lose nothing.
"""

import itertools
import json
import subprocess
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path
from urllib.parse import urlsplit

sys.path += [str(Path(__file__).resolve().parents[1] / name) for name in ("clients", "systems")]

import boto3
import harness
import nodes
from botocore.config import Config
from gateway import FREE_PORTS, SEEDS, Gateway
from harness import KIB, check, random_bytes
from members import all_see, cluster, directory, health_with, log, until
from rest import Rest
from s3_wire import Client, Signer, etag

GATEWAY = Gateway(0)
URLS = [*harness.S3_ENDPOINTS, GATEWAY.s3]
APIS = [*map(Rest, harness.REST_ENDPOINTS), GATEWAY.api]
NODES = len(harness.S3_ENDPOINTS)
BUCKET = "upgraded"
OLD_BODIES = {"small": b"old", "large": random_bytes(100 * KIB)}
OF_USER = b'{"user": "alice"}'
READER = b'{"name": "reader", "rights": ["read"]}'
CODED_BODIES = {f"old/{size}": random_bytes(size, size) for size in (128 * KIB, 300 * KIB + 1, 5 * 1024 * KIB)}
HELD_BODIES: dict[str, bytes] = {}
MIXED_BODIES: dict[str, bytes] = {}
# An old node learns of a change some time after the answer.
LEARNS_S_MAX = 10
LEVEL_OF_0_2, LEVEL_OF_0_3, LEVEL_OF_0_5 = 3, 6, 8
ENABLED = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


def write(writer: int, stop: threading.Event) -> dict[str, bytes]:
    """Returns what must be read. A write may get 503 or no answer at one endpoint, but not at the next one too."""
    stored: dict[str, bytes] = {}
    for number in itertools.takewhile(lambda _: not stop.wait(0.1), itertools.count()):
        key, body = f"load/{writer}/{number % 50}", random_bytes(100 if number % 7 else 40 * KIB, number)
        headers = {"amz-sdk-invocation-id": str(uuid.uuid4())}
        status = None
        with suppress(OSError, HTTPException):
            status = Client(URLS[writer], BUCKET).ask("PUT", "", headers, body, key).status
        assert status in (None, 200, 503), f"the put of {key} is answered with {status}"
        if status != 200:
            Client(URLS[writer - 1], BUCKET).put(body, headers, key)
        stored[key] = body
    return stored


def change_buckets(maker: int) -> None:
    """Uses the same name at every stage, so each program meets the rows of the other."""
    clients = [Client(url, f"made-by-{maker}") for url in URLS]
    deleter = clients[maker - 1]
    clients[maker].ask("PUT", key="").expect("200")
    # An old gateway could remember the deleted bucket of this name, so only nodes write.
    for client in clients[:NODES]:
        client.put(client.url.encode())
        assert clients[0].read() == client.url.encode()
    deleter.ask("DELETE", key="").expect("409 BucketNotEmpty")
    clients[0].ask("DELETE").expect("204")
    deleter.ask("DELETE", key="").expect("204")
    for client in clients:
        assert client.bucket not in client.send_signed("GET", "/").expect("200").texts("Name")


def change_keys(maker: int) -> None:
    key = APIS[maker].json("POST", "/v1/keys", b'{"name": "upgraded"}')
    session = boto3.Session(key["access_key_id"], key["secret_access_key"], region_name=harness.REGION)
    users = [session.client("s3", endpoint_url=url, config=Config(retries={"total_max_attempts": 1})) for url in URLS]
    for user in users:
        user.head_bucket(Bucket=BUCKET)
    status, _, body = APIS[maker - 1].ask("DELETE", f"/v1/keys/{key['access_key_id']}")
    assert status in (200, 204), body
    deadline = time.monotonic() + LEARNS_S_MAX
    # An old gateway believes a key for half a minute.
    for user in users[:NODES]:
        with suppress(user.exceptions.ClientError):
            while time.monotonic() < deadline:
                user.head_bucket(Bucket=BUCKET)
                time.sleep(0.2)
        assert harness.error_of(user.head_bucket, Bucket=BUCKET)[1] == 403


def conditions_work(index: int) -> None:
    client = Client(URLS[index], BUCKET)
    for name, old in OLD_BODIES.items():
        client.key = f"old/{index}/{name}"
        client.ask("PUT", "", {"if-none-match": "*"}, b"refused").expect("412")
        assert client.read() == old
        client.put(b"new", {"if-match": etag(old)})
        client.ask("PUT", "", {"if-match": etag(old)}, b"refused").expect("412")
        assert all(Client(url, BUCKET).read(client.key) == b"new" for url in URLS)
    APIS[index].json("PUT", f"/v1/buckets/strict-{index}", b'{"mode": "strict"}', expect=201)
    Client(URLS[index], f"strict-{index}").put(b"strict")


def policies_hold() -> None:
    key = APIS[0].json("POST", "/v1/keys", READER)
    signer = Signer(key["secret_access_key"], key_id=key["access_key_id"])
    for url in URLS:
        get, put = (Client(url, BUCKET).send_signed(method, f"/{BUCKET}/old/0/small", signer=signer).status for method in ("GET", "PUT"))
        assert (get, put) == (200, 403), (url, get, put)
    key = APIS[0].json("POST", "/v1/keys", OF_USER)
    signer = Signer(key["secret_access_key"], key_id=key["access_key_id"])
    assert all(Client(url, BUCKET).send_signed("GET", f"/{BUCKET}/old/0/small", signer=signer).status >= 400 for url in URLS)


def commands_and_links_work() -> None:
    for url in [*harness.REST_ENDPOINTS, GATEWAY.rest]:
        harness.run(nodes.BINARY, "key", "list", "--rest-endpoint", url)
    link = urlsplit(APIS[0].json("POST", f"/v1/buckets/{BUCKET}/share/old/0/small")["url"])
    for url in URLS:
        Client(url, BUCKET).send("GET", f"{link.path}?{link.query}", {"host": link.netloc}).expect("200")


def early_gateway_works(upgraded: int) -> None:
    """New nodes withhold the secret of a key from it, and no old node may store the key so."""
    client = Client(EARLY_GATEWAY.s3, f"early-{upgraded}")
    client.ask("PUT", key="").expect("200")
    client.put(b"early")
    key = EARLY_GATEWAY.api.json("POST", "/v1/keys", b"{}")
    for verb in ("disable", "enable") * 2:
        EARLY_GATEWAY.api.json("POST", f"/v1/keys/{key['access_key_id']}/{verb}")
    signer = Signer(key["secret_access_key"], key_id=key["access_key_id"])
    for url in (*URLS, EARLY_GATEWAY.s3):
        Client(url, client.bucket).send_signed("GET", client.target(), signer=signer).expect("200")


def deleted_bucket_is_refused_at_once() -> None:
    """An old gateway could not decode the nodes' refusal, and waited for 30 s."""
    for number in range(3):
        client = Client(LATE_GATEWAY.s3, f"brief-{number}")
        client.ask("PUT", key="").expect("200")
        Client(URLS[0], client.bucket).ask("DELETE", key="").expect("204")
        began = time.monotonic()
        assert client.ask("PUT", body=b"late").status in (404, 503) and time.monotonic() - began < 5


def store_formats() -> list[str]:
    return [Path(f"{nodes.DATA}/node-{node}/data/store/FORMAT").read_text().split()[1] for node in range(NODES)]


def old_objects_are_converted() -> None:
    """Each node in turn is down, so the others must rebuild its fragments for the gateways."""
    rest, old = harness.REST_ENDPOINTS[0], Client(LATE_GATEWAY.s3, "coded")
    harness.run(nodes.BINARY, "bucket", "set", "coded", "--erasure", "2+1", "--yes", "--rest-endpoint", rest, timeout=300)
    assert store_formats() == ["3"] * NODES
    bodies = CODED_BODIES | {"new": random_bytes(700 * KIB)}
    old.put(bodies["new"], key="new")
    for node in range(NODES):
        nodes.stop(node)
        for reader in (old, Client(GATEWAY.s3, "coded"), Client(URLS[(node + 1) % NODES], "coded")):
            assert [key for key, body in bodies.items() if reader.read(key) != body] == []
        start_and_await(node)


def versions_work(is_loaded: bool = True) -> None:
    """`is_loaded`: the writers of the load go on in this bucket, and must get versions, too."""
    Client(GATEWAY.s3, BUCKET).ask("PUT", "versioning", body=ENABLED, key="").expect("200")
    for index, url in enumerate(URLS):
        client = Client(url, BUCKET)
        client.key = f"kept/{index}"
        client.put(b"a version")
        assert client.ask("GET", "versionId=null").expect("200").body == b"before versioning"
    listing = f"versions&prefix=load/{NODES}/"
    until(lambda: not is_loaded or set(client.ask("GET", listing, key="").expect("200").texts("VersionId")) - {"null"})


def old_program_refuses_the_store() -> None:
    nodes.stop(0)
    started = subprocess.run([OLD_BINARY, "dev", "start-node", "0", "--data", nodes.DATA], capture_output=True, text=True, timeout=120)
    nodes.start(0)
    assert started.returncode != 0 and "written by a newer Holdfast" in started.stdout + started.stderr + log(0), started


def old_node_cannot_join() -> None:
    """A release before 0.3.0 ends with the refusal, and a later one logs it and keeps asking."""
    token = harness.run(nodes.BINARY, "cluster", "token", "--json")
    join = [OLD_BINARY, "server", "--data", harness.WORK / "old-node", "--join", SEEDS, "--token", json.loads(token)["token"]]
    for offset, port in enumerate(("s3", "rest", "node")):
        join += [f"--{port}-bind", f"127.0.0.1:{FREE_PORTS + 30 + offset}"]
    advice, said = "upgrade this node" if OLD_LEVEL < LEVEL_OF_0_3 else "upgrade it", harness.WORK / "old-node.log"
    with said.open("wb") as output, subprocess.Popen(join, stdout=output, stderr=output) as joining:
        try:
            until(lambda: advice in said.read_text())
        finally:
            joining.kill()
    assert len(APIS[1].json("GET", "/v1/cluster")["members"]) == NODES


def old_gateway_cannot_delete_pinned_key() -> None:
    """It knows no pins, so the nodes must refuse its write."""
    client = Client(URLS[0], "vault")
    client.ask("PUT", "", {"x-amz-bucket-object-lock-enabled": "true"}, key="").expect("200")
    APIS[0].json("PUT", "/v1/encryption-keys/pinned")
    sealed = {"x-amz-server-side-encryption": "aws:kms", "x-amz-server-side-encryption-aws-kms-key-id": "pinned"}
    client.put(b"secret", sealed)
    harness.s3_client().put_object_legal_hold(Bucket=client.bucket, Key=client.key, LegalHold={"Status": "ON"})
    status, _, body = LATE_GATEWAY.api.ask("DELETE", "/v1/encryption-keys/pinned")
    assert status == 409 and client.read() == b"secret", (status, body)


def locked_and_coded_objects_work(upgraded: int) -> None:
    """Each endpoint also reads what all endpoints wrote at the earlier stages."""
    for index, url in enumerate(URLS):
        body, key = random_bytes(200 * KIB, 10 * upgraded + index), f"mixed/{upgraded}/{index}"
        s3 = harness.s3_client(url)
        HELD_BODIES[s3.put_object(Bucket="held", Key="k", Body=body, ObjectLockLegalHoldStatus="ON")["VersionId"]] = body
        assert Client(URLS[index - 1], "held").read("k") == body
        s3.delete_object(Bucket="held", Key="k")
        assert Client(URLS[index - 1], "held").read("k") is None
        Client(url, "mixed").put(body, key=key)
        MIXED_BODIES[key] = body
    for url in (*URLS, EARLY_GATEWAY.s3):
        s3 = harness.s3_client(url)
        assert {version["VersionId"] for version in s3.list_object_versions(Bucket="held")["Versions"]} == set(HELD_BODIES)
        for version, body in HELD_BODIES.items():
            assert harness.error_of(s3.delete_object, Bucket="held", Key="k", VersionId=version)[1] == 403
            assert s3.get_object(Bucket="held", Key="k", VersionId=version)["Body"].read() == body
        assert [key for key, body in MIXED_BODIES.items() if Client(url, "mixed").read(key) != body] == []


def upgrade(index: int) -> None:
    if index == NODES:
        GATEWAY.kill()
        GATEWAY.start()
        return
    nodes.stop(index)
    start_and_await(index)


def start_and_await(index: int) -> None:
    nodes.start(index)
    deadline = time.monotonic() + 60
    while not all(member["up"] for api in APIS for member in api.json("GET", "/v1/cluster")["members"]):
        assert time.monotonic() < deadline, f"node {index} did not return"
        time.sleep(0.2)


def check_stage(upgraded: int) -> None:
    stage = f"{upgraded} of {len(URLS)} upgraded"
    for what, change in (("buckets", change_buckets), ("keys", change_keys)):
        with check(f"{stage}: {what} are made and deleted through every endpoint"), ThreadPoolExecutor() as makers:
            list(makers.map(change, range(len(URLS))))
    with check(f"{stage}: the new command line and share links work"):
        commands_and_links_work()
    with check(f"{stage}: a gateway that was upgraded first makes buckets and changes keys"):
        early_gateway_works(upgraded)
    with check(f"{stage}: each node hears the datagrams of both others, which tell their clocks"):
        for api in APIS[:NODES]:
            members = api.json("GET", "/v1/cluster")["members"]
            assert all(member["state"] == "up" for member in members), members
            assert sum(member.get("clock_ahead_ms") is not None for member in members) == NODES - 1, members
    with check(f"{stage}: versions, locks and fragments are written and read through every endpoint"):
        locked_and_coded_objects_work(upgraded)
    with check(f"{stage}: tags that any endpoint changes in a bucket of the new program are read through all"):
        tags_work(upgraded)
    with check(f"{stage}: policies, conditions and strict buckets work, and at last versioning is enabled under load"):
        policies_hold()
        if upgraded < len(URLS):
            conditions_work(upgraded)
        else:
            versions_work()


def tags_work(upgraded: int) -> None:
    """The new program creates a bucket without side records, and the old one must follow that."""
    client = Client(EARLY_GATEWAY.s3, f"tagged-{upgraded}")
    client.ask("PUT", key="").expect("200")
    client.put(b"tagged")
    endpoints, where = [harness.s3_client(url) for url in URLS], {"Bucket": client.bucket, "Key": client.key}
    for index, writer in enumerate(endpoints):
        tags = [{"Key": "by", "Value": str(index)}]
        writer.put_object_tagging(**where, Tagging={"TagSet": tags})
        assert all(reader.get_object_tagging(**where)["TagSet"] == tags for reader in endpoints)


def upgrade_under_load() -> None:
    done = threading.Event()
    with ThreadPoolExecutor(len(URLS)) as pool:
        writers = [pool.submit(write, endpoint, done) for endpoint in range(len(URLS))]
        try:
            check_stage(0)
            for endpoint in range(len(URLS)):
                upgrade(endpoint)
                check_stage(endpoint + 1)
        finally:
            done.set()
    with check("every write of the load was taken, and every endpoint returns the last of each key"):
        expected = {key: body for writer in writers for key, body in writer.result().items()}
        assert len(expected) > 40, len(expected)
        assert_readable(expected)


def assert_readable(expected: dict[str, bytes]) -> None:
    for reader in (Client(url, BUCKET) for url in URLS):
        assert [key for key, body in expected.items() if reader.read(key) != body] == []


def start_unready(node: int) -> None:
    """`dev start-node` would wait until the node is ready, so it is ended once the node answers."""
    with subprocess.Popen([nodes.BINARY, "dev", "start-node", str(node), "--data", nodes.DATA]) as starting:
        try:
            until(lambda: nodes.status(node))
        finally:
            starting.kill()
    nodes.PIDS[node] = json.loads((directory(node) / "process.json").read_text())["pid"]


def status_names_as_too_old(names: str) -> None:
    status = health_with(f"{names} a release that is too old to connect")
    assert "install this release" in json.dumps(status), status
    assert "no common format level" in log(0)


def features_work_without_the_last_node() -> None:
    s3 = harness.s3_client()
    s3.create_bucket(Bucket="early", ObjectLockEnabledForBucket=True)
    s3.put_object(Bucket="early", Key="k", Body=b"held", ObjectLockLegalHoldStatus="ON")
    s3.put_object_tagging(Bucket=BUCKET, Key="kept/0", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    s3.put_object(Bucket=BUCKET, Key="if-absent", IfNoneMatch="*")
    APIS[0].json("POST", "/v1/keys", READER)
    APIS[0].json("PUT", "/v1/audit")
    harness.run(nodes.BINARY, "user", "create", "ann")
    cluster(f"remove node-{NODES - 1} --dry-run")


def upgrade_stopped() -> None:
    """The operator first tries a rolling upgrade, and then forgets a node. Both sides take writes meanwhile."""
    written = {"by-old-majority": random_bytes(100 * KIB, 1), "by-new-majority": random_bytes(100 * KIB, 2)}
    nodes.stop(0)
    start_unready(0)
    with check("a node that was upgraded alone refuses the others, and its status says what to do"):
        status_names_as_too_old("node-1 and node-2 run")
        Client(URLS[1], BUCKET).put(written["by-old-majority"], key="by-old-majority")
        Client(URLS[0], BUCKET).ask("PUT", body=b"refused", key="refused").expect("503")
    nodes.stop(1)
    start_unready(1)
    with check("the old node and the old gateway take no write, and neither does the upgraded majority if it hears that node"):
        status_names_as_too_old("node-2 runs")
        for url in URLS[NODES - 1 :]:
            Client(url, BUCKET).ask("PUT", body=b"refused", key="refused").expect("503")
        if OLD_LEVEL >= LEVEL_OF_0_2:
            health_with("Upgraded nodes refuse")
            Client(URLS[0], BUCKET).ask("PUT", body=b"refused", key="refused").expect("503")
            Client(URLS[0], BUCKET).ask("GET", key="kept/0").expect("503")
    nodes.stop(NODES - 1)
    with check("the upgraded majority works once the old node has stopped"):
        until(lambda: Client(URLS[0], BUCKET).ask("PUT", body=written["by-new-majority"], key="by-new-majority").status == 200)
    for node in range(NODES - 1):
        nodes.stop(node)
    start_unready(0)
    nodes.start(1)
    with check("the new features work while one member has not started yet"):
        until(lambda: sum(member["up"] for member in nodes.view(0)["members"]) == NODES - 1)
        features_work_without_the_last_node()
    GATEWAY.kill()
    nodes.start(NODES - 1)
    GATEWAY.start()
    with check("every endpoint returns what both sides wrote"):
        all_see(range(NODES), [f"node-{node}" for node in range(NODES)])
        assert_readable(written)
    with check("policies, conditions and strict buckets work on what the old program stored"):
        policies_hold()
        for index in range(len(URLS)):
            conditions_work(index)
    with check("versioning keeps what the old program stored"):
        versions_work(is_loaded=False)
    if OLD_LEVEL < LEVEL_OF_0_3:
        with check("the old program does not start on the store"):
            old_program_refuses_the_store()
    with check("the old program does not join the cluster"):
        old_node_cannot_join()


first = Client(URLS[0], BUCKET)
first.ask("PUT", key="").expect("200")
for endpoint, (size, content) in itertools.product(range(len(URLS)), OLD_BODIES.items()):
    first.put(content, key=f"old/{endpoint}/{size}")
    first.put(b"before versioning", key=f"kept/{endpoint}")
Client(URLS[0], "coded").ask("PUT", key="").expect("200")
for name, content in CODED_BODIES.items():
    Client(URLS[0], "coded").put(content, key=name)
OLD_LEVEL = max((member.get("facts") or {}).get("format_level", 1) for member in APIS[0].json("GET", "/v1/cluster")["members"])
IS_ROLLING = OLD_LEVEL >= LEVEL_OF_0_5
if IS_ROLLING:
    harness.s3_client().create_bucket(Bucket="held", ObjectLockEnabledForBucket=True)
    harness.s3_client().create_bucket(Bucket="mixed")
    harness.run(nodes.BINARY, "bucket", "set", "mixed", "--erasure", "2+1", "--yes", timeout=300)
OLD_BINARY = nodes.BINARY
# Whatever is started from here on runs the new program.
nodes.BINARY = sys.argv[1]
if IS_ROLLING:
    EARLY_GATEWAY = Gateway(1)
    upgrade_under_load()
    nodes.BINARY = OLD_BINARY
    LATE_GATEWAY = Gateway(2)
    nodes.BINARY = sys.argv[1]
    with check("new nodes admit an old gateway, which refuses a put into a deleted bucket at once"):
        deleted_bucket_is_refused_at_once()
    with check("an old gateway cannot delete the key of a locked version"):
        old_gateway_cannot_delete_pinned_key()
else:
    upgrade_stopped()
    EARLY_GATEWAY = LATE_GATEWAY = GATEWAY

with check("what the old program stored is converted to 2+1, and old and new gateways read it while any node is down"):
    old_objects_are_converted()

with check("the gateways go on after the first replacement of their token"):
    APIS[0].json("POST", "/v1/secrets/gateway-token/replace")
    for gateway in (GATEWAY, EARLY_GATEWAY):
        Client(gateway.s3, BUCKET).put(b"new token")

with check("the authority that the old release made can be replaced"):
    APIS[0].json("POST", "/v1/secrets/certificates/replace")
    for url in URLS:
        Client(url, BUCKET).put(b"new certificates")

harness.finish()
