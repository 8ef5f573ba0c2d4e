"""Changes of identities that race or are cut short, on three nodes and a gateway (rules I3 and I4).

The assertions hold for every interleaving. Seeded delays only vary which ones occur, and each test prints what it met.
"""

import json
import os
import random
import signal
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.client import HTTPException

import pytest
from fixtures.cluster import until
from identity.rest_calls import NO_SECRET, answer_of, fill_photos, new_user, policy, send, set_policy, status_at, temporary_key

pytestmark = pytest.mark.soak

ROUNDS = 30
# A few rounds of Paxos, so that either request can fall between any two rows of the other.
DELAY_S_MAX = 0.06
PROBES = {"get": ("GET", "/photos/cat"), "secret": ("GET", "/photos/secret"), "put": ("PUT", "/photos/new")}
# The request that creates a policy or group with a `Deny`, and the field by which a user gets it.
DENIALS = {"policies": ({"allows": {"policy": NO_SECRET}}, "attach"), "groups": ({"inline_policies": {"no": NO_SECRET}}, "join")}


@pytest.fixture
def endpoints(site):
    """The S3 endpoints of the nodes, and last that of a gateway."""
    fill_photos(site)
    with site.gateway() as gateway:
        yield [*site.cluster.s3_endpoints, gateway]


def rights_at(endpoints, key):
    """Which probes the key may send. All endpoints must agree, and the gateway is asked first."""
    seen = [{name: status_at(endpoint, key, *probe) for name, probe in PROBES.items()} for endpoint in reversed(endpoints)]
    assert all(statuses == seen[0] for statuses in seen) and set(seen[0].values()) <= {200, 403}, seen
    return " ".join(name for name, status in seen[0].items() if status == 200)


def race(chooser, *calls):
    delays_s = [chooser.uniform(0, DELAY_S_MAX) for _ in calls]

    def delayed(call, delay_s):
        time.sleep(delay_s)
        return call()

    with ThreadPoolExecutor(len(calls)) as pool:
        return list(pool.map(delayed, calls, delays_s))


@contextmanager
def never_reads_the_secret(endpoint, key):
    done, statuses = threading.Event(), set()

    def keep_trying():
        while not done.wait(0.005):
            statuses.add(status_at(endpoint, key, *PROBES["secret"]))

    with ThreadPoolExecutor(1) as pool:
        reader = pool.submit(keep_trying)
        try:
            yield
        finally:
            done.set()
    reader.result()
    assert 403 in statuses and 200 not in statuses, statuses


def with_full_access(field, name):
    """A change that would allow everything if it lost the `Deny` of this policy or group."""
    return {"attach": ["full-access", name]} if field == "attach" else {"attach": ["full-access"], "join": [name]}


def test_a_change_holds_everywhere_when_it_is_answered(site, endpoints):
    set_policy(site, "team", policy("Allow", "s3:GetObject"))
    site.rest("PUT", "/v1/groups/staff", {"policies": ["team"]})
    ada = new_user(site, "ada", groups=["staff"])
    keys = [ada, temporary_key(endpoints[-1], ada)]
    # Each step's probes fill the caches that the next change must end.
    for number, (method, path, change, expected) in enumerate(
        [
            ("PATCH", "users/ada", {}, "get secret"),
            ("PUT", "policies/team", {"allows": {"policy": policy("Allow", "s3:*")}}, "get secret put"),
            ("PATCH", "groups/staff", {"inline_policies": {"no": NO_SECRET}}, "get put"),
            ("PUT", "policies/team", {"allows": {"policy": policy("Allow", "s3:PutObject")}}, "put"),
            ("PATCH", "groups/staff", {"state": "disabled"}, ""),
            ("PATCH", "users/ada", {"leave": ["staff"], "attach": ["full-access"]}, "get secret put"),
            ("PATCH", "users/ada", {"state": "disabled"}, ""),
            ("PATCH", "users/ada", {"state": "enabled", "boundary": policy("Allow", "s3:GetObject")}, "get secret"),
            ("DELETE", "users/ada", None, ""),
            ("PUT", "users/ada", {"policies": ["full-access"]}, ""),
        ]
    ):
        status, answer = answer_of(site, number % 3, method, path, change)
        assert status < 300, answer
        assert [rights_at(endpoints, key) for key in keys] == [expected] * 2, (path, change)


