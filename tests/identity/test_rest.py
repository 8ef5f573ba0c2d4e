"""Users, groups and named policies over REST: each route has its effect on S3, its refusals, and its audit record."""

import json

import grpc
import pytest
import requests
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from fixtures.cluster import until
from identity.rest_calls import NO_SECRET, credentials_of, fill_photos, new_user, policy, refusal, rights, send, set_policy

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]

MANAGING_ROUTES = [
    *[("GET", path) for path in ("users", "users/other", "groups", "groups/staff", "policies", "policies/read-access", "roles")],
    *[(method, f"{kind}/new") for kind in ("users", "groups") for method in ("PUT", "PATCH", "DELETE")],
    ("PUT", "policies/new"),
    ("DELETE", "policies/new"),
    ("POST", "explain"),
]


def over_grpc(site, key):
    """The status with which gRPC answers this key's question about the cluster."""
    host, path = site.cluster.rest_endpoints[0].removeprefix("http://"), "/holdfast.v1.Cluster/View"
    request = AWSRequest("POST", f"http://{host}{path}", headers={"X-Amz-Content-SHA256": "UNSIGNED-PAYLOAD"})
    SigV4Auth(credentials_of(key), "s3", "us-east-1").add_auth(request)
    with grpc.insecure_channel(host) as channel:
        try:
            channel.unary_unary(path)(b"", metadata=[(name.lower(), value) for name, value in request.headers.items()], timeout=30)
        except grpc.RpcError as error:
            return error.code().name
    return "OK"


def sign_in(site, session, key):
    session.headers["holdfast-console"] = "1"
    secrets = {name: key[name] for name in ("access_key_id", "secret_access_key")}
    return session.post(f"{site.cluster.rest_endpoints[0]}/console/session", json=secrets, timeout=60).json()


@pytest.mark.cluster(nodes=3)
def test_a_change_of_a_group_or_policy_holds_on_another_node_when_it_is_answered(site):
    fill_photos(site)
    site.rest("PUT", "/v1/policies/team", {"allows": {"rights": ["read"], "buckets": ["photos"]}, "description": "reads"})
    site.rest("PUT", "/v1/groups/staff", {"policies": ["team"]})
    ada = new_user(site, "ada")
    assert rights(site, ada) == ""
    for method, path, change, expected in [
        ("PATCH", "users/ada", {"join": ["staff"]}, "get secret"),
        ("PUT", "policies/team", {"allows": {"rights": ["read", "write"], "buckets": ["photos"]}}, "get secret put"),
        ("PATCH", "groups/staff", {"inline_policies": {"no-secret": NO_SECRET}}, "get put"),
        ("PATCH", "users/ada", {"boundary": policy("Allow", "s3:GetObject")}, "get"),
        ("PATCH", "groups/staff", {"state": "disabled"}, ""),
        ("PATCH", "groups/staff", {"state": "enabled", "inline_policies": {"no-secret": None}}, "get secret"),
        ("PATCH", "users/ada", {"state": "disabled", "boundary": ""}, ""),
        ("PATCH", "users/ada", {"state": "enabled"}, "get secret put"),
    ]:
        site.rest(method, f"/v1/{path}", change)
        assert rights(site, ada) == expected, change
    [team] = site.rest("GET", "/v1/policies/team")["policies"]
    assert (team["description"], team["users"], team["groups"], team["built_in"]) == ("reads", [], ["staff"], False)
    staff = {"name": "staff", "state": "enabled", "policies": ["team"], "inline_policies": {}, "members": ["ada"]}
    assert site.rest("GET", "/v1/groups")["groups"] == site.rest("GET", "/v1/groups/staff")["groups"] == [staff]


