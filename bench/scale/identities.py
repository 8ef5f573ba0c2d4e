"""What users, groups and named policies cost: for each get, and for an operator who has 10,000 users.

Two clusters of one node take turns, because a get costs least there, and so judging weighs most. Both have a user that gets its rights
through five groups. One also has a key with the same statements, and the other 10,000 further users in 1,000 groups.
"""

import copy
import json
import statistics
import time
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from scale.commands import fresh_cluster
from scale.figures import Figure
from scale.servers import HTTP, Cluster, Options
from scale.versions import FULL, QUICK, Turn, ratio, turn

BUCKET = "shared"
KEYS, CLIENTS = 1_000, 16
USERS, USERS_PER_GROUP, GROUPS_PER_USER = 10_000, 10, 5
# A difference of 5 % needs longer turns, and more of them, than the other ratios.
SIZES = FULL._replace(rounds=9, gets=20_000)
CREATORS = 8
LISTINGS = 3


def send(cluster: Cluster, method: str, path: str, document: object) -> Any:
    headers = {"Authorization": f"Bearer {cluster.token}", "Content-Type": "application/json"}
    request = urllib.request.Request(f"{cluster.rest_endpoints[0]}/v1/{path}", json.dumps(document).encode(), headers, method=method)
    with HTTP.open(request, timeout=60) as answer:
        return json.load(answer)


def statements_of(bucket: str) -> list[dict[str, object]]:
    """The generator begins by creating its bucket."""
    arn = f"arn:aws:s3:::{bucket}"
    return [
        {"Effect": "Allow", "Action": ["s3:CreateBucket", "s3:ListBucket", "s3:GetObject"], "Resource": [arn, f"{arn}/*"]},
        {"Effect": "Deny", "Action": ["s3:GetObject"], "Resource": [f"{arn}/private/*"]},
    ]


def policy_for(*buckets: str) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [statement for bucket in buckets for statement in statements_of(bucket)]})


def add_group(cluster: Cluster, name: str) -> None:
    """The group has a policy of its own, for the bucket of its name."""
    send(cluster, "PUT", f"policies/{name}", {"allows": {"policy": policy_for(name)}})
    send(cluster, "PUT", f"groups/{name}", {"policies": [name]})


def gets_with_new_key(cluster: Cluster, request: dict[str, str], operations: int) -> Turn:
    key, signing = send(cluster, "POST", "keys", request), copy.copy(cluster)
    others = [word for word in cluster.generator if not word.startswith(("--access-key=", "--secret-key="))]
    signing.generator = [*others, f"--access-key={key['access_key_id']}", f"--secret-key={key['secret_access_key']}"]
    return turn(signing, "get-4k", BUCKET, operations, keys=KEYS, clients=CLIENTS)


def timed(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def grow(cluster: Cluster, first: int, count: int) -> Iterator[Figure]:
    """Adds users from the number `first` on, until there are `count`."""
    groups = count // USERS_PER_GROUP

    def add_user(number: int) -> None:
        names = [f"team-{(number + offset) % groups}" for offset in range(GROUPS_PER_USER)]
        send(cluster, "PUT", f"users/user-{number}", {"groups": names})

    with ThreadPoolExecutor(CREATORS) as pool:
        list(pool.map(lambda number: add_group(cluster, f"team-{number}"), range(first // USERS_PER_GROUP, groups)))
        creation_s = timed(lambda: list(pool.map(add_user, range(first, count))))
    measured = f"{count - first:,} users in {creation_s:.1f} s, {CREATORS} at a time"
    yield Figure(f"time to create a user, up to {count:,}", creation_s * 1_000 / (count - first), measured, " ms")
    if (listed := len(cluster.get("/v1/users")["users"])) < count:
        raise RuntimeError(f"only {listed} of {count} users are listed")
    listing_s = statistics.median(timed(lambda: cluster.get("/v1/users")) for _ in range(LISTINGS))
    yield Figure(f"time to list {count:,} users", listing_s * 1_000, f"in {groups:,} groups", " ms")


def identities(options: Options) -> Iterator[Figure]:
    sizes, users = (QUICK, USERS // 20) if options.quick else (SIZES, USERS)
    groups = [*(f"other-{number}" for number in range(GROUPS_PER_USER - 1)), BUCKET]
    with fresh_cluster(options, nodes=1) as small, fresh_cluster(options, nodes=1) as large:
        for cluster in (small, large):
            cluster.run("load", bucket=BUCKET, keys=KEYS)
            for name in groups:
                add_group(cluster, name)
            send(cluster, "PUT", "users/reader", {"groups": groups})
        yield from grow(large, 0, users // 10)
        yield from grow(large, users // 10, users)
        by_key = gets_with_new_key(small, {"policy": policy_for(*groups)}, sizes.gets)
        by_user, among_many = (gets_with_new_key(cluster, {"user": "reader"}, sizes.gets) for cluster in (small, large))
        for warm_up in (by_key, by_user, among_many):
            warm_up()
        yield ratio("CPU of a get through five groups ÷ by a key with the same statements", sizes, (by_user, by_key), bar=1.05)
        yield ratio(f"CPU of that get among {users:,} users ÷ alone", sizes, (among_many, by_user), bar=1.1)