@pytest.mark.parametrize("kind", DENIALS)
def test_either_the_attachment_or_the_deletion_wins(site, endpoints, kind):
    (creation, field), chooser, outcomes = DENIALS[kind], random.Random(1), Counter()
    ada = new_user(site, "ada")
    with never_reads_the_secret(endpoints[-1], ada):
        for _ in range(ROUNDS):
            # The name is the same in each round, so a stale reference would find a later policy or group.
            site.rest("PUT", f"/v1/{kind}/guard", creation)
            (attached, _), (deleted, _) = race(
                chooser,
                lambda: answer_of(site, 0, "PATCH", "users/ada", with_full_access(field, "guard")),
                lambda: answer_of(site, 1, "DELETE", f"{kind}/guard"),
            )
            outcomes[attached, deleted] += 1
            assert (attached, deleted) in [(200, 409), (404, 200)]
            assert rights_at(endpoints, ada) == ("get put" if attached == 200 else "")
            [user] = site.rest("GET", "/v1/users/ada")["users"]
            assert ("guard" in user[kind]) == ("full-access" in user["policies"]) == (attached == 200), user
            if attached == 200:
                site.rest("PATCH", "/v1/users/ada", {"policies": [], "groups": []})
                site.rest("DELETE", f"/v1/{kind}/guard")
    print(outcomes)


def test_a_key_that_is_made_while_its_user_is_deleted_serves_no_later_user(site, endpoints):
    chooser, outcomes = random.Random(2), Counter()

    def run_round():
        ada = new_user(site, "ada", policies=["full-access"])
        own, (given_status, given), (deleted, _) = race(
            chooser,
            lambda: send(site, ada, "POST", "keys", {}),
            lambda: answer_of(site, 1, "POST", "keys", {"user": "ada"}),
            lambda: answer_of(site, 2, "DELETE", "users/ada"),
        )
        outcomes[own.status_code, given_status] += 1
        assert deleted == 200 and max(own.status_code, given_status) < 500, (deleted, own.text, given)
        of_user = [ada, own.json()] if own.ok else [ada]
        assert all(status_at(endpoint, key, "GET", "/") == 403 for key in of_user for endpoint in endpoints)
        # An operator's key that comes after the deletion founds a tenant, which has no right in this bucket.
        keys = [*of_user, given] if given_status == 201 else of_user
        assert [rights_at(endpoints, key) for key in keys] == [""] * len(keys)
        assert answer_of(site, 0, "DELETE", "users/ada")[0] in (200, 404)
        site.rest("PUT", "/v1/users/ada", {"policies": ["full-access"]})
        assert [rights_at(endpoints, key) for key in keys] == [""] * len(keys)
        assert [key for key in site.rest("GET", "/v1/keys")["keys"] if key.get("user") == "ada"] == []
        site.rest("DELETE", "/v1/users/ada")

    for _ in range(ROUNDS):
        run_round()
    print(outcomes)


def cut_short(site, request, has_first_row):
    """Kills node 0 after it has written the first row of this request, and starts it again.

    Node 2 is paused meanwhile. Each row then waits for that node's lease, which leaves the time to kill.
    """
    paused = json.loads((site.cluster.data / "node-2/process.json").read_text())["pid"]
    # An idle node holds no lease.
    site.cluster.s3(site.cluster.s3_endpoints[2]).head_bucket(Bucket="photos")
    os.kill(paused, signal.SIGSTOP)
    try:
        with ThreadPoolExecutor(1) as pool:
            sent = pool.submit(answer_of, site, 0, *request)
            until(has_first_row)
            site.kill(0)
        try:
            print("the request was answered before the kill:", sent.result())
        except (OSError, HTTPException):
            print("the request was cut short")
    finally:
        os.kill(paused, signal.SIGCONT)
    site.restart_nodes()