def test_the_list_of_users_has_tenants_that_only_a_key_implies(site):
    site.rest("POST", "/v1/keys", {"user": "old"})
    site.rest("PUT", "/v1/users/old/quota", {"bytes": 7})
    site.rest("PUT", "/v1/users/new", {})
    new, old = site.rest("GET", "/v1/users")["users"]
    assert (old["kind"], old["state"], old["policies"], old["warnings"]) == ("tenant", "enabled", ["full-access"], [])
    assert (new["kind"], new["policies"], new["quota"]["bytes"], old["quota"]["bytes"]) == ("shared", [], None, 7)
    assert new["warnings"]
    assert [site.rest("GET", f"/v1/users/{name}")["users"] for name in ("new", "old")] == [[new], [old]]
    assert refusal(site, "PUT", "users/old", {}) == (409, "user_exists")


def test_refusals_have_their_codes_and_change_nothing(site):
    set_policy(site, "used", NO_SECRET)
    site.rest("PUT", "/v1/groups/staff", {"policies": ["used"]})
    site.rest("PUT", "/v1/users/ada", {"groups": ["staff"]})
    before = [site.rest("GET", f"/v1/{kind}") for kind in ("users", "groups", "policies")]
    read, bad = {"rights": ["read"]}, (400, "bad_request")
    for method, path, body, expected in [
        ("PUT", "users/ada", {}, (409, "user_exists")),
        ("PUT", "groups/staff", {}, (409, "group_exists")),
        ("DELETE", "groups/staff", None, (409, "in_use")),
        ("DELETE", "policies/used", None, (409, "in_use")),
        ("DELETE", "policies/readwrite", None, (409, "built_in")),
        ("PUT", "policies/full-access", {"allows": read}, (409, "built_in")),
        ("GET", "users/none", None, (404, "no_such_user")),
        ("PATCH", "users/none", {"state": "disabled"}, (404, "no_such_user")),
        ("GET", "groups/none", None, (404, "no_such_group")),
        ("GET", "policies/none", None, (404, "no_such_policy")),
        ("PUT", "users/bob", {"policies": ["none"]}, (404, "no_such_policy")),
        ("PATCH", "users/ada", {"attach": ["used"], "join": ["none"]}, (404, "no_such_group")),
        ("PUT", "users/bob", {"kind": "other"}, bad),
        ("PATCH", "users/ada", {"kind": "tenant"}, bad),
        ("PATCH", "groups/staff", {"state": "off"}, bad),
        ("PUT", "policies/new", {"allows": {}}, bad),
        ("PUT", "policies/new", {"allows": read, "dialect": "minio"}, bad),
        ("PUT", "policies/new", {"allows": read | {"until": "2999-01-01T00:00:00Z"}}, bad),
    ]:
        assert refusal(site, method, path, body) == expected, (method, path, body)
    assert [site.rest("GET", f"/v1/{kind}") for kind in ("users", "groups", "policies")] == before


def test_a_name_returns_without_the_keys_of_its_earlier_user(site):
    fill_photos(site)
    old = new_user(site, "ada", policies=["full-access"])
    assert site.rest("DELETE", "/v1/users/ada")["users"] == []
    site.rest("PUT", "/v1/users/ada", {"policies": ["read-access"]})
    again = {"user": "ada", "access_key_id": old["access_key_id"]}
    assert refusal(site, "POST", "keys", again) == (409, "key_exists")
    new = site.rest("POST", "/v1/keys?reuse=true", again)
    assert (rights(site, old), rights(site, new)) == ("", "get secret")
    assert rights(site, site.rest("POST", "/v1/keys", {"user": "ada", "access_key_id": "ada"})) == "get secret"
    assert refusal(site, "POST", "keys", {"user": "ada", "access_key_id": "ada"}) == (409, "key_exists")
    assert refusal(site, "POST", "keys", {"user": "tenant", "access_key_id": "tenant"}) == (409, "key_exists")


