"""Upgrades three nodes and a gateway one after the other, under load, as docs/operate/upgrade.md says.

`cargo xtask upgrade` runs it. The old program is a release: commit 4244b1a, 76c31b5, 636796c or a876baf.
What it has must work at every stage, and what it lacks must be refused until the last node is upgraded.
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
from members import log, until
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
PUBLIC = b'{"public_prefix": "", "confirm_public": true}'
CODED_BODIES = {f"old/{size}": random_bytes(size, size) for size in (128 * KIB, 300 * KIB + 1, 5 * 1024 * KIB)}
HELD_BODIES: dict[str, bytes] = {}
MIXED_BODIES: dict[str, bytes] = {}
# An old node learns of a change some time after the answer.
LEARNS_S_MAX = 10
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


def conditions_are_refused(upgraded: int) -> None:
    for index, url in enumerate(URLS):
        client = Client(url, BUCKET)
        # Several keys, so that old and new nodes are first homes.
        for key in (f"refused/{number}" for number in range(8)):
            response = client.ask("PUT", "", {"if-none-match": "*"}, b"refused", key)
            assert response.status in (501, 503) and (index >= upgraded or b"upgrade" in response.body.lower()), response
            assert client.read(key) is None
    for api in APIS[:upgraded]:
        status, _, body = api.ask("POST", "/v1/buckets", b'{"name": "too-early", "mode": "strict"}')
        assert status in (501, 503) and b"upgrade" in body.lower(), (status, body)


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


def policies_are_refused(upgraded: int) -> None:
    for api in APIS[:upgraded]:
        for request in (("POST", "/v1/keys", READER), ("POST", "/v1/keys", OF_USER), ("PUT", f"/v1/buckets/{BUCKET}/policy", PUBLIC), ("POST", "/v1/secrets/root-key/replace")):
            status, _, body = api.ask(*request)
            assert status == 503 and b"needs_upgrade" in body, (status, body)


def policies_hold(upgraded: int) -> None:
    """An old gateway cannot read a key with a policy or a user, and must not take it for one without."""
    key = APIS[0].json("POST", "/v1/keys", READER)
    signer = Signer(key["secret_access_key"], key_id=key["access_key_id"])
    for index, url in enumerate(URLS):
        get, put = (Client(url, BUCKET).send_signed(method, f"/{BUCKET}/old/0/small", signer=signer).status for method in ("GET", "PUT"))
        assert (get, put) == (200, 403) if index < upgraded else put >= 400, (url, get, put)
    key = APIS[0].json("POST", "/v1/keys", OF_USER)
    signer = Signer(key["secret_access_key"], key_id=key["access_key_id"])
    assert all(Client(url, BUCKET).send_signed("GET", f"/{BUCKET}/old/0/small", signer=signer).status >= 400 for url in URLS)


def commands_and_links_work(upgraded: int) -> None:
    for url in [*harness.REST_ENDPOINTS, GATEWAY.rest]:
        harness.run(nodes.BINARY, "key", "list", "--rest-endpoint", url)
    link = urlsplit(APIS[0].json("POST", f"/v1/buckets/{BUCKET}/share/old/0/small")["url"])
    # An old gateway cannot verify the links of an upgraded cluster.
    for url in URLS[:NODES] if upgraded == NODES else URLS:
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


def versioning_is_refused(upgraded: int) -> None:
    for url in (*URLS[:upgraded], EARLY_GATEWAY.s3):
        enabling = Client(url, BUCKET).ask("PUT", "versioning", body=ENABLED, key="")
        creating = Client(url, "too-early").ask("PUT", "", {"x-amz-bucket-object-lock-enabled": "true"}, key="")
        for response in (enabling, creating):
            assert response.status == 503 and b"Upgrade all nodes" in response.body, response
            named = [node for node in range(NODES) if f"node-{node} runs an older release".encode() in response.body]
            assert url == EARLY_GATEWAY.s3 or named == list(range(upgraded, NODES)), response
    assert store_formats() == ["1"] * NODES


def code_is_refused(upgraded: int) -> None:
    for url in harness.REST_ENDPOINTS[:upgraded]:
        words = [nodes.BINARY, "bucket", "set", "coded", "--erasure", "2+1", "--yes", "--rest-endpoint", url]
        refused = subprocess.run(words, capture_output=True, text=True, timeout=60)
        assert refused.returncode != 0 and "upgrade" in refused.stderr.lower(), refused
    assert store_formats() == ["1"] * NODES


def old_objects_are_converted() -> None:
    """The old gateway does not name the length of a chunk, and gets each node in turn to rebuild for it."""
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


def audit_is_refused(upgraded: int) -> None:
    target = f"<TargetBucket>{BUCKET}</TargetBucket><TargetPrefix/>"
    logging = f"<BucketLoggingStatus><LoggingEnabled>{target}</LoggingEnabled></BucketLoggingStatus>"
    for url, api in zip(URLS[:upgraded], APIS[:upgraded], strict=True):
        Client(url, BUCKET).ask("PUT", "logging", body=logging.encode(), key="").expect("503")
        status, _, body = api.ask("PUT", "/v1/audit")
        assert status == 503 and b"needs_upgrade" in body, (status, body)


def load_leaves_out_old_nodes(upgraded: int) -> None:
    """An old node would list the bucket of the history, so none may be stored."""
    for api in APIS[:upgraded]:
        until(lambda api=api: len(api.json("GET", "/v1/top")["silent"]) == NODES - upgraded)
        assert api.json("GET", "/v1/overview")["stored"]["objects"] > 0
    assert b"_usage" not in APIS[NODES - 1].ask("GET", "/v1/buckets")[2]


def restart_with(binary: str, node: int) -> None:
    new, nodes.BINARY = nodes.BINARY, binary
    try:
        upgrade(node)
    finally:
        nodes.BINARY = new


def node_can_go_back() -> None:
    assert store_formats() == ["1"] * NODES
    restart_with(OLD_BINARY, NODES - 1)
    assert Client(URLS[NODES - 1], BUCKET).read("old/0/large") == OLD_BODIES["large"]
    versioning_is_refused(NODES - 1)
    upgrade(NODES - 1)


def old_gateway_fails_safely() -> None:
    """It has cached the bucket without versioning, so it would show a deleted object, and destroy the null version."""
    old, new = Client(GATEWAY.s3, "cached"), Client(URLS[0], "cached")
    old.ask("PUT", key="").expect("200")
    old.put(b"null version")
    new.ask("PUT", "versioning", body=ENABLED, key="").expect("200")
    new.ask("DELETE").expect("204")
    for method, key in (("GET", None), ("GET", ""), ("PUT", None), ("DELETE", None), ("DELETE", "")):
        began = time.monotonic()
        response = old.ask(method, key=key)
        assert response.status >= 500 and time.monotonic() - began < 10, (method, key, response)
    assert new.ask("GET", "versionId=null").expect("200").body == b"null version"
    assert store_formats() == ["2"] * NODES


def versions_work() -> None:
    """The load goes on in this bucket."""
    Client(GATEWAY.s3, BUCKET).ask("PUT", "versioning", body=ENABLED, key="").expect("200")
    for index, url in enumerate(URLS):
        client = Client(url, BUCKET)
        client.key = f"kept/{index}"
        client.put(b"a version")
        assert client.ask("GET", "versionId=null").expect("200").body == b"before versioning"
    listing = f"versions&prefix=load/{NODES}/"
    until(lambda: set(client.ask("GET", listing, key="").expect("200").texts("VersionId")) - {"null"})


def old_nodes_are_refused() -> None:
    nodes.stop(0)
    started = subprocess.run([OLD_BINARY, "dev", "start-node", "0", "--data", nodes.DATA], capture_output=True, text=True, timeout=120)
    nodes.start(0)
    assert started.returncode != 0 and "written by a newer Holdfast" in started.stdout + started.stderr + log(0), started
    token = harness.run(nodes.BINARY, "cluster", "token", "--json")
    join = [OLD_BINARY, "server", "--data", harness.WORK / "old-node", "--join", SEEDS, "--token", json.loads(token)["token"]]
    for offset, port in enumerate(("s3", "rest", "node")):
        join += [f"--{port}-bind", f"127.0.0.1:{FREE_PORTS + 30 + offset}"]
    joined = subprocess.run(join, capture_output=True, text=True, timeout=120)
    assert joined.returncode != 0 and "upgrade this node" in joined.stdout + joined.stderr, joined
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
        commands_and_links_work(upgraded)
    with check(f"{stage}: a gateway that was upgraded first makes buckets and changes keys"):
        early_gateway_works(upgraded)
    with check(f"{stage}: each node hears the datagrams of both others, which tell their clocks"):
        for api in APIS[:NODES]:
            members = api.json("GET", "/v1/cluster")["members"]
            assert all(member["state"] == "up" for member in members), members
            assert sum(member.get("clock_ahead_ms") is not None for member in members) == NODES - 1, members
    if HAD_VERSIONS:
        with check(f"{stage}: versions, locks and fragments are written and read through every endpoint"):
            locked_and_coded_objects_work(upgraded)
        with check(f"{stage}: policies, conditions and strict buckets work, and at last versioning is enabled under load"):
            policies_hold(len(URLS))
            if upgraded < len(URLS):
                conditions_work(upgraded)
            else:
                versions_work()
        return
    if upgraded < NODES:
        with check(f"{stage}: versioning and object lock are refused with the reason"):
            versioning_is_refused(upgraded)
        with check(f"{stage}: an erasure code is refused with the reason"):
            code_is_refused(upgraded)
        with check(f"{stage}: the audit log is refused, and top names the nodes that it lacks"):
            audit_is_refused(upgraded)
            load_leaves_out_old_nodes(upgraded)
        if not HAD_ROUNDS:
            with check(f"{stage}: conditions, strict buckets and policies are refused with the reason"):
                conditions_are_refused(upgraded)
                policies_are_refused(upgraded)
        return
    if upgraded == NODES and HAD_ROUNDS:
        with check(f"{stage}: a node goes back to the old program, because no bucket has had versions"):
            node_can_go_back()
    with check(f"{stage}: a key that may only read writes through no endpoint"):
        policies_hold(upgraded)
    with check(f"{stage}: conditions work on old objects, and strict buckets can be made"):
        for index in range(NODES) if upgraded == NODES else [NODES]:
            conditions_work(index)
    if upgraded == NODES:
        with check(f"{stage}: the old gateway neither reads nor changes a bucket with versions"):
            old_gateway_fails_safely()
    else:
        with check(f"{stage}: versioning is enabled under load, and keeps what the old program stored"):
            versions_work()


first = Client(URLS[0], BUCKET)
first.ask("PUT", key="").expect("200")
for endpoint, (size, content) in itertools.product(range(len(URLS)), OLD_BODIES.items()):
    first.put(content, key=f"old/{endpoint}/{size}")
    first.put(b"before versioning", key=f"kept/{endpoint}")
Client(URLS[0], "coded").ask("PUT", key="").expect("200")
for name, content in CODED_BODIES.items():
    Client(URLS[0], "coded").put(content, key=name)
HAD_ROUNDS = first.ask("PUT", "", {"if-none-match": "*"}, key="conditional").status == 200
# The audit log came with the same release as versions and erasure codes.
HAD_VERSIONS = APIS[0].ask("GET", "/v1/audit")[0] == 200
if HAD_VERSIONS:
    harness.s3_client().create_bucket(Bucket="held", ObjectLockEnabledForBucket=True)
    harness.s3_client().create_bucket(Bucket="mixed")
    harness.run(nodes.BINARY, "bucket", "set", "mixed", "--erasure", "2+1", "--yes", timeout=300)
OLD_BINARY = nodes.BINARY
# Whatever is started from here on runs the new program.
nodes.BINARY = sys.argv[1]
EARLY_GATEWAY = Gateway(1)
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
    for reader in (Client(url, BUCKET) for url in URLS):
        assert [key for key, body in expected.items() if reader.read(key) != body] == []

if not HAD_VERSIONS:
    with check("the old program neither starts on a store with versions, nor joins the cluster"):
        old_nodes_are_refused()

nodes.BINARY = OLD_BINARY
LATE_GATEWAY = Gateway(2)
with check("new nodes admit an old gateway, which refuses a put into a deleted bucket at once"):
    deleted_bucket_is_refused_at_once()

if HAD_ROUNDS:
    with check("an old gateway cannot delete the key of a locked version"):
        old_gateway_cannot_delete_pinned_key()

with check("what the old program stored is converted to 2+1, and old and new gateways read it while any node is down"):
    nodes.BINARY = sys.argv[1]
    old_objects_are_converted()
    nodes.BINARY = OLD_BINARY

with check("the first replacement of the gateway token ends gateways of release 0.1.0, and new ones go on"):
    Client(URLS[0], "without-versions").ask("PUT", key="").expect("200")
    APIS[0].json("POST", "/v1/secrets/gateway-token/replace")
    if not HAD_ROUNDS:
        Client(LATE_GATEWAY.s3, "without-versions").ask("PUT").expect("503")
    for gateway in (GATEWAY, EARLY_GATEWAY):
        Client(gateway.s3, BUCKET).put(b"new token")

with check("the authority that the old release made can be replaced"):
    APIS[0].json("POST", "/v1/secrets/certificates/replace")
    for url in URLS:
        Client(url, BUCKET).put(b"new certificates")

harness.finish()
