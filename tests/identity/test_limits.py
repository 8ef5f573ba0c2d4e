"""Each limit on identities admits its own number, and refuses one more with a message that states it."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from identity.rest_calls import answer_of, policy, set_policy

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]

READ = {"allows": {"rights": ["read"]}}
REFERENCES_MAX, POLICIES_MAX = 32, 5_000


def policy_of_size(size):
    """The bytes are in a resource, because white space might not count."""
    lengths, frame = [900] * (size // 1_000), "arn:aws:s3:::photos/"

    def written(last):
        return policy("Allow", "s3:GetObject", *(frame + f"{chr(97 + n):x<{length}}" for n, length in enumerate([*lengths, *last])))

    while size - len(written([1])) > 900:
        lengths.append(500)
    return written([1 + size - len(written([1]))])


def assert_refused(site, limit, method, path, document, error="bad_request"):
    before = [site.rest("GET", f"/v1/{kind}") for kind in ("users", "groups", "policies", "roles")]
    status, answer = answer_of(site, 0, method, path, document)
    assert (status, answer.get("error")) in [(409, "limit_exceeded"), (400, error)], (path, answer)
    assert re.search(limit, answer["message"]) and answer["what_to_do"], answer
    assert [site.rest("GET", f"/v1/{kind}") for kind in ("users", "groups", "policies", "roles")] == before


def test_the_policies_and_groups_of_a_holder(site):
    *names, extra = (f"n{number}" for number in range(REFERENCES_MAX + 1))
    for name in (*names, extra):
        site.rest("PUT", f"/v1/policies/{name}", READ)
        site.rest("PUT", f"/v1/groups/{name}", {})
    site.rest("PUT", "/v1/users/ada", {"policies": names, "groups": names})
    site.rest("PUT", "/v1/groups/full", {"policies": names})
    site.rest("PUT", "/v1/roles/job", {"trusts": ["user:ada"], "policies": names})
    for request in [
        ("PATCH", "users/ada", {"attach": [extra]}),
        ("PATCH", "users/ada", {"join": [extra]}),
        ("PATCH", "groups/full", {"attach": [extra]}),
        ("PUT", "users/bob", {"groups": [*names, extra]}),
        ("PUT", "roles/job", {"trusts": ["user:ada"], "policies": [*names, extra]}),
    ]:
        assert_refused(site, "at most 32", *request)


def test_the_sizes_of_policies_and_names(site):
    set_policy(site, "p" * 128, policy_of_size(20 * 1024))
    # The server may store AWS's dialect without its spaces.
    for dialect in ("aws", "minio"):
        large = {"allows": {"policy": policy_of_size(21 * 1024)}, "dialect": dialect}
        assert_refused(site, "20,?480|20 Ki?B", "PUT", "policies/large", large, "malformed_policy")
    halves = {name: policy_of_size(5 * 1024) for name in ("first", "second")}
    for holder in ("users/ada", "groups/staff"):
        site.rest("PUT", f"/v1/{holder}", {"inline_policies": halves})
        assert_refused(site, "10240", "PATCH", holder, {"inline_policies": {"second": policy_of_size(5 * 1024 + 1)}})
    assert_refused(site, "128", "PUT", "policies/" + "p" * 129, READ)
    assert_refused(site, "128", "PUT", "groups/" + "g" * 129, {})
    for path, body in [("policies/app:read", READ), ("groups/Data%20Team", {}), ("users/j%C3%BCrgen", {})]:
        assert_refused(site, "letters", "PUT", path, body)


@pytest.mark.heavy
def test_the_number_of_policies(site):
    """Users and groups are counted by the same code, and take longer to fill."""
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda number: site.rest("PUT", f"/v1/policies/p{number}", READ), range(POLICIES_MAX)))
    assert_refused(site, "at most 5000", "PUT", "policies/extra", READ)
    set_policy(site, "p0", policy("Allow", "s3:PutObject"))
    site.rest("DELETE", "/v1/policies/p1")
    site.rest("PUT", "/v1/policies/extra", READ)