def test_an_ordinary_user_manages_only_its_own_keys(site):
    fill_photos(site)
    ada = new_user(site, "ada", policies=["readwrite"])
    assert [route for route in MANAGING_ROUTES if send(site, ada, *route).status_code != 403] == []
    assert send(site, ada, "GET", "buckets/photos/objects/cat").content == b"kelp"
    assert send(site, ada, "GET", "users/ada").json()["users"][0]["policies"] == ["readwrite"]
    made = send(site, ada, "POST", "keys", {"access_key_id": "of-ada", "secret_access_key": "a chosen secret"}).json()
    assert (made["user"], rights(site, made)) == ("ada", "get secret put")
    assert {key["access_key_id"] for key in send(site, ada, "GET", "keys").json()["keys"]} == {ada["access_key_id"], "of-ada"}
    assert over_grpc(site, ada) == "PERMISSION_DENIED"
    with requests.Session() as session:
        signed_in = sign_in(site, session, ada)
    assert (signed_in["manages_keys"], signed_in["manages_own_keys"], signed_in["limited"]) == (False, True, True)


def test_an_operator_manages_at_every_door_until_its_policy_is_detached(site):
    admin = json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["admin:*"]}]})
    assert set_policy(site, "admin", admin, dialect="minio")["makes_operator"]
    site.rest("PUT", "/v1/groups/operators", {"policies": ["admin"]})
    olga = new_user(site, "olga", groups=["operators"])
    limited = site.rest("POST", "/v1/keys", {"user": "olga", "rights": ["read"]})
    assert [route for route in MANAGING_ROUTES if send(site, limited, *route).status_code != 403] == []
    assert send(site, olga, "PUT", "users/bob", {}).ok and send(site, olga, "POST", "keys", {"user": "bob"}).ok
    with requests.Session() as session:
        signed_in = sign_in(site, session, olga)
        assert (signed_in["manages_keys"], signed_in["limited"]) == (True, False)

        def answers():
            in_console = session.get(f"{site.cluster.rest_endpoints[0]}/v1/users", timeout=60)
            return send(site, olga, "GET", "cluster").status_code, in_console.status_code, over_grpc(site, olga)

        assert answers() == (200, 200, "OK")
        site.rest("PATCH", "/v1/groups/operators", {"policies": ["readwrite"]})
        assert answers() == (403, 403, "PERMISSION_DENIED")


def test_the_explanation_names_the_statement_that_decides(site):
    fill_photos(site)
    set_policy(site, "no-secret", NO_SECRET)
    site.rest("PUT", "/v1/groups/staff", {"policies": ["no-secret"]})
    ada = new_user(site, "ada", policies=["read-access"], groups=["staff"])
    question = {"access_key_id": ada["access_key_id"], "action": "GetObject", "bucket": "photos"}
    allowed, refused = (site.rest("POST", "/v1/explain", question | {"key": key}) for key in ("cat", "secret"))
    assert (allowed["allowed"], refused["allowed"], rights(site, ada)) == (True, False, "get")
    [step] = [step for step in refused["steps"] if step["decides"]]
    assert (step["outcome"], json.loads(step["statement"])) == ("denies", json.loads(NO_SECRET)["Statement"][0])
    assert "no-secret" in step["source"] and "staff" in step["source"]
    assert refusal(site, "POST", "explain", question | {"key": "cat", "address": "nowhere"}) == (400, "bad_request")


def test_the_audit_log_says_what_changed(site):
    site.rest("PUT", "/v1/audit", {})
    set_policy(site, "no-secret", NO_SECRET)
    site.rest("PUT", "/v1/groups/staff", {"policies": ["no-secret"]})
    site.rest("PUT", "/v1/users/ada", {"policies": ["read-access"]})
    site.rest("PATCH", "/v1/users/ada", {"state": "disabled", "policies": ["full-access"], "join": ["staff"]})
    site.rest("DELETE", "/v1/users/ada")
    expected = {
        ("SetPolicy", "no-secret", f"dialect aws: {NO_SECRET}"),
        ("CreateGroup", "staff", "enabled; attached no-secret"),
        ("CreateUser", "ada", "shared; attached read-access"),
        ("ChangeUser", "ada", "disabled; attached full-access; detached read-access; joined staff"),
        ("DeleteUser", "ada", None),
    }

    def all_are_recorded():
        records = site.rest("GET", "/v1/audit/records")["records"]
        return expected <= {(record["operation"], record.get("subject"), record.get("detail")) for record in records}

    until(all_are_recorded)
