"""Two teams share a cluster: every front door judges by the same policies of keys and buckets.

A change of rights takes 2 s, so changes run side by side.
"""

import json
import re
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from itertools import product
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1] / "systems"))

import harness
import nodes
from doors import ALLOWED, BODY, COMMONS, DENIED, FORM, NOBODY, ROOT, S3, Answer, Console, Door, Grants, Grpc, Key, Rest, Target, form
from gateway import Gateway
from harness import KIB, REST_ENDPOINTS, S3_ENDPOINTS, check, error_of
from minio import Minio
from probes import fresh
from s3_operations import OPERATIONS, TABLE, document
from s3_wire import checksum
from urllib3 import PoolManager

GATEWAY = Gateway(0)
S3_URLS, REST_URLS = [*S3_ENDPOINTS, GATEWAY.s3], [*REST_ENDPOINTS, GATEWAY.rest]
POOL = ThreadPoolExecutor(32)
BOTO = harness.s3_client()
BUCKET, MISSING = "photos", "nowhere"
FOLDERS = ("in/", "out/")
EVERYTHING = "get list put delete manage"


def operate(method: str, path: str, **fields: object) -> Any:
    return Rest(REST_URLS[0]).json(method, path, **fields)


def create_key(**scope: object) -> Key:
    key = operate("POST", "/v1/keys", name="rights", **scope)
    return Key(key["access_key_id"], key["secret_access_key"])


def statement(effect: str, keys: list[Key], actions: str, *resources: str) -> dict[str, object]:
    return {
        "Effect": effect,
        "Principal": {"AWS": ["*" if key == NOBODY else f"arn:aws:iam:::user/{key.id}" for key in keys]},
        "Action": [f"s3:{action}" for action in actions.split()],
        "Resource": [f"arn:aws:s3:::{resource}" for resource in resources],
    }


def policy(*statements: dict[str, object]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def public(bucket: str) -> str:
    return policy(statement("Allow", [NOBODY], "GetObject", f"{bucket}/public/*"))


def assert_none(faults: list[str]) -> None:
    assert not faults, f"{len(faults)} faults:" + "".join(f"\n       {fault:.300}" for fault in faults[:30])


OWNER, VISITOR, NEIGHBOUR = (create_key(user=user) for user in ("alice", "bob", "carol"))
S3(S3_URLS[0], OWNER).send("PUT", f"/{BUCKET}").expect("200")
for name in (BUCKET, COMMONS, "others", "narrowed", "closed", "by-boto3", "by-aws", "by-minio", "blocked", "withdrawn"):
    BOTO.create_bucket(Bucket=name)
    for path in ("source", "public/cat"):
        BOTO.put_object(Bucket=name, Key=path, Body=BODY)
# Reads and all refused requests aim at these. They are large enough for direct transfers.
KEPT = {folder: Target(BUCKET, f"{folder}kept") for folder in FOLDERS}
for kept in KEPT.values():
    BOTO.put_object(Bucket=BUCKET, Key=kept.key, Body=bytes(40 * KIB))

OTHER, GUEST = (create_key(rights=["admin"], buckets=["others"]) for _ in range(2))
BANNED = create_key(rights=["admin"], buckets=[BUCKET])
PREFIX = create_key(rights=["read", "write"], buckets=[BUCKET], prefix="in/")
ENDS_S = int(time.time()) + 3
ENDED = create_key(rights=["admin"], until=time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(ENDS_S)))
# Each principal with its rights in each of the folders.
PRINCIPALS = {
    "the root key": (ROOT, EVERYTHING, EVERYTHING),
    "a key without a policy": (create_key(), EVERYTHING, EVERYTHING),
    "a reader": (create_key(rights=["read"], buckets=[BUCKET], until="2099-01-01T00:00:00Z"), "get list", "get list"),
    "a writer": (create_key(rights=["write"], buckets=[BUCKET]), "put delete", "put delete"),
    "the bucket's admin": (create_key(rights=["admin"], buckets=[BUCKET]), EVERYTHING, EVERYTHING),
    "a key for a prefix": (PREFIX, "get list put delete", ""),
    "the other team": (OTHER, "", ""),
    "a key that the bucket allows": (GUEST, "get delete", ""),
    "a key that the bucket denies": (BANNED, "list manage", "get list put manage"),
    "a key that has ended": (ENDED, "", ""),
    "the bucket's user": (OWNER, EVERYTHING, EVERYTHING),
    "a user that the bucket allows": (VISITOR, "get put", ""),
    "another user": (NEIGHBOUR, "", ""),
    "a stranger": (NOBODY, "", ""),
}
POLICIES = {
    BUCKET: policy(
        statement("Allow", [GUEST, ENDED], "GetObject DeleteObject", f"{BUCKET}/in/*"),
        statement("Allow", [Key("bob", "")], "GetObject PutObject *MultipartUpload*", f"{BUCKET}/in/*"),
        statement("Deny", [BANNED], "*", f"{BUCKET}/in/*"),
        statement("Deny", [BANNED], "DeleteObject", f"{BUCKET}/*"),
    ),
    COMMONS: policy(statement("Allow", [key for key, *_ in PRINCIPALS.values() if key != NOBODY], "GetObject PutObject", f"{COMMONS}/*")),
    "withdrawn": public("withdrawn"),
}


