"""Seeded random admin commands go to real MinIO and to Holdfast, and each that succeeds is followed by S3 requests of every key.

Holdfast must never allow more. Where it allows less, or answers a command differently, the cause must be one of `DIFFERENCES`.
`HOLDFAST_SEEDS=20` runs more seeds.
"""

import os
import random
import re
from collections import Counter
from datetime import UTC, datetime
from hashlib import sha256
from itertools import count
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import urllib3
from minio.credentials import Credentials
from minio.signer import sign_v4_s3
from minio_clients import Admin, as_minio, document, error_of

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]

MANUAL = Path(__file__).parents[2] / "docs/reference/minio.md"
# Each is a sentence of the manual.
KEPT_POLICY = "An update without a policy keeps the policy"
OWN_KEYS = "A user's own keys follow Holdfast's rules."
NO_INTERNAL_ERROR = "Attaching to a disabled group, detaching from one, and removing a built-in policy fail with 400, not 500."
DIFFERENCES = (KEPT_POLICY, OWN_KEYS, NO_INTERNAL_ERROR)

STEPS = 120
USERS, GROUPS, OWN_POLICIES = ["ann", "bob", "eve"], ["staff", "guests"], ["first", "second", "third"]
POLICIES = [*OWN_POLICIES, "readwrite", "readonly", "writeonly"]
SECRETS = ["first-password", "second-password"]
ACTIONS = ["s3:*", "s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:ListBucket"]
RESOURCES = [["*"], ["red", "red/*"], ["blue", "blue/*"], ["red", "red/public/*"], ["blue", "blue/${aws:username}/*"]]
OBJECTS = [("red", "public/a"), ("red", "private/a"), ("blue", "ann/a")]
REQUESTS = [
    *(("GET", f"{bucket}/{name}") for bucket, name in OBJECTS),
    *((method, f"{bucket}/{name}-new") for bucket, name in OBJECTS for method in ("PUT", "DELETE")),
    *(("GET", f"{bucket}?list-type=2") for bucket in ("red", "blue")),
]
EMPTY_SHA256 = sha256().hexdigest()
# Only the latest service accounts are chosen and probed, so that a step's time has a bound.
ACCOUNTS_MAX = 5


