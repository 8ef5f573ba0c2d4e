"""Changes race through three nodes and a gateway: of keys, of buckets, and of large objects."""

import json
import random
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from pathlib import Path
from typing import Any, TypeVar

sys.path.append(str(Path(__file__).resolve().parents[1] / "systems"))

import harness
import nodes
from botocore.exceptions import ConnectionClosedError
from gateway import Gateway
from harness import ACCESS_KEY, IS_LONG, KIB, MIB, check, random_bytes
from rest import Rest
from s3_wire import Client, Headers, Response, Signer, sha256

Result = TypeVar("Result")
GATEWAY = Gateway(0)
URLS = [*harness.S3_ENDPOINTS, GATEWAY.s3]
APIS = [*map(Rest, harness.REST_ENDPOINTS), GATEWAY.api]
# The buckets are named after their modes.
MODES = ("available", "strict")


def everywhere(work: Callable[[int], Result], count: int = len(URLS)) -> list[Result]:
    """Begins work at the same moment with the number of each endpoint."""
    start = threading.Barrier(count)

    def begin(index: int) -> Result:
        start.wait()
        return work(index)

    with ThreadPoolExecutor(count) as pool:
        return list(pool.map(begin, range(count)))


def put_as(key: dict[str, str], client: Client) -> int:
    headers = {"host": client.host, "x-amz-content-sha256": sha256(b"")}
    signed = Signer(key["secret_access_key"]).authorize("PUT", client.target(), headers)
    # A signature does not cover the id of its key.
    proof = str(signed["authorization"]).replace(ACCESS_KEY, key["access_key_id"])
    return client.send("PUT", client.target(), {**signed, "authorization": proof}).status


def revoke_under_load(api: Rest, method: str, suffix: str, frozen: int | None) -> None:
    key = APIS[1].json("POST", "/v1/keys", b'{"name": "revoked"}')
    clients = [Client(url, "available") for url in URLS]
    assert [put_as(key, client) for client in clients] == [200] * len(URLS)
    answered = threading.Event()

    def write(client: Client) -> list[int]:
        """Returns the statuses of the requests that began after the answer."""
        while not answered.wait(0.02):
            put_as(key, client)
        return [put_as(key, client) for _ in range(10)]

    with ThreadPoolExecutor(2 * len(URLS)) as pool:
        writers = [pool.submit(write, client) for client in clients]
        with nullcontext() if frozen is None else nodes.frozen(frozen):
            try:
                status, _, body = api.ask(method, f"/v1/keys/{key['access_key_id']}{suffix}")
            finally:
                answered.set()
            # One of these waits in the frozen node's socket, and so races with the news.
            writers += [pool.submit(write, Client(url, "available")) for url in URLS]
            time.sleep(0.2)
    assert status in (200, 204), body
    statuses = [set(writer.result()) for writer in writers]
    assert statuses == [{403}] * len(writers), statuses


def delete_beside_writers(number: int, writers_wait_s: float) -> bool:
    """Returns whether the bucket was deleted."""
    name = f"deleted-{number}"
    APIS[0].json("POST", "/v1/buckets", json.dumps({"name": name, "mode": MODES[number % 5 == 4]}).encode())
    clients = [Client(url, name) for url in [*URLS, URLS[number % len(URLS)]]]
    for client in clients:
        client.ask("HEAD", key="").expect("200")
    kinds: list[tuple[str, str, Headers, bytes]] = [
        ("PUT", "", {}, b"plain"),
        ("PUT", "", {"if-none-match": "*"}, b"conditional"),
        ("PUT", "", {}, bytes(40 * KIB)),
        ("POST", "uploads", {}, b""),
    ]
    random.shuffle(kinds)

    def ask(index: int) -> Response:
        if index == len(URLS):
            time.sleep(max(0, -writers_wait_s))
            return clients[index].ask("DELETE", key="")
        time.sleep(max(0, writers_wait_s) * random.uniform(1, 2))
        return clients[index].ask(*kinds[index], key=str(index))

    *writes, deletion = everywhere(ask, len(clients))
    outcomes = [write.outcome for write in writes]
    assert all(write.status in (200, 404, 409, 503) for write in writes), outcomes
    if deletion.status == 204:
        puts = [outcome for outcome, kind in zip(outcomes, kinds) if kind[0] == "PUT"]
        assert "200" not in puts, f"{name} is deleted with an acknowledged write: {outcomes}"
        for client in clients:
            client.ask("PUT").expect("404 NoSuchBucket")
        return True
    deletion.expect("409 BucketNotEmpty")
    assert "404 NoSuchBucket" not in outcomes, f"{name} was never deleted: {outcomes}"
    for index, (method, _, _, body) in enumerate(kinds):
        if method == "PUT" and outcomes[index] == "200":
            assert clients[index + 1].read(str(index)) == body
        clients[index].put(b"the bucket is open again")
    return False