def write_during(change: Callable[[], object], key: Key, bucket: str) -> None:
    """Writes through every endpoint, before, during and after a change that forbids it."""
    doors = [S3(url, key) for url in S3_URLS] + [kind(url, key) for kind, url in zip((Console, Grpc, Rest, Rest), REST_URLS)]

    def put(door: Door, name: str) -> str:
        return door.deeds(Target(bucket, f"{name}/{doors.index(door)}"))["put"]().verdict

    def write(door: Door) -> list[str]:
        while not changed.done():
            assert put(door, "during") in (ALLOWED, DENIED)
            wait([changed], timeout=0.1)
        return [put(door, "after") for _ in range(3)]

    assert {put(door, "before") for door in doors} == {ALLOWED}
    changed = POOL.submit(change)
    after = dict(zip(doors, POOL.map(write, doors)))
    changed.result()
    assert all(verdicts == [DENIED] * 3 for verdicts in after.values()), after
    assert BOTO.list_objects_v2(Bucket=bucket, Prefix="after/")["KeyCount"] == 0


def narrow_a_key() -> None:
    key = create_key()
    grants = Grants(REST_URLS[1], key)
    plan = grants.send("POST", f"/v1/buckets/narrowed/transfers/big?upload={Target('narrowed', 'big').upload}&part=2&part_bytes=99")
    assert grants.use(plan, "PUT", BODY).verdict == ALLOWED
    write_during(lambda: operate("PUT", f"/v1/keys/{key.id}/policy", rights=["read"]), key, "narrowed")
    assert grants.use(plan, "PUT", BODY).verdict == DENIED
    operate("DELETE", f"/v1/keys/{key.id}/policy")
    assert {S3(url, key).ask("PUT", "/narrowed/again").verdict for url in S3_URLS} == {ALLOWED}


def close_a_bucket() -> None:
    closed = policy(statement("Deny", [NOBODY], "PutObject *BucketPolicy", "closed", "closed/*"))
    key = create_key()
    write_during(lambda: BOTO.put_bucket_policy(Bucket="closed", Policy=closed), key, "closed")
    assert S3(S3_URLS[0], key).ask("DELETE", "/closed?policy").verdict == DENIED
    BOTO.delete_bucket_policy(Bucket="closed")
    assert {S3(url, key).ask("PUT", "/closed/again").verdict for url in S3_URLS} == {ALLOWED}


def strangers_read(bucket: str, urls: list[str]) -> set[str]:
    return {S3(url, NOBODY).ask("GET", f"/{bucket}/public/cat").verdict for url in urls}


