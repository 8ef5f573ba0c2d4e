"""Temporary keys and named policies: those of the parent's user, of roles, and of the groups in a provider's token."""

import json
from urllib.parse import parse_qsl, urlsplit

import pytest
import requests
from botocore.exceptions import ClientError
from clients.oidc_provider import CLIENT_ID, CLIENT_SECRET, Provider
from identity.rest_calls import NO_SECRET, client_of, fill_photos, new_user, policy, refusal, rights, send, set_policy

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]

NO_ROLE = "arn:xxx:xxx:xxx:xxxx"
NOBODY = {"access_key_id": "unused", "secret_access_key": "unused"}


@pytest.fixture
def provider():
    with Provider() as server:
        yield server
        server.shutdown()


def set_provider(site, provider, **more):
    config = {"issuer": provider.issuer, "client_id": CLIENT_ID, "client_secret": CLIENT_SECRET, "console": True}
    site.rest("PUT", "/v1/oidc/corp", config | more)


def key_in(answer):
    names = {"access_key_id": "AccessKeyId", "secret_access_key": "SecretAccessKey", "session_token": "SessionToken"}
    return {ours: answer["Credentials"][theirs] for ours, theirs in names.items()}


def arn(role):
    return f"arn:aws:iam::123456789012:role/{role}" if role else NO_ROLE


def assume(site, parent, role=None):
    return key_in(client_of(site, parent, "sts").assume_role(RoleArn=arn(role), RoleSessionName="job"))


def web(site, token, role=None):
    sts = client_of(site, NOBODY, "sts")
    return key_in(sts.assume_role_with_web_identity(RoleArn=arn(role), RoleSessionName="job", WebIdentityToken=token))


def test_a_role_has_its_named_policies_as_they_are_now(site):
    fill_photos(site)
    set_policy(site, "team", policy("Allow", "s3:GetObject"))
    parent = site.rest("POST", "/v1/keys", {"user": "ada"})
    trusts = {"trusts": ["user:ada"]}
    assert refusal(site, "PUT", "roles/job", trusts | {"policies": ["none"]}) == (404, "no_such_policy")
    assert refusal(site, "PUT", "roles/job", trusts | {"policies": []}) == (400, "bad_request")
    [role] = site.rest("PUT", "/v1/roles/job", trusts | {"policies": ["team"]})["roles"]
    assert (role["policy"], role["policies"]) == ("", ["team"])
    key = assume(site, parent, "job")
    with site.gateway() as gateway:
        assert rights(site, key) == rights(site, key, gateway) == "get secret"
        set_policy(site, "team", policy("Allow", "s3:*"))
        site.rest("PUT", "/v1/roles/job", trusts | {"policies": ["team"], "allows": {"policy": NO_SECRET}})
        assert rights(site, key) == rights(site, key, gateway) == "get put"
    assert site.rest("GET", "/v1/policies/team")["policies"][0]["roles"] == ["job"]
    assert refusal(site, "DELETE", "policies/team") == (409, "in_use")