def create_at_once(name: str) -> None:
    settings = [{"r": 1 + index % 2, "w": 2 + index // 2} for index in range(len(APIS))]
    answers = everywhere(lambda index: APIS[index].ask("PUT", f"/v1/buckets/{name}", json.dumps(settings[index]).encode()))
    statuses = [status for status, _, _ in answers]
    assert statuses.count(201) == 1 and set(statuses) <= {200, 201, 409}, statuses
    for api in APIS:
        bucket = api.json("GET", f"/v1/buckets/{name}")
        assert settings[statuses.index(201)].items() <= bucket.items(), (statuses, bucket)


def race_large(bucket: str, is_copy: bool, condition: Headers, size: int) -> None:
    clients = [Client(url, bucket) for url in URLS]
    bodies = [random.randbytes(size) for _ in clients]

    def prepare(index: int) -> tuple[str, str, Headers, bytes]:
        client, body = clients[index], bodies[index]
        if is_copy:
            client.put(body, key=f"source-{index}")
            return "PUT", "", {**condition, "x-amz-copy-source": f"{bucket}/source-{index}"}, b""
        upload = client.create_upload()
        parts = [body[at : at + 5 * MIB] for at in range(0, size, 5 * MIB)]
        return "POST", upload, condition, client.upload_parts(upload, parts)

    requests = everywhere(prepare)
    responses = everywhere(lambda index: clients[index].ask(*requests[index]))
    # A slow copy or completion tells its error in the body of a 200.
    codes = ["".join(response.texts("Code")) or response.outcome for response in responses]
    assert sorted(codes) == ["200"] + ["PreconditionFailed"] * 3, codes
    for index, client in enumerate(clients):
        if is_copy:
            client.ask("DELETE", key=f"source-{index}").expect("204")
        else:
            client.ask("DELETE", requests[index][1]).expect("404" if codes[index] == "200" else "204")
    assert all(client.read() == bodies[codes.index("200")] for client in clients)


def abort_beside_completion(key: str) -> None:
    """Both once succeeded, and the object appeared after a reader had seen the abort."""
    completer, aborter = (Client(url, "strict") for url in random.sample(URLS, 2))
    completer.key = aborter.key = key
    upload = completer.create_upload()
    document = completer.upload_parts(upload, [b"part"])
    with ThreadPoolExecutor(1) as pool:
        completion = pool.submit(completer.ask, "POST", upload, {}, document)
        time.sleep(random.uniform(0, 0.003))
        seen = aborter.ask("DELETE", upload).status, aborter.read(), completion.result().status, aborter.read()
    assert seen in [(204, None, 404, None), (404, b"part", 200, b"part")], seen


def lose_first_answer(s3: Any, meanwhile: Callable[[], object]) -> None:
    """The next request reaches a node, which carries it out, but boto3 sees a closed connection."""

    def send(request: Any, **_: object) -> None:
        s3.meta.events.unregister("before-send.s3", send)
        body = request.body.read() if hasattr(request.body, "read") else request.body or b""
        headers = {name.lower(): value if isinstance(value, str) else value.decode() for name, value in request.headers.items()}
        headers["host"] = GATEWAY.s3.removeprefix("http://")
        response = Client(URLS[1], "").send(request.method, request.url.removeprefix(GATEWAY.s3), headers, body)
        assert response.status in (200, 204), response
        meanwhile()
        raise ConnectionClosedError(endpoint_url=request.url)

    s3.meta.events.register("before-send.s3", send)


def retry_after_overwrite(bucket: str, operation: str) -> None:
    s3, other = SDKS[operation], Client(URLS[2], bucket)
    other.key = f"lost-{operation}"
    arguments: dict[str, Any] = {"IfMatch": other.put(b"first").headers["etag"]}
    if operation == "put_object":
        arguments["Body"] = random_bytes(40 * KIB)
    elif operation == "copy_object":
        other.put(random_bytes(40 * KIB), key="lost-source")
        arguments["CopySource"] = f"{bucket}/lost-source"
    elif operation == "complete_multipart_upload":
        upload = other.create_upload()
        part = {"PartNumber": 1, "ETag": other.ask("PUT", f"{upload}&partNumber=1", {}, b"part").headers["etag"]}
        arguments |= {"UploadId": upload.removeprefix("uploadId="), "MultipartUpload": {"Parts": [part]}}
    # The condition holds again, so a retry that is taken for a new write would be applied.
    lose_first_answer(s3, lambda: other.put(b"first"))
    answer = getattr(s3, operation)(Bucket=bucket, Key=other.key, **arguments)
    assert answer["ResponseMetadata"]["RetryAttempts"] == 1, answer
    assert other.read() == b"first", f"{operation} was applied twice"


for mode in MODES:
    APIS[0].json("POST", "/v1/buckets", json.dumps({"name": mode, "mode": mode}).encode())

with check("of four that create a bucket at once, one is its creator, and its settings hold"):
    for number in range(100 if IS_LONG else 10):
        create_at_once(f"created-{number}")

with check("a bucket that is deleted while others write never holds an acknowledged write"):
    # The winner of a race begins later in the next one, so that the races are close on any machine.
    wait_s, step_s, deleted = 0.0, 0.002, [False]
    while len(deleted) <= (300 if IS_LONG else 20) or len(set(deleted[1:])) < 2:
        assert abs(wait_s) < 5, f"one side always wins: {deleted}"
        deleted.append(delete_beside_writers(len(deleted), wait_s))
        step_s = step_s * 1.5 if deleted[-1] == deleted[-2] else 0.002
        wait_s += -step_s if deleted[-1] else step_s
    print(f"             {sum(deleted)} of {len(deleted) - 1} buckets were deleted")

for mode in MODES:
    for is_copy in (False, True):
        with check(f"{mode}: one of four racing {'copies' if is_copy else 'completions'} wins, and all read its body"):
            owner = Client(URLS[0], mode)
            owner.ask("DELETE").expect("204")
            race_large(mode, is_copy, {"if-none-match": "*"}, 5 * MIB + 1 if IS_LONG or mode == MODES[0] else MIB)
            for _ in range(20 if IS_LONG else 1):
                race_large(mode, is_copy, {"if-match": owner.head()["etag"]}, 100 * KIB)

with check("strict: of an abort and a completion that race, exactly one succeeds"):
    for number in range(300 if IS_LONG else 25):
        abort_beside_completion(f"aborted-{number}")

OPERATIONS = ("put_object", "copy_object", "complete_multipart_upload", "delete_object")
SDKS = {name: harness.s3_client(GATEWAY.s3, retries={"mode": "standard", "total_max_attempts": 2}) for name in OPERATIONS}
for mode in MODES:
    with check(f"{mode}: boto3 retries a lost answer elsewhere, is told of its success, and writes once"):
        everywhere(lambda index: retry_after_overwrite(mode, OPERATIONS[index]))

if IS_LONG:
    with check("a key that is deleted through the gateway is refused everywhere from the answer on"):
        revoke_under_load(GATEWAY.api, "DELETE", "", frozen=None)

with check("a disabled key is refused everywhere from the answer on, also by a node that was frozen"):
    revoke_under_load(APIS[0], "POST", "/disable", frozen=2)

harness.finish()