def publish_by_boto3() -> None:
    assert strangers_read("by-boto3", S3_URLS) == {DENIED}
    # Each of these would protect nothing: another bucket, no objects, a key's name for its id.
    for key, resource in ((NOBODY, "others/*"), (NOBODY, "by-boto3"), (Key("rights", ""), "by-boto3/*")):
        useless = policy(statement("Deny", [key], "DeleteObject", resource))
        assert error_of(BOTO.put_bucket_policy, Bucket="by-boto3", Policy=useless) == ("MalformedPolicy", 400)
    BOTO.put_bucket_policy(Bucket="by-boto3", Policy=public("by-boto3"))
    assert BOTO.get_bucket_policy_status(Bucket="by-boto3")["PolicyStatus"]["IsPublic"]
    cat = Target("by-boto3", "public/cat")
    for door in (S3(url, NOBODY) for url in S3_URLS):
        for name, deed in door.deeds(cat).items():
            assert deed().verdict == (ALLOWED if name.startswith("get") else DENIED), name
        assert door.send("GET", "/by-boto3/public/cat").body == BODY
        for path in ("/", "/by-boto3/source", "/by-boto3/public/cat?response-content-type=text%2Fhtml"):
            assert door.ask("GET", path).verdict == DENIED, path


def block_by_boto3() -> None:
    BOTO.put_public_access_block(Bucket="blocked", PublicAccessBlockConfiguration={"BlockPublicPolicy": True})
    assert error_of(BOTO.put_bucket_policy, Bucket="blocked", Policy=public("blocked")) == ("AccessDenied", 403)
    assert Rest(REST_URLS[1]).ask("PUT", "/v1/buckets/blocked/policy", b'{"public_prefix": "", "confirm_public": true}').verdict == DENIED
    assert strangers_read("blocked", S3_URLS) == {DENIED}
    BOTO.delete_public_access_block(Bucket="blocked")
    assert error_of(BOTO.get_public_access_block, Bucket="blocked") == ("NoSuchPublicAccessBlockConfiguration", 404)


def aws(*words: str) -> str:
    return harness.run(sys.executable, "-m", "awscli", "--endpoint-url", S3_URLS[1], *words)


def publish_by_aws() -> None:
    aws("s3api", "put-bucket-policy", "--bucket=by-aws", "--policy", public("by-aws"))
    assert json.loads(aws("s3api", "get-bucket-policy-status", "--bucket=by-aws"))["PolicyStatus"]["IsPublic"]
    assert aws("--no-sign-request", "s3", "cp", "s3://by-aws/public/cat", "-") == BODY.decode()


def restrict_by_aws(urls: list[str]) -> None:
    assert strangers_read("by-aws", urls) == {ALLOWED}
    aws("s3api", "put-public-access-block", "--bucket=by-aws", "--public-access-block-configuration=RestrictPublicBuckets=true")
    assert strangers_read("by-aws", urls) == {DENIED}
    assert S3(urls[0], OTHER).ask("GET", "/by-aws/public/cat").verdict == DENIED


def minio(key: Key) -> Minio:
    return Minio(S3_URLS[1].removeprefix("http://"), *key, secure=False, http_client=PoolManager(retries=False))


def publish_by_minio() -> None:
    admin = minio(create_key(rights=["admin"], buckets=["by-minio"]))
    text = policy(statement("Allow", [NOBODY], "GetBucketLocation ListBucket GetObject", "by-minio", "by-minio/*"))
    admin.set_bucket_policy("by-minio", text)
    assert admin.get_bucket_policy("by-minio") == text
    assert minio(NOBODY).get_object("by-minio", "public/cat").read() == BODY
    assert [one.object_name for one in minio(NOBODY).list_objects("by-minio", recursive=True)] == ["public/cat", "source"]


def withdraw_by_minio(urls: list[str]) -> None:
    assert strangers_read("withdrawn", urls) == {ALLOWED}
    minio(ROOT).delete_bucket_policy("withdrawn")
    assert strangers_read("withdrawn", urls) == {DENIED}


def check_all(stories: dict[str, Future[None]]) -> None:
    for what, story in stories.items():
        with check(what):
            story.result()


def state() -> list[bytes]:
    paths = ["?policy"]
    for at in KEPT.values():
        paths += [f"/{at.key}?uploadId={at.upload}", f"?prefix={at.key}", f"?uploads&prefix={at.key}"]
    return [S3(S3_URLS[0]).send("GET", f"/{BUCKET}{path}").expect("200").body for path in paths]


