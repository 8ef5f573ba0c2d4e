"""What versioning costs: against a bucket without it, and on a key with a long history against one with a short one.

Each figure is the median ratio of five rounds in which both sides take turns on three nodes, with 16 clients. A versioned and a plain
bucket have 10,000 keys, and half of the puts overwrite one. Then one key gets 100,000 versions. Its gets are compared with those of a key
with ten versions, and its puts with puts on 2,000 keys that begin with ten. Both are measured again after all but the ten oldest versions
have been removed, newest first.
"""

import statistics
from collections.abc import Callable, Iterator
from typing import NamedTuple

from scale.figures import Figure, Table, spread
from scale.servers import Cluster, Options, Servers, cpu_ms, holdfast, scratch

# The step `remove-versions` leaves this many, too.
FEW = 10
OPERATION_BAR, LISTING_BAR = 1.3, 1.5
# The columns of the table of features.
PUT, GET, PAGE = "put of 4 KiB", "get of 4 KiB", "page of 1,000 keys"
# The bodies of a history are small, so that loading it takes little time and the index weighs more in each figure.
HISTORY_BYTES = 16
LOAD_CLIENTS = 128
WARM_UP_GETS_PER_KEY = 3
# Every step ends by its number of operations, so that both sides of a ratio do the same work.
NO_TIME_LIMIT_S = 3600


class Sizes(NamedTuple):
    rounds: int
    keys: int
    versions: int
    # The operations of one turn. A turn must take many of the kernel's CPU ticks of 10 ms.
    puts: int
    gets: int
    pages: int


FULL = Sizes(rounds=5, keys=10_000, versions=100_000, puts=2_000, gets=6_000, pages=200)
QUICK = Sizes(rounds=1, keys=1_500, versions=2_500, puts=200, gets=600, pages=20)

# One turn. It returns the CPU time of an operation.
Turn = Callable[[], float]


def versions(options: Options) -> Iterator[Figure]:
    sizes = QUICK if options.quick else FULL
    with scratch() as data, holdfast(options, data, nodes=3) as cluster:
        for bucket in ("versioned", "long", "short", "wide"):
            cluster.run("enable-versioning", bucket=bucket)
        yield from against_plain(cluster, sizes)
        # Puts of one key through several nodes overtake each other, and are then written twice (rule V3).
        cluster.use_first_endpoint()
        yield from long_history(cluster, sizes)


def turn(cluster: Servers, step: str, bucket: str, operations: int, **flags: object) -> Turn:
    return lambda: cpu_ms(cluster.run(step, bucket=bucket, operations=operations, seconds=NO_TIME_LIMIT_S, **flags))


def ratio(what: str, sizes: Sizes, turns: tuple[Turn, Turn], bar: float | None, goal: float | None = None) -> Figure:
    costs: tuple[list[float], list[float]] = ([], [])
    for number in range(sizes.rounds):
        # The order alternates, so that a drift of the machine's speed favours no side.
        for side in (1, 0) if number % 2 else (0, 1):
            costs[side].append(turns[side]())
    ratios = [own / other for own, other in zip(*costs, strict=True)]
    measured = f"{statistics.median(costs[0]):#.3g} and {statistics.median(costs[1]):#.3g} ms{spread(ratios)}"
    return Figure(what, statistics.median(ratios), measured, bar=bar, goal=goal)


def against_plain(cluster: Cluster, sizes: Sizes) -> Iterator[Figure]:
    for bucket in ("versioned", "plain"):
        cluster.run("load", bucket=bucket, keys=sizes.keys)
    for request, steps, operations, bar in (
        (PUT, ("put-4k", "put-4k"), sizes.puts, OPERATION_BAR),
        (GET, ("get-4k", "get-4k"), sizes.gets, OPERATION_BAR),
        (PAGE, ("list-1000", "list-1000"), sizes.pages, LISTING_BAR),
        ("page of 1,000 versions or keys", ("list-versions", "list-1000"), sizes.pages, None),
    ):
        versioned = turn(cluster, steps[0], "versioned", operations, keys=sizes.keys, clients=16)
        plain = turn(cluster, steps[1], "plain", operations, keys=sizes.keys, clients=16)
        if steps[0] == "get-4k":
            # Otherwise the side that reads first pays for the flushes of the puts, and finds fewer of its rows cached.
            for bucket in ("versioned", "plain"):
                turn(cluster, "get-4k", bucket, WARM_UP_GETS_PER_KEY * sizes.keys, keys=sizes.keys, clients=16)()
        figure = ratio(f"CPU of a {request}: versioned ÷ plain", sizes, (versioned, plain), bar)
        yield figure.shown(Table.FEATURES, "versioning", request) if steps[0] == steps[1] else figure


def long_history(cluster: Cluster, sizes: Sizes) -> Iterator[Figure]:
    small = {"small_bytes": HISTORY_BYTES, "clients": 16}
    loading = small | {"clients": LOAD_CLIENTS}
    turn(cluster, "put-same", "long", sizes.versions, **loading)()
    turn(cluster, "put-same", "short", FEW, **small)()
    # A put lengthens a history, so the puts on short ones go to many keys, one to each in a turn.
    for _ in range(FEW):
        turn(cluster, "load", "wide", sizes.puts, keys=sizes.puts, **loading)()
    gets = (turn(cluster, "get-current", "long", sizes.gets, **small), turn(cluster, "get-current", "short", sizes.gets, **small))
    puts = (turn(cluster, "put-same", "long", sizes.puts, **small), turn(cluster, "load", "wide", sizes.puts, keys=sizes.puts, **small))
    for history in ("versions", "removals"):
        if history == "removals":
            removed = cluster.run("remove-versions", bucket="long", **loading)["operations"]
            if removed < sizes.versions:
                raise RuntimeError(f"only {removed} of {sizes.versions} versions were listed and removed")
        # Gets come first, while the removed versions still lie above the current one.
        for verb, turns in (("get", gets), ("put", puts)):
            yield ratio(f"CPU of a {verb}: a key with {sizes.versions:,} {history} ÷ with {FEW} versions", sizes, turns, OPERATION_BAR)