def test_named_policies_open_a_tenants_bucket_only_as_far_as_it_is_shared(site, provider):
    tenant = site.rest("POST", "/v1/keys", {"user": "ten"})
    s3 = client_of(site, tenant)
    s3.create_bucket(Bucket="photos")
    for name in ("cat", "secret"):
        s3.put_object(Bucket="photos", Key=name, Body=b"kelp")
    set_provider(site, provider, groups_name_policies=True)
    site.rest("PUT", "/v1/roles/named", {"trusts": ["user:ten"], "policies": ["read-access"]})
    site.rest("PUT", "/v1/roles/own", {"trusts": ["user:ten"], "allows": {"rights": ["read"]}})
    keys = [web(site, provider.token({"groups": ["full-access"]})), *(assume(site, tenant, role) for role in ("named", "own"))]
    assert [rights(site, key) for key in keys] == ["", "", "get secret"]
    assert [len(client_of(site, key).list_buckets()["Buckets"]) for key in keys] == [0, 0, 1]

    resources = ["arn:aws:s3:::photos/cat", "arn:aws:s3:::photos/new"]
    shared = {"Effect": "Allow", "Principal": "*", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": resources}
    site.s3().delete_public_access_block(Bucket="photos")
    s3.put_bucket_policy(Bucket="photos", Policy=json.dumps({"Version": "2012-10-17", "Statement": [shared]}))
    assert [rights(site, key) for key in keys] == ["get put", "get", "get secret put"]


def test_a_client_that_knows_no_named_policies_cannot_drop_those_of_a_role(site):
    set_policy(site, "no-secret", NO_SECRET)
    role = {"trusts": ["user:ada"], "allows": {"rights": ["read"]}}
    site.rest("PUT", "/v1/roles/job", role | {"policies": ["no-secret"]})
    assert refusal(site, "PUT", "roles/job", role) == (409, "role_has_policies")
    assert site.rest("GET", "/v1/roles")["roles"][0]["policies"] == ["no-secret"]
    assert site.rest("PUT", "/v1/roles/job", role | {"policies": []})["roles"][0]["policies"] == []
    site.rest("PUT", "/v1/roles/job", role)


def test_a_temporary_key_keeps_what_limits_its_user(site):
    fill_photos(site)
    set_policy(site, "no-secret", NO_SECRET)
    site.rest("PUT", "/v1/groups/staff", {"policies": ["no-secret"]})
    parent = new_user(site, "ada", policies=["read-access"], groups=["staff"])
    site.rest("PUT", "/v1/roles/job", {"trusts": ["user:ada"], "policies": ["full-access"]})
    keys = [assume(site, parent), assume(site, parent, "job")]
    for change, expected in [
        ({}, ["get", "get put"]),
        ({"leave": ["staff"]}, ["get secret", "get secret put"]),
        ({"boundary": policy("Allow", "s3:PutObject")}, ["", "put"]),
        ({"boundary": "", "state": "disabled"}, ["", ""]),
    ]:
        site.rest("PATCH", "/v1/users/ada", change)
        assert [rights(site, key) for key in keys] == expected, change


def test_a_trust_ends_with_the_life_of_its_user_or_key(site):
    fill_photos(site)
    role = {"trusts": ["key:robot", "user:ada"], "policies": ["read-access"]}

    def new_parents():
        return [new_user(site, "ada", policies=["read-access"]), site.rest("POST", "/v1/keys?reuse=true", {"access_key_id": "robot"})]

    parents = new_parents()
    for _ in range(2):
        site.rest("PUT", "/v1/roles/job", role)
        keys = [assume(site, parent, "job") for parent in parents]
        assert [rights(site, key) for key in keys] == ["get secret"] * 2
        site.rest("DELETE", "/v1/users/ada")
        site.rest("DELETE", "/v1/keys/robot")
        parents = new_parents()
        assert [rights(site, key) for key in keys] == ["", ""]
        for parent in parents:
            with pytest.raises(ClientError, match="may not assume"):
                assume(site, parent, "job")
        [shown] = site.rest("GET", "/v1/roles")["roles"]
        assert (shown["trusts"], len(shown["warnings"])) == ([], 2)


def test_groups_name_policies_only_while_the_provider_says_so(site, provider):
    fill_photos(site)
    set_policy(site, "no-secret", NO_SECRET)
    token = provider.token({"groups": ["full-access", "no-secret", "unknown", "/no name"]})
    set_provider(site, provider)
    with pytest.raises(ClientError, match="No role trusts"):
        web(site, token)
    set_provider(site, provider, groups_name_policies=True)
    key = web(site, token)
    assert rights(site, key) == "get put"
    with pytest.raises(ClientError, match="No policy is named like"):
        web(site, provider.token({"groups": ["unknown"]}))

    site.rest("PUT", "/v1/roles/job", {"trusts": ["subject:corp:ada"], "policies": ["read-access"]})
    # Asking for a role was a way around the Deny that a group names.
    assert [rights(site, web(site, token, role)) for role in ("job", None)] == ["get", "get put"]
    assert rights(site, web(site, provider.token({"groups": ["full-access"]}), "job")) == "get secret"
    set_provider(site, provider)
    set_provider(site, provider, groups_name_policies=True)
    assert rights(site, key) == ""


def test_a_group_can_deny_roles_to_a_web_identity(site, provider):
    """A group's Deny of `sts:*` was never asked, so its members got every role that trusts them."""
    fill_photos(site)
    set_provider(site, provider, groups_name_policies=True)
    site.rest("PUT", "/v1/roles/admin", {"trusts": ["subject:corp:ada"], "policies": ["full-access"]})
    site.rest("PUT", "/v1/roles/job", {"trusts": ["subject:corp:ada"], "policies": ["read-access"]})
    set_policy(site, "no-admin", policy("Deny", "sts:*", arn("admin")))
    set_policy(site, "no-sts", policy("Deny", "sts:AssumeRoleWithWebIdentity"), dialect="minio")
    no_admin, no_sts = (provider.token({"groups": [name, "read-access"]}) for name in ("no-admin", "no-sts"))
    assert [rights(site, web(site, no_admin, role)) for role in ("job", None)] == ["get secret"] * 2
    for token, role in ((no_admin, "admin"), (no_sts, "job"), (no_sts, None)):
        with pytest.raises(ClientError, match="denies sts:AssumeRoleWithWebIdentity"):
            web(site, token, role)


def test_a_key_ends_with_a_policy_that_a_group_has_named(site, provider):
    fill_photos(site)
    set_policy(site, "no-secret", NO_SECRET)
    set_provider(site, provider, groups_name_policies=True)
    token = provider.token({"groups": ["full-access", "no-secret"]})
    key = web(site, token)
    site.rest("DELETE", "/v1/policies/no-secret")
    assert rights(site, key) == ""
    set_policy(site, "no-secret", NO_SECRET)
    assert (rights(site, key), rights(site, web(site, token))) == ("", "get put")


def test_a_key_carries_the_claims_that_its_named_policies_need(site, provider):
    fill_photos(site)
    set_policy(site, "own", policy("Allow", "s3:GetObject", "arn:aws:s3:::photos/${jwt:sid}"))
    set_provider(site, provider, groups_name_policies=True)
    site.rest("PUT", "/v1/roles/job", {"trusts": ["subject:corp:bob"], "policies": ["own"]})
    # A key carries the claims `sid` and `jti` only if a policy names them.
    keys = [web(site, provider.token({"sid": "cat", "jti": "x"} | who)) for who in ({"groups": ["own"]}, {"sub": "bob"})]
    assert [rights(site, key) for key in keys] == ["get", "get"]
    set_policy(site, "own", policy("Allow", "s3:GetObject", "arn:aws:s3:::photos/cat", "arn:aws:s3:::photos/${jwt:jti}"))
    assert [rights(site, key) for key in keys] == ["", ""]


def test_no_temporary_key_is_an_operator(site, provider):
    fill_photos(site)
    olga = new_user(site, "olga", policies=["consoleAdmin"])
    site.rest("PUT", "/v1/roles/job", {"trusts": ["user:olga"], "policies": ["consoleAdmin", "full-access"]})
    set_provider(site, provider, groups_name_policies=True)
    assert send(site, olga, "GET", "users").ok
    for key in (assume(site, olga), assume(site, olga, "job"), web(site, provider.token({"groups": ["consoleAdmin", "full-access"]}))):
        assert rights(site, key) == "get secret put"
        assert [send(site, key, "GET", path).status_code for path in ("users", "keys", "cluster")] == [403] * 3


def test_the_console_signs_in_by_a_group_that_names_a_policy(site, provider):
    fill_photos(site)
    set_provider(site, provider, groups_name_policies=True)
    provider.person = {"groups": ["read-access"]}
    rest = site.cluster.rest_endpoints[0]
    with requests.Session() as browser:
        browser.headers.update({"holdfast-console": "1", "Origin": rest})
        url = browser.post(f"{rest}/console/providers/corp", timeout=60).json()["url"]
        back = requests.get(url, timeout=60).headers["refresh"].partition("url=")[2]
        session = browser.put(f"{rest}/console/providers/corp", json=dict(parse_qsl(urlsplit(back).query)), timeout=60).json()
        assert (session["temporary"], session["limited"], session["manages_keys"]) == (True, True, False)
        cat = f"{rest}/v1/buckets/photos/objects/cat"
        assert (browser.get(cat, timeout=60).content, browser.put(cat, timeout=60).status_code) == (b"kelp", 403)