def reason_of(answer: Answer) -> tuple[str, str]:
    """A refusal before the body is read names only the bucket, and a later one names the key, too."""
    return answer.verdict, re.sub(r"""arn:aws:s3:::[^"']*""", "", answer.message.replace(BUCKET, MISSING))


def faults(door: Door, folder: str, rights: list[str]) -> Iterator[str]:
    kept, scratch, missing = KEPT[folder], Target(BUCKET, folder + fresh()), Target(MISSING, KEPT[folder].key)
    missing.upload = kept.upload
    for name in door.deeds(kept):
        right = name.split()[0]
        expected = ALLOWED if right in rights else DENIED
        if name == "put abort":
            scratch = Target(BUCKET, scratch.key)
        answer = door.deeds(scratch if expected == ALLOWED and right in ("put", "delete") else kept)[name]()
        if answer.verdict != expected:
            yield f"{door}, {name} in {folder}: {answer}"
        elif door.key in (VISITOR, NEIGHBOUR):
            # They may create buckets, and so learn which names are taken.
            continue
        elif expected == DENIED and door.key != NOBODY and reason_of(other := door.deeds(missing)[name]()) != reason_of(answer):
            yield f"{door}, {name} in {folder}: without the bucket {other}, with it {answer}"


def every_s3_operation(door: S3, at: Target) -> Iterator[tuple[str, Answer]]:
    for operation in OPERATIONS:
        inputs = {name: value.replace("{upload}", at.upload).replace("model", "others") for name, value in operation.required.items()}
        body = document(inputs)
        headers = {name: value for name, value in inputs.items() if name[0] not in "?/"}
        headers |= {"content-md5": checksum("MD5", body)} if operation.name == "DeleteObjects" else {}
        query = "&".join(f"{name[1:]}={value}" for name, value in inputs.items() if name[0] == "?")
        path = operation.path.replace("{Bucket}", at.bucket).replace("{Key+}", at.key)
        answer = door.ask(operation.method, f"{path}?{query}", body, headers)
        if operation.name in TABLE or answer.verdict == ALLOWED:
            yield operation.name, answer


def every_route(door: Rest, at: Target) -> Iterator[tuple[str, Answer]]:
    values = {"bucket": at.bucket, "key": at.key, "upload": at.upload, "part": 1, "part_bytes": 9, "member": "node-1", "id": door.key.id}
    values |= {"name": "share-links", "version_id": "null", "to": "2020-01-01T00:00:00Z"}
    bodies = {
        "post /v1/buckets": {"name": at.bucket},
        "post /v1/buckets/{bucket}/delete": {"objects": [{"key": at.key}]},
        "post /v1/buckets/{bucket}/move": {"objects": [{"key": at.key, "to_key": f"{at.key}.moved"}]},
        "post /v1/keys": {"name": "mine"},
        "put /v1/buckets/{bucket}/ownership": {"object_ownership": "ObjectWriter"},
        "put /v1/buckets/{bucket}/versioning": {"versioning": "enabled"},
        "put /v1/buckets/{bucket}/lock/{key}": {"legal_hold": True},
        "put /v1/buckets/{bucket}/tags/{key}": {"tags": {}},
        "put /v1/keys/{id}/policy": {"rights": ["admin"]},
        "put /v1/buckets/{bucket}/policy": {"public_prefix": "", "confirm_public": True},
    }
    for path, item in operate("GET", "/v1/openapi.json")["paths"].items():
        for method, route in item.items():
            names = [one["name"] for one in route.get("parameters", []) if one["in"] == "query" and one.get("required")]
            target = path.format(**values, kind="cors") + "?" + "&".join(f"{name}={values[name]}" for name in names)
            body = json.dumps(fields).encode() if (fields := bodies.get(f"{method} {path}")) else b""
            body, headers = (form({}, at.key), FORM) if route["operationId"] == "post_form" else (body, {})
            answer = door.ask(method.upper(), target, body, headers)
            # These routes take a grant, and no key at all.
            if not (path == "/v1/transfers/part" and answer.verdict.startswith(("401", "403"))):
                yield route["operationId"], answer