def policies_of_ada(site):
    status, answer = answer_of(site, 1, "GET", "users/ada")
    return answer["users"][0]["policies"] if status == 200 else None


def test_a_repeat_completes_the_deletion_of_a_user(site, endpoints):
    keys = [new_user(site, "ada", policies=["full-access"]), *(site.rest("POST", "/v1/keys", {"user": "ada"}) for _ in range(9))]
    site.rest("PUT", "/v1/users/ada/quota", {"bytes": 1 << 30})
    assert rights_at(endpoints, keys[0]) == "get secret put"
    cut_short(site, ("DELETE", "users/ada"), lambda: answer_of(site, 1, "GET", "users/ada")[0] == 404)
    # Only an answer promises that a change holds everywhere.
    until(lambda: all(status_at(endpoint, keys[0], *PROBES["get"]) == 403 for endpoint in endpoints))
    assert [rights_at(endpoints, key) for key in keys] == [""] * len(keys)
    assert answer_of(site, 1, "DELETE", "users/ada")[0] in (200, 404)
    assert set(site.rest("GET", "/v1/deleted-names")["keys"]) == {key["access_key_id"] for key in keys}
    [later] = site.rest("PUT", "/v1/users/ada", {"policies": ["full-access"]})["users"]
    assert later["quota"]["bytes"] is None
    assert [rights_at(endpoints, key) for key in keys] == [""] * len(keys)


def test_a_repeat_completes_the_first_change_of_a_tenant(site, endpoints):
    keys = [site.rest("POST", "/v1/keys", {"user": "ada"}) for _ in range(10)]
    site.rest("PUT", "/v1/buckets/photos/ownership", {"user": "ada"})
    assert rights_at(endpoints, keys[0]) == "get secret put"
    request = ("PATCH", "users/ada", {"policies": ["read-access"]})
    cut_short(site, request, lambda: policies_of_ada(site) == ["read-access"])
    until(lambda: all(status_at(endpoint, keys[0], *PROBES["put"]) == 403 for endpoint in endpoints))
    assert [rights_at(endpoints, key) for key in keys] == ["get secret"] * len(keys)
    assert answer_of(site, 1, *request)[0] == 200
    assert [rights_at(endpoints, key) for key in keys] == ["get secret"] * len(keys)


@pytest.mark.parametrize("kind", DENIALS)
def test_a_half_finished_attachment_or_deletion_loses_no_denial(site, endpoints, kind):
    creation, field = DENIALS[kind]
    ada = new_user(site, "ada")
    attachment, deletion = ("PATCH", "users/ada", with_full_access(field, "guard")), ("DELETE", f"{kind}/guard")
    site.rest("PUT", f"/v1/{kind}/guard", creation)
    with never_reads_the_secret(endpoints[-1], ada):
        cut_short(site, attachment, lambda: "full-access" in (policies_of_ada(site) or []))
        assert answer_of(site, 1, *deletion)[0] == 409
        assert answer_of(site, 2, *attachment)[0] == 200
        assert rights_at(endpoints, ada) == "get put"

        site.rest("PATCH", "/v1/users/ada", {"policies": [], "groups": []})
        # The first row of a deletion is a mark, which no route shows.
        kill_at = time.monotonic() + 0.7
        cut_short(site, deletion, lambda: time.monotonic() > kill_at)
        attached, _ = answer_of(site, 1, *attachment)
        print("the attachment after the crash:", attached)
        assert (attached, answer_of(site, 2, *deletion)[0]) in [(200, 409), (404, 404)]
        assert rights_at(endpoints, ada) == ("get put" if attached == 200 else "")
        site.rest("PATCH", "/v1/users/ada", {"policies": [], "groups": []})
        assert answer_of(site, 0, *deletion)[0] == attached
        assert answer_of(site, 1, "GET", f"{kind}/guard")[0] == 404
