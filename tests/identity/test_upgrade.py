"""Every kind of key of release 0.3.0 keeps its answers through an upgrade (rule I7)."""

import json

import pytest
from fixtures.cluster import running
from fixtures.site import Site
from identity.rest_calls import client_of, fill_photos, policy, send, status_at, temporary_key

pytestmark = pytest.mark.soak

ROLE = "arn:aws:iam:::role/job"
GETS = policy("Allow", "s3:GetObject")
S3_REQUESTS = [
    ("GET", "/"),
    *[(method, f"/{bucket}{rest}") for bucket in ("photos", "alices") for method, rest in (("GET", "/cat"), ("PUT", "/new"), ("GET", ""))],
    ("GET", "/photos/secret"),
    ("GET", "/alices?policy="),
    ("GET", "/missing"),
]
REST_REQUESTS = [("GET", f"/v1/{path}") for path in ("keys", "users", "users/alice", "roles", "cluster")]


@pytest.fixture
def site(binary_0_3, work):
    with running(binary_0_3, work.parent, 1) as cluster:
        yield Site(binary_0_3, cluster, work)


def keys_of_old_release(site):
    """One key of each kind. Alice owns `alices`, and lets Bob get from it."""
    fill_photos(site)
    requests = {
        "plain": {},
        "reader": {"rights": ["read"], "buckets": ["photos"], "prefix": "c"},
        "bounded": {"boundary": GETS},
        "expiring": {"expires": "2200-01-01T00:00:00Z"},
        "chosen": {"access_key_id": "chosen-id", "secret_access_key": "a chosen secret"},
        "disabled": {"disabled": True},
        "deleted": {},
        "alice": {"user": "alice"},
        "alice reader": {"user": "alice", "rights": ["read"]},
        "bob": {"user": "bob"},
    }
    keys = {name: site.rest("POST", "/v1/keys", request) for name, request in requests.items()}
    site.rest("DELETE", f"/v1/keys/{keys['deleted']['access_key_id']}")
    alice = client_of(site, keys["alice"])
    alice.create_bucket(Bucket="alices")
    alice.put_object(Bucket="alices", Key="cat", Body=b"kelp")
    for_bob = json.loads(policy("Allow", "s3:GetObject", "arn:aws:s3:::alices/*"))
    for_bob["Statement"][0]["Principal"] = {"AWS": "arn:aws:iam:::user/bob"}
    alice.put_bucket_policy(Bucket="alices", Policy=json.dumps(for_bob))
    site.rest("PUT", "/v1/roles/job", {"trusts": ["user:alice", "user:bob"], "allows": {"rights": ["read"], "buckets": ["photos"]}})
    endpoint, environment = site.cluster.s3_endpoints[0], site.cluster.environment
    return keys | {
        "root": {"access_key_id": environment["AWS_ACCESS_KEY_ID"], "secret_access_key": environment["AWS_SECRET_ACCESS_KEY"]},
        "alice made": send(site, keys["alice"], "POST", "keys", {}).json(),
        "alice session": temporary_key(endpoint, keys["alice"]),
        "alice role": temporary_key(endpoint, keys["alice"], ROLE),
        "bob role": temporary_key(endpoint, keys["bob"], ROLE),
        "narrowed session": temporary_key(endpoint, keys["plain"], Policy=GETS),
    }


def answers(ports, key):
    s3, rest = ports
    requests = [(s3, request) for request in S3_REQUESTS] + [(rest, request) for request in REST_REQUESTS]
    return {" ".join(request): status_at(endpoint, key, *request) for endpoint, request in requests}


def test_keys_keep_their_answers(site, binary):
    keys = keys_of_old_release(site)
    ports = (site.cluster.s3_endpoints[0], site.cluster.rest_endpoints[0])
    before = {name: answers(ports, key) for name, key in keys.items()}
    readers = {name for name in keys if 200 in (before[name][f"GET /{bucket}/cat"] for bucket in ("photos", "alices"))}
    assert set(keys) - readers == {"disabled", "deleted"}

    site.kill(0)
    site.binary = binary
    site.restart_nodes()
    assert {name: answers(ports, key) for name, key in keys.items()} == before

    site.rest("PATCH", "/v1/users/alice", {"policies": ["read-access"]})
    assert [status_at(ports[0], keys["alice"], method, "/alices/cat") for method in ("GET", "PUT")] == [200, 403]