def every_method(door: Grpc, at: Target) -> Iterator[tuple[str, Answer]]:
    named = {"bucket": at.bucket, "key": at.key}
    required = {
        "Versions.SetSettings": {"object_lock": True},
        "Versions.Restore": {"version_id": "null"},
        "Versions.PlanRewind": {"to": {"seconds": 1}},
        "Versions.SetLock": {"legal_hold": True},
    }
    for name, method in door.methods.items():
        values = named | {"name": at.bucket}
        fields = [field for field in method.input_type.fields if field.name in (*values, "header")]
        message = {field.name: named if field.message_type else values[field.name] for field in fields}
        yield name, door.ask(name, message | required.get(name, {}))


def assert_only(allowed: str, answers: Iterator[tuple[str, Answer]]) -> None:
    not_denied = {name: answer.verdict for name, answer in answers if answer.verdict != DENIED}
    assert not_denied == dict.fromkeys(allowed.split(), ALLOWED), not_denied


STORIES = {
    "a key is narrowed while it writes everywhere: nothing is accepted after the answer": POOL.submit(narrow_a_key),
    "the same for a bucket's policy, which cannot lock the root key out": POOL.submit(close_a_bucket),
    "boto3 makes a folder public: strangers read it, and do nothing else": POOL.submit(publish_by_boto3),
    "a public access block refuses public policies over S3 and REST": POOL.submit(block_by_boto3),
    "the aws cli makes a folder public, and reads it without a key": POOL.submit(publish_by_aws),
}
list(POOL.map(lambda bucket: BOTO.put_bucket_policy(Bucket=bucket, Policy=POLICIES[bucket]), POLICIES))
time.sleep(max(0, ENDS_S - time.time()))
FIRST_STATE = state()

for who, (key, *rights) in PRINCIPALS.items():
    with check(f"{who} has the same rights at every door, and the same refusals whether or not the bucket exists"):
        doors = [S3(S3_URLS[1], key), Rest(REST_URLS[2], key), Grpc(REST_URLS[0], key), Console(REST_URLS[1], key), Grants(REST_URLS[2], key)]
        doors += [S3(GATEWAY.s3, key), Rest(GATEWAY.rest, key), Grpc(GATEWAY.rest, key)]
        # Where both folders have the same rights, one is enough.
        cells = product(doors, dict(zip(rights, FOLDERS)).items())
        assert_none([fault for door, (granted, folder) in cells for fault in faults(door, folder, granted.split())])

with check("a key for a prefix lists nothing beside it, and deletes only its own of several keys"):
    s3 = S3(S3_URLS[0], PREFIX)
    assert {s3.ask("GET", f"/{BUCKET}?{query}").verdict for query in ("", "prefix=", "prefix=in", "uploads", "versions")} == {DENIED}
    assert Rest(REST_URLS[0], PREFIX).ask("GET", f"/v1/buckets/{BUCKET}/objects").verdict == DENIED
    assert Grpc(REST_URLS[0], PREFIX).ask("Objects.List", {"bucket": BUCKET}).verdict == DENIED
    assert s3.ask("DELETE", f"/{BUCKET}/in/kept?uploadId={KEPT['out/'].upload}").verdict == "NoSuchUpload"
    s3.send("PUT", f"/{BUCKET}/in/mine").expect("200")
    deleted = s3.delete_objects(BUCKET, "out/kept", "in/mine")
    assert [deleted.texts(path) for path in ("Deleted/Key", "Error/Key", "Error/Code")] == [["in/mine"], ["out/kept"], ["AccessDenied"]]
    s3.send("GET", f"/{BUCKET}/in/mine").expect("404")

with check("a key may ask to create its existing bucket, as rclone does, but no other"):
    assert [S3(S3_URLS[0], PREFIX).ask("PUT", f"/{bucket}").verdict for bucket in (BUCKET, "others", MISSING)] == [ALLOWED, DENIED, DENIED]
    assert S3(S3_URLS[0], create_key(rights=["write"], buckets=[MISSING])).ask("PUT", f"/{MISSING}").verdict == DENIED