class Comparison:
    """Both stores, with MinIO first, and what is needed to explain their differences."""

    def __init__(self, stores, seed):
        self.stores, self.random, self.numbers = stores, random.Random(seed), count()
        self.roots = [Admin(store) for store in stores]
        # MinIO resets some connections between two requests. Holdfast gets no second try.
        self.pools = [urllib3.PoolManager(retries=retries, timeout=60) for retries in (3, False)]
        self.secrets, self.parents, self.limited, self.kept_policies = {}, {}, set(), set()
        self.history, self.seen, self.has_changed = [], Counter(), False

    def both(self, method, *arguments, **options):
        """Makes a call with both root keys, and returns whether it has succeeded."""
        self.history.append(f"{method} {arguments} {options}")
        expected, found = (error_of(getattr(root, method), *arguments, **options) for root in self.roots)
        if "Specified group is disabled" in expected.get("Message", ""):
            expected["Code"] = "XMinioAdminInvalidArgument"
            self.seen[NO_INTERNAL_ERROR] += 1
        assert found.get("Code") == expected.get("Code"), self.story(f"MinIO: {expected}, Holdfast: {found}")
        self.has_changed |= not found
        return not found

    def story(self, end):
        return "\n".join([*self.history, end])

    def policy(self):
        def statement():
            resources = [f"arn:aws:s3:::{resource}" for resource in self.random.choice(RESOURCES)]
            return self.random.choice(["Allow"] * 3 + ["Deny"]), self.random.sample(ACTIONS, 2), resources

        return document(*(statement() for _ in range(self.random.randint(1, 3))))

    def accounts(self):
        return list(self.parents)[-ACCOUNTS_MAX:]

    def add_user(self, user):
        secret = self.random.choice(SECRETS)
        if self.both("user_add", user, secret):
            self.secrets[user] = secret

    def add_account(self, user, is_own):
        key_id, policy = f"account-{next(self.numbers)}", self.random.choice([None, self.policy()])
        fields = {"accessKey": key_id, "secretKey": SECRETS[0], "targetUser": user} | ({"policy": policy} if policy else {})
        if is_own:
            self.history.append(f"{user} adds {fields}")
            errors = [error_of(Admin(store, user, self.secrets[user]).add_account, **fields) for store in self.stores]
            assert all(error.get("Status", 403) == 403 for error in errors), self.story(str(errors))
            if errors.count({}) == 1:
                # The stores must keep the same keys.
                self.roots[errors.index({})].delete_service_account(key_id)
                self.seen[OWN_KEYS] += 1
            if any(errors):
                return
        elif not self.both("add_account", **fields):
            return
        self.secrets[key_id], self.parents[key_id], self.has_changed = SECRETS[0], user, True
        self.limited |= {key_id} if policy else set()

    def update_account(self, key_id):
        change = self.random.choice([{"status": "on"}, {"status": "off"}, {"name": "renamed"}, {"policy": self.policy()}])
        if not self.both("update_service_account", access_key=key_id, **change):
            return
        if "policy" in change:
            self.limited.add(key_id)
            self.kept_policies.discard(key_id)
        elif key_id in self.limited:
            self.kept_policies.add(key_id)

    def command(self):
        choice, both = self.random.choice, self.both
        user, group, account = choice(USERS), choice(GROUPS), choice(self.accounts() or ["never-made"])
        holder, names = choice([{"user": user}, {"group": group}]), self.random.sample(POLICIES, self.random.randint(1, 2))
        weighted = [
            (3, lambda: self.add_user(user)),
            (2, lambda: both(choice(["user_enable", "user_disable"]), user)),
            (1, lambda: both("user_remove", user)),
            (3, lambda: both("group_add", group, self.random.sample(USERS, self.random.randint(0, 2)))),
            (2, lambda: both("group_remove", group, choice([None, [user]]))),
            (2, lambda: both(choice(["group_enable", "group_enable", "group_disable"]), group)),
            (3, lambda: both("policy_add", choice(OWN_POLICIES), policy=self.policy())),
            (1, lambda: both("policy_remove", choice(OWN_POLICIES))),
            (5, lambda: both("attach_policy", names, **holder)),
            (2, lambda: both("detach_policy", names, **holder)),
            (1, lambda: both("policy_set", ",".join(names), **holder)),
            (3, lambda: self.add_account(user, is_own=choice([False, True]))),
            (2, lambda: self.update_account(account)),
            (1, lambda: both("delete_service_account", account)),
        ]
        weights, commands = zip(*weighted, strict=True)
        self.random.choices(commands, weights)[0]()

    def allowed(self, index, key):
        """The requests that succeed, and the buckets that ListBuckets shows. boto3 would take most of the test's time."""
        store, pool, credentials = self.stores[index], self.pools[index], Credentials(*key)

        def send(method, path):
            url, now = urlsplit(f"{store.url}/{path}"), datetime.now(UTC)
            headers = {"Host": url.netloc, "x-amz-date": f"{now:%Y%m%dT%H%M%SZ}", "x-amz-content-sha256": EMPTY_SHA256}
            signed = {"region": store.region, "credentials": credentials, "content_sha256": EMPTY_SHA256, "date": now}
            answer = pool.request(method, url.geturl(), headers=sign_v4_s3(method=method, url=url, headers=headers, **signed))
            assert answer.status in (200, 204, 403), self.story(f"{method} {url.geturl()}: {answer.status} {answer.data}")
            return answer

        buckets = send("GET", "").data.decode()
        if "InvalidAccessKeyId" in buckets:
            return set()
        shown = re.findall("<Name>(.*?)</Name>", buckets)
        return {request for request in REQUESTS if send(*request).status != 403} | {("see", bucket) for bucket in shown}

    def compare_rights(self):
        self.has_changed = False
        for key_id in [*USERS, *self.accounts()]:
            expected, found = (self.allowed(index, (key_id, self.secrets[key_id])) for index in range(2))
            assert found <= expected, self.story(f"only Holdfast allows {key_id} to {sorted(found - expected)}")
            if found == expected:
                self.seen["equal, and some allowed" if found else "equal, and none allowed"] += 1
                continue
            assert key_id in self.kept_policies, self.story(f"only MinIO allows {key_id} to {sorted(expected - found)}")
            self.seen[KEPT_POLICY] += 1


@pytest.mark.parametrize("seed", range(int(os.environ.get("HOLDFAST_SEEDS", "4"))))
def test_holdfast_never_allows_more_than_minio(site, minio, seed):
    comparison = Comparison([minio, as_minio(site)], seed)
    for s3 in (store.s3() for store in comparison.stores):
        for bucket in ("red", "blue"):
            s3.create_bucket(Bucket=bucket)
        for bucket, name in OBJECTS:
            s3.put_object(Bucket=bucket, Key=name, Body=b"kelp")
    for user, policy in zip(USERS, OWN_POLICIES, strict=True):
        comparison.add_user(user)
        assert comparison.both("policy_add", policy, policy=comparison.policy())
        assert comparison.both("attach_policy", [policy], user=user)
    for _ in range(STEPS):
        comparison.command()
        if comparison.has_changed:
            comparison.compare_rights()
    print(comparison.seen)
    assert comparison.seen["equal, and some allowed"] > STEPS / 4, "the run has compared too few rights"


def test_the_manual_has_each_difference():
    assert [sentence for sentence in DIFFERENCES if sentence not in MANUAL.read_text()] == []
