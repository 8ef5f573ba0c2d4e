"""Every kind of key of release 0.3.0 keeps its answers through a rolling upgrade, and an old gateway misreads none (rule I7)."""

import json
from contextlib import suppress

import pytest
import requests
from clients.oidc_provider import CLIENT_ID, Provider
from fixtures.cluster import running, until
from fixtures.site import GATEWAY_PORT_OFFSET, Site
from identity.rest_calls import NO_SECRET, answer_of, client_of, fill_photos, new_user, policy, send, status_at, temporary_key
from identity.test_roles import web

pytestmark = pytest.mark.soak

NODES = 3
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
CHANGES = [
    ("PUT", "policies/team", {"allows": {"policy": GETS}}),
    ("PUT", "groups/staff", {}),
    ("PUT", "users/ada", {}),
    ("PATCH", "users/bob", {"policies": ["read-access"]}),
    ("DELETE", "users/bob", None),
    ("PUT", "roles/named", {"trusts": ["user:bob"], "policies": ["read-access"]}),
]


@pytest.fixture
def site(binary_0_3, work):
    with running(binary_0_3, work.parent, NODES) as cluster:
        yield Site(binary_0_3, cluster, work)


@pytest.fixture
def provider():
    with Provider() as server:
        yield server
        server.shutdown()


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


def upgrade(site, node):
    site.kill(node)
    site.holdfast("dev", "start-node", str(site.dead.pop()), "--data", site.cluster.data)

    def all_see_all():
        with suppress(OSError, KeyError):
            return all(member["up"] for each in range(NODES) for member in answer_of(site, each, "GET", "cluster")[1]["members"])
        return False

    until(all_see_all)


def assert_changes_are_refused(site, node):
    for change in CHANGES:
        status, answer = answer_of(site, node, *change)
        assert (status, answer.get("error")) == (503, "needs_upgrade"), (change, answer)


def test_keys_keep_their_answers_and_an_old_gateway_refuses_what_it_cannot_judge(site, binary):
    keys = keys_of_old_release(site)
    with site.gateway() as gateway:
        of_nodes = list(zip(site.cluster.s3_endpoints, site.cluster.rest_endpoints, strict=True))
        of_gateway = (gateway, f"http://127.0.0.1:{site.cluster.port_base + GATEWAY_PORT_OFFSET + 1}")
        before = {(name, ports): answers(ports, key) for name, key in keys.items() for ports in [*of_nodes, of_gateway]}
        readers = {name for name in keys if 200 in (before[name, of_gateway][f"GET /{bucket}/cat"] for bucket in ("photos", "alices"))}
        assert set(keys) - readers == {"disabled", "deleted"}

        def assert_unchanged(names):
            for (name, ports), expected in before.items():
                if name in names:
                    assert answers(ports, keys[name]) == expected, (name, ports)

        site.binary = binary
        for node in range(NODES):
            upgrade(site, node)
            until(lambda: status_at(gateway, keys["root"], "GET", "/photos") == 200)
            if node < NODES - 1:
                for upgraded in range(node + 1):
                    assert_changes_are_refused(site, upgraded)
            assert_unchanged(keys)

        until(lambda: answer_of(site, 0, "PUT", "policies/no-secret", {"allows": {"policy": NO_SECRET}})[0] == 200)
        ada = new_user(site, "ada", policies=["full-access", "no-secret"])
        new_keys = [ada, send(site, ada, "POST", "keys", {}).json(), temporary_key(of_nodes[0][0], ada)]
        site.rest("PUT", "/v1/roles/named", {"trusts": ["user:bob"], "policies": ["no-secret"], "allows": {"policy": GETS}})
        new_keys.append(temporary_key(of_nodes[0][0], keys["bob"], "arn:aws:iam:::role/named"))
        of_alice = {name for name in keys if name.startswith("alice")}
        # The gateway has just served these keys, so it has them cached.
        assert all(answers(of_gateway, keys[name]) == before[name, of_gateway] for name in of_alice)
        site.rest("PATCH", "/v1/users/alice", {"policies": ["read-access"]})
        for key in [*(keys[name] for name in sorted(of_alice)), *new_keys]:
            refused = answers(of_gateway, key)
            assert min(refused.values()) >= 400, (key["access_key_id"], refused)

        for s3, _ in of_nodes:
            assert [status_at(s3, keys["alice"], method, "/alices/cat") for method in ("GET", "PUT")] == [200, 403]
            assert all([status_at(s3, key, "GET", f"/photos/{name}") for name in ("cat", "secret")] == [200, 403] for key in new_keys)
        # The gateway once replaced such a role, and dropped its Deny without a word.
        role = {"trusts": ["user:bob"], "allows": {"policy": GETS}}
        assert send(site, keys["root"], "PUT", "roles/named", role, of_gateway[1]).status_code == 503
        assert ["no-secret"] in [listed["policies"] for listed in site.rest("GET", "/v1/roles")["roles"]]
        # The gateway cannot list a role that it cannot read. All its other answers stay.
        before["root", of_gateway]["GET /v1/roles"] = 500
        assert_unchanged(set(keys) - of_alice)


@pytest.mark.parametrize("change", ["role", "reused name", "provider"])
def test_an_old_gateway_refuses_roles_and_providers_with_named_policies(new_site, binary_0_3, provider, change):
    """docs/operate/upgrade.md states these answers."""
    site = new_site()
    fill_photos(site)
    node, plain = site.cluster.s3_endpoints[0], site.rest("POST", "/v1/keys", {"access_key_id": "plain"})
    site.rest("PUT", "/v1/oidc/corp", {"issuer": provider.issuer, "client_id": CLIENT_ID})
    role = {"trusts": ["key:plain", "subject:corp:ada"], "allows": {"rights": ["read"]}, "policies": []}
    for name in ("job", "other"):
        site.rest("PUT", f"/v1/roles/{name}", role)
    keys = [plain, temporary_key(node, plain, ROLE), web(site, provider.token({}), "other")]
    second = {"issuer": provider.issuer, "client_id": "second"}

    def sign_in(gateway, **named_role):
        form = {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "WebIdentityToken": provider.token({})}
        return requests.post(gateway, data=form | named_role, timeout=60).status_code

    def outcomes(gateway):
        gets = [status_at(gateway, key, "GET", "/photos/cat") for key in keys]
        return gets, [sign_in(gateway), sign_in(gateway, RoleArn="arn:aws:iam:::role/other", RoleSessionName="test")]

    with Site(binary_0_3, site.cluster, site.work).gateway() as gateway:
        assert outcomes(gateway) == ([200, 200, 200], [200, 200])
        if change == "provider":
            site.rest("PUT", "/v1/oidc/second", second | {"groups_name_policies": True})
            assert outcomes(gateway) == ([200, 200, 500], [500, 500])
        else:
            site.rest("PUT", "/v1/users/bob", {})
            site.rest("DELETE", "/v1/users/bob")
            site.rest("PUT", "/v1/users/bob", {})
            more = {"policies": ["read-access"]} if change == "role" else {"trusts": [*role["trusts"], "user:bob"]}
            site.rest("PUT", "/v1/roles/job", role | more)
            assert outcomes(gateway) == ([200, 500, 200], [500, 200])
        site.rest("PUT", "/v1/oidc/second", second)
        site.rest("PUT", "/v1/roles/job", role)
        assert outcomes(gateway) == ([200, 200, 200], [200, 200])