with check("of all S3 operations, the other team may only list its own buckets"):
    assert_only("ListBuckets", every_s3_operation(S3(S3_URLS[0], OTHER), KEPT["in/"]))
    assert S3(S3_URLS[0], OTHER).send("GET", "/").texts("Name") == ["others"]

with check("of all REST routes, it also has those that need no key"):
    for rest in (Rest(REST_URLS[0], OTHER), Console(REST_URLS[0], OTHER)):
        assert_only("list_buckets live ready metrics openapi", every_route(rest, KEPT["in/"]))
        assert [bucket["name"] for bucket in rest.json("GET", "/v1/buckets")["buckets"]] == ["others"]
        assert BUCKET.encode() not in rest.send("GET", "/metrics").body
    assert BUCKET.encode() in Rest(REST_URLS[0]).send("GET", "/metrics").body

with check("of all gRPC methods, it may only list its own buckets"):
    calls = Grpc(REST_URLS[0], OTHER)
    assert_only("Buckets.List", every_method(calls, KEPT["in/"]))
    listed = calls.ask("Buckets.List", {}).message
    assert "others" in listed and BUCKET not in listed, listed

with check("another user has its own keys, sees no bucket and nothing of the cluster, and is told that the name is taken"):
    for answers, allowed, taken in (
        (every_s3_operation(S3(S3_URLS[0], NEIGHBOUR), KEPT["in/"]), "ListBuckets", "BucketAlreadyExists"),
        (every_route(Rest(REST_URLS[0], NEIGHBOUR), KEPT["in/"]), "list_keys create_key list_buckets live ready metrics openapi", "409 bucket_taken"),
        (every_method(Grpc(REST_URLS[0], NEIGHBOUR), KEPT["in/"]), "Buckets.List", "ALREADY_EXISTS"),
    ):
        assert_only(allowed, ((name, answer) for name, answer in answers if answer.verdict not in (taken, "409 key_in_use")))
    assert S3(S3_URLS[0], NEIGHBOUR).send("GET", "/").texts("Name") == []

with check("the refused requests have changed nothing"):
    assert state() == FIRST_STATE
    assert not BOTO.get_bucket_policy_status(Bucket=BUCKET)["PolicyStatus"]["IsPublic"]

check_all(STORIES)
nodes.kill(2)
UP = [*S3_URLS[:2], GATEWAY.s3]
check_all({
    "a node is down: the aws cli restricts a public bucket": POOL.submit(restrict_by_aws, UP),
    "a node is down: minio-py makes a bucket public, and reads and lists it without a key": POOL.submit(publish_by_minio),
    "a node is down: minio-py removes a policy": POOL.submit(withdraw_by_minio, UP),
})

with check("the node returns, and learns the changes that it has missed"):
    nodes.start(2)
    # Buckets have no lease, so a node that was away may use their old policies for a moment.
    deadline = time.monotonic() + 10
    while [strangers_read(bucket, S3_URLS[2:3]) for bucket in ("withdrawn", "by-aws", "by-minio")] != [{DENIED}, {DENIED}, {ALLOWED}]:
        assert time.monotonic() < deadline
        time.sleep(0.1)

with check("policies and blocks survive a restart of all nodes"):
    list(POOL.map(nodes.kill, range(3)))
    harness.run(nodes.BINARY, "dev", "--detach", "--data", nodes.DATA, "--nodes=3", "--port-base", S3_URLS[0].rpartition(":")[2])
    assert [strangers_read(bucket, S3_ENDPOINTS) for bucket in ("by-boto3", "by-aws", "withdrawn")] == [{ALLOWED}, {DENIED}, {DENIED}]
    for url in S3_ENDPOINTS:
        verdicts = [S3(url, key).ask("GET", f"/{BUCKET}/in/kept").verdict for key in (PREFIX, GUEST, OTHER, BANNED)]
        assert verdicts == [ALLOWED, ALLOWED, DENIED, DENIED], verdicts

harness.finish()
